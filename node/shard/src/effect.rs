//! Effects describe what a command changed. They are the only way in which a shard's data changes.
//!
//! An effect depends on no clock or randomness, so applying the same effects in order to equal shards gives equal shards.
//! Most effects are also [absolute](Effect::is_absolute): they contain the values and times that they set, so they can be applied
//! to a copy of any age. Transport and storage of effects are handled in other crates.

use bytes::Bytes;
use predis_policy::{AccessProfile, MissCost};
use predis_types::Database;

use crate::types::Kind;
use crate::undo::UndoLog;
use crate::value::Value;

/// Why a key was deleted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DeleteReason {
    /// A command deleted the key.
    Deleted,
    /// The key expired.
    Expired,
    /// The key was evicted to free memory.
    Evicted,
}

/// One change to the data. `B` is the type of the byte strings, either owned or borrowed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect<B = Bytes> {
    /// Replaces the key's value and expiry time.
    Set {
        /// The key.
        key: B,
        /// The whole value.
        value: Value<B>,
        /// The expiry time in milliseconds since the Unix epoch, or `None` if the key does not expire.
        expire_at_ms: Option<u64>,
    },
    /// Writes bytes into a string. A missing string is created, and a gap is filled with zeros. The expiry time is
    /// unchanged.
    Write {
        /// The key.
        key: B,
        /// The offset of the first byte to write.
        offset: u64,
        /// The bytes to write.
        bytes: B,
    },
    /// Sets or removes fields of a collection. A missing collection is created. The expiry time is unchanged. A command
    /// that removes the last field must delete the key in the same operation.
    Edit {
        /// The key.
        key: B,
        /// The collection's type.
        kind: Kind,
        /// The fields, [packed](predis_types::packed).
        fields: B,
    },
    /// Sets the key's expiry time, if the key exists.
    Expire {
        /// The key.
        key: B,
        /// The expiry time in milliseconds since the Unix epoch, or `None` if the key does not expire.
        at: Option<u64>,
    },
    /// Deletes the key.
    Delete {
        /// The key.
        key: B,
        /// The reason for the deletion.
        reason: DeleteReason,
    },
    /// Moves a value and its expiry time to another key, and deletes the source. If the source does not exist, the
    /// destination is deleted too.
    Rename {
        /// The source.
        from: B,
        /// The destination, which differs from the source.
        to: B,
    },
    /// Converts a plain hash into one whose fields can expire. Any other value is unchanged.
    Convert {
        /// The key.
        key: B,
    },
    /// Exchanges the keys of two different databases.
    Swap([Database; 2]),
    /// Deletes all of the tenant's keys in this partition.
    Flush,
}

impl<B> Effect<B> {
    /// Returns false for a *relative* effect, which stands for data that it does not contain. Whatever reads a shard in pages has
    /// to know of those.
    #[inline]
    pub fn is_absolute(&self) -> bool {
        !matches!(self, Effect::Rename { .. } | Effect::Convert { .. } | Effect::Swap(_))
    }

    /// Returns the affected key, which is the destination of a rename, or `None` if the effect may change any key.
    pub fn key(&self) -> Option<&B> {
        match self {
            Effect::Set { key, .. }
            | Effect::Write { key, .. }
            | Effect::Edit { key, .. }
            | Effect::Expire { key, .. }
            | Effect::Delete { key, .. }
            | Effect::Rename { to: key, .. }
            | Effect::Convert { key } => Some(key),
            Effect::Swap(_) | Effect::Flush => None,
        }
    }

    /// Like [`Effect::key`], but also returns the source of a rename.
    pub fn keys(&self) -> impl Iterator<Item = &B> {
        let source = if let Effect::Rename { from, .. } = self { Some(from) } else { None };
        self.key().into_iter().chain(source)
    }

    /// Returns the same effect with `convert` applied to each byte string.
    pub fn map<'a, C>(&'a self, convert: impl Fn(&'a B) -> C) -> Effect<C> {
        match self {
            Effect::Set { key, value, expire_at_ms } => {
                Effect::Set { key: convert(key), value: value.map(&convert), expire_at_ms: *expire_at_ms }
            }
            Effect::Write { key, offset, bytes } => {
                Effect::Write { key: convert(key), offset: *offset, bytes: convert(bytes) }
            }
            Effect::Edit { key, kind, fields } => {
                Effect::Edit { key: convert(key), kind: *kind, fields: convert(fields) }
            }
            Effect::Expire { key, at } => Effect::Expire { key: convert(key), at: *at },
            Effect::Delete { key, reason } => Effect::Delete { key: convert(key), reason: *reason },
            Effect::Rename { from, to } => Effect::Rename { from: convert(from), to: convert(to) },
            Effect::Convert { key } => Effect::Convert { key: convert(key) },
            Effect::Swap(pair) => Effect::Swap(*pair),
            Effect::Flush => Effect::Flush,
        }
    }
}

