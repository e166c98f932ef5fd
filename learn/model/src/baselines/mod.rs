//! Measures the baselines that savings are counted against: LRU at several sizes, and Redis.
//!
//! ```text
//!   a sample of the keys --> LruCurve (a quarter of the budget up to eight times it)  --> hits of each
//!                        |-> Redis's LFU (the same budget)                            --|
//!                        '-> EqualMemory (Redis with the same resident memory)        --'
//! ```
//! Each simulated cache sees a share of the keys and has that share of the budget (Waldspurger, Park, Garthwaite,
//! Ahmad: "Efficient MRC Construction with SHARDS", FAST 2015). A few hot keys decide the hit ratio of a sample, but
//! they hit under every policy. So the real cache's hits are counted on the same sample, and only differences from
//! them are meaningful.

mod equal_memory;
mod lru_curve;
mod redis_cache;
#[cfg(test)]
mod tests;

use predis_policy::{AccessKind, MissCost, PolicyKind, SampledAccess};

use equal_memory::EqualMemory;
pub use equal_memory::{Benefit, BesideRedis, Estimate, entry_bytes_in_redis};
use lru_curve::LruCurve;
pub use redis_cache::RedisCache;

/// The size of a simulated LRU cache, relative to the real cache.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct MemoryMultiple {
    /// The multiple of the real cache's budget.
    pub factor: f64,
    /// The factor as it is written in a metric's label.
    pub label: &'static str,
}

macro_rules! multiples {
    ($($factor:literal),+) => { [$(MemoryMultiple { factor: $factor as f64, label: stringify!($factor) }),+] };
}

/// The number of simulated LRU caches.
pub const SIZES: usize = 16;

/// The sizes of the simulated LRU caches, in ascending order. They are closest where most results fall.
pub const MEMORY_MULTIPLES: [MemoryMultiple; SIZES] =
    multiples![0.25, 0.5, 0.7, 0.85, 1, 1.1, 1.25, 1.5, 1.75, 2, 2.5, 3, 4, 5, 6, 8];

/// The position in [`MEMORY_MULTIPLES`] of the LRU cache that is as large as the real cache.
pub const SAME_SIZE: usize = 4;

/// What a Redis process takes beyond its keys. `docs/reference/benchmarks.md` has the measurement.
pub const REDIS_OVERHEAD_BYTES: u64 = 12 << 20;

/// The sample is halved when the largest LRU cache holds more entries than this. They take about 4 MB.
const MAX_ENTRIES: usize = 32_768;

/// After a start beside a cache that already has keys, reads count once the simulated caches have evicted this multiple
/// of the budget. Until then they lack keys that they would have had.
const WARM_UP_TURNOVERS: u64 = 2;

/// A budget that grows by more than this factor usually comes with partitions whose keys the sample has not seen.
const MAX_BUDGET_GROWTH: f64 = 1.2;

/// The recent hits lose half of their weight after this many sampled reads.
const HALF_LIFE_READS: u64 = 50_000;

/// The recent hits of fewer sampled reads are too noisy to report.
const MIN_RECENT_READS: u64 = 2_000;

/// A difference of less than this share of the reads counts as the same hit ratio. Where the curve is flat, a handful of
/// hits would otherwise be worth any amount of memory.
const SAME_HIT_RATIO: f64 = 0.000_5;

/// The hits of the real cache and of each baseline on the sampled keys, scaled to all keys.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Hits {
    /// The reads that were compared.
    pub reads: f64,
    /// The hits of the real cache.
    pub actual: f64,
    /// The hits of LRU with each of [`MEMORY_MULTIPLES`].
    pub lru: [f64; SIZES],
    /// The hits of Redis's `allkeys-lfu` with the same memory as the real cache.
    pub redis_lfu: f64,
    /// The origin time that the hits of each cache with the real cache's memory have saved.
    pub saved: SavedTime,
    /// The comparison with Redis at the same resident memory.
    pub beside_redis: BesideRedis,
}

