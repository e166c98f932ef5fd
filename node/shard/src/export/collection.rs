//! Writes the RDB record of a collection as it was at one moment, in pieces between which the collection may be edited.
//!
//! Before an edit, the old state of each field that it names is kept, unless that field is already written. Reading then merges
//! the current fields with those old states.

use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Included, Unbounded};

use predis_rdb::{HashEncoding, Shape};
use predis_types::packed::Unpack;

use super::SnapshotOptions;
use super::output::{KeyHead, Output};
use crate::collection::{Fields, Order, Pair, Timed};
use crate::hashing::{HashPosition, KeyHasher};
use crate::types::stream::StreamWriter;
use crate::types::{Kind, json, sorted_set};

/// The approximate memory that an old field takes besides its name and value.
const UNDO_OVERHEAD_BYTES: usize = 64;

/// The fields that remain to be written.
enum Unwritten {
    /// Those of a type without an order by name, from this position in hash order on.
    From(HashPosition),
    /// Those with names from `first` to `last`. Fields that are appended later are beyond it, so they cost nothing.
    Named {
        first: Vec<u8>,
        last: Vec<u8>,
    },
    None,
}

/// The old expiry time and value of each unwritten field that has changed, or `None` if it did not exist.
type OldFields = BTreeMap<Vec<u8>, Option<(Option<u64>, Vec<u8>)>>;

pub(super) struct CollectionWriter {
    kind: Kind,
    /// The key of the record, if the collection has been renamed since.
    original_key: Option<Vec<u8>>,
    shape: Shape,
    head: KeyHead,
    /// Whether the record is written later than those of the keys around it, so that its profile must directly precede it.
    is_deferred: bool,
    /// Whether the key is a JSON document that is still being restored. Its text would make the file unreadable.
    is_omitted: bool,
    has_begun: bool,
    unwritten: Unwritten,
    undo: OldFields,
    undo_bytes: usize,
    stream: Option<Box<StreamWriter>>,
}

impl CollectionWriter {
    /// Prepares the record of a collection as it is now.
    pub(super) fn new(kind: Kind, fields: Fields<'_>, head: KeyHead, options: &SnapshotOptions) -> Self {
        let stream = (kind == Kind::STREAM).then(|| Box::new(StreamWriter::new(fields)));
        let count = stream.as_ref().map_or(fields.len(), |stream| stream.entries_left());
        let shape = match kind {
            Kind::LIST => Shape::List(count),
            Kind::SET => Shape::Set(count),
            Kind::SORTED_SET => Shape::SortedSet(count),
            Kind::STREAM => Shape::Stream(stream.as_ref().map_or(0, |stream| stream.nodes_left())),
            Kind::JSON => Shape::Json(fields.iter().map(|(_, chunk)| chunk.len()).sum()),
            Kind::EXPIRING_HASH => {
                Shape::Hash(count, HashEncoding::new(fields.first_expiry_ms(), options.dialect))
            }
            _ => Shape::Hash(count, HashEncoding::Plain),
        };
        let name_at = |rank| fields.at(rank).unwrap_or_default().0.to_vec();
        let unwritten = match kind.order() {
            _ if count == 0 => Unwritten::None,
            // A stream's entries are its last fields.
            Order::Name => {
                Unwritten::Named { first: name_at(fields.len() - count), last: name_at(fields.len() - 1) }
            }
            _ => Unwritten::From(HashPosition::START),
        };
        let undo = BTreeMap::new();
        CollectionWriter {
            kind,
            original_key: None,
            shape,
            head,
            is_deferred: fields.cost() > options.piece_bytes,
            is_omitted: kind == Kind::JSON && !json::chunks::is_complete(fields),
            has_begun: false,
            unwritten,
            undo,
            undo_bytes: 0,
            stream,
        }
    }

    /// Returns true if the collection is so large that it is written in pieces.
    pub(super) fn is_deferred(&self) -> bool {
        self.is_deferred
    }

    /// Returns true if the key gets no record.
    pub(super) fn is_omitted(&self) -> bool {
        self.is_omitted
    }

    /// Records that the collection is about to be renamed from `key`. The record keeps the first such key.
    pub(super) fn keep_key(&mut self, key: &[u8]) {
        self.original_key.get_or_insert_with(|| key.to_vec());
    }

    /// Returns the sum of what [`CollectionWriter::preserve`] has returned.
    pub(super) fn undo_bytes(&self) -> usize {
        self.undo_bytes
    }

    /// Keeps the fields that `edit` is about to change. Returns the memory that this takes, in bytes.
    pub(super) fn preserve(&mut self, current: Timed<'_>, edit: &[u8], hasher: KeyHasher) -> usize {
        let bytes_before = self.undo_bytes;
        for (name, _) in Unpack(edit) {
            let is_unwritten = match &self.unwritten {
                Unwritten::From(from) => HashPosition::of_hash(hasher.hash(name)) >= *from,
                Unwritten::Named { first, last } => (&first[..]..=&last[..]).contains(&name),
                Unwritten::None => false,
            };
            if is_unwritten && !self.undo.contains_key(name) {
                let old = current.get(name);
                self.undo_bytes += name.len() + old.map_or(0, |(_, value)| value.len()) + UNDO_OVERHEAD_BYTES;
                self.undo.insert(name.to_vec(), old.map(|(at_ms, value)| (at_ms, value.to_vec())));
            }
        }
        self.undo_bytes - bytes_before
    }

