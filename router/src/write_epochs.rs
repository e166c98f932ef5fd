//! Tells a bulk writer, such as a restore, which of its acknowledged writes a failover may have lost.

use predis_types::{
    Epoch, PartitionId,
    planted::{self, Bug},
};
use std::collections::{BTreeMap, BTreeSet};

/// The oldest epoch in which each partition may have accepted the writes of one client.
#[derive(Clone, Debug, Default)]
pub struct WriteEpochs(BTreeMap<PartitionId, Epoch>);

impl WriteEpochs {
    /// Records a write. `epoch` must have been read before the write was sent, or a failover could go unnoticed.
    pub fn record(&mut self, partition: PartitionId, epoch: Epoch) {
        self.0.entry(partition).and_modify(|oldest| *oldest = epoch.min(*oldest)).or_insert(epoch);
    }

    /// Returns true if a partition whose epoch is now `current` has had another primary since one of the writes.
    pub fn has_failed_over(&self, partition: PartitionId, current: Epoch) -> bool {
        self.0.get(&partition).is_some_and(|oldest| *oldest != current)
            && !planted::active(Bug::RestoreIgnoresFailover)
    }

    /// Returns the partitions whose writes have to be repeated, and forgets those writes.
    pub fn take_failed_over(&mut self, current: impl Fn(PartitionId) -> Epoch) -> BTreeSet<PartitionId> {
        let partitions = self.0.keys().copied();
        let lost: BTreeSet<_> =
            partitions.filter(|partition| self.has_failed_over(*partition, current(*partition))).collect();
        self.0.retain(|partition, _| !lost.contains(partition));
        lost
    }

    /// Returns each partition with its epoch.
    pub fn iter(&self) -> impl Iterator<Item = (PartitionId, Epoch)> {
        self.0.iter().map(|(partition, epoch)| (*partition, *epoch))
    }
}
