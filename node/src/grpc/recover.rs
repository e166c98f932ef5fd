//! Going on from asynchronous copies where nobody in sync is left: the one change that knowingly loses data.
//!
//! ```text
//! who of the home region is down is named -> who has what? -> what is decided is noted for the audit -> when it happens
//! is agreed on, then, as of then, the partitions begin anew, each with the node that has most of it as its primary
//! -> the region becomes the home, if nobody of the one before is left; otherwise they move back
//! ```
//! A partition that begins anew begins empty, unless it does so at a time that is agreed to be a recovery: then its new
//! primary keeps what it has, and everybody else drops theirs. Does not know how copies are kept.

use super::{change::Admin, codes, guard::Permit};
use crate::{
    regions::{self, DECISIONS, HOME_REGION, RECOVERIES, spare_holders},
    supervisor::{Answered, Has, ask_all, most},
};
use predis_meta::{
    Action, ClusterState, Expect, Member, MetaCommand, PartitionState, PlacementChange, PlacementKind,
    limits::{CHANGES_PER_COMMAND, MAX_SEATS},
};
use predis_proto::admin::{RecoverReply, RecoverRequest};
use predis_raft::Published;
use predis_types::{NodeId, PartitionId, Replica};
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};
use tonic::Status;

/// Who has most of each partition that goes on, and how far that is.
type Holders = BTreeMap<PartitionId, (Replica, Has)>;

/// Recovers what a region has.
pub(super) async fn recover(
    admin: &Admin,
    permit: &Permit,
    request: &RecoverRequest,
) -> Result<RecoverReply, Status> {
    if !(request.dry_run || request.confirm) {
        let rule = "confirm: must be true to run the recovery; set dry_run to preview what would be lost";
        return Err(Status::invalid_argument(rule));
    }
    let read = admin.read_for(permit).await?;
    let given_up = ensure_given_up(&read.state, request)?;
    let vacant = (0..).map(PartitionId).zip(read.state.partitions());
    let vacant = vacant.filter(|(_, partition)| is_lost(partition)).count();
    let holders = holders(admin, &read, &request.region).await?;
    let lost_entries = holders.values().map(|(_, has)| has.known.saturating_sub(has.last)).sum();
    let without_copy = vacant.saturating_sub(holders.len());
    let reply = RecoverReply {
        recovered: u32::try_from(holders.len()).unwrap_or(u32::MAX),
        without_copy: u32::try_from(without_copy).unwrap_or(u32::MAX),
        lost_entries,
    };
    if request.dry_run {
        return Ok(reply);
    }
    let decision = format!(
        "recover {}, given up {given_up}: {} partitions resume from replicas there, {without_copy} have none; \
         changes lost at least {lost_entries}",
        request.region, reply.recovered,
    );
    tracing::warn!(decision, "recovering partitions from asynchronous replicas");
    note(admin, permit, &decision).await?;
    if !holders.is_empty() {
        let restarts = holders.iter().map(|(&id, &(to, _))| (id, to.node, PlacementKind::Restart { to }));
        place(admin, permit, &read.state, restarts.collect()).await?;
    }
    settle(admin, permit, &request.region).await?;
    Ok(reply)
}

/// Whether a partition was served, and is by nobody, nor could be without a loss.
fn is_lost(partition: &PartitionState) -> bool {
    partition.is_vacant() && partition.epoch.0 > 0
}

/// The regions that are given up: where partitions that wait were at home, or, where none does, the home.
fn homes(state: &ClusterState) -> BTreeSet<&str> {
    let lost: BTreeSet<&str> =
        regions::waiting(state).filter_map(|p| regions::last_region(state, p)).collect();
    if lost.is_empty() { regions::home(state).into_iter().collect() } else { lost }
}

/// Refuses unless exactly those members of the home region are named that are down: they are given up. Their names.
fn ensure_given_up(state: &ClusterState, request: &RecoverRequest) -> Result<String, Status> {
    let invalid = |words: String| Err(Status::invalid_argument(words));
    let refuse = |words: String| Err(Status::failed_precondition(words));
    let homes = homes(state);
    if homes.is_empty() {
        return refuse(
            "home-region: must be set: without a home region there are no asynchronous replicas".into(),
        );
    }
    let region: String = request.region.chars().take(80).collect();
    let is_in_region = |node: NodeId| state.node(node).is_some_and(|member| member.region == region);
    // The home may have been moved there while its primaries were dying: then the copies there are what is left.
    let has_copies =
        || regions::waiting(state).any(|p| spare_holders(state, p).any(|holder| is_in_region(holder.node)));
    if regions::home(state) == Some(region.as_str()) && !has_copies() {
        return invalid(format!("region: must not be the home region, got {region:?}"));
    }
    if !state.nodes().values().any(|member| member.region == region && member.is_up()) {
        return refuse(format!("region: must have a member that is up, got {region:?}"));
    }
    let is_lost = |member: &&Member| homes.contains(member.region.as_str()) && !member.is_up();
    let down = state.nodes().values().filter(is_lost);
    let down: BTreeMap<NodeId, &str> = down.map(|member| (member.id, member.name.as_str())).collect();
    let named: BTreeSet<NodeId> = request.lost.iter().copied().map(NodeId).collect();
    let listed: Vec<String> = down.iter().map(|(id, name)| format!("{id} {name}")).collect();
    let listed = if listed.is_empty() { "none".to_owned() } else { listed.join(", ") };
    if !down.keys().eq(&named) {
        let homes = Vec::from_iter(homes).join(", ");
        return invalid(format!(
            "lost: must name the members of the home region {homes} that are down: {listed}"
        ));
    }
    Ok(listed)
}

