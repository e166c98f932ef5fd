//! A listener that makes handshakes in the background, so that a slow or silent client delays nobody.
//!
//! ```text
//! inner.accept() --> up to MOST handshakes at a time, LIMIT each --> accept(): those that are done, in that order
//! ```
//! Handshakes belong to the listener: dropping a future of `accept` loses none, dropping the listener ends them.

use super::{Outcome, Port, Tls, peer, words};
use predis_io::{BoxedStream, Incoming, Listener, Pending};
use rustls::ServerConfig;
use std::{io, net::SocketAddr, sync::Arc, time::Duration};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    task::JoinSet,
};
use tokio_rustls::TlsAcceptor;

/// The most handshakes at a time; further connections wait to be accepted.
pub(super) const MOST: usize = 512;

/// How long a handshake may take.
pub(super) const LIMIT: Duration = Duration::from_secs(5);

/// How long a client is given to read why it was refused, and how much it may have sent meanwhile.
const LINGER: Duration = Duration::from_millis(500);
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
        self.tls.current.load().server(self.port)
    }

    fn completed(&self) {
        self.tls.handshakes.count(Some(self.port), Outcome::Completed);
    }

    fn failed(&self, client: SocketAddr, outcome: Outcome, reason: &str) {
        self.tls.failed(self.port, client, outcome, reason);
    }
}

/// The listener.
pub(super) struct TlsListener {
    acceptor: Arc<dyn Acceptor>,
    inner: Box<dyn Listener>,
    under_way: JoinSet<Option<Incoming>>,
}

impl TlsListener {
    pub(super) fn new(acceptor: Arc<dyn Acceptor>, inner: Box<dyn Listener>) -> TlsListener {
        TlsListener { acceptor, inner, under_way: JoinSet::new() }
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
                    Some(ended) = self.under_way.join_next() => match ended {
                        Ok(Some(incoming)) => return Ok(incoming),
                        Ok(None) => {}
                        Err(error) => tracing::error!(%error, "a TLS handshake task failed"),
                    },
                    accepted = self.inner.accept(), if self.under_way.len() < MOST => {
                        self.under_way.spawn(shake(self.acceptor.clone(), accepted?));
                    }
                }
            }
        })
    }

    fn set_keepalive(&self, idle: Option<Duration>) -> io::Result<()> {
        self.inner.set_keepalive(idle)
    }
}

/// One handshake; `None` when it failed.
async fn shake(acceptor: Arc<dyn Acceptor>, incoming: Incoming) -> Option<Incoming> {
    let Incoming { stream, addr, .. } = incoming;
    let accepting = TlsAcceptor::from(acceptor.config()).accept(stream).into_fallible();
    match tokio::time::timeout(LIMIT, accepting).await {
        Ok(Ok(stream)) => {
            acceptor.completed();
            let peer = peer::of(stream.get_ref().1.peer_certificates());
            Some(Incoming { stream: Box::new(stream), addr, peer, descriptors: None })
        }
        Ok(Err((error, stream))) => {
            let (outcome, reason) = words::explain(&error);
            acceptor.failed(addr, outcome, &reason);
            if outcome != Outcome::Closed {
                linger(stream).await;
            }
            None
        }
        Err(_) => {
            acceptor.failed(addr, Outcome::TimedOut, &format!("no handshake within {LIMIT:?}"));
            None
        }
    }
}

/// Closes a connection so that the alert arrives: with unread bytes the kernel would reset it.
async fn linger(mut stream: BoxedStream) {
    let drain = async {
        if stream.shutdown().await.is_ok() {
            // Whether it goes or goes on talking, there is nothing more to say.
            let _ = tokio::io::copy(&mut stream.take(LINGER_BYTES), &mut tokio::io::sink()).await;
        }
    };
    let _ = tokio::time::timeout(LINGER, drain).await;
}
