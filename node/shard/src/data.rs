//! The entries of one keyspace as they lie: the index, the records, and the values that are too long for these.
//!
//! Says where a key is and what it costs. Counts nothing, and knows no policy but for the rank that lies with an entry.

mod tiered;

pub(crate) use tiered::Tiered;

use bytes::Bytes;
use predis_policy::{Entries, Rank, Shown};

use crate::arena::{Arena, Place};
use crate::cost::{self, Cost, INLINE_BYTES};
use crate::entry::{Apart, Entry};
use crate::hashing::{HashPosition, KeyHasher};
use crate::index::{Index, IndexPage, Keys};
use crate::record::{self, Form, Parts, Record};
use crate::slab::Slab;
use crate::tier::Resident;
use crate::value::overwrite;

/// How many blocks one call empties at most.
const EMPTIED: usize = 2;

/// The entries themselves, apart from everything that is counted of them.
pub(crate) struct Data {
    pub(crate) hasher: KeyHasher,
    pub(crate) cost: Cost,
    /// Whether values only say how long they are meant to be.
    pub(crate) declares: bool,
    pub(crate) index: Index,
    pub(crate) arena: Arena,
    pub(crate) apart: Slab<Apart>,
    pub(crate) tiered: Option<Box<Tiered>>,
}

/// A value on its way into a record.
pub(crate) enum Content<'a> {
    Inline(&'a [u8]),
    Apart(Apart),
    Resident(Resident),
}

impl<'a> Content<'a> {
    /// A string; `owned` is the same, if it has memory of its own.
    #[inline]
    pub(crate) fn string(value: &'a [u8], owned: Option<&Bytes>) -> Content<'a> {
        if value.len() <= INLINE_BYTES {
            return Content::Inline(value);
        }
        let bytes = owned.cloned().unwrap_or_else(|| Bytes::copy_from_slice(value));
        Content::Apart(Apart::String { bytes, capacity_bytes: value.len() })
    }
}

/// Stored keys, as the index asks for them.
struct StoredKeys<'a>(KeyHasher, &'a Arena);

impl Keys for StoredKeys<'_> {
    fn hash(&self, place: u32) -> u64 {
        self.0.hash(self.1.record(Place::from_bits(place)).key())
    }

    fn prefetch(&self, place: u32) {
        self.1.lines(Place::from_bits(place)).fetch();
    }
}

impl Data {
    pub(crate) fn new(hasher: KeyHasher, (cost, declares): (Cost, bool)) -> Data {
        Data {
            hasher,
            cost,
            declares,
            index: Index::default(),
            arena: Arena::default(),
            apart: Slab::default(),
            tiered: None,
        }
    }

