//! Handles replication requests from primaries, and the leader's queries about this node's replicas.

use super::wire;
use crate::NodeState;
use predis_engine::{ChangePosition, PartitionUpdate, ReplicaReply};
use predis_io::Pending;
use predis_persistence::append_log::receive_durably;
use predis_proto::replica::{
    Ack, CopiesReply, CopiesRequest, Copying, Full, ReplicateReply, ReplicateRequest, SurveyReply,
    SurveyRequest, Survivor,
};
use predis_types::{PartitionId, Replica};
use std::{sync::atomic::Ordering, time::Duration};
use tonic::Status;

/// How long a request waits for this node to apply the metadata that the caller already has, on a local network.
const METADATA_TIMEOUT: Duration = Duration::from_millis(200);

/// Applies a primary's message, and returns an acknowledgement for each partition in it. A segment that does not
/// complete its message gets an empty reply.
pub fn receive(
    node: &NodeState,
    mut request: ReplicateRequest,
) -> Pending<'_, Result<ReplicateReply, Status>> {
    Box::pin(async move {
        let from = request.from.as_ref().map(wire::decode_replica);
        let from = from.ok_or_else(|| Status::invalid_argument("from: is required"))?;
        if let Some(segment) = request.segment.take() {
            check_cluster(node, &request.cluster)?;
            let Some(complete) = node.transfers.add(from, segment)? else {
                return Ok(ReplicateReply::default());
            };
            request = complete;
        }
        check_recipient(node, &request.cluster, request.to.as_ref(), request.metadata_index).await?;
        let sent_after_us = Some(request.answered_us).filter(|at| *at > 0);
        let updates: Option<Vec<_>> = request.parts.iter().map(wire::decode_part).collect();
        let updates = updates.ok_or_else(|| Status::invalid_argument("parts: a part cannot be decoded"))?;
        let partitions: Vec<PartitionId> = updates.iter().map(|update| update.partition).collect();
        let heartbeats = if request.quiet_period.is_some() { last_changes(&updates) } else { Vec::new() };
        let replies = receive_durably(&node.storage, &partitions, || {
            node.engine.replicas.receive(from, updates, sent_after_us)
        })
        .await?;
        let log = &node.engine.log;
        if request.wants_sync {
            log.request_sync();
        }
        let is_logging = log.is_active();
        let encode = |(partition, reply)| {
            let mut ack = wire::encode_ack(partition, reply);
            if is_logging && matches!(reply, ReplicaReply::Ack(_)) {
                ack.synced = log.synced(partition).map(|synced| synced.0.min(ack.matched));
            }
            ack
        };
        let acks: Vec<Ack> = partitions.into_iter().zip(replies).map(encode).collect();
        let quiet_period = request.quiet_period.filter(|period| {
            if heartbeats.is_empty() {
                return node.engine.replicas.receive_keepalive(from, *period, request.answered_us);
            }
            acks.iter().all(|ack| is_final(ack, is_logging))
                && node.engine.replicas.accept_quiet_period(from, *period, &heartbeats, is_logging)
        });
        let full = node.engine.memory.replica_utilization().into_iter();
        let full = full.map(|(tenant, permille)| Full { tenant: tenant.0, permille }).collect();
        let stopping = node.stopping.load(Ordering::Relaxed);
        Ok(ReplicateReply {
            acks,
            at_us: node.clock.mono_us(),
            full,
            stopping,
            takes_pieces: true,
            takes_segments: true,
            quiet_period,
        })
    })
}

/// Returns the position of the primary's last change in each partition.
fn last_changes(updates: &[PartitionUpdate]) -> Vec<(PartitionId, ChangePosition)> {
    let last_change = |PartitionUpdate { partition, part, .. }: &PartitionUpdate| {
        (*partition, ChangePosition { epoch: part.epoch, sequence: part.last })
    };
    updates.iter().map(last_change).collect()
}

/// Returns true if a later heartbeat would get the same acknowledgement. Nothing else tells the primary of an fsync.
fn is_final(ack: &Ack, is_logging: bool) -> bool {
    matches!(wire::decode_ack(ack), ReplicaReply::Ack(_)) && (!is_logging || ack.synced == Some(ack.matched))
}

/// Returns the positions of this node's replicas, for a failover. The node first applies the caller's metadata, so from then on
/// it rejects primaries of earlier epochs.
pub fn survey(node: &NodeState, request: SurveyRequest) -> Pending<'_, Result<SurveyReply, Status>> {
    Box::pin(async move {
        check_recipient(node, &request.cluster, request.to.as_ref(), request.metadata_index).await?;
        let survivor = |partition: u32| {
            let position =
                u16::try_from(partition).ok().and_then(|id| node.engine.replicas.position(PartitionId(id)));
            Survivor {
                partition,
                last: position.map(|position| position.last.0),
                known: position.map_or(0, |position| position.primary_last.0),
                last_epoch: position.map(|position| position.last_epoch.0),
            }
        };
        Ok(SurveyReply { survivors: request.partitions.into_iter().map(survivor).collect() })
    })
}

/// Returns the progress of the full syncs that this node is sending.
pub fn full_sync_progress(node: &NodeState, request: &CopiesRequest) -> Result<CopiesReply, Status> {
    check_cluster(node, &request.cluster)?;
    let encode = |progress: predis_engine::FullSyncProgress| Copying {
        partition: u32::from(progress.partition.0),
        node_id: progress.to.node.0,
        share: progress.fraction_done,
        no_room: progress.out_of_memory,
    };
    Ok(CopiesReply { copies: node.engine.replication.full_syncs().into_iter().map(encode).collect() })
}

fn check_cluster(node: &NodeState, cluster: &str) -> Result<(), Status> {
    if node.cluster_id == cluster {
        return Ok(());
    }
    Err(Status::failed_precondition("this node belongs to a different cluster"))
}

/// Checks that a request is for this cluster and this run of the node, and waits until `metadata_index` is applied here.
async fn check_recipient(
    node: &NodeState,
    cluster: &str,
    to: Option<&predis_proto::replica::Life>,
    metadata_index: u64,
) -> Result<(), Status> {
    check_cluster(node, cluster)?;
    let to: Option<Replica> = to.map(wire::decode_replica);
    if to != Some(node.identity) {
        return Err(Status::failed_precondition("the request is for a different incarnation of this node"));
    }
    let mut index = node.engine.replicas.watch_metadata_index();
    let applied = index.wait_for(|index| *index >= metadata_index);
    match tokio::time::timeout(METADATA_TIMEOUT + 2 * node.round_trip, applied).await {
        Ok(Ok(_)) => Ok(()),
        _ => Err(Status::unavailable("this node's cluster metadata is still behind the caller's")),
    }
}
