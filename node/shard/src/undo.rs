//! The undo log, with which a script's changes are taken back so that it can run again.
//!
//! Before an effect is applied, the log saves what that effect overwrites. So its size follows the size of the changes, and not
//! that of the keys. Nothing else may change those keys until the log is dropped or [applied](Shard::undo).

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use bytes::Bytes;
use predis_policy::MissCost;
use predis_types::packed::Unpack;

use crate::arena::Place;
use crate::collection::{Fields, Table};
use crate::context::Context;
use crate::effect::{Effect, Journal};
use crate::keyspace::Keyspace;
use crate::reclaim::{self, Reclaimer};
use crate::request::Key;
use crate::shard::Shard;
use crate::store::Store;
use crate::types::{Kind, field_expiry};

/// A large collection is restored in pieces of about this size, because one change may not be able to hold it.
const PIECE_BYTES: usize = 1 << 20;

/// The first capacity of a log's buffer. It suffices for the few writes of most scripts.
const INITIAL_BYTES: usize = 128;

/// From this size on, a log saves each key or field only once. For a smaller one, remembering them costs more than it saves.
const DEDUPLICATE_BYTES: u64 = 4 << 10;

/// The changes to one tenant's keys in one shard that can still be undone, oldest first.
#[derive(Default)]
pub struct UndoLog {
    records: Vec<Record>,
    /// The keys and the small values, to which the records refer by ranges.
    buffer: Vec<u8>,
    /// The memory of the values that the records own.
    owned_bytes: u64,
    saved: Option<Box<Saved>>,
    reclaimer: Option<Reclaimer>,
}

/// What earlier records restore, so that further changes to it need none.
#[derive(Default)]
struct Saved {
    keys: BTreeSet<Box<[u8]>>,
    parts: BTreeMap<Box<[u8]>, SavedParts>,
}

/// What earlier records restore of one key, besides its expiry time.
#[derive(Default)]
struct SavedParts {
    fields: BTreeSet<Box<[u8]>>,
    /// The length to which a string is truncated.
    len: Option<usize>,
}

/// The state of one key before one effect.
struct Record {
    key: Range<usize>,
    before: Before,
    expire_at_ms: Option<u64>,
    miss_cost: MissCost,
    /// The key's version for WATCH. A change that is undone must not fail a transaction, least of all its own.
    watch_version: Option<u64>,
}

/// What an effect has overwritten.
enum Before {
    /// The key did not exist.
    Absent,
    /// Only the expiry time.
    Expiry,
    SmallString(Range<usize>),
    LargeString(Bytes),
    /// A part of a string, which was `len` bytes long.
    Substring {
        offset: u64,
        bytes: Range<usize>,
        len: usize,
    },
    /// Some fields, packed. Those without a value did not exist.
    Fields(Kind, Range<usize>),
    /// A large collection, which has been moved here.
    Table(Kind, Box<Table>),
    /// The whole value, which has been renamed to this key.
    Renamed(Range<usize>),
}

impl UndoLog {
    /// Returns true if there is nothing to undo.
    pub fn is_empty(&self) -> bool {
        self.records.is_empty()
    }

    /// Returns the size of the saved keys and values. For a deletion, that is no more than the memory which it has freed.
    pub fn size_bytes(&self) -> u64 {
        self.buffer.len() as u64 + self.owned_bytes
    }

    fn has_whole(&mut self, key: &[u8]) -> bool {
        // A record counts too, because its key and its value may be empty.
        let size_bytes = self.size_bytes() + self.records.len() as u64;
        (self.saved.is_some() || size_bytes >= DEDUPLICATE_BYTES)
            && self.saved.get_or_insert_default().keys.contains(key)
    }

    #[inline]
    fn push(&mut self, record: Record) {
        if let Some(saved) = &mut self.saved
            && !matches!(record.before, Before::Expiry | Before::Substring { .. } | Before::Fields(..))
        {
            saved.keys.insert(self.buffer[record.key.clone()].into());
        }
        self.records.push(record);
    }

    /// Saves what `effect` is about to overwrite. A large collection that it replaces is left empty.
    #[inline(never)]
    pub(crate) fn save(
        &mut self,
        keyspace: &mut Keyspace,
        cx: &Context<'_>,
        hash: u64,
        effect: &Effect<&[u8]>,
    ) {
        // A conversion changes no field, so the hash may stay converted.
        if !matches!(effect, Effect::Convert { .. }) {
            self.save_key(keyspace, cx, hash, effect);
        }
        if let Effect::Rename { from, to } = *effect {
            self.save_source(keyspace, from, to);
        }
    }

