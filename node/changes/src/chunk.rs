//! The unit of storage of [`Changes`](super::changes::Changes): either several small changes, or one large change.

use crate::{
    change::{Change, ChangeError, interleave, read, read_from},
    fields::{Field, Payload, Pieces},
};
use bytes::Bytes;
use predis_shard::{Effect, INLINE_BYTES, Value};
use smallvec::SmallVec;

/// The size with which a chunk of several changes is allocated.
pub const CHUNK_BYTES: usize = 4 << 10;

/// A chunk below this size grows if the next change does not fit, because starting a new chunk would waste the free space.
pub const FILLED_BYTES: usize = CHUNK_BYTES / 8 * 7;

/// A change of at least this size gets its own allocation. Smaller ones share chunks, because the allocator serves small sizes
/// from per-thread heaps, and each writing thread's heap could otherwise grow to the size of the whole replication backlog.
pub const LARGE_BYTES: usize = FILLED_BYTES + 1;

/// Consecutive changes, each encoded as a `Part.entries` field.
#[derive(Clone, Debug)]
pub enum Chunk {
    /// Small changes in one buffer. Their end offsets allow access by index without parsing the earlier ones.
    Small { bytes: Vec<u8>, ends: SmallVec<u16, 8> },
    /// One large change. Each long string has a buffer of its own, which it shares with the shard. Clones share the buffers.
    Large(SmallVec<Bytes, 1>),
}

/// One encoded change.
#[derive(Clone, Copy)]
pub enum StoredChange<'a> {
    /// A slice of a buffer that also holds other data.
    Borrowed(&'a [u8]),
    /// The buffers of a large change, which begin with its field header.
    Large(&'a [Bytes]),
}

impl<'a> StoredChange<'a> {
    /// Decodes the change, like [`read`].
    ///
    /// # Errors
    /// See [`ChangeError`].
    #[inline]
    pub fn read(self, now_ms: u64) -> Result<Change<'a>, ChangeError> {
        match self {
            StoredChange::Borrowed(bytes) => read(bytes, now_ms),
            StoredChange::Large(buffers) => read_from(large_payload(buffers), now_ms),
        }
    }

    /// Returns a function that finds the buffer of a long string of this change. Call it for the strings in their order.
    pub fn shared_strings(self) -> impl FnMut(&[u8]) -> Option<&'a Bytes> {
        let mut buffers = match self {
            StoredChange::Borrowed(_) => &[][..],
            StoredChange::Large(buffers) => buffers,
        };
        move |string| {
            if string.len() <= INLINE_BYTES {
                return None;
            }
            let at = buffers.iter().position(|buffer| std::ptr::eq(&buffer[..], string))?;
            buffers = &buffers[at..];
            buffers.split_off_first()
        }
    }

    /// Returns the encoded change in one buffer.
    pub fn to_bytes(self) -> Bytes {
        match self {
            StoredChange::Borrowed(bytes) => Bytes::copy_from_slice(bytes),
            StoredChange::Large([whole]) => whole.slice_ref(field_payload(whole)),
            StoredChange::Large(buffers) => {
                large_payload(buffers).slices().collect::<Vec<_>>().concat().into()
            }
        }
    }
}

/// Returns a large change without its field header.
fn large_payload(buffers: &[Bytes]) -> Pieces<'_> {
    let payload = Payload::read(&mut Pieces::new(buffers)).and_then(|(_, payload)| payload.into_message());
    payload.unwrap_or(Pieces::new(&[]))
}

/// Stores a large change that has been received as `field`. Each long string is copied into a buffer of its own, which the shard
/// can keep. Nothing is copied that fills nearly all of `buffer`, which must contain `field`.
fn split_large(field: &[u8], buffer: Option<&Bytes>) -> SmallVec<Bytes, 1> {
    let keep = |bytes: &[u8]| match buffer {
        Some(buffer) if buffer.len() - bytes.len() <= bytes.len() / 16 => buffer.slice_ref(bytes),
        _ => Bytes::copy_from_slice(bytes),
    };
    // A change that cannot be decoded stays whole, and fails when it is applied.
    let effects = read(field_payload(field), 0).map(|change| change.effects).unwrap_or_default();
    let strings = effects.iter().filter_map(|effect| match effect {
        Effect::Set { value: Value::String(string), .. } if string.len() > INLINE_BYTES => Some(*string),
        _ => None,
    });
    let mut rest = Vec::new();
    let mut values: SmallVec<(usize, Bytes), 1> = SmallVec::new();
    let mut unread = field;
    for string in strings {
        let start = string.as_ptr().addr() - unread.as_ptr().addr();
        rest.extend_from_slice(&unread[..start]);
        values.push((rest.len(), keep(string)));
        unread = &unread[start + string.len()..];
    }
    if values.is_empty() {
        return [keep(field)].into();
    }
    rest.extend_from_slice(unread);
    interleave(rest.into(), values)
}

