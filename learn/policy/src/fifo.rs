//! FIFO: evicts the oldest entry, however often it was used.

use crate::policy::{Key, Policy, Verdict};
use crate::pool::Pool;
use crate::rank::{Rank, Stamps};

/// A rank is the time of insertion.
#[derive(Debug, Default)]
pub(crate) struct Fifo(Stamps<8, 0>);

impl Policy for Fifo {
    fn on_insert(&mut self, _: &Pool, _: Key, tick: u64) -> Rank {
        Rank::new(0, self.0.next(tick))
    }

    fn on_access(&mut self, _: &Pool, _: &dyn Fn() -> u64, rank: Rank, _: u64) -> Rank {
        rank
    }

    fn on_candidate(&mut self, _: &Pool, _: Key, _: Rank, _: u64) -> Verdict {
        Verdict::Evict
    }
}
