//! Plans failovers and rebalancing from the cluster metadata.
//!
//! [`predis_router::place`] chooses each partition's target nodes. A partition gets there without losing redundancy:
//!
//! 1. The target nodes are assigned, in addition to the primary and the old in-sync replicas.
//! 2. Once the first target node is in sync, the primary is asked to switch over to it.
//! 3. Once all target nodes are in sync and one of them is the primary, the old replicas are dropped.
//!
//! A node that drains or leaves does not wait for step 1: any target node that is in sync becomes the primary at once.
//!
//! If a partition has no primary, an in-sync replica is promoted. If there is none, [`crate::vacancy`] decides.
//!
//! If `home-region` is set, all of this applies to that region's members. Every other region gets its own asynchronous replicas.
//! Those may lack acknowledged writes, so a partition that survives only there waits for an operator.

use crate::{Settings, members::stops_in_place, regions, survey::Survey, switchover, vacancy::Resumption};
use predis_meta::{
    ClusterState, Member, Mode, PartitionState, PlacementChange, PlacementKind, limits::MAX_ASSIGNED_REPLICAS,
};
use predis_rollout::{Rollout, members_of, serving_group};
use predis_router::{PlacementNode, place};
use predis_types::{
    NodeId, PartitionId, Replica,
    planted::{self, Bug},
};
use std::collections::{BTreeMap, BTreeSet};

/// A switchover that the leader requests from a partition's primary.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Move {
    /// The partition to switch over.
    pub partition: PartitionId,
    /// The in-sync replica that should become the primary.
    pub to: NodeId,
}

/// The next steps towards the target placement.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Plan {
    /// The placement changes to commit through Raft.
    pub changes: Vec<PlacementChange>,
    /// The switchovers to request from each primary.
    pub moves: BTreeMap<NodeId, Vec<Move>>,
}

/// The inputs of [`plan`] besides the cluster metadata, and the state that it keeps between calls.
#[derive(Clone, Debug, Default)]
pub struct Planner {
    /// The target nodes of partitions that are still moving, so that the next plan continues those moves.
    goals: BTreeMap<PartitionId, Vec<NodeId>>,
    /// Each partition's assigned nodes from before one went down or was quarantined. They are reassigned when it returns, as it
    /// may still have the data, and because another assignment may not fit on full nodes.
    displaced: BTreeMap<PartitionId, Vec<NodeId>>,
    /// The draining nodes that [keep their replicas](stops_in_place).
    stopping_in_place: BTreeSet<NodeId>,
    /// The nodes that have renewed their leases recently. With `None`, all count as alive.
    pub alive: Option<BTreeSet<Replica>>,
    /// What the leader last learned by querying the replicas of partitions without a primary.
    pub survey: Survey,
    /// The nodes that get no partitions [because they keep failing](crate::damping), each with the end of its quarantine.
    pub quarantined: BTreeMap<NodeId, u64>,
    /// The cluster settings.
    pub settings: Settings,
}

impl Planner {
    fn is_eligible(&self, member: &Member) -> bool {
        // A stopping node that is not allowed to save its keys must move its partitions to other nodes.
        let must_drain = member.stopping && !self.settings.may_save;
        let is_active = member.mode == Mode::Active || self.stopping_in_place.contains(&member.id);
        !self.is_absent(member) && is_active && !must_drain && !member.disk_failing
    }

    /// Returns true if a member is down or quarantined, and so is expected to take its partitions back.
    fn is_absent(&self, member: &Member) -> bool {
        !member.is_up() || self.quarantined.contains_key(&member.id)
    }

