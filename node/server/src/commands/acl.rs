//! The ACL subcommands that do not change users: WHOAMI, USERS, LIST, GETUSER, CAT, LOG, DRYRUN and GENPASS.
//!
//! A user's permissions follow from their role, so the rules shown are derived from the role: `+@all` for an admin, and
//! otherwise `-@all` followed by each allowed command. Users outside the default tenant see only the users of their own
//! tenant.

use super::{Request, is_keyword};
use crate::error::{Error, quoted};
use crate::standalone::auth::password_digest;
use bytes::Bytes;
use predis_access::{Credentials, DenialEntry, Identity};
use predis_resp::{Category, CommandId, CommandSpec, Reply, Role, commands, lookup, parse_integer};
use std::sync::Arc;

/// The number of entries that ACL LOG returns by default, as in Redis.
const DEFAULT_LOG_COUNT: usize = 10;

/// Executes one of the ACL subcommands of this module.
pub(super) fn run(request: &Request<'_>) -> Result<Reply, Error> {
    match request.spec.id {
        CommandId::AclWhoami => Ok(Reply::bulk(request.session.user().to_string())),
        CommandId::AclUsers => {
            let name = |user: Arc<Identity>| Reply::bulk(user.user.to_string());
            Ok(Reply::Array(visible_users(request).into_iter().map(name).collect()))
        }
        CommandId::AclList => {
            let lines =
                visible_users(request).into_iter().map(|user| Reply::bulk(describe_user(request, &user)));
            Ok(Reply::Array(lines.collect()))
        }
        CommandId::AclGetuser => Ok(get_user(request, &request.args[2])),
        CommandId::AclCat => cat(&request.args[2..]),
        CommandId::AclDryrun => dry_run(request),
        CommandId::AclGenpass => generate_password(&request.args[2..]),
        CommandId::AclLog => log(request),
        _ => Err(Error::Unsupported(request.spec.name)),
    }
}

/// Returns the users that the caller may see: all of them with cluster scope, and otherwise those of the caller's
/// tenant.
pub(super) fn visible_users(request: &Request<'_>) -> Vec<Arc<Identity>> {
    let context = &request.server.context;
    let mut users = context.access.users();
    // With `requirepass`, the default user exists even if the cluster requires authentication.
    if password_digest(context).is_some() && !users.iter().any(|user| user.is_anonymous()) {
        users.splice(..0, context.access.default_user());
    }
    if !request.has_cluster_scope() {
        users.retain(|user| user.tenant == request.session.tenant());
    }
    users
}

/// Returns the user's credentials. A user who has just been removed appears disabled and without tokens.
fn credentials(request: &Request<'_>, user: &Identity) -> Credentials {
    let context = &request.server.context;
    match password_digest(context).filter(|_| user.is_anonymous()) {
        Some(digest) => Credentials { enabled: true, digests: vec![digest] },
        None => context.access.credentials(&user.user).unwrap_or_default(),
    }
}

/// Formats a line of ACL LIST, such as `user NAME on #DIGEST ~* &* -@all +get ...`.
fn describe_user(request: &Request<'_>, user: &Identity) -> String {
    let Credentials { enabled, digests } = credentials(request, user);
    let mut line = format!("user {} {}", user.user, if enabled { "on" } else { "off" });
    if user.is_anonymous() && digests.is_empty() {
        line += " nopass";
    }
    for digest in digests {
        line += &format!(" #{digest}");
    }
    line + " ~* &* " + &rules_for_role(user.role)
}

