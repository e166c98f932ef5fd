//! Holds the stamp of each partition's next candidate in one class, and finds the lowest without reading all of them.
//!
//! The partitions form groups of about the square root of their number. Each group has a floor, which is at most its lowest
//! stamp. A writer lowers the floor with a stamp, and a search raises a floor that has become too low.

use std::sync::atomic::{
    AtomicU64,
    Ordering::{Relaxed, SeqCst},
};

/// The stamp of a partition that has no candidate.
pub(super) const EMPTY: u64 = u64::MAX;

#[derive(Debug)]
pub(super) struct Tails {
    stamps: Box<[AtomicU64]>,
    floors: Box<[AtomicU64]>,
    group_len: usize,
}

impl Tails {
    pub(super) fn new(partitions: usize) -> Tails {
        let empty = |len: usize| (0..len).map(|_| AtomicU64::new(EMPTY)).collect();
        let group_len = partitions.isqrt().max(1);
        Tails { stamps: empty(partitions), floors: empty(partitions.div_ceil(group_len)), group_len }
    }

    pub(super) fn get(&self, partition: usize) -> u64 {
        self.stamps[partition].load(Relaxed)
    }

    /// Returns true if the stamp has changed, and ignores a partition outside the table. Only one thread at a time may set a
    /// partition's stamp.
    #[inline]
    pub(super) fn set(&self, partition: usize, stamp: u64) -> bool {
        let Some(cell) = self.stamps.get(partition) else { return false };
        // Most changes leave the tail alone: reading first keeps the line shared between cores.
        let before = cell.load(Relaxed);
        if stamp == before {
            return false;
        }
        cell.store(stamp, Relaxed);
        if stamp < before {
            self.floors[partition / self.group_len].fetch_min(stamp, SeqCst);
        }
        true
    }

    /// Returns the partition with the lowest stamp. A tie goes to the first partition from `turn` on, wrapping around.
    pub(super) fn lowest(&self, turn: usize) -> Option<usize> {
        let group =
            |index: usize| index * self.group_len..self.stamps.len().min((index + 1) * self.group_len);
        let least = |cells: &[AtomicU64]| cells.iter().map(|cell| cell.load(Relaxed)).min().unwrap_or(EMPTY);
        loop {
            let lowest = Some(least(&self.floors)).filter(|floor| *floor != EMPTY)?;
            let (first, mut passed) = (turn / self.group_len, None);
            for index in (first..self.floors.len())
                .chain(0..first)
                .filter(|index| self.floors[*index].load(Relaxed) == lowest)
            {
                let mut alike = group(index).filter(|partition| self.get(*partition) <= lowest).peekable();
                if let Some(&partition) = alike.peek() {
                    passed = Some(partition);
                    if let found @ Some(_) = alike.find(|partition| index != first || *partition >= turn) {
                        return found;
                    }
                } else {
                    // The second pass finds a stamp that was lowered during the first.
                    self.floors[index].swap(least(&self.stamps[group(index)]), SeqCst);
                    self.floors[index].fetch_min(least(&self.stamps[group(index)]), SeqCst);
                }
            }
            if passed.is_some() {
                return passed;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use predis_types::{Rng, SplitMix64};

    #[test]
    fn the_lowest_is_the_one_that_reading_all_finds() {
        let mut rng = SplitMix64::new(1);
        for partitions in [1, 2, 7, 16, 50] {
            let tails = Tails::new(partitions);
            for _ in 0..5_000 {
                let [partition, turn, stamp] =
                    [partitions, partitions + 1, 20].map(|end| rng.below(end as u64) as usize);
                tails.set(partition, if stamp < 12 { stamp as u64 } else { EMPTY });
                let all =
                    (turn..partitions).chain(0..turn).filter(|partition| tails.get(*partition) != EMPTY);
                assert_eq!(tails.lowest(turn), all.min_by_key(|partition| tails.get(*partition)));
            }
        }
    }
}
