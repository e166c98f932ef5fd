//! One partition on this node: its ownership, the local replica and any switchover, all behind one lock.
//!
//! ```text
//! Partition --lock--> LockedPartition { owner, replica: { shard, pools, role }, switchover, ... }
//! ```
//! No thread ever holds the locks of two partitions. This file only holds state; `predis_replica` makes the decisions.

use super::checkout::CheckoutRecord;
use super::local_replica::{LocalReplica, PrimaryState, ReplicaRole};
use super::lock_order::{LockBan, Tracked};
use super::locks::LockTable;
use super::queue::ReplicationQueue;
use super::waiters::Waiters;
use crate::threads::block_in_place;
use parking_lot::{Mutex, MutexGuard};
use predis_replica::{Hold, Local, Ownership, Phase, ReplicaSummary, Role, Switchover};
use predis_types::{Epoch, PartitionId, Replica, TenantId, mix64};
use std::sync::{Arc, atomic::AtomicBool};
use std::time::Duration;
use tokio::sync::Notify;

/// How long a task blocks its runtime worker on a partition's lock. After that, the worker's other tasks are handed to
/// another thread.
const MAX_WORKER_BLOCK: Duration = Duration::from_millis(5);

/// How long scripts and locks may delay a connection that many callers share. A shorter wait is cheaper than giving each caller a
/// connection of its own.
pub(crate) const MAX_SHARED_WAIT_US: u64 = 20_000;

/// How much longer background work waits for a partition's lock before it skips the partition.
const BACKGROUND_LOCK_TIMEOUT: Duration = Duration::from_millis(250);

/// A long-running script that has released the partition's lock in the middle of its operation.
///
/// The script's writes are in the shard but have not been replicated yet, so nothing else may read or change the partition
/// until the script ends.
#[derive(Debug)]
pub struct LongScript {
    /// The tenant that runs the script.
    pub tenant: TenantId,
    /// The arguments of the command that started the script.
    pub args: Vec<bytes::Bytes>,
    /// When the script started, in microseconds of the node's monotonic clock.
    pub since_us: u64,
    /// Whether the script was started by `FCALL` or `FCALL_RO`.
    pub(crate) is_function: bool,
    /// Whether the script has written. A client cannot kill a script that has.
    pub(crate) has_written: AtomicBool,
    /// Whether the script has been asked to stop.
    pub(crate) is_killed: AtomicBool,
}

impl LongScript {
    /// Returns the time from which connections that many callers share no longer wait for the script.
    pub(crate) fn long_from_us(&self) -> u64 {
        self.since_us + MAX_SHARED_WAIT_US
    }
}

/// The state that a partition's lock protects.
pub(crate) struct LockedPartition {
    /// The partition's primary and epoch, according to the cluster metadata that was applied last.
    pub(crate) owner: Ownership,
    /// How many times the partition has been lost according to that metadata, or `None` until any has been applied.
    pub(crate) lost: Option<u64>,
    /// This node's replica of the partition, if it holds one.
    pub(crate) replica: Option<LocalReplica>,
    /// The switchover in progress. It is removed when it finishes.
    pub(crate) switchover: Option<Switchover>,
    /// Set while a long-running script occupies the partition.
    pub(crate) script: Option<Arc<LongScript>>,
    /// Set while a long-running command has checked the shard out of the partition.
    pub(crate) checkout: Option<Arc<CheckoutRecord>>,
    /// Whether eviction has skipped the partition. Its keys are then not eviction candidates until it is added back.
    pub(crate) skipped_by_eviction: bool,
    /// The blocking commands that wait for keys of this partition.
    pub(crate) waiters: Waiters,
    /// The keys that transactions across slots have locked.
    pub(crate) locks: LockTable,
    rng_state: u64,
}

