//! ACL WHOAMI, USERS, LIST, GETUSER, CAT, LOG, DRYRUN, GENPASS: who is who, in Redis's forms.
//!
//! What a user may do follows from its role, so the rules that are shown are those of the role: `-@all` and then
//! every command by name. Users of another tenant than the default one are shown their own tenant's users alone.

use super::{Request, is};
use crate::error::{Error, quoted};
use bytes::Bytes;
use predis_access::{Entry, Identity};
use predis_resp::{Category, CommandId, CommandSpec, Reply, Role, commands, lookup, parse_integer};
use std::sync::Arc;

/// How many entries ACL LOG shows when it is not told, as in Redis.
const LOGGED: usize = 10;

pub(super) fn run(request: &Request<'_>) -> Result<Reply, Error> {
    match request.spec.id {
        CommandId::AclWhoami => Ok(Reply::bulk(request.session.user().to_string())),
        CommandId::AclUsers => {
            let name = |user: Arc<Identity>| Reply::bulk(user.user.to_string());
            Ok(Reply::Array(visible(request).into_iter().map(name).collect()))
        }
        CommandId::AclList => {
            let lines = visible(request).into_iter().map(|user| Reply::bulk(line(request, &user)));
            Ok(Reply::Array(lines.collect()))
        }
        CommandId::AclGetuser => Ok(get_user(request, &request.args[2])),
        CommandId::AclCat => cat(&request.args[2..]),
        CommandId::AclDryrun => dry_run(request),
        CommandId::AclGenpass => password(&request.args[2..]),
        CommandId::AclLog => log(request),
        _ => Err(Error::NotHere(request.spec.name)),
    }
}

/// The users that the user may know of: its tenant's, or, for who looks after the cluster, all.
pub(super) fn visible(request: &Request<'_>) -> Vec<Arc<Identity>> {
    let mut users = request.server.context.access.users();
    if !request.is_of_cluster() {
        users.retain(|user| user.tenant == request.session.tenant());
    }
    users
}

/// Whether the user is enabled, and the digests of its tokens.
fn facts(request: &Request<'_>, user: &Identity) -> (bool, Vec<String>) {
    let (enabled, digests) = request.server.context.access.user_facts(&user.user).unwrap_or_default();
    (enabled, digests.iter().map(ToString::to_string).collect())
}

/// `user NAME on #DIGEST ~* &* -@all +get ...`
fn line(request: &Request<'_>, user: &Identity) -> String {
    let (enabled, digests) = facts(request, user);
    let mut line = format!("user {} {}", user.user, if enabled { "on" } else { "off" });
    if user.proves_nothing() {
        line += " nopass";
    }
    for digest in digests {
        line += &format!(" #{digest}");
    }
    line + " ~* &* " + &rules(user.role)
}

fn rules(role: Role) -> String {
    if role == Role::Admin {
        return "+@all".to_owned();
    }
    let mut rules = "-@all".to_owned();
    for spec in commands() {
        let allowed = |spec: &&CommandSpec| spec.role <= role;
        if spec.subcommands.is_empty() {
            if allowed(&spec) {
                rules += &format!(" +{}", spec.name);
            }
            continue;
        }
        for sub in spec.subcommands.iter().filter(allowed) {
            rules += &format!(" +{}", sub.name);
        }
    }
    rules
}

fn get_user(request: &Request<'_>, name: &Bytes) -> Reply {
    let Some(user) = visible(request).into_iter().find(|user| user.user.as_bytes() == name) else {
        return Reply::Null;
    };
    let (enabled, digests) = facts(request, &user);
    let mut flags = vec![Reply::text(if enabled { "on" } else { "off" })];
    if user.proves_nothing() {
        flags.push(Reply::text("nopass"));
    }
    Reply::Map(vec![
        (Reply::text("flags"), Reply::Set(flags)),
        (Reply::text("passwords"), Reply::Array(digests.into_iter().map(Reply::bulk).collect())),
        (Reply::text("commands"), Reply::bulk(rules(user.role))),
        (Reply::text("keys"), Reply::text("~*")),
        (Reply::text("channels"), Reply::text("&*")),
        (Reply::text("selectors"), Reply::Array(Vec::new())),
        (Reply::text("role"), Reply::text(user.role.name())),
        (Reply::text("tenant"), Reply::bulk(user.gate.name.clone())),
    ])
}

