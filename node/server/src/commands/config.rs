//! CONFIG GET, SET and RESETSTAT.
//!
//! A change of what all nodes agree on is proposed to the metadata and answered once it is agreed on and
//! applied here; all of a request's values are read before any of them is changed.

use super::Request;
use super::parameters::{Change, INERT, PARAMETERS, Parameter, named};
use crate::error::{Error, quoted};
use crate::glob;
use crate::notifications;
use crate::snapshots::SAVE;
use predis_meta::{Action, Expect};
use predis_resp::{CommandId, Reply};
use predis_types::lock;

pub(super) async fn run(request: &Request<'_>) -> Result<Reply, Error> {
    match request.spec.id {
        CommandId::ConfigGet => Ok(get(request)),
        CommandId::ConfigSet => set(request).await,
        CommandId::ConfigResetstat => {
            if request.is_of_cluster() {
                request.server.stats.reset();
            }
            request.server.context.engine.memory.reset_counters(request.session.tenant());
            Ok(Reply::ok())
        }
        _ => Err(Error::NotHere(request.spec.name)),
    }
}

fn get(request: &Request<'_>) -> Reply {
    let patterns = &request.args[2..];
    let asked = |parameter: &&Parameter| patterns.iter().any(|glob| glob::matches(glob, parameter.name));
    let value = |parameter: &Parameter| (Reply::text(parameter.name), Reply::bulk((parameter.get)(request)));
    let inert = INERT.iter().filter(|(name, _)| patterns.iter().any(|glob| glob::matches(glob, name))).map(
        |(name, default)| {
            (
                Reply::text(name),
                Reply::bulk(lock(&request.server.inert).get(name).unwrap_or(default).to_string()),
            )
        },
    );
    Reply::Map(PARAMETERS.iter().filter(asked).map(value).chain(inert).collect())
}

/// `CONFIG SET name value [name value ...]`
async fn set(request: &Request<'_>) -> Result<Reply, Error> {
    let changes = parse(request)?;
    // A tenant's operator chooses how its keys are evicted, not how much of the nodes it may have.
    if changes.iter().any(|change| !matches!(change, Change::Policy(_) | Change::Notify(_))) {
        request.ensure_of_cluster()?;
    }
    agree(request, &changes).await?;
    for change in changes {
        match change {
            Change::MaxClients(count) => request.server.context.tunables.set_max_clients(count),
            Change::TrackedKeys(most) => request.server.context.tracking.set_most_keys(most),
            Change::Number(number, value) => {
                number(&request.server.context).store(value, std::sync::atomic::Ordering::Relaxed)
            }
            Change::Timeout(seconds) => request.server.context.tunables.set_timeout_s(seconds),
            Change::QueryBuffer(bytes) => request.server.context.tunables.set_query_buffer_bytes(bytes),
            Change::Busy(ms) => request.server.context.engine.executor.set_busy_ms(ms),
            Change::Notify(classes) => {
                set_agreed(request, notifications::setting(request.session.tenant()), |_| {
                    Some(classes.text()).filter(|text| !text.is_empty())
                })
                .await?
            }
            // Without a period, whether a stop saves stays as it is.
            Change::Save(seconds) => {
                set_agreed(request, SAVE.to_owned(), |old| {
                    seconds
                        .map(|seconds| seconds.to_string())
                        .or(old.filter(|old| old.parse::<u64>().is_err()))
                })
                .await?
            }
            Change::Inert(name, value) => drop(lock(&request.server.inert).insert(name, value)),
            Change::MaxMemory(_) | Change::Policy(_) => {}
        }
    }
    Ok(Reply::ok())
}

fn parse(request: &Request<'_>) -> Result<Vec<Change>, Error> {
    let mut seen: Vec<&str> = Vec::new();
    let mut changes = Vec::new();
    for pair in request.args[2..].chunks(2) {
        let [name, value] = pair else { return Err(Error::Syntax) };
        if let Some((name, _)) = INERT.iter().find(|(inert, _)| super::is(name, inert)) {
            let number = predis_resp::parse_integer(value).ok_or(Error::BadParameter {
                name,
                reason: "argument couldn't be parsed into an integer".into(),
            })?;
            changes.push(Change::Inert(name, number));
            continue;
        }
        let parameter = named(name).ok_or_else(|| Error::UnknownParameter(quoted(name)))?;
        let bad = |reason: String| Error::BadParameter { name: parameter.name, reason };
        if seen.contains(&parameter.name) {
            return Err(bad("duplicate parameter".to_owned()));
        }
        seen.push(parameter.name);
        if parameter.parse.is_none() && super::is(value, &(parameter.get)(request)) {
            continue;
        }
        let parse = parameter.parse.ok_or_else(|| bad("can't set immutable config".to_owned()))?;
        changes.push(parse(&String::from_utf8_lossy(value)).map_err(bad)?);
    }
    Ok(changes)
}

/// Has the cluster agree on those changes that concern all nodes, in one step.
async fn agree(request: &Request<'_>, changes: &[Change]) -> Result<(), Error> {
    if !changes.iter().any(|change| matches!(change, Change::MaxMemory(_) | Change::Policy(_))) {
        return Ok(());
    }
    let tenant = request.session.tenant();
    let agreed = request.agree(|state| {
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
    agreed.await.map(drop)
}

/// Changes a setting of the cluster to what is made of its value.
async fn set_agreed(
    request: &Request<'_>,
    key: String,
    new: impl Fn(Option<String>) -> Option<String>,
) -> Result<(), Error> {
    let agreed = request.agree(|state| {
        let old = state.config().get(&key);
        Ok(Some(new(old.cloned())).filter(|value| value.as_ref() != old).map(|value| Action::SetConfig {
            key: key.clone(),
            value,
            expect: Expect::Any,
        }))
    });
    agreed.await.map(drop)
}
