//! FIFO: evicts the oldest entry, however often it was used.

use crate::history::{History, PolicyClock, Recency};
use crate::policy::{Key, Policy, Verdict};
use crate::pool::Pool;
use crate::rank::{Rank, Stamps};

type Clock = Stamps<8, 0>;

/// A rank is the time of insertion.
#[derive(Debug, Default)]
pub(crate) struct Fifo(Clock);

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

    fn history(rank: Rank, clock: &PolicyClock) -> History {
        History::new(Recency::Queued(Clock::age(rank.order(), clock.tick)), None)
    }

    fn restore(&mut self, _: &Pool, _: u64, rank: Rank, history: History, tick: u64) -> Rank {
        history.queued().map_or(rank, |age| Rank::new(0, Clock::before(tick, age)))
    }
}
