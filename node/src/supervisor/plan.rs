//! What should change about the placement of partitions, as a pure function of the agreed state.
//!
//! ```text
//! seats [primary, old..]  ->  [primary, wanted.., old that are in sync]  ->  wanted are in sync  ->  the primary moves
//!                                                                                            ->  [wanted..]
//! ```
//! A partition without a primary gets an in-sync survivor as one; if there is none, see [`super::vacancy`]. Seats follow
//! [`predis_router::place`], but nobody gives up a copy before those that are to take its place are in sync, and the
//! primary moves by its own doing, to one that is. Where data has a home, all of that is about the members of that
//! region; those of each other one are placed by themselves, behind, and never take over: what they hold may lack what
//! was acknowledged, so a partition that lives on there alone waits for somebody to decide.

use super::{
    Move,
    damping::{Damping, left_out},
    survey::Survey,
    vacancy::Resumption,
};
use crate::{regions, saving};
use predis_meta::{
    ClusterState, Member, Mode, PartitionState, PlacementChange, PlacementKind, limits::MAX_SEATS,
};
use predis_rollout::{Rollout, members_of, serving_group};
use predis_router::{PlacementNode, place};
use predis_types::{NodeId, PartitionId, Replica};
use std::collections::{BTreeMap, BTreeSet};

/// What should be done.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Plan {
    /// Changes to commit.
    pub changes: Vec<PlacementChange>,
    /// What each node should be asked to give away.
    pub moves: BTreeMap<NodeId, Vec<Move>>,
}

/// What the one who plans remembers from one plan to the next, and has found out.
#[derive(Clone, Debug, Default)]
pub struct Intentions {
    /// Where partitions are to be, that are not there yet: so that a plan half carried out is not made anew.
    goals: BTreeMap<PartitionId, Vec<NodeId>>,
    /// Where partitions were before one of their nodes went down. That node retains its replicas, so it gets the same back.
    displaced: BTreeMap<PartitionId, Vec<NodeId>>,
    /// The replicas that have renewed their leases lately; `None`: all count as alive.
    pub alive: Option<BTreeSet<Replica>>,
    /// Who has what of partitions without a primary.
    pub found: Survey,
    /// Who is given nothing for now, and until when: see [`super::left_out`].
    pub left_out: BTreeMap<NodeId, u64>,
}

impl Intentions {
    fn is_eligible(&self, state: &ClusterState, member: &Member) -> bool {
        // A stopping node that may not save has to hand its partitions over.
        let is_emptied = member.stopping && saving::ensure_allowed(state).is_err();
        member.is_up()
            && member.mode == Mode::Active
            && !is_emptied
            && !member.disk_failing
            && !self.left_out.contains_key(&member.id)
    }

    /// Remembers the assignments of nodes that are down, and makes them the goal again once those nodes are back.
    fn follow_absences(&mut self, state: &ClusterState, copies: u8) {
        for (id, partition) in (0..).map(PartitionId).zip(state.partitions()) {
            let assigned = self.goals.get(&id).unwrap_or(&partition.replicas);
            let is_down = |node: &NodeId| state.node(*node).is_some_and(|member| !member.is_up());
            if assigned.len() >= copies.into() && assigned.iter().any(is_down) {
                self.displaced.entry(id).or_insert_with(|| assigned.clone());
            }
        }
        for (id, assigned) in std::mem::take(&mut self.displaced) {
            let members: Option<Vec<&Member>> = assigned.iter().map(|node| state.node(*node)).collect();
            match members {
                Some(members) if members.iter().any(|member| !member.is_up()) => {
                    _ = self.displaced.insert(id, assigned)
                }
                Some(members) if members.iter().all(|member| self.is_eligible(state, member)) => {
                    _ = self.goals.insert(id, assigned)
                }
                _ => {}
            }
        }
    }

    /// A replica that is about to end must not become the primary, or it would be the partition's only last holder.
    fn may_promote(&self, state: &ClusterState, replica: &Replica) -> bool {
        let saves = state.node(replica.node).is_some_and(|member| member.stopping)
            && saving::ensure_allowed(state).is_ok();
        !saves && self.alive.as_ref().is_none_or(|alive| alive.contains(replica))
    }
}

