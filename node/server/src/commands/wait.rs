//! WAIT and WAITAOF, which block until enough nodes have the connection's writes, in every partition that it wrote to. WAIT
//! counts the replicas that have acknowledged them, and WAITAOF the nodes that have synced them to their append-only logs. A wait
//! also ends at its timeout, or when the node shuts down.

mod forwarded;

pub(super) use forwarded::report_acks;

use super::Request;
use crate::clients::session::pending_writes::Unconfirmed;
use crate::{clients::session::ListenerKind, error::Error};
use predis_client::wait::{Condition, Goal, Holders, LOG_DISABLED, Poller, fewest_replicas};
use predis_engine::{ChangePosition, Engine};
use predis_persistence::append_log;
use predis_resp::Reply;
use predis_types::PartitionId;
use std::{pin::pin, time::Duration};
use tokio::time::Instant;

/// How often WAITAOF repeats its request for a sync, and checks that the log is still on.
const LOG_CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// Whether a command may wait for other nodes or for the disk.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Blocking {
    Allowed,
    /// The command is part of a transaction, and replies with the current counts.
    Denied,
}

fn parse_condition(request: &Request<'_>) -> Result<Condition, Error> {
    let condition = Condition::parse(request.spec, request.args).map_err(Error::Message)?;
    if condition.needs_primary && !is_log_enabled(request) {
        return Err(Error::Message(LOG_DISABLED));
    }
    Ok(condition)
}

/// Returns the holders of all changes of partition `id` up to `position`, or `None` if this node is not the primary in that
/// position's epoch.
fn holders_of(engine: &Engine, goal: Goal, id: PartitionId, position: ChangePosition) -> Option<Holders> {
    let ChangePosition { epoch, sequence } = position;
    let (has_primary, acks) = match goal {
        Goal::Replicated => {
            let acks = engine.replication.ack_count(id, epoch, sequence)?;
            // Applications read from a replica right after WAIT, and a replica shows only what it knows to be committed.
            if acks.count > 0 {
                engine.replication.send_commit_position(id);
            }
            (true, acks)
        }
        Goal::Synced => {
            let synced = engine.replication.sync_count(id, epoch, sequence)?;
            (synced.is_local, synced.replicas)
        }
    };
    Some(Holders { has_primary, replicas: acks.count, is_complete: has_primary && acks.all_acknowledged })
}

/// Executes `WAIT numreplicas timeout` or `WAITAOF numlocal numreplicas timeout`.
///
/// The counts in the reply are the minimum over the partitions that the connection wrote to. A partition is left out once the
/// same command has found its writes on every replica. A partition that has moved to another node counts as 0, in one reply only.
pub(crate) async fn run(request: &Request<'_>, blocking: Blocking) -> Result<Reply, Error> {
    let condition = parse_condition(request)?;
    let Condition { goal, timeout_ms, .. } = condition;
    let engine = &request.server.context.engine;
    let Unconfirmed { local: mut written, forwarded } = request.session.pending_writes().take(goal);
    let mut forwarded = Poller::new(forwarded);
    let mut interrupted = pin!(async {
        tokio::select! {
            biased;
            () = request.session.wait_for_stop() => {}
            () = tokio::time::sleep(Duration::from_millis(timeout_ms)), if timeout_ms > 0 => {}
        }
    });
    let mut must_reply = false;
    let mut check_log_at = Instant::now();
    loop {
        let mut outcome = Ok(());
        if !must_reply {
            tokio::select! {
                biased;
                result = forwarded::poll_primaries(request, goal, &mut forwarded) => outcome = result,
                () = &mut interrupted => must_reply = true,
            }
        }
        let mut next_ack = pin!(engine.replication.next_reply());
        // Register for the notification before counting, so that no acknowledgement or sync is missed in between.
        next_ack.as_mut().enable();
        let local: Vec<Option<Holders>> =
            written.iter_mut().map(|(id, position)| local_holders(engine, goal, *id, position)).collect();
        let all: Vec<Option<Holders>> = local.iter().copied().chain(forwarded.holders()).collect();
        let holders = if goal == Goal::Synced && !is_log_enabled(request) {
            if condition.needs_primary {
                outcome = Err(Error::Message(LOG_DISABLED));
            }
            Holders::default()
        } else {
            Holders::of_all(all.iter().copied()).unwrap_or_else(|| Holders::all(replica_count(request)))
        };
        must_reply |= blocking == Blocking::Denied || all.is_empty() || all.contains(&None);
        if must_reply || outcome.is_err() || condition.is_met_by(holders) {
            // Remember the writes that some node still lacks, for the next wait.
            let kept =
                written.into_iter().zip(local).filter(|(_, holders)| Holders::is_unconfirmed(*holders));
            let local = kept.map(|(write, _)| write).collect();
            request
                .session
                .pending_writes()
                .keep(goal, Unconfirmed { local, forwarded: forwarded.unconfirmed() });
            return outcome.map(|()| holders.into_reply(goal));
        }
        // Send pending changes now instead of waiting for more to accumulate.
        engine.replication.request_flush();
        // Every sync wakes this loop, so a request in every iteration could keep the disk busy.
        if goal == Goal::Synced && Instant::now() >= check_log_at {
            check_log_at = Instant::now() + LOG_CHECK_INTERVAL;
            if local.iter().flatten().any(|holders| !holders.has_primary) {
                engine.log.request_sync();
            }
            if local.iter().flatten().any(|holders| (holders.replicas as i64) < condition.replicas) {
                engine.log.request_replica_syncs();
            }
        }
        tokio::select! {
            biased;
            () = &mut interrupted => must_reply = true,
            () = forwarded.next_poll() => {}
            () = next_ack => {}
            () = tokio::time::sleep_until(check_log_at), if goal == Goal::Synced => {}
        }
    }
}

/// Executes WAITAOF for a script. A script cannot block, and its writes reach no log before it ends, so both counts are 0.
pub(crate) fn run_in_script(request: &Request<'_>) -> Result<Reply, Error> {
    parse_condition(request).map(|condition| Holders::default().into_reply(condition.goal))
}

fn is_log_enabled(request: &Request<'_>) -> bool {
    append_log::is_enabled(&request.server.context.meta.published().state)
}

/// Returns the number of replicas for a connection without pending writes. At the proxy, this is the smallest number of
/// in-sync replicas that a partition of the tenant has.
fn replica_count(request: &Request<'_>) -> usize {
    let context = &request.server.context;
    if request.session.listener == ListenerKind::Cluster {
        return context.engine.replication.replica_count();
    }
    fewest_replicas(&context.topology.load(), request.session.colocated_partition())
}

/// Returns the holders of every change of partition `id` up to `position`, or `None` if this node is no longer the primary.
///
/// If `position` is unset or belongs to an earlier epoch, it is first set to the partition's latest change.
fn local_holders(
    engine: &Engine,
    goal: Goal,
    id: PartitionId,
    position: &mut Option<ChangePosition>,
) -> Option<Holders> {
    let holders_at = |position| holders_of(engine, goal, id, position);
    let known = position.and_then(holders_at);
    known.or_else(|| {
        *position = engine.replication.last_change(id);
        position.and_then(holders_at)
    })
}
