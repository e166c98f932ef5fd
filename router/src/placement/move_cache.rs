//! Caches which partitions can move between each pair of nodes, so that each rebalancing step need not compute that again.
//!
//! ```text
//! (from, to, class) -> min-heap of moves by cost; a stale move is discarded when it reaches the top
//! ```
//! A search therefore peeks at a few heaps instead of scanning all partitions of a node.

use super::paths::Cost;
use std::cmp::Reverse;
use std::collections::BinaryHeap;

/// The possible moves from one node to another, cheapest first.
type Heap = BinaryHeap<Reverse<Cost>>;

/// A cache of the possible partition moves between nodes, filled per source node. Callers reinsert moves whose cost may change.
pub(super) struct MoveCache {
    nodes: usize,
    classes: usize,
    /// For each source node, one heap per destination and kind of move. `None` if the node's moves are not cached yet.
    heaps: Vec<Option<Vec<Heap>>>,
}

impl MoveCache {
    /// Creates an empty cache. `classes` is the number of kinds of move that are kept apart, such as moves of primaries and moves
    /// of other replicas. Within a kind, moves are ordered by their cost at insertion.
    pub(super) fn new(nodes: usize, classes: usize) -> MoveCache {
        MoveCache { nodes, classes, heaps: vec![None; nodes] }
    }

    /// Returns true if the moves from this node are cached, and so must be kept up to date.
    pub(super) fn is_tracked(&self, from: usize) -> bool {
        self.heaps[from].is_some()
    }

    /// Starts caching the moves from a node.
    pub(super) fn track(&mut self, from: usize) {
        self.heaps[from] = Some(vec![Heap::new(); self.nodes * self.classes]);
    }

    /// Discards all moves, and stops tracking all nodes.
    pub(super) fn clear(&mut self) {
        self.heaps.fill(None);
    }

    /// Caches a move if [`MoveCache::track`] has been called for `from`. The last field of `cost` is the partition that moves.
    pub(super) fn insert(&mut self, from: usize, to: usize, class: usize, cost: Cost) {
        if let Some(heaps) = &mut self.heaps[from] {
            heaps[to * self.classes + class].push(Reverse(cost));
        }
    }

    /// Returns the cheapest cached move of kind `class`, skipping partitions in `used`. Discards moves that fail `is_current`.
    pub(super) fn best(
        &mut self,
        from: usize,
        to: usize,
        class: usize,
        used: &[usize],
        is_current: impl Fn(Cost) -> bool,
    ) -> Option<Cost> {
        let heap = &mut self.heaps[from].as_mut()?[to * self.classes + class];
        let mut skipped = Vec::new();
        let found = loop {
            let Some(&Reverse(cost)) = heap.peek() else { break None };
            if !is_current(cost) {
                heap.pop();
            } else if used.contains(&cost.4) {
                skipped.extend(heap.pop());
            } else {
                break Some(cost);
            }
        };
        heap.extend(skipped);
        found
    }
}
