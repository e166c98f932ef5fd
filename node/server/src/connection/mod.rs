//! One client connection: reads requests from the socket, passes them to [`crate::pipeline`], and writes the replies.
//!
//! ```text
//! read -> decode up to 128 requests -> execute them in order -> write all replies -> decode more, or read again
//! ```
//! Nothing is read while complete requests are waiting, and nothing is executed while replies are waiting. The exception is a
//! client that sends its whole pipeline before it reads any reply: while the socket is full, its input is read ahead up to
//! `client-query-buffer-limit`, because both sides would otherwise wait for each other forever.

pub(crate) mod arrival;
pub(crate) mod buffers;
pub(crate) mod handover;
pub(crate) mod loading;
mod socket;
mod waiting;
pub(crate) mod wakeups;

use crate::{
    Server,
    clients::{
        Registration,
        session::{ListenerKind, Session, Signal},
    },
    commands::pubsub::subscription,
    commands::replicaof::is_replicaof,
    connection::loading::LOADING_DATASET,
    error::Error,
    pipeline::{
        self, ReplyMode, Requests,
        blocking::{self, Deferred},
    },
    proxy,
    pubsub::subscriber_input::InputWatch,
    standalone::redis_replicas::ReplicaOptions,
    stats::traffic::Route,
    transaction::{self, TransactionState},
};
use bytes::{Buf, BufMut, BytesMut, buf::Limit};
use predis_engine::ReplyBuffer;
use predis_io::BoxedStream;
use predis_resp::{
    CommandId, CommandSpec, Flag, Limits, Protocol, ProtocolError, Read, Reply, RequestDecoder, lookup,
};
use predis_shard::LargeString;
use predis_types::{PartitionId, TraceParent};
use socket::Socket;
use std::{
    future::poll_fn,
    io,
    pin::pin,
    sync::{Arc, atomic::Ordering::Relaxed},
    task::{Poll, Waker},
    time::Duration,
};
use tokio::{io::AsyncWriteExt, task::yield_now};

/// The maximum number of requests that are executed before their replies are written.
const MAX_PIPELINE: usize = 128;

/// A large argument is read in chunks of this size, and other connections on the thread run between the chunks.
const READ_CHUNK_BYTES: usize = 256 * 1024;

/// Replies are flushed before the end of a pipeline once they reach this size. A large string is written in chunks of this size,
/// and other connections on the thread run between the chunks.
const FLUSH_BYTES: usize = 1024 * 1024;

/// The maximum amount of input that is read and discarded while a connection is being closed.
const LINGER_BYTES: usize = 4 * 1024 * 1024;

/// How long a closing connection waits for the client to close its side.
const LINGER: Duration = Duration::from_millis(500);

/// The state of a client connection that only its own task uses. What other tasks can see is in its [`Session`].
pub(crate) struct Connection {
    pub(crate) server: Arc<Server>,
    pub(crate) session: Arc<Session>,
    /// The replies that have not been written yet.
    pub(crate) output: ReplyBuffer,
    /// The trace that the next command belongs to, as set by PREDIS.TRACE.
    pub(crate) trace: Option<TraceParent>,
    /// When the current command started, in microseconds of the monotonic clock. Command statistics are measured from here.
    pub(crate) started_us: u64,
    /// Whether replies are discarded instead of written. This is set when the client has closed its end: the requests that it
    /// sent before are still executed, as they would have been had they arrived a moment earlier.
    pub(crate) discards_replies: bool,
    pub(crate) reply_mode: ReplyMode,
    pub(crate) transaction: TransactionState,
    /// Whether the current pipeline has subscribed to something.
    pub(crate) has_subscribed: bool,
    /// The blocking command at which the current pipeline has stopped.
    pub(crate) deferred: Option<Box<Deferred>>,
    /// The partitions for which an error reply is counted. It is set only while the reply to a command on keys is buffered.
    pub(crate) route: Route,
    /// What REPLCONF has set.
    pub(crate) replica_options: Option<Box<ReplicaOptions>>,
    /// When the last read completed, unless a command has been timed from that moment already.
    received_us: Option<u64>,
    /// Whether the node was still loading its keys at this connection's last request.
    is_loading: bool,
    socket: Socket,
    input: BytesMut,
    decoder: RequestDecoder,
    /// Keeps the connection in CLIENT LIST until it is dropped.
    registration: Registration,
}

