//! [`Keyspace`] holds one tenant's keys in one partition: the index, the records, the eviction state and the counters.
//!
//! ```text
//!   key --hash--> Index --place--> Arena: records          data changes only in `apply`
//!                                    |        '--slot number--> out-of-line values
//!                                 Evictor --> Pool (shared by the tenant's partitions)
//! ```
//! The pool always holds the sum of all costs. A place is valid until its entry changes or
//! [`Keyspace::finish_operation`] compacts the arena; nothing else moves a record. A keyspace does not handle commands
//! or replies, and its lookups do not check expiry.

mod apply;
mod databases;
mod due_fields;
mod feeds;
mod profiles;
mod sweep;

pub use feeds::{FeedPosition, FeedsState};
pub use sweep::Met;

use std::borrow::Cow;

use bytes::Bytes;
use predis_policy::{
    AccessKind, Entries as _, Eviction, Evictor, Hint, HintError, MissCost, PolicyKind, Pool, Rank,
};
use predis_types::Database;

use crate::arena::Place;
use crate::context::Context;
use crate::cost::Cost;
use crate::data::{Data, Discarded, Tiered};
use crate::effect::{DeleteReason, Effect};
use crate::entry::{Entry, has_expired};
use crate::expiring::Expiring;
use crate::export::Exports;
use crate::hashing::{HashPosition, KeyHasher};
use crate::index::IndexPage;
use crate::machine::{CacheLines, address_of};
use crate::prefetch_directory::Publisher;
use crate::reclaim::Reclaimer;
use crate::record;
use crate::request::Request;
use crate::same::same;
use crate::shard::{Evicted, KeyFilter};
use crate::stats::{Counters, Stats};
use crate::tier::DeviceFailed;
use crate::watched::Watched;

/// The keys of one tenant in one partition.
pub(crate) struct Keyspace {
    data: Data,
    /// The key that [`Keyspace::locate`] found last. Whatever moves or frees a record updates or clears this.
    last_found: Option<Found>,
    evictor: Evictor,
    /// The total cost of the entries.
    used: u64,
    /// Whether the fixed overhead is charged to the pool, as it is while the keyspace has keys.
    is_charged: bool,
    /// The miss cost that the last write has given its key, until the store takes it for the journal.
    pub(crate) measured: MissCost,
    expiring: Expiring,
    /// The state for WATCH, allocated when a key is first watched.
    watched: Option<Box<Watched>>,
    /// Tracks hashes with expiring fields. Allocated when a field first gets an expiry time.
    due_fields: Option<Box<due_fields::DueFields>>,
    /// The changes that search indexes have yet to take. Allocated while the tenant has an index.
    feeds: Option<Box<feeds::Feeds>>,
    databases: databases::Databases,
    pub(crate) counters: Counters,
    /// Set if other threads prefetch the keys.
    publisher: Option<Publisher>,
    /// The snapshots and the feed in Redis's formats. They must be told of every change before it is made.
    pub(crate) exports: Option<Box<Exports>>,
}

// Every tenant has a keyspace in every partition, so what few of them need is allocated on demand. The limit is a size class of
// the allocator.
const _: () = assert!(size_of::<Keyspace>() <= 640);

/// The result of a search in the index.
#[derive(Clone, Copy)]
struct Found {
    hash: u64,
    at: Place,
}

impl Keyspace {
    /// Creates an empty keyspace. For `declared_sizes`, see [`crate::Shard::with_declared_sizes`].
    pub(crate) fn new(
        hasher: KeyHasher,
        cost: Cost,
        declared_sizes: bool,
        kind: PolicyKind,
        tiered: Option<Box<Tiered>>,
        reclaimer: Option<Reclaimer>,
        publisher: Option<Publisher>,
    ) -> Self {
        let mut data = Data::new(hasher, (cost, declared_sizes));
        data.tiered = tiered;
        data.reclaimer = reclaimer;
        Keyspace {
            data,
            last_found: None,
            evictor: Evictor::new(kind),
            used: 0,
            is_charged: false,
            measured: MissCost::UNKNOWN,
            expiring: Expiring::default(),
            watched: None,
            due_fields: None,
            feeds: None,
            databases: Default::default(),
            counters: Counters::default(),
            publisher,
            exports: None,
        }
    }

