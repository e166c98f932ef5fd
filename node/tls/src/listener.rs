//! A listener that runs handshakes in the background, so that a slow or silent client does not delay other clients.
//!
//! ```text
//! inner.accept() --> up to MAX_HANDSHAKES at a time, HANDSHAKE_TIMEOUT each --> accept(), in order of completion
//! ```
//! The listener owns the handshake tasks, so `accept` is cancel-safe. Dropping the listener aborts them.

use super::{Outcome, Port, Tls, peer, reasons};
use predis_io::{BoxedStream, Incoming, Listener, Pending};
use rustls::ServerConfig;
use std::{io, net::SocketAddr, sync::Arc, time::Duration};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    task::JoinSet,
};
use tokio_rustls::TlsAcceptor;

/// The maximum number of concurrent handshakes. Further connections wait to be accepted.
pub(super) const MAX_HANDSHAKES: usize = 512;

/// How long a handshake may take.
pub(super) const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);

/// How long a rejected client has to read the TLS alert, and how many of its bytes are discarded meanwhile.
const LINGER_TIMEOUT: Duration = Duration::from_millis(500);
const LINGER_BYTES: u64 = 64 * 1024;

/// The server side of one port's handshakes.
pub(super) trait Acceptor: Send + Sync + 'static {
    /// Returns the configuration for the next handshake.
    fn config(&self) -> Arc<ServerConfig>;

    /// Records a handshake that succeeded.
    fn completed(&self) {}

    /// Records a handshake that failed.
    fn failed(&self, client: SocketAddr, outcome: Outcome, reason: &str);
}

/// Accepts handshakes on one of the ports that use the cluster's certificates.
pub(super) struct ClusterAcceptor {
    pub(super) tls: Arc<Tls>,
    pub(super) port: Port,
}

impl Acceptor for ClusterAcceptor {
    fn config(&self) -> Arc<ServerConfig> {
        self.tls.configs.current().server(self.port)
    }

    fn completed(&self) {
        self.tls.handshakes.record(Some(self.port), Outcome::Completed);
    }

    fn failed(&self, client: SocketAddr, outcome: Outcome, reason: &str) {
        self.tls.record_failure(self.port, client, outcome, reason);
    }
}

/// Wraps a listener, and returns its connections once they have completed the TLS handshake.
pub(super) struct TlsListener {
    acceptor: Arc<dyn Acceptor>,
    inner: Box<dyn Listener>,
    in_progress: JoinSet<Option<Incoming>>,
}

impl TlsListener {
    pub(super) fn new(acceptor: Arc<dyn Acceptor>, inner: Box<dyn Listener>) -> TlsListener {
        TlsListener { acceptor, inner, in_progress: JoinSet::new() }
    }
}

impl Listener for TlsListener {
    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.inner.local_addr()
    }

    fn accept(&mut self) -> Pending<'_, io::Result<Incoming>> {
        Box::pin(async {
            loop {
                tokio::select! {
                    biased;
                    Some(result) = self.in_progress.join_next() => match result {
                        Ok(Some(incoming)) => return Ok(incoming),
                        Ok(None) => {}
                        Err(error) => tracing::error!(%error, "a TLS handshake task failed"),
                    },
                    accepted = self.inner.accept(), if self.in_progress.len() < MAX_HANDSHAKES => {
                        self.in_progress.spawn(handshake(self.acceptor.clone(), accepted?));
                    }
                }
            }
        })
    }

    fn set_keepalive(&self, idle: Option<Duration>) -> io::Result<()> {
        self.inner.set_keepalive(idle)
    }
}

/// Runs the server side of a handshake and records the outcome. Returns `None` if it fails.
async fn handshake(acceptor: Arc<dyn Acceptor>, incoming: Incoming) -> Option<Incoming> {
    let Incoming { stream, addr, local_addr, .. } = incoming;
    let accepting = TlsAcceptor::from(acceptor.config()).accept(stream).into_fallible();
    match tokio::time::timeout(HANDSHAKE_TIMEOUT, accepting).await {
        Ok(Ok(stream)) => {
            acceptor.completed();
            let peer = peer::identify(stream.get_ref().1.peer_certificates());
            Some(Incoming { stream: Box::new(stream), addr, local_addr, peer, descriptors: None })
        }
        Ok(Err((error, stream))) => {
            let (outcome, reason) = reasons::classify(&error);
            acceptor.failed(addr, outcome, &reason);
            if outcome != Outcome::Closed {
                linger(stream).await;
            }
            None
        }
        Err(_) => {
            acceptor.failed(addr, Outcome::TimedOut, &format!("no handshake within {HANDSHAKE_TIMEOUT:?}"));
            None
        }
    }
}

/// Drains and closes a connection. With unread bytes the kernel would reset it, and the client could miss the TLS alert.
async fn linger(mut stream: BoxedStream) {
    let drain = async {
        if stream.shutdown().await.is_ok() {
            // The connection is dropped next, so it does not matter how the draining ends.
            let _ = tokio::io::copy(&mut stream.take(LINGER_BYTES), &mut tokio::io::sink()).await;
        }
    };
    let _ = tokio::time::timeout(LINGER_TIMEOUT, drain).await;
}
