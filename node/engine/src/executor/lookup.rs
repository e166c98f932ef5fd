//! Looks up a batch of keys from any partitions, for a consumer on this machine (PREDIS.LOOKUP).
//!
//! ```text
//! record each partition's version -> query the device's table -> read the missing keys on the host -> compare the versions
//! ```
//! The keys of one partition are read as of a single change. If a partition changes between the reads from the device and
//! from the host, all of its keys are read again on the host, in one operation.

use super::{
    Executor,
    barrier::{Observation, ReplyBarrier, Suppressed},
    reply_buffer::ReplyBuffer,
    request::{KeyCommand, OwnedCommand},
};
use crate::{partitions::Caller, replication::ChangePosition};
use bytes::Bytes;
use predis_device::DeviceQueue;
use predis_kernels::{Keys, MISSING, Query, Rows, lengths};
use predis_replica::Decision;
use predis_resp::{Protocol, find};
use predis_shard::Request;
use predis_types::{PartitionId, TenantId, key_slot, mix64};
use std::collections::{BTreeMap, BTreeSet};

/// At least one in this many of the keys that the device finds is reported to the eviction policy, and all of them in a batch
/// smaller than this. Otherwise the policy would consider keys that only lookups read to be unused.
const TOUCH_ONE_IN: usize = 32;

/// After reading at least this many keys of one partition on the host, a lookup yields to the other tasks on its thread.
const YIELD_AFTER_KEYS: usize = 32;

/// A batch of keys to look up.
#[derive(Clone, Copy)]
pub struct LookupRequest<'a> {
    /// The tenant that owns the keys.
    pub tenant: TenantId,
    /// The partition that holds all of the tenant's keys, if the tenant is colocated.
    pub colocated_partition: Option<PartitionId>,
    /// The keys.
    pub keys: &'a Keys,
    /// Whether to query the device first, if the node has one. Otherwise all keys are read on the host.
    pub use_device: bool,
    /// The rows that receive the values, one for each key. `None` asks only for the lengths.
    pub rows: Option<Rows>,
}

/// The part of a lookup's result that this node could provide.
#[derive(Debug, Default)]
pub struct LookupResult {
    /// The length of each key's string, or [`MISSING`].
    pub lengths: Vec<i32>,
    /// The index and content of each row that the caller must write, because the device has not written it or has written an
    /// outdated value.
    pub rows: Vec<(usize, Bytes)>,
    /// The indexes of the keys whose partitions this node could not read.
    pub remote_keys: Vec<usize>,
    /// The size of a row. Longer strings are truncated to it.
    row_bytes: usize,
}

impl LookupResult {
    /// Records the string of the key at `index`, or that the key has none.
    pub fn put(&mut self, index: usize, string: Option<Bytes>) {
        self.lengths[index] = string.as_ref().map_or(MISSING, |string| string.len() as i32);
        // The bytes are copied, because a slice would keep a long string, or the whole reply that contains it, in memory.
        let string = string.unwrap_or_default();
        self.rows.push((index, Bytes::copy_from_slice(&string[..string.len().min(self.row_bytes)])));
    }

    /// Records the strings of the keys at `indexes`. If `strings` is `None`, the keys are recorded as remote.
    fn put_all(&mut self, indexes: Vec<usize>, strings: Option<Vec<Option<Bytes>>>) {
        match strings {
            Some(strings) => {
                indexes.into_iter().zip(strings).for_each(|(index, string)| self.put(index, string))
            }
            None => self.remote_keys.extend(indexes),
        }
    }
}

/// The state of a partition that this node serves, recorded before the device is queried.
#[derive(Clone, Copy)]
struct PartitionVersion {
    /// The partition's latest change.
    position: ChangePosition,
    /// The number that identifies the tenant's keys of this partition in the device's table.
    space: u32,
    /// The shard's time, by which its keys expire.
    time_ms: u64,
}

/// The result of querying the device.
struct DeviceResult {
    /// The length of each key's string, or [`MISSING`] if the key must be read on the host.
    lengths: Vec<i32>,
    /// The version at which each partition was read.
    versions: BTreeMap<PartitionId, PartitionVersion>,
}

