//! LIRS (Jiang, Zhang: "LIRS: an efficient low inter-reference recency set replacement policy", SIGMETRICS 2002).
//!
//! ```text
//!   new key --> HIR queue, FIFO (1 % of the budget) --evicted--> ghost list
//!                 | reused sooner than the oldest LIR entry         | returns as soon
//!                 v                                                 v
//!               LIR queue, LRU (the rest) --over its share: the oldest is demoted--> HIR queue
//! ```
//! A key that is used twice within a short time becomes LIR. The paper keeps a stack of all keys that were used since the
//! oldest LIR entry. Here the pool's shared word holds that entry's access time instead, which answers the same question. It
//! is refreshed after each eviction.

use crate::history::{History, PolicyClock, Recency};
use crate::numbered::Numbered;
use crate::policy::{Key, Policy, Verdict};
use crate::pool::{Pool, Usage};
use crate::rank::{Rank, Stamps};

const HIR: usize = 0;
const LIR: usize = 1;

/// The lowest bit of a rank is set if its stamp is an access time. A demoted entry has the time of its demotion.
const USED: u64 = 1;

/// The lowest bit of the shared word is set if the oldest LIR entry may have changed.
const IS_OLD: u64 = 1;

fn lir_share(budget: u64) -> u64 {
    budget - (budget / 100).max(1).min(budget)
}

/// Returns the queue to evict from, or the LIR queue if its oldest entry must be looked up.
pub(crate) fn class(pool: &Pool, usage: &Usage) -> usize {
    if usage.used[LIR] > lir_share(usage.budget) || pool.shared_word() & IS_OLD != 0 { LIR } else { HIR }
}

type Clock = Stamps<7, 1>;

/// A rank is the time of the last access, or of the demotion.
#[derive(Debug, Default)]
pub(crate) struct Lirs {
    stamps: Clock,
    ghost: Numbered,
}

impl Lirs {
    fn rank(&mut self, class: usize, tick: u64) -> Rank {
        Rank::new(class, self.stamps.next(tick) << 1 | USED)
    }
}

/// Returns true if `order` is an access time after that of the oldest LIR entry.
fn is_recent(pool: &Pool, order: u64) -> bool {
    order & USED != 0 && order > pool.shared_word()
}

impl Policy for Lirs {
    fn on_insert(&mut self, pool: &Pool, key: Key, tick: u64) -> Rank {
        let usage = pool.usage();
        let fits = usage.used[LIR].saturating_add(key.cost) <= lir_share(usage.budget);
        let left = self.ghost.take(pool, key.hash);
        let is_lir = fits || left.is_some_and(|order| is_recent(pool, order | USED));
        self.rank(if is_lir { LIR } else { HIR }, tick)
    }

    fn on_access(&mut self, pool: &Pool, _: &dyn Fn() -> u64, rank: Rank, tick: u64) -> Rank {
        let is_lir = rank.class() == LIR || is_recent(pool, rank.order());
        self.rank(if is_lir { LIR } else { HIR }, tick)
    }

    fn on_candidate(&mut self, pool: &Pool, key: Key, rank: Rank, tick: u64) -> Verdict {
        if rank.class() == LIR {
            let usage = pool.usage();
            pool.set_shared_word(rank.order() & !IS_OLD);
            if usage.used[LIR] <= lir_share(usage.budget) && usage.items[HIR] > 0 {
                return Verdict::Keep(rank);
            }
            return Verdict::Keep(Rank::new(HIR, self.stamps.next(tick) << 1));
        }
        if is_recent(pool, rank.order()) {
            self.ghost.remember(pool, key, pool.budget(), rank.order());
        }
        pool.set_shared_word(pool.shared_word() | IS_OLD);
        Verdict::Evict
    }

    fn history(rank: Rank, clock: &PolicyClock) -> History {
        let uses = if rank.class() == LIR { 2 } else { 1 };
        History::new(Recency::Idle(Clock::age(rank.order() >> 1, clock.tick)), Some(uses))
    }

    fn restore(&mut self, _: &Pool, _: u64, rank: Rank, history: History, tick: u64) -> Rank {
        let class = history.uses().map_or(rank.class(), |uses| if uses > 1 { LIR } else { HIR });
        Rank::new(class, history.idle().map_or(rank.order(), |idle| Clock::before(tick, idle) << 1 | USED))
    }
}
