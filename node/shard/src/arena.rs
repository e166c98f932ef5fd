//! Where records lie: blocks that are filled one after the other.
//!
//! ```text
//!   block 0 [ r r x r r x x r ]   block 1 [ r r r r x r ]   block 2 [ r r r ......... ]     x nobody's any more
//!                                                                       ^ new ones come here
//! ```
//! Nothing is allocated for a record. The room of dead ones comes back when their block is emptied: what still lives there
//! is copied to the end, one block at a time. A record that is nearly as large as a block has one of its own. Knows what a
//! record looks like, and not which key is where.

use predis_policy::Rank;

use crate::machine::{CacheLines, prefetch_address};
use crate::record::{self, Parts, Record, UNIT_BYTES};

/// The size of a block.
const BLOCK_BYTES: usize = 16 * 1024;

/// A block grows up to here as it is used before it has its whole size: most keyspaces of a small tenant need no more.
const SMALL_BYTES: usize = 4 * 1024;

/// A longer record has a block of its own.
const SHARED_BYTES: usize = BLOCK_BYTES / 4;

/// How many bits of a place say where in its block.
const OFFSET_BITS: u32 = (BLOCK_BYTES / UNIT_BYTES).trailing_zeros();

/// How many blocks there can be.
const MAX_BLOCKS: usize = 1 << (u32::BITS - OFFSET_BITS);

/// Dead records may take this part of what all take, besides a quarter of a block.
const DEAD_SHARE: u64 = 10;

/// How many blocks are looked at for the one with most dead records.
const COMPARED: usize = 32;

/// Nothing expires here.
const NEVER: u64 = u64::MAX;

/// Where a record lies: until it is moved, by [`Arena::empty_one`] or by a change of its size.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Place(u32);

impl Place {
    fn new(block: usize, offset_bytes: usize) -> Place {
        Place((block as u32) << OFFSET_BITS | (offset_bytes / UNIT_BYTES) as u32)
    }

    fn block(self) -> usize {
        (self.0 >> OFFSET_BITS) as usize
    }

    fn offset_bytes(self) -> usize {
        (self.0 & ((1 << OFFSET_BITS) - 1)) as usize * UNIT_BYTES
    }

    /// As a number, and back.
    pub(crate) fn bits(self) -> u32 {
        self.0
    }

    pub(crate) fn from_bits(bits: u32) -> Place {
        Place(bits)
    }
}

/// Makes room for so many bytes more, most often for all that the block will ever have: what is not used is not touched.
fn grow(block: &mut Vec<u8>, size_bytes: usize) {
    let end = block.len() + size_bytes;
    if end <= SMALL_BYTES {
        block.reserve(size_bytes);
    } else {
        block.reserve_exact(if size_bytes <= SHARED_BYTES { BLOCK_BYTES } else { end } - block.len());
    }
}

/// What is counted of a block.
#[derive(Clone, Copy)]
struct Count {
    dead_bytes: usize,
    /// No record here expires before, in milliseconds since the Unix epoch.
    expiry_ms: u64,
}

const NOTHING: Count = Count { dead_bytes: 0, expiry_ms: NEVER };

/// The records of one keyspace.
#[derive(Default)]
pub(crate) struct Arena {
    blocks: Vec<Vec<u8>>,
    /// One for each block; apart, so that a search reads as little as possible.
    counts: Vec<Count>,
    /// The block that is being filled.
    open: usize,
    /// Numbers of blocks without memory.
    vacant: Vec<u32>,
    used_bytes: u64,
    dead_bytes: u64,
    /// The size of the record that was added last.
    last_bytes: usize,
    /// Where the next search for a block with dead records begins.
    hand: usize,
}

