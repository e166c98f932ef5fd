//! The addresses of an arena's narrow blocks, for threads that prefetch records without the partition's lock.
//!
//! The addresses are never dereferenced, so a stale one only prefetches the wrong cache lines.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use super::Place;
use crate::machine::{CacheLines, prefetch_middle_of};
use crate::record::UNIT_BYTES;

/// The low bits of an entry hold a block's address, and the others the typical size of its records.
const ADDRESS_BITS: u32 = 48;
const ADDRESS_MASK: u64 = (1 << ADDRESS_BITS) - 1;

/// A table with one entry for each block number. Its clones share the entries.
#[derive(Clone, Debug)]
pub(crate) struct BlockAddresses {
    entries: Arc<[AtomicU64]>,
    /// The address of the arena's own list of blocks, which a command reads on its way to a record.
    list: usize,
}

fn entry_of(block: &[u8], record_bytes: usize) -> u64 {
    let record_bytes = u16::try_from(record_bytes).unwrap_or(u16::MAX);
    u64::from(record_bytes) << ADDRESS_BITS | block.as_ptr().addr() as u64 & ADDRESS_MASK
}

impl BlockAddresses {
    /// Creates a table of `blocks`, with space for as many as fit there before the list moves.
    pub(super) fn of(blocks: &Vec<Vec<u8>>, record_bytes: usize) -> BlockAddresses {
        let entry = |number| blocks.get(number).map_or(0, |block: &Vec<u8>| entry_of(block, record_bytes));
        let entries = (0..blocks.capacity()).map(entry).map(AtomicU64::new).collect();
        BlockAddresses { entries, list: blocks.as_ptr().addr() }
    }

    /// Stores a block's address. Returns false if the table has no entry with this number.
    pub(super) fn set(&self, number: usize, block: &[u8], record_bytes: usize) -> bool {
        self.entries.get(number).map(|entry| entry.store(entry_of(block, record_bytes), Relaxed)).is_some()
    }

    /// Prefetches the arena's own entry for the block of a place.
    #[inline]
    pub(crate) fn prefetch_list_entry(&self, at: Place) {
        prefetch_middle_of::<Vec<u8>>(self.list, at.block());
    }

    /// Returns the first cache lines of the record at a place.
    #[inline]
    pub(crate) fn lines(&self, at: Place) -> Option<CacheLines> {
        let entry = self.entries.get(at.block())?.load(Relaxed);
        let start = (entry & ADDRESS_MASK) as usize + at.slot() * UNIT_BYTES;
        Some(CacheLines::at(start, (entry >> ADDRESS_BITS) as usize))
    }
}
