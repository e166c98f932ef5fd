//! Redis's `volatile-` policies: entries that expire go by another policy, of one class; the others are kept.

use crate::policy::{CLASSES, Key, Policy, Verdict};
use crate::pool::Pool;
use crate::rank::Rank;

/// The class of what is kept: its turn never comes.
pub(crate) const KEPT: usize = CLASSES - 1;

/// Where all stand that are kept.
fn kept() -> Rank {
    Rank::new(KEPT, 0)
}

/// Which of those that expire goes.
#[derive(Debug, Default)]
pub(crate) struct Volatile<P>(P);

impl<P: Policy> Policy for Volatile<P> {
    fn enters(&mut self, pool: &Pool, key: Key, tick: u64) -> Rank {
        if key.expire_at_ms.is_some() { self.0.enters(pool, key, tick) } else { kept() }
    }

    fn used(&mut self, pool: &Pool, cost: &dyn Fn() -> u64, rank: Rank, tick: u64) -> Rank {
        if rank.class() == KEPT { rank } else { self.0.used(pool, cost, rank, tick) }
    }

    fn expires(&mut self, pool: &Pool, key: Key, rank: Rank, tick: u64) -> Rank {
        if key.expire_at_ms.is_some() && rank.class() != KEPT {
            self.0.expires(pool, key, rank, tick)
        } else {
            self.enters(pool, key, tick)
        }
    }

    fn judge(&mut self, pool: &Pool, key: Key, rank: Rank, tick: u64) -> Verdict {
        self.0.judge(pool, key, rank, tick)
    }
}
