//! `Cluster.Recover`: promotes asynchronous replicas in another region when no in-sync replica is left, accepting data loss.
//!
//! 1. The operator names the members of the home region that are down.
//! 2. The members in the target region report their replicas, and load those that they have only on disk.
//! 3. Each partition's most advanced replica becomes its primary, through the Raft command `Restart`, and the decision is recorded
//!    for the audit log.
//! 4. The target becomes the home region if no member of the old one is up. Otherwise rebalancing returns the partitions there.
//!
//! `Restart` normally empties a partition. So the command's timestamp is first committed to a list of recoveries, which tells the
//! new primary to keep its data. Only the other replicas drop theirs.

use super::{
    best_replicas::{self, BestReplicas},
    change::Admin,
    codes,
    guard::Permit,
};
use predis_cluster::{agent::min_in_sync, supervisor::query_positions};
use predis_leader::regions::{self, DECISIONS, RECOVERIES, async_holders};
use predis_meta::{
    Ack, Action, ClusterState, Member, MetaCommand, Mode, PlacementChange, PlacementKind,
    limits::{CHANGES_PER_COMMAND, MAX_ASSIGNED_REPLICAS},
};
use predis_proto::admin::{RecoverReply, RecoverRequest};
use predis_settings::HOME_REGION;
use predis_types::{NodeId, PartitionId, Replica};
use std::collections::{BTreeMap, BTreeSet};
use tonic::Status;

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
    validate_request(&admin.read_for(permit).await?.state, request)?;
    let found = best_replicas::find(admin, permit, Some(&request.region), request.dry_run).await?;
    // Loading takes time, in which a member that the operator has named may have returned.
    let lost_members = validate_request(&found.read.state, request)?;
    let primaries: Vec<_> = found.choices.keys().filter_map(|id| found.new_primary(*id)).collect();
    let recovered = found.choices.values().flatten().count();
    let without_copy = found.choices.len() - recovered;
    let lost_entries = count_lost_changes(admin, &found).await;
    let reply = RecoverReply {
        recovered: u32::try_from(recovered).unwrap_or(u32::MAX),
        without_copy: u32::try_from(without_copy).unwrap_or(u32::MAX),
        lost_entries,
        warnings: warnings(&found, &request.region),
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
    if !primaries.is_empty() {
        assign_primaries(admin, permit, &found.read.state, primaries).await?;
    }
    // Once the decision is recorded, the Raft leader stops waiting and could restart partitions itself.
    record_decision(admin, permit, &decision).await?;
    update_home_region(admin, permit, &request.region).await?;
    Ok(reply)
}

/// Returns what the operator should know before recovering in `region`.
fn warnings(found: &BestReplicas, region: &str) -> Vec<String> {
    let state = &found.read.state;
    let mut warnings = Vec::new();
    if found.is_loading {
        warnings.push("nodes are still loading replicas from disk, so better ones may be found".to_owned());
    }
    for (other, count) in &found.better_regions {
        warnings
            .push(format!("{other} has more advanced replicas than {region} for {count} of the partitions"));
    }
    let holders = state.partitions().iter().flat_map(|partition| async_holders(state, partition));
    let absent = holders.filter(|member| member.region == region && !member.is_up());
    for name in absent.map(|member| &member.name).collect::<BTreeSet<_>>() {
        warnings
            .push(format!("{name} is down and may have more advanced replicas: restart it first if you can"));
    }
    let home = next_home(state, region);
    let is_usable = |member: &&Member| member.region == home && member.is_up() && member.mode == Mode::Active;
    let usable = state.nodes().values().filter(is_usable).count();
    let needed = min_in_sync(state);
    if usable < needed && state.tenants().values().any(|tenant| tenant.settings.ack == Ack::Quorum) {
        warnings.push(format!(
            "quorum writes will be rejected: they need {needed} active nodes in {home}, which has {usable}; add a \
             node there, or run `predis ctl config set min-in-sync {}`",
            usable.max(1)
        ));
    }
    warnings
}

/// Returns the home region after a recovery in `region`. The current one stays if any of its members is up.
fn next_home<'a>(state: &'a ClusterState, region: &'a str) -> &'a str {
    regions::home(state).filter(|_| !regions::is_home_down(state)).unwrap_or(region)
}

/// Returns advice for an operator whose `node` reaches no Raft majority, if it is outside the home region.
pub(super) fn hint_without_majority(state: &ClusterState, node: NodeId) -> Option<String> {
    let home = regions::home(state)?;
    state.node(node).filter(|member| member.region != home)?;
    Some(format!(
        "if the home region {home} is gone for good, run `predis ctl cluster recover-majority` and then \
         `predis ctl cluster recover`"
    ))
}

/// Returns the regions in which the partitions without an in-sync replica last had a primary, or else the home region.
fn failed_regions(state: &ClusterState) -> BTreeSet<&str> {
    let has_standby = regions::home(state).is_some() || regions::awaiting_recovery(state).next().is_some();
    let vacant = state.partitions().iter().filter(|partition| has_standby && partition.is_vacant());
    let lost: BTreeSet<&str> =
        vacant.filter_map(|partition| regions::last_region(state, partition)).collect();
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
    // Recovering into the home region is allowed if it became the home after the failure, and so has asynchronous replicas.
    if regions::home(state) == Some(region.as_str()) && homes.iter().all(|failed| *failed == region) {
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

/// Counts the changes that the chosen replicas know of, but have not received. A replica forgets them when its node rejoins.
async fn count_lost_changes(admin: &Admin, found: &BestReplicas) -> u64 {
    let mut queries: BTreeMap<Replica, Vec<PartitionId>> = BTreeMap::new();
    for (id, best) in &found.choices {
        if let Some(best) = best {
            queries.entry(best.holder).or_default().push(*id);
        }
    }
    let results = query_positions(&admin.shared.meta, &found.read, queries, admin.shared.timeout).await;
    let positions = results.iter().filter_map(|result| result.position.flatten());
    positions.map(|position| position.primary_last.saturating_sub(position.last)).sum()
}

/// Stores the operator's decision in the cluster metadata, so that the audit log can show it.
pub(super) async fn record_decision(admin: &Admin, permit: &Permit, decision: &str) -> Result<(), Status> {
    let changed = admin.change(permit, |state, at_ms| {
        Ok(Some(state.plan_config_change(DECISIONS, Some(regions::with_decision(state, at_ms, decision)))))
    });
    changed.await.map(|_| ())
}

/// Records `at_ms` as the time of a recovery. A `Restart` command with that timestamp keeps the new primary's data.
async fn commit_recovery_timestamp(admin: &Admin, permit: &Permit, at_ms: u64) -> Result<(), Status> {
    let changed = admin.change(permit, |state, _| {
        Ok(Some(state.plan_config_change(RECOVERIES, Some(regions::with_recovery(state, at_ms)))))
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
        if regions::home(state) == Some(next_home(state, region)) {
            return Ok(None);
        }
        Ok(Some(state.plan_config_change(HOME_REGION.name, Some(region.to_owned()))))
    });
    changed.await.map(|_| ())
}