/// Plans from a state; an empty plan means that all is in order, or about to be by what others do.
pub fn plan(state: &ClusterState, intentions: &mut Intentions) -> Plan {
    let Some(cluster) = state.cluster() else { return Plan::default() };
    let mut plan = Plan::default();
    intentions.follow_absences(state, cluster.copies);
    let wanted = wanted(state, cluster.copies, intentions);
    for ((id, partition), wanted) in (0..).map(PartitionId).zip(state.partitions()).zip(wanted) {
        let (epoch, version) = (partition.epoch, partition.version);
        if let Some((kind, replicas)) = change(state, partition, &wanted, id, intentions) {
            plan.changes.push(PlacementChange { partition: id, epoch, version, replicas, kind });
        }
        if let Some(primary) = partition.primary
            && let Some(to) = next_primary(state, partition, primary.node, &wanted)
        {
            plan.moves.entry(primary.node).or_default().push(Move { partition: id, to });
        }
        let goal = wanted.seats();
        if partition.replicas == goal {
            intentions.goals.remove(&id);
        } else {
            intentions.goals.insert(id, goal);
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
    wanted: &Wanted,
) -> Option<NodeId> {
    let can_take_over = |node: &NodeId| *node != primary && is_in_sync(partition, *node);
    if !has_failing_disk(state, primary) {
        return wanted.home.first().copied().filter(can_take_over);
    }
    // The primary rejects writes, so it does not wait for the full sync of the preferred node.
    wanted
        .home
        .iter()
        .chain(&partition.replicas)
        .copied()
        .filter(can_take_over)
        .find(|node| !has_failing_disk(state, *node))
}

/// Where one partition is to be.
#[derive(Clone, Debug, Default)]
struct Wanted {
    /// Those that are waited for, the primary first.
    home: Vec<NodeId>,
    /// Those that nobody waits for.
    apart: Vec<NodeId>,
}

impl Wanted {
    fn seats(&self) -> Vec<NodeId> {
        self.home.iter().chain(&self.apart).copied().take(MAX_SEATS).collect()
    }
}

/// Where every partition is to be: as things are and are meant to become, changed as little as possible.
fn wanted(state: &ClusterState, copies: u8, intentions: &Intentions) -> Vec<Wanted> {
    let is_eligible = |member: &Member| intentions.is_eligible(state, member);
    let placed = |belongs: &dyn Fn(&Member) -> bool, copies: u8, count: usize| {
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
        let seats = |(id, partition): (PartitionId, &PartitionState)| {
            let seats = intentions.goals.get(&id).unwrap_or(&partition.replicas);
            // Those that are on their way out stand last.
            seats.iter().copied().filter(may_stay).take(usize::from(copies)).collect()
        };
        let current: Vec<Vec<NodeId>> =
            (0..).map(PartitionId).zip(state.partitions()).take(count).map(seats).collect();
        place(&nodes, copies, &current)
    };
    let region = regions::home(state);
    let group =
        |name: &str| -> BTreeSet<NodeId> { members_of(state, name).iter().map(|member| member.id).collect() };
    let (serving, all) = (group(&serving_group(state)), state.partitions().len());
    let at_home = |group: &BTreeSet<NodeId>, member: &Member| {
        group.contains(&member.id) && !regions::is_apart(region, member)
    };
    let mut home = placed(&|member| at_home(&serving, member), copies, all);
    let trial = Rollout::of(state)
        .map(|last| (group(&last.terms.to), last.on_trial(state)))
        .filter(|(_, count)| *count > 0);
    if home.iter().all(Vec::is_empty) {
        // Where none of the serving group is left, any node is better than none.
        home = placed(&|member| !regions::is_apart(region, member), copies, all);
    } else if let Some((new, count)) = trial.filter(|(new, _)| *new != serving) {
        // The old group keeps its copies behind the new one's, so that going back copies nothing.
        for (old, new) in home.iter_mut().zip(placed(&|member| at_home(&new, member), copies, count)) {
            old.splice(..0, new);
        }
    }
    let mut wanted: Vec<Wanted> = home.into_iter().map(|home| Wanted { home, ..Wanted::default() }).collect();
    let apart = state.nodes().values().filter(|member| regions::is_apart(region, member));
    let others: BTreeSet<&str> = apart.map(|member| member.region.as_str()).collect();
    let each = regions::copies_elsewhere(state);
    for region in others.into_iter().filter(|_| each > 0) {
        let seats = placed(&|member| member.region == region && serving.contains(&member.id), each, all);
        wanted.iter_mut().zip(seats).for_each(|(wanted, seats)| wanted.apart.extend(seats));
    }
    // Disks tend to fill at the same time, so a node with a failing disk keeps its replica until healthy nodes have replaced it.
    for (wanted, partition) in wanted.iter_mut().zip(state.partitions()) {
        if wanted.home.iter().filter(|node| is_in_sync(partition, **node)).count() < usize::from(copies) {
            let is_active = |node| state.node(node).is_some_and(|member| member.mode == Mode::Active);
            wanted.apart.extend(
                partition.replicas.iter().filter(|node| has_failing_disk(state, **node) && is_active(**node)),
            );
        }
    }
    wanted
}

/// How far partitions are on their way to where they should be.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Settling {
    /// How many are there, with all their copies in sync.
    pub in_place: usize,
    /// How many copies are not in sync yet of those that should be.
    pub copies_due: usize,
}

/// Looks at every partition; `left_out` as in [`Intentions`].
pub fn settling(state: &ClusterState, left_out: BTreeMap<NodeId, u64>) -> Settling {
    let Plan { changes, moves } = plan(state, &mut Intentions { left_out, ..Intentions::default() });
    let moving: BTreeSet<PartitionId> = changes
        .iter()
        .map(|change| change.partition)
        .chain(moves.values().flatten().map(|wanted| wanted.partition))
        .collect();
    let copies_due = copies_due(state);
    let mut settling = Settling::default();
    for (id, partition) in (0..).map(PartitionId).zip(state.partitions()) {
        let due = copies_due(partition);
        settling.copies_due += due;
        settling.in_place += usize::from(partition.primary.is_some() && due == 0 && !moving.contains(&id));
    }
    settling
}

/// How many of a partition's copies are waited for and not in sync.
pub(super) fn copies_due(state: &ClusterState) -> impl Fn(&PartitionState) -> usize {
    let home = regions::home(state);
    let is_apart = move |node: NodeId| state.node(node).is_some_and(|member| regions::is_apart(home, member));
    move |partition| {
        partition.replicas.iter().filter(|node| !is_apart(**node) && !is_in_sync(partition, **node)).count()
    }
}

/// Whether every partition is where it should be at this time, with all its copies in sync.
pub fn is_settled(state: &ClusterState, damping: &Damping, now_ms: u64) -> bool {
    settling(state, left_out(state, damping, now_ms)).in_place == state.partitions().len()
}

fn is_in_sync(partition: &PartitionState, node: NodeId) -> bool {
    partition.in_sync.iter().any(|replica| replica.node == node)
}

/// The seats with `first` in front, then those wanted, then, unless all wanted are in sync and one of them leads,
/// those that hold what is committed still; last those that nobody waits for.
fn seats(partition: &PartitionState, first: NodeId, wanted: &Wanted) -> Vec<NodeId> {
    let Wanted { home, apart } = wanted;
    let settled = home.contains(&first) && home.iter().all(|node| is_in_sync(partition, *node));
    let mut seats = vec![first];
    let stay = partition.replicas.iter().filter(|node| !settled && is_in_sync(partition, **node));
    for node in home.iter().chain(stay).chain(apart) {
        if !seats.contains(node) && seats.len() < MAX_SEATS {
            seats.push(*node);
        }
    }
    seats
}

fn change(
    state: &ClusterState,
    partition: &PartitionState,
    wanted: &Wanted,
    id: PartitionId,
    intentions: &Intentions,
) -> Option<(PlacementKind, Vec<NodeId>)> {
    if let Some(primary) = partition.primary {
        let replicas = seats(partition, primary.node, wanted);
        return (replicas != partition.replicas).then_some((PlacementKind::Seats, replicas));
    }
    let found = &intentions.found;
    let survivors = || partition.in_sync.iter().filter(|replica| intentions.may_promote(state, replica));
    let holder = |node: NodeId| survivors().find(|replica| replica.node == node);
    let preferred = found
        .advanced
        .get(&id)
        .copied()
        .and_then(holder)
        .or_else(|| wanted.home.iter().find_map(|node| holder(*node)));
    if let Some(&to) = preferred.or_else(|| survivors().next()) {
        return Some((PlacementKind::Promote { to }, seats(partition, to.node, wanted)));
    }
    if !partition.is_vacant() {
        return None;
    }
    let spared = found.spared.contains(&id);
    match found.saved.get(&id) {
        Some(Resumption::Wait(_) | Resumption::Load(_)) => return None,
        Some(&Resumption::At(node, kind)) if !spared || matches!(kind, PlacementKind::Resume { .. }) => {
            return Some((kind, seats(partition, node, wanted)));
        }
        _ => {}
    }
    if spared {
        // It may live on in a copy that nobody waited for: whether it goes on from that, or anew, somebody must decide.
        return None;
    }
    let node = state.node(*wanted.home.first()?)?;
    let to = Replica { node: node.id, incarnation: node.incarnation };
    Some((PlacementKind::Restart { to }, wanted.seats()))
}
