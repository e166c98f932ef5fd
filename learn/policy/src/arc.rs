//! ARC (Megiddo, Modha: "ARC: a self-tuning, low overhead replacement cache", FAST 2003).
//!
//! Keys used once since they came are in one queue, those used more often in another, both by last use. Of either it is
//! remembered who left lately, and who comes back says which queue was too short: the aim is how much the first may have.

use crate::ghost::Ghost;
use crate::policy::{Key, Policy, Verdict};
use crate::pool::{Pool, Usage};
use crate::rank::{Rank, Stamps};

const ONCE: usize = 0;
const OFTEN: usize = 1;

/// The queue that gives way.
pub(crate) fn class(pool: &Pool, usage: &Usage) -> usize {
    if usage.used[ONCE] > pool.aim() { ONCE } else { OFTEN }
}

/// Ranks are the time of the last use.
#[derive(Debug, Default)]
pub(crate) struct Arc {
    stamps: Stamps<8, 0>,
    once: Ghost<0>,
    often: Ghost<1>,
}

/// How far one key that came back moves the aim: the further, the less is remembered of its queue.
fn step(key: Key, own: u64, other: u64) -> u64 {
    key.cost.max(1).saturating_mul((other / own.max(1)).max(1))
}

impl Policy for Arc {
    fn holds(&mut self, entries: usize) {
        self.once.holds(entries);
        self.often.holds(entries);
    }

    fn enters(&mut self, pool: &Pool, key: Key, tick: u64) -> Rank {
        let (once, often) = (pool.remembered(ONCE), pool.remembered(OFTEN));
        let class = if self.once.take(pool, key.hash) {
            pool.set_aim(pool.aim().saturating_add(step(key, once, often)).min(pool.budget()));
            OFTEN
        } else if self.often.take(pool, key.hash) {
            pool.set_aim(pool.aim().saturating_sub(step(key, often, once)));
            OFTEN
        } else {
            ONCE
        };
        Rank::new(class, self.stamps.next(tick))
    }

    fn used(&mut self, _: &Pool, _: &dyn Fn() -> u64, _: Rank, tick: u64) -> Rank {
        Rank::new(OFTEN, self.stamps.next(tick))
    }

    fn judge(&mut self, pool: &Pool, key: Key, rank: Rank, _: u64) -> Verdict {
        let usage = pool.usage();
        if rank.class() == ONCE {
            // Those used once that are here and those that left come to one budget's worth together.
            self.once.remember(pool, key, usage.budget.saturating_sub(usage.used[ONCE]));
        } else {
            self.often.remember(pool, key, usage.budget.saturating_sub(pool.remembered(ONCE)));
        }
        Verdict::Goes
    }
}
