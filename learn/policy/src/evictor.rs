//! The eviction state of one partition of one tenant: the policy, its candidates, and the partition's share of the pool's
//! usage.
//!
//! The owner stores a [`Rank`] with each entry, passes it to these methods, and stores the rank that they return.

use std::ops::Range;

use crate::candidates::{Candidate, Candidates};
use crate::history::History;
use crate::kind::PolicyKind;
use crate::learned::{self, Hint, HintError, Samples};
use crate::miss_cost::MissCost;
use crate::policy::{CLASSES, Key, Policy, SAMPLE, Verdict};
use crate::pool::Pool;
use crate::rank::Rank;
use crate::redis_lfu::Sampler;
use crate::sample::{AccessKind, SampledAccess};

/// An entry that [`Entries::walk`] visits. Its properties are computed on demand, because they may cause cache misses.
pub trait EntryInfo {
    /// Returns the full hash of its key.
    fn hash(&self) -> u64;

    /// Returns its share of the budget.
    fn cost(&self) -> u64;

    /// Returns the cost of missing it.
    fn miss_cost(&self) -> MissCost {
        MissCost::UNKNOWN
    }
}

/// The owner's table of entries.
pub trait Entries {
    /// Identifies an entry until the table changes.
    type Handle: Copy;

    /// Returns the entry with this hash and rank, and its cost. Returns `None` if it was removed or has another rank.
    fn find(&self, hash: u64, rank: Rank) -> Option<(Self::Handle, u64)>;

    /// Announces the hashes that the next two calls of [`Entries::find`] after the coming one are likely to ask for.
    fn prefetch(&self, _next: u64, _after_next: u64) {}

    /// Stores an entry's new rank.
    fn set_rank(&mut self, entry: Self::Handle, rank: Rank);

    /// Returns a batch of entries in hash order, beginning at `from`, and the position of the next batch if there is one. A
    /// full pass visits every entry that exists throughout it.
    fn walk(&self, from: u64) -> (impl Iterator<Item = (Rank, impl EntryInfo)>, Option<u64>);

    /// Returns the rank and the hash of an entry that `seed` selects at random.
    fn random(&self, seed: u64) -> Option<(Rank, u64)> {
        let first_from = |from| self.walk(from).0.next().map(|(rank, entry)| (rank, entry.hash()));
        first_from(seed).or_else(|| first_from(0))
    }
}

/// What [`Evictor::evict`] did.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Eviction<H> {
    /// This entry is evicted. The pool no longer counts it, so its owner must remove it without calling [`Evictor::remove`].
    Victim(H),
    /// Another partition may have a better candidate now, so the owner must publish and choose again. This happens only a
    /// finite number of times between two accesses.
    Again,
    /// The class is empty in this partition, so the owner must publish and choose again.
    Empty,
}

/// How eviction candidates are found.
enum Order {
    /// Ranks are compared directly.
    Ranks(Box<Candidates>),
    /// A few random entries are compared, as in Redis.
    Sampled(Box<Sampler>),
    /// Priorities change with time, so they are computed for a sample of the entries.
    /// The samples are allocated at the first eviction or hint.
    HitDensity(Option<Box<Samples>>),
}

/// The eviction state of one partition.
pub struct Evictor {
    policy: Box<dyn Policy>,
    order: Order,
    items: [usize; CLASSES],
    used: [u64; CLASSES],
    /// The partition's number in its pool, which is known once it has been published.
    partition: u32,
    has_changed: bool,
}

impl Evictor {
    /// Creates the state of an empty partition.
    pub fn new(kind: PolicyKind) -> Evictor {
        Evictor {
            policy: kind.build(),
            order: if kind == PolicyKind::Learned {
                Order::HitDensity(None)
            } else if kind.is_redis_lfu() {
                Order::Sampled(Box::new(Sampler::new(kind)))
            } else {
                Order::Ranks(Box::default())
            },
            items: [0; CLASSES],
            used: [0; CLASSES],
            partition: 0,
            has_changed: true,
        }
    }

    #[inline]
    fn entries(&self) -> usize {
        self.items.iter().sum()
    }

