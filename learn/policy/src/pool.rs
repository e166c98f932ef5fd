//! What all partitions of one tenant on one node share: the budget, what is used of it, and the stamps of the
//! queues' tails, from which the next victim is chosen.
//!
//! Everything but the ghost window is an atomic read and written with relaxed ordering: a decision made on a
//! value that is a moment old is a slightly worse decision, never a wrong state, because each entry is judged
//! again under its shard's lock. Does not know entries, keys or what a policy's classes mean.

mod learning;
mod tails;
mod warmth;

use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex, Weak};

use crate::ages::Ages;
use crate::evictor::Evictor;
use crate::kind::PolicyKind;
use crate::learned::{self, Learning};
use crate::miss_cost::CostMeter;
use crate::policy::CLASSES;
use crate::seen::{Sample, Seen};
use crate::window::GhostWindow;
use tails::{EMPTY, Tails};

/// How many ghost lists a policy may have.
const GHOSTS: usize = 2;

/// How much of a budget is used, by class.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Usage {
    /// The most the entries may cost together; `u64::MAX` is no limit.
    pub budget: u64,
    /// The summed cost of the entries of each class.
    pub used: [u64; CLASSES],
    /// The number of entries of each class.
    pub items: [u64; CLASSES],
}

impl Usage {
    /// The summed cost of all entries.
    pub fn total(&self) -> u64 {
        self.used.iter().fold(0, |sum, used| sum.saturating_add(*used))
    }
}

/// The shared side of a tenant's policies on a node. A tenant that changes policy gets a new pool.
#[derive(Debug)]
pub struct Pool {
    kind: PolicyKind,
    partitions: usize,
    budget: AtomicU64,
    used: [AtomicU64; CLASSES],
    items: [AtomicU64; CLASSES],
    /// What is used besides entries, which no eviction of single ones gives back.
    standing: AtomicU64,
    /// The pool that it replaces, until the last entries have left that: they count against this budget.
    before: Weak<Pool>,
    ghosts: [GhostWindow; GHOSTS],
    /// When counts of uses are halved.
    ages: Ages,
    /// What the policy steers by, over all partitions; its own affair.
    aim: AtomicU64,
    /// What there is to learn from, and what follows; only where the policy learns.
    learning: Option<Arc<Learning>>,
    /// Whether its entries are copies for other primaries, whose traffic teaches nothing here.
    is_of_copies: bool,
    /// It outlives the pool, because a pool that replaces this one takes it over.
    meter: Arc<CostMeter>,
    /// What is done with a share of the keys.
    sample: Sample,
    /// So many of the highest hashes are in it for shadows.
    shadowed: AtomicU64,
    /// Where the sample is written next, while somebody looks at what it has; held by that one.
    spare: Mutex<Vec<Seen>>,
    /// Whether something was evicted since the pool was last empty.
    evicted: AtomicBool,
    /// The partition that is asked first for the next victim.
    turn: AtomicUsize,
    tails: [Tails; CLASSES],
}

impl Pool {
    /// A pool for policies of `kind` in `partitions` partitions, with room for `budget` (`u64::MAX`: no
    /// limit).
    pub fn new(kind: PolicyKind, partitions: usize, budget: u64) -> Self {
        Pool::with(kind, partitions, budget, (kind == PolicyKind::Learned).then(Arc::default))
    }

    /// The pool of the same tenant's copies for other primaries, without a limit. It goes by this one's clock and table, so a
    /// copy that becomes the primary's keeps its ranks.
    pub fn for_copies(&self) -> Pool {
        Pool { is_of_copies: true, ..Pool::with(self.kind, self.partitions, u64::MAX, self.learning.clone()) }
    }

    /// The same in the place of another, whose entries come over bit by bit.
    #[must_use]
    pub fn replacing(self, before: Weak<Pool>) -> Pool {
        let meter = before.upgrade().map_or_else(|| self.meter.clone(), |before| before.meter.clone());
        Pool { before, meter, ..self }
    }

