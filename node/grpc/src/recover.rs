//! `Cluster.Recover`: promotes asynchronous replicas in another region when no in-sync replica is left, accepting data loss.
//!
//! 1. The operator names the members of the home region that are down.
//! 2. The replicas in the target region report their positions, and the decision is recorded for the audit log.
//! 3. Each partition's most advanced replica becomes its primary, through the Raft command `Restart`.
//! 4. The target becomes the home region if no member of the old one is up. Otherwise rebalancing returns the partitions there.
//!
//! `Restart` normally empties a partition. So the command's timestamp is first committed to a list of recoveries, which tells the
//! new primary to keep its data. Only the other replicas drop theirs.

use super::{change::Admin, codes, guard::Permit};
use predis_cluster::supervisor::query_positions;
use predis_leader::{
    regions::{self, DECISIONS, RECOVERIES, async_holders},
    survey::{SurveyPosition, SurveyResult, most_advanced},
};
use predis_meta::{
    Action, ClusterState, Expect, Member, MetaCommand, PartitionState, PlacementChange, PlacementKind,
    limits::{CHANGES_PER_COMMAND, MAX_ASSIGNED_REPLICAS},
};
use predis_proto::admin::{RecoverReply, RecoverRequest};
use predis_raft::Published;
use predis_settings::HOME_REGION;
use predis_types::{NodeId, PartitionId, Replica};
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};
use tonic::Status;

/// The most advanced replica of each recoverable partition, with its replication position.
type BestReplicas = BTreeMap<PartitionId, (Replica, SurveyPosition)>;

/// Recovers the lost partitions that have a replica in the requested region.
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
    let lost_members = validate_request(&read.state, request)?;
    let vacant = (0..).map(PartitionId).zip(read.state.partitions());
    let vacant = vacant.filter(|(_, partition)| is_lost(partition)).count();
    let best_replicas = find_best_replicas(admin, &read, &request.region).await?;
    let lost_entries =
        best_replicas.values().map(|(_, position)| position.primary_last.saturating_sub(position.last)).sum();
    let without_copy = vacant.saturating_sub(best_replicas.len());
    let reply = RecoverReply {
        recovered: u32::try_from(best_replicas.len()).unwrap_or(u32::MAX),
        without_copy: u32::try_from(without_copy).unwrap_or(u32::MAX),
        lost_entries,
    };
    if request.dry_run {
        return Ok(reply);
    }
    let decision = format!(
        "recover {}, given up {lost_members}: {} partitions resume from replicas there, {without_copy} have none; \
         changes lost at least {lost_entries}",
        request.region, reply.recovered,
    );
    tracing::warn!(decision, "recovering partitions from asynchronous replicas");
    record_decision(admin, permit, &decision).await?;
    if !best_replicas.is_empty() {
        let restarts =
            best_replicas.iter().map(|(&id, &(to, _))| (id, to.node, PlacementKind::Restart { to }));
        assign_primaries(admin, permit, &read.state, restarts.collect()).await?;
    }
    update_home_region(admin, permit, &request.region).await?;
    Ok(reply)
}

/// Returns true if the partition once had a primary, but now has neither a primary nor an in-sync replica.
fn is_lost(partition: &PartitionState) -> bool {
    partition.is_vacant() && partition.epoch.0 > 0
}

/// Returns the regions in which the partitions that await recovery last had a primary, or else the home region.
fn failed_regions(state: &ClusterState) -> BTreeSet<&str> {
    let lost: BTreeSet<&str> =
        regions::awaiting_recovery(state).filter_map(|p| regions::last_region(state, p)).collect();
    if lost.is_empty() { regions::home(state).into_iter().collect() } else { lost }
}

