//! A large collection that gets another name keeps its table: building that anew would hold the partition for seconds.
//!
//! Its effects are a set and a delete all the same, which any copy can apply, however far it is.

use predis_types::mix64;
use predis_types::packed::{Field, Unpack};

use crate::collection::Fields;
use crate::effect::{Effect, Effects};
use crate::request::Key;
use crate::store::Store;
use crate::types::Kind;
use crate::value::Value;
use crate::{Context, Shard};

impl Store<'_> {
    /// Returns a key's type, fields and expiry time, if the fields are stored in a table.
    fn table_fields(&self, key: Key<'_>) -> Option<(Kind, Fields<'_>, Option<u64>)> {
        let (_, entry) = self.keyspace.seek(key.hash, key.bytes)?;
        let table = entry.table()?;
        Some((entry.form().kind()?, Fields::Table(table), entry.expire_at_ms()))
    }

    /// Gives one key the collection and the expiry of another, if that is large; whether it is. The other is to be deleted next.
    pub(crate) fn hand_on(&mut self, from: Key<'_>, to: Key<'_>) -> bool {
        let Some((kind, fields, expire_at_ms)) = self.table_fields(from) else { return false };
        let (work, packed) = (fields.work(), fields.pack());
        let effect = Effect::Set { key: to.bytes, value: Value::Collection(kind, &packed[..]), expire_at_ms };
        if let Some(log) = self.effects.undo_log() {
            log.save_copy(self.keyspace, from, kind);
        }
        self.save_for_undo(to.hash, &effect);
        self.keyspace.move_table(&self.cx, [from, to], kind, expire_at_ms);
        self.effects.record_work(work);
        self.effects.record(&effect, None);
        true
    }

    /// The same for any order of the same fields. Nobody who lacks the cluster's secret finds others that have it.
    fn digest<'f>(&self, fields: impl Iterator<Item = Field<'f>>) -> u64 {
        let of = |(name, value): Field<'_>| {
            mix64(self.keyspace.hash(name)) ^ value.map_or(0, |value| self.keyspace.hash(value))
        };
        fields.map(|field| mix64(of(field))).fold(0, u64::wrapping_add)
    }
}

impl Shard {
    /// Applies the first of these effects, if it sets a large collection that the key holds which the second deletes; whether it does.
    pub fn apply_renaming(&mut self, cx: &Context<'_>, effects: &[Effect<&[u8]>]) -> bool {
        let [
            Effect::Set { key: to, value: Value::Collection(kind, packed), expire_at_ms },
            Effect::Delete { key: from, .. },
            ..,
        ] = *effects
        else {
            return false;
        };
        self.with_store(cx, &mut Effects::new(), |store| {
            let keys = [from, to].map(|key| store.key(key));
            let is_held = from != to
                && store.table_fields(keys[0]).is_some_and(|(held, fields, _)| {
                    let own = fields.iter().map(|(name, value)| (name, Some(value)));
                    (held, fields.len()) == (kind, Unpack(packed).count())
                        && store.digest(own) == store.digest(Unpack(packed))
                });
            if is_held {
                store.keyspace.move_table(&store.cx, keys, kind, expire_at_ms);
            }
            is_held
        })
    }
}
