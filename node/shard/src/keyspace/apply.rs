//! Applies effects to a keyspace. No other code changes its data.
//!
//! Every change in an entry's cost is reported to the evictor here.

use super::profiles::{Written, client_write};
use super::{Found, Keyspace};
use bytes::Bytes;
use predis_policy::{Entries as _, Key, MissCost, Rank};
use predis_types::limits::MAX_BULK_BYTES;
use predis_types::packed::Unpack;

use crate::arena::Place;
use crate::collection::{self, Edited, Fields, Leaf, Table};
use crate::context::Context;
use crate::data::Content;
use crate::effect::{DeleteReason, Effect};
use crate::entry::Apart;
use crate::record::{self, Form, Parts};
use crate::request;
use crate::tier::Resident;
use crate::types::{Kind, field_expiry};
use crate::value::Value;

impl Keyspace {
    /// Applies one effect to the key with this hash. `owned` is the value of a set, if that has its own allocation. The
    /// result is deterministic, so replicas stay equal.
    pub(crate) fn apply(
        &mut self,
        cx: &Context<'_>,
        hash: u64,
        effect: &Effect<&[u8]>,
        owned: Option<&Bytes>,
    ) {
        // `clear` reports a flush itself, because it is also called without an effect.
        if self.exports.is_some() && !matches!(effect, Effect::Flush) {
            self.before_change(cx, hash, effect);
        }
        match effect {
            Effect::Set { key, value: Value::String(value), expire_at_ms } => {
                self.set(cx, (hash, key), (value, owned), *expire_at_ms)
            }
            Effect::Set { key, value: Value::Collection(kind, fields), expire_at_ms } => {
                self.set_collection(cx, (hash, key), (*kind, fields), *expire_at_ms);
            }
            Effect::Edit { key, kind, fields } => drop(self.edit(cx, (hash, key), *kind, fields)),
            Effect::Write { key, offset, bytes } => self.write(cx, (hash, key), *offset, bytes),
            Effect::Expire { key, at } => self.expire(cx, (hash, key), *at),
            Effect::Delete { key, reason } => self.delete(cx, (hash, key), *reason),
            Effect::Rename { from, to } => self.rename(cx, from, (hash, to)),
            Effect::Convert { key } => self.convert(cx, (hash, key)),
            Effect::Swap(pair) => self.swap_databases(cx.pool, *pair),
            Effect::Flush => drop(self.clear(cx)),
        }
        if self.tracks_changes()
            && let Some(key) = effect.key()
        {
            self.changed(cx, hash, key);
        }
    }

    /// Like [`Keyspace::apply`], for an edit. Returns the change in the number of fields, and whether the collection is now
    /// empty.
    pub(crate) fn apply_edit(
        &mut self,
        cx: &Context<'_>,
        key: request::Key<'_>,
        kind: Kind,
        fields: &[u8],
    ) -> (i64, bool) {
        if self.exports.is_some() {
            self.before_change(cx, key.hash, &Effect::Edit { key: key.bytes, kind, fields });
        }
        let edited = self.edit(cx, (key.hash, key.bytes), kind, fields);
        if self.tracks_changes() {
            self.changed(cx, key.hash, key.bytes);
        }
        edited
    }

    /// Tells the exports of a change that is about to be made.
    #[cold]
    pub(super) fn before_change(&mut self, cx: &Context<'_>, hash: u64, effect: &Effect<&[u8]>) {
        if let Some(exports) = &mut self.exports {
            exports.before(&self.data, cx, hash, effect);
        }
    }

    /// Returns false if [`Keyspace::changed`] has nothing to do.
    #[inline]
    fn tracks_changes(&self) -> bool {
        self.watched.is_some() || self.due_fields.is_some() || self.feeds.is_some()
    }

    #[inline(never)]
    pub(super) fn changed(&mut self, cx: &Context<'_>, hash: u64, key: &[u8]) {
        self.watched.iter_mut().for_each(|watched| watched.changed(hash));
        self.note_due_fields(cx, hash, key);
        self.update_feeds(cx.pool, hash, key);
    }

