//! The engine's side of the exchange with one replica, whatever the transport: which partitions are due, the requests for their
//! updates, and the outcomes.

use super::{schedule::Schedule, wire};
use crate::NodeState;
use predis_engine::{HeartbeatRound, Heartbeats, PartitionUpdate, ReplicationQueue};
use predis_link::Buffers;
use predis_proto::replica::{ReplicateReply, ReplicateRequest};
use predis_replica::EntryStore;
use predis_types::{Epoch, PartitionId, Sequence, TenantId};
use std::{sync::Arc, time::Duration};

/// How often replicas get heartbeats or a keepalive, in microseconds. They use those to bound how stale they are.
const HEARTBEAT_INTERVAL_US: u64 = 200_000;

/// A message that awaits its outcome.
pub(super) struct SentMessage {
    parts: Vec<SentPart>,
    /// Whether the pages of full syncs make up more of it than live writes do.
    pub(super) is_mostly_pages: bool,
}

struct SentPart {
    partition: PartitionId,
    epoch: Epoch,
    is_heartbeat: bool,
}

impl SentMessage {
    pub(super) fn of(updates: &[PartitionUpdate]) -> SentMessage {
        let part = |update: &PartitionUpdate| SentPart {
            partition: update.partition,
            epoch: update.part.epoch,
            is_heartbeat: update.is_heartbeat,
        };
        let page_bytes: usize = updates.iter().map(PartitionUpdate::page_bytes).sum();
        let change_bytes: usize =
            updates.iter().map(|update| update.part.entries.payloads().size_bytes()).sum();
        SentMessage { parts: updates.iter().map(part).collect(), is_mostly_pages: page_bytes > change_bytes }
    }
}

/// The state that lasts from one message to the next.
pub(super) struct Exchange {
    pub(super) node: Arc<NodeState>,
    pub(super) queue: Arc<ReplicationQueue>,
    pub(super) schedule: Schedule,
    heartbeats: Heartbeats,
    /// The round of heartbeats that begins with the message being built, if any.
    round: Option<HeartbeatRound>,
    next_round_us: u64,
    /// When the replica sent its last reply, on its own clock, or 0 before the first. The next request echoes it.
    last_reply_us: u64,
    /// How many fsyncs this node had requested of its replicas at the last message. If the count grows, the next asks for one.
    sync_requests: u64,
}

impl Exchange {
    pub(super) fn new(node: Arc<NodeState>, queue: Arc<ReplicationQueue>) -> Exchange {
        Exchange {
            node,
            queue,
            schedule: Schedule::default(),
            heartbeats: Heartbeats::default(),
            round: None,
            next_round_us: 0,
            last_reply_us: 0,
            sync_requests: 0,
        }
    }

    /// Returns the time until the next heartbeat is due.
    pub(super) fn until_heartbeat(&self) -> Duration {
        Duration::from_micros(self.next_round_us.saturating_sub(self.node.clock.mono_us()))
    }

    /// Returns the partitions for the next message in sending order, each with whether it needs a heartbeat. No reply may be
    /// handled between this call and [`Exchange::request`].
    pub(super) fn due(&mut self, changed: Vec<PartitionId>) -> Vec<(PartitionId, bool)> {
        let now_us = self.node.clock.mono_us();
        self.round = None;
        if now_us >= self.next_round_us {
            // Rounds are aligned, so that the senders of all replicas share one wake-up.
            self.next_round_us = (now_us + 1).next_multiple_of(HEARTBEAT_INTERVAL_US);
            self.round = Some(self.heartbeats.next_round(&self.node.engine.replication, &self.queue));
        }
        if let Some(HeartbeatRound::Full(partitions)) = &self.round {
            self.schedule.queue_heartbeats(partitions);
        }
        self.schedule.due(changed)
    }

    /// Returns true if the message being built has to be sent even without parts.
    pub(super) fn is_keepalive_due(&self) -> bool {
        self.round == Some(HeartbeatRound::Keepalive)
    }

    /// Returns the fields that identify the sender of a request or a segment.
    pub(super) fn envelope(&self) -> ReplicateRequest {
        let from = Some(wire::encode_replica(self.node.identity));
        ReplicateRequest { cluster: self.node.cluster_id.clone(), from, ..Default::default() }
    }

    /// Encodes a request with `updates`, which must have been built after the last reply was handled.
    pub(super) fn request(&mut self, updates: Vec<PartitionUpdate>, padding_bytes: usize) -> Buffers {
        let quiet_period = self.round.take().and_then(|round| self.heartbeats.period_for(&round, &updates));
        let sync_requests = self.node.engine.log.replica_sync_requests();
        let head = ReplicateRequest {
            to: Some(wire::encode_replica(self.queue.to)),
            metadata_index: self.node.engine.replicas.applying_index(),
            answered_us: self.last_reply_us,
            wants_sync: std::mem::replace(&mut self.sync_requests, sync_requests) != sync_requests,
            padding: vec![0u8; padding_bytes].into(),
            quiet_period,
            ..self.envelope()
        };
        let mut request = wire::encode_parts(updates);
        request.push_message(&head);
        request
    }

    /// Passes the reply to a message to the engine. An incomplete reply counts as a failure.
    pub(super) fn handle_reply(&mut self, message: &SentMessage, reply: &ReplicateReply) {
        let sent = &message.parts;
        if reply.acks.len() != sent.len() {
            return self
                .handle_failure(std::slice::from_ref(message), "the replica did not acknowledge every part");
        }
        let engine = &self.node.engine;
        self.last_reply_us = reply.at_us;
        self.heartbeats.record_reply(reply.quiet_period);
        self.queue.set_stopping(reply.stopping);
        let full = reply.full.iter().map(|full| (TenantId(full.tenant), full.permille));
        engine.memory.record_replica_utilization(&self.queue, full.collect());
        for (part, ack) in sent.iter().zip(&reply.acks) {
            if let Some(synced) = ack.synced {
                engine.replication.record_replica_sync(
                    self.queue.to,
                    part.partition,
                    part.epoch,
                    Sequence(synced),
                );
            }
        }
        let replies = sent.iter().zip(&reply.acks);
        let replies = replies.map(|(part, ack)| (part.partition, part.epoch, wire::decode_ack(ack)));
        engine.replication.handle_replies(&self.queue, replies);
    }

    /// Tells the engine that the replica is unreachable, and that `unanswered` may or may not have arrived.
    pub(super) fn handle_link_failure(&mut self, unanswered: &[SentMessage], reason: &str) {
        self.suspend_ack_timeout(Duration::ZERO);
        self.handle_failure(unanswered, reason);
        // No message is built until a stream opens, so partitions with nothing in flight would not notice.
        self.node.engine.replication.handle_link_failure(&self.queue);
    }

    fn handle_failure(&mut self, unanswered: &[SentMessage], reason: &str) {
        self.heartbeats.record_reply(None);
        tracing::debug!(to = %self.queue.to.node, reason, "cannot send changes to a replica");
        // A lost heartbeat needs no recovery, because it carries no changes.
        for part in unanswered.iter().flat_map(|message| &message.parts).filter(|part| !part.is_heartbeat) {
            self.node.engine.replication.handle_send_failure(&self.queue, part.partition, part.epoch);
        }
    }

    /// Keeps the replica in its in-sync sets for `duration` from now, even if it acknowledges nothing.
    pub(super) fn suspend_ack_timeout(&self, duration: Duration) {
        self.queue.suspend_timeout_until(self.node.clock.mono_us() + duration.as_micros() as u64);
    }
}
