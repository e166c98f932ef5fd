//! Learned eviction: the entry with the fewest expected hits per byte is evicted first. The expectation comes from the reuse
//! intervals of keys with a similar access history.
//!
//! ```text
//!   every access --> the entry's history (its rank) --> for one key in ten: Learner --> Worth, a table
//!                                                                                         |
//!   memory is needed: Sweep --the entries that it samples--> expected hits per byte <-----+
//! ```
//! This is LHD (Beckmann, Chen, Cidon: "LHD: improving cache hit rate by maximizing hit density", NSDI 2018) with classes by
//! the mean interval and the number of accesses, a built-in initial table, ghost entries that restore a returning key's
//! history, and a reaction to workload shifts (`shift.rs`). A model may also weigh each entry by the cost of missing it
//! (`weighting.rs`).

mod counts;
mod ghosts;
mod hints;
mod learner;
mod model;
mod past;
mod plain;
mod shift;
mod split;
mod start;
mod sweep;
mod weighting;
mod worth;

use predis_types::lock;
use std::ops::Range;
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock};

use crate::miss_cost::MissCost;
use crate::policy::{Key, Policy, Verdict};
use crate::pool::{Pool, Usage};
use crate::rank::Rank;
use crate::seen::{Deed, Seen};
use ghosts::Ghosts;
pub use hints::{Hint, Unheeded};
use learner::Learner;
pub use model::{Lesson, Model, Settings};
use past::Past;
pub(crate) use past::uses;
use shift::Change;
use split::{ARMS, CONTROL, Split, TRIAL};
pub(crate) use sweep::{Look, Places, Sweep};
use weighting::TypicalCost;
use worth::Worth;

/// Of the candidates for eviction: those that were looked at.
pub(crate) const KNOWN: usize = 0;
/// Those that are to be looked at next.
pub(crate) const NEXT: usize = 1;

/// Uses that follow each other within this share of the entries, in requests, count as one.
const BURST_PERCENT: u64 = 3;

/// Partitions tell of their requests so that the clock is behind by at most one part in so many of the entries; and after
/// so many at the latest.
const CLOCK_PARTS: u64 = 32;
const CLOCK_STEP: u64 = 64;

/// The factor for the expected hits of an entry that has not been used since a workload shift. Such entries are evicted first,
/// but in their own order, so that a retracted shift has cost only the least valuable ones.
const STALE_DISCOUNT: f32 = 0.001;

/// What one model says, and what is learned on top of it.
#[derive(Debug)]
struct Arm {
    worth: Worth,
    /// A copy of the learner's setting, for readers that take no lock.
    cost_exponent_percent: AtomicU8,
    learner: Mutex<Learner>,
}

impl Arm {
    /// One that has counted nothing yet.
    fn new() -> Arm {
        let worth = Worth::default();
        worth.learn(&counts::Counts::default());
        Arm { worth, cost_exponent_percent: AtomicU8::new(0), learner: Mutex::default() }
    }

    fn learner(&self) -> MutexGuard<'_, Learner> {
        lock(&self.learner)
    }

    /// Changes its learner; the table follows at once.
    fn change(&self, now: u64, entries: u64, change: impl FnOnce(&mut Learner)) {
        let mut learner = self.learner();
        change(&mut learner);
        self.cost_exponent_percent.store(learner.cost_exponent_percent(), Relaxed);
        learner.update_table(&self.worth, now, entries);
    }
}

/// What all partitions of a pool share.
#[derive(Debug)]
pub(crate) struct Learning {
    /// The requests until now.
    clock: AtomicU64,
    /// When to learn next.
    due: AtomicU64,
    /// The time of the last workload shift, or 0 if there is none.
    shifted_at: AtomicU64,
    /// The number of workload shifts that have been detected.
    shifts: AtomicU64,
    /// Of all keys; and of those that another model is tried on. Each is made at its first use: its tables are large, and many
    /// tenants never evict or have a trial.
    arms: [OnceLock<Arm>; ARMS],
    split: Split,
    /// Whether recency alone decides for now.
    is_suspended: AtomicBool,
    /// Whether the models' cost exponents have no effect for now.
    ignores_costs: AtomicBool,
    typical_cost: TypicalCost,
    sweep: Mutex<Sweep>,
}

impl Default for Learning {
    fn default() -> Learning {
        Learning {
            clock: AtomicU64::new(0),
            due: AtomicU64::new(learner::FIRST_UPDATE),
            shifted_at: AtomicU64::new(0),
            shifts: AtomicU64::new(0),
            arms: Default::default(),
            split: Split::default(),
            is_suspended: AtomicBool::new(false),
            ignores_costs: AtomicBool::new(false),
            typical_cost: TypicalCost::default(),
            sweep: Mutex::default(),
        }
    }
}

impl Learning {
    fn now(&self) -> u64 {
        self.clock.load(Relaxed)
    }

    fn arm(&self, arm: usize) -> &Arm {
        self.arms[arm].get_or_init(Arm::new)
    }

