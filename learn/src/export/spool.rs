//! From events to files: batches wait in memory while the disk fails, old files go, and what is lost is counted.
//!
//! Does not know where events come from.

use std::collections::VecDeque;
use std::io;

use predis_proto::admin::AccessEvent;

use super::batch::Batch;
use super::folder::{ExportError, Folder};
use crate::time::Time;

/// A file is written early when it has so many events.
const BATCH_EVENTS: u64 = 1_000_000;

/// What files may take.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// For how long one is kept.
    pub keep_ms: u64,
    /// How much all may take of the disk; the newest is always kept.
    pub keep_bytes: u64,
    /// How much of the disk must stay free.
    pub free_bytes: u64,
    /// How much may wait in memory for the disk.
    pub waiting_bytes: usize,
}

/// What became of the events.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// The files that were written.
    pub files: u64,
    /// The events in them.
    pub written: u64,
    /// Those that were sampled and are in no file.
    pub dropped: u64,
}

/// A file that is not written yet.
struct Waiting {
    at_ms: u64,
    events: u64,
    bytes: Vec<u8>,
}

/// The way into one folder.
pub struct Spool {
    folder: Folder,
    key: [u8; 32],
    pub(super) limits: Limits,
    batch: Batch,
    waiting: VecDeque<Waiting>,
    counts: Counts,
}

impl Spool {
    /// One that encrypts with this key.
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

    /// Adds events of a node, before which so many were lost.
    pub(super) fn add(&mut self, node: u64, events: &[AccessEvent], lost: u64) {
        self.count_dropped(
            lost,
            "a node's sample buffer overflowed, a reply was lost, or another collector fetched them",
        );
        let failed = events.iter().filter(|event| self.batch.add(node, event).is_err()).count();
        self.count_dropped(failed as u64, "compression failed");
    }

    pub(super) fn is_batch_full(&self) -> bool {
        self.batch.events >= BATCH_EVENTS
    }

    /// Makes a file of what was added, writes all that waits, and removes what is too old or too much.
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
        // By the earlier of the two no jump of the clock, either way, removes a file before its time.
        let removed = self.remove_old(time.steady_ms().min(time.wall_ms()));
        written.and(removed.map_err(|error| ExportError::Io(self.folder.path.clone(), error)))
    }

    /// Gives up what still waits.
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
