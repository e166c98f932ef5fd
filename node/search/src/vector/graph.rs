//! A hierarchical navigable small world (HNSW) graph, after Malkov and Yashunin, from which nodes can be removed.
//!
//! Each node knows the links that lead to it. A removal replaces them with links to the removed node's own neighbours, so no
//! tombstone stays behind.

use super::distance::prefetch;
use super::sketch::Estimator;
use super::store::Store;
use super::{GraphOptions, Neighbour, VectorId};
use crate::{Budget, Error, row_of};
use predis_types::{Rng, SplitMix64};
use std::cmp::Reverse;
use std::collections::{BTreeSet, BinaryHeap};

const MAX_LEVEL: usize = 16;

/// A list of links grows by this many at a time. Doubling would leave much of the graph's memory unused.
const LINK_GROWTH: usize = 4;

/// The links of a node on one level.
#[derive(Clone, Default)]
struct Links {
    outgoing: Vec<VectorId>,
    incoming: Vec<VectorId>,
}

pub(super) struct Graph {
    pub(super) options: GraphOptions,
    /// The links of each vector by level. A vector outside the graph has no level.
    nodes: Vec<Box<[Links]>>,
    /// All nodes by their top level. Searches begin at the last one.
    by_level: BTreeSet<(u8, VectorId)>,
    rng: SplitMix64,
}

/// One search of the graph.
pub(super) struct Walk<'a> {
    pub(super) from: Estimator<'a>,
    /// The number of nodes to find. More of them make it more likely that the nearest are among them.
    pub(super) breadth: usize,
    /// Other nodes are passed through, but are no results.
    pub(super) accepts: &'a dyn Fn(VectorId) -> bool,
}

impl Graph {
    pub(super) fn new(options: GraphOptions) -> Graph {
        Graph { options, nodes: Vec::new(), by_level: BTreeSet::new(), rng: SplitMix64::new(0) }
    }

    /// Returns the nearest nodes that it finds, with their estimated distances and nearest first.
    pub(super) fn search(&self, walk: &Walk<'_>, budget: &mut Budget<'_>) -> Result<Vec<Neighbour>, Error> {
        self.descend(walk, 0).map_or(Ok(Vec::new()), |entry| self.search_level(walk, entry, 0, budget))
    }

    pub(super) fn insert(&mut self, store: &Store, id: VectorId) {
        let links = self.options.links;
        let top = (0..MAX_LEVEL).take_while(|_| self.rng.below(links as u64) == 0).count();
        *row_of(&mut self.nodes, id) = vec![Links::default(); top + 1].into();
        let breadth = self.options.ef_construction.max(links);
        let walk = Walk { from: Estimator::of_stored(store, id), breadth, accepts: &|_| true };
        if let Some(mut entry) = self.descend(&walk, top) {
            for level in (0..self.nodes[entry.id as usize].len().min(top + 1)).rev() {
                let found =
                    self.search_level(&walk, entry, level, &mut Budget::of(u64::MAX)).unwrap_or_default();
                for neighbour in select_diverse(store, &found, links) {
                    self.link(id, neighbour.id, level);
                    self.link(neighbour.id, id, level);
                    self.prune(store, neighbour.id, level);
                }
                entry = found.first().copied().unwrap_or(entry);
            }
        }
        self.by_level.insert((top as u8, id));
    }

    /// Removes a node, and repairs the links of the nodes for which `is_live` is true. The others are about to be removed too. Returns
    /// the live nodes that are left with too few links.
    pub(super) fn remove(
        &mut self,
        store: &Store,
        id: VectorId,
        is_live: &dyn Fn(VectorId) -> bool,
    ) -> Vec<VectorId> {
        let mut weak = Vec::new();
        let levels = std::mem::take(&mut self.nodes[id as usize]);
        self.by_level.remove(&(levels.len() as u8 - 1, id));
        for (level, Links { mut outgoing, mut incoming }) in levels.into_iter().enumerate() {
            incoming.iter().for_each(|from| forget(&mut self.links_mut(*from, level).outgoing, id));
            outgoing.iter().for_each(|to| forget(&mut self.links_mut(*to, level).incoming, id));
            incoming.retain(|from| is_live(*from));
            outgoing.retain(|to| is_live(*to));
            for from in &incoming {
                let is_replaced = self.replace_link(store, *from, &outgoing, level);
                let has_few = self.links(*from, level).outgoing.len() < self.options.links / 4;
                weak.extend((level == 0 && !is_replaced && has_few).then_some(*from));
            }
            for to in &outgoing {
                self.keep_reachable(store, *to, &incoming, level);
                weak.extend((level == 0 && self.links(*to, level).incoming.is_empty()).then_some(*to));
            }
        }
        weak
    }