/// Expresses a role as Redis ACL command rules.
fn rules_for_role(role: Role) -> String {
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

/// Executes `ACL GETUSER name`. The reply has Redis's fields, plus `role` and `tenant`.
fn get_user(request: &Request<'_>, name: &Bytes) -> Reply {
    let Some(user) = visible_users(request).into_iter().find(|user| user.user.as_bytes() == name) else {
        return Reply::Null;
    };
    let Credentials { enabled, digests } = credentials(request, &user);
    let mut flags = vec![Reply::text(if enabled { "on" } else { "off" })];
    if user.is_anonymous() && digests.is_empty() {
        flags.push(Reply::text("nopass"));
    }
    Reply::Map(vec![
        (Reply::text("flags"), Reply::Set(flags)),
        (
            Reply::text("passwords"),
            Reply::Array(digests.iter().map(|digest| Reply::bulk(digest.to_string())).collect()),
        ),
        (Reply::text("commands"), Reply::bulk(rules_for_role(user.role))),
        (Reply::text("keys"), Reply::text("~*")),
        (Reply::text("channels"), Reply::text("&*")),
        (Reply::text("selectors"), Reply::Array(Vec::new())),
        (Reply::text("role"), Reply::text(user.role.name())),
        (Reply::text("tenant"), Reply::bulk(user.tenant_state.name.clone())),
    ])
}

/// Executes `ACL DRYRUN user command [argument ...]`.
fn dry_run(request: &Request<'_>) -> Result<Reply, Error> {
    let name = &request.args[2];
    let args = &request.args[3..];
    let not_found = |kind, name: &[u8]| Error::Raw(format!("ERR {kind} '{}' not found", quoted(name)));
    let user = visible_users(request)
        .into_iter()
        .find(|user| user.user.as_bytes() == name)
        .ok_or_else(|| not_found("User", name))?;
    let spec = lookup(args).map_err(|_| not_found("Command", &args[0]))?;
    spec.check_arity(args.len())?;
    let denied = Error::NoPermission { user: user.user.clone(), command: spec.name }.to_string();
    Ok(if spec.role <= user.role { Reply::ok() } else { Reply::bulk(denied.replacen("NOPERM ", "", 1)) })
}

/// Executes `ACL GENPASS [bits]`. Like tokens, the password comes from the operating system's random source, because
/// the node's own generator is not suitable for secrets.
fn generate_password(args: &[Bytes]) -> Result<Reply, Error> {
    let bits = match args {
        [] => 256,
        [bits] => parse_integer(bits).ok_or(Error::NotAnInteger)?,
        _ => return Err(Error::Syntax),
    };
    if !(1..=4096).contains(&bits) {
        return Err(Error::Message(
            "ACL GENPASS argument must be the number of bits for the output password, a positive number up to 4096",
        ));
    }
    let mut digits = vec![0; (bits as usize).div_ceil(4)];
    rustls::crypto::ring::default_provider()
        .secure_random
        .fill(&mut digits)
        .map_err(|_| Error::Message("ACL GENPASS could not get random bytes from the operating system"))?;
    Ok(Reply::Bulk(digits.into_iter().map(|byte| b"0123456789abcdef"[usize::from(byte % 16)]).collect()))
}

/// Executes `ACL CAT [category]`.
fn cat(args: &[Bytes]) -> Result<Reply, Error> {
    match args {
        [] => Ok(Reply::Array(Category::ALL.iter().map(|category| Reply::text(category.name())).collect())),
        [name] => {
            let known = Category::ALL.iter().find(|category| is_keyword(name, category.name()));
            let category = *known.ok_or_else(|| Error::UnknownCategory(quoted(name)))?;
            let all = commands().flat_map(|spec| std::iter::once(spec).chain(spec.subcommands));
            let in_category = all.filter(|spec| spec.categories.contains(category));
            Ok(Reply::Array(in_category.map(|spec| Reply::text(spec.name)).collect()))
        }
        _ => Err(predis_resp::WrongArity { name: "acl|cat" }.into()),
    }
}

/// Executes `ACL LOG [count | RESET]`, listing the newest entry first. The log covers all tenants, so the user needs
/// cluster scope.
fn log(request: &Request<'_>) -> Result<Reply, Error> {
    request.require_cluster_scope()?;
    let access = &request.server.context.access;
    let count = match &request.args[2..] {
        [] => DEFAULT_LOG_COUNT,
        [word] if is_keyword(word, "RESET") => {
            access.clear_denials();
            return Ok(Reply::ok());
        }
        [count] => {
            let count = parse_integer(count).ok_or(Error::NotAnInteger)?;
            usize::try_from(count).map_err(|_| Error::NotAnInteger)?
        }
        _ => return Err(predis_resp::WrongArity { name: "acl|log" }.into()),
    };
    let now_ms = request.server.context.clock.wall_ms();
    let newest = access.denials().into_iter().rev().take(count);
    Ok(Reply::Array(newest.map(|entry| describe_log_entry(&entry, now_ms)).collect()))
}

/// Formats one entry of ACL LOG.
fn describe_log_entry(entry: &DenialEntry, now_ms: u64) -> Reply {
    let age_s = now_ms.saturating_sub(entry.last_at_ms) as f64 / 1000.0;
    let denial = &entry.denial;
    Reply::Map(vec![
        (Reply::text("count"), Reply::Integer(entry.count as i64)),
        (Reply::text("reason"), Reply::text(denial.reason.name())),
        (Reply::text("context"), Reply::text(denial.context)),
        (Reply::text("object"), Reply::bulk(denial.object.clone())),
        (Reply::text("username"), Reply::bulk(denial.user.clone())),
        (Reply::text("age-seconds"), Reply::Double(age_s)),
        (Reply::text("client-info"), Reply::bulk(format!("addr={}", denial.client))),
        (Reply::text("entry-id"), Reply::Integer(entry.id as i64)),
        (Reply::text("timestamp-created"), Reply::Integer(entry.first_at_ms as i64)),
        (Reply::text("timestamp-last-updated"), Reply::Integer(entry.last_at_ms as i64)),
    ])
}
