//! The cluster bus, which sends Pub/Sub messages, scripts, invalidations and queries to all other members that are up.
//!
//! ```text
//! broadcast, query --> a queue for each member --> one call at a time, with a batch of them --> Replica.Relay
//! ```
//! A node's messages arrive in order and at most once. Messages for a member that is unreachable or too slow are dropped
//! and counted. If any of them were published messages, a [`Topic::Gap`] takes their place.
//!
//! The type of a message is [`Note`]. This module only transports messages; `bus_handler` interprets them.
//!
//! A sender that waits for replies names a [`Scope`], so that a command waits for another region only if it has to.

mod connection;
mod flow_control;
mod sender;

pub use sender::run;

use bytes::Bytes;
use flow_control::Tally;
use predis_meta::ClusterState;
use predis_proto::replica::{Note, NoteAnswer, RelayRequest, SubscriptionVersion, Topic};
use predis_types::{NodeId, Replica, TenantId, lock};
use std::{
    collections::BTreeMap,
    sync::{
        Arc, Mutex, OnceLock,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};
use tokio::sync::{Notify, oneshot, watch};

/// While a member's queue is larger than this, publishers wait.
const BACKPRESSURE_BYTES: usize = 1 << 20;

/// While a member's queue is larger than this, new messages for the member are dropped.
const MAX_QUEUE_BYTES: usize = 32 << 20;

/// The timeout of one call, not including the allowance for round trips.
const CALL_TIMEOUT: Duration = Duration::from_secs(2);

/// A call to another region gets extra time to transfer its messages at this rate. A fixed timeout would drop every large
/// message.
const SLOW_LINK_BYTES_PER_MS: usize = 500;

/// The smallest limit on the size of a call to another region.
const MIN_CALL_BYTES: usize = 64 << 10;

/// The time that a call to another region should take, in addition to two round trips.
const CALL_SLACK: Duration = Duration::from_millis(50);

/// The members for whose replies a sender waits. Each scope includes those before it, and within one region all are the same.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Scope {
    /// The members in this node's region.
    #[default]
    Region,
    /// Also the members that execute commands on keys, or would after a failover. In the home region, this adds none.
    Serving,
    /// All members.
    Cluster,
}

impl Scope {
    /// Returns the narrowest scope of the node `sender` that includes `member`.
    pub(crate) fn of_member(state: &ClusterState, sender: NodeId, member: NodeId) -> Scope {
        let region = |node: NodeId| state.node(node).map(|member| &member.region);
        let mut in_sync = state.partitions().iter().flat_map(|partition| &partition.in_sync);
        if region(sender) == region(member) {
            Scope::Region
        } else if in_sync.any(|replica| replica.node == member) {
            Scope::Serving
        } else {
            Scope::Cluster
        }
    }
}

/// The members to which a message is sent.
#[derive(Clone, Copy)]
enum Recipients {
    All,
    Within(Scope),
    Only(NodeId),
}

/// A message that waits to be sent to one member.
struct QueuedMessage {
    message: Note,
    /// Where the member's reply goes, if the sender waits for it.
    reply_to: Option<oneshot::Sender<NoteAnswer>>,
}

/// The messages that wait to be sent to one member.
#[derive(Default)]
struct Queue {
    messages: Vec<QueuedMessage>,
    size_bytes: usize,
    /// The narrowest scope that includes the member.
    scope: Scope,
    /// The messages that have ever been queued.
    queued: Tally,
    /// Those of them that have arrived or been lost.
    settled: Tally,
    /// Wakes the member's sender task when a message is added.
    wakeup: Arc<Notify>,
}

impl Queue {
    /// Removes and returns the oldest messages, until they have reached `max_bytes`.
    fn take(&mut self, max_bytes: usize) -> Queue {
        let mut taken = Queue { scope: self.scope, ..Queue::default() };
        let mut count = 0;
        while let Some(queued) = self.messages.get(count).filter(|_| taken.size_bytes < max_bytes) {
            taken.size_bytes += size_bytes(&queued.message);
            count += 1;
        }
        let rest = self.messages.split_off(count);
        taken.messages = std::mem::replace(&mut self.messages, rest);
        self.size_bytes -= taken.size_bytes;
        if !self.messages.is_empty() {
            self.wakeup.notify_one();
        }
        taken
    }

