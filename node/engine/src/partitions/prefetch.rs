//! Prefetches the index buckets and records of keys whose commands are about to run, so that their cache misses overlap.

use super::Partitions;
use predis_shard::CacheLines;
use predis_types::{PartitionId, TenantId};
use smallvec::SmallVec;

/// The number of commands whose keys are prefetched together. It is large enough to hide the latency of memory, and small enough
/// for the prefetched lines to stay in the L1 cache until their commands run.
pub const PREFETCH_GROUP: usize = 16;

/// A key whose record is to be prefetched.
#[derive(Clone, Copy, Debug)]
pub struct PrefetchKey {
    /// The tenant that owns the key.
    pub tenant: TenantId,
    /// The partition that holds the key.
    pub partition: PartitionId,
    /// The hash of the key, from [`Partitions::hash`].
    pub hash: u64,
}

impl Partitions {
    /// Prefetches the index bucket of a key, without taking a lock. Call it before [`Partitions::prefetch_records`].
    #[inline]
    pub fn prefetch_index(&self, partition: PartitionId, hash: u64) {
        if let Some(directory) = self.prefetch_directory(partition) {
            directory.prefetch(hash);
        }
    }

    /// Prefetches the records of up to [`PREFETCH_GROUP`] keys. It never waits: a partition that is locked is skipped.
    #[inline]
    pub fn prefetch_records(&self, keys: impl Iterator<Item = PrefetchKey>) {
        let locate = |key: PrefetchKey| {
            let locked = self.get(key.partition)?.try_lock()?;
            locked.replica.as_ref()?.shard.record_lines(key.tenant, key.hash)
        };
        // All records are located first, so that the prefetches overlap and no lock operation comes between them.
        let records: SmallVec<[CacheLines; PREFETCH_GROUP]> = keys.filter_map(locate).collect();
        records.iter().for_each(|lines| lines.prefetch());
    }
}