    /// Starts watching the key with this hash. Returns a version to pass to [`Keyspace::is_unchanged`].
    pub(crate) fn watch(&mut self, hash: u64, tick: u64) -> u64 {
        self.watched.get_or_insert_default().watch(hash, tick)
    }

    /// Returns true if a watched key is known not to have changed since [`Keyspace::watch`] returned `since`.
    pub(crate) fn is_unchanged(&self, hash: u64, database: Database, since: u64) -> bool {
        let watched = self.watched.as_ref().filter(|watched| !watched.is_swapped(database, since));
        watched.is_some_and(|watched| watched.is_unchanged(hash, since))
    }

    /// Returns the version of a watched key, which an undo restores.
    #[inline]
    pub(crate) fn watch_version(&mut self, hash: u64) -> Option<&mut u64> {
        self.watched.as_mut()?.version(hash)
    }

    /// Returns the number of keys, including expired keys that have not been removed yet.
    pub(crate) fn len(&self) -> usize {
        self.data.index.len()
    }

    /// Returns the bytes allocated for the index and for the records, in that order. Out-of-line values are not
    /// included.
    pub(crate) fn allocated_bytes(&self) -> (usize, usize) {
        (self.data.index.allocated_bytes(), self.data.arena.allocated_bytes())
    }

    /// Returns true if the arena can hold more records. This limit is independent of the budget.
    pub(crate) fn has_key_capacity(&self) -> bool {
        self.data.arena.has_room()
    }

    /// Returns the index and the records.
    pub(crate) fn data(&self) -> &Data {
        &self.data
    }

