//! A list of encoded changes, which has the same format in the replication log and on the wire.
//!
//! ```text
//! chunk: | 5, length, change | 5, length, change | ...      the `entries` field of `Part` in `replica.proto`
//! ```
//! Changes are therefore copied to and from messages in bulk, and are not decoded until they are applied.

use crate::{
    change::{ChangeEncoder, ChangeError, EncodedChange, shift_expiry},
    chunk::{CHUNK_BYTES, Chunk, FILLED_BYTES, LARGE_BYTES, StoredChange},
    fields::{Field, message_len, put_header},
};
use bytes::{Buf, Bytes};
use predis_replica::EntryStore;
use predis_shard::Effects;
use predis_types::TenantId;
use smallvec::SmallVec;
use std::{collections::VecDeque, mem};

/// The protobuf field number of `Part.entries`.
const ENTRIES: u8 = 5;

/// Changes of at least this size are tracked in `largest_bytes`.
const HUGE_BYTES: usize = 1 << 20;

/// The capacity, in chunks, up to which the chunk list does not release unused memory.
const MIN_SHRUNK_CHUNKS: usize = 64;

/// Consecutive encoded changes, stored in chunks.
#[derive(Clone, Debug, Default)]
pub struct Changes {
    /// All chunks but the last. Usually only a replication log is long enough to have any.
    before: VecDeque<Chunk>,
    /// The last chunk, which is empty only if there are no changes.
    last: Chunk,
    count: usize,
    size_bytes: usize,
    /// The size of the largest change of at least [`HUGE_BYTES`], or 0 if there is none.
    largest_bytes: usize,
}

/// Compares the changes, regardless of how they are divided into chunks.
impl PartialEq for Changes {
    fn eq(&self, other: &Changes) -> bool {
        self.count == other.count
            && self.iter().zip(other.iter()).all(|(one, other)| one.to_bytes() == other.to_bytes())
    }
}

impl Changes {
    /// Encodes a batch of keys as a list with one change that sets them all, or an empty list. Long strings are not copied.
    pub fn of_page(tenant: TenantId, at_ms: u64, effects: &Effects) -> Changes {
        let mut encoder = ChangeEncoder::default();
        encoder.add_page(effects);
        let mut changes = Changes::default();
        if !effects.is_empty() {
            changes.push(&encoder.as_change(tenant, at_ms));
        }
        changes
    }

    /// Wraps an already encoded change in a list. The list is empty if `change` is.
    pub fn of_encoded(change: Bytes) -> Changes {
        let mut changes = Changes::default();
        if !change.is_empty() {
            let mut header = Vec::new();
            put_header(ENTRIES, change.len(), &mut header);
            changes.push_chunk(Chunk::Large([header.into(), change].into_iter().collect()));
        }
        changes
    }

    /// Returns a copy with `by_ms` added to every timestamp and expiry time, which converts the changes to another clock.
    ///
    /// # Errors
    /// Fails if a change cannot be decoded.
    pub fn shifted(&self, by_ms: i64) -> Result<Changes, ChangeError> {
        let mut shifted = Changes::default();
        for encoded in self.iter() {
            let mut change = encoded.read(0)?;
            let at_ms = change.at_ms.saturating_add_signed(by_ms);
            shifted.push(&shift_expiry(&mut change, by_ms).as_change(change.tenant, at_ms));
        }
        Ok(shifted)
    }

    /// Appends a change.
    pub fn push(&mut self, change: &EncodedChange<'_>) {
        let size_bytes = message_len(change.size_bytes());
        if size_bytes >= LARGE_BYTES {
            self.push_chunk(Chunk::Large(change.to_pieces(ENTRIES)));
        } else {
            self.append_small(size_bytes, |bytes, ends| {
                put_header(ENTRIES, change.size_bytes(), bytes);
                change.put(bytes);
                ends.push(bytes.len() as u16);
            });
            self.count += 1;
        }
    }

