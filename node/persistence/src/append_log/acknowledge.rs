//! Delays a replica's acknowledgements until its append-only log has caught up, so that being in sync also covers its disk.

use crate::NodeStorage;
use predis_engine::ReplicaReply;
use predis_leader::regions;
use predis_types::{
    PartitionId,
    planted::{self, Bug},
};
use std::time::Duration;
use tonic::Status;

/// How long a reply waits for the disk. After that the replica replies `DiskBusy`, before the primary's call times out.
const DISK_TIMEOUT: Duration = Duration::from_millis(250);

/// Calls `apply`, which applies a replication message for `partitions`, and returns its replies once they may be sent.
///
/// # Errors
/// Fails while the log cannot be written, so that the primary continues without this replica.
pub async fn receive_durably(
    serving: &NodeStorage,
    partitions: &[PartitionId],
    apply: impl FnOnce() -> Vec<ReplicaReply>,
) -> Result<Vec<ReplicaReply>, Status> {
    let log = &serving.engine.log;
    if log.is_failing() {
        return Err(Status::unavailable("this node cannot write its append-only log"));
    }
    // A full sync must not begin while the log may still provide the replica.
    if log.is_loading() {
        return Ok(vec![ReplicaReply::DiskBusy; partitions.len()]);
    }
    let mut replies = apply();
    if !log.is_active() {
        return Ok(replies);
    }
    let state = serving.meta.published().state;
    let is_remote = regions::is_remote_node(&state, serving.node());
    // Under any `appendfsync` policy, a replica fsyncs before it joins the in-sync set. The replica that it replaces may be
    // deleted right afterwards, and a power loss would then lose the whole partition instead of its last second.
    let is_joining = |id| {
        !is_remote
            && state.partition(id).is_some_and(|partition| !partition.in_sync.contains(&serving.identity))
    };
    // Writing a replica's first snapshot to the log is slow. Reply `DiskBusy` now, so that other partitions' replies do not wait.
    for (id, reply) in partitions.iter().zip(&mut replies) {
        let has_data =
            matches!(reply, ReplicaReply::Ack(ack) if ack.full_sync.is_none() && ack.matched.0 > 0);
        if has_data && is_joining(*id) && !log.has_snapshot(*id) {
            *reply = ReplicaReply::DiskBusy;
        }
    }
    let is_always = log.syncs_before_commit() && !planted::active(Bug::ReplicaAckBeforeLogSync);
    let awaits_sync = |id: PartitionId, reply: &ReplicaReply| match reply {
        ReplicaReply::Ack(ack) => (is_always || is_joining(id)) && log.awaits_sync(id, ack.matched),
        _ => false,
    };
    let any_awaits_sync = || partitions.iter().zip(&replies).any(|(id, reply)| awaits_sync(*id, reply));
    if !log.settings().syncs_before_commit() && any_awaits_sync() {
        log.request_sync();
    }
    if tokio::time::timeout(DISK_TIMEOUT, log.wait_until(|| !log.delays_writers() && !any_awaits_sync()))
        .await
        .is_err()
    {
        for (id, reply) in partitions.iter().zip(&mut replies) {
            if log.delays_writers() || awaits_sync(*id, reply) {
                *reply = ReplicaReply::DiskBusy;
            }
        }
    }
    Ok(replies)
}
