//! Executes WAIT or WAITAOF for an application, by polling the primaries that it has written to with PARTITION ACKS.

use super::{Condition, Goal, Holders, LOG_DISABLED, Poller, Writes, fewest_replicas};
use crate::{
    all_keys::is_unknown_subcommand,
    call::{Call, Place},
    client::Client,
    core::Core,
    error::CallError,
    upstream::Mode,
};
use bytes::Bytes;
use futures_util::future::join_all;
use predis_resp::{CommandId, CommandSpec, FOR_EVER, Reply};
use predis_router::WriteEpochs;
use predis_types::{Epoch, PartitionId};
use std::{collections::BTreeSet, time::Duration};
use tokio::time::{Instant, timeout_at};

/// The writes about which one primary is asked.
type Query = Vec<(PartitionId, Writes)>;

/// Waits for all writes that were acknowledged to the client before the call. `limit` applies to each poll.
pub(crate) async fn call(
    core: &Core,
    spec: &'static CommandSpec,
    args: &[&[u8]],
    limit: Duration,
) -> Result<Reply, CallError> {
    let condition = match Condition::parse(spec, args) {
        Ok(condition) => condition,
        Err(message) => return Ok(Reply::error(format!("ERR {message}"))),
    };
    let Condition { goal, timeout_ms, .. } = condition;
    let timeout = if timeout_ms == 0 { FOR_EVER } else { Duration::from_millis(timeout_ms).min(FOR_EVER) };
    let until = Instant::now() + timeout;
    let view = core.routing().view.clone();
    let snapshot = core.written.snapshot(goal, &view.topology, core.reach.settings.deadline);
    let mut poller = Poller::new(snapshot.writes());

    // As in Redis, the reply has the current counts however short the timeout is, so the first poll is never cut short.
    let mut error = match goal {
        Goal::Synced if !poller.is_due() => check_log(core, limit).await?,
        _ => poll_for_wait(core, goal, &mut poller, limit).await?,
    };
    let holders = loop {
        if let Some(line) = error {
            let is_log_off = line.ends_with(LOG_DISABLED);
            if is_log_off && !condition.needs_primary {
                break Holders::default();
            }
            return Ok(Reply::error(line));
        }
        // Epochs restart in a cluster that was created again, so its replies say nothing about earlier writes.
        if !snapshot.belongs_to(core.routing().view.topology.cluster) {
            break Holders::default();
        }
        core.written.confirm(&snapshot, poller.holders());
        if snapshot.has_lost_writes || poller.holders().any(|holders| holders.is_none()) {
            break Holders::default();
        }
        let Some(holders) = Holders::of_all(poller.holders()) else {
            break Holders::all(fewest_replicas(&view.topology, view.colocated_in));
        };
        if condition.is_met_by(holders) || Instant::now() >= until {
            break holders;
        }
        let next = async {
            poller.next_poll().await;
            poll_for_wait(core, goal, &mut poller, limit).await
        };
        error = timeout_at(until, next).await.unwrap_or(Ok(None))?;
    };
    core.written.forget_reported_losses(&snapshot);
    Ok(holders.into_reply(goal))
}