    /// Inserts a [`Topic::Gap`] before the message at `index`, unless there is one next to that place.
    fn insert_gap(&mut self, index: usize) {
        let mut neighbours = self.messages.iter().take(index + 1).skip(index.saturating_sub(1));
        if !neighbours.any(|queued| queued.message.topic() == Topic::Gap) {
            let message = bus_message(TenantId::default(), Topic::Gap, &[]);
            self.size_bytes += size_bytes(&message);
            self.messages.insert(index, QueuedMessage { message, reply_to: None });
        }
    }

    /// Returns the timeout of a call that sends the queued messages.
    fn call_timeout(&self, round_trip: Duration) -> Duration {
        let transfer_ms =
            if self.scope == Scope::Region { 0 } else { self.size_bytes / SLOW_LINK_BYTES_PER_MS };
        CALL_TIMEOUT + 4 * round_trip + Duration::from_millis(transfer_ms as u64)
    }
}

/// Returns true for a published message or a keyspace notification.
fn is_published(message: &Note) -> bool {
    matches!(message.topic(), Topic::Publish | Topic::Notify)
}

/// Returns true if subscribers have to learn of it when `message` is lost.
fn is_for_subscribers(message: &Note) -> bool {
    is_published(message) || message.topic() == Topic::Gap
}

/// Returns the memory that a queued message takes.
fn size_bytes(message: &Note) -> usize {
    size_of::<Note>() + message.args.iter().map(|arg| size_of::<Bytes>() + arg.len()).sum::<usize>()
}

/// Returns the size limit for the next call to another region, after `sent_bytes` took `latency`. A burst then waits in its queue
/// instead of on the link, where Raft and replication would wait behind it.
fn next_call_bytes(sent_bytes: usize, latency: Duration, round_trip: Duration) -> usize {
    let gain = (2 * round_trip + CALL_SLACK).div_duration_f64(latency).min(4.0);
    ((sent_bytes as f64 * gain) as usize).max(MIN_CALL_BYTES)
}

/// The outgoing message queues of one incarnation of a node.
#[derive(Default)]
pub struct ClusterBus {
    queues: Mutex<BTreeMap<NodeId, Queue>>,
    /// Notified when a queue has shrunk or been removed, and when a call has ended.
    progress: Notify,
    dropped: AtomicU64,
    /// The part of `dropped` that was meant for members in this node's region.
    dropped_in_region: AtomicU64,
    /// Whether a message for subscribers was ever sent. A member that had no queue at that time has missed it.
    has_published: AtomicBool,
    /// This node's id and incarnation. It is set before the first queue is created.
    identity: OnceLock<Replica>,
    /// The members that have a queue, with their current incarnations.
    peers: watch::Sender<Vec<Replica>>,
    /// The sequence number of the last call to another region.
    last_sent: AtomicU64,
    /// The incarnation and sequence number of the latest call from each node in another region.
    last_received: Mutex<BTreeMap<NodeId, (u64, u64)>>,
    /// Each node's latest announcement of its subscriptions. It may arrive before the node has a queue.
    seen_subscriptions: Mutex<BTreeMap<NodeId, SubscriptionVersion>>,
}

/// Returns true if a message only guides eviction. It must not add to a backlog, and its loss does not count.
fn is_advisory(message: &Note) -> bool {
    message.topic() == Topic::AccessProfiles
}

/// Builds a cluster bus message that does not refer to a sharded channel.
pub fn bus_message(tenant: TenantId, topic: Topic, args: &[Bytes]) -> Note {
    Note { tenant: tenant.0, topic: topic.into(), args: args.to_vec(), ..Note::default() }
}

impl ClusterBus {
    /// Queues a message for all other members, without waiting.
    pub fn broadcast(&self, message: &Note) {
        self.enqueue(message, Recipients::All, None);
    }

