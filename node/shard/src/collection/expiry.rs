//! The expiry times of fields, in a collection of [`Order::Expiry`].
//!
//! ```text
//!   a value:  | the expiry time by the wall clock, 8 bytes; all ones: never | the user's value |
//! ```
//! Changes, leaves and compact tables have values of that form. A hash index stores only the user's value, and the time in the
//! field's record, so a plain hash of any size can get its first expiry time without being rewritten. [`Timed`] hides the difference.

use predis_types::packed::{self, Field};
use smallvec::SmallVec;

use super::{Fields, Order, Pair, Table};
use crate::data::Data;

pub(super) const TIME_BYTES: usize = 8;

/// The time of a field that does not expire.
pub(crate) const NEVER: u64 = u64::MAX;

/// Splits a value into its expiry time and the user's value.
#[inline]
pub(crate) fn split_time(value: &[u8]) -> (Option<u64>, &[u8]) {
    match value.split_first_chunk() {
        Some((at_ms, value)) => (Some(u64::from_be_bytes(*at_ms)).filter(|at_ms| *at_ms != NEVER), value),
        None => (None, value),
    }
}

/// Appends a field with its expiry time to packed fields.
pub(crate) fn put_timed(name: &[u8], at_ms: Option<u64>, value: &[u8], out: &mut Vec<u8>) {
    let mut whole = SmallVec::<u8, 128>::from(&at_ms.unwrap_or(NEVER).to_be_bytes());
    whole.extend_from_slice_copy(value);
    packed::put((name, Some(&whole)), out);
}

/// The earliest expiry time in a compact table, which is ordered by name.
#[derive(Clone, Copy)]
pub(super) struct Earliest {
    at_ms: u64,
    /// The number of fields with that time. If it is 0, the time has to be found again.
    count: u16,
}

impl Earliest {
    pub(super) const UNKNOWN: Earliest = Earliest { at_ms: NEVER, count: 0 };

    pub(super) fn of<'a>(fields: impl Iterator<Item = Pair<'a>>) -> Earliest {
        fields.fold(Earliest::UNKNOWN, |earliest, (_, value)| earliest.after(None, Some(value)))
    }

    /// Returns the state after a field's value has changed from `old` to `new`.
    #[inline]
    pub(super) fn after(self, old: Option<&[u8]>, new: Option<&[u8]>) -> Earliest {
        let time = |value| split_time(value).0.unwrap_or(NEVER);
        let count = self.count.saturating_sub(u16::from(old.map(time) == Some(self.at_ms)));
        match new.map(time) {
            Some(at_ms) if at_ms < self.at_ms => Earliest { at_ms, count: 1 },
            Some(at_ms) if at_ms == self.at_ms => Earliest { at_ms, count: count + 1 },
            _ => Earliest { count, ..self },
        }
    }

    pub(super) fn is_known(self) -> bool {
        self.count > 0
    }
}

/// A collection whose values are read apart from their expiry times. In a collection of any other order, no field expires.
#[derive(Clone, Copy)]
pub(crate) struct Timed<'a> {
    pub(crate) fields: Fields<'a>,
    /// Whether the values in `fields` begin with their times.
    has_prefixes: bool,
}

impl<'a> Timed<'a> {
    /// Returns the user's part of a value from [`Timed::fields`].
    #[inline]
    pub(crate) fn value(self, stored: &'a [u8]) -> &'a [u8] {
        if self.has_prefixes { split_time(stored).1 } else { stored }
    }

    /// Returns the expiry time and the user's value of a field from [`Timed::fields`].
    #[inline]
    pub(crate) fn split(self, (name, stored): Pair<'a>) -> (Option<u64>, &'a [u8]) {
        if self.has_prefixes { split_time(stored) } else { (self.fields.indexed_time(name), stored) }
    }

    /// Returns the expiry time and the user's value of the field with this name.
    #[inline]
    pub(crate) fn get(self, name: &[u8]) -> Option<(Option<u64>, &'a [u8])> {
        match self.fields.timed_index() {
            Some(index) => seek(index, name),
            None => self.fields.get(name).map(|stored| self.split((&[], stored))),
        }
    }

    /// Returns the user's value of the field with this name.
    #[inline]
    pub(crate) fn value_of(self, name: &[u8]) -> Option<&'a [u8]> {
        self.fields.get(name).map(|stored| self.value(stored))
    }
}

fn seek<'a>(index: &'a Data, name: &[u8]) -> Option<(Option<u64>, &'a [u8])> {
    index.seek(index.hasher.hash(name), name).map(|(_, entry)| (entry.expire_at_ms(), entry.value()))
}

impl<'a> Fields<'a> {
    /// Returns a view that separates the times from the values. `order` must be the collection's.
    #[inline]
    pub(crate) fn timed(self, order: Order) -> Timed<'a> {
        Timed { fields: self, has_prefixes: order == Order::Expiry && !self.is_indexed() }
    }

    /// Returns the hash index if its records hold expiry times.
    #[inline]
    fn timed_index(self) -> Option<&'a Data> {
        self.hashed().filter(|_| matches!(self, Fields::Table(Table { order: Order::Expiry, .. })))
    }

    #[inline]
    fn indexed_time(self, name: &[u8]) -> Option<u64> {
        seek(self.timed_index()?, name)?.0
    }

    /// Appends a field of this collection to packed fields, in the form that changes have.
    #[inline]
    pub(crate) fn put(self, field: Field<'_>, out: &mut Vec<u8>) {
        match field {
            (name, Some(value)) if self.timed_index().is_some() => {
                put_timed(name, self.indexed_time(name), value, out)
            }
            _ => packed::put(field, out),
        }
    }

    /// Returns the earliest expiry time of a collection of [`Order::Expiry`].
    #[inline]
    pub(crate) fn first_expiry_ms(self) -> Option<u64> {
        match self {
            Fields::Table(table) if !table.is_indexed() => {
                Some(table.earliest.at_ms).filter(|at_ms| *at_ms != NEVER)
            }
            _ => split_time(self.at(0)?.1).0,
        }
    }

    /// Returns the fields of a collection of [`Order::Expiry`] that have expired at `now_ms`. Their values may be only the times.
    pub(crate) fn expired(self, now_ms: u64) -> impl Iterator<Item = Pair<'a>> {
        let candidates = self.range(0..self.expired_ranks(now_ms));
        candidates.filter(move |field| has_expired(*field, now_ms))
    }

    /// Counts [`Fields::expired`].
    pub(crate) fn expired_len(self, now_ms: u64) -> usize {
        if self.is_indexed() { self.expired_ranks(now_ms) } else { self.expired(now_ms).count() }
    }

    /// Returns a rank before which all expired fields are. In a table with an index, all fields before it have expired.
    fn expired_ranks(self, now_ms: u64) -> usize {
        match self.first_expiry_ms() {
            Some(at_ms) if at_ms < now_ms && self.is_indexed() => {
                self.rank(|field| has_expired(field, now_ms))
            }
            Some(at_ms) if at_ms < now_ms => self.len(),
            _ => 0,
        }
    }
}

fn has_expired((_, value): Pair<'_>, now_ms: u64) -> bool {
    split_time(value).0.is_some_and(|at_ms| at_ms < now_ms)
}