/// `ACL DRYRUN user command [argument ...]`
fn dry_run(request: &Request<'_>) -> Result<Reply, Error> {
    let (name, args) = (&request.args[2], &request.args[3..]);
    let missing = |what, name: &[u8]| Error::Line(format!("ERR {what} '{}' not found", quoted(name)));
    let user = visible(request)
        .into_iter()
        .find(|user| user.user.as_bytes() == name)
        .ok_or_else(|| missing("User", name))?;
    let spec = lookup(args).map_err(|_| missing("Command", &args[0]))?;
    spec.check_arity(args.len())?;
    let refused = Error::NoPermission { user: user.user.clone(), command: spec.name }.to_string();
    Ok(if spec.role <= user.role { Reply::ok() } else { Reply::bulk(refused.replacen("NOPERM ", "", 1)) })
}

/// `ACL GENPASS [bits]`. It is drawn by the system, as tokens are: the node's own numbers are not for secrets.
fn password(args: &[Bytes]) -> Result<Reply, Error> {
    let bits = match args {
        [] => 256,
        [bits] => parse_integer(bits).ok_or(Error::NotAnInteger)?,
        _ => return Err(Error::Syntax),
    };
    if !(1..=4096).contains(&bits) {
        return Err(Error::Plain(
            "ACL GENPASS argument must be the number of bits for the output password, a positive number up to 4096",
        ));
    }
    let mut digits = vec![0; (bits as usize).div_ceil(4)];
    rustls::crypto::ring::default_provider()
        .secure_random
        .fill(&mut digits)
        .map_err(|_| Error::Plain("the system gave no randomness"))?;
    Ok(Reply::Bulk(digits.into_iter().map(|byte| b"0123456789abcdef"[usize::from(byte % 16)]).collect()))
}

/// `ACL CAT [category]`
fn cat(args: &[Bytes]) -> Result<Reply, Error> {
    match args {
        [] => Ok(Reply::Array(Category::ALL.iter().map(|category| Reply::text(category.name())).collect())),
        [name] => {
            let known = Category::ALL.iter().find(|category| is(name, category.name()));
            let category = *known.ok_or_else(|| Error::UnknownCategory(quoted(name)))?;
            let all = commands().flat_map(|spec| std::iter::once(spec).chain(spec.subcommands));
            let of = all.filter(|spec| spec.categories.contains(category));
            Ok(Reply::Array(of.map(|spec| Reply::text(spec.name)).collect()))
        }
        _ => Err(predis_resp::WrongArity { name: "acl|cat" }.into()),
    }
}

/// `ACL LOG [count | RESET]`, the newest first.
fn log(request: &Request<'_>) -> Result<Reply, Error> {
    request.ensure_of_cluster()?;
    let access = &request.server.context.access;
    let count = match &request.args[2..] {
        [] => LOGGED,
        [word] if is(word, "RESET") => {
            access.reset_refusals();
            return Ok(Reply::ok());
        }
        [count] => {
            let count = parse_integer(count).ok_or(Error::NotAnInteger)?;
            usize::try_from(count).map_err(|_| Error::NotAnInteger)?
        }
        _ => return Err(predis_resp::WrongArity { name: "acl|log" }.into()),
    };
    let now_ms = request.server.context.clock.wall_ms();
    let newest = access.refusals().into_iter().rev().take(count);
    Ok(Reply::Array(newest.map(|entry| logged(&entry, now_ms)).collect()))
}

fn logged(entry: &Entry, now_ms: u64) -> Reply {
    let age_s = now_ms.saturating_sub(entry.last_at_ms) as f64 / 1000.0;
    let refusal = &entry.refusal;
    Reply::Map(vec![
        (Reply::text("count"), Reply::Integer(entry.count as i64)),
        (Reply::text("reason"), Reply::text(refusal.reason.name())),
        (Reply::text("context"), Reply::text(refusal.context)),
        (Reply::text("object"), Reply::bulk(refusal.object.clone())),
        (Reply::text("username"), Reply::bulk(refusal.user.clone())),
        (Reply::text("age-seconds"), Reply::Double(age_s)),
        (Reply::text("client-info"), Reply::bulk(format!("addr={}", refusal.client))),
        (Reply::text("entry-id"), Reply::Integer(entry.id as i64)),
        (Reply::text("timestamp-created"), Reply::Integer(entry.first_at_ms as i64)),
        (Reply::text("timestamp-last-updated"), Reply::Integer(entry.last_at_ms as i64)),
    ])
}