    fn learner(&self) -> MutexGuard<'_, Learner> {
        self.arm(CONTROL).learner()
    }

    fn arms_in_use(&self) -> impl Iterator<Item = &Arm> {
        (0..if self.split.is_on() { ARMS } else { TRIAL }).map(|arm| self.arm(arm))
    }

    pub(crate) fn sweep(&self) -> MutexGuard<'_, Sweep> {
        lock(&self.sweep)
    }

    /// Where entries stand now.
    pub(crate) fn places(&self) -> Now<'_> {
        // Entries keep the class of a trial that has ended until their next use.
        let tried = if self.split.is_on() { TRIAL } else { CONTROL };
        let now = self.now();
        let arms = [CONTROL, tried].map(|arm| self.arm(arm));
        let cost_exponents = arms.map(|arm| arm.cost_exponent_percent.load(Relaxed));
        let weighs_costs = cost_exponents != [0; ARMS] && !self.ignores_costs.load(Relaxed);
        Now {
            tables: arms.map(|arm| &arm.worth),
            cost_exponents,
            typical_cost: weighs_costs.then(|| self.typical_cost.get()),
            now,
            max_fresh_age: now.saturating_sub(self.shifted_at.load(Relaxed)),
            is_suspended: self.is_suspended(),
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

    pub(crate) fn note_miss_cost(&self, cost: MissCost) {
        self.typical_cost.add(cost);
    }

    pub(crate) fn split(&self) -> Option<(u16, u64)> {
        self.split.get()
    }

    pub(crate) fn is_on_trial(&self, hash: u64) -> bool {
        self.split.arm_of(hash) == TRIAL
    }

    /// The same place in the arm that the key with this hash is in.
    #[inline]
    pub(crate) fn in_arm(&self, hash: u64, rank: Rank) -> Rank {
        Rank::new(self.split.arm_of(hash), rank.order())
    }

    /// From which arms an entry has to go.
    pub(crate) fn over(&self, usage: &Usage) -> Range<usize> {
        self.split.over(usage)
    }

    /// Keys with a hash up to this are to be seen.
    pub(crate) fn most_hash(&self) -> u64 {
        self.arms[CONTROL].get().map_or(learner::INITIAL_MAX_HASH, |arm| arm.learner().max_hash())
    }

    /// Whether it is time to draw conclusions.
    pub(crate) fn is_due(&self) -> bool {
        self.now() >= self.due.load(Relaxed)
    }

    /// Counts the sampled accesses of a cache of `entries`, and updates the tables if that is due.
    pub(crate) fn learn(&self, seen: &[Seen], entries: u64, is_full: bool) {
        let now = self.now();
        let is_due = self.is_due();
        for (number, arm) in self.arms_in_use().enumerate() {
            let mut learner = arm.learner();
            let accesses =
                seen.iter().filter(|seen| matches!(seen.deed, Deed::Hit | Deed::Written | Deed::Entered));
            let change = accesses.filter_map(|seen| learner.note(seen, now, entries, is_full)).last();
            if is_due || change.is_some() {
                let pause = learner.learn(&arm.worth, now, entries, is_full);
                self.due.store(now + pause, Relaxed);
            }
            // Both arms see the same accesses, so they detect the same shifts.
            if number == CONTROL {
                self.shifted_at.store(learner.shifted_at().unwrap_or(0), Relaxed);
                self.shifts.fetch_add(u64::from(matches!(change, Some(Change::Shifted { .. }))), Relaxed);
            }
        }
    }

    /// Returns the number of workload shifts that have been detected.
    pub(crate) fn shifts(&self) -> u64 {
        self.shifts.load(Relaxed)
    }

    /// One that goes on from here by itself, by what the control arm knows.
    pub(crate) fn fork(&self) -> Learning {
        let fork = Learning::default();
        fork.clock.store(self.now(), Relaxed);
        fork.due.store(0, Relaxed);
        fork.shifted_at.store(self.shifted_at.load(Relaxed), Relaxed);
        fork.ignore_costs(self.ignores_costs.load(Relaxed));
        fork.typical_cost.copy_from(&self.typical_cost);
        let learner = self.learner().clone();
        fork.arm(CONTROL).cost_exponent_percent.store(learner.cost_exponent_percent(), Relaxed);
        *fork.learner() = learner;
        fork
    }

    /// Knows nothing from now on, and counts every key for good.
    pub(crate) fn study(&self) {
        *self.learner() = Learner::thorough();
        self.arm(CONTROL).cost_exponent_percent.store(0, Relaxed);
    }

    /// Begins anew with a model, in a cache of so many entries.
    pub(crate) fn begin_with(&self, model: Arc<Model>, is_fixed: bool, entries: u64) {
        self.arm(CONTROL)
            .change(self.now(), entries, |learner| learner.begin_with(model, is_fixed, self.now()));
    }

    /// Goes on with another model behind what was counted.
    pub(crate) fn lean_on(&self, model: Arc<Model>, entries: u64) {
        self.arm(CONTROL).change(self.now(), entries, |learner| learner.lean_on(model));
    }

    /// Has another model decide for some keys.
    pub(crate) fn begin_trial(&self, model: Arc<Model>, (share, salt): (u16, u64), entries: u64) {
        let mut tried = self.learner().clone();
        tried.begin_with(model, false, self.now());
        self.arm(TRIAL).change(self.now(), entries, |learner| *learner = tried);
        self.split.set(share, salt);
    }

    /// Has it decide for another share of the keys.
    pub(crate) fn set_share(&self, (share, salt): (u16, u64)) {
        self.split.set(share, salt);
    }

    /// Ends the trial. What was tried decides for all keys, with what it has learned since, or for none.
    pub(crate) fn end_trial(&self, is_promoted: bool, entries: u64) {
        let tried = std::mem::take(&mut *self.arm(TRIAL).learner());
        if is_promoted {
            self.arm(CONTROL).change(self.now(), entries, |learner| *learner = tried);
        }
        self.split.set(0, 0);
    }

    /// The traffic has changed: the next lesson is of what comes from now on.
    pub(crate) fn note_change(&self) {
        self.arms_in_use().for_each(|arm| arm.learner().note_change(self.now()));
    }

    /// Returns the control arm's model and statistics as one model, for a cache of `entries`.
    pub(crate) fn snapshot(&self, entries: u64) -> Option<Model> {
        self.learner().snapshot(self.now(), entries)
    }

    /// What the traffic has taught in a cache of so many entries.
    pub(crate) fn lesson(&self, entries: u64) -> Lesson {
        self.learner().lesson(self.now(), entries)
    }
}

