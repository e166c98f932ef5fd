//! The state that all partitions of one tenant on one node share: the budget, its usage, and each partition's best eviction
//! candidate.
//!
//! Most fields are relaxed atomics. A stale value can only make a decision slightly worse, because each candidate is checked
//! again under its shard's lock.

mod learning;
mod tails;
mod warmth;

use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard, Weak};

use predis_types::lock;

use crate::ages::Ages;
use crate::evictor::Evictor;
use crate::history::PolicyClock;
use crate::kind::PolicyKind;
use crate::learned::Learning;
use crate::miss_cost::CostMeter;
use crate::policy::{CLASSES, EVICT, SAMPLE};
use crate::redis_lfu::{EvictionPool, LfuSettings};
use crate::sample::{Sample, SampledAccess};
use crate::window::GhostWindow;
use tails::{EMPTY, Tails};

/// The maximum number of ghost lists that a policy may have.
const GHOSTS: usize = 2;

/// The usage of a budget, by class.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Usage {
    /// The maximum total cost of the entries, or `u64::MAX` for no limit.
    pub budget: u64,
    /// The summed cost of the entries of each class.
    pub used: [u64; CLASSES],
    /// The number of entries of each class.
    pub items: [u64; CLASSES],
}

impl Usage {
    /// Returns the total cost of all entries.
    pub fn total(&self) -> u64 {
        self.used.iter().fold(0, |sum, used| sum.saturating_add(*used))
    }
}

/// The eviction state of a tenant on a node. A tenant that changes its policy gets a new pool.
#[derive(Debug)]
pub struct Pool {
    kind: PolicyKind,
    partitions: usize,
    budget: AtomicU64,
    used: [AtomicU64; CLASSES],
    items: [AtomicU64; CLASSES],
    /// The cost that belongs to no entry, so that evicting one does not release it.
    overhead: AtomicU64,
    /// The pool that this one replaces. Entries that have yet to move from there count against this budget.
    before: Weak<Pool>,
    ghosts: [GhostWindow; GHOSTS],
    /// Tells W-TinyLFU when to halve its counts.
    ages: Ages,
    /// A word of policy state that all partitions share. Each policy defines its meaning.
    shared_word: AtomicU64,
    /// The statistics and models of the policy `learned`.
    learning: Option<Arc<Learning>>,
    /// The parameters and the candidates of Redis's LFU policies.
    lfu_settings: Arc<LfuSettings>,
    lfu_candidates: Mutex<EvictionPool>,
    /// Whether the entries are replicas. Their traffic is not learned from.
    is_for_replicas: bool,
    /// It outlives the pool, because a pool that replaces this one takes it over.
    meter: Arc<CostMeter>,
    /// The accesses to a sample of the keys.
    sample: Sample,
    /// The number of the highest hashes that are sampled for the shadow caches.
    shadowed: AtomicU64,
    /// The sample's second buffer. The thread that consumes the sample holds this lock.
    spare: Mutex<Vec<SampledAccess>>,
    /// Whether an entry has been evicted since the pool was last empty.
    evicted: AtomicBool,
    /// The partition that wins the next tie between candidates.
    turn: AtomicUsize,
    tails: [Tails; CLASSES],
}

impl Pool {
    /// Creates a pool for `partitions` partitions. A `budget` of `u64::MAX` means no limit.
    pub fn new(kind: PolicyKind, partitions: usize, budget: u64) -> Self {
        Pool::with(kind, partitions, budget, (kind == PolicyKind::Learned).then(Arc::default))
    }

    /// Creates the pool for the same tenant's replicas, which has no limit. It shares this pool's clock and model, so that
    /// entries keep their ranks when a replica is promoted.
    pub fn for_replicas(&self) -> Pool {
        Pool {
            is_for_replicas: true,
            lfu_settings: self.lfu_settings.clone(),
            ..Pool::with(self.kind, self.partitions, u64::MAX, self.learning.clone())
        }
    }