impl Chunk {
    /// Takes one chunk of changes off the start of `input`. Returns `None` if they are corrupt. If there is a `buffer`, it
    /// must contain `input`, and a value that fills nearly all of it is not copied.
    pub fn split_from(input: &mut &[u8], buffer: Option<&Bytes>) -> Option<Chunk> {
        let start = *input;
        let mut ends = SmallVec::new();
        while !input.is_empty() {
            let before = *input;
            Field::read(input)?;
            let is_large = before.len() - input.len() >= LARGE_BYTES;
            if is_large && ends.is_empty() {
                return Some(Chunk::Large(split_large(&start[..start.len() - input.len()], buffer)));
            }
            if is_large || start.len() - input.len() > CHUNK_BYTES {
                *input = before;
                break;
            }
            ends.push((start.len() - input.len()) as u16);
        }
        Some(Chunk::Small { bytes: start[..start.len() - input.len()].to_vec(), ends })
    }

    /// Returns the chunk's buffers, in order.
    pub fn pieces(&self) -> impl Iterator<Item = &[u8]> {
        let (one, more) = match self {
            Chunk::Small { bytes, .. } => (Some(&bytes[..]), &[][..]),
            Chunk::Large(pieces) => (None, &pieces[..]),
        };
        one.into_iter().chain(more.iter().map(|piece| &piece[..]))
    }

    /// Returns the total length of the buffers.
    pub fn size_bytes(&self) -> usize {
        self.pieces().map(<[u8]>::len).sum()
    }

    /// Returns the number of changes.
    pub fn len(&self) -> usize {
        match self {
            Chunk::Small { ends, .. } => ends.len(),
            Chunk::Large(_) => 1,
        }
    }

    /// Returns the byte offset of change `index`, or the chunk's size if `index` is out of range.
    pub fn offset_of(&self, index: usize) -> usize {
        match self {
            Chunk::Small { ends, .. } => {
                let before = index.min(ends.len()).checked_sub(1);
                before.map_or(0, |before| usize::from(ends[before]))
            }
            Chunk::Large(_) => self.size_bytes() * index.min(1),
        }
    }

    /// Returns how many changes fit into `max_bytes`, starting at index `from`.
    pub fn fitting(&self, from: usize, max_bytes: usize) -> usize {
        let upto = self.offset_of(from).saturating_add(max_bytes);
        match self {
            Chunk::Small { ends, .. } => ends.partition_point(|end| usize::from(*end) <= upto) - from,
            Chunk::Large(_) => usize::from(self.size_bytes() <= upto) - from,
        }
    }

    /// Iterates over the changes.
    pub fn changes(&self) -> impl Iterator<Item = StoredChange<'_>> {
        (0..self.len()).map(move |index| match self {
            Chunk::Small { bytes, .. } => StoredChange::Borrowed(field_payload(
                &bytes[self.offset_of(index)..self.offset_of(index + 1)],
            )),
            Chunk::Large(pieces) => StoredChange::Large(pieces),
        })
    }
}

/// Returns the payload of a length-delimited field.
fn field_payload(mut field: &[u8]) -> &[u8] {
    Field::read(&mut field).and_then(|(_, bytes)| bytes.as_bytes()).unwrap_or_default()
}

impl Default for Chunk {
    fn default() -> Chunk {
        Chunk::Small { bytes: Vec::new(), ends: SmallVec::new() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns a field with a change that sets strings of these lengths.
    fn encode(lengths: &[usize]) -> Bytes {
        let mut encoder = crate::ChangeEncoder::default();
        for len in lengths {
            let value = vec![*len as u8; *len];
            encoder.add(
                &Effect::Set { key: &b"k"[..], value: Value::String(&value[..]), expire_at_ms: Some(9) },
                None,
            );
        }
        encoder.as_change(predis_types::TenantId(1), 2).to_pieces(5).concat().into()
    }

    /// Receives a field, and returns for each of its strings whether a shard could share it, and whether it is in `field`.
    fn receive(field: &Bytes) -> Vec<(bool, bool)> {
        let chunk = Chunk::split_from(&mut &field[..], Some(field)).unwrap();
        assert_eq!(chunk.pieces().collect::<Vec<_>>().concat(), *field);
        let stored = chunk.changes().next().unwrap();
        assert_eq!(stored.read(0), read(field_payload(field), 0));
        assert_eq!(stored.to_bytes(), field_payload(field));
        let mut share = stored.shared_strings();
        let describe = |effect: &Effect<&[u8]>| {
            let Effect::Set { value: Value::String(string), .. } = effect else { panic!("{effect:?}") };
            (share(string).is_some(), field.as_ptr_range().contains(&string.as_ptr()))
        };
        stored.read(0).unwrap().effects.iter().map(describe).collect()
    }

    #[test]
    fn long_strings_can_be_shared_and_keep_the_message_alive_only_if_they_fill_it() {
        assert_eq!(receive(&encode(&[30_000])), [(true, true)]);
        assert_eq!(receive(&encode(&[5_000, 10, 30_000])), [(true, false), (false, false), (true, false)]);
        assert_eq!(receive(&encode(&[INLINE_BYTES; 2])), [(false, true); 2]);
    }
}
