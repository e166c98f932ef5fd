//! Where records lie: blocks that are filled one after the other.
//!
//! ```text
//!   block 0 [ r r x r r x x r ]   block 1 [ r r r r x r ]   block 2 [ r r r ......... ]     x nobody's any more
//!                                                                       ^ new ones come here
//! ```
//! Nothing is allocated for a record. The room of dead ones comes back when their block is emptied: what still lives there
//! is copied to the end, one block at a time. A record that is nearly as large as a block has one of its own. Knows what a
//! record looks like, and not which key is where.
//!
//! A place has 32 bits: a block's number, and 12 bits within the block. In the first 8 GiB, those 12 bits are the record's
//! offset. Further blocks are *wide*: they are 64 times as large, and the 12 bits index a table of offsets. Only records in
//! wide blocks pay for that table, with four bytes and one more memory access.

mod addresses;

pub(crate) use addresses::BlockAddresses;

use predis_policy::Rank;
use thin_vec::ThinVec;

use crate::cost::PACKED_UNIT_BYTES;
use crate::machine::{CacheLines, prefetch_address, prefetch_range};
use crate::min_tree::MinTree;
use crate::record::{self, Parts, Record, UNIT_BYTES};

/// The largest size of a narrow block that records share.
const BLOCK_BYTES: usize = 16 * 1024;

/// The smallest size of a block. A keyspace that has less than this allocates its block step by step.
const SMALL_BYTES: usize = 4 * 1024;

/// What the arena's lists and the allocator need for each block.
const BLOCK_OVERHEAD_BYTES: usize = 56;

/// A longer record has a block of its own.
const SHARED_BYTES: usize = BLOCK_BYTES / 4;

/// After a record of this size, the memory for the next one is prefetched. The processor does that by itself for shorter ones.
const PREFETCHED_BYTES: usize = 256;

/// How many bits of a place say where in its block.
const OFFSET_BITS: u32 = (BLOCK_BYTES / UNIT_BYTES).trailing_zeros();

/// How many blocks there can be.
const MAX_BLOCKS: usize = 1 << (u32::BITS - OFFSET_BITS);

/// How many blocks are addressed by offset. All later blocks are wide.
const NARROW_BLOCKS: usize = MAX_BLOCKS / 2;

/// The size of a wide block, and the most records that it holds.
const WIDE_BYTES: usize = 1 << 20;
const WIDE_RECORDS: usize = 1 << OFFSET_BITS;

/// One in this many bytes may belong to dead records, plus a quarter of the open block. The slack that `cost.rs` charges has to
/// cover both them and the gaps between blocks. A higher number makes compaction copy more.
const DEAD_SHARE: u64 = 14;

/// Records have similar sizes if they differ by at most one byte in this many, as they do with and without a miss cost.
const SIMILAR_SHARE: usize = 64;

/// A fitted block is shorter than its maximum by less than one byte in this many. The allocator would not pack a block that is
/// further below [`SMALL_BYTES`]: see `MIN_BYTES` in `cli/runtime/src/allocator/heap.rs`.
const SHRINK_SHARE: usize = 8;

/// How many multiples of the record size are compared as the size of a new block.
const COMPARED_SIZES: usize = 8;

/// How many blocks are looked at for the one with most dead records.
const COMPARED: usize = 32;

/// A search for expired records starts no further block once it has read this many records for each one that it may return.
const READS_PER_EXPIRED: usize = 32;

/// A search for expired records may always read this many.
const MIN_EXPIRY_READS: usize = 512;

/// Nothing expires here.
const NEVER: u64 = u64::MAX;

/// Where a record lies: until it is moved, by [`Arena::empty_one`] or by a change of its size.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Place(u32);

impl Place {
    /// `slot` is the offset in units in a narrow block, and the record's index in a wide block.
    fn new(block: usize, slot: usize) -> Place {
        Place((block as u32) << OFFSET_BITS | slot as u32)
    }

    fn block(self) -> usize {
        (self.0 >> OFFSET_BITS) as usize
    }

    fn slot(self) -> usize {
        (self.0 & ((1 << OFFSET_BITS) - 1)) as usize
    }

    /// As a number, and back.
    pub(crate) fn bits(self) -> u32 {
        self.0
    }

    pub(crate) fn from_bits(bits: u32) -> Place {
        Place(bits)
    }
}

