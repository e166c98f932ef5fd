//! Random: whoever goes is any of the entries, all alike.
//!
//! An entry gets a lifetime that is distributed exponentially, and who ends first goes. What is left of such a lifetime is
//! distributed as the whole (it has no memory), so at each eviction the chances are equal, however long an entry has been
//! there. Time is what the last victim's life came to.

use crate::policy::{Key, Policy, Verdict};
use crate::pool::Pool;
use crate::rank::Rank;
use predis_types::mix64;

/// The mean lifetime.
const MEAN: f64 = (1u64 << 32) as f64;

/// Ranks are the ends of lives.
#[derive(Debug, Default)]
pub(crate) struct Random;

impl Policy for Random {
    fn enters(&mut self, pool: &Pool, key: Key, tick: u64) -> Rank {
        // In (0, 1], so that there is a logarithm.
        let drawn = ((mix64(key.hash.wrapping_add(tick)) >> 11) + 1) as f64 / (1u64 << 53) as f64;
        Rank::new(0, pool.aim().saturating_add((-drawn.ln() * MEAN) as u64))
    }

    fn used(&mut self, _: &Pool, _: &dyn Fn() -> u64, rank: Rank, _: u64) -> Rank {
        rank
    }

    fn judge(&mut self, pool: &Pool, _: Key, rank: Rank, _: u64) -> Verdict {
        pool.set_aim(pool.aim().max(rank.order()));
        Verdict::Goes
    }
}
