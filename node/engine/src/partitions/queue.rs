//! Which partitions have something to tell a replica: one queue for each life of each node that holds copies.
//!
//! Marked under partitions' locks by whoever changes them, emptied by the one who sends. Does not know what there
//! is to tell.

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

/// How often it is told how much is committed, where nothing else is, and how long what is no change waits for company.
const LAZY: Duration = Duration::from_millis(20);

/// How long changes wait for company that nobody waits for: a message costs as much as many changes in it.
const SOON: Duration = Duration::from_millis(5);

/// How many turns others get before a message goes, as long as each brings somebody who waits for it as well.
const TURNS: usize = 4;

/// How urgent it is to tell something.
const IDLE: u8 = 0;
const MARKED: u8 = 1;
const AWAITED: u8 = 2;

/// Partitions, each once, in no order.
struct Marks(Box<[AtomicU64]>);

impl Marks {
    fn new(partitions: usize) -> Marks {
        Marks((0..partitions.div_ceil(64)).map(|_| AtomicU64::new(0)).collect())
    }

    /// Whether it was not marked before. To be called while the partition is locked, as it is when what was marked is
    /// looked at: then whoever finds it marked need not do anything.
    fn mark(&self, partition: PartitionId) -> bool {
        let bit = 1 << (partition.0 % 64);
        match self.0.get(usize::from(partition.0 / 64)) {
            Some(word) if word.load(Ordering::Relaxed) & bit == 0 => {
                word.fetch_or(bit, Ordering::SeqCst) & bit == 0
            }
            _ => false,
        }
    }

    fn take(&self, into: &mut Vec<PartitionId>) {
        for (at, word) in (0u16..).zip(&self.0) {
            let mut bits = if word.load(Ordering::SeqCst) == 0 { 0 } else { word.swap(0, Ordering::SeqCst) };
            while bits != 0 {
                into.push(PartitionId(at * 64 + bits.trailing_zeros() as u16));
                bits &= bits - 1;
            }
        }
    }
}

/// What there is to tell one replica.
pub struct Queue {
    /// Which.
    pub to: Replica,
    urgent: Marks,
    lazy: Marks,
    committed: Marks,
    wake: Notify,
    state: AtomicU8,
    closed: AtomicBool,
    stopping: AtomicBool,
    /// Until when it is not held against the replica that it does not answer, in microseconds of the node's clock.
    excused_until_us: AtomicU64,
}

impl Queue {
    pub(crate) fn new(to: Replica, partitions: usize) -> Queue {
        Queue {
            to,
            urgent: Marks::new(partitions),
            lazy: Marks::new(partitions),
            committed: Marks::new(partitions),
            wake: Notify::new(),
            state: AtomicU8::new(IDLE),
            closed: AtomicBool::new(false),
            stopping: AtomicBool::new(false),
            excused_until_us: AtomicU64::new(0),
        }
    }

    /// There is something to tell, soon.
    pub fn mark(&self, partition: PartitionId) {
        if self.urgent.mark(partition)
            && self.state.compare_exchange(IDLE, MARKED, Ordering::SeqCst, Ordering::SeqCst).is_ok()
        {
            self.wake.notify_one();
        }
    }

    /// Somebody waits until what there is to tell is heard.
    pub(crate) fn hurry(&self) {
        if self.state.load(Ordering::Relaxed) != AWAITED
            && self.state.swap(AWAITED, Ordering::SeqCst) != AWAITED
        {
            self.wake.notify_one();
        }
    }

    /// There is something to tell with the next that is told, or a little later.
    pub(crate) fn mark_lazily(&self, partition: PartitionId) {
        self.lazy.mark(partition);
    }

    /// More is committed: that goes with the partition's next change, or a little later by itself.
    pub(crate) fn mark_committed(&self, partition: PartitionId) {
        self.committed.mark(partition);
    }

    /// Does not hold it against the replica that it does not answer until then, in microseconds of the node's clock:
    /// whatever partition it is about, one large message is in the way of all others.
    pub fn excuse_until(&self, until_us: u64) {
        self.excused_until_us.store(until_us, Ordering::Relaxed);
    }

    /// Whether it may be late at this moment.
    pub(crate) fn is_excused(&self, now_us: u64) -> bool {
        now_us < self.excused_until_us.load(Ordering::Relaxed)
    }

    /// Takes note of whether the replica's node is about to stop, as it says with its answers.
    pub fn set_stopping(&self, stopping: bool) {
        self.stopping.store(stopping, Ordering::Relaxed);
    }

    /// Whether the replica's node is about to stop, as it last said.
    pub(crate) fn is_stopping(&self) -> bool {
        self.stopping.load(Ordering::Relaxed)
    }

