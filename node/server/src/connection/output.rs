//! A connection's replies on their way out, and what the client sends before it takes them.
//!
//! ```text
//! replies --> socket is full? --> what the client sends on is kept, up to a bound --> it reads, and the rest goes out
//! ```
//! Many clients send all that they have to say before they read an answer: one that is not read meanwhile would wait for
//! ever.

use super::{Connection, PIECE_BYTES};
use crate::buffers;
use predis_shard::Long;
use std::future::poll_fn;
use std::io;
use std::sync::atomic::Ordering::Relaxed;
use std::task::Poll;
use tokio::task::yield_now;

/// Replies are written before the round's end when there are more bytes of them than this, and a long string in pieces of this
/// size, between which others on the same thread have their turn.
const OUTPUT_BYTES: usize = 1024 * 1024;

impl Connection {
    /// Whether there are so many bytes of replies that they are to be written before there are more.
    pub(crate) fn is_much(&self) -> bool {
        self.output.len() >= OUTPUT_BYTES || !self.long.is_empty()
    }

    /// Writes the replies so far if there are very many of them.
    pub(crate) async fn relieve(&mut self) -> io::Result<()> {
        if self.is_much() { self.flush().await } else { Ok(()) }
    }

    /// Writes the replies, however long the client takes to accept them, unless the connection is killed.
    pub(super) async fn write(&mut self) -> io::Result<()> {
        // Behind the replies: they may be what is not true any more.
        self.session.take_pushes(&mut self.output);
        self.flush().await
    }

    pub(crate) async fn flush(&mut self) -> io::Result<()> {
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
        self.session.buffered.output.store(bytes as u64, Relaxed);
        let mut head = &output[..long.first().map_or(output.len(), |long| long.at)];
        if long.is_empty() {
            self.send([head, &[], &[]]).await?;
        }
        for (index, Long { at, bytes }) in long.iter().enumerate() {
            let tail = &output[*at..long.get(index + 1).map_or(output.len(), |next| next.at)];
            let mut rest = &bytes[..];
            while rest.len() > OUTPUT_BYTES {
                self.send([std::mem::take(&mut head), &rest[..OUTPUT_BYTES], &[]]).await?;
                rest = &rest[OUTPUT_BYTES..];
                yield_now().await;
            }
            self.send([std::mem::take(&mut head), rest, tail]).await?;
            if index + 1 < long.len() {
                yield_now().await;
            }
        }
        self.session.buffered.output.store(0, Relaxed);
        self.session.note_written(bytes);
        let stripe = self.server.stats.stripe(self.session.id);
        stripe.net_out.fetch_add(bytes as u64, Relaxed);
        stripe.writes.fetch_add(1, Relaxed);
        Ok(())
    }

    /// Writes some bytes, as [`Connection::write`] says.
    async fn send(&mut self, mut left: [&[u8]; 3]) -> io::Result<()> {
        let before = self.socket.ahead_bytes();
        let (server, session, socket) = (&self.server, &self.session, &mut self.socket);
        let sent = poll_fn(|cx| {
            let moved = (left.map(<[u8]>::len), socket.ahead_bytes());
            let polled = socket.poll_write_all(&mut left, cx);
            if polled.is_pending() {
                let known = session.identity().is_some();
                let most = if known { server.context.tunables.query_buffer_bytes() } else { PIECE_BYTES };
                // That the client has left shows when it is written to.
                socket.read_ahead(most, cx);
                session.buffered.query.store(socket.ahead_bytes() as u64, Relaxed);
                if moved != (left.map(<[u8]>::len), socket.ahead_bytes()) || !session.is_stalled() {
                    session.stall(server.context.clock.mono_us());
                }
                if socket.ahead_bytes() > most {
                    server.cut_off(session, most);
                }
                // Whatever else it is called for has to wait until this is said.
                if session.poll_killed(cx) {
                    return Poll::Ready(Err(io::ErrorKind::ConnectionAborted.into()));
                }
            }
            polled
        })
        .await;
        self.session.clear_stall();
        if self.socket.ahead_bytes() > before {
            self.note_read(0);
        }
        sent
    }
}
