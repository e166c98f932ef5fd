//! Makes commits wait for the primary's own disk.
//!
//! Replicas treat a committed entry as final. If a primary could lose one in a crash and then resume from its disk, it would
//! reuse the entry's sequence number, and those replicas would diverge.

use super::Lead;
use crate::stream::Row;
use predis_types::Sequence;

impl<R: Row> Lead<R> {
    /// Commits no further than `synced`, the last entry on this node's disk. `None` removes the limit. Returns true if the commit
    /// position has advanced.
    pub fn limit_commits(&mut self, synced: Option<Sequence>) -> bool {
        self.synced = synced;
        self.commit()
    }

    /// Like [`Lead::limit_commits`], but the limit also applies to the entries inherited from earlier epochs. Call it before the
    /// new primary is used, because the commit position may move back.
    pub fn limit_commits_from_start(&mut self, synced: Sequence) {
        self.committed = self.committed.min(synced);
        self.limit_commits(Some(synced));
    }

    /// Returns true if commits wait for this node's disk.
    #[inline]
    pub fn waits_for_disk(&self) -> bool {
        self.synced.is_some()
    }
}