    /// Saves the state of [`Effect::key`], as far as `effect` changes it.
    #[inline(always)]
    fn save_key(&mut self, keyspace: &mut Keyspace, cx: &Context<'_>, hash: u64, effect: &Effect<&[u8]>) {
        let Some(bytes) = effect.key().filter(|key| !self.has_whole(key)) else { return };
        let (mut record, found) = self.new_record(keyspace, Key { bytes, hash });
        let Some(at) = found else { return self.push(record) };
        // A string on a device that has failed is unreadable with or without the undo.
        if keyspace.tiered().is_some()
            && !matches!(effect, Effect::Expire { .. })
            && keyspace.fetch_from_device([*bytes].into_iter()).is_err()
        {
            return self.push(record);
        }
        let entry = keyspace.entry(at);
        record.before = match (*effect, entry.form().kind()) {
            (Effect::Expire { .. }, _) => {
                if let Some(saved) = &mut self.saved {
                    if saved.parts.contains_key(*bytes) {
                        return self.discard(record);
                    }
                    saved.parts.insert((*bytes).into(), SavedParts::default());
                }
                Before::Expiry
            }
            // Once the parts of a string may add up to its size, it is saved whole.
            (Effect::Write { key, offset, bytes }, None) if entry.value().len() > self.buffer.len() => {
                match self.save_substring(key, entry.value(), offset, bytes.len()) {
                    Some(before) => before,
                    None => return self.discard(record),
                }
            }
            (_, None) if entry.inline().is_some() => Before::SmallString(self.store(entry.value())),
            (_, None) => {
                self.owned_bytes += entry.value_memory_bytes() as u64;
                Before::LargeString(entry.to_bytes())
            }
            (Effect::Edit { kind, fields, .. }, Some(held)) if kind == held => {
                let start = self.buffer.len();
                let old = entry.fields_unchecked();
                let mut saved = self
                    .saved
                    .as_mut()
                    .map(|saved| &mut saved.parts.entry((*bytes).into()).or_default().fields);
                for (name, _) in Unpack(fields) {
                    if saved.as_mut().is_none_or(|names| names.insert(name.into())) {
                        old.put((name, old.get(name)), &mut self.buffer);
                    }
                }
                if self.buffer.len() == start {
                    return self.discard(record);
                }
                Before::Fields(kind, start..self.buffer.len())
            }
            (_, Some(kind)) => {
                // An export has yet to read the old value, so that cannot be moved away then.
                let table = if keyspace.exports.is_none() { keyspace.take_table(cx, at, kind) } else { None };
                let Some(table) = table else {
                    return self.push_collection(record, kind, keyspace.entry(at).fields_unchecked());
                };
                self.owned_bytes += table.cost();
                self.reclaimer = keyspace.data().reclaimer;
                Before::Table(kind, table)
            }
        };
        self.push(record);
    }

    /// Saves the part of a string that a write replaces. Returns `None` if an earlier record truncates the string before that part.
    fn save_substring(&mut self, key: &[u8], value: &[u8], offset: u64, count: usize) -> Option<Before> {
        let mut len = value.len();
        // Truncating copies the string, so all records of a large one share its first length.
        if len as u64 >= DEDUPLICATE_BYTES {
            let parts = self.saved.get_or_insert_default().parts.entry(key.into()).or_default();
            if parts.len.is_some_and(|first| first as u64 <= offset) {
                return None;
            }
            len = len.min(*parts.len.get_or_insert(len));
        }
        let rest = value[..len].get(offset as usize..).unwrap_or_default();
        Some(Before::Substring { offset, bytes: self.store(&rest[..count.min(rest.len())]), len })
    }

    /// Drops the newest record, which has not been pushed, because earlier ones restore all that it would.
    fn discard(&mut self, record: Record) {
        self.buffer.truncate(record.key.start);
    }

    /// Saves that a key is about to be renamed. The destination must have been saved already.
    fn save_source(&mut self, keyspace: &mut Keyspace, from: &[u8], to: &[u8]) {
        let (record, _) = self.new_record(keyspace, Key { bytes: from, hash: keyspace.hash(from) });
        let before = Before::Renamed(self.store(to));
        self.records.push(Record { before, ..record });
        // The value must be as it is now when it is renamed back, so later changes cannot rely on earlier records.
        if let Some(saved) = &mut self.saved {
            for key in [from, to] {
                saved.keys.remove(key);
                saved.parts.remove(key);
            }
        }
    }

    /// Returns a record that removes the key, and the key's place if it exists.
    #[inline(always)]
    fn new_record(&mut self, keyspace: &mut Keyspace, key: Key<'_>) -> (Record, Option<Place>) {
        if self.buffer.capacity() == 0 {
            self.buffer = Vec::with_capacity(INITIAL_BYTES);
        }
        let found = keyspace.locate(key.hash, key.bytes);
        let entry = found.map(|at| keyspace.entry(at));
        let record = Record {
            key: self.store(key.bytes),
            before: Before::Absent,
            expire_at_ms: entry.and_then(|entry| entry.expire_at_ms()),
            miss_cost: entry.map_or(MissCost::UNKNOWN, |entry| entry.miss_cost()),
            watch_version: keyspace.watch_version(key.hash).copied(),
        };
        (record, found)
    }