/// The sums of the miss costs of the hits, in seconds.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct SavedTime {
    /// By the real cache.
    pub actual_s: f64,
    /// By LRU.
    pub lru_s: f64,
    /// By Redis's `allkeys-lfu`.
    pub redis_lfu_s: f64,
}

impl SavedTime {
    /// Lists the times, each with the label that it has as a metric.
    pub fn rows(&self) -> [(&'static str, f64); 3] {
        [("actual", self.actual_s), ("lru", self.lru_s), ("redis-lfu", self.redis_lfu_s)]
    }
}

/// One figure of [`Hits`], with the labels that it has as a metric.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct HitsRow {
    /// `actual`, `redis-lfu` or `lru`.
    pub policy: &'static str,
    /// The multiple of the real cache's memory.
    pub memory: &'static str,
    /// The number of hits.
    pub hits: f64,
}

impl Hits {
    /// Lists the hits of the real cache and of every baseline.
    pub fn rows(&self) -> impl Iterator<Item = HitsRow> {
        let memory = MEMORY_MULTIPLES[SAME_SIZE].label;
        let lru = MEMORY_MULTIPLES.iter().zip(self.lru);
        [
            HitsRow { policy: "actual", memory, hits: self.actual },
            HitsRow { policy: "redis-lfu", memory, hits: self.redis_lfu },
        ]
        .into_iter()
        .chain(lru.map(|(multiple, hits)| HitsRow { policy: "lru", memory: multiple.label, hits }))
    }

    /// Returns the memory that LRU would need for as many hits as the real cache had.
    pub fn lru_equivalent(&self) -> Equivalent {
        lru_equivalent(&self.lru.map(|hits| self.actual - hits), self.reads)
    }

    fn add(&mut self, lookup: &Lookup, weight: f64) {
        let of = |is_hit: bool| lookup.benefit * if is_hit { weight } else { 0.0 };
        self.reads += of(true).hits;
        self.actual += of(lookup.actual).hits;
        self.redis_lfu += of(lookup.redis_lfu).hits;
        self.lru.iter_mut().zip(lookup.lru).for_each(|(hits, is_hit)| *hits += of(is_hit).hits);
        self.saved.actual_s += of(lookup.actual).saved_s;
        self.saved.lru_s += of(lookup.lru[SAME_SIZE]).saved_s;
        self.saved.redis_lfu_s += of(lookup.redis_lfu).saved_s;
    }

    fn halve(&mut self) {
        let SavedTime { actual_s, lru_s, redis_lfu_s } = &mut self.saved;
        let totals = [&mut self.reads, &mut self.actual, &mut self.redis_lfu, actual_s, lru_s, redis_lfu_s];
        totals.into_iter().chain(&mut self.lru).for_each(|total| *total /= 2.0);
    }
}

/// An access to the real cache, as the baselines see it.
pub(crate) struct RealAccess<'a> {
    /// The access, with the last known cost of its key.
    pub(crate) seen: &'a SampledAccess,
    /// Whether it is the write that ends a rebuild.
    pub(crate) is_rebuild: bool,
    /// The cost that is assumed for a key without one.
    pub(crate) typical_cost: MissCost,
    /// Whether a simulation of the real cache's policy had the key.
    pub(crate) is_in_simulation: bool,
}

impl RealAccess<'_> {
    /// Returns what it is worth to have the key.
    ///
    /// The time of a miss counts when the key is written. Only that shows that the origin was used, and how often, whereas the reads
    /// depend on the real cache: an application does not ask for a page whose index key it has missed.
    fn benefit(&self) -> Benefit {
        let cost = self.seen.miss_cost;
        let (is_read, is_timed) = match self.seen.kind {
            _ if cost.is_index() => (false, false),
            AccessKind::Hit => (true, true),
            AccessKind::Missed => (!cost.is_behind_index(), false),
            AccessKind::Inserted if self.is_rebuild => (cost.is_behind_index(), true),
            _ => (false, false),
        };
        let time_us = if is_timed { cost.or(self.typical_cost).own_micros() } else { 0 };
        Benefit { hits: u8::from(is_read).into(), saved_s: time_us as f64 / 1e6 }
    }
}

