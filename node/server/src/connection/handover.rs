//! Keeps the connections of local readers open while their node rejoins the cluster.
//!
//! Each incarnation has a [`Server`] of its own, and its clients normally reconnect. But all nodes of a region rejoin at once
//! after a cut, and a client library that reconnects does not send READONLY again. So a proxy connection that reads from
//! replicas moves to the next server, unless it has state that ends with the incarnation.

use super::{Connection, socket::Socket};
use crate::{
    Server,
    clients::session::{ListenerKind, Session},
    pipeline::ReplyMode,
};
use bytes::BytesMut;
use predis_engine::Engine;
use predis_resp::RequestDecoder;
use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering::Relaxed},
};
use tokio::sync::{Mutex, mpsc};

/// The connections that wait for the next server of this process. Dropping it closes them.
pub struct Handover {
    sender: mpsc::UnboundedSender<Box<Suspended>>,
    receiver: Mutex<mpsc::UnboundedReceiver<Box<Suspended>>>,
    /// The servers share this counter, because a connection keeps its client id.
    pub(crate) last_client_id: Arc<AtomicU64>,
    /// Each transaction across slots that any of the servers coordinates holds a clone.
    transactions: Arc<()>,
}

impl Default for Handover {
    fn default() -> Handover {
        let (sender, receiver) = mpsc::unbounded_channel();
        Handover {
            sender,
            receiver: Mutex::new(receiver),
            last_client_id: Arc::default(),
            transactions: Arc::default(),
        }
    }
}

impl Handover {
    /// Counts a transaction across slots as running, until the result is dropped.
    pub(crate) fn begin_transaction(&self) -> Arc<()> {
        self.transactions.clone()
    }

    /// Returns true if stopping now would leave a script half done: one that runs on `engine`, or one across slots that any server of
    /// this process coordinates.
    pub fn has_unfinished_writes(&self, engine: Option<&Engine>) -> bool {
        Arc::strong_count(&self.transactions) > 1
            || engine.is_some_and(|engine| engine.executor.has_unfinished_writes())
    }

    /// Waits for the next connection. Cancelling the call loses none.
    pub(crate) async fn next(&self) -> Option<Box<Suspended>> {
        self.receiver.lock().await.recv().await
    }
}

/// A connection between two servers. All its replies have been written.
pub(crate) struct Suspended {
    session: Arc<Session>,
    socket: Socket,
    input: BytesMut,
    decoder: RequestDecoder,
    reply_mode: ReplyMode,
}

impl Suspended {
    /// Makes this a connection of `server`.
    pub(crate) fn resume(self, server: Arc<Server>) -> Connection {
        let Suspended { session, socket, input, decoder, reply_mode } = self;
        session.cancel_stop();
        let registration = server.clients.adopt(session);
        Connection { input, decoder, reply_mode, ..Connection::with_socket(server, registration, socket) }
    }
}

impl Connection {
    /// Returns true if the next server can continue this connection without the client noticing.
    pub(super) fn can_be_handed_over(&self) -> bool {
        let session = &self.session;
        let is_healthy = !session.is_closing() && !self.discards_replies;
        // `reads_from_replicas` rules out WATCH and CLIENT TRACKING.
        let is_local_reader = session.listener == ListenerKind::Proxy && self.reads_from_replicas();
        let needs_incarnation = self.transaction.is_open()
            || session.input_watch.get().is_some()
            || session.min_subscription_version.load(Relaxed) > 0
            || session.is_monitor.load(Relaxed)
            || session.ring.load().is_some()
            || session.pending_writes().has_local();
        self.server.hands_over_readers.load(Relaxed) && is_healthy && is_local_reader && !needs_incarnation
    }

    /// Queues this connection for the next server.
    pub(super) fn hand_over(self) {
        let Connection { server, session, socket, input, decoder, reply_mode, registration, .. } = self;
        // The old server must not stop the session again after the next one has resumed it.
        drop(registration);
        session.set_upstream(None);
        // This cannot fail, because the handover holds the receiver too.
        let _ =
            server.handover.sender.send(Box::new(Suspended { session, socket, input, decoder, reply_mode }));
    }
}
