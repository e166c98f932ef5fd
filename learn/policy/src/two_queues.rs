//! 2Q (Johnson, Shasha: "2Q: a low overhead high performance buffer management replacement algorithm", VLDB 1994).
//!
//! ```text
//!   new key --> recent, FIFO (a quarter of the budget) --evicted--> ghost list --returns--> frequent, LRU
//! ```
//! An access in the first queue changes nothing. The ghost list remembers half a budget.

use crate::ghost::Ghost;
use crate::history::{History, PolicyClock, Recency};
use crate::policy::{Key, Policy, Verdict};
use crate::pool::{Pool, Usage};
use crate::rank::{Rank, Stamps};

const RECENT: usize = 0;
const FREQUENT: usize = 1;

/// Returns the queue to evict from.
pub(crate) fn class(usage: &Usage) -> usize {
    if usage.used[RECENT] > usage.budget / 4 { RECENT } else { FREQUENT }
}

type Clock = Stamps<8, 0>;

/// A rank is the time of insertion in the first queue, and the time of the last access in the second.
#[derive(Debug, Default)]
pub(crate) struct TwoQueues {
    stamps: Clock,
    ghost: Ghost<0>,
}

impl Policy for TwoQueues {
    fn set_entries(&mut self, entries: usize) {
        self.ghost.set_entries(entries);
    }

    fn on_insert(&mut self, pool: &Pool, key: Key, tick: u64) -> Rank {
        let class = if self.ghost.take(pool, key.hash) { FREQUENT } else { RECENT };
        Rank::new(class, self.stamps.next(tick))
    }

    fn on_access(&mut self, _: &Pool, _: &dyn Fn() -> u64, rank: Rank, tick: u64) -> Rank {
        if rank.class() == RECENT { rank } else { Rank::new(FREQUENT, self.stamps.next(tick)) }
    }

    fn on_candidate(&mut self, pool: &Pool, key: Key, rank: Rank, _: u64) -> Verdict {
        if rank.class() == RECENT {
            self.ghost.remember(pool, key, pool.budget() / 2);
        }
        Verdict::Evict
    }

    fn history(rank: Rank, clock: &PolicyClock) -> History {
        let age = Clock::age(rank.order(), clock.tick);
        if rank.class() == FREQUENT {
            History::new(Recency::Idle(age), Some(2))
        } else {
            History::new(Recency::Queued(age), Some(1))
        }
    }

    fn restore(&mut self, _: &Pool, _: u64, rank: Rank, history: History, tick: u64) -> Rank {
        let class = history.uses().map_or(rank.class(), |uses| if uses > 1 { FREQUENT } else { RECENT });
        Rank::new(class, history.idle().map_or(rank.order(), |idle| Clock::before(tick, idle)))
    }
}
