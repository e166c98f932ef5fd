//! CONFIG GET, SET and RESETSTAT.
//!
//! CONFIG SET parses all of its values before it changes any. A cluster-wide parameter is changed through the cluster
//! metadata, and the reply is sent once the change is committed and applied on this node.

use super::parameters::{Change, IGNORED_PARAMETERS, PARAMETERS, find_parameter};
use super::{Request, is_keyword};
use crate::error::{Error, quoted};
use crate::glob;
use crate::notifications;
use crate::snapshots::SAVE;
use predis_meta::{Action, Expect};
use predis_resp::{CommandId, Reply};
use predis_types::lock;

/// Executes CONFIG GET, SET or RESETSTAT.
pub(super) async fn run(request: &Request<'_>) -> Result<Reply, Error> {
    match request.spec.id {
        CommandId::ConfigGet => Ok(get(request)),
        CommandId::ConfigSet => set(request).await,
        CommandId::ConfigResetstat => {
            if request.has_cluster_scope() {
                // The server's statistics cover all tenants.
                request.server.stats.reset();
            }
            request.server.context.engine.memory.reset_counters(request.session.tenant());
            Ok(Reply::ok())
        }
        _ => Err(Error::Unsupported(request.spec.name)),
    }
}

/// Executes `CONFIG GET pattern [pattern ...]`.
fn get(request: &Request<'_>) -> Reply {
    let patterns = &request.args[2..];
    let is_requested = |name: &str| patterns.iter().any(|pattern| glob::matches(pattern, name));
    let effective = PARAMETERS
        .iter()
        .filter(|parameter| is_requested(parameter.name))
        .map(|parameter| (Reply::text(parameter.name), Reply::bulk((parameter.get)(request))));
    let ignored = IGNORED_PARAMETERS.iter().filter(|(name, _)| is_requested(name)).map(|(name, default)| {
        let value = lock(&request.server.ignored_parameters).get(name).unwrap_or(default).to_string();
        (Reply::text(name), Reply::bulk(value))
    });
    Reply::Map(effective.chain(ignored).collect())
}

/// Executes `CONFIG SET name value [name value ...]`.
async fn set(request: &Request<'_>) -> Result<Reply, Error> {
    let changes = parse_changes(request)?;
    // A tenant's operator may choose the tenant's eviction policy and notifications. Everything else, including the
    // tenant's memory limit, affects other tenants.
    if changes.iter().any(|change| !matches!(change, Change::Policy(_) | Change::Notify(_))) {
        request.require_cluster_scope()?;
    }
    update_tenant(request, &changes).await?;
    for change in changes {
        match change {
            Change::MaxClients(count) => request.server.context.tunables.set_max_clients(count),
            Change::TrackedKeys(max_keys) => request.server.context.tracking.set_max_keys(max_keys),
            Change::Number(field, value) => {
                field(&request.server.context).store(value, std::sync::atomic::Ordering::Relaxed)
            }
            Change::Timeout(seconds) => request.server.context.tunables.set_timeout_s(seconds),
            Change::QueryBuffer(bytes) => request.server.context.tunables.set_query_buffer_bytes(bytes),
            Change::BusyThreshold(ms) => request.server.context.engine.executor.set_busy_ms(ms),
            Change::Notify(classes) => {
                update_cluster_setting(request, notifications::setting_name(request.session.tenant()), |_| {
                    Some(classes.text()).filter(|text| !text.is_empty())
                })
                .await?
            }
            // `save ""` removes the period, but keeps `no` or `stop`, which say whether a node saves at shutdown.
            Change::Save(seconds) => {
                update_cluster_setting(request, SAVE.to_owned(), |old| {
                    seconds
                        .map(|seconds| seconds.to_string())
                        .or(old.filter(|old| old.parse::<u64>().is_err()))
                })
                .await?
            }
            Change::Ignored(name, value) => {
                lock(&request.server.ignored_parameters).insert(name, value);
            }
            // `update_tenant` has applied these.
            Change::MaxMemory(_) | Change::Policy(_) => {}
        }
    }
    Ok(Reply::ok())
}

/// Parses and validates the `name value` pairs of CONFIG SET.
fn parse_changes(request: &Request<'_>) -> Result<Vec<Change>, Error> {
    let mut seen: Vec<&str> = Vec::new();
    let mut changes = Vec::new();
    for pair in request.args[2..].chunks(2) {
        let [name, value] = pair else { return Err(Error::Syntax) };
        if let Some((name, _)) = IGNORED_PARAMETERS.iter().find(|(ignored, _)| is_keyword(name, ignored)) {
            let number = predis_resp::parse_integer(value).ok_or(Error::InvalidParameter {
                name,
                reason: "argument couldn't be parsed into an integer".into(),
            })?;
            changes.push(Change::Ignored(name, number));
            continue;
        }
        let parameter = find_parameter(name).ok_or_else(|| Error::UnknownParameter(quoted(name)))?;
        let invalid = |reason: String| Error::InvalidParameter { name: parameter.name, reason };
        if seen.contains(&parameter.name) {
            return Err(invalid("duplicate parameter".to_owned()));
        }
        seen.push(parameter.name);
        // Setting a read-only parameter to its current value succeeds.
        if parameter.parse.is_none() && is_keyword(value, &(parameter.get)(request)) {
            continue;
        }
        let parse = parameter.parse.ok_or_else(|| invalid("can't set immutable config".to_owned()))?;
        changes.push(parse(&String::from_utf8_lossy(value)).map_err(invalid)?);
    }
    Ok(changes)
}

/// Commits the changes to the tenant's memory limit and eviction policy, if there are any, as one proposal.
async fn update_tenant(request: &Request<'_>, changes: &[Change]) -> Result<(), Error> {
    if !changes.iter().any(|change| matches!(change, Change::MaxMemory(_) | Change::Policy(_))) {
        return Ok(());
    }
    let tenant = request.session.tenant();
    let proposal = request.propose(|state| {
        let current = state.tenants().get(&tenant).ok_or(Error::NotAuthenticated)?.settings.clone();
        let mut settings = current.clone();
        for change in changes {
            match change {
                Change::MaxMemory(bytes) => settings.memory_bytes = *bytes,
                Change::Policy(kind) => settings.policy = kind.name().to_owned(),
                _ => {}
            }
        }
        Ok(Some(Action::UpdateTenant { tenant, settings, expect: Some(current) }))
    });
    proposal.await.map(drop)
}

/// Sets the cluster setting `key` to the result of `new_value`, which receives the current value. `None` stands for an
/// unset value. Nothing is proposed if the value stays the same.
async fn update_cluster_setting(
    request: &Request<'_>,
    key: String,
    new_value: impl Fn(Option<String>) -> Option<String>,
) -> Result<(), Error> {
    let proposal = request.propose(|state| {
        let old = state.config().get(&key);
        Ok(Some(new_value(old.cloned()))
            .filter(|value| value.as_ref() != old)
            .map(|value| Action::SetConfig { key: key.clone(), value, expect: Expect::Any }))
    });
    proposal.await.map(drop)
}
