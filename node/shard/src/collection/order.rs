//! In which order a type has its fields.

use std::cmp::Ordering;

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