    fn add(&mut self, pool: &Pool, class: usize, cost: u64) {
        // An empty class was published as empty, even if its queue still has stale candidates.
        self.has_changed |= self.items[class] == 0;
        self.items[class] += 1;
        // How often a partition is sampled depends on its size.
        self.has_changed |= matches!(self.order, Order::Sampled(_)) && self.items[class].is_power_of_two();
        self.used[class] += cost;
        pool.charge(class, 1, cost);
    }

    fn take(&mut self, pool: &Pool, class: usize, cost: u64) {
        self.items[class] -= 1;
        self.used[class] -= cost;
        pool.discharge(class, 1, cost);
    }

    /// Returns true if the partition must be published again, because it may have a lower candidate. Clears that flag.
    #[inline]
    pub fn take_changed(&mut self) -> bool {
        std::mem::take(&mut self.has_changed)
    }

    /// Asks to be published again, after the pool has withdrawn this partition's candidates.
    pub fn republish(&mut self) {
        self.has_changed = true;
    }

    /// Records a new key, and returns its rank.
    pub fn insert(&mut self, pool: &Pool, key: Key, miss_cost: MissCost, tick: u64) -> Rank {
        pool.note_miss_cost(miss_cost, Some(key.cost));
        self.policy.set_entries(self.entries() + 1);
        let rank = self.policy.on_insert(pool, key, tick);
        let rank = self.in_arm(pool, key.hash, rank);
        if pool.sample().has(key.hash) {
            let Key { hash, cost, expire_at_ms } = key;
            pool.sample().record(SampledAccess {
                hash,
                kind: AccessKind::Inserted,
                cost,
                expire_at_ms,
                miss_cost,
                is_protected: !miss_cost.is_rebuildable(),
                rank,
            });
        }
        self.entered(pool, key, rank)
    }

    /// Returns an entry's rank with protection, unless its miss cost shows that it can be rebuilt.
    #[inline]
    pub fn protect_unless_rebuildable(&self, rank: Rank, miss_cost: MissCost) -> Rank {
        self.protect(rank, !miss_cost.is_rebuildable())
    }

    /// Returns an entry's rank with or without protection. Under `learned`, a protected entry is kept for as long as LRU
    /// would keep it.
    #[inline]
    pub fn protect(&self, rank: Rank, is_protected: bool) -> Rank {
        match self.order {
            Order::HitDensity(_) => learned::with_protection(rank, is_protected),
            Order::Ranks(_) | Order::Sampled(_) => rank,
        }
    }

    /// Records an existing key that comes from another policy, as if it had been inserted at `tick`. Returns its rank.
    pub fn adopt(&mut self, pool: &Pool, key: Key, tick: u64) -> Rank {
        self.policy.set_entries(self.entries() + 1);
        let rank = self.policy.on_adopt(pool, key, tick);
        let rank = self.in_arm(pool, key.hash, rank);
        self.entered(pool, key, rank)
    }

    /// Records an entry that keeps its rank from the pool that `pool` was forked from.
    pub fn resume(&mut self, pool: &Pool, hash: u64, rank: Rank, cost: u64) {
        self.policy.set_entries(self.entries() + 1);
        self.add(pool, rank.class(), cost);
        self.note(rank, hash);
    }

    /// Under `learned`, sets the rank's class to the key's experiment arm.
    #[inline]
    fn in_arm(&self, pool: &Pool, hash: u64, rank: Rank) -> Rank {
        match self.order {
            Order::Ranks(_) | Order::Sampled(_) => rank,
            Order::HitDensity(_) => pool.learning().in_arm(hash, rank),
        }
    }

    fn entered(&mut self, pool: &Pool, key: Key, rank: Rank) -> Rank {
        self.add(pool, rank.class(), key.cost);
        self.note(rank, key.hash);
        rank
    }

    /// Records a hit or a write of the key with this hash, and returns its new rank. Its size and its miss cost are looked up only if
    /// they are needed.
    #[inline(always)]
    pub fn note_access(
        &mut self,
        pool: &Pool,
        (hash, cost): (u64, &dyn Fn() -> u64),
        rank: Rank,
        miss_cost: impl FnOnce() -> MissCost,
        tick: u64,
        kind: AccessKind,
    ) -> Rank {
        let now = self.policy.on_access(pool, cost, rank, tick);
        let now = self.in_arm(pool, hash, now);
        if now != rank {
            self.moved(pool, (hash, cost), (rank, now));
        }
        if pool.sample().has(hash) {
            let cost = cost();
            let miss_cost = miss_cost();
            pool.sample().record(SampledAccess {
                hash,
                kind,
                cost,
                expire_at_ms: None,
                miss_cost: if kind == AccessKind::Hit { miss_cost } else { MissCost::UNKNOWN },
                is_protected: !miss_cost.is_rebuildable(),
                rank: now,
            });
        }
        now
    }

