//! Finds augmenting paths from overloaded to underloaded nodes.
//!
//! ```text
//! overloaded node --move partition p--> node --move partition q--> underloaded node
//! ```
//! `shortest` minimises the number of moves (Edmonds and Karp, JACM 1972). `cheapest` minimises their cost, so that successive
//! paths add up to a minimum-cost flow (Busacker and Gowen, 1961). The caller supplies the possible moves, so the same code
//! balances both replicas and primaries.

use super::quota::Bounds;
use std::cmp::Reverse;
use std::collections::{BTreeMap, VecDeque};

/// The cost of moving a partition to another node. Lower is better, and the fields are compared in order:
/// 1. +1 if the move departs from the previous placement, -1 if it restores it, and otherwise 0.
/// 2. A penalty for the move's effect on the choice of primary.
/// 3. Whether two replicas would share a region.
/// 4. The destination's rank in the partition's order of preference.
/// 5. The partition's index.
pub(super) type Cost = (i8, i8, bool, u16, usize);

/// A move of a partition's replica or primary role from one node to another.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Step {
    pub(super) partition: usize,
    pub(super) from: usize,
    pub(super) to: usize,
}

/// The graph of possible moves between nodes.
pub(super) trait MoveGraph {
    /// For each node marked in `wanted`, returns the cheapest move to it from `from`, if any. Skips the partitions in `used`.
    fn best_moves(&mut self, from: usize, wanted: &[bool], used: &[usize]) -> BTreeMap<usize, Cost>;
}

/// Returns a shortest path from any source to any target, if one exists. Sources are tried in the given order. No partition
/// appears in two steps, so applying one step cannot invalidate another.
pub(super) fn shortest(graph: &mut impl MoveGraph, sources: &[usize], targets: &[bool]) -> Option<Vec<Step>> {
    let mut unseen: Vec<bool> = vec![true; targets.len()];
    sources.iter().for_each(|&source| unseen[source] = false);
    let mut incoming: BTreeMap<usize, Step> = BTreeMap::new();
    let mut queue: VecDeque<usize> = sources.iter().copied().collect();
    while let Some(from) = queue.pop_front() {
        let path = walk_back(&incoming, from);
        let used: Vec<usize> = path.iter().map(|step| step.partition).collect();
        let best = graph.best_moves(from, targets, &used).into_iter().min_by_key(|&(_, cost)| cost);
        if let Some((to, (.., partition))) = best {
            return Some(path.into_iter().chain([Step { partition, from, to }]).collect());
        }
        for (to, (.., partition)) in graph.best_moves(from, &unseen, &used) {
            unseen[to] = false;
            incoming.insert(to, Step { partition, from, to });
            queue.push_back(to);
        }
    }
    None
}

fn walk_back(incoming: &BTreeMap<usize, Step>, node: usize) -> Vec<Step> {
    let back = std::iter::successors(incoming.get(&node), |step| incoming.get(&step.from));
    // A path visits no node twice, so the number of reached nodes bounds its length.
    let mut path: Vec<Step> = back.take(incoming.len()).copied().collect();
    path.reverse();
    path
}

/// Returns a cheapest path from any source to any target, if one exists. Only the first field of [`Cost`] counts, and the
/// shorter path wins a tie. Each partition must be on only one node of the graph, so that no path can use it twice.
pub(super) fn cheapest(graph: &mut impl MoveGraph, sources: &[usize], targets: &[bool]) -> Option<Vec<Step>> {
    let nodes = targets.len();
    let mut distances: Vec<Option<(i64, usize)>> = vec![None; nodes];
    sources.iter().for_each(|&source| distances[source] = Some((0, 0)));
    let all = vec![true; nodes];
    let edges: Vec<_> = (0..nodes).map(|from| graph.best_moves(from, &all, &[])).collect();
    let mut incoming: BTreeMap<usize, Step> = BTreeMap::new();
    // Bellman-Ford: a path has fewer steps than there are nodes, so this many passes are enough.
    for _ in 0..nodes {
        let mut changed = false;
        for (from, edges) in edges.iter().enumerate() {
            let Some((spent, steps)) = distances[from] else { continue };
            for (&to, &(cost, .., partition)) in edges {
                let found = (spent + i64::from(cost), steps + 1);
                if distances[to].is_none_or(|known| found < known) {
                    distances[to] = Some(found);
                    incoming.insert(to, Step { partition, from, to });
                    changed = true;
                }
            }
        }
        if !changed {
            break;
        }
    }
    let reached = (0..nodes).filter(|&node| targets[node]).filter_map(|node| Some((distances[node]?, node)));
    reached.min().map(|(_, node)| walk_back(&incoming, node))
}

/// Uses `search` to find a chain of moves that brings the nodes' partition `counts` closer to their `bounds`. It tries these
/// kinds in order, starting from the most overloaded node:
///
/// 1. From a node above its maximum to one below its minimum.
/// 2. From a node above its maximum to one below its maximum.
/// 3. From a node above its minimum to one below its minimum.
///
/// Returns `None` if all nodes are within their bounds, or if no path exists.
pub(super) fn rebalancing(
    bounds: &[Bounds],
    counts: &[usize],
    mut search: impl FnMut(&[usize], &[bool]) -> Option<Vec<Step>>,
) -> Option<Vec<Step>> {
    let nodes = 0..bounds.len();
    let mark = |test: &dyn Fn(usize) -> bool| nodes.clone().map(test).collect::<Vec<bool>>();
    let fullest_first = |test: &dyn Fn(usize) -> bool| {
        let mut sources: Vec<usize> = nodes.clone().filter(|&node| test(node)).collect();
        sources.sort_by_key(|&node| (Reverse(counts[node] as isize - bounds[node].max as isize), node));
        sources
    };
    let below_min = mark(&|node| counts[node] < bounds[node].min);
    let below_max = mark(&|node| counts[node] < bounds[node].max);
    let above_max = fullest_first(&|node| counts[node] > bounds[node].max);
    if !above_max.is_empty() {
        let path = search(&above_max, &below_min).or_else(|| search(&above_max, &below_max));
        if path.is_some() {
            return path;
        }
    }
    if !below_min.contains(&true) {
        return None;
    }
    let above_min = fullest_first(&|node| counts[node] > bounds[node].min);
    search(&above_min, &below_min)
}
