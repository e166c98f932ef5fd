//! Tracks which partitions have something to send to a replica. A [`Batcher`] decides when to send it.
//!
//! There is one queue for each incarnation of each node to which this node replicates. Writers mark a partition while they
//! hold its lock, and the replica's sender task takes the marks. The queue holds no data: the changes stay in each
//! partition's log.

mod batcher;

pub use batcher::{Batcher, Marks};

use predis_types::{PartitionId, Replica};
use std::{
    sync::atomic::{AtomicBool, AtomicU8, AtomicU64, Ordering},
    time::Duration,
};
use tokio::sync::Notify;

/// Queue state: no changes are pending.
const IDLE: u8 = 0;
/// Queue state: changes are pending, and may be held back for batching.
const PENDING: u8 = 1;
/// Queue state: a task waits for the replica's acknowledgement, so changes must not be held back.
const FLUSH_REQUESTED: u8 = 2;

/// A set of partitions, stored as an atomic bitmap.
struct PartitionSet(Box<[AtomicU64]>);

impl PartitionSet {
    fn new(partition_count: usize) -> PartitionSet {
        PartitionSet((0..partition_count.div_ceil(64)).map(|_| AtomicU64::new(0)).collect())
    }

    /// Adds a partition. Returns true if it was not in the set.
    ///
    /// Call this while the partition is locked. The sender takes the same lock after it has drained the set, so a caller
    /// that finds the bit already set knows that the sender will see its change.
    fn insert(&self, partition: PartitionId) -> bool {
        let bit = 1 << (partition.0 % 64);
        match self.0.get(usize::from(partition.0 / 64)) {
            Some(word) if word.load(Ordering::Relaxed) & bit == 0 => {
                word.fetch_or(bit, Ordering::SeqCst) & bit == 0
            }
            _ => false,
        }
    }

    fn is_empty(&self) -> bool {
        self.0.iter().all(|word| word.load(Ordering::SeqCst) == 0)
    }

    /// Removes these partitions. The caller must read them afterwards, as after [`PartitionSet::drain_into`].
    fn remove(&self, partitions: &[PartitionId]) {
        for partition in partitions {
            let bit = 1 << (partition.0 % 64);
            if let Some(word) = self.0.get(usize::from(partition.0 / 64))
                && word.load(Ordering::Relaxed) & bit != 0
            {
                word.fetch_and(!bit, Ordering::SeqCst);
            }
        }
    }

    /// Removes all partitions from the set and appends them to `partitions`.
    fn drain_into(&self, partitions: &mut Vec<PartitionId>) {
        for (index, word) in (0u16..).zip(&self.0) {
            let mut bits = if word.load(Ordering::SeqCst) == 0 { 0 } else { word.swap(0, Ordering::SeqCst) };
            while bits != 0 {
                partitions.push(PartitionId(index * 64 + bits.trailing_zeros() as u16));
                bits &= bits - 1;
            }
        }
    }
}

/// The partitions that have something to send to one replica.
pub struct ReplicationQueue {
    /// The node and incarnation to which the messages are sent.
    pub to: Replica,
    /// The partitions that wake the sender.
    urgent: PartitionSet,
    /// The partitions that are sent with the next urgent one, or else after a longer delay.
    lazy: PartitionSet,
    /// The partitions whose commit position has advanced. They are sent with later changes, or else after the same delay.
    committed: PartitionSet,
    /// Wakes the sender.
    wake: Notify,
    /// One of [`IDLE`], [`PENDING`] and [`FLUSH_REQUESTED`].
    state: AtomicU8,
    /// Whether a quiet period has ended for a reason that the sets above do not show.
    was_active: AtomicBool,
    closed: AtomicBool,
    /// Whether the replica's node has reported that it is shutting down.
    stopping: AtomicBool,
    /// Whether the link to the replica is too slow for the writes.
    overloaded: AtomicBool,
    /// Whether only gRPC reaches the replica.
    uses_grpc: AtomicBool,
    /// Until when the replica's acknowledgement timeout is suspended, in microseconds of the monotonic clock.
    timeout_suspended_until_us: AtomicU64,
    /// How long a reply has been overdue, in microseconds, or `u64::MAX` before the first measurement.
    overdue_us: AtomicU64,
}

impl ReplicationQueue {
    pub(crate) fn new(to: Replica, partition_count: usize) -> ReplicationQueue {
        ReplicationQueue {
            to,
            urgent: PartitionSet::new(partition_count),
            lazy: PartitionSet::new(partition_count),
            committed: PartitionSet::new(partition_count),
            wake: Notify::new(),
            state: AtomicU8::new(IDLE),
            was_active: AtomicBool::new(false),
            closed: AtomicBool::new(false),
            stopping: AtomicBool::new(false),
            overloaded: AtomicBool::new(false),
            uses_grpc: AtomicBool::new(false),
            timeout_suspended_until_us: AtomicU64::new(0),
            overdue_us: AtomicU64::new(u64::MAX),
        }
    }