    /// Gives `from` a link to the nearest candidate in a direction in which it has none, or else to the nearest candidate. Returns
    /// false if it has links to all of them.
    fn replace_link(&mut self, store: &Store, from: VectorId, candidates: &[VectorId], level: usize) -> bool {
        let present = &self.links(from, level).outgoing;
        let is_new = |id: &VectorId| *id != from && !present.contains(id);
        let candidates = Estimator::of_stored(store, from)
            .rank(&candidates.iter().copied().filter(is_new).collect::<Vec<_>>());
        let Some(nearest) = candidates.first() else { return false };
        let present = Estimator::of_stored(store, from).rank(present);
        let is_uncovered = |candidate: &&Neighbour| {
            !is_covered(store, **candidate, &present[..present.partition_point(|other| other < candidate)])
        };
        self.link(from, candidates.iter().find(is_uncovered).unwrap_or(nearest).id, level);
        true
    }

    /// Gives `to` a link from the nearest candidate that has none to it, if few links lead to it.
    fn keep_reachable(&mut self, store: &Store, to: VectorId, candidates: &[VectorId], level: usize) {
        let present = &self.links(to, level).incoming;
        if present.len() >= self.options.links {
            return;
        }
        let is_new = |id: &VectorId| *id != to && !present.contains(id);
        if let Some(best) = Estimator::of_stored(store, to)
            .rank(&candidates.iter().copied().filter(is_new).collect::<Vec<_>>())
            .first()
        {
            self.link(best.id, to, level);
            self.prune(store, best.id, level);
        }
    }

    fn capacity(&self, level: usize) -> usize {
        if level == 0 { 2 * self.options.links } else { self.options.links }
    }

    /// Removes the least useful links of a node that has too many.
    fn prune(&mut self, store: &Store, from: VectorId, level: usize) {
        let capacity = self.capacity(level);
        if self.links(from, level).outgoing.len() <= capacity {
            return;
        }
        let ranked = Estimator::of_stored(store, from).rank(&self.links(from, level).outgoing);
        let selected = select_diverse(store, &ranked, capacity);
        let mut free = capacity - selected.len();
        for to in ranked.iter().filter(|neighbour| !selected.contains(neighbour)) {
            // A node without its last incoming link could not be found.
            if free > 0 && self.links(to.id, level).incoming.len() == 1 {
                free -= 1;
                continue;
            }
            forget(&mut self.links_mut(from, level).outgoing, to.id);
            forget(&mut self.links_mut(to.id, level).incoming, from);
        }
    }

    fn link(&mut self, from: VectorId, to: VectorId, level: usize) {
        debug_assert!(from != to && !self.links(from, level).outgoing.contains(&to));
        append(&mut self.links_mut(from, level).outgoing, to);
        append(&mut self.links_mut(to, level).incoming, from);
    }

    fn links(&self, id: VectorId, level: usize) -> &Links {
        &self.nodes[id as usize][level]
    }

    fn links_mut(&mut self, id: VectorId, level: usize) -> &mut Links {
        &mut self.nodes[id as usize][level]
    }

