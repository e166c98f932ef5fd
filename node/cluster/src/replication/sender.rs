//! Runs one task for each replica, which builds a message whenever the link has room, drives the stream, and reports the outcomes.

use super::{
    deferral::{Content, Deferral},
    exchange::{Exchange, SentMessage},
    in_flight::{Body, InFlight, NEARBY, REMOTE},
    load::LinkLoad,
    progress::LinkProgress,
    stream::{ReplicaStream, Request},
    transfer::{SEGMENTS_VERSION, Transfer},
};
use crate::NodeState;
use bytes::Buf;
use predis_engine::{Batcher, Marks, Message, PartitionUpdate, ReplicationQueue};
use predis_link::Buffers;
use predis_proto::replica::ReplicateReply;
use predis_raft::{CallError, Channels, Generation};
use predis_types::{PartitionId, Replica};
use std::{collections::BTreeMap, pin::pin, sync::Arc, time::Duration};
use tokio::{
    task::{AbortHandle, JoinSet},
    time::{Instant, sleep, timeout},
};
use tonic::Code;

/// The delay before a stream is opened again after a failure.
const RETRY_DELAY: Duration = Duration::from_millis(50);

/// How often a message with padding may be sent while a link is overloaded.
const PADDING_INTERVAL: Duration = Duration::from_millis(20);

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
            running.insert(replica, senders.spawn(Sender::new(node.clone(), queue).run(channels.clone())));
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
    batcher: Batcher,
    in_flight: InFlight<SentMessage>,
    deferral: Deferral,
    progress: LinkProgress,
    /// The load on the link, if the replica is in another region.
    load: Option<LinkLoad>,
    takes_segments: bool,
    last_transfer: u64,
    built_at: Instant,
    /// Whether the last message has left changes for a later one.
    is_behind: bool,
}

impl Sender {
    fn new(node: Arc<NodeState>, queue: Arc<ReplicationQueue>) -> Sender {
        let state = node.meta.published().state;
        let [own, member] = [node.node(), queue.to.node].map(|id| state.node(id));
        let is_remote = own.zip(member).is_some_and(|(own, member)| own.region != member.region);
        let now = Instant::now();
        Sender {
            batcher: Batcher::new(queue.clone()),
            in_flight: InFlight::new(if is_remote { &REMOTE } else { &NEARBY }, node.round_trip),
            deferral: Deferral::default(),
            progress: LinkProgress::default(),
            load: is_remote.then(|| LinkLoad::new(now)),
            takes_segments: member.is_some_and(|member| member.metadata_version >= SEGMENTS_VERSION),
            last_transfer: 0,
            built_at: now,
            is_behind: false,
            exchange: Exchange::new(node, queue),
        }
    }

    /// Sends changes until the replica's queue is closed.
    async fn run(mut self, channels: Arc<Channels>) {
        while !self.exchange.queue.is_closed() {
            let error = match self.exchange.node.meta.address(self.exchange.queue.to.node) {
                Some(addr) => self.converse(&channels, &addr).await.err(),
                None => None,
            };
            let may_resume = match &error {
                Some(CallError::Failed { status, .. }) => status.code() != Code::NotFound,
                Some(_) => true,
                None => false,
            };
            let reason = error
                .map_or_else(|| "the replica's membership has changed".to_owned(), |error| error.to_string());
            self.exchange.handle_link_failure(&self.in_flight.fail(may_resume), &reason);
            self.deferral = Deferral::default();
            self.measure_silence(Instant::now());
            sleep(RETRY_DELAY).await;
        }
    }

