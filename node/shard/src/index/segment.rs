//! One segment of the index: the places of all entries whose hashes begin with the same bits.
//!
//! An entry belongs to one bucket and lies there or in one of the next three. When it finds no place the segment is to be
//! split; a small one that is the only one is written anew, twice as large. Holds places alone and asks its caller for the
//! hash of one.

use std::sync::Arc;

use super::Keys;
use super::bucket::{Bucket, WAYS, tag_of};
use crate::machine::prefetch;

/// How many buckets a segment has, once it is one of several: all have as many, so that one's memory suits the next.
const FULL: usize = 64;

/// How many places that is.
pub(crate) const SEGMENT_SLOTS: usize = FULL * WAYS;

/// Two buddies that together hold no more than this are merged. Far below what either holds right after a split, so that
/// a split and a merge never chase each other.
pub(crate) const MERGE_MAX: usize = 192;

/// How many buckets beyond its own an entry may lie.
const MAX_REACH: usize = 3;

/// The same where there is more than enough room and still no place: many hashes are all but equal.
const FAR_REACH: usize = 255;

/// How many entries a bucket has at most, on average, when a segment is written anew.
const FILL: usize = 9;

/// With fewer entries a bucket, on average, a segment is written anew, smaller.
const LEAST_FILL: usize = 3;

/// The buckets of a segment. Their number is zero or a power of two.
///
/// A clone shares the memory, so it sees the segment's later entries until the segment is rebuilt.
#[derive(Clone, Debug, Default)]
pub(crate) struct Buckets(Arc<[Bucket]>);

impl Buckets {
    /// Returns the bucket that an entry belongs to. The multiplication mixes in the bits that the directory does not use.
    #[inline]
    fn home(&self, hash: u64) -> usize {
        (hash.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 32) as usize & self.0.len().wrapping_sub(1)
    }

    /// Returns the bucket that follows `home` by `step`, wrapping around at the end.
    fn after(&self, home: usize, step: usize) -> usize {
        let at = home + step;
        if at < self.0.len() { at } else { at - self.0.len() }
    }

    /// Passes the bucket, way and place of each entry near the bucket of `hash` that has this tag to `take`, and returns its first
    /// result.
    #[inline(always)]
    fn search<R>(
        &self,
        hash: u64,
        tag: u8,
        mut take: impl FnMut((usize, usize), u32) -> Option<R>,
    ) -> Option<R> {
        let mut at = self.home(hash);
        let mut bucket = self.0.get(at)?;
        let mut further = bucket.reach();
        loop {
            for way in bucket.with(tag) {
                if let found @ Some(_) = take((at, way), bucket.place(way)) {
                    return found;
                }
            }
            further = further.checked_sub(1)?;
            at = self.after(at, 1);
            bucket = self.0.get(at)?;
        }
    }

    /// Returns the place that most likely belongs to the key with this hash and this tag.
    #[inline]
    pub(crate) fn likely_place(&self, hash: u64, tag: u8) -> Option<u32> {
        self.search(hash, tag, |_, place| Some(place))
    }

    /// Prefetches the bucket in which a search for `hash` starts.
    #[inline]
    pub(crate) fn prefetch(&self, hash: u64) {
        if let Some(bucket) = self.0.get(self.home(hash)) {
            prefetch(bucket);
        }
    }

    /// Returns the address of the buckets, which changes whenever the segment is rebuilt.
    pub(super) fn address(&self) -> usize {
        self.0.as_ptr().addr()
    }
}

/// The places of all entries whose hash begins with the segment's `depth` bits.
#[derive(Debug)]
pub(crate) struct Segment {
    buckets: Buckets,
    len: u32,
    depth: u32,
}

/// How many buckets so many entries get.
fn buckets_for(entries: usize) -> usize {
    entries.div_ceil(FILL).next_power_of_two()
}

/// Places with the hashes of their keys, which are fetched all at once.
fn hashes(places: impl Iterator<Item = u32>, keys: &impl Keys) -> Vec<(u64, u32)> {
    let places: Vec<u32> = places.inspect(|place| keys.prefetch(*place)).collect();
    places.into_iter().map(|place| (keys.hash(place), place)).collect()
}

