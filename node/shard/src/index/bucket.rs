//! One bucket of the index: twelve places, and a byte of the hash for each.
//!
//! ```text
//!   one cache line:   12 tags of one byte | the reach | 3 unused bytes | 12 places of 4 bytes
//! ```
//! A tag of 0 marks a free way. Other tags are bits of the hash, so that a lookup reads a record only if it is most likely the
//! right one. All tags are compared at once. They are the bits after those that the whole segment shares, so they also tell a scan
//! which entries come next.
//!
//! Only the owner of the index writes to a bucket. Its words are atomic because other threads read them, as a hint for
//! [prefetching](crate::prefetch_directory).

use std::ops::RangeInclusive;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering::Relaxed};

use crate::machine::{match_mask, range_mask};

/// The number of places in a bucket.
pub(super) const WAYS: usize = 12;

/// The byte of the head that holds the reach.
const REACH: usize = WAYS;

/// Returns the tag of an entry whose key has this hash, in a segment of this depth.
#[inline]
pub(crate) fn tag_of(hash: u64, depth: u32) -> u8 {
    ((hash << depth >> 56) as u8).max(1)
}

#[derive(Debug, Default)]
#[repr(C, align(64))]
pub(super) struct Bucket {
    /// The tags and the reach, as little-endian bytes.
    head: [AtomicU64; 2],
    places: [AtomicU32; WAYS],
}

impl Clone for Bucket {
    fn clone(&self) -> Bucket {
        Bucket {
            head: self.head().map(AtomicU64::new),
            places: std::array::from_fn(|way| AtomicU32::new(self.place(way))),
        }
    }
}

/// A set of ways, with one bit for each.
#[derive(Clone, Copy)]
pub(super) struct Ways(u32);

impl Iterator for Ways {
    type Item = usize;

    #[inline]
    fn next(&mut self) -> Option<usize> {
        // Comparing with `WAYS` instead of testing for zero spares the caller a bounds check.
        let way = self.0.trailing_zeros() as usize;
        self.0 &= self.0.wrapping_sub(1);
        (way < WAYS).then_some(way)
    }
}

impl Bucket {
    #[inline]
    fn head(&self) -> [u64; 2] {
        [self.head[0].load(Relaxed), self.head[1].load(Relaxed)]
    }

    #[inline]
    fn head_byte(&self, index: usize) -> u8 {
        (self.head[index / 8].load(Relaxed) >> (index % 8 * 8)) as u8
    }

    /// There is only one writer, so this needs no atomic read-modify-write operation.
    #[inline]
    fn set_head_byte(&self, index: usize, byte: u8) {
        let word = &self.head[index / 8];
        let shift = index % 8 * 8;
        word.store(word.load(Relaxed) & !(0xff << shift) | u64::from(byte) << shift, Relaxed);
    }

    /// Returns the ways that have this tag.
    #[inline]
    pub(super) fn with(&self, tag: u8) -> Ways {
        Ways(match_mask(self.head(), tag) & ((1 << WAYS) - 1))
    }

    /// Returns the ways whose tags are in this range.
    #[inline]
    pub(super) fn within(&self, tags: RangeInclusive<u8>) -> Ways {
        Ways(range_mask(self.head(), tags) & ((1 << WAYS) - 1))
    }

    /// Returns the ways that are not free.
    #[inline]
    pub(super) fn taken(&self) -> Ways {
        Ways(!match_mask(self.head(), 0) & ((1 << WAYS) - 1))
    }

    /// Returns how many of the following buckets may hold an entry that belongs to this one.
    #[inline]
    pub(super) fn reach(&self) -> usize {
        usize::from(self.head_byte(REACH))
    }

    /// Records that an entry of this bucket is stored `step` buckets further on. `step` is at most 255.
    pub(super) fn reach_to(&self, step: usize) {
        self.set_head_byte(REACH, self.head_byte(REACH).max(step as u8));
    }

    /// Returns the tag of each way.
    #[inline]
    pub(super) fn tags(&self) -> [u8; WAYS] {
        let [low, high] = self.head().map(u64::to_le_bytes);
        std::array::from_fn(|way| if way < 8 { low[way] } else { high[way - 8] })
    }

    pub(super) fn is_taken(&self, way: usize) -> bool {
        self.head_byte(way) != 0
    }

    #[inline]
    pub(super) fn place(&self, way: usize) -> u32 {
        self.places[way].load(Relaxed)
    }

    #[inline]
    pub(super) fn set_place(&self, way: usize, place: u32) {
        self.places[way].store(place, Relaxed);
    }

    pub(super) fn put(&self, way: usize, tag: u8, place: u32) {
        self.set_place(way, place);
        self.set_head_byte(way, tag);
    }

    pub(super) fn free(&self, way: usize) {
        self.set_head_byte(way, 0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn places_are_found_by_their_tags() {
        let bucket = Bucket::default();
        assert_eq!(bucket.with(0).count(), WAYS, "all are free");
        // The reach must not match as a tag.
        bucket.reach_to(7);
        for (way, tag) in [(0, 7), (5, 255), (11, 7)] {
            bucket.put(way, tag, way as u32);
        }
        assert_eq!(bucket.with(7).collect::<Vec<_>>(), [0, 11]);
        assert_eq!(bucket.with(255).collect::<Vec<_>>(), [5]);
        assert_eq!((bucket.with(0).count(), bucket.with(1).count(), bucket.reach()), (WAYS - 3, 0, 7));
        bucket.free(11);
        assert!(bucket.with(7).eq([0]) && !bucket.is_taken(11) && bucket.is_taken(0));
    }
}
