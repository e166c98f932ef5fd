//! SIEVE (Zhang, Yang, Yue, Vigfusson, Rashmi: "SIEVE is simpler than LRU", NSDI 2024).
//!
//! A hand moves from the oldest entry to the newest, and then starts over. It skips entries that were used since its last
//! visit, and evicts the first that was not. The entries ahead of the hand form one class, and those behind it the other.
//! The pool's shared word says which is which, and the classes swap at the end of each pass.

use crate::history::{History, PolicyClock, Recency};
use crate::policy::{Key, Policy, Verdict};
use crate::pool::{Pool, Usage};
use crate::rank::{Rank, Stamps};

/// Returns the class that is ahead of the hand. If that is empty, the hand starts a new pass.
pub(crate) fn ahead(pool: &Pool, usage: &Usage) -> usize {
    let ahead = usize::from(pool.shared_word() & 1 == 1);
    if usage.items[ahead] > 0 || usage.items[1 - ahead] == 0 {
        return ahead;
    }
    pool.set_shared_word(1 - ahead as u64);
    1 - ahead
}

type Clock = Stamps<6, 1>;

/// A rank is the time of insertion, followed by the visited bit.
#[derive(Debug, Default)]
pub(crate) struct Sieve(Clock);

impl Policy for Sieve {
    fn on_insert(&mut self, pool: &Pool, _: Key, tick: u64) -> Rank {
        Rank::new(ahead(pool, &pool.usage()), self.0.next(tick) << 1)
    }

    fn on_access(&mut self, _: &Pool, _: &dyn Fn() -> u64, rank: Rank, _: u64) -> Rank {
        Rank::from_bits(rank.bits() | 1)
    }

    fn on_candidate(&mut self, _: &Pool, _: Key, rank: Rank, _: u64) -> Verdict {
        if rank.order() & 1 == 0 {
            return Verdict::Evict;
        }
        Verdict::Keep(Rank::new(1 - rank.class().min(1), rank.order() & !1))
    }

    fn history(rank: Rank, clock: &PolicyClock) -> History {
        History::new(Recency::Queued(Clock::age(rank.order() >> 1, clock.tick)), Some(1 + (rank.order() & 1)))
    }

    fn restore(&mut self, _: &Pool, _: u64, rank: Rank, history: History, tick: u64) -> Rank {
        let stamp = history.queued().map_or(rank.order() >> 1, |age| Clock::before(tick, age));
        let is_visited = history.uses().is_some_and(|uses| uses > 1);
        Rank::new(rank.class(), stamp << 1 | u64::from(is_visited))
    }
}