/// How a connection ends.
enum End {
    /// The client closed the connection, or it broke or was killed. Nothing more is sent.
    Aborted,
    /// The server closes the connection after it has written all replies.
    Graceful,
}

/// What came of executing the requests in the input buffer.
#[derive(Default)]
struct Progress {
    /// The number of requests that were executed.
    executed: usize,
    /// The protocol error that follows them in the input, if there is one.
    protocol_error: Option<ProtocolError>,
    /// Whether a deferred command interrupted the pipeline, whose other requests are still in the input buffer.
    is_interrupted: bool,
}

impl Connection {
    pub(crate) fn new(
        server: Arc<Server>,
        registration: Registration,
        stream: BoxedStream,
        input: BytesMut,
    ) -> Connection {
        let mut connection = Connection::with_socket(server, registration, Socket::new(stream));
        connection.input = input;
        connection
    }

    fn with_socket(server: Arc<Server>, registration: Registration, socket: Socket) -> Connection {
        Connection {
            is_loading: registration.session.listener == ListenerKind::Proxy && server.is_loading(),
            server,
            session: registration.session.clone(),
            output: ReplyBuffer::default(),
            trace: None,
            started_us: 0,
            discards_replies: false,
            reply_mode: ReplyMode::On,
            transaction: TransactionState::default(),
            has_subscribed: false,
            deferred: None,
            route: Route::new(),
            replica_options: None,
            received_us: None,
            socket,
            input: BytesMut::new(),
            decoder: RequestDecoder::new(Limits::before_authentication()),
            registration,
        }
    }

    /// Returns the socket, for a command that takes the connection over until it ends.
    pub(crate) fn stream(&mut self) -> &mut BoxedStream {
        &mut self.socket.stream
    }