    /// Marks a partition as having something to send, and wakes the sender. The sender may wait a few milliseconds to batch
    /// it with other changes.
    pub fn mark(&self, partition: PartitionId) {
        if self.urgent.insert(partition)
            && self.state.compare_exchange(IDLE, PENDING, Ordering::SeqCst, Ordering::SeqCst).is_ok()
        {
            self.wake.notify_one();
        }
    }

    /// Makes the sender skip the batching delay. Call it before waiting for the replica's acknowledgement.
    pub(crate) fn request_flush(&self) {
        if self.state.load(Ordering::Relaxed) != FLUSH_REQUESTED
            && self.state.swap(FLUSH_REQUESTED, Ordering::SeqCst) != FLUSH_REQUESTED
        {
            self.wake.notify_one();
        }
    }

    /// Marks a partition with low priority. The partition is sent with the next urgent one, or else after a longer delay.
    pub(crate) fn mark_lazily(&self, partition: PartitionId) {
        if self.lazy.insert(partition) {
            self.wake.notify_one();
        }
    }

    /// Records that a partition's commit position has advanced. The position is sent with later changes, or on its
    /// own if none follow.
    pub(crate) fn mark_committed(&self, partition: PartitionId) {
        if self.committed.insert(partition) {
            self.wake.notify_one();
        }
    }

    /// Suspends the replica's acknowledgement timeout until `until_us`, in microseconds of the monotonic clock.
    ///
    /// One large message delays the acknowledgements of all partitions, which must not cost the replica its place in their
    /// in-sync sets.
    pub fn suspend_timeout_until(&self, until_us: u64) {
        self.timeout_suspended_until_us.store(until_us, Ordering::Relaxed);
    }

    /// Returns true if the replica's acknowledgement timeout is suspended at `now_us`.
    pub(crate) fn is_timeout_suspended(&self, now_us: u64) -> bool {
        now_us < self.timeout_suspended_until_us.load(Ordering::Relaxed)
    }

    /// Records how long the replica's reply has been overdue.
    pub fn set_overdue(&self, overdue: Duration) {
        self.overdue_us.store(overdue.as_micros() as u64, Ordering::Relaxed);
    }

    /// Returns the time until which the link is known to have made progress.
    pub(crate) fn progress_until_us(&self, now_us: u64) -> u64 {
        now_us.saturating_sub(self.overdue_us.load(Ordering::Relaxed))
    }

    /// Records whether the replica's node is shutting down. The node reports this in every reply.
    pub fn set_stopping(&self, stopping: bool) {
        self.stopping.store(stopping, Ordering::Relaxed);
    }

    /// Returns true if the replica's node reported in its last reply that it is shutting down.
    pub(crate) fn is_stopping(&self) -> bool {
        self.stopping.load(Ordering::Relaxed)
    }

    /// Records whether the link to the replica is too slow for the writes.
    pub fn set_overloaded(&self, overloaded: bool) {
        self.overloaded.store(overloaded, Ordering::Relaxed);
    }

    pub(crate) fn is_overloaded(&self) -> bool {
        self.overloaded.load(Ordering::Relaxed)
    }

    /// Records whether only gRPC reaches the replica, and returns the previous value.
    pub fn set_uses_grpc(&self, uses_grpc: bool) -> bool {
        self.uses_grpc.swap(uses_grpc, Ordering::Relaxed)
    }

    pub(crate) fn uses_grpc(&self) -> bool {
        self.uses_grpc.load(Ordering::Relaxed)
    }

    /// Closes the queue permanently, and wakes the sender.
    pub(crate) fn close(&self) {
        self.closed.store(true, Ordering::Release);
        self.wake.notify_one();
    }

    /// Returns true if the queue has been closed.
    pub fn is_closed(&self) -> bool {
        self.closed.load(Ordering::Acquire)
    }

    fn has_marks(&self) -> bool {
        ![&self.urgent, &self.lazy, &self.committed].into_iter().all(PartitionSet::is_empty)
    }

    /// Ends the quiet period with the replica, without waking the sender.
    pub(crate) fn record_activity(&self) {
        self.was_active.store(true, Ordering::SeqCst);
    }

    /// Returns true if a partition has been marked, or activity recorded, since the last call. Only the sender may call it.
    pub(crate) fn take_activity(&self) -> bool {
        self.was_active.swap(false, Ordering::SeqCst) || self.has_marks() || self.is_closed()
    }
}