    /// Opens a stream and uses it until it fails, the queue is closed, or the cluster's generation changes.
    async fn converse(&mut self, channels: &Channels, addr: &str) -> Result<(), CallError> {
        let generation = self.exchange.node.meta.generation();
        let mut extra_timeout = self.progress.extra_timeout();
        let mut stream = self.open(channels, addr, generation, extra_timeout).await?;
        while !self.exchange.queue.is_closed() && self.exchange.node.meta.generation() == generation {
            let now = Instant::now();
            while let Some(request) = self.in_flight.next_request(now) {
                stream.send(request);
            }
            // A link that expects no reply has room, so the next heartbeat ends the wait.
            let deadline = self.in_flight.deadline();
            let timeout =
                deadline.map_or(Duration::MAX, |at| (at + extra_timeout).saturating_duration_since(now));
            let poll_interval = deadline.map(|_| self.measure_silence(now));
            let next_message_by = self.next_message_by(now);
            tokio::select! {
                biased;
                reply = channels.wait_for_reply(addr, timeout, stream.reply()) => {
                    self.handle_reply(channels, addr, &reply?);
                    extra_timeout = self.progress.extra_timeout();
                }
                marks = self.batcher.next(next_message_by), if self.in_flight.has_room(self.is_behind) => {
                    let Some(marks) = marks else { break };
                    self.queue_message(marks);
                }
                () = sleep(poll_interval.unwrap_or_default()), if poll_interval.is_some() => {}
            }
        }
        Ok(())
    }

    /// Opens a stream. The time that this takes counts as the replica's silence.
    async fn open(
        &mut self,
        channels: &Channels,
        addr: &str,
        generation: Generation,
        extra_timeout: Duration,
    ) -> Result<ReplicaStream, CallError> {
        let open_timeout = self.in_flight.stall_timeout() + extra_timeout;
        let mut opening = pin!(ReplicaStream::open(channels, addr, generation, open_timeout));
        let stream = loop {
            if let Ok(stream) = timeout(self.measure_silence(Instant::now()), &mut opening).await {
                break stream?;
            }
        };
        let uses_grpc = matches!(stream, ReplicaStream::Grpc { .. });
        if !self.exchange.queue.set_uses_grpc(uses_grpc) && uses_grpc {
            tracing::info!(
                addr,
                "replicating over gRPC, which takes more CPU time: the replica is of an older release, or a proxy \
                 allows only HTTP"
            );
        }
        Ok(stream)
    }

    /// Tells the engine how long the replica's reply has been overdue, and returns the time until the next measurement.
    fn measure_silence(&mut self, now: Instant) -> Duration {
        self.exchange.queue.set_overdue(self.progress.record_silence(now));
        self.progress.poll_interval()
    }

    /// Returns when a message has to be built even if no partition is marked.
    fn next_message_by(&self, now: Instant) -> Instant {
        let is_overloaded = self.load.as_ref().is_some_and(LinkLoad::is_overloaded);
        let padding_at = is_overloaded.then(|| self.built_at + PADDING_INTERVAL);
        let heartbeat_at = now + self.exchange.until_heartbeat();
        padding_at.into_iter().chain(self.deferral.deadline()).fold(heartbeat_at, Instant::min)
    }

    /// Builds the next message, and queues it unless there is nothing to say.
    fn queue_message(&mut self, Marks { partitions, is_flush }: Marks) {
        let due = self.exchange.due(partitions);
        let max_bytes = self.in_flight.message_bytes();
        let message = self.build_message(&due, max_bytes);
        let now = Instant::now();
        self.exchange.schedule.mark_sent(&due, message.processed);
        self.built_at = now;
        self.is_behind = message.is_behind;

        let free_bytes = max_bytes.saturating_sub(message.size_bytes());
        let padding_bytes = self.load.as_mut().map_or(0, |load| load.take_padding(free_bytes));
        let needs_reply = self.deferral.deadline().is_some_and(|deadline| is_flush || now >= deadline);
        let mut updates = message.updates;
        if updates.is_empty() && padding_bytes == 0 && !needs_reply && !self.exchange.is_keepalive_due() {
            return;
        }
        // A value that exceeds the limit gets a message of its own, so that the replica can store it where it has assembled it.
        let has_others = updates.len() > 1;
        if let Some(large) = updates.pop_if(|last| has_others && last.size_bytes() > max_bytes) {
            self.queue_updates(updates, 0, false, now);
            updates = vec![large];
        }
        self.queue_updates(updates, padding_bytes, !is_flush && !self.is_behind, now);
    }

