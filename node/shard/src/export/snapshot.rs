//! A snapshot of a keyspace at one moment, as the records of an RDB file, without a fork.
//!
//! A cursor visits the keys in hash order. A key that is about to change before the cursor reaches it is written at once, and
//! skipped later. So the memory that a snapshot needs depends on the writes during it, and not on the size of the keyspace.
//! It works with [physical](crate::database_map) keys, so a swap of databases does not concern it.

use std::collections::{BTreeMap, BTreeSet};
use std::mem::take;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use predis_policy::PolicyClock;
use predis_rdb::{Dialect, Encoder, Shape};
use predis_types::TenantId;

use super::collection::CollectionWriter;
use super::output::{KeyHead, Output};
use super::read_from_device;
use crate::arena::Place;
use crate::collection::{Fields, Order, Timed};
use crate::context::Context;
use crate::data::Data;
use crate::database_map::DatabaseMap;
use crate::effect::{DeleteReason, Effect};
use crate::entry::Entry;
use crate::hashing::{HashPosition, KeyHasher};
use crate::stats::DatabaseStats;
use crate::types::Kind;

/// The most keys that one step visits.
const STEP_KEYS: usize = 2048;

/// How a snapshot is taken.
#[derive(Clone, Copy, Debug)]
pub struct SnapshotOptions {
    /// The encoding of hashes with expiring fields.
    pub dialect: Dialect,
    /// A collection that takes more memory than this is written in pieces, in bytes.
    pub piece_bytes: u64,
    /// The snapshot fails if the old values that wait for its reader exceed this size. The largest one does not count.
    pub max_backlog_bytes: usize,
    /// Whether writers are to be delayed while the reader is behind. What waits for the end of a large collection then does not
    /// count towards the limit, because no delay would shorten that wait.
    pub delays_writers: bool,
}

/// Why a snapshot has failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SnapshotError {
    /// All keys were deleted.
    #[error("the keys were flushed during the snapshot")]
    Flushed,
    /// The shard is no longer the one in which the snapshot began.
    #[error("this node's replica was replaced during the snapshot")]
    Replaced,
    /// The limit on old values was exceeded.
    #[error("the snapshot fell too far behind the writes")]
    TooSlow,
    /// A string cannot be read from the GPU.
    #[error("the GPU has failed")]
    DeviceFailed,
}

/// The next part of a snapshot.
#[derive(Debug)]
pub struct SnapshotStep {
    /// The bytes that follow those of the previous step.
    pub chunks: Vec<Bytes>,
    /// Whether all keys have been written.
    pub is_last: bool,
}

/// A snapshot in progress. Dropping it ends the snapshot.
pub struct Snapshot {
    pub(super) tenant: TenantId,
    pub(super) state: Arc<Mutex<State>>,
    dialect: Dialect,
    has_field_expiry: bool,
}

impl Snapshot {
    pub(super) fn new(
        cx: &Context<'_>,
        options: SnapshotOptions,
        has_field_expiry: bool,
        sizes: &[DatabaseStats],
        databases: DatabaseMap,
    ) -> Snapshot {
        let mut records = Output::default();
        for (database, stats) in (0..).zip(sizes).filter(|(_, stats)| stats.keys > 0) {
            records.encoder.select(database);
            records.encoder.sizes(stats.keys, stats.expiring);
        }
        let state = State {
            options,
            databases,
            wall_ahead_ms: cx.wall_ahead_ms,
            clock: cx.pool.clock(cx.tick),
            cursor: Some(HashPosition::START),
            handled: BTreeSet::new(),
            records,
            large: BTreeMap::new(),
            open_key: None,
            rest_of_open: Output::default(),
            exempt_bytes: 0,
            undo_bytes: 0,
            error: None,
        };
        Snapshot {
            tenant: cx.tenant,
            state: Arc::new(Mutex::new(state)),
            dialect: options.dialect,
            has_field_expiry,
        }
    }

    /// Returns true if a hash had expiring fields when the snapshot began.
    pub fn has_field_expiry(&self) -> bool {
        self.has_field_expiry
    }

    /// Returns the start of the file, to which auxiliary fields and libraries may be added before the first step.
    pub fn header(&self) -> Encoder {
        let mut header = Encoder::default();
        header.header(self.dialect, self.has_field_expiry);
        header
    }
}

pub(super) struct State {
    options: SnapshotOptions,
    /// The numbers that the databases had when the snapshot began.
    databases: DatabaseMap,
    wall_ahead_ms: i64,
    /// The clocks of the keys' pool when the snapshot began, or when the keys moved to that pool.
    pub(super) clock: PolicyClock,
    /// The position of the first key that has not been visited, or `None` if all have been.
    cursor: Option<HashPosition>,
    /// The keys beyond the cursor that have changed since the snapshot began, by [`fingerprint`].
    handled: BTreeSet<(u64, u64)>,
    /// Complete records that the reader has not taken yet.
    records: Output,
    /// The large collections that have been visited and are not completely written.
    large: BTreeMap<Vec<u8>, CollectionWriter>,
    /// The large collection whose record the reader has begun to take. No other record can be returned until it ends.
    open_key: Option<Vec<u8>>,
    /// The end of that record, if the collection was replaced or deleted.
    rest_of_open: Output,
    /// The part of `records` that does not count towards the limit.
    exempt_bytes: usize,
    /// The size of the old fields that the writers in `large` keep.
    undo_bytes: usize,
    error: Option<SnapshotError>,
}