impl Segment {
    /// An empty segment, told apart by this many bits.
    pub(crate) fn new(depth: u32) -> Self {
        Segment { buckets: Buckets::default(), len: 0, depth }
    }

    /// How many leading bits of the hash all its entries share.
    pub(crate) fn depth(&self) -> u32 {
        self.depth
    }

    /// The number of entries.
    pub(crate) fn len(&self) -> usize {
        self.len as usize
    }

    #[inline]
    pub(super) fn buckets(&self) -> &Buckets {
        &self.buckets
    }

    /// Copies the buckets into new memory.
    pub(super) fn reallocate(&mut self) {
        self.buckets = Buckets(self.buckets.0.iter().cloned().collect());
    }

    fn locate(&self, hash: u64, place: u32) -> Option<(usize, usize)> {
        self.buckets
            .search(hash, tag_of(hash, self.depth), |located, found| (found == place).then_some(located))
    }

    /// What `take` makes of the first place with this hash that it accepts.
    #[inline(always)]
    pub(crate) fn find_map<R>(&self, hash: u64, mut take: impl FnMut(u32) -> Option<R>) -> Option<R> {
        self.buckets.search(
            hash,
            tag_of(hash, self.depth),
            #[inline(always)]
            |_, place| take(place),
        )
    }

    /// Puts another place where one is.
    pub(crate) fn replace(&mut self, hash: u64, before: u32, now: u32) -> bool {
        let located = self.locate(hash, before);
        located.map(|(at, way)| self.buckets.0[at].set_place(way, now)).is_some()
    }

    /// Adds a place that is not in the segment; `false`, and nothing done, if the segment is to be split before, which one
    /// of `max_depth` cannot be.
    pub(crate) fn insert(&mut self, hash: u64, place: u32, keys: &impl Keys, max_depth: u32) -> bool {
        while !self.put(hash, place, self.len()) {
            let buckets = self.buckets.0.len();
            if buckets >= FULL && self.depth < max_depth {
                return false;
            }
            let entries = hashes(self.handles(), keys);
            self.fill((buckets * 2).max(1), &entries);
        }
        self.len += 1;
        true
    }

    /// Puts a place, one of so many that the segment has, where it belongs; whether there was room.
    fn put(&mut self, hash: u64, place: u32, len: usize) -> bool {
        let home = self.buckets.home(hash);
        let reach = if self.buckets.0.len() > len + 1 { FAR_REACH } else { MAX_REACH };
        for step in 0..self.buckets.0.len().min(reach + 1) {
            let at = self.buckets.after(home, step);
            if let Some(way) = self.buckets.0[at].with(0).next() {
                self.buckets.0[at].put(way, tag_of(hash, self.depth), place);
                self.buckets.0[home].reach_to(step);
                return true;
            }
        }
        false
    }

    /// Takes a place out; `false` if it was not there.
    pub(crate) fn remove(&mut self, hash: u64, place: u32, keys: &impl Keys) -> bool {
        let Some((at, way)) = self.locate(hash, place) else { return false };
        self.buckets.0[at].free(way);
        self.len -= 1;
        if self.len() < self.buckets.0.len() * LEAST_FILL && self.buckets.0.len() > 1 {
            let entries = hashes(self.handles(), keys);
            self.fill(buckets_for(entries.len()), &entries);
        }
        true
    }

    /// What it has allocated, in bytes.
    pub(crate) fn allocated_bytes(&self) -> usize {
        // The reference counts take the space of one bucket.
        (self.buckets.0.len() + 1) * size_of::<Bucket>()
    }

