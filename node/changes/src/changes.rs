//! Changes one behind the other, as a partition's stream keeps them and as they travel.
//!
//! ```text
//! chunk: | 5, length, change | 5, length, change | ...      what a `Part` of `replica.proto` has as its entries
//! ```
//! So a message takes them as they lie here, and they lie here as a message brought them: nobody handles them one by one
//! until they are applied. Does not know what they say, nor their sequences.

use crate::{
    change::{ChangeError, Draft, Written, read, shift_expiry},
    chunk::{CHUNK_BYTES, Chunk, FILLED_BYTES, LARGE_BYTES, Laid},
    fields::{Field, begin, message_len},
};
use bytes::{Buf, Bytes};
use predis_replica::Row;
use predis_resp::LONG_BYTES;
use predis_shard::{Effect, Effects, Value};
use predis_types::TenantId;
use smallvec::SmallVec;
use std::{collections::VecDeque, mem};

/// The tag of a part's entries.
const ENTRIES: u8 = 5;

/// What takes as much is looked at by itself.
const HUGE_BYTES: usize = 1 << 20;

/// A list with space for at most this many chunks is never shrunk.
const MIN_SHRUNK_CHUNKS: usize = 64;

/// Changes in order.
#[derive(Clone, Debug, Default)]
pub struct Changes {
    /// Those before the last chunk: mostly none, where it is no log.
    before: VecDeque<Chunk>,
    /// Empty only where there are no changes.
    last: Chunk,
    count: usize,
    size_bytes: usize,
    /// Of one that takes [`HUGE_BYTES`] or more; 0 where there is none.
    largest_bytes: usize,
}

/// However they lie.
impl PartialEq for Changes {
    fn eq(&self, other: &Changes) -> bool {
        self.count == other.count && self.iter().zip(other.iter()).all(|(one, other)| *one == *other)
    }
}

impl Changes {
    /// Returns the one change that sets the keys of a page, or no change if there are none. Long strings are not copied.
    pub fn of_page(tenant: TenantId, at_ms: u64, effects: &Effects) -> Changes {
        let mut draft = Draft::default();
        for effect in effects.as_slice() {
            let shared = match effect {
                Effect::Set { value: Value::String(value), .. } if value.len() >= LONG_BYTES => Some(value),
                _ => None,
            };
            draft.add(&effect.borrowed(), shared);
        }
        let mut changes = Changes::default();
        if !effects.is_empty() {
            changes.push(&draft.of(tenant, at_ms));
        }
        changes
    }

    /// Returns one change that is already encoded, or no change if `change` is empty.
    pub fn of_encoded(change: Bytes) -> Changes {
        let mut changes = Changes::default();
        if !change.is_empty() {
            let mut header = Vec::new();
            begin(ENTRIES, change.len(), &mut header);
            changes.adopt(Chunk::Large([header.into(), change].into_iter().collect()));
        }
        changes
    }

    /// Returns the changes as a clock that is `by_ms` ahead would have recorded them, in their own times and in expiry times.
    ///
    /// # Errors
    /// Fails if a change cannot be decoded.
    pub fn shifted(&self, by_ms: i64) -> Result<Changes, ChangeError> {
        let mut shifted = Changes::default();
        for encoded in self.iter() {
            let mut change = read(&encoded, 0)?;
            let at_ms = change.at_ms.saturating_add_signed(by_ms);
            shifted.push(&shift_expiry(&mut change, by_ms).of(change.tenant, at_ms));
        }
        Ok(shifted)
    }

    /// Adds one.
    pub fn push(&mut self, change: &Written<'_>) {
        let size_bytes = message_len(change.size_bytes());
        if size_bytes >= LARGE_BYTES {
            self.adopt(Chunk::Large(change.to_pieces(ENTRIES)));
        } else {
            self.add(size_bytes, |bytes, ends| {
                begin(ENTRIES, change.size_bytes(), bytes);
                change.put(bytes);
                ends.push(bytes.len() as u16);
            });
            self.count += 1;
        }
    }