/// Which caches had the key of one access, and what that was worth.
struct Lookup {
    actual: bool,
    simulated: bool,
    lru: [bool; SIZES],
    redis_lfu: bool,
    /// The Redis servers with the same resident memory.
    redis: [bool; 2],
    benefit: Benefit,
    /// Whether the key has a cost of its own.
    is_priced: bool,
}

/// The memory that LRU would need for the real cache's hit ratio, as a multiple of the real cache's memory.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Equivalent {
    /// Even the smallest simulated cache, which has this size, hits more often.
    LessThan(f64),
    /// The size lies within the simulated range.
    About(f64),
    /// Even the largest simulated cache, which has this size, hits less often.
    MoreThan(f64),
}

impl Equivalent {
    /// Returns the multiple, or the end of the range that it lies beyond.
    pub fn factor(self) -> f64 {
        let (Equivalent::LessThan(factor) | Equivalent::About(factor) | Equivalent::MoreThan(factor)) = self;
        factor
    }
}

/// Finds the size at which LRU has as many hits as the real cache.
///
/// `lead` is the number of hits by which the real cache is ahead of LRU at each of [`MEMORY_MULTIPLES`], out of `reads`.
/// Between two sizes, hits are taken to grow with the logarithm of the size.
pub fn lru_equivalent(lead: &[f64; SIZES], reads: f64) -> Equivalent {
    let factor = |at: usize| MEMORY_MULTIPLES[at].factor;
    let tolerance = SAME_HIT_RATIO * reads;
    if lead[SAME_SIZE].abs() <= tolerance {
        return Equivalent::About(1.0);
    }
    match lead.iter().position(|lead| *lead <= tolerance) {
        None => Equivalent::MoreThan(factor(SIZES - 1)),
        Some(0) => Equivalent::LessThan(factor(0)),
        Some(above) => {
            let below = above - 1;
            let part = (lead[below] / (lead[below] - lead[above])).min(1.0);
            Equivalent::About(factor(below) * (factor(above) / factor(below)).powf(part))
        }
    }
}

/// What the baselines of one tenant have measured on one node.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct BaselineReport {
    /// The hits so far. They never fall.
    pub hits: Hits,
    /// [`Equivalent::factor`] for the recent reads, or `None` if there were too few.
    pub recent_lru_memory: Option<f64>,
}

/// The simulated baselines of one tenant on one node.
pub(crate) struct Baselines {
    lru: LruCurve,
    lfu: RedisCache,
    equal_memory: EqualMemory,
    /// The memory that Redis gets in addition to the budget.
    extra_bytes: u64,
    /// The real cache's budget.
    budget: u64,
    /// The smallest budget since the last warm-up began.
    warmed_budget: u64,
    /// The share of the keys that is sampled: those with the lowest hashes.
    share: f64,
    is_warming_up: bool,
    total: Hits,
    recent: Hits,
    /// The sampled reads that have counted since the last warm-up.
    counted_reads: u64,
}

impl Baselines {
    /// Creates empty baselines that see every key. `has_keys` tells whether the real cache already has some.
    pub(crate) fn new(budget: u64, has_keys: bool) -> Baselines {
        Baselines {
            lru: LruCurve::new(budget),
            lfu: RedisCache::new(PolicyKind::AllkeysLfu, budget),
            equal_memory: EqualMemory::new(budget),
            extra_bytes: 0,
            budget,
            warmed_budget: budget,
            share: 1.0,
            is_warming_up: has_keys,
            total: Hits::default(),
            recent: Hits::default(),
            counted_reads: 0,
        }
    }

