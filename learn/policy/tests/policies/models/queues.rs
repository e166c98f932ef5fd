//! Reference models of the policies that move entries between queues.

use super::Model;

/// A key and its cost.
type Entry = (u64, u64);

fn sum(list: &[Entry]) -> u64 {
    list.iter().map(|entry| entry.1).sum()
}

fn take(list: &mut Vec<Entry>, key: u64) -> Option<Entry> {
    let at = list.iter().position(|entry| entry.0 == key)?;
    Some(list.remove(at))
}

/// Remembers an evicted key, and forgets the oldest ones beyond the capacity.
fn remember(ghost: &mut Vec<Entry>, (key, cost): Entry, capacity: u64) {
    ghost.push((key, cost.max(1)));
    while sum(ghost) > capacity {
        ghost.remove(0);
    }
}

/// SIEVE: one list with the oldest entry first, and the position of the hand.
#[derive(Default)]
pub(super) struct SieveModel {
    list: Vec<(Entry, bool)>,
    at: usize,
}

impl SieveModel {
    fn wrap_hand(&mut self) {
        if self.at == self.list.len() {
            self.at = 0;
        }
    }
}

impl Model for SieveModel {
    fn entries(&self) -> Vec<Entry> {
        self.list.iter().map(|(entry, _)| *entry).collect()
    }
    fn insert(&mut self, key: u64, cost: u64, _: u64) {
        self.wrap_hand();
        self.list.push(((key, cost), false));
    }
    fn hit(&mut self, key: u64) {
        self.list.iter_mut().filter(|(entry, _)| entry.0 == key).for_each(|(_, used)| *used = true);
    }
    fn resize(&mut self, key: u64, cost: u64) {
        self.list.iter_mut().filter(|(entry, _)| entry.0 == key).for_each(|(entry, _)| entry.1 = cost);
    }
    fn remove(&mut self, key: u64) {
        if let Some(at) = self.list.iter().position(|(entry, _)| entry.0 == key) {
            self.list.remove(at);
            self.at -= usize::from(at < self.at);
        }
    }
    fn evict(&mut self, _: u64) -> Option<u64> {
        while !self.list.is_empty() {
            self.wrap_hand();
            if !std::mem::take(&mut self.list[self.at].1) {
                return Some(self.list.remove(self.at).0.0);
            }
            self.at += 1;
        }
        None
    }
    fn clear(&mut self) {
        *self = SieveModel::default();
    }
}

/// 2Q and ARC: two lists, each with a ghost list. They differ in which list is evicted from, and in which keys become
/// ghosts.
#[derive(Default)]
pub(super) struct TwoQueueModel {
    /// The target size of the first list, for ARC.
    aim: Option<u64>,
    first: Vec<Entry>,
    second: Vec<Entry>,
    left_first: Vec<Entry>,
    left_second: Vec<Entry>,
}

impl TwoQueueModel {
    pub(super) fn arc() -> TwoQueueModel {
        TwoQueueModel { aim: Some(0), ..TwoQueueModel::default() }
    }
}

impl Model for TwoQueueModel {
    fn entries(&self) -> Vec<Entry> {
        self.first.iter().chain(&self.second).copied().collect()
    }
    fn insert(&mut self, key: u64, cost: u64, budget: u64) {
        let (one, other) = (sum(&self.left_first), sum(&self.left_second));
        let step = |own: u64, other: u64| cost.max(1) * (other / own.max(1)).max(1);
        if take(&mut self.left_first, key).is_some() {
            self.aim = self.aim.map(|aim| (aim + step(one, other)).min(budget));
            self.second.push((key, cost));
        } else if take(&mut self.left_second, key).is_some() {
            self.aim = self.aim.map(|aim| aim.saturating_sub(step(other, one)));
            self.second.push((key, cost));
        } else {
            self.first.push((key, cost));
        }
    }
    fn hit(&mut self, key: u64) {
        if let Some(entry) = take(&mut self.second, key) {
            self.second.push(entry);
        } else if self.aim.is_some() {
            self.second.extend(take(&mut self.first, key));
        }
    }
    fn resize(&mut self, key: u64, cost: u64) {
        let both = self.first.iter_mut().chain(self.second.iter_mut());
        both.filter(|entry| entry.0 == key).for_each(|entry| entry.1 = cost);
    }
    fn remove(&mut self, key: u64) {
        take(&mut self.first, key).or_else(|| take(&mut self.second, key));
    }
    fn evict(&mut self, budget: u64) -> Option<u64> {
        let used = sum(&self.first);
        let first = used > self.aim.unwrap_or(budget / 4) || self.second.is_empty();
        if !first {
            let gone = self.second.remove(0);
            if self.aim.is_some() {
                remember(&mut self.left_second, gone, budget.saturating_sub(sum(&self.left_first)));
            }
            return Some(gone.0);
        }
        if self.first.is_empty() {
            return None;
        }
        let gone = self.first.remove(0);
        let capacity = if self.aim.is_some() { budget.saturating_sub(used) } else { budget / 2 };
        remember(&mut self.left_first, gone, capacity);
        Some(gone.0)
    }
    fn clear(&mut self) {
        self.first.clear();
        self.second.clear();
        // No ghost is recognized afterwards, but each takes its space until it is pushed out.
        self.left_first.iter_mut().chain(self.left_second.iter_mut()).for_each(|left| left.0 = u64::MAX);
    }
}

