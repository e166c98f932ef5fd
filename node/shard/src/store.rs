//! [`Store`] is a command's only access to its tenant's keys: it looks keys up, records accesses and commits effects.
//!
//! A lookup that finds an expired key removes the key, which is an ordinary effect. Primaries and replicas apply
//! effects with the same function.

use bytes::Bytes;
use predis_policy::{AccessProfile, MissCost, WriteKind};

use crate::arena::Place;
use crate::context::{Context, Source};
use crate::cost::INLINE_BYTES;
use crate::effect::{DeleteReason, Effect, Journal};
use crate::entry::Entry;
use crate::keyspace::Keyspace;
use crate::machine::CacheLines;
use crate::request::{Arg, Key};
use crate::tuning::Tuning;
use crate::value::Value;

/// Exclusive access to a keyspace for the duration of one operation.
pub(crate) struct Store<'a> {
    /// The caller's context, with `now_ms` replaced by the partition's time.
    pub(crate) cx: Context<'a>,
    pub(crate) keyspace: &'a mut Keyspace,
    pub(crate) effects: &'a mut dyn Journal,
    /// Whether the data must not change, so that expired keys are hidden but not removed. For example, a replica leaves
    /// expiry to its primary.
    pub(crate) frozen: bool,
    /// Whether hits are reported to the eviction policy.
    pub(crate) touches: bool,
    /// Whether the operation has reported an access to the eviction policy, or has changed a key.
    pub(crate) has_accessed: bool,
    /// The time of the wall clock while a command is replayed, for which `cx.now_ms` is 0. Otherwise this is 0.
    pub(crate) replayed_at_ms: u64,
    pub(crate) tuning: &'a Tuning,
}