impl LockedPartition {
    /// Returns the local state from which `predis_replica` decides whether a request may be served.
    #[inline]
    pub(super) fn local_state(&self, identity: Replica, lease_valid: bool, now_us: u64) -> Local {
        let epoch = self.owner.epoch;
        let hold = match self.switchover.as_ref().map(|switchover| switchover.hold(epoch, now_us)) {
            // Requests wait for a long-running command or script, just as they wait for a switchover.
            None | Some(Hold::Open) if self.is_occupied() => Hold::Wait,
            hold => hold.unwrap_or(Hold::Open),
        };
        Local { identity, lease_valid, hold, shard: self.primary().map(|primary| primary.stream.epoch()) }
    }

    /// Returns the summary from which `predis_replica` decides what becomes of the local replica when the cluster metadata
    /// changes, or `None` if there is no local replica.
    pub(crate) fn replica_summary(&self) -> Option<ReplicaSummary> {
        let drained = self.switchover.as_ref().is_some_and(Switchover::is_drained);
        Some(match &self.replica.as_ref()?.role {
            ReplicaRole::Primary(primary) => ReplicaSummary {
                epoch: primary.stream.epoch(),
                lost: primary.stream.members().lost,
                is_complete: true,
                clean: false,
                role: Role::Primary { drained },
            },
            ReplicaRole::Replica(replica) => ReplicaSummary {
                epoch: replica.stream.epoch(),
                lost: replica.lost,
                is_complete: replica.stream.is_complete(),
                clean: replica.freshness.get().is_clean(&replica.stream),
                role: Role::Replica,
            },
        })
    }

    /// Returns the replication state if the local replica is the primary.
    pub(crate) fn primary(&self) -> Option<&PrimaryState> {
        self.replica.as_ref().and_then(LocalReplica::as_primary)
    }

    /// Returns the replication state if the local replica is the primary in `epoch`.
    pub(crate) fn primary_in_epoch(&mut self, epoch: Epoch) -> Option<&mut PrimaryState> {
        let primary = self.replica.as_mut().and_then(LocalReplica::as_primary_mut);
        primary.filter(|primary| primary.stream.epoch() == epoch)
    }

    /// Returns the queues of the partition's replicas. There are none unless the local replica is the primary.
    fn queues(&self) -> impl Iterator<Item = &ReplicationQueue> {
        self.primary().into_iter().flat_map(|primary| &primary.queues).map(|queue| &**queue)
    }

    /// Has pending changes sent to the partition's replicas without delay. Call it before waiting for their
    /// acknowledgements.
    pub(crate) fn request_flush(&self) {
        self.queues().for_each(ReplicationQueue::request_flush);
    }

    /// Stops the keepalives that cover this partition. Call it before anything, other than the end of the lease, can take the
    /// primary role or a replica's queue away.
    pub(crate) fn end_quiet_periods(&self) {
        self.queues().for_each(ReplicationQueue::record_activity);
    }

    /// Returns true if the local replica is the primary and every in-sync replica has all of its changes.
    pub(crate) fn is_drained(&self) -> bool {
        self.primary().is_some_and(|primary| primary.stream.lag() == 0)
    }

    /// Returns true if a long-running script or command is in the middle of an operation without holding the lock.
    #[inline]
    pub(crate) fn is_occupied(&self) -> bool {
        self.script.is_some() || self.checkout.is_some()
    }

    /// Adjusts the hold for a transaction that has locked keys here. A switchover waits for the locks, so it must not hold their
    /// owner back.
    pub(crate) fn admit_lock_owner(&self, hold: &mut Hold) {
        if self.switchover.as_ref().is_some_and(|switchover| switchover.phase() == Phase::Stopped) {
            *hold = if self.is_occupied() { Hold::Wait } else { Hold::Open };
        }
    }

    /// Returns true if the partition is occupied by an operation for which a shared connection must not wait.
    pub(crate) fn is_occupied_for_long(&self, now_us: u64) -> bool {
        self.checkout.is_some() || self.script.as_ref().is_some_and(|script| now_us >= script.long_from_us())
    }

