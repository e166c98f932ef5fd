//! How large a collection may grow, and how much of it one command may copy, remove or return.
//!
//! Only memory bounds a collection, because everything that moves one does so in pieces. A command, however, is one change,
//! which must fit into a message and which a replica applies under its partition's lock. So commands have limits, and they
//! check them before they change anything.

use std::ops::Range;

use predis_types::packed::Unpack;

use super::{Fields, MAX_BYTES, MAX_FIELDS, Order, Pair};
use crate::cost;
use crate::entry::Entry;
use crate::error::CommandError;
use crate::types::Kind;

/// A bound on a number of fields and on their size.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limit {
    /// The maximum number of fields.
    pub fields: usize,
    /// Their maximum size, in bytes.
    pub bytes: u64,
}

impl Limit {
    /// The limit from which [`Limits`] derives all others.
    pub(crate) const BASE: Limit = Limit { fields: MAX_FIELDS, bytes: MAX_BYTES as u64 };

    /// Returns the error for a command that exceeds this limit.
    pub(crate) fn exceeded(self) -> CommandError {
        CommandError::TooManyElements { elements: self.fields, mib: self.bytes >> 20 }
    }

    /// Returns true if the whole collection is within this limit.
    #[inline]
    pub(crate) fn holds(self, fields: Fields<'_>) -> bool {
        fields.len() <= self.fields && fields.cost() <= self.bytes
    }

    /// Fails unless the whole collection is within this limit.
    pub(crate) fn ensure_whole(self, fields: Fields<'_>) -> Result<(), CommandError> {
        if self.holds(fields) { Ok(()) } else { Err(self.exceeded()) }
    }

    /// Fails if `count` fields are too many.
    pub(crate) fn ensure_count(self, count: usize) -> Result<(), CommandError> {
        if count <= self.fields { Ok(()) } else { Err(self.exceeded()) }
    }

    /// Fails if `count` fields of the collection's average size exceed this limit.
    pub(crate) fn ensure_share(self, fields: Fields<'_>, count: usize) -> Result<(), CommandError> {
        let count = count.min(fields.len());
        let size_bytes = fields.cost() / fields.len().max(1) as u64 * count as u64;
        if count > 1 && size_bytes > self.bytes { Err(self.exceeded()) } else { self.ensure_count(count) }
    }

    /// Fails unless the fields with these ranks are within this limit. A single field always is.
    #[inline]
    pub(crate) fn ensure_range(self, fields: Fields<'_>, ranks: Range<usize>) -> Result<(), CommandError> {
        self.ensure_count(ranks.len())?;
        if self.fitting(fields, ranks.clone()) == ranks.len() { Ok(()) } else { Err(self.exceeded()) }
    }

    /// Returns how many of the fields with these ranks, counted from the first, are within this limit. The first always is.
    #[inline]
    pub(crate) fn fitting(self, fields: Fields<'_>, ranks: Range<usize>) -> usize {
        let count = ranks.len().min(self.fields);
        if count < 2 || fields.cost() <= self.bytes {
            return count;
        }
        count_within(fields.range(ranks).take(count), self.bytes)
    }
}

/// Returns how many of the leading fields fit into `max_bytes`, but at least one if there is any.
pub(super) fn count_within<'a>(fields: impl Iterator<Item = Pair<'a>>, max_bytes: u64) -> usize {
    let mut size_bytes = 0;
    let fitting = fields.enumerate().take_while(|(index, (name, value))| {
        size_bytes += (name.len() + value.len()) as u64;
        *index == 0 || size_bytes <= max_bytes
    });
    fitting.count()
}

/// The limits that are in force.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Limits {
    pub(crate) base: Limit,
    /// False while the cluster has a member that backs up and restores each collection as one value.
    pub(crate) allows_large: bool,
}

impl Limits {
    /// Returns the largest collection that members below metadata version 7 support.
    ///
    /// A stream stores its consumer groups as fields too, two for each pending entry. They get headroom beyond the limit that
    /// XADD enforces, so that a group can still read a stream that is full.
    #[inline]
    pub(crate) fn legacy(self, kind: Kind) -> Limit {
        let Limit { fields, bytes } = self.base;
        if kind == Kind::STREAM { Limit { fields: 4 * fields, bytes: bytes / 2 * 3 } } else { self.base }
    }

    /// Returns how much one command may copy or remove. Lists and streams have no hash index, which makes their elements
    /// several times faster to add and remove.
    #[inline]
    pub(crate) fn change(self, kind: Kind) -> Limit {
        let factor = if kind.order() == Order::Name { 4 } else { 1 };
        Limit { fields: factor * self.base.fields, ..self.legacy(kind) }
    }

    /// Returns how much one command may return.
    #[inline]
    pub(crate) fn reply(self) -> Limit {
        Limit { fields: 4 * self.base.fields, bytes: 2 * self.base.bytes }
    }

    /// Rejects an edit that is too large itself, or after which the collection would be too large.
    #[inline]
    pub(crate) fn ensure_fits(self, before: Fields<'_>, kind: Kind, edit: &[u8]) -> Result<(), CommandError> {
        if !self.allows_large {
            let fits = fits(before, kind, edit, self.legacy(kind)) && edit.len() <= MAX_BYTES;
            return if fits { Ok(()) } else { Err(CommandError::CollectionTooLarge) };
        }
        if edit.len() > MAX_BYTES {
            return Err(Limit { bytes: MAX_BYTES as u64, ..self.change(kind) }.exceeded());
        }
        let has_room = before.hashed().is_none_or(|data| data.arena.has_room());
        if has_room || Unpack(edit).all(|(_, value)| value.is_none()) {
            Ok(())
        } else {
            Err(CommandError::Other("ERR the collection has reached the maximum size of a hash table"))
        }
    }

    /// Rejects a collection that is too large to be copied in one change.
    pub(crate) fn ensure_copyable(self, entry: Entry<'_>) -> Result<(), CommandError> {
        entry.form().kind().map_or(Ok(()), |kind| self.change(kind).ensure_whole(entry.fields_unchecked()))
    }

    /// Rejects a new collection that is too large to be set in one change.
    pub(crate) fn ensure_settable(self, kind: Kind, fields: &[u8]) -> Result<(), CommandError> {
        self.ensure_fits(Fields::NONE, kind, fields)?;
        let limit = self.change(kind);
        if fits(Fields::NONE, kind, fields, limit) { Ok(()) } else { Err(limit.exceeded()) }
    }
}

/// Returns true if the collection is within `limit` after the edit, or if the edit does not make it larger.
fn fits(before: Fields<'_>, kind: Kind, edit: &[u8], limit: Limit) -> bool {
    // A field takes two bytes of an edit at least, and then costs less than a hundred.
    if edit.len() < limit.fields.saturating_sub(before.len())
        && before.cost() + 50 * edit.len() as u64 <= limit.bytes
    {
        return true;
    }
    let held = (before.len(), before.cost());
    let fits = |old_bytes: &dyn Fn(&[u8]) -> Option<usize>| {
        let (mut count, mut cost) = held;
        for (name, value) in Unpack(edit).filter_map(|(name, value)| Some((name, value?))) {
            let old = old_bytes(name).map(|bytes| cost::of_field(kind.order(), name.len(), bytes));
            count += usize::from(old.is_none());
            cost += cost::of_field(kind.order(), name.len(), value.len()).saturating_sub(old.unwrap_or(0));
        }
        (count, cost) == held || count <= limit.fields && cost <= limit.bytes
    };
    // What is replaced is looked up only near the limits.
    fits(&|_| None) || fits(&|name| before.get(name).map(<[u8]>::len))
}
