//! What a command did to the data: the only form in which a shard's data ever changes.
//!
//! An effect touches one key, names absolute values and absolute times, and reads no clock and no randomness: applied
//! in order to an equal shard it gives an equal shard. Does not know how effects travel or are stored.

use bytes::Bytes;

use crate::types::Kind;
use crate::value::Value;

/// Why a key was deleted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DeleteReason {
    /// A command asked for it.
    Deleted,
    /// Its time had come.
    Expired,
    /// Its memory was needed.
    Evicted,
}

/// One change; what it names lies in a `B`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect<B = Bytes> {
    /// The key holds this value and expires then, whatever it held before.
    Set {
        /// The key.
        key: B,
        /// The whole value.
        value: Value<B>,
        /// Milliseconds since the Unix epoch; `None`: never.
        expire_at_ms: Option<u64>,
    },
    /// The string holds these bytes at this offset: it is created when absent, and zero bytes fill a gap. When it
    /// expires does not change.
    Write {
        /// The key.
        key: B,
        /// Where the bytes begin.
        offset: u64,
        /// What is written.
        bytes: B,
    },
    /// The collection has these fields set or removed: it is created when absent. When it expires does not change. Whoever
    /// removes the last field deletes the key in the same step.
    Edit {
        /// The key.
        key: B,
        /// The collection's type.
        kind: Kind,
        /// The fields, [packed](predis_types::packed).
        fields: B,
    },
    /// The key, if it is there, expires then.
    Expire {
        /// The key.
        key: B,
        /// Milliseconds since the Unix epoch; `None`: never.
        at: Option<u64>,
    },
    /// The key is gone.
    Delete {
        /// The key.
        key: B,
        /// Why.
        reason: DeleteReason,
    },
    /// Every key of the tenant in this partition is gone.
    Flush,
}

impl<B> Effect<B> {
    /// The key it touches; `None`: all of them.
    pub fn key(&self) -> Option<&B> {
        match self {
            Effect::Set { key, .. }
            | Effect::Write { key, .. }
            | Effect::Edit { key, .. }
            | Effect::Expire { key, .. }
            | Effect::Delete { key, .. } => Some(key),
            Effect::Flush => None,
        }
    }

    /// The same, with what it names seen otherwise.
    pub fn map<'a, C>(&'a self, see: impl Fn(&'a B) -> C) -> Effect<C> {
        match self {
            Effect::Set { key, value, expire_at_ms } => {
                Effect::Set { key: see(key), value: value.map(&see), expire_at_ms: *expire_at_ms }
            }
            Effect::Write { key, offset, bytes } => {
                Effect::Write { key: see(key), offset: *offset, bytes: see(bytes) }
            }
            Effect::Edit { key, kind, fields } => {
                Effect::Edit { key: see(key), kind: *kind, fields: see(fields) }
            }
            Effect::Expire { key, at } => Effect::Expire { key: see(key), at: *at },
            Effect::Delete { key, reason } => Effect::Delete { key: see(key), reason: *reason },
            Effect::Flush => Effect::Flush,
        }
    }
}

impl Effect {
    /// The same, as it is carried out and told.
    pub fn borrowed(&self) -> Effect<&[u8]> {
        self.map(|bytes| &bytes[..])
    }
}

/// Whoever takes note of effects as they happen.
pub trait Journal {
    /// This was done. What it names is gone when this returns, but for `owned`: the value of a set, if that is long and has
    /// memory of its own.
    fn record(&mut self, effect: &Effect<&[u8]>, owned: Option<&Bytes>);

    /// A command went over so many fields, long ones counting as several: work that the length of its request does not bound.
    fn worked(&mut self, _fields: usize) {}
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

/// Effects in the order they happened. What one call on a shard adds belongs together and is applied as one.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Effects(Vec<Effect>);

impl Effects {
    /// No effects.
    pub fn new() -> Self {
        Effects::default()
    }

    /// Adds one at the end.
    pub fn push(&mut self, effect: Effect) {
        self.0.push(effect);
    }

    /// How many there are.
    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// Whether there are none.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// All of them; `&effects.as_slice()[mark..]` are those added since `mark = effects.len()`.
    pub fn as_slice(&self) -> &[Effect] {
        &self.0
    }

    /// Forgets all and keeps the room, for the next command.
    pub fn clear(&mut self) {
        self.0.clear();
    }
}

impl IntoIterator for Effects {
    type Item = Effect;
    type IntoIter = std::vec::IntoIter<Effect>;

    fn into_iter(self) -> Self::IntoIter {
        self.0.into_iter()
    }
}
