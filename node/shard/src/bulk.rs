//! Reads and writes of strings for consumers on the node's machine. Unlike commands, they produce no reply, and a string's
//! bytes may stay on the device.

use bytes::Bytes;

use crate::context::Context;
use crate::effect::{Effect, Effects, Journal};
use crate::entry::Entry;
use crate::machine::{LINE_BYTES, MAX_PREFETCHED_BYTES, prefetch_address, prefetch_range};
use crate::request::Key;
use crate::shard::Shard;
use crate::store::Store;
use crate::tier::{Resident, Space};
use crate::value::Value;

/// Keys are located in groups of this size.
const GROUP_KEYS: usize = 64;

/// A record is prefetched this many keys before it is read.
const PREFETCH_DISTANCE: usize = 12;

/// A key's string, wherever it is stored.
pub enum StoredString<'a> {
    /// A short string in host memory.
    Inline(&'a [u8]),
    /// A long string in host memory, which can be kept without copying it.
    Shared(Bytes),
    /// A string on the device. A read of it must be queued before the shard changes again.
    Device(Resident),
}

impl StoredString<'_> {
    /// Returns the length of the string.
    #[inline]
    pub fn size_bytes(&self) -> usize {
        match self {
            StoredString::Inline(bytes) => bytes.len(),
            StoredString::Shared(bytes) => bytes.len(),
            StoredString::Device(resident) => resident.value_bytes,
        }
    }

    /// Returns `None` if the entry holds a collection.
    #[inline]
    fn of(entry: Entry<'_>) -> Option<StoredString<'_>> {
        entry.form().is_string().then(|| match (entry.inline(), entry.unfetched()) {
            (Some(bytes), _) => StoredString::Inline(bytes),
            (None, Some(resident)) => StoredString::Device(resident),
            (None, None) => StoredString::Shared(entry.to_bytes()),
        })
    }
}

/// Receives the strings of a bulk read. Each key is identified by its position in the read.
pub trait StringSink {
    /// Announces that a key's string will be received soon, so that its destination can be prefetched.
    fn prefetch(&self, _position: usize) {}

    /// Receives a key's string, or `None` if the key does not hold one.
    fn receive(&mut self, position: usize, string: Option<StoredString<'_>>);
}

/// Discards the strings.
impl StringSink for () {
    fn receive(&mut self, _: usize, _: Option<StoredString<'_>>) {}
}

/// Reads keys, and prefetches up to `max_bytes` of each record.
///
/// Finding a record takes a chain of cache misses: the key, the index's segment, the bucket and the arena's block. Each link
/// has a short loop of its own, in which the processor overlaps the misses of a whole group of keys.
fn read_all(store: &mut Store<'_>, keys: &[&[u8]], max_bytes: usize, sink: &mut impl StringSink) {
    let mut hashes = [0; GROUP_KEYS];
    let mut addresses = [None; GROUP_KEYS];
    for (first, keys) in (0..).step_by(GROUP_KEYS).zip(keys.chunks(GROUP_KEYS)) {
        let keyspace = &*store.keyspace;
        let hashes = &mut hashes[..keys.len()];
        keys.iter().for_each(|key| prefetch_address(key.as_ptr().addr()));
        hashes.iter_mut().zip(keys).for_each(|(hash, key)| *hash = keyspace.hash(key));
        hashes.iter().for_each(|hash| keyspace.prefetch_bucket(*hash));
        addresses
            .iter_mut()
            .zip(&*hashes)
            .for_each(|(address, hash)| *address = keyspace.likely_address(*hash));

        for step in 0..keys.len() + PREFETCH_DISTANCE {
            if let Some(address) = addresses[..keys.len()].get(step) {
                address.iter().for_each(|address| prefetch_range(*address, max_bytes));
                sink.prefetch(first + step);
            }
            if let Some(at) = step.checked_sub(PREFETCH_DISTANCE) {
                store.read_with(Key { bytes: keys[at], hash: hashes[at] }, |found| {
                    sink.receive(first + at, found.and_then(|(_, entry)| StoredString::of(entry)))
                });
            }
        }
    }
}

impl Shard {
    /// Passes the string of each key to `sink`. Hits, misses and expiry are handled as for MGET. `wanted_bytes` is how much of
    /// each string the sink will read.
    pub fn read_strings(
        &mut self,
        cx: &Context<'_>,
        keys: &[&[u8]],
        wanted_bytes: usize,
        effects: &mut dyn Journal,
        sink: &mut impl StringSink,
    ) {
        let key_bytes = keys.first().map_or(0, |key| key.len());
        let max_bytes = crate::record::size_bytes(key_bytes, wanted_bytes.min(MAX_PREFETCHED_BYTES), true);
        self.with_store(cx, effects, |store| read_all(store, keys, max_bytes, sink));
    }

    /// Reports reads of `keys` that the device has served, to the eviction policy and the counters. No data changes.
    pub fn report_reads(&mut self, cx: &Context<'_>, keys: &[&[u8]]) {
        self.with_store_at(cx, self.time_ms(), (&mut Effects::new(), true), |store| {
            read_all(store, keys, LINE_BYTES, &mut ())
        });
    }

    /// Sets `key` to a string of `value_bytes` that is already in device memory, with a time to live if `ttl_ms` is given.
    /// `put` stores the string under the given space and expiry time, and returns its address. If it returns `None`, or the
    /// shard has no device or swapped databases, nothing changes and the result is false.
    ///
    /// The recorded effect has an empty value, so `effects` must only count effects, not keep them.
    pub fn set_from_device(
        &mut self,
        cx: &Context<'_>,
        key: &[u8],
        value_bytes: usize,
        ttl_ms: Option<u64>,
        effects: &mut dyn Journal,
        put: impl FnOnce(Space, Option<u64>) -> Option<u32>,
    ) -> bool {
        self.with_store(cx, effects, |store| {
            let expire_at_ms = ttl_ms.map(|ttl_ms| store.now_ms().saturating_add(ttl_ms));
            // The caller writes the key to the device, and knows only its logical form.
            let tiered = store.keyspace.tiered().filter(|_| !store.keyspace.is_renumbered());
            let Some(address) = tiered.and_then(|tiered| put(tiered.space, expire_at_ms)) else {
                return false;
            };
            let resident = Resident { address, key_bytes: key.len(), value_bytes };
            store.keyspace.set_resident(&store.cx, store.key(key), resident, expire_at_ms);
            store.record(&Effect::Set { key, value: Value::String(&[][..]), expire_at_ms }, None);
            true
        })
    }
}
