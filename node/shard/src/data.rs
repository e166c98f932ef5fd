//! The physical storage of one keyspace: the index, the records, and the out-of-line values that are too large for a
//! record.
//!
//! This module locates entries and computes their cost. It keeps no statistics, and its only eviction state is the rank
//! stored in each record.

mod tiered;

pub(crate) use tiered::Tiered;

use std::borrow::Cow;
use std::mem::take;

use bytes::Bytes;
use predis_policy::{Entries, EntryInfo, MissCost, Rank};

use crate::arena::{Arena, Place};
use crate::cost::{self, Cost, INLINE_BYTES};
use crate::database_map::DatabaseMap;
use crate::entry::{Apart, Entry};
use crate::hashing::{HashPosition, KeyHasher};
use crate::index::{Index, IndexPage, Keys};
use crate::reclaim::{self, Reclaimer};
use crate::record::{self, Form, Parts, Record};
use crate::slab::Slab;
use crate::tier::Resident;
use crate::value::overwrite;

/// The maximum number of arena blocks that one call to [`Data::compact`] empties.
const MAX_COMPACTED_BLOCKS: usize = 2;

/// Most arena blocks have no more live records than this.
const USUAL_BLOCK_RECORDS: usize = 192;

/// The entries of a keyspace, without accounting or statistics.
pub(crate) struct Data {
    pub(crate) hasher: KeyHasher,
    pub(crate) database_map: DatabaseMap,
    pub(crate) cost: Cost,
    /// Whether values declare their size; see [`crate::Shard::with_declared_sizes`].
    pub(crate) declared_sizes: bool,
    pub(crate) index: Index,
    pub(crate) arena: Arena,
    /// The out-of-line values. A record refers to its value by slot number.
    pub(crate) apart: Slab<Apart>,
    /// The state of the device tier, on a node that has a device.
    pub(crate) tiered: Option<Box<Tiered>>,
    /// Frees large collections. Without it, they are freed at once.
    pub(crate) reclaimer: Option<Reclaimer>,
}

/// A value that is about to be stored in a record.
pub(crate) enum Content<'a> {
    /// Bytes that are copied into the record.
    Inline(&'a [u8]),
    /// A value that is stored out of line, in host memory.
    Apart(Apart),
    /// A string that is stored on the device.
    Resident(Resident),
}

impl<'a> Content<'a> {
    /// Chooses inline or out-of-line storage for a string. If `owned` holds the same bytes, an out-of-line string
    /// shares that allocation instead of copying `value`.
    #[inline]
    pub(crate) fn string(value: &'a [u8], owned: Option<&Bytes>) -> Content<'a> {
        if value.len() <= INLINE_BYTES {
            return Content::Inline(value);
        }
        let bytes = owned.cloned().unwrap_or_else(|| Bytes::copy_from_slice(value));
        Content::Apart(Apart::String { bytes, capacity_bytes: value.len() })
    }
}

/// Lets the index hash and prefetch the keys in the arena.
struct StoredKeys<'a>(KeyHasher, &'a Arena);

impl Keys for StoredKeys<'_> {
    fn hash(&self, place: u32) -> u64 {
        self.0.hash(self.1.record(Place::from_bits(place)).key())
    }

    fn prefetch(&self, place: u32) {
        self.1.lines(Place::from_bits(place)).prefetch();
    }
}

impl Data {
    /// Creates empty storage without a device tier.
    pub(crate) fn new(hasher: KeyHasher, (cost, declared_sizes): (Cost, bool)) -> Data {
        Data {
            hasher,
            database_map: DatabaseMap::default(),
            cost,
            declared_sizes,
            index: Index::default(),
            arena: Arena::default(),
            apart: Slab::default(),
            tiered: None,
            reclaimer: None,
        }
    }

