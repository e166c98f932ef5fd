//! A node's interface to its environment: sockets, clocks, randomness, the disk and the GPU.
//!
//! ```text
//! boot(config, io):  io = system()      production and `predis up`
//!                    io = turmoil's     the simulator
//! ```
//! All of a node's I/O goes through [`Io`]. Its tasks run on the Tokio runtime that called `boot`, except for Raft, leases and
//! health checks, which run on [`Io::control`].

use predis_device::{DeviceQueue, Rings};
use predis_io::{Binder, Connector, Directory, Disk, SharedListener, Worker};
use predis_types::{Clock, Rng, lock, probe::Probe};
use std::sync::{Arc, Mutex};

/// The environment of a node, which is either the operating system or the simulator.
pub struct Io {
    /// Opens listeners.
    pub binder: Arc<dyn Binder>,
    /// Opens outgoing connections.
    pub connector: Arc<dyn Connector>,
    /// The wall clock and the monotonic clock.
    pub clock: Arc<dyn Clock>,
    /// The random number generator, which must not be used for secrets.
    pub rng: Mutex<Box<dyn Rng>>,
    /// Holds the Raft log, the cluster metadata and the node's identity.
    pub disk: Arc<dyn Disk>,
    /// Holds saved keys. It must be the directory in which `disk` stores its files.
    pub data_directory: Arc<dyn Directory>,
    /// Holds the append-only log.
    pub log_directory: Arc<dyn Directory>,
    /// Holds the RDB file of a standalone node.
    pub rdb_directory: Arc<dyn Directory>,
    /// Holds the snapshots of Redis's replication while a standalone node transfers them.
    pub scratch_directory: Arc<dyn Directory>,
    /// The size of the machine's memory in bytes, if it is known.
    pub machine_memory_bytes: Option<u64>,
    /// Runs long computations.
    pub worker: Arc<dyn Worker>,
    /// The runtime of Raft, leases and health checks. With `None`, they share the runtime that serves clients.
    pub control: Option<crate::ControlRuntime>,
    /// The GPU that stores string values. With `None`, all values are in host memory.
    pub device: Option<Arc<DeviceQueue>>,
    /// The listener of the Unix socket, if there is one.
    pub unixsocket: Option<SharedListener>,
    /// The shared-memory rings for clients of the Unix socket.
    pub rings: Arc<Rings>,
    /// The observer of internal events, with which the simulator checks invariants.
    pub probe: Arc<dyn Probe>,
}

impl Io {
    /// Returns 64 random bits.
    pub fn random(&self) -> u64 {
        lock(&self.rng).next_u64()
    }
}
