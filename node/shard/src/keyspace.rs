//! One tenant's keys in one partition: index, records, eviction state, counters.
//!
//! ```text
//!   key --hash--> Index --place--> Arena: records          data changes only in `apply`
//!                                    |        '--number--> long values
//!                                 Evictor --> Pool (shared by the tenant's partitions)
//! ```
//! The pool always holds the sum of all costs. A place is good until its entry changes; others are moved by
//! [`Keyspace::settle`] alone. Does not know commands or replies, and judges no expiry by itself.

mod apply;
mod databases;
mod due_fields;
mod sweep;

pub use sweep::Met;

use bytes::Bytes;
use predis_policy::{Entries as _, Eviction, Evictor, Hint, History, Key, PolicyKind, Pool, Rank, Unheeded};

use crate::arena::Place;
use crate::context::Context;
use crate::cost::Cost;
use crate::data::{Data, Discarded, Tiered};
use crate::effect::DeleteReason;
use crate::entry::{Entry, is_over};
use crate::expiring::Expiring;
use crate::hashing::{HashPosition, KeyHasher};
use crate::index::IndexPage;
use crate::machine::Lines;
use crate::record;
use crate::signposts::Signposts;
use crate::stats::{Counters, Stats};
use crate::tier::DeviceFailed;
use crate::watched::Watched;

/// The keys of one tenant in one partition.
pub(crate) struct Keyspace {
    data: Data,
    evictor: Evictor,
    used: u64,
    /// What the pool was told that it takes besides its entries; `None` while it has none.
    standing: Option<u64>,
    expiring: Expiring,
    /// Since a key was first watched.
    watched: Option<Box<Watched>>,
    /// Since a field was first given an expiry.
    due_fields: Option<Box<due_fields::DueFields>>,
    databases: databases::Databases,
    pub(crate) counters: Counters,
}

impl Keyspace {
    /// An empty keyspace; costs are counted by this model, of values that may only say how long they are.
    pub(crate) fn new(
        hasher: KeyHasher,
        cost: (Cost, bool),
        kind: PolicyKind,
        tiered: Option<Box<Tiered>>,
    ) -> Self {
        let mut data = Data::new(hasher, cost);
        data.tiered = tiered;
        Keyspace {
            data,
            evictor: Evictor::new(kind),
            used: 0,
            standing: None,
            expiring: Expiring::default(),
            watched: None,
            due_fields: None,
            databases: Default::default(),
            counters: Counters::default(),
        }
    }

    /// Watches the key with this hash; a number for [`Keyspace::is_unchanged`].
    pub(crate) fn watch(&mut self, hash: u64, tick: u64) -> u64 {
        self.watched.get_or_insert_default().watch(hash, tick)
    }

    /// Whether a key that was watched is known not to have changed since then.
    pub(crate) fn is_unchanged(&self, hash: u64, since: u64) -> bool {
        self.watched.as_ref().is_some_and(|watched| watched.is_unchanged(hash, since))
    }

    /// The number of keys, expired ones that nobody has met yet included.
    pub(crate) fn len(&self) -> usize {
        self.data.index.len()
    }

    /// What index and records have allocated, in bytes; long values not counted.
    pub(crate) fn allocated_bytes(&self) -> (usize, usize) {
        (self.data.index.allocated_bytes(), self.data.arena.allocated_bytes())
    }

    /// Whether there is room for more keys, however large the budget.
    pub(crate) fn has_room(&self) -> bool {
        self.data.arena.has_room()
    }

