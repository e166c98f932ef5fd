//! A partition's lock, kept from one command of a batch to the next.

use crate::partitions::{LockedPartition, Partition, PartitionGuard};
use predis_types::PartitionId;

/// Holds the lock of at most one partition, so that consecutive commands on that partition take it once. The holder must drop or
/// [release](KeptLock::release) it before it does anything else that may lock a partition.
#[derive(Default)]
pub struct KeptLock<'e>(Option<(PartitionId, PartitionGuard<'e>)>);

impl<'e> KeptLock<'e> {
    /// Releases the lock, if one is held.
    #[inline]
    pub fn release(&mut self) {
        self.0 = None;
    }

    /// Locks `partition`, unless its lock is already held. The lock of another partition is released first.
    #[inline(always)]
    pub(super) fn lock(&mut self, partition: &'e Partition) -> &mut LockedPartition {
        if self.0.as_ref().is_some_and(|(id, _)| *id != partition.id) {
            self.release();
        }
        &mut self.0.get_or_insert_with(|| (partition.id, partition.lock())).1
    }
}
