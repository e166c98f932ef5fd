//! Who is next, where what entries are worth changes with time: a hand goes over all partitions, and of those that it comes
//! by the ones worth least are remembered until their turn comes.
//!
//! ```text
//!   a partition looks at its next entries --> Look --publish--> Sweep: those worth least of all --> the next victim
//! ```
//! For each that goes, some more are looked at. Does not know what makes an entry worth anything.

use std::cmp::Reverse;
use std::ops::Range;

use super::hints::{Hint, Hints};
use super::split::ARMS;
use crate::evictor::{Entries, Shown};
use crate::miss_cost::MissCost;
use crate::rank::Rank;

/// So many are looked at for each that goes.
const LOOKS: i64 = 16;

/// So many are remembered, besides those that will go before the next look.
const KEPT: usize = 8;

/// Of those that were worth least when they were looked at, so many are compared as they are now.
const COMPARED: usize = 8;

/// An entry that may be next.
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
    fn place(&self, places: &impl Places) -> u64 {
        self.hint.map_or_else(|| places.place(self.rank, self.cost, || self.miss_cost), Hint::place)
    }
}

/// A place in the order of who goes first; the lowest does.
pub(crate) trait Places {
    /// `miss_cost` is called only if it counts, because reading it may cause a cache miss.
    fn place(&self, rank: Rank, cost: u64, miss_cost: impl FnOnce() -> MissCost) -> u64;
}

/// How many of so many that were looked at are remembered.
fn wanted(seen: usize) -> usize {
    KEPT + seen / LOOKS as usize
}

/// Keeps those that stand lowest.
fn shorten<T>(candidates: &mut Vec<(u64, T)>, keep: usize) {
    if keep < candidates.len() {
        candidates.select_nth_unstable_by_key(keep, |(place, _)| *place);
        candidates.truncate(keep);
    }
}

/// What one partition has looked at, until it is published.
#[derive(Debug, Default)]
pub(crate) struct Look {
    /// Where to go on, by the hash.
    from: u64,
    seen: usize,
    /// Those that stand lowest, by the arm that they are in.
    lowest: [Vec<(u64, Candidate)>; ARMS],
    pub(crate) hints: Hints,
}

impl Look {
    /// Looks at some more entries.
    pub(crate) fn go_on(&mut self, places: &impl Places, entries: &impl Entries) {
        let (some, next) = entries.walk(self.from);
        let mut looked: [Vec<_>; ARMS] = [Vec::with_capacity(some.size_hint().0), Vec::new()];
        for (rank, shown) in some {
            let hint = self.hints.of(|| shown.hash(), rank);
            let place =
                hint.map_or_else(|| places.place(rank, shown.cost(), || shown.miss_cost()), Hint::place);
            looked[rank.class().min(ARMS - 1)].push((place, (rank, shown)));
        }
        self.from = next.unwrap_or_default();
        self.seen += looked.iter().map(Vec::len).sum::<usize>();
        for (lowest, mut looked) in self.lowest.iter_mut().zip(looked) {
            // A hash takes longer than all the rest, so only those that stay get one.
            shorten(&mut looked, wanted(self.seen));
            lowest.extend(looked.into_iter().map(|(place, (rank, shown))| {
                let hash = shown.hash();
                let hint = self.hints.of(|| hash, rank);
                (place, Candidate { rank, hash, cost: shown.cost(), miss_cost: shown.miss_cost(), hint })
            }));
            shorten(lowest, wanted(self.seen));
        }
    }

    /// Returns true if entries have been sampled since the last publication.
    #[inline]
    pub(crate) fn has_samples(&self) -> bool {
        self.seen > 0
    }
}

/// One pool's.
#[derive(Debug, Default)]
pub(crate) struct Sweep {
    /// The partition that the hand is at.
    hand: usize,
    /// So many more are to be looked at.
    owed: i64,
    /// Those worth least when a partition last looked, the first to go at the end; each with its partition, by arm.
    least: [Vec<(usize, Candidate)>; ARMS],
}

impl Sweep {
    /// Takes in what a partition has looked at.
    pub(crate) fn publish(&mut self, partition: usize, look: &mut Look, places: &impl Places) {
        let seen = std::mem::take(&mut look.seen);
        // What was looked at in vain does not count for later.
        self.owed = (self.owed - seen as i64).max(-(seen as i64));
        if look.from == 0 && self.hand == partition {
            self.hand += 1;
        }
        for (least, lowest) in self.least.iter_mut().zip(&mut look.lowest) {
            let mut all: Vec<_> = least.drain(..).map(|known| (known.1.place(places), known)).collect();
            for (place, candidate) in std::mem::take(lowest) {
                if !all.iter().any(|(_, (_, known))| known.hash == candidate.hash) {
                    all.push((place, (partition, candidate)));
                }
            }
            shorten(&mut all, wanted(seen));
            all.sort_unstable_by_key(|(place, _)| Reverse(*place));
            least.extend(all.into_iter().map(|(_, candidate)| candidate));
        }
    }

    /// The partition of who stands lowest now in these arms; `None`: more are to be looked at before.
    pub(crate) fn next(&mut self, places: &impl Places, arms: Range<usize>) -> Option<usize> {
        if self.owed >= 0 {
            return None;
        }
        let (arm, at) = self.first(places, arms, |_| true)?;
        Some(self.least[arm][at].0)
    }

    /// Of the last ones, who stands lowest now.
    fn first(
        &self,
        places: &impl Places,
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
                    && let place = known.place(places)
                    && first.is_none_or(|(lowest, _)| place < lowest)
                {
                    first = Some((place, (arm, at)));
                }
            }
        }
        first.map(|(_, found)| found)
    }

    /// Takes out who stands lowest in a partition, in these arms.
    pub(crate) fn take(
        &mut self,
        partition: usize,
        places: &impl Places,
        arms: Range<usize>,
    ) -> Option<Candidate> {
        let (arm, at) = self.first(places, arms, |at| at == partition)?;
        Some(self.least[arm].remove(at).1)
    }

    /// One of so many entries has gone.
    pub(crate) fn gone(&mut self, entries: u64) {
        self.owed = (self.owed + LOOKS).min(entries as i64);
    }

    /// The partition where the next ones are to be looked at: of those that have any, the hand's or one after it.
    pub(crate) fn look_at(
        &mut self,
        partitions: usize,
        has_entries: impl Fn(usize) -> bool,
    ) -> Option<usize> {
        let from = self.hand % partitions;
        let found = (from..partitions).chain(0..from).find(|partition| has_entries(*partition))?;
        self.hand = found;
        Some(found)
    }

    /// Forgets who was seen in a partition.
    pub(crate) fn withdraw(&mut self, partition: usize) {
        self.least.iter_mut().for_each(|least| least.retain(|(at, _)| *at != partition));
    }
}
