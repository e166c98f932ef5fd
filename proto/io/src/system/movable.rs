//! A TCP connection that can move to another runtime.
//!
//! A socket belongs to the runtime that created it, whose threads wait for its events. Using it from another runtime costs a second
//! wake-up for each event. This stream registers its socket again instead, which also works below TLS.

use std::{
    io::{self, IoSlice},
    pin::Pin,
    task::{Context, Poll},
};
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    net::TcpStream,
    runtime::{Handle, Id},
};

/// A connection that belongs to the runtime on which it was last polled.
pub(super) struct MovableStream {
    /// `None` after a move has failed.
    stream: Option<TcpStream>,
    runtime: Id,
}

impl MovableStream {
    /// Wraps a stream of the current runtime.
    pub(super) fn new(stream: TcpStream) -> MovableStream {
        MovableStream { stream: Some(stream), runtime: Handle::current().id() }
    }

    fn on_current_runtime(&mut self) -> io::Result<Pin<&mut TcpStream>> {
        let current = Handle::current().id();
        if current != self.runtime
            && let Some(stream) = self.stream.take()
        {
            self.stream = Some(TcpStream::from_std(stream.into_std()?)?);
            self.runtime = current;
        }
        self.stream.as_mut().map(Pin::new).ok_or_else(|| io::ErrorKind::NotConnected.into())
    }
}

impl AsyncRead for MovableStream {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        self.get_mut().on_current_runtime()?.poll_read(cx, buf)
    }
}

impl AsyncWrite for MovableStream {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        self.get_mut().on_current_runtime()?.poll_write(cx, buf)
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.get_mut().on_current_runtime()?.poll_write_vectored(cx, bufs)
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.get_mut().on_current_runtime()?.poll_flush(cx)
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.get_mut().on_current_runtime()?.poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use crate::{Binder, system::Tcp};
    use std::{io::Write, net::TcpStream, time::Duration};
    use tokio::{io::AsyncReadExt, runtime::Builder, time::timeout};

    #[test]
    fn a_connection_works_while_the_runtime_that_accepted_it_is_blocked() {
        let [first, second] = [(); 2].map(|()| Builder::new_current_thread().enable_all().build().unwrap());
        let mut listener = first.block_on(Tcp.bind_movable("127.0.0.1:0")).unwrap();
        let mut client = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        let mut accepted = first.block_on(listener.accept()).unwrap().stream;
        client.write_all(&[7]).unwrap();
        let byte = second.block_on(async { timeout(Duration::from_secs(30), accepted.read_u8()).await });
        assert_eq!(byte.unwrap().unwrap(), 7);
    }
}
