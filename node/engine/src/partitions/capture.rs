//! A bounded buffer for the changes that are made to a partition while a backup or a snapshot reads it.
//!
//! The buffer is part of the replica's replication state and is dropped with that state. It does not interpret the changes.

use predis_changes::Changes;
use predis_replica::EntryStore;

/// Who reads a partition, which determines when the captured changes are consumed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ReaderKind {
    /// A backup that receives the changes only after the last page.
    BufferedBackup,
    /// A backup that receives changes between the pages.
    StreamedBackup,
    /// A snapshot for the node's own disk, which also receives changes between the pages.
    Snapshot,
}

impl ReaderKind {
    /// Returns true if the reader consumes changes while it reads pages.
    pub(crate) fn streams_changes(self) -> bool {
        self != ReaderKind::BufferedBackup
    }

    /// Returns true if the two readers cannot read a partition at the same time. One backup and one snapshot can.
    pub(crate) fn excludes(self, other: ReaderKind) -> bool {
        (self == ReaderKind::Snapshot) == (other == ReaderKind::Snapshot)
    }
}

/// The changes to a partition that its reader has not consumed yet.
pub(crate) struct ChangeCapture {
    /// The reader for which the changes are captured.
    pub(crate) kind: ReaderKind,
    changes: Changes,
    /// The size of the changes that the reader has taken out but still holds in memory.
    held_bytes: usize,
    /// The size of the largest of those changes, if it is large.
    largest_held_bytes: usize,
    limit_bytes: usize,
    overflowed: bool,
}

impl ChangeCapture {
    /// Creates an empty buffer that allows at most `limit_bytes` of pending changes. The largest change does not count, so
    /// that a single large value cannot end a read.
    pub(crate) fn new(kind: ReaderKind, limit_bytes: usize) -> ChangeCapture {
        ChangeCapture {
            kind,
            changes: Changes::default(),
            held_bytes: 0,
            largest_held_bytes: 0,
            limit_bytes,
            overflowed: false,
        }
    }

    /// Appends changes. If they exceed the limit, the buffer discards all changes and ignores further ones, because an incomplete
    /// list is useless to the reader.
    pub(crate) fn extend(&mut self, changes: &Changes) {
        if !self.overflowed {
            self.changes.append(changes, 0);
            self.enforce_limit();
        }
    }

    fn enforce_limit(&mut self) {
        let largest_bytes = self.changes.largest_bytes().max(self.largest_held_bytes);
        if self.pending_bytes() > self.limit_bytes.saturating_add(largest_bytes) {
            self.overflow();
        }
    }

    /// Discards all changes, and ignores further ones.
    pub(crate) fn overflow(&mut self) {
        self.overflowed = true;
        self.changes = Changes::default();
    }

    fn pending_bytes(&self) -> usize {
        self.changes.size_bytes() + self.held_bytes
    }

    /// Returns the size of the pending changes if delaying writers would let the reader catch up, and 0 otherwise.
    pub(crate) fn backpressure_bytes(&self) -> usize {
        if self.kind.streams_changes() && !self.overflowed { self.pending_bytes() } else { 0 }
    }

    /// Returns true if the changes exceeded the limit and were discarded.
    pub(crate) fn has_overflowed(&self) -> bool {
        self.overflowed
    }

    /// Moves the captured changes into `held` if the reader has consumed all earlier ones. This copies nothing, so it is
    /// cheap under the partition's lock. What `held` contains counts as pending until the next call.
    pub(crate) fn refill(&mut self, held: &mut Changes) {
        if held.is_empty() {
            *held = std::mem::take(&mut self.changes);
        }
        self.held_bytes = held.size_bytes();
        self.largest_held_bytes = held.largest_bytes();
    }

    /// Returns the changes that have not been taken out, in the order in which they were made.
    pub(crate) fn into_changes(self) -> Changes {
        self.changes
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use predis_changes::ChangeEncoder;
    use predis_shard::{Effect, Value};
    use predis_types::TenantId;

    fn change_of(draft: &ChangeEncoder) -> Changes {
        let mut changes = Changes::default();
        changes.push(&draft.as_change(TenantId(1), 0));
        changes
    }

    #[test]
    fn overflow_discards_all_changes() {
        let change = change_of(&ChangeEncoder::default());
        // Each change takes four bytes: two of content and two for its length.
        let mut capture = ChangeCapture::new(ReaderKind::StreamedBackup, 8);
        capture.extend(&change);
        capture.extend(&change);
        assert!(!capture.has_overflowed());
        assert_eq!(capture.changes.len(), 2);
        capture.extend(&change);
        assert_eq!(capture.backpressure_bytes(), 0, "a failed read must not delay writers");
        assert!(capture.has_overflowed() && capture.into_changes().is_empty());
    }

    #[test]
    fn changes_are_pending_until_the_reader_has_consumed_them() {
        let change = change_of(&ChangeEncoder::default());
        let mut capture = ChangeCapture::new(ReaderKind::Snapshot, 8);
        let mut held = Changes::default();
        for _ in 0..100 {
            capture.extend(&change);
            capture.refill(&mut held);
            assert_eq!(capture.backpressure_bytes(), 4);
            assert_eq!(held.take(usize::MAX).len(), 1);
            capture.refill(&mut held);
            assert_eq!(capture.backpressure_bytes(), 0);
        }
        assert!(!capture.has_overflowed());
    }

    #[test]
    fn one_change_may_be_larger_than_the_limit() {
        let value = vec![0; 2 << 20];
        let mut draft = ChangeEncoder::default();
        draft
            .add(&Effect::Set { key: &b"k"[..], value: Value::String(&value[..]), expire_at_ms: None }, None);
        let mut capture = ChangeCapture::new(ReaderKind::BufferedBackup, 1_000);
        capture.extend(&change_of(&draft));
        assert!(!capture.has_overflowed());
        assert_eq!(capture.backpressure_bytes(), 0, "delaying writers cannot help this reader");
        capture.extend(&change_of(&draft));
        assert!(capture.has_overflowed());
    }
}
