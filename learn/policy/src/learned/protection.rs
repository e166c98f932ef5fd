//! Keeps the entries that an application may be unable to rebuild, such as sessions and locks, for as long as LRU would.
//!
//! ```text
//!   keys by last access:   older  <-------------|------------------------------>  newer
//!                                            horizon      one budget of keys: what LRU would hold
//! ```
//! A protected entry within the horizon is evicted only after all other candidates. It then takes the memory that LRU would give
//! it, and the model decides about the rest. The horizon is estimated from the learner's sample, which includes evicted keys.

use std::sync::atomic::{AtomicU32, AtomicU64, Ordering::Relaxed};

use crate::small_float;

/// The horizon is estimated again when keys that cost one part in this many of the budget have been inserted.
const UPDATE_PARTS: u64 = 16;

/// A sampled key stands for at most one part in this many of the budget. One huge key would otherwise shorten the horizon.
const MAX_KEY_PARTS: u64 = 20;

/// The number of age buckets. There are eight for each power of two.
const AGE_BUCKETS: usize = 8 * 64;

/// The number of recent eviction samples over which the protected share is averaged.
const AVERAGED_SAMPLES: f32 = 512.0;

/// If protected entries take more than this share of the memory, all entries are evicted in LRU order. Otherwise an error in the
/// horizon could leave no memory for the others.
const MAX_SHARE: f32 = 0.5;

/// The same limit while the horizon is unknown, and protected entries therefore stay indefinitely.
const MAX_SHARE_WITHOUT_HORIZON: f32 = 0.125;

/// The cost of the entries in a batch of eviction samples.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct SampledCost {
    pub(super) total: u64,
    pub(super) protected: u64,
}

/// The protection state of one pool.
#[derive(Debug, Default)]
pub(super) struct Protection {
    /// The time of the oldest access whose key LRU would still hold, or 0 if that is unknown.
    horizon: AtomicU64,
    /// The estimated cost of the keys that have been inserted since the horizon was estimated.
    inserted: AtomicU64,
    /// Moving sums of [`SampledCost`], as the bits of floats.
    total: AtomicU32,
    protected: AtomicU32,
}

fn load(sum: &AtomicU32) -> f32 {
    f32::from_bits(sum.load(Relaxed))
}

impl Protection {
    /// Returns the age up to which a protected entry is kept.
    pub(super) fn max_age(&self, now: u64) -> u64 {
        match self.horizon.load(Relaxed) {
            0 => u64::MAX,
            horizon => now.saturating_sub(horizon),
        }
    }

    /// Returns true if so much is protected that all entries must be evicted in LRU order.
    pub(super) fn requires_lru(&self) -> bool {
        let max_share = if self.horizon.load(Relaxed) == 0 { MAX_SHARE_WITHOUT_HORIZON } else { MAX_SHARE };
        load(&self.protected) > max_share * load(&self.total)
    }

    /// Adds a batch of `count` eviction samples to the protected share.
    pub(super) fn add_samples(&self, cost: SampledCost, count: usize) {
        let kept = (1.0 - count as f32 / AVERAGED_SAMPLES).max(0.0);
        for (sum, cost) in [(&self.total, cost.total), (&self.protected, cost.protected)] {
            sum.store((load(sum) * kept + cost as f32).to_bits(), Relaxed);
        }
    }

    /// Adds the estimated cost of inserted keys. Returns true if [`Protection::update_horizon`] is due.
    pub(super) fn add_insertions(&self, cost: u64, budget: u64) -> bool {
        self.inserted.fetch_add(cost, Relaxed) + cost > budget / UPDATE_PARTS && load(&self.protected) >= 1.0
    }

    /// Estimates the horizon. `keys` has the age of each sampled key, and the cost of all keys that it stands for.
    pub(super) fn update_horizon(&self, keys: impl Iterator<Item = (u64, u64)>, budget: u64, now: u64) {
        let mut costs = [0u64; AGE_BUCKETS];
        for (age, cost) in keys {
            let bucket = &mut costs[small_float::encode::<3>(age) as usize];
            *bucket = bucket.saturating_add(cost.min(budget.div_ceil(MAX_KEY_PARTS)));
        }
        let mut total = 0u64;
        let last_bucket = costs.iter().position(|cost| {
            total = total.saturating_add(*cost);
            total >= budget
        });
        let max_age = last_bucket.map_or(u64::MAX, |bucket| small_float::decode::<3>(bucket as u64 + 1));
        self.horizon.store(now.saturating_sub(max_age), Relaxed);
        self.inserted.store(0, Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_horizon_spans_one_budget_of_the_most_recent_keys() {
        let protection = Protection::default();
        let keys = || (0..10_000).map(|age| (age, 10));
        protection.update_horizon(keys(), 200_000, 50_000);
        assert_eq!(protection.max_age(50_000), u64::MAX, "LRU would hold all of them");

        protection.update_horizon(keys(), 30_000, 50_000);
        assert!((3_000..3_400).contains(&protection.max_age(50_000)));
        assert_eq!(protection.max_age(50_100), protection.max_age(50_000) + 100, "hits evict nothing");

        protection.update_horizon(keys().chain([(5, 1_000_000)]), 30_000, 50_000);
        assert!(protection.max_age(50_000) >= 2_850, "one huge key is an accident of the sample");
    }
}
