//! The interface of a policy: it ranks an entry when that is inserted or accessed, and decides whether a candidate is
//! evicted.
//!
//! A policy computes one word for each entry. [`crate::Evictor`] finds the candidates within a partition, and
//! [`crate::Pool`] compares the partitions.

use crate::history::{History, PolicyClock};
use crate::pool::Pool;
use crate::rank::Rank;

/// The maximum number of queues that a policy may have.
pub const CLASSES: usize = 3;

/// An entry as a policy sees it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Key {
    /// The full hash of the key, which identifies it even after its eviction.
    pub hash: u64,
    /// Its share of the budget: bytes on a node, or 1 in a replay that counts objects.
    pub cost: u64,
    /// Its expiry time in milliseconds since the Unix epoch, if it has one.
    pub expire_at_ms: Option<u64>,
}

/// The class that tells a policy which samples its candidates to evict the best one.
pub(crate) const EVICT: usize = 0;
/// The class that tells such a policy to sample more entries.
pub(crate) const SAMPLE: usize = 1;

/// A policy's decision about an eviction candidate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// The entry is evicted.
    Evict,
    /// The entry is kept with this rank. A policy may only keep a finite number of candidates between two accesses.
    Keep(Rank),
}

/// A policy's state in one partition of one tenant, apart from the ranks.
///
/// `tick` orders events across partitions. A node passes monotonic microseconds, and a replay passes the request's number.
/// Concurrent threads may pass ticks slightly out of order, which only makes the eviction order less exact.
pub(crate) trait Policy: Send {
    /// Sets the number of entries in the partition, including one that is about to be inserted.
    fn set_entries(&mut self, _entries: usize) {}

    /// Returns the rank of a new key.
    fn on_insert(&mut self, pool: &Pool, key: Key, tick: u64) -> Rank;

    /// Returns the rank of an existing key that comes from another policy.
    fn on_adopt(&mut self, pool: &Pool, key: Key, tick: u64) -> Rank {
        self.on_insert(pool, key, tick)
    }

    /// Returns an entry's rank after a read or an overwrite. `cost` may cause a cache miss, so it is called only if needed.
    fn on_access(&mut self, pool: &Pool, cost: &dyn Fn() -> u64, rank: Rank, tick: u64) -> Rank;

    /// Returns an entry's rank after its expiry time was changed or removed.
    fn on_expiry_change(&mut self, _pool: &Pool, _key: Key, rank: Rank, _tick: u64) -> Rank {
        rank
    }

    /// Decides about the entry with the lowest rank of its class.
    fn on_candidate(&mut self, pool: &Pool, key: Key, rank: Rank, tick: u64) -> Verdict;

    /// Returns what a rank says about its entry's accesses.
    fn history(_rank: Rank, _clock: &PolicyClock) -> History
    where
        Self: Sized,
    {
        History::default()
    }

    /// Returns the rank of an entry that costs `cost` and has had `history` elsewhere.
    fn restore(&mut self, _pool: &Pool, _cost: u64, rank: Rank, _history: History, _tick: u64) -> Rank {
        rank
    }
}