impl Client {
    /// Waits until the in-sync replicas have all writes that were acknowledged in the partitions of `writes`. Returns the
    /// partitions that have changed their primary instead, so that the writes may be lost. Nodes of release 0.2.0 cannot confirm
    /// writes, so with them only the epochs are compared.
    ///
    /// # Errors
    /// [`CallError::Deadline`] if neither has happened to some partition within `limit`.
    pub async fn wait_for_replicas(
        &self,
        writes: &WriteEpochs,
        limit: Duration,
    ) -> Result<BTreeSet<PartitionId>, CallError> {
        let core = self.core();
        let mut poller =
            Poller::new(writes.iter().map(|(id, epoch)| (id, Writes { epoch, sequence: None })).collect());
        let mut unconfirmable = BTreeSet::new();
        let wait = async {
            loop {
                for (query, reply) in poll(core, Goal::Replicated, &mut poller, limit).await? {
                    match reply {
                        _ if is_unknown_subcommand(&reply) => {
                            unconfirmable.extend(query.iter().map(|(id, _)| *id))
                        }
                        reply => _ = CallError::check(reply)?,
                    }
                }
                let view = self.view();
                let is_settled = |((id, _), holders): ((PartitionId, Epoch), Option<Holders>)| {
                    let in_sync = view.topology.owner(id).map_or(0, |owner| owner.replicas.len());
                    unconfirmable.contains(&id)
                        || holders.is_none_or(|holders| holders.has_primary && holders.replicas >= in_sync)
                };
                if writes.iter().zip(poller.holders()).all(is_settled) {
                    return Ok(());
                }
                poller.next_poll().await;
            }
        };
        let waited = timeout_at(Instant::now() + limit.min(FOR_EVER), wait).await;
        waited.unwrap_or(Err(CallError::Deadline { limit, last: None }))?;
        let partitions = writes.iter().zip(poller.holders());
        Ok(partitions.filter(|(_, holders)| holders.is_none()).map(|((id, _), _)| id).collect())
    }
}

/// Returns the error line of a node if the append-only log is off.
async fn check_log(core: &Core, limit: Duration) -> Result<Option<String>, CallError> {
    let args = [&b"PARTITION"[..], b"ACKS", Goal::Synced.keyword().as_bytes()];
    let call = Call::of(CommandId::PartitionAcks, &args)?;
    Ok(final_error(&core.call(Place::Any, &call, limit).await?))
}

/// Asks each primary once. One that cannot reply is asked again by the next poll. Returns the queries that were rejected for
/// good, each with its error reply.
async fn poll(
    core: &Core,
    goal: Goal,
    poller: &mut Poller,
    limit: Duration,
) -> Result<Vec<(Query, Reply)>, CallError> {
    let mut rejected = Vec::new();
    let queries = poller.queries(&core.routing().view.topology);
    let polls = queries.into_iter().map(|(node, query)| async move {
        let sent = core.call_on(node, Mode::Primary, &encode(goal, &query), limit).await;
        (query, sent)
    });
    for (query, result) in join_all(polls).await {
        match result {
            Ok(Reply::Array(items)) => {
                let count = |item: &Reply| match item {
                    Reply::Integer(count) => u64::try_from(*count).ok(),
                    _ => None,
                };
                let counts: Vec<u64> = items.iter().map_while(count).collect();
                if !poller.record(&query, &counts) {
                    return Err(CallError::Unexpected(CommandId::PartitionAcks.name()));
                }
            }
            Ok(reply) if final_error(&reply).is_some() => rejected.push((query, reply)),
            Err(error @ CallError::Auth(_)) => return Err(error),
            Ok(_) | Err(_) => {}
        }
    }
    poller.schedule_next();
    Ok(rejected)
}

/// Polls once, and returns an error line that ends the wait.
async fn poll_for_wait(
    core: &Core,
    goal: Goal,
    poller: &mut Poller,
    limit: Duration,
) -> Result<Option<String>, CallError> {
    Ok(poll(core, goal, poller, limit).await?.first().and_then(|(_, reply)| final_error(reply)))
}

/// Returns the error line for the caller, if `reply` is an error that another poll would get too.
fn final_error(reply: &Reply) -> Option<String> {
    match reply {
        _ if is_unknown_subcommand(reply) => Some(
            "ERR WAIT and WAITAOF cannot cover this client's writes until all nodes are upgraded".to_owned(),
        ),
        Reply::Error(line) if line.starts_with("ERR ") || line.starts_with("NOPERM ") => {
            Some(line.to_string())
        }
        _ => None,
    }
}

fn encode(goal: Goal, query: &[(PartitionId, Writes)]) -> Vec<Bytes> {
    let mut args: Vec<Bytes> = vec!["PARTITION".into(), "ACKS".into(), goal.keyword().into()];
    for (partition, Writes { epoch, sequence }) in query {
        let sequence = sequence.map_or_else(|| "*".to_owned(), |sequence| sequence.0.to_string());
        args.extend([partition.0.to_string(), epoch.0.to_string(), sequence].map(Bytes::from));
    }
    args
}