    /// Queues a message for one other member, without waiting.
    pub(crate) fn send_to(&self, node: NodeId, message: &Note) {
        self.enqueue(message, Recipients::Only(node), None);
    }

    /// Sends a message to all other members, and returns the replies of those in `scope`. Members that fail to reply are
    /// omitted.
    pub(crate) async fn broadcast_and_wait(&self, message: &Note, scope: Scope) -> Vec<NoteAnswer> {
        collect_replies(self.enqueue(message, Recipients::All, Some(scope))).await
    }

    /// Sends a message to the other members in `scope`, and returns their replies. Members that fail to reply are omitted.
    pub(crate) async fn query(&self, message: &Note, scope: Scope) -> Vec<NoteAnswer> {
        collect_replies(self.enqueue(message, Recipients::Within(scope), Some(scope))).await
    }

    /// Sends a message to one other member and returns its reply, or `None` if it is down or fails to reply.
    pub(crate) async fn query_member(&self, node: NodeId, message: &Note) -> Option<NoteAnswer> {
        self.enqueue(message, Recipients::Only(node), Some(Scope::Cluster)).pop()?.await.ok()
    }

    /// Records an incoming call, and returns false if a later one from its sender has arrived. A link that heals can still
    /// deliver a call that has timed out, whose messages would then be out of order.
    pub(crate) fn accept(&self, call: &RelayRequest) -> bool {
        if call.sequence == 0 {
            return true;
        }
        let position = (call.incarnation, call.sequence);
        let mut last_received = lock(&self.last_received);
        let latest = last_received.entry(NodeId(call.node)).or_default();
        *latest = position.max(*latest);
        *latest == position
    }

    /// Records that a node has announced a version of its subscriptions. Messages that are published from now on carry it back.
    pub(crate) fn record_announcement(&self, sender: Replica, version: u64) {
        let incarnation = sender.incarnation.0;
        let mut seen_subscriptions = lock(&self.seen_subscriptions);
        let seen = seen_subscriptions.entry(sender.node).or_default();
        if (incarnation, version) > (seen.incarnation, seen.version) {
            *seen = SubscriptionVersion { incarnation, version };
        }
    }

    /// Drops what is known about the nodes that have left the cluster.
    fn forget_nodes(&self, has_left: impl Fn(NodeId) -> bool) {
        lock(&self.last_received).retain(|node, _| !has_left(*node));
        lock(&self.seen_subscriptions).retain(|node, _| !has_left(*node));
    }

    /// Returns true if the bus belongs to this incarnation of its node.
    pub(crate) fn is_own_incarnation(&self, incarnation: u64) -> bool {
        self.identity.get().is_some_and(|identity| identity.incarnation.0 == incarnation)
    }

    /// Returns true if `node` is up and outside `scope`.
    pub(crate) fn is_beyond(&self, scope: Scope, node: NodeId) -> bool {
        lock(&self.queues).get(&node).is_some_and(|queue| queue.scope > scope)
    }

    /// Returns the number of messages that may not have reached a member.
    pub fn dropped(&self) -> u64 {
        self.dropped.load(Relaxed)
    }

    /// Returns the number of messages that may not have reached a member in this node's region.
    pub(crate) fn dropped_in_region(&self) -> u64 {
        self.dropped_in_region.load(Relaxed)
    }

    fn count_dropped(&self, scope: Scope, messages: u64) {
        self.dropped.fetch_add(messages, Relaxed);
        if scope == Scope::Region {
            self.dropped_in_region.fetch_add(messages, Relaxed);
        }
    }

    /// Returns this node's id and incarnation, or `None` if there is no other member to send a message to.
    pub(crate) fn sender(&self) -> Option<Replica> {
        self.identity.get().copied().filter(|_| !lock(&self.queues).is_empty())
    }

    /// Watches the members to which messages are sent.
    pub(crate) fn watch_peers(&self) -> watch::Receiver<Vec<Replica>> {
        self.peers.subscribe()
    }

