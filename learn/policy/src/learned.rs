//! Learned eviction: the entry with the fewest expected hits per byte is evicted first. The expectation comes from the reuse
//! intervals of keys with a similar access history.
//!
//! ```text
//!   every access --> the entry's history (its rank) --> for one key in ten: Learner --> HitDensity, a table
//!                                                                                         |
//!   memory is needed: Sweep --the entries that it samples--> expected hits per byte <-----+
//! ```
//! This is LHD (Beckmann, Chen, Cidon: "LHD: improving cache hit rate by maximizing hit density", NSDI 2018) with classes by
//! the mean interval and the number of accesses, a built-in initial table, ghost entries that restore a returning key's
//! history, and a reaction to workload shifts (`shift.rs`). A model may also weigh each entry by the cost of missing it
//! (`weighting.rs`). Entries that may be the only copy of their data are kept for as long as LRU would (`protection.rs`).

mod counts;
mod density;
mod ghosts;
mod hints;
mod learner;
mod model;
mod plain;
mod protection;
mod reuse;
mod shift;
mod split;
mod start;
mod sweep;
mod weighting;

use predis_types::lock;
use std::ops::Range;
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock};

use crate::history::{History, PolicyClock};
use crate::miss_cost::MissCost;
use crate::moving_mean::MovingMean;
use crate::policy::{Key, Policy, Verdict};
use crate::pool::{Pool, Usage};
use crate::rank::Rank;
use crate::sample::{AccessKind, SampledAccess};
use density::HitDensity;
use ghosts::Ghosts;
pub use hints::{Hint, HintError};
use learner::Learner;
pub use model::{Model, Settings, TrainingStats};
use protection::Protection;
use reuse::Reuse;
pub(crate) use reuse::with_protection;
use shift::Change;
use split::{ARMS, CONTROL, Split, TREATMENT};
pub(crate) use sweep::{Priorities, Samples, Sweep};

/// The time between requests that is assumed until it has been measured.
const DEFAULT_TICKS_PER_REQUEST: f64 = 1_000.0;

/// Accesses count as one if fewer requests lie between them than this percentage of the entries.
const BURST_PERCENT: u64 = 3;

/// A partition adds its requests to the clock in batches. The clock lags by at most one part in `CLOCK_PARTS` of the
/// entries, and a batch has at most `CLOCK_STEP` requests.
const CLOCK_PARTS: u64 = 32;
const CLOCK_STEP: u64 = 64;

/// The factor for the expected hits of an entry that has not been used since a workload shift. Such entries are evicted first,
/// but in their own order, so that a retracted shift has cost only the least valuable ones.
const STALE_DISCOUNT: f32 = 0.001;

/// In LRU order, an index key is kept this many times as long as other keys.
const INDEX_LIFETIMES: u64 = 2;

/// An index key is ranked as if it had one part in this many of a typical result's size. That is enough to outlive its result. By its
/// own size, it would stay long after that, when it is worthless.
const INDEX_SIZE_PARTS: u64 = 3;

/// One arm of an experiment: a model, and the statistics that have been collected since it was applied.
#[derive(Debug)]
struct Arm {
    density: HitDensity,
    /// A copy of the learner's setting, for readers that take no lock.
    cost_exponent_percent: AtomicU8,
    learner: Mutex<Learner>,
}

impl Arm {
    /// Creates an arm without statistics.
    fn new() -> Arm {
        let density = HitDensity::default();
        density.learn(&counts::Counts::default());
        Arm { density, cost_exponent_percent: AtomicU8::new(0), learner: Mutex::default() }
    }

    fn learner(&self) -> MutexGuard<'_, Learner> {
        lock(&self.learner)
    }

    /// Changes the learner, and updates the table.
    fn change(&self, now: u64, entries: u64, change: impl FnOnce(&mut Learner)) {
        let mut learner = self.learner();
        change(&mut learner);
        self.cost_exponent_percent.store(learner.cost_exponent_percent(), Relaxed);
        learner.update_table(&self.density, now, entries);
    }
}

