//! The table of all partitions, with the node state that decides whether this node may serve each of them.
//!
//! The table has an entry for every partition of the cluster, whether or not this node holds a replica of it. Commands,
//! replication and memory management are built on top of this table.

use super::{
    buffer_limits::BufferLimits,
    caller::Caller,
    flushes::Flushes,
    partition::{LockedPartition, Partition},
    prefetch::DirectoryLock,
    timestamp::Timestamp,
};
use crate::lease::LeaseStatus;
use crate::{
    append_log::{AppendLog, ReadOnlyReason, WriteGate},
    cadence::Activity,
    lease::Lease,
    steady::SteadyTime,
};
use predis_device::DeviceQueue;
use predis_replica::{Decision, Local, decide};
use predis_resp::CommandSpec;
use predis_shard::{KeyHasher, Shard, Tuning};
use predis_types::{Clock, Epoch, PartitionCount, PartitionId, Replica, Rng, mix64, probe::Probe};
use std::{
    pin::pin,
    sync::{Arc, atomic::AtomicU64},
};

/// The node-wide state and services that all partitions share. [`Partitions`] describes the fields.
pub(crate) struct NodeEnvironment {
    pub(crate) identity: Replica,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) time: Arc<SteadyTime>,
    pub(crate) lease: Arc<Lease>,
    pub(crate) probe: Arc<dyn Probe>,
    pub(crate) device: Option<Arc<DeviceQueue>>,
}

/// This node's state for every partition of the cluster.
pub struct Partitions {
    count: PartitionCount,
    pub(crate) hasher: KeyHasher,
    /// The partitions, indexed by partition ID.
    all: Box<[Partition]>,
    /// Lets keys be prefetched without their partition's lock.
    pub(crate) prefetch_directory: Arc<DirectoryLock>,
    /// The data type parameters that all shards share, such as `hll-sparse-max-bytes`.
    pub tuning: Arc<Tuning>,
    /// The append-only log, which all incarnations share.
    pub(crate) log: Arc<AppendLog>,
    /// Whether the node is idle, which all incarnations share.
    pub(crate) activity: Arc<Activity>,
    /// The flushes that have to reach the disk.
    pub flushes: Flushes,
    /// The sizes of the buffers for changes.
    pub(crate) buffer_limits: BufferLimits,
    /// This node's ID and incarnation.
    pub(crate) identity: Replica,
    pub(crate) clock: Arc<dyn Clock>,
    /// The time by which keys expire.
    time: Arc<SteadyTime>,
    /// The lease without which this node may not act as a primary.
    pub(crate) lease: Arc<Lease>,
    /// When this node last lost a primary role other than by a switchover, in microseconds of the monotonic clock.
    pub(crate) deposed_at_us: AtomicU64,
    /// Receives the events that tests and the simulator observe.
    pub(crate) probe: Arc<dyn Probe>,
    /// The device that stores string values, if the node has one.
    pub(crate) device: Option<Arc<DeviceQueue>>,
}

impl Partitions {
    /// Creates a table in which this node holds no partition yet. `previous` is the table of the node's previous
    /// incarnation, if that incarnation ran in this process.
    pub(crate) fn new(
        count: PartitionCount,
        hasher: KeyHasher,
        environment: NodeEnvironment,
        mut rng: Box<dyn Rng>,
        previous: Option<&Partitions>,
    ) -> Partitions {
        let NodeEnvironment { identity, clock, time, lease, probe, device } = environment;
        let seed = rng.next_u64();
        let new_partition = |id: PartitionId| Partition::new(id, mix64(seed ^ u64::from(id.0)));
        let all: Box<[Partition]> = count.iter().map(new_partition).collect();
        // Shards retained from the previous incarnation still refer to its prefetch directory and tuning, so both are
        // reused.
        let prefetch_directory =
            previous.map_or_else(Arc::default, |previous| previous.prefetch_directory.clone());
        let tuning = previous.map_or_else(Arc::default, |previous| previous.tuning.clone());
        Partitions {
            activity: previous
                .map_or_else(|| Arc::new(Activity::new(clock.clone())), |previous| previous.activity.clone()),
            count,
            hasher,
            all,
            prefetch_directory,
            tuning,
            log: previous.map_or_else(|| Arc::new(AppendLog::new(count)), |previous| previous.log.clone()),
            flushes: Flushes::default(),
            deposed_at_us: AtomicU64::new(0),
            buffer_limits: BufferLimits::default(),
            identity,
            clock,
            time,
            lease,
            probe,
            device,
        }
    }

    /// Sizes the buffers for changes to suit a budget of `memory_bytes`.
    pub(crate) fn size_buffers(&self, memory_bytes: Option<u64>) {
        self.buffer_limits.set_budget(memory_bytes);
        self.log.set_max_queued_bytes(self.buffer_limits.queue_bytes() as u64);
    }

    /// Returns what decides whether writes may begin.
    #[inline]
    pub fn write_gate(&self) -> &WriteGate {
        &self.log.write_gate
    }

    /// Returns why a caller's writes are rejected, if they are. A loader's keys also exist at their source, so it is stopped only
    /// by what would make this node's own files wrong.
    #[inline]
    pub fn read_only_reason(&self, caller: &Caller) -> Option<ReadOnlyReason> {
        let gate = self.write_gate();
        if gate.is_open() {
            None
        } else if caller.is_loader {
            gate.reason().filter(|reason| matches!(reason, ReadOnlyReason::Log | ReadOnlyReason::Stopping))
        } else if self.tuning.follows_redis(caller.tenant) {
            Some(ReadOnlyReason::Replica)
        } else {
            gate.reason().or(Some(ReadOnlyReason::TooFewReplicas).filter(|reason| gate.has(*reason)))
        }
    }

