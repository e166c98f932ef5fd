//! Entries that follow one another: what they say, and of which epochs they are.
//!
//! Does not know their sequences.

use super::Row;
use predis_types::Epoch;
use smallvec::SmallVec;

/// Entries of one epoch, one behind the other.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Run {
    /// The epoch of the primary that made them. (epoch, sequence) names an entry for good.
    pub epoch: Epoch,
    /// How many.
    pub count: u64,
}

/// Changes in order.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Entries<R> {
    /// In order, none empty: mostly there is one.
    runs: SmallVec<[Run; 1]>,
    row: R,
}

impl<R: Row> Entries<R> {
    /// What they say, and of which epochs they are; `None` where these are not as many.
    pub fn new(runs: impl IntoIterator<Item = Run>, row: R) -> Option<Entries<R>> {
        let mut entries = Entries { runs: SmallVec::new(), row };
        let mut left = entries.row.len() as u64;
        for Run { epoch, count } in runs {
            left = left.checked_sub(count)?;
            entries.count(epoch, count);
        }
        (left == 0).then_some(entries)
    }

    /// How many there are.
    pub fn len(&self) -> usize {
        self.row.len()
    }

    /// Whether there are none.
    pub fn is_empty(&self) -> bool {
        self.row.is_empty()
    }

    /// Of which epochs they are, in order.
    pub fn runs(&self) -> &[Run] {
        &self.runs
    }

    /// What they say.
    pub fn row(&self) -> &R {
        &self.row
    }

    /// What they say, alone.
    pub fn into_row(self) -> R {
        self.row
    }

    /// The epoch of each from the one at `from` on.
    pub(super) fn epochs(&self, from: usize) -> impl Iterator<Item = Epoch> {
        self.runs_from(from, self.len()).flat_map(|run| (0..run.count).map(move |_| run.epoch))
    }

    /// The epoch of the last one.
    pub(super) fn last_epoch(&self) -> Option<Epoch> {
        self.runs.last().map(|run| run.epoch)
    }

    /// Adds one, which `write` writes.
    pub fn push(&mut self, epoch: Epoch, write: impl FnOnce(&mut R)) {
        let before = self.row.len();
        write(&mut self.row);
        debug_assert_eq!(self.row.len(), before + 1, "an entry is one");
        self.count(epoch, 1);
    }

    /// Adds others from the one at `from` on.
    pub fn append(&mut self, others: &Entries<R>, from: usize) {
        others.runs_from(from, others.len()).for_each(|run| self.count(run.epoch, run.count));
        self.row.append(&others.row, from);
    }

    /// A copy of some, as [`Row::copy`] chooses them.
    pub(super) fn copy(&self, from: usize, most: usize, room_bytes: usize) -> Entries<R> {
        let row = self.row.copy(from, most, room_bytes);
        let mut entries = Entries { runs: SmallVec::new(), row };
        self.runs_from(from, entries.len()).for_each(|run| entries.count(run.epoch, run.count));
        entries
    }

    /// Forgets all but the first `len`.
    pub(super) fn truncate(&mut self, len: usize) {
        let mut gone = self.len().saturating_sub(len) as u64;
        self.row.truncate(len);
        while gone > 0
            && let Some(run) = self.runs.last_mut()
        {
            let goes = run.count.min(gone);
            (run.count, gone) = (run.count - goes, gone - goes);
            if run.count == 0 {
                self.runs.pop();
            }
        }
    }

    /// Forgets the first ones, as [`Row::trim`] chooses them: how many, and the epoch of the last of them.
    pub(super) fn trim(&mut self, most: usize, keep_bytes: usize) -> Option<(u64, Epoch)> {
        let gone = self.row.trim(most, keep_bytes) as u64;
        let (mut left, mut epoch, mut over) = (gone, None, 0);
        for run in &mut self.runs {
            if left == 0 {
                break;
            }
            let goes = run.count.min(left);
            (run.count, left, epoch) = (run.count - goes, left - goes, Some(run.epoch));
            over += usize::from(run.count == 0);
        }
        self.runs.drain(..over);
        Some((gone, epoch?))
    }

    /// Of which epochs those are from the one at `from` on, `most` at most.
    fn runs_from(&self, from: usize, most: usize) -> impl Iterator<Item = Run> {
        let (mut skipped, mut left) = (from as u64, most as u64);
        self.runs.iter().map(move |run| {
            let skips = run.count.min(skipped);
            let count = (run.count - skips).min(left);
            (skipped, left) = (skipped - skips, left - count);
            Run { epoch: run.epoch, count }
        })
    }

    fn count(&mut self, epoch: Epoch, count: u64) {
        match self.runs.last_mut() {
            _ if count == 0 => {}
            Some(run) if run.epoch == epoch => run.count += count,
            _ => self.runs.push(Run { epoch, count }),
        }
    }
}