/// The state that all partitions of a pool share.
#[derive(Debug)]
pub(crate) struct Learning {
    /// The number of requests so far.
    clock: AtomicU64,
    /// The tick of the first request.
    first_tick: OnceLock<u64>,
    /// The time of the next table update.
    due: AtomicU64,
    /// The time of the last table update, and the number of entries then.
    updated_at: AtomicU64,
    updated_entries: AtomicU64,
    /// The time of the last workload shift, or 0 if there is none.
    shifted_at: AtomicU64,
    /// The number of workload shifts that have been detected.
    shifts: AtomicU64,
    /// The control arm and the treatment arm. Each is allocated at its first use, because its tables are large, and many
    /// tenants never evict or run an experiment.
    arms: [OnceLock<Arm>; ARMS],
    split: Split,
    /// Whether models are suspended, so that recency alone decides.
    is_suspended: AtomicBool,
    /// Whether the models' cost exponents have no effect for now.
    ignores_costs: AtomicBool,
    /// The mean miss cost of new keys. It stands in for the cost of a key that has none.
    typical_cost_us: MovingMean,
    /// The mean binary logarithm of the sizes of the results that index keys lead to.
    result_octaves: MovingMean,
    protection: Protection,
    sweep: Mutex<Sweep>,
}

impl Default for Learning {
    fn default() -> Learning {
        Learning {
            clock: AtomicU64::new(0),
            first_tick: OnceLock::new(),
            due: AtomicU64::new(learner::FIRST_UPDATE),
            updated_at: AtomicU64::new(0),
            updated_entries: AtomicU64::new(0),
            shifted_at: AtomicU64::new(0),
            shifts: AtomicU64::new(0),
            arms: Default::default(),
            split: Split::default(),
            is_suspended: AtomicBool::new(false),
            ignores_costs: AtomicBool::new(false),
            typical_cost_us: MovingMean::default(),
            result_octaves: MovingMean::default(),
            protection: Protection::default(),
            sweep: Mutex::default(),
        }
    }
}

impl Learning {
    pub(crate) fn now(&self) -> u64 {
        self.clock.load(Relaxed)
    }

    /// Returns the mean time between the requests up to `tick`.
    pub(crate) fn ticks_per_request(&self, tick: u64) -> f64 {
        match self.first_tick.get() {
            Some(first) if self.now() >= learner::FIRST_UPDATE => {
                tick.saturating_sub(*first).max(1) as f64 / self.now() as f64
            }
            _ => DEFAULT_TICKS_PER_REQUEST,
        }
    }

    fn arm(&self, arm: usize) -> &Arm {
        self.arms[arm].get_or_init(Arm::new)
    }

