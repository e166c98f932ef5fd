//! SIEVE (Zhang, Yang, Yue, Vigfusson, Rashmi: "SIEVE is simpler than LRU", NSDI 2024).
//!
//! A hand goes from the oldest entry to the newest and begins again; what was used since it last came by stays where it
//! is, and the first that was not goes. Entries that the hand has still to meet in this round are one class, those that
//! it has passed the other; when it has met the newest, the classes change places. Which one is ahead of the hand, the
//! pool knows.

use crate::policy::{Key, Policy, Verdict};
use crate::pool::{Pool, Usage};
use crate::rank::{Rank, Stamps};

/// The class that is ahead of the hand. Where that one is empty, the hand has come around.
pub(crate) fn ahead(pool: &Pool, usage: &Usage) -> usize {
    let ahead = usize::from(pool.aim() & 1 == 1);
    if usage.items[ahead] > 0 || usage.items[1 - ahead] == 0 {
        return ahead;
    }
    pool.set_aim(1 - ahead as u64);
    1 - ahead
}

/// Ranks are the time of insertion, then whether it was used since the hand came by.
#[derive(Debug, Default)]
pub(crate) struct Sieve(Stamps<6, 1>);

impl Policy for Sieve {
    fn enters(&mut self, pool: &Pool, _: Key, tick: u64) -> Rank {
        Rank::new(ahead(pool, &pool.usage()), self.0.next(tick) << 1)
    }

    fn used(&mut self, _: &Pool, _: &dyn Fn() -> u64, rank: Rank, _: u64) -> Rank {
        Rank::from_bits(rank.bits() | 1)
    }

    fn judge(&mut self, _: &Pool, _: Key, rank: Rank, _: u64) -> Verdict {
        if rank.order() & 1 == 0 {
            return Verdict::Goes;
        }
        Verdict::Stays(Rank::new(1 - rank.class().min(1), rank.order() & !1))
    }
}