    /// Moves greedily through the levels above `target`, and returns the node at which to go on.
    fn descend(&self, walk: &Walk<'_>, target: usize) -> Option<Neighbour> {
        let &(top, entry) = self.by_level.last()?;
        let mut nearest = walk.from.measure(entry);
        for level in (target + 1..=usize::from(top)).rev() {
            let mut expanded = None;
            while expanded.replace(nearest.id) != Some(nearest.id) {
                let outgoing = &self.links(nearest.id, level).outgoing;
                walk.from.measure_all(outgoing, |other| nearest = nearest.min(other));
            }
        }
        Some(nearest)
    }

    fn search_level(
        &self,
        walk: &Walk<'_>,
        entry: Neighbour,
        level: usize,
        budget: &mut Budget<'_>,
    ) -> Result<Vec<Neighbour>, Error> {
        let mut visited = vec![0_u64; self.nodes.len().div_ceil(64)];
        let mut is_first_visit = |id: &VectorId| {
            let word = &mut visited[*id as usize / 64];
            let before = *word;
            *word |= 1 << (id % 64);
            *word != before
        };
        is_first_visit(&entry.id);
        let mut frontier = BinaryHeap::from([Reverse(entry)]);
        let mut found: BinaryHeap<Neighbour> =
            (walk.accepts)(entry.id).then_some(entry).into_iter().collect();
        // Copies of one vector would fill the results and end the search early. So each copy widens it, up to a limit.
        let mut copies = 0;
        let is_too_far = |found: &BinaryHeap<Neighbour>, copies: usize, node: Neighbour| {
            found.len() >= walk.breadth + copies && found.peek().is_some_and(|farthest| node > *farthest)
        };
        let mut unvisited = Vec::with_capacity(self.capacity(level));
        while let Some(Reverse(node)) = frontier.pop().filter(|node| !is_too_far(&found, copies, node.0)) {
            unvisited.clear();
            unvisited.extend(self.links(node.id, level).outgoing.iter().copied().filter(&mut is_first_visit));
            if let Some(Reverse(next)) = frontier.peek() {
                prefetch(&self.links(next.id, level).outgoing);
            }
            budget.spend(walk.from.store.work * unvisited.len() as u64)?;
            walk.from.measure_all(&unvisited, |neighbour| {
                let is_copy = neighbour.distance == node.distance && (walk.accepts)(neighbour.id);
                if is_copy && copies == walk.breadth {
                    return;
                }
                copies += usize::from(is_copy);
                if is_too_far(&found, copies, neighbour) {
                    return;
                }
                prefetch(&self.nodes[neighbour.id as usize]);
                frontier.push(Reverse(neighbour));
                if (walk.accepts)(neighbour.id) {
                    found.push(neighbour);
                }
                if found.len() > walk.breadth + copies {
                    found.pop();
                }
            });
        }
        Ok(found.into_sorted_vec())
    }
}

/// Selects up to `limit` of the ranked candidates, so that the links lead in different directions.
fn select_diverse(store: &Store, ranked: &[Neighbour], limit: usize) -> Vec<Neighbour> {
    let mut selected: Vec<Neighbour> = Vec::with_capacity(limit);
    for candidate in ranked {
        if selected.len() == limit {
            break;
        }
        // Copies of one vector must not take all of each other's links, or no search could leave them.
        let copies = selected.iter().rev().take_while(|other| other.distance == candidate.distance).count();
        if copies < limit / 2 && !is_covered(store, *candidate, &selected) {
            selected.push(*candidate);
        }
    }
    selected
}

/// Returns true if the candidate is nearer to one of a node's neighbours than to the node.
fn is_covered(store: &Store, candidate: Neighbour, neighbours: &[Neighbour]) -> bool {
    let from = Estimator::of_stored(store, candidate.id);
    neighbours.iter().any(|other| from.measure(other.id).distance < candidate.distance)
}

fn append(links: &mut Vec<VectorId>, id: VectorId) {
    if links.len() == links.capacity() {
        links.reserve_exact(LINK_GROWTH.max(links.len() / 8));
    }
    links.push(id);
}

fn forget(links: &mut Vec<VectorId>, id: VectorId) {
    let position = links.iter().position(|other| *other == id);
    debug_assert!(position.is_some(), "both ends know of a link");
    if let Some(position) = position {
        links.swap_remove(position);
    }
}
