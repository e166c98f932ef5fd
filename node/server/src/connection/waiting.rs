//! A connection that waits for something other than its socket, such as data for BLPOP or the end of CLIENT PAUSE.

use super::{Connection, READ_CHUNK_BYTES, socket::Socket};
use crate::{
    clients::session::{Session, Signal},
    connection::buffers,
};
use bytes::BytesMut;
use std::{
    future::poll_fn,
    io,
    pin::{Pin, pin},
    sync::atomic::Ordering::Relaxed,
    task::{Context, Poll},
};

impl Connection {
    /// Waits for a future that may never resolve, such as the reply to BLPOP. Earlier replies are flushed first, and push
    /// messages are delivered meanwhile if `delivers_pushes` is set.
    ///
    /// Fails if the client disconnects or is killed.
    pub(crate) async fn wait_while_connected<T>(
        &mut self,
        delivers_pushes: bool,
        future: impl Future<Output = T>,
    ) -> io::Result<T> {
        let mut future = pin!(future);
        let delivers_pushes = delivers_pushes && !self.discards_replies;
        if let Poll::Ready(value) = poll_fn(|cx| Poll::Ready(future.as_mut().poll(cx))).await {
            return Ok(value);
        }
        // Writing is boxed, so that its state takes no memory during the wait.
        Box::pin(self.flush()).await?;
        let result = loop {
            self.release_buffers();
            self.session.suspend_idle_timer();
            let Connection { session, socket, .. } = self;
            let event = poll_fn(|cx| {
                // Pushes are checked first. An operation sends its reply before its pushes, so if a push is seen here, the
                // reply that belongs before it is seen below.
                let has_push = delivers_pushes && session.poll_signal(cx) == Poll::Ready(Signal::Push);
                match future.as_mut().poll(cx) {
                    Poll::Ready(value) => Poll::Ready(Some(Ok(value))),
                    _ if poll_disconnected(session, socket, cx) => {
                        Poll::Ready(Some(Err(io::ErrorKind::ConnectionAborted.into())))
                    }
                    _ if has_push => Poll::Ready(None),
                    _ => Poll::Pending,
                }
            });
            if let Some(result) = event.await {
                break result;
            }
            Box::pin(self.flush_with_pushes()).await?;
        };
        // Time spent blocked does not count as idle time.
        self.record_read(0);
        result
    }

    /// Waits for a future that must not be dropped, and calls `on_disconnect` if the client disconnects or is killed meanwhile.
    /// Replies must have been flushed.
    pub(crate) async fn wait_to_end<T>(
        &mut self,
        mut future: Pin<&mut impl Future<Output = T>>,
        on_disconnect: impl FnOnce(),
    ) -> T {
        self.release_buffers();
        self.session.suspend_idle_timer();
        let Connection { session, socket, .. } = self;
        let mut on_disconnect = Some(on_disconnect);
        let result = poll_fn(|cx| {
            // The client is checked first, so that the future learns of a disconnect that arrives together with its own event.
            if let Some(notify) = on_disconnect.take_if(|_| poll_disconnected(session, socket, cx)) {
                notify();
            }
            future.as_mut().poll(cx)
        })
        .await;
        self.record_read(0);
        result
    }

    /// Waits for a future until the client sends another request, in which case it returns `None`. Fails if the client disconnects
    /// or is killed.
    pub(crate) async fn wait_until_next_request<T>(
        &mut self,
        future: impl Future<Output = T>,
    ) -> io::Result<Option<T>> {
        let mut future = pin!(future);
        self.flush().await?;
        self.release_buffers();
        self.session.suspend_idle_timer();
        let Connection { session, socket, input, .. } = self;
        let event = poll_fn(|cx| match future.as_mut().poll(cx) {
            Poll::Ready(value) => Poll::Ready(Ok(Some(value))),
            _ if poll_disconnected(session, socket, cx) => {
                Poll::Ready(Err(io::ErrorKind::ConnectionAborted.into()))
            }
            _ if !input.is_empty() || socket.ahead_bytes() > 0 => Poll::Ready(Ok(None)),
            _ => Poll::Pending,
        });
        let result = event.await;
        self.record_read(0);
        result
    }

    /// Returns the buffers to the pool. Replies must have been flushed. A few later requests move to an allocation of their size.
    fn release_buffers(&mut self) {
        buffers::release(std::mem::take(&mut self.output.bytes));
        if self.input.len() < buffers::BUFFER_BYTES / 2 {
            let rest = BytesMut::from(&self.input[..]);
            buffers::release(std::mem::replace(&mut self.input, rest));
        }
        let buffered = &self.session.buffered;
        buffered.query.store((self.input.len() + self.socket.ahead_bytes()) as u64, Relaxed);
        buffered.query_free.store((self.input.capacity() - self.input.len()) as u64, Relaxed);
    }
}

/// Returns true if the client has disconnected or was killed. To notice a disconnect, the socket is read ahead; once a full
/// chunk has been buffered, the client is assumed to be still there.
fn poll_disconnected(session: &Session, socket: &mut Socket, cx: &mut Context<'_>) -> bool {
    session.poll_killed(cx) || !socket.read_ahead(READ_CHUNK_BYTES, cx)
}