    /// The entry at a place that [`Keyspace::find`] or a page gave.
    pub(crate) fn entry(&self, at: Place) -> Entry<'_> {
        self.data.entry(at)
    }

    /// What it has on a node with a device.
    #[inline]
    pub(crate) fn tiered(&self) -> Option<&Tiered> {
        self.data.tiered.as_deref()
    }

    /// Brings these keys' strings from the device until the step ends.
    pub(crate) fn bring<'k>(&mut self, keys: impl Iterator<Item = &'k [u8]>) -> Result<(), DeviceFailed> {
        let places: Vec<Place> = keys.filter_map(|key| self.find(self.hash(key), key)).collect();
        self.data.bring(&places)
    }

    /// The hash of a key.
    pub(crate) fn hash(&self, key: &[u8]) -> u64 {
        self.data.hasher.hash(key)
    }

    /// The place of the key with this hash, expired or not.
    pub(crate) fn find(&self, hash: u64, key: &[u8]) -> Option<Place> {
        self.data.find(hash, key)
    }

    /// Prefetches what a search for the key reads first; its hash, for [`Keyspace::record_lines`].
    pub(crate) fn prefetch(&self, key: &[u8]) -> u64 {
        let hash = self.data.hasher.hash(key);
        self.data.index.prefetch(hash);
        hash
    }

    /// Where the record lies that most likely is that of the key with this hash.
    #[inline]
    pub(crate) fn record_lines(&self, hash: u64) -> Option<Lines> {
        let place = self.data.index.find(hash, |_| true)?;
        Some(self.data.arena.lines(Place::from_bits(place)))
    }

    /// Whether the entry has room for an expiry: others live for as long as nobody deletes them.
    #[inline]
    pub(crate) fn may_expire(&self, at: Place) -> bool {
        record::may_expire(self.data.arena.bytes(at))
    }

    /// The same, and what is there.
    #[inline(always)]
    pub(crate) fn seek(&self, hash: u64, key: &[u8]) -> Option<(Place, Entry<'_>)> {
        self.data.seek(hash, key)
    }

    /// Notes that the entry whose key has this hash is changed: that is a use.
    #[inline(always)]
    pub(crate) fn touch(&mut self, cx: &Context<'_>, hash: u64, at: Place) {
        let before = self.data.arena.rank(at);
        let now = self.evictor.written(cx.pool, (hash, &|| self.data.cost_of(at)), before, cx.tick);
        if now != before {
            self.data.set_rank(at, now);
        }
    }

    /// Notes that an entry with this rank was read.
    #[inline(always)]
    pub(crate) fn hit(&mut self, cx: &Context<'_>, hash: u64, at: Place, before: Rank) {
        let now = self.evictor.hit(cx.pool, (hash, &|| self.data.cost_of(at)), before, cx.tick);
        if now != before {
            self.data.set_rank(at, now);
        }
    }

    /// Tells the evictor what an application says of an entry, for so many ticks.
    pub(crate) fn hint(
        &mut self,
        cx: &Context<'_>,
        (hash, at): (u64, Place),
        hint: Hint,
        ticks: u64,
    ) -> Result<(), Unheeded> {
        self.evictor.hint((hash, self.data.arena.rank(at)), hint, cx.tick..cx.tick.saturating_add(ticks))
    }

    /// Tells the evictor of an entry's history elsewhere.
    pub(crate) fn recall(&mut self, cx: &Context<'_>, (hash, at): (u64, Place), history: History) {
        let rank = self.evictor.recall(cx.pool, (hash, self.data.arena.rank(at)), history, cx.tick);
        self.data.set_rank(at, rank);
    }

    /// Lets the evictor judge its next candidate of a class; a victim is removed, and returned with what it cost.
    pub(crate) fn evict(&mut self, cx: &Context<'_>, class: usize) -> Eviction<(Bytes, u64)> {
        match self.evictor.evict(cx.pool, class, cx.tick, &mut self.data) {
            Eviction::Victim(at) => {
                self.counters.count_delete(DeleteReason::Evicted);
                let (key, cost) = (Bytes::copy_from_slice(self.data.entry(at).key()), self.data.cost_of(at));
                let hash = self.data.hasher.hash(&key);
                self.forget(hash, at);
                self.changed(cx, hash, &key);
                Eviction::Victim((key, cost))
            }
            Eviction::Again => Eviction::Again,
            Eviction::Empty => Eviction::Empty,
        }
    }

    /// Removes every key.
    pub(crate) fn clear(&mut self, cx: &Context<'_>) -> Discarded {
        if let Some(watched) = &mut self.watched {
            watched.flushed(|hash| self.data.has_hash(hash));
        }
        self.evictor.clear(cx.pool);
        (self.used, self.expiring, self.due_fields, self.databases) = Default::default();
        let mut empty = Data::new(self.data.hasher, (self.data.cost, self.data.declares));
        empty.tiered = self.tiered().map(Tiered::anew);
        Discarded::new(std::mem::replace(&mut self.data, empty))
    }

    /// Takes leave of the old pool. Where that had another policy, the new one is told about every entry, in hash order:
    /// ticks rise with the hash up to the given one, so that the partitions of a tenant that all do this are still
    /// evicted from evenly.
    pub(crate) fn change_pool(&mut self, cx: &Context<'_>, old_pool: &Pool) {
        old_pool.release(self.standing.take().unwrap_or_default());
        if self.evictor.move_to(cx.pool, old_pool) {
            return;
        }
        self.evictor.clear(old_pool);
        self.evictor = Evictor::new(cx.pool.kind());
        for place in self.page(HashPosition::START, usize::MAX).handles {
            let at = Place::from_bits(place);
            let entry = self.data.entry(at);
            let hash = self.data.hasher.hash(entry.key());
            let tick = ((u128::from(hash) * u128::from(cx.tick)) >> 64) as u64;
            let key = Key { hash, cost: self.data.cost_of(at), expire_at_ms: entry.expire_at_ms() };
            let rank = self.evictor.adopt(cx.pool, key, tick);
            self.data.set_rank(at, rank);
        }
    }

    /// To be called after every change, when nobody holds a place any more: tells the pool who is next, says where the index
    /// is, and gives back room that dead records take.
    #[inline]
    pub(crate) fn settle(&mut self, pool: &Pool, partition: usize, signposts: &Signposts) {
        if let Some(tiered) = &mut self.data.tiered {
            tiered.end_step();
        }
        if self.evictor.has_news() {
            pool.publish(partition, &mut self.evictor);
        }
        if self.standing.is_none() != self.data.index.is_empty() {
            self.stand(pool);
        }
        if self.data.index.has_moved() {
            signposts.set_up(&self.data.index);
        }
        if self.data.arena.is_wasteful() {
            self.data.compact();
        }
    }

    /// What the keyspace counts against its tenant's budget.
    #[inline]
    pub(crate) fn cost(&self) -> u64 {
        self.used + self.standing.unwrap_or_default()
    }

    /// Makes the next [`Keyspace::settle`] publish the eviction candidates, even if they have not changed.
    pub(crate) fn republish(&mut self) {
        self.evictor.republish();
    }

    /// See [`crate::Shard::defragment`].
    pub(crate) fn defragment(
        &mut self,
        step: usize,
        leaves: &dyn Fn(usize) -> bool,
        signposts: &Signposts,
    ) -> bool {
        let goes_on = self.data.defragment(step, leaves);
        // Once, at the end: it takes long for a large index, and a post that is out of date does no harm.
        if !goes_on {
            signposts.set_up(&self.data.index);
        }
        goes_on
    }

    /// Tells the pool what a keyspace takes as such, from its first key to its last.
    #[cold]
    fn stand(&mut self, pool: &Pool) {
        match self.standing.take() {
            Some(standing) => pool.release(standing),
            None => pool.hold(*self.standing.insert(self.data.cost.of_keyspace())),
        }
    }

    /// Places in hash order; see [`crate::index::Index::page`].
    pub(crate) fn page(&self, from: HashPosition, limit: usize) -> IndexPage {
        self.data.page(from, limit)
    }

    /// Every place, in no particular order.
    pub(crate) fn places(&self) -> impl Iterator<Item = Place> + '_ {
        self.data.index.handles().map(Place::from_bits)
    }

    /// A place chosen by chance, all alike unless there are very few; `None` without entries.
    pub(crate) fn random(&self, word: u64) -> Option<Place> {
        self.data.random(word)
    }

    /// No key expires before; found at once, and not always as late as it could be.
    #[inline]
    pub(crate) fn no_expiry_before_ms(&self) -> u64 {
        self.expiring.none_before_ms()
    }

    /// When the first key or field expires, at the earliest.
    pub(crate) fn first_expiry_ms(&self) -> Option<u64> {
        let of_keys = self.data.arena.first_expiry_ms().filter(|_| self.expiring.keys() > 0);
        of_keys.into_iter().chain(self.due_fields.as_ref().and_then(|due| due.first_ms())).min()
    }

    /// Up to `limit` keys whose time has come.
    pub(crate) fn due(&mut self, now_ms: u64, limit: usize) -> Vec<Vec<u8>> {
        let due = self.data.arena.due(now_ms, limit, |at| is_over(at, now_ms));
        self.expiring.look_again(self.first_expiry_ms());
        due.into_iter().map(|at| self.data.entry(at).key().to_vec()).collect()
    }

    /// Counts and sums.
    pub(crate) fn stats(&self) -> Stats {
        Stats {
            keys: self.len() as u64,
            expiring: self.expiring.keys(),
            mean_expire_at_ms: self.expiring.mean_ms(),
            cost: self.cost(),
            counters: self.counters,
        }
    }
}
