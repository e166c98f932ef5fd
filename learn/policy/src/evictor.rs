//! The eviction state of one partition of one tenant: a policy, who is next by it, and what is counted in the pool.
//!
//! The owner keeps a [`Rank`] with each entry and hands it in; what comes back is to be kept instead. Does not know
//! what an entry is.

use std::ops::Range;

use crate::kind::PolicyKind;
use crate::learned::{self, Hint, Look, Unheeded};
use crate::lineup::Lineup;
use crate::miss_cost::MissCost;
use crate::policy::{CLASSES, History, Key, Policy, Verdict};
use crate::pool::Pool;
use crate::rank::Rank;
use crate::seen::{Deed, Seen};

/// An entry that [`Entries::walk`] shows: what takes time to find out is found out when asked for.
pub trait Shown {
    /// The whole hash of its key.
    fn hash(&self) -> u64;

    /// What it takes of the budget.
    fn cost(&self) -> u64;

    /// Returns the cost of missing it.
    fn miss_cost(&self) -> MissCost {
        MissCost::UNKNOWN
    }
}

/// The entries, as their owner has them.
pub trait Entries {
    /// How an entry is found again, for as long as nothing else is done to them.
    type Handle: Copy;

    /// The entry whose key has this hash and that stands here, with its cost; `None`: it is gone, or has moved on.
    fn find(&self, hash: u64, rank: Rank) -> Option<(Self::Handle, u64)>;

    /// Keeps another rank with an entry.
    fn set_rank(&mut self, entry: Self::Handle, rank: Rank);

    /// Some entries in the order of their hashes, from a hash on, each with its rank; and from where to go on, `None` at the
    /// end. An entry that is there throughout is shown, whatever else comes and goes between two calls.
    fn walk(&self, from: u64) -> (impl Iterator<Item = (Rank, impl Shown)>, Option<u64>);
}

/// What [`Evictor::evict`] did.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Eviction<H> {
    /// This entry is the victim. It is taken off the pool already: its owner removes it, without [`Evictor::remove`].
    Victim(H),
    /// Another one may be better now: publish and choose again. Only finitely many of these follow each other without
    /// a use between them.
    Again,
    /// The class has no entry here: publish and choose again.
    Empty,
}

/// How it is found who is next.
enum Order {
    /// The ranks say it.
    Ranks(Box<Lineup>),
    /// What entries are worth changes with time, and is looked up for some.
    Worth {
        /// The partition's number in its pool.
        partition: u32,
        /// It is allocated at the first eviction or hint.
        look: Option<Box<Look>>,
    },
}

/// One partition's.
pub struct Evictor {
    policy: Box<dyn Policy>,
    order: Order,
    items: [usize; CLASSES],
    used: [u64; CLASSES],
    has_news: bool,
}

impl Evictor {
    /// Of no entries, by this policy.
    pub fn new(kind: PolicyKind) -> Evictor {
        Evictor {
            policy: kind.build(),
            order: if kind == PolicyKind::Learned {
                Order::Worth { partition: 0, look: None }
            } else {
                Order::Ranks(Box::default())
            },
            items: [0; CLASSES],
            used: [0; CLASSES],
            has_news: true,
        }
    }

    #[inline]
    fn entries(&self) -> usize {
        self.items.iter().sum()
    }

    fn add(&mut self, pool: &Pool, class: usize, cost: u64) {
        // An empty class was published as such, whoever is still lined up there.
        self.has_news |= self.items[class] == 0;
        self.items[class] += 1;
        self.used[class] += cost;
        pool.charge(class, 1, cost);
    }

    fn take(&mut self, pool: &Pool, class: usize, cost: u64) {
        self.items[class] -= 1;
        self.used[class] -= cost;
        pool.discharge(class, 1, cost);
    }

    /// Whether it has to be published since this was last asked: another one may be next, and rank lower than who was.
    #[inline]
    pub fn has_news(&mut self) -> bool {
        std::mem::take(&mut self.has_news)
    }

    /// Asks to be published again, after the pool has withdrawn this partition's candidates.
    pub fn republish(&mut self) {
        self.has_news = true;
    }

    /// A key entered.
    pub fn insert(&mut self, pool: &Pool, key: Key, miss_cost: MissCost, tick: u64) -> Rank {
        pool.note_miss_cost(miss_cost);
        self.policy.holds(self.entries() + 1);
        let rank = self.policy.enters(pool, key, tick);
        let rank = self.in_arm(pool, key.hash, rank);
        if pool.sample().has(key.hash) {
            let Key { hash, cost, expire_at_ms } = key;
            pool.sample().see(Seen { hash, deed: Deed::Entered, cost, expire_at_ms, miss_cost, rank });
        }
        self.entered(pool, key, rank)
    }

