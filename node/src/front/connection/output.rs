//! A connection's replies on their way out, and what the client sends before it takes them.
//!
//! ```text
//! replies --> socket is full? --> what the client sends on is kept, up to a bound --> it reads, and the rest goes out
//! ```
//! Many clients send all that they have to say before they read an answer: one that is not read meanwhile would wait for
//! ever.

use super::{Connection, PIECE_BYTES, poll_fill};
use crate::front::buffers;
use predis_raft::BoxedStream;
use predis_shard::Long;
use std::future::poll_fn;
use std::io;
use std::pin::Pin;
use std::sync::atomic::Ordering::Relaxed;
use std::task::{Context, Poll, ready};
use tokio::io::AsyncWrite;
use tokio::task::yield_now;

/// Replies are written before the round's end when there are more bytes of them than this.
const OUTPUT_BYTES: usize = 1024 * 1024;

impl Connection {
    /// Whether there are so many bytes of replies that they are to be written before there are more.
    pub(in crate::front) fn is_much(&self) -> bool {
        self.output.len() >= OUTPUT_BYTES || !self.long.is_empty()
    }

    /// Writes the replies so far if there are very many of them.
    pub(in crate::front) async fn relieve(&mut self) -> io::Result<()> {
        if self.is_much() { self.flush().await } else { Ok(()) }
    }

    /// Writes the replies, however long the client takes to accept them, unless the connection is killed.
    pub(super) async fn write(&mut self) -> io::Result<()> {
        // Behind the replies: they may be what is not true any more.
        self.session.take_pushes(&mut self.output);
        self.flush().await
    }

    pub(in crate::front) async fn flush(&mut self) -> io::Result<()> {
        if self.session.is_killed() {
            return Err(io::ErrorKind::ConnectionAborted.into());
        }
        if self.output.is_empty() {
            return Ok(());
        }
        let (output, long) = (std::mem::take(&mut self.output), std::mem::take(&mut self.long));
        if !self.deaf && self.send_all(&output, long).await.is_err() {
            if self.session.is_killed() {
                return Err(io::ErrorKind::ConnectionAborted.into());
            }
            self.deaf = true;
        }
        buffers::give(output);
        Ok(())
    }

    async fn send_all(&mut self, output: &[u8], long: Vec<Long>) -> io::Result<()> {
        let bytes = output.len() + long.iter().map(|long| long.bytes.len()).sum::<usize>();
        self.session.held.output.store(bytes as u64, Relaxed);
        let mut from = 0;
        for Long { at, bytes } in long {
            self.send(&output[from..at]).await?;
            for piece in bytes.chunks(PIECE_BYTES) {
                self.send(piece).await?;
                yield_now().await;
            }
            from = at;
        }
        self.send(&output[from..]).await?;
        self.session.held.output.store(0, Relaxed);
        self.session.note_written(bytes);
        let stripe = self.front.stats.stripe(self.session.id);
        stripe.net_out.fetch_add(bytes as u64, Relaxed);
        stripe.writes.fetch_add(1, Relaxed);
        Ok(())
    }

    /// Writes some bytes, as [`Connection::write`] says.
    async fn send(&mut self, mut left: &[u8]) -> io::Result<()> {
        let before = self.input.len();
        let known = self.session.identity().is_some();
        let most = if known { self.front.serving.tunables.query_buffer_bytes() } else { PIECE_BYTES };
        let (front, session) = (&self.front, &self.session);
        let (stream, input) = (&mut self.stream, &mut self.input);
        let sent = poll_fn(|cx| {
            let moved = (left.len(), input.len());
            let polled = poll_write_all(stream, &mut left, cx);
            if polled.is_pending() {
                keep_what_comes(stream, input, most, cx);
                if moved != (left.len(), input.len()) || !session.is_stalled() {
                    session.stall(front.serving.clock.mono_us());
                }
                if input.len() > most {
                    front.cut_off(session, most);
                }
                // Whatever else it is called for has to wait until this is said.
                if session.poll_killed(cx) {
                    return Poll::Ready(Err(io::ErrorKind::ConnectionAborted.into()));
                }
            }
            polled
        })
        .await;
        self.session.go_on();
        if self.input.len() > before {
            self.note_read(self.input.len() - before);
            self.session.held.query.store(self.input.len() as u64, Relaxed);
        }
        sent
    }
}

/// Writes all of it and sees to it that it goes out; what is left is kept in `bytes`.
fn poll_write_all(stream: &mut BoxedStream, bytes: &mut &[u8], cx: &mut Context<'_>) -> Poll<io::Result<()>> {
    while !bytes.is_empty() {
        match ready!(Pin::new(&mut *stream).poll_write(cx, bytes))? {
            0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
            written => *bytes = &bytes[written..],
        }
    }
    Pin::new(stream).poll_flush(cx)
}

/// Reads what there is, and a little more than `most` at most. That the client has left shows when it is written to.
fn keep_what_comes(stream: &mut BoxedStream, input: &mut bytes::BytesMut, most: usize, cx: &mut Context<'_>) {
    while input.len() <= most {
        match poll_fill(stream, input, true, cx) {
            Poll::Ready(Ok(read)) if read > 0 => {}
            _ => return,
        }
    }
}
