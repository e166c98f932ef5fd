//! The interface through which connections arrive. Production, TLS and the simulator each implement it.

use predis_raft::{BoxedStream, Pending};
use std::{io, net::SocketAddr, sync::Arc};

/// What whoever connected has proved.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Peer {
    /// Nothing: there was no TLS, or no certificate.
    #[default]
    Unproven,
    /// That it runs on this machine: it came by the Unix socket, without TLS.
    Local,
    /// A certificate of the cluster's authority.
    Client,
    /// A member's certificate.
    Member,
}

/// A connection that was accepted.
pub struct Incoming {
    /// Its bytes.
    pub stream: BoxedStream,
    /// Where it comes from.
    pub addr: SocketAddr,
    /// Who it comes from, as far as TLS says.
    pub peer: Peer,
}

impl Incoming {
    /// A connection without TLS.
    pub fn plain(stream: BoxedStream, addr: SocketAddr) -> Incoming {
        Incoming { stream, addr, peer: Peer::Unproven }
    }
}

/// Accepts connections on one address.
pub trait Listener: Send + 'static {
    /// Where it listens, the port chosen if none was asked for.
    fn local_addr(&self) -> io::Result<SocketAddr>;

    /// The next connection.
    fn accept(&mut self) -> Pending<'_, io::Result<Incoming>>;
}

/// A listener that one life after the other accepts from.
#[derive(Clone)]
pub struct SharedListener {
    addr: Option<SocketAddr>,
    inner: Arc<tokio::sync::Mutex<Box<dyn Listener>>>,
}

impl SharedListener {
    /// Shares a listener.
    pub fn new(listener: Box<dyn Listener>) -> SharedListener {
        SharedListener {
            addr: listener.local_addr().ok(),
            inner: Arc::new(tokio::sync::Mutex::new(listener)),
        }
    }
}

impl Listener for SharedListener {
    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.addr.ok_or_else(|| io::ErrorKind::AddrNotAvailable.into())
    }

    fn accept(&mut self) -> Pending<'_, io::Result<Incoming>> {
        Box::pin(async { self.inner.lock().await.accept().await })
    }
}