    /// Sets the scope of a member's queue, which is created if necessary. Returns the notification for its sender task.
    fn open_queue(&self, node: NodeId, scope: Scope) -> Arc<Notify> {
        let mut queues = lock(&self.queues);
        let queue = queues.entry(node).or_insert_with(|| {
            let mut queue = Queue::default();
            if self.has_published.load(Relaxed) {
                queue.insert_gap(0);
                queue.wakeup.notify_one();
            }
            queue
        });
        queue.scope = scope;
        queue.wakeup.clone()
    }

    /// Adds a message to each recipient's queue that is not full. Returns a receiver for each such queue whose member is in
    /// the `awaited` scope.
    fn enqueue(
        &self,
        message: &Note,
        recipients: Recipients,
        awaited: Option<Scope>,
    ) -> Vec<oneshot::Receiver<NoteAnswer>> {
        let mut receivers = Vec::new();
        let mut queues = lock(&self.queues);
        if is_for_subscribers(message) {
            self.has_published.store(true, Relaxed);
        }
        let announcements = is_published(message).then(|| lock(&self.seen_subscriptions));
        for (node, queue) in queues.iter_mut() {
            let is_recipient = match recipients {
                Recipients::All => true,
                Recipients::Within(scope) => queue.scope <= scope,
                Recipients::Only(recipient) => recipient == *node,
            };
            if !is_recipient {
                continue;
            }
            if is_advisory(message) && queue.size_bytes > BACKPRESSURE_BYTES / 2 {
                continue;
            }
            if queue.size_bytes > MAX_QUEUE_BYTES {
                self.count_dropped(queue.scope, 1);
                if is_for_subscribers(message) {
                    queue.insert_gap(queue.messages.len());
                }
                continue;
            }
            let wants_reply = awaited.is_some_and(|scope| queue.scope <= scope);
            let (reply_to, receiver) = wants_reply.then(oneshot::channel).unzip();
            receivers.extend(receiver);
            queue.size_bytes += size_bytes(message);
            queue.queued.add(Tally::of([message]));
            let seen_subscriptions =
                announcements.as_ref().map(|seen| seen.get(node).copied().unwrap_or_default());
            let message = Note { seen_subscriptions, ..message.clone() };
            queue.messages.push(QueuedMessage { message, reply_to });
            queue.wakeup.notify_one();
        }
        receivers
    }
}

