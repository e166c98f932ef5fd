//! The seam between a node and the world: sockets, time, randomness, disk, device.
//!
//! ```text
//! boot(config, io):  io = system()      production and `predis up`
//!                    io = turmoil's     the simulator
//! ```
//! Everything a node does to or learns from the outside comes through here; tasks run on the tokio runtime
//! that called `boot`, except those of the control plane.

use predis_device::{DeviceQueue, Rings};
use predis_log::Directory;
use predis_raft::{Connector, Disk, Pending};
use predis_types::{Clock, Rng, lock, probe::Probe};
use std::{
    io,
    sync::{Arc, Mutex},
};

pub use predis_server::listener::{Incoming, Listener, Peer, SharedListener};

/// Opens listeners.
pub trait Binder: Send + Sync + 'static {
    /// Listens on `host:port`.
    ///
    /// # Errors
    /// When the address is in use or not this machine's.
    fn bind<'a>(&'a self, addr: &'a str) -> Pending<'a, io::Result<Box<dyn Listener>>>;

    /// Like [`Binder::bind`], but an IPv6 address does not also accept IPv4, so that both wildcards can share a port.
    ///
    /// # Errors
    /// As [`Binder::bind`].
    fn bind_one_family<'a>(&'a self, addr: &'a str) -> Pending<'a, io::Result<Box<dyn Listener>>> {
        self.bind(addr)
    }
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
    /// Holds the append-only log.
    pub log_directory: Arc<dyn Directory>,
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
