//! What a primary keeps and sends so that a replica that was absent can catch up without a full sync.

use super::Lead;
use crate::stream::{EpochEnd, Row};

impl<R: Row> Lead<R> {
    /// Keeps up to `bytes` of entries that every present replica already has. Zero releases the backlog.
    pub fn keep_backlog(&mut self, bytes: usize, now: u64) {
        self.backlog_bytes = bytes;
        self.trim(now);
    }

    /// Lets the log grow to `bytes` for replicas that are behind or absent, if that is more than the configured `most_bytes`.
    pub fn allow_log_bytes(&mut self, bytes: usize) {
        self.allowed_bytes = bytes;
    }

    /// Whether [`Lead::append`] stores the content of a change, for a replica or for the backlog.
    pub fn records_changes(&self) -> bool {
        self.has_followers() || self.backlog_bytes > 0
    }

    /// Where each epoch ends in the log. The current epoch is listed even if it has no entry yet, because a replica
    /// that had a full sync knows its position by that epoch.
    pub(super) fn history(&self) -> Vec<EpochEnd> {
        let earlier = self.log.epoch_ends().filter(|end| end.epoch != self.epoch);
        earlier.chain([EpochEnd { epoch: self.epoch, last: self.log.last() }]).collect()
    }
}
