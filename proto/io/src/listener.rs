//! The interface through which connections arrive. Production, TLS and the simulator each implement it.

use crate::{BoxedStream, Pending};
use predis_types::lock;
use std::{
    io,
    net::SocketAddr,
    os::fd::OwnedFd,
    sync::{Arc, Mutex},
    time::Duration,
};

/// What the transport has verified about the other end of a connection.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Peer {
    /// Nothing is verified: the connection does not use TLS, or the peer presented no certificate.
    #[default]
    Unverified,
    /// The peer presented a certificate issued by the cluster's CA.
    Client,
    /// The peer presented the certificate of a cluster member.
    Member,
}

/// An accepted connection.
pub struct Incoming {
    /// The connection's byte stream.
    pub stream: BoxedStream,
    /// The peer's address.
    pub addr: SocketAddr,
    /// The address to which the peer connected, if the transport knows it.
    pub local_addr: Option<SocketAddr>,
    /// What the transport has verified about the peer.
    pub peer: Peer,
    /// Set for a connection through the Unix socket, whose peer runs on this machine.
    pub descriptors: Option<DescriptorSlot>,
}

/// Holds a file descriptor until the connection's stream sends it to the peer, along with the next bytes that it writes.
#[derive(Clone, Default)]
pub struct DescriptorSlot(Arc<Mutex<Option<OwnedFd>>>);

impl DescriptorSlot {
    /// Queues a descriptor, in place of any that has not been sent.
    pub fn attach(&self, descriptor: OwnedFd) {
        *lock(&self.0) = Some(descriptor);
    }

    /// Returns true if a descriptor is queued.
    pub fn is_occupied(&self) -> bool {
        lock(&self.0).is_some()
    }

    /// Removes the queued descriptor.
    pub fn take(&self) -> Option<OwnedFd> {
        lock(&self.0).take()
    }
}

impl Incoming {
    /// Wraps a connection that does not use TLS.
    pub fn plain(stream: BoxedStream, addr: SocketAddr) -> Incoming {
        Incoming { stream, addr, local_addr: None, peer: Peer::Unverified, descriptors: None }
    }
}

/// Opens listeners.
pub trait Binder: Send + Sync + 'static {
    /// Listens on `host:port`.
    ///
    /// # Errors
    /// Fails if the address is in use or does not belong to this machine.
    fn bind<'a>(&'a self, addr: &'a str) -> Pending<'a, io::Result<Box<dyn Listener>>>;

    /// Like [`Binder::bind`], but an IPv6 address does not also accept IPv4, so that both wildcards can share a port.
    ///
    /// # Errors
    /// As [`Binder::bind`].
    fn bind_one_family<'a>(&'a self, addr: &'a str) -> Pending<'a, io::Result<Box<dyn Listener>>> {
        self.bind(addr)
    }

    /// Like [`Binder::bind`], but a connection that is polled on another runtime moves there, away from the listener's runtime.
    ///
    /// # Errors
    /// As [`Binder::bind`].
    fn bind_movable<'a>(&'a self, addr: &'a str) -> Pending<'a, io::Result<Box<dyn Listener>>> {
        self.bind(addr)
    }
}

/// Accepts connections on one address.
pub trait Listener: Send + 'static {
    /// Returns the address that is listened on. If port 0 was requested, the address has the port that was assigned.
    fn local_addr(&self) -> io::Result<SocketAddr>;

    /// Waits for the next connection.
    fn accept(&mut self) -> Pending<'_, io::Result<Incoming>>;

    /// Sets after how much silence future connections are probed with TCP keepalive. `None` turns the probes off. A listener
    /// without TCP ignores it.
    fn set_keepalive(&self, _idle: Option<Duration>) -> io::Result<()> {
        Ok(())
    }
}

/// A listener that can be cloned, so that its port stays open across successive incarnations of a node.
#[derive(Clone)]
pub struct SharedListener {
    addr: Option<SocketAddr>,
    inner: Arc<tokio::sync::Mutex<Box<dyn Listener>>>,
}

impl SharedListener {
    /// Wraps a listener for sharing.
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