    fn set(
        &mut self,
        cx: &Context<'_>,
        (hash, key): (u64, &[u8]),
        (value, owned): (&[u8], Option<&Bytes>),
        expire_at_ms: Option<u64>,
    ) {
        let written = Written::Value(value.len());
        let found = self.locate(hash, key);
        if let Some(at) = found {
            self.note_write(cx, (hash, key), at, written);
        }
        if let Some(content) = self.data.put_on_device(key, value, owned, expire_at_ms) {
            return self.put(cx, (hash, key), found, (content, Form::STRING), expire_at_ms, written);
        }
        if found.is_some_and(|at| self.overwrite(cx, (hash, at), value, expire_at_ms)) {
            return;
        }
        self.put(
            cx,
            (hash, key),
            found,
            (Content::string(value, owned), Form::STRING),
            expire_at_ms,
            written,
        );
    }

    /// Sets a key to a string that has been stored on the device without passing through the host. The keyspace must have
    /// no exports, because they need the string.
    pub(crate) fn set_resident(
        &mut self,
        cx: &Context<'_>,
        key: request::Key<'_>,
        resident: Resident,
        expire_at_ms: Option<u64>,
    ) {
        let Some(content) = self.data.tiered.as_mut().map(|tiered| tiered.adopt(resident)) else { return };
        let written = Written::Value(resident.value_bytes);
        let found = self
            .locate(key.hash, key.bytes)
            .inspect(|at| self.note_write(cx, (key.hash, key.bytes), *at, written));
        self.put(cx, (key.hash, key.bytes), found, (content, Form::STRING), expire_at_ms, written);
        self.changed(cx, key.hash, key.bytes);
    }