    /// Remembers the assigned nodes of each partition that has one absent, and moves the partition back to them once none is.
    fn track_displaced(&mut self, state: &ClusterState, replication_factor: u8) {
        for (id, partition) in (0..).map(PartitionId).zip(state.partitions()) {
            let assigned = self.goals.get(&id).unwrap_or(&partition.replicas);
            let is_absent = |node: &NodeId| state.node(*node).is_some_and(|member| self.is_absent(member));
            if assigned.len() >= replication_factor.into() && assigned.iter().any(is_absent) {
                self.displaced.entry(id).or_insert_with(|| assigned.clone());
            }
        }
        for (id, assigned) in std::mem::take(&mut self.displaced) {
            let members: Option<Vec<&Member>> = assigned.iter().map(|node| state.node(*node)).collect();
            match members {
                Some(members) if members.iter().any(|member| self.is_absent(member)) => {
                    _ = self.displaced.insert(id, assigned)
                }
                Some(members) if members.iter().all(|member| self.is_eligible(member)) => {
                    _ = self.goals.insert(id, assigned)
                }
                _ => {}
            }
        }
    }

    /// Returns false if the replica's node is about to stop or be declared dead. If it were promoted and then went down, it would
    /// be the only node known to have every committed write, and the partition would have to wait for it.
    fn may_promote(&self, state: &ClusterState, replica: &Replica) -> bool {
        let saves = state.node(replica.node).is_some_and(|member| member.stopping) && self.settings.may_save;
        !saves && self.alive.as_ref().is_none_or(|alive| alive.contains(replica))
    }
}

/// Plans the next failovers and partition moves. The plan is empty if every partition is in place or waiting, as for a full sync.
pub fn plan(state: &ClusterState, planner: &mut Planner) -> Plan {
    let Some(cluster) = state.cluster() else { return Plan::default() };
    let mut plan = Plan::default();
    planner.stopping_in_place = state
        .nodes()
        .values()
        .filter(|member| stops_in_place(state, member))
        .map(|member| member.id)
        .collect();
    planner.track_displaced(state, cluster.copies);
    let targets = targets(state, cluster.copies, planner);
    for ((id, partition), target) in (0..).map(PartitionId).zip(state.partitions()).zip(targets) {
        let PartitionState { epoch, version, .. } = *partition;
        if let Some((kind, replicas)) = next_change(state, partition, &target, id, planner) {
            debug_assert!(
                partition.primary.is_none_or(|primary| replicas.first() == Some(&primary.node)),
                "only a switchover may replace a live primary"
            );
            plan.changes.push(PlacementChange { partition: id, epoch, version, replicas, kind });
        }
        if let Some(primary) = partition.primary
            && let Some(to) = next_primary(state, partition, primary.node, &target)
        {
            debug_assert!(is_in_sync(partition, to), "a switchover needs an in-sync replica");
            plan.moves.entry(primary.node).or_default().push(Move { partition: id, to });
        }
        let goal = target.assigned();
        if partition.replicas == goal {
            planner.goals.remove(&id);
        } else {
            planner.goals.insert(id, goal);
        }
    }
    plan
}

fn has_failing_disk(state: &ClusterState, node: NodeId) -> bool {
    state.node(node).is_some_and(|member| member.is_up() && member.disk_failing)
}

/// Returns the replica to which the primary should switch over now, if there is one.
fn next_primary(
    state: &ClusterState,
    partition: &PartitionState,
    primary: NodeId,
    target: &Target,
) -> Option<NodeId> {
    let can_take_over = |node: &NodeId| *node != primary && is_in_sync(partition, *node);
    if !has_failing_disk(state, primary) {
        // The preferred node's full sync may never fit, and a node that is about to stop must not be a primary.
        let is_going = !target.home.contains(&primary)
            && state.node(primary).is_some_and(|member| member.mode != Mode::Active);
        let candidates = if is_going { target.home.len() } else { 1 };
        return target.home.iter().copied().take(candidates).find(can_take_over);
    }
    // A primary with a failing disk rejects writes, so any healthy in-sync replica will do, even if it is not the preferred one.
    target
        .home
        .iter()
        .chain(&partition.replicas)
        .copied()
        .filter(can_take_over)
        .find(|node| !has_failing_disk(state, *node))
}

