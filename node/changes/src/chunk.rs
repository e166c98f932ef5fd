//! The unit of storage of [`Changes`](super::changes::Changes): either several small changes, or one large change.

use crate::fields::Field;
use bytes::Bytes;
use predis_resp::LONG_BYTES;
use smallvec::SmallVec;
use std::ops::Deref;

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
    Small { bytes: Vec<u8>, ends: SmallVec<[u16; 8]> },
    /// One large change, split over buffers so that long values need no copy. Clones share the buffers.
    Large(SmallVec<[Bytes; 1]>),
}

/// The encoded bytes of one stored change.
pub enum StoredChange<'a> {
    /// A slice of a buffer that also holds other data.
    Borrowed(&'a [u8]),
    /// A reference-counted buffer that holds this change.
    Owned(Bytes),
}

impl StoredChange<'_> {
    /// Returns a zero-copy handle to `bytes`, a slice of this change, if it is long and makes up nearly all of the change. The
    /// handle keeps the whole change in memory.
    pub fn share(&self, bytes: &[u8]) -> Option<Bytes> {
        match self {
            StoredChange::Owned(change)
                if bytes.len() >= LONG_BYTES && change.len() - bytes.len() <= bytes.len() / 16 =>
            {
                Some(change.slice_ref(bytes))
            }
            _ => None,
        }
    }
}

impl Deref for StoredChange<'_> {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        match self {
            StoredChange::Borrowed(bytes) => bytes,
            StoredChange::Owned(bytes) => bytes,
        }
    }
}

impl From<StoredChange<'_>> for Bytes {
    fn from(stored: StoredChange<'_>) -> Bytes {
        match stored {
            StoredChange::Borrowed(bytes) => Bytes::copy_from_slice(bytes),
            StoredChange::Owned(bytes) => bytes,
        }
    }
}

impl Chunk {
    /// Takes one chunk of changes off the start of `input`. Returns `None` if they are corrupt. A large change is not copied if
    /// it fills nearly all of `buffer`, which must contain `input`.
    pub fn split_from(input: &mut &[u8], buffer: Option<&Bytes>) -> Option<Chunk> {
        let start = *input;
        let mut ends = SmallVec::new();
        while !input.is_empty() {
            let before = *input;
            Field::read(input)?;
            let is_large = before.len() - input.len() >= LARGE_BYTES;
            if is_large && ends.is_empty() {
                let field = &start[..start.len() - input.len()];
                let buffer = buffer.filter(|buffer| buffer.len() - field.len() <= field.len() / 16);
                let field =
                    buffer.map_or_else(|| Bytes::copy_from_slice(field), |buffer| buffer.slice_ref(field));
                return Some(Chunk::Large([field].into()));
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

    /// Iterates over the changes, without their field headers.
    pub fn changes(&self) -> impl Iterator<Item = StoredChange<'_>> {
        (0..self.len()).map(move |index| match self {
            Chunk::Small { bytes, .. } => StoredChange::Borrowed(field_payload(
                &bytes[self.offset_of(index)..self.offset_of(index + 1)],
            )),
            Chunk::Large(pieces) => {
                let whole = match &pieces[..] {
                    [whole] => whole.clone(),
                    pieces => pieces.concat().into(),
                };
                StoredChange::Owned(whole.slice_ref(field_payload(&whole)))
            }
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

    #[test]
    fn a_value_is_shared_only_if_it_fills_most_of_its_buffer() {
        let change = Bytes::from(vec![0; 2 * LONG_BYTES]);
        let kept = |stored: StoredChange<'_>, len| stored.share(&change[..len]).is_some();
        assert!(kept(StoredChange::Owned(change.clone()), 2 * LONG_BYTES - 100));
        assert!(!kept(StoredChange::Owned(change.clone()), LONG_BYTES), "as much again is in the change");
        assert!(!kept(StoredChange::Borrowed(&change), 2 * LONG_BYTES), "others are around it");
    }
}