    /// Makes the default tenant a replica of a Redis, or ends that. Clients cannot write to a replica, and its keys are not
    /// removed when they expire.
    pub fn set_follows_redis(&self, follows: bool) {
        self.tuning.set_follows_redis(follows);
        self.write_gate().set(ReadOnlyReason::Replica, follows);
    }

    /// Returns the number of partitions in the cluster.
    pub fn count(&self) -> PartitionCount {
        self.count
    }

    /// Returns the device that stores string values, if the node has one.
    pub fn device(&self) -> Option<&Arc<DeviceQueue>> {
        self.device.as_ref()
    }

    /// Returns the partitions in which a request would be served right now, with their epochs, in ascending order.
    ///
    /// A partition is served if this node is its primary, has a shard of the current epoch and a valid lease, and is not
    /// holding requests back, as it does during a switchover.
    pub fn served(&self) -> Vec<(PartitionId, Epoch)> {
        let lease_valid = self.lease.is_valid();
        let if_served = |partition: &Partition| {
            let locked = partition.lock();
            match decide(&self.local_state_with_lease(&locked, lease_valid), &locked.owner) {
                Decision::Serve { epoch } => Some((partition.id, epoch)),
                _ => None,
            }
        };
        self.all.iter().filter_map(if_served).collect()
    }

    /// Returns the partitions that a long-running command or script occupies, each with the start time of that operation in
    /// microseconds of the monotonic clock. This waits for the lock of every partition in turn.
    pub fn busy(&self) -> Vec<(PartitionId, u64)> {
        let if_busy = |partition: &Partition| Some((partition.id, partition.lock().occupied_since_us()?));
        self.all.iter().filter_map(if_busy).collect()
    }

    /// Returns the hash under which shards index `key`.
    #[inline(always)]
    pub fn hash(&self, key: &[u8]) -> u64 {
        self.hasher.hash(key)
    }

    /// Returns the hash of a command's first key.
    #[inline]
    pub fn hash_of(&self, spec: &CommandSpec, args: &[&[u8]]) -> u64 {
        self.hash(args.get(spec.keys.first).copied().unwrap_or_default())
    }

    #[inline]
    pub(crate) fn get(&self, id: PartitionId) -> Option<&Partition> {
        self.all.get(usize::from(id.0))
    }

    pub(crate) fn all(&self) -> &[Partition] {
        &self.all
    }

    /// Creates an empty shard for a partition, connected to this node's tuning, device and prefetch directory.
    pub(crate) fn empty_shard(&self, id: PartitionId) -> Shard {
        Shard::new(id, self.hasher)
            .with_tuning(self.tuning.clone())
            .with_reclaimer(crate::threads::free_in_background)
            .with_tier(self.device.clone().map(|device| device as _))
            .with_prefetch_directory(self.prefetch_directory.clone())
    }

    /// Returns an empty shard in host memory that belongs to no partition.
    pub(crate) fn scratch_shard(&self) -> Shard {
        Shard::new(PartitionId::default(), self.hasher).with_tuning(self.tuning.clone())
    }

    /// Returns the current time.
    pub(crate) fn now(&self) -> Timestamp {
        self.timestamp_at(self.clock.mono_us())
    }

    /// Returns the timestamp that corresponds to `mono_us`, a reading of the monotonic clock in microseconds.
    pub(crate) fn timestamp_at(&self, mono_us: u64) -> Timestamp {
        Timestamp { steady: self.time.at(mono_us), mono_us }
    }

    /// Decides whether a request for the partition would be served, redirected, held or rejected right now. This checks the
    /// lease again.
    pub(crate) fn decide(&self, locked: &LockedPartition) -> Decision {
        decide(&self.local_state(locked), &locked.owner)
    }

    /// Returns the local state from which `predis_replica` decides whether the partition may be served. This checks the
    /// lease again.
    pub(crate) fn local_state(&self, locked: &LockedPartition) -> Local {
        self.local_state_with_lease(locked, self.lease.is_valid())
    }

    /// Like [`Partitions::local_state`], but uses the result of an earlier lease check.
    #[inline(always)]
    pub(crate) fn local_state_with_lease(&self, locked: &LockedPartition, lease_valid: bool) -> Local {
        // Only a switchover needs the time, so the common case avoids reading the clock.
        let now_us = if locked.switchover.is_some() { self.clock.mono_us() } else { 0 };
        locked.local_state(self.identity, lease_valid, now_us)
    }

    /// Calls `check` under the partition's lock until it returns a value. `check` runs once immediately, and again whenever
    /// the partition's commit position advances or the status of the lease may have changed.
    pub(crate) async fn poll_on_commit<T>(
        &self,
        partition: &Partition,
        mut check: impl FnMut(&LockedPartition, LeaseStatus) -> Option<T>,
    ) -> T {
        loop {
            let mut committed = pin!(partition.committed.notified());
            // Register for the notification before checking, so that a commit in between is not missed.
            committed.as_mut().enable();
            let lease = {
                let locked = partition.lock();
                let lease = self.lease.status();
                if let Some(result) = check(&locked, lease) {
                    return result;
                }
                // The flush is requested here and not at each write, so that all writes of the caller's pipeline can
                // share one message.
                locked.request_flush();
                lease
            };
            self.lease.wait_for_change_or(lease, committed).await;
        }
    }

    /// Returns true if a request that found the lease expired should be retried, because this node is still the primary.
    #[cold]
    pub(crate) fn expects_lease(&self, locked: &LockedPartition) -> bool {
        locked.owner.primary == Some(self.identity) && !self.lease.is_lost()
    }
}
