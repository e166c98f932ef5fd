//! Consecutive log entries: their payloads, and their run-length encoded epochs. The owner tracks the sequence numbers.

use super::EntryStore;
use predis_types::Epoch;
use smallvec::SmallVec;

/// A run of consecutive entries of the same epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Run {
    /// The epoch of the primary that created the entries. An epoch and a sequence number identify an entry uniquely.
    pub epoch: Epoch,
    /// The number of entries.
    pub count: u64,
}

/// Consecutive log entries with their epochs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Entries<R> {
    /// The entries' epochs, run-length encoded in log order. No run is empty, and usually there is only one.
    runs: SmallVec<Run, 1>,
    payloads: R,
}

impl<R: EntryStore> Entries<R> {
    /// Combines payloads with their epochs. Returns `None` if the runs do not add up to the number of payloads.
    pub fn new(runs: impl IntoIterator<Item = Run>, payloads: R) -> Option<Entries<R>> {
        let mut entries = Entries { runs: SmallVec::new(), payloads };
        let mut left = entries.payloads.len() as u64;
        for Run { epoch, count } in runs {
            left = left.checked_sub(count)?;
            entries.push_run(epoch, count);
        }
        (left == 0).then_some(entries)
    }

    /// Returns the number of entries.
    pub fn len(&self) -> usize {
        self.payloads.len()
    }

    /// Returns true if there are no entries.
    pub fn is_empty(&self) -> bool {
        self.payloads.is_empty()
    }

    /// Returns the entries' epochs, as runs in log order.
    pub fn runs(&self) -> &[Run] {
        &self.runs
    }

    /// Returns the entries' payloads.
    pub fn payloads(&self) -> &R {
        &self.payloads
    }

    /// Returns the payloads, and discards the epochs.
    pub fn into_payloads(self) -> R {
        self.payloads
    }

    /// Returns the epoch of each entry, starting at index `from`.
    pub(super) fn epochs(&self, from: usize) -> impl Iterator<Item = Epoch> {
        self.runs_from(from, self.len()).flat_map(|run| (0..run.count).map(move |_| run.epoch))
    }

    /// Returns the epoch of the last entry.
    pub(super) fn last_epoch(&self) -> Option<Epoch> {
        self.runs.last().map(|run| run.epoch)
    }

    /// Appends one entry, whose payload `write` must add to the store.
    pub fn push(&mut self, epoch: Epoch, write: impl FnOnce(&mut R)) {
        let before = self.payloads.len();
        write(&mut self.payloads);
        debug_assert_eq!(self.payloads.len(), before + 1, "`write` must add exactly one payload");
        self.push_run(epoch, 1);
    }

    /// Appends the entries of `others`, starting at index `from`.
    pub fn append(&mut self, others: &Entries<R>, from: usize) {
        others.runs_from(from, others.len()).for_each(|run| self.push_run(run.epoch, run.count));
        self.payloads.append(&others.payloads, from);
    }

    /// Copies up to `max_count` entries and `max_bytes`, starting at index `from`. The first entry may exceed `max_bytes`.
    pub(super) fn copy(&self, from: usize, max_count: usize, max_bytes: usize) -> Entries<R> {
        let payloads = self.payloads.copy(from, max_count, max_bytes);
        let mut entries = Entries { runs: SmallVec::new(), payloads };
        self.runs_from(from, entries.len()).for_each(|run| entries.push_run(run.epoch, run.count));
        entries
    }

    /// Drops all but the first `len` entries.
    pub(super) fn truncate(&mut self, len: usize) {
        let mut dropped = self.len().saturating_sub(len) as u64;
        self.payloads.truncate(len);
        while dropped > 0
            && let Some(run) = self.runs.last_mut()
        {
            let from_run = run.count.min(dropped);
            run.count -= from_run;
            dropped -= from_run;
            if run.count == 0 {
                self.runs.pop();
            }
        }
    }

    /// Drops the oldest entries, like [`EntryStore::trim`]. If any were dropped, returns their number and the last one's epoch.
    pub(super) fn trim(&mut self, max_count: usize, keep_bytes: usize) -> Option<(u64, Epoch)> {
        let dropped = self.payloads.trim(max_count, keep_bytes) as u64;
        let mut left = dropped;
        let mut epoch = None;
        let mut emptied_runs = 0;
        for run in &mut self.runs {
            if left == 0 {
                break;
            }
            let from_run = run.count.min(left);
            run.count -= from_run;
            left -= from_run;
            epoch = Some(run.epoch);
            emptied_runs += usize::from(run.count == 0);
        }
        self.runs.drain(..emptied_runs);
        Some((dropped, epoch?))
    }

    /// Returns the run-length encoded epochs of up to `max_count` entries, starting at index `from`.
    fn runs_from(&self, from: usize, max_count: usize) -> impl Iterator<Item = Run> {
        let mut skipped = from as u64;
        let mut left = max_count as u64;
        self.runs.iter().map(move |run| {
            let skips = run.count.min(skipped);
            let count = (run.count - skips).min(left);
            skipped -= skips;
            left -= count;
            Run { epoch: run.epoch, count }
        })
    }

    fn push_run(&mut self, epoch: Epoch, count: u64) {
        match self.runs.last_mut() {
            _ if count == 0 => {}
            Some(run) if run.epoch == epoch => run.count += count,
            _ => self.runs.push(Run { epoch, count }),
        }
    }
}
