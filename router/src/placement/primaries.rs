//! Chooses each partition's primary among its assigned replicas, and balances the nodes' primary counts.
//!
//! It prefers the current primary, and then a replica that already has the data. It moves no replicas, so it can ignore zones.

use super::layout::Layout;
use super::move_cache::MoveCache;
use super::paths::{self, Cost, MoveGraph, Step};
use super::replicas::Replicas;
use std::collections::{BTreeMap, BTreeSet};

/// The working state of the choice of primaries. Nodes and partitions are identified by index.
pub(super) struct Primaries<'a> {
    layout: &'a Layout,
    ranks: &'a [Vec<u16>],
    replicas: &'a Replicas<'a>,
    old_primaries: &'a [Option<usize>],
    chosen: Vec<usize>,
    by_node: Vec<BTreeSet<usize>>,
    move_cache: MoveCache,
}

impl<'a> Primaries<'a> {
    /// Starts from the provisional primaries in `replicas`. For a partition without one, it prefers a node below its maximum
    /// number of primaries, and then a node that already has the data.
    pub(super) fn new(
        layout: &'a Layout,
        ranks: &'a [Vec<u16>],
        replicas: &'a Replicas<'a>,
        old_primaries: &'a [Option<usize>],
    ) -> Self {
        let mut by_node = vec![BTreeSet::new(); layout.nodes.len()];
        let mut kept: Vec<Option<usize>> = Vec::with_capacity(old_primaries.len());
        for partition in 0..old_primaries.len() {
            let primary = replicas.primary(partition);
            primary.into_iter().for_each(|node| _ = by_node[node].insert(partition));
            kept.push(primary);
        }
        let move_cache = MoveCache::new(layout.nodes.len(), 1);
        let mut primaries =
            Primaries { layout, ranks, replicas, old_primaries, chosen: Vec::new(), by_node, move_cache };
        for (partition, primary) in kept.into_iter().enumerate() {
            let primary = primary.unwrap_or_else(|| primaries.choose(partition));
            primaries.by_node[primary].insert(partition);
            primaries.chosen.push(primary);
        }
        primaries
    }

    /// Changes as few primaries as possible until each node's number of primaries is its weighted share, rounded down or up.
    pub(super) fn balance(&mut self) {
        while let Some(path) = self.next_path() {
            for Step { partition, from, to } in path {
                self.by_node[from].remove(&partition);
                self.by_node[to].insert(partition);
                self.chosen[partition] = to;
                self.cache_moves(partition, to);
            }
        }
    }

    /// Returns each partition's replicas: the primary, then existing replicas in their old order, then new ones by preference.
    pub(super) fn ordered(&self) -> impl Iterator<Item = Vec<usize>> {
        self.chosen.iter().enumerate().map(|(partition, &primary)| {
            let mut replicas = self.replicas.assigned(partition).to_vec();
            debug_assert_eq!(replicas.len(), self.layout.replication_factor, "wrong number of replicas");
            debug_assert!(replicas.contains(&primary), "the primary must be an assigned replica");
            replicas.sort_by_key(|&node| {
                let new = !self.replicas.was_assigned(partition, node);
                (node != primary, new, if new { self.ranks[partition][node] } else { 0 })
            });
            replicas
        })
    }

    fn next_path(&mut self) -> Option<Vec<Step>> {
        let counts: Vec<usize> = self.by_node.iter().map(BTreeSet::len).collect();
        let bounds = &self.layout.primaries;
        paths::rebalancing(bounds, &counts, |sources, targets| paths::cheapest(self, sources, targets))
    }

    /// Caches the moves of the primary role from `from` to each other replica of the partition.
    fn cache_moves(&mut self, partition: usize, from: usize) {
        for &to in self.replicas.assigned(partition).iter().filter(|&&to| to != from) {
            let was_primary = |node| i8::from(self.old_primaries[partition] == Some(node));
            // Break ties in favour of an existing replica, because a new one needs a full sync before it can take over.
            let new = i8::from(!self.replicas.was_assigned(partition, to));
            let cost =
                (was_primary(from) - was_primary(to), new, false, self.ranks[partition][to], partition);
            self.move_cache.insert(from, to, 0, cost);
        }
    }

    fn choose(&self, partition: usize) -> usize {
        let replicas = self.replicas.assigned(partition);
        let best = replicas.iter().enumerate().min_by_key(|&(order, &node)| {
            let count = self.by_node[node].len();
            let bounds = self.layout.primaries[node];
            // Rank all nodes at or above their maximum number of primaries equally. Otherwise adjacent partitions would alternate
            // between them, which would split the slots into many small ranges.
            let is_full = count >= bounds.max;
            let new = !self.replicas.was_assigned(partition, node);
            (
                is_full,
                new,
                count >= bounds.min,
                if new { usize::from(self.ranks[partition][node]) } else { order },
            )
        });
        *best.expect("a placement with eligible nodes gives every partition a seat").1
    }
}

impl MoveGraph for Primaries<'_> {
    fn best_moves(&mut self, from: usize, wanted: &[bool], used: &[usize]) -> BTreeMap<usize, Cost> {
        if !self.move_cache.is_tracked(from) {
            self.move_cache.track(from);
            let partitions: Vec<usize> = self.by_node[from].iter().copied().collect();
            partitions.into_iter().for_each(|partition| self.cache_moves(partition, from));
        }
        // Choosing primaries moves no replicas, so a cached move is valid as long as `from` is the partition's primary.
        let chosen = &self.chosen;
        let move_cache = &mut self.move_cache;
        let mut best = |to| move_cache.best(from, to, 0, used, |(.., partition)| chosen[partition] == from);
        (0..wanted.len()).filter(|&to| wanted[to]).filter_map(|to| Some((to, best(to)?))).collect()
    }
}