impl Effect {
    /// Returns the size of the key and of the bytes that the effect writes.
    pub fn size_bytes(&self) -> usize {
        match self {
            Effect::Set { key, value, .. } => key.len() + value.size_bytes(),
            Effect::Write { key, bytes, .. } | Effect::Edit { key, fields: bytes, .. } => {
                key.len() + bytes.len()
            }
            Effect::Expire { key, .. } | Effect::Delete { key, .. } | Effect::Convert { key } => key.len(),
            Effect::Rename { from, to } => from.len() + to.len(),
            Effect::Swap(_) | Effect::Flush => 0,
        }
    }

    /// Returns the effect with borrowed byte strings, which is the form that is applied and recorded.
    pub fn borrowed(&self) -> Effect<&[u8]> {
        self.map(|bytes| &bytes[..])
    }
}

/// Returns the keys that `effects` change, or `None` if they include a flush or a swap, which may change any key.
pub fn changed_keys(effects: &[Effect]) -> Option<Vec<Bytes>> {
    let has_keys = effects.iter().all(|effect| effect.key().is_some());
    has_keys.then(|| effects.iter().flat_map(Effect::keys).cloned().collect())
}

/// Receives the effects of an operation as they are applied.
pub trait Journal {
    /// Records an effect that has been applied. The effect's byte strings are valid only during this call. For an
    /// [`Effect::Set`] of a large string with its own allocation, `owned` holds the value and may be kept without
    /// copying.
    fn record(&mut self, effect: &Effect<&[u8]>, owned: Option<&Bytes>);

    /// Returns false if the journal ignores the values in effects. An effect may then be recorded with an empty one.
    fn reads_values(&self) -> bool {
        true
    }

    /// Records that a key has a new miss cost. That is not an effect: it only guides eviction, and a replica may ignore it.
    fn record_miss_cost(&mut self, _key: &[u8], _cost: MissCost) {}

    /// Reports that a command visited this many fields, where a large field counts as several. This measures work that
    /// is not bounded by the size of the request.
    fn record_work(&mut self, _fields: usize) {}

    /// Returns the log in which to save what each effect overwrites, if the operation may have to be undone. A flush or a
    /// swap is not saved.
    fn undo_log(&mut self) -> Option<&mut UndoLog> {
        None
    }
}

/// A journal that discards all effects, for a shard that is neither replicated nor logged.
#[derive(Clone, Copy, Debug)]
pub struct NoJournal;

impl Journal for NoJournal {
    #[inline]
    fn record(&mut self, _effect: &Effect<&[u8]>, _owned: Option<&Bytes>) {}
}

impl Journal for Effects {
    fn record(&mut self, effect: &Effect<&[u8]>, owned: Option<&Bytes>) {
        self.push(match (effect, owned) {
            (Effect::Set { key, expire_at_ms, .. }, Some(value)) => Effect::Set {
                key: Bytes::copy_from_slice(key),
                value: Value::String(value.clone()),
                expire_at_ms: *expire_at_ms,
            },
            _ => effect.map(|bytes| Bytes::copy_from_slice(bytes)),
        });
    }
}

/// A list of effects in the order in which they were applied. The effects of one call on a shard form one atomic
/// change.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Effects {
    effects: Vec<Effect>,
    /// The profile of each effect's key, if the effects are a page of a shard.
    profiles: Vec<AccessProfile>,
}

impl Effects {
    /// Creates an empty list.
    pub fn new() -> Self {
        Effects::default()
    }

    /// Appends an effect.
    pub fn push(&mut self, effect: Effect) {
        self.effects.push(effect);
    }

    /// Appends the effects and the profiles of `other`.
    pub fn append(&mut self, mut other: Effects) {
        self.effects.append(&mut other.effects);
        self.profiles.append(&mut other.profiles);
    }

    /// Adds the profiles of keys that the effects set, in the same order.
    pub fn add_profiles(&mut self, profiles: impl Iterator<Item = AccessProfile>) {
        self.profiles.extend(profiles);
    }

    /// Returns the profiles of the keys of the first effects.
    pub fn profiles(&self) -> &[AccessProfile] {
        &self.profiles
    }

    /// Returns the number of effects.
    pub fn len(&self) -> usize {
        self.effects.len()
    }

    /// Returns true if there are no effects.
    pub fn is_empty(&self) -> bool {
        self.effects.is_empty()
    }

    /// Returns all effects. `&effects.as_slice()[mark..]` holds the effects added since `mark = effects.len()`.
    pub fn as_slice(&self) -> &[Effect] {
        &self.effects
    }

    /// Removes all effects and keeps the allocation for the next command.
    pub fn clear(&mut self) {
        self.effects.clear();
        self.profiles.clear();
    }
}

impl IntoIterator for Effects {
    type Item = Effect;
    type IntoIter = std::vec::IntoIter<Effect>;

    fn into_iter(self) -> Self::IntoIter {
        self.effects.into_iter()
    }
}