async fn collect_replies(receivers: Vec<oneshot::Receiver<NoteAnswer>>) -> Vec<NoteAnswer> {
    futures_util::future::join_all(receivers).await.into_iter().flatten().collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt;
    use predis_types::Incarnation;

    pub(super) fn bus_with(scopes: &[Scope]) -> ClusterBus {
        let bus = ClusterBus::default();
        for (node, scope) in (0..).map(NodeId).zip(scopes) {
            lock(&bus.queues).entry(node).or_default().scope = *scope;
        }
        bus
    }

    pub(super) fn publish(size_bytes: usize) -> Note {
        bus_message(TenantId::default(), Topic::Publish, &["news".into(), vec![0u8; size_bytes].into()])
    }

    fn queue_lengths(bus: &ClusterBus) -> Vec<usize> {
        lock(&bus.queues).values().map(|queue| queue.messages.len()).collect()
    }

    #[test]
    fn a_call_that_was_overtaken_is_dropped() {
        let bus = ClusterBus::default();
        let accept = |node, incarnation, sequence| {
            bus.accept(&RelayRequest { node, incarnation, sequence, ..RelayRequest::default() })
        };
        assert!(accept(1, 1, 5));
        assert!(!accept(1, 1, 4));
        assert!(accept(2, 1, 1), "senders are independent");
        assert!(accept(1, 2, 1), "a new incarnation counts from the start");
        assert!(!accept(1, 1, 6));
        assert!(accept(0, 0, 0), "older releases do not number their calls");
    }

    #[test]
    fn a_published_message_carries_the_latest_announcement_of_its_recipient() {
        let bus = bus_with(&[Scope::Region, Scope::Region]);
        for (incarnation, version) in [(1, 7), (1, 6), (2, 1), (1, 8)] {
            bus.record_announcement(
                Replica { node: NodeId(1), incarnation: Incarnation(incarnation) },
                version,
            );
            bus.broadcast(&publish(1));
        }
        let seen = |node| -> Vec<(u64, u64)> {
            let queues = lock(&bus.queues);
            let versions =
                queues[&NodeId(node)].messages.iter().flat_map(|queued| queued.message.seen_subscriptions);
            versions.map(|seen| (seen.incarnation, seen.version)).collect()
        };
        assert_eq!(seen(0), [(0, 0); 4]);
        assert_eq!(seen(1), [(1, 7), (1, 7), (2, 1), (2, 1)]);
    }

    #[test]
    fn nothing_is_kept_about_a_node_that_has_left() {
        let bus = ClusterBus::default();
        for node in [1, 2] {
            bus.accept(&RelayRequest { node, sequence: 1, ..RelayRequest::default() });
            bus.record_announcement(Replica { node: NodeId(node), incarnation: Incarnation(1) }, 1);
        }
        bus.forget_nodes(|node| node == NodeId(1));
        assert!(lock(&bus.last_received).keys().eq([&NodeId(2)]));
        assert!(lock(&bus.seen_subscriptions).keys().eq([&NodeId(2)]));
    }

    #[test]
    fn a_sender_waits_only_for_the_members_in_its_scope() {
        let bus = bus_with(&[Scope::Serving, Scope::Cluster]);
        assert!(bus.broadcast_and_wait(&publish(1), Scope::Region).now_or_never().is_some());
        assert_eq!(queue_lengths(&bus), [1, 1]);
        assert!(bus.query(&publish(1), Scope::Region).now_or_never().is_some());
        assert!(bus.query(&publish(1), Scope::Serving).now_or_never().is_none());
        assert_eq!(queue_lengths(&bus), [2, 1]);
    }

    #[test]
    fn a_full_queue_slows_publishers_down_unless_it_is_for_a_standby() {
        for (scope, is_in_region) in [(Scope::Region, true), (Scope::Serving, false), (Scope::Cluster, false)]
        {
            let bus = bus_with(&[scope]);
            bus.broadcast(&publish(MAX_QUEUE_BYTES));
            bus.broadcast(&publish(1));
            assert_eq!(bus.is_congested(), scope != Scope::Cluster);
            assert_eq!((bus.dropped(), bus.dropped_in_region()), (1, u64::from(is_in_region)));
            let timeout = lock(&bus.queues)[&NodeId(0)].call_timeout(Duration::ZERO);
            assert_eq!(timeout == CALL_TIMEOUT, is_in_region);
        }
    }

    #[test]
    fn one_gap_replaces_the_published_messages_that_a_member_misses() {
        let bus = bus_with(&[Scope::Region]);
        [MAX_QUEUE_BYTES, 1, 1].into_iter().for_each(|size_bytes| bus.broadcast(&publish(size_bytes)));
        bus.open_queue(NodeId(1), Scope::Region);
        let topics = |queue: &Queue| queue.messages.iter().map(|queued| queued.message.topic()).collect();
        let topics: Vec<Vec<Topic>> = lock(&bus.queues).values().map(topics).collect();
        assert_eq!(topics, [vec![Topic::Publish, Topic::Gap], vec![Topic::Gap]]);
    }

    #[test]
    fn a_burst_crosses_a_slow_link_in_calls_that_take_about_two_round_trips() {
        let bus = bus_with(&[Scope::Cluster]);
        (0..2000).for_each(|_| bus.broadcast(&publish(10_000)));
        let mut queue = lock(&bus.queues).remove(&NodeId(0)).unwrap();
        let round_trip = Duration::from_millis(200);
        let mut max_bytes = MIN_CALL_BYTES;
        let mut counts = Vec::new();
        while queue.size_bytes > 0 {
            let call = queue.take(max_bytes);
            // The link carries one byte per microsecond.
            let latency = round_trip + Duration::from_micros(call.size_bytes as u64);
            max_bytes = next_call_bytes(call.size_bytes, latency, round_trip);
            counts.push(call.messages.len());
        }
        assert_eq!(counts.iter().sum::<usize>(), 2000);
        assert!((24..28).contains(counts.iter().max().unwrap()), "{counts:?}");
    }
}