    /// Returns when the operation that occupies the partition started, in microseconds of the monotonic clock.
    pub(crate) fn occupied_since_us(&self) -> Option<u64> {
        let script_since_us = self.script.as_ref().map(|script| script.since_us);
        script_since_us.or(self.checkout.as_ref().map(|checkout| checkout.since_us))
    }

    /// Returns true if the partition's data must not change, because the partition is occupied or in a switchover.
    pub(crate) fn is_frozen(&self) -> bool {
        self.switchover.is_some() || self.is_occupied()
    }

    /// Returns the local replica if background work, such as expiry, may change it: it is the primary and is not frozen.
    pub(crate) fn writable_primary(&mut self) -> Option<&mut LocalReplica> {
        let is_frozen = self.is_frozen();
        self.replica.as_mut().filter(|replica| !is_frozen && replica.as_primary().is_some())
    }

    /// Returns the next number from the partition's pseudo-random generator.
    pub(crate) fn random(&mut self) -> u64 {
        self.rng_state = mix64(self.rng_state);
        self.rng_state
    }
}

/// Holds a partition's lock. It is not `Send`, so no task can await anything under it, such as the lock of a search index.
pub(crate) type PartitionGuard<'a> = Tracked<MutexGuard<'a, LockedPartition>>;

/// One partition on this node: the lock, and the signals that are used without it.
pub(crate) struct Partition {
    pub(crate) id: PartitionId,
    state: Mutex<LockedPartition>,
    /// Wakes the requests that wait for a switchover, a long-running operation or a lock to end.
    pub(crate) released: Notify,
    /// Wakes the replies that wait until the writes they observed are committed.
    pub(crate) committed: Notify,
    /// Whether a switchover is in progress. It is written under the lock, and read without the lock to find the few
    /// partitions that are in a switchover.
    pub(crate) in_switchover: AtomicBool,
}

impl Partition {
    /// Creates a partition with no known owner and no local replica. `seed` seeds its pseudo-random generator.
    pub(crate) fn new(id: PartitionId, seed: u64) -> Partition {
        let state = LockedPartition {
            owner: Ownership::default(),
            replica: None,
            lost: None,
            switchover: None,
            script: None,
            checkout: None,
            skipped_by_eviction: false,
            waiters: Waiters::default(),
            locks: LockTable::default(),
            rng_state: seed,
        };
        Partition {
            id,
            state: Mutex::new(state),
            released: Notify::new(),
            committed: Notify::new(),
            in_switchover: AtomicBool::new(false),
        }
    }

    /// Prefetches the cache line of the lock.
    #[inline]
    pub(crate) fn prefetch_lock(&self) {
        predis_shard::prefetch(&self.state);
    }

    /// Locks the partition. The caller must not hold the lock of another partition.
    #[inline]
    pub(crate) fn lock(&self) -> PartitionGuard<'_> {
        LockBan::partition().while_holding(self.state.try_lock().unwrap_or_else(|| self.lock_contended()))
    }

    /// Waits for the lock without starving the runtime.
    ///
    /// Long-running commands release the lock, but not all long work can be predicted. A task that waits too long therefore
    /// gives up its worker, so the runtime can serve other partitions however many tasks wait here.
    #[cold]
    fn lock_contended(&self) -> MutexGuard<'_, LockedPartition> {
        self.state.try_lock_for(MAX_WORKER_BLOCK).unwrap_or_else(|| block_in_place(|| self.state.lock()))
    }

    /// Locks the partition for background work. Returns `None` if the lock is still held after
    /// [`BACKGROUND_LOCK_TIMEOUT`].
    pub(crate) fn lock_unless_busy(&self) -> Option<PartitionGuard<'_>> {
        let ban = LockBan::partition();
        let first_attempt = self.state.try_lock_for(MAX_WORKER_BLOCK);
        let guard =
            first_attempt.or_else(|| block_in_place(|| self.state.try_lock_for(BACKGROUND_LOCK_TIMEOUT)))?;
        Some(ban.while_holding(guard))
    }
}
