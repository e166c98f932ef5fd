//! How far the replicas of a primary are, for those who look.

use super::{Lead, Stage};
use crate::stream::{Cursor, Row};
use predis_types::{Replica, Sequence};

/// A replica counts as responsive until it has owed a reply for its timeout divided by this number.
const RESPONSIVE_DIVISOR: u64 = 4;

/// Estimates of the bytes of entries that responsive replicas lack. Slowing down writes would let these replicas catch up.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ResponsiveLag {
    /// What the slowest in-sync replica lacks.
    pub in_sync_bytes: usize,
    /// What the slowest of the replicas lacks that are in a full sync, or are catching up to join the in-sync set.
    pub joining_bytes: usize,
}

impl<R: Row> Lead<R> {
    /// How many replicas have everything up to a change.
    pub fn holders(&self, at: Sequence) -> usize {
        self.peers.values().filter(|peer| peer.stage == Stage::Streaming && peer.matched >= at).count()
    }

    /// How many entries the replica in sync that has the fewest is behind.
    pub fn lag(&self) -> u64 {
        self.last().0 - self.committed.0
    }

    /// Estimates how far the responsive replicas are behind. Replicas that never join the in-sync set do not count.
    pub fn responsive_lag(&self, now: u64) -> ResponsiveLag {
        let mut lag = ResponsiveLag::default();
        let entries = self.log.last().0 - self.log.base().0;
        // A single large entry takes its time, however slowly others follow it.
        let log_bytes = self.log.size_bytes().saturating_sub(self.log.largest_bytes());
        for (replica, peer) in &self.peers {
            let owed_us = peer.owes_since.map_or(0, |since| now.saturating_sub(since));
            let is_receiving = matches!(peer.stage, Stage::Streaming | Stage::Copying(_))
                && peer.matched >= self.log.base()
                && owed_us < self.config.patience_us / RESPONSIVE_DIVISOR;
            if !is_receiving || self.members.apart.contains(replica) {
                continue;
            }
            let lacking = self.log.last().0.saturating_sub(peer.matched.0);
            let bytes = (log_bytes as u128 * u128::from(lacking) / u128::from(entries.max(1))) as usize;
            let slowest = if self.counts(*replica) { &mut lag.in_sync_bytes } else { &mut lag.joining_bytes };
            *slowest = bytes.max(*slowest);
        }
        lag
    }

    /// What its log takes, in bytes.
    pub fn log_bytes(&self) -> usize {
        self.log.size_bytes()
    }

    /// The copies that are being made: whose, and from where on there is nothing in it yet.
    pub fn copies(&self) -> impl Iterator<Item = (Replica, Cursor)> + '_ {
        self.peers.iter().filter_map(|(life, peer)| match &peer.stage {
            Stage::Copying(copying) => Some((*life, copying.from)),
            _ => None,
        })
    }
}