/// A lookup that is in progress.
struct Lookup<'a> {
    executor: &'a Executor,
    tenant: TenantId,
    colocated_partition: Option<PartitionId>,
    keys: &'a Keys,
}

impl Executor {
    /// Looks up a batch of keys in the partitions that this node serves. The device writes the values that it finds directly
    /// to the request's rows. All other values are returned.
    pub async fn look_up(&self, request: LookupRequest<'_>) -> LookupResult {
        let LookupRequest { tenant, colocated_partition, keys, use_device, rows } = request;
        let lookup = Lookup { executor: self, tenant, colocated_partition, keys };
        let mut result = LookupResult {
            lengths: vec![MISSING; keys.count()],
            row_bytes: rows.map_or(0, |rows| rows.row_bytes as usize),
            ..LookupResult::default()
        };
        let mut versions = BTreeMap::new();
        if let Some(device) = self.partitions.device().filter(|_| use_device)
            && let Some(from_device) = lookup.query_device(device, rows).await
        {
            result.lengths = from_device.lengths;
            versions = from_device.versions;
            lookup.touch_sample(&result.lengths);
        }

        // A key that the device did not find may still exist on the host.
        let mut changed = BTreeSet::new();
        for (partition, indexes) in
            lookup.by_partition((0..keys.count()).filter(|index| result.lengths[*index] == MISSING))
        {
            let strings = lookup.read_on_host(partition, &indexes).await;
            match versions.get(&partition) {
                Some(version) if strings.is_none() || !lookup.is_unchanged(partition, version) => {
                    changed.insert(partition);
                }
                _ => result.put_all(indexes, strings),
            }
        }

        // For these partitions, the two reads together could show half of an atomic change. Read all of their keys again.
        for (partition, indexes) in lookup.by_partition(lookup.keys_in(&changed)) {
            let strings = lookup.read_on_host(partition, &indexes).await;
            result.put_all(indexes, strings);
        }
        result
    }
}

