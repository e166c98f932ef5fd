//! Buffers the accesses to a sample of the keys until the learner and the shadow caches consume them.
//!
//! ```text
//!   hashes:  0 |-- the learner's --|                        |-- the shadows' --| 2^64
//! ```
//! A key's hash decides whether all of its accesses are sampled, or none. The shadow caches evaluate a model on other keys
//! than it was trained on. Recording never blocks: an access is dropped and counted if the buffer is locked or full.

use predis_types::lock;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::sync::{Mutex, TryLockError};

use crate::miss_cost::MissCost;
use crate::rank::Rank;

/// The capacity of the buffer.
const CAPACITY: usize = 1 << 14;

/// The number of accesses from which consuming the buffer is worth its fixed cost.
const MIN_BATCH: usize = 64;

/// The kind of an access.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AccessKind {
    /// The key was read.
    Hit,
    /// A read did not find the key.
    Missed,
    /// An existing key was changed.
    Written,
    /// The key was created.
    Inserted,
    /// The key was deleted, or has expired.
    Removed,
    /// The application stated the cost of its misses. That is not an access.
    CostStated,
}

/// An access to a sampled key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SampledAccess {
    /// The full hash of the key.
    pub hash: u64,
    /// The kind of access.
    pub kind: AccessKind,
    /// The entry's share of the budget.
    pub cost: u64,
    /// The entry's expiry time, for an insertion.
    pub expire_at_ms: Option<u64>,
    /// The cost of missing it, for a hit, an insertion or a statement of the cost.
    pub miss_cost: MissCost,
    /// Whether the key may be the only copy of its data, for a hit, a write or an insertion.
    pub is_protected: bool,
    /// The entry's rank after the access.
    pub(crate) rank: Rank,
}

impl SampledAccess {
    /// Creates an access that does not come from a live cache.
    pub fn new(hash: u64, kind: AccessKind, cost: u64, expire_at_ms: Option<u64>) -> SampledAccess {
        SampledAccess {
            hash,
            kind,
            cost,
            expire_at_ms,
            miss_cost: MissCost::UNKNOWN,
            is_protected: false,
            rank: Rank::default(),
        }
    }

    /// Returns the same access with a miss cost.
    #[must_use]
    pub fn with_miss_cost(self, miss_cost: MissCost) -> SampledAccess {
        SampledAccess { miss_cost, ..self }
    }
}

/// The sampled accesses, in order.
#[derive(Debug, Default)]
pub(crate) struct Sample {
    /// The sampled hashes are the `width` from `first` on, wrapping around.
    first: AtomicU64,
    width: AtomicU64,
    count: AtomicUsize,
    dropped: AtomicU64,
    seen: Mutex<Vec<SampledAccess>>,
}

impl Sample {
    /// Samples this many of the lowest hashes, and this many of the highest.
    pub(crate) fn set_range(&self, lowest: u64, highest: u64) {
        self.first.store(highest.wrapping_neg(), Relaxed);
        self.width.store(lowest.saturating_add(highest), Relaxed);
    }

    /// Returns true if the key with this hash is sampled.
    #[inline]
    pub(crate) fn has(&self, hash: u64) -> bool {
        hash.wrapping_sub(self.first.load(Relaxed)) < self.width.load(Relaxed)
    }

    /// Records an access, unless the buffer is locked or full.
    #[cold]
    pub(crate) fn record(&self, access: SampledAccess) {
        let mut seen = match self.seen.try_lock() {
            Ok(seen) => seen,
            Err(TryLockError::Poisoned(poisoned)) => poisoned.into_inner(),
            Err(TryLockError::WouldBlock) => return self.count_drop(),
        };
        if seen.len() == CAPACITY {
            return self.count_drop();
        }
        seen.push(access);
        self.count.store(seen.len(), Relaxed);
    }

    fn count_drop(&self) {
        self.dropped.fetch_add(1, Relaxed);
    }

    /// Returns true if the buffer is worth consuming.
    pub(crate) fn has_batch(&self) -> bool {
        self.count.load(Relaxed) >= MIN_BATCH
    }

    /// Returns the recorded accesses, and continues in the buffer `spare`.
    pub(crate) fn take(&self, spare: Vec<SampledAccess>) -> Vec<SampledAccess> {
        let mut seen = lock(&self.seen);
        self.count.store(0, Relaxed);
        std::mem::replace(&mut seen, spare)
    }

    /// Returns the number of accesses that were dropped.
    pub(crate) fn dropped(&self) -> u64 {
        self.dropped.load(Relaxed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn access(hash: u64) -> SampledAccess {
        SampledAccess::new(hash, AccessKind::Hit, 1, None)
    }

    #[test]
    fn accesses_beyond_the_capacity_are_dropped_and_counted() {
        let sample = Sample::default();
        assert!(!sample.has(0), "the range is empty at first");
        sample.set_range(8, 2);
        assert_eq!(
            [7, 8, u64::MAX - 2, u64::MAX - 1].map(|hash| sample.has(hash)),
            [true, false, false, true]
        );
        assert!(sample.has(7) && !sample.has_batch());
        (0..CAPACITY as u64 + 5).for_each(|hash| sample.record(access(hash)));
        assert!(sample.has_batch());
        let seen = sample.take(Vec::new());
        assert_eq!((seen.len(), seen[9], sample.dropped()), (CAPACITY, access(9), 5));
        assert!(!sample.has_batch() && sample.take(seen).is_empty());
    }
}
