//! Runs one task for each replica, which sends it changes one message at a time and passes its replies to the engine.

use super::{
    LARGE_MESSAGE_BYTES, REMOTE_MESSAGE_BYTES,
    connection::ReplicaConnection,
    schedule::Schedule,
    window::{NearbyLimit, SendWindow},
    wire,
};
use crate::NodeState;
use predis_engine::{PartitionUpdate, ReplicationQueue};
use predis_proto::replica::{ReplicateReply, ReplicateRequest};
use predis_replica::EntryStore;
use predis_types::{Epoch, PartitionId, Replica, Sequence, TenantId};
use std::{collections::BTreeMap, sync::Arc, time::Duration};
use tokio::task::{AbortHandle, JoinSet};

/// How often replicas get a heartbeat for each partition, even one without changes. They use it to bound how stale they are.
const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(200);

/// The throughput that is assumed when extending a replica's acknowledgement timeout for a large message, in bytes per ms.
const LARGE_BYTES_PER_MS: u64 = 50_000;

/// How long a replica's acknowledgement timeout stays suspended after a large message.
const LARGE_MESSAGE_GRACE: Duration = Duration::from_millis(500);

/// The delay before the next message after a failed send.
const RETRY_DELAY: Duration = Duration::from_millis(50);

/// Keeps a sender running for every replica, until the task is cancelled.
pub async fn send(node: Arc<NodeState>) -> String {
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
                node: node.clone(),
                queue,
                connection,
                last_reply_us: 0,
                got_reply: false,
                sync_requests: 0,
                window: SendWindow::default(),
                nearby_limit: NearbyLimit::default(),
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
    node: Arc<NodeState>,
    queue: Arc<ReplicationQueue>,
    connection: ReplicaConnection,
    /// When the replica sent its last reply, on its own clock, or 0 before the first. The next request echoes it.
    last_reply_us: u64,
    /// Whether the last message got a reply.
    got_reply: bool,
    /// How many fsyncs this node had requested of its replicas at the last message. If the count grows, the next asks for one.
    sync_requests: u64,
    /// The size limit of messages, which shrinks after failed sends and grows after successful ones.
    window: SendWindow,
    nearby_limit: NearbyLimit,
}

impl Sender {
    async fn run(mut self) {
        let mut schedule = Schedule::default();
        let mut last_heartbeat_us = 0;
        let mut ticks = ReplicationQueue::ticks();
        while let Some(changed) = self.queue.next(&mut ticks).await {
            let now_us = self.node.clock.mono_us();
            if now_us.saturating_sub(last_heartbeat_us) >= HEARTBEAT_INTERVAL.as_micros() as u64 {
                last_heartbeat_us = now_us;
                schedule
                    .queue_heartbeats(self.node.engine.replication.partitions_replicated_to(self.queue.to));
            }
            let due = schedule.due(changed);
            let max_bytes = self.window.bytes(self.max_message_bytes());
            let (outgoing, processed) =
                self.node.engine.replication.build_message(&self.queue, &due, max_bytes);
            schedule.mark_sent(&due, processed);
            if outgoing.is_empty() {
                continue;
            }
            let sent: Vec<(PartitionId, Epoch, bool)> = outgoing
                .iter()
                .map(|update| (update.partition, update.part.epoch, update.is_heartbeat))
                .collect();
            let change_bytes: usize =
                outgoing.iter().map(|update| update.part.entries.payloads().size_bytes()).sum();
            let page_bytes: usize =
                outgoing.iter().flat_map(|update| &update.page).map(|page| page.change.len()).sum();
            let started = tokio::time::Instant::now();
            let result = self.send(outgoing).await;
            let engine = &self.node.engine;
            self.nearby_limit.record(change_bytes, started.elapsed());
            // Slow replies throttle full syncs, but only within a region: across regions, latency reflects the link and not the
            // nodes' load. Messages that are mostly live writes are ignored too, since throttling would not speed them up.
            if page_bytes > change_bytes && self.is_in_same_region() {
                engine
                    .replication
                    .record_full_sync_latency(started.elapsed().saturating_sub(self.node.round_trip));
            }
            match result {
                Ok(reply) if reply.acks.len() == sent.len() => {
                    self.last_reply_us = reply.at_us;
                    self.queue.set_stopping(reply.stopping);
                    let full = reply.full.iter().map(|full| (TenantId(full.tenant), full.permille));
                    engine.memory.record_replica_utilization(&self.queue, full.collect());
                    for ((id, epoch, _), ack) in sent.iter().zip(&reply.acks) {
                        if let Some(synced) = ack.synced {
                            engine.replication.record_replica_sync(
                                self.queue.to,
                                *id,
                                *epoch,
                                Sequence(synced),
                            );
                        }
                    }
                    let replies = sent.into_iter().zip(&reply.acks);
                    let replies = replies.map(|((id, epoch, _), ack)| (id, epoch, wire::decode_ack(ack)));
                    engine.replication.handle_replies(&self.queue, replies);
                }
                failed => {
                    let reason = failed
                        .err()
                        .unwrap_or_else(|| "the replica did not acknowledge every part".to_owned());
                    tracing::debug!(to = %self.queue.to.node, reason, "cannot send changes to a replica");
                    // A lost heartbeat needs no recovery, because the partition's earlier changes were already acknowledged.
                    for (id, epoch, _) in sent.into_iter().filter(|(_, _, is_heartbeat)| !is_heartbeat) {
                        engine.replication.handle_send_failure(&self.queue, id, epoch);
                    }
                    tokio::time::sleep(RETRY_DELAY).await;
                }
            }
        }
    }