/// The order at a time: by what entries are worth for their room; of equals, who was not used for longest.
pub(crate) struct Now<'a> {
    tables: [&'a Worth; ARMS],
    cost_exponents: [u8; ARMS],
    /// `None` while miss costs play no part.
    typical_cost: Option<MissCost>,
    now: u64,
    /// An entry that has been idle for longer is from before the last workload shift.
    max_fresh_age: u64,
    is_suspended: bool,
}

impl Now<'_> {
    /// What an entry is worth, whatever its size.
    #[inline]
    pub(crate) fn worth(&self, rank: Rank) -> f32 {
        self.tables[rank.class().min(TRIAL)].of(Past::of(rank), self.now)
    }
}

impl Places for Now<'_> {
    #[inline(always)]
    fn place(&self, rank: Rank, cost: u64, miss_cost: impl FnOnce() -> MissCost) -> u64 {
        let mut worth = if self.is_suspended { 0.0 } else { self.worth(rank) / cost.max(1) as f32 };
        if let Some(typical) = self.typical_cost {
            worth *= weighting::factor(miss_cost(), typical, self.cost_exponents[rank.class().min(TRIAL)]);
        }
        let age = Past::of(rank).age(self.now);
        let worth = if age > self.max_fresh_age { worth * STALE_DISCOUNT } else { worth };
        let idle = age.min(u64::from(u32::MAX)) as u32;
        u64::from(worth.to_bits()) << 32 | u64::from(!idle)
    }
}

/// Ranks are what is kept of an entry's uses.
#[derive(Debug, Default)]
pub(crate) struct Learned {
    ghosts: Ghosts,
    /// Requests that the clock does not count yet, and how many there may be.
    untold: u64,
    most_untold: u64,
    burst: u64,
}

impl Learned {
    /// Counts a request; how many there were.
    #[inline]
    fn tick(&mut self, pool: &Pool) -> u64 {
        let clock = &pool.learning().clock;
        self.untold += 1;
        if self.untold <= self.most_untold {
            return clock.load(Relaxed) + self.untold;
        }
        self.tell(pool)
    }

    /// Adds what was counted to the clock; how far that is.
    #[inline(never)]
    fn tell(&mut self, pool: &Pool) -> u64 {
        let (clock, told) = (&pool.learning().clock, std::mem::take(&mut self.untold));
        if pool.is_of_copies() {
            return clock.load(Relaxed);
        }
        let entries = pool.items();
        self.burst = entries * BURST_PERCENT / 100;
        self.most_untold = (entries / (pool.partitions() as u64 * CLOCK_PARTS)).min(CLOCK_STEP);
        clock.fetch_add(told, Relaxed) + told
    }
}

impl Policy for Learned {
    fn holds(&mut self, entries: usize) {
        self.ghosts.set_entries(entries);
    }

    fn enters(&mut self, pool: &Pool, key: Key, _: u64) -> Rank {
        let now = self.tick(pool);
        let past = self.ghosts.take(key.hash).map(|past| past.used(now, self.burst));
        past.unwrap_or(Past::first(now)).rank()
    }

    /// No request: all are alike, in every partition.
    fn adopts(&mut self, pool: &Pool, _: Key, _: u64) -> Rank {
        Past::first(pool.learning().now()).rank()
    }

    fn used(&mut self, pool: &Pool, _: &dyn Fn() -> u64, rank: Rank, _: u64) -> Rank {
        let now = self.tick(pool);
        Past::of(rank).used(now, self.burst).rank()
    }

    fn judge(&mut self, pool: &Pool, key: Key, rank: Rank, _: u64) -> Verdict {
        self.ghosts.insert(pool, key.hash, Past::of(rank), pool.learning().now() + self.untold);
        Verdict::Goes
    }
}
