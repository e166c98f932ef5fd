//! Publishes the addresses of a partition's index buckets, so that a thread can prefetch a bucket before it takes the
//! partition's lock.
//!
//! The addresses are never dereferenced, so a stale address only prefetches the wrong cache line. If a partition has
//! several tenants, the directory describes the index that changed last. The directory holds no keys or record places.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use crate::index::{Index, MAX_DEPTH, bucket_of, top_bits};
use crate::machine::prefetch_address;

/// The size and the alignment of a bucket, in bytes.
const BUCKET_BYTES: usize = 64;

/// The number of top hash bits that select an inline slot.
const INLINE_BITS: u32 = 3;

/// The value of every inline slot when the index has too many segments for the inline slots.
const USE_OVERFLOW: usize = BUCKET_BYTES - 1;

/// The addresses of one partition's index segments. Each slot holds a segment's address, with the base-2 logarithm of
/// the segment's bucket count in the low bits.
#[derive(Debug, Default)]
#[repr(align(64))]
pub struct PrefetchDirectory {
    /// The slots for small indexes. They fill one cache line and are enough for most indexes.
    inline: [AtomicUsize; 1 << INLINE_BITS],
    /// The number of hash bits that select a segment. Valid only while the inline slots hold [`USE_OVERFLOW`].
    depth: AtomicUsize,
    /// One table of slots for each depth above [`INLINE_BITS`], allocated when an index first reaches that depth.
    overflow: [OnceLock<Box<[AtomicUsize]>>; MAX_DEPTH as usize + 1],
}

impl PrefetchDirectory {
    /// Prefetches the bucket in which a lookup of `hash` starts.
    #[inline]
    pub fn prefetch(&self, hash: u64) {
        let slot = self.slot(hash);
        let (address, buckets) = (slot & !(BUCKET_BYTES - 1), 1 << (slot % BUCKET_BYTES));
        prefetch_address(address + bucket_of(hash, buckets) * BUCKET_BYTES);
    }

    /// Returns the value of the slot for `hash`.
    #[inline]
    fn slot(&self, hash: u64) -> usize {
        let value = self.inline[top_bits(hash, INLINE_BITS)].load(Relaxed);
        if value == USE_OVERFLOW { self.overflow_slot(hash) } else { value }
    }

    fn overflow_slot(&self, hash: u64) -> usize {
        let depth = self.depth.load(Relaxed);
        let slots = self.overflow.get(depth).and_then(OnceLock::get);
        slots.and_then(|slots| slots.get(top_bits(hash, depth as u32))).map_or(0, |slot| slot.load(Relaxed))
    }

    /// Publishes the current segment addresses of `index`. Call this after its segments have moved.
    pub(crate) fn publish(&self, index: &Index) {
        let depth = index.depth();
        let slots = index.whereabouts().map(|(address, buckets)| match buckets.checked_ilog2() {
            Some(log) => address | log as usize,
            None => 0,
        });
        if depth <= INLINE_BITS {
            // With fewer directory entries than inline slots, each entry fills several adjacent slots.
            let repeats = 1 << (INLINE_BITS - depth);
            let slots = slots.flat_map(|slot| std::iter::repeat_n(slot, repeats));
            self.inline.iter().zip(slots).for_each(|(slot, value)| slot.store(value, Relaxed));
            return;
        }
        let overflow = self.overflow[depth as usize]
            .get_or_init(|| (0..1 << depth).map(|_| AtomicUsize::new(0)).collect());
        overflow.iter().zip(slots).for_each(|(slot, value)| slot.store(value, Relaxed));
        self.depth.store(depth as usize, Relaxed);
        self.inline.iter().for_each(|slot| slot.store(USE_OVERFLOW, Relaxed));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slots_match_the_segments_of_the_index() {
        let (mut index, directory) = (Index::default(), PrefetchDirectory::default());
        let hashes: Vec<u64> = (1..40_000).map(predis_types::mix64).collect();
        let keys = |place: u32| hashes[place as usize];
        let check = |index: &Index| {
            let whereabouts: Vec<(usize, usize)> = index.whereabouts().collect();
            for hash in &hashes {
                let (address, buckets) = whereabouts[top_bits(*hash, index.depth())];
                assert_eq!(directory.slot(*hash), address | buckets.ilog2() as usize);
            }
        };
        for (place, hash) in hashes.iter().enumerate() {
            index.insert(*hash, place as u32, &keys);
            if index.has_moved() {
                directory.publish(&index);
                if place % 512 == 0 || place < 9 {
                    check(&index);
                }
            }
        }
        assert!(index.depth() > INLINE_BITS);
        check(&index);
        for (place, hash) in hashes.iter().enumerate().skip(20) {
            assert!(index.remove(*hash, place as u32, &keys));
            if index.has_moved() {
                directory.publish(&index);
            }
        }
        assert!(index.depth() <= INLINE_BITS);
        check(&index);
    }
}
