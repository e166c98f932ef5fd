//! One task a replica: tells it what is new, one message after the other, and takes its answers to the shards.

use super::{
    FAR_ROOM_BYTES, LARGE_BYTES,
    agenda::Agenda,
    exchange::Exchange,
    room::{NearbyLimit, Room},
    wire,
};
use crate::state::NodeState;
use predis_engine::{PartitionUpdate, ReplicationQueue};
use predis_proto::replica::{ReplicateReply, ReplicateRequest};
use predis_replica::Row;
use predis_types::{Epoch, PartitionId, Replica, Sequence, TenantId};
use std::{collections::BTreeMap, sync::Arc, time::Duration};
use tokio::task::{AbortHandle, JoinSet};

/// How often a replica is told of everything that it follows here, even where nothing is new: by that it knows how
/// fresh its copies are.
const BEAT: Duration = Duration::from_millis(200);

/// How fast a large message is taken to be carried, in bytes a millisecond.
const LARGE_BYTES_PER_MS: u64 = 50_000;

/// How long a replica may be late after such a message.
const EXCUSED: Duration = Duration::from_millis(500);

/// How long a replica is left alone after a message to it failed.
const PAUSE: Duration = Duration::from_millis(50);

/// Tells every replica what is new, for as long as the life lasts.
pub async fn send(serving: Arc<NodeState>) -> String {
    // Channels of its own: a page on its way must not be in the way of Raft and leases.
    let channels = Arc::new(serving.meta.channels().anew());
    let mut replicas = serving.engine.replication.watch_replicas();
    let mut senders: JoinSet<()> = JoinSet::new();
    let mut running: BTreeMap<Replica, AbortHandle> = BTreeMap::new();
    loop {
        let lives = replicas.borrow_and_update().clone();
        running.retain(|life, task| lives.contains(life) && !task.is_finished());
        for life in lives {
            let Some(queue) =
                serving.engine.replication.queue_to(life).filter(|_| !running.contains_key(&life))
            else {
                continue;
            };
            let exchange = Exchange::new(channels.clone(), serving.round_trip);
            let sender = Sender {
                serving: serving.clone(),
                queue,
                exchange,
                answered_us: 0,
                is_heard: false,
                sync_requests: 0,
                room: Room::default(),
                nearby_limit: NearbyLimit::default(),
            };
            running.insert(life, senders.spawn(sender.run()));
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
    serving: Arc<NodeState>,
    queue: Arc<ReplicationQueue>,
    exchange: Exchange,
    /// What its last answer said of when it was given; 0: there was none yet.
    answered_us: u64,
    /// Whether the last message was answered.
    is_heard: bool,
    /// How many requests to sync the append-only log have been passed on.
    sync_requests: u64,
    /// How much arrives, by what did.
    room: Room,
    nearby_limit: NearbyLimit,
}

impl Sender {
    async fn run(mut self) {
        let (mut agenda, mut beaten_us) = (Agenda::default(), 0);
        let mut ticks = ReplicationQueue::ticks();
        while let Some(news) = self.queue.next(&mut ticks).await {
            let now_us = self.serving.clock.mono_us();
            if now_us.saturating_sub(beaten_us) >= BEAT.as_micros() as u64 {
                beaten_us = now_us;
                agenda.beat(self.serving.engine.replication.partitions_replicated_to(self.queue.to));
            }
            let due = agenda.due(news);
            let (outgoing, told) =
                self.serving.engine.replication.build_message(&self.queue, &due, self.room.of(self.most()));
            agenda.told(&due, told);
            if outgoing.is_empty() {
                continue;
            }
            let sent: Vec<(PartitionId, Epoch, bool)> =
                outgoing.iter().map(|told| (told.partition, told.part.epoch, told.is_heartbeat)).collect();
            let change_bytes: usize = outgoing.iter().map(|told| told.part.entries.row().size_bytes()).sum();
            let page_bytes: usize =
                outgoing.iter().flat_map(|told| &told.page).map(|page| page.change.len()).sum();
            let began = tokio::time::Instant::now();
            let answered = self.ask(outgoing).await;
            let shards = &self.serving.engine;
            self.nearby_limit.record(change_bytes, began.elapsed());
            // Over a long link it is not the nodes that take long. Nor would pausing the pages speed up a message that consists
            // mostly of changes.
            if page_bytes > change_bytes && self.is_near() {
                shards
                    .replication
                    .record_full_sync_latency(began.elapsed().saturating_sub(self.serving.round_trip));
            }
            match answered {
                Ok(reply) if reply.acks.len() == sent.len() => {
                    self.answered_us = reply.at_us;
                    self.queue.set_stopping(reply.stopping);
                    let full = reply.full.iter().map(|full| (TenantId(full.tenant), full.permille));
                    shards.memory.record_replica_utilization(&self.queue, full.collect());
                    for ((id, epoch, _), ack) in sent.iter().zip(&reply.acks) {
                        if let Some(synced) = ack.synced {
                            shards.replication.record_replica_sync(
                                self.queue.to,
                                *id,
                                *epoch,
                                Sequence(synced),
                            );
                        }
                    }
                    let answers = sent.into_iter().zip(&reply.acks);
                    let answers = answers.map(|((id, epoch, _), ack)| (id, epoch, wire::heard(ack)));
                    shards.replication.handle_replies(&self.queue, answers);
                }
                failed => {
                    let reason = failed
                        .err()
                        .unwrap_or_else(|| "the replica did not acknowledge every part".to_owned());
                    tracing::debug!(to = %self.queue.to.node, reason, "cannot send changes to a replica");
                    // Of what was told before it is known that it was heard.
                    for (id, epoch, _) in sent.into_iter().filter(|(_, _, beat)| !beat) {
                        shards.replication.handle_send_failure(&self.queue, id, epoch);
                    }
                    tokio::time::sleep(PAUSE).await;
                }
            }
        }
    }

    /// How much goes into one message at most: over a long link there are few.
    fn most(&self) -> usize {
        if self.is_near() {
            self.nearby_limit.bytes().min(self.serving.engine.replication.max_message_bytes())
        } else {
            FAR_ROOM_BYTES
        }
    }

    /// Whether the replica is in this node's region.
    fn is_near(&self) -> bool {
        let topology = self.serving.topology.load();
        let region = |node| topology.node(node).map(|info| info.region.as_str());
        region(self.queue.to.node) == region(self.serving.node())
    }

    fn excuse(&self, lasts: Duration) {
        self.queue.suspend_timeout_until(self.serving.clock.mono_us() + lasts.as_micros() as u64);
    }

    async fn ask(&mut self, mut outgoing: Vec<PartitionUpdate>) -> Result<ReplicateReply, String> {
        let meta = &self.serving.meta;
        let to = self.queue.to;
        let addr = meta.address(to.node).ok_or("the replica's address is unknown")?;
        let size_bytes: usize = outgoing.iter().map(PartitionUpdate::size_bytes).sum();
        let is_large = size_bytes > LARGE_BYTES;
        // Encoding it takes its time, too.
        if is_large && self.is_heard {
            self.excuse(EXCUSED + Duration::from_millis(size_bytes as u64 / LARGE_BYTES_PER_MS));
        }
        // What takes all the room of a message is its last part.
        let long = outgoing.pop_if(|last| last.part.entries.row().largest_bytes() > 0).map(wire::long_part);
        let sync_requests = self.serving.engine.log.replica_sync_requests();
        let request = ReplicateRequest {
            cluster: self.serving.topology.load().cluster.to_string(),
            from: Some(wire::life(self.serving.identity)),
            to: Some(wire::life(to)),
            metadata_index: self.serving.engine.replicas.applying_index(),
            parts: wire::parts(outgoing),
            answered_us: self.answered_us,
            wants_sync: std::mem::replace(&mut self.sync_requests, sync_requests) != sync_requests,
            ..Default::default()
        };
        let asked = self.exchange.ask(&addr, meta.generation(), request, long.unwrap_or_default()).await;
        self.is_heard = asked.is_ok();
        self.room.sent(size_bytes, self.most(), self.is_heard);
        if is_large {
            // What had to wait for it has its turn now; but if it failed, the replica may be out of reach.
            self.excuse(if self.is_heard { EXCUSED } else { Duration::ZERO });
        }
        asked.map_err(|error| error.to_string())
    }
}