    #[inline]
    fn moved(&mut self, pool: &Pool, (hash, cost): (u64, &dyn Fn() -> u64), (before, now): (Rank, Rank)) {
        if before.class() != now.class() {
            self.changed_class(pool, cost(), (before.class(), now.class()));
        }
        self.note(now, hash);
    }

    /// Tells the candidate queue of an entry's new rank.
    #[inline]
    fn note(&mut self, rank: Rank, hash: u64) {
        let items = &self.items;
        match &mut self.order {
            Order::Ranks(candidates) => {
                self.has_changed |= candidates.note(rank, hash, || items.iter().sum())
            }
            Order::Sampled(sampler) => sampler.note(rank, hash, items.iter().sum()),
            Order::HitDensity(_) => {}
        }
    }

    fn changed_class(&mut self, pool: &Pool, cost: u64, (before, now): (usize, usize)) {
        // The entry is added first, so that the pool never appears to be empty.
        self.add(pool, now, cost);
        self.take(pool, before, cost);
    }

    /// Returns an entry's rank after its expiry time was changed or removed.
    pub fn on_expiry_change(&mut self, pool: &Pool, key: Key, rank: Rank, tick: u64) -> Rank {
        let now = self.policy.on_expiry_change(pool, key, rank, tick);
        if now != rank {
            self.moved(pool, (key.hash, &|| key.cost), (rank, now));
        }
        now
    }

    /// Returns the rank of an entry that has had `history` elsewhere. What the policy does not track is ignored.
    pub fn restore(&mut self, pool: &Pool, key: Key, rank: Rank, history: History, tick: u64) -> Rank {
        let now = self.policy.restore(pool, key.cost, rank, history, tick);
        let now = self.in_arm(pool, key.hash, now);
        if now != rank {
            self.moved(pool, (key.hash, &|| key.cost), (rank, now));
        }
        now
    }

    /// Records a change in an entry's cost.
    pub fn resize(&mut self, pool: &Pool, rank: Rank, (before, now): (u64, u64)) {
        self.used[rank.class()] = self.used[rank.class()] - before + now;
        pool.recharge(rank.class(), before, now);
    }

    /// Records that the key with this hash was deleted or has expired.
    pub fn remove(&mut self, pool: &Pool, hash: u64, rank: Rank, cost: u64) {
        if pool.sample().has(hash) {
            pool.sample()
                .record(SampledAccess { rank, ..SampledAccess::new(hash, AccessKind::Removed, cost, None) });
        }
        if let Order::HitDensity(Some(samples)) = &mut self.order {
            samples.hints.forget(hash);
        }
        self.take(pool, rank.class(), cost);
    }

    /// Records a hint for the entry with this hash and rank. It is valid during `ticks`.
    ///
    /// # Errors
    /// Returns the reason if the hint has no effect.
    pub fn hint(&mut self, entry: (u64, Rank), hint: Hint, ticks: Range<u64>) -> Result<(), HintError> {
        let entries = self.entries();
        let Order::HitDensity(samples) = &mut self.order else { return Err(HintError::Policy) };
        let samples = samples.get_or_insert_default();
        samples.hints.expire(ticks.start);
        samples.hints.give(entry, hint, ticks.end, entries)
    }

    /// Returns a lower bound on the orders in `class`, or `None` if the class is empty.
    pub(crate) fn floor(&self, class: usize) -> Option<u64> {
        match &self.order {
            Order::Ranks(candidates) => {
                (*self.items.get(class)? > 0).then(|| candidates.floor(class).order())
            }
            Order::Sampled(sampler) => {
                (class == 0 && self.items[0] > 0).then(|| sampler.next_turn(self.items[0]))
            }
            // The sweep holds the candidates, so the pool only needs to know whether the partition has entries.
            Order::HitDensity(_) => (class == 0 && self.entries() > 0).then_some(0),
        }
    }

