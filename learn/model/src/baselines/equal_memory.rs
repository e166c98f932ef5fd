//! Estimates what a Redis with as much resident memory as the node would have done, and how far off that estimate may be.
//!
//! Redis gets the node's budget and the memory that the node's process needs beyond Redis's own. It stores a key less densely, and
//! it evicts an index key independently of its result, so that either can cause a rebuild.
//!
//! The margin of an estimate is computed from the recent reads, and has four parts:
//!
//! | part | measure |
//! |---|---|
//! | the sample | twice the standard error between groups of keys |
//! | the simulation | the difference between the real cache and a simulation of its own policy |
//! | Redis's density | what 15 % more memory is worth to LRU at Redis's size |
//! | keys without a cost | they count as half a typical miss, give or take as much |

use std::ops::{AddAssign, Mul, Sub};

use predis_policy::{AccessKind, PolicyKind, SampledAccess};
use predis_types::mix64;

use super::redis_cache::RedisCache;
use super::{Lookup, MEMORY_MULTIPLES, SAME_SIZE, SIZES};

/// The typical length of a key, and the size of its record without the value in Predis.
const TYPICAL_KEY_BYTES: u64 = 16;
const RECORD_BYTES: u64 = 40;

/// What an entry takes in Redis beyond its key and its value.
const REDIS_ENTRY_BYTES: u64 = 48;

/// The margin allows for a Redis whose memory holds this many times as many keys as assumed, or as few.
const DENSITY_ERROR: f64 = 1.15;

/// The size of an index key in Redis.
const INDEX_BYTES: u64 = 200;

/// The number of groups into which the sampled keys are divided.
const GROUPS: usize = 8;

/// What a cache's hits are worth.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Benefit {
    /// The number of hits.
    pub hits: f64,
    /// The origin time that they have saved.
    pub saved_s: f64,
}

impl AddAssign for Benefit {
    fn add_assign(&mut self, other: Benefit) {
        self.hits += other.hits;
        self.saved_s += other.saved_s;
    }
}

impl Sub for Benefit {
    type Output = Benefit;

    fn sub(self, other: Benefit) -> Benefit {
        Benefit { hits: self.hits - other.hits, saved_s: self.saved_s - other.saved_s }
    }
}

impl Mul<f64> for Benefit {
    type Output = Benefit;

    fn mul(self, factor: f64) -> Benefit {
        Benefit { hits: self.hits * factor, saved_s: self.saved_s * factor }
    }
}

/// The benefit of a simulated Redis. The true one probably lies within `margin` of it.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Estimate {
    /// The benefit on the sampled keys, scaled to all keys.
    pub benefit: Benefit,
    /// How far it may be off in either direction.
    pub margin: Benefit,
}

/// The real cache beside Redis with the same resident memory. No figure falls.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct BesideRedis {
    /// The benefit of the real cache on the same keys.
    pub actual: Benefit,
    /// The estimate for each of [`BesideRedis::POLICIES`].
    pub redis: [Estimate; 2],
}

impl BesideRedis {
    /// The names of Redis's policies.
    pub const POLICIES: [&str; 2] = ["allkeys-lru", "allkeys-lfu"];

    /// Lists the figures, each after its policy and its name as a metric's labels.
    pub fn rows(&self) -> impl Iterator<Item = (&'static str, &'static str, Benefit)> {
        let redis = BesideRedis::POLICIES.into_iter().zip(self.redis).flat_map(|(policy, estimate)| {
            [(policy, "estimate", estimate.benefit), (policy, "margin", estimate.margin)]
        });
        std::iter::once(("actual", "estimate", self.actual)).chain(redis)
    }
}

/// Estimates the size of a value from the cost of its entry. This reverses `node/shard/src/cost.rs`.
fn value_bytes(cost: u64) -> u64 {
    match cost {
        0..4_000 => (cost.saturating_sub(21) * 10 / 11).saturating_sub(RECORD_BYTES),
        4_000..1_100_000 => (cost - 200 - RECORD_BYTES) * 32 / 33,
        _ => (cost / 11 * 10).saturating_sub(1_000),
    }
}

/// Returns the memory that Redis allocates for a string. Its allocator has four size classes for each power of two.
pub fn entry_bytes_in_redis(key_bytes: u64, value_bytes: u64) -> u64 {
    let value_bytes = value_bytes.max(1);
    let step_bytes = (1 << (value_bytes - 1).max(1).ilog2() >> 2).max(8);
    value_bytes.div_ceil(step_bytes).saturating_mul(step_bytes).saturating_add(key_bytes + REDIS_ENTRY_BYTES)
}

/// Returns the memory that Redis allocates for an entry that has this cost in Predis.
fn size_in_redis(cost: u64) -> u64 {
    entry_bytes_in_redis(TYPICAL_KEY_BYTES, value_bytes(cost))
}

/// The recent differences from which the margins are computed.
#[derive(Default)]
struct Errors {
    reads: f64,
    /// The real cache's lead over each Redis, by group of keys.
    leads: [[Benefit; GROUPS]; 2],
    /// The part of each lead that rests on keys without a cost.
    unpriced_s: [f64; 2],
    simulation: Benefit,
    density: Benefit,
}

