//! From a hash to an entry's place, and every place in hash order.
//!
//! Extendible hashing (Fagin, Nievergelt, Pippenger, Strong, 1979): a directory indexed by the hash's top bits points
//! to small segments, which are split and merged one at a time. No operation ever rehashes more than two segments.
//!
//! ```text
//!   top bits   000   001   010   011   100   101   110   111
//!               |     |     |     |     \     \     /     /
//!   segment   [A 3] [B 3] [ C 2 ........ ]   [ D 1 ...... ]      number: leading bits its entries share
//! ```
//! Because the directory is in hash order, so is a walk over it. Knows no key: its callers compare keys and tell the
//! hash of a handle.

mod bucket;
mod segment;
#[cfg(test)]
mod tests;

use std::ops::RangeInclusive;

use thin_vec::ThinVec;

use crate::hashing::HashPosition;
use crate::machine::prefetch_middle_of;
pub(crate) use bucket::tag_of;
pub(crate) use segment::Buckets;
use segment::{MERGE_MAX, SEGMENT_SLOTS, Segment};

/// The most bits the directory uses. Beyond it segments grow instead; 2^24 full segments are 12 G entries.
const MAX_DEPTH: u32 = 24;

/// What the index asks of whoever has the keys.
pub(crate) trait Keys {
    /// The hash of the key at a place.
    fn hash(&self, place: u32) -> u64;

    /// It will be asked for soon.
    fn prefetch(&self, _place: u32) {}
}

impl<F: Fn(u32) -> u64> Keys for F {
    fn hash(&self, place: u32) -> u64 {
        self(place)
    }
}

/// The handles from where a walk began, and where the next one is to begin.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct IndexPage {
    pub(crate) handles: Vec<u32>,
    /// `None`: the walk has reached the end.
    pub(crate) next: Option<HashPosition>,
}

/// The addresses of an index's directory and list of segments. They are never dereferenced.
#[derive(Clone, Copy)]
pub(crate) struct TableAddresses {
    directory: usize,
    segments: usize,
}

impl TableAddresses {
    /// Prefetches the entries for a hash prefix and its segment.
    #[inline]
    pub(crate) fn prefetch(self, prefix: usize, segment_number: u32) {
        prefetch_middle_of::<u32>(self.directory, prefix);
        prefetch_middle_of::<Segment>(self.segments, segment_number as usize);
    }
}

/// The index of one keyspace.
#[derive(Debug)]
pub(crate) struct Index {
    /// Numbers of segments; its length is 2^depth.
    directory: Vec<u32>,
    depth: u32,
    segments: Vec<Segment>,
    /// Numbers of segments that merging left unused.
    unused: ThinVec<u32>,
    /// How many segments there are of each depth so far: the directory halves when none needs its last bit.
    /// It is empty until the first split.
    at_depth: ThinVec<u32>,
    len: usize,
    /// Whether a segment has been rebuilt since the last call of [`Index::take_rebuilt`].
    has_rebuilt: bool,
    /// The hashes of those segments. They are only recorded after the first such call, because most indexes never get one.
    rebuilt: Option<ThinVec<RangeInclusive<u64>>>,
}

impl Default for Index {
    fn default() -> Self {
        Index {
            directory: vec![0],
            depth: 0,
            segments: vec![Segment::new(0)],
            unused: ThinVec::new(),
            at_depth: ThinVec::new(),
            len: 0,
            has_rebuilt: false,
            rebuilt: None,
        }
    }
}

/// The top `depth` bits of a hash.
#[inline]
pub(crate) fn top_bits(hash: u64, depth: u32) -> usize {
    // In two steps: a shift by 64 would be none.
    (hash >> 1 >> (63 - depth)) as usize
}