/// Who in the region has most of each partition that was lost. Somebody who may have one and does not answer is in the
/// way: it could have most.
async fn holders(admin: &Admin, read: &Published, region: &str) -> Result<Holders, Status> {
    let state = &read.state;
    let mut asked: BTreeMap<Replica, Vec<PartitionId>> = BTreeMap::new();
    for (id, partition) in (0..).map(PartitionId).zip(state.partitions()).filter(|(_, p)| is_lost(p)) {
        let in_region = |holder: &Replica| state.node(holder.node).is_some_and(|m| m.region == region);
        for holder in spare_holders(state, partition).filter(in_region) {
            asked.entry(holder).or_default().push(id);
        }
    }
    let limit = admin.shared.limit.max(Duration::from_secs(2));
    let mut copies: BTreeMap<PartitionId, Vec<(Replica, Has)>> = BTreeMap::new();
    for Answered { holder, partition, has } in ask_all(&admin.shared.meta, read, asked, limit).await {
        let Some(has) = has else {
            return Err(Status::unavailable(format!("node {} did not report its replicas", holder.node)));
        };
        // One that has nothing need not be gone on from.
        copies.entry(partition).or_default().extend(has.filter(|has| has.last > 0).map(|has| (holder, has)));
    }
    Ok(copies.into_iter().filter_map(|(id, copies)| Some((id, most(&copies)?))).collect())
}

/// Leaves word of what is decided, for the audit.
pub(super) async fn note(admin: &Admin, permit: &Permit, decision: &str) -> Result<(), Status> {
    let changed = admin.change(permit, |state, at_ms| {
        let expect = state.config().get(DECISIONS).cloned().map_or(Expect::Absent, Expect::Value);
        let value = Some(regions::with_decision(state, at_ms, decision));
        Ok(Some(Action::SetConfig { key: DECISIONS.into(), value, expect }))
    });
    changed.await.map(|_| ())
}

/// Has it agreed on that what is lost at this time is recovered.
async fn agree_on_time(admin: &Admin, permit: &Permit, at_ms: u64) -> Result<(), Status> {
    let changed = admin.change(permit, |state, _| {
        let expect = state.config().get(RECOVERIES).cloned().map_or(Expect::Absent, Expect::Value);
        let value = Some(regions::with_recovery(state, at_ms));
        Ok(Some(Action::SetConfig { key: RECOVERIES.into(), value, expect }))
    });
    changed.await.map(|_| ())
}

/// Gives vacant partitions new primaries, which keep every key that they have.
pub(super) async fn place(
    admin: &Admin,
    permit: &Permit,
    state: &ClusterState,
    primaries: Vec<(PartitionId, NodeId, PlacementKind)>,
) -> Result<(), Status> {
    let at_ms = admin.shared.clock.wall_ms();
    agree_on_time(admin, permit, at_ms).await?;
    let change = |(id, primary, kind)| {
        let partition = state.partition(id)?;
        let others = partition.replicas.iter().copied().filter(|node| *node != primary);
        let replicas = std::iter::once(primary).chain(others).take(MAX_SEATS).collect();
        Some(PlacementChange {
            partition: id,
            epoch: partition.epoch,
            version: partition.version,
            replicas,
            kind,
        })
    };
    let changes: Vec<PlacementChange> = primaries.into_iter().filter_map(change).collect();
    for chunk in changes.chunks(CHANGES_PER_COMMAND) {
        let action = Action::Place { changes: chunk.to_vec() };
        let command = MetaCommand { at_ms, actor: permit.actor(), action };
        let proposed = admin.shared.meta.propose(&command, admin.shared.limit).await;
        proposed.map_err(|error| codes::status(&error))?;
    }
    Ok(())
}

/// Makes the region the home, if nobody of the one before is up.
async fn settle(admin: &Admin, permit: &Permit, region: &str) -> Result<(), Status> {
    let changed = admin.change(permit, |state, _| {
        let home = regions::home(state);
        if state.nodes().values().any(|member| member.is_up() && Some(member.region.as_str()) == home) {
            return Ok(None);
        }
        let expect = state.config().get(HOME_REGION).cloned().map_or(Expect::Absent, Expect::Value);
        let value = Some(region.to_owned());
        Ok(Some(Action::SetConfig { key: HOME_REGION.into(), value, expect }))
    });
    changed.await.map(|_| ())
}