    /// Nothing will ever be told any more.
    pub(crate) fn close(&self) {
        self.closed.store(true, Ordering::Release);
        self.wake.notify_one();
    }

    /// Whether nothing will ever be told any more.
    pub(crate) fn is_closed(&self) -> bool {
        self.closed.load(Ordering::Acquire)
    }

    /// The ticks at which [`Queue::next`] gives what is not urgent, too; for all its calls.
    pub fn ticks() -> Interval {
        let mut ticks = time::interval_at(Instant::now() + LAZY, LAZY);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        ticks
    }

    /// The partitions that have something to tell, waited for until the next of its [`Queue::ticks`] at most; `None` when
    /// there will be none.
    pub async fn next(&self, ticks: &mut Interval) -> Option<Vec<PartitionId>> {
        let is_time = tokio::select! {
            biased;
            _ = ticks.tick() => true,
            () = self.wake.notified() => false,
        };
        if !is_time && self.state.load(Ordering::SeqCst) == MARKED && !self.is_closed() {
            let _ = time::timeout(SOON, self.wake.notified()).await;
        }
        // Others that are ready may have something to tell as well: a message costs as much as many changes in it.
        for _ in 0..TURNS {
            // So that whoever waits shows.
            self.state.store(MARKED, Ordering::SeqCst);
            tokio::task::yield_now().await;
            if self.state.load(Ordering::SeqCst) != AWAITED {
                break;
            }
        }
        if self.is_closed() {
            return None;
        }
        // What came until now is taken: only what comes after this is woken for.
        pin!(self.wake.notified()).as_mut().enable();
        self.state.store(IDLE, Ordering::SeqCst);
        let mut partitions = Vec::new();
        self.urgent.take(&mut partitions);
        if is_time || !partitions.is_empty() {
            self.lazy.take(&mut partitions);
        }
        if is_time {
            self.committed.take(&mut partitions);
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

    #[tokio::test(start_paused = true)]
    async fn each_partition_once_and_the_lazy_ones_later() {
        let queue = Queue::new(Replica { node: NodeId(1), incarnation: Incarnation(1) }, 130);
        for partition in [129, 3, 129, 64] {
            queue.mark(PartitionId(partition));
        }
        let ids = |ids: &[u16]| Some(ids.iter().copied().map(PartitionId).collect::<Vec<_>>());
        let mut ticks = Queue::ticks();
        assert_eq!(queue.next(&mut ticks).await, ids(&[3, 64, 129]));
        queue.mark_lazily(PartitionId(7));
        queue.mark_committed(PartitionId(9));
        assert_eq!(queue.next(&mut ticks).await, ids(&[7, 9]), "after a while");
        queue.mark_lazily(PartitionId(7));
        queue.mark_committed(PartitionId(9));
        queue.mark(PartitionId(8));
        assert_eq!(queue.next(&mut ticks).await, ids(&[7, 8]), "in company");
        assert_eq!(queue.next(&mut ticks).await, ids(&[9]));
        assert_eq!(queue.next(&mut ticks).await, ids(&[]));
        queue.close();
        assert_eq!(queue.next(&mut ticks).await, None);
    }

    #[tokio::test(start_paused = true)]
    async fn what_somebody_waits_for_is_told_at_once_and_the_rest_a_moment_later() {
        let queue = Queue::new(Replica { node: NodeId(1), incarnation: Incarnation(1) }, 1);
        let mut ticks = Queue::ticks();
        for (awaited, after) in [(false, SOON), (true, Duration::ZERO), (false, SOON)] {
            let begun = tokio::time::Instant::now();
            queue.mark(PartitionId(0));
            if awaited {
                queue.hurry();
            }
            assert_eq!(queue.next(&mut ticks).await, Some(vec![PartitionId(0)]));
            assert_eq!(begun.elapsed(), after);
        }
    }

    /// Somebody who has something to tell and waits until it is heard; after them the next, up to partition 2.
    fn come(queue: Arc<Queue>, partition: u16) {
        tokio::spawn(async move {
            if partition > 0 {
                tokio::task::yield_now().await;
            }
            queue.mark(PartitionId(partition));
            queue.hurry();
            if partition < 2 {
                come(queue, partition + 1);
            }
        });
    }

    #[tokio::test(start_paused = true)]
    async fn whoever_is_ready_and_waits_for_it_as_well_goes_along() {
        let queue = Arc::new(Queue::new(Replica { node: NodeId(1), incarnation: Incarnation(1) }, 3));
        let told = queue.clone();
        let sender = tokio::spawn(async move { told.next(&mut Queue::ticks()).await });
        come(queue, 0);
        assert_eq!(sender.await.unwrap(), Some([0, 1, 2].map(PartitionId).to_vec()));
    }
}