    /// Makes this pool the successor of `before`, whose entries move over one partition at a time.
    #[must_use]
    pub fn replacing(self, before: Weak<Pool>) -> Pool {
        let meter = before.upgrade().map_or_else(|| self.meter.clone(), |before| before.meter.clone());
        Pool { before, meter, ..self }
    }

    /// Makes the pool follow settings that may change later.
    #[must_use]
    pub fn with_lfu_settings(self, lfu_settings: Arc<LfuSettings>) -> Pool {
        Pool { lfu_settings, ..self }
    }

    fn with(kind: PolicyKind, partitions: usize, budget: u64, learning: Option<Arc<Learning>>) -> Pool {
        let pool = Pool {
            kind,
            partitions,
            budget: AtomicU64::new(budget),
            used: Default::default(),
            items: Default::default(),
            overhead: AtomicU64::new(0),
            before: Weak::new(),
            ghosts: Default::default(),
            ages: Ages::default(),
            shared_word: AtomicU64::new(0),
            learning,
            lfu_settings: Arc::default(),
            lfu_candidates: Mutex::default(),
            is_for_replicas: false,
            turn: AtomicUsize::new(0),
            evicted: AtomicBool::new(false),
            // The learned policy reads only the first table. The others would cost each tenant 9 KB.
            tails: std::array::from_fn(|class| {
                Tails::new(if kind == PolicyKind::Learned && class > 0 { 0 } else { partitions })
            }),
            meter: Arc::default(),
            sample: Sample::default(),
            shadowed: AtomicU64::new(0),
            spare: Mutex::default(),
        };
        pool.update_sample_range();
        pool
    }

    /// Returns the policy.
    pub fn kind(&self) -> PolicyKind {
        self.kind
    }

    /// Reads the pool's clocks at `tick`.
    pub fn clock(&self, tick: u64) -> PolicyClock {
        let learning = self.learning.as_deref();
        PolicyClock {
            kind: self.kind,
            tick,
            lfu_decay_minutes: self.lfu_settings.decay_minutes.load(Relaxed),
            requests: learning.map_or(0, Learning::now),
            ticks_per_request: learning.map_or(0.0, |learning| learning.ticks_per_request(tick)),
        }
    }

    /// Returns the meter of the tenant's misses. That of a pool of replicas never sees one, so it measures nothing.
    #[inline]
    pub fn meter(&self) -> &CostMeter {
        &self.meter
    }

    /// Returns true if ranks mean the same in both pools, so that entries can move between them in constant time.
    pub(crate) fn shares_ranks_with(&self, other: &Pool) -> bool {
        match (&self.learning, &other.learning) {
            (Some(one), Some(other)) => Arc::ptr_eq(one, other),
            _ => self.kind == other.kind && self.kind.has_portable_ranks(),
        }
    }

    /// Returns the number of partitions.
    pub fn partitions(&self) -> usize {
        self.partitions
    }

    /// Returns the budget, or `u64::MAX` for no limit.
    pub fn budget(&self) -> u64 {
        self.budget.load(Relaxed)
    }

    /// Returns the part of the budget that is available for entries.
    pub fn room(&self) -> u64 {
        match self.budget() {
            u64::MAX => u64::MAX,
            budget => budget.saturating_sub(self.overhead.load(Relaxed)),
        }
    }

    /// Changes the budget. A smaller one takes effect when the owner evicts.
    pub fn set_budget(&self, budget: u64) {
        let before = self.budget.swap(budget, Relaxed);
        if (before == u64::MAX) != (budget == u64::MAX) {
            self.update_sample_range();
        }
    }

    /// Returns the usage. It is not an atomic snapshot.
    pub fn usage(&self) -> Usage {
        Usage {
            budget: self.budget(),
            used: std::array::from_fn(|class| self.used[class].load(Relaxed)),
            items: std::array::from_fn(|class| self.items[class].load(Relaxed)),
        }
    }