impl Arena {
    /// The bytes of a record, and of those behind it.
    #[inline]
    pub(crate) fn bytes(&self, at: Place) -> &[u8] {
        &self.blocks[at.block()][at.offset_bytes()..]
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

    /// Where a record lies, or its beginning if it is long. How long it is stands there: it is taken for as long as the one that
    /// was added last.
    #[inline]
    pub(crate) fn lines(&self, at: Place) -> CacheLines {
        CacheLines::of(self.bytes(at), self.last_bytes)
    }

    /// Has a record's rank and lengths fetched.
    #[inline]
    pub(crate) fn fetch_head(&self, at: Place) {
        let start = self.bytes(at).as_ptr().addr();
        [start, start + record::HEAD_BYTES + 2].into_iter().for_each(prefetch_address);
    }

    #[inline]
    pub(crate) fn bytes_mut(&mut self, at: Place) -> &mut [u8] {
        &mut self.blocks[at.block()][at.offset_bytes()..]
    }

    /// What it has allocated, in bytes.
    pub(crate) fn allocated_bytes(&self) -> usize {
        let blocks: usize = self.blocks.iter().map(Vec::capacity).sum();
        blocks + self.blocks.capacity() * size_of::<Vec<u8>>() + self.counts.capacity() * size_of::<Count>()
    }

    /// How many blocks have a number.
    pub(crate) fn blocks(&self) -> usize {
        self.blocks.len()
    }

    /// Copies a block into new memory, if it `leaves` its address. Places stay as they are.
    pub(crate) fn reallocate(&mut self, number: usize, leaves: &dyn Fn(usize) -> bool) {
        if let Some(block) = self.blocks.get_mut(number).filter(|block| leaves(block.as_ptr().addr())) {
            let mut new = Vec::with_capacity(block.capacity());
            new.extend_from_slice(block);
            *block = new;
        }
    }

    /// Whether there is room for more. What is left beyond suffices for what moves records around.
    pub(crate) fn has_room(&self) -> bool {
        self.blocks.len() - self.vacant.len() < MAX_BLOCKS / 16 * 15
    }

    /// A block that has room for a record.
    fn block_for(&mut self, size_bytes: usize) -> usize {
        let open = self.blocks.get(self.open).map_or(BLOCK_BYTES, Vec::len);
        if size_bytes <= SHARED_BYTES && open + size_bytes <= BLOCK_BYTES {
            return self.open;
        }
        let number = match self.vacant.pop() {
            Some(number) => number as usize,
            None => {
                assert!(self.blocks.len() < MAX_BLOCKS, "who writes asks before whether there is room");
                if self.blocks.is_empty() {
                    // Most keyspaces of a small tenant have one.
                    self.blocks.reserve_exact(1);
                    self.counts.reserve_exact(1);
                }
                self.blocks.push(Vec::new());
                self.counts.push(NOTHING);
                self.blocks.len() - 1
            }
        };
        if size_bytes <= SHARED_BYTES {
            let full = std::mem::replace(&mut self.open, number);
            self.free_if_dead(full);
        }
        number
    }

    /// Adds a record.
    pub(crate) fn add(&mut self, parts: &Parts<'_>) -> Place {
        let size_bytes = parts.size_bytes();
        let number = self.block_for(size_bytes);
        let block = &mut self.blocks[number];
        let begin = block.len();
        let at = Place::new(number, begin);
        if block.capacity() - begin < size_bytes {
            grow(block, size_bytes);
        }
        block.resize(begin + size_bytes, 0);
        parts.write(&mut block[begin..]);
        self.used_bytes += size_bytes as u64;
        self.last_bytes = size_bytes;
        if parts.expire_at_ms.is_some() {
            self.note_expiry(at, parts.expire_at_ms);
        }
        at
    }

    /// Writes a record once more, with something changed; the old one stays.
    pub(crate) fn add_changed(&mut self, at: Place, change: impl FnOnce(&mut Parts<'_>)) -> Place {
        let bytes = self.bytes(at)[..self.record(at).size_bytes()].to_vec();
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
        let count = &mut self.counts[at.block()];
        count.expiry_ms = count.expiry_ms.min(expire_at_ms.unwrap_or(NEVER));
    }

    /// The record is nobody's any more.
    pub(crate) fn kill(&mut self, at: Place) {
        let size_bytes = self.record(at).size_bytes();
        record::kill(self.bytes_mut(at));
        self.counts[at.block()].dead_bytes += size_bytes;
        self.dead_bytes += size_bytes as u64;
        if at.block() != self.open {
            self.free_if_dead(at.block());
        }
    }

    fn free_if_dead(&mut self, number: usize) {
        let Some(size_bytes) = self.blocks.get(number).map(Vec::len) else { return };
        if number != self.open && size_bytes > 0 && self.counts[number].dead_bytes == size_bytes {
            self.vacate(number, size_bytes);
        }
    }

    /// Gives back the memory of a block that had so many bytes, none of them anybody's any more.
    fn vacate(&mut self, number: usize, size_bytes: usize) {
        self.used_bytes -= size_bytes as u64;
        self.dead_bytes -= self.counts[number].dead_bytes as u64;
        self.blocks[number] = Vec::new();
        self.counts[number] = NOTHING;
        self.vacant.push(number as u32);
    }

    /// Whether dead records take more than they may.
    #[inline]
    pub(crate) fn is_wasteful(&self) -> bool {
        self.dead_bytes * DEAD_SHARE > self.used_bytes + DEAD_SHARE * BLOCK_BYTES as u64 / 4
    }

    /// Copies what lives in one block to the end, so that the block is free; `moved` is told of each.
    pub(crate) fn empty_one(&mut self, mut moved: impl FnMut(&Arena, Place, Place)) {
        let count = self.blocks.len();
        let ahead = (0..count.min(COMPARED)).map(|step| (self.hand + step) % count);
        let most = ahead.filter(|number| *number != self.open).max_by_key(|n| self.counts[*n].dead_bytes);
        self.hand = (self.hand + COMPARED) % count.max(1);
        let Some(number) = most.filter(|number| self.counts[*number].dead_bytes > 0) else { return };
        let bytes = std::mem::take(&mut self.blocks[number]);
        let mut offset = 0;
        while offset < bytes.len() {
            let record = Record::new(&bytes[offset..]);
            if !record.is_dead() {
                let to = self.add(&record.parts());
                moved(self, Place::new(number, offset), to);
            }
            offset += record.size_bytes();
        }
        self.vacate(number, bytes.len());
    }

    /// When the first record expires, at the earliest.
    pub(crate) fn first_expiry_ms(&self) -> Option<u64> {
        self.counts.iter().map(|count| count.expiry_ms).min().filter(|at| *at != NEVER)
    }

    /// Records that are `due`, of blocks where something expires before `now_ms`, the earliest first: some blocks' worth
    /// of them, `limit` at most.
    pub(crate) fn due(&mut self, now_ms: u64, limit: usize, due: impl Fn(u64) -> bool) -> Vec<Place> {
        let mut found = Vec::new();
        for (number, count) in self.counts.iter_mut().enumerate() {
            if found.len() >= limit {
                break;
            }
            if count.expiry_ms >= now_ms {
                continue;
            }
            let block = &self.blocks[number];
            let (mut offset, mut here, mut later_ms) = (0, Vec::new(), NEVER);
            while offset < block.len() {
                let record = Record::new(&block[offset..]);
                match record.expire_at_ms().filter(|_| !record.is_dead()) {
                    Some(at) if due(at) => here.push((at, offset)),
                    Some(at) => later_ms = later_ms.min(at),
                    None => {}
                }
                offset += record.size_bytes();
            }
            here.sort_unstable();
            let taken = here.len().min(limit - found.len());
            found.extend(here[..taken].iter().map(|(_, offset)| Place::new(number, *offset)));
            count.expiry_ms = here.get(taken).map_or(later_ms, |(at, _)| (*at).min(later_ms));
        }
        found
    }
}
