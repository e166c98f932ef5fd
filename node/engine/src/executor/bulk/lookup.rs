//! Looks up a batch of keys.
//!
//! ```text
//! search the device's table -> read on the host the keys that the table may lack -> compare the versions
//! ```
//! The keys of one partition are read as of a single change, unless the caller only needs each key to be atomic. If a partition
//! changes between the reads from the device and from the host, all of its keys are read again on the host, in one operation.

use super::table::Coverage;
use crate::executor::{Executor, batch::Batch, operation::Operation};
use crate::memory::SAMPLED_KEYS;
use crate::partitions::{Caller, LockScope};
use crate::replication::ChangePosition;
use bytes::Buf;
use predis_device::{DeviceQueue, RingError, RowWriter};
use predis_kernels::{Keys, MISSING, Query, lengths};
use predis_resp::Protocol;
use predis_shard::{StoredString, StringSink};
use predis_types::{PartitionId, TenantId, key_slot, mix64};
use std::collections::{BTreeMap, BTreeSet};

/// After reading this many keys on the host, a lookup yields to the other tasks on its thread. It also releases the lock in
/// between, unless it needs a snapshot.
const KEYS_PER_STEP: usize = 1024;

/// How much of a batch is read at one point in time.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Atomicity {
    /// All keys of a partition. The device's table is searched first.
    Partition,
    /// Each key by itself. The device's table is not searched, since the caller has done that.
    Key,
}

/// A batch of keys to look up.
#[derive(Clone, Copy)]
pub struct LookupRequest<'a> {
    /// The tenant that owns the keys.
    pub tenant: TenantId,
    /// The partition that holds all of the tenant's keys, if the tenant is colocated.
    pub colocated_partition: Option<PartitionId>,
    /// The keys.
    pub keys: &'a Keys,
    /// How much is read at one point in time.
    pub atomicity: Atomicity,
}

/// The part of a lookup's result that this node could provide.
#[derive(Debug, Default)]
pub struct LookupResult {
    /// The length of each key's string, or [`MISSING`].
    pub lengths: Vec<i32>,
    /// The number of keys that were looked up in the host's index.
    pub host_keys: usize,
    /// The indexes of the keys whose partitions this node could not read.
    pub remote_keys: Vec<usize>,
}

/// A lookup that is in progress.
struct Lookup<'a, 'r> {
    executor: &'r Executor,
    request: LookupRequest<'a>,
    writer: Option<&'a mut RowWriter<'r>>,
    lengths: Vec<i32>,
    /// The number of keys that were read on the host since the task last yielded.
    keys_since_yield: usize,
}

/// Receives the strings of some of a lookup's keys.
struct Sink<'a, 'r> {
    /// The index in the lookup of each key that is read.
    indexes: &'a [usize],
    lengths: &'a mut [i32],
    writer: Option<&'a mut RowWriter<'r>>,
    device: Option<&'r DeviceQueue>,
}

impl StringSink for Sink<'_, '_> {
    #[inline]
    fn prefetch(&self, position: usize) {
        if let Some(writer) = &self.writer {
            writer.prefetch(self.indexes[position]);
        }
    }

    #[inline]
    fn receive(&mut self, position: usize, string: Option<StoredString<'_>>) {
        let index = self.indexes[position];
        self.lengths[index] = string.as_ref().map_or(MISSING, |string| string.size_bytes() as i32);
        if let Some(writer) = &mut self.writer {
            writer.write(index, string, self.device);
        }
    }
}