    /// Returns the entry at a place.
    #[inline]
    pub(crate) fn entry(&self, at: Place) -> Entry<'_> {
        self.entry_of(self.arena.record(at))
    }

    #[inline]
    fn entry_of<'a>(&'a self, record: Record<'a>) -> Entry<'a> {
        Entry::new(record, if record.is_apart() { self.out_of_line_value(record) } else { None })
    }

    /// Returns a record's out-of-line value. A string on the device is returned only if the current operation has
    /// fetched it.
    #[inline(never)]
    fn out_of_line_value(&self, record: Record<'_>) -> Option<&Apart> {
        match record.resident() {
            Some(resident) => self.tiered.as_ref()?.brought.get(&resident.address),
            None => self.apart.get(apart_number(record.payload())),
        }
    }

    /// Returns the cost of the entry at a place. Each eviction needs the cost of many entries, so inline values have a
    /// fast path.
    #[inline(always)]
    pub(crate) fn cost_of(&self, at: Place) -> u64 {
        let record = self.arena.record(at);
        match self.cost {
            Cost::Object => 1,
            Cost::Memory if !record.is_apart() && !self.declared_sizes => {
                cost::of_record(record.charged_bytes())
            }
            _ => self.cost_of_any(self.entry_of(record)),
        }
    }

    /// Returns true if the cost of a large collection includes the cost of its table.
    #[inline]
    pub(crate) fn charges_tables(&self) -> bool {
        self.cost == Cost::Memory && !self.declared_sizes
    }

    /// The general case of [`Data::cost_of`].
    #[inline(never)]
    fn cost_of_any(&self, entry: Entry<'_>) -> u64 {
        if self.declared_sizes {
            return self.cost.of(entry.key().len(), declared_bytes(entry.value()), entry.has_expiry_room());
        }
        self.cost.of_entry(&entry)
    }

    /// Returns the places of all entries, in no particular order. It prefetches their records, which lie anywhere.
    pub(crate) fn places(&self) -> impl Iterator<Item = Place> + '_ {
        const PREFETCH_DISTANCE: usize = 16;
        let places = || self.index.handles().map(Place::from_bits);
        let mut ahead = places().skip(PREFETCH_DISTANCE);
        places().inspect(move |_| ahead.next().into_iter().for_each(|at| self.arena.lines(at).prefetch()))
    }

    /// Returns the hash under which a logical key is stored.
    #[inline]
    pub(crate) fn hash(&self, key: &[u8]) -> u64 {
        self.hasher.hash(&self.database_map.physical_key(key))
    }

    /// Returns the logical key of the entry at a place.
    #[inline]
    pub(crate) fn key(&self, at: Place) -> Cow<'_, [u8]> {
        self.database_map.logical_key(self.arena.record(at).key())
    }

    /// Returns the place of a logical key, even if the key has expired.
    #[inline(never)]
    pub(crate) fn find(&self, hash: u64, key: &[u8]) -> Option<Place> {
        self.find_record(hash, key).map(|(at, _)| at)
    }

    /// Like [`Data::find`], but also returns the entry.
    #[inline(always)]
    pub(crate) fn seek(&self, hash: u64, key: &[u8]) -> Option<(Place, Entry<'_>)> {
        self.find_record(hash, key).map(|(at, record)| (at, self.entry_of(record)))
    }

    /// Returns the entry of a physical key.
    pub(crate) fn seek_physical(&self, hash: u64, key: &[u8]) -> Option<Entry<'_>> {
        self.find_physical(hash, key).map(|(_, record)| self.entry_of(record))
    }

    #[inline(always)]
    fn find_record(&self, hash: u64, key: &[u8]) -> Option<(Place, Record<'_>)> {
        if self.database_map.is_identity() {
            return self.find_physical(hash, key);
        }
        self.find_renumbered(hash, key).map(|at| (at, self.arena.record(at)))
    }

    #[cold]
    fn find_renumbered(&self, hash: u64, key: &[u8]) -> Option<Place> {
        self.find_physical(hash, &self.database_map.physical_key(key)).map(|(at, _)| at)
    }

    #[inline(always)]
    fn find_physical(&self, hash: u64, key: &[u8]) -> Option<(Place, Record<'_>)> {
        self.index.find_map(
            hash,
            #[inline(always)]
            |place| {
                let at = Place::from_bits(place);
                let record = self.arena.record(at);
                crate::same::same(record.key(), key).then_some((at, record))
            },
        )
    }

    /// Returns the place of a key that has this hash.
    pub(crate) fn find_by_hash(&self, hash: u64) -> Option<Place> {
        let is_match = |place| self.hasher.hash(self.arena.record(Place::from_bits(place)).key()) == hash;
        self.index.find(hash, is_match).map(Place::from_bits)
    }

    /// Writes a new record for a physical key, and returns its place. An out-of-line value gets a new slot. The record is not
    /// added to the index.
    pub(crate) fn add(
        &mut self,
        rank: Rank,
        key: &[u8],
        content: Content<'_>,
        expire_at_ms: Option<u64>,
        form: Form,
        miss_cost: MissCost,
    ) -> Place {
        // Declared here so that the encoded reference outlives the match.
        let (slot, location);
        let (payload, is_apart) = match content {
            Content::Inline(bytes) => (bytes, false),
            Content::Apart(apart) => {
                slot = self.apart.insert(apart).to_le_bytes();
                (&slot[..], true)
            }
            Content::Resident(resident) => {
                location = resident.payload();
                (&location[..], true)
            }
        };
        self.arena.add(&Parts { rank, key, payload, is_apart, form, expire_at_ms, miss_cost })
    }

    /// Returns the string at `at`, or an empty string, with `patch` written at `offset`. An out-of-line string is taken
    /// from its entry and modified in place, unless its allocation is shared. A short result is assembled in `scratch`.
    pub(crate) fn patched<'s>(
        &mut self,
        at: Option<Place>,
        offset: usize,
        patch: &[u8],
        scratch: &'s mut Vec<u8>,
    ) -> Content<'s> {
        let end = offset + patch.len();
        let old = at.map_or(&b""[..], |at| self.entry(at).value());
        if end.max(old.len()) <= INLINE_BYTES {
            scratch.extend_from_slice(old);
            scratch.resize(end.max(old.len()), 0);
            scratch[offset..end].copy_from_slice(patch);
            return Content::Inline(scratch);
        }
        let old = match at.and_then(|at| self.apart_mut(at)) {
            Some(Apart::String { bytes, .. }) => take(bytes),
            _ => Bytes::copy_from_slice(at.map_or(&b""[..], |at| self.entry(at).value())),
        };
        let written = overwrite(old, offset, patch);
        Content::Apart(Apart::String { bytes: written.bytes, capacity_bytes: written.capacity_bytes })
    }

    /// Returns the entry's out-of-line value for modification, or `None` if the value is inline or on the device.
    pub(crate) fn apart_mut(&mut self, at: Place) -> Option<&mut Apart> {
        let record =
            Some(self.arena.record(at)).filter(|record| record.is_apart() && record.resident().is_none())?;
        self.apart.get_mut(apart_number(record.payload()))
    }

    /// Adds a new record to the index.
    #[inline]
    pub(crate) fn add_to_index(&mut self, hash: u64, at: Place) {
        self.index.insert(hash, at.bits(), &StoredKeys(self.hasher, &self.arena));
    }

    /// Removes an entry from the index and frees its record.
    #[inline]
    pub(crate) fn remove(&mut self, hash: u64, at: Place) {
        self.index.remove(hash, at.bits(), &StoredKeys(self.hasher, &self.arena));
        self.free_record(at);
    }

    /// Reclaims some of the memory of dead records. Live records may move, which invalidates their places.
    pub(crate) fn compact(&mut self) {
        // The index is updated after each block, so that its cache misses overlap with the copying.
        let mut moves = Vec::new();
        for _ in 0..MAX_COMPACTED_BLOCKS {
            if !self.arena.is_wasteful() {
                return;
            }
            let Data { index, arena, hasher, .. } = self;
            moves.reserve(USUAL_BLOCK_RECORDS);
            arena.empty_one(|key, from, to| {
                let hash = hasher.hash(key);
                index.prefetch(hash);
                moves.push((hash, from, to));
            });
            for (hash, from, to) in moves.drain(..) {
                index.replace(hash, from.bits(), to.bits());
            }
        }
    }

    /// Marks a record as dead and frees its value on the host or the device. Does not update the index.
    pub(crate) fn free_record(&mut self, at: Place) {
        let record = self.arena.record(at);
        if let (Some(resident), Some(tiered)) = (record.resident(), &mut self.tiered) {
            tiered.remove(resident);
        } else if record.is_apart() {
            self.free_out_of_line(apart_number(record.payload()));
        }
        self.arena.kill(at);
    }

    #[inline(never)]
    fn free_out_of_line(&mut self, slot: u32) {
        if let Some(Apart::Table(table)) = self.apart.remove(slot)
            && let Some(reclaim) = reclaim::for_size(self.reclaimer, table.cost())
        {
            reclaim(table);
        }
    }

    /// Returns a page of places in no particular order; see [`Index::scan`].
    pub(crate) fn scan(&self, from: HashPosition, limit: usize) -> IndexPage {
        self.index.scan(from, limit, &StoredKeys(self.hasher, &self.arena))
    }

    /// Returns a page of places in hash order; see [`Index::page`].
    pub(crate) fn page(&self, from: HashPosition, limit: usize) -> IndexPage {
        self.index.page(from, limit, &StoredKeys(self.hasher, &self.arena))
    }

    /// Returns a random place, or `None` if there are no entries. The choice is uniform unless there are very few
    /// entries.
    pub(crate) fn random(&self, seed: u64) -> Option<Place> {
        let mut draw = seed;
        for _ in 0..256 {
            draw = predis_types::mix64(draw);
            if let Some(place) = self.index.random(draw) {
                return Some(Place::from_bits(place));
            }
        }
        // Every probe hit an empty slot. Take the next entry in hash order, wrapping around at the end.
        let following = self.page(HashPosition::of_hash(draw), 1).handles;
        let first = following.first().or(self.page(HashPosition::START, 1).handles.first()).copied();
        first.map(Place::from_bits)
    }
}

