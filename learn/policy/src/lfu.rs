//! Exact LFU: evicts the entry with the fewest accesses, and among those the least recently used.
//!
//! Counts never decay, so a key that was once popular stays for a long time.

use crate::policy::{Key, Policy, Verdict};
use crate::pool::Pool;
use crate::rank::{Rank, Stamps};

/// The number of bits of the access count. The time of the last access is below it.
const USE_BITS: u32 = 16;
const STAMP_BITS: u32 = 62 - USE_BITS;

/// The access count saturates here.
const MAX_USES: u64 = (1 << USE_BITS) - 1;

/// A rank is the access count, followed by the time of the last access.
#[derive(Debug, Default)]
pub(crate) struct Lfu(Stamps<0, USE_BITS>);

impl Lfu {
    fn rank(&mut self, uses: u64, tick: u64) -> Rank {
        Rank::new(0, uses.min(MAX_USES) << STAMP_BITS | self.0.next(tick))
    }
}

/// Returns an entry's access count.
pub(crate) fn uses(rank: Rank) -> u64 {
    rank.order() >> STAMP_BITS
}

/// Returns the rank with another access count.
pub(crate) fn with_uses(rank: Rank, uses: u64) -> Rank {
    Rank::new(rank.class(), uses.min(MAX_USES) << STAMP_BITS | rank.order() & ((1 << STAMP_BITS) - 1))
}

impl Policy for Lfu {
    fn on_insert(&mut self, _: &Pool, _: Key, tick: u64) -> Rank {
        self.rank(1, tick)
    }

    fn on_access(&mut self, _: &Pool, _: &dyn Fn() -> u64, rank: Rank, tick: u64) -> Rank {
        self.rank(uses(rank) + 1, tick)
    }

    fn on_candidate(&mut self, _: &Pool, _: Key, _: Rank, _: u64) -> Verdict {
        Verdict::Evict
    }
}
