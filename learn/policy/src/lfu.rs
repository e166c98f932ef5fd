//! LFU: the entry that was used least often goes first, and of those the one whose last use is longest ago.
//!
//! Uses are never forgotten: what was popular once stays long.

use crate::policy::{Key, Policy, Verdict};
use crate::pool::Pool;
use crate::rank::{Rank, Stamps};

/// How many bits the count of uses takes; below it lies the time of the last one.
const USE_BITS: u32 = 16;
const STAMP_BITS: u32 = 62 - USE_BITS;

/// Uses are counted up to here.
const MAX_USES: u64 = (1 << USE_BITS) - 1;

/// Ranks are the number of uses, then the time of the last one.
#[derive(Debug, Default)]
pub(crate) struct Lfu(Stamps<0, USE_BITS>);

impl Lfu {
    fn rank(&mut self, uses: u64, tick: u64) -> Rank {
        Rank::new(0, uses.min(MAX_USES) << STAMP_BITS | self.0.next(tick))
    }
}

/// How often an entry was used.
pub(crate) fn uses(rank: Rank) -> u64 {
    rank.order() >> STAMP_BITS
}

/// The rank of one that was used so often, last at the same time.
pub(crate) fn with_uses(rank: Rank, uses: u64) -> Rank {
    Rank::new(rank.class(), uses.min(MAX_USES) << STAMP_BITS | rank.order() & ((1 << STAMP_BITS) - 1))
}

impl Policy for Lfu {
    fn enters(&mut self, _: &Pool, _: Key, tick: u64) -> Rank {
        self.rank(1, tick)
    }

    fn used(&mut self, _: &Pool, _: &dyn Fn() -> u64, rank: Rank, tick: u64) -> Rank {
        self.rank(uses(rank) + 1, tick)
    }

    fn judge(&mut self, _: &Pool, _: Key, _: Rank, _: u64) -> Verdict {
        Verdict::Goes
    }
}