/// The entries that a flush removed. Dropping this value frees them, which is slow if there are many and the shard has no
/// [`Reclaimer`], so the caller may drop it after releasing the partition's lock.
#[must_use = "dropping it frees the entries; do so where that may take time"]
pub struct Discarded {
    data: Data,
    /// The total cost of the entries.
    cost: u64,
}

impl Drop for Discarded {
    fn drop(&mut self) {
        if let Some(reclaim) = reclaim::for_size(self.data.reclaimer, self.cost) {
            // Only the records know where their strings are on the device, and its operations must keep their order.
            self.data.remove_residents();
            let Data { index, arena, apart, .. } = &mut self.data;
            reclaim(Box::new((take(index), take(arena), take(apart))));
        }
    }
}

impl Discarded {
    pub(crate) fn new(data: Data, cost: u64) -> Discarded {
        Discarded { data, cost }
    }

    /// Returns the number of removed keys.
    pub fn keys(&self) -> usize {
        self.data.index.len()
    }
}

/// Returns the size that a value declares in its first 8 bytes, or 0 if the value is shorter.
fn declared_bytes(value: &[u8]) -> usize {
    value.first_chunk().map_or(0, |bytes| u64::from_le_bytes(*bytes) as usize)
}

/// Decodes the slot number of an out-of-line value from a record's payload.
pub(crate) fn apart_number(payload: &[u8]) -> u32 {
    payload.first_chunk().map_or(u32::MAX, |bytes| u32::from_le_bytes(*bytes))
}

