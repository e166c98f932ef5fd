//! S3-FIFO (Yang, Zhang, Qiu, Yue, Vigfusson: "FIFO queues are all you need for cache eviction", SOSP 2023).
//!
//! ```text
//!   new key ---------> small (10 % of the budget) --used once or never--> out, into the ghost list
//!                        | used twice or more                                  |
//!                        v                                                     | comes back
//!                      main (the rest) <---------------------------------------+
//!                        | its turn, used: to the end with one use less; unused: out
//! ```
//!
//! The lowest bits of a rank count up to 3 accesses. The ghost list remembers as much cost as fits into the main queue.
//! While the cache first fills, keys enter the main queue once the small one has its share, as in the authors' reference
//! implementation.

use crate::ghost::Ghost;
use crate::history::{History, PolicyClock, Recency};
use crate::policy::{Key, Policy, Verdict};
use crate::pool::{Pool, Usage};
use crate::rank::{Rank, Stamps};

/// The class of the small queue.
pub(crate) const SMALL: usize = 0;
/// The class of the main queue.
pub(crate) const MAIN: usize = 1;

/// The number of bits of the access count.
const USE_BITS: u32 = 2;
/// The access count saturates here.
const MAX_USES: u64 = (1 << USE_BITS) - 1;
/// An entry of the small queue used this often moves to main.
const MOVE_TO_MAIN_USES: u64 = 2;

/// The small queue's share of a budget.
fn small_target(budget: u64) -> u64 {
    budget / 10
}

/// The main queue's share of a budget; also what the ghost list remembers.
fn main_target(budget: u64) -> u64 {
    budget - small_target(budget)
}

/// Returns the queue to evict from.
pub(crate) fn class(usage: &Usage) -> usize {
    let main_is_over = usage.used[MAIN] > main_target(usage.budget);
    if main_is_over || usage.items[SMALL] == 0 { MAIN } else { SMALL }
}

type Clock = Stamps<6, USE_BITS>;

/// A rank is the time of entering the queue, followed by the accesses since.
#[derive(Debug, Default)]
pub(crate) struct S3fifo {
    stamps: Clock,
    ghost: Ghost<0>,
}

impl S3fifo {
    fn at_the_end(&mut self, class: usize, uses: u64, tick: u64) -> Rank {
        Rank::new(class, self.stamps.next(tick) << USE_BITS | uses)
    }
}

pub(crate) fn uses(rank: Rank) -> u64 {
    rank.order() & MAX_USES
}

impl Policy for S3fifo {
    fn set_entries(&mut self, entries: usize) {
        self.ghost.set_entries(entries);
    }

    fn on_insert(&mut self, pool: &Pool, key: Key, tick: u64) -> Rank {
        let class = if self.ghost.take(pool, key.hash) {
            MAIN
        } else {
            let usage = pool.usage();
            let filling = !pool.has_evicted() && usage.total().saturating_add(key.cost) <= usage.budget;
            if filling && usage.used[SMALL] >= small_target(usage.budget) { MAIN } else { SMALL }
        };
        self.at_the_end(class, 0, tick)
    }

    fn on_access(&mut self, _: &Pool, _: &dyn Fn() -> u64, rank: Rank, _: u64) -> Rank {
        if uses(rank) < MAX_USES { Rank::from_bits(rank.bits() + 1) } else { rank }
    }

    fn on_candidate(&mut self, pool: &Pool, key: Key, rank: Rank, tick: u64) -> Verdict {
        match (rank.class(), uses(rank)) {
            (SMALL, MOVE_TO_MAIN_USES..) => Verdict::Keep(self.at_the_end(MAIN, 0, tick)),
            (SMALL, _) => {
                self.ghost.remember(pool, key, main_target(pool.budget()));
                Verdict::Evict
            }
            (_, 0) => Verdict::Evict,
            (_, uses) => Verdict::Keep(self.at_the_end(MAIN, uses - 1, tick)),
        }
    }

    fn history(rank: Rank, clock: &PolicyClock) -> History {
        let earlier_uses = if rank.class() == MAIN { MOVE_TO_MAIN_USES } else { 0 };
        let age = Clock::age(rank.order() >> USE_BITS, clock.tick);
        History::new(Recency::Queued(age), Some(1 + earlier_uses + uses(rank)))
    }

    fn restore(&mut self, _: &Pool, _: u64, rank: Rank, history: History, tick: u64) -> Rank {
        let stamp = history.queued().map_or(rank.order() >> USE_BITS, |age| Clock::before(tick, age));
        let (class, uses) = match history.uses().map(|uses| uses.saturating_sub(1)) {
            Some(hits @ MOVE_TO_MAIN_USES..) => (MAIN, (hits - MOVE_TO_MAIN_USES).min(MAX_USES)),
            Some(hits) => (SMALL, hits),
            None => (rank.class(), uses(rank)),
        };
        Rank::new(class, stamp << USE_BITS | uses)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn main_is_evicted_from_when_it_exceeds_its_share_or_small_is_empty() {
        let usage = |small, main| Usage { budget: 100, used: [small, main, 0], items: [small, main, 0] };
        assert_eq!(class(&usage(10, 90)), SMALL);
        assert_eq!(class(&usage(9, 91)), MAIN);
        assert_eq!(class(&usage(50, 50)), SMALL);
        assert_eq!(class(&usage(0, 80)), MAIN);
    }
}
