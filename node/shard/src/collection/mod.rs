//! Collections: every type but strings is a map of fields, from names to values.
//!
//! ```text
//!   up to 128 fields and 3.5 KiB: packed in the key's record, in the order in which they came        beyond: a Table
//! ```
//! Storage, budgets, replication and backups know no more of a type than its number. Does not know what fields mean.

mod fields;
mod store;
mod table;

use predis_types::packed::{self, Field, Unpack};

use crate::cost::INLINE_BYTES;
use crate::data::Content;
use crate::entry::Apart;
use crate::hashing::KeyHasher;
pub(crate) use fields::{Fields, Pair};
pub(crate) use table::Table;

/// The most fields of a collection, and what they may cost. A replica or a backup gets it in one step, which must be well within a lease.
pub(crate) const MAX_FIELDS: usize = 1 << 18;
const MAX_BYTES: usize = 128 << 20;

/// Going over so many bytes takes about as long as going over one field.
const BYTES_PER_FIELD: usize = 512;

/// The most fields that are searched one by one.
const PACKED_FIELDS: usize = 128;

/// The [work](crate::Journal::worked) of going over a field of so many bytes.
pub(crate) fn work(size_bytes: usize) -> usize {
    1 + size_bytes / BYTES_PER_FIELD
}

/// A small collection with these fields set or removed.
pub(crate) fn edit<'a>(packed: &'a mut Vec<u8>, fields: &[u8], hasher: KeyHasher) -> Content<'a> {
    let mut fields = Unpack(fields);
    let Some(too_much) = fields.find(|field| !put(packed, *field)) else { return Content::Inline(packed) };
    let mut table = Box::new(Table::new(hasher));
    Unpack(packed).chain([too_much]).chain(fields).for_each(|field| table.put(field));
    Content::Apart(Apart::Table(table))
}

/// Sets or removes a field, unless the collection would be small no more.
fn put(packed: &mut Vec<u8>, (name, value): Field<'_>) -> bool {
    let (mut rest, mut begin, mut before) = (Unpack(packed), 0, 0);
    while rest.next().is_some_and(|(known, _)| known != name) {
        (begin, before) = (packed.len() - rest.0.len(), before + 1);
    }
    let end = packed.len() - rest.0.len();
    // Each of the two lengths takes two bytes at most.
    let is_much = |value: &[u8]| packed.len() - (end - begin) + name.len() + value.len() + 4 > INLINE_BYTES;
    if value.is_some_and(|value| before == PACKED_FIELDS || is_much(value)) {
        return false;
    }
    packed.drain(begin..end);
    if value.is_some() {
        let behind = packed.len() - begin;
        packed::put((name, value), packed);
        packed[begin..].rotate_left(behind);
    }
    true
}