/// How many records ahead of the current one a walk prefetches.
const PREFETCH_DISTANCE: usize = 16;

/// An entry as an eviction policy sees it. The hash and the cost are computed only on demand.
struct EntryView<'a>(&'a Data, Place);

impl EntryInfo for EntryView<'_> {
    fn hash(&self) -> u64 {
        self.0.hasher.hash(self.0.arena.record(self.1).key())
    }

    #[inline(always)]
    fn cost(&self) -> u64 {
        self.0.cost_of(self.1)
    }

    #[inline]
    fn miss_cost(&self) -> MissCost {
        self.0.arena.record(self.1).miss_cost()
    }
}

impl Entries for Data {
    type Handle = Place;

    fn find(&self, hash: u64, rank: Rank) -> Option<(Place, u64)> {
        // Several entries may have the same rank, so the full hash is compared too.
        let is_match = |place| {
            let record = self.arena.record(Place::from_bits(place));
            record.rank() == rank && self.hasher.hash(record.key()) == hash
        };
        let at = self.index.find(hash, is_match).map(Place::from_bits)?;
        Some((at, self.cost_of(at)))
    }

    #[inline]
    fn prefetch(&self, next: u64, after_next: u64) {
        self.index.prefetch(after_next);
        if let Some(place) = self.index.find(next, |_| true) {
            self.arena.fetch_head(Place::from_bits(place));
        }
    }

    #[inline]
    fn set_rank(&mut self, at: Place, rank: Rank) {
        record::set_rank(self.arena.bytes_mut(at), rank);
    }

    fn random(&self, seed: u64) -> Option<(Rank, u64)> {
        let at = Data::random(self, seed)?;
        Some((self.arena.rank(at), EntryView(self, at).hash()))
    }

    fn walk(&self, from: u64) -> (impl Iterator<Item = (Rank, impl EntryInfo)>, Option<u64>) {
        let (places, next) = self.index.walk(from);
        places
            .iter()
            .take(PREFETCH_DISTANCE)
            .for_each(|place| self.arena.fetch_head(Place::from_bits(*place)));
        let entries = (0..places.len()).map(move |number| {
            // The records are scattered over the arena, so each one is likely to be a cache miss.
            if let Some(upcoming) = places.get(number + PREFETCH_DISTANCE) {
                self.arena.fetch_head(Place::from_bits(*upcoming));
            }
            let at = Place::from_bits(places[number]);
            (self.arena.rank(at), EntryView(self, at))
        });
        (entries, next)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_entry_is_found_among_others_of_equal_rank() {
        let hasher = KeyHasher::new([7, 11]);
        let mut data = Data::new(hasher, (Cost::Object, false));
        for number in 0..5_000u32 {
            let key = number.to_le_bytes();
            let at =
                data.add(Rank::default(), &key, Content::Inline(b"v"), None, Form::STRING, MissCost::UNKNOWN);
            data.add_to_index(hasher.hash(&key), at);
        }
        for number in 0..5_000u32 {
            let found = Entries::find(&data, hasher.hash(&number.to_le_bytes()), Rank::default());
            let (at, _) = found.expect("the entry exists");
            assert_eq!(data.entry(at).key(), number.to_le_bytes());
        }
    }
}
