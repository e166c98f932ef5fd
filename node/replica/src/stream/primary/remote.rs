//! What a primary does differently for a replica in another region, whose link may be too slow for the writes.

use super::{Peer, PrimaryStream, Stage};
use crate::stream::EntryStore;
use predis_types::Replica;
use std::mem::take;

/// What a sender needs to know about one partition to share a link between changes and full syncs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RemoteStatus {
    /// The size of the entries that were appended since the last poll, whether or not they are sent.
    pub written_bytes: u64,
    /// Whether the log has dropped unsent entries since the last poll, so that the replica needs a full sync.
    pub has_overrun: bool,
    /// The index of the page that a full sync could send now. Page 0 erases the replica's data.
    pub next_page: Option<u64>,
}

impl<R: EntryStore> PrimaryStream<R> {
    /// Records that a replica is in another region, and returns its status, or `None` if it is unknown. Call it before requesting
    /// parts.
    pub fn poll_remote(&mut self, to: Replica) -> Option<RemoteStatus> {
        let peer = self.peers.get_mut(&to)?;
        peer.is_remote = true;
        let written_bytes = take(&mut peer.written_bytes);
        let has_overrun = take(&mut peer.has_overrun);
        let next_page = match &peer.stage {
            Stage::FullSync(sync) if !peer.awaits_sync_position() => sync.next_page(self.log.last()),
            _ => None,
        };
        Some(RemoteStatus { written_bytes, has_overrun, next_page: next_page.map(|head| head.index) })
    }

    /// Returns true if `replica` is in another region.
    pub fn is_remote(&self, replica: Replica) -> bool {
        self.peers.get(&replica).is_some_and(|peer| peer.is_remote)
    }

    /// Returns true if a remote replica may still catch up from the log. Its silence does not count against it, because a
    /// large value of any partition can occupy the link for minutes. Only the log's size limits give it up.
    pub(super) fn may_catch_up_remotely(&self, peer: &Peer, now: u64) -> bool {
        let is_within_log = peer.sent >= self.log.base();
        match &peer.stage {
            Stage::Streaming => is_within_log,
            Stage::FullSync(sync) => is_within_log && sync.has_begun(),
            Stage::Unknown => is_within_log || !self.has_timed_out(peer, now),
            Stage::NeedsFullSync => false,
        }
    }
}