impl Index {
    /// The number of handles.
    pub(crate) fn len(&self) -> usize {
        self.len
    }

    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.len == 0
    }

    #[inline]
    fn segment_at(&self, hash: u64) -> usize {
        self.directory[top_bits(hash, self.depth)] as usize
    }

    /// The handle with this hash that `same` accepts.
    #[inline(always)]
    pub(crate) fn find(&self, hash: u64, mut same: impl FnMut(u32) -> bool) -> Option<u32> {
        self.find_map(hash, |handle| same(handle).then_some(handle))
    }

    /// What `take` makes of the first handle with this hash that it accepts.
    #[inline(always)]
    pub(crate) fn find_map<R>(&self, hash: u64, take: impl FnMut(u32) -> Option<R>) -> Option<R> {
        self.segments[self.segment_at(hash)].find_map(hash, take)
    }

    /// Returns true if a segment has been rebuilt since the last call of [`Index::take_rebuilt`].
    #[inline]
    pub(crate) fn has_rebuilt(&self) -> bool {
        self.has_rebuilt
    }

    /// Returns the hashes whose buckets may have been replaced since the last call. The first call returns none.
    pub(crate) fn take_rebuilt(&mut self) -> ThinVec<RangeInclusive<u64>> {
        self.has_rebuilt = false;
        std::mem::take(self.rebuilt.get_or_insert_default())
    }

    /// Records that the segment of `hash` has new buckets. `depth` is the smallest that it had before or has now.
    fn record_rebuilt(&mut self, hash: u64, depth: u32) {
        let low_bits = u64::MAX >> depth;
        self.has_rebuilt = true;
        if let Some(rebuilt) = &mut self.rebuilt {
            rebuilt.push(hash & !low_bits..=hash | low_bits);
        }
    }

    /// By how many bits it tells its segments apart.
    pub(crate) fn depth(&self) -> u32 {
        self.depth
    }

    /// Returns the buckets of the hashes whose top [`Index::depth`] bits are `prefix`.
    pub(crate) fn buckets(&self, prefix: usize) -> &Buckets {
        self.segments[self.directory[prefix] as usize].buckets()
    }

    /// Returns the depth of the segment for a hash prefix.
    pub(crate) fn segment_depth(&self, prefix: usize) -> u32 {
        self.segments[self.directory[prefix] as usize].depth()
    }

    /// Returns the number of the segment for a hash prefix.
    pub(crate) fn segment_number(&self, prefix: usize) -> u32 {
        self.directory[prefix]
    }

    /// Returns the addresses of the tables that a search reads on its way to a bucket.
    pub(crate) fn table_addresses(&self) -> TableAddresses {
        TableAddresses { directory: self.directory.as_ptr().addr(), segments: self.segments.as_ptr().addr() }
    }

    /// What it has allocated, in bytes.
    pub(crate) fn allocated_bytes(&self) -> usize {
        let buckets: usize = self.segments.iter().map(Segment::allocated_bytes).sum();
        buckets + self.segments.capacity() * size_of::<Segment>() + self.directory.capacity() * 4
    }

    /// Returns the number of hash prefixes that the directory distinguishes.
    pub(crate) fn prefixes(&self) -> usize {
        self.directory.len()
    }

    /// Copies the buckets of a hash prefix into new memory, if `should_move` accepts their address. A segment with several
    /// prefixes is copied for the first.
    pub(crate) fn reallocate(&mut self, prefix: usize, should_move: &dyn Fn(usize) -> bool) {
        let Some(&number) = self.directory.get(prefix) else { return };
        let segment = &mut self.segments[number as usize];
        let depth = segment.depth();
        if prefix.is_multiple_of(1 << (self.depth - depth)) && should_move(segment.buckets().address()) {
            segment.reallocate();
            self.record_rebuilt((prefix as u64) << 1 << (63 - self.depth), depth);
        }
    }

    /// Prefetches what a search for this hash reads first.
    #[inline]
    pub(crate) fn prefetch(&self, hash: u64) {
        self.segments[self.segment_at(hash)].buckets().prefetch(hash);
    }

    /// Adds a handle that is not in the index. `keys` tells the hash of any handle that is.
    pub(crate) fn insert(&mut self, hash: u64, handle: u32, keys: &impl Keys) {
        let mut number = self.segment_at(hash);
        let before = self.segments[number].buckets().address();
        while !self.segments[number].insert(hash, handle, keys, MAX_DEPTH) {
            self.split(number, hash, keys);
            number = self.segment_at(hash);
        }
        self.record_if_moved(number, hash, before);
        self.len += 1;
    }

    /// Takes a handle out; `false` if it was not there. `keys` tells the hash of any other.
    pub(crate) fn remove(&mut self, hash: u64, handle: u32, keys: &impl Keys) -> bool {
        let number = self.segment_at(hash);
        let before = self.segments[number].buckets().address();
        if !self.segments[number].remove(hash, handle, keys) {
            return false;
        }
        self.record_if_moved(number, hash, before);
        self.len -= 1;
        if self.segments[number].len() <= MERGE_MAX {
            self.merge(hash, keys);
        }
        true
    }

    /// Records that a segment has been rebuilt, if the address of its buckets differs from `old_address`.
    #[inline]
    fn record_if_moved(&mut self, number: usize, hash: u64, old_address: usize) {
        let segment = &self.segments[number];
        if segment.buckets().address() != old_address {
            self.record_rebuilt(hash, segment.depth());
        }
    }

    /// Puts another handle in the place of one.
    pub(crate) fn replace(&mut self, hash: u64, before: u32, now: u32) {
        let number = self.segment_at(hash);
        let replaced = self.segments[number].replace(hash, before, now);
        debug_assert!(replaced, "what is replaced is there");
    }

    /// The handles of the segment that a hash lies in; and where to go on, `None` at the end.
    pub(crate) fn walk(&self, from: u64) -> (Vec<u32>, Option<u64>) {
        let segment = &self.segments[self.segment_at(from)];
        let mut handles = Vec::with_capacity(segment.len());
        segment.handles().for_each(|handle| handles.push(handle));
        (handles, self.after_segment(from))
    }

    /// Every handle, in no particular order.
    pub(crate) fn handles(&self) -> impl Iterator<Item = u32> + '_ {
        self.segments.iter().flat_map(Segment::handles)
    }

    /// A handle chosen by chance, all alike; `None` when there is none where the word led.
    pub(crate) fn random(&self, word: u64) -> Option<u32> {
        let at = (word >> 32) as usize & (self.directory.len() - 1);
        let segment = &self.segments[self.directory[at] as usize];
        // Segments are chosen alike if only the first of the directory's entries for each counts.
        if !at.is_multiple_of(1 << (self.depth - segment.depth())) {
            return None;
        }
        segment.slot(((u64::from(word as u32) * self.most_slots()) >> 32) as usize)
    }

    /// At least as many as any segment has places.
    fn most_slots(&self) -> u64 {
        let slots =
            if self.depth == 0 { self.segments[self.directory[0] as usize].slots() } else { SEGMENT_SLOTS };
        slots as u64
    }

    /// The directory entries that point to the segment in which `hash` lies.
    fn span(&self, hash: u64, depth: u32) -> std::ops::Range<usize> {
        let width = 1 << (self.depth - depth);
        let start = top_bits(hash, depth) * width;
        start..start + width
    }

    fn split(&mut self, number: usize, hash: u64, keys: &impl Keys) {
        let depth = self.segments[number].depth();
        if depth == self.depth {
            self.directory = self.directory.iter().flat_map(|number| [*number, *number]).collect();
            self.depth += 1;
        }
        self.record_rebuilt(hash, depth);
        let span = self.span(hash, depth);
        let upper = self.segments[number].split(keys);
        let upper_number = match self.unused.pop() {
            Some(unused) => {
                self.segments[unused as usize] = upper;
                unused
            }
            None => {
                self.segments.push(upper);
                (self.segments.len() - 1) as u32
            }
        };
        let middle = span.start + span.len() / 2;
        self.directory[middle..span.end].fill(upper_number);
        if self.at_depth.is_empty() {
            self.at_depth.push(1);
        }
        let deepest = self.at_depth.len().max(depth as usize + 2);
        self.at_depth.resize(deepest, 0);
        self.at_depth[depth as usize] -= 1;
        self.at_depth[depth as usize + 1] += 2;
    }

    /// Merges the segment of `hash` with its buddy for as long as both are nearly empty.
    fn merge(&mut self, hash: u64, keys: &impl Keys) {
        loop {
            let number = self.segment_at(hash);
            let depth = self.segments[number].depth();
            if depth == 0 {
                return;
            }
            let span = self.span(hash, depth);
            let buddy = self.directory[span.start ^ span.len()] as usize;
            let together = self.segments[number].len() + self.segments[buddy].len();
            if self.segments[buddy].depth() != depth || together > MERGE_MAX {
                return;
            }
            self.record_rebuilt(hash, depth - 1);
            let emptied = std::mem::replace(&mut self.segments[buddy], Segment::new(0));
            self.segments[number].merge(emptied, keys);
            self.unused.push(buddy as u32);
            let span = self.span(hash, depth - 1);
            self.directory[span].fill(number as u32);
            self.at_depth[depth as usize] -= 2;
            self.at_depth[depth as usize - 1] += 1;
            self.halve();
        }
    }

    /// Halves the directory while no segment needs its last bit.
    fn halve(&mut self) {
        while self.depth > 0 && self.at_depth[self.depth as usize] == 0 {
            self.directory = self.directory.iter().step_by(2).copied().collect();
            self.depth -= 1;
        }
    }

    /// Returns the handles between a position and the next one, in no particular order. There are at least `limit` of them,
    /// unless the index ends, and usually at most a few more. A `limit` of 0 counts as 1, so that a walk always advances.
    ///
    /// The tags select the handles, so no key is read, unless `from` is not a position that this method has returned.
    pub(crate) fn scan(&self, from: HashPosition, limit: usize, keys: &impl Keys) -> IndexPage {
        let limit = limit.max(1);
        let mut handles = Vec::with_capacity(limit.min(self.len) + 8);
        let mut next = Some(from.first_hash());
        while let Some(start) = next.filter(|_| handles.len() < limit) {
            let segment = &self.segments[self.segment_at(start)];
            let end = segment.collect_from(start, limit - handles.len(), keys, &mut handles);
            next = end.or_else(|| self.after_segment(start));
        }
        // A tag ends within the top 32 bits of a hash, so a cursor can name the position.
        IndexPage { handles, next: next.map(HashPosition::of_hash) }
    }

    /// Like [`Index::scan`], but in hash order, and with more than `limit` handles only if entries share a position.
    pub(crate) fn page(&self, from: HashPosition, limit: usize, keys: &impl Keys) -> IndexPage {
        let IndexPage { handles, mut next } = self.scan(from, limit, keys);
        let mut found: Vec<(u64, u32)> =
            handles.into_iter().map(|handle| (keys.hash(handle), handle)).collect();
        found.sort_unstable();
        let position = |at: usize| HashPosition::of_hash(found[at].0).floor();
        if let Some(end) = (limit.max(1)..found.len()).find(|at| position(*at) != position(at - 1)) {
            next = Some(position(end));
            found.truncate(end);
        }
        IndexPage { handles: found.into_iter().map(|(_, handle)| handle).collect(), next }
    }

    /// The smallest hash beyond the segment of `hash`; `None` at the end. A multiple of 2^40, so it begins a
    /// position.
    fn after_segment(&self, hash: u64) -> Option<u64> {
        let depth = self.segments[self.segment_at(hash)].depth();
        let after = top_bits(hash, depth) as u64 + 1;
        if after >> depth == 0 { Some(after << (64 - depth)) } else { None }
    }
}