    /// Each of them, in order.
    pub fn iter(&self) -> impl Iterator<Item = Laid<'_>> {
        self.chunks().flat_map(Chunk::changes)
    }

    fn chunks(&self) -> impl DoubleEndedIterator<Item = &Chunk> {
        self.before.iter().chain([&self.last])
    }

    /// Takes the first ones out, about so many bytes of them.
    pub fn take(&mut self, size_bytes: usize) -> Vec<Bytes> {
        let mut bytes = 0;
        let goes = |chunk: &&Chunk| {
            let goes = bytes < size_bytes;
            bytes += chunk.size_bytes();
            goes
        };
        let chunks = self.chunks().take_while(goes).count();
        let taken = self.chunks().take(chunks).flat_map(Chunk::changes).map(Bytes::from).collect();
        self.forget(chunks);
        taken
    }

    /// Adds them to an encoded part.
    pub fn put_into(&self, part: &mut Vec<u8>) {
        self.chunks().flat_map(Chunk::pieces).for_each(|piece| part.extend_from_slice(piece));
    }

    /// The same bytes in pieces, of which large ones are not copied.
    pub fn into_pieces(self) -> impl Iterator<Item = Bytes> {
        self.before.into_iter().chain([self.last]).flat_map(|chunk| match chunk {
            Chunk::Small { bytes, .. } => [bytes.into()].into(),
            Chunk::Large(pieces) => pieces,
        })
    }

    /// Takes them out of an encoded part, into memory of their own; also what else is in it. `None`: it is damaged, or they
    /// do not lie together, as every version writes them.
    pub fn take_out(part: &Bytes) -> Option<(Changes, impl Buf)> {
        let (mut left, mut here) = (&part[..], 0..0);
        while !left.is_empty() {
            let begun = part.len() - left.len();
            let (tag, field) = Field::read(&mut left)?;
            if tag == u64::from(ENTRIES) {
                field.as_bytes()?;
                if here.is_empty() {
                    here = begun..begun;
                }
                if here.end != begun {
                    return None;
                }
                here.end = part.len() - left.len();
            }
        }
        let (mut changes, mut left) = (Changes::default(), &part[here.clone()]);
        // Others share the buffer of their connection, which is to be used again.
        let own = Some(part).filter(|part| part.len() >= HUGE_BYTES && part.is_unique());
        while !left.is_empty() {
            changes.adopt(Chunk::cut(&mut left, own)?);
        }
        Some((changes, part.slice(..here.start).chain(part.slice(here.end..))))
    }

    /// In which chunk the change at `index` is, and which it is there; behind all of them where there is none.
    fn locate(&self, index: usize) -> (usize, usize) {
        let mut before = self.count;
        // Mostly one of the last is asked for.
        for (at, chunk) in (0..=self.before.len()).rev().zip(self.chunks().rev()) {
            before -= chunk.len();
            if before <= index {
                return (at, (index - before).min(chunk.len()));
            }
        }
        (0, 0)
    }

    /// Adds so many bytes of small ones, which `put` puts behind what it is given.
    fn add(&mut self, size_bytes: usize, put: impl FnOnce(&mut Vec<u8>, &mut SmallVec<[u16; 8]>)) {
        let full = match &mut self.last {
            Chunk::Small { bytes, .. } if bytes.len() + size_bytes <= CHUNK_BYTES => None,
            Chunk::Small { bytes, .. }
                if bytes.len() < FILLED_BYTES && bytes.len() + size_bytes <= 2 * CHUNK_BYTES =>
            {
                bytes.reserve_exact(size_bytes);
                None
            }
            Chunk::Small { .. } => Some(CHUNK_BYTES.max(size_bytes)),
            Chunk::Large(_) => Some(0),
        };
        if let Some(capacity) = full {
            // Where it is the first, or large ones are about, it grows as it is filled: little may come.
            self.begin_chunk(Chunk::Small { bytes: Vec::with_capacity(capacity), ends: SmallVec::new() });
        }
        if let Chunk::Small { bytes, ends } = &mut self.last {
            put(bytes, ends);
        }
        self.size_bytes += size_bytes;
    }

    /// Adds those of a chunk from one on and before another.
    fn extend(&mut self, chunk: &Chunk, from: usize, to: usize) {
        match chunk {
            _ if from >= to => {}
            Chunk::Large(_) => self.adopt(chunk.clone()),
            Chunk::Small { bytes: others, ends: their_ends } => {
                let others = &others[chunk.begin(from)..chunk.begin(to)];
                self.add(others.len(), |bytes, ends| {
                    let here = bytes.len() as u16;
                    let there = chunk.begin(from) as u16;
                    bytes.extend_from_slice(others);
                    ends.extend(their_ends[from..to].iter().map(|end| end - there + here));
                });
                self.count += to - from;
            }
        }
    }

    /// Adds a chunk as it is.
    fn adopt(&mut self, chunk: Chunk) {
        if chunk.len() > 0 {
            let size_bytes = chunk.size_bytes();
            self.count += chunk.len();
            self.size_bytes += size_bytes;
            if size_bytes >= HUGE_BYTES {
                self.largest_bytes = self.largest_bytes.max(size_bytes);
            }
            self.begin_chunk(chunk);
        }
    }

    fn begin_chunk(&mut self, chunk: Chunk) {
        let before = mem::replace(&mut self.last, chunk);
        if before.len() > 0 {
            self.before.push_back(before);
        }
    }

    /// Drops the first chunks; how many changes they had.
    fn forget(&mut self, chunks: usize) -> usize {
        let before = self.count;
        for _ in 0..chunks {
            let first = self.before.pop_front().unwrap_or_else(|| mem::take(&mut self.last));
            self.left(&first);
        }
        // A log that was long for a moment must not keep the memory of its list.
        if self.before.capacity() > MIN_SHRUNK_CHUNKS.max(4 * self.before.len()) {
            self.before.shrink_to(2 * self.before.len());
        }
        before - self.count
    }

    /// A chunk is not among them any more.
    fn left(&mut self, chunk: &Chunk) {
        let size_bytes = chunk.size_bytes();
        self.count -= chunk.len();
        self.size_bytes -= size_bytes;
        if size_bytes >= HUGE_BYTES && size_bytes == self.largest_bytes {
            let sizes = self.chunks().map(Chunk::size_bytes);
            self.largest_bytes = sizes.filter(|size_bytes| *size_bytes >= HUGE_BYTES).max().unwrap_or(0);
        }
    }
}

