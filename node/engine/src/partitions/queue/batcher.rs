//! Decides when the marks of a replica's queue are sent, so that few messages carry them.

use super::{FLUSH_REQUESTED, IDLE, PENDING, ReplicationQueue};
use predis_types::PartitionId;
use std::{
    mem::take,
    pin::Pin,
    sync::{Arc, atomic::Ordering::SeqCst},
    time::Duration,
};
use tokio::time::{Instant, Sleep, sleep_until};

/// How long changes are held back when no client waits for them. Sending one more message costs as much as adding many changes
/// to a message.
const BATCH_DELAY: Duration = Duration::from_millis(5);

/// How long marks of low priority wait for a change to carry them: new commit positions, and partitions that were marked lazily.
const LOW_PRIORITY_DELAY: Duration = Duration::from_millis(20);

/// From this age on, a commit position also accompanies the changes of other partitions. A younger one waits for a change of its
/// own partition, which carries it at no cost.
const COMMIT_CARRY_AGE: Duration = Duration::from_millis(10);

/// The maximum number of times that the sender yields to other tasks before it sends changes for which a client waits. It yields
/// again only if another flush was requested during the previous yield.
const MAX_YIELDS: usize = 4;

/// The marks for one message.
#[derive(Debug, PartialEq, Eq)]
pub struct Marks {
    /// The partitions to send, in ascending order. There may be none.
    pub partitions: Vec<PartitionId>,
    /// Whether a flush was requested, so that the replica's reply must not be delayed either.
    pub is_flush: bool,
}

/// The consumer of a [`ReplicationQueue`]. There must be only one.
pub struct Batcher {
    queue: Arc<ReplicationQueue>,
    /// When the pending changes were first noticed.
    changes_since: Option<Instant>,
    /// When the pending marks of low priority were first noticed.
    low_priority_since: Option<Instant>,
    /// Whether a flush request has been taken from the queue, but not yet returned.
    is_flush: bool,
    /// Whether a flush was requested before the last wait began, or during a yield. That suggests several writers.
    is_contended: bool,
    /// It stays set between waits, because setting the runtime's earliest timer costs two system calls.
    timer: Pin<Box<Sleep>>,
}

impl Batcher {
    /// Creates the consumer of `queue`.
    pub fn new(queue: Arc<ReplicationQueue>) -> Batcher {
        let timer = Box::pin(sleep_until(Instant::now()));
        Batcher {
            queue,
            changes_since: None,
            low_priority_since: None,
            is_flush: false,
            is_contended: false,
            timer,
        }
    }

    /// Waits until marks are due, but no longer than until `deadline`, and takes them. Returns `None` once the queue is closed.
    /// Cancelling the wait loses nothing.
    pub async fn next(&mut self, deadline: Instant) -> Option<Marks> {
        self.is_contended |= self.queue.state.load(SeqCst) == FLUSH_REQUESTED;
        loop {
            let now = Instant::now();
            let due_at = self.due_at(now).map_or(deadline, |at| at.min(deadline));
            if due_at <= now {
                break;
            }
            if self.timer.deadline() != due_at {
                self.timer.as_mut().reset(due_at);
            }
            tokio::select! {
                biased;
                () = self.queue.wake.notified() => {}
                () = &mut self.timer => {}
            }
        }
        // Other runnable tasks may be about to write. Letting them go first is cheaper than sending another message.
        if take(&mut self.is_contended) {
            for yields in 0..MAX_YIELDS {
                if self.queue.state.compare_exchange(FLUSH_REQUESTED, PENDING, SeqCst, SeqCst).is_err() {
                    break;
                }
                self.is_flush = true;
                self.is_contended = yields > 0;
                tokio::task::yield_now().await;
            }
        }
        (!self.queue.is_closed()).then(|| self.take_marks(deadline))
    }

    /// Returns when the current marks have to be sent, or `None` if there are none.
    fn due_at(&mut self, now: Instant) -> Option<Instant> {
        let state = self.queue.state.load(SeqCst);
        let low_priority_at =
            self.has_low_priority_marks().then(|| *self.low_priority_since.get_or_insert(now));
        if self.is_flush || state == FLUSH_REQUESTED || self.queue.is_closed() {
            return Some(now);
        }
        let changes_at = (state == PENDING).then(|| *self.changes_since.get_or_insert(now) + BATCH_DELAY);
        changes_at.into_iter().chain(low_priority_at.map(|since| since + LOW_PRIORITY_DELAY)).min()
    }

    fn has_low_priority_marks(&self) -> bool {
        !self.queue.lazy.is_empty() || !self.queue.committed.is_empty()
    }

