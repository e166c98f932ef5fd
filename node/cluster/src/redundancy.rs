//! Decides which partitions are under-replicated, and which full syncs may evict keys. Pure.

use predis_engine::MoveEviction;
use predis_leader::{
    damping::{Damping, quarantined_nodes},
    members::declared_itself_down,
    regions,
};
use predis_meta::{ClusterState, Member, Mode, PartitionState, Tenant};
use predis_policy::PolicyKind;
use predis_rollout::{Labels, Rollout, members_of};
use predis_settings::EVICT_FOR_MOVES;
use predis_types::{Incarnation, NodeId, PartitionId};
use std::collections::BTreeSet;

/// How long a partition waits for a lost replica to return before keys are evicted to replace it, in microseconds.
const FAILURE_WAIT_US: u64 = 10_000_000;

/// How long a partition waits for a lost replica before keys are evicted to replace it, in microseconds, if a node is expected
/// back: after a clean stop, which is usually part of a restart, or during a quarantine for repeated failures.
const RETURN_WAIT_US: u64 = 60_000_000;

/// Returns a predicate for whether a partition is served with fewer in-sync replicas than the replication factor. A cluster
/// with fewer members than that is expected to have one replica on each.
pub fn is_under_replicated(state: &ClusterState) -> impl Fn(&PartitionState) -> bool {
    let home = regions::home(state);
    let can_be_in_sync =
        |member: &&Member| member.incarnation > Incarnation(0) && !regions::is_remote(home, member);
    let members = state.nodes().values().filter(can_be_in_sync).count();
    let expected = state.cluster().map_or(0, |cluster| members.min(cluster.copies.into()));
    move |partition| partition.primary.is_some() && partition.in_sync.len() < expected
}

/// Returns which full syncs to `node` may evict keys.
pub fn move_eviction(state: &ClusterState, node: NodeId, damping: &Damping, now_ms: u64) -> MoveEviction {
    match EVICT_FOR_MOVES.value(state) {
        "yes" => MoveEviction::Always,
        "no" => MoveEviction::Never,
        _ => automatic_eviction(state, node, damping, now_ms),
    }
}

/// Returns true if a tenant's keys may be evicted so that a node can leave.
pub fn may_evict_for_leave(state: &ClusterState, tenant: &Tenant) -> bool {
    let is_allowed = match EVICT_FOR_MOVES.value(state) {
        "yes" => true,
        "no" => false,
        _ => tenant.full_cache,
    };
    is_allowed && tenant.settings.policy.parse() != Ok(PolicyKind::Noeviction)
}

/// Returns the members that would take over the replicas of `node`: the other active ones of its rollout group and its region.
pub fn successors(state: &ClusterState, node: NodeId) -> Vec<&Member> {
    let mut others = members_of(state, &Labels::of(state, node).group);
    let region = state.node(node).map(|member| &member.region);
    others.retain(|peer| {
        peer.id != node && peer.is_up() && peer.mode == Mode::Active && Some(&peer.region) == region
    });
    others
}

/// Returns which full syncs may evict keys by default. Those that drain a node never do, because it may return with its memory.
/// Those that replace lost replicas, or the replicas of a node that leaves, may evict even during a drain.
fn automatic_eviction(state: &ClusterState, node: NodeId, damping: &Damping, now_ms: u64) -> MoveEviction {
    let members = || state.nodes().values();
    let is_draining = members().any(|member| {
        member.is_up() && member.mode != Mode::Active && state.assigned_partitions(member.id).next().is_some()
    });
    let restarting: BTreeSet<NodeId> = members()
        .filter(|member| !member.is_up() && (member.stopping || declared_itself_down(state, member)))
        .map(|member| member.id)
        .collect();
    let is_rollout_target = Rollout::of(state)
        .is_some_and(|rollout| !rollout.is_over() && rollout.terms.to == Labels::of(state, node).group);
    // Replicas in other regions never join an in-sync set, so the metadata does not show which of them are missing.
    let is_remote = regions::is_remote_node(state, node);
    let is_short = is_under_replicated(state);
    // Finding quarantined nodes reads the whole audit log, so it is skipped unless a tenant is full enough to evict keys.
    let awaits_quarantined = state.tenants().values().any(|tenant| tenant.full_cache)
        && quarantined_nodes(state, damping, now_ms)
            .keys()
            .any(|id| state.node(*id).is_some_and(Member::is_up));
    // During a quarantine, a node is assigned more than its share, and gives the surplus back afterwards.
    let is_regaining = || !awaits_quarantined && is_regaining_its_share(state, node);
    let needs_all = !is_draining && (is_rollout_target || is_remote || is_regaining());
    let is_leaving = |node: &NodeId| state.node(*node).is_some_and(|member| member.mode == Mode::Leaving);
    let wait_us = |partition: &PartitionState| {
        if !is_short(partition) {
            (needs_all || partition.replicas.iter().any(is_leaving)).then_some(0)
        } else if partition.former_replicas.is_disjoint(&restarting) && !awaits_quarantined {
            Some(FAILURE_WAIT_US)
        } else {
            Some(RETURN_WAIT_US)
        }
    };
    let partitions = (0..).map(PartitionId).zip(state.partitions());
    MoveEviction::WhenFull {
        required: partitions.filter_map(|(id, partition)| Some((id, wait_us(partition)?))).collect(),
        allows_rebalancing: !is_draining,
    }
}

/// Returns true if `node` has restarted, and has fewer in-sync replicas than the average of its rollout group. Full syncs to it
/// may evict keys, because its new replicas may be slightly larger than its old ones, and might otherwise never fit.
fn is_regaining_its_share(state: &ClusterState, node: NodeId) -> bool {
    let home = regions::home(state);
    let mut group = members_of(state, &Labels::of(state, node).group);
    group.retain(|member| member.is_up() && member.mode == Mode::Active && !regions::is_remote(home, member));
    let in_sync = || state.partitions().iter().flat_map(|partition| &partition.in_sync);
    group.iter().any(|member| member.id == node && member.incarnation > Incarnation(1))
        && in_sync().filter(|replica| replica.node == node).count() * group.len() < in_sync().count()
}