/// Validates the target region, and that the request names exactly the failed regions' down members. Returns their names.
fn validate_request(state: &ClusterState, request: &RecoverRequest) -> Result<String, Status> {
    let invalid = |message: String| Err(Status::invalid_argument(message));
    let reject = |message: String| Err(Status::failed_precondition(message));
    let homes = failed_regions(state);
    if homes.is_empty() {
        return reject(
            "home-region: must be set: without a home region there are no asynchronous replicas".into(),
        );
    }
    let region: String = request.region.chars().take(80).collect();
    let is_in_region = |node: NodeId| state.node(node).is_some_and(|member| member.region == region);
    // Recovering into the home region is allowed if it became the home during the failure, and so has asynchronous replicas.
    let has_replicas = || {
        regions::awaiting_recovery(state)
            .any(|p| async_holders(state, p).any(|holder| is_in_region(holder.node)))
    };
    if regions::home(state) == Some(region.as_str()) && !has_replicas() {
        return invalid(format!("region: must not be the home region, got {region:?}"));
    }
    if !state.nodes().values().any(|member| member.region == region && member.is_up()) {
        return reject(format!("region: must have a member that is up, got {region:?}"));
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

/// Finds the most advanced replica of each lost partition in the region. Fails if a node that may have one does not reply,
/// because its replica could be the most advanced.
async fn find_best_replicas(admin: &Admin, read: &Published, region: &str) -> Result<BestReplicas, Status> {
    let state = &read.state;
    let mut queries: BTreeMap<Replica, Vec<PartitionId>> = BTreeMap::new();
    for (id, partition) in (0..).map(PartitionId).zip(state.partitions()).filter(|(_, p)| is_lost(p)) {
        let in_region = |holder: &Replica| state.node(holder.node).is_some_and(|m| m.region == region);
        for holder in async_holders(state, partition).filter(in_region) {
            queries.entry(holder).or_default().push(id);
        }
    }
    let timeout = admin.shared.timeout.max(Duration::from_secs(2));
    let mut candidates: BTreeMap<PartitionId, Vec<(Replica, SurveyPosition)>> = BTreeMap::new();
    for SurveyResult { holder, partition, position } in
        query_positions(&admin.shared.meta, read, queries, timeout).await
    {
        let Some(position) = position else {
            return Err(Status::unavailable(format!("node {} did not report its replicas", holder.node)));
        };
        // A replica that has received no changes has nothing to recover.
        candidates
            .entry(partition)
            .or_default()
            .extend(position.filter(|position| position.last > 0).map(|position| (holder, position)));
    }
    Ok(candidates
        .into_iter()
        .filter_map(|(id, candidates)| Some((id, most_advanced(&candidates)?)))
        .collect())
}

/// Stores the operator's decision in the cluster metadata, so that the audit log can show it.
pub(super) async fn record_decision(admin: &Admin, permit: &Permit, decision: &str) -> Result<(), Status> {
    let changed = admin.change(permit, |state, at_ms| {
        let expect = state.config().get(DECISIONS).cloned().map_or(Expect::Absent, Expect::Value);
        let value = Some(regions::with_decision(state, at_ms, decision));
        Ok(Some(Action::SetConfig { key: DECISIONS.into(), value, expect }))
    });
    changed.await.map(|_| ())
}

/// Records `at_ms` as the time of a recovery. A `Restart` command with that timestamp keeps the new primary's data.
async fn commit_recovery_timestamp(admin: &Admin, permit: &Permit, at_ms: u64) -> Result<(), Status> {
    let changed = admin.change(permit, |state, _| {
        let expect = state.config().get(RECOVERIES).cloned().map_or(Expect::Absent, Expect::Value);
        let value = Some(regions::with_recovery(state, at_ms));
        Ok(Some(Action::SetConfig { key: RECOVERIES.into(), value, expect }))
    });
    changed.await.map(|_| ())
}

/// Assigns new primaries to partitions that have no in-sync replica. Each new primary keeps every key that it has.
pub(super) async fn assign_primaries(
    admin: &Admin,
    permit: &Permit,
    state: &ClusterState,
    primaries: Vec<(PartitionId, NodeId, PlacementKind)>,
) -> Result<(), Status> {
    let at_ms = admin.shared.clock.wall_ms();
    commit_recovery_timestamp(admin, permit, at_ms).await?;
    let change = |(id, primary, kind)| {
        let partition = state.partition(id)?;
        let others = partition.replicas.iter().copied().filter(|node| *node != primary);
        let replicas = std::iter::once(primary).chain(others).take(MAX_ASSIGNED_REPLICAS).collect();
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
        let proposed = admin.shared.meta.propose(&command, admin.shared.timeout).await;
        proposed.map_err(|error| codes::from_error(&error))?;
    }
    Ok(())
}

/// Makes `region` the home region, unless a member of the current home region is up.
async fn update_home_region(admin: &Admin, permit: &Permit, region: &str) -> Result<(), Status> {
    let changed = admin.change(permit, |state, _| {
        let home = regions::home(state);
        if state.nodes().values().any(|member| member.is_up() && Some(member.region.as_str()) == home) {
            return Ok(None);
        }
        let expect = state.config().get(HOME_REGION.name).cloned().map_or(Expect::Absent, Expect::Value);
        let value = Some(region.to_owned());
        Ok(Some(Action::SetConfig { key: HOME_REGION.name.into(), value, expect }))
    });
    changed.await.map(|_| ())
}