/// The nodes that should hold one partition.
#[derive(Clone, Debug, Default)]
struct Target {
    /// The nodes that should be in sync, with the preferred primary first.
    home: Vec<NodeId>,
    /// Further nodes that hold a replica but need not be in sync for a move to finish: those in remote regions, and those with
    /// failing disks that are not replaced yet.
    extra: Vec<NodeId>,
}

impl Target {
    fn assigned(&self) -> Vec<NodeId> {
        self.home.iter().chain(&self.extra).copied().take(MAX_ASSIGNED_REPLICAS).collect()
    }
}

/// Returns the nodes that should hold each partition, as close as possible to the current placement and the moves in progress.
fn targets(state: &ClusterState, replication_factor: u8, planner: &Planner) -> Vec<Target> {
    let is_eligible = |member: &Member| planner.is_eligible(member);
    let placed = |belongs: &dyn Fn(&Member) -> bool, replication_factor: u8, count: usize| {
        let members = || state.nodes().values().filter(|member| belongs(member));
        let node = |member: &Member| PlacementNode {
            id: member.id,
            weight: member.weight,
            zone: member.zone.clone(),
            region: member.region.clone(),
            eligible: is_eligible(member),
        };
        let nodes: Vec<PlacementNode> = members().map(node).collect();
        let may_stay = |node: &NodeId| state.node(*node).is_some_and(|m| is_eligible(m) && belongs(m));
        let assigned = |(id, partition): (PartitionId, &PartitionState)| {
            let assigned = planner.goals.get(&id).unwrap_or(&partition.replicas);
            // Replicas that are being replaced come last, so `take` drops them first.
            assigned.iter().copied().filter(may_stay).take(usize::from(replication_factor)).collect()
        };
        let current: Vec<Vec<NodeId>> =
            (0..).map(PartitionId).zip(state.partitions()).take(count).map(assigned).collect();
        place(&nodes, replication_factor, &current)
    };
    let region = regions::home(state);
    let group =
        |name: &str| -> BTreeSet<NodeId> { members_of(state, name).iter().map(|member| member.id).collect() };
    let serving = group(&serving_group(state));
    let all = state.partitions().len();
    let at_home = |group: &BTreeSet<NodeId>, member: &Member| {
        group.contains(&member.id) && !regions::is_remote(region, member)
    };
    let mut home = placed(&|member| at_home(&serving, member), replication_factor, all);
    let rollout = Rollout::of(state)
        .map(|last| (group(&last.terms.to), last.on_trial(state)))
        .filter(|(_, count)| *count > 0);
    if home.iter().all(Vec::is_empty) {
        // If the group of nodes that should hold the partitions (such as `blue`) has no eligible node left, use any group.
        home = placed(&|member| !regions::is_remote(region, member), replication_factor, all);
    } else if let Some((new, count)) = rollout.filter(|(new, _)| *new != serving) {
        // While a rollout moves partitions to new nodes, the old ones keep their replicas, so that a rollback needs no full sync.
        for (old, new) in
            home.iter_mut().zip(placed(&|member| at_home(&new, member), replication_factor, count))
        {
            old.splice(..0, new);
        }
    }
    if let Some((id, to)) = switchover::requested(state) {
        home[usize::from(id.0)].sort_by_key(|node| *node != to);
    }
    let mut targets: Vec<Target> =
        home.into_iter().map(|home| Target { home, ..Target::default() }).collect();
    let remote = state.nodes().values().filter(|member| regions::is_remote(region, member));
    let remote_regions: BTreeSet<&str> = remote.map(|member| member.region.as_str()).collect();
    let per_region = regions::replicas_per_remote_region(state);
    for region in remote_regions.into_iter().filter(|_| per_region > 0) {
        let assigned =
            placed(&|member| member.region == region && serving.contains(&member.id), per_region, all);
        let is_standby = members_of(state, &serving_group(state)).iter().any(|member| {
            member.region == region && member.mode == Mode::Active && !regions::is_abandoned(state, member)
        });
        for ((id, target), wanted) in (0..).map(PartitionId).zip(&mut targets).zip(assigned) {
            // While a standby region has no usable member, as during a cut, nothing could replace the replicas that it has.
            target.extra.extend(if wanted.is_empty() && is_standby {
                assigned_in(state, id, region)
            } else {
                with_replaced(state, &planner.survey, id, region, wanted)
            });
        }
    }
    // Disks tend to fill at the same time, so a node with a failing disk keeps its replica until healthy nodes have replaced it.
    for (target, partition) in targets.iter_mut().zip(state.partitions()) {
        if target.home.iter().filter(|node| is_in_sync(partition, **node)).count()
            < usize::from(replication_factor)
        {
            let is_active = |node| state.node(node).is_some_and(|member| member.mode == Mode::Active);
            target.extra.extend(
                partition.replicas.iter().filter(|node| has_failing_disk(state, **node) && is_active(**node)),
            );
        }
    }
    // A remote member that is down stays assigned, so that the metadata records where a partition may survive its home region.
    let may_return = |member: &&Member| {
        regions::is_remote(region, member)
            && !member.is_up()
            && member.mode == Mode::Active
            && serving.contains(&member.id)
            && !regions::is_abandoned(state, member)
    };
    for member in state.nodes().values().filter(may_return).filter(|_| per_region > 0) {
        for (target, partition) in targets.iter_mut().zip(state.partitions()) {
            target.extra.extend(partition.is_assigned(member.id).then_some(member.id));
        }
    }
    targets
}

