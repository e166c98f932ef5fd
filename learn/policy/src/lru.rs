//! LRU: evicts the least recently used entry.

use crate::policy::{Key, Policy, Verdict};
use crate::pool::Pool;
use crate::rank::{Rank, Stamps};

/// The number of low bits that order the accesses within one tick.
pub(crate) const TIES: u32 = 8;

/// A rank is the time of the last access.
#[derive(Debug, Default)]
pub(crate) struct Lru(Stamps<TIES, 0>);

impl Policy for Lru {
    fn on_insert(&mut self, _: &Pool, _: Key, tick: u64) -> Rank {
        Rank::new(0, self.0.next(tick))
    }

    fn on_access(&mut self, _: &Pool, _: &dyn Fn() -> u64, _: Rank, tick: u64) -> Rank {
        Rank::new(0, self.0.next(tick))
    }

    fn on_candidate(&mut self, _: &Pool, _: Key, _: Rank, _: u64) -> Verdict {
        Verdict::Evict
    }
}
