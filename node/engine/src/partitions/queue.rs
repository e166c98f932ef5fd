//! Tracks which partitions have something to send to a replica, and decides when to send it.
//!
//! There is one queue for each incarnation of each node to which this node replicates. Writers mark a partition while they
//! hold its lock, and the replica's sender task takes the marks. The queue holds no data: the changes stay in each
//! partition's log.

use predis_types::{PartitionId, Replica};
use std::{
    pin::pin,
    sync::atomic::{AtomicBool, AtomicU8, AtomicU64, Ordering},
    time::Duration,
};
use tokio::{
    sync::Notify,
    time::{self, Instant, Interval, MissedTickBehavior},
};

/// The interval at which low-priority work is sent if no change has carried it along: new commit positions, and
/// partitions that were marked lazily.
const TICK_INTERVAL: Duration = Duration::from_millis(20);

/// How long changes are held back for batching when no client waits for them. Sending one more message costs as much as
/// adding many changes to a message.
const BATCH_DELAY: Duration = Duration::from_millis(5);

/// The maximum number of times that the sender yields to other tasks before it sends a message. It yields again only if
/// another flush was requested during the previous yield.
const MAX_YIELDS: usize = 4;

/// Queue state: no changes are pending.
const IDLE: u8 = 0;
/// Queue state: changes are pending, and may be held back for [`BATCH_DELAY`].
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
    /// The partitions that are sent with the next urgent one, or at the next tick.
    lazy: PartitionSet,
    /// The partitions whose commit position has advanced. They are sent with their next change, or at the next tick.
    committed: PartitionSet,
    /// Wakes the sender.
    wake: Notify,
    /// Ends [`ReplicationQueue::wait_while_idle`].
    activity: Notify,
    /// One of [`IDLE`], [`PENDING`] and [`FLUSH_REQUESTED`].
    state: AtomicU8,
    /// Whether a quiet period has ended for a reason that the sets above do not show.
    was_active: AtomicBool,
    closed: AtomicBool,
    /// Whether the replica's node has reported that it is shutting down.
    stopping: AtomicBool,
    /// Whether the link to the replica is too slow for the writes.
    overloaded: AtomicBool,
    /// Until when the replica's acknowledgement timeout is suspended, in microseconds of the monotonic clock.
    timeout_suspended_until_us: AtomicU64,
    /// How long a reply has been overdue, in microseconds, or `u64::MAX` if the sender does not measure that.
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
            activity: Notify::new(),
            state: AtomicU8::new(IDLE),
            was_active: AtomicBool::new(false),
            closed: AtomicBool::new(false),
            stopping: AtomicBool::new(false),
            overloaded: AtomicBool::new(false),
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
            self.wake_sender();
        }
    }

    /// Makes the sender skip the batching delay. Call it before waiting for the replica's acknowledgement.
    pub(crate) fn request_flush(&self) {
        if self.state.load(Ordering::Relaxed) != FLUSH_REQUESTED
            && self.state.swap(FLUSH_REQUESTED, Ordering::SeqCst) != FLUSH_REQUESTED
        {
            self.wake_sender();
        }
    }

    fn wake_sender(&self) {
        self.wake.notify_one();
        self.activity.notify_one();
    }

    /// Marks a partition with low priority. The partition is sent with the next urgent one, or at the next tick.
    pub(crate) fn mark_lazily(&self, partition: PartitionId) {
        if self.lazy.insert(partition) {
            self.activity.notify_one();
        }
    }

    /// Records that a partition's commit position has advanced. The position is sent with the partition's next change, or
    /// on its own at the next tick.
    pub(crate) fn mark_committed(&self, partition: PartitionId) {
        if self.committed.insert(partition) {
            self.activity.notify_one();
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

    /// Records how long the replica's reply has been overdue. With `None`, each partition's acknowledgements are judged alone.
    pub fn set_overdue(&self, overdue: Option<Duration>) {
        self.overdue_us
            .store(overdue.map_or(u64::MAX, |overdue| overdue.as_micros() as u64), Ordering::Relaxed);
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

    /// Closes the queue permanently and wakes the sender, so that [`ReplicationQueue::next`] returns `None`.
    pub(crate) fn close(&self) {
        self.closed.store(true, Ordering::Release);
        self.wake_sender();
    }

    /// Returns true if the queue has been closed.
    pub fn is_closed(&self) -> bool {
        self.closed.load(Ordering::Acquire)
    }

    /// Creates the timer at whose ticks [`ReplicationQueue::next`] also returns low-priority partitions. Pass the same
    /// timer to every call.
    pub fn ticks() -> Interval {
        let mut ticks = time::interval_at(Instant::now() + TICK_INTERVAL, TICK_INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        ticks
    }

    /// Waits for at most `limit` while there is nothing to send. Call it before [`ReplicationQueue::next`] to skip empty ticks.
    pub async fn wait_while_idle(&self, limit: Duration) {
        let activity = async {
            while self.is_idle() {
                self.activity.notified().await;
            }
        };
        let _ = time::timeout(limit, activity).await;
    }

    fn is_idle(&self) -> bool {
        self.state.load(Ordering::SeqCst) == IDLE && !self.is_closed() && !self.has_marks()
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

    /// Waits until a partition is marked or `ticks` fires, and returns the partitions to send, in ascending order. The list
    /// may be empty. Returns `None` once the queue is closed.
    pub async fn next(&self, ticks: &mut Interval) -> Option<Vec<PartitionId>> {
        let is_tick = tokio::select! {
            biased;
            _ = ticks.tick() => true,
            () = self.wake.notified() => false,
        };
        // No task waits for these changes, so more can accumulate. A flush request ends the delay.
        if !is_tick && self.state.load(Ordering::SeqCst) == PENDING && !self.is_closed() {
            let _ = time::timeout(BATCH_DELAY, self.wake.notified()).await;
        }
        // Other runnable tasks may be about to write. Letting them go first is cheaper than sending another message.
        for _ in 0..MAX_YIELDS {
            // Reset the state, so that a flush request made during the yield can be detected.
            self.state.store(PENDING, Ordering::SeqCst);
            tokio::task::yield_now().await;
            if self.state.load(Ordering::SeqCst) != FLUSH_REQUESTED {
                break;
            }
        }
        if self.is_closed() {
            return None;
        }
        // Consume any stored wake-up: everything marked so far is taken below, so only later marks should wake the sender.
        pin!(self.wake.notified()).as_mut().enable();
        self.state.store(IDLE, Ordering::SeqCst);
        let mut partitions = Vec::new();
        self.urgent.drain_into(&mut partitions);
        if is_tick || !partitions.is_empty() {
            self.lazy.drain_into(&mut partitions);
        }
        if is_tick {
            self.committed.drain_into(&mut partitions);
        } else if !partitions.is_empty() {
            self.committed.remove(&partitions);
            // This message carries all that a tick would. While changes keep coming, commit positions need no message of their own.
            if self.committed.is_empty() {
                ticks.reset();
            }
        }
        if !partitions.is_empty() {
            self.record_activity();
        }
        partitions.sort_unstable();
        partitions.dedup();
        Some(partitions)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use predis_types::{Incarnation, NodeId};
    use std::sync::Arc;

    const REPLICA: Replica = Replica { node: NodeId(1), incarnation: Incarnation(1) };

    #[tokio::test(start_paused = true)]
    async fn returns_each_partition_once_and_defers_low_priority_marks() {
        let queue = ReplicationQueue::new(REPLICA, 130);
        for partition in [129, 3, 129, 64] {
            queue.mark(PartitionId(partition));
        }
        let ids = |ids: &[u16]| Some(ids.iter().copied().map(PartitionId).collect::<Vec<_>>());
        let mut ticks = ReplicationQueue::ticks();
        assert_eq!(queue.next(&mut ticks).await, ids(&[3, 64, 129]));
        queue.mark_lazily(PartitionId(7));
        queue.mark_committed(PartitionId(9));
        assert_eq!(queue.next(&mut ticks).await, ids(&[7, 9]), "a tick returns low-priority marks");
        queue.mark_lazily(PartitionId(7));
        queue.mark_committed(PartitionId(9));
        queue.mark(PartitionId(8));
        assert_eq!(queue.next(&mut ticks).await, ids(&[7, 8]), "a lazy mark accompanies an urgent one");
        assert_eq!(queue.next(&mut ticks).await, ids(&[9]));
        assert_eq!(queue.next(&mut ticks).await, ids(&[]));
        queue.close();
        assert_eq!(queue.next(&mut ticks).await, None);
    }

    #[tokio::test(start_paused = true)]
    async fn a_commit_position_is_sent_alone_only_if_no_change_of_its_partition_follows() {
        let queue = ReplicationQueue::new(REPLICA, 2);
        let mut ticks = ReplicationQueue::ticks();
        let mut write = async |committed| {
            queue.mark_committed(PartitionId(committed));
            queue.mark(PartitionId(0));
            let marked_at = Instant::now();
            (queue.next(&mut ticks).await.unwrap().len(), marked_at.elapsed())
        };
        for _ in 0..20 {
            assert_eq!(write(0).await, (1, BATCH_DELAY), "no tick comes between the changes");
        }
        let began = Instant::now();
        while write(1).await.0 == 1 {}
        assert_eq!(began.elapsed(), TICK_INTERVAL, "changes of another partition do not postpone it");
    }

    #[tokio::test(start_paused = true)]
    async fn flush_request_skips_the_batch_delay() {
        let queue = ReplicationQueue::new(REPLICA, 1);
        let mut ticks = ReplicationQueue::ticks();
        for (flush, expected_delay) in [(false, BATCH_DELAY), (true, Duration::ZERO), (false, BATCH_DELAY)] {
            let start = tokio::time::Instant::now();
            queue.mark(PartitionId(0));
            if flush {
                queue.request_flush();
            }
            assert_eq!(queue.next(&mut ticks).await, Some(vec![PartitionId(0)]));
            assert_eq!(start.elapsed(), expected_delay);
        }
    }

    /// Spawns a writer that marks `partition` and requests a flush. Each writer spawns the next one, up to partition 2.
    fn spawn_writers(queue: Arc<ReplicationQueue>, partition: u16) {
        tokio::spawn(async move {
            if partition > 0 {
                tokio::task::yield_now().await;
            }
            queue.mark(PartitionId(partition));
            queue.request_flush();
            if partition < 2 {
                spawn_writers(queue, partition + 1);
            }
        });
    }

    #[tokio::test(start_paused = true)]
    async fn runnable_writers_that_request_a_flush_share_one_message() {
        let queue = Arc::new(ReplicationQueue::new(REPLICA, 3));
        let sender_queue = queue.clone();
        let sender = tokio::spawn(async move { sender_queue.next(&mut ReplicationQueue::ticks()).await });
        spawn_writers(queue, 0);
        assert_eq!(sender.await.unwrap(), Some([0, 1, 2].map(PartitionId).to_vec()));
    }

    #[tokio::test(start_paused = true)]
    async fn an_idle_sender_sleeps_until_any_kind_of_work_arrives() {
        type Event = fn(&ReplicationQueue);
        let events: [(Event, u128); 6] = [
            (|queue| queue.mark(PartitionId(1)), 70),
            (|queue| queue.mark_lazily(PartitionId(1)), 70),
            (|queue| queue.mark_committed(PartitionId(1)), 70),
            (ReplicationQueue::request_flush, 70),
            (ReplicationQueue::close, 70),
            (|_| {}, 200),
        ];
        for (event, expected_ms) in events {
            let queue = ReplicationQueue::new(REPLICA, 130);
            let began = Instant::now();
            let later = async {
                time::sleep(Duration::from_millis(70)).await;
                event(&queue);
            };
            let waited = async {
                queue.wait_while_idle(Duration::from_millis(200)).await;
                began.elapsed().as_millis()
            };
            assert_eq!(tokio::join!(waited, later).0, expected_ms);
        }
    }
}
