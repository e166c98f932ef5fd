//! What a command may do to the keys of its tenant: look up, note a use, and commit effects.
//!
//! The one way from a command to the data. Keys whose time has come are removed as they are met, which is an effect
//! like any other; and an effect is carried out by the same function on a primary and on a replica.

use bytes::Bytes;

use crate::arena::Place;
use crate::context::Context;
use crate::effect::{DeleteReason, Effect, Journal};
use crate::entry::Entry;
use crate::keyspace::Keyspace;
use crate::machine::Lines;
use crate::request::{Arg, Key};
use crate::tuning::Tuning;
use crate::value::Value;

/// One step's hold on a keyspace.
pub(crate) struct Store<'a> {
    /// With the partition's time, not merely the caller's.
    pub(crate) cx: Context<'a>,
    pub(crate) keyspace: &'a mut Keyspace,
    pub(crate) effects: &'a mut dyn Journal,
    /// Whether nothing may change: the data is a replica's, and only its primary expires keys.
    pub(crate) frozen: bool,
    /// Whether the policy hears of hits.
    pub(crate) touches: bool,
    pub(crate) tuning: &'a Tuning,
}

impl Store<'_> {
    /// The partition's time, in milliseconds since the Unix epoch.
    pub(crate) fn now_ms(&self) -> u64 {
        self.cx.now_ms
    }

    /// The same by the wall clock.
    pub(crate) fn wall_ms(&self) -> u64 {
        self.cx.now_ms.saturating_add_signed(self.cx.wall_ahead_ms)
    }

    /// The key of these bytes.
    pub(crate) fn key<'k>(&self, bytes: &'k [u8]) -> Key<'k> {
        Key { bytes, hash: self.keyspace.hash(bytes) }
    }

    /// Prefetches the buckets and records of these keys, all at once instead of one after the other.
    pub(crate) fn prefetch<'k>(&self, keys: impl Iterator<Item = &'k [u8]>) -> Vec<Key<'k>> {
        let keys: Vec<Key<'k>> =
            keys.map(|bytes| Key { bytes, hash: self.keyspace.prefetch(bytes) }).collect();
        keys.iter().filter_map(|key| self.keyspace.record_lines(key.hash)).for_each(Lines::fetch);
        keys
    }

    /// Where the key is, if it lives; good until something is committed. Neither counts nor touches.
    pub(crate) fn lookup(&mut self, key: Key<'_>) -> Option<Place> {
        let at = self.keyspace.find(key.hash, key.bytes)?;
        self.alive(at).then_some(at)
    }

    /// Whether the entry lives; it is removed when it does not, if anything may change.
    pub(crate) fn alive(&mut self, at: Place) -> bool {
        if !self.keyspace.may_expire(at) || !self.entry(at).is_expired(self.cx.now_ms) {
            return true;
        }
        if self.frozen {
            return false;
        }
        let bytes = self.entry(at).key().to_vec();
        let key = self.key(&bytes);
        self.remove(key, DeleteReason::Expired);
        false
    }

    /// Looks up on behalf of a reading command: counts a hit or a miss, does not touch.
    pub(crate) fn peek(&mut self, key: Key<'_>) -> Option<Place> {
        let found = self.lookup(key);
        self.keyspace.counters.count_read(found.is_some());
        found
    }

    /// As [`Store::peek`], and notes the use.
    pub(crate) fn read(&mut self, key: Key<'_>) -> Option<Place> {
        self.read_as(key, |found| found.map(|(at, _)| at))
    }

    /// The same; of what is there makes what the caller wants of it, where it lies.
    #[inline]
    pub(crate) fn read_as<R>(
        &mut self,
        key: Key<'_>,
        make: impl FnOnce(Option<(Place, Entry<'_>)>) -> R,
    ) -> R {
        match self.keyspace.seek(key.hash, key.bytes) {
            Some((at, entry)) if !entry.is_expired(self.cx.now_ms) => {
                let (rank, is_resident) = (entry.rank(), entry.resident().is_some());
                let made = make(Some((at, entry)));
                if is_resident {
                    self.keyspace.counters.device_hits += 1;
                }
                self.keyspace.counters.count_read(true);
                if self.touches {
                    self.keyspace.hit(&self.cx, key.hash, at, rank);
                }
                return made;
            }
            Some((at, _)) => drop(self.alive(at)),
            None => {}
        }
        self.keyspace.counters.count_read(false);
        self.cx.pool.miss(key.hash);
        make(None)
    }

    /// Notes a use of a key that is there.
    pub(crate) fn touch(&mut self, key: Key<'_>, at: Place) {
        self.keyspace.touch(&self.cx, key.hash, at);
    }

    /// The entry at a place.
    pub(crate) fn entry(&self, at: Place) -> Entry<'_> {
        self.keyspace.entry(at)
    }

    /// Stores a string.
    pub(crate) fn set<'v>(&mut self, key: Key<'_>, value: impl Into<Arg<'v>>, expire_at_ms: Option<u64>) {
        let Arg { bytes, owned } = value.into();
        self.commit(
            key.hash,
            Effect::Set { key: key.bytes, value: Value::String(bytes), expire_at_ms },
            owned,
        );
    }

    /// Writes into a string.
    pub(crate) fn write(&mut self, key: Key<'_>, offset: u64, bytes: &[u8]) {
        self.commit(key.hash, Effect::Write { key: key.bytes, offset, bytes }, None);
    }

    /// Has a key that is there expire then.
    pub(crate) fn expire(&mut self, key: Key<'_>, at: Option<u64>) {
        self.commit(key.hash, Effect::Expire { key: key.bytes, at }, None);
    }

    /// Deletes a key that is there.
    pub(crate) fn delete(&mut self, key: Key<'_>) {
        self.remove(key, DeleteReason::Deleted);
    }

    /// Deletes a key that is there, for this reason.
    pub(crate) fn remove(&mut self, key: Key<'_>, reason: DeleteReason) {
        self.commit(key.hash, Effect::Delete { key: key.bytes, reason }, None);
    }

    /// Carries out an effect on a key with this hash and records it; `owned` is the value of a set, if that has memory of
    /// its own.
    pub(crate) fn commit(&mut self, hash: u64, effect: Effect<&[u8]>, owned: Option<&Bytes>) {
        self.keyspace.apply(&self.cx, hash, &effect, owned);
        self.effects.record(&effect, owned);
    }
}