impl Executor {
    /// Looks up a batch of keys in the partitions that this node serves. With a `writer`, their rows are complete when this
    /// returns, and the rows of remote keys may be written next.
    ///
    /// # Errors
    /// If a row cannot be written.
    pub async fn look_up<'r>(
        &'r self,
        request: LookupRequest<'_>,
        writer: Option<&mut RowWriter<'r>>,
    ) -> Result<LookupResult, RingError> {
        let lengths = vec![MISSING; request.keys.count()];
        let mut lookup = Lookup { executor: self, request, writer, lengths, keys_since_yield: 0 };
        let searched = lookup.search_table().await;
        let Unresolved { indexes, snapshots } = searched.unwrap_or_else(|| Unresolved {
            indexes: (0..request.keys.count()).collect(),
            snapshots: BTreeMap::new(),
        });

        let mut result = LookupResult::default();
        let mut changed = BTreeSet::new();
        for (partition, indexes) in lookup.by_partition(indexes) {
            let is_read = lookup.read_on_host(partition, &indexes).await;
            match snapshots.get(&partition) {
                Some(position) if !is_read || !lookup.is_at(partition, *position) => {
                    changed.insert(partition);
                }
                _ => result.record(indexes, is_read),
            }
        }
        lookup.flush().await?;

        // For these partitions, the two reads together could show half of an atomic change. Read all of their keys again.
        if !changed.is_empty() {
            let indexes =
                (0..request.keys.count()).filter(|index| changed.contains(&lookup.partition(*index)));
            for (partition, indexes) in lookup.by_partition(indexes.collect()) {
                let is_read = lookup.read_on_host(partition, &indexes).await;
                result.record(indexes, is_read);
            }
            lookup.flush().await?;
        }
        result.remote_keys.iter().for_each(|index| lookup.lengths[*index] = MISSING);
        Ok(LookupResult { lengths: lookup.lengths, ..result })
    }

    /// Returns the partition of a tenant's key.
    #[inline]
    pub fn partition_of(&self, colocated_partition: Option<PartitionId>, key: &[u8]) -> PartitionId {
        colocated_partition.unwrap_or_else(|| self.partitions.count().partition_of(key_slot(key)))
    }

    /// Groups `indexes`, which refer to `keys`, by partition. The indexes of each partition keep their order.
    pub fn group_by_partition(
        &self,
        colocated_partition: Option<PartitionId>,
        keys: &Keys,
        indexes: Vec<usize>,
    ) -> Vec<(PartitionId, Vec<usize>)> {
        let count = self.partitions.count();
        if let Some(partition) = colocated_partition {
            return Some((partition, indexes))
                .filter(|(_, indexes)| !indexes.is_empty())
                .into_iter()
                .collect();
        }
        let partitions: Vec<PartitionId> =
            indexes.iter().map(|index| self.partition_of(None, keys.get(*index))).collect();
        let mut sizes = vec![0; count.get().into()];
        partitions.iter().for_each(|partition| sizes[usize::from(partition.0)] += 1);
        let mut groups: Vec<Vec<usize>> = sizes.into_iter().map(Vec::with_capacity).collect();
        partitions
            .iter()
            .zip(indexes)
            .for_each(|(partition, index)| groups[usize::from(partition.0)].push(index));
        count.iter().zip(groups).filter(|(_, indexes)| !indexes.is_empty()).collect()
    }
}

impl LookupResult {
    /// Counts keys that were read on the host, or records them as remote if they could not be.
    fn record(&mut self, indexes: Vec<usize>, is_read: bool) {
        if is_read {
            self.host_keys += indexes.len();
        } else {
            self.remote_keys.extend(indexes);
        }
    }
}

/// What a search in the device's table leaves to the host.
struct Unresolved {
    /// The keys that must be read on the host.
    indexes: Vec<usize>,
    /// For each partition whose other keys the device has found, the position at which it found them.
    snapshots: BTreeMap<PartitionId, ChangePosition>,
}

impl Lookup<'_, '_> {
    fn partition(&self, index: usize) -> PartitionId {
        self.executor.partition_of(self.request.colocated_partition, self.request.keys.get(index))
    }

    fn by_partition(&self, indexes: Vec<usize>) -> Vec<(PartitionId, Vec<usize>)> {
        self.executor.group_by_partition(self.request.colocated_partition, self.request.keys, indexes)
    }

    /// Returns true if this node still serves the partition, and the partition has not changed since `position`.
    fn is_at(&self, partition: PartitionId, position: ChangePosition) -> bool {
        self.executor.version(self.request.tenant, partition).is_some_and(|now| now.position == position)
    }

    async fn flush(&mut self) -> Result<(), RingError> {
        match &mut self.writer {
            Some(writer) => writer.flush().await,
            None => Ok(()),
        }
    }

    /// Returns the partitions that the keys may be in.
    fn involved_partitions(&self) -> Vec<PartitionId> {
        let LookupRequest { colocated_partition, keys, .. } = self.request;
        let count = self.executor.partitions.count();
        // A large batch involves nearly every partition, so its keys are not hashed to find out which.
        match colocated_partition {
            Some(partition) => vec![partition],
            None if keys.count() < count.get().into() => {
                let partitions: BTreeSet<PartitionId> =
                    (0..keys.count()).map(|index| self.partition(index)).collect();
                partitions.into_iter().collect()
            }
            None => count.iter().collect(),
        }
    }