    /// Adds the records that remove a key, and then give it these fields piece by piece.
    fn push_collection(&mut self, record: Record, kind: Kind, fields: Fields<'_>) {
        let mut start = self.buffer.len();
        let mut pairs = fields.iter().peekable();
        while let Some((name, value)) = pairs.next() {
            fields.put((name, Some(value)), &mut self.buffer);
            if self.buffer.len() - start >= PIECE_BYTES || pairs.peek().is_none() {
                let before = Before::Fields(kind, start..self.buffer.len());
                self.records.push(Record { key: record.key.clone(), before, ..record });
                start = self.buffer.len();
            }
        }
        self.push(record);
    }

    fn store(&mut self, bytes: &[u8]) -> Range<usize> {
        self.buffer.extend_from_slice(bytes);
        self.buffer.len() - bytes.len()..self.buffer.len()
    }

    /// Restores the state in a record. Returns about how many bytes it has written.
    fn restore(&mut self, store: &mut Store<'_>, mut record: Record) -> usize {
        let key = store.key(&self.buffer[record.key.clone()]);
        let found = store.keyspace.locate(key.hash, key.bytes);
        let expire_at_ms = record.expire_at_ms;
        let value_bytes = match std::mem::replace(&mut record.before, Before::Absent) {
            Before::Table(kind, table) => {
                self.push_collection(record, kind, Fields::Table(&table));
                return 0;
            }
            Before::Renamed(to) => {
                store.rename(store.key(&self.buffer[to]), key);
                0
            }
            Before::Absent if found.is_some() => {
                store.delete(key);
                0
            }
            Before::Absent | Before::Expiry => 0,
            Before::SmallString(value) => {
                store.set(key, &self.buffer[value.clone()], expire_at_ms);
                value.len()
            }
            Before::LargeString(value) => {
                store.set(key, &value, expire_at_ms);
                value.len()
            }
            Before::Substring { offset, bytes, len } => {
                if !bytes.is_empty() {
                    store.write(key, offset, &self.buffer[bytes.clone()]);
                }
                bytes.len() + truncate(store, key, len, expire_at_ms)
            }
            Before::Fields(Kind::HASH, fields)
                if found.is_some_and(|at| store.entry(at).form().kind() == Some(Kind::EXPIRING_HASH)) =>
            {
                let edit = field_expiry::convert(Unpack(&self.buffer[fields]));
                store.commit_edit(key, Kind::EXPIRING_HASH, &edit);
                edit.len()
            }
            Before::Fields(kind, fields) => {
                store.commit_edit(key, kind, &self.buffer[fields.clone()]);
                fields.len()
            }
        };
        record.restore_attributes(store, key);
        size_of::<Record>() + key.bytes.len() + value_bytes
    }
}

impl Record {
    fn restore_attributes(&self, store: &mut Store<'_>, key: Key<'_>) {
        if let Some(at) = store.keyspace.locate(key.hash, key.bytes) {
            let has_other_expiry = store.entry(at).expire_at_ms() != self.expire_at_ms;
            if !self.miss_cost.is_empty() && store.entry(at).miss_cost() != self.miss_cost {
                store.set_miss_cost(key, at, self.miss_cost);
            }
            if has_other_expiry {
                store.expire(key, self.expire_at_ms);
            }
        }
        if let (Some(version), Some(old)) = (store.keyspace.watch_version(key.hash), self.watch_version) {
            *version = old;
        }
    }
}

/// Shortens a string that is longer than `len`. Returns the number of bytes that it has written.
fn truncate(store: &mut Store<'_>, key: Key<'_>, len: usize, expire_at_ms: Option<u64>) -> usize {
    let is_readable = store.keyspace.fetch_from_device([key.bytes].into_iter()).is_ok();
    let found = store.keyspace.locate(key.hash, key.bytes).filter(|_| is_readable);
    let Some(entry) = found.map(|at| store.entry(at)).filter(|entry| entry.value().len() > len) else {
        return 0;
    };
    let value = entry.substring(0..len);
    store.set(key, &value[..], expire_at_ms);
    len
}

impl Drop for UndoLog {
    fn drop(&mut self) {
        if let Some(reclaim) = reclaim::for_size(self.reclaimer, self.owned_bytes) {
            reclaim(Box::new(std::mem::take(&mut self.records)));
        }
    }
}

impl Shard {
    /// Undoes the changes in a log, newest first, until it is empty or about `max_bytes` have been written. The budget is not
    /// checked. `effects` must have no undo log.
    pub fn undo(&mut self, cx: &Context<'_>, log: &mut UndoLog, max_bytes: usize, effects: &mut dyn Journal) {
        let mut written_bytes = 0;
        while written_bytes < max_bytes
            && let Some(record) = log.records.pop()
        {
            written_bytes += self.with_store(cx, effects, |store| log.restore(store, record));
        }
    }
}
