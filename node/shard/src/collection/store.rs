//! What a command may do to a collection. A key that is not there is an empty one, and an empty one is not there.

use std::ops::Range;

use predis_types::packed::{Field, Unpack, pack};

use super::limits::count_within;
use super::{Fields, Limits, Order, cost_as_table, pack_edit};
use crate::arena::Place;
use crate::effect::{Effect, Journal};
use crate::error::CommandError;
use crate::request::Key;
use crate::store::Store;
use crate::types::Kind;
use crate::value::Value;

/// A range removal rewrites the collection from the fields that remain, if it removes this many times more than remain.
const REWRITE_GAIN: usize = 4;

/// Removing less than this fraction of the limit on a change is fast enough, however few fields remain.
const REWRITE_FRACTION: usize = 64;

impl Store<'_> {
    /// Returns the limits on collections that are in force.
    #[inline]
    pub(crate) fn limits(&self) -> Limits {
        self.tuning.limits()
    }

    /// The fields of what was found.
    #[inline(always)]
    fn fields(&self, at: Option<Place>, kind: Kind) -> Result<Fields<'_>, CommandError> {
        let fields = at.map_or(Ok(Fields::NONE), |at| self.entry(at).fields(kind))?;
        if kind == Kind::EXPIRING_HASH && self.has_expiry_backlog(fields) {
            return Err(CommandError::ExpiryBacklog);
        }
        Ok(fields)
    }

    /// Returns true if more fields of an expiring hash have expired than one change may remove. Commands must not see those
    /// fields, so they fail until background expiry has caught up.
    pub(crate) fn has_expiry_backlog(&self, fields: Fields<'_>) -> bool {
        let limit = self.limits().change(Kind::EXPIRING_HASH);
        if limit.holds(fields) {
            return false;
        }
        let now_ms = self.wall_ms();
        let count = fields.expired_len(now_ms);
        count > limit.fields || count_within(fields.expired(now_ms), limit.bytes) < count
    }

    /// Returns the fields of a hash with expiring fields, including expired ones, or `None` for any other key.
    pub(crate) fn expiring_fields(&mut self, key: Key<'_>) -> Option<Fields<'_>> {
        let at = self.lookup(key)?;
        self.entry(at).fields(Kind::EXPIRING_HASH).ok()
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
        let at = self.read(key);
        if kind == Kind::EXPIRING_HASH {
            self.fields(at, kind)?;
        }
        let found = at.map(|at| self.keyspace.entry(at));
        Ok((found.map_or(Ok(Fields::NONE), |entry| entry.fields(kind))?, self.effects))
    }

    /// The same for a command that goes over so many of them, or all if they are fewer.
    pub(crate) fn walk_fields(
        &mut self,
        key: Key<'_>,
        kind: Kind,
        count: usize,
    ) -> Result<Fields<'_>, CommandError> {
        let limit = self.limits().reply();
        let (fields, journal) = self.lend_fields(key, kind)?;
        limit.ensure_share(fields, count)?;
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
        let limits = self.limits();
        let before = self.lookup_fields(key, kind)?;
        let fields = pack_edit(
            edits.into_iter().filter(|(name, value)| value.is_some() || before.get(name).is_some()),
        );
        limits.ensure_fits(before, kind, &fields)?;
        Ok(self.commit_edit(key, kind, &fields))
    }

    /// The same for packed fields, of which those that are removed are there.
    pub(crate) fn edit_packed(
        &mut self,
        key: Key<'_>,
        kind: Kind,
        fields: &[u8],
    ) -> Result<i64, CommandError> {
        self.limits().ensure_fits(self.lookup_fields(key, kind)?, kind, fields)?;
        Ok(self.commit_edit(key, kind, fields))
    }

    /// The same for fields that are known to fit, as removals do, into a key that was just looked up.
    pub(crate) fn commit_edit(&mut self, key: Key<'_>, kind: Kind, fields: &[u8]) -> i64 {
        if fields.is_empty() {
            return 0;
        }
        let effect = Effect::Edit { key: key.bytes, kind, fields };
        self.save_for_undo(key.hash, &effect);
        let (grown, is_empty) = self.keyspace.apply_edit(&self.cx, key, kind, fields);
        self.record(&effect, None);
        self.effects.record_work(grown.min(0).unsigned_abs() as usize);
        if is_empty {
            self.delete(key);
        }
        grown
    }

    /// Commits an edit that removes `count` existing fields, unless that is too large for one change. Returns the count.
    pub(crate) fn commit_removal(
        &mut self,
        key: Key<'_>,
        kind: Kind,
        edit: &[u8],
        count: usize,
    ) -> Result<i64, CommandError> {
        let limit = self.limits().change(kind);
        if count > limit.fields || edit.len() as u64 > limit.bytes {
            return Err(limit.exceeded());
        }
        Ok(-self.commit_edit(key, kind, edit))
    }

    /// Removes the fields in two ascending, disjoint ranges of ranks from a list, sorted set or stream. Returns their number.
    ///
    /// If few fields remain, the key is set to those instead, so that the work does not depend on how many are removed.
    pub(crate) fn remove_ranks(
        &mut self,
        key: Key<'_>,
        kind: Kind,
        [first, second]: [Range<usize>; 2],
    ) -> Result<i64, CommandError> {
        let limit = self.limits().change(kind);
        let count = first.len() + second.len();
        if count == 0 {
            return Ok(0);
        }
        let Some(at) = self.lookup(key) else { return Ok(0) };
        let entry = self.entry(at);
        let fields = entry.fields(kind)?;
        let removed = || fields.range(first.clone()).chain(fields.range(second.clone()));
        let kept_ranks = [0..first.start, first.end..second.start, second.end..fields.len()];
        let kept = || kept_ranks.iter().flat_map(|ranks| fields.range(ranks.clone()));
        let kept_count = fields.len() - count;

        let is_cheaper = count > limit.fields / REWRITE_FRACTION && kept_count <= count / REWRITE_GAIN;
        let rewrites = (is_cheaper || count > limit.fields)
            && kept_count <= limit.fields
            && count_within(kept(), limit.bytes) == kept_count;
        if !rewrites {
            limit.ensure_count(count)?;
            let edit = pack_edit(removed().map(|(name, _)| (name, None)));
            return self.commit_removal(key, kind, &edit, count);
        }
        // One removed field is set too and then removed by an edit, so that notifications are those of any other removal.
        let placeholder = removed().next().unwrap_or_default();
        let edit = pack([(placeholder.0, None)]);
        let placeholder_value = if kind.order() == Order::Name { &[] } else { placeholder.1 };
        let remaining = kept().chain([(placeholder.0, placeholder_value)]);
        let remaining = pack(remaining.map(|(name, value)| (name, Some(value))));
        let expire_at_ms = entry.expire_at_ms();
        self.effects.record_work(kept_count);
        let value = Value::Collection(kind, &remaining[..]);
        self.commit(key.hash, Effect::Set { key: key.bytes, value, expire_at_ms }, None);
        self.commit_edit(key, kind, &edit);
        Ok(count as i64)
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
        // A field takes two packed bytes at least, and then costs less than a hundred.
        let fits = 50 * fields.len() as u64 <= limit || cost_as_table(kind.order(), fields) <= limit;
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
        self.limits().ensure_settable(kind, fields)?;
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
