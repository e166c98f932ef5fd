//! Makes commits wait for the primary's own disk, and lets replicas wait for theirs.
//!
//! Replicas treat a committed entry as final. If a primary could lose one in a crash and then resume from its disk, it would
//! reuse the entry's sequence number, and those replicas would diverge.

use super::{Peer, PrimaryStream, Stage};
use crate::stream::EntryStore;
use predis_types::{Replica, Sequence};

impl<R: EntryStore> PrimaryStream<R> {
    /// Commits no further than `synced`, the last entry on this node's disk. `None` removes the limit. Returns true if the commit
    /// position has advanced.
    pub fn limit_commits(&mut self, synced: Option<Sequence>) -> bool {
        self.synced = synced;
        self.commit()
    }

    /// Like [`PrimaryStream::limit_commits`], but the limit also applies to the entries inherited from earlier epochs. Call it
    /// before the new primary is used, because the commit position may move back.
    pub fn limit_commits_from_start(&mut self, synced: Sequence) {
        self.committed = self.committed.min(synced);
        self.limit_commits(Some(synced));
    }

    /// Records that a replica cannot acknowledge the last message yet, because it is waiting for its disk.
    ///
    /// As after a lost reply, the next message only asks for the replica's position. But the primary keeps the entries that the
    /// replica needs, and lets it continue to join the in-sync set. Otherwise a slow disk would keep it out under steady writes.
    pub fn delayed(&mut self, replica: Replica, now: u64) {
        // Extend an in-sync replica's timeout only if writers wait for the disks too. Otherwise writes continue without the
        // replica, and only the timeout limits how many of them a failover to it can lose.
        if self.waits_for_disk() || !self.may_be_in_sync(replica) {
            self.restart_ack_timer(replica, now);
        }
        let Some(peer) = self.peers.get_mut(&replica) else { return };
        let Peer { sent_to_end, is_joining, .. } = *peer;
        let was_streaming = peer.awaits_disk || peer.stage == Stage::Streaming;
        self.last_session += 1;
        peer.start_session(self.last_session);
        peer.awaiting_ack_since.get_or_insert(now);
        peer.sent_to_end = sent_to_end;
        peer.is_joining = is_joining;
        peer.awaits_disk = was_streaming;
    }

    /// Returns true if every in-sync replica has every entry, even if some entries are not yet on this node's disk.
    pub fn is_replicated(&self) -> bool {
        self.peers.iter().all(|(replica, peer)| !self.may_be_in_sync(*replica) || peer.matched == self.last())
    }

    /// Returns true if commits wait for this node's disk.
    #[inline]
    pub fn waits_for_disk(&self) -> bool {
        self.synced.is_some()
    }
}
