//! Noeviction: every entry is kept, and who writes beyond the budget is refused.

use crate::lru::TIES;
use crate::policy::{Key, Policy, Verdict};
use crate::pool::Pool;
use crate::rank::Rank;
use crate::volatile::KEPT;

/// Ranks are the time of the last use, for OBJECT IDLETIME.
#[derive(Debug, Default)]
pub(crate) struct Noeviction;

impl Policy for Noeviction {
    fn enters(&mut self, _: &Pool, _: Key, tick: u64) -> Rank {
        Rank::new(KEPT, tick << TIES)
    }

    fn used(&mut self, _: &Pool, _: &dyn Fn() -> u64, _: Rank, tick: u64) -> Rank {
        Rank::new(KEPT, tick << TIES)
    }

    fn judge(&mut self, _: &Pool, _: Key, rank: Rank, _: u64) -> Verdict {
        Verdict::Stays(rank)
    }
}
