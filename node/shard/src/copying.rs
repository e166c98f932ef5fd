//! Renames and copies a key without building its value again.

use bytes::Bytes;

use crate::arena::Place;
use crate::collection::{self, Table};
use crate::effect::{DeleteReason, Effect};
use crate::request::Key;
use crate::store::Store;
use crate::value::Value;

/// Returns the effect that sets a key to `value`, and the string's allocation.
fn set_effect<'a>(
    key: Key<'a>,
    value: &'a Value,
    expire_at_ms: Option<u64>,
) -> (Effect<&'a [u8]>, Option<&'a Bytes>) {
    let owned = if let Value::String(bytes) = value { Some(bytes) } else { None };
    (Effect::Set { key: key.bytes, value: value.map(|bytes| &bytes[..]), expire_at_ms }, owned)
}

impl Store<'_> {
    /// Returns true if a rename of an entry is recorded as such. A small value is recorded as a set and a delete instead, which
    /// costs little and spares a full sync in progress from reading the destination again. So is a string on the device.
    pub(crate) fn renames_in_place(&self, at: Place) -> bool {
        let entry = self.entry(at);
        entry.inline().is_none() && entry.resident().is_none() && self.tuning.allows_relative_effects()
    }

    /// Moves the value and the expiry time of an existing key to another key.
    pub(crate) fn rename(&mut self, from: Key<'_>, to: Key<'_>) {
        let is_readable = self.keyspace.fetch_from_device([from.bytes].into_iter()).is_ok();
        let Some(at) = self.keyspace.locate(from.hash, from.bytes).filter(|_| is_readable) else { return };
        let rename = Effect::Rename { from: from.bytes, to: to.bytes };
        if self.renames_in_place(at) {
            return self.commit(to.hash, rename, None);
        }
        let value = self.value_if(self.effects.reads_values(), at);
        let (set, owned) = set_effect(to, &value, self.entry(at).expire_at_ms());
        self.save_for_undo(to.hash, &rename);
        self.keyspace.apply(&self.cx, to.hash, &rename, None);
        self.record(&set, owned);
        self.record(&Effect::Delete { key: from.bytes, reason: DeleteReason::Deleted }, None);
    }

    /// Gives a key a copy of an entry's value and its expiry time. The value must fit into one change.
    pub(crate) fn copy(&mut self, from: Place, to: Key<'_>) {
        let table = self.entry(from).table().and_then(Table::try_clone);
        let is_read = table.is_none() || self.effects.reads_values() || self.keyspace.exports.is_some();
        let value = self.value_if(is_read, from);
        let (set, owned) = set_effect(to, &value, self.entry(from).expire_at_ms());
        let Some(table) = table else { return self.commit(to.hash, set, owned) };
        self.effects.record_work(collection::work(table.cost() as usize));
        self.save_for_undo(to.hash, &set);
        self.keyspace.apply_table(&self.cx, to.hash, &set, table);
        self.record(&set, owned);
    }

    /// Returns an entry's value. A collection is packed only if `is_read`, and is empty otherwise.
    fn value_if(&mut self, is_read: bool, at: Place) -> Value {
        let entry = self.keyspace.entry(at);
        match entry.form().kind() {
            Some(kind) if !is_read => return Value::Collection(kind, Bytes::new()),
            Some(_) => self.effects.record_work(entry.fields_unchecked().work()),
            None => {}
        }
        entry.to_value()
    }
}