    /// Iterates over the encoded changes, in order.
    pub fn iter(&self) -> impl Iterator<Item = StoredChange<'_>> {
        self.chunks().flat_map(Chunk::changes)
    }

    fn chunks(&self) -> impl DoubleEndedIterator<Item = &Chunk> {
        self.before.iter().chain([&self.last])
    }

    /// Removes and returns the oldest changes: `size_bytes` of them, rounded up to whole chunks.
    pub fn take(&mut self, size_bytes: usize) -> Vec<Bytes> {
        let mut bytes = 0;
        let is_removed = |chunk: &&Chunk| {
            let is_removed = bytes < size_bytes;
            bytes += chunk.size_bytes();
            is_removed
        };
        let chunks = self.chunks().take_while(is_removed).count();
        let taken = self.chunks().take(chunks).flat_map(Chunk::changes).map(StoredChange::to_bytes).collect();
        self.drop_chunks(chunks);
        taken
    }

    /// Appends the changes to an encoded `Part` message.
    pub fn encode_into(&self, part: &mut Vec<u8>) {
        self.chunks().flat_map(Chunk::pieces).for_each(|piece| part.extend_from_slice(piece));
    }

    /// Returns the bytes that [`Changes::encode_into`] would write as separate buffers, without copying large ones.
    pub fn into_pieces(self) -> impl Iterator<Item = Bytes> {
        self.before.into_iter().chain([self.last]).flat_map(|chunk| match chunk {
            Chunk::Small { bytes, .. } => [bytes.into()].into(),
            Chunk::Large(pieces) => pieces,
        })
    }

    /// Splits an encoded replication message (`Part`) into its changes and its other fields. Returns `None` if the message is
    /// corrupt, or if other fields come between its changes, which no release does.
    pub fn extract(part: &Bytes) -> Option<(Changes, impl Buf)> {
        let mut remaining = &part[..];
        let mut span = 0..0;
        while !remaining.is_empty() {
            let start = part.len() - remaining.len();
            let (tag, field) = Field::read(&mut remaining)?;
            if tag == u64::from(ENTRIES) {
                field.as_bytes()?;
                if span.is_empty() {
                    span = start..start;
                }
                if span.end != start {
                    return None;
                }
                span.end = part.len() - remaining.len();
            }
        }
        let mut changes = Changes::default();
        let mut remaining = &part[span.clone()];
        // Share the buffer only if the message is its sole owner. Otherwise copy, so that the connection can reuse it.
        let owned_buffer = Some(part).filter(|part| part.is_unique());
        while !remaining.is_empty() {
            changes.push_chunk(Chunk::split_from(&mut remaining, owned_buffer)?);
        }
        Some((changes, part.slice(..span.start).chain(part.slice(span.end..))))
    }

    /// Returns the index of the chunk that holds change `index`, and the change's index within it. Returns the end of the last
    /// chunk if `index` is out of range.
    fn locate(&self, index: usize) -> (usize, usize) {
        let mut before = self.count;
        // The search runs backwards, because most lookups are for recent changes.
        for (at, chunk) in (0..=self.before.len()).rev().zip(self.chunks().rev()) {
            before -= chunk.len();
            if before <= index {
                return (at, (index - before).min(chunk.len()));
            }
        }
        (0, 0)
    }

    /// Makes space for `size_bytes` of small changes, and calls `put` to append their bytes and end offsets.
    fn append_small(&mut self, size_bytes: usize, put: impl FnOnce(&mut Vec<u8>, &mut SmallVec<u16, 8>)) {
        let new_capacity = match &mut self.last {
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
        if let Some(capacity) = new_capacity {
            // A chunk that follows a large change starts without capacity, like the first chunk, because it may stay nearly
            // empty.
            self.begin_chunk(Chunk::Small { bytes: Vec::with_capacity(capacity), ends: SmallVec::new() });
        }
        if let Chunk::Small { bytes, ends } = &mut self.last {
            debug_assert!(
                bytes.len() + size_bytes <= usize::from(u16::MAX),
                "end offsets must fit in 16 bits"
            );
            put(bytes, ends);
        }
        self.size_bytes += size_bytes;
    }

    /// Appends the changes `from..to` of a chunk.
    fn extend(&mut self, chunk: &Chunk, from: usize, to: usize) {
        match chunk {
            _ if from >= to => {}
            Chunk::Large(_) => self.push_chunk(chunk.clone()),
            Chunk::Small { bytes: others, ends: their_ends } => {
                let others = &others[chunk.offset_of(from)..chunk.offset_of(to)];
                self.append_small(others.len(), |bytes, ends| {
                    let target_offset = bytes.len() as u16;
                    let source_offset = chunk.offset_of(from) as u16;
                    bytes.extend_from_slice(others);
                    ends.extend(their_ends[from..to].iter().map(|end| end - source_offset + target_offset));
                });
                self.count += to - from;
            }
        }
    }

    /// Appends a whole chunk without copying it.
    fn push_chunk(&mut self, chunk: Chunk) {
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

    /// Drops the first `chunks` chunks, and returns the number of changes that they held.
    fn drop_chunks(&mut self, chunks: usize) -> usize {
        let before = self.count;
        for _ in 0..chunks {
            let first = self.before.pop_front().unwrap_or_else(|| mem::take(&mut self.last));
            self.account_removed(&first);
        }
        // Release unused capacity, so that a brief burst of writes does not leave the chunk list large forever.
        if self.before.capacity() > MIN_SHRUNK_CHUNKS.max(4 * self.before.len()) {
            self.before.shrink_to(2 * self.before.len());
        }
        before - self.count
    }

    /// Updates the totals after `chunk` was removed.
    fn account_removed(&mut self, chunk: &Chunk) {
        let size_bytes = chunk.size_bytes();
        self.count -= chunk.len();
        self.size_bytes -= size_bytes;
        if size_bytes >= HUGE_BYTES && size_bytes == self.largest_bytes {
            let sizes = self.chunks().map(Chunk::size_bytes);
            self.largest_bytes = sizes.filter(|size_bytes| *size_bytes >= HUGE_BYTES).max().unwrap_or(0);
        }
    }
}

impl EntryStore for Changes {
    fn len(&self) -> usize {
        self.count
    }

    fn size_bytes(&self) -> usize {
        self.size_bytes
    }

    fn largest_bytes(&self) -> usize {
        self.largest_bytes
    }

    fn copy(&self, from: usize, max_count: usize, max_bytes: usize) -> Changes {
        let mut copied = Changes::default();
        // Heartbeats copy nothing, and the chunks of an idle partition are not in the processor's cache.
        if max_count == 0 || from >= self.count {
            return copied;
        }
        let (at, mut from) = self.locate(from);
        for chunk in self.chunks().skip(at) {
            let fitting = chunk.fitting(from, max_bytes.saturating_sub(copied.size_bytes));
            let min_count = usize::from(copied.count == 0);
            let to = from + fitting.max(min_count).min(max_count - copied.count).min(chunk.len() - from);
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
            self.account_removed(&last);
            self.extend(&last, 0, len.saturating_sub(self.count));
        }
    }

    fn trim(&mut self, max_count: usize, keep_bytes: usize) -> usize {
        let mut dropped = 0;
        let mut remaining = self.size_bytes;
        let is_removed = |chunk: &&Chunk| {
            let is_removed = remaining > keep_bytes && dropped + chunk.len() <= max_count;
            dropped += chunk.len();
            remaining -= chunk.size_bytes();
            is_removed
        };
        let chunks = self.chunks().take_while(is_removed).count();
        self.drop_chunks(chunks)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::change::{self, ChangeEncoder};
    use bytes::BufMut;
    use predis_shard::{DeleteReason, Effect};
    use predis_types::{Rng, SplitMix64, TenantId};

    /// A key length that exceeds one chunk.
    const LONG: usize = 5000;

    /// Appends a change with a key of `len` bytes, and with `id` as its timestamp.
    fn push(changes: &mut Changes, id: u64, len: usize) {
        let key = vec![b'k'; len];
        let mut encoder = ChangeEncoder::default();
        encoder.add(&Effect::Delete { key: &key, reason: DeleteReason::Deleted }, None);
        changes.push(&encoder.as_change(TenantId(1), id));
    }

    fn ids(changes: &Changes) -> Vec<u64> {
        let ids: Vec<u64> = changes.iter().map(|change| change.read(0).unwrap().at_ms).collect();
        assert_eq!(ids.len(), changes.len());
        assert_eq!(changes.size_bytes(), changes.chunks().map(Chunk::size_bytes).sum::<usize>());
        ids
    }

    #[test]
    fn behaves_like_a_vec_of_changes() {
        let mut rng = SplitMix64::new(1);
        let mut changes = Changes::default();
        let mut model = Vec::new();
        let mut next = 1;
        for _ in 0..20_000 {
            let index = rng.below(model.len() as u64 + 2) as usize;
            match rng.below(40) {
                0 => {
                    changes.truncate(index);
                    model.truncate(index);
                }
                1 => {
                    let keep_bytes = rng.below(20_000) as usize;
                    let before = changes.size_bytes();
                    let dropped = changes.trim(index, keep_bytes);
                    // Trimming drops only whole chunks, and no more than necessary.
                    assert!(dropped <= index && (dropped == 0 || before > keep_bytes));
                    assert!(dropped == 0 || changes.size_bytes() + 2 * CHUNK_BYTES > keep_bytes);
                    let first = changes.chunks().next().map_or(0, Chunk::len);
                    assert!(changes.size_bytes() <= keep_bytes || dropped + first > index);
                    model.drain(..dropped);
                }
                2 => {
                    let taken = changes.take(rng.below(6000) as usize);
                    let ids = |bytes: &Bytes| change::read(bytes, 0).unwrap().at_ms;
                    assert_eq!(taken.iter().map(ids).collect::<Vec<_>>(), model[..taken.len()]);
                    model.drain(..taken.len());
                }
                3 => {
                    let max_count = rng.below(100) as usize;
                    let max_bytes = rng.below(9000) as usize;
                    let copy = changes.copy(index, max_count, max_bytes);
                    let from = index.min(model.len());
                    assert_eq!(ids(&copy), model[from..from + copy.len()]);
                    assert!(copy.size_bytes() <= max_bytes || copy.len() == 1);
                    let all = copy.len() == max_count.min(model.len() - from);
                    assert!(all || changes.copy(index, copy.len() + 1, usize::MAX).size_bytes() > max_bytes);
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
    fn the_largest_change_is_tracked_until_it_is_dropped() {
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
    fn changes_round_trip_through_a_message_without_retaining_its_buffer() {
        let mut changes = Changes::default();
        (1..100).for_each(|id| push(&mut changes, id, if id % 40 == 0 { LONG } else { 100 }));
        let mut part = Vec::new();
        Field::Number(7).put(1, &mut part);
        changes.encode_into(&mut part);
        Field::Bytes(b"page").put(8, &mut part);
        let part = Bytes::from(part);
        let (got, rest) = Changes::extract(&part).unwrap();
        assert_eq!(ids(&got), ids(&changes));
        let mut others = Vec::new();
        others.put(rest);
        assert_eq!(others, [&[1 << 3, 7][..], &[8 << 3 | 2, 4], b"page"].concat());
        assert!(part.is_unique(), "nobody else holds any of it");
        assert!(Changes::extract(&part.slice(..part.len() - 1)).is_none());
        let scattered = [&part[..], &part[..]].concat().into();
        assert!(Changes::extract(&scattered).is_none(), "the entries are not contiguous");
    }
}
