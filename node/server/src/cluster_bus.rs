//! Notes to all other members that are up: messages, scripts, and questions about them.
//!
//! ```text
//!   tell, ask --> a queue for each member --> one call at a time, with all that has gathered --> Replica.Relay
//! ```
//! Notes of one node arrive in order, and at most once: those for a member that cannot be reached, or does not keep up, are dropped
//! and counted. Does not know what they mean.

use crate::context::NodeContext;
use bytes::Bytes;
use predis_proto::replica::{Note, NoteAnswer, RelayRequest, Topic, replica_client::ReplicaClient};
use predis_shard::Kind;
use predis_types::{NodeId, TenantId, limits::MAX_MESSAGE_BYTES, lock};
use std::{
    collections::BTreeMap,
    sync::{
        Arc, Mutex,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};
use tokio::{
    sync::{Notify, oneshot},
    task::JoinSet,
};

/// From so many bytes in a queue on, whoever can wait does; from so many on, notes are dropped.
const BEHIND_BYTES: usize = 1 << 20;
const FULL_BYTES: usize = 32 << 20;

/// How long a call may take, besides round trips.
const LIMIT: Duration = Duration::from_secs(2);

#[derive(Default)]
struct Queue {
    notes: Vec<(Note, Option<oneshot::Sender<NoteAnswer>>)>,
    size_bytes: usize,
    filled: Arc<Notify>,
}

/// The notes of one life of a node.
#[derive(Default)]
pub struct Relay {
    queues: Mutex<BTreeMap<NodeId, Queue>>,
    dropped: AtomicU64,
}

/// A note that is not about sharded channels.
pub fn note(tenant: TenantId, topic: Topic, args: &[Bytes]) -> Note {
    Note { tenant: tenant.0, topic: topic.into(), is_sharded: false, args: args.to_vec() }
}

impl Relay {
    /// Sends a note, and does not wait.
    pub fn tell(&self, note: &Note) {
        self.add(note, false);
    }

    /// Sends a note; the answers of those that give one.
    pub async fn ask(&self, note: &Note) -> Vec<NoteAnswer> {
        futures_util::future::join_all(self.add(note, true)).await.into_iter().flatten().collect()
    }

    /// Whether some member has much still to be told.
    pub fn is_behind(&self) -> bool {
        lock(&self.queues).values().any(|queue| queue.size_bytes > BEHIND_BYTES)
    }

    /// How many notes may not have reached a member.
    pub fn dropped(&self) -> u64 {
        self.dropped.load(Relaxed)
    }

    fn add(&self, note: &Note, is_asked: bool) -> Vec<oneshot::Receiver<NoteAnswer>> {
        let mut answers = Vec::new();
        for queue in lock(&self.queues).values_mut() {
            if queue.size_bytes > FULL_BYTES {
                self.dropped.fetch_add(1, Relaxed);
                continue;
            }
            let (sender, answer) = is_asked.then(oneshot::channel).unzip();
            answers.extend(answer);
            queue.size_bytes +=
                size_of::<Note>() + note.args.iter().map(|arg| size_of::<Bytes>() + arg.len()).sum::<usize>();
            queue.notes.push((note.clone(), sender));
            queue.filled.notify_one();
        }
        answers
    }
}

/// Keeps a queue and its sender for every other member that is up and knows notes.
pub async fn relay(context: Arc<NodeContext>) -> String {
    let (mut published, mut tasks) = (context.meta.watch(), JoinSet::new());
    let (relay, mut senders) = (&context.channels.relay, BTreeMap::<NodeId, tokio::task::AbortHandle>::new());
    loop {
        let state = published.borrow_and_update().state.clone();
        let hears = |node: NodeId| {
            node != context.node()
                && state
                    .node(node)
                    .is_some_and(|member| member.is_up() && member.metadata_version >= Kind::LEVEL)
        };
        senders.retain(|node, sender| {
            if !hears(*node) {
                sender.abort();
                lock(&relay.queues).remove(node);
            }
            hears(*node)
        });
        for node in state.nodes().keys().copied().filter(|node| hears(*node)) {
            let filled = || lock(&relay.queues).entry(node).or_default().filled.clone();
            senders.entry(node).or_insert_with(|| tasks.spawn(send(context.clone(), node, filled())));
        }
        while tasks.try_join_next().is_some() {}
        if published.changed().await.is_err() {
            return "raft stopped".to_owned();
        }
    }
}

async fn send(context: Arc<NodeContext>, node: NodeId, filled: Arc<Notify>) {
    let (relay, meta) = (&context.channels.relay, &context.meta);
    loop {
        filled.notified().await;
        let taken = lock(&relay.queues)
            .get_mut(&node)
            .map(|queue| std::mem::replace(queue, Queue { filled: filled.clone(), ..Queue::default() }));
        let (notes, askers): (Vec<Note>, Vec<_>) = taken.into_iter().flat_map(|queue| queue.notes).unzip();
        let Some(addr) = meta.address(node).filter(|_| !notes.is_empty()) else { continue };
        let request = RelayRequest { cluster: context.topology.load().cluster.to_string(), notes };
        let call = |line| async move {
            ReplicaClient::new(line).max_decoding_message_size(MAX_MESSAGE_BYTES).relay(request).await
        };
        match meta.channels().call(&addr, LIMIT + 4 * context.round_trip, call).await {
            // Whoever asked may have left.
            Ok(reply) => askers
                .into_iter()
                .zip(reply.answers)
                .for_each(|(asker, answer)| drop(asker.map(|asker| asker.send(answer)))),
            Err(_) => drop(relay.dropped.fetch_add(askers.len() as u64, Relaxed)),
        }
    }
}
