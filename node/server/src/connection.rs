//! One connection's bytes: read, decode, have a round executed, write.
//!
//! ```text
//! read -> up to 128 commands -> execute in order -> replies -> write all of it -> decode on, read on
//! ```
//! Nothing is read while there are whole commands to execute, and nothing more is executed while there are replies to write.
//! What a client sends meanwhile is kept (see [`output`]). Knows nothing of commands.

mod output;
mod socket;

use crate::Server;
use crate::buffers;
use crate::clients::Entered;
use crate::collector::Countdown;
use crate::round::Requests;
use crate::session::{Session, Signal};
use crate::transaction::Begun;
use bytes::{Buf, BufMut, BytesMut};
use predis_engine::DeviceReads;
use predis_raft::BoxedStream;
use predis_resp::{Limits, Protocol, ProtocolError, Read, Reply, RequestDecoder};
use predis_shard::Long;
use socket::Socket;
use std::future::{Future, poll_fn};
use std::io;
use std::pin::pin;
use std::sync::{Arc, atomic::Ordering::Relaxed};
use std::task::{Poll, ready};
use std::time::Duration;
use tokio::io::AsyncWriteExt;
use tokio::task::yield_now;

/// The most commands executed before their replies are written.
const ROUND: usize = 128;

/// A long string is read in pieces of this size, between which others on the same thread have their turn.
const PIECE_BYTES: usize = 256 * 1024;

/// How much a client that is being closed may still have sent, and how long it may take to notice.
const LINGER_BYTES: usize = 4 * 1024 * 1024;
const LINGER: Duration = Duration::from_millis(500);

/// One connection.
pub(crate) struct Connection {
    pub(crate) server: Arc<Server>,
    pub(crate) session: Arc<Session>,
    pub(crate) output: BytesMut,
    /// Long strings that belong between the bytes of the output.
    pub(crate) long: Vec<Long>,
    /// What is being fetched for them.
    pub(crate) gaps: DeviceReads,
    /// The trace that its next command is a part of.
    pub(crate) trace: Option<predis_types::TraceParent>,
    /// When the requests came that are carried out next, unless others were before: in microseconds of the monotonic clock.
    pub(crate) came_us: Option<u64>,
    /// Whether the client takes no replies any more: what it sent before is carried out all the same, as it would be had it
    /// been read a moment earlier.
    pub(crate) deaf: bool,
    pub(crate) replies: super::manners::Replies,
    pub(crate) begun: Begun,
    pub(crate) countdown: Countdown,
    socket: Socket,
    input: BytesMut,
    decoder: RequestDecoder,
    _entered: Entered,
}

/// Why a connection ends.
enum End {
    /// The client closed it, or it broke, or it was killed: nothing more can or may be said.
    Gone,
    /// All is said.
    Said,
}

impl Connection {
    pub(crate) fn new(server: Arc<Server>, entered: Entered, stream: BoxedStream) -> Connection {
        Connection {
            server,
            session: entered.session.clone(),
            output: BytesMut::new(),
            long: Vec::new(),
            gaps: DeviceReads::default(),
            trace: None,
            came_us: None,
            deaf: false,
            replies: Default::default(),
            begun: Begun::default(),
            countdown: Countdown::new(entered.session.id),
            socket: Socket::new(stream),
            input: BytesMut::new(),
            decoder: RequestDecoder::new(Limits::before_authentication()),
            _entered: entered,
        }
    }

    /// Serves the connection until it ends.
    pub(crate) async fn run(mut self) {
        let end = self.converse().await;
        self.server.context.tracking.leave(&self.session);
        self.server.context.channels.leave(&self.session);
        if let End::Said = end {
            Box::pin(linger(self.socket)).await;
        }
    }

    async fn converse(&mut self) -> End {
        loop {
            let is_idle = self.input.is_empty() && self.decoder.is_between();
            let (executed, breach) = if is_idle { (Ok(0), None) } else { self.execute_arrived().await };
            match executed {
                Ok(0) if breach.is_none() => match self.read_on().await {
                    Some(_) => continue,
                    // The client may be in the middle of sending: it shall read what it was answered before.
                    None if self.session.is_stopping() && !self.session.is_killed() => return End::Said,
                    None => return End::Gone,
                },
                Ok(_) => {}
                Err(_) => return End::Gone,
            }
            if let Some(breach) = breach.filter(|_| !self.session.is_closing()) {
                self.say_breach(breach);
            }
            if self.write().await.is_err() {
                return End::Gone;
            }
            if self.session.is_closing() || self.session.is_stopping() {
                return End::Said;
            }
        }
    }

