//! An outgoing connection to a member, whose handshake outcome is known only after the first read.
//!
//! In TLS 1.3, the client finishes the handshake before the server has verified the client's certificate. A rejection therefore
//! arrives as an alert on the first read.

use super::{Outcome, Tls, connector::ErrorLog, reasons};
use predis_io::BoxedStream;
use std::{
    io,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio_rustls::client::TlsStream;

/// A TLS stream to another member that records the outcome of its handshake on the first read.
pub(super) struct MemberStream {
    stream: TlsStream<BoxedStream>,
    /// What is needed to count and log the handshake's outcome. It is `None` after the first read.
    pending_outcome: Option<PendingOutcome>,
}

struct PendingOutcome {
    tls: Arc<Tls>,
    error_log: Arc<ErrorLog>,
    addr: String,
}

impl MemberStream {
    pub(super) fn new(
        stream: TlsStream<BoxedStream>,
        tls: Arc<Tls>,
        error_log: Arc<ErrorLog>,
        addr: String,
    ) -> MemberStream {
        MemberStream { stream, pending_outcome: Some(PendingOutcome { tls, error_log, addr }) }
    }
}

impl PendingOutcome {
    /// Records the handshake's outcome from the result of the first read: data, end of stream, or an error.
    fn record(self, read: &io::Result<usize>) {
        let outcome = match read {
            Ok(0) => Outcome::Closed,
            Ok(_) => {
                self.error_log.clear(&self.addr);
                Outcome::Completed
            }
            Err(error) => {
                let (outcome, reason) = reasons::classify(error);
                self.error_log.log(&self.addr, &reason);
                outcome
            }
        };
        self.tls.handshakes.record(None, outcome);
    }
}

impl AsyncRead for MemberStream {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        let before = buf.filled().len();
        let read =
            ready!(Pin::new(&mut this.stream).poll_read(cx, buf)).map(|()| buf.filled().len() - before);
        if let Some(pending_outcome) = this.pending_outcome.take() {
            pending_outcome.record(&read);
        }
        Poll::Ready(read.map(|_| ()))
    }
}

impl AsyncWrite for MemberStream {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.get_mut().stream).poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        parts: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.get_mut().stream).poll_write_vectored(cx, parts)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().stream).poll_flush(cx)
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().stream).poll_shutdown(cx)
    }
}
