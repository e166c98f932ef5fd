//! Redis's `noeviction`: keeps every entry, so that writes beyond the budget are rejected.

use crate::lru::TIES;
use crate::policy::{Key, Policy, Verdict};
use crate::pool::Pool;
use crate::rank::Rank;
use crate::volatile::KEPT;

/// A rank is the time of the last access, for OBJECT IDLETIME.
#[derive(Debug, Default)]
pub(crate) struct Noeviction;

impl Policy for Noeviction {
    fn on_insert(&mut self, _: &Pool, _: Key, tick: u64) -> Rank {
        Rank::new(KEPT, tick << TIES)
    }

    fn on_access(&mut self, _: &Pool, _: &dyn Fn() -> u64, _: Rank, tick: u64) -> Rank {
        Rank::new(KEPT, tick << TIES)
    }

    fn on_candidate(&mut self, _: &Pool, _: Key, rank: Rank, _: u64) -> Verdict {
        Verdict::Keep(rank)
    }
}
