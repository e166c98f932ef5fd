//! LIRS (Jiang, Zhang: "LIRS: an efficient low inter-reference recency set replacement policy", SIGMETRICS 2002).
//!
//! ```text
//!   new key --> passing, first in, first out (1 % of the budget) --> out, remembered
//!                 | used again before the stalest of the lasting was          | comes back before that
//!                 v                                                           v
//!               lasting, by last use (the rest) --too many: the stalest--> passing
//! ```
//! What is used twice within a short while lasts, however long ago that is. The paper keeps all that was used since the
//! stalest of the lasting in one stack; here the pool knows when that one was used, which says the same of any entry. It
//! is looked up anew with each eviction.

use crate::numbered::Numbered;
use crate::policy::{Key, Policy, Verdict};
use crate::pool::{Pool, Usage};
use crate::rank::{Rank, Stamps};

const PASSING: usize = 0;
const LASTING: usize = 1;

/// Below a stamp: whether it is the time of a use. Who was lasting stands among the passing by when it came there.
const USED: u64 = 1;

/// Below the aim: the stalest of the lasting may have been used since it was looked up.
const IS_OLD: u64 = 1;

fn lasting_share(budget: u64) -> u64 {
    budget - (budget / 100).max(1).min(budget)
}

/// The queue that gives way, or whose next one is to be looked up.
pub(crate) fn class(pool: &Pool, usage: &Usage) -> usize {
    if usage.used[LASTING] > lasting_share(usage.budget) || pool.aim() & IS_OLD != 0 {
        LASTING
    } else {
        PASSING
    }
}

/// Ranks are the time of the last use, or of ceasing to last.
#[derive(Debug, Default)]
pub(crate) struct Lirs {
    stamps: Stamps<7, 1>,
    ghost: Numbered,
}

impl Lirs {
    fn rank(&mut self, class: usize, tick: u64) -> Rank {
        Rank::new(class, self.stamps.next(tick) << 1 | USED)
    }
}

/// Whether a use then was later than the last one of the stalest that lasts.
fn is_recent(pool: &Pool, order: u64) -> bool {
    order & USED != 0 && order > pool.aim()
}

impl Policy for Lirs {
    fn enters(&mut self, pool: &Pool, key: Key, tick: u64) -> Rank {
        let usage = pool.usage();
        let fits = usage.used[LASTING].saturating_add(key.cost) <= lasting_share(usage.budget);
        let left = self.ghost.take(pool, key.hash);
        let lasts = fits || left.is_some_and(|order| is_recent(pool, order | USED));
        self.rank(if lasts { LASTING } else { PASSING }, tick)
    }

    fn used(&mut self, pool: &Pool, _: &dyn Fn() -> u64, rank: Rank, tick: u64) -> Rank {
        let lasts = rank.class() == LASTING || is_recent(pool, rank.order());
        self.rank(if lasts { LASTING } else { PASSING }, tick)
    }

    fn judge(&mut self, pool: &Pool, key: Key, rank: Rank, tick: u64) -> Verdict {
        if rank.class() == LASTING {
            let usage = pool.usage();
            pool.set_aim(rank.order() & !IS_OLD);
            if usage.used[LASTING] <= lasting_share(usage.budget) && usage.items[PASSING] > 0 {
                return Verdict::Stays(rank);
            }
            return Verdict::Stays(Rank::new(PASSING, self.stamps.next(tick) << 1));
        }
        if is_recent(pool, rank.order()) {
            self.ghost.remember(pool, key, pool.budget(), rank.order());
        }
        pool.set_aim(pool.aim() | IS_OLD);
        Verdict::Goes
    }
}