    fn take_marks(&mut self, deadline: Instant) -> Marks {
        let queue = &self.queue;
        let now = Instant::now();
        let is_flush = take(&mut self.is_flush) | (queue.state.swap(IDLE, SeqCst) == FLUSH_REQUESTED);
        self.changes_since = None;
        let mut partitions = Vec::new();
        queue.urgent.drain_into(&mut partitions);
        let min_age = if partitions.is_empty() { LOW_PRIORITY_DELAY } else { COMMIT_CARRY_AGE };
        let takes_all =
            now >= deadline || self.low_priority_since.is_some_and(|since| now >= since + min_age);
        if takes_all || !partitions.is_empty() {
            queue.lazy.drain_into(&mut partitions);
        }
        if takes_all {
            queue.committed.drain_into(&mut partitions);
        } else {
            queue.committed.remove(&partitions);
        }
        if takes_all || !self.has_low_priority_marks() {
            self.low_priority_since = None;
        }
        if !partitions.is_empty() {
            queue.record_activity();
        }
        partitions.sort_unstable();
        partitions.dedup();
        Marks { partitions, is_flush }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt;
    use predis_types::{Incarnation, NodeId, Replica};

    const LIMIT: Duration = Duration::from_millis(200);

    fn batcher() -> (Arc<ReplicationQueue>, Batcher) {
        let queue =
            Arc::new(ReplicationQueue::new(Replica { node: NodeId(1), incarnation: Incarnation(1) }, 130));
        (queue.clone(), Batcher::new(queue))
    }

    /// Returns the next partitions, and how long they took.
    async fn next(batcher: &mut Batcher) -> (Vec<u16>, Duration) {
        let began = Instant::now();
        let marks = batcher.next(began + LIMIT).await.unwrap();
        (marks.partitions.iter().map(|id| id.0).collect(), began.elapsed())
    }

    #[tokio::test(start_paused = true)]
    async fn returns_each_partition_once_and_defers_low_priority_marks() {
        let (queue, mut batcher) = batcher();
        for partition in [129, 3, 129, 64] {
            queue.mark(PartitionId(partition));
        }
        assert_eq!(next(&mut batcher).await, (vec![3, 64, 129], BATCH_DELAY));
        queue.mark_lazily(PartitionId(7));
        queue.mark_committed(PartitionId(9));
        assert_eq!(next(&mut batcher).await, (vec![7, 9], LOW_PRIORITY_DELAY));
        queue.mark_lazily(PartitionId(7));
        queue.mark_committed(PartitionId(9));
        queue.mark(PartitionId(8));
        assert_eq!(next(&mut batcher).await.0, [7, 8], "a lazy mark accompanies an urgent one");
        assert_eq!(next(&mut batcher).await, (vec![9], LOW_PRIORITY_DELAY - BATCH_DELAY));
        assert_eq!(next(&mut batcher).await, (vec![], LIMIT));
        queue.close();
        assert_eq!(batcher.next(Instant::now() + LIMIT).await, None);
    }

    #[tokio::test(start_paused = true)]
    async fn commit_positions_need_no_message_while_changes_keep_coming() {
        let (queue, mut batcher) = batcher();
        for (committed, expected) in
            [(0, &[0][..]), (0, &[0]), (0, &[0]), (1, &[0]), (2, &[0, 1, 2]), (1, &[0])]
        {
            queue.mark_committed(PartitionId(committed));
            queue.mark(PartitionId(0));
            assert_eq!(next(&mut batcher).await, (expected.to_vec(), BATCH_DELAY));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_flush_request_skips_the_batch_delay_and_survives_a_cancelled_wait() {
        let (queue, mut batcher) = batcher();
        for (is_flush, expected_delay) in [(false, BATCH_DELAY), (true, Duration::ZERO), (false, BATCH_DELAY)]
        {
            let began = Instant::now();
            queue.mark(PartitionId(0));
            if is_flush {
                queue.request_flush();
            }
            assert_eq!(batcher.next(began + LIMIT).now_or_never(), None);
            assert_eq!(
                batcher.next(began + LIMIT).await,
                Some(Marks { partitions: vec![PartitionId(0)], is_flush })
            );
            assert_eq!(began.elapsed(), expected_delay);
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
        let (queue, mut batcher) = batcher();
        batcher.is_contended = true;
        let sender = tokio::spawn(async move { next(&mut batcher).await });
        spawn_writers(queue, 0);
        assert_eq!(sender.await.unwrap().0, [0, 1, 2]);
    }

    #[tokio::test(start_paused = true)]
    async fn an_idle_sender_sleeps_until_any_kind_of_work_arrives() {
        type Event = fn(&ReplicationQueue);
        let events: [(Event, u128); 6] = [
            (|queue| queue.mark(PartitionId(1)), 75),
            (|queue| queue.mark_lazily(PartitionId(1)), 90),
            (|queue| queue.mark_committed(PartitionId(1)), 90),
            (ReplicationQueue::request_flush, 70),
            (ReplicationQueue::close, 70),
            (|_| {}, 200),
        ];
        for (event, expected_ms) in events {
            let (queue, mut batcher) = batcher();
            let began = Instant::now();
            let later = async {
                tokio::time::sleep(Duration::from_millis(70)).await;
                event(&queue);
            };
            let waited = async {
                batcher.next(began + LIMIT).await;
                began.elapsed().as_millis()
            };
            assert_eq!(tokio::join!(waited, later).0, expected_ms);
        }
    }
}