    /// Returns the samples that have not been published yet, and records the partition's number in its pool.
    #[inline]
    pub(crate) fn samples(&mut self, partition: usize) -> Option<&mut Samples> {
        self.partition = partition as u32;
        let Order::HitDensity(samples) = &mut self.order else { return None };
        samples.as_deref_mut().filter(|samples| samples.has_samples())
    }

    /// Evaluates the next candidate of `class`.
    pub fn evict<E: Entries>(
        &mut self,
        pool: &Pool,
        class: usize,
        tick: u64,
        entries: &mut E,
    ) -> Eviction<E::Handle> {
        self.has_changed = true;
        let count = self.entries();
        let evictable = match self.order {
            Order::Ranks(_) => self.items.get(class).copied().unwrap_or(0),
            _ if class > SAMPLE => 0,
            Order::Sampled(_) => self.items[0],
            Order::HitDensity(_) => count,
        };
        if evictable == 0 {
            return Eviction::Empty;
        }
        pool.note_eviction();
        let partition = self.partition as usize;
        let candidate = match &mut self.order {
            Order::Ranks(candidates) => {
                // The pool chose this partition for this rank. If that candidate is stale, another partition may have a better one.
                let compared = candidates.floor(class);
                let first = candidates.first(class, count, entries);
                first.filter(|first| first.rank == compared).inspect(|_| candidates.pass(class))
            }
            Order::Sampled(sampler) => {
                if class == SAMPLE {
                    sampler.take_turn(pool, evictable);
                    sampler.sample(pool, partition, entries, count, tick);
                }
                pool.lfu_candidates().take(partition, entries)
            }
            Order::HitDensity(samples) => {
                least_valuable(samples.get_or_insert_default(), pool, partition, class, tick, entries)
            }
        };
        let Some(Candidate { rank, hash, entry, cost }) = candidate else { return Eviction::Again };
        // The expiry time plays no part in the verdict.
        match self.policy.on_candidate(pool, Key { hash, cost, expire_at_ms: None }, rank, tick) {
            Verdict::Evict => {
                self.take(pool, rank.class(), cost);
                Eviction::Victim(entry)
            }
            Verdict::Keep(now) => {
                entries.set_rank(entry, now);
                self.moved(pool, (hash, &|| cost), (rank, now));
                Eviction::Again
            }
        }
    }

    /// Moves all entries to another pool in constant time. They keep their order, but the ghost lists are dropped. Returns
    /// false, and changes nothing, if ranks have another meaning in that pool.
    pub fn move_to(&mut self, pool: &Pool, from: &Pool) -> bool {
        if !pool.shares_ranks_with(from) {
            return false;
        }
        for class in 0..CLASSES {
            let (count, cost) = (self.items[class] as u64, self.used[class]);
            pool.charge(class, count, cost);
            from.discharge(class, count, cost);
        }
        if let Order::Sampled(sampler) = &mut self.order {
            sampler.reset_turn();
        }
        self.policy = pool.kind().build();
        self.policy.set_entries(self.entries());
        self.has_changed = true;
        true
    }

    /// Removes all entries and ghosts, and releases their cost. It must be called before the evictor is dropped, unless the
    /// pool is dropped too.
    pub fn clear(&mut self, pool: &Pool) {
        for class in 0..CLASSES {
            pool.discharge(class, self.items[class] as u64, self.used[class]);
        }
        *self = Evictor::new(pool.kind());
    }
}

/// Returns the sweep's best candidate if it is in `partition`, or samples more entries if `class` asks for that.
fn least_valuable<E: Entries>(
    samples: &mut Samples,
    pool: &Pool,
    partition: usize,
    class: usize,
    tick: u64,
    entries: &E,
) -> Option<Candidate<E::Handle>> {
    let learning = pool.learning();
    samples.hints.expire(tick);
    if class == SAMPLE {
        samples.sample(&learning.priorities(), entries);
        return None;
    }
    let arms = learning.over(&pool.usage());
    let next = learning.sweep().take(partition, &learning.priorities(), arms);
    let next = next.filter(|next| next.hint == samples.hints.of(|| next.hash, next.rank))?;
    let (entry, cost) = entries.find(next.hash, next.rank)?;
    samples.hints.forget(next.hash);
    learning.sweep().note_eviction(pool.items());
    Some(Candidate { rank: next.rank, hash: next.hash, entry, cost })
}
