//! The ACL subcommands that do not change users: WHOAMI, USERS, LIST, GETUSER, CAT, LOG, DRYRUN and GENPASS.
//!
//! The rules of a user who has only a role are derived from that role: `+@all` for an admin, and otherwise `-@all` followed by
//! each allowed command. Users outside the default tenant see only the users of their own tenant.

use super::{Request, is_keyword};
use crate::access::{NoPermission, auth::password_digest};
use crate::error::{Error, quoted};
use bytes::Bytes;
use predis_access::{DEFAULT_USER, DenialEntry, DenialReason};
use predis_acl::{Definition, Denied, Permissions, Selector};
use predis_meta::{ClusterState, UserRole};
use predis_resp::{Category, CommandId, Reply, commands, lookup, parse_integer};
use predis_types::TenantId;

/// The number of entries that ACL LOG returns by default, as in Redis.
const DEFAULT_LOG_COUNT: usize = 10;

/// Executes one of the ACL subcommands of this module.
pub(super) fn run(request: &Request<'_>) -> Result<Reply, Error> {
    match request.spec.id {
        CommandId::AclWhoami => Ok(Reply::bulk(request.session.user().to_string())),
        CommandId::AclUsers => Ok(Reply::Array(user_names(request).into_iter().map(Reply::bulk).collect())),
        CommandId::AclList => {
            let state = request.server.context.meta.published().state;
            let line = |name: String| {
                Some(Reply::bulk(find(request, &state, name.as_bytes())?.definition.line(&name)))
            };
            Ok(Reply::Array(user_names(request).into_iter().filter_map(line).collect()))
        }
        CommandId::AclGetuser => Ok(get_user(request, &request.args[2])),
        CommandId::AclCat => cat(&request.args[2..]),
        CommandId::AclDryrun => dry_run(request),
        CommandId::AclGenpass => generate_password(&request.args[2..]),
        CommandId::AclLog => log(request),
        _ => Err(Error::Unsupported(request.spec.name)),
    }
}

/// A user as the caller may see it.
struct VisibleUser {
    definition: Definition,
    role: UserRole,
    tenant: TenantId,
}

/// Returns true if the caller is shown the default user. A cluster that requires authentication has none unless it has a password
/// or rules.
fn shows_default_user(request: &Request<'_>, state: &ClusterState) -> bool {
    let context = &request.server.context;
    let exists = !context.access.is_auth_required()
        || password_digest(context).is_some()
        || state.users().contains_key(DEFAULT_USER);
    exists && request.has_cluster_scope()
}

/// Returns the sorted names of the users that the caller may see.
pub(super) fn user_names(request: &Request<'_>) -> Vec<String> {
    let state = request.server.context.meta.published().state;
    let users = state.users().values().filter(|user| request.author().reaches(user.tenant));
    let default = shows_default_user(request, &state).then_some(DEFAULT_USER);
    let mut names: Vec<String> =
        users.map(|user| user.name.as_str()).chain(default).map(str::to_owned).collect();
    names.sort();
    names.dedup();
    names
}

fn find(request: &Request<'_>, state: &ClusterState, name: &[u8]) -> Option<VisibleUser> {
    let context = &request.server.context;
    let stored = state.users().get(str::from_utf8(name).ok()?);
    let mut user = if name == DEFAULT_USER.as_bytes() && shows_default_user(request, state) {
        let requirepass = password_digest(context).map(|digest| digest.to_string());
        let mut definition = Definition::of_default_user(stored, requirepass.as_deref());
        definition.nopass &= !context.access.is_auth_required();
        VisibleUser { definition, role: UserRole::Admin, tenant: TenantId::default() }
    } else {
        let user = stored.filter(|user| request.author().reaches(user.tenant))?;
        VisibleUser { definition: Definition::of_user(user), role: user.role, tenant: user.tenant }
    };
    // A short password can be guessed from its digest.
    if !request.is_admin() {
        user.definition.passwords.clear();
    }
    Some(user)
}

