//! What a connection has yet to send and to be answered.
//!
//! Bytes and waiting calls are put in under one lock, so the order of one is the order of the other: a reply can only
//! reach the call whose bytes came in its place. Knows nothing of sockets.

use super::{Closed, End};
use crate::Relayed;
use bytes::{Bytes, BytesMut};
use predis_resp::{LONG_BYTES, Reply, encode_array_len, encode_bulk, encode_bulk_head};
use predis_types::lock;
use std::{
    collections::VecDeque,
    pin::Pin,
    sync::{Mutex, MutexGuard},
    task::{Context, Poll},
    time::Duration,
};
use tokio::{
    sync::{Notify, futures::Notified, oneshot},
    time::Instant,
};

/// More unsent bytes than this make new calls wait.
const MOST_UNSENT_BYTES: usize = 16 * 1024 * 1024;

/// A buffer that grew beyond this is given back once it is sent.
const KEPT_BYTES: usize = 256 * 1024;

/// The socket buffers on the way to a node can hold this much of a request, whose progress is then invisible.
const MAX_BUFFERED_BYTES: u64 = 16 << 20;

/// Buffered bytes are given the time to reach the node at this rate, which is about 1 Mbit/s.
const SLOWEST_BYTES_PER_MS: u64 = 128;

/// A command's arguments, and the same again if they have memory of their own.
pub(crate) type Args<'a> = (&'a [&'a [u8]], &'a [Bytes]);

/// What becomes of a call that was put into the queue.
pub(crate) type Answer = Result<Reply, Broken>;

/// There is no answer, and there will be none.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Broken {
    /// Whether the whole of the command may have reached the node.
    pub(crate) sent: bool,
    /// How the connection ended.
    pub(crate) end: End,
}

impl Broken {
    /// This side has stopped waiting for a command that the node may still execute.
    pub(crate) const ABANDONED: Broken = Broken { sent: true, end: End::GaveUp };
}

/// The future of a queued command's decoded reply.
pub(crate) struct PendingReply(oneshot::Receiver<Result<Relayed, Broken>>);

impl PendingReply {
    /// Returns the reply without decoding it, if it has arrived.
    pub(crate) fn try_relayed(&mut self) -> Option<Result<Relayed, Broken>> {
        match self.0.try_recv() {
            Err(oneshot::error::TryRecvError::Empty) => None,
            received => Some(received.unwrap_or(Err(Broken::ABANDONED))),
        }
    }

    /// Waits for the reply without decoding it. It is safe to cancel.
    pub(crate) async fn relayed(&mut self) -> Result<Relayed, Broken> {
        (&mut self.0).await.unwrap_or(Err(Broken::ABANDONED))
    }
}

impl Future for PendingReply {
    type Output = Result<Answer, oneshot::error::RecvError>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        Pin::new(&mut self.0).poll(cx).map_ok(|result| result.map(Relayed::into_reply))
    }
}

struct Waiting {
    /// Where the command ends in all that was ever to be sent.
    ends_at: u64,
    size_bytes: u64,
    due: Instant,
    answer: oneshot::Sender<Result<Relayed, Broken>>,
}

struct Inner {
    open: bool,
    /// What goes before `unsent`: long arguments where they lie, and what is between them.
    long: Vec<Bytes>,
    unsent: BytesMut,
    /// How many bytes were ever to be sent.
    pushed: u64,
    waiting: VecDeque<Waiting>,
    /// How many bytes the socket has accepted.
    written: u64,
    /// When the first waiting call was queued, or later had a part of it written, or when bytes last arrived.
    progress_at: Instant,
    /// Whether a call was queued behind another since the last write.
    has_overlap: bool,
    /// The same for the time between the last two writes.
    had_overlap: bool,
}

impl Inner {
    fn unsent_bytes(&self) -> usize {
        self.long.iter().map(Bytes::len).sum::<usize>() + self.unsent.len()
    }