    /// Returns the total cost of the entries and the overhead.
    #[inline]
    pub fn used(&self) -> u64 {
        let own = |pool: &Pool| {
            pool.used
                .iter()
                .fold(pool.overhead.load(Relaxed), |sum, used| sum.saturating_add(used.load(Relaxed)))
        };
        own(self).saturating_add(self.before.upgrade().map_or(0, |before| own(&before)))
    }

    /// Charges overhead that belongs to no entry.
    pub fn hold(&self, cost: u64) {
        self.overhead.fetch_add(cost, Relaxed);
    }

    /// Reverses [`Pool::hold`].
    pub fn release(&self, cost: u64) {
        let before = self.overhead.fetch_sub(cost, Relaxed);
        debug_assert!(before >= cost, "what was held is released once");
    }

    /// Returns the number of entries.
    pub fn items(&self) -> u64 {
        self.usage().items.iter().sum()
    }

    /// Estimates how many of a partition's `entries` will remain. Many are about to be evicted after the budget has shrunk.
    pub(crate) fn entries_that_stay(&self, entries: usize) -> usize {
        let (used, budget) = (self.used(), self.budget());
        let share = if used - used / 8 > budget { budget as f64 / used as f64 } else { 1.0 };
        (entries as f64 * share) as usize
    }

    /// Returns true if the budget is exceeded.
    #[inline]
    pub fn over(&self) -> bool {
        self.over_with(0)
    }

    /// Returns true if an entry that costs `incoming` would exceed the budget.
    #[inline]
    pub fn over_with(&self, incoming: u64) -> bool {
        self.used().saturating_add(incoming) > self.budget()
    }

    /// Returns the partition and the class to evict from, or `None` if no partition has published a candidate.
    ///
    /// The policy selects a class from the total usage, and the partition with the lowest candidate in that class is chosen.
    /// If the class is empty, the other classes that the policy may evict from are tried.
    pub fn victim(&self) -> Option<(usize, usize)> {
        if let Some(learning) = &self.learning {
            return self.least(learning);
        }
        if self.kind.is_redis_lfu() {
            let victim = self.lfu_candidates().next_partition().map(|partition| (partition, EVICT));
            return victim.or_else(|| Some((self.lowest(0)?, SAMPLE)));
        }
        let first = self.kind.class(self, &self.usage());
        let classes = (0..CLASSES).map(|step| (first + step) % CLASSES);
        classes
            .filter(|class| self.kind.evicts(*class))
            .filter_map(|class| Some((self.lowest(class)?, class)))
            .next()
    }

    /// Returns the partition of the best sampled candidate, or the one to sample next.
    fn least(&self, learning: &Learning) -> Option<(usize, usize)> {
        let mut sweep = learning.sweep();
        let has_entries = |partition: usize| self.tails[0].get(partition) != EMPTY;
        let arms = learning.over(&self.usage());
        match sweep.next(&learning.priorities(), arms).filter(|partition| has_entries(*partition)) {
            Some(partition) => Some((partition, EVICT)),
            None => Some((sweep.advance(self.partitions, has_entries)?, SAMPLE)),
        }
    }

    /// Returns the partition with the lowest candidate in `class`. Ties are broken round-robin.
    fn lowest(&self, class: usize) -> Option<usize> {
        self.tails[class]
            .lowest(self.turn.load(Relaxed))
            .inspect(|partition| self.turn.store(partition + 1, Relaxed))
    }

    /// Returns true if any entry can be evicted.
    pub fn has_victims(&self) -> bool {
        (0..CLASSES).any(|class| self.kind.evicts(class) && self.items[class].load(Relaxed) > 0)
            || self.before.upgrade().is_some_and(|before| before.has_victims())
    }