/// Executes `ACL GETUSER name`. The reply has Redis's fields, plus `role` and `tenant`.
fn get_user(request: &Request<'_>, name: &Bytes) -> Reply {
    let state = request.server.context.meta.published().state;
    let Some(VisibleUser { definition, role, tenant }) = find(request, &state, name) else {
        return Reply::Null;
    };
    let describe = |selector: &Selector| {
        [
            ("commands", selector.command_rules()),
            ("keys", selector.key_rules()),
            ("channels", selector.channel_rules()),
        ]
        .map(|(field, rules)| (Reply::text(field), Reply::bulk(rules.join(&b' '))))
    };
    let mut fields = vec![
        (Reply::text("flags"), Reply::Set(definition.flags().into_iter().map(Reply::text).collect())),
        (
            Reply::text("passwords"),
            Reply::Array(definition.passwords.iter().cloned().map(Reply::bulk).collect()),
        ),
    ];
    fields.extend(describe(definition.root()));
    let selectors = definition.other_selectors().iter().map(|selector| Reply::Map(describe(selector).into()));
    let tenant_name = state.tenants().get(&tenant).map(|tenant| tenant.name.clone());
    fields.extend([
        (Reply::text("selectors"), Reply::Array(selectors.collect())),
        (Reply::text("role"), Reply::bulk(role.to_string())),
        (Reply::text("tenant"), Reply::bulk(tenant_name.unwrap_or_default())),
    ]);
    Reply::Map(fields)
}

/// Executes `ACL DRYRUN user command [argument ...]`.
fn dry_run(request: &Request<'_>) -> Result<Reply, Error> {
    let name = &request.args[2];
    let args = &request.args[3..];
    let not_found = |kind, name: &[u8]| Error::Raw(format!("ERR {kind} '{}' not found", quoted(name)));
    let state = request.server.context.meta.published().state;
    let found = find(request, &state, name).ok_or_else(|| not_found("User", name))?;
    let spec = lookup(args).map_err(|_| not_found("Command", &args[0]))?;
    spec.check_arity(args.len())?;
    let user = quoted(name);
    let describe = |kind: &str, name: &[u8]| {
        let start = format!("User {user} has no permissions to access the '");
        Reply::bulk([start.as_bytes(), name, b"' ", kind.as_bytes()].concat())
    };
    Ok(match Permissions::of_definition(&found.definition).check(spec, args) {
        // Redis checks the patterns of SORT only when it executes the command.
        Ok(()) | Err(Denied::SortOption(_)) => Reply::ok(),
        Err(Denied::Key(key)) => describe("key", &key),
        Err(Denied::Channel(channel)) => describe("channel", &channel),
        Err(denied) => Reply::bulk(NoPermission { user: user.as_str().into(), denied }.to_string()),
    })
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
    predis_net::fill_random(&mut digits)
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
        _ => Err(Error::Message("unknown subcommand or wrong number of arguments for 'CAT'. Try ACL HELP.")),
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
            usize::try_from(count).unwrap_or(0)
        }
        _ => return Err(predis_resp::WrongArity { name: "acl|log" }.into()),
    };
    let now_ms = request.server.context.clock.wall_ms();
    let newest = access.denials().into_iter().rev().take(count);
    Ok(Reply::Array(newest.map(|entry| describe_log_entry(&entry, now_ms)).collect()))
}

/// Formats one entry of ACL LOG. It has Redis's fields, plus `listener`.
fn describe_log_entry(entry: &DenialEntry, now_ms: u64) -> Reply {
    let age_s = now_ms.saturating_sub(entry.last_at_ms) as f64 / 1000.0;
    let denial = &entry.denial;
    let (context, client_info) = match &denial.resp {
        Some(details) => (details.context, details.client_info.clone()),
        None => (denial.context, format!("addr={}", denial.client)),
    };
    let is_login = denial.reason == DenialReason::Auth && denial.resp.is_some();
    let object = if is_login { denial.object.to_uppercase() } else { denial.object.clone() };
    Reply::Map(vec![
        (Reply::text("count"), Reply::Integer(entry.count as i64)),
        (Reply::text("reason"), Reply::text(denial.reason.name())),
        (Reply::text("context"), Reply::text(context)),
        (Reply::text("object"), Reply::bulk(object)),
        (Reply::text("username"), Reply::bulk(denial.user.clone())),
        (Reply::text("age-seconds"), Reply::Double(age_s)),
        (Reply::text("client-info"), Reply::bulk(client_info)),
        (Reply::text("entry-id"), Reply::Integer(entry.id as i64)),
        (Reply::text("timestamp-created"), Reply::Integer(entry.first_at_ms as i64)),
        (Reply::text("timestamp-last-updated"), Reply::Integer(entry.last_at_ms as i64)),
        (Reply::text("listener"), Reply::text(denial.context)),
    ])
}
