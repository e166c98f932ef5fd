//! Finds the lowest ranks of a partition without keeping all entries sorted.
//!
//! ```text
//!   ranks:   | candidates: a heap, partly stale |  bound  |  the rest, unsorted  |
//!                ^ next                                     ^ scanned when the heap runs low
//! ```
//! Every entry below the bound is in a heap of candidates. When the heap runs low, an incremental scan of all entries
//! refills it. So an access only writes the entry's own rank, and an eviction pays for scanning eight entries, or more in a
//! partition of over 250,000.

use crate::evictor::{Entries, EntryInfo};
use crate::policy::CLASSES;
use crate::rank::Rank;
use std::cmp::Reverse;
use std::collections::BinaryHeap;

/// The minimum number of candidates in each class.
const MIN_CANDIDATES: usize = 32;

/// The initial capacity of a heap.
const INITIAL_CAPACITY: usize = 4;

/// One in this many entries is a candidate.
const ENTRIES_PER_CANDIDATE: usize = 8;

/// The maximum number of candidates. They are sorted in one operation, which must not cause a noticeable pause.
const MAX_CANDIDATES: usize = 1 << 15;

/// A heap is truncated when it exceeds its target by one part in this many.
const SLACK_PARTS: usize = 4;

/// Returns the target number of candidates for a partition with this many entries.
fn wanted(entries: usize) -> usize {
    (MIN_CANDIDATES + entries / ENTRIES_PER_CANDIDATE).min(MAX_CANDIDATES)
}

/// A rank and the hash of the key that had it.
type Place = (Rank, u64);

/// An entry that may be evicted next.
pub(crate) struct Candidate<H> {
    pub(crate) rank: Rank,
    pub(crate) hash: u64,
    pub(crate) entry: H,
    pub(crate) cost: u64,
}

/// The candidates of one class.
#[derive(Debug, Default)]
struct Heap {
    first: BinaryHeap<Reverse<Place>>,
    /// The lowest rank that may be missing from the heap. If it is `None`, the heap has every entry.
    bound: Option<Rank>,
}

impl Heap {
    #[inline]
    fn reaches(&self, rank: Rank) -> bool {
        self.bound.is_none_or(|bound| rank < bound)
    }

    /// Adds a candidate. The heap never holds more than `most + 1`.
    fn push(&mut self, place: Place, most: usize) {
        let len = self.first.len();
        if len == self.first.capacity() {
            // The heap grows only as far as needed, because every tenant has one in every partition.
            self.first.reserve_exact((most + 1).saturating_sub(len).clamp(1, INITIAL_CAPACITY + len));
        }
        self.first.push(Reverse(place));
    }

    /// Keeps only the `keep` lowest candidates.
    fn shorten(&mut self, keep: usize) {
        let mut places = std::mem::take(&mut self.first).into_vec();
        // The elements are reversed, so the lowest ranks compare as the greatest.
        places.select_nth_unstable_by(keep, |one, other| other.cmp(one));
        self.bound = Some(places[keep].0.0);
        places.truncate(keep);
        self.first = places.into();
    }
}

/// The lowest entries of one class that a scan has found outside the heap.
#[derive(Debug, Default)]
struct Found {
    lowest: BinaryHeap<Place>,
    /// The lowest rank that was left out.
    left_out: Option<Rank>,
}

impl Found {
    fn offer(&mut self, place: Place, most: usize) {
        if self.left_out.is_some_and(|left_out| place.0 >= left_out) {
            return;
        }
        self.lowest.push(place);
        if self.lowest.len() > most {
            self.left_out = self.lowest.pop().map(|(rank, _)| rank);
        }
    }
}

/// A scan of all entries.
#[derive(Debug, Default)]
struct Scan {
    /// The hash at which the scan continues.
    from: u64,
    found: [Found; CLASSES],
}