    /// A key that was there before comes under this policy; where that goes by ticks, as if it entered at this one.
    pub fn adopt(&mut self, pool: &Pool, key: Key, tick: u64) -> Rank {
        self.policy.holds(self.entries() + 1);
        let rank = self.policy.adopts(pool, key, tick);
        let rank = self.in_arm(pool, key.hash, rank);
        self.entered(pool, key, rank)
    }

    /// An entry that stands so in the pool that this one was forked from.
    pub fn resume(&mut self, pool: &Pool, hash: u64, rank: Rank, cost: u64) {
        self.policy.holds(self.entries() + 1);
        self.add(pool, rank.class(), cost);
        self.note(rank, hash);
    }

    /// Where a policy learns, an entry's class is the arm of the trial that its key is in.
    #[inline]
    fn in_arm(&self, pool: &Pool, hash: u64, rank: Rank) -> Rank {
        match self.order {
            Order::Ranks(_) => rank,
            Order::Worth { .. } => pool.learning().in_arm(hash, rank),
        }
    }

    fn entered(&mut self, pool: &Pool, key: Key, rank: Rank) -> Rank {
        self.add(pool, rank.class(), key.cost);
        self.note(rank, key.hash);
        rank
    }

    /// Records a read of the key with this hash. Its size and its miss cost are looked up only if they are needed.
    #[inline(always)]
    pub fn hit(
        &mut self,
        pool: &Pool,
        entry: (u64, &dyn Fn() -> u64),
        rank: Rank,
        miss_cost: impl FnOnce() -> MissCost,
        tick: u64,
    ) -> Rank {
        self.used(pool, entry, rank, miss_cost, tick, Deed::Hit)
    }

    /// The same for a key that was changed: a use, but no hit.
    #[inline(always)]
    pub fn written(&mut self, pool: &Pool, entry: (u64, &dyn Fn() -> u64), rank: Rank, tick: u64) -> Rank {
        self.used(pool, entry, rank, || MissCost::UNKNOWN, tick, Deed::Written)
    }

