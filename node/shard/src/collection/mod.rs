//! Collections: every type but strings is a map of fields, from names to values, in an [`Order`].
//!
//! ```text
//!   small: packed in the key's record          large: a Table, which has a hash index, a counted tree, or both
//! ```
//! Storage, budgets, replication and backups know no more of a type than its number. Does not know what fields mean.

mod fields;
mod order;
mod pieces;
mod store;
mod table;
mod tree;

use predis_types::packed::{Field, Unpack};

use crate::cost::INLINE_BYTES;
use crate::data::Content;
use crate::entry::Apart;
use crate::hashing::KeyHasher;
use order::{seek, splice};

pub(crate) use fields::Fields;
pub(crate) use order::{Order, Pair};
pub(crate) use pieces::Left;
pub(crate) use store::ensure_fits;
pub(crate) use table::Table;

/// The most fields of a collection, and what they may cost. RENAME and a restore set it in one step.
pub(crate) const MAX_FIELDS: usize = 1 << 21;
const MAX_BYTES: usize = 512 << 20;

/// Going over so many bytes takes about as long as going over one field.
const BYTES_PER_FIELD: usize = 512;

/// The most fields that are searched one by one.
const PACKED_FIELDS: usize = 128;

/// The [work](crate::Journal::worked) of going over a field of so many bytes.
pub(crate) fn work(size_bytes: usize) -> usize {
    1 + size_bytes / BYTES_PER_FIELD
}

/// A small collection with these fields set or removed, and by how many it has grown.
pub(crate) fn edit<'a>(
    packed: &'a mut Vec<u8>,
    fields: &[u8],
    order: Order,
    hasher: KeyHasher,
) -> (Content<'a>, i64) {
    let (mut fields, mut grown) = (Unpack(fields), 0);
    let Some(too_much) = fields.find(|field| put(packed, *field, order).map(|more| grown += more).is_none())
    else {
        return (Content::Inline(packed), grown);
    };
    let mut table = Box::new(Table::new(order, hasher));
    table.put_all(Unpack(packed));
    grown += table.put_all([too_much].into_iter().chain(fields));
    (Content::Apart(Apart::Table(table)), grown)
}

/// Sets or removes a field; by how many the collection has grown. `None`, and nothing is done, if it would be small no more.
fn put(packed: &mut Vec<u8>, (name, value): Field<'_>, order: Order) -> Option<i64> {
    let (mut old, before, _) = seek(packed, |(known, _)| crate::same::same(known, name));
    let (most_fields, most_bytes) = small(order);
    // Each of the two lengths takes two bytes at most.
    let is_much = |value: &[u8]| packed.len() - old.len() + name.len() + value.len() + 4 > most_bytes;
    if value.is_some_and(|value| before >= most_fields || is_much(value)) {
        return None;
    }
    let grown = i64::from(value.is_some()) - i64::from(!old.is_empty());
    if let Some(value) = value.filter(|_| order != Order::Arrival) {
        packed.drain(old);
        let at = seek(packed, |known| order.compare(known, (name, value)).is_gt()).0.start;
        old = at..at;
    }
    splice(packed, old, (name, value));
    Some(grown)
}

/// The most fields and bytes of a small collection. A tree takes little more than they do, and is changed where it is.
fn small(order: Order) -> (usize, usize) {
    if order == Order::Name { (tree::LEAF_FIELDS, tree::LEAF_BYTES) } else { (PACKED_FIELDS, INLINE_BYTES) }
}