    fn with(kind: PolicyKind, partitions: usize, budget: u64, learning: Option<Arc<Learning>>) -> Pool {
        let pool = Pool {
            kind,
            partitions,
            budget: AtomicU64::new(budget),
            used: Default::default(),
            items: Default::default(),
            standing: AtomicU64::new(0),
            before: Weak::new(),
            ghosts: Default::default(),
            ages: Ages::default(),
            aim: AtomicU64::new(0),
            learning,
            is_of_copies: false,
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
        pool.aim_sample();
        pool
    }

    /// The kind of policy whose partitions share this pool.
    pub fn kind(&self) -> PolicyKind {
        self.kind
    }

    /// Returns the meter of the tenant's misses. That of a pool of replicas never sees one, so it measures nothing.
    #[inline]
    pub fn meter(&self) -> &CostMeter {
        &self.meter
    }

    /// Whether a rank says the same in both: then entries move from one to the other at once, however many they are.
    pub(crate) fn shares_ranks_with(&self, other: &Pool) -> bool {
        match (&self.learning, &other.learning) {
            (Some(one), Some(other)) => Arc::ptr_eq(one, other),
            _ => self.kind == other.kind && self.kind.ranks_travel(),
        }
    }

    /// How many partitions the table of tails has room for.
    pub fn partitions(&self) -> usize {
        self.partitions
    }

    /// The budget; `u64::MAX` is no limit.
    pub fn budget(&self) -> u64 {
        self.budget.load(Relaxed)
    }

    /// What of the budget is there for entries.
    pub fn room(&self) -> u64 {
        match self.budget() {
            u64::MAX => u64::MAX,
            budget => budget.saturating_sub(self.standing.load(Relaxed)),
        }
    }

    /// Changes the budget. A smaller one takes effect as the owner evicts while [`Pool::over`].
    pub fn set_budget(&self, budget: u64) {
        let before = self.budget.swap(budget, Relaxed);
        if (before == u64::MAX) != (budget == u64::MAX) {
            self.aim_sample();
        }
    }

    /// What is used now. The parts are read one after another, so they may differ by what changes meanwhile.
    pub fn usage(&self) -> Usage {
        Usage {
            budget: self.budget(),
            used: std::array::from_fn(|class| self.used[class].load(Relaxed)),
            items: std::array::from_fn(|class| self.items[class].load(Relaxed)),
        }
    }

    /// All that is used: the summed cost of all entries, and what is taken besides.
    #[inline]
    pub fn used(&self) -> u64 {
        let own = |pool: &Pool| {
            pool.used
                .iter()
                .fold(pool.standing.load(Relaxed), |sum, used| sum.saturating_add(used.load(Relaxed)))
        };
        own(self).saturating_add(self.before.upgrade().map_or(0, |before| own(&before)))
    }

    /// Accounts for what is used whatever entries there are, as long as there are some.
    pub fn hold(&self, cost: u64) {
        self.standing.fetch_add(cost, Relaxed);
    }

    /// The other way.
    pub fn release(&self, cost: u64) {
        let before = self.standing.fetch_sub(cost, Relaxed);
        debug_assert!(before >= cost, "what was held is released once");
    }

    /// The number of entries.
    pub fn items(&self) -> u64 {
        self.usage().items.iter().sum()
    }

    /// Estimates how many of a partition's `entries` will remain. Many are about to be evicted after the budget has shrunk.
    pub(crate) fn entries_that_stay(&self, entries: usize) -> usize {
        let (used, budget) = (self.used(), self.budget());
        let share = if used - used / 8 > budget { budget as f64 / used as f64 } else { 1.0 };
        (entries as f64 * share) as usize
    }

    /// Whether entries must go until the budget is kept.
    #[inline]
    pub fn over(&self) -> bool {
        self.over_with(0)
    }

    /// Whether entries must go before one of cost `incoming` fits.
    #[inline]
    pub fn over_with(&self, incoming: u64) -> bool {
        self.used().saturating_add(incoming) > self.budget()
    }

    /// Where the next victim is to be sought: (partition index, class). `None`: every published tail is
    /// empty.
    ///
    /// The kind names the class from what all partitions use together; of its tails the lowest is taken. If that class
    /// is empty everywhere, the others are tried, but what the kind never evicts.
    pub fn victim(&self) -> Option<(usize, usize)> {
        if let Some(learning) = &self.learning {
            return self.least(learning);
        }
        let first = self.kind.class(self, &self.usage());
        let classes = (0..CLASSES).map(|step| (first + step) % CLASSES);
        classes
            .filter(|class| self.kind.evicts(*class))
            .filter_map(|class| Some((self.lowest(class)?, class)))
            .next()
    }

    /// Where who is worth least was seen, or where to look at more.
    fn least(&self, learning: &Learning) -> Option<(usize, usize)> {
        let mut sweep = learning.sweep();
        let has_entries = |partition: usize| self.tails[0].get(partition) != EMPTY;
        let arms = learning.over(&self.usage());
        match sweep.next(&learning.places(), arms).filter(|partition| has_entries(*partition)) {
            Some(partition) => Some((partition, learned::KNOWN)),
            None => Some((sweep.look_at(self.partitions, has_entries)?, learned::NEXT)),
        }
    }

    /// The partition whose next one ranks lowest in `class`; of several that rank alike, each has its turn.
    fn lowest(&self, class: usize) -> Option<usize> {
        self.tails[class]
            .lowest(self.turn.load(Relaxed))
            .inspect(|partition| self.turn.store(partition + 1, Relaxed))
    }

    /// Whether anything could be evicted.
    pub fn has_victims(&self) -> bool {
        (0..CLASSES).any(|class| self.kind.evicts(class) && self.items[class].load(Relaxed) > 0)
            || self.before.upgrade().is_some_and(|before| before.has_victims())
    }

    /// Writes into the table who is next in a partition. To be called after each change there, while its shard is
    /// still locked; an index outside the pool is ignored.
    pub fn publish(&self, partition: usize, evictor: &mut Evictor) {
        if partition >= self.partitions {
            return;
        }
        if let (Some(look), Some(learning)) = (evictor.look(partition), &self.learning) {
            learning.sweep().publish(partition, look, &learning.places());
        }
        for class in 0..CLASSES {
            let stamp = evictor.floor(class).unwrap_or(EMPTY);
            if self.tails[class].set(partition, stamp)
                && stamp == EMPTY
                && let Some(learning) = &self.learning
            {
                learning.sweep().withdraw(partition);
            }
        }
    }

    /// Takes a partition that has no entries any more out of the table.
    pub fn withdraw(&self, partition: usize) {
        for tails in self.tails.iter().filter(|_| partition < self.partitions) {
            tails.set(partition, EMPTY);
        }
        if let Some(learning) = &self.learning {
            learning.sweep().withdraw(partition);
        }
    }

    /// Accounts for entries that joined `class`, by what they cost together.
    pub(crate) fn charge(&self, class: usize, count: u64, cost: u64) {
        self.used[class].fetch_add(cost, Relaxed);
        self.items[class].fetch_add(count, Relaxed);
    }

    /// Accounts for entries that left `class`, with the cost that they were charged last, together.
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

    /// Accounts for an entry of `class` whose cost changed.
    pub(crate) fn recharge(&self, class: usize, old_cost: u64, new_cost: u64) {
        if new_cost >= old_cost {
            self.used[class].fetch_add(new_cost - old_cost, Relaxed);
        } else {
            self.used[class].fetch_sub(old_cost - new_cost, Relaxed);
        }
    }

    /// Whether something was evicted since the pool was last empty: until then the cache is filling up.
    pub fn has_evicted(&self) -> bool {
        self.evicted.load(Relaxed)
    }

    /// Says that the cache is full.
    pub(crate) fn note_eviction(&self) {
        if !self.has_evicted() {
            self.evicted.store(true, Relaxed);
        }
    }

    /// What all partitions learn together.
    ///
    /// # Panics
    ///
    /// Where the policy does not learn.
    #[inline]
    pub(crate) fn learning(&self) -> &Learning {
        self.learning.as_deref().expect("the pool of a policy that learns")
    }

    /// The order in which ghost lists forget.
    pub(crate) fn ghosts(&self, window: usize) -> &GhostWindow {
        &self.ghosts[window]
    }

    /// What is remembered in ghost lists, by its cost.
    pub(crate) fn remembered(&self, window: usize) -> u64 {
        self.ghosts[window].remembered()
    }

    /// When counts of uses are halved.
    pub(crate) fn ages(&self) -> &Ages {
        &self.ages
    }

    /// What the policy steers by.
    pub(crate) fn aim(&self) -> u64 {
        self.aim.load(Relaxed)
    }

    /// Steers by something else from now on.
    pub(crate) fn set_aim(&self, aim: u64) {
        self.aim.store(aim, Relaxed);
    }
}