    /// Executes the whole commands that have arrived, up to a round's worth, where they lie; how many there were, and
    /// the breach of the protocol behind them. Of nobody one at a time: it may be the one that says who it is, and then
    /// what follows may be larger.
    async fn execute_arrived(&mut self) -> (io::Result<usize>, Option<ProtocolError>) {
        let known = self.session.identity().is_some();
        self.decoder.set_limits(if known { Limits::default() } else { Limits::before_authentication() });
        let mut input = std::mem::take(&mut self.input);
        let (requests, position, stopped) =
            Requests::read(&mut self.decoder, &input, if known { ROUND } else { 1 });
        let mut count = requests.len();
        let mut executed = if count > 0 { self.execute(&requests).await } else { Ok(()) };
        drop(requests);
        if position == input.len() {
            input.clear();
        } else {
            input.advance(position);
            if position > PIECE_BYTES && input.len() <= PIECE_BYTES {
                // The little that is left shall not hold the memory of all that was before it.
                let mut rest = buffers::take();
                rest.extend_from_slice(&input);
                input = rest;
            }
        }
        let mut breach = stopped.err();
        if stopped == Ok(Read::Owned) && count == 0 {
            match self.decoder.decode(&mut input) {
                Ok(Some(args)) => {
                    executed = Box::pin(self.execute(&Requests::one(&args))).await;
                    count = 1;
                }
                Ok(None) => {}
                Err(error) => breach = Some(error),
            }
        }
        self.input = input;
        (executed.map(|()| count), breach)
    }

    fn say_breach(&mut self, breach: ProtocolError) {
        let reply = Reply::from(breach);
        if let Reply::Error(message) = &reply {
            self.server.stats.stripe(self.session.id).error(message);
        }
        reply.encode(self.session.protocol(), &mut self.output);
        self.session.close_after_replies();
    }

    /// Waits for what the next requests need: more bytes, or all of a long argument.
    async fn read_on(&mut self) -> Option<()> {
        let Some(len) = self.decoder.take_out(&mut self.input) else { return self.read(None).await };
        // Room for all is made once a piece has come, and its pages are taken as the rest does.
        let mut whole = Vec::with_capacity(len.min(PIECE_BYTES.max(self.input.len())));
        whole.put((&mut self.input).take(len));
        while whole.len() < len {
            let pieces = whole.len() / PIECE_BYTES;
            let missing = len - whole.len();
            if pieces > 0 {
                whole.try_reserve_exact(missing).ok()?;
            }
            self.read(Some((&mut whole, missing.min(PIECE_BYTES)))).await?;
            if whole.len() < len && whole.len() / PIECE_BYTES > pieces {
                yield_now().await;
            }
        }
        // The line end behind it.
        while self.input.len() < 2 {
            self.read(None).await?;
        }
        self.input.advance(2);
        self.decoder.put_in(whole.into());
        Some(())
    }

    /// Waits for more input, or for at most so many bytes of a long argument, and tells the client meanwhile what it is to be
    /// told; `None` when the connection is to end instead.
    async fn read(&mut self, mut long: Option<(&mut Vec<u8>, usize)>) -> Option<()> {
        let held = &self.session.buffered;
        let room = self.input.capacity() - self.input.len();
        let query =
            long.as_ref().map_or(0, |(long, _)| long.len()) + self.input.len() + self.socket.ahead_bytes();
        held.query.store(query as u64, Relaxed);
        held.query_free.store(if query == 0 { 0 } else { room as u64 }, Relaxed);
        let is_idle = query == 0 && self.decoder.is_between();
        if !is_idle {
            // In the middle of a request.
            self.session.stall(self.now_us());
        }
        let (session, socket, input) = (&self.session, &mut self.socket, &mut self.input);
        let read = poll_fn(|cx| match session.poll_signal(cx) {
            Poll::Ready(Signal::Killed | Signal::Stop) => Poll::Ready(None),
            Poll::Ready(Signal::Push) => Poll::Ready(Some(0)),
            Poll::Pending => {
                let read = ready!(match &mut long {
                    Some((long, most)) => socket.poll_read(&mut long.limit(*most), cx),
                    None => socket.poll_fill(input, is_idle, cx),
                });
                Poll::Ready(read.ok().filter(|bytes| *bytes > 0))
            }
        });
        let read = read.await?;
        self.session.clear_stall();
        if read == 0 {
            return self.write().await.ok();
        }
        held.query.store((query + read) as u64, Relaxed);
        held.query_free.store((self.input.capacity() - self.input.len()) as u64, Relaxed);
        let now_us = self.note_read(read);
        self.came_us = Some(now_us);
        super::wakeups::note_read(self.session.id, now_us);
        Some(())
    }

