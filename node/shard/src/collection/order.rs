//! In which order a type has its fields, and how one is found and replaced among packed ones.

use std::cmp::Ordering;
use std::ops::Range;

use predis_types::packed::{self, Field, Unpack};

/// The name and the value of a field.
pub(crate) type Pair<'a> = (&'a [u8], &'a [u8]);

/// In which order a type has its fields.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Order {
    /// As they came while they are few, then none.
    Arrival,
    /// By name.
    Name,
    /// By [score], then by name.
    Score,
}

impl Order {
    #[inline]
    pub(super) fn compare(self, one: Pair<'_>, other: Pair<'_>) -> Ordering {
        // These bytes are few, and differ early: a loop is faster than a call.
        match self {
            Order::Score => score(one.1).iter().cmp(score(other.1)).then_with(|| one.0.cmp(other.0)),
            _ => one.0.iter().cmp(other.0),
        }
    }
}

/// The first eight bytes of a value.
pub(super) fn score(value: &[u8]) -> &[u8] {
    &value[..value.len().min(8)]
}

pub(super) fn pairs(packed: &[u8]) -> impl Iterator<Item = Pair<'_>> {
    Unpack(packed).map(|(name, value)| (name, value.unwrap_or_default()))
}

/// The bytes of the first field that is wanted, how many come before it, and the field; without one, the end and their number.
#[inline]
pub(super) fn seek(
    packed: &[u8],
    is_wanted: impl Fn(Pair<'_>) -> bool,
) -> (Range<usize>, usize, Option<Pair<'_>>) {
    let (mut rest, mut before) = (Unpack(packed), 0);
    loop {
        let begin = packed.len() - rest.0.len();
        let found = rest.next().map(|(name, value)| (name, value.unwrap_or_default()));
        if found.is_none_or(&is_wanted) {
            return (begin..packed.len() - rest.0.len(), before, found);
        }
        before += 1;
    }
}

/// Puts a field in place of some bytes; nothing, if it has no value.
pub(super) fn splice(packed: &mut Vec<u8>, old: Range<usize>, field: Field<'_>) {
    let at = old.start;
    packed.drain(old);
    if field.1.is_some() {
        let behind = packed.len() - at;
        packed::put(field, packed);
        packed[at..].rotate_left(behind);
    }
}
