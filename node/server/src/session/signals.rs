//! What a connection is called for besides its socket: to end, since it was killed or the node stops, and to tell its client
//! something.

use super::Session;
use predis_resp::Reply;
use predis_types::lock;
use std::future::poll_fn;
use std::sync::atomic::Ordering::{Acquire, Relaxed, Release};
use std::task::{Context, Poll};
use tokio::sync::oneshot;

/// What a connection has to heed besides its socket.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Signal {
    /// It was killed.
    Killed,
    /// The node stops.
    Stop,
    /// There is something to tell the client.
    Push,
}

impl Session {
    /// Counts as blocked for as long as this is kept, which gets the reply of whoever unblocks it.
    pub(crate) fn block(&self) -> oneshot::Receiver<Reply> {
        let (unblock, unblocked) = oneshot::channel();
        *lock(&self.unblock) = Some(unblock);
        unblocked
    }

    pub fn is_blocked(&self) -> bool {
        lock(&self.unblock).as_ref().is_some_and(|unblock| !unblock.is_closed())
    }

    /// Whether it was blocked.
    pub(crate) fn unblock(&self, reply: Reply) -> bool {
        lock(&self.unblock).take().is_some_and(|unblock| unblock.send(reply).is_ok())
    }

    /// Has the connection closed once the replies so far are written.
    pub(crate) fn close_after_replies(&self) {
        self.closing.store(true, Relaxed);
    }

    /// Whether nothing more is to be executed.
    pub(crate) fn is_closing(&self) -> bool {
        self.closing.load(Relaxed) || self.killed.load(Acquire)
    }

    /// Ends the connection, from any thread, whatever it waits for.
    pub(crate) fn kill(&self) {
        self.killed.store(true, Release);
        self.waker.wake();
    }

    /// Has the connection closed once what it is doing is done, as the node stops.
    pub(crate) fn stop(&self) {
        self.stopping.store(true, Release);
        self.waker.wake();
    }

    /// Whether the node stops.
    pub(crate) fn is_stopping(&self) -> bool {
        self.stopping.load(Acquire)
    }

    /// Whether it is to end without waiting for anything.
    pub(crate) fn is_killed(&self) -> bool {
        self.killed.load(Acquire)
    }

    /// Whether it is killed; if not, the task is woken when that happens. For the connection's own task alone.
    pub(crate) fn poll_killed(&self, cx: &mut Context<'_>) -> bool {
        self.waker.register(cx.waker());
        self.is_killed()
    }

    /// Resolves when the node stops. For the connection's own task alone.
    pub(crate) async fn stops(&self) {
        let stops = |cx: &mut Context<'_>| {
            self.waker.register(cx.waker());
            if self.is_stopping() { Poll::Ready(()) } else { Poll::Pending }
        };
        poll_fn(stops).await;
    }

    /// Ready when there is something to heed, the gravest first. For the connection's own task alone. It costs next to
    /// nothing, as it is asked whenever a connection waits.
    pub(crate) fn poll_signal(&self, cx: &mut Context<'_>) -> Poll<Signal> {
        // Listens before it looks, so that no call falls in between.
        self.waker.register(cx.waker());
        if self.is_killed() {
            Poll::Ready(Signal::Killed)
        } else if self.is_stopping() {
            Poll::Ready(Signal::Stop)
        } else if self.pushed.load(Acquire) {
            self.pushed.store(false, Release);
            Poll::Ready(Signal::Push)
        } else {
            Poll::Pending
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::session::ListenerKind;
    use std::sync::Arc;

    #[tokio::test]
    async fn calls_are_noticed_whenever_they_come() {
        let session = Arc::new(Session::new(
            7,
            ListenerKind::Cluster,
            ([127, 0, 0, 1], 1).into(),
            ([127, 0, 0, 1], 2).into(),
            0,
        ));
        assert!(!session.is_closing());
        let next = async |session: &Session| std::future::poll_fn(|cx| session.poll_signal(cx)).await;
        session.pushed.store(true, Release);
        assert_eq!(next(&session).await, Signal::Push);
        let waiting = tokio::spawn({
            let session = session.clone();
            async move { next(&session).await }
        });
        tokio::task::yield_now().await;
        session.stop();
        assert_eq!(waiting.await.unwrap(), Signal::Stop);
        session.kill();
        assert_eq!(next(&session).await, Signal::Killed);
        assert!(session.is_closing() && session.is_killed());
    }
}