    /// Stores `content` under a key, replacing the entry `found` if there is one.
    #[inline(always)]
    fn put(
        &mut self,
        cx: &Context<'_>,
        (hash, key): (u64, &[u8]),
        found: Option<Place>,
        (content, form): (Content<'_>, Form),
        expire_at_ms: Option<u64>,
        written: Written,
    ) {
        match found {
            Some(at) => self.rewrite(cx, (hash, at, self.data.cost_of(at)), key, content, expire_at_ms, form),
            None => self.insert(cx, (hash, key), content, expire_at_ms, form, written),
        }
    }

    #[inline(never)]
    fn set_collection(
        &mut self,
        cx: &Context<'_>,
        (hash, key): (u64, &[u8]),
        (kind, fields): (Kind, &[u8]),
        expire_at_ms: Option<u64>,
    ) -> i64 {
        let (mut edited, len) = collection::edit(&mut [], fields, kind.order(), self.data.hasher);
        if let Edited::Leaf(bytes) = &mut edited {
            // A collection that is set whole is rarely edited, so it gets no spare capacity.
            bytes.truncate(Leaf(bytes).size_bytes());
        }
        let written = Written::Value(fields.len());
        self.put_collection(
            cx,
            (hash, key),
            (kind, edited.into_content(&mut Vec::new())),
            expire_at_ms,
            written,
        );
        len
    }

    /// Like [`Keyspace::apply`], for an effect that sets the fields of `table`. Only exports read its value.
    pub(crate) fn apply_table(&mut self, cx: &Context<'_>, hash: u64, effect: &Effect<&[u8]>, table: Table) {
        let Effect::Set { key, value: Value::Collection(kind, _), expire_at_ms } = *effect else { return };
        self.before_change(cx, hash, effect);
        let written = Written::Value(table.cost() as usize);
        let content = Content::Apart(Apart::Table(Box::new(table)));
        self.put_collection(cx, (hash, key), (kind, content), expire_at_ms, written);
        self.changed(cx, hash, key);
    }

    /// Stores a collection under a key, whatever that holds.
    fn put_collection(
        &mut self,
        cx: &Context<'_>,
        key: (u64, &[u8]),
        (kind, content): (Kind, Content<'_>),
        expire_at_ms: Option<u64>,
        written: Written,
    ) {
        if kind == Kind::EXPIRING_HASH {
            self.due_fields.get_or_insert_default();
        }
        let found = self.locate(key.0, key.1).inspect(|at| self.note_write(cx, key, *at, written));
        self.put(cx, key, found, (content, Form::of(kind)), expire_at_ms, written);
    }

    /// Takes the table of a large collection, and leaves an empty one. The key must be replaced or deleted next.
    pub(crate) fn take_table(&mut self, cx: &Context<'_>, at: Place, kind: Kind) -> Option<Box<Table>> {
        let old_cost = self.data.cost_of(at);
        let hasher = self.data.hasher;
        let Apart::Table(table) = self.data.apart_mut(at)? else { return None };
        let table = std::mem::replace(table, Box::new(Table::new(kind.order(), hasher)));
        self.recount(cx, self.data.arena.rank(at), old_cost, at);
        Some(table)
    }

    /// Moves a value to another key. Only a value that is stored in its record is copied.
    #[inline(never)]
    fn rename(&mut self, cx: &Context<'_>, from: &[u8], to: (u64, &[u8])) {
        let from_hash = self.hash(from);
        // A string on a failed device is unreadable under either name.
        match self.data.find(from_hash, from).filter(|at| self.data.bring(&[*at]).is_ok()) {
            Some(at) => self.move_value(cx, at, to),
            None => self.delete(cx, to, DeleteReason::Deleted),
        }
        self.delete(cx, (from_hash, from), DeleteReason::Deleted);
        if self.tracks_changes() {
            self.changed(cx, from_hash, from);
        }
    }

    /// Gives a key the value and the expiry time of the entry at `from`, which must be deleted next.
    fn move_value(&mut self, cx: &Context<'_>, from: Place, to: (u64, &[u8])) {
        let entry = self.data.entry(from);
        let expire_at_ms = entry.expire_at_ms();
        let bytes = entry.to_bytes();
        let Some(kind) = entry.form().kind() else {
            return self.set(cx, to, (&bytes, Some(&bytes)), expire_at_ms);
        };
        let (content, written) = match self.take_table(cx, from, kind) {
            Some(table) => (Content::Apart(Apart::Table(table)), Written::Update),
            None => (Content::Inline(&bytes), Written::Value(bytes.len())),
        };
        self.put_collection(cx, to, (kind, content), expire_at_ms, written);
    }

    /// Converts a plain hash into an expiring one. Only a hash without an index is rewritten.
    #[inline(never)]
    fn convert(&mut self, cx: &Context<'_>, key: (u64, &[u8])) {
        let Some(at) = self.locate(key.0, key.1) else { return };
        let entry = self.data.entry(at);
        let Ok(plain) = entry.fields(Kind::HASH) else { return };
        let expire_at_ms = entry.expire_at_ms();
        if !entry.table().is_some_and(Table::is_indexed) {
            let fields = field_expiry::convert(plain.iter());
            self.set_collection(cx, key, (Kind::EXPIRING_HASH, &fields), expire_at_ms);
        } else if let Some(mut table) = self.take_table(cx, at, Kind::HASH) {
            table.allow_expiry();
            let content = Content::Apart(Apart::Table(table));
            self.put_collection(cx, key, (Kind::EXPIRING_HASH, content), expire_at_ms, Written::Update);
        }
    }

    /// Edits a collection in place, unless it outgrows its record or has shrunk a lot.
    #[inline(never)]
    fn edit(
        &mut self,
        cx: &Context<'_>,
        (hash, key): (u64, &[u8]),
        kind: Kind,
        fields: &[u8],
    ) -> (i64, bool) {
        let found = self.locate(hash, key).map(|at| (at, self.data.arena.record(at)));
        let Some((at, _)) = found.filter(|(_, record)| record.form() == Form::of(kind)) else {
            let len = self.set_collection(cx, (hash, key), (kind, fields), None);
            return (len, len == 0);
        };
        self.note_write(cx, (hash, key), at, Written::Update);
        let hasher = self.data.hasher;
        let (edited, grown, len) = if let Some(Apart::Table(table)) = self.data.apart_mut(at) {
            let old_table_cost = table.cost();
            let grown = table.put_all(Unpack(fields));
            let new_table_cost = table.cost();
            let remaining = table.is_small().then(|| Fields::Table(table).pack());
            if new_table_cost != old_table_cost && self.data.charges_tables() {
                let new_cost = self.data.cost_of(at);
                self.resize(
                    cx,
                    self.data.arena.rank(at),
                    new_cost + old_table_cost - new_table_cost,
                    new_cost,
                );
            }
            let Some(remaining) = remaining else { return (grown, false) };
            let (edited, len) = collection::edit(&mut [], &remaining, kind.order(), hasher);
            (edited, grown, len)
        } else {
            let leaf = record::payload_mut(self.data.arena.bytes_mut(at));
            let old_len = Fields::Leaf(Leaf(leaf)).len() as i64;
            let (edited, grown) = collection::edit(leaf, fields, kind.order(), hasher);
            (edited, grown, old_len + grown)
        };
        if !matches!(edited, Edited::InPlace) || self.data.arena.record(at).is_apart() {
            let found = (hash, at, self.data.cost_of(at));
            let expire_at_ms = self.data.entry(at).expire_at_ms();
            self.rewrite(cx, found, key, edited.into_content(&mut Vec::new()), expire_at_ms, Form::of(kind));
        }
        (grown, len == 0)
    }

    /// Overwrites a value in place if that leaves the entry's cost unchanged. Returns true if it did.
    fn overwrite(
        &mut self,
        cx: &Context<'_>,
        (hash, at): (u64, Place),
        value: &[u8],
        expire_at_ms: Option<u64>,
    ) -> bool {
        let before = if expire_at_ms.is_some() { self.data.entry(at).expire_at_ms() } else { None };
        let fits = !self.data.declared_sizes
            && record::overwrite(self.data.arena.bytes_mut(at), value, expire_at_ms);
        if fits && expire_at_ms.is_some() {
            self.data.arena.note_expiry(at, expire_at_ms);
            self.expires(cx, (hash, at), before, expire_at_ms);
        }
        fits
    }

    /// Writes into a string. A write beyond the maximum length is ignored, because no command produces one.
    fn write(&mut self, cx: &Context<'_>, (hash, key): (u64, &[u8]), offset: u64, patch: &[u8]) {
        let Ok(offset) = usize::try_from(offset) else { return };
        let end = offset.saturating_add(patch.len());
        if end > MAX_BULK_BYTES {
            return;
        }
        let found = self.locate(hash, key);
        if let Some(at) = found {
            self.note_write(cx, (hash, key), at, Written::Update);
        }
        // A string on a failed device stays unreadable, so skipping the write is not observable.
        if self.data.bring(found.as_slice()).is_err() {
            return;
        }
        self.data.tiered.iter_mut().for_each(|tiered| tiered.unsettle());
        let before = found.map_or(0, |at| self.data.cost_of(at));
        let expire_at_ms = found.and_then(|at| self.data.entry(at).expire_at_ms());
        let mut whole = Vec::new();
        let content = self.data.patched(found, offset, patch, &mut whole);
        match found {
            Some(at) => self.rewrite(cx, (hash, at, before), key, content, expire_at_ms, Form::CHANGED),
            None => self.insert(cx, (hash, key), content, None, Form::CHANGED, Written::Value(end)),
        }
    }

    fn insert(
        &mut self,
        cx: &Context<'_>,
        (hash, key): (u64, &[u8]),
        content: Content<'_>,
        expire_at_ms: Option<u64>,
        form: Form,
        written: Written,
    ) {
        let key = &*self.data.database_map.physical_key(key);
        let write = client_write(cx, (hash, key), written);
        let miss_cost = write.map_or(MissCost::UNKNOWN, |write| cx.pool.meter().note_creation(&write));
        self.measured = miss_cost;
        let at = self.data.add(Rank::default(), key, content, expire_at_ms, form, miss_cost);
        self.data.add_to_index(hash, at);
        self.databases.add(hash, key, self.data.index.len());
        let cost = self.data.cost_of(at);
        self.used += cost;
        self.expiring.change(None, expire_at_ms);
        self.databases.change_expiry(|| key, None, expire_at_ms);
        let key = Key { hash, cost, expire_at_ms };
        let rank = match write {
            Some(_) => self.evictor.insert(cx.pool, key, miss_cost, cx.tick),
            None => self.evictor.adopt(cx.pool, key, cx.tick),
        };
        self.data.set_rank(at, self.evictor.protect_unless_rebuildable(rank, miss_cost));
    }

    /// Replaces the value of an entry that cost `before`. The record is reused if its size stays the same.
    pub(super) fn rewrite(
        &mut self,
        cx: &Context<'_>,
        (hash, at, before): (u64, Place, u64),
        key: &[u8],
        content: Content<'_>,
        expire_at_ms: Option<u64>,
        form: Form,
    ) {
        let key = &*self.data.database_map.physical_key(key);
        let entry = self.data.entry(at);
        let (rank, old_expiry, size_bytes) = (entry.rank(), entry.expire_at_ms(), entry.record_bytes());
        let miss_cost = entry.miss_cost();
        let was_apart = self.data.arena.record(at).is_apart();
        let inline = |payload| Parts { rank, key, payload, is_apart: false, form, expire_at_ms, miss_cost };
        let now_at = match content {
            Content::Inline(payload) if !was_apart && inline(payload).size_bytes() == size_bytes => {
                self.data.arena.write_over(at, &inline(payload));
                at
            }
            content => {
                let now_at = self.data.add(rank, key, content, expire_at_ms, form, miss_cost);
                self.relocate(hash, at, now_at);
                self.data.free_record(at);
                now_at
            }
        };
        self.recount(cx, rank, before, now_at);
        self.expires(cx, (hash, now_at), old_expiry, expire_at_ms);
    }

    /// Makes the index refer to a key's new record.
    pub(super) fn relocate(&mut self, hash: u64, from: Place, to: Place) {
        self.data.index.replace(hash, from.bits(), to.bits());
        self.last_found = Some(Found { hash, at: to });
    }

    fn expire(&mut self, cx: &Context<'_>, (hash, key): (u64, &[u8]), expire_at_ms: Option<u64>) {
        let Some(at) = self.locate(hash, key) else { return };
        let before = self.data.entry(at).expire_at_ms();
        if before == expire_at_ms {
            return;
        }
        self.note_change(cx, (hash, key), at, Written::Update);
        if let (Some(tiered), Some(resident)) = (self.tiered(), self.data.entry(at).resident()) {
            tiered.tier.expire(resident, expire_at_ms);
        }
        if record::set_expiry(self.data.arena.bytes_mut(at), expire_at_ms) {
            self.data.arena.note_expiry(at, expire_at_ms);
            self.expires(cx, (hash, at), before, expire_at_ms);
            return;
        }
        // The record has no field for an expiry time, so it must move.
        let (rank, old_cost) = (self.data.entry(at).rank(), self.data.cost_of(at));
        let now_at = self.data.arena.add_changed(at, |parts| parts.expire_at_ms = expire_at_ms);
        self.relocate(hash, at, now_at);
        self.data.arena.kill(at);
        self.recount(cx, rank, old_cost, now_at);
        self.expires(cx, (hash, now_at), before, expire_at_ms);
    }

    /// Reports a change of an entry's expiry time to the counters and the policy.
    fn expires(
        &mut self,
        cx: &Context<'_>,
        (hash, at): (u64, Place),
        before: Option<u64>,
        expire_at_ms: Option<u64>,
    ) {
        self.expiring.change(before, expire_at_ms);
        self.databases.change_expiry(|| self.data.entry(at).key(), before, expire_at_ms);
        if before != expire_at_ms && cx.pool.kind().depends_on_expiry() {
            let key = self.policy_key(hash, at);
            let rank = self.evictor.on_expiry_change(cx.pool, key, self.data.arena.rank(at), cx.tick);
            self.data.set_rank(at, rank);
        }
    }

    /// Reports an entry's cost to the evictor if it differs from `before`.
    fn recount(&mut self, cx: &Context<'_>, rank: Rank, before: u64, at: Place) {
        let now = self.data.cost_of(at);
        if now != before {
            self.resize(cx, rank, before, now);
        }
    }

    /// Accounts for a change in an entry's cost.
    fn resize(&mut self, cx: &Context<'_>, rank: Rank, old_cost: u64, new_cost: u64) {
        self.used = self.used - old_cost + new_cost;
        self.evictor.resize(cx.pool, rank, (old_cost, new_cost));
    }

    fn delete(&mut self, cx: &Context<'_>, (hash, key): (u64, &[u8]), reason: DeleteReason) {
        let Some(at) = self.locate(hash, key) else { return };
        let (rank, cost) = (self.data.entry(at).rank(), self.data.cost_of(at));
        self.evictor.remove(cx.pool, hash, rank, cost);
        self.forget(hash, at);
        self.counters.count_delete(reason);
    }

    /// Removes an entry from everything but the evictor.
    pub(super) fn forget(&mut self, hash: u64, at: Place) {
        self.used -= self.data.cost_of(at);
        let entry = self.data.entry(at);
        self.expiring.change(entry.expire_at_ms(), None);
        self.databases.change_expiry(|| entry.key(), entry.expire_at_ms(), None);
        self.databases.remove(hash, entry.key());
        self.last_found = None;
        self.data.remove(hash, at);
    }
}
