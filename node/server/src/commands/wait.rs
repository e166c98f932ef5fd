//! WAIT, which blocks until enough replicas have acknowledged the connection's writes, in every partition that it wrote
//! to. The wait also ends at the timeout, or when the node shuts down.

mod forwarded;

use super::Request;
use crate::{error::Error, session::ListenerKind};
use forwarded::ForwardedWait;
use predis_engine::{AckCount, ChangePosition, Engine};
use predis_resp::{Reply, parse_integer};
use predis_types::PartitionId;
use std::{pin::pin, time::Duration};

/// Executes `WAIT numreplicas timeout`. The timeout is in milliseconds, and 0 means no limit.
///
/// The reply is the number of replicas that have all of the connection's writes, taken as the minimum over the
/// partitions that it wrote to. A partition is left out once an earlier WAIT has found its writes on every replica. A
/// partition that has moved to another node counts as 0 replicas, in one reply only.
pub(crate) async fn run(request: &Request<'_>) -> Result<Reply, Error> {
    let integer_arg = |index: usize| parse_integer(&request.args[index]);
    let wanted = integer_arg(1).ok_or(Error::NotAnInteger)?;
    let timeout_ms = integer_arg(2).ok_or(Error::TimeoutNotAnInteger)?;
    let timeout_ms = u64::try_from(timeout_ms).map_err(|_| Error::TimeoutNegative)?;
    let engine = &request.server.context.engine;
    let mut forwarded = ForwardedWait::take(request);
    let mut written = request.session.take_pending_writes();
    let mut interrupted = pin!(async {
        tokio::select! {
            biased;
            () = request.session.wait_for_stop() => {}
            () = tokio::time::sleep(Duration::from_millis(timeout_ms)), if timeout_ms > 0 => {}
        }
    });
    let mut must_reply = false;
    loop {
        let mut polled = Ok(());
        if !must_reply {
            tokio::select! {
                biased;
                result = forwarded.poll_primaries() => polled = result,
                () = &mut interrupted => must_reply = true,
            }
        }
        let mut next_ack = pin!(engine.replication.next_reply());
        // Register for the notification before counting, so that no acknowledgement is missed in between.
        next_ack.as_mut().enable();
        let local: Vec<Option<AckCount>> =
            written.iter_mut().map(|(id, position)| acknowledged_by(engine, *id, position)).collect();
        let acks: Vec<Option<AckCount>> = local.iter().copied().chain(forwarded.acks()).collect();
        let count = acks.iter().map(|holders| holders.map_or(0, |holders| holders.count)).min();
        // If there are no writes to wait for, every replica counts.
        let count = count.unwrap_or_else(|| replica_count(request)) as i64;
        if must_reply || polled.is_err() || count >= wanted || acks.is_empty() || acks.contains(&None) {
            // Remember the writes that some replica still lacks, for the next WAIT.
            for ((id, position), holders) in written.iter().zip(&local) {
                if let (Some(position), Some(AckCount { all_acknowledged: false, .. })) = (position, holders)
                {
                    request.session.record_unreplicated(*id, *position);
                }
            }
            forwarded.keep_unreplicated();
            return polled.map(|()| Reply::Integer(count));
        }
        // Send pending changes now instead of waiting for more to accumulate.
        engine.replication.request_flush();
        tokio::select! {
            biased;
            () = &mut interrupted => must_reply = true,
            () = forwarded.next_poll() => {}
            () = next_ack => {}
        }
    }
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

/// Returns the replicas of partition `id` that have every change up to `position`, or `None` if this node is no longer
/// the primary.
///
/// If `position` is unset or belongs to an earlier epoch, it is first set to the partition's latest change.
fn acknowledged_by(
    engine: &Engine,
    id: PartitionId,
    position: &mut Option<ChangePosition>,
) -> Option<AckCount> {
    let count_acks = |ChangePosition { epoch, sequence }| engine.replication.ack_count(id, epoch, sequence);
    let known = position.and_then(count_acks);
    known.or_else(|| {
        *position = engine.replication.last_change(id);
        position.and_then(count_acks)
    })
}