    /// Publishes a partition's candidates. Call it after each change, while the shard is still locked. A partition outside
    /// the pool is ignored.
    pub fn publish(&self, partition: usize, evictor: &mut Evictor) {
        if partition >= self.partitions {
            return;
        }
        if let (Some(samples), Some(learning)) = (evictor.samples(partition), &self.learning) {
            learning.publish(partition, samples);
        }
        for class in 0..CLASSES {
            let stamp = evictor.floor(class).unwrap_or(EMPTY);
            if self.tails[class].set(partition, stamp) && stamp == EMPTY && class == 0 {
                self.withdraw_samples(partition);
            }
        }
    }

    /// Withdraws the candidates of a partition that has become empty.
    pub fn withdraw(&self, partition: usize) {
        for tails in self.tails.iter().filter(|_| partition < self.partitions) {
            tails.set(partition, EMPTY);
        }
        self.withdraw_samples(partition);
    }

    fn withdraw_samples(&self, partition: usize) {
        if let Some(learning) = &self.learning {
            learning.sweep().withdraw(partition);
        } else if self.kind.is_redis_lfu() {
            self.lfu_candidates().withdraw(partition);
        }
    }

    /// Adds `count` entries with a total of `cost` to `class`.
    pub(crate) fn charge(&self, class: usize, count: u64, cost: u64) {
        self.used[class].fetch_add(cost, Relaxed);
        self.items[class].fetch_add(count, Relaxed);
    }

    /// Removes `count` entries from `class`. `cost` must be the total that they were last charged.
    pub(crate) fn discharge(&self, class: usize, count: u64, cost: u64) {
        if count == 0 {
            return;
        }
        let used = self.used[class].fetch_sub(cost, Relaxed);
        let items = self.items[class].fetch_sub(count, Relaxed);
        debug_assert!(
            used >= cost && items >= count,
            "an entry is discharged once, with what it was charged"
        );
        if items == count && self.items() == 0 {
            self.evicted.store(false, Relaxed);
        }
    }

    /// Records that the cost of an entry in `class` has changed.
    pub(crate) fn recharge(&self, class: usize, old_cost: u64, new_cost: u64) {
        if new_cost >= old_cost {
            self.used[class].fetch_add(new_cost - old_cost, Relaxed);
        } else {
            self.used[class].fetch_sub(old_cost - new_cost, Relaxed);
        }
    }

    /// Returns true if an entry has been evicted since the pool was last empty. Until then, the cache is still filling.
    pub fn has_evicted(&self) -> bool {
        self.evicted.load(Relaxed)
    }

    /// Records that the cache is full.
    pub(crate) fn note_eviction(&self) {
        if !self.has_evicted() {
            self.evicted.store(true, Relaxed);
        }
    }

    /// Returns the shared state of the policy `learned`.
    ///
    /// # Panics
    ///
    /// Panics under any other policy.
    #[inline]
    pub(crate) fn learning(&self) -> &Learning {
        self.learning.as_deref().expect("the pool of a policy that learns")
    }

    #[inline]
    pub(crate) fn lfu_settings(&self) -> &LfuSettings {
        &self.lfu_settings
    }

    pub(crate) fn lfu_candidates(&self) -> MutexGuard<'_, EvictionPool> {
        lock(&self.lfu_candidates)
    }

    /// Returns the window that bounds one ghost list across all partitions.
    pub(crate) fn ghosts(&self, window: usize) -> &GhostWindow {
        &self.ghosts[window]
    }

    /// Returns the total cost of the keys in one ghost list.
    pub(crate) fn remembered(&self, window: usize) -> u64 {
        self.ghosts[window].remembered()
    }

    /// Returns the clock by which W-TinyLFU halves its counts.
    pub(crate) fn ages(&self) -> &Ages {
        &self.ages
    }

    /// Returns the policy's shared word.
    pub(crate) fn shared_word(&self) -> u64 {
        self.shared_word.load(Relaxed)
    }

    /// Sets the policy's shared word.
    pub(crate) fn set_shared_word(&self, shared_word: u64) {
        self.shared_word.store(shared_word, Relaxed);
    }
}
