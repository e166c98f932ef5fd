//! Runs one task for each replica, which sends it changes one message at a time. If the replica is in another region and
//! its release accepts segments, the task continues as a [`RemoteSender`].

use super::{
    LARGE_MESSAGE_BYTES, REMOTE_MESSAGE_BYTES,
    connection::ReplicaConnection,
    exchange::{Exchange, RETRY_DELAY, SentPart},
    progress::{LinkProgress, POLL_INTERVAL},
    remote::RemoteSender,
    window::{NearbyLimit, SendWindow},
};
use crate::NodeState;
use predis_engine::{PartitionUpdate, ReplicationQueue};
use predis_proto::replica::ReplicateReply;
use predis_replica::EntryStore;
use predis_types::Replica;
use std::{collections::BTreeMap, pin::pin, sync::Arc, time::Duration};
use tokio::{
    task::{AbortHandle, JoinSet},
    time::Instant,
};

/// The throughput that is assumed when extending a replica's acknowledgement timeout for a large message, in bytes per ms.
const LARGE_BYTES_PER_MS: u64 = 50_000;

/// How long a replica's acknowledgement timeout stays suspended after a large message.
const LARGE_MESSAGE_GRACE: Duration = Duration::from_millis(500);

/// Keeps a sender running for every replica, until the task is cancelled.
pub(crate) async fn send(node: Arc<NodeState>) -> String {
    // Replication has its own connections, so that a full sync cannot delay Raft or lease renewals.
    let channels = Arc::new(node.meta.channels().separate_pool());
    let mut replicas = node.engine.replication.watch_replicas();
    let mut senders: JoinSet<()> = JoinSet::new();
    let mut running: BTreeMap<Replica, AbortHandle> = BTreeMap::new();
    loop {
        let current = replicas.borrow_and_update().clone();
        running.retain(|replica, task| current.contains(replica) && !task.is_finished());
        for replica in current {
            let Some(queue) =
                node.engine.replication.queue_to(replica).filter(|_| !running.contains_key(&replica))
            else {
                continue;
            };
            let connection = ReplicaConnection::new(channels.clone(), node.round_trip);
            let sender = Sender {
                exchange: Exchange::new(node.clone(), queue),
                connection,
                got_reply: false,
                window: SendWindow::default(),
                nearby_limit: NearbyLimit::default(),
                progress: LinkProgress::default(),
            };
            running.insert(replica, senders.spawn(sender.run()));
        }
        tokio::select! {
            changed = replicas.changed() => if changed.is_err() {
                return "the storage engine has stopped".to_owned();
            },
            Some(ended) = senders.join_next() => if let Err(error) = ended
                && error.is_panic()
            {
                return format!("replication failed: {error}");
            },
        }
    }
}

struct Sender {
    exchange: Exchange,
    connection: ReplicaConnection,
    /// Whether the last message got a reply.
    got_reply: bool,
    /// The size limit of messages, which shrinks after failed sends and grows after successful ones.
    window: SendWindow,
    nearby_limit: NearbyLimit,
    progress: LinkProgress,
}