impl Errors {
    /// Returns the margin of one read for a policy. `share` is the sampling rate.
    fn margin(&self, policy: usize, share: f64) -> Benefit {
        let combined = |of: fn(Benefit) -> f64| {
            let leads = self.leads[policy].map(of);
            let mean = leads.iter().sum::<f64>() / GROUPS as f64;
            let squares: f64 = leads.iter().map(|lead| (lead - mean).powi(2)).sum();
            let variance = squares * GROUPS as f64 / (GROUPS - 1) as f64 * (1.0 - share);
            (4.0 * variance + of(self.simulation).powi(2) + of(self.density).powi(2)).sqrt()
        };
        let saved_s = combined(|benefit| benefit.saved_s) + self.unpriced_s[policy].abs();
        Benefit { hits: combined(|benefit| benefit.hits), saved_s } * self.reads.max(1.0).recip()
    }
}

/// The two simulated Redis servers of one tenant on one node.
pub(super) struct EqualMemory {
    caches: [RedisCache; 2],
    /// The position in [`MEMORY_MULTIPLES`] of the first size above that of the caches, or of the largest.
    next_size: usize,
    errors: Errors,
}

impl EqualMemory {
    pub(super) fn new(budget: u64) -> EqualMemory {
        let caches = [PolicyKind::Lru, PolicyKind::AllkeysLfu].map(|policy| RedisCache::new(policy, budget));
        EqualMemory { caches, next_size: SAME_SIZE + 1, errors: Errors::default() }
    }

    /// Returns the number of entries in the larger cache.
    pub(super) fn len(&self) -> usize {
        self.caches[0].len().max(self.caches[1].len())
    }

    /// Keeps only the keys with a hash below `end_hash`, within the real cache's `budget` and `extra_bytes`.
    pub(super) fn resize(&mut self, end_hash: u64, budget: u64, extra_bytes: u64) {
        let factor = 1.0 + extra_bytes as f64 / budget.max(1) as f64;
        self.next_size = MEMORY_MULTIPLES.partition_point(|size| size.factor <= factor).min(SIZES - 1);
        let budget = budget.saturating_add(extra_bytes);
        self.caches.iter_mut().for_each(|cache| cache.resize(end_hash, budget));
    }

    /// Forgets the recent differences, and notes that the real cache may have keys that these caches have not seen.
    pub(super) fn warm_up(&mut self) {
        self.errors = Errors::default();
        self.caches.iter_mut().for_each(RedisCache::reset_evictions);
    }

    /// Halves the weight of the recent differences.
    pub(super) fn fade(&mut self) {
        let Errors { reads, leads, unpriced_s, simulation, density } = &mut self.errors;
        unpriced_s.iter_mut().chain([reads]).for_each(|total| *total /= 2.0);
        leads.iter_mut().flatten().chain([simulation, density]).for_each(|total| *total = *total * 0.5);
    }

    /// Applies an access, and returns which caches had the key.
    pub(super) fn see(&mut self, hash: u64, seen: &SampledAccess, now_ms: u64) -> [bool; 2] {
        // The sample seldom has both keys of a pair, so each result gets an index key of its own instead.
        if seen.miss_cost.is_index() {
            return [seen.kind == AccessKind::Hit; 2];
        }
        self.caches.each_mut().map(|cache| {
            let mut see = |hash, cost| {
                let mut resized = *seen;
                resized.cost = cost;
                cache.see(hash, &resized, now_ms)
            };
            let has_index = !seen.miss_cost.is_behind_index() || see(hash ^ 1, INDEX_BYTES);
            see(hash, size_in_redis(seen.cost)) && has_index
        })
    }

    /// Counts a lookup of the key with this hash. `share` is the sampling rate.
    pub(super) fn count(&mut self, hash: u64, lookup: &Lookup, share: f64, total: &mut BesideRedis) {
        let unpriced_s = if lookup.is_priced { 0.0 } else { lookup.benefit.saved_s / 2.0 };
        let benefit =
            Benefit { saved_s: lookup.benefit.saved_s - unpriced_s, ..lookup.benefit } * share.recip();
        let of = |is_hit: bool| benefit * f64::from(u8::from(is_hit));
        let errors = &mut self.errors;
        errors.reads += benefit.hits;
        errors.simulation += of(lookup.actual) - of(lookup.simulated);
        let [smaller, larger] = [self.next_size - 1, self.next_size];
        let steps = DENSITY_ERROR.log(MEMORY_MULTIPLES[larger].factor / MEMORY_MULTIPLES[smaller].factor);
        errors.density += (of(lookup.lru[larger]) - of(lookup.lru[smaller])) * steps;
        total.actual += of(lookup.actual);
        for (policy, estimate) in total.redis.iter_mut().enumerate() {
            let lead = of(lookup.actual) - of(lookup.redis[policy]);
            errors.leads[policy][mix64(hash) as usize % GROUPS] += lead;
            errors.unpriced_s[policy] += if lookup.is_priced { 0.0 } else { lead.saved_s };
            estimate.benefit += of(lookup.redis[policy]);
            estimate.margin += errors.margin(policy, share) * benefit.hits;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each pair is what a node and Redis 8 charge for a string with a name of 16 bytes.
    #[test]
    fn an_entry_takes_about_as_much_as_in_a_real_redis() {
        let pairs =
            [(1_160, 1_064), (3_360, 3_112), (12_584, 12_328), (31_130, 32_808), (1_031_427, 1_048_616)];
        for (in_predis, in_redis) in pairs {
            assert!(size_in_redis(in_predis).abs_diff(in_redis) <= in_redis / 20, "{in_predis}");
        }
        assert!(size_in_redis(0) > 0 && size_in_redis(u64::MAX) > u64::MAX / 2);
    }
}