    /// Serves the connection until it ends.
    #[expect(
        clippy::manual_async_fn,
        reason = "the future of an `async fn` would store the connection twice"
    )]
    pub(crate) fn run(mut self) -> impl Future<Output = ()> {
        async move {
            let session = self.session.clone();
            let end = {
                let mut serve = pin!(self.serve());
                poll_fn(|cx| {
                    session.input_watch.get().inspect(|watch| watch.begin_poll());
                    let polled = serve.as_mut().poll(cx);
                    session.input_watch.get().inspect(|watch| watch.end_poll());
                    polled
                })
                .await
            };
            if matches!(end, End::Graceful) && self.can_be_handed_over() {
                return self.hand_over();
            }
            self.socket.watch = None;
            if self.session.has_overflowed() {
                self.server.client_limits.record_output_overflow(&self.session);
            }
            self.server.context.tracking.disable(&self.session);
            self.server.context.channels.unsubscribe_all(&self.session);
            self.session.discard_pushes();
            if let End::Graceful = end {
                Box::pin(linger(self.socket)).await;
            }
        }
    }

    /// The connection's main loop: executes the requests that have arrived, writes their replies, and reads when there are none.
    async fn serve(&mut self) -> End {
        loop {
            let is_idle = self.input.is_empty() && self.decoder.is_between_commands();
            let progress = if is_idle { Ok(Progress::default()) } else { self.execute_input().await };
            let Ok(Progress { executed, protocol_error, is_interrupted }) = progress else {
                return End::Aborted;
            };
            if self.deferred.is_some() {
                if blocking::execute_deferred(self).await.is_err() {
                    return End::Aborted;
                }
                if is_interrupted {
                    continue;
                }
            }
            if executed == 0 && protocol_error.is_none() {
                let read = if is_idle { self.read(None).await } else { self.read_request().await };
                match read {
                    Some(()) => continue,
                    // The client may be in the middle of sending, and should still get the replies that were written before.
                    None if self.session.is_stopping() && !self.session.is_killed() => return End::Graceful,
                    None => return End::Aborted,
                }
            }
            if let Some(error) = protocol_error.filter(|_| !self.session.is_closing()) {
                self.reply_protocol_error(error);
            }
            if self.has_subscribed {
                self.watch_input(poll_fn(|cx| Poll::Ready(cx.waker().clone())).await);
            }
            if self.session.has_unannounced_subscriptions.load(Relaxed) {
                Box::pin(self.wait_until_announced()).await;
            }
            let flushed = if self.session.may_have_pushes() {
                self.flush_with_pushes().await
            } else {
                self.flush().await
            };
            if flushed.is_err() {
                return End::Aborted;
            }
            if self.session.is_closing() || self.session.is_stopping() {
                return End::Graceful;
            }
        }
    }

    /// Makes other connections wait for this one's next requests; see [`crate::pubsub::subscriber_input`].
    #[cold]
    fn watch_input(&mut self, task: Waker) {
        self.has_subscribed = false;
        let watch =
            self.session.input_watch.get_or_init(|| InputWatch::new(self.server.subscriber_input.clone()));
        self.socket.watch.get_or_insert_with(|| watch.start(task));
    }

    /// Stops watching this connection unless its next requests are all quick Pub/Sub commands.
    #[cold]
    fn unwatch_unless_pubsub(&mut self, requests: &Requests<'_>, next_is_owned: bool) {
        let is_pubsub = |index| {
            lookup(requests.get(index))
                .is_ok_and(|spec| spec.id == CommandId::Ping || subscription(spec.id).is_some())
        };
        if next_is_owned || !(0..requests.len()).all(is_pubsub) {
            self.socket.watch = None;
        }
    }

    /// Holds the confirmation of a subscription back until the other nodes know of it, unless the client sends more.
    ///
    /// A client that does not wait for confirmations, as Celery does not, relies on its next SUBSCRIBE taking effect at once.
    async fn wait_until_announced(&mut self) {
        let Connection { server, session, socket, input, .. } = self;
        let more_input = poll_fn(|cx| {
            let is_quiet = input.is_empty() && socket.read_ahead(0, cx) && socket.ahead_bytes() == 0;
            if is_quiet { Poll::Pending } else { Poll::Ready(()) }
        });
        tokio::select! {
            biased;
            () = more_input => {}
            () = server.context.channels.wait_until_announced() => {
                session.has_unannounced_subscriptions.store(false, Relaxed);
            }
        }
    }

    /// Decodes and executes up to [`MAX_PIPELINE`] complete requests from the input buffer, without copying their arguments.
    async fn execute_input(&mut self) -> io::Result<Progress> {
        // An unauthenticated client has small size limits. Its requests are decoded one at a time, because each may be the
        // AUTH that lifts the limits for the next.
        let is_authenticated = self.session.identity().is_some();
        self.decoder.set_limits(if is_authenticated {
            Limits::default()
        } else {
            Limits::before_authentication()
        });
        // A full sync from a Redis replaces the keys while clients are connected.
        self.is_loading |= self.server.is_resyncing();
        let max_requests = if is_authenticated && !self.is_loading { MAX_PIPELINE } else { 1 };

        // The requests borrow from the buffer, so it is moved out of `self` while they execute.
        let mut input = std::mem::take(&mut self.input);
        let decoded = Requests::decode(&mut self.decoder, &input, max_requests);
        let mut progress = Progress {
            executed: decoded.requests.len(),
            protocol_error: decoded.next.err(),
            is_interrupted: false,
        };
        let next_is_owned = decoded.next == Ok(Read::Owned);
        let mut consumed = decoded.consumed;
        if self.socket.watch.is_some() {
            self.unwatch_unless_pubsub(&decoded.requests, next_is_owned);
        }
        if self.server.subscriber_input.is_pending() && self.socket.watch.is_none() {
            Box::pin(self.server.subscriber_input.wait_until_executed()).await;
        }
        if progress.executed > 0 && !(self.is_loading && self.reject_while_loading(&decoded.requests)) {
            let taken = pipeline::execute(self, &decoded.requests).await?;
            if taken < progress.executed && self.deferred.is_some() {
                // The requests after the deferred one are decoded again, so the decoder must forget what it saw beyond them.
                consumed = decoded.requests.end_offset(taken - 1, &input);
                self.decoder = RequestDecoder::new(Limits::default());
                progress = Progress { executed: taken, protocol_error: None, is_interrupted: true };
            }
        }
        drop(decoded);

        if consumed == input.len() {
            input.clear();
        } else {
            input.advance(consumed);
            if consumed > READ_CHUNK_BYTES && input.len() <= READ_CHUNK_BYTES {
                // A small remainder must not keep a large allocation alive.
                let mut rest = buffers::acquire();
                rest.extend_from_slice(&input);
                input = rest;
            }
        }

        // Some requests, such as those with a large argument, are decoded into memory of their own and run alone.
        if next_is_owned && progress.executed == 0 {
            match self.decoder.decode(&mut input) {
                Ok(Some(args)) => {
                    let requests = Requests::one(&args);
                    if !(self.is_loading && self.reject_while_loading(&requests)) {
                        Box::pin(pipeline::execute(self, &requests)).await?;
                    }
                    self.session.buffered.arguments.store(0, Relaxed);
                    progress.executed = 1;
                }
                Ok(None) => {}
                Err(error) => progress.protocol_error = Some(error),
            }
        }
        self.input = input;
        Ok(progress)
    }

    /// Rejects the only request in `requests` with LOADING and returns true, if the node is still loading and Redis would not
    /// execute the command meanwhile.
    #[cold]
    fn reject_while_loading(&mut self, requests: &Requests<'_>) -> bool {
        let is_resyncing = self.server.is_resyncing();
        self.is_loading =
            is_resyncing || self.session.listener == ListenerKind::Proxy && self.server.is_loading();
        let Ok(spec) = lookup(requests.get(0)) else { return false };
        if !self.is_loading || self.session.identity().is_none() {
            return false;
        }
        // A transaction is rejected as a whole, because loading may end between two of its commands.
        let error = match (self.transaction.is_open(), spec.id) {
            // The Redis whose snapshot was cut off may never return.
            (false, id) if is_resyncing && is_replicaof(id) => return false,
            (true, CommandId::Exec) if is_resyncing && self.transaction.is_from_redis_sentinel() => {
                return false;
            }
            (true, CommandId::Exec) => {
                transaction::discard(self);
                Error::Aborted(LOADING_DATASET.to_owned())
            }
            (false, _) if !spec.flags.contains(Flag::Loading) => Error::Raw(LOADING_DATASET.to_owned()),
            _ => return false,
        };
        self.buffer_rejection(Some(spec), error);
        true
    }

    // Reading

    /// Waits for what the next request needs: more input, or the whole of a large argument. Returns `None` if the connection
    /// must end instead.
    async fn read_request(&mut self) -> Option<()> {
        let input_bytes = self.input.len();
        let Some(len) = self.decoder.begin_large_argument(&mut self.input) else {
            return self.read(None).await;
        };
        self.session.buffered.arguments.fetch_add((input_bytes - self.input.len()) as u64, Relaxed);
        let read = Box::pin(self.read_large_argument(len)).await;
        if read.is_none() {
            // The part that was read is gone, so no server can continue this connection.
            self.session.close_after_replies();
        }
        read
    }

    /// Reads an argument of `len` bytes into an allocation of its own, which the shard can keep without a copy.
    async fn read_large_argument(&mut self, len: usize) -> Option<()> {
        // The full length is only reserved after a chunk has arrived, so that a header alone cannot claim much memory.
        let mut argument = Vec::with_capacity(len.min(READ_CHUNK_BYTES.max(self.input.len())));
        argument.put((&mut self.input).take(len));
        while argument.len() < len {
            let chunks = argument.len() / READ_CHUNK_BYTES;
            let missing = len - argument.len();
            if chunks > 0 {
                argument.try_reserve_exact(missing).ok()?;
            }
            self.read(Some((&mut argument).limit(missing.min(READ_CHUNK_BYTES)))).await?;
            if argument.len() < len && argument.len() / READ_CHUNK_BYTES > chunks {
                yield_now().await;
            }
        }
        // Skip the CRLF that ends the argument.
        while self.input.len() < 2 {
            self.read(None).await?;
        }
        self.input.advance(2);
        self.session.buffered.query.store((self.input.len() + self.socket.ahead_bytes()) as u64, Relaxed);
        self.session.buffered.arguments.fetch_add(len as u64, Relaxed);
        self.decoder.finish_large_argument(argument.into());
        Some(())
    }

    /// Reads once from the socket, into `argument` if one is given and otherwise into the input buffer. If a push message
    /// arrives first, writes that instead. Returns `None` if the connection must end.
    async fn read(&mut self, mut argument: Option<Limit<&mut Vec<u8>>>) -> Option<()> {
        let buffered = &self.session.buffered;
        let free_bytes = self.input.capacity() - self.input.len();
        let argument_bytes = argument.as_ref().map_or(0, |argument| argument.get_ref().len());
        let query_bytes = argument_bytes + self.input.len() + self.socket.ahead_bytes();
        buffered.query.store(query_bytes as u64, Relaxed);
        buffered.query_free.store(if query_bytes == 0 { 0 } else { free_bytes as u64 }, Relaxed);
        let is_idle = query_bytes == 0 && self.decoder.is_between_commands();
        if !is_idle {
            // A partial request holds memory, so the client has limited time to complete it.
            self.session.start_stall_timer(self.now_us());
        }

        let Connection { session, socket, input, .. } = self;
        let read = poll_fn(|cx| {
            let mut signal = session.take_signal();
            if signal.is_pending() {
                let polled = match &mut argument {
                    Some(argument) => socket.poll_read(argument, cx),
                    None => socket.poll_fill(input, is_idle, cx),
                };
                if let Poll::Ready(read) = polled {
                    return Poll::Ready(read.ok().filter(|bytes| *bytes > 0));
                }
                // Only a task that has to wait registers for signals.
                signal = session.poll_signal(cx);
            }
            signal.map(|signal| (signal == Signal::Push).then_some(0))
        });
        let read_bytes = read.await?;
        self.session.clear_stall();
        if read_bytes == 0 {
            return self.flush_with_pushes().await.ok();
        }

        let buffered = &self.session.buffered;
        buffered.query.store((query_bytes + read_bytes) as u64, Relaxed);
        buffered.query_free.store((self.input.capacity() - self.input.len()) as u64, Relaxed);
        let now_us = self.record_read(read_bytes);
        self.received_us = Some(now_us);
        self.server.context.engine.activity.record_at(now_us);
        wakeups::record_read(self.session.id, now_us);
        Some(())
    }

    /// Counts received bytes and resets the idle timer. Returns the current time in microseconds of the monotonic clock.
    fn record_read(&self, bytes: usize) -> u64 {
        let now_us = self.now_us();
        self.session.record_bytes_read(bytes, now_us);
        let stats = self.server.stats.stripe(self.session.id);
        stats.net_in.fetch_add(bytes as u64, Relaxed);
        stats.reads.fetch_add(u64::from(bytes > 0), Relaxed);
        now_us
    }

    // Replies

    /// Buffers the reply of an executed command.
    pub(crate) async fn reply(&mut self, spec: &CommandSpec, reply: &Reply) -> io::Result<()> {
        self.buffer_reply(spec, reply);
        self.flush_if_full().await
    }

    fn buffer_reply(&mut self, spec: &CommandSpec, reply: &Reply) {
        if let Reply::Error(message) = reply {
            self.record_failure(spec, message);
        }
        self.output.push(reply, self.session.protocol());
    }

    /// Buffers the reply of an executed command that the engine has already encoded in this connection's protocol.
    pub(crate) async fn reply_encoded(&mut self, spec: &CommandSpec, reply: ReplyBuffer) -> io::Result<()> {
        let start = self.output.bytes.len();
        self.output.append(reply);
        self.record_if_error(spec, start);
        self.flush_if_full().await
    }

    /// Completes a command: counts it and buffers its reply, or rejects it.
    pub(crate) async fn complete(
        &mut self,
        spec: &'static CommandSpec,
        result: Result<Reply, Error>,
    ) -> io::Result<()> {
        self.buffer_result(spec, result);
        self.flush_if_full().await
    }

    /// Like [`Connection::complete`], but never flushes.
    pub(crate) fn buffer_result(&mut self, spec: &'static CommandSpec, result: Result<Reply, Error>) {
        match result {
            Ok(reply) => {
                self.session.record_command(spec.id);
                let nanos = self.lap_ns(self.now_us());
                self.record_calls(spec.id, 1, nanos);
                self.buffer_reply(spec, &reply);
            }
            Err(error) => self.buffer_rejection(Some(spec), error),
        }
    }

    /// Buffers the error for a request that was not executed. `spec` is `None` if the request named no known command.
    pub(crate) async fn reject(&mut self, spec: Option<&CommandSpec>, error: Error) -> io::Result<()> {
        self.buffer_rejection(spec, error);
        self.flush_if_full().await
    }

    /// Like [`Connection::reject`], but never flushes, so that it can be called in the middle of a batch.
    pub(crate) fn buffer_rejection(&mut self, spec: Option<&CommandSpec>, error: Error) {
        self.trace = None;
        self.server.audit(&self.session, spec.map(|spec| spec.id), &error);
        pipeline::ordered::halt_if_retried(&self.session, &error);
        if let (Some(spec), Error::CrossSlot(_)) = (spec, &error) {
            self.server.record_cross_slot(&self.session, spec.id);
        }
        let reply = Reply::from(error);
        if let Reply::Error(message) = &reply {
            proxy::disconnect_on_failover_error(&self.server, &self.session, message);
            self.count_error(message, true);
            let stats = self.server.stats.stripe(self.session.id);
            match spec {
                Some(spec) => stats.record_rejection(spec.id, Some(message)),
                None => stats.record_error(message),
            }
        }
        reply.encode(self.session.protocol(), &mut self.output.bytes);
    }

    /// Like [`Connection::buffer_rejection`], and counts the error for `partition`.
    pub(crate) fn buffer_rejection_on(
        &mut self,
        partition: PartitionId,
        spec: Option<&CommandSpec>,
        error: Error,
    ) {
        self.route.push(partition);
        self.buffer_rejection(spec, error);
        self.route.clear();
    }

    /// Buffers the error for malformed input. As in Redis, the connection is closed after it.
    fn reply_protocol_error(&mut self, error: ProtocolError) {
        let reply = Reply::from(error);
        if let Reply::Error(message) = &reply {
            self.server.stats.stripe(self.session.id).record_error(message);
        }
        reply.encode(self.session.protocol(), &mut self.output.bytes);
        self.session.close_after_replies();
    }

    /// Returns the error that closes a connection on which an HTTP request arrived. The client gets no reply.
    pub(crate) fn abort_http(&self) -> io::Error {
        self.server.warn_of_http(&self.session);
        io::ErrorKind::ConnectionAborted.into()
    }

    // Writing

    /// Returns true if the buffered replies should be written before more are added.
    pub(crate) fn is_output_full(&self) -> bool {
        self.output.bytes.len() >= FLUSH_BYTES || !self.output.long.is_empty()
    }

    /// Writes the buffered replies if they take much memory.
    pub(crate) async fn flush_if_full(&mut self) -> io::Result<()> {
        if self.is_output_full() { self.flush().await } else { Ok(()) }
    }

    /// Writes the buffered replies, followed by pending push messages. The order matters: an invalidation must not overtake the
    /// reply that it invalidates.
    async fn flush_with_pushes(&mut self) -> io::Result<()> {
        loop {
            let has_more = self.session.take_pushes(&mut self.output);
            self.flush().await?;
            if !has_more {
                return Ok(());
            }
        }
    }

    /// Buffers the pending push messages, so that they precede the next reply. If they are many, all but the last are written.
    pub(crate) async fn buffer_pushes(&mut self) -> io::Result<()> {
        while self.session.take_pushes(&mut self.output) {
            self.flush().await?;
        }
        Ok(())
    }

    /// Writes the buffered replies, however long the client takes to read them. Fails only if the connection is killed; after
    /// any other write error, replies are discarded from then on.
    pub(crate) async fn flush(&mut self) -> io::Result<()> {
        if self.session.is_killed() {
            return Err(io::ErrorKind::ConnectionAborted.into());
        }
        if self.output.bytes.is_empty() && self.output.long.is_empty() {
            return Ok(());
        }
        // Most replies fit into the socket at once, and need none of the state of a write that waits.
        let mut written = 0;
        if self.output.long.is_empty() && !self.discards_replies {
            let Connection { socket, output, .. } = self;
            let mut parts = [&output.bytes[..], &[], &[]];
            let polled = poll_fn(|cx| Poll::Ready(socket.poll_write_all(&mut parts, cx))).await;
            written = output.bytes.len() - parts[0].len();
            if let Poll::Ready(result) = polled {
                buffers::release(std::mem::take(&mut output.bytes));
                return self.finish_flush(result, written);
            }
        }
        Box::pin(self.flush_from(written)).await
    }

    /// Writes the encoded replies after their first `written` bytes, with each large string inserted at its offset.
    async fn flush_from(&mut self, written: usize) -> io::Result<()> {
        let encoded = std::mem::take(&mut self.output.bytes);
        let long = std::mem::take(&mut self.output.long);
        if !self.discards_replies {
            let total_bytes = encoded.len() + long.iter().map(|long| long.bytes.len()).sum::<usize>();
            self.session.buffered.output.store(total_bytes as u64, Relaxed);
            let result = if long.is_empty() {
                self.write([&encoded[written..], &[], &[]]).await
            } else {
                self.write_with_large_strings(&encoded, &long).await
            };
            self.finish_flush(result, total_bytes)?;
        }
        buffers::release(encoded);
        Ok(())
    }

    /// Records the result of writing `total_bytes` of replies. Fails if the write has failed because the connection was killed.
    #[inline]
    fn finish_flush(&mut self, result: io::Result<()>, total_bytes: usize) -> io::Result<()> {
        if result.is_ok() {
            self.session.record_bytes_written(total_bytes);
            let stats = self.server.stats.stripe(self.session.id);
            stats.net_out.fetch_add(total_bytes as u64, Relaxed);
            stats.writes.fetch_add(1, Relaxed);
        } else if self.session.is_killed() {
            return Err(io::ErrorKind::ConnectionAborted.into());
        } else {
            self.discards_replies = true;
            self.session.buffered.set_shared_strings(&[]);
        }
        self.session.buffered.output.store(0, Relaxed);
        Ok(())
    }

    /// Writes each large string in one vectored write together with the encoded bytes around it.
    async fn write_with_large_strings(&mut self, encoded: &[u8], long: &[LargeString]) -> io::Result<()> {
        self.session.buffered.set_shared_strings(long);
        let mut head = &encoded[..long.first().map_or(encoded.len(), |long| long.at)];
        let mut bytes_since_yield = 0;
        for (index, LargeString { at, bytes }) in long.iter().enumerate() {
            let tail = &encoded[*at..long.get(index + 1).map_or(encoded.len(), |next| next.at)];
            let mut rest = &bytes[..];
            loop {
                if bytes_since_yield >= FLUSH_BYTES {
                    bytes_since_yield = 0;
                    yield_now().await;
                }
                let chunk;
                (chunk, rest) = rest.split_at(rest.len().min(FLUSH_BYTES));
                bytes_since_yield += chunk.len();
                self.write([std::mem::take(&mut head), chunk, if rest.is_empty() { tail } else { &[] }])
                    .await?;
                if rest.is_empty() {
                    break;
                }
            }
        }
        self.session.buffered.set_shared_strings(&[]);
        Ok(())
    }

    /// Writes all of `parts` to the socket. While the socket is full, reads the client's input ahead.
    async fn write(&mut self, mut parts: [&[u8]; 3]) -> io::Result<()> {
        let ahead_before = self.socket.ahead_bytes();
        let Connection { server, session, socket, .. } = self;
        let result = poll_fn(|cx| {
            let position = (parts.map(<[u8]>::len), socket.ahead_bytes());
            let polled = socket.poll_write_all(&mut parts, cx);
            if polled.is_pending() {
                let is_authenticated = session.identity().is_some();
                let limit = if is_authenticated {
                    server.context.tunables.query_buffer_bytes()
                } else {
                    READ_CHUNK_BYTES
                };
                // The result is ignored, because a disconnect also makes the next write fail.
                socket.read_ahead(limit, cx);
                session.buffered.query.store(socket.ahead_bytes() as u64, Relaxed);
                // Progress in either direction restarts the stall timer.
                if position != (parts.map(<[u8]>::len), socket.ahead_bytes()) || !session.is_stalled() {
                    session.start_stall_timer(server.context.clock.mono_us());
                }
                if socket.ahead_bytes() > limit {
                    server.close_over_query_limit(session, limit);
                }
                // Only a kill interrupts a write. Other signals wait until it has finished.
                if session.poll_killed(cx) {
                    return Poll::Ready(Err(io::ErrorKind::ConnectionAborted.into()));
                }
            }
            polled
        })
        .await;
        self.session.clear_stall();
        if self.socket.ahead_bytes() > ahead_before {
            self.record_read(0);
        }
        result
    }

    // Timing and statistics

    /// Returns the current time in microseconds of the node's monotonic clock.
    pub(crate) fn now_us(&self) -> u64 {
        self.server.context.clock.mono_us()
    }

    /// Starts timing a pipeline. If its requests have just been read, the time of that read is reused to save a clock call.
    pub(crate) fn start_timer(&mut self) {
        self.started_us = self.received_us.take().unwrap_or_else(|| self.now_us());
    }

    /// Excludes the time until now from the current command's latency, because the client has waited on purpose.
    pub(crate) fn restart_timer(&mut self) {
        self.received_us = None;
        self.started_us = self.now_us();
    }

    /// Returns the nanoseconds since the current command started, and starts timing the next one from `now_us`.
    pub(crate) fn lap_ns(&mut self, now_us: u64) -> u64 {
        now_us.saturating_sub(std::mem::replace(&mut self.started_us, now_us)).saturating_mul(1000)
    }

    /// Counts `calls` executions of a command, each of which took `nanos`.
    pub(crate) fn record_calls(&self, id: CommandId, calls: u64, nanos: u64) {
        let (stats, client_id) = (&self.server.stats, self.session.id);
        let is_internal = self.session.is_from_proxy.load(Relaxed);
        let stripe = if is_internal { stats.internal_stripe(client_id) } else { stats.stripe(client_id) };
        stripe.record_calls(id, calls, nanos);
    }

    /// Counts a command as failed if its reply, which begins at byte `start` of the output, is an error.
    #[inline(always)]
    pub(crate) fn record_if_error(&self, spec: &CommandSpec, start: usize) {
        if let Some((b'-', rest)) = self.output.bytes[start..].split_first() {
            let message = rest.split(|byte| *byte == b'\r').next().unwrap_or_default();
            self.record_failure(spec, &String::from_utf8_lossy(message));
        }
    }

    /// Like [`Connection::record_if_error`], and counts the error for `partition`.
    #[inline(always)]
    pub(crate) fn record_if_error_on(&mut self, partition: PartitionId, spec: &CommandSpec, start: usize) {
        if self.output.bytes.get(start) == Some(&b'-') {
            self.route.push(partition);
            self.record_if_error(spec, start);
            self.route.clear();
        }
    }

    #[cold]
    fn record_failure(&self, spec: &CommandSpec, message: &str) {
        self.server.stats.stripe(self.session.id).record_failure(spec.id, Some(message));
        self.count_error(message, false);
        proxy::disconnect_on_failover_error(&self.server, &self.session, message);
    }
}

/// Sends an error to a client that cannot be served, for example because of `maxclients`, and closes its connection.
pub(crate) async fn reject_connection(mut stream: BoxedStream, error: String) {
    let mut reply = BytesMut::new();
    Reply::error(error).encode(Protocol::Resp2, &mut reply);
    if let Ok(Ok(())) = tokio::time::timeout(LINGER, stream.write_all(&reply)).await {
        linger(Socket::new(stream)).await;
    }
}

/// Closes a connection so that the last replies arrive. Closing a socket that has unread input makes the kernel send a reset,
/// which can destroy replies that the client has not read yet.
async fn linger(mut socket: Socket) {
    let drain = async {
        let mut scratch = BytesMut::new();
        let mut remaining = LINGER_BYTES + socket.ahead_bytes();
        if socket.stream.shutdown().await.is_err() {
            return;
        }
        while remaining > 0 {
            scratch.clear();
            match poll_fn(|cx| socket.poll_fill(&mut scratch, true, cx)).await {
                Ok(read) if read > 0 => remaining = remaining.saturating_sub(read),
                _ => return,
            }
        }
    };
    // A client that has not closed its side by then is not waited for any longer.
    let _ = tokio::time::timeout(LINGER, drain).await;
}
