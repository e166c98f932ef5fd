//! Reports the progress of a primary's replicas, for WAIT, flow control and metrics.

use super::{PrimaryStream, Stage};
use crate::stream::{Cursor, EntryStore};
use predis_types::{Replica, Sequence};

/// A replica counts as responsive while it has been stalled for less than `ack_timeout_us` divided by this.
const RESPONSIVE_DIVISOR: u64 = 4;

/// The estimated replication lag, in bytes, of replicas that still acknowledge promptly. Throttling writes lets them catch up.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ResponsiveLag {
    /// The lag of the slowest in-sync replica.
    pub in_sync_bytes: usize,
    /// The lag of the slowest replica that is in a full sync, or is catching up to join the in-sync set.
    pub joining_bytes: usize,
}

impl<R: EntryStore> PrimaryStream<R> {
    /// Returns the number of streaming replicas that have acknowledged every entry up to `at`.
    pub(in crate::stream) fn acknowledged_by(&self, at: Sequence) -> usize {
        self.peers.values().filter(|peer| peer.has_acknowledged(at)).count()
    }

    /// Returns the number of replicas that count for WAIT at `at`. A replica outside the in-sync set counts only once that whole
    /// set has the entries. It cannot replace a member of the set, because a failover promotes only those.
    pub fn confirmed_by(&self, at: Sequence) -> usize {
        let in_sync = || self.members.in_sync.iter().filter(|replica| **replica != self.me);
        let peers = in_sync().filter_map(|replica| self.peers.get(replica));
        let confirmed = peers.filter(|peer| peer.has_acknowledged(at)).count();
        if confirmed == in_sync().count() { self.acknowledged_by(at) } else { confirmed }
    }

    /// Returns the number of streaming replicas that have not left an entry unacknowledged for longer than `max_lag_us`.
    pub fn replicas_within(&self, max_lag_us: u64, now: u64) -> usize {
        // A stall makes a replica's position unknown, but as in Redis, only the lag counts.
        let streaming = self.peers.values().filter(|peer| {
            peer.stage == Stage::Streaming || peer.stage == Stage::Unknown && peer.applied_early.is_some()
        });
        streaming
            .filter(|peer| {
                peer.awaiting_ack_since.is_none_or(|since| now.saturating_sub(since) <= max_lag_us)
            })
            .count()
    }

    /// Returns true if commits wait for `replica` because it is about to join the in-sync set.
    pub fn is_joining(&self, replica: Replica) -> bool {
        self.peers.get(&replica).is_some_and(|peer| peer.is_joining)
    }

    /// Returns the number of entries that are not committed yet.
    pub fn lag(&self) -> u64 {
        self.last().0 - self.committed.0
    }

    /// Estimates how far the responsive replicas are behind. Replicas that never join the in-sync set do not count.
    pub fn responsive_lag(&self, now: u64) -> ResponsiveLag {
        let mut lag = ResponsiveLag::default();
        let entries = self.log.last().0 - self.log.base().0;
        // The largest entry is excluded, because slowing down later writes would not speed up its transfer.
        let log_bytes = self.log.size_bytes().saturating_sub(self.log.largest_bytes());
        for (replica, peer) in &self.peers {
            let pending_us = peer.stalled_since().map_or(0, |since| now.saturating_sub(since));
            let is_receiving = matches!(peer.stage, Stage::Streaming | Stage::FullSync(_))
                && peer.matched >= self.log.base()
                && pending_us < self.config.ack_timeout_us / RESPONSIVE_DIVISOR;
            if !is_receiving || self.members.asynchronous.contains(replica) {
                continue;
            }
            let lacking = self.log.last().0.saturating_sub(peer.matched.0);
            let bytes = (log_bytes as u128 * u128::from(lacking) / u128::from(entries.max(1))) as usize;
            let slowest =
                if self.may_be_in_sync(*replica) { &mut lag.in_sync_bytes } else { &mut lag.joining_bytes };
            *slowest = bytes.max(*slowest);
        }
        lag
    }

    /// Returns the size of the log, in bytes.
    pub fn log_bytes(&self) -> usize {
        self.log.size_bytes()
    }

    /// Returns the size of the log's largest entry if it is about 1 MiB or more, and 0 otherwise.
    pub fn largest_entry_bytes(&self) -> usize {
        self.log.largest_bytes()
    }

    /// Returns how many pages of its current full sync a replica has acknowledged.
    pub fn acknowledged_pages(&self, replica: Replica) -> u64 {
        match self.peers.get(&replica).map(|peer| &peer.stage) {
            Some(Stage::FullSync(sync)) => sync.pages,
            _ => 0,
        }
    }

    /// Returns each replica that is in a full sync, with the scan position of the next batch of keys to send to it.
    pub fn full_syncs(&self) -> impl Iterator<Item = (Replica, Cursor)> + '_ {
        self.peers.iter().filter_map(|(replica, peer)| match &peer.stage {
            Stage::FullSync(sync) => Some((*replica, sync.from)),
            _ => None,
        })
    }
}
