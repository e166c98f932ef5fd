//! WAIT and WAITAOF, which block until enough nodes have the connection's writes, in every partition that it wrote to. WAIT
//! counts the replicas that have acknowledged them, and WAITAOF the nodes that have synced them to their append-only logs. A wait
//! also ends at its timeout, or when the node shuts down.

mod forwarded;

use super::Request;
use crate::session::pending_writes::{Goal, Unconfirmed};
use crate::{append_log, error::Error, session::ListenerKind};
use forwarded::ForwardedWait;
use predis_engine::{ChangePosition, Engine};
use predis_resp::{CommandId, Reply, parse_integer};
use predis_types::PartitionId;
use std::{pin::pin, time::Duration};
use tokio::time::Instant;

/// How often WAITAOF repeats its request for a sync, and checks that the log is still on.
const LOG_CHECK_INTERVAL: Duration = Duration::from_millis(100);

const LOG_DISABLED: &str = "WAITAOF cannot be used when numlocal is set but appendonly is disabled.";

/// Whether a command may wait for other nodes or for the disk.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Blocking {
    Allowed,
    /// The command is part of a transaction, and replies with the current counts.
    Denied,
}

/// The arguments of WAIT or WAITAOF.
struct Condition {
    goal: Goal,
    /// WAITAOF's `numlocal`. At the proxy it stands for the primaries, whichever nodes they are.
    needs_primary: bool,
    replicas: i64,
    /// 0 means no limit.
    timeout_ms: u64,
}

impl Condition {
    fn parse(request: &Request<'_>) -> Result<Condition, Error> {
        let integer_arg = |index: usize| parse_integer(&request.args[index]);
        let timeout_arg = |index: usize| {
            let timeout_ms = integer_arg(index).ok_or(Error::TimeoutNotAnInteger)?;
            u64::try_from(timeout_ms).map_err(|_| Error::TimeoutNegative)
        };
        let first = integer_arg(1).ok_or(Error::NotAnInteger)?;
        if request.spec.id == CommandId::Wait {
            let timeout_ms = timeout_arg(2)?;
            return Ok(Condition {
                goal: Goal::Replicated,
                needs_primary: false,
                replicas: first,
                timeout_ms,
            });
        }
        if !matches!(first, 0 | 1) {
            return Err(Error::Message("value is out of range, value must between 0 and 1"));
        }
        let replicas = integer_arg(2).filter(|count| *count >= 0);
        let replicas = replicas.ok_or(Error::Message("value is out of range, must be positive"))?;
        let timeout_ms = timeout_arg(3)?;
        let needs_primary = first == 1;
        if needs_primary && !is_log_enabled(request) {
            return Err(Error::Message(LOG_DISABLED));
        }
        Ok(Condition { goal: Goal::Synced, needs_primary, replicas, timeout_ms })
    }

    fn is_met_by(&self, holders: Holders) -> bool {
        (holders.has_primary || !self.needs_primary) && holders.replicas as i64 >= self.replicas
    }
}

/// The nodes on which some writes have reached a [`Goal`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Holders {
    has_primary: bool,
    replicas: usize,
    /// Whether these are the primary and all of at least one replica, so that later waits can leave the writes out.
    is_complete: bool,
}

impl Holders {
    /// Returns the holders of all changes of partition `id` up to `position`, or `None` if this node is not the primary in that
    /// position's epoch.
    fn of(engine: &Engine, goal: Goal, id: PartitionId, position: ChangePosition) -> Option<Holders> {
        let ChangePosition { epoch, sequence } = position;
        let (has_primary, acks) = match goal {
            Goal::Replicated => (true, engine.replication.ack_count(id, epoch, sequence)?),
            Goal::Synced => {
                let synced = engine.replication.sync_count(id, epoch, sequence)?;
                (synced.is_local, synced.replicas)
            }
        };
        Some(Holders { has_primary, replicas: acks.count, is_complete: has_primary && acks.all_acknowledged })
    }

    /// Returns what holds for the writes of both `self` and `other`.
    fn weakest(self, other: Holders) -> Holders {
        Holders {
            has_primary: self.has_primary && other.has_primary,
            replicas: self.replicas.min(other.replicas),
            is_complete: self.is_complete && other.is_complete,
        }
    }

    fn into_reply(self, goal: Goal) -> Reply {
        let replicas = Reply::Integer(self.replicas as i64);
        match goal {
            Goal::Replicated => replicas,
            Goal::Synced => Reply::Array(vec![Reply::Integer(self.has_primary.into()), replicas]),
        }
    }
}

/// Executes `WAIT numreplicas timeout` or `WAITAOF numlocal numreplicas timeout`.
///
/// The counts in the reply are the minimum over the partitions that the connection wrote to. A partition is left out once the
/// same command has found its writes on every replica. A partition that has moved to another node counts as 0, in one reply only.
pub(crate) async fn run(request: &Request<'_>, blocking: Blocking) -> Result<Reply, Error> {
    let condition = Condition::parse(request)?;
    let Condition { goal, timeout_ms, .. } = condition;
    let engine = &request.server.context.engine;
    let Unconfirmed { local: mut written, forwarded } = request.session.pending_writes().take(goal);
    let mut forwarded = ForwardedWait::new(request, goal, forwarded);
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
                result = forwarded.poll_primaries() => outcome = result,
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
            let weakest = all.iter().copied().map(Option::unwrap_or_default).reduce(Holders::weakest);
            // If there are no writes to wait for, every node counts.
            weakest.unwrap_or_else(|| Holders {
                has_primary: true,
                replicas: replica_count(request),
                is_complete: true,
            })
        };
        must_reply |= blocking == Blocking::Denied || all.is_empty() || all.contains(&None);
        if must_reply || outcome.is_err() || condition.is_met_by(holders) {
            // Remember the writes that some node still lacks, for the next wait.
            let kept = written.into_iter().zip(local).filter(|(_, holders)| is_unconfirmed(*holders));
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
    Condition::parse(request).map(|condition| Holders::default().into_reply(condition.goal))
}

fn is_log_enabled(request: &Request<'_>) -> bool {
    append_log::is_enabled(&request.server.context.meta.published().state)
}

/// Returns true if the next wait must cover a partition with these holders. `None` stands for a partition that has moved.
fn is_unconfirmed(holders: Option<Holders>) -> bool {
    holders.is_some_and(|holders| !holders.is_complete)
}

/// Returns the number of replicas for a connection without pending writes. At the proxy, this is the smallest number of
/// in-sync replicas that a partition of the tenant has.
fn replica_count(request: &Request<'_>) -> usize {
    let context = &request.server.context;
    if request.session.listener == ListenerKind::Cluster {
        return context.engine.replication.replica_count();
    }
    let topology = context.topology.load();
    let colocated = request.session.colocated_partition();
    let partitions =
        topology.partitions.iter().filter(|id| colocated.is_none_or(|colocated| colocated == *id));
    partitions.filter_map(|id| Some(topology.owner(id)?.replicas.len())).min().unwrap_or(0)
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
    let holders_at = |position| Holders::of(engine, goal, id, position);
    let known = position.and_then(holders_at);
    known.or_else(|| {
        *position = engine.replication.last_change(id);
        position.and_then(holders_at)
    })
}