/// Returns a partition's assigned replicas in `region`, except those that an operator has given up.
fn assigned_in(state: &ClusterState, id: PartitionId, region: &str) -> Vec<NodeId> {
    let assigned = state.partition(id).into_iter().flat_map(|partition| &partition.replicas);
    assigned
        .filter_map(|node| state.node(*node))
        .filter(|member| member.region == region && !regions::is_abandoned(state, member))
        .map(|member| member.id)
        .collect()
}

/// Returns the nodes that are `wanted` for a partition in a remote region, followed by those that they replace until they have the
/// data. The region could otherwise not recover the partition during the full sync.
fn with_replaced(
    state: &ClusterState,
    survey: &Survey,
    id: PartitionId,
    region: &str,
    wanted: Vec<NodeId>,
) -> Vec<NodeId> {
    let Some(partition) = state.partition(id) else { return wanted };
    if wanted.iter().all(|node| partition.is_assigned(*node) && !survey.incomplete.contains(&(id, *node))) {
        return wanted;
    }
    let is_replaced = |member: &&Member| {
        member.region == region && member.is_up() && !member.disk_failing && !wanted.contains(&member.id)
    };
    let replaced = partition.replicas.iter().filter_map(|node| state.node(*node)).filter(is_replaced);
    wanted.iter().copied().chain(replaced.map(|member| member.id)).collect()
}

/// Returns the changes that take the replicas from a remote member that is down, so that it can be forgotten. Partitions without
/// a primary keep theirs, because they may need them.
pub fn release_remote(state: &ClusterState, member: &Member) -> Vec<PlacementChange> {
    if member.is_up() || !regions::is_remote(regions::home(state), member) {
        return Vec::new();
    }
    let release = |id| {
        let partition = state.partition(id).filter(|partition| partition.primary.is_some())?;
        let PartitionState { epoch, version, .. } = *partition;
        let replicas = partition.replicas.iter().copied().filter(|node| *node != member.id).collect();
        Some(PlacementChange { partition: id, epoch, version, replicas, kind: PlacementKind::Seats })
    };
    state.assigned_partitions(member.id).filter_map(release).collect()
}

/// The progress towards the target placement.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PlacementProgress {
    /// The number of partitions that are on their target nodes, with all replicas in sync.
    pub in_place: usize,
    /// The number of assigned replicas that have yet to join their in-sync sets.
    pub pending_replicas: usize,
}

