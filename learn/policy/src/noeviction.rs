//! Redis's `noeviction`: keeps every entry, so that writes beyond the budget are rejected.

use crate::history::History;
use crate::lru::Lru;
use crate::policy::{Key, Policy, Verdict};
use crate::pool::Pool;
use crate::rank::Rank;
use crate::volatile::KEPT;

/// Ranks are those of LRU, for OBJECT IDLETIME and for a later change of policy.
#[derive(Debug, Default)]
pub(crate) struct Noeviction(Lru);

impl Policy for Noeviction {
    fn on_insert(&mut self, pool: &Pool, key: Key, tick: u64) -> Rank {
        self.0.on_insert(pool, key, tick).in_class(KEPT)
    }

    fn on_access(&mut self, pool: &Pool, cost: &dyn Fn() -> u64, rank: Rank, tick: u64) -> Rank {
        self.0.on_access(pool, cost, rank, tick).in_class(KEPT)
    }

    fn on_candidate(&mut self, _: &Pool, _: Key, rank: Rank, _: u64) -> Verdict {
        Verdict::Keep(rank)
    }

    fn restore(&mut self, pool: &Pool, cost: u64, rank: Rank, history: History, tick: u64) -> Rank {
        self.0.restore(pool, cost, rank, history, tick).in_class(KEPT)
    }
}
