//! Assigns replicas to nodes: drops invalid assignments, adds missing ones, and balances the nodes' counts.
//!
//! Primaries are chosen afterwards, with one exception. When a primary's replica moves from a node with too many primaries to
//! one with too few, the primary role moves with it. Otherwise two nodes in one zone, which never share a partition, could
//! transfer the role only through a third node.

use super::layout::Layout;
use super::move_cache::MoveCache;
use super::paths::{self, Cost, MoveGraph, Step};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

/// The working state of the replica assignment. Nodes and partitions are identified by index.
pub(super) struct Replicas<'a> {
    layout: &'a Layout,
    ranks: &'a [Vec<u16>],
    /// The nodes that held each partition in the previous placement, without those that may no longer hold replicas.
    before: Vec<Vec<usize>>,
    assigned: Vec<Vec<usize>>,
    by_node: Vec<BTreeSet<usize>>,
    /// Each partition's provisional primary: the previous one while it stays assigned, or the node that its role has moved to.
    primaries: Vec<Option<usize>>,
    /// For each node, the number of partitions of which it is the provisional primary.
    primary_counts: Vec<usize>,
    /// Whether only newly assigned replicas may move. They have no data yet, so moving them is free.
    only_new: bool,
    move_cache: MoveCache,
}

/// The two kinds of cached move. Moves of a primary are cached separately, because their cost changes with the number of
/// primaries on each node.
const REPLICA_MOVE: usize = 0;
const PRIMARY_MOVE: usize = 1;

impl<'a> Replicas<'a> {
    /// Starts from the previous placement, without duplicates. `old_primaries` has each partition's primary, if it is eligible.
    pub(super) fn new(
        layout: &'a Layout,
        ranks: &'a [Vec<u16>],
        before: Vec<Vec<usize>>,
        old_primaries: &[Option<usize>],
    ) -> Self {
        let mut assigned = before.clone();
        for replicas in &mut assigned {
            let mut seen = BTreeSet::new();
            replicas.retain(|&index| seen.insert(index));
        }
        let mut by_node = vec![BTreeSet::new(); layout.nodes.len()];
        for (partition, replicas) in assigned.iter().enumerate() {
            replicas.iter().for_each(|&index| _ = by_node[index].insert(partition));
        }
        let mut primary_counts = vec![0; layout.nodes.len()];
        old_primaries.iter().flatten().for_each(|&index| primary_counts[index] += 1);
        let move_cache = MoveCache::new(layout.nodes.len(), 2);
        Replicas {
            layout,
            ranks,
            before,
            assigned,
            by_node,
            primaries: old_primaries.to_vec(),
            primary_counts,
            only_new: false,
            move_cache,
        }
    }

    /// Returns a partition's assigned replicas. Those kept from the previous placement come first, in their old order.
    pub(super) fn assigned(&self, partition: usize) -> &[usize] {
        &self.assigned[partition]
    }

    /// Returns the partition's primary so far, if any. The later phase that balances primaries may still change it.
    pub(super) fn primary(&self, partition: usize) -> Option<usize> {
        self.primaries[partition]
    }

    /// Returns true if `node` was a replica of the partition in the previous placement.
    pub(super) fn was_assigned(&self, partition: usize, node: usize) -> bool {
        self.before[partition].contains(&node)
    }

    /// Unassigns replicas that exceed the replication factor, or that prevent the required spread over zones and regions.
    pub(super) fn drop_misplaced(&mut self) {
        for partition in 0..self.assigned.len() {
            loop {
                let replicas = &self.assigned[partition];
                if replicas.len() <= self.layout.replication_factor
                    && self.layout.shortfall(replicas.iter().copied()) == 0
                {
                    break;
                }
                let Some(&worst) = replicas.iter().min_by_key(|&&index| {
                    let rest = replicas.iter().copied().filter(|&other| other != index);
                    (
                        self.layout.shortfall(rest),
                        self.primaries[partition] == Some(index),
                        Reverse(self.excess(index)),
                        index,
                    )
                }) else {
                    break;
                };
                self.remove(partition, worst);
            }
        }
    }

    /// Assigns missing replicas. Prefers nodes that add a zone, then nodes below their share, then the hash ring's order.
    pub(super) fn fill(&mut self) {
        for partition in 0..self.assigned.len() {
            while self.assigned[partition].len() < self.layout.replication_factor {
                let candidates = (0..self.layout.nodes.len())
                    .filter(|index| !self.assigned[partition].contains(index))
                    .map(|index| (self.fill_cost(partition, index), index));
                let Some((_, best)) = candidates.min() else { break };
                self.assigned[partition].push(best);
                self.by_node[best].insert(partition);
            }
        }
    }

    /// Moves as few replicas as possible until each node has its share, rounded down or up. Newly assigned replicas move first.
    pub(super) fn balance(&mut self) {
        for only_new in [true, false] {
            self.only_new = only_new;
            self.move_cache.clear();
            while let Some(path) = self.next_path() {
                path.into_iter().for_each(|step| self.apply_step(step));
            }
        }
    }

    fn next_path(&mut self) -> Option<Vec<Step>> {
        let counts: Vec<usize> = self.by_node.iter().map(BTreeSet::len).collect();
        let bounds = &self.layout.replicas;
        paths::rebalancing(bounds, &counts, |sources, targets| paths::shortest(self, sources, targets))
    }