    #[inline(always)]
    fn used(
        &mut self,
        pool: &Pool,
        (hash, cost): (u64, &dyn Fn() -> u64),
        rank: Rank,
        miss_cost: impl FnOnce() -> MissCost,
        tick: u64,
        deed: Deed,
    ) -> Rank {
        let now = self.policy.used(pool, cost, rank, tick);
        let now = self.in_arm(pool, hash, now);
        if now != rank {
            self.moved(pool, (hash, cost), (rank, now));
        }
        if pool.sample().has(hash) {
            let cost = cost();
            let miss_cost = miss_cost();
            pool.sample().see(Seen { hash, deed, cost, expire_at_ms: None, miss_cost, rank: now });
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

    /// The entry stands there from now on.
    #[inline]
    fn note(&mut self, rank: Rank, hash: u64) {
        let items = &self.items;
        if let Order::Ranks(lineup) = &mut self.order {
            self.has_news |= lineup.note(rank, hash, || items.iter().sum());
        }
    }

    fn changed_class(&mut self, pool: &Pool, cost: u64, (before, now): (usize, usize)) {
        // Added first: the pool is not empty in between.
        self.add(pool, now, cost);
        self.take(pool, before, cost);
    }

    /// The key expires at another time than before, or no more.
    pub fn expires(&mut self, pool: &Pool, key: Key, rank: Rank, tick: u64) -> Rank {
        let now = self.policy.expires(pool, key, rank, tick);
        if now != rank {
            self.moved(pool, (key.hash, &|| key.cost), (rank, now));
        }
        now
    }

    /// The key with this hash has a history elsewhere, which counts where the policy keeps its like.
    pub fn recall(&mut self, pool: &Pool, (hash, rank): (u64, Rank), history: History, tick: u64) -> Rank {
        let now = pool.kind().with_history(rank, history, tick);
        if now != rank {
            self.note(now, hash);
        }
        now
    }

    /// The entry's cost changed.
    pub fn resize(&mut self, pool: &Pool, rank: Rank, (before, now): (u64, u64)) {
        self.used[rank.class()] = self.used[rank.class()] - before + now;
        pool.recharge(rank.class(), before, now);
    }

    /// The key with this hash was deleted or expired.
    pub fn remove(&mut self, pool: &Pool, hash: u64, rank: Rank, cost: u64) {
        if pool.sample().has(hash) {
            pool.sample().see(Seen { rank, ..Seen::new(hash, Deed::Left, cost, None) });
        }
        if let Order::Worth { look: Some(look), .. } = &mut self.order {
            look.hints.forget(hash);
        }
        self.take(pool, rank.class(), cost);
    }

    /// Takes a hint for the entry with this hash and rank, from one tick until another.
    ///
    /// # Errors
    /// Why it is of no effect.
    pub fn hint(&mut self, entry: (u64, Rank), hint: Hint, ticks: Range<u64>) -> Result<(), Unheeded> {
        let entries = self.entries();
        let Order::Worth { look, .. } = &mut self.order else { return Err(Unheeded::Policy) };
        let look = look.get_or_insert_default();
        look.hints.expire(ticks.start);
        look.hints.give(entry, hint, ticks.end, entries)
    }

    /// No entry of the class ranks below this; `None`: there is none, or no such class.
    pub(crate) fn floor(&self, class: usize) -> Option<u64> {
        match &self.order {
            Order::Ranks(lineup) => (*self.items.get(class)? > 0).then(|| lineup.floor(class).order()),
            // Which are next is for the sweep to say; here it counts whether there are any.
            Order::Worth { .. } => (class == 0 && self.entries() > 0).then_some(0),
        }
    }

    /// What the pool has not heard of yet, where it keeps who is next; this is the partition's number there.
    #[inline]
    pub(crate) fn look(&mut self, partition: usize) -> Option<&mut Look> {
        match &mut self.order {
            Order::Worth { partition: own, look } => {
                *own = partition as u32;
                look.as_deref_mut().filter(|look| look.has_samples())
            }
            Order::Ranks(_) => None,
        }
    }

    /// Judges the class's next candidate.
    pub fn evict<E: Entries>(
        &mut self,
        pool: &Pool,
        class: usize,
        tick: u64,
        entries: &mut E,
    ) -> Eviction<E::Handle> {
        self.has_news = true;
        let count = self.entries();
        let lineup = match &mut self.order {
            Order::Ranks(lineup) => lineup,
            Order::Worth { .. } => return self.evict_least(pool, class, tick, entries),
        };
        if self.items.get(class).is_none_or(|items| *items == 0) {
            return Eviction::Empty;
        }
        pool.note_eviction();
        // By this it was compared with other partitions: another one may be better than whoever is next instead.
        let compared = lineup.floor(class);
        if lineup.runs_out(class, count) {
            lineup.look(count, entries);
        }
        while let Some((rank, hash)) = lineup.first(class) {
            let Some((entry, cost)) = entries.find(hash, rank) else {
                lineup.pass(class);
                continue;
            };
            if rank != compared {
                break;
            }
            lineup.pass(class);
            // When it expires counts no more.
            let key = Key { hash, cost, expire_at_ms: None };
            return match self.policy.judge(pool, key, rank, tick) {
                Verdict::Goes => {
                    self.take(pool, class, cost);
                    Eviction::Victim(entry)
                }
                Verdict::Stays(now) => {
                    entries.set_rank(entry, now);
                    self.moved(pool, (hash, &|| cost), (rank, now));
                    Eviction::Again
                }
            };
        }
        Eviction::Again
    }

    /// Takes who is worth least of those that were looked at, or looks at some more.
    fn evict_least<E: Entries>(
        &mut self,
        pool: &Pool,
        class: usize,
        tick: u64,
        entries: &E,
    ) -> Eviction<E::Handle> {
        let Order::Worth { partition, look } = &mut self.order else { return Eviction::Again };
        if class > learned::NEXT || self.items.iter().all(|items| *items == 0) {
            return Eviction::Empty;
        }
        pool.note_eviction();
        let learning = pool.learning();
        let look = look.get_or_insert_default();
        look.hints.expire(tick);
        if class == learned::NEXT {
            look.go_on(&learning.places(), entries);
            return Eviction::Again;
        }
        let arms = learning.over(&pool.usage());
        let taken = learning.sweep().take(*partition as usize, &learning.places(), arms);
        let taken = taken.filter(|next| next.hint == look.hints.of(|| next.hash, next.rank));
        let found = taken.and_then(|next| Some((next, entries.find(next.hash, next.rank)?)));
        let Some((next, (entry, cost))) = found else { return Eviction::Again };
        look.hints.forget(next.hash);
        learning.sweep().gone(pool.items());
        self.policy.judge(pool, Key { hash: next.hash, cost, expire_at_ms: None }, next.rank, tick);
        self.take(pool, next.rank.class(), cost);
        Eviction::Victim(entry)
    }

    /// Has every entry counted in another pool from now on, and keeps their order; what left is remembered no more. Whether
    /// it did: nothing is changed where the pools have different policies, or ranks that say something else in each. Takes no
    /// longer for many entries than for few.
    pub fn move_to(&mut self, pool: &Pool, from: &Pool) -> bool {
        if !pool.shares_ranks_with(from) {
            return false;
        }
        for class in 0..CLASSES {
            let (count, cost) = (self.items[class] as u64, self.used[class]);
            pool.charge(class, count, cost);
            from.discharge(class, count, cost);
        }
        self.policy = pool.kind().build();
        self.policy.holds(self.entries());
        self.has_news = true;
        true
    }

    /// Forgets every entry and what was remembered of earlier ones, and takes their cost off the pool. To be called
    /// before it is dropped, too, when the pool lives on.
    pub fn clear(&mut self, pool: &Pool) {
        for class in 0..CLASSES {
            pool.discharge(class, self.items[class] as u64, self.used[class]);
        }
        *self = Evictor::new(pool.kind());
    }
}
