//! Bounds a ghost list with one first-in, first-out window over the evicted keys of all partitions.
//!
//! Each partition stores its own part of the list, and the window keeps their common order and length. Keys are numbered as
//! they are evicted. Consecutive numbers share a bucket, which adds up the cost of the keys that are still remembered. When
//! the total exceeds the capacity, the oldest bucket is dropped, and its keys are forgotten. So a returning key frees its
//! space, as in a single list. A plain age limit would not, and changes the miss ratio by 1.8 points on the trace P6 of
//! Megiddo and Modha.

use predis_types::lock;
use std::collections::VecDeque;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// A bucket is closed when it has received this fraction of the capacity, which is the window's precision.
const BUCKETS_PER_CAPACITY: u64 = 256;
/// The maximum number of buckets. Beyond it, the oldest is dropped early. That happens only if over 70 % of the evicted keys
/// return.
pub(crate) const MAX_BUCKETS: usize = 900;

/// A run of numbers.
#[derive(Debug)]
struct Bucket {
    first: u64,
    remembered_cost: u64,
}

#[derive(Debug, Default)]
struct Buckets {
    runs: VecDeque<Bucket>,
    /// The number of buckets that have been dropped.
    dropped: u64,
    /// The number the next key gets.
    next: u64,
    /// The summed cost of what is remembered.
    remembered_cost: u64,
    /// The cost that was added to the newest bucket, including keys that have returned.
    entered_cost: u64,
}

impl Buckets {
    /// Subtracts a cost from the bucket at this index. Returns false if there is no such bucket.
    fn take(&mut self, at: usize, cost: u64) -> bool {
        let Some(run) = self.runs.get_mut(at) else { return false };
        run.remembered_cost -= cost;
        self.remembered_cost -= cost;
        true
    }
}

/// The position of an evicted key in the window.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Entered {
    /// Its number.
    pub(crate) number: u64,
    /// Its bucket, counted from the window's creation.
    pub(crate) bucket: u64,
}

/// The window of one pool. Its lock is held briefly, and no other lock is taken under it.
#[derive(Debug, Default)]
pub(crate) struct GhostWindow {
    buckets: Mutex<Buckets>,
    floor: AtomicU64,
    oldest: AtomicU64,
    newest: AtomicU64,
}

impl GhostWindow {
    /// Returns the lowest number that is still remembered.
    pub(crate) fn floor(&self) -> u64 {
        self.floor.load(Relaxed)
    }

    /// Returns the oldest and the newest bucket.
    pub(crate) fn span(&self) -> (u64, u64) {
        (self.oldest.load(Relaxed), self.newest.load(Relaxed))
    }

    /// The summed cost of what is remembered.
    pub(crate) fn remembered(&self) -> u64 {
        lock(&self.buckets).remembered_cost
    }

    /// Gives an evicted key a number of at least `least`, and forgets the oldest keys until the rest cost at most
    /// `capacity`.
    pub(crate) fn enter(&self, cost: u64, capacity: u64, least: u64) -> Entered {
        let mut guard = lock(&self.buckets);
        let buckets = &mut *guard;
        let number = buckets.next.max(least);
        buckets.next = number + 1;
        buckets.remembered_cost += cost;
        match buckets.runs.back_mut() {
            Some(newest) if buckets.entered_cost.saturating_add(cost) <= capacity / BUCKETS_PER_CAPACITY => {
                newest.remembered_cost += cost;
                buckets.entered_cost += cost;
            }
            _ => {
                buckets.runs.push_back(Bucket { first: number, remembered_cost: cost });
                buckets.entered_cost = cost;
            }
        }
        let bucket = buckets.dropped + buckets.runs.len() as u64 - 1;
        while buckets.remembered_cost > capacity || buckets.runs.len() > MAX_BUCKETS {
            let Some(oldest) = buckets.runs.pop_front() else { break };
            buckets.remembered_cost -= oldest.remembered_cost;
            buckets.dropped += 1;
        }
        let floor = buckets.runs.front().map_or(buckets.next, |oldest| oldest.first);
        self.floor.store(floor, Relaxed);
        self.newest.store(bucket, Relaxed);
        self.oldest.store(buckets.dropped, Relaxed);
        Entered { number, bucket }
    }

    /// Subtracts the cost of a key that has returned. Returns false if it was already forgotten. Call it once for each
    /// number, with the cost that was entered.
    pub(crate) fn take(&self, number: u64, cost: u64) -> bool {
        let mut guard = lock(&self.buckets);
        let buckets = &mut *guard;
        let after = buckets.runs.partition_point(|run| run.first <= number);
        after.checked_sub(1).is_some_and(|at| buckets.take(at, cost))
    }

    /// Like [`GhostWindow::take`], for a caller that knows the key's bucket.
    pub(crate) fn take_from(&self, bucket: u64, cost: u64) -> bool {
        let mut buckets = lock(&self.buckets);
        let at = bucket.checked_sub(buckets.dropped).and_then(|at| usize::try_from(at).ok());
        at.is_some_and(|at| buckets.take(at, cost))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_that_came_back_makes_room_for_another() {
        let window = GhostWindow::default();
        let numbers: Vec<u64> = (0..10).map(|_| window.enter(1, 10, 0).number).collect();
        assert_eq!((numbers, window.floor()), ((0..10).collect(), 0));
        assert!(window.take(7, 1));
        window.enter(1, 10, 0);
        assert_eq!(window.floor(), 0, "ten are remembered");
        window.enter(1, 10, 0);
        assert_eq!(window.floor(), 1, "an eleventh pushes the oldest out");
        assert!(!window.take(0, 1), "which is gone");
    }

    #[test]
    fn a_large_window_is_exact_to_one_bucket() {
        let window = GhostWindow::default();
        let capacity = 10_000;
        for number in 0..50_000u64 {
            assert_eq!(window.enter(1, capacity, 0).number, number);
            let remembered = number + 1 - window.floor();
            assert!(remembered <= capacity);
            assert!(number < capacity || remembered + capacity / BUCKETS_PER_CAPACITY >= capacity);
        }
    }

    #[test]
    fn a_smaller_capacity_and_many_returns_keep_it_bounded() {
        let window = GhostWindow::default();
        for _ in 0..1000 {
            window.enter(5, 5000, 0);
        }
        window.enter(5, 50, 0);
        assert_eq!(window.floor(), 993, "to the bucket: 3 of them share one");
        for _ in 0..10 * MAX_BUCKETS {
            let entered = window.enter(1, 256, 0);
            assert!(window.take_from(entered.bucket, 1));
        }
        assert!(window.buckets.lock().unwrap().runs.len() <= MAX_BUCKETS);
    }

    #[test]
    fn what_costs_more_than_the_capacity_is_forgotten_at_once() {
        let window = GhostWindow::default();
        let number = window.enter(11, 10, 0).number;
        assert!(window.floor() > number);
        assert!(!window.take(number, 11));
    }
}
