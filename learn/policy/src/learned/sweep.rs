//! Finds eviction candidates when priorities change with time. A hand moves over the entries of all partitions, and the
//! sampled entries with the lowest priority become candidates.
//!
//! ```text
//!   a partition samples its next entries --> Samples --publish--> Sweep: the best candidates of all --> the next victim
//! ```
//! Each eviction pays for a fixed number of samples.

use std::cmp::Reverse;
use std::ops::Range;

use super::hints::{Hint, Hints};
use super::protection::SampledCost;
use super::split::ARMS;
use crate::evictor::{Entries, EntryInfo};
use crate::miss_cost::MissCost;
use crate::rank::Rank;

/// The number of entries that are sampled for each eviction.
const SAMPLES_PER_EVICTION: i64 = 16;

/// The number of candidates that are kept beyond those that will be evicted before the next batch of samples.
const SPARE_CANDIDATES: usize = 8;

/// The number of candidates whose priority is computed again before each eviction.
const COMPARED: usize = 8;

/// An eviction candidate.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Candidate {
    pub(crate) rank: Rank,
    pub(crate) hash: u64,
    pub(crate) cost: u64,
    pub(crate) miss_cost: MissCost,
    pub(crate) hint: Option<Hint>,
}

impl Candidate {
    #[inline(always)]
    fn priority(&self, priorities: &impl Priorities) -> u64 {
        self.hint.map_or_else(|| priorities.priority(self.rank, self.cost, || self.miss_cost), Hint::priority)
    }
}

/// Computes eviction priorities. The lowest is evicted first.
pub(crate) trait Priorities {
    /// Returns true if the entry must be kept for now, because it may be the only copy of its data.
    fn is_protected(&self, rank: Rank) -> bool;

    /// `miss_cost` is called only if it counts, because reading it may cause a cache miss.
    fn priority(&self, rank: Rank, cost: u64, miss_cost: impl FnOnce() -> MissCost) -> u64;
}

/// Returns how many candidates to keep out of `seen` samples.
fn wanted(seen: usize) -> usize {
    SPARE_CANDIDATES + seen / SAMPLES_PER_EVICTION as usize
}

/// Keeps only the `keep` candidates with the lowest priority.
fn shorten<T>(candidates: &mut Vec<(u64, T)>, keep: usize) {
    if keep < candidates.len() {
        candidates.select_nth_unstable_by_key(keep, |(priority, _)| *priority);
        candidates.truncate(keep);
    }
}

/// The samples of one partition that have not been published yet.
#[derive(Debug, Default)]
pub(crate) struct Samples {
    /// The hash at which sampling continues.
    from: u64,
    seen: usize,
    pub(super) cost: SampledCost,
    /// The samples with the lowest priority in each arm.
    lowest: [Vec<(u64, Candidate)>; ARMS],
    pub(crate) hints: Hints,
}

impl Samples {
    /// Samples the next batch of entries.
    pub(crate) fn sample(&mut self, priorities: &impl Priorities, entries: &impl Entries) {
        let (some, next) = entries.walk(self.from);
        let mut batch: [Vec<_>; ARMS] = [Vec::with_capacity(some.size_hint().0), Vec::new()];
        for (rank, entry) in some {
            let cost = entry.cost();
            self.cost.total += cost;
            self.cost.protected += if priorities.is_protected(rank) { cost } else { 0 };
            let hint = self.hints.of(|| entry.hash(), rank);
            let priority =
                hint.map_or_else(|| priorities.priority(rank, cost, || entry.miss_cost()), Hint::priority);
            batch[rank.class().min(ARMS - 1)].push((priority, (rank, entry)));
        }
        self.from = next.unwrap_or_default();
        self.seen += batch.iter().map(Vec::len).sum::<usize>();
        for (lowest, mut batch) in self.lowest.iter_mut().zip(batch) {
            // Hashing a key is the most expensive step, so it is done only for the entries that are kept.
            shorten(&mut batch, wanted(self.seen));
            lowest.extend(batch.into_iter().map(|(priority, (rank, entry))| {
                let hash = entry.hash();
                let hint = self.hints.of(|| hash, rank);
                (priority, Candidate { rank, hash, cost: entry.cost(), miss_cost: entry.miss_cost(), hint })
            }));
            shorten(lowest, wanted(self.seen));
        }
    }