impl Store<'_> {
    /// Returns the partition's time, in milliseconds since the Unix epoch.
    pub(crate) fn now_ms(&self) -> u64 {
        self.cx.now_ms
    }

    /// Returns the partition's time converted to the wall clock, which is the time that clients see.
    pub(crate) fn wall_ms(&self) -> u64 {
        self.cx.now_ms.saturating_add_signed(self.cx.wall_ahead_ms)
    }

    /// Returns the time of the wall clock for what does not expire, such as the deliveries of a stream.
    pub(crate) fn activity_ms(&self) -> u64 {
        self.wall_ms().max(self.replayed_at_ms)
    }

    /// Hashes `bytes` and returns them as a key.
    pub(crate) fn key<'k>(&self, bytes: &'k [u8]) -> Key<'k> {
        Key { bytes, hash: self.keyspace.hash(bytes) }
    }

    /// Hashes `keys` and prefetches first all their buckets, then all their records, so that the cache misses overlap.
    pub(crate) fn prefetch<'k>(&self, keys: impl Iterator<Item = &'k [u8]>) -> Vec<Key<'k>> {
        let keys: Vec<Key<'k>> =
            keys.map(|bytes| Key { bytes, hash: self.keyspace.prefetch(bytes) }).collect();
        keys.iter().filter_map(|key| self.keyspace.record_lines(key.hash)).for_each(CacheLines::prefetch);
        keys
    }

    /// Returns the place of `key` if the key exists and has not expired. The place is valid until the next commit. Does
    /// not count a hit or miss, and does not notify the eviction policy.
    pub(crate) fn lookup(&mut self, key: Key<'_>) -> Option<Place> {
        let at = self.keyspace.locate(key.hash, key.bytes)?;
        self.check_live(at).then_some(at)
    }

    /// Returns true if the entry has not expired. An expired entry is removed, unless the store is frozen.
    #[inline]
    pub(crate) fn check_live(&mut self, at: Place) -> bool {
        !self.keyspace.may_expire(at) || self.check_expiry(at)
    }

    /// Implements [`Store::check_live`] for an entry that may have an expiry time.
    fn check_expiry(&mut self, at: Place) -> bool {
        if !self.entry(at).is_expired(self.cx.now_ms) {
            return true;
        }
        if self.frozen {
            return false;
        }
        let bytes = self.keyspace.key(at).into_owned();
        let key = self.key(&bytes);
        self.remove(key, DeleteReason::Expired);
        false
    }

    /// Like [`Store::lookup`], but counts a hit or a miss. Does not notify the eviction policy, and begins no
    /// rebuild: an application asks whether a session exists before it creates one.
    pub(crate) fn peek(&mut self, key: Key<'_>) -> Option<Place> {
        let found = self.lookup(key);
        self.keyspace.counters.count_read(found.is_some());
        found
    }

    /// Like [`Store::peek`], but also reports the access to the eviction policy.
    pub(crate) fn read(&mut self, key: Key<'_>) -> Option<Place> {
        self.read_with(key, |found| found.map(|(at, _)| at))
    }

    /// Like [`Store::read`], but passes the entry to `visit` in place and returns the result of `visit`.
    #[inline]
    pub(crate) fn read_with<R>(
        &mut self,
        key: Key<'_>,
        visit: impl FnOnce(Option<(Place, Entry<'_>)>) -> R,
    ) -> R {
        match self.keyspace.seek_with_counters(key.hash, key.bytes) {
            Some((at, entry, counters)) if !entry.is_expired(self.cx.now_ms) => {
                // Counting comes first, so that few values have to survive the call of `visit`.
                counters.count_read(true);
                if entry.resident().is_some() {
                    counters.device_hits += 1;
                }
                let miss_cost = entry.miss_cost();
                if miss_cost.is_known() {
                    counters.hits_with_cost += 1;
                    counters.saved_us += miss_cost.own_micros();
                    self.cx.pool.meter().note_hit(
                        key.hash,
                        miss_cost,
                        self.cx.source.client_id(),
                        self.cx.tick,
                    );
                }
                let rank = entry.rank();
                let result = visit(Some((at, entry)));
                if self.touches {
                    self.has_accessed = true;
                    self.keyspace.hit(&self.cx, key.hash, at, rank);
                }
                return result;
            }
            // The key has expired: remove it if possible, and count a miss.
            Some((at, ..)) => drop(self.check_live(at)),
            None => {}
        }
        self.keyspace.counters.count_read(false);
        self.cx.pool.miss(key.hash, self.cx.source.client_id(), self.cx.tick);
        visit(None)
    }

    /// Reports a write access to an existing key to the eviction policy.
    pub(crate) fn touch(&mut self, key: Key<'_>, at: Place) {
        self.has_accessed = true;
        self.keyspace.touch(&self.cx, key.hash, at);
    }

    /// Returns the entry at a place.
    pub(crate) fn entry(&self, at: Place) -> Entry<'_> {
        self.keyspace.entry(at)
    }

    /// Declares how the command's [`Store::set`] treats the previous value, unless it simply replaces it.
    pub(crate) fn declare(&mut self, kind: WriteKind) {
        if let Source::Client { write_kind, .. } = &mut self.cx.source {
            *write_kind = kind;
        }
    }

    /// Sets `key` to a string, replacing any previous value and expiry time.
    pub(crate) fn set<'v>(&mut self, key: Key<'_>, value: impl Into<Arg<'v>>, expire_at_ms: Option<u64>) {
        let Arg { bytes, owned } = value.into();
        self.commit(
            key.hash,
            Effect::Set { key: key.bytes, value: Value::String(bytes), expire_at_ms },
            owned,
        );
    }

    /// Writes `bytes` into the string at `offset`. The string is created or padded with zeros if necessary.
    pub(crate) fn write(&mut self, key: Key<'_>, offset: u64, bytes: &[u8]) {
        self.commit(key.hash, Effect::Write { key: key.bytes, offset, bytes }, None);
    }

    /// Sets the expiry time of an existing key. `None` makes the key persistent.
    pub(crate) fn expire(&mut self, key: Key<'_>, at: Option<u64>) {
        self.commit(key.hash, Effect::Expire { key: key.bytes, at }, None);
    }

    /// Deletes an existing key on behalf of a command.
    pub(crate) fn delete(&mut self, key: Key<'_>) {
        self.remove(key, DeleteReason::Deleted);
    }

    /// Deletes an existing key and records `reason` in the effect.
    pub(crate) fn remove(&mut self, key: Key<'_>, reason: DeleteReason) {
        self.commit(key.hash, Effect::Delete { key: key.bytes, reason }, None);
    }

    /// Applies `effect` to the key with this hash and records the effect in the journal. For an [`Effect::Set`],
    /// `owned` holds the value if the value has its own allocation.
    #[inline]
    pub(crate) fn commit(&mut self, hash: u64, effect: Effect<&[u8]>, owned: Option<&Bytes>) {
        self.save_for_undo(hash, &effect);
        self.keyspace.apply(&self.cx, hash, &effect, owned);
        match effect {
            Effect::Set { key, value: Value::String(value), .. }
                if value.len() > INLINE_BYTES && owned.is_none() =>
            {
                self.record_stored_string(Key { bytes: key, hash }, &effect);
            }
            _ => self.record(&effect, owned),
        }
    }

    /// Records an effect that has copied a string into an allocation of its own, so that the journal can share that copy.
    #[inline(never)]
    fn record_stored_string(&mut self, key: Key<'_>, effect: &Effect<&[u8]>) {
        let entry = self.keyspace.locate(key.hash, key.bytes).map(|at| self.entry(at));
        let stored = entry.filter(|entry| entry.resident().is_none()).map(Entry::to_bytes);
        self.record(effect, stored.as_ref());
    }

    /// Saves what an effect is about to overwrite, if the operation may have to be undone.
    #[inline(always)]
    pub(crate) fn save_for_undo(&mut self, hash: u64, effect: &Effect<&[u8]>) {
        if let Some(log) = self.effects.undo_log() {
            log.save(self.keyspace, &self.cx, hash, effect);
        }
    }

    /// Records an effect that has been applied, and the miss cost of the key if the effect has changed that.
    #[inline]
    pub(crate) fn record(&mut self, effect: &Effect<&[u8]>, owned: Option<&Bytes>) {
        self.has_accessed = true;
        self.effects.record(effect, owned);
        if self.keyspace.measured.is_known() {
            let cost = std::mem::take(&mut self.keyspace.measured);
            effect.key().into_iter().for_each(|key| self.effects.record_miss_cost(key, cost));
        }
    }

    /// Replaces the miss cost of an existing key.
    pub(crate) fn set_miss_cost(&mut self, key: Key<'_>, at: Place, cost: MissCost) {
        self.keyspace.set_miss_cost(&self.cx, key.hash, at, cost);
        if cost.is_known() {
            self.effects.record_miss_cost(key.bytes, cost);
        }
    }

    /// Gives a key the access history and the miss cost that it had elsewhere. Does nothing if the key does not exist.
    pub(crate) fn restore_profile(&mut self, key: Key<'_>, profile: AccessProfile) {
        let Some(at) = self.keyspace.locate(key.hash, key.bytes) else { return };
        self.keyspace.restore_history(&self.cx, (key.hash, at), profile.history);
        if !profile.miss_cost.is_empty() {
            self.set_miss_cost(key, at, profile.miss_cost);
        }
    }

    /// Tells the meter that one command reads or writes `keys`, so that those that have missed share their time.
    pub(crate) fn note_batch(&self, keys: &[Key<'_>]) {
        if keys.len() > 1 {
            self.cx.pool.meter().note_batch(keys.iter().map(|key| key.hash), self.cx.tick);
        }
    }
}