    fn build_message(&mut self, due: &[(PartitionId, bool)], max_bytes: usize) -> Message {
        let Exchange { node, queue, .. } = &self.exchange;
        let Some(load) = &mut self.load else {
            return node.engine.replication.build_message(queue, due, max_bytes);
        };
        let could_begin_syncs = load.may_begin_syncs();
        let message = node.engine.replication.build_remote_message(queue, due, max_bytes, could_begin_syncs);
        let now = Instant::now();
        load.record_writes(message.written_bytes, message.is_behind, now);
        if message.has_overrun {
            load.record_overrun(now);
        }
        queue.set_overloaded(load.is_overloaded());
        let to = queue.to.node;
        match (could_begin_syncs, load.may_begin_syncs()) {
            (true, false) => {
                tracing::warn!(%to, "a replica is far behind: postponing full syncs while its link is too slow");
            }
            (false, true) => tracing::info!(%to, "the link to a replica keeps up: starting full syncs"),
            _ => {}
        }
        message
    }

    fn queue_updates(
        &mut self,
        updates: Vec<PartitionUpdate>,
        padding_bytes: usize,
        may_defer: bool,
        now: Instant,
    ) {
        let sent = SentMessage::of(&updates);
        let content = match Content::of(&updates) {
            _ if padding_bytes > 0 => Content::Query,
            // The reply also reports what the replica has synced since, which WAITAOF would otherwise learn from a heartbeat.
            Content::CommitPositions if self.exchange.node.engine.log.is_active() => Content::Query,
            content => content,
        };
        let encoded = self.exchange.request(updates, padding_bytes);
        let size_bytes = encoded.remaining();
        let is_deferred =
            self.deferral.decide(content, may_defer && self.in_flight.may_defer(size_bytes), now);
        let body = if self.takes_segments && self.in_flight.needs_segments(size_bytes) {
            Body::Segmented(self.begin_transfer(encoded))
        } else {
            Body::Whole(Request { encoded, is_deferred })
        };
        self.in_flight.push(body, sent);
    }

    fn begin_transfer(&mut self, encoded: Buffers) -> Transfer {
        // The clock keeps the ids increasing if another sender takes over for the same replica.
        self.last_transfer = self.exchange.node.clock.mono_us().max(self.last_transfer + 1);
        Transfer::new(self.last_transfer, &self.exchange.envelope(), encoded)
    }

    fn handle_reply(&mut self, channels: &Channels, addr: &str, reply: &ReplicateReply) {
        let now = Instant::now();
        let Exchange { node, queue, .. } = &self.exchange;
        let replication = &node.engine.replication;
        let max_bytes = replication.max_in_flight_bytes(self.load.is_some());
        let Some(progress) = self.in_flight.acknowledge(max_bytes, now) else { return };
        self.progress.record_reply(progress.silence);
        queue.set_overdue(Duration::ZERO);
        if let Some(round_trip) = progress.round_trip {
            channels.round_trips().record(addr, round_trip);
        }
        if let Some(load) = &mut self.load {
            load.record_delivery(progress.size_bytes);
            if progress.is_large && load.is_starved(now) {
                queue.set_overloaded(true);
            }
        } else if progress.answered.as_ref().is_some_and(|sent| sent.is_mostly_pages) {
            // Only within a region do slow replies show that the nodes are busy. Throttling would not speed up live writes.
            replication.record_full_sync_latency(progress.silence.saturating_sub(node.round_trip));
        }
        if progress.is_large {
            // The changes that have queued behind the message need time too.
            let until = self.in_flight.deadline().unwrap_or(now + self.in_flight.stall_timeout());
            self.exchange.suspend_ack_timeout(until.saturating_duration_since(now));
        }
        if let Some(sent) = progress.answered {
            self.exchange.handle_reply(&sent, reply);
        }
    }
}