/// The eviction candidates of one partition.
#[derive(Debug, Default)]
pub(crate) struct Candidates {
    /// Whether an entry has been evicted. Until then, a few candidates are enough.
    is_used: bool,
    heaps: [Heap; CLASSES],
    /// It is boxed because a scan is rarely in progress.
    scan: Option<Box<Scan>>,
}

impl Candidates {
    /// Records an entry's new rank in a partition of `entries`. Returns true if it is now the first candidate of its class.
    #[inline]
    pub(crate) fn note(&mut self, rank: Rank, hash: u64, entries: impl FnOnce() -> usize) -> bool {
        // Most ranks are far above the bound.
        let concerns = self.scan.is_some() || self.heaps[rank.class()].reaches(rank);
        concerns && self.take_in(rank, hash, entries())
    }

    fn take_in(&mut self, rank: Rank, hash: u64, entries: usize) -> bool {
        let heap = &mut self.heaps[rank.class()];
        if heap.reaches(rank) {
            let keep = if self.is_used { wanted(entries) } else { MIN_CANDIDATES };
            let most = keep + keep / SLACK_PARTS;
            heap.push((rank, hash), most);
            if heap.first.len() > most {
                heap.shorten(keep);
                // The scan has already passed the candidates that were just dropped.
                self.scan = None;
            }
        } else if let Some(scan) = &mut self.scan {
            scan.found[rank.class()].offer((rank, hash), wanted(entries));
        }
        self.floor(rank.class()) == rank
    }

    /// Returns the first candidate of `class` that still has its rank, in a partition of `count` entries. Returns `None` while a
    /// scan is looking for more.
    pub(crate) fn first<E: Entries>(
        &mut self,
        class: usize,
        count: usize,
        entries: &E,
    ) -> Option<Candidate<E::Handle>> {
        if self.runs_out(class, count) {
            self.scan(count, entries);
        }
        while let Some(&Reverse((rank, hash))) = self.heaps[class].first.peek() {
            if let Some((entry, cost)) = entries.find(hash, rank) {
                return Some(Candidate { rank, hash, entry, cost });
            }
            self.pass(class);
        }
        None
    }

    /// Removes the candidate that [`Candidates::first`] returns.
    pub(crate) fn pass(&mut self, class: usize) {
        self.heaps[class].first.pop();
    }

    /// Returns a lower bound on the ranks in `class`.
    #[inline]
    pub(crate) fn floor(&self, class: usize) -> Rank {
        let heap = &self.heaps[class];
        heap.first.peek().map(|Reverse((rank, _))| *rank).or(heap.bound).unwrap_or_default()
    }

    /// Returns true if a scan must advance so that `class` does not run out of candidates.
    fn runs_out(&mut self, class: usize, entries: usize) -> bool {
        self.is_used = true;
        let heap = &self.heaps[class];
        heap.bound.is_some() && (self.scan.is_some() || heap.first.len() < wanted(entries) / 4)
    }

    /// Scans the next batch of a partition that has `count` entries.
    fn scan(&mut self, count: usize, entries: &impl Entries) {
        let mut scan = self.scan.take().unwrap_or_default();
        let (most, heaps) = (wanted(count), &mut self.heaps);
        let (some, next) = entries.walk(scan.from);
        for (rank, shown) in some.filter(|(rank, _)| !heaps[rank.class()].reaches(*rank)) {
            let found = &mut scan.found[rank.class()];
            if found.left_out.is_none_or(|left_out| rank < left_out) {
                found.offer((rank, shown.hash()), most);
            }
        }
        match next {
            Some(from) => {
                scan.from = from;
                self.scan = Some(scan);
            }
            None => {
                for (heap, found) in heaps.iter_mut().zip(scan.found) {
                    if heap.bound.is_some() {
                        heap.first.extend(found.lowest.into_iter().map(Reverse));
                        heap.bound = found.left_out;
                    }
                }
            }
        }
    }
}
