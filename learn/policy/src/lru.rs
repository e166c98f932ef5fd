//! LRU: the entry whose last use is longest ago goes first.

use crate::policy::{Key, Policy, Verdict};
use crate::pool::Pool;
use crate::rank::{Rank, Stamps};

/// How many uses within one tick keep their order, as a power of two.
pub(crate) const TIES: u32 = 8;

/// Ranks are the time of the last use.
#[derive(Debug, Default)]
pub(crate) struct Lru(Stamps<TIES, 0>);

impl Policy for Lru {
    fn enters(&mut self, _: &Pool, _: Key, tick: u64) -> Rank {
        Rank::new(0, self.0.next(tick))
    }

    fn used(&mut self, _: &Pool, _: &dyn Fn() -> u64, _: Rank, tick: u64) -> Rank {
        Rank::new(0, self.0.next(tick))
    }

    fn judge(&mut self, _: &Pool, _: Key, _: Rank, _: u64) -> Verdict {
        Verdict::Goes
    }
}