/// A block whose records are addressed by their index.
#[derive(Default)]
struct WideBlock {
    bytes: Vec<u8>,
    /// The offset of each record, in bytes.
    offsets: Vec<u32>,
}

/// Returns the places and records of a block, including dead ones.
fn records(number: usize, bytes: &[u8], is_wide: bool) -> impl Iterator<Item = (Place, Record<'_>)> {
    let mut offset = 0;
    (0..).map_while(move |index| {
        let record = (offset < bytes.len()).then(|| Record::new(&bytes[offset..]))?;
        let slot = if is_wide { index } else { offset / UNIT_BYTES };
        offset += record.size_bytes();
        Some((Place::new(number, slot), record))
    })
}

/// Returns the larger of two record sizes if they are similar.
#[inline]
fn larger_if_similar(a_bytes: usize, b_bytes: usize) -> Option<usize> {
    let (smaller, larger) = (a_bytes.min(b_bytes), a_bytes.max(b_bytes));
    (larger - smaller <= smaller / SIMILAR_SHARE).then_some(larger)
}

/// Returns the size, at most `max_bytes`, that wastes least for a block of records of up to `record_bytes`. It is a multiple of
/// that, but not always the largest, because the allocator rounds it up.
fn fitted_block_bytes(max_bytes: usize, record_bytes: usize) -> usize {
    let largest_bytes = max_bytes - max_bytes % record_bytes;
    let waste_per_million = |bytes: &usize| {
        let rounding_bytes = bytes.next_multiple_of(PACKED_UNIT_BYTES as usize) - bytes;
        (rounding_bytes + BLOCK_OVERHEAD_BYTES) * 1_000_000 / bytes
    };
    let sizes = (max_bytes - max_bytes / SHRINK_SHARE + 1..=largest_bytes).rev().step_by(record_bytes);
    sizes.take(COMPARED_SIZES).min_by_key(waste_per_million).unwrap_or(largest_bytes)
}

/// The records of one keyspace.
pub(crate) struct Arena {
    /// The narrow blocks.
    blocks: Vec<Vec<u8>>,
    /// The wide blocks, whose numbers follow those of the narrow ones. There are none until `blocks` has `max_narrow`.
    wide: ThinVec<WideBlock>,
    max_narrow: usize,
    /// The size of each block's dead records; apart, so that a search reads as little as possible.
    dead_by_block: Vec<usize>,
    /// For each block, a lower bound on its records' expiry times, in milliseconds since the Unix epoch.
    expiry_by_block: MinTree,
    /// The block that is being filled.
    open: usize,
    /// The size up to which the open block is filled, if it is narrow.
    open_bytes: usize,
    /// Numbers of narrow blocks without memory.
    vacant: ThinVec<u32>,
    /// Numbers of wide blocks without memory.
    vacant_wide: ThinVec<u32>,
    used_bytes: u64,
    dead_bytes: u64,
    /// The size of the record that was added last, or of the largest among the latest ones if their sizes are similar.
    last_bytes: usize,
    /// Where the next search for a block with dead records begins.
    hand: usize,
    /// The addresses of the narrow blocks, if other threads prefetch records.
    shared: Option<BlockAddresses>,
    /// Whether a block did not fit into `shared`.
    has_outgrown_shared: bool,
}

impl Default for Arena {
    fn default() -> Arena {
        Arena::with_narrow_blocks(NARROW_BLOCKS)
    }
}

impl Arena {
    /// Creates an arena whose blocks are wide from number `max_narrow` on.
    pub(crate) fn with_narrow_blocks(max_narrow: usize) -> Arena {
        Arena {
            blocks: Vec::new(),
            wide: ThinVec::new(),
            max_narrow,
            dead_by_block: Vec::new(),
            expiry_by_block: MinTree::default(),
            open: 0,
            open_bytes: SMALL_BYTES,
            vacant: ThinVec::new(),
            vacant_wide: ThinVec::new(),
            used_bytes: 0,
            dead_bytes: 0,
            last_bytes: 0,
            hand: 0,
            shared: None,
            has_outgrown_shared: false,
        }
    }

    /// The bytes of a record, and of those behind it.
    #[inline]
    pub(crate) fn bytes(&self, at: Place) -> &[u8] {
        // The bounds check that indexing needs anyway also tells narrow blocks from wide ones.
        match self.blocks.get(at.block()) {
            Some(block) => &block[at.slot() * UNIT_BYTES..],
            None => self.wide_bytes(at),
        }
    }