    /// Counts bytes that came; when that was, in microseconds of the monotonic clock.
    fn note_read(&self, bytes: usize) -> u64 {
        let now_us = self.now_us();
        self.session.note_read(bytes, now_us);
        let stripe = self.server.stats.stripe(self.session.id);
        stripe.net_in.fetch_add(bytes as u64, Relaxed);
        stripe.reads.fetch_add(u64::from(bytes > 0), Relaxed);
        now_us
    }

    /// Waits for an answer that may never come, for as long as the client is there and nobody ends the connection; those
    /// before it are written. What the client sends meanwhile is read, as its leaving shows behind that; a client that
    /// has sent a piece of it is taken to be there.
    /// Meanwhile it gets its pushes if it `is_told`.
    pub(crate) async fn while_there<T>(
        &mut self,
        is_told: bool,
        answer: impl Future<Output = T>,
    ) -> io::Result<T> {
        let (mut answer, is_told) = (pin!(answer), is_told && !self.deaf);
        if let Poll::Ready(answer) = poll_fn(|cx| Poll::Ready(answer.as_mut().poll(cx))).await {
            return Ok(answer);
        }
        let answer = loop {
            self.flush().await?;
            self.session.note_waiting();
            let (session, socket) = (&self.session, &mut self.socket);
            let waited = poll_fn(|cx| {
                // Asked first: a step gives its answer before its pushes.
                let is_pushed = is_told && session.poll_signal(cx) == Poll::Ready(Signal::Push);
                match answer.as_mut().poll(cx) {
                    Poll::Ready(answer) => Poll::Ready(Some(Ok(answer))),
                    _ if session.poll_killed(cx) => {
                        Poll::Ready(Some(Err(io::ErrorKind::ConnectionAborted.into())))
                    }
                    _ if !socket.read_ahead(PIECE_BYTES, cx) => {
                        Poll::Ready(Some(Err(io::ErrorKind::UnexpectedEof.into())))
                    }
                    _ if is_pushed => Poll::Ready(None),
                    _ => Poll::Pending,
                }
            });
            match waited.await {
                Some(answer) => break answer,
                None => self.session.take_pushes(&mut self.output),
            }
        };
        // The client was not idle meanwhile.
        self.note_read(0);
        answer
    }
}

/// Tells a client why it is not served.
pub(crate) async fn refuse(mut stream: BoxedStream, error: String) {
    let mut said = BytesMut::new();
    Reply::error(error).encode(Protocol::Resp2, &mut said);
    if let Ok(Ok(())) = tokio::time::timeout(LINGER, stream.write_all(&said)).await {
        linger(Socket::new(stream)).await;
    }
}

/// Closes a connection so that what was said arrives: closing with unread bytes would make the kernel reset it,
/// and the client might lose the reply that it was about to read.
async fn linger(mut socket: Socket) {
    let drain = async {
        let mut scratch = BytesMut::new();
        let mut left = LINGER_BYTES + socket.ahead_bytes();
        if socket.stream.shutdown().await.is_err() {
            return;
        }
        while left > 0 {
            scratch.clear();
            match poll_fn(|cx| socket.poll_fill(&mut scratch, true, cx)).await {
                Ok(read) if read > 0 => left = left.saturating_sub(read),
                _ => return,
            }
        }
    };
    // Either it has noticed by then, or it never will.
    let _ = tokio::time::timeout(LINGER, drain).await;
}