    fn learner(&self) -> MutexGuard<'_, Learner> {
        self.arm(CONTROL).learner()
    }

    fn arms_in_use(&self) -> impl Iterator<Item = &Arm> {
        (0..if self.split.is_on() { ARMS } else { TREATMENT }).map(|arm| self.arm(arm))
    }

    pub(crate) fn sweep(&self) -> MutexGuard<'_, Sweep> {
        lock(&self.sweep)
    }

    /// Merges a partition's samples into the eviction candidates.
    pub(crate) fn publish(&self, partition: usize, samples: &mut Samples) {
        let mut sweep = self.sweep();
        self.protection.add_samples(std::mem::take(&mut samples.cost), samples.count());
        sweep.publish(partition, samples, &self.priorities());
    }

    /// Returns the current eviction order.
    pub(crate) fn priorities(&self) -> Now<'_> {
        // After an experiment has ended, entries keep its class until their next access.
        let treatment = if self.split.is_on() { TREATMENT } else { CONTROL };
        let now = self.now();
        let arms = [CONTROL, treatment].map(|arm| self.arm(arm));
        let cost_exponents = arms.map(|arm| arm.cost_exponent_percent.load(Relaxed));
        let weighs_costs = cost_exponents != [0; ARMS] && !self.ignores_costs.load(Relaxed);
        Now {
            tables: arms.map(|arm| &arm.density),
            cost_exponents,
            typical_cost: weighs_costs.then(|| MissCost::from_micros(self.typical_cost_us.get() as u64)),
            index_size: Some(self.result_octaves.get())
                .filter(|octaves| *octaves > 0.0)
                .map(|octaves| octaves.exp2() as u64 / INDEX_SIZE_PARTS),
            now,
            max_fresh_age: match self.shifted_at.load(Relaxed) {
                0 => u64::MAX,
                shifted_at => now.saturating_sub(shifted_at),
            },
            max_protected_age: Some(self.protection.max_age(now)),
            is_lru: self.is_suspended() || self.protection.requires_lru(),
        }
    }

    pub(crate) fn suspend(&self, is_suspended: bool) {
        self.is_suspended.store(is_suspended, Relaxed);
    }

    pub(crate) fn is_suspended(&self) -> bool {
        self.is_suspended.load(Relaxed)
    }

    pub(crate) fn ignore_costs(&self, ignores_costs: bool) {
        self.ignores_costs.store(ignores_costs, Relaxed);
    }

    pub(crate) fn note_miss_cost(&self, cost: MissCost, size: Option<u64>) {
        self.typical_cost_us.add(cost.micros() as f32);
        if let Some(size) = size.filter(|_| cost.is_behind_index()) {
            self.result_octaves.add((size.max(1) as f32).log2());
        }
    }

    pub(crate) fn split(&self) -> Option<(u16, u64)> {
        self.split.get()
    }

    pub(crate) fn is_in_treatment(&self, hash: u64) -> bool {
        self.split.arm_of(hash) == TREATMENT
    }

    /// Sets the rank's class to the arm of the key with this hash.
    #[inline]
    pub(crate) fn in_arm(&self, hash: u64, rank: Rank) -> Rank {
        rank.in_class(self.split.arm_of(hash))
    }

    /// Returns the arms to evict from.
    pub(crate) fn over(&self, usage: &Usage) -> Range<usize> {
        self.split.over(usage)
    }

    /// Returns the highest hash that must be sampled.
    pub(crate) fn max_hash(&self) -> u64 {
        self.arms[CONTROL].get().map_or(learner::INITIAL_MAX_HASH, |arm| arm.learner().max_hash())
    }

    /// Records that all keys have a hash below `end_hash`.
    pub(crate) fn set_end_hash(&self, end_hash: u64) {
        self.arms_in_use().for_each(|arm| arm.learner().set_end_hash(end_hash));
    }

    /// Returns true if the tables of a cache of `entries` are due for an update.
    pub(crate) fn is_due(&self, entries: u64) -> bool {
        // A table suits one size of the cache, and a failover or a restart adds entries without any request.
        let requests = self.now().saturating_sub(self.updated_at.load(Relaxed));
        let has_jumped = entries / 2 > self.updated_entries.load(Relaxed) + requests + CLOCK_STEP;
        has_jumped || self.now() >= self.due.load(Relaxed)
    }

    /// Counts the sampled accesses of a cache of `entries`, and updates the tables if that is due.
    pub(crate) fn learn(&self, seen: &[SampledAccess], entries: u64, is_full: bool) {
        let now = self.now();
        let is_due = self.is_due(entries);
        for (number, arm) in self.arms_in_use().enumerate() {
            let mut learner = arm.learner();
            let change = seen.iter().filter_map(|seen| learner.note(seen, now, entries, is_full)).last();
            if is_due || change.is_some() {
                let pause = learner.learn(&arm.density, now, entries, is_full);
                self.due.store(now + pause, Relaxed);
                self.updated_at.store(now, Relaxed);
                self.updated_entries.store(entries, Relaxed);
            }
            // Both arms see the same accesses, so they detect the same shifts.
            if number == CONTROL {
                self.shifted_at.store(learner.shifted_at().unwrap_or(0), Relaxed);
                self.shifts.fetch_add(u64::from(matches!(change, Some(Change::Shifted { .. }))), Relaxed);
            }
        }
    }

    /// Updates the horizon of protected entries if `seen` has moved it, in a cache with this budget.
    pub(crate) fn follow_lru(&self, seen: &[SampledAccess], budget: u64) {
        let learner = self.learner();
        let insertions = seen.iter().filter(|seen| seen.kind == AccessKind::Inserted);
        if self.protection.add_insertions(insertions.map(|seen| learner.represented_cost(seen)).sum(), budget)
        {
            self.protection.update_horizon(learner.ages_and_costs(self.now()), budget, self.now());
        }
    }

    /// Returns the number of workload shifts that have been detected.
    pub(crate) fn shifts(&self) -> u64 {
        self.shifts.load(Relaxed)
    }

    /// Returns an independent copy of the control arm.
    pub(crate) fn fork(&self) -> Learning {
        let fork = Learning::default();
        fork.clock.store(self.now(), Relaxed);
        fork.due.store(0, Relaxed);
        fork.shifted_at.store(self.shifted_at.load(Relaxed), Relaxed);
        fork.ignore_costs(self.ignores_costs.load(Relaxed));
        fork.typical_cost_us.copy_from(&self.typical_cost_us);
        fork.result_octaves.copy_from(&self.result_octaves);
        let learner = self.learner().clone();
        fork.arm(CONTROL).cost_exponent_percent.store(learner.cost_exponent_percent(), Relaxed);
        *fork.learner() = learner;
        fork
    }

    /// Discards the model and the statistics. From now on every key is counted, and nothing fades.
    pub(crate) fn begin_training(&self) {
        let mut learner = self.learner();
        *learner = learner.thorough();
        self.arm(CONTROL).cost_exponent_percent.store(0, Relaxed);
    }

    /// Replaces the statistics with a model, in a cache of `entries`.
    pub(crate) fn reset_to_model(&self, model: Arc<Model>, is_fixed: bool, entries: u64) {
        self.arm(CONTROL)
            .change(self.now(), entries, |learner| learner.reset_to_model(model, is_fixed, self.now()));
    }

    /// Replaces the model behind the statistics.
    pub(crate) fn set_prior(&self, model: Arc<Model>, entries: u64) {
        self.arm(CONTROL).change(self.now(), entries, |learner| learner.set_prior(model));
    }

    /// Starts an experiment in which `model` decides for a share of the keys.
    pub(crate) fn begin_experiment(&self, model: Arc<Model>, (share, salt): (u16, u64), entries: u64) {
        let mut treatment = self.learner().clone();
        treatment.reset_to_model(model, false, self.now());
        self.arm(TREATMENT).change(self.now(), entries, |learner| *learner = treatment);
        self.split.set(share, salt);
    }

    /// Changes the share of the treatment arm.
    pub(crate) fn set_share(&self, (share, salt): (u16, u64)) {
        self.split.set(share, salt);
    }

    /// Ends the experiment. If the treatment arm is promoted, it replaces the control arm, with the statistics that it has
    /// collected.
    pub(crate) fn end_experiment(&self, is_promoted: bool, entries: u64) {
        let treatment = std::mem::take(&mut *self.arm(TREATMENT).learner());
        if is_promoted {
            self.arm(CONTROL).change(self.now(), entries, |learner| *learner = treatment);
        }
        self.split.set(0, 0);
    }

    /// Records drift, so that the next training statistics cover only the traffic that follows.
    pub(crate) fn note_change(&self) {
        self.arms_in_use().for_each(|arm| arm.learner().note_change(self.now()));
    }

    /// Returns the control arm's model and statistics as one model, for a cache of `entries`.
    pub(crate) fn snapshot(&self, entries: u64) -> Option<Model> {
        self.learner().snapshot(self.now(), entries)
    }

    /// Returns the training statistics of a cache of `entries`.
    pub(crate) fn training_stats(&self, entries: u64) -> TrainingStats {
        self.learner().training_stats(self.now(), entries)
    }
}

