//! Finds the lowest ranks of a partition without keeping all entries sorted.
//!
//! ```text
//!   ranks:   | candidates: a queue, partly stale |  bound  |  the rest, unsorted  |
//!                ^ next                                      ^ scanned when the queue runs low
//! ```
//! Every entry below the bound is in a queue of candidates. When the queue runs low, an incremental scan of all entries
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

/// A list of candidates is truncated when it exceeds its target by one part in this many.
const SLACK_PARTS: usize = 4;

/// Returns the target number of candidates for a partition with this many entries.
fn wanted(entries: usize) -> usize {
    (MIN_CANDIDATES + entries / ENTRIES_PER_CANDIDATE).min(MAX_CANDIDATES)
}

/// Returns the length beyond which a list is truncated to `keep`.
fn with_slack(keep: usize) -> usize {
    keep + keep / SLACK_PARTS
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
struct Queue {
    /// The candidates as of the last scan, the lowest last.
    sorted: Vec<Place>,
    /// Those that have been added since.
    added: BinaryHeap<Reverse<Place>>,
    /// The lowest rank that may be missing from the queue. If it is `None`, the queue has every entry.
    bound: Option<Rank>,
}

impl Queue {
    #[inline]
    fn reaches(&self, rank: Rank) -> bool {
        self.bound.is_none_or(|bound| rank < bound)
    }

    fn len(&self) -> usize {
        self.sorted.len() + self.added.len()
    }

    #[inline]
    fn peek(&self) -> Option<Place> {
        self.sorted.last().into_iter().chain(self.added.peek().map(|Reverse(place)| place)).min().copied()
    }

    fn pop(&mut self) {
        if self.peek().as_ref() == self.sorted.last() {
            self.sorted.pop();
        } else {
            self.added.pop();
        }
    }

    /// Adds a candidate. The queue never holds more than `most + 1`.
    fn push(&mut self, place: Place, most: usize) {
        if self.added.len() == self.added.capacity() {
            // The heap grows only as far as needed, because every tenant has one in every partition.
            let more = (most + 1).saturating_sub(self.len()).clamp(1, INITIAL_CAPACITY + self.added.len());
            self.added.reserve_exact(more);
        }
        self.added.push(Reverse(place));
    }

    /// Keeps only the `keep` lowest candidates.
    fn shorten(&mut self, keep: usize) {
        let mut places = std::mem::take(&mut self.added).into_vec();
        places.extend(std::mem::take(&mut self.sorted).into_iter().map(Reverse));
        // The elements are reversed, so the lowest ranks compare as the greatest.
        places.select_nth_unstable_by(keep, |one, other| other.cmp(one));
        self.bound = Some(places[keep].0.0);
        places.truncate(keep);
        self.added = places.into();
    }

    /// Adds the result of a complete scan.
    fn refill(&mut self, Found { mut lowest, left_out }: Found) {
        lowest.sort_unstable_by(|one, other| other.cmp(one));
        // A scan finds only ranks that the queue does not reach, so the remaining candidates come first.
        lowest.append(&mut self.sorted);
        lowest.shrink_to_fit();
        self.sorted = lowest;
        self.bound = left_out;
    }
}

/// The lowest entries of one class that a scan has found outside the queue.
#[derive(Debug, Default)]
struct Found {
    lowest: Vec<Place>,
    /// The lowest rank that was left out.
    left_out: Option<Rank>,
}

impl Found {
    #[inline]
    fn wants(&self, rank: Rank) -> bool {
        self.left_out.is_none_or(|left_out| rank < left_out)
    }

    /// Keeps only the `keep` lowest entries, if there are more than `most`.
    fn limit(&mut self, keep: usize, most: usize) {
        if self.lowest.len() > most {
            self.left_out = Some(self.lowest.select_nth_unstable(keep).1.0);
            self.lowest.truncate(keep);
        }
    }
}

/// A scan of all entries.
#[derive(Debug, Default)]
struct Scan {
    /// The hash at which the scan continues.
    from: u64,
    /// The number of entries that it has visited.
    visited: usize,
    found: [Found; CLASSES],
}

/// The eviction candidates of one partition.
#[derive(Debug, Default)]
pub(crate) struct Candidates {
    /// Whether an entry has been evicted. Until then, a few candidates are enough.
    is_used: bool,
    /// Whether the last scan has found too few candidates, because many ranks are equal or rise with the hash.
    is_skewed: bool,
    queues: [Queue; CLASSES],
    /// It is boxed because a scan is rarely in progress.
    scan: Option<Box<Scan>>,
}

impl Candidates {
    /// Records an entry's new rank in a partition of `entries`. Returns true if it is now the first candidate of its class.
    #[inline]
    pub(crate) fn note(&mut self, rank: Rank, hash: u64, entries: impl FnOnce() -> usize) -> bool {
        // Most ranks are far above the bound.
        let concerns = self.scan.is_some() || self.queues[rank.class()].reaches(rank);
        concerns && self.take_in(rank, hash, entries())
    }

    fn take_in(&mut self, rank: Rank, hash: u64, entries: usize) -> bool {
        let queue = &mut self.queues[rank.class()];
        let keep = if self.is_used { wanted(entries) } else { MIN_CANDIDATES };
        if queue.reaches(rank) {
            queue.push((rank, hash), with_slack(keep));
            if queue.len() > with_slack(keep) {
                queue.shorten(keep);
                // The scan has already passed the candidates that were just dropped.
                self.scan = None;
            }
        } else if let Some(found) = self.scan.as_mut().map(|scan| &mut scan.found[rank.class()])
            && found.wants(rank)
        {
            found.lowest.push((rank, hash));
            found.limit(keep, with_slack(keep));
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
        while let Some((rank, hash)) = self.queues[class].peek() {
            if let [.., (_, third), (_, second), _] = self.queues[class].sorted[..] {
                entries.prefetch(second, third);
            }
            if let Some((entry, cost)) = entries.find(hash, rank) {
                return Some(Candidate { rank, hash, entry, cost });
            }
            self.pass(class);
        }
        None
    }

    /// Removes the candidate that [`Candidates::first`] returns.
    pub(crate) fn pass(&mut self, class: usize) {
        self.queues[class].pop();
    }

    /// Returns a lower bound on the ranks in `class`.
    #[inline]
    pub(crate) fn floor(&self, class: usize) -> Rank {
        let queue = &self.queues[class];
        queue.peek().map(|(rank, _)| rank).or(queue.bound).unwrap_or_default()
    }

    /// Returns true if a scan must advance so that `class` does not run out of candidates.
    fn runs_out(&mut self, class: usize, entries: usize) -> bool {
        self.is_used = true;
        let queue = &self.queues[class];
        queue.bound.is_some() && (self.scan.is_some() || queue.len() < wanted(entries) / 4)
    }

    /// Scans the next batch of a partition that has `count` entries.
    fn scan(&mut self, count: usize, entries: &impl Entries) {
        let mut scan = self.scan.take().unwrap_or_default();
        let (some, next) = entries.walk(scan.from);
        for (rank, shown) in some {
            scan.visited += 1;
            let found = &mut scan.found[rank.class()];
            if found.wants(rank) && !self.queues[rank.class()].reaches(rank) {
                found.lowest.push((rank, shown.hash()));
            }
        }
        // Hash order is usually a random order. So a limit in proportion to the visited entries soon settles near the final bound,
        // and few keys are hashed in vain.
        let share = with_slack(wanted(count)) as u64 * scan.visited as u64 / count.max(1) as u64;
        let share = if self.is_skewed { wanted(count) } else { MIN_CANDIDATES + share as usize };
        let keep = share.min(wanted(count));
        let most = if next.is_some() { with_slack(keep) } else { keep };
        scan.found.iter_mut().for_each(|found| found.limit(keep, most));
        match next {
            Some(from) => {
                scan.from = from;
                self.scan = Some(scan);
            }
            None => {
                let is_short =
                    |found: &Found| found.left_out.is_some() && found.lowest.len() < wanted(count) / 2;
                self.is_skewed = scan.found.iter().any(is_short);
                let bounded =
                    self.queues.iter_mut().zip(scan.found).filter(|(queue, _)| queue.bound.is_some());
                bounded.for_each(|(queue, found)| queue.refill(found));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use predis_types::mix64;
    use std::cell::Cell;
    use std::collections::BTreeMap;

    /// Ranks by hash, and the number of entries that scans have visited.
    struct Table(BTreeMap<u64, Rank>, Cell<usize>);

    impl EntryInfo for u64 {
        fn hash(&self) -> u64 {
            *self
        }

        fn cost(&self) -> u64 {
            1
        }
    }

    impl Entries for Table {
        type Handle = u64;

        fn find(&self, hash: u64, _: Rank) -> Option<(u64, u64)> {
            self.0.contains_key(&hash).then_some((hash, 1))
        }

        fn set_rank(&mut self, _: u64, _: Rank) {}

        fn walk(&self, from: u64) -> (impl Iterator<Item = (Rank, impl EntryInfo)>, Option<u64>) {
            const BATCH: usize = 500;
            let batch = self.0.range(from..).take(BATCH).inspect(|_| self.1.set(self.1.get() + 1));
            (batch.map(|(hash, rank)| (*rank, *hash)), self.0.range(from..).nth(BATCH).map(|(hash, _)| *hash))
        }
    }

    #[test]
    fn victims_come_in_order_for_few_visits_however_ranks_relate_to_hashes() {
        const EVICTIONS: usize = 10_000;
        let orders: [fn(u64) -> u64; 4] =
            [|hash| mix64(hash) >> 32, |hash| hash, |hash| 40_000 - hash, |_| 7];
        for order in orders {
            let mut table =
                Table((0..40_000).map(|hash| (hash, Rank::from_bits(order(hash)))).collect(), Cell::new(0));
            let mut candidates = Candidates::default();
            table.0.iter().for_each(|(hash, rank)| _ = candidates.note(*rank, *hash, || 40_000));
            let mut expected: Vec<Rank> = table.0.values().copied().collect();
            expected.sort_unstable();
            for rank in expected.into_iter().take(EVICTIONS) {
                let class = rank.class();
                let victim = loop {
                    if let Some(victim) = candidates.first(class, table.0.len(), &table) {
                        break victim;
                    }
                };
                assert_eq!(victim.rank, rank);
                candidates.pass(class);
                table.0.remove(&victim.hash);
            }
            assert!(table.1.get() < 32 * EVICTIONS, "{} visits", table.1.get());
        }
    }
}