/// Identifies a key by 128 bits, which take less memory than the key. The second hash is keyed by the first, which is secret.
fn fingerprint(hash: u64, key: &[u8]) -> (u64, u64) {
    (hash, KeyHasher::new([hash, 0]).hash(key))
}

/// Returns the present type and fields of a collection that a [`CollectionWriter`] has not finished, and which therefore exists.
fn collection_at<'a>(data: &'a Data, key: &[u8]) -> (Option<Kind>, Timed<'a>) {
    let entry = data.seek_physical(data.hasher.hash(key), key);
    match entry.and_then(|entry| Some((entry.form().kind()?, entry))) {
        Some((kind, entry)) => (Some(kind), entry.fields_unchecked().timed(kind.order())),
        None => (None, Fields::NONE.timed(Order::Arrival)),
    }
}

impl State {
    /// Returns the size of the old values that the reader could take now, if writers are to wait for that.
    pub(super) fn backlog_bytes(&self) -> usize {
        if self.options.delays_writers { self.records.size_bytes() - self.exempt_bytes } else { 0 }
    }

    /// Must be called before `effect` is applied to `data`. `hash` is that of the effect's key.
    pub(super) fn before(&mut self, data: &Data, hash: u64, effect: &Effect<&[u8]>) {
        if self.error.is_some() || self.cursor.is_none() && self.large.is_empty() {
            return;
        }
        let Some(key) = effect.key() else {
            if *effect == Effect::Flush {
                self.fail(SnapshotError::Flushed);
            }
            return;
        };
        let key = data.database_map.physical_key(key);
        self.preserve(data, hash, &key, effect);
        if let Effect::Rename { from, .. } = effect
            && self.error.is_none()
        {
            self.follow_rename(data, &data.database_map.physical_key(from), &key);
        }
    }

    /// Keeps the source of a rename. A large collection is written later, from its new key.
    fn follow_rename(&mut self, data: &Data, from: &[u8], to: &[u8]) {
        // As with a change of the expiry time, the fields stay as they are.
        self.preserve(data, data.hasher.hash(from), from, &Effect::Expire { key: from, at: None });
        let Some(mut writer) = self.large.remove(from) else { return };
        writer.keep_key(from);
        self.large.insert(to.to_vec(), writer);
        if self.open_key.as_deref() == Some(from) {
            self.open_key = Some(to.to_vec());
        }
    }

    /// Keeps what the snapshot still needs of a key that `effect` is about to change.
    fn preserve(&mut self, data: &Data, hash: u64, key: &[u8], effect: &Effect<&[u8]>) {
        let bytes_before = self.records.size_bytes();
        let is_ahead = self.cursor.is_some_and(|cursor| HashPosition::of_hash(hash) >= cursor);
        // A key that has expired need not be kept: it would be dropped when the file is loaded.
        let has_expired = matches!(effect, Effect::Delete { reason: DeleteReason::Expired, .. });
        if is_ahead
            && self.handled.insert(fingerprint(hash, key))
            && let Some(entry) = data.seek_physical(hash, key).filter(|_| !has_expired)
            && let Err(error) = self.write_entries(data, &[entry])
        {
            return self.fail(error);
        }
        self.preserve_large(data, key, effect);

        let added_bytes = self.records.size_bytes() - bytes_before;
        self.exempt_bytes = if self.options.delays_writers && self.open_key.is_some() {
            self.records.size_bytes()
        } else {
            self.exempt_bytes.max(added_bytes)
        };
        let undo_bytes = if self.options.delays_writers { 0 } else { self.undo_bytes };
        if self.records.size_bytes() - self.exempt_bytes + undo_bytes > self.options.max_backlog_bytes {
            self.fail(SnapshotError::TooSlow);
        }
    }

    /// Keeps the fields that an edit of a large collection changes. If the whole value is to go, its record is completed now.
    fn preserve_large(&mut self, data: &Data, key: &[u8], effect: &Effect<&[u8]>) {
        let Some(writer) = self.large.get_mut(key) else { return };
        let (present_kind, fields) = collection_at(data, key);
        match effect {
            Effect::Expire { .. } | Effect::Convert { .. } => {}
            Effect::Edit { kind, fields: edit, .. } if Some(*kind) == present_kind => {
                self.undo_bytes += writer.preserve(fields, edit, data.hasher);
            }
            _ => {
                let is_open = self.open_key.take_if(|open| open == key).is_some();
                let out = if is_open { &mut self.rest_of_open } else { &mut self.records };
                writer.write(key, fields, data.hasher, out, u64::MAX);
                self.forget_large(key);
            }
        }
    }