/// The eviction order at one time: by expected hits per byte, and then by idle time.
pub(crate) struct Now<'a> {
    tables: [&'a HitDensity; ARMS],
    cost_exponents: [u8; ARMS],
    /// `None` while miss costs play no part.
    typical_cost: Option<MissCost>,
    /// The size by which an index key is ranked, if there are any.
    index_size: Option<u64>,
    now: u64,
    /// An entry that has been idle for longer is from before the last workload shift.
    max_fresh_age: u64,
    /// A protected entry is kept up to this age. With `None`, no entry is protected.
    max_protected_age: Option<u64>,
    /// Whether idle time alone decides.
    is_lru: bool,
}

impl Now<'_> {
    /// Returns the order in which protected entries are not kept longer than others.
    pub(crate) fn without_protection(self) -> Self {
        Now { max_protected_age: None, ..self }
    }

    /// Returns an entry's hit density, regardless of its size.
    #[inline]
    pub(crate) fn density(&self, rank: Rank) -> f32 {
        self.tables[rank.class().min(TREATMENT)].of(Reuse::of(rank), self.now)
    }
}

impl Priorities for Now<'_> {
    #[inline(always)]
    fn is_protected(&self, rank: Rank) -> bool {
        let reuse = Reuse::of(rank);
        reuse.is_protected() && self.max_protected_age.is_some_and(|max_age| reuse.age(self.now) <= max_age)
    }

    #[inline(always)]
    fn priority(&self, rank: Rank, cost: u64, miss_cost: impl FnOnce() -> MissCost) -> u64 {
        let age = Reuse::of(rank).age(self.now);
        if self.is_lru {
            // An index key must outlive its result. Only then is the result ever missed, which shows that it can be rebuilt.
            return pack_priority(0.0, if miss_cost().is_index() { age / INDEX_LIFETIMES } else { age });
        }
        let density = if self.is_protected(rank) {
            f32::INFINITY
        } else {
            let needs_miss_cost = self.typical_cost.is_some() || self.index_size.is_some();
            let miss_cost = if needs_miss_cost { miss_cost() } else { MissCost::UNKNOWN };
            let min_size = self.index_size.filter(|_| miss_cost.is_index()).unwrap_or(0);
            let mut density = self.density(rank) / cost.max(min_size).max(1) as f32;
            if let Some(typical) = self.typical_cost {
                density *=
                    weighting::factor(miss_cost, typical, self.cost_exponents[rank.class().min(TREATMENT)]);
            }
            if age > self.max_fresh_age { density * STALE_DISCOUNT } else { density }
        };
        pack_priority(density, age)
    }
}