    /// Returns the cap on the size of a message. It is higher across regions, where each round trip takes longer.
    fn max_message_bytes(&self) -> usize {
        if self.is_in_same_region() {
            self.nearby_limit.bytes().min(self.node.engine.replication.max_message_bytes())
        } else {
            REMOTE_MESSAGE_BYTES
        }
    }

    /// Returns true if the replica is in this node's region.
    fn is_in_same_region(&self) -> bool {
        let topology = self.node.topology.load();
        let region = |node| topology.node(node).map(|info| info.region.as_str());
        region(self.queue.to.node) == region(self.node.node())
    }

    fn suspend_ack_timeout(&self, duration: Duration) {
        self.queue.suspend_timeout_until(self.node.clock.mono_us() + duration.as_micros() as u64);
    }

    async fn send(&mut self, mut outgoing: Vec<PartitionUpdate>) -> Result<ReplicateReply, String> {
        let meta = &self.node.meta;
        let to = self.queue.to;
        let addr = meta.address(to.node).ok_or("the replica's address is unknown")?;
        let size_bytes: usize = outgoing.iter().map(PartitionUpdate::size_bytes).sum();
        let is_large = size_bytes > LARGE_MESSAGE_BYTES;
        // The timeout is suspended before the message is encoded, because encoding takes time too.
        if is_large && self.got_reply {
            self.suspend_ack_timeout(
                LARGE_MESSAGE_GRACE + Duration::from_millis(size_bytes as u64 / LARGE_BYTES_PER_MS),
            );
        }
        // A large value fills its message, so only the last partition's update can contain one.
        let long_part = outgoing
            .pop_if(|last| last.part.entries.payloads().largest_bytes() > 0)
            .map(wire::encode_long_part);
        let sync_requests = self.node.engine.log.replica_sync_requests();
        let request = ReplicateRequest {
            cluster: self.node.topology.load().cluster.to_string(),
            from: Some(wire::encode_replica(self.node.identity)),
            to: Some(wire::encode_replica(to)),
            metadata_index: self.node.engine.replicas.applying_index(),
            parts: wire::encode_parts(outgoing),
            answered_us: self.last_reply_us,
            wants_sync: std::mem::replace(&mut self.sync_requests, sync_requests) != sync_requests,
            ..Default::default()
        };
        let result =
            self.connection.send(&addr, meta.generation(), request, long_part.unwrap_or_default()).await;
        self.got_reply = result.is_ok();
        self.window.record(size_bytes, self.max_message_bytes(), self.got_reply);
        if is_large {
            // The changes that queued behind this message need time to be sent. After a failure there is no grace period,
            // because the replica may be unreachable.
            self.suspend_ack_timeout(if self.got_reply { LARGE_MESSAGE_GRACE } else { Duration::ZERO });
        }
        result.map_err(|error| error.to_string())
    }
}