    fn apply_step(&mut self, step: Step) {
        debug_assert!(self.can_move(step.partition, step.from, step.to), "a move must keep replicas apart");
        let moves_primary =
            self.primaries[step.partition] == Some(step.from) && self.should_move_primary(step.from, step.to);
        self.remove(step.partition, step.from);
        self.assigned[step.partition].push(step.to);
        self.by_node[step.to].insert(step.partition);
        if moves_primary {
            self.primaries[step.partition] = Some(step.to);
            self.primary_counts[step.to] += 1;
        }
        for index in self.assigned[step.partition].clone() {
            self.cache_moves(step.partition, index);
        }
    }

    /// Caches every allowed move of the partition's replica away from `from`, if the cache tracks that node.
    fn cache_moves(&mut self, partition: usize, from: usize) {
        if !self.move_cache.is_tracked(from) || (self.only_new && self.was_assigned(partition, from)) {
            return;
        }
        let class = if self.primaries[partition] == Some(from) { PRIMARY_MOVE } else { REPLICA_MOVE };
        for to in (0..self.layout.nodes.len()).filter(|&to| to != from) {
            if self.can_move(partition, from, to) {
                self.move_cache.insert(from, to, class, self.cost(partition, from, to));
            }
        }
    }

    /// Returns the current cost of the cheapest move from `from` to `to`, excluding the partitions in `used`.
    fn best(&mut self, from: usize, to: usize, used: &[usize]) -> Option<Cost> {
        let primary_cost = if self.should_move_primary(from, to) { -1 } else { 1 };
        let mut move_cache = std::mem::replace(&mut self.move_cache, MoveCache::new(0, 0));
        let mut best = |class, role_cost| {
            let is_current = |cost: Cost| self.is_current(cost, from, to, class);
            let (moved, _, region, rank, partition) = move_cache.best(from, to, class, used, is_current)?;
            Some((moved, role_cost, region, rank, partition))
        };
        let found = best(REPLICA_MOVE, 0).into_iter().chain(best(PRIMARY_MOVE, primary_cost)).min();
        self.move_cache = move_cache;
        found
    }

    /// Returns true if a cached move is still allowed, and its cost and kind (of a primary or another replica) are unchanged.
    fn is_current(&self, cost: Cost, from: usize, to: usize, class: usize) -> bool {
        let partition = cost.4;
        self.assigned[partition].contains(&from)
            && (self.primaries[partition] == Some(from)) == (class == PRIMARY_MOVE)
            && self.can_move(partition, from, to)
            && self.cost(partition, from, to) == cost
    }

    fn remove(&mut self, partition: usize, node: usize) {
        self.assigned[partition].retain(|&index| index != node);
        self.by_node[node].remove(&partition);
        if self.primaries[partition] == Some(node) {
            self.primaries[partition] = None;
            self.primary_counts[node] -= 1;
        }
    }

    /// Returns true if `from` has more than its minimum number of primaries, and `to` has fewer than its minimum.
    fn should_move_primary(&self, from: usize, to: usize) -> bool {
        let bounds = &self.layout.primaries;
        self.primary_counts[from] > bounds[from].min && self.primary_counts[to] < bounds[to].min
    }

    fn excess(&self, node: usize) -> isize {
        self.by_node[node].len() as isize - self.layout.replicas[node].max as isize
    }

    fn fill_cost(&self, partition: usize, node: usize) -> (usize, u8, bool, u16) {
        let replicas = &self.assigned[partition];
        let shortfall = self.layout.shortfall(replicas.iter().copied().chain([node]));
        let count = self.by_node[node].len();
        let bounds = self.layout.replicas[node];
        // Rank all nodes at or above their maximum number of replicas equally. Otherwise adjacent partitions would alternate
        // between them, which would split the slots into many small ranges.
        let fullness = u8::from(count >= bounds.min) + u8::from(count >= bounds.max);
        (shortfall, fullness, self.shares_region(replicas.iter().copied(), node), self.ranks[partition][node])
    }

    fn shares_region(&self, mut replicas: impl Iterator<Item = usize>, node: usize) -> bool {
        let region = self.layout.nodes[node].region;
        replicas.any(|index| self.layout.nodes[index].region == region)
    }

    /// Returns the cost of moving a replica. It excludes the effect on the primary role, which `best` adds.
    fn cost(&self, partition: usize, from: usize, to: usize) -> Cost {
        let replicas = &self.assigned[partition];
        let moved = i8::from(self.was_assigned(partition, from)) - i8::from(self.was_assigned(partition, to));
        let rest = replicas.iter().copied().filter(|&index| index != from);
        (moved, 0, self.shares_region(rest, to), self.ranks[partition][to], partition)
    }

    fn can_move(&self, partition: usize, from: usize, to: usize) -> bool {
        let replicas = &self.assigned[partition];
        if replicas.contains(&to) {
            return false;
        }
        let after = replicas.iter().map(|&index| if index == from { to } else { index });
        self.layout.shortfall(after) <= self.layout.shortfall(replicas.iter().copied())
    }
}

impl MoveGraph for Replicas<'_> {
    fn best_moves(&mut self, from: usize, wanted: &[bool], used: &[usize]) -> BTreeMap<usize, Cost> {
        if !self.move_cache.is_tracked(from) {
            self.move_cache.track(from);
            let assigned: Vec<usize> = self.by_node[from].iter().copied().collect();
            assigned.into_iter().for_each(|partition| self.cache_moves(partition, from));
        }
        let wanted = (0..wanted.len()).filter(|&to| wanted[to] && to != from);
        wanted.filter_map(|to| Some((to, self.best(from, to, used)?))).collect()
    }
}
