//! REPLICAOF, from an operator or from a Sentinel of the Redis that the server follows.
//!
//! Sentinel takes a follower for one of Redis's replicas, and reconfigures it with a transaction:
//!
//! ```text
//! MULTI, SLAVEOF host port, CONFIG REWRITE, CLIENT KILL TYPE normal, CLIENT KILL TYPE pubsub, EXEC
//! ```
//! It may point a follower at a new primary, and nothing else. Only the first command is executed: the cluster metadata keeps the
//! address, the configuration file may be that of a running Redis, and the clients have no reason to reconnect.

use super::Request;
use crate::error::Error;
use crate::standalone::{Standalone, redis_primary};
use crate::{Server, clients::session::Session};
use predis_engine::OwnedCommand;
use predis_persistence::following;
use predis_resp::{CommandId, Reply};
use predis_settings::RedisPrimary;
use std::sync::Arc;

/// Why a Sentinel's REPLICAOF is refused.
const NOT_FOLLOWING: &str = "this server no longer follows a Redis, so a Sentinel may not replace its keys. Stop the Sentinels, \
    or send SENTINEL REMOVE or SENTINEL RESET to each";
const NOT_PROMOTABLE: &str =
    "a Sentinel may not promote this server. To cut over, send REPLICAOF NO ONE to it yourself";

/// Returns true for REPLICAOF under either of its names.
pub(crate) fn is_replicaof(id: CommandId) -> bool {
    matches!(id, CommandId::Replicaof | CommandId::Slaveof)
}

/// Returns true if these commands are the transaction with which Sentinel reconfigures a server.
pub(crate) fn is_sentinel_transaction(mut ids: impl Iterator<Item = CommandId> + Clone) -> bool {
    ids.next().is_some_and(is_replicaof)
        && ids.clone().any(|id| id == CommandId::ClientKill)
        && ids.all(|id| matches!(id, CommandId::ConfigRewrite | CommandId::ClientKill))
}

/// Executes `REPLICAOF host port` and `REPLICAOF NO ONE`.
pub(super) async fn run(request: &Request<'_>) -> Result<Reply, Error> {
    // Sentinel calls its connections `sentinel-ID-cmd`.
    let name = request.session.labels().name.clone();
    follow(request, name.starts_with(b"sentinel-") && name.ends_with(b"-cmd")).await
}

/// Executes a [transaction of Sentinel](is_sentinel_transaction), and returns the reply to EXEC.
pub(crate) async fn run_sentinel_transaction(
    server: &Arc<Server>,
    session: &Arc<Session>,
    commands: &[OwnedCommand],
) -> Result<Reply, Error> {
    let OwnedCommand { spec, args } = &commands[0];
    let followed = follow(&Request { server, session, spec, args }, true).await;
    let first = followed.map_err(|error| Error::Aborted(error.to_string()))?;
    let skipped = |command: &OwnedCommand| match command.spec.id {
        CommandId::ClientKill => Reply::Integer(0),
        _ => Reply::ok(),
    };
    Ok(Reply::Array([first].into_iter().chain(commands[1..].iter().map(skipped)).collect()))
}

async fn follow(request: &Request<'_>, is_from_sentinel: bool) -> Result<Reply, Error> {
    let context = &request.server.context;
    let standalone = context.standalone.as_ref().ok_or(Error::Message(
        "REPLICAOF not allowed in cluster mode. To copy a running Redis, use `predis ctl import`",
    ))?;
    request.require_cluster_scope()?;
    let [host, port] = [1, 2].map(|index| String::from_utf8_lossy(&request.args[index]));
    let primary = RedisPrimary::parse(&host, &port).map_err(Error::Message)?;
    // A Sentinel's failover must not wait for this check. The link makes it too.
    if let Some(primary) = primary.as_ref().filter(|_| !is_from_sentinel) {
        let settings = standalone.settings().clone();
        let checked = redis_primary::ensure_is_redis(&*context.external_connector, &settings, primary).await;
        checked.map_err(|message| Error::Raw(format!("ERR {message}")))?;
    }
    let has_changed = request.propose(|state| {
        match (following::followed(state), &primary) {
            (None, Some(_)) if is_from_sentinel => return Err(refuse(request, standalone, NOT_FOLLOWING)),
            (Some(_), None) if is_from_sentinel => return Err(refuse(request, standalone, NOT_PROMOTABLE)),
            (_, Some(_)) => following::ensure_supported(state).map_err(|reason| request.failure(&reason))?,
            (_, None) => {}
        }
        Ok(following::action_to_follow(state, primary.as_ref()))
    });
    let is_repeated = !has_changed.await? && primary.is_some();
    Ok(if is_repeated { Reply::simple("OK Already connected to specified master") } else { Reply::ok() })
}

/// Sentinel discards the reply, so the reason is logged too.
fn refuse(request: &Request<'_>, standalone: &Standalone, reason: &'static str) -> Error {
    if standalone.sentinel.may_log_refusal(request.server.context.clock.mono_us()) {
        tracing::warn!(sentinel = %request.session.addr, "refused REPLICAOF: {reason}");
    }
    Error::Message(reason)
}