    #[cold]
    #[inline(never)]
    fn wide_bytes(&self, at: Place) -> &[u8] {
        let block = &self.wide[at.block() - self.max_narrow];
        &block.bytes[block.offsets[at.slot()] as usize..]
    }

    #[cold]
    #[inline(never)]
    fn wide_bytes_mut(&mut self, at: Place) -> &mut [u8] {
        let block = &mut self.wide[at.block() - self.max_narrow];
        &mut block.bytes[block.offsets[at.slot()] as usize..]
    }

    fn is_wide(&self, number: usize) -> bool {
        number >= self.max_narrow
    }

    fn block(&self, number: usize) -> &Vec<u8> {
        self.blocks.get(number).unwrap_or_else(|| &self.wide[number - self.max_narrow].bytes)
    }

    fn block_mut(&mut self, number: usize) -> &mut Vec<u8> {
        self.blocks.get_mut(number).unwrap_or_else(|| &mut self.wide[number - self.max_narrow].bytes)
    }

    #[inline]
    pub(crate) fn record(&self, at: Place) -> Record<'_> {
        Record::new(self.bytes(at))
    }

    /// A record's rank.
    #[inline]
    pub(crate) fn rank(&self, at: Place) -> Rank {
        record::rank(self.bytes(at))
    }

    /// Where a record lies, or its beginning if it is long. Reading its size would be a cache miss, so it is assumed to have the
    /// size of the latest records.
    #[inline]
    pub(crate) fn lines(&self, at: Place) -> CacheLines {
        CacheLines::of(self.bytes(at), self.last_bytes)
    }

    /// Returns a table of the blocks' addresses, which the arena keeps current until it [outgrows](Arena::has_outgrown_shared) it.
    pub(crate) fn share_addresses(&mut self) -> BlockAddresses {
        if std::mem::take(&mut self.has_outgrown_shared) {
            self.shared = None;
        }
        self.shared.get_or_insert_with(|| BlockAddresses::of(&self.blocks, self.last_bytes)).clone()
    }

    /// Returns true if the table that [`Arena::share_addresses`] returned last lacks a block.
    #[inline]
    pub(crate) fn has_outgrown_shared(&self) -> bool {
        self.has_outgrown_shared
    }

    /// Updates the shared address of a narrow block, whose records take about `record_bytes` each.
    fn update_shared(&mut self, number: usize, record_bytes: usize) {
        if let Some(shared) = &self.shared {
            self.has_outgrown_shared |= !shared.set(number, &self.blocks[number], record_bytes);
        }
    }

    /// Has a record's rank and lengths fetched.
    #[inline]
    pub(crate) fn fetch_head(&self, at: Place) {
        let start = self.bytes(at).as_ptr().addr();
        [start, start + record::HEAD_BYTES + 2].into_iter().for_each(prefetch_address);
    }

    #[inline]
    pub(crate) fn bytes_mut(&mut self, at: Place) -> &mut [u8] {
        if at.block() < self.blocks.len() {
            &mut self.blocks[at.block()][at.slot() * UNIT_BYTES..]
        } else {
            self.wide_bytes_mut(at)
        }
    }

    /// What it has allocated, in bytes.
    pub(crate) fn allocated_bytes(&self) -> usize {
        let narrow: usize = self.blocks.iter().map(Vec::capacity).sum();
        let wide_bytes =
            |block: &WideBlock| block.bytes.capacity() + block.offsets.capacity() * size_of::<u32>();
        let lists = self.blocks.capacity() * size_of::<Vec<u8>>()
            + self.wide.capacity() * size_of::<WideBlock>()
            + self.dead_by_block.capacity() * size_of::<usize>()
            + self.expiry_by_block.allocated_bytes();
        narrow + self.wide.iter().map(wide_bytes).sum::<usize>() + lists
    }

    /// How many blocks have a number.
    pub(crate) fn blocks(&self) -> usize {
        self.dead_by_block.len()
    }

    /// Copies a narrow block into new memory, if it `leaves` its address. Places stay as they are. Wide blocks have pages of
    /// their own, so moving them would free nothing.
    pub(crate) fn reallocate(&mut self, number: usize, leaves: &dyn Fn(usize) -> bool) {
        if let Some(block) = self.blocks.get_mut(number).filter(|block| leaves(block.as_ptr().addr())) {
            let mut new = Vec::with_capacity(block.capacity());
            new.extend_from_slice(block);
            *block = new;
            self.update_shared(number, self.last_bytes);
        }
    }

    /// Whether there is room for more. What is left beyond suffices for what moves records around.
    #[inline]
    pub(crate) fn has_room(&self) -> bool {
        const USABLE_BLOCKS: usize = MAX_BLOCKS / 16 * 15;
        self.dead_by_block.len() < USABLE_BLOCKS
            || self.dead_by_block.len() - self.vacant.len() - self.vacant_wide.len() < USABLE_BLOCKS
    }

    /// Returns true if the open block is narrow and takes a record of this size. It may have to grow first.
    #[inline]
    fn fits_open_block(&self, size_bytes: usize) -> bool {
        let open = self.blocks.get(self.open).map_or(BLOCK_BYTES, Vec::len);
        size_bytes <= SHARED_BYTES && open + size_bytes <= self.open_bytes
    }

    /// A block that has room for a record.
    #[inline]
    fn block_for(&mut self, size_bytes: usize) -> usize {
        if self.fits_open_block(size_bytes) {
            return self.open;
        }
        self.other_block_for(size_bytes)
    }

    /// Implements [`Arena::block_for`] for a record that does not go into an open narrow block.
    #[inline(never)]
    fn other_block_for(&mut self, size_bytes: usize) -> usize {
        // A wide block is left as soon as a narrow one is vacant, so that a keyspace that has shrunk stops using wide blocks.
        let open_wide = self.open.checked_sub(self.max_narrow).and_then(|index| self.wide.get(index));
        let fits = |block: &WideBlock| {
            block.offsets.len() < WIDE_RECORDS && block.bytes.len() + size_bytes <= WIDE_BYTES
        };
        if self.vacant.is_empty() && open_wide.is_some_and(fits) {
            return self.open;
        }
        let number = match self.vacant.pop().or_else(|| self.vacant_wide.pop()) {
            Some(number) => number as usize,
            None => self.add_block(),
        };
        let shared_bytes = if self.is_wide(number) { WIDE_BYTES / 4 } else { SHARED_BYTES };
        if size_bytes <= shared_bytes {
            let full = std::mem::replace(&mut self.open, number);
            self.open_bytes = self.next_block_bytes(size_bytes);
            if self.is_wide(full) {
                // Small records use up the table long before the bytes.
                self.block_mut(full).shrink_to_fit();
            }
            self.free_if_dead(full);
        }
        number
    }

    /// Returns the size of a new narrow block whose first record has `record_bytes`.
    fn next_block_bytes(&self, record_bytes: usize) -> usize {
        // On average, half of the open block is unused, and every block wastes its overhead and half a record. A node has
        // hundreds of keyspaces, so both matter. This size minimises their sum.
        let best_bytes = (self.used_bytes as usize * (2 * BLOCK_OVERHEAD_BYTES + record_bytes)).isqrt();
        // Scaling by 3/4 before rounding up gives the nearest power of two.
        let wanted_bytes = (best_bytes * 3 / 4).max(4 * record_bytes);
        let block_bytes = wanted_bytes.clamp(SMALL_BYTES, BLOCK_BYTES).next_power_of_two();
        let usual_bytes = larger_if_similar(record_bytes, self.last_bytes);
        usual_bytes.map_or(block_bytes, |usual_bytes| fitted_block_bytes(block_bytes, usual_bytes))
    }

    /// Makes room for a record of `record_bytes` in a narrow block.
    #[cold]
    fn grow(&mut self, number: usize, record_bytes: usize) {
        let block = &mut self.blocks[number];
        let needed_bytes = block.len() + record_bytes;
        let capacity = if number != self.open {
            needed_bytes
        } else if (self.used_bytes as usize) < SMALL_BYTES {
            needed_bytes.max(2 * block.len()).min(self.open_bytes)
        } else {
            self.open_bytes
        };
        block.reserve_exact(capacity - block.len());
        self.update_shared(number, record_bytes);
    }

    /// Adds an empty block and returns its number.
    fn add_block(&mut self) -> usize {
        let number = self.dead_by_block.len();
        assert!(number < MAX_BLOCKS, "who writes asks before whether there is room");
        if number == 0 {
            // Most keyspaces of a small tenant have one.
            self.blocks.reserve_exact(1);
            self.dead_by_block.reserve_exact(1);
        }
        if self.is_wide(number) {
            self.wide.push(WideBlock::default());
        } else {
            self.blocks.push(Vec::new());
        }
        self.dead_by_block.push(0);
        self.expiry_by_block.push(NEVER);
        number
    }

    /// Adds a record.
    pub(crate) fn add(&mut self, parts: &Parts<'_>) -> Place {
        let size_bytes = parts.size_bytes();
        let number = self.block_for(size_bytes);
        if self.blocks.get(number).is_some_and(|block| block.capacity() - block.len() < size_bytes) {
            self.grow(number, size_bytes);
        }
        let at = match self.blocks.get_mut(number) {
            Some(block) => {
                let begin = block.len();
                block.resize(begin + size_bytes, 0);
                parts.write(&mut block[begin..]);
                if size_bytes >= PREFETCHED_BYTES {
                    let spare_bytes = block.capacity() - block.len();
                    prefetch_range(block.as_ptr_range().end.addr(), size_bytes.min(spare_bytes));
                }
                Place::new(number, begin / UNIT_BYTES)
            }
            None => self.add_wide(number, parts),
        };
        self.note_added(at, size_bytes, parts.expire_at_ms);
        at
    }

    /// Adds a copy of a record. If the open block has memory for it, the record is not encoded again.
    #[inline]
    fn add_copy(&mut self, record: Record<'_>) -> Place {
        let bytes = record.as_bytes();
        let has_memory = |block: &Vec<u8>| block.len() + bytes.len() <= block.capacity();
        if !self.fits_open_block(bytes.len()) || !has_memory(&self.blocks[self.open]) {
            return self.add(&record.parts());
        }
        let block = &mut self.blocks[self.open];
        let at = Place::new(self.open, block.len() / UNIT_BYTES);
        block.extend_from_slice(bytes);
        self.note_added(at, bytes.len(), record.expire_at_ms());
        at
    }

    /// Accounts for a record that has just been written.
    #[inline]
    fn note_added(&mut self, at: Place, size_bytes: usize, expire_at_ms: Option<u64>) {
        self.used_bytes += size_bytes as u64;
        self.last_bytes = larger_if_similar(size_bytes, self.last_bytes).unwrap_or(size_bytes);
        if expire_at_ms.is_some() {
            self.note_expiry(at, expire_at_ms);
        }
    }

    /// Appends a record to a wide block.
    #[cold]
    #[inline(never)]
    fn add_wide(&mut self, number: usize, parts: &Parts<'_>) -> Place {
        let WideBlock { bytes, offsets } = &mut self.wide[number - self.max_narrow];
        let begin = bytes.len();
        if begin == 0 {
            bytes.reserve_exact(if number == self.open { WIDE_BYTES } else { parts.size_bytes() });
        }
        bytes.resize(begin + parts.size_bytes(), 0);
        parts.write(&mut bytes[begin..]);
        offsets.push(begin as u32);
        Place::new(number, offsets.len() - 1)
    }

    /// Writes a record once more, with something changed; the old one stays.
    pub(crate) fn add_changed(&mut self, at: Place, change: impl FnOnce(&mut Parts<'_>)) -> Place {
        let bytes = self.record(at).as_bytes().to_vec();
        let mut parts = Record::new(&bytes).parts();
        change(&mut parts);
        self.add(&parts)
    }

    /// Writes a record over one of the same size.
    pub(crate) fn write_over(&mut self, at: Place, parts: &Parts<'_>) {
        parts.write(&mut self.bytes_mut(at)[..parts.size_bytes()]);
        if parts.expire_at_ms.is_some() {
            self.note_expiry(at, parts.expire_at_ms);
        }
    }

    /// The record expires then.
    pub(crate) fn note_expiry(&mut self, at: Place, expire_at_ms: Option<u64>) {
        self.expiry_by_block.lower(at.block(), expire_at_ms.unwrap_or(NEVER));
    }

    /// The record is nobody's any more.
    pub(crate) fn kill(&mut self, at: Place) {
        let size_bytes = self.record(at).size_bytes();
        record::kill(self.bytes_mut(at));
        self.dead_by_block[at.block()] += size_bytes;
        self.dead_bytes += size_bytes as u64;
        if at.block() != self.open {
            self.free_if_dead(at.block());
        }
    }

    fn free_if_dead(&mut self, number: usize) {
        let size_bytes = self.block(number).len();
        if number != self.open && size_bytes > 0 && self.dead_by_block[number] == size_bytes {
            self.vacate(number, size_bytes);
        }
    }

    /// Gives back the memory of a block that had so many bytes, none of them anybody's any more.
    fn vacate(&mut self, number: usize, size_bytes: usize) {
        self.used_bytes -= size_bytes as u64;
        self.dead_bytes -= self.dead_by_block[number] as u64;
        self.dead_by_block[number] = 0;
        self.expiry_by_block.set(number, NEVER);
        if self.is_wide(number) {
            self.wide[number - self.max_narrow] = WideBlock::default();
            self.vacant_wide.push(number as u32);
        } else {
            self.blocks[number] = Vec::new();
            self.vacant.push(number as u32);
        }
    }

    /// Returns true if dead records take more than they may, and some are outside the open block, which is never compacted.
    #[inline]
    pub(crate) fn is_wasteful(&self) -> bool {
        self.dead_bytes * DEAD_SHARE > self.used_bytes + DEAD_SHARE * self.open_bytes as u64 / 4
            && self.dead_by_block.get(self.open).is_none_or(|open_bytes| self.dead_bytes > *open_bytes as u64)
    }

    /// Frees one block by moving its live records. Calls `moved` with the key, the old place and the new place of each.
    pub(crate) fn empty_one(&mut self, mut moved: impl FnMut(&[u8], Place, Place)) {
        let count = self.dead_by_block.len();
        let ahead = (0..count.min(COMPARED)).map(|step| (self.hand + step) % count);
        // By share rather than by bytes, or else small blocks would stay, and keep the free memory between them in pieces.
        let dead_share = |number: &usize| {
            (self.dead_by_block[*number] * WIDE_BYTES).div_ceil(self.block(*number).len().max(1))
        };
        let most = ahead.filter(|number| *number != self.open).max_by_key(dead_share);
        self.hand = (self.hand + COMPARED) % count.max(1);
        let Some(number) = most.filter(|number| self.dead_by_block[*number] > 0) else { return };
        let bytes = std::mem::take(self.block_mut(number));
        // Each record's length tells where the next one begins, so their cache misses would not overlap otherwise.
        prefetch_range(bytes.as_ptr().addr(), bytes.len().min(BLOCK_BYTES));
        for (from, record) in records(number, &bytes, self.is_wide(number)) {
            if !record.is_dead() {
                moved(record.key(), from, self.add_copy(record));
            }
        }
        self.vacate(number, bytes.len());
    }

    /// When the first record expires, at the earliest.
    pub(crate) fn first_expiry_ms(&self) -> Option<u64> {
        self.expiry_by_block.min().filter(|at| *at != NEVER)
    }

    /// Returns up to `limit` records that are `due`, from the blocks in which something expires before `now_ms`, the earliest
    /// block first. The work is in proportion to `limit`, so due records may remain even if fewer are returned;
    /// [`Arena::first_expiry_ms`] tells.
    pub(crate) fn due(&mut self, now_ms: u64, limit: usize, due: impl Fn(u64) -> bool) -> Vec<Place> {
        let mut found = Vec::new();
        let mut reads_left = limit.saturating_mul(READS_PER_EXPIRED).max(MIN_EXPIRY_READS);
        while found.len() < limit
            && reads_left > 0
            && self.first_expiry_ms().is_some_and(|first_ms| first_ms < now_ms)
            && let Some(number) = self.expiry_by_block.index_of_min()
        {
            let (mut here, mut later_ms) = (Vec::new(), NEVER);
            for (place, record) in records(number, self.block(number), self.is_wide(number)) {
                reads_left = reads_left.saturating_sub(1);
                match record.expire_at_ms().filter(|_| !record.is_dead()) {
                    Some(at) if due(at) => here.push((at, place.bits())),
                    Some(at) => later_ms = later_ms.min(at),
                    None => {}
                }
            }
            here.sort_unstable();
            let taken = here.len().min(limit - found.len());
            found.extend(here[..taken].iter().map(|(_, place)| Place::from_bits(*place)));
            let next_ms = here.get(taken).map_or(later_ms, |(at, _)| (*at).min(later_ms));
            self.expiry_by_block.set(number, next_ms);
            // The found records are still in the block, so reading it again would return them twice.
            if next_ms < now_ms {
                break;
            }
        }
        found
    }
}

#[cfg(test)]
mod tests;
