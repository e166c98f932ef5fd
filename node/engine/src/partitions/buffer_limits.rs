//! The sizes of the buffers that hold changes on their way to replicas, backups and the disk.
//!
//! The memory budget counts only keys, so these buffers come on top of it. Each is a share of the budget, with a minimum that
//! keeps a small node fast.

use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

const MIB: usize = 1 << 20;

/// Derives the limits from the node's budget of host memory, which can change at run time.
pub(crate) struct BufferLimits {
    /// The budget, or `usize::MAX` if there is none.
    budget_bytes: AtomicUsize,
}

impl Default for BufferLimits {
    fn default() -> BufferLimits {
        BufferLimits { budget_bytes: usize::MAX.into() }
    }
}

impl BufferLimits {
    pub(crate) fn set_budget(&self, memory_bytes: Option<u64>) {
        let bytes = memory_bytes.and_then(|bytes| usize::try_from(bytes).ok());
        self.budget_bytes.store(bytes.unwrap_or(usize::MAX), Relaxed);
    }

    fn share(&self, divisor: usize) -> usize {
        self.budget_bytes.load(Relaxed) / divisor
    }

    /// Returns how much of its acknowledged changes one of `partition_count` partitions may keep. A partition with more than its
    /// share of the keys, such as a colocated tenant's, keeps more, because its full sync would cost more.
    pub(crate) fn history_bytes(&self, partition_count: usize, key_bytes: usize) -> usize {
        (self.share(64).max(2 * MIB) / partition_count).max(key_bytes / 64)
    }

    /// Returns how far the in-sync replicas of all partitions together may be behind before writers wait. A crash loses
    /// that much, so it has a maximum.
    pub(crate) fn window_bytes(&self) -> usize {
        self.share(128).clamp(2 * MIB, 16 * MIB)
    }

    /// Returns the limit for the replication logs of all primaries together.
    pub(crate) fn all_logs_bytes(&self) -> usize {
        self.share(8).max(4 * MIB)
    }

    /// Returns the part of that limit that may be used for absent replicas.
    pub(crate) fn backlog_bytes(&self) -> usize {
        self.all_logs_bytes().min(256 * MIB)
    }

    /// Returns how far a backup, a snapshot or the append-only log may be behind before writers are delayed.
    pub(crate) fn queue_bytes(&self) -> usize {
        self.share(64).clamp(2 * MIB, 16 * MIB)
    }

    /// Returns how much may be in flight to a replica in another region, if the node sends to `replica_count` replicas.
    pub(crate) fn in_flight_bytes(&self, replica_count: usize) -> usize {
        (self.share(16) / replica_count.max(1)).clamp(2 * MIB, 64 * MIB)
    }

    /// Returns how far a backup or a snapshot may be behind before it fails. Only a stalled reader gets that far.
    pub(crate) fn capture_bytes(&self) -> usize {
        self.share(8).clamp(32 * MIB, 128 * MIB)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn limits_follow_the_budget_between_their_bounds() {
        let limits = BufferLimits::default();
        for (budget, expected_mib) in [
            (Some(0), [4, 2, 32]),
            (Some(512 << 20), [64, 8, 64]),
            (Some(64 << 30), [256, 16, 128]),
            (None, [256, 16, 128]),
        ] {
            limits.set_budget(budget);
            let found = [limits.backlog_bytes(), limits.queue_bytes(), limits.capture_bytes()];
            assert_eq!(found, expected_mib.map(|mib| mib * MIB), "{budget:?}");
        }
    }

    #[test]
    fn a_partition_with_all_the_keys_gets_all_the_history() {
        let limits = BufferLimits::default();
        limits.set_budget(Some(256 << 20));
        assert_eq!(limits.history_bytes(256, 0), 16 << 10);
        assert_eq!(limits.history_bytes(256, 256 * MIB), 4 * MIB);
    }
}