/// Returns a priority that orders by density, and then puts the oldest entry first.
#[inline(always)]
fn pack_priority(density: f32, age: u64) -> u64 {
    u64::from(density.to_bits()) << 32 | u64::from(!(age.min(u32::MAX.into()) as u32))
}

/// The policy's state in one partition. A rank holds the entry's [`Reuse`].
#[derive(Debug, Default)]
pub(crate) struct Learned {
    ghosts: Ghosts,
    /// The requests that have not been added to the clock yet, and their maximum.
    pending: u64,
    max_pending: u64,
    burst: u64,
}

impl Learned {
    /// Counts a request, and returns the current time.
    #[inline]
    fn count_request(&mut self, pool: &Pool, tick: u64) -> u64 {
        let clock = &pool.learning().clock;
        self.pending += 1;
        if self.pending <= self.max_pending {
            return clock.load(Relaxed) + self.pending;
        }
        self.advance_clock(pool, tick)
    }

    /// Adds the pending requests to the clock, and returns the current time.
    #[inline(never)]
    fn advance_clock(&mut self, pool: &Pool, tick: u64) -> u64 {
        let (clock, requests) = (&pool.learning().clock, std::mem::take(&mut self.pending));
        if pool.is_for_replicas() {
            return clock.load(Relaxed);
        }
        pool.learning().first_tick.get_or_init(|| tick);
        let entries = pool.items();
        self.burst = entries * BURST_PERCENT / 100;
        self.max_pending = (entries / (pool.partitions() as u64 * CLOCK_PARTS)).min(CLOCK_STEP);
        clock.fetch_add(requests, Relaxed) + requests
    }
}

impl Policy for Learned {
    fn set_entries(&mut self, entries: usize) {
        self.ghosts.set_entries(entries);
    }

    fn on_insert(&mut self, pool: &Pool, key: Key, tick: u64) -> Rank {
        let now = self.count_request(pool, tick);
        let reuse = self.ghosts.take(key.hash).map(|reuse| reuse.used(now, self.burst));
        reuse.unwrap_or(Reuse::first(now)).rank()
    }

    /// This is not a request, so the clock stands still, and all adopted entries are equally old.
    fn on_adopt(&mut self, pool: &Pool, _: Key, _: u64) -> Rank {
        Reuse::first(pool.learning().now()).rank()
    }

    fn on_access(&mut self, pool: &Pool, _: &dyn Fn() -> u64, rank: Rank, tick: u64) -> Rank {
        let now = self.count_request(pool, tick);
        Reuse::of(rank).used(now, self.burst).rank()
    }

    fn on_candidate(&mut self, pool: &Pool, key: Key, rank: Rank, _: u64) -> Verdict {
        self.ghosts.insert(pool, key.hash, Reuse::of(rank), pool.learning().now() + self.pending);
        Verdict::Evict
    }

    fn history(rank: Rank, clock: &PolicyClock) -> History {
        Reuse::of(rank).to_history(clock)
    }

    fn restore(&mut self, pool: &Pool, _: u64, rank: Rank, history: History, tick: u64) -> Rank {
        Reuse::of(rank).with_history(history, &pool.clock(tick), pool.items()).rank()
    }
}