    fn forget_large(&mut self, key: &[u8]) {
        self.undo_bytes -= self.large.remove(key).map_or(0, |writer| writer.undo_bytes());
    }

    /// Ends the snapshot and frees its memory, because its reader may not come back soon.
    fn fail(&mut self, error: SnapshotError) {
        self.error = Some(error);
        self.handled.clear();
        self.large.clear();
        self.records = Output::default();
        self.rest_of_open = Output::default();
        self.exempt_bytes = 0;
    }

    pub(super) fn step(&mut self, data: &Data, size_bytes: usize) -> Result<SnapshotStep, SnapshotError> {
        if let Some(error) = self.error {
            return Err(error);
        }
        let mut out = take(&mut self.rest_of_open);
        if self.open_key.is_none() {
            if self.large.is_empty() {
                self.scan(data, size_bytes).inspect_err(|error| self.fail(*error))?;
            }
            out.append(&mut self.records);
            self.exempt_bytes = 0;
            self.open_key = self.large.keys().next().cloned();
        }
        if let Some(key) = self.open_key.take() {
            let writer = self.large.get_mut(&key).expect("the open collection has a writer");
            if writer.write(&key, collection_at(data, &key).1, data.hasher, &mut out, size_bytes as u64) {
                self.forget_large(&key);
            } else {
                self.open_key = Some(key);
            }
        }
        let is_last = self.cursor.is_none() && self.large.is_empty() && self.records.size_bytes() == 0;
        Ok(SnapshotStep { chunks: out.into_chunks(), is_last })
    }

    /// Visits keys at the cursor until they amount to about `size_bytes`.
    fn scan(&mut self, data: &Data, size_bytes: usize) -> Result<(), SnapshotError> {
        let Some(from) = self.cursor else { return Ok(()) };
        let page = data.page(from, STEP_KEYS);
        let position = |entry: &Entry<'_>| HashPosition::of_hash(data.hasher.hash(entry.key())).floor();
        self.cursor = page.next;
        let mut entries = Vec::with_capacity(page.handles.len());
        let mut visited_bytes = 0;
        for entry in page.handles.into_iter().map(|handle| data.entry(Place::from_bits(handle))) {
            // Keys that share a position cannot be separated by a cursor.
            if visited_bytes >= size_bytes
                && entries.last().is_some_and(|last| position(last) != position(&entry))
            {
                self.cursor = Some(position(&entry));
                break;
            }
            visited_bytes += entry.key().len();
            visited_bytes +=
                entry.string_len().unwrap_or_else(|_| entry.record_bytes() + entry.value_memory_bytes());
            entries.push(entry);
        }
        if !self.handled.is_empty() {
            entries.retain(|entry| {
                !self.handled.contains(&fingerprint(data.hasher.hash(entry.key()), entry.key()))
            });
            let ahead = self.cursor.map(|cursor| self.handled.split_off(&(cursor.first_hash(), 0)));
            self.handled = ahead.unwrap_or_default();
        }
        self.write_entries(data, &entries)
    }

    /// Writes the records of keys. Those of large collections are only prepared.
    fn write_entries(&mut self, data: &Data, entries: &[Entry<'_>]) -> Result<(), SnapshotError> {
        let mut from_device = read_from_device(data, entries.iter().copied())?.into_iter();
        let mut immediate = Vec::with_capacity(entries.len());
        // The writers are large, so they are kept apart from the strings.
        let mut collections = Vec::new();
        for entry in entries {
            let head = KeyHead::of(entry, self.databases, &self.clock, self.wall_ahead_ms);
            let Some((kind, fields)) =
                entry.form().kind().and_then(|kind| Some((kind, entry.fields(kind).ok()?)))
            else {
                immediate.push((entry, head, false));
                continue;
            };
            let writer = CollectionWriter::new(kind, fields, head, &self.options);
            if writer.is_deferred() {
                self.large.insert(entry.key().to_vec(), writer);
            } else if !writer.is_omitted() {
                immediate.push((entry, head, true));
                collections.push((writer, fields.timed(kind.order())));
            }
        }
        self.records.profiles(immediate.iter().map(|(_, head, _)| *head));
        let mut collections = collections.into_iter();
        for (entry, head, is_collection) in immediate {
            if is_collection && let Some((mut writer, fields)) = collections.next() {
                writer.write(entry.key(), fields, data.hasher, &mut self.records, u64::MAX);
                continue;
            }
            self.records.key(entry.key(), &head, Shape::String);
            match entry.unfetched().and_then(|_| from_device.next()) {
                Some(string) => self.records.string(&string, || string.clone()),
                None => self.records.string(entry.value(), || entry.to_bytes()),
            }
        }
        Ok(())
    }
}
