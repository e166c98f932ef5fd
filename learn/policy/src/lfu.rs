//! Exact LFU: evicts the entry with the fewest accesses, and among those the least recently used.
//!
//! Counts never decay, so a key that was once popular stays for a long time.

use crate::history::{Frequency, History, PolicyClock, Recency};
use crate::policy::{Key, Policy, Verdict};
use crate::pool::Pool;
use crate::rank::{Rank, Stamps};

/// The number of bits of the access count. The time of the last access is below it.
const USE_BITS: u32 = 16;
const STAMP_BITS: u32 = 62 - USE_BITS;

/// The access count saturates here.
const MAX_USES: u64 = (1 << USE_BITS) - 1;

type Clock = Stamps<0, USE_BITS>;

/// A rank is the access count, followed by the time of the last access.
#[derive(Debug, Default)]
pub(crate) struct Lfu(Clock);

impl Lfu {
    fn rank(&mut self, uses: u64, tick: u64) -> Rank {
        Rank::new(0, uses.min(MAX_USES) << STAMP_BITS | self.0.next(tick))
    }
}

/// Returns an entry's access count.
fn uses(rank: Rank) -> u64 {
    rank.order() >> STAMP_BITS
}

fn stamp(rank: Rank) -> u64 {
    rank.order() & ((1 << STAMP_BITS) - 1)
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

    fn history(rank: Rank, clock: &PolicyClock) -> History {
        History::new(Recency::Idle(Clock::age(stamp(rank), clock.tick)), Some(uses(rank)))
    }

    fn restore(&mut self, _: &Pool, _: u64, rank: Rank, history: History, tick: u64) -> Rank {
        // `RESTORE ... FREQ` sets the count itself, so that OBJECT FREQ returns the same number.
        let uses = match history.frequency {
            Some(Frequency::Uses(uses)) => uses.min(MAX_USES),
            Some(Frequency::Counter(counter)) => counter.0.into(),
            None => uses(rank),
        };
        Rank::new(
            0,
            uses << STAMP_BITS | history.idle().map_or(stamp(rank), |idle| Clock::before(tick, idle)),
        )
    }
}
