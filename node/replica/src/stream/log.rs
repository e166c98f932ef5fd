//! The entries of one partition that are kept: a run without gaps, at both ends of a stream.
//!
//! Does not know what an entry says, nor which entries are committed.

use super::{Entries, EpochEnd, Row};
use predis_types::{Epoch, Sequence};

/// Entries `base + 1 ..= last`, in order.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Log<R> {
    base: u64,
    /// The epoch of the entry at `base`, or a later one in which it was the last.
    base_epoch: Epoch,
    entries: Entries<R>,
}

impl<R: Row> Log<R> {
    /// No entries; the next one is `base + 1`, and `base` was the last one in this epoch.
    pub(super) fn new(base: Sequence, base_epoch: Epoch) -> Log<R> {
        Log { base: base.0, base_epoch, entries: Entries::default() }
    }

    /// The sequence before the first entry that is kept.
    pub(super) fn base(&self) -> Sequence {
        Sequence(self.base)
    }

    /// The sequence of the last entry; the base when there is none.
    pub(super) fn last(&self) -> Sequence {
        Sequence(self.base + self.entries.len() as u64)
    }

    /// The epoch of the last entry, or, of one that came as a copy, that in which it came.
    pub(super) fn last_epoch(&self) -> Epoch {
        self.entries.last_epoch().unwrap_or(self.base_epoch)
    }

    /// Returns the epoch of the entry at `sequence`, which must be the base or an entry that is kept.
    pub(super) fn epoch_at(&self, sequence: Sequence) -> Epoch {
        self.epochs(sequence).next().unwrap_or(self.base_epoch)
    }

    /// Where the base's epoch and each later one end, in order.
    pub(super) fn epoch_ends(&self) -> impl Iterator<Item = EpochEnd> {
        let ends = self.entries.runs().iter().scan(self.base, |last, run| {
            *last += run.count;
            Some(EpochEnd { epoch: run.epoch, last: Sequence(*last) })
        });
        std::iter::once(EpochEnd { epoch: self.base_epoch, last: self.base() }).chain(ends)
    }

    /// The memory of all entries, in bytes.
    pub(super) fn size_bytes(&self) -> usize {
        self.entries.row().size_bytes()
    }

    /// The memory of the largest entry, in bytes, if that is much.
    pub(super) fn largest_bytes(&self) -> usize {
        self.entries.row().largest_bytes()
    }

    /// Adds an entry, which `write` writes.
    pub(super) fn push(&mut self, epoch: Epoch, write: impl FnOnce(&mut R)) {
        self.entries.push(epoch, write);
    }

    /// Adds others from the one at `from` on.
    pub(super) fn append(&mut self, others: &Entries<R>, from: usize) {
        self.entries.append(others, from);
    }

    /// Counts an entry of an epoch that nobody will ever ask for.
    pub(super) fn skip(&mut self, epoch: Epoch) {
        (self.base, self.base_epoch) = (self.last().next().0, epoch);
        if !self.entries.is_empty() {
            self.entries = Entries::default();
        }
    }

    /// The epoch of each entry from `first` on, if that one is kept.
    pub(super) fn epochs(&self, first: Sequence) -> impl Iterator<Item = Epoch> {
        let index = first.0.checked_sub(self.base + 1).and_then(|index| usize::try_from(index).ok());
        self.entries.epochs(index.unwrap_or(usize::MAX))
    }

    /// A copy of the entries from `first` on that are kept: up to `last`, and no more than `room_bytes` of them, but one at
    /// least where there is one.
    pub(super) fn copy(&self, first: Sequence, last: Sequence, room_bytes: usize) -> Entries<R> {
        let first = first.0.max(self.base + 1);
        let count = |upto: u64| usize::try_from(upto.saturating_sub(first)).unwrap_or(usize::MAX);
        let from = usize::try_from(first - self.base - 1).unwrap_or(usize::MAX);
        self.entries.copy(from, count(last.0.saturating_add(1)), room_bytes)
    }

    /// Forgets everything behind `last`.
    pub(super) fn truncate(&mut self, last: Sequence) {
        let len = last.0.saturating_sub(self.base);
        if len < self.entries.len() as u64 {
            self.entries.truncate(len as usize);
        }
    }

    /// Forgets the oldest entries, none behind `upto`, until no more than `keep_bytes` are left.
    pub(super) fn trim(&mut self, upto: Sequence, keep_bytes: usize) {
        let most = usize::try_from(upto.0.saturating_sub(self.base)).unwrap_or(usize::MAX);
        if self.size_bytes() > keep_bytes
            && let Some((gone, epoch)) = self.entries.trim(most, keep_bytes)
        {
            (self.base, self.base_epoch) = (self.base + gone, epoch);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keeps_a_run_and_forgets_at_both_ends() {
        let mut log = Log::new(Sequence(5), Epoch(0));
        (6..=9).for_each(|entry| log.push(Epoch(entry / 8), |row: &mut Vec<u64>| row.push(entry)));
        assert_eq!((log.base(), log.last(), log.size_bytes()), (Sequence(5), Sequence(9), 4));
        let epochs = [5, 6, 7, 8, 9, 10].map(|at| log.epochs(Sequence(at)).next().map(|epoch| epoch.0));
        assert_eq!(epochs, [None, Some(0), Some(0), Some(1), Some(1), None]);
        let from = |log: &Log<Vec<u64>>, first, last, room| {
            let copy = log.copy(Sequence(first), Sequence(last), room);
            let runs: Vec<_> = copy.runs().iter().map(|run| (run.epoch.0, run.count)).collect();
            (copy.into_row(), runs)
        };
        assert_eq!(from(&log, 8, u64::MAX, 9), (vec![8, 9], vec![(1, 2)]));
        assert_eq!(from(&log, 1, 8, 9), (vec![6, 7, 8], vec![(0, 2), (1, 1)]));
        assert_eq!(from(&log, 7, 9, 2), (vec![7, 8], vec![(0, 1), (1, 1)]));
        assert_eq!(from(&log, 7, 9, 0), (vec![7], vec![(0, 1)]), "one at least");
        assert_eq!(from(&log, 10, 12, 9), (vec![], vec![]));
        log.truncate(Sequence(8));
        log.trim(Sequence(7), 0);
        assert_eq!((log.base(), log.last(), log.size_bytes()), (Sequence(7), Sequence(8), 1));
        log.trim(Sequence(100), 1);
        assert_eq!(log.base(), Sequence(7), "within what may be kept");
        assert_eq!(log.last_epoch(), Epoch(1));
        log.truncate(Sequence(7));
        assert_eq!(log.last_epoch(), Epoch(0), "that of an entry that is kept no more");
        log.skip(Epoch(2));
        assert_eq!((log.base(), log.last(), log.size_bytes()), (Sequence(8), Sequence(8), 0));
        assert_eq!(log.last_epoch(), Epoch(2));
    }
}
