//! The cluster bus, which sends Pub/Sub messages, scripts, invalidations and queries to all other members that are up.
//!
//! ```text
//! broadcast, query --> a queue for each member --> one call at a time, with everything queued --> Replica.Relay
//! ```
//! A node's messages arrive in order and at most once. Messages for a member that is unreachable or too slow are dropped
//! and counted. The type of a message is [`Note`]. This module only transports messages; `bus_handler` interprets them.

use crate::{channels, context::NodeContext};
use bytes::Bytes;
use predis_proto::replica::{Note, NoteAnswer, RelayRequest, Topic, replica_client::ReplicaClient};
use predis_shard::Kind;
use predis_types::{NodeId, Replica, TenantId, limits::MAX_MESSAGE_BYTES, lock};
use std::{
    collections::BTreeMap,
    sync::{
        Arc, Mutex, OnceLock,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};
use tokio::{
    sync::{Notify, oneshot, watch},
    task::{AbortHandle, JoinSet},
};

/// While a member's queue is larger than this, senders that are able to wait do so. See [`ClusterBus::is_congested`].
const BACKPRESSURE_BYTES: usize = 1 << 20;

/// While a member's queue is larger than this, new messages for the member are dropped.
const MAX_QUEUE_BYTES: usize = 32 << 20;

/// The timeout of one call, not including the allowance for round trips.
const CALL_TIMEOUT: Duration = Duration::from_secs(2);

/// The members to which a message is sent.
#[derive(Clone, Copy)]
enum Recipients {
    All,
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
    /// Wakes the member's sender task when a message is added.
    wakeup: Arc<Notify>,
}

/// The outgoing message queues of one incarnation of a node.
#[derive(Default)]
pub struct ClusterBus {
    queues: Mutex<BTreeMap<NodeId, Queue>>,
    dropped: AtomicU64,
    /// This node's id and incarnation. It is set before the first queue is created.
    identity: OnceLock<Replica>,
    /// The members that have a queue, with their current incarnations.
    peers: watch::Sender<Vec<Replica>>,
}

/// Builds a cluster bus message that does not refer to a sharded channel.
pub fn bus_message(tenant: TenantId, topic: Topic, args: &[Bytes]) -> Note {
    Note { tenant: tenant.0, topic: topic.into(), is_sharded: false, args: args.to_vec() }
}

impl ClusterBus {
    /// Queues a message for all other members, without waiting.
    pub fn broadcast(&self, message: &Note) {
        self.enqueue(message, Recipients::All, false);
    }

    /// Sends a message to all other members and returns their replies. Members that fail to reply are omitted.
    pub async fn query(&self, message: &Note) -> Vec<NoteAnswer> {
        let receivers = self.enqueue(message, Recipients::All, true);
        futures_util::future::join_all(receivers).await.into_iter().flatten().collect()
    }

    /// Sends a message to one other member and returns its reply, or `None` if it is down or fails to reply.
    pub(crate) async fn query_member(&self, node: NodeId, message: &Note) -> Option<NoteAnswer> {
        self.enqueue(message, Recipients::Only(node), true).pop()?.await.ok()
    }

    /// Returns true if some member's queue is so large that publishers should wait.
    pub fn is_congested(&self) -> bool {
        lock(&self.queues).values().any(|queue| queue.size_bytes > BACKPRESSURE_BYTES)
    }

    /// Returns the number of messages that may not have reached a member.
    pub fn dropped(&self) -> u64 {
        self.dropped.load(Relaxed)
    }

    /// Returns this node's id and incarnation, or `None` if there is no other member to send a message to.
    pub(crate) fn sender(&self) -> Option<Replica> {
        self.identity.get().copied().filter(|_| !lock(&self.queues).is_empty())
    }

    /// Watches the members to which messages are sent.
    pub(crate) fn watch_peers(&self) -> watch::Receiver<Vec<Replica>> {
        self.peers.subscribe()
    }

    /// Adds a message to each recipient's queue that is not full. If `wants_reply` is true, returns a receiver for each
    /// such queue.
    fn enqueue(
        &self,
        message: &Note,
        recipients: Recipients,
        wants_reply: bool,
    ) -> Vec<oneshot::Receiver<NoteAnswer>> {
        let mut receivers = Vec::new();
        for (node, queue) in lock(&self.queues).iter_mut() {
            if matches!(recipients, Recipients::Only(recipient) if recipient != *node) {
                continue;
            }
            if queue.size_bytes > MAX_QUEUE_BYTES {
                self.dropped.fetch_add(1, Relaxed);
                continue;
            }
            let (reply_to, receiver) = wants_reply.then(oneshot::channel).unzip();
            receivers.extend(receiver);
            let args_bytes: usize = message.args.iter().map(|arg| size_of::<Bytes>() + arg.len()).sum();
            queue.size_bytes += size_of::<Note>() + args_bytes;
            queue.messages.push(QueuedMessage { message: message.clone(), reply_to });
            queue.wakeup.notify_one();
        }
        receivers
    }
}

/// Maintains a queue and a sender task for every other member that is up and whose release supports the cluster bus.
/// Runs until Raft stops, and then returns the reason.
pub async fn run(context: Arc<NodeContext>) -> String {
    let mut metadata = context.meta.watch();
    let mut tasks = JoinSet::new();
    let bus = &context.channels.bus;
    let mut senders = BTreeMap::<NodeId, AbortHandle>::new();
    bus.identity.get_or_init(|| context.identity);
    tasks.spawn(channels::repair_announcements(context.clone()));
    loop {
        let state = metadata.borrow_and_update().state.clone();
        let is_recipient = |node: NodeId| {
            node != context.node()
                && state
                    .node(node)
                    .is_some_and(|member| member.is_up() && member.metadata_version >= Kind::METADATA_VERSION)
        };
        // Removing a member's queue drops its reply channels, so queries stop waiting for that member.
        senders.retain(|node, sender| {
            let is_kept = is_recipient(*node);
            if !is_kept {
                sender.abort();
                lock(&bus.queues).remove(node);
            }
            is_kept
        });
        for node in state.nodes().keys().copied().filter(|node| is_recipient(*node)) {
            senders.entry(node).or_insert_with(|| {
                let wakeup = lock(&bus.queues).entry(node).or_default().wakeup.clone();
                tasks.spawn(send_to_member(context.clone(), node, wakeup))
            });
        }
        let peers: Vec<Replica> = senders
            .keys()
            .filter_map(|&node| Some(Replica { node, incarnation: state.node(node)?.incarnation }))
            .collect();
        if *bus.peers.borrow() != peers {
            bus.peers.send_replace(peers);
        }
        // Reap the aborted tasks.
        while tasks.try_join_next().is_some() {}
        if metadata.changed().await.is_err() {
            return "raft stopped".to_owned();
        }
    }
}

/// Sends one member's queued messages until the task is aborted. Only one call is in flight, which keeps them in order.
async fn send_to_member(context: Arc<NodeContext>, node: NodeId, wakeup: Arc<Notify>) {
    let bus = &context.channels.bus;
    let meta = &context.meta;
    loop {
        wakeup.notified().await;
        let queue = lock(&bus.queues)
            .get_mut(&node)
            .map(|queue| std::mem::replace(queue, Queue { wakeup: wakeup.clone(), ..Queue::default() }));
        let (messages, reply_senders): (Vec<Note>, Vec<_>) = queue
            .into_iter()
            .flat_map(|queue| queue.messages)
            .map(|queued| (queued.message, queued.reply_to))
            .unzip();
        let Some(addr) = meta.address(node).filter(|_| !messages.is_empty()) else { continue };
        let request = RelayRequest { cluster: context.topology.load().cluster.to_string(), notes: messages };
        let call = |channel| async move {
            ReplicaClient::new(channel).max_decoding_message_size(MAX_MESSAGE_BYTES).relay(request).await
        };
        match meta.channels().call(&addr, CALL_TIMEOUT + 4 * context.round_trip, call).await {
            Ok(response) => {
                for (reply_to, reply) in reply_senders.into_iter().zip(response.answers) {
                    if let Some(reply_to) = reply_to {
                        // The task that sent the query may have ended.
                        let _ = reply_to.send(reply);
                    }
                }
            }
            // The messages may have arrived, so a retry could deliver them twice.
            Err(_) => {
                bus.dropped.fetch_add(reply_senders.len() as u64, Relaxed);
            }
        }
    }
}
