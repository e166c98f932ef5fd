//! The seam between a node and the world: sockets, time, randomness, disk, device.
//!
//! ```text
//! boot(config, io):  io = system()      production and `predis up`
//!                    io = turmoil's     the simulator
//! ```
//! Everything a node does to or learns from the outside comes through here; tasks run on the tokio runtime
//! that called `boot`, except those of the control plane.

use predis_device::{DeviceQueue, Rings};
use predis_raft::{BoxedStream, Connector, Disk, Pending};
use predis_types::{Clock, Rng, lock, probe::Probe};
use std::{
    io,
    net::SocketAddr,
    sync::{Arc, Mutex},
};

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

/// Opens listeners.
pub trait Binder: Send + Sync + 'static {
    /// Listens on `host:port`.
    ///
    /// # Errors
    /// When the address is in use or not this machine's.
    fn bind<'a>(&'a self, addr: &'a str) -> Pending<'a, io::Result<Box<dyn Listener>>>;
}

/// Does long calculations apart from everything else: what a task works out on a thread of the node holds up whoever is
/// behind it, leases among them.
pub trait Worker: Send + Sync + 'static {
    /// Has the work done. Who wants to know when, or what came of it, has the work say so.
    fn run(&self, work: Box<dyn FnOnce() + Send>);
}

/// All that a node reaches the world through.
pub struct Io {
    /// Listens.
    pub binder: Arc<dyn Binder>,
    /// Connects.
    pub connector: Arc<dyn Connector>,
    /// Tells the time.
    pub clock: Arc<dyn Clock>,
    /// Draws random numbers; not for secrets.
    pub rng: Mutex<Box<dyn Rng>>,
    /// Keeps what must survive a crash.
    pub disk: Arc<dyn Disk>,
    /// Does long calculations.
    pub worker: Arc<dyn Worker>,
    /// The threads of Raft, leases and health checks; `None`: they run with everything else.
    pub control: Option<crate::ControlRuntime>,
    /// Holds strings; `None`: the host holds all.
    pub device: Option<Arc<DeviceQueue>>,
    /// Where programs on this machine come in.
    pub unixsocket: Option<SharedListener>,
    /// The memory that is shared with them.
    pub rings: Arc<Rings>,
    /// Watches.
    pub probe: Arc<dyn Probe>,
}

impl Io {
    /// 64 random bits.
    pub fn random(&self) -> u64 {
        lock(&self.rng).next_u64()
    }
}