    /// Looks up all keys in the device's table. Returns `None` if that is not possible, so that the host must read them all.
    async fn search_table(&mut self) -> Option<Unresolved> {
        let LookupRequest { tenant, keys, atomicity, .. } = self.request;
        let device = self.executor.partitions.device().filter(|_| atomicity == Atomicity::Partition)?;
        let rows = match &self.writer {
            Some(writer) => Some(writer.searchable_rows()?),
            None => None,
        };
        let involved = self.involved_partitions();
        let search = self.executor.search_table(device, tenant, &involved, |batch, scope| {
            (batch.look_up(Query { keys: keys.clone(), scope }, rows), batch.count_unlisted())
        });
        let search = search.await?;
        let (found, unlisted) = search.built.clone();
        let is_all_listed = search.output.slice(unlisted).get_u32_le() == 0;
        self.lengths = lengths(&search.output[found]).collect();
        self.report_reads();

        let snapshot = |partition: PartitionId| match search.coverage(partition) {
            Coverage::Searched { snapshot, .. } => snapshot,
            Coverage::NotSearched | Coverage::Lost => None,
        };
        // If a partition changed while the search was queued, the search may have seen only half of that change.
        let is_discarded = |partition: PartitionId| {
            matches!(search.coverage(partition), Coverage::Lost | Coverage::Searched { snapshot: None, .. })
        };
        let is_final = |partition: PartitionId| {
            is_all_listed
                && matches!(
                    search.coverage(partition),
                    Coverage::Searched { snapshot: Some(_), is_complete: true }
                )
        };
        let has_discarded = involved.iter().copied().any(is_discarded);
        let is_all_final = involved.iter().copied().all(is_final);
        // Keys are hashed only where that can make a difference.
        let is_unresolved = |index: &usize| match self.lengths[*index] {
            MISSING => !is_all_final && !is_final(self.partition(*index)),
            _ => has_discarded && is_discarded(self.partition(*index)),
        };
        Some(Unresolved {
            indexes: (0..keys.count()).filter(is_unresolved).collect(),
            snapshots: involved
                .into_iter()
                .filter_map(|partition| Some((partition, snapshot(partition)?)))
                .collect(),
        })
    }

    /// Reports a sample of the keys that the device has found, so that the eviction policy sees them as used.
    fn report_reads(&self) {
        let LookupRequest { tenant, colocated_partition, keys, .. } = self.request;
        let stride = keys.count().div_ceil(SAMPLED_KEYS).max(1);
        // The sample starts at a pseudo-random offset, so that a repeated batch does not always report the same keys.
        let first = mix64(self.executor.partitions.clock.mono_us()) as usize % stride;
        self.executor.memory.device_reads.record(tenant, colocated_partition, || {
            let found = (first..keys.count()).step_by(stride).filter(|index| self.lengths[*index] != MISSING);
            Keys::of(&found.map(|index| keys.get(index)).collect::<Vec<_>>())
        });
    }

    /// Reads keys of one partition through the host's index. Returns false if this node may not serve them.
    async fn read_on_host(&mut self, partition: PartitionId, indexes: &[usize]) -> bool {
        let executor = self.executor;
        let caller = Caller::new(self.request.tenant, Protocol::Resp2);
        let step = if self.request.atomicity == Atomicity::Key { KEYS_PER_STEP } else { indexes.len() };
        for indexes in indexes.chunks(step) {
            let keys: Vec<&[u8]> = indexes.iter().map(|index| self.request.keys.get(*index)).collect();
            let wanted_bytes = self.writer.as_ref().map_or(0, |writer| writer.row_bytes());
            let mut sink = Sink {
                indexes,
                lengths: &mut self.lengths,
                writer: self.writer.as_deref_mut(),
                device: executor.partitions.device().map(|device| &**device),
            };
            let read = |batch: &mut Batch<'_>| {
                let read = |operation: &mut Operation<'_>| {
                    operation.shard.read_strings(
                        &operation.cx,
                        &keys,
                        wanted_bytes,
                        operation.effects,
                        &mut sink,
                    );
                    Ok(())
                };
                batch.run(partition, false, || LockScope::of_keys(keys.iter().copied()), read, || 0)
            };
            if executor.run_one(caller, partition, read).await.is_err() {
                return false;
            }
            self.keys_since_yield += indexes.len();
            if self.keys_since_yield >= KEYS_PER_STEP {
                self.keys_since_yield = 0;
                tokio::task::yield_now().await;
            }
        }
        true
    }
}
