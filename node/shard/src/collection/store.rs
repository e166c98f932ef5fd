//! What a command may do to a collection. A key that is not there is an empty one, and an empty one is not there.

use predis_types::packed::{Field, Unpack, pack};

use super::{Fields, MAX_BYTES, limits};
use crate::arena::Place;
use crate::cost;
use crate::effect::{Effect, Journal};
use crate::error::CommandError;
use crate::request::Key;
use crate::store::Store;
use crate::types::Kind;
use crate::value::Value;

impl Store<'_> {
    /// The fields of what was found.
    fn fields(&self, at: Option<Place>, kind: Kind) -> Result<Fields<'_>, CommandError> {
        at.map_or(Ok(Fields::NONE), |at| self.entry(at).fields(kind))
    }

    /// The fields of a key, as by [`Store::read`].
    pub(crate) fn read_fields(&mut self, key: Key<'_>, kind: Kind) -> Result<Fields<'_>, CommandError> {
        let at = self.read(key);
        self.fields(at, kind)
    }

    /// The same, and whom to tell how many of them a command goes over.
    pub(crate) fn lend_fields(
        &mut self,
        key: Key<'_>,
        kind: Kind,
    ) -> Result<(Fields<'_>, &mut dyn Journal), CommandError> {
        let found = self.read(key).map(|at| self.keyspace.entry(at));
        Ok((found.map_or(Ok(Fields::NONE), |entry| entry.fields(kind))?, self.effects))
    }

    /// The same for a command that goes over so many of them, or all if they are fewer.
    pub(crate) fn walk_fields(
        &mut self,
        key: Key<'_>,
        kind: Kind,
        count: usize,
    ) -> Result<Fields<'_>, CommandError> {
        let (fields, journal) = self.lend_fields(key, kind)?;
        journal.record_work(fields.work() * count.min(fields.len()) / fields.len().max(1));
        Ok(fields)
    }

    /// The fields of a key, as by [`Store::lookup`].
    pub(crate) fn lookup_fields(&mut self, key: Key<'_>, kind: Kind) -> Result<Fields<'_>, CommandError> {
        let at = self.lookup(key);
        self.fields(at, kind)
    }

    /// Sets and removes fields; by how many the collection has grown. Removing what is not there is no change.
    pub(crate) fn edit<'f>(
        &mut self,
        key: Key<'_>,
        kind: Kind,
        edits: impl IntoIterator<Item = Field<'f>>,
    ) -> Result<i64, CommandError> {
        let before = self.lookup_fields(key, kind)?;
        let fields =
            pack(edits.into_iter().filter(|(name, value)| value.is_some() || before.get(name).is_some()));
        ensure_fits(before, kind, &fields)?;
        Ok(self.commit_edit(key, kind, &fields))
    }

    /// The same for packed fields, of which those that are removed are there.
    pub(crate) fn edit_packed(
        &mut self,
        key: Key<'_>,
        kind: Kind,
        fields: &[u8],
    ) -> Result<i64, CommandError> {
        ensure_fits(self.lookup_fields(key, kind)?, kind, fields)?;
        Ok(self.commit_edit(key, kind, fields))
    }

    /// The same for fields that are known to fit, as removals do, into a key that was just looked up.
    pub(crate) fn commit_edit(&mut self, key: Key<'_>, kind: Kind, fields: &[u8]) -> i64 {
        if fields.is_empty() {
            return 0;
        }
        let (grown, is_empty) = self.keyspace.apply_edit(&self.cx, key, kind, fields);
        self.effects.record(&Effect::Edit { key: key.bytes, kind, fields }, None);
        self.effects.record_work(grown.min(0).unsigned_abs() as usize);
        if is_empty {
            self.delete(key);
        }
        grown
    }

    /// [`Store::set_fields`] for a new collection, whose size is known only once it is computed. One that alone exceeds the
    /// tenant's budget is rejected, because storing it would evict other keys and then itself.
    pub(crate) fn set_result(
        &mut self,
        key: Key<'_>,
        kind: Kind,
        fields: &[u8],
        expire_at_ms: Option<u64>,
    ) -> Result<(), CommandError> {
        let limit = crate::admission::max_entry_cost(self.cx.pool);
        let cost =
            |(name, value): Field<'_>| cost::of_field(kind.order(), name.len(), value.map_or(0, <[u8]>::len));
        // A field takes two packed bytes at least, and then costs less than a hundred.
        let fits = 50 * fields.len() as u64 <= limit || Unpack(fields).map(cost).sum::<u64>() <= limit;
        if fits { self.set_fields(key, kind, fields, expire_at_ms) } else { Err(CommandError::OutOfMemory) }
    }

    /// Has a key hold these packed fields, whatever it held.
    pub(crate) fn set_fields(
        &mut self,
        key: Key<'_>,
        kind: Kind,
        fields: &[u8],
        expire_at_ms: Option<u64>,
    ) -> Result<(), CommandError> {
        ensure_fits(Fields::NONE, kind, fields)?;
        if !fields.is_empty() {
            self.effects.record_work(Unpack(fields).count() + super::work(fields.len()));
            self.commit(
                key.hash,
                Effect::Set { key: key.bytes, value: Value::Collection(kind, fields), expire_at_ms },
                None,
            );
        } else if self.lookup(key).is_some() {
            self.delete(key);
        }
        Ok(())
    }
}

/// Refuses edits after which a collection would be too large.
pub(crate) fn ensure_fits(before: Fields<'_>, kind: Kind, edits: &[u8]) -> Result<(), CommandError> {
    let (max_fields, max_cost) = limits(kind);
    // A field takes two bytes of an edit at least, and then costs less than a hundred.
    if edits.len() < max_fields.saturating_sub(before.len())
        && before.cost() + 50 * edits.len() as u64 <= max_cost
    {
        return Ok(());
    }
    let held = (before.len(), before.cost());
    let fits = |old_bytes: &dyn Fn(&[u8]) -> Option<usize>| {
        let (mut count, mut cost) = held;
        for (name, value) in Unpack(edits).filter_map(|(name, value)| Some((name, value?))) {
            let old = old_bytes(name).map(|bytes| cost::of_field(kind.order(), name.len(), bytes));
            count += usize::from(old.is_none());
            cost += cost::of_field(kind.order(), name.len(), value.len()).saturating_sub(old.unwrap_or(0));
        }
        (count, cost) == held || count <= max_fields && cost <= max_cost
    };
    // What is replaced is looked up only near the limits.
    let fits = fits(&|_| None) || fits(&|name| before.get(name).map(<[u8]>::len));
    if fits && edits.len() <= MAX_BYTES { Ok(()) } else { Err(CommandError::CollectionTooLarge) }
}