    #[inline]
    pub(crate) fn entry(&self, at: Place) -> Entry<'_> {
        self.entry_of(self.arena.record(at))
    }

    #[inline]
    fn entry_of<'a>(&'a self, record: Record<'a>) -> Entry<'a> {
        Entry::new(record, if record.is_apart() { self.apart_of(record) } else { None })
    }

    #[inline(never)]
    fn apart_of(&self, record: Record<'_>) -> Option<&Apart> {
        match record.resident() {
            Some(resident) => self.tiered.as_ref()?.brought.get(&resident.address),
            None => self.apart.get(apart_number(record.payload())),
        }
    }

    /// Eviction asks this of many entries for each that goes, so a value in its record takes a short way.
    #[inline(always)]
    pub(crate) fn cost_of(&self, at: Place) -> u64 {
        let record = self.arena.record(at);
        match self.cost {
            Cost::Object => 1,
            Cost::Memory if !record.is_apart() && !self.declares => cost::of_record(record.size_bytes()),
            _ => self.cost_of_any(self.entry_of(record)),
        }
    }

    #[inline(never)]
    fn cost_of_any(&self, entry: Entry<'_>) -> u64 {
        if self.declares {
            return self.cost.of(entry.key().len(), declared_bytes(entry.value()), entry.has_expiry_room());
        }
        self.cost.of_entry(&entry)
    }

    #[inline(never)]
    pub(crate) fn find(&self, hash: u64, key: &[u8]) -> Option<Place> {
        self.record_of(hash, key).map(|(at, _)| at)
    }

    /// The same, and what is there.
    #[inline(always)]
    pub(crate) fn seek(&self, hash: u64, key: &[u8]) -> Option<(Place, Entry<'_>)> {
        self.record_of(hash, key).map(|(at, record)| (at, self.entry_of(record)))
    }

    #[inline(always)]
    fn record_of(&self, hash: u64, key: &[u8]) -> Option<(Place, Record<'_>)> {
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

    /// Whether there is a key with this hash.
    pub(crate) fn has_hash(&self, hash: u64) -> bool {
        let same = |place| self.hasher.hash(self.arena.record(Place::from_bits(place)).key()) == hash;
        self.index.find(hash, same).is_some()
    }

    /// Writes a record, with a new place for a value that lies apart.
    pub(crate) fn add(
        &mut self,
        rank: Rank,
        key: &[u8],
        content: Content<'_>,
        expire_at_ms: Option<u64>,
        form: Form,
    ) -> Place {
        let (number, place);
        let (payload, is_apart) = match content {
            Content::Inline(bytes) => (bytes, false),
            Content::Apart(apart) => {
                number = self.apart.insert(apart).to_le_bytes();
                (&number[..], true)
            }
            Content::Resident(resident) => {
                place = resident.payload();
                (&place[..], true)
            }
        };
        self.arena.add(&Parts { rank, key, payload, is_apart, form, expire_at_ms })
    }

    /// The string at a place, or an empty one, with something written into it. One that lies apart is changed where it is,
    /// unless somebody shares it; a short one is put together in `scratch`.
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
            Some(Apart::String { bytes, .. }) => std::mem::take(bytes),
            _ => Bytes::copy_from_slice(at.map_or(&b""[..], |at| self.entry(at).value())),
        };
        let written = overwrite(old, offset, patch);
        Content::Apart(Apart::String { bytes: written.bytes, capacity_bytes: written.capacity_bytes })
    }

    /// What lies apart of an entry, to be changed.
    pub(crate) fn apart_mut(&mut self, at: Place) -> Option<&mut Apart> {
        let record =
            Some(self.arena.record(at)).filter(|record| record.is_apart() && record.resident().is_none())?;
        self.apart.get_mut(apart_number(record.payload()))
    }

    /// Has the index find a new record.
    #[inline]
    pub(crate) fn enter(&mut self, hash: u64, at: Place) {
        self.index.insert(hash, at.bits(), &StoredKeys(self.hasher, &self.arena));
    }

    /// Takes an entry out.
    #[inline]
    pub(crate) fn remove(&mut self, hash: u64, at: Place) {
        self.index.remove(hash, at.bits(), &StoredKeys(self.hasher, &self.arena));
        self.kill(at);
    }

    /// Gives back some of the room that dead records take. Others may move.
    pub(crate) fn compact(&mut self) {
        for _ in 0..EMPTIED {
            if !self.arena.is_wasteful() {
                return;
            }
            let Data { index, arena, hasher, .. } = self;
            arena.empty_one(|arena, from, to| {
                index.replace(hasher.hash(arena.record(to).key()), from.bits(), to.bits());
            });
        }
    }

    /// The record at a place, and what lies apart of it, are nobody's any more.
    pub(crate) fn kill(&mut self, at: Place) {
        let record = self.arena.record(at);
        if let (Some(resident), Some(tiered)) = (record.resident(), &mut self.tiered) {
            tiered.brought.remove(&resident.address);
            tiered.tier.remove(resident);
        } else if record.is_apart() {
            self.apart.remove(apart_number(record.payload()));
        }
        self.arena.kill(at);
    }

    /// Places in hash order; see [`Index::page`].
    pub(crate) fn page(&self, from: HashPosition, limit: usize) -> IndexPage {
        self.index.page(from, limit, &StoredKeys(self.hasher, &self.arena))
    }

    /// A place chosen by chance, all alike unless there are very few; `None` without entries.
    pub(crate) fn random(&self, word: u64) -> Option<Place> {
        let mut draw = word;
        for _ in 0..256 {
            draw = predis_types::mix64(draw);
            if let Some(place) = self.index.random(draw) {
                return Some(Place::from_bits(place));
            }
        }
        let beyond = self.page(HashPosition::of_hash(draw), 1).handles;
        let first = beyond.first().or(self.page(HashPosition::START, 1).handles.first()).copied();
        first.map(Place::from_bits)
    }
}

