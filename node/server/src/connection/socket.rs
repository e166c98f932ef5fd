//! A client's socket, together with the input that was read ahead while the connection was writing or blocked.
//!
//! That input is kept in a queue of chunks. One growing buffer would be copied repeatedly, and need twice its size meanwhile.

use crate::connection::buffers::{self, BUFFER_BYTES};
use crate::pubsub::subscriber_input::WatchGuard;
use bytes::{Buf, BufMut, BytesMut};
use predis_io::BoxedStream;
use std::collections::VecDeque;
use std::io::{self, IoSlice};
use std::pin::{Pin, pin};
use std::task::{Context, Poll, ready};
use tokio::io::{AsyncReadExt, AsyncWrite};

/// Input up to this size that is read ahead gets an allocation of its own size.
const SMALL_INPUT_BYTES: usize = 1024;

pub(super) struct Socket {
    pub(super) stream: BoxedStream,
    /// Is set while other connections wait for the input of this one.
    pub(super) watch: Option<WatchGuard>,
    ahead: VecDeque<BytesMut>,
    ahead_bytes: usize,
}

impl Socket {
    pub(super) fn new(stream: BoxedStream) -> Socket {
        Socket { stream, watch: None, ahead: VecDeque::new(), ahead_bytes: 0 }
    }

    pub(super) fn ahead_bytes(&self) -> usize {
        self.ahead_bytes
    }

    /// Reads the next bytes into `into`, beginning with those that were read ahead.
    pub(super) fn poll_read(
        &mut self,
        into: &mut impl BufMut,
        cx: &mut Context<'_>,
    ) -> Poll<io::Result<usize>> {
        let Some(chunk) = self.ahead.front_mut() else { return self.poll_stream(into, cx) };
        let len = chunk.len().min(into.chunk_mut().len());
        into.put(Buf::take(&mut *chunk, len));
        self.ahead_bytes -= len;
        if chunk.is_empty() {
            self.ahead.pop_front();
        }
        Poll::Ready(Ok(len))
    }

    #[inline]
    fn poll_stream(&mut self, into: &mut impl BufMut, cx: &mut Context<'_>) -> Poll<io::Result<usize>> {
        let waker = self.watch.as_ref().map_or(cx.waker(), WatchGuard::waker);
        pin!(self.stream.read_buf(into)).poll(&mut Context::from_waker(waker))
    }

    /// Reads into `input`, and grows it as needed. An idle connection returns its buffer to the pool while it waits.
    pub(super) fn poll_fill(
        &mut self,
        input: &mut BytesMut,
        is_idle: bool,
        cx: &mut Context<'_>,
    ) -> Poll<io::Result<usize>> {
        if input.is_empty() && input.capacity() < BUFFER_BYTES {
            *input = buffers::acquire();
        } else if input.capacity() - input.len() < BUFFER_BYTES / 4 {
            input.reserve(BUFFER_BYTES);
        }
        let polled = self.poll_read(input, cx);
        if polled.is_pending() && input.is_empty() && is_idle {
            buffers::release(std::mem::take(input));
        }
        polled
    }

    /// Buffers the available input until more than `max_bytes` are buffered. Returns false if the client has disconnected.
    pub(super) fn read_ahead(&mut self, max_bytes: usize, cx: &mut Context<'_>) -> bool {
        while self.ahead_bytes <= max_bytes {
            let has_room = self.ahead.back().is_some_and(|last| last.len() < last.capacity());
            let mut chunk =
                has_room.then(|| self.ahead.pop_back()).flatten().unwrap_or_else(buffers::acquire);
            let polled = self.poll_stream(&mut chunk, cx);
            if chunk.is_empty() {
                buffers::release(chunk)
            } else if self.ahead.is_empty() && chunk.len() <= SMALL_INPUT_BYTES {
                // A blocked client that sends one more request must not keep a whole buffer.
                self.ahead.push_back(BytesMut::from(&chunk[..]));
                buffers::release(chunk)
            } else {
                self.ahead.push_back(chunk)
            }
            match polled {
                Poll::Ready(Ok(read @ 1..)) => self.ahead_bytes += read,
                _ => return polled.is_pending(),
            }
        }
        true
    }

    /// Writes all parts, with one system call if possible. Each part is shortened to the bytes that remain to be written.
    #[inline]
    pub(super) fn poll_write_all(
        &mut self,
        parts: &mut [&[u8]; 3],
        cx: &mut Context<'_>,
    ) -> Poll<io::Result<()>> {
        loop {
            let stream = Pin::new(&mut self.stream);
            let mut written = match *parts {
                [[], [], []] => return stream.poll_flush(cx),
                [only, [], []] => ready!(stream.poll_write(cx, only))?,
                several => ready!(stream.poll_write_vectored(cx, &several.map(IoSlice::new)))?,
            };
            if written == 0 {
                return Poll::Ready(Err(io::ErrorKind::WriteZero.into()));
            }
            for part in parts.iter_mut() {
                let len = written.min(part.len());
                (*part, written) = (&part[len..], written - len);
            }
        }
    }
}