    fn put(&mut self, (args, owned): Args<'_>, due: Instant) -> PendingReply {
        let before = self.unsent_bytes();
        encode_array_len(args.len(), &mut self.unsent);
        for (at, arg) in args.iter().enumerate() {
            if let Some(long) = owned.get(at).filter(|long| long.len() >= LONG_BYTES) {
                encode_bulk_head(long.len(), &mut self.unsent);
                self.long.extend([self.unsent.split().freeze(), long.clone()]);
                self.unsent.extend_from_slice(b"\r\n");
            } else {
                encode_bulk(arg, &mut self.unsent);
            }
        }
        let size_bytes = (self.unsent_bytes() - before) as u64;
        self.pushed += size_bytes;
        if self.waiting.is_empty() {
            self.progress_at = Instant::now();
        } else {
            self.has_overlap = true;
        }
        let (answer, receiver) = oneshot::channel();
        self.waiting.push_back(Waiting { ends_at: self.pushed, size_bytes, due, answer });
        PendingReply(receiver)
    }
}

/// The queue; the connection's driver empties it.
pub(crate) struct Queue {
    most_waiting: usize,
    inner: Mutex<Inner>,
    filled: Notify,
    room: Notify,
}

impl Queue {
    /// An empty queue for at most so many unanswered calls.
    pub(crate) fn new(most_waiting: usize) -> Queue {
        let inner = Inner {
            open: true,
            long: Vec::new(),
            unsent: BytesMut::new(),
            pushed: 0,
            waiting: VecDeque::new(),
            written: 0,
            progress_at: Instant::now(),
            has_overlap: false,
            had_overlap: false,
        };
        Queue {
            most_waiting: most_waiting.max(1),
            inner: Mutex::new(inner),
            filled: Notify::new(),
            room: Notify::new(),
        }
    }

    /// Puts a command in; `None` when there is no room yet.
    pub(super) fn push(&self, command: Args<'_>, due: Instant) -> Result<Option<PendingReply>, Closed> {
        let Some(mut inner) = self.enter(due)? else { return Ok(None) };
        if let Some(parent) = crate::trace::header() {
            // Nobody waits for its answer, which from an older node is an error.
            drop(inner.put((&[b"PREDIS.TRACE", parent.as_bytes()], &[]), due));
        }
        let answer = inner.put(command, due);
        self.leave(inner);
        Ok(Some(answer))
    }

    /// Puts commands in, next to each other; `None` when there is no room yet. Capacity for one command is enough,
    /// because a run that waited for more could be overtaken by single calls for ever.
    pub(super) fn push_run<'a>(
        &self,
        commands: &[impl AsRef<[&'a [u8]]>],
        due: Instant,
    ) -> Result<Option<Vec<PendingReply>>, Closed> {
        let Some(mut inner) = self.enter(due)? else { return Ok(None) };
        let answers = commands.iter().map(|command| inner.put((command.as_ref(), &[]), due)).collect();
        self.leave(inner);
        Ok(Some(answers))
    }

    /// Locks the queue if it has room, and puts the caller's preamble in.
    fn enter(&self, due: Instant) -> Result<Option<MutexGuard<'_, Inner>>, Closed> {
        let mut inner = self.lock();
        if !inner.open {
            return Err(Closed);
        }
        if inner.waiting.len() >= self.most_waiting || inner.unsent_bytes() > MOST_UNSENT_BYTES {
            return Ok(None);
        }
        crate::preamble::send_once(std::ptr::from_ref(self).addr(), |args| drop(inner.put((args, &[]), due)));
        Ok(Some(inner))
    }

    fn leave(&self, inner: MutexGuard<'_, Inner>) {
        drop(inner);
        // Remembered when the driver is not waiting: it looks again before it waits.
        self.filled.notify_one();
    }