impl Lookup<'_> {
    /// Returns the partition of the key at `index`.
    fn partition(&self, index: usize) -> PartitionId {
        self.colocated_partition
            .unwrap_or_else(|| self.executor.partitions.count().partition_of(key_slot(self.keys.get(index))))
    }

    /// Returns the indexes of the keys that belong to any of `partitions`. No key is hashed if the set is empty.
    fn keys_in(&self, partitions: &BTreeSet<PartitionId>) -> impl Iterator<Item = usize> {
        (0..self.keys.count())
            .take_while(|_| !partitions.is_empty())
            .filter(|index| partitions.contains(&self.partition(*index)))
    }

    /// Groups the indexes of keys by partition.
    fn by_partition(&self, indexes: impl Iterator<Item = usize>) -> BTreeMap<PartitionId, Vec<usize>> {
        let mut grouped: BTreeMap<_, Vec<usize>> = BTreeMap::new();
        indexes.for_each(|index| grouped.entry(self.partition(index)).or_default().push(index));
        grouped
    }

    /// Returns a partition's current version. Returns `None` if this node does not serve the partition, or if the tenant has
    /// no keyspace on the device there.
    fn version(&self, id: PartitionId) -> Option<PartitionVersion> {
        let locked = self.executor.partitions.get(id)?.lock();
        let Decision::Serve { epoch } = self.executor.partitions.decide(&locked) else { return None };
        let shard = &locked.replica.as_ref()?.shard;
        let position = ChangePosition { epoch, sequence: locked.primary()?.stream.last() };
        Some(PartitionVersion { position, space: shard.space(self.tenant)?, time_ms: shard.time_ms() })
    }

    /// Returns true if this node still serves the partition, and the partition has not changed since the given version.
    fn is_unchanged(&self, id: PartitionId, since: &PartitionVersion) -> bool {
        self.version(id).is_some_and(|now| now.position == since.position)
    }

    /// Looks up all keys in the device's table. Returns `None` if the device fails or the reply barrier suppresses the result.
    async fn query_device(&self, device: &DeviceQueue, rows: Option<Rows>) -> Option<DeviceResult> {
        let Executor { partitions, memory, .. } = self.executor;
        let mut spaces = vec![0; partitions.all().len()];
        // A large batch involves nearly every partition, so the host does not hash its keys to find out which.
        let involved: BTreeSet<PartitionId> = match self.colocated_partition {
            Some(partition) => [partition].into(),
            None if self.keys.count() < spaces.len() => {
                (0..self.keys.count()).map(|index| self.partition(index)).collect()
            }
            None => partitions.count().iter().collect(),
        };
        let mut versions: BTreeMap<_, PartitionVersion> =
            involved.into_iter().filter_map(|id| Some((id, self.version(id)?))).collect();
        versions.iter().for_each(|(id, version)| spaces[usize::from(id.0)] = version.space);
        // The latest of all clocks is used, so that the device finds no key that its shard considers expired.
        let now_ms = versions
            .values()
            .map(|version| version.time_ms)
            .fold(partitions.now().steady.steady_ms, u64::max);
        let ticket =
            device.look_up(Query { keys: self.keys.clone(), tenant: self.tenant.0, spaces, now_ms }, rows);

        // If a partition changed before the query was queued, the query may see only half of that change. The keys of such a
        // partition are left to the host.
        let changed: BTreeSet<PartitionId> = versions
            .iter()
            .filter(|(id, version)| !self.is_unchanged(**id, version))
            .map(|(id, _)| *id)
            .collect();
        versions.retain(|id, _| !changed.contains(id));
        let mut lengths: Vec<i32> = lengths(&device.redeem(&ticket).await.ok()?).collect();
        self.keys_in(&changed).for_each(|index| lengths[index] = MISSING);

        // As with any read, the lease must still hold and, under quorum, the changes that were read must be committed.
        let is_quorum = memory.tenants.load().is_quorum(self.tenant);
        let observation = |(&partition, version): (&PartitionId, &PartitionVersion)| Observation {
            partition,
            epoch: version.position.epoch,
            observed: version.position.sequence,
            wrote: false,
        };
        let barrier = ReplyBarrier::on(versions.iter().filter(|_| is_quorum).map(observation).collect());
        let may_reply = self.executor.wait_for(barrier).await.suppressed == Suppressed::Nothing;
        may_reply.then_some(DeviceResult { lengths, versions })
    }

    /// Reads keys of one partition atomically, with MGET. Returns `None` if the command is rejected or fails.
    async fn read_on_host(&self, partition: PartitionId, indexes: &[usize]) -> Option<Vec<Option<Bytes>>> {
        let keys = indexes.iter().map(|index| self.keys.shared(*index));
        let mget =
            OwnedCommand { spec: find(b"mget")?, args: [Bytes::new()].into_iter().chain(keys).collect() };
        let mut replies =
            self.executor.execute_all(Caller::new(self.tenant, Protocol::Resp2), partition, &[mget]).await;
        if indexes.len() >= YIELD_AFTER_KEYS {
            tokio::task::yield_now().await;
        }
        replies.pop()?.ok()?.into_strings()
    }

    /// Executes TOUCH on a sample of the keys that the device found, so that the eviction policy sees them as used.
    fn touch_sample(&self, lengths: &[i32]) {
        let now_us = self.executor.partitions.clock.mono_us();
        let stride = (lengths.len() / TOUCH_ONE_IN).clamp(1, TOUCH_ONE_IN);
        let mut batch = self.executor.batch(Caller::new(self.tenant, Protocol::Resp2), now_us);
        let mut replies = ReplyBuffer::default();
        let Some(command) = find(b"touch") else { return };
        // The sample starts at a pseudo-random offset, so that a repeated batch does not always touch the same keys.
        let first = mix64(now_us) as usize % stride;
        for index in (first..lengths.len()).step_by(stride).filter(|index| lengths[*index] != MISSING) {
            let args = [&[][..], self.keys.get(index)];
            let request = Request { command, args: &args, owned: &[], hash: batch.hash(args[1]) };
            let touch = KeyCommand {
                partition: self.partition(index),
                request,
                tracked_reader: None,
                may_use_replica: false,
            };
            // No client receives the reply, so a rejection does not matter.
            let _ = batch.execute(&touch, &mut replies);
        }
    }
}
