//! One bucket of the index: twelve places, and a byte of the hash for each.
//!
//! ```text
//!   one line of a cache:   12 tags of a byte | how far entries that belong here lie | 3 unused | 12 places of 4 bytes
//! ```
//! A tag of 0 marks a free place. The others are bits of the hash, so that a look-up reads a record only if it is most
//! likely the right one; all are compared at once. Does not know which entries belong here.

use crate::machine::match_mask;

/// Places in a bucket.
pub(super) const WAYS: usize = 12;

/// The tag of an entry whose key has this hash.
#[inline]
pub(super) fn tag_of(hash: u64) -> u8 {
    (hash as u8).max(1)
}

#[derive(Clone, Copy, Debug, Default)]
#[repr(C, align(64))]
pub(super) struct Bucket {
    /// The tags; then how far the entries that belong here lie, in buckets; the rest is not used.
    head: [u8; 16],
    pub(super) places: [u32; WAYS],
}

/// Some of the places, a bit for each.
#[derive(Clone, Copy)]
pub(super) struct Ways(u32);

impl Iterator for Ways {
    type Item = usize;

    #[inline]
    fn next(&mut self) -> Option<usize> {
        // The bound says that a place it is, which need not be checked again.
        let way = self.0.trailing_zeros() as usize;
        self.0 &= self.0.wrapping_sub(1);
        (way < WAYS).then_some(way)
    }
}

impl Bucket {
    /// The places with this tag.
    #[inline]
    pub(super) fn with(&self, tag: u8) -> Ways {
        Ways(match_mask(&self.head, tag) & ((1 << WAYS) - 1))
    }

    /// The places that are not free.
    #[inline]
    pub(super) fn taken(&self) -> Ways {
        Ways(!match_mask(&self.head, 0) & ((1 << WAYS) - 1))
    }

    /// How many buckets further an entry that belongs here may lie.
    #[inline]
    pub(super) fn reach(&self) -> usize {
        usize::from(self.head[WAYS])
    }

    /// An entry that belongs here lies so many buckets further, at most 255.
    pub(super) fn reach_to(&mut self, step: usize) {
        self.head[WAYS] = self.head[WAYS].max(step as u8);
    }

    pub(super) fn is_taken(&self, way: usize) -> bool {
        self.head[way] != 0
    }

    pub(super) fn put(&mut self, way: usize, tag: u8, place: u32) {
        self.head[way] = tag;
        self.places[way] = place;
    }

    pub(super) fn free(&mut self, way: usize) {
        self.head[way] = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn places_are_found_by_their_tags() {
        let mut bucket = Bucket::default();
        assert_eq!(bucket.with(0).count(), WAYS, "all are free");
        // How far entries lie is no tag.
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
