//! 2Q (Johnson, Shasha: "2Q: a low overhead high performance buffer management replacement algorithm", VLDB 1994).
//!
//! ```text
//!   new key --> recent, first in, first out (a quarter) --> out, remembered --comes back--> frequent, by last use
//! ```
//! A use while in the first queue changes nothing. The list of those that left it remembers half a budget's worth.

use crate::ghost::Ghost;
use crate::policy::{Key, Policy, Verdict};
use crate::pool::{Pool, Usage};
use crate::rank::{Rank, Stamps};

const RECENT: usize = 0;
const FREQUENT: usize = 1;

/// The queue that gives way.
pub(crate) fn class(usage: &Usage) -> usize {
    if usage.used[RECENT] > usage.budget / 4 { RECENT } else { FREQUENT }
}

/// Ranks are the time of insertion in the first queue, of the last use in the second.
#[derive(Debug, Default)]
pub(crate) struct TwoQueues {
    stamps: Stamps<8, 0>,
    ghost: Ghost<0>,
}

impl Policy for TwoQueues {
    fn holds(&mut self, entries: usize) {
        self.ghost.holds(entries);
    }

    fn enters(&mut self, pool: &Pool, key: Key, tick: u64) -> Rank {
        let class = if self.ghost.take(pool, key.hash) { FREQUENT } else { RECENT };
        Rank::new(class, self.stamps.next(tick))
    }

    fn used(&mut self, _: &Pool, _: &dyn Fn() -> u64, rank: Rank, tick: u64) -> Rank {
        if rank.class() == RECENT { rank } else { Rank::new(FREQUENT, self.stamps.next(tick)) }
    }

    fn judge(&mut self, pool: &Pool, key: Key, rank: Rank, _: u64) -> Verdict {
        if rank.class() == RECENT {
            self.ghost.remember(pool, key, pool.budget() / 2);
        }
        Verdict::Goes
    }
}
