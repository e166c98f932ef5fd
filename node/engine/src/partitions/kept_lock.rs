//! A partition's lock, kept from one command of a batch, or one step of eviction, to the next.

use super::{LockedPartition, Partition, PartitionGuard};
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
    pub(crate) fn lock(&mut self, partition: &'e Partition) -> &mut LockedPartition {
        self.release_other(partition);
        &mut self.0.get_or_insert_with(|| (partition.id, partition.lock())).1
    }

    /// Like [`KeptLock::lock`], but gives up as [`Partition::lock_unless_busy`] does.
    pub(crate) fn lock_unless_busy(&mut self, partition: &'e Partition) -> Option<&mut LockedPartition> {
        self.release_other(partition);
        if self.0.is_none() {
            self.0 = Some((partition.id, partition.lock_unless_busy()?));
        }
        self.0.as_mut().map(|(_, locked)| &mut **locked)
    }

    #[inline(always)]
    fn release_other(&mut self, partition: &Partition) {
        if self.0.as_ref().is_some_and(|(id, _)| *id != partition.id) {
            self.release();
        }
    }
}
