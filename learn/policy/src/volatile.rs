//! Redis's `volatile-` policies: a policy with one queue evicts among the entries that have an expiry time.

use crate::policy::{CLASSES, Key, Policy, Verdict};
use crate::pool::Pool;
use crate::rank::Rank;

/// The class of the entries that are never evicted.
pub(crate) const KEPT: usize = CLASSES - 1;

/// Returns the rank of an entry that is never evicted.
fn kept() -> Rank {
    Rank::new(KEPT, 0)
}

/// Restricts a policy to the entries that have an expiry time.
#[derive(Debug, Default)]
pub(crate) struct Volatile<P>(P);

impl<P: Policy> Policy for Volatile<P> {
    fn on_insert(&mut self, pool: &Pool, key: Key, tick: u64) -> Rank {
        if key.expire_at_ms.is_some() { self.0.on_insert(pool, key, tick) } else { kept() }
    }

    fn on_access(&mut self, pool: &Pool, cost: &dyn Fn() -> u64, rank: Rank, tick: u64) -> Rank {
        if rank.class() == KEPT { rank } else { self.0.on_access(pool, cost, rank, tick) }
    }

    fn on_expiry_change(&mut self, pool: &Pool, key: Key, rank: Rank, tick: u64) -> Rank {
        if key.expire_at_ms.is_some() && rank.class() != KEPT {
            self.0.on_expiry_change(pool, key, rank, tick)
        } else {
            self.on_insert(pool, key, tick)
        }
    }

    fn on_candidate(&mut self, pool: &Pool, key: Key, rank: Rank, tick: u64) -> Verdict {
        self.0.on_candidate(pool, key, rank, tick)
    }
}
