//! The waits of publishers for the members' queues: for space in them, and for their messages to arrive.

use super::{BACKPRESSURE_BYTES, ClusterBus, Queue, Scope, is_published};
use predis_io::Pending;
use predis_proto::replica::{Note, Topic};
use predis_types::{NodeId, lock};
use std::{collections::BTreeMap, time::Duration};

/// How long [`ClusterBus::flush_region`] waits for a member that does not reply. Clients are held meanwhile.
const REGION_FLUSH_TIMEOUT: Duration = Duration::from_millis(500);

/// How long a node that stops waits for such a member.
const STOP_FLUSH_TIMEOUT: Duration = Duration::from_secs(2);

type Queues = BTreeMap<NodeId, Queue>;

/// Counts the kinds of messages for which a flush can wait.
#[derive(Clone, Copy, Default)]
pub(super) struct Tally {
    published: u64,
    /// The announcements of this node's subscriptions.
    announced: u64,
}

impl Tally {
    pub(super) fn of<'a>(messages: impl IntoIterator<Item = &'a Note>) -> Tally {
        let mut tally = Tally::default();
        for message in messages {
            tally.published += u64::from(is_published(message));
            tally.announced += u64::from(message.topic() == Topic::SubscriptionChanges);
        }
        tally
    }

    pub(super) fn add(&mut self, other: Tally) {
        self.published += other.published;
        self.announced += other.announced;
    }
}

impl Queue {
    /// Returns true once this many messages have been settled. The new queue of a member that has restarted has lower counts.
    fn has_settled(&self, target: Tally) -> bool {
        self.settled.published >= target.published.min(self.queued.published)
            && self.settled.announced >= target.announced.min(self.queued.announced)
    }
}

/// A standby region never slows publishers down. Its messages are dropped instead.
fn is_congested(queues: &Queues) -> bool {
    queues.values().any(|queue| queue.scope <= Scope::Serving && queue.size_bytes > BACKPRESSURE_BYTES)
}

impl ClusterBus {
    /// Returns true if a queue is so large that publishers should wait for it.
    pub(crate) fn is_congested(&self) -> bool {
        is_congested(&lock(&self.queues))
    }

    /// Slows a publisher down before messages have to be dropped.
    pub(crate) async fn wait_while_congested(&self) {
        self.wait_until(|queues| !is_congested(queues)).await;
    }

    /// Waits until the messages that were published so far have reached the members of this region. A message that another node
    /// publishes afterwards cannot overtake them.
    ///
    /// If that node is known as `publisher`, it also gets this node's announcements first. It then counts a subscriber whose
    /// SUBSCRIBE has not been confirmed yet.
    pub fn flush_region(&self, publisher: Option<NodeId>) -> Pending<'_, ()> {
        Box::pin(async move { _ = self.flush(Scope::Region, publisher, REGION_FLUSH_TIMEOUT).await })
    }

    /// Waits until the messages that were published so far have reached all members, because they would be lost with this node.
    pub fn flush_before_stop(&self) -> Pending<'_, ()> {
        Box::pin(async {
            if !self.flush(Scope::Cluster, None, STOP_FLUSH_TIMEOUT).await {
                tracing::warn!(
                    "a member is slow or unreachable: stopping before it has received all published messages"
                );
            }
        })
    }

    /// Returns false if the wait has timed out.
    async fn flush(&self, scope: Scope, publisher: Option<NodeId>, timeout: Duration) -> bool {
        let mut targets: Vec<(NodeId, Tally)> = Vec::new();
        for (node, queue) in lock(&self.queues).iter().filter(|(_, queue)| queue.scope <= scope) {
            let target =
                if publisher == Some(*node) { queue.queued } else { Tally { announced: 0, ..queue.queued } };
            if !queue.has_settled(target) {
                targets.push((*node, target));
            }
        }
        let is_flushed = |queues: &Queues| {
            targets
                .iter()
                .all(|(node, target)| queues.get(node).is_none_or(|queue| queue.has_settled(*target)))
        };
        targets.is_empty() || tokio::time::timeout(timeout, self.wait_until(is_flushed)).await.is_ok()
    }

    /// Removes a member's oldest messages for a call. `remote_bytes` limits them if the member is in another region.
    pub(super) fn take_call(&self, node: NodeId, remote_bytes: usize) -> Option<Queue> {
        let mut queues = lock(&self.queues);
        let queue = queues.get_mut(&node)?;
        let call = queue.take(if queue.scope == Scope::Region { usize::MAX } else { remote_bytes });
        drop(queues);
        self.progress.notify_waiters();
        (!call.messages.is_empty()).then_some(call)
    }

    /// Records that a call with these messages has succeeded or failed.
    pub(super) fn settle(&self, node: NodeId, messages: Tally) {
        lock(&self.queues).entry(node).and_modify(|queue| queue.settled.add(messages));
        self.progress.notify_waiters();
    }

    /// Drops a member's queue with its reply channels, so that nothing waits for that member any longer.
    pub(super) fn close_queue(&self, node: NodeId) {
        lock(&self.queues).remove(&node);
        self.progress.notify_waiters();
    }

    async fn wait_until(&self, condition: impl Fn(&Queues) -> bool) {
        loop {
            let progress = self.progress.notified();
            if condition(&lock(&self.queues)) {
                return;
            }
            progress.await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{
        super::tests::{bus_with, publish},
        *,
    };
    use futures_util::FutureExt;
    use std::pin::pin;

    #[test]
    fn publishers_continue_once_every_large_queue_is_being_sent_or_is_closed() {
        let bus = bus_with(&[Scope::Region, Scope::Region, Scope::Cluster]);
        bus.broadcast(&publish(BACKPRESSURE_BYTES));
        let mut publisher = pin!(bus.wait_while_congested());
        assert!(publisher.as_mut().now_or_never().is_none());
        bus.take_call(NodeId(0), 0).unwrap();
        assert!(publisher.as_mut().now_or_never().is_none());
        bus.close_queue(NodeId(1));
        assert!(publisher.now_or_never().is_some());
    }

    #[tokio::test(start_paused = true)]
    async fn a_flush_waits_for_calls_in_flight_but_not_for_later_messages_or_other_regions() {
        let bus = bus_with(&[Scope::Region, Scope::Cluster]);
        bus.broadcast(&publish(1));
        let mut flush = bus.flush_region(None);
        assert!(flush.as_mut().now_or_never().is_none());
        bus.take_call(NodeId(0), 0).unwrap();
        bus.broadcast(&publish(1));
        assert!(flush.as_mut().now_or_never().is_none());
        bus.settle(NodeId(0), Tally::of([&publish(1)]));
        assert!(flush.now_or_never().is_some());
        assert!(
            !bus.flush(Scope::Cluster, None, STOP_FLUSH_TIMEOUT).await,
            "a silent member ends the wait with a timeout"
        );
    }

    #[tokio::test(start_paused = true)]
    async fn a_flush_waits_for_announcements_only_to_the_next_publisher() {
        let bus = bus_with(&[Scope::Region, Scope::Region]);
        let announcement = Note { topic: Topic::SubscriptionChanges.into(), ..Note::default() };
        bus.broadcast(&announcement);
        assert!(bus.flush_region(None).now_or_never().is_some());
        let mut flush = bus.flush_region(Some(NodeId(1)));
        assert!(flush.as_mut().now_or_never().is_none());
        bus.settle(NodeId(1), Tally::of([&announcement]));
        assert!(flush.now_or_never().is_some());
    }
}
