//! Reads and writes the frames of one connection, for either end of a link.

use crate::{
    Buffers,
    frame::{self, Decoder, Frame, Kind},
};
use bytes::Buf;
use predis_io::BoxedStream;
use std::{
    future::poll_fn,
    io,
    pin::{Pin, pin},
    task::{Context, Poll, ready},
};
use tokio::io::{AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tonic::Status;

/// After this many bytes, the task yields to the clients that share its thread.
const YIELD_BYTES: usize = 256 << 10;

/// Returns the status for a broken connection.
pub(crate) fn broken(error: io::Error) -> Status {
    Status::unavailable(error.to_string())
}

/// What happens to the queued frames during the wait for a frame.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Output {
    /// They are written, so two ends that both write cannot block each other.
    Write,
    Hold,
}

/// A connection that carries frames. All its state is in this value, so its futures can be dropped at any time.
pub(crate) struct FrameStream {
    stream: BoxedStream,
    decoder: Decoder,
    /// The bytes that have not been written yet.
    output: Buffers,
    /// Whether TLS may still hold some of the written bytes.
    needs_flush: bool,
    bytes_since_yield: usize,
}

impl FrameStream {
    pub(crate) fn new(stream: BoxedStream) -> FrameStream {
        FrameStream {
            stream,
            decoder: Decoder::default(),
            output: Buffers::default(),
            needs_flush: false,
            bytes_since_yield: 0,
        }
    }

    /// Queues a frame, which [`FrameStream::next`] or [`FrameStream::flush`] writes.
    pub(crate) fn queue(&mut self, kind: Kind, payload: Buffers) {
        frame::encode(kind, payload, &mut self.output);
    }

    pub(crate) fn queued_bytes(&self) -> usize {
        self.output.remaining()
    }

    /// Returns the next frame.
    pub(crate) async fn next(&mut self, output: Output) -> Result<Frame, Status> {
        loop {
            if self.bytes_since_yield >= YIELD_BYTES {
                self.bytes_since_yield = 0;
                tokio::task::yield_now().await;
            }
            if let Some(frame) = self.decoder.next_frame()? {
                return Ok(frame);
            }
            let progress = poll_fn(|cx| {
                let writes = output == Output::Write && self.has_output();
                let written = if writes { self.poll_write(cx) } else { Poll::Pending };
                if written.is_ready() { written } else { self.poll_read(cx) }
            });
            progress.await.map_err(broken)?;
        }
    }

    /// Writes the queued frames.
    pub(crate) async fn flush(&mut self) -> io::Result<()> {
        while self.has_output() {
            poll_fn(|cx| self.poll_write(cx)).await?;
        }
        Ok(())
    }

    /// Ends the output, and discards the input until the other end closes too. With unread input the kernel would reset the
    /// connection, and the other end could miss the last frame.
    pub(crate) async fn close(mut self) -> io::Result<()> {
        self.flush().await?;
        self.stream.shutdown().await?;
        tokio::io::copy(&mut self.stream, &mut tokio::io::sink()).await.map(drop)
    }

    fn has_output(&self) -> bool {
        self.needs_flush || self.output.has_remaining()
    }

    fn poll_write(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if self.output.has_remaining() {
            let written = ready!(pin!(self.stream.write_buf(&mut self.output)).poll(cx))?;
            self.needs_flush = true;
            return Poll::Ready(self.record_progress(written));
        }
        ready!(Pin::new(&mut self.stream).poll_flush(cx))?;
        self.needs_flush = false;
        Poll::Ready(Ok(()))
    }

    fn poll_read(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let read = ready!(pin!(self.stream.read_buf(&mut self.decoder.space(YIELD_BYTES))).poll(cx))?;
        Poll::Ready(self.record_progress(read))
    }

    fn record_progress(&mut self, size_bytes: usize) -> io::Result<()> {
        if size_bytes == 0 {
            return Err(io::Error::new(io::ErrorKind::UnexpectedEof, "the other member has closed the link"));
        }
        self.bytes_since_yield += size_bytes;
        Ok(())
    }
}
