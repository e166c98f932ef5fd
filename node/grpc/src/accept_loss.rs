//! `Cluster.AcceptLoss`: partitions with no in-sync replica stop waiting, and resume from the best replica on a running node.

use super::{
    best_replicas::{self, BestReplicas},
    change::Admin,
    guard::Permit,
    recover,
};
use predis_meta::{Mode, PlacementKind};
use predis_proto::admin::{AcceptLossReply, AcceptLossRequest};
use predis_types::Replica;
use tonic::Status;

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
    let found = best_replicas::find(admin, permit, None, request.dry_run).await?;
    if request.dry_run || found.choices.is_empty() {
        return Ok(count(&found));
    }
    resume(admin, permit, &found).await
}

fn count(found: &BestReplicas) -> AcceptLossReply {
    let mut reply = AcceptLossReply::default();
    for best in found.choices.values() {
        match best {
            Some(best) if best.is_complete => reply.complete += 1,
            Some(_) => reply.outdated += 1,
            None => reply.empty += 1,
        }
    }
    reply
}

async fn resume(admin: &Admin, permit: &Permit, found: &BestReplicas) -> Result<AcceptLossReply, Status> {
    let state = &found.read.state;
    let active = state.nodes().values().filter(|member| member.is_up() && member.mode == Mode::Active);
    // Any node will do for an empty partition, since the Raft leader can then move it without copying data.
    let mut round_robin =
        active.map(|member| Replica { node: member.id, incarnation: member.incarnation }).cycle();
    let mut primaries = Vec::new();
    for id in found.choices.keys() {
        if let Some(primary) = found.new_primary(*id) {
            primaries.push(primary);
            continue;
        }
        let to = round_robin.next().ok_or_else(|| {
            Status::failed_precondition("no node is up and active to restart partitions on")
        })?;
        primaries.push((*id, to.node, PlacementKind::Restart { to }));
    }
    let reply = count(found);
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