    pub(crate) fn report(&self) -> BaselineReport {
        let has_enough_reads = self.counted_reads >= MIN_RECENT_READS;
        let recent_lru_memory = has_enough_reads.then(|| self.recent.lru_equivalent().factor());
        BaselineReport { hits: self.total, recent_lru_memory }
    }

    /// Continues the counts of the baselines that these replace.
    pub(crate) fn continue_from(&mut self, total: Hits) {
        self.total = total;
    }

    /// Follows the real cache's budget, and samples at most `share` of the keys from now on.
    pub(crate) fn resize(&mut self, budget: u64, share: f64) {
        self.budget = budget;
        self.warmed_budget = self.warmed_budget.min(budget);
        self.set_share(self.share.min(share));
        if budget as f64 > self.warmed_budget as f64 * MAX_BUDGET_GROWTH {
            self.warm_up();
        }
    }

    /// Sets the memory that a Redis would have for keys beyond the budget.
    pub(crate) fn set_extra_bytes(&mut self, extra_bytes: u64) {
        if std::mem::replace(&mut self.extra_bytes, extra_bytes) != extra_bytes {
            self.set_share(self.share);
        }
    }

    /// Forgets all keys, and samples `share` of the keys from now on.
    pub(crate) fn restart(&mut self, share: f64) {
        self.set_share(0.0);
        self.set_share(share);
        self.warm_up();
    }

    /// Applies an access to the key whose position in the sample is `hash`.
    pub(crate) fn see(&mut self, hash: u64, access: &RealAccess<'_>, now_ms: u64) {
        if hash >= self.end_hash() {
            return;
        }
        let seen = access.seen;
        let lookup = Lookup {
            actual: seen.kind == AccessKind::Hit,
            simulated: access.is_in_simulation,
            lru: self.lru.see(hash, seen, now_ms),
            redis_lfu: self.lfu.see(hash, seen, now_ms),
            redis: self.equal_memory.see(hash, seen, now_ms),
            benefit: access.benefit(),
            is_priced: seen.miss_cost.is_known(),
        };
        if self.is_warming_up {
            self.is_warming_up = self.lru.turnovers() < WARM_UP_TURNOVERS;
        } else if lookup.benefit != Benefit::default() {
            self.count(hash, &lookup);
        }
        if self.max_len() > MAX_ENTRIES {
            self.lru.forget_expired();
            // The margin keeps the search for expired entries rare.
            if self.max_len() > MAX_ENTRIES / 8 * 7 {
                self.set_share(self.share / 2.0);
            }
        }
    }

    /// Returns the number of entries in the largest cache.
    fn max_len(&self) -> usize {
        self.lru.len().max(self.lfu.len()).max(self.equal_memory.len())
    }

    fn count(&mut self, hash: u64, lookup: &Lookup) {
        let weight = self.share.recip();
        self.total.add(lookup, weight);
        self.recent.add(lookup, weight);
        self.equal_memory.count(hash, lookup, self.share, &mut self.total.beside_redis);
        if lookup.benefit.hits == 0.0 {
            return;
        }
        self.counted_reads += 1;
        if self.counted_reads.is_multiple_of(HALF_LIFE_READS) {
            self.recent.halve();
            self.equal_memory.fade();
        }
    }

    fn warm_up(&mut self) {
        self.is_warming_up = true;
        self.warmed_budget = self.budget;
        self.recent = Hits::default();
        self.counted_reads = 0;
        self.lru.reset_evictions();
        self.lfu.reset_evictions();
        self.equal_memory.warm_up();
    }

    /// Returns the first hash that is not sampled.
    fn end_hash(&self) -> u64 {
        (self.share * u64::MAX as f64) as u64
    }

    fn set_share(&mut self, share: f64) {
        self.share = share;
        let budget = (self.budget as f64 * share) as u64;
        self.lru.resize(self.end_hash(), budget);
        self.lfu.resize(self.end_hash(), budget);
        self.equal_memory.resize(self.end_hash(), budget, (self.extra_bytes as f64 * share) as u64);
    }
}
