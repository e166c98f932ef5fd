//! Turns events into files. Batches wait in memory while the disk fails, old files are removed, and lost events are counted.

use std::collections::VecDeque;
use std::io;

use predis_proto::admin::AccessEvent;

use super::batch::Batch;
use super::folder::{ExportError, Folder};
use crate::time::Time;

/// A file is written early once it has this many events.
const BATCH_EVENTS: u64 = 1_000_000;

/// The limits on the files.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// The retention time of a file.
    pub keep_ms: u64,
    /// The maximum size of all files. The newest is always kept.
    pub keep_bytes: u64,
    /// The disk space that must stay free.
    pub free_bytes: u64,
    /// The maximum size of the files that wait in memory.
    pub waiting_bytes: usize,
}

/// The results of an export.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// The files that were written.
    pub files: u64,
    /// The events in them.
    pub written: u64,
    /// The events that were sampled, but are in no file.
    pub dropped: u64,
}

/// A file that is not written yet.
struct Waiting {
    at_ms: u64,
    events: u64,
    bytes: Vec<u8>,
}

/// Writes events to one folder.
pub struct Spool {
    folder: Folder,
    key: [u8; 32],
    pub(super) limits: Limits,
    batch: Batch,
    waiting: VecDeque<Waiting>,
    counts: Counts,
}

impl Spool {
    /// Creates a spool that encrypts with this key.
    pub fn new(folder: Folder, key: [u8; 32], limits: Limits) -> Spool {
        Spool {
            folder,
            key,
            limits,
            batch: Batch::default(),
            waiting: VecDeque::new(),
            counts: Counts::default(),
        }
    }

    /// Adds the events of a node that samples one key in `one_in`. `lost` is the number that it has dropped before them.
    pub(super) fn add(&mut self, node: u64, one_in: u32, events: &[AccessEvent], lost: u64) {
        self.count_dropped(
            lost,
            "a node's sample buffer overflowed, a reply was lost, or another collector fetched them",
        );
        let failed = events.iter().filter(|event| self.batch.add(node, one_in, event).is_err()).count();
        self.count_dropped(failed as u64, "compression failed");
    }

    pub(super) fn is_batch_full(&self) -> bool {
        self.batch.events >= BATCH_EVENTS
    }

    /// Ends the current batch, writes all waiting files, and removes those that exceed the limits.
    pub(super) fn close_batch(&mut self, time: &Time) -> Result<(), ExportError> {
        let events = self.batch.events;
        if events > 0 {
            match std::mem::take(&mut self.batch).seal(&self.key) {
                Ok(bytes) => self.waiting.push_back(Waiting { at_ms: time.wall_ms(), events, bytes }),
                Err(error) => self.count_dropped(events, &error.to_string()),
            }
        }
        let written = self.write();
        while self.waiting.iter().map(|file| file.bytes.len()).sum::<usize>() > self.limits.waiting_bytes
            && let Some(oldest) = self.waiting.pop_front()
        {
            self.count_dropped(oldest.events, "the in-memory buffer of unwritten files is full");
        }
        // With the earlier of the two times, no jump of the clock removes a file too soon.
        let removed = self.remove_old(time.steady_ms().min(time.wall_ms()));
        written.and(removed.map_err(|error| ExportError::Io(self.folder.path.clone(), error)))
    }

    /// Drops the files that are still waiting.
    pub(super) fn finish(mut self) -> Counts {
        self.count_dropped(
            self.waiting.iter().map(|file| file.events).sum(),
            "they could not be written to disk before shutdown",
        );
        self.counts
    }

    fn write(&mut self) -> Result<(), ExportError> {
        let failed = |error| ExportError::Io(self.folder.path.clone(), error);
        while let Some(Waiting { at_ms, events, bytes }) = self.waiting.front() {
            if self.folder.free_bytes().map_err(failed)?
                < self.limits.free_bytes.saturating_add(bytes.len() as u64)
            {
                return Err(ExportError::Full(self.folder.path.clone(), self.limits.free_bytes));
            }
            let file = self.folder.write(*at_ms, bytes).map_err(failed)?;
            tracing::info!(file, events, "access log written");
            self.counts.files += 1;
            self.counts.written += events;
            self.waiting.pop_front();
        }
        Ok(())
    }

    fn remove_old(&self, now_ms: u64) -> io::Result<()> {
        let mut size_bytes = 0;
        for (newer, log) in self.folder.logs()?.iter().rev().enumerate() {
            size_bytes += log.size_bytes;
            if now_ms.saturating_sub(log.at_ms) > self.limits.keep_ms
                || newer > 0 && size_bytes > self.limits.keep_bytes
            {
                self.folder.remove(&log.name)?;
            }
        }
        Ok(())
    }

    fn count_dropped(&mut self, events: u64, why: &str) {
        if events > 0 {
            self.counts.dropped += events;
            tracing::warn!(events, total = self.counts.dropped, "events were dropped: {why}");
        }
    }
}