    /// Resolves when there may be room. To be asked for before looking whether there is.
    pub(super) fn room(&self) -> Notified<'_> {
        self.room.notified()
    }

    pub(super) fn is_open(&self) -> bool {
        self.lock().open
    }

    /// Waits until there is something to send.
    pub(super) async fn filled(&self) {
        while self.lock().unsent.is_empty() {
            self.filled.notified().await;
        }
    }

    /// Returns true if calls have overlapped lately, so that more are likely to follow the queued ones at once.
    pub(super) fn expects_more(&self) -> bool {
        let inner = self.lock();
        inner.has_overlap || inner.had_overlap
    }

    /// Everything that is to be sent, in exchange for a buffer whose bytes are sent.
    pub(super) fn take(&self, mut sent: BytesMut) -> (Vec<Bytes>, BytesMut) {
        if sent.capacity() > KEPT_BYTES {
            sent = BytesMut::new();
        }
        sent.clear();
        let mut inner = self.lock();
        inner.had_overlap = std::mem::take(&mut inner.has_overlap);
        let taken = (std::mem::take(&mut inner.long), std::mem::replace(&mut inner.unsent, sent));
        drop(inner);
        self.room.notify_waiters();
        taken
    }

    /// The socket has taken so many more bytes.
    pub(super) fn wrote(&self, bytes: usize) {
        let mut inner = self.lock();
        // The socket of a dead connection still accepts later calls, so only the first call's bytes count as progress.
        if inner.waiting.front().is_some_and(|first| inner.written < first.ends_at) {
            inner.progress_at = Instant::now();
        }
        inner.written += bytes as u64;
        debug_assert!(inner.written <= inner.pushed, "no byte is sent twice");
    }

    /// The node was heard: it answered this. An error when it answers what nobody asked.
    pub(super) fn heard(&self, replies: &mut Vec<Relayed>) -> Result<(), Closed> {
        let mut inner = self.lock();
        inner.progress_at = Instant::now();
        if replies.is_empty() {
            return Ok(());
        }
        if inner.waiting.len() < replies.len() {
            return Err(Closed);
        }
        let answered: Vec<Waiting> = inner.waiting.drain(..replies.len()).collect();
        drop(inner);
        self.room.notify_waiters();
        for (waiting, reply) in answered.into_iter().zip(replies.drain(..)) {
            // Whoever asked may have given up by now.
            let _ = waiting.answer.send(Ok(reply));
        }
        Ok(())
    }

    /// Returns true if the first call is overdue, and the connection has made no progress for `limit`.
    pub(crate) fn is_silent(&self, limit: Duration, now: Instant) -> bool {
        let inner = self.lock();
        inner.waiting.front().is_some_and(|first| {
            // A large request may still be on its way. That only matters while its caller waits.
            let buffered_bytes =
                if first.answer.is_closed() { 0 } else { first.size_bytes.min(MAX_BUFFERED_BYTES) };
            let transfer = Duration::from_millis(buffered_bytes / SLOWEST_BYTES_PER_MS);
            first.due <= now && inner.progress_at + limit + transfer <= now
        })
    }

    /// Returns true if calls are waiting, and the connection has made no progress for `limit`.
    pub(crate) fn is_stalled(&self, limit: Duration, now: Instant) -> bool {
        let inner = self.lock();
        !inner.waiting.is_empty() && inner.progress_at + limit <= now
    }

    /// Lets nothing more in. What is in there is still sent and answered.
    pub(super) fn retire(&self) {
        self.lock().open = false;
        self.room.notify_waiters();
    }

    /// Ends it: whoever waits learns that there is no answer. Whether anybody did.
    pub(crate) fn close(&self, end: End) -> bool {
        let mut inner = self.lock();
        inner.open = false;
        (inner.long, inner.unsent) = Default::default();
        let waiting = std::mem::take(&mut inner.waiting);
        let written = inner.written;
        drop(inner);
        let any = !waiting.is_empty();
        for waiting in waiting {
            let sent = waiting.ends_at <= written;
            let _ = waiting.answer.send(Err(Broken { sent, end }));
        }
        self.room.notify_waiters();
        any
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        lock(&self.inner)
    }
}
