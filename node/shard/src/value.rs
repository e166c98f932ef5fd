//! What a key can hold, and how a string is changed in place.
//!
//! Knows nothing of keys, expiry or commands.

use bytes::{Bytes, BytesMut};
use predis_types::packed::Unpack;

use crate::collection::cost_as_table;
use crate::collection::{Limit, Limits};
use crate::cost::{Cost, INLINE_BYTES};
use crate::types::{Kind, field_expiry};

/// Past this length a growing string gets this much spare room instead of as much again.
const MAX_SPARE_BYTES: usize = 1024 * 1024;

/// The value of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Value<B = Bytes> {
    /// A binary-safe string.
    String(B),
    /// The [packed](predis_types::packed) fields of any other type.
    Collection(Kind, B),
}

impl<B> Value<B> {
    /// The value of the type with this number, 0 being strings; `None`: there is no such type.
    pub fn new(kind: u64, bytes: B) -> Option<Value<B>> {
        Some(if kind == 0 { Value::String(bytes) } else { Value::Collection(Kind::numbered(kind)?, bytes) })
    }

    /// The other way.
    pub fn parts(&self) -> (u64, &B) {
        match self {
            Value::String(bytes) => (0, bytes),
            Value::Collection(kind, bytes) => (kind.number(), bytes),
        }
    }

    /// The same, with its bytes seen otherwise.
    pub(crate) fn map<'a, C>(&'a self, see: impl FnOnce(&'a B) -> C) -> Value<C> {
        match self {
            Value::String(bytes) => Value::String(see(bytes)),
            Value::Collection(kind, bytes) => Value::Collection(*kind, see(bytes)),
        }
    }
}

impl Value {
    /// The length of what is stored, in bytes.
    pub fn size_bytes(&self) -> usize {
        self.parts().1.len()
    }

    /// Returns the memory that a key of `key_bytes` takes at least if it holds this value.
    pub fn memory_cost(&self, key_bytes: usize, expires: bool) -> u64 {
        match self {
            Value::Collection(kind, packed) if packed.len() > 2 * INLINE_BYTES => {
                Cost::Memory.of(key_bytes, 0, expires) + cost_as_table(kind.order(), packed)
            }
            // How a small collection is stored depends on its fields, so only their contents are certain to count.
            Value::Collection(_, packed) => {
                let bytes = Unpack(packed).map(|(name, value)| name.len() + value.map_or(0, <[u8]>::len));
                Cost::Memory.of(key_bytes, bytes.sum::<usize>().min(INLINE_BYTES), expires)
            }
            Value::String(bytes) => Cost::Memory.of(key_bytes, bytes.len(), expires),
        }
    }

    /// Returns the wall-clock time at which the last field expires, if this is a hash of which all fields do.
    pub fn last_field_expiry_ms(&self) -> Option<u64> {
        let Value::Collection(kind @ Kind::EXPIRING_HASH, packed) = self else { return None };
        Unpack(packed).try_fold(0, |last, (_, value)| Some(field_expiry::split(*kind, value?).0?.max(last)))
    }

    /// Whether a key can hold it: a collection from outside must be whole, and neither empty nor too large.
    pub fn is_sound(&self) -> bool {
        let Value::Collection(kind, packed) = self else { return true };
        let mut fields = Unpack(packed);
        let count = fields.try_fold(0, |count, (_, value)| value.map(|_| count + 1));
        let limit = Limits { base: Limit::BASE, allows_large: false }.legacy(*kind);
        count.is_some_and(|count| (1..=limit.fields).contains(&count)) && fields.0.is_empty()
    }
}

/// A string after an overwrite, with the memory it holds.
pub(crate) struct Overwritten {
    /// The whole string.
    pub(crate) bytes: Bytes,
    /// The size of its allocation, spare room included.
    pub(crate) capacity_bytes: usize,
}

/// Writes `patch` at `offset`, with zero bytes in a gap before it. In place when nobody else holds the string, and
/// with spare room when it has to grow, so that repeated appends cost O(1) amortised.
pub(crate) fn overwrite(old: Bytes, offset: usize, patch: &[u8]) -> Overwritten {
    let end = offset.saturating_add(patch.len());
    let size_bytes = end.max(old.len());
    let mut buffer = match old.try_into_mut() {
        Ok(owned) if owned.capacity() >= size_bytes => owned,
        Ok(full) => grown(&full, size_bytes),
        Err(shared) if shared.len() == size_bytes => BytesMut::from(&shared[..]),
        Err(shared) => grown(&shared, size_bytes),
    };
    if buffer.len() < end {
        buffer.resize(end, 0);
    }
    buffer[offset..end].copy_from_slice(patch);
    let capacity_bytes = buffer.capacity();
    Overwritten { bytes: buffer.freeze(), capacity_bytes }
}

fn grown(old: &[u8], size_bytes: usize) -> BytesMut {
    let spare = if old.is_empty() { 0 } else { size_bytes.min(MAX_SPARE_BYTES) };
    let mut buffer = BytesMut::with_capacity(size_bytes + spare);
    buffer.extend_from_slice(old);
    buffer
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn overwriting_agrees_with_a_vector() {
        let shared = Bytes::from_static(b"hello");
        for (offset, patch, expected) in [
            (0, &b"J"[..], &b"Jello"[..]),
            (5, b" world", b"hello world"),
            (7, b"!", b"hello\0\0!"),
            (3, b"p", b"helpo"),
        ] {
            assert_eq!(overwrite(shared.clone(), offset, patch).bytes, expected);
            assert_eq!(overwrite(Bytes::copy_from_slice(&shared), offset, patch).bytes, expected);
        }
        assert_eq!(overwrite(Bytes::new(), 2, b"x").bytes, &b"\0\0x"[..]);
        assert_eq!(overwrite(shared, 0, b"J").capacity_bytes, 5, "only growth reserves spare capacity");
    }

    #[test]
    fn a_shared_string_is_not_changed_under_its_other_holder() {
        let first = Bytes::copy_from_slice(b"abc");
        let second = first.clone();
        assert_eq!(overwrite(first, 0, b"x").bytes, &b"xbc"[..]);
        assert_eq!(second, &b"abc"[..]);
    }

    #[test]
    fn appends_are_amortised() {
        let mut bytes = Bytes::from_static(b"x");
        let mut moves = 0;
        for _ in 0..10_000 {
            let before = bytes.as_ptr();
            let written = overwrite(std::mem::take(&mut bytes), 1, b"");
            assert!(written.bytes.len() <= written.capacity_bytes);
            let len = written.bytes.len();
            bytes = overwrite(written.bytes, len, b"y").bytes;
            moves += usize::from(bytes.as_ptr() != before);
        }
        assert_eq!(bytes.len(), 10_001);
        assert!(moves < 20, "{moves} copies of the whole string");
    }
}
