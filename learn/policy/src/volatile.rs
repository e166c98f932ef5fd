//! Redis's `volatile-` policies: a policy with one queue evicts among the entries that have an expiry time.

use crate::history::History;
use crate::policy::{CLASSES, Key, Policy, Verdict};
use crate::pool::Pool;
use crate::rank::Rank;

/// The class of the entries that are never evicted.
pub(crate) const KEPT: usize = CLASSES - 1;

fn class(key: Key) -> usize {
    if key.expire_at_ms.is_some() { 0 } else { KEPT }
}

/// Restricts a policy to the entries that have an expiry time. As in Redis, it tracks the accesses of all entries.
#[derive(Debug, Default)]
pub(crate) struct Volatile<P>(P);

impl<P: Policy> Policy for Volatile<P> {
    fn on_insert(&mut self, pool: &Pool, key: Key, tick: u64) -> Rank {
        self.0.on_insert(pool, key, tick).in_class(class(key))
    }

    fn on_access(&mut self, pool: &Pool, cost: &dyn Fn() -> u64, rank: Rank, tick: u64) -> Rank {
        self.0.on_access(pool, cost, rank, tick).in_class(rank.class())
    }

    fn on_expiry_change(&mut self, pool: &Pool, key: Key, rank: Rank, tick: u64) -> Rank {
        self.0.on_expiry_change(pool, key, rank, tick).in_class(class(key))
    }

    fn on_candidate(&mut self, pool: &Pool, key: Key, rank: Rank, tick: u64) -> Verdict {
        self.0.on_candidate(pool, key, rank, tick)
    }

    fn restore(&mut self, pool: &Pool, cost: u64, rank: Rank, history: History, tick: u64) -> Rank {
        self.0.restore(pool, cost, rank, history, tick).in_class(rank.class())
    }
}