    /// Writes about `size_bytes` more of the record. `current` is the collection as it is now. Returns true if the record is
    /// complete.
    pub(super) fn write(
        &mut self,
        key: &[u8],
        current: Timed<'_>,
        hasher: KeyHasher,
        out: &mut Output,
        size_bytes: u64,
    ) -> bool {
        if self.is_omitted {
            return true;
        }
        if !std::mem::replace(&mut self.has_begun, true) {
            if self.is_deferred {
                out.profiles([self.head].into_iter());
            }
            out.key(self.original_key.as_deref().unwrap_or(key), &self.head, self.shape);
        }
        let fields = current.fields;
        let count = (size_bytes.saturating_mul(fields.len() as u64) / fields.cost().max(1)).max(1);
        let count = if size_bytes >= fields.cost() { usize::MAX } else { count as usize };
        let undo = std::mem::take(&mut self.undo);
        self.unwritten = match std::mem::replace(&mut self.unwritten, Unwritten::None) {
            Unwritten::From(from) => self.write_hashed(current, &undo, hasher, from, count, out),
            Unwritten::Named { first, last } => self.write_named(fields, &undo, first..=last, count, out),
            Unwritten::None => Unwritten::None,
        };
        self.undo = undo;
        let is_complete = matches!(self.unwritten, Unwritten::None);
        if is_complete && let Some(stream) = self.stream.take() {
            stream.finish(&mut out.encoder);
        }
        if is_complete && self.kind == Kind::JSON {
            out.encoder.json_end();
        }
        is_complete
    }

    fn write_hashed(
        &mut self,
        current: Timed<'_>,
        undo: &OldFields,
        hasher: KeyHasher,
        from: HashPosition,
        count: usize,
        out: &mut Output,
    ) -> Unwritten {
        let is_unchanged = |(name, _): &Pair<'_>| !undo.contains_key(*name);
        let write = |field: Pair<'_>| {
            let (expire_at_ms, value) = current.split(field);
            self.write_field((field.0, value), expire_at_ms, out);
        };
        if from == HashPosition::START && count == usize::MAX {
            current.fields.iter().filter(is_unchanged).for_each(write);
        } else {
            let (page, next) = current.fields.page(from, count, hasher);
            page.into_iter().filter(is_unchanged).for_each(write);
            if let Some(next) = next {
                return Unwritten::From(next);
            }
        }
        old_fields(undo.iter()).for_each(|(field, expire_at_ms)| self.write_field(field, expire_at_ms, out));
        Unwritten::None
    }

    fn write_named(
        &mut self,
        fields: Fields<'_>,
        undo: &OldFields,
        names: std::ops::RangeInclusive<Vec<u8>>,
        count: usize,
        out: &mut Output,
    ) -> Unwritten {
        let (first, last) = names.into_inner();
        let start = fields.rank_of(Order::Name, (&first, &[]));
        let end = start.saturating_add(count).min(fields.len());
        let next =
            fields.range(end..fields.len()).next().map(|(name, _)| name).filter(|name| *name <= &last[..]);
        let piece = (Included(&first[..]), next.map_or(Unbounded, Excluded));
        let mut old = old_fields(undo.range::<[u8], _>(piece)).map(|(field, _)| field).peekable();
        for field in fields.range(start..end).take_while(|(name, _)| *name <= &last[..]) {
            while let Some(earlier) = old.next_if(|(name, _)| *name <= field.0) {
                self.write_field(earlier, None, out);
            }
            if !undo.contains_key(field.0) {
                self.write_field(field, None, out);
            }
        }
        old.for_each(|field| self.write_field(field, None, out));
        next.map_or(Unwritten::None, |next| Unwritten::Named { first: next.to_vec(), last })
    }

    fn write_field(&mut self, field @ (name, value): Pair<'_>, expire_at_ms: Option<u64>, out: &mut Output) {
        let encoder = &mut out.encoder;
        match (self.shape, &mut self.stream) {
            (_, Some(stream)) => stream.add(field, encoder),
            (Shape::Json(_), _) => encoder.json_text(value),
            (Shape::Set(_), _) => encoder.string(name),
            (Shape::SortedSet(_), _) => encoder.scored(name, sorted_set::score(value)),
            (Shape::Hash(_, encoding), _) => encoder.field(encoding, name, value, expire_at_ms),
            _ => encoder.string(value),
        }
    }
}

/// Returns the fields that existed, with their expiry times.
fn old_fields<'a>(
    undo: impl Iterator<Item = <&'a OldFields as IntoIterator>::Item>,
) -> impl Iterator<Item = (Pair<'a>, Option<u64>)> {
    undo.filter_map(|(name, old)| old.as_ref().map(|(at_ms, value)| ((&name[..], &value[..]), *at_ms)))
}