    /// Returns the entry at a place obtained from [`Keyspace::find`] or from a page.
    pub(crate) fn entry(&self, at: Place) -> Entry<'_> {
        self.data.entry(at)
    }

    /// Returns the state of the device tier, on a node that has a device.
    #[inline]
    pub(crate) fn tiered(&self) -> Option<&Tiered> {
        self.data.tiered.as_deref()
    }

    /// Fetches the strings of `keys` from the device. They stay readable until the current operation ends.
    pub(crate) fn fetch_from_device<'k>(
        &mut self,
        keys: impl Iterator<Item = &'k [u8]>,
    ) -> Result<(), DeviceFailed> {
        if self.data.tiered.is_none() {
            return Ok(());
        }
        let places: Vec<Place> = keys.filter_map(|key| self.find(self.hash(key), key)).collect();
        self.data.bring(&places)
    }

    /// Returns the hash of a key.
    #[inline]
    pub(crate) fn hash(&self, key: &[u8]) -> u64 {
        self.data.hash(key)
    }

    /// Returns the key of the entry at a place, as commands and effects have it.
    #[inline]
    pub(crate) fn key(&self, at: Place) -> Cow<'_, [u8]> {
        self.data.key(at)
    }

    /// Returns true if databases have been swapped, so that a hash which was computed outside the keyspace may be wrong.
    #[inline(always)]
    pub(crate) fn is_renumbered(&self) -> bool {
        !self.data.database_map.is_identity()
    }

    /// Returns the request with the hash that its first key has in this keyspace.
    #[inline]
    pub(crate) fn rehash<'a>(&self, request: &Request<'a>) -> Request<'a> {
        let first_key = self.is_renumbered().then(|| request.args.get(request.command.keys.first)).flatten();
        Request { hash: first_key.map_or(request.hash, |key| self.hash(key)), ..*request }
    }

    /// Returns the place of `key`, even if the key has expired.
    pub(crate) fn find(&self, hash: u64, key: &[u8]) -> Option<Place> {
        self.data.find(hash, key)
    }

    /// Like [`Keyspace::find`], but remembers the result. A write needs its key for admission, to read the old value and to
    /// commit each effect, and only the first of these searches the index.
    #[inline]
    pub(crate) fn locate(&mut self, hash: u64, key: &[u8]) -> Option<Place> {
        if let Some(found) = self.last_found
            && found.hash == hash
            && same(self.data.arena.record(found.at).key(), key)
        {
            debug_assert!(self.data.find(hash, key) == Some(found.at), "the remembered place is stale");
            return Some(found.at);
        }
        let at = self.data.find(hash, key)?;
        self.last_found = Some(Found { hash, at });
        Some(at)
    }

    /// Prefetches the key's index bucket. Returns the key's hash, which can be passed to [`Keyspace::record_lines`].
    pub(crate) fn prefetch(&self, key: &[u8]) -> u64 {
        let hash = self.hash(key);
        self.data.index.prefetch(hash);
        hash
    }

    /// Returns the cache lines of the record that most likely belongs to the key with this hash. No key is compared, so
    /// the record itself is not read.
    #[inline]
    pub(crate) fn record_lines(&self, hash: u64) -> Option<CacheLines> {
        let place = self.data.index.find(hash, |_| true)?;
        Some(self.data.arena.lines(Place::from_bits(place)))
    }

    /// Prefetches the index bucket of the key with this hash.
    #[inline]
    pub(crate) fn prefetch_bucket(&self, hash: u64) {
        self.data.index.prefetch(hash);
    }

    /// Like [`Keyspace::record_lines`], but returns the address of the record, for prefetching more of it.
    #[inline]
    pub(crate) fn likely_address(&self, hash: u64) -> Option<usize> {
        let place = self.data.index.find(hash, |_| true)?;
        Some(self.data.arena.bytes(Place::from_bits(place)).as_ptr().addr())
    }

    /// Returns true if the record has a field for an expiry time. An entry without that field never expires.
    #[inline]
    pub(crate) fn may_expire(&self, at: Place) -> bool {
        record::may_expire(self.data.arena.bytes(at))
    }

    /// Like [`Keyspace::find`], but also returns the entry.
    #[inline(always)]
    pub(crate) fn seek(&self, hash: u64, key: &[u8]) -> Option<(Place, Entry<'_>)> {
        self.data.seek(hash, key)
    }

    /// Like [`Keyspace::seek`], but also lends the counters, so that a hit can be counted while its entry is borrowed.
    #[inline(always)]
    pub(crate) fn seek_with_counters(
        &mut self,
        hash: u64,
        key: &[u8],
    ) -> Option<(Place, Entry<'_>, &mut Counters)> {
        self.data.seek(hash, key).map(|(at, entry)| (at, entry, &mut self.counters))
    }

    /// Reports a write of the entry to the eviction policy, and stores the entry's new rank.
    #[inline(always)]
    pub(crate) fn touch(&mut self, cx: &Context<'_>, hash: u64, at: Place) {
        self.note_access(cx, hash, at, self.data.arena.rank(at), AccessKind::Written);
    }

    /// Reports a read of the entry to the eviction policy, and stores the entry's new rank.
    #[inline(always)]
    pub(crate) fn hit(&mut self, cx: &Context<'_>, hash: u64, at: Place, old_rank: Rank) {
        self.note_access(cx, hash, at, old_rank, AccessKind::Hit);
    }

    #[inline(always)]
    fn note_access(&mut self, cx: &Context<'_>, hash: u64, at: Place, old_rank: Rank, kind: AccessKind) {
        let miss_cost = || self.data.arena.record(at).miss_cost();
        let new_rank = self.evictor.note_access(
            cx.pool,
            (hash, &|| self.data.cost_of(at)),
            old_rank,
            miss_cost,
            cx.tick,
            kind,
        );
        if new_rank != old_rank {
            self.data.set_rank(at, new_rank);
        }
    }

    /// Passes an application's hint about an entry to the eviction policy. The hint is valid for `ticks` ticks.
    pub(crate) fn hint(
        &mut self,
        cx: &Context<'_>,
        (hash, at): (u64, Place),
        hint: Hint,
        ticks: u64,
    ) -> Result<(), HintError> {
        self.evictor.hint((hash, self.data.arena.rank(at)), hint, cx.tick..cx.tick.saturating_add(ticks))
    }

    /// Lets the policy evaluate its next candidate in `class`. A victim is removed, unless `is_locked` accepts its key.
    pub(crate) fn evict(&mut self, cx: &Context<'_>, class: usize, is_locked: KeyFilter<'_>) -> Evicted {
        match self.evictor.evict(cx.pool, class, cx.tick, &mut self.data) {
            Eviction::Victim(at) => {
                let (key, cost) = (Bytes::copy_from_slice(&self.key(at)), self.data.cost_of(at));
                let hash = self.hash(&key);
                if is_locked(&key) {
                    // The policy has forgotten its victim already.
                    self.adopt(cx, hash, at, cx.tick);
                    return Evicted::Locked;
                }
                self.counters.count_delete(DeleteReason::Evicted);
                self.before_change(cx, hash, &Effect::Delete { key: &key, reason: DeleteReason::Evicted });
                self.forget(hash, at);
                self.changed(cx, hash, &key);
                Evicted::Key { key, cost }
            }
            Eviction::Again => Evicted::Again,
            Eviction::Empty => Evicted::Empty,
        }
    }

    /// Removes every key and returns the entries, so that the caller can free them later.
    pub(crate) fn clear(&mut self, cx: &Context<'_>) -> Discarded {
        if self.len() > 0 {
            self.before_change(cx, 0, &Effect::Flush);
        }
        if let Some(watched) = &mut self.watched {
            watched.flushed(|hash| self.data.find_by_hash(hash).is_some());
        }
        self.reset_feeds(cx.pool);
        self.evictor.clear(cx.pool);
        if let Some(publisher) = &mut self.publisher {
            publisher.withdraw();
        }
        self.last_found = None;
        let cost = self.used;
        (self.used, self.expiring, self.due_fields, self.databases) = Default::default();
        let mut empty = Data::new(self.data.hasher, (self.data.cost, self.data.declared_sizes));
        empty.database_map = self.data.database_map;
        empty.tiered = self.tiered().map(Tiered::anew);
        empty.reclaimer = self.data.reclaimer;
        Discarded::new(std::mem::replace(&mut self.data, empty), cost)
    }

    /// Moves the keyspace from `old_pool` to `cx.pool`. If the policy differs, every entry is registered with the new
    /// policy, and keeps as much of its access history as that can use. Where that leaves the order open, the assigned ticks
    /// rise with the hash, so that eviction remains spread evenly over the tenant's partitions.
    pub(crate) fn change_pool(&mut self, cx: &Context<'_>, old_pool: &Pool) {
        if self.is_charged {
            self.toggle_overhead(old_pool);
        }
        old_pool.release(self.indexed_bytes());
        cx.pool.hold(self.indexed_bytes());
        self.exports.iter().for_each(|exports| exports.set_clock(cx.pool.clock(cx.tick)));
        if self.evictor.move_to(cx.pool, old_pool) {
            return;
        }
        self.evictor.clear(old_pool);
        self.evictor = Evictor::new(cx.pool.kind());
        let old_clock = old_pool.clock(cx.tick);
        for place in self.page(HashPosition::START, usize::MAX).handles {
            let at = Place::from_bits(place);
            let entry = self.data.entry(at);
            let hash = self.data.hasher.hash(entry.key());
            let history = old_clock.history(entry.rank());
            let tick = ((u128::from(hash) * u128::from(cx.tick)) >> 64) as u64;
            self.adopt(cx, hash, at, tick);
            self.restore_history(cx, (hash, at), history);
        }
    }

    /// Ends an operation: drops the strings fetched from the device, publishes the eviction candidates and the addresses
    /// to prefetch, and reclaims the memory of dead records. Call this after every change, once no place is in use,
    /// because records may move.
    #[inline(always)]
    pub(crate) fn finish_operation(&mut self, pool: &Pool, partition: usize) {
        if let Some(tiered) = &mut self.data.tiered {
            tiered.end_step();
        }
        if self.evictor.take_changed() {
            pool.publish(partition, &mut self.evictor);
        }
        // The keyspace has gained its first key or lost its last one.
        if self.is_charged == self.data.index.is_empty() {
            self.toggle_overhead(pool);
        }
        if self.data.arena.is_wasteful() {
            self.last_found = None;
            self.data.compact();
        }
        self.publish_addresses();
    }

    /// Updates what other threads prefetch, if it has moved.
    #[inline]
    fn publish_addresses(&mut self) {
        if self.publisher.is_some() && Publisher::is_due(&self.data) {
            let Keyspace { data, counters, .. } = self;
            let hot_fields = [
                address_of(&data.index),
                address_of(&data.arena),
                address_of(&data.tiered),
                address_of(counters),
            ];
            if let Some(publisher) = &mut self.publisher {
                publisher.publish(data, hot_fields);
            }
        }
    }

    /// Returns the cost that the keyspace counts against its tenant's budget.
    #[inline]
    pub(crate) fn cost(&self) -> u64 {
        self.used + if self.is_charged { self.data.cost.of_keyspace() } else { 0 }
    }

    /// Makes the next [`Keyspace::finish_operation`] publish the eviction candidates, even if they have not changed.
    pub(crate) fn republish(&mut self) {
        self.evictor.republish();
    }

    /// See [`crate::Shard::defragment`].
    pub(crate) fn defragment(&mut self, step: usize, should_move: &dyn Fn(usize) -> bool) -> bool {
        let has_more = self.data.defragment(step, should_move);
        self.publish_addresses();
        has_more
    }

    /// Charges the keyspace's fixed overhead to the pool when it gains its first key, and releases the overhead when it
    /// loses its last key.
    #[cold]
    fn toggle_overhead(&mut self, pool: &Pool) {
        let overhead = self.data.cost.of_keyspace();
        self.is_charged = !self.is_charged;
        if self.is_charged { pool.hold(overhead) } else { pool.release(overhead) }
    }

    /// Returns a page of places in hash order; see [`crate::index::Index::page`].
    pub(crate) fn page(&self, from: HashPosition, limit: usize) -> IndexPage {
        self.data.page(from, limit)
    }

    /// Returns the places of all entries, in no particular order.
    pub(crate) fn places(&self) -> impl Iterator<Item = Place> + '_ {
        self.data.places()
    }

    /// Returns a random place, or `None` if there are no entries. The choice is uniform unless there are very few
    /// entries.
    pub(crate) fn random(&self, seed: u64) -> Option<Place> {
        self.data.random(seed)
    }

    /// Returns a lower bound on the earliest expiry time. The bound is cached, so it is cheap but not always tight.
    #[inline]
    pub(crate) fn no_expiry_before_ms(&self) -> u64 {
        self.expiring.none_before_ms()
    }

    /// Returns a lower bound on the earliest expiry time of any key or hash field.
    pub(crate) fn first_expiry_ms(&self) -> Option<u64> {
        let first_key_ms = self.data.arena.first_expiry_ms().filter(|_| self.expiring.keys() > 0);
        first_key_ms.into_iter().chain(self.due_fields.as_ref().and_then(|due| due.first_ms())).min()
    }

    /// Returns up to `limit` expired keys without removing them.
    pub(crate) fn expired_keys(&mut self, now_ms: u64, limit: usize) -> Vec<Vec<u8>> {
        let due = self.data.arena.due(now_ms, limit, |at| has_expired(at, now_ms));
        self.expiring.look_again(self.first_expiry_ms());
        due.into_iter().map(|at| self.key(at).into_owned()).collect()
    }

    /// Returns the keyspace's statistics.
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
