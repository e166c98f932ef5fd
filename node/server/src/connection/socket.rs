//! A client's stream, and what was read of it before its turn.
//!
//! That is kept in pieces: one buffer that grows would be copied again and again, and take its size twice meanwhile.

use crate::buffers::{self, BUFFER_BYTES};
use bytes::{Buf, BufMut, BytesMut};
use predis_raft::BoxedStream;
use std::collections::VecDeque;
use std::io::{self, IoSlice};
use std::pin::{Pin, pin};
use std::task::{Context, Poll, ready};
use tokio::io::{AsyncReadExt, AsyncWrite};

pub(super) struct Socket {
    pub(super) stream: BoxedStream,
    ahead: VecDeque<BytesMut>,
    ahead_bytes: usize,
}

impl Socket {
    pub(super) fn new(stream: BoxedStream) -> Socket {
        Socket { stream, ahead: VecDeque::new(), ahead_bytes: 0 }
    }

    pub(super) fn ahead_bytes(&self) -> usize {
        self.ahead_bytes
    }

    /// Reads the next bytes.
    pub(super) fn poll_read(
        &mut self,
        into: &mut impl BufMut,
        cx: &mut Context<'_>,
    ) -> Poll<io::Result<usize>> {
        let Some(piece) = self.ahead.front_mut() else { return pin!(self.stream.read_buf(into)).poll(cx) };
        let len = piece.len().min(into.chunk_mut().len());
        into.put(Buf::take(&mut *piece, len));
        self.ahead_bytes -= len;
        if piece.is_empty() {
            self.ahead.pop_front();
        }
        Poll::Ready(Ok(len))
    }

    /// Reads into a buffer that it makes room in. While an idle connection waits, it has no buffer.
    pub(super) fn poll_fill(
        &mut self,
        input: &mut BytesMut,
        is_idle: bool,
        cx: &mut Context<'_>,
    ) -> Poll<io::Result<usize>> {
        if input.is_empty() && input.capacity() < BUFFER_BYTES {
            *input = buffers::take();
        } else if input.capacity() - input.len() < BUFFER_BYTES / 4 {
            input.reserve(BUFFER_BYTES);
        }
        let polled = self.poll_read(input, cx);
        if polled.is_pending() && input.is_empty() && is_idle {
            buffers::give(std::mem::take(input));
        }
        polled
    }

    /// Keeps what has come, up to a little more than `most_bytes`; false if the client has left.
    pub(super) fn read_ahead(&mut self, most_bytes: usize, cx: &mut Context<'_>) -> bool {
        while self.ahead_bytes <= most_bytes {
            let has_room = self.ahead.back().is_some_and(|last| last.len() < last.capacity());
            let mut piece = has_room.then(|| self.ahead.pop_back()).flatten().unwrap_or_else(buffers::take);
            let polled = pin!(self.stream.read_buf(&mut piece)).poll(cx);
            if piece.is_empty() {
                buffers::give(piece)
            } else {
                self.ahead.push_back(piece)
            }
            match polled {
                Poll::Ready(Ok(read @ 1..)) => self.ahead_bytes += read,
                _ => return polled.is_pending(),
            }
        }
        true
    }

    /// Writes all parts, with one system call if they fit, and leaves in them what is not written yet.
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