    /// Returns the number of entries that have been sampled since the last publication.
    pub(super) fn count(&self) -> usize {
        self.seen
    }

    /// Returns true if entries have been sampled since the last publication.
    #[inline]
    pub(crate) fn has_samples(&self) -> bool {
        self.seen > 0
    }
}

/// The hand and the candidates of one pool.
#[derive(Debug, Default)]
pub(crate) struct Sweep {
    /// The partition that the hand is at.
    hand: usize,
    /// The number of samples that are due before the next eviction. A negative number is a credit.
    owed: i64,
    /// The candidates of each arm with their partitions. The next victim is last.
    least: [Vec<(usize, Candidate)>; ARMS],
}

impl Sweep {
    /// Merges a partition's samples into the candidates.
    pub(crate) fn publish(&mut self, partition: usize, samples: &mut Samples, priorities: &impl Priorities) {
        let seen = std::mem::take(&mut samples.seen);
        // Credit from earlier batches does not accumulate.
        self.owed = (self.owed - seen as i64).max(-(seen as i64));
        if samples.from == 0 && self.hand == partition {
            self.hand += 1;
        }
        for (least, lowest) in self.least.iter_mut().zip(&mut samples.lowest) {
            let mut all: Vec<_> =
                least.drain(..).map(|known| (known.1.priority(priorities), known)).collect();
            for (priority, candidate) in std::mem::take(lowest) {
                if !all.iter().any(|(_, (_, known))| known.hash == candidate.hash) {
                    all.push((priority, (partition, candidate)));
                }
            }
            shorten(&mut all, wanted(seen));
            all.sort_unstable_by_key(|(priority, _)| Reverse(*priority));
            least.extend(all.into_iter().map(|(_, candidate)| candidate));
        }
    }

    /// Returns the partition of the best candidate in these arms, or `None` if more entries must be sampled first.
    pub(crate) fn next(&mut self, priorities: &impl Priorities, arms: Range<usize>) -> Option<usize> {
        if self.owed >= 0 {
            return None;
        }
        let (arm, at) = self.first(priorities, arms, |_| true)?;
        Some(self.least[arm][at].0)
    }

    /// Returns the arm and the index of the best candidate whose partition `counts` accepts.
    fn first(
        &self,
        priorities: &impl Priorities,
        arms: Range<usize>,
        counts: impl Fn(usize) -> bool,
    ) -> Option<(usize, usize)> {
        let mut first: Option<(u64, (usize, usize))> = None;
        for arm in arms {
            let least = &self.least[arm];
            for (at, (partition, known)) in
                least.iter().enumerate().skip(least.len().saturating_sub(COMPARED))
            {
                if counts(*partition)
                    && let priority = known.priority(priorities)
                    && first.is_none_or(|(lowest, _)| priority < lowest)
                {
                    first = Some((priority, (arm, at)));
                }
            }
        }
        first.map(|(_, found)| found)
    }

    /// Removes and returns a partition's best candidate in these arms.
    pub(crate) fn take(
        &mut self,
        partition: usize,
        priorities: &impl Priorities,
        arms: Range<usize>,
    ) -> Option<Candidate> {
        let (arm, at) = self.first(priorities, arms, |at| at == partition)?;
        Some(self.least[arm].remove(at).1)
    }

    /// Records an eviction from a pool of `entries`.
    pub(crate) fn note_eviction(&mut self, entries: u64) {
        self.owed = (self.owed + SAMPLES_PER_EVICTION).min(entries as i64);
    }

    /// Moves the hand to the next partition that has entries, and returns that partition.
    pub(crate) fn advance(
        &mut self,
        partitions: usize,
        has_entries: impl Fn(usize) -> bool,
    ) -> Option<usize> {
        let from = self.hand % partitions;
        let found = (from..partitions).chain(0..from).find(|partition| has_entries(*partition))?;
        self.hand = found;
        Some(found)
    }

    /// Drops a partition's candidates.
    pub(crate) fn withdraw(&mut self, partition: usize) {
        self.least.iter_mut().for_each(|least| least.retain(|(at, _)| *at != partition));
    }
}
