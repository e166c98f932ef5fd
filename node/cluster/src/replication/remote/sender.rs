//! The task that sends changes to a replica in another region, without waiting for the replies to earlier messages.

use super::{link::Link, load::LinkLoad, transfer::Transfer};
use crate::replication::{
    exchange::{Exchange, RETRY_DELAY, SentPart},
    stream::ReplicaStream,
};
use futures_util::future::BoxFuture;
use predis_engine::{PartitionUpdate, ReplicationQueue};
use predis_proto::replica::ReplicateReply;
use predis_raft::{CallError, Channels};
use predis_types::PartitionId;
use std::{sync::Arc, time::Duration};
use tokio::time::{Instant, Interval};
use tonic::Code;

/// Resolves to the result of [`ReplicationQueue::next`], and the timer for the next call.
type NextChanges = BoxFuture<'static, (Option<Vec<PartitionId>>, Interval)>;

/// Waits for partitions that have something to send, but at most until the queue's first tick after `idle_for`.
fn next_changes(queue: Arc<ReplicationQueue>, mut ticks: Interval, idle_for: Duration) -> NextChanges {
    let deadline = Instant::now() + idle_for;
    Box::pin(async move {
        let limit = deadline.saturating_duration_since(Instant::now());
        if !limit.is_zero() {
            queue.wait_while_idle(limit).await;
        }
        (queue.next(&mut ticks).await, ticks)
    })
}

/// The sender for one replica in another region.
pub(in crate::replication) struct RemoteSender {
    exchange: Exchange,
    channels: Arc<Channels>,
    /// The wait is stored, so that it survives being interrupted by a reply.
    changed: NextChanges,
    link: Link<Vec<SentPart>>,
    load: LinkLoad,
    last_transfer: u64,
}

impl RemoteSender {
    /// Continues an exchange in which no message is in flight.
    pub(in crate::replication) fn new(exchange: Exchange, channels: Arc<Channels>) -> RemoteSender {
        let changed = next_changes(exchange.queue.clone(), ReplicationQueue::ticks(), Duration::ZERO);
        let now = Instant::now();
        let link = Link::new(exchange.node.round_trip, now);
        RemoteSender { exchange, channels, changed, link, load: LinkLoad::new(now), last_transfer: 0 }
    }

    /// Sends changes until the replica's queue is closed.
    pub(in crate::replication) async fn run(mut self) {
        while !self.exchange.queue.is_closed() {
            let addr = self.exchange.node.meta.address(self.exchange.queue.to.node);
            let error = match addr {
                Some(addr) => self.converse(&addr).await.err(),
                None => None,
            };
            let may_resume = match &error {
                Some(CallError::Failed { status, .. }) => status.code() != Code::NotFound,
                Some(_) => true,
                None => false,
            };
            let reason = error
                .map_or_else(|| "the replica's membership has changed".to_owned(), |error| error.to_string());
            let failed: Vec<SentPart> = self.link.fail(may_resume).into_iter().flatten().collect();
            self.exchange.handle_failure(&failed, &reason);
            // No message is built until a stream opens, so partitions with nothing in flight would not notice.
            self.exchange.node.engine.replication.handle_link_failure(&self.exchange.queue);
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }

    /// Opens a stream and uses it until it fails, the queue is closed, or the cluster's generation changes.
    async fn converse(&mut self, addr: &str) -> Result<(), CallError> {
        let channels = self.channels.clone();
        let generation = self.exchange.node.meta.generation();
        let mut stream = ReplicaStream::open(&channels, addr, generation, self.link.stall_timeout()).await?;
        while !self.exchange.queue.is_closed() && self.exchange.node.meta.generation() == generation {
            let now = Instant::now();
            while let Some(segment) = self.link.next_segment(now) {
                stream.send(segment.into());
            }
            // An idle link has room, so the next heartbeat ends the wait.
            let timeout = self.link.deadline().map_or(Duration::MAX, |at| at.saturating_duration_since(now));
            let has_room = self.link.has_room();
            tokio::select! {
                biased;
                reply = channels.wait_for_reply(addr, timeout, stream.reply()) => {
                    self.handle_reply(addr, &reply?);
                }
                (changed, ticks) = &mut self.changed, if has_room => {
                    let Some(changed) = changed else { break };
                    self.build_message(changed);
                    self.changed = next_changes(self.exchange.queue.clone(), ticks, self.idle_limit());
                }
            }
        }
        Ok(())
    }

    /// Returns how long the sender may sleep without changes. An overloaded link is measured with padding at every tick.
    fn idle_limit(&self) -> Duration {
        if self.load.is_overloaded() { Duration::ZERO } else { self.exchange.until_heartbeat() }
    }

    fn build_message(&mut self, changed: Vec<PartitionId>) {
        let due = self.exchange.due(changed);
        let is_keepalive_due = self.exchange.is_keepalive_due();
        let max_bytes = self.link.message_bytes();
        let Exchange { node, queue, schedule, .. } = &mut self.exchange;
        let could_begin_syncs = self.load.may_begin_syncs();
        let message = node.engine.replication.build_remote_message(queue, &due, max_bytes, could_begin_syncs);
        schedule.mark_sent(&due, message.processed);

        let now = Instant::now();
        self.load.record_writes(message.written_bytes, message.is_behind, now);
        if message.has_overrun {
            self.load.record_overrun(now);
        }
        queue.set_overloaded(self.load.is_overloaded());
        let to = queue.to.node;
        match (could_begin_syncs, self.load.may_begin_syncs()) {
            (true, false) => {
                tracing::warn!(%to, "a replica is far behind: postponing full syncs while its link is too slow")
            }
            (false, true) => tracing::info!(%to, "the link to a replica keeps up: starting full syncs"),
            _ => {}
        }

        let size_bytes: usize = message.updates.iter().map(PartitionUpdate::size_bytes).sum();
        let padding_bytes = self.load.take_padding(max_bytes.saturating_sub(size_bytes));
        if message.updates.is_empty() && padding_bytes == 0 && !is_keepalive_due {
            return;
        }
        // The clock keeps the ids increasing if another sender takes over for the same replica.
        self.last_transfer = node.clock.mono_us().max(self.last_transfer + 1);
        let sent = message.updates.iter().map(SentPart::of).collect();
        let mut request = self.exchange.request(message.updates);
        request.head.padding = vec![0u8; padding_bytes].into();
        self.link.push(Transfer::new(self.last_transfer, request), sent);
    }

    fn handle_reply(&mut self, addr: &str, reply: &ReplicateReply) {
        let now = Instant::now();
        let max_bytes = self.exchange.node.engine.replication.max_in_flight_bytes();
        let Some(progress) = self.link.acknowledge(max_bytes, now) else { return };
        self.load.record_delivery(progress.size_bytes);
        if !progress.was_queued {
            self.channels.round_trips().record(addr, progress.latency);
        }
        if progress.is_large {
            if self.load.is_starved(now) {
                self.exchange.queue.set_overloaded(true);
            }
            let until = self.link.deadline().unwrap_or(now + self.link.stall_timeout());
            self.exchange.suspend_ack_timeout(until.saturating_duration_since(now));
        }
        if let Some(sent) = progress.answered {
            self.exchange.handle_reply(&sent, reply);
        }
    }
}