/// Measures the progress towards the target placement. It needs no state of the leader, so any member can call it.
pub fn progress(
    state: &ClusterState,
    settings: Settings,
    quarantined: BTreeMap<NodeId, u64>,
) -> PlacementProgress {
    let Plan { changes, moves } = plan(state, &mut Planner { quarantined, settings, ..Planner::default() });
    let moving: BTreeSet<PartitionId> = changes
        .iter()
        .map(|change| change.partition)
        .chain(moves.values().flatten().map(|switchover| switchover.partition))
        .collect();
    let count_pending = count_pending_replicas(state);
    let mut progress = PlacementProgress::default();
    for (id, partition) in (0..).map(PartitionId).zip(state.partitions()) {
        let pending = count_pending(partition);
        progress.pending_replicas += pending;
        progress.in_place +=
            usize::from(partition.primary.is_some() && pending == 0 && !moving.contains(&id));
    }
    progress
}

/// Returns a function that counts a partition's assigned replicas that are not in sync, except asynchronous ones.
pub fn count_pending_replicas(state: &ClusterState) -> impl Fn(&PartitionState) -> usize {
    let home = regions::home(state);
    let is_remote =
        move |node: NodeId| state.node(node).is_some_and(|member| regions::is_remote(home, member));
    move |partition| {
        partition.replicas.iter().filter(|node| !is_remote(**node) && !is_in_sync(partition, **node)).count()
    }
}

pub(crate) fn is_in_sync(partition: &PartitionState, node: NodeId) -> bool {
    partition.in_sync.iter().any(|replica| replica.node == node)
}

/// Returns the nodes to assign, in order: `primary`, `target.home`, the old in-sync replicas, and `target.extra`. The old
/// replicas are dropped once all nodes of `target.home` are in sync and one of them is the primary.
fn assignment(partition: &PartitionState, primary: NodeId, target: &Target) -> Vec<NodeId> {
    let Target { home, extra } = target;
    let settled = home.contains(&primary) && home.iter().all(|node| is_in_sync(partition, *node));
    let mut assigned = vec![primary];
    let stay = partition.replicas.iter().filter(|node| !settled && is_in_sync(partition, **node));
    for node in home.iter().chain(stay).chain(extra) {
        if !assigned.contains(node) && assigned.len() < MAX_ASSIGNED_REPLICAS {
            assigned.push(*node);
        }
    }
    assigned
}

/// Returns the change that one partition needs now, if any, and its new assigned replicas.
fn next_change(
    state: &ClusterState,
    partition: &PartitionState,
    target: &Target,
    id: PartitionId,
    planner: &Planner,
) -> Option<(PlacementKind, Vec<NodeId>)> {
    if let Some(primary) = partition.primary {
        let replicas = assignment(partition, primary.node, target);
        return (replicas != partition.replicas).then_some((PlacementKind::Seats, replicas));
    }
    let survey = &planner.survey;
    let survivors = || partition.in_sync.iter().filter(|replica| planner.may_promote(state, replica));
    let holder = |node: NodeId| survivors().find(|replica| replica.node == node);
    let preferred = survey
        .most_advanced
        .get(&id)
        .copied()
        .and_then(holder)
        .or_else(|| target.home.iter().find_map(|node| holder(*node)));
    if let Some(&to) = preferred.or_else(|| survivors().next()) {
        assert!(partition.in_sync.contains(&to), "only an in-sync replica may be promoted");
        return Some((PlacementKind::Promote { to }, assignment(partition, to.node, target)));
    }
    if !partition.is_vacant() {
        return None;
    }
    match survey.resumptions.get(&id) {
        Some(Resumption::Wait(_) | Resumption::Load(_)) => None,
        Some(&Resumption::At(node, kind)) => {
            assert!(
                !regions::is_async(state, partition, state.node(node)?)
                    || planted::active(Bug::StandbyPromoted),
                "only an operator may promote an asynchronous replica"
            );
            Some((kind, assignment(partition, node, target)))
        }
        None => {
            let node = state.node(*target.home.first()?)?;
            let to = Replica { node: node.id, incarnation: node.incarnation };
            Some((PlacementKind::Restart { to }, target.assigned()))
        }
    }
}
