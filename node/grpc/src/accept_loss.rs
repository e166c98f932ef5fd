//! `Cluster.AcceptLoss`: partitions with no in-sync replica stop waiting, and resume from the best replica on a running node.

use super::{change::Admin, guard::Permit, recover};
use predis_leader::{
    retained::Candidate,
    vacancy::{Resumption, resumption},
};
use predis_meta::{ClusterState, Mode, PlacementKind};
use predis_persistence::ReplicaReports;
use predis_proto::admin::{AcceptLossReply, AcceptLossRequest};
use predis_raft::Published;
use predis_types::{NodeId, PartitionId, Replica};
use std::time::Duration;
use tonic::Status;

/// How often to poll while nodes load replicas from disk.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Each partition without an in-sync replica, and its best remaining replica if it has one.
type Choices = Vec<(PartitionId, Option<Candidate>)>;

pub(super) async fn accept(
    admin: &Admin,
    permit: &Permit,
    request: AcceptLossRequest,
) -> Result<AcceptLossReply, Status> {
    if !(request.dry_run || request.confirm) {
        return Err(Status::invalid_argument(
            "confirm: must be true to accept the loss; set dry_run to preview it",
        ));
    }
    let mut loads: Vec<(NodeId, PartitionId)> = Vec::new();
    loop {
        let read = admin.read_for(permit).await?;
        let (choices, is_loading) = choose(admin, &read, &loads).await?;
        if request.dry_run || choices.is_empty() {
            return Ok(count(&choices));
        }
        let on_disk = |(id, best): &(PartitionId, Option<Candidate>)| {
            best.filter(|best| !best.is_loaded).map(|best| (best.holder.node, *id))
        };
        loads = choices.iter().filter_map(on_disk).collect();
        if loads.is_empty() && !is_loading {
            return resume(admin, permit, &read.state, &choices).await;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Queries the members and picks each partition's best replica. Also returns whether a member is still loading from disk.
async fn choose(
    admin: &Admin,
    read: &Published,
    loads: &[(NodeId, PartitionId)],
) -> Result<(Choices, bool), Status> {
    let partitions = (0..).map(PartitionId).zip(read.state.partitions());
    let vacant: Vec<_> = partitions.filter(|(_, partition)| partition.is_vacant()).collect();
    if vacant.is_empty() {
        return Ok((Vec::new(), false));
    }
    let replies = ReplicaReports::query(&admin.shared.meta, read, loads, admin.shared.timeout).await;
    if let Some(unresponsive) =
        read.state.nodes().values().find(|member| member.is_up() && !replies.0.contains_key(&member.id))
    {
        let message = format!(
            "node {} {} is up but did not report its replicas: try again, or stop it",
            unresponsive.id, unresponsive.name
        );
        return Err(Status::unavailable(message));
    }
    let choices =
        vacant.into_iter().map(|(id, partition)| (id, replies.candidates(id, partition).first().copied()));
    Ok((choices.collect(), replies.0.values().any(|reply| reply.is_loading)))
}

fn count(choices: &Choices) -> AcceptLossReply {
    let mut reply = AcceptLossReply::default();
    for (_, best) in choices {
        match best {
            Some(best) if best.is_complete => reply.complete += 1,
            Some(_) => reply.outdated += 1,
            None => reply.empty += 1,
        }
    }
    reply
}

async fn resume(
    admin: &Admin,
    permit: &Permit,
    state: &ClusterState,
    choices: &Choices,
) -> Result<AcceptLossReply, Status> {
    let active = state.nodes().values().filter(|member| member.is_up() && member.mode == Mode::Active);
    // Any node will do for an empty partition, since the Raft leader can then move it without copying data.
    let mut round_robin =
        active.map(|member| Replica { node: member.id, incarnation: member.incarnation }).cycle();
    let mut primaries = Vec::new();
    for (id, best) in choices {
        if let Some(Resumption::At(node, kind)) = best.as_ref().map(resumption) {
            primaries.push((*id, node, kind));
            continue;
        }
        let to = round_robin.next().ok_or_else(|| {
            Status::failed_precondition("no node is up and active to restart partitions on")
        })?;
        primaries.push((*id, to.node, PlacementKind::Restart { to }));
    }
    let reply = count(choices);
    let AcceptLossReply { complete, outdated, empty } = reply;
    let decision = format!(
        "accept loss: {complete} partitions resume complete, {outdated} from out-of-date replicas, {empty} restart empty"
    );
    tracing::warn!(
        decision,
        "an operator accepted data loss: partitions no longer wait for their last holders"
    );
    // Record the decision last. Once it is recorded, the Raft leader stops waiting and would resume the partitions itself.
    recover::assign_primaries(admin, permit, state, primaries).await?;
    recover::record_decision(admin, permit, &decision).await?;
    Ok(reply)
}