impl Row for Changes {
    fn len(&self) -> usize {
        self.count
    }

    fn size_bytes(&self) -> usize {
        self.size_bytes
    }

    fn largest_bytes(&self) -> usize {
        self.largest_bytes
    }

    fn copy(&self, from: usize, most: usize, room_bytes: usize) -> Changes {
        let (at, mut from) = self.locate(from);
        let mut copied = Changes::default();
        for chunk in self.chunks().skip(at) {
            let fitting = chunk.fitting(from, room_bytes.saturating_sub(copied.size_bytes));
            let least = usize::from(copied.count == 0);
            let to = from + fitting.max(least).min(most - copied.count).min(chunk.len() - from);
            copied.extend(chunk, from, to);
            if to < chunk.len() {
                break;
            }
            from = 0;
        }
        copied
    }

    fn append(&mut self, others: &Changes, from: usize) {
        let (at, mut from) = others.locate(from);
        for chunk in others.chunks().skip(at) {
            self.extend(chunk, from, chunk.len());
            from = 0;
        }
    }

    fn truncate(&mut self, len: usize) {
        while self.count > len {
            let before = self.before.pop_back().unwrap_or_default();
            let last = mem::replace(&mut self.last, before);
            self.left(&last);
            self.extend(&last, 0, len.saturating_sub(self.count));
        }
    }

