//! What other primaries tell this node, and what the leader asks of its copies.

use super::wire;
use crate::{append_log::receive_durably, state::NodeState};
use predis_engine::ReplicaReply;
use predis_proto::replica::{
    CopiesReply, CopiesRequest, Copying, Full, ReplicateReply, ReplicateRequest, SurveyReply, SurveyRequest,
    Survivor,
};
use predis_types::{PartitionId, Replica};
use std::{sync::atomic::Ordering, time::Duration};
use tonic::Status;

/// How long a call waits for metadata that the caller has already.
const CATCH_UP: Duration = Duration::from_millis(200);

/// Takes in what a primary tells.
pub async fn receive(serving: &NodeState, request: ReplicateRequest) -> Result<ReplicateReply, Status> {
    let from = request.from.as_ref().map(wire::life_of);
    let from = from.ok_or_else(|| Status::invalid_argument("from: is required"))?;
    check(serving, &request.cluster, request.to.as_ref(), request.metadata_index).await?;
    let made_after = Some(request.answered_us).filter(|at| *at > 0);
    let told: Option<Vec<_>> = request.parts.iter().map(wire::part_of).collect();
    let told = told.ok_or_else(|| Status::invalid_argument("parts: a part cannot be decoded"))?;
    let partitions: Vec<PartitionId> = told.iter().map(|told| told.partition).collect();
    let heard =
        receive_durably(serving, &partitions, || serving.engine.replicas.receive(from, told, made_after))
            .await?;
    let log = &serving.engine.log;
    if request.wants_sync {
        log.request_sync();
    }
    let encode = |(partition, reply)| {
        let mut ack = wire::ack(partition, reply);
        if log.is_active() && matches!(reply, ReplicaReply::Ack(_)) {
            ack.synced = log.synced(partition).map(|synced| synced.0.min(ack.matched));
        }
        ack
    };
    let acks = partitions.into_iter().zip(heard).map(encode).collect();
    let full = serving.engine.memory.replica_utilization().into_iter();
    let full = full.map(|(tenant, permille)| Full { tenant: tenant.0, permille }).collect();
    let stopping = serving.stopping.load(Ordering::Relaxed);
    Ok(ReplicateReply { acks, at_us: serving.clock.mono_us(), full, stopping, takes_pieces: true })
}

/// Says how far this node's copies are. From now on it listens to no primary of an earlier epoch than those that it
/// knows.
pub async fn survey(serving: &NodeState, request: SurveyRequest) -> Result<SurveyReply, Status> {
    check(serving, &request.cluster, request.to.as_ref(), request.metadata_index).await?;
    let of = |partition: u32| {
        let has =
            u16::try_from(partition).ok().and_then(|id| serving.engine.replicas.position(PartitionId(id)));
        Survivor {
            partition,
            last: has.map(|has| has.last.0),
            known: has.map_or(0, |has| has.primary_last.0),
            last_epoch: has.map(|has| has.last_epoch.0),
        }
    };
    Ok(SurveyReply { survivors: request.partitions.into_iter().map(of).collect() })
}

/// Says which copies this node is making, and how far they are.
pub fn copies(serving: &NodeState, request: &CopiesRequest) -> Result<CopiesReply, Status> {
    check_cluster(serving, &request.cluster)?;
    let wire = |copying: predis_engine::FullSyncProgress| Copying {
        partition: u32::from(copying.partition.0),
        node_id: copying.to.node.0,
        share: copying.fraction_done,
        no_room: copying.out_of_memory,
    };
    Ok(CopiesReply { copies: serving.engine.replication.full_syncs().into_iter().map(wire).collect() })
}

fn check_cluster(serving: &NodeState, cluster: &str) -> Result<(), Status> {
    if serving.topology.load().cluster.to_string() == cluster {
        return Ok(());
    }
    Err(Status::failed_precondition("this node belongs to a different cluster"))
}

/// Whether the call is for this life of this node; waits until it knows what the caller knew.
async fn check(
    serving: &NodeState,
    cluster: &str,
    to: Option<&predis_proto::replica::Life>,
    metadata_index: u64,
) -> Result<(), Status> {
    check_cluster(serving, cluster)?;
    let to: Option<Replica> = to.map(wire::life_of);
    if to != Some(serving.identity) {
        return Err(Status::failed_precondition("the request is for a different incarnation of this node"));
    }
    let mut index = serving.engine.replicas.watch_metadata_index();
    let applied = index.wait_for(|index| *index >= metadata_index);
    match tokio::time::timeout(CATCH_UP + 2 * serving.round_trip, applied).await {
        Ok(Ok(_)) => Ok(()),
        _ => Err(Status::unavailable("this node's cluster metadata is still behind the caller's")),
    }
}
