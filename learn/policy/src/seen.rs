//! What was done with a share of the keys, kept until whoever learns from it looks.
//!
//! ```text
//!   hashes:  0 |-- the learner's --|                        |-- the shadows' --| 2^64
//! ```
//! Of a key everything is seen or nothing, by its hash. Shadows judge by other keys than a model was learned from. Nobody waits:
//! what comes while another thread writes, or where nobody has looked for long, is dropped and counted.

use predis_types::lock;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::sync::{Mutex, TryLockError};

use crate::miss_cost::MissCost;
use crate::rank::Rank;

/// So much is kept until somebody looks.
const MOST: usize = 1 << 14;

/// Looking pays from here on.
const WORTH_A_LOOK: usize = 64;

/// What was done with a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Deed {
    /// It was read.
    Hit,
    /// It was asked for, and was not there.
    Missed,
    /// It was there, and was changed.
    Written,
    /// It was not there, and came in.
    Entered,
    /// It was deleted, or expired.
    Left,
    /// The application stated the cost of its misses. That is not an access.
    CostStated,
}

/// One sight of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Seen {
    /// The whole hash of the key.
    pub hash: u64,
    /// What was done with it.
    pub deed: Deed,
    /// What it takes of the budget.
    pub cost: u64,
    /// When it expires, as known when it came in.
    pub expire_at_ms: Option<u64>,
    /// The cost of missing it, for a hit, an insertion or a statement of the cost.
    pub miss_cost: MissCost,
    /// How it stands by the policy in force, afterwards.
    pub(crate) rank: Rank,
}

impl Seen {
    /// A sight that comes from elsewhere than a cache.
    pub fn new(hash: u64, deed: Deed, cost: u64, expire_at_ms: Option<u64>) -> Seen {
        Seen { hash, deed, cost, expire_at_ms, miss_cost: MissCost::UNKNOWN, rank: Rank::default() }
    }

    /// Returns the same access with a miss cost.
    #[must_use]
    pub fn with_miss_cost(self, miss_cost: MissCost) -> Seen {
        Seen { miss_cost, ..self }
    }
}

/// What was seen, in order.
#[derive(Debug, Default)]
pub(crate) struct Sample {
    /// The hashes that are seen: so many from the first on, around the end of the range.
    first: AtomicU64,
    width: AtomicU64,
    count: AtomicUsize,
    dropped: AtomicU64,
    seen: Mutex<Vec<Seen>>,
}

impl Sample {
    /// Sees so many of the lowest hashes from now on, and so many of the highest.
    pub(crate) fn aim(&self, lowest: u64, highest: u64) {
        self.first.store(highest.wrapping_neg(), Relaxed);
        self.width.store(lowest.saturating_add(highest), Relaxed);
    }

    /// Whether the key with this hash is seen.
    #[inline]
    pub(crate) fn has(&self, hash: u64) -> bool {
        hash.wrapping_sub(self.first.load(Relaxed)) < self.width.load(Relaxed)
    }

    /// Keeps a sight, if nobody is in the way.
    #[cold]
    pub(crate) fn see(&self, sight: Seen) {
        let mut seen = match self.seen.try_lock() {
            Ok(seen) => seen,
            Err(TryLockError::Poisoned(poisoned)) => poisoned.into_inner(),
            Err(TryLockError::WouldBlock) => return self.count_drop(),
        };
        if seen.len() == MOST {
            return self.count_drop();
        }
        seen.push(sight);
        self.count.store(seen.len(), Relaxed);
    }

    fn count_drop(&self) {
        self.dropped.fetch_add(1, Relaxed);
    }

    /// Whether there is so much that looking at it pays.
    pub(crate) fn is_worth_a_look(&self) -> bool {
        self.count.load(Relaxed) >= WORTH_A_LOOK
    }

    /// All that was seen since this was last called; `spare` is written into from now on.
    pub(crate) fn take(&self, spare: Vec<Seen>) -> Vec<Seen> {
        let mut seen = lock(&self.seen);
        self.count.store(0, Relaxed);
        std::mem::replace(&mut seen, spare)
    }

    /// How much was dropped.
    pub(crate) fn dropped(&self) -> u64 {
        self.dropped.load(Relaxed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sight(hash: u64) -> Seen {
        Seen::new(hash, Deed::Hit, 1, None)
    }

    #[test]
    fn what_is_too_much_is_dropped_and_counted() {
        let sample = Sample::default();
        assert!(!sample.has(0), "nothing is seen until somebody wants it");
        sample.aim(8, 2);
        assert_eq!(
            [7, 8, u64::MAX - 2, u64::MAX - 1].map(|hash| sample.has(hash)),
            [true, false, false, true]
        );
        assert!(sample.has(7) && !sample.is_worth_a_look());
        (0..MOST as u64 + 5).for_each(|hash| sample.see(sight(hash)));
        assert!(sample.is_worth_a_look());
        let seen = sample.take(Vec::new());
        assert_eq!((seen.len(), seen[9], sample.dropped()), (MOST, sight(9), 5));
        assert!(!sample.is_worth_a_look() && sample.take(seen).is_empty());
    }
}