    fn trim(&mut self, most: usize, keep_bytes: usize) -> usize {
        let (mut gone, mut left) = (0, self.size_bytes);
        let goes = |chunk: &&Chunk| {
            let goes = left > keep_bytes && gone + chunk.len() <= most;
            (gone, left) = (gone + chunk.len(), left - chunk.size_bytes());
            goes
        };
        let chunks = self.chunks().take_while(goes).count();
        self.forget(chunks)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::change::{self, Draft};
    use bytes::BufMut;
    use predis_shard::{DeleteReason, Effect};
    use predis_types::{Rng, SplitMix64, TenantId};

    /// The length of a key that takes more than a piece.
    const LONG: usize = 5000;

    /// A change that says which it is, of some length.
    fn push(changes: &mut Changes, id: u64, len: usize) {
        let (key, mut draft) = (vec![b'k'; len], Draft::default());
        draft.add(&Effect::Delete { key: &key, reason: DeleteReason::Deleted }, None);
        changes.push(&draft.of(TenantId(1), id));
    }

    fn ids(changes: &Changes) -> Vec<u64> {
        let ids: Vec<u64> = changes.iter().map(|bytes| change::read(&bytes, 0).unwrap().at_ms).collect();
        assert_eq!(ids.len(), changes.len());
        assert_eq!(changes.size_bytes(), changes.chunks().map(Chunk::size_bytes).sum::<usize>());
        ids
    }

    #[test]
    fn they_are_as_a_plain_list_of_them() {
        let mut rng = SplitMix64::new(1);
        let (mut changes, mut model, mut next) = (Changes::default(), Vec::new(), 1);
        for _ in 0..20_000 {
            let place = rng.below(model.len() as u64 + 2) as usize;
            match rng.below(40) {
                0 => {
                    changes.truncate(place);
                    model.truncate(place);
                }
                1 => {
                    let keep_bytes = rng.below(20_000) as usize;
                    let before = changes.size_bytes();
                    let gone = changes.trim(place, keep_bytes);
                    // As many as asked for, but whole pieces, and none that need not go.
                    assert!(gone <= place && (gone == 0 || before > keep_bytes));
                    assert!(gone == 0 || changes.size_bytes() + 2 * CHUNK_BYTES > keep_bytes);
                    let first = changes.chunks().next().map_or(0, Chunk::len);
                    assert!(changes.size_bytes() <= keep_bytes || gone + first > place);
                    model.drain(..gone);
                }
                2 => {
                    let taken = changes.take(rng.below(6000) as usize);
                    let ids = |bytes: &Bytes| change::read(bytes, 0).unwrap().at_ms;
                    assert_eq!(taken.iter().map(ids).collect::<Vec<_>>(), model[..taken.len()]);
                    model.drain(..taken.len());
                }
                3 => {
                    let (most, room) = (rng.below(100) as usize, rng.below(9000) as usize);
                    let copy = changes.copy(place, most, room);
                    let from = place.min(model.len());
                    assert_eq!(ids(&copy), model[from..from + copy.len()]);
                    assert!(copy.size_bytes() <= room || copy.len() == 1);
                    let all = copy.len() == most.min(model.len() - from);
                    assert!(all || changes.copy(place, copy.len() + 1, usize::MAX).size_bytes() > room);
                    changes.append(&copy, 0);
                    model.extend(ids(&copy));
                }
                _ => {
                    let len = match rng.below(50) {
                        0 => LONG,
                        1..4 => rng.below(LONG as u64) as usize,
                        _ => rng.below(300) as usize,
                    };
                    push(&mut changes, next, len);
                    model.push(next);
                    next += 1;
                }
            }
            assert_eq!(changes.len(), model.len());
            if rng.below(20) == 0 {
                assert_eq!(ids(&changes), model);
            }
        }
    }

    #[test]
    fn a_long_log_has_no_small_or_half_empty_allocations() {
        for len in (0..LONG).step_by(97) {
            let mut changes = Changes::default();
            (1..500).for_each(|id| push(&mut changes, id, len));
            for chunk in changes.before.iter().skip(1) {
                assert!(chunk.size_bytes() >= FILLED_BYTES, "{len}");
                if let Chunk::Small { bytes, .. } = chunk {
                    assert!(bytes.capacity() * 7 <= bytes.len() * 8, "{len}");
                }
            }
        }
    }

    #[test]
    fn the_largest_is_known_while_it_is_there() {
        let mut changes = Changes::default();
        let mut largest = |change: &mut dyn FnMut(&mut Changes)| {
            change(&mut changes);
            changes.largest_bytes() >> 20
        };
        let sizes = [1 << 10, 2 << 20, 3 << 20, 3 << 20, 1 << 10];
        assert_eq!(largest(&mut |all| (1..).zip(sizes).for_each(|(id, len)| push(all, id, len))), 3);
        assert_eq!(largest(&mut |all| all.truncate(3)), 3);
        assert_eq!(largest(&mut |all| all.truncate(2)), 2);
        assert_eq!(largest(&mut |all| _ = all.trim(2, 0)), 0);
    }

    #[test]
    fn they_come_out_of_a_message_as_they_went_in_and_do_not_keep_it() {
        let mut changes = Changes::default();
        (1..100).for_each(|id| push(&mut changes, id, if id % 40 == 0 { LONG } else { 100 }));
        let mut part = Vec::new();
        Field::Number(7).put(1, &mut part);
        changes.put_into(&mut part);
        Field::Bytes(b"page").put(8, &mut part);
        let part = Bytes::from(part);
        let (got, rest) = Changes::take_out(&part).unwrap();
        assert_eq!(ids(&got), ids(&changes));
        let mut others = Vec::new();
        others.put(rest);
        assert_eq!(others, [&[1 << 3, 7][..], &[8 << 3 | 2, 4], b"page"].concat());
        assert!(part.is_unique(), "nobody else holds any of it");
        assert!(Changes::take_out(&part.slice(..part.len() - 1)).is_none());
        let apart = [&part[..], &part[..]].concat().into();
        assert!(Changes::take_out(&apart).is_none(), "they do not lie together");
    }
}
