//! A bounded buffer for the changes that are made to a partition while a backup reads it.
//!
//! The buffer is part of the primary's replication state and is dropped with that state. It does not interpret the changes.

use predis_changes::{Changes, Written};
use predis_replica::Row;

/// The maximum memory that the changes captured for one backup of one partition may use, in bytes.
pub(crate) const CAPTURE_LIMIT_BYTES: usize = 64 << 20;

/// The changes made to a partition since a backup began to read it.
pub(crate) struct ChangeCapture {
    changes: Changes,
    limit_bytes: usize,
    overflowed: bool,
}

impl ChangeCapture {
    /// Creates an empty buffer that holds at most `limit_bytes` of changes.
    pub(crate) fn new(limit_bytes: usize) -> ChangeCapture {
        ChangeCapture { changes: Changes::default(), limit_bytes, overflowed: false }
    }

    /// Appends a change. If the change exceeds the limit, the buffer discards all changes and ignores further ones, because
    /// an incomplete list is useless to the backup.
    pub(crate) fn add(&mut self, change: &Written<'_>) {
        if self.overflowed {
            return;
        }
        if self.changes.size_bytes() + change.size_bytes() > self.limit_bytes {
            self.overflowed = true;
            self.changes = Changes::default();
        } else {
            self.changes.push(change);
        }
    }

    /// Returns true if the changes exceeded the limit and were discarded.
    pub(crate) fn has_overflowed(&self) -> bool {
        self.overflowed
    }

    /// Returns the captured changes in the order in which they were made.
    pub(crate) fn into_changes(self) -> Changes {
        self.changes
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use predis_changes::Draft;
    use predis_types::TenantId;

    #[test]
    fn overflow_discards_all_changes() {
        let draft = Draft::default();
        let change = draft.of(TenantId(1), 0);
        // Each change takes four bytes: two of content and two for its length.
        let mut capture = ChangeCapture::new(8);
        capture.add(&change);
        capture.add(&change);
        assert!(!capture.has_overflowed());
        assert_eq!(capture.changes.len(), 2);
        capture.add(&change);
        assert!(capture.has_overflowed() && capture.into_changes().is_empty());
    }
}