/// An entry of LIRS.
struct Block {
    entry: Entry,
    is_lir: bool,
    /// The time of its last access, or of its demotion from the LIR set.
    since: u64,
    is_used: bool,
}

/// LIRS: the resident entries, the last accesses of evicted keys, and the age of the oldest LIR entry.
#[derive(Default)]
pub(super) struct LirsModel {
    blocks: Vec<Block>,
    left: Vec<(Entry, u64)>,
    stalest: u64,
    is_old: bool,
    time: u64,
}

impl LirsModel {
    fn lir_cost(&self) -> u64 {
        self.blocks.iter().filter(|block| block.is_lir).map(|block| block.entry.1).sum()
    }
    fn next(&self, is_lir: bool) -> Option<usize> {
        let all = (0..self.blocks.len()).filter(|at| self.blocks[*at].is_lir == is_lir);
        all.min_by_key(|at| self.blocks[*at].since)
    }
    fn on_insert(&mut self, entry: Entry, is_lir: bool) {
        self.time += 1;
        self.blocks.push(Block { entry, is_lir, since: self.time, is_used: true });
    }
}

impl Model for LirsModel {
    fn entries(&self) -> Vec<Entry> {
        self.blocks.iter().map(|block| block.entry).collect()
    }
    fn insert(&mut self, key: u64, cost: u64, budget: u64) {
        let known = self.left.iter().position(|(left, _)| left.0 == key).map(|at| self.left.remove(at).1);
        let fits = self.lir_cost() + cost <= budget.saturating_sub(1);
        self.on_insert((key, cost), fits || known.is_some_and(|since| since > self.stalest));
    }
    fn hit(&mut self, key: u64) {
        if let Some(at) = self.blocks.iter().position(|block| block.entry.0 == key) {
            let block = self.blocks.remove(at);
            let is_recent = block.is_used && block.since > self.stalest;
            self.on_insert(block.entry, block.is_lir || is_recent);
        }
    }
    fn resize(&mut self, key: u64, cost: u64) {
        let found = self.blocks.iter_mut().filter(|block| block.entry.0 == key);
        found.for_each(|block| block.entry.1 = cost);
    }
    fn remove(&mut self, key: u64) {
        self.blocks.retain(|block| block.entry.0 != key);
    }
    fn evict(&mut self, budget: u64) -> Option<u64> {
        loop {
            let is_over = self.lir_cost() > budget.saturating_sub(1);
            let passing = self.next(false);
            let Some(at) = self.next(true).filter(|_| is_over || self.is_old || passing.is_none()) else {
                let gone = self.blocks.remove(passing?);
                if gone.is_used && gone.since > self.stalest {
                    self.left.push(((gone.entry.0, gone.entry.1.max(1)), gone.since));
                    while self.left.iter().map(|(left, _)| left.1).sum::<u64>() > budget {
                        self.left.remove(0);
                    }
                }
                self.is_old = true;
                return Some(gone.entry.0);
            };
            (self.stalest, self.is_old) = (self.blocks[at].since, false);
            if is_over || passing.is_none() {
                self.time += 1;
                let block = &mut self.blocks[at];
                (block.is_lir, block.since, block.is_used) = (false, self.time, false);
            }
        }
    }
    fn clear(&mut self) {
        self.blocks.clear();
        self.left.iter_mut().for_each(|(left, _)| left.0 = u64::MAX);
    }
}
