//! A partition's in-memory replication log, on the primary or a replica. Its owner tracks the commit position.

use super::{Entries, EntryStore, EpochEnd};
use predis_types::{Epoch, Sequence};

/// A partition's in-memory replication log, which holds the entries with sequence numbers `base + 1 ..= last`.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Log<R> {
    base: u64,
    /// The epoch of the entry at `base`, or a later epoch in which that entry was the end of the log.
    base_epoch: Epoch,
    entries: Entries<R>,
}

impl<R: EntryStore> Log<R> {
    /// Creates an empty log whose next entry is `base + 1`.
    pub(super) fn new(base: Sequence, base_epoch: Epoch) -> Log<R> {
        Log { base: base.0, base_epoch, entries: Entries::default() }
    }

    /// Returns the sequence number just before the first stored entry.
    pub(super) fn base(&self) -> Sequence {
        Sequence(self.base)
    }

    /// Returns the sequence number of the last entry, or the base if the log is empty.
    pub(super) fn last(&self) -> Sequence {
        Sequence(self.base + self.entries.len() as u64)
    }

    /// Returns the epoch of the last entry. Directly after a full sync, that is the epoch of the sync.
    pub(super) fn last_epoch(&self) -> Epoch {
        self.entries.last_epoch().unwrap_or(self.base_epoch)
    }

    /// Returns the epoch of the entry at `sequence`, which must be in `base..=last`.
    pub(super) fn epoch_at(&self, sequence: Sequence) -> Epoch {
        self.epochs(sequence).next().unwrap_or(self.base_epoch)
    }

    /// Returns the position at which each epoch ends in this log, in order, starting with `base_epoch`.
    pub(super) fn epoch_ends(&self) -> impl Iterator<Item = EpochEnd> {
        let ends = self.entries.runs().iter().scan(self.base, |last, run| {
            *last += run.count;
            Some(EpochEnd { epoch: run.epoch, last: Sequence(*last) })
        });
        std::iter::once(EpochEnd { epoch: self.base_epoch, last: self.base() }).chain(ends)
    }

    /// Returns the total size of the entries, in bytes.
    pub(super) fn size_bytes(&self) -> usize {
        self.entries.payloads().size_bytes()
    }

    /// Returns the size of the largest entry if it is about 1 MiB or more, and 0 otherwise.
    pub(super) fn largest_bytes(&self) -> usize {
        self.entries.payloads().largest_bytes()
    }

    /// Appends one entry, whose payload `write` must add to the store.
    pub(super) fn push(&mut self, epoch: Epoch, write: impl FnOnce(&mut R)) {
        self.entries.push(epoch, write);
    }

    /// Appends the entries of `others`, starting at index `from`.
    pub(super) fn append(&mut self, others: &Entries<R>, from: usize) {
        self.entries.append(others, from);
    }

    /// Advances the sequence number for an entry that no replica needs. This empties the log, which cannot have gaps.
    pub(super) fn skip(&mut self, epoch: Epoch) {
        self.base = self.last().next().0;
        self.base_epoch = epoch;
        if !self.entries.is_empty() {
            self.entries = Entries::default();
        }
    }

    /// Returns the epoch of each entry from `first` on, or nothing if `first` is not stored.
    pub(super) fn epochs(&self, first: Sequence) -> impl Iterator<Item = Epoch> {
        let index = first.0.checked_sub(self.base + 1).and_then(|index| usize::try_from(index).ok());
        self.entries.epochs(index.unwrap_or(usize::MAX))
    }

    /// Copies the stored entries in `first..=last`, up to `max_bytes`. The first entry may exceed that limit.
    pub(super) fn copy(&self, first: Sequence, last: Sequence, max_bytes: usize) -> Entries<R> {
        let first = first.0.max(self.base + 1);
        let count = |upto: u64| usize::try_from(upto.saturating_sub(first)).unwrap_or(usize::MAX);
        let from = usize::try_from(first - self.base - 1).unwrap_or(usize::MAX);
        self.entries.copy(from, count(last.0.saturating_add(1)), max_bytes)
    }

    /// Drops the entries after `last`.
    pub(super) fn truncate(&mut self, last: Sequence) {
        let len = last.0.saturating_sub(self.base);
        if len < self.entries.len() as u64 {
            self.entries.truncate(len as usize);
        }
    }

    /// Drops the oldest entries until at most `keep_bytes` remain, but none after `upto`.
    pub(super) fn trim(&mut self, upto: Sequence, keep_bytes: usize) {
        let max_count = usize::try_from(upto.0.saturating_sub(self.base)).unwrap_or(usize::MAX);
        if self.size_bytes() > keep_bytes
            && let Some((dropped, epoch)) = self.entries.trim(max_count, keep_bytes)
        {
            self.base += dropped;
            self.base_epoch = epoch;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn copies_ranges_and_drops_entries_at_both_ends() {
        let mut log = Log::new(Sequence(5), Epoch(0));
        (6..=9).for_each(|entry| log.push(Epoch(entry / 8), |payloads: &mut Vec<u64>| payloads.push(entry)));
        assert_eq!((log.base(), log.last(), log.size_bytes()), (Sequence(5), Sequence(9), 4));
        let epochs = [5, 6, 7, 8, 9, 10].map(|at| log.epochs(Sequence(at)).next().map(|epoch| epoch.0));
        assert_eq!(epochs, [None, Some(0), Some(0), Some(1), Some(1), None]);
        let from = |log: &Log<Vec<u64>>, first, last, max_bytes| {
            let copy = log.copy(Sequence(first), Sequence(last), max_bytes);
            let runs: Vec<_> = copy.runs().iter().map(|run| (run.epoch.0, run.count)).collect();
            (copy.into_payloads(), runs)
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