impl Sender {
    async fn run(mut self) {
        let mut ticks = ReplicationQueue::ticks();
        loop {
            self.exchange.queue.wait_while_idle(self.exchange.until_heartbeat()).await;
            let Some(changed) = self.exchange.queue.next(&mut ticks).await else { return };
            let due = self.exchange.due(changed);
            let max_bytes = self.window.bytes(self.max_message_bytes());
            let (outgoing, processed) =
                self.exchange.node.engine.replication.build_message(&self.exchange.queue, &due, max_bytes);
            self.exchange.schedule.mark_sent(&due, processed);
            if outgoing.is_empty() && !self.exchange.is_keepalive_due() {
                continue;
            }
            let sent: Vec<SentPart> = outgoing.iter().map(SentPart::of).collect();
            let change_bytes: usize =
                outgoing.iter().map(|update| update.part.entries.payloads().size_bytes()).sum();
            let page_bytes: usize =
                outgoing.iter().flat_map(|update| &update.page).map(|page| page.change.len()).sum();
            let started = Instant::now();
            let result = self.send(outgoing).await;
            let engine = &self.exchange.node.engine;
            self.nearby_limit.record(change_bytes, started.elapsed());
            // Slow replies throttle full syncs, but only within a region: across regions, latency reflects the link and not the
            // nodes' load. Messages that are mostly live writes are ignored too, since throttling would not speed them up.
            if page_bytes > change_bytes && self.is_in_same_region() {
                engine.replication.record_full_sync_latency(
                    started.elapsed().saturating_sub(self.exchange.node.round_trip),
                );
            }
            match result {
                Ok(reply) => {
                    if !self.exchange.handle_reply(&sent, &reply) {
                        tokio::time::sleep(RETRY_DELAY).await;
                    } else if reply.takes_segments
                        && !self.is_in_same_region()
                        && let Some(channels) = self.connection.streaming_channels()
                    {
                        drop(self.connection);
                        self.exchange.queue.set_overdue(None);
                        return RemoteSender::new(self.exchange, channels).run().await;
                    }
                }
                Err(reason) => {
                    self.exchange.handle_failure(&sent, &reason);
                    tokio::time::sleep(RETRY_DELAY).await;
                }
            }
        }
    }

    /// Returns the cap on the size of a message. It is higher across regions, where each round trip takes longer.
    fn max_message_bytes(&self) -> usize {
        if self.is_in_same_region() {
            self.nearby_limit.bytes().min(self.exchange.node.engine.replication.max_message_bytes())
        } else {
            REMOTE_MESSAGE_BYTES
        }
    }

    /// Returns true if the replica is in this node's region.
    fn is_in_same_region(&self) -> bool {
        self.exchange.node.shares_region_with(self.exchange.queue.to.node)
    }

    async fn send(&mut self, outgoing: Vec<PartitionUpdate>) -> Result<ReplicateReply, String> {
        let addr = self
            .exchange
            .node
            .meta
            .address(self.exchange.queue.to.node)
            .ok_or("the replica's address is unknown")?;
        let size_bytes: usize = outgoing.iter().map(PartitionUpdate::size_bytes).sum();
        let is_large = size_bytes > LARGE_MESSAGE_BYTES;
        // The timeout is suspended before the message is encoded, because encoding takes time too.
        if is_large && self.got_reply {
            self.exchange.suspend_ack_timeout(
                LARGE_MESSAGE_GRACE + Duration::from_millis(size_bytes as u64 / LARGE_BYTES_PER_MS),
            );
        }
        let request = self.exchange.request(outgoing);
        let generation = self.exchange.node.meta.generation();
        self.connection.extra_timeout = self.progress.extra_timeout();
        let sent_at = Instant::now();
        let result = {
            let mut reply = pin!(self.connection.send(&addr, generation, request));
            let mut now = sent_at;
            loop {
                self.exchange.queue.set_overdue(Some(self.progress.record_silence(now)));
                match tokio::time::timeout_at(now + POLL_INTERVAL, &mut reply).await {
                    Ok(result) => break result,
                    Err(_) => now = Instant::now(),
                }
            }
        };
        if result.is_ok() {
            self.progress.record_reply(sent_at.elapsed());
            self.exchange.queue.set_overdue(Some(Duration::ZERO));
        }
        self.got_reply = result.is_ok();
        self.window.record(size_bytes, self.max_message_bytes(), self.got_reply);
        if is_large {
            // The changes that queued behind this message need time to be sent. After a failure there is no grace period,
            // because the replica may be unreachable.
            self.exchange.suspend_ack_timeout(if self.got_reply {
                LARGE_MESSAGE_GRACE
            } else {
                Duration::ZERO
            });
        }
        result.map_err(|error| error.to_string())
    }
}