    /// Every place, in no order.
    pub(crate) fn handles(&self) -> impl Iterator<Item = u32> + '_ {
        self.buckets.0.iter().flat_map(|bucket| bucket.taken().map(|way| bucket.place(way)))
    }

    /// Adds to `out` the handles whose hashes are in a range that begins at `start`, which must belong to this segment, and
    /// prefetches them. The range is just long enough to hold `count` handles. Returns its end, or `None` if no handle follows.
    pub(super) fn collect_from(
        &self,
        start: u64,
        count: usize,
        keys: &impl Keys,
        out: &mut Vec<u32>,
    ) -> Option<u64> {
        let first_tag = tag_of(start, self.depth);
        let mut counts = [0; 256];
        for bucket in self.buckets.0.iter() {
            bucket.tags().into_iter().for_each(|tag| counts[usize::from(tag)] += 1);
        }
        // Only hashes tell which handles of the first tag are in the range, unless the range begins with that tag.
        let splits_tag = start != self.first_hash(start, first_tag);
        let is_in_range = |tag: u8, place: u32| tag != first_tag || !splits_tag || keys.hash(place) >= start;
        if splits_tag {
            let places =
                self.buckets.0.iter().flat_map(|bucket| bucket.with(first_tag).map(|way| bucket.place(way)));
            counts[usize::from(first_tag)] = places.filter(|place| is_in_range(first_tag, *place)).count();
        }
        let mut total = 0;
        let is_beyond = |tag: &u8| {
            let has_enough = total >= count;
            total += counts[usize::from(*tag)];
            has_enough && counts[usize::from(*tag)] > 0
        };
        let end_tag = (first_tag..=u8::MAX).find(is_beyond);
        let last_tag = end_tag.map_or(u8::MAX, |tag| tag - 1);
        for bucket in self.buckets.0.iter() {
            let tags = bucket.tags();
            for way in bucket.within(first_tag..=last_tag) {
                let place = bucket.place(way);
                if is_in_range(tags[way], place) {
                    keys.prefetch(place);
                    out.push(place);
                }
            }
        }
        end_tag.map(|tag| self.first_hash(start, tag))
    }

    /// Returns the smallest hash that has this tag, given any hash of this segment.
    fn first_hash(&self, any_hash: u64, tag: u8) -> u64 {
        // The tag 1 also stands for the bits 0.
        let bits = if tag == 1 { 0 } else { u64::from(tag) };
        any_hash & !(u64::MAX >> self.depth) | bits << (56 - self.depth)
    }

    /// How many places there are, taken or not.
    pub(crate) fn slots(&self) -> usize {
        self.buckets.0.len() * WAYS
    }

    /// What is in one of the places.
    pub(crate) fn slot(&self, slot: usize) -> Option<u32> {
        let bucket = self.buckets.0.get(slot / WAYS)?;
        bucket.is_taken(slot % WAYS).then(|| bucket.place(slot % WAYS))
    }

    /// These entries and no others, in this many buckets, or more if they do not fit.
    fn fill(&mut self, mut buckets: usize, entries: &[(u64, u32)]) {
        self.len = entries.len() as u32;
        loop {
            self.buckets = Buckets((0..buckets).map(|_| Bucket::default()).collect());
            if entries.iter().all(|(hash, place)| self.put(*hash, *place, entries.len())) {
                return;
            }
            buckets *= 2;
        }
    }

    /// Keeps the entries whose next bit is 0 and returns a segment of those whose next bit is 1.
    pub(crate) fn split(&mut self, keys: &impl Keys) -> Segment {
        let bit = 63 - self.depth;
        let with_hash = hashes(self.handles(), keys);
        let (ones, zeros): (Vec<_>, Vec<_>) =
            with_hash.into_iter().partition(|(hash, _)| hash >> bit & 1 == 1);
        self.depth += 1;
        let mut upper = Segment::new(self.depth);
        upper.fill(buckets_for(ones.len()), &ones);
        self.fill(buckets_for(zeros.len()), &zeros);
        upper
    }

    /// Takes in the buddy's entries; the two are told apart by one bit less.
    pub(crate) fn merge(&mut self, buddy: Segment, keys: &impl Keys) {
        self.depth -= 1;
        let all = hashes(self.handles().chain(buddy.handles()), keys);
        self.fill(buckets_for(all.len()), &all);
    }
}