/// The entries a flush removed. Dropping it gives their memory back, which takes a while when they are many: it may
/// be done after the shard's lock is released.
#[must_use = "dropping it frees the entries; do so where that may take time"]
pub struct Discarded {
    data: Data,
}

impl Discarded {
    pub(crate) fn new(data: Data) -> Discarded {
        Discarded { data }
    }

    /// How many keys were removed.
    pub fn keys(&self) -> usize {
        self.data.index.len()
    }
}

/// How long a value is meant to be that only says so.
fn declared_bytes(value: &[u8]) -> usize {
    value.first_chunk().map_or(0, |bytes| u64::from_le_bytes(*bytes) as usize)
}

pub(crate) fn apart_number(payload: &[u8]) -> u32 {
    payload.first_chunk().map_or(u32::MAX, |bytes| u32::from_le_bytes(*bytes))
}

/// So many records are on their way while one is looked at.
const AHEAD: usize = 8;

/// An entry by its place.
struct Seen<'a>(&'a Data, Place);

impl Shown for Seen<'_> {
    fn hash(&self) -> u64 {
        self.0.hasher.hash(self.0.arena.record(self.1).key())
    }

    #[inline(always)]
    fn cost(&self) -> u64 {
        self.0.cost_of(self.1)
    }
}

impl Entries for Data {
    type Handle = Place;

    fn find(&self, hash: u64, rank: Rank) -> Option<(Place, u64)> {
        // Ranks may be alike.
        let same = |place| {
            let record = self.arena.record(Place::from_bits(place));
            record.rank() == rank && self.hasher.hash(record.key()) == hash
        };
        let at = self.index.find(hash, same).map(Place::from_bits)?;
        Some((at, self.cost_of(at)))
    }

    fn set_rank(&mut self, at: Place, rank: Rank) {
        record::set_rank(self.arena.bytes_mut(at), rank);
    }

    fn walk(&self, from: u64) -> (impl Iterator<Item = (Rank, impl Shown)>, Option<u64>) {
        let (places, next) = self.index.walk(from);
        let some = (0..places.len()).map(move |number| {
            // They lie anywhere.
            if let Some(later) = places.get(number + AHEAD) {
                self.arena.fetch_head(Place::from_bits(*later));
            }
            let at = Place::from_bits(places[number]);
            (self.arena.rank(at), Seen(self, at))
        });
        (some, next)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_entry_is_found_by_its_rank_among_others_that_rank_alike() {
        let hasher = KeyHasher::new([7, 11]);
        let mut data = Data::new(hasher, (Cost::Object, false));
        for number in 0..5_000u32 {
            let key = number.to_le_bytes();
            let at = data.add(Rank::default(), &key, Content::Inline(b"v"), None, Form::STRING);
            data.enter(hasher.hash(&key), at);
        }
        for number in 0..5_000u32 {
            let found = Entries::find(&data, hasher.hash(&number.to_le_bytes()), Rank::default());
            let (at, _) = found.expect("it is there");
            assert_eq!(data.entry(at).key(), number.to_le_bytes());
        }
    }
}
