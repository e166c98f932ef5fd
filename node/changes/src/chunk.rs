//! Some changes in one piece of memory, or a long one in several, as [`Changes`](super::changes::Changes) are made of them.

use crate::fields::Field;
use bytes::Bytes;
use predis_resp::LONG_BYTES;
use smallvec::SmallVec;
use std::ops::Deref;

/// The size with which a chunk of several changes is allocated.
pub const CHUNK_BYTES: usize = 4 << 10;

/// A chunk that holds less than this grows for the next change, instead of leaving the rest of its memory unused.
pub const FILLED_BYTES: usize = CHUNK_BYTES / 8 * 7;

/// A change of at least this size has an allocation of its own. Smaller allocations come from a heap of the allocating thread, so
/// a long backlog of them would take its memory once for each thread that has written to it.
pub const LARGE_BYTES: usize = FILLED_BYTES + 1;

/// Some changes that lie together: fields of this tag and no others.
#[derive(Clone, Debug)]
pub enum Chunk {
    /// Several, and where each of them ends: whoever looks for one need not touch those before it.
    Small { bytes: Vec<u8>, ends: SmallVec<[u16; 8]> },
    /// One, in pieces that lie one behind the other: a long value may be one of them. Copies of it share their memory.
    Large(SmallVec<[Bytes; 1]>),
}

/// A change as it lies.
pub enum Laid<'a> {
    /// In a piece with others.
    Among(&'a [u8]),
    /// In memory of its own.
    Apart(Bytes),
}

impl Laid<'_> {
    /// Some of its bytes, if they are long and may stay where they are: whoever keeps them keeps all of the change.
    pub fn keep(&self, bytes: &[u8]) -> Option<Bytes> {
        match self {
            Laid::Apart(change)
                if bytes.len() >= LONG_BYTES && change.len() - bytes.len() <= bytes.len() / 16 =>
            {
                Some(change.slice_ref(bytes))
            }
            _ => None,
        }
    }
}

impl Deref for Laid<'_> {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        match self {
            Laid::Among(bytes) => bytes,
            Laid::Apart(bytes) => bytes,
        }
    }
}

impl From<Laid<'_>> for Bytes {
    fn from(laid: Laid<'_>) -> Bytes {
        match laid {
            Laid::Among(bytes) => Bytes::copy_from_slice(bytes),
            Laid::Apart(bytes) => bytes,
        }
    }
}

impl Chunk {
    /// The first fields of `left` that are to lie together; `None`: they are damaged. A large one stays in the memory of `own`, which
    /// `left` is in, if it is nearly all of that.
    pub fn cut(left: &mut &[u8], own: Option<&Bytes>) -> Option<Chunk> {
        let (begun, mut ends) = (*left, SmallVec::new());
        while !left.is_empty() {
            let before = *left;
            Field::read(left)?;
            let is_large = before.len() - left.len() >= LARGE_BYTES;
            if is_large && ends.is_empty() {
                let field = &begun[..begun.len() - left.len()];
                let own = own.filter(|own| own.len() - field.len() <= field.len() / 16);
                let field = own.map_or_else(|| Bytes::copy_from_slice(field), |own| own.slice_ref(field));
                return Some(Chunk::Large([field].into()));
            }
            if is_large || begun.len() - left.len() > CHUNK_BYTES {
                *left = before;
                break;
            }
            ends.push((begun.len() - left.len()) as u16);
        }
        Some(Chunk::Small { bytes: begun[..begun.len() - left.len()].to_vec(), ends })
    }

    /// All that lies here, in pieces.
    pub fn pieces(&self) -> impl Iterator<Item = &[u8]> {
        let (one, more) = match self {
            Chunk::Small { bytes, .. } => (Some(&bytes[..]), &[][..]),
            Chunk::Large(pieces) => (None, &pieces[..]),
        };
        one.into_iter().chain(more.iter().map(|piece| &piece[..]))
    }

    /// How long that is.
    pub fn size_bytes(&self) -> usize {
        self.pieces().map(<[u8]>::len).sum()
    }

    /// How many changes.
    pub fn len(&self) -> usize {
        match self {
            Chunk::Small { ends, .. } => ends.len(),
            Chunk::Large(_) => 1,
        }
    }

    /// Where the one at `index` begins; the end of all where there is none.
    pub fn begin(&self, index: usize) -> usize {
        match self {
            Chunk::Small { ends, .. } => {
                let before = index.min(ends.len()).checked_sub(1);
                before.map_or(0, |before| usize::from(ends[before]))
            }
            Chunk::Large(_) => self.size_bytes() * index.min(1),
        }
    }

    /// How many, from the one at `from` on, are of no more than `room_bytes`.
    pub fn fitting(&self, from: usize, room_bytes: usize) -> usize {
        let upto = self.begin(from).saturating_add(room_bytes);
        match self {
            Chunk::Small { ends, .. } => ends.partition_point(|end| usize::from(*end) <= upto) - from,
            Chunk::Large(_) => usize::from(self.size_bytes() <= upto) - from,
        }
    }

    /// Each of them.
    pub fn changes(&self) -> impl Iterator<Item = Laid<'_>> {
        (0..self.len()).map(move |index| match self {
            Chunk::Small { bytes, .. } => {
                Laid::Among(in_field(&bytes[self.begin(index)..self.begin(index + 1)]))
            }
            Chunk::Large(pieces) => {
                let whole = match &pieces[..] {
                    [whole] => whole.clone(),
                    pieces => pieces.concat().into(),
                };
                Laid::Apart(whole.slice_ref(in_field(&whole)))
            }
        })
    }
}

/// The bytes of a field of them.
fn in_field(mut field: &[u8]) -> &[u8] {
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
    fn whoever_keeps_a_value_keeps_little_else() {
        let change = Bytes::from(vec![0; 2 * LONG_BYTES]);
        let kept = |laid: Laid<'_>, len| laid.keep(&change[..len]).is_some();
        assert!(kept(Laid::Apart(change.clone()), 2 * LONG_BYTES - 100));
        assert!(!kept(Laid::Apart(change.clone()), LONG_BYTES), "as much again is in the change");
        assert!(!kept(Laid::Among(&change), 2 * LONG_BYTES), "others are around it");
    }
}
