//! What a primary keeps and sends so that a replica that was absent can catch up without a full sync.

use super::{PrimaryStream, Stage};
use crate::stream::{EntryStore, EpochEnd};
use predis_types::Sequence;

impl<R: EntryStore> PrimaryStream<R> {
    /// Keeps up to `bytes` of already replicated entries, so that an absent replica can catch up later. Zero frees this backlog.
    pub fn keep_backlog(&mut self, bytes: usize, now: u64) {
        self.backlog_bytes = bytes;
        self.trim(now);
    }

    /// Changes how many bytes of entries are kept while no replica is behind or absent.
    pub fn keep_history(&mut self, bytes: usize, now: u64) {
        self.config.keep_bytes = bytes;
        self.trim(now);
    }

    /// Frees the backlog, and the entries that are kept only for replicas that writers do not wait for. Those replicas then
    /// need a full sync.
    pub fn shed(&mut self, now: u64) {
        self.backlog_bytes = 0;
        let unneeded = self.slowest_awaited(now).unwrap_or(self.log.last());
        self.log.trim(unneeded.min(self.committed.max(self.exposed)), self.config.keep_bytes);
    }

    /// Returns true if a replica that is expected to acknowledge soon still lacks entries, so that they cannot be freed yet.
    pub fn awaits_replica(&self, now: u64) -> bool {
        self.slowest_awaited(now).is_some_and(|matched| matched < self.log.last())
    }

    /// Returns the lowest position of the replicas that are expected to acknowledge their entries soon.
    fn slowest_awaited(&self, now: u64) -> Option<Sequence> {
        let awaited = self.peers.iter().filter(|(replica, peer)| {
            let can_continue = peer.matched >= self.log.base();
            let needs_log = match &peer.stage {
                Stage::Streaming => can_continue,
                // Keep entries for a full sync only once it has sent keys. Before that, restarting it costs nothing.
                Stage::FullSync(sync) => can_continue && sync.has_begun(),
                Stage::Unknown => self.may_be_in_sync(**replica),
                Stage::NeedsFullSync => false,
            };
            needs_log && !self.has_timed_out(peer, now) && !self.members.asynchronous.contains(replica)
        });
        awaited.map(|(_, peer)| peer.matched).min()
    }

    /// Lets the log grow to `bytes` for replicas that are behind or absent, if that is more than the configured `max_bytes`.
    pub fn allow_log_bytes(&mut self, bytes: usize) {
        self.allowed_bytes = bytes;
    }

    /// Whether [`PrimaryStream::append`] stores the content of a change, for a replica or for the backlog.
    pub fn records_changes(&self) -> bool {
        self.has_replicas() || self.backlog_bytes > 0
    }

    /// Returns where each epoch ends in the log, so that a replica can check whether its own log has diverged. The current epoch
    /// is listed even without entries, because a full sync labels the replica's position with the epoch in which it ran.
    pub(super) fn history(&self) -> Vec<EpochEnd> {
        let earlier = self.log.epoch_ends().filter(|end| end.epoch != self.epoch);
        earlier.chain([EpochEnd { epoch: self.epoch, last: self.log.last() }]).collect()
    }
}
