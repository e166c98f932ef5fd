//! Random eviction: every entry is equally likely to be evicted.
//!
//! Each entry draws an exponentially distributed lifetime, and the one that ends first is evicted. That distribution is
//! memoryless, so all entries have the same chance at each eviction, whatever their age. The pool's shared word is the end
//! of the last victim's lifetime, and serves as the clock.

use crate::policy::{Key, Policy, Verdict};
use crate::pool::Pool;
use crate::rank::Rank;
use predis_types::mix64;

/// The mean lifetime.
const MEAN: f64 = (1u64 << 32) as f64;

/// A rank is the end of the entry's lifetime.
#[derive(Debug, Default)]
pub(crate) struct Random;

impl Policy for Random {
    fn on_insert(&mut self, pool: &Pool, key: Key, tick: u64) -> Rank {
        // The number is in (0, 1], so that its logarithm is finite.
        let drawn = ((mix64(key.hash.wrapping_add(tick)) >> 11) + 1) as f64 / (1u64 << 53) as f64;
        Rank::new(0, pool.shared_word().saturating_add((-drawn.ln() * MEAN) as u64))
    }

    fn on_access(&mut self, _: &Pool, _: &dyn Fn() -> u64, rank: Rank, _: u64) -> Rank {
        rank
    }

    /// The entry may have been exempt from eviction, and outlived its lifetime. A new lifetime has the same distribution.
    fn on_expiry_change(&mut self, pool: &Pool, key: Key, _: Rank, tick: u64) -> Rank {
        self.on_insert(pool, key, tick)
    }

    fn on_candidate(&mut self, pool: &Pool, _: Key, rank: Rank, _: u64) -> Verdict {
        pool.set_shared_word(pool.shared_word().max(rank.order()));
        Verdict::Evict
    }
}
