//! What a primary knows about its own append-only log and those of its replicas, and how commits depend on that.

use super::primary::{AckCount, Replication};
use crate::partitions::Partition;
use predis_types::{Epoch, PartitionId, Replica, Sequence};
use std::sync::atomic::Ordering::Relaxed;

/// Whose append-only logs have synced a given change and all earlier ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SyncCount {
    /// Whether the primary's has.
    pub is_local: bool,
    /// The replicas whose logs have.
    pub replicas: AckCount,
}

impl Replication {
    /// Lets a local primary commit as far as its log is synced, or without that limit if the log does not require it.
    pub(crate) fn limit_commits(&self, partition: &Partition) {
        let mut locked = partition.lock();
        let Some(replica) = locked.replica.as_mut() else { return };
        let limit = self.partitions.log.syncs_before_commit().then(|| replica.synced().unwrap_or_default());
        if replica.as_primary_mut().is_some_and(|primary| primary.stream.limit_commits(limit)) {
            self.after_progress(partition.id, &mut locked, true, self.partitions.clock.mono_us());
            drop(locked);
            partition.committed.notify_waiters();
        }
    }

    /// Returns the number of effects on this node's primaries and replicas together, which `save` rules count.
    pub fn total_effects(&self) -> u64 {
        self.effect_counts().total() + self.counts.applied_effects.load(Relaxed)
    }

    /// Wakes the tasks that wait for a sync of the local log.
    pub(crate) fn notify_sync(&self) {
        self.reply_received.notify_waiters();
    }

    /// Records how far a replica's log has synced the entries that it got in `epoch`.
    pub fn record_replica_sync(&self, replica: Replica, id: PartitionId, epoch: Epoch, synced: Sequence) {
        if let Some(partition) = self.partitions.get(id)
            && let Some(primary) = partition.lock().primary_in_epoch(epoch)
        {
            primary.replicas_synced.insert(replica, synced);
        }
    }

    /// Returns who has synced a partition's changes up to `sequence`, or `None` if this node is not the primary in `epoch`.
    pub fn sync_count(&self, id: PartitionId, epoch: Epoch, sequence: Sequence) -> Option<SyncCount> {
        let mut locked = self.partitions.get(id)?.lock();
        let is_local = locked.replica.as_ref()?.synced() >= Some(sequence);
        let primary = locked.primary_in_epoch(epoch)?;
        let has_synced = |replica: &Replica| primary.replicas_synced.get(replica) >= Some(&sequence);
        let count = primary.stream.replicas().filter(has_synced).count();
        let all_acknowledged = count > 0 && count == primary.stream.replicas().count();
        Some(SyncCount { is_local, replicas: AckCount { count, all_acknowledged } })
    }
}
