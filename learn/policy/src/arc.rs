//! ARC (Megiddo, Modha: "ARC: a self-tuning, low overhead replacement cache", FAST 2003).
//!
//! One LRU queue holds the keys that were used once, and another those that were used again. Each has a ghost list, and a
//! key that returns shows which queue was too short. The pool's shared word is the target size of the first queue.

use crate::ghost::Ghost;
use crate::history::{History, PolicyClock, Recency};
use crate::policy::{Key, Policy, Verdict};
use crate::pool::{Pool, Usage};
use crate::rank::{Rank, Stamps};

const ONCE: usize = 0;
const OFTEN: usize = 1;

/// Returns the queue to evict from.
pub(crate) fn class(pool: &Pool, usage: &Usage) -> usize {
    if usage.used[ONCE] > pool.shared_word() { ONCE } else { OFTEN }
}

type Clock = Stamps<8, 0>;

/// A rank is the time of the last access.
#[derive(Debug, Default)]
pub(crate) struct Arc {
    stamps: Clock,
    once: Ghost<0>,
    often: Ghost<1>,
}

/// Returns how far a returning key moves the target. The step is larger if its own ghost list is the shorter one.
fn step(key: Key, own: u64, other: u64) -> u64 {
    key.cost.max(1).saturating_mul((other / own.max(1)).max(1))
}

impl Policy for Arc {
    fn set_entries(&mut self, entries: usize) {
        self.once.set_entries(entries);
        self.often.set_entries(entries);
    }

    fn on_insert(&mut self, pool: &Pool, key: Key, tick: u64) -> Rank {
        let (once, often) = (pool.remembered(ONCE), pool.remembered(OFTEN));
        let class = if self.once.take(pool, key.hash) {
            pool.set_shared_word(
                pool.shared_word().saturating_add(step(key, once, often)).min(pool.budget()),
            );
            OFTEN
        } else if self.often.take(pool, key.hash) {
            pool.set_shared_word(pool.shared_word().saturating_sub(step(key, often, once)));
            OFTEN
        } else {
            ONCE
        };
        Rank::new(class, self.stamps.next(tick))
    }

    fn on_access(&mut self, _: &Pool, _: &dyn Fn() -> u64, _: Rank, tick: u64) -> Rank {
        Rank::new(OFTEN, self.stamps.next(tick))
    }

    fn on_candidate(&mut self, pool: &Pool, key: Key, rank: Rank, _: u64) -> Verdict {
        let usage = pool.usage();
        if rank.class() == ONCE {
            // The first queue and its ghost list together hold one budget.
            self.once.remember(pool, key, usage.budget.saturating_sub(usage.used[ONCE]));
        } else {
            self.often.remember(pool, key, usage.budget.saturating_sub(pool.remembered(ONCE)));
        }
        Verdict::Evict
    }

    fn history(rank: Rank, clock: &PolicyClock) -> History {
        let uses = if rank.class() == OFTEN { 2 } else { 1 };
        History::new(Recency::Idle(Clock::age(rank.order(), clock.tick)), Some(uses))
    }

    fn restore(&mut self, _: &Pool, _: u64, rank: Rank, history: History, tick: u64) -> Rank {
        let class = history.uses().map_or(rank.class(), |uses| if uses > 1 { OFTEN } else { ONCE });
        Rank::new(class, history.idle().map_or(rank.order(), |idle| Clock::before(tick, idle)))
    }
}
