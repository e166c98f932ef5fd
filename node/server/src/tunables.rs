//! What may change while a node runs and concerns this node alone: one set of values for all of its lives.
//!
//! Whoever runs the node sets them through [`crate::Node::tunables`], clients by CONFIG SET; knows neither of them,
//! nor the ranges that they keep to.

use std::sync::atomic::{AtomicI64, AtomicU64, AtomicUsize, Ordering::Relaxed};
use tokio::sync::watch;

/// How much a client may send ahead of the replies that it reads, in bytes, when nothing is said: as much as with Redis.
pub const QUERY_BUFFER_BYTES: usize = 1 << 30;

/// The least that it can be set to.
pub const LEAST_QUERY_BUFFER_BYTES: usize = 1 << 20;

/// The values in force.
pub struct Tunables {
    memory_bytes: watch::Sender<Option<u64>>,
    pub(crate) slow: SlowLimits,
    max_clients: AtomicUsize,
    timeout_s: AtomicU64,
    query_buffer_bytes: AtomicUsize,
}

/// What is slow, as Redis's settings have it.
pub(crate) struct SlowLimits {
    /// For the slow log; below 0: nothing is.
    pub(crate) log_us: AtomicI64,
    pub(crate) log_len: AtomicI64,
    /// For LATENCY; 0: nothing is.
    pub(crate) spike_ms: AtomicI64,
}

impl SlowLimits {
    /// Nothing shorter is slow for either.
    #[inline]
    pub(crate) fn least_us(&self) -> u64 {
        (self.log_us.load(Relaxed) as u64).min((self.spike_ms.load(Relaxed) * 1000 - 1) as u64)
    }
}

impl Tunables {
    /// Creates the settings with these values, and defaults for the rest.
    pub fn new(memory_bytes: Option<u64>, max_clients: usize, timeout_s: u64) -> Tunables {
        Tunables {
            memory_bytes: watch::Sender::new(memory_bytes),
            slow: SlowLimits { log_us: 10_000.into(), log_len: 128.into(), spike_ms: 0.into() },
            max_clients: AtomicUsize::new(max_clients),
            timeout_s: AtomicU64::new(timeout_s),
            query_buffer_bytes: AtomicUsize::new(QUERY_BUFFER_BYTES),
        }
    }

    /// How many bytes the node's keys may take; `None`: no bound.
    pub fn memory_bytes(&self) -> Option<u64> {
        *self.memory_bytes.borrow()
    }

    /// Changes what the keys may take; the life that serves, if there is one, evicts what is beyond it.
    pub fn set_memory_bytes(&self, bytes: Option<u64>) {
        self.memory_bytes.send_replace(bytes);
    }

    /// Tells of every change of [`Tunables::memory_bytes`].
    pub fn watch_memory_bytes(&self) -> watch::Receiver<Option<u64>> {
        self.memory_bytes.subscribe()
    }

    /// The most client connections at a time.
    pub fn max_clients(&self) -> usize {
        self.max_clients.load(Relaxed)
    }

    /// Changes how many clients may connect; those beyond it stay.
    pub fn set_max_clients(&self, count: usize) {
        self.max_clients.store(count, Relaxed);
    }

    /// After how many seconds without a request a connection is closed; 0 for never.
    pub fn timeout_s(&self) -> u64 {
        self.timeout_s.load(Relaxed)
    }

    /// Changes after how many seconds an idle connection is closed; 0 for never.
    pub fn set_timeout_s(&self, seconds: u64) {
        self.timeout_s.store(seconds, Relaxed);
    }

    /// How much a client may send ahead of the replies that it reads, in bytes.
    pub fn query_buffer_bytes(&self) -> usize {
        self.query_buffer_bytes.load(Relaxed)
    }

    /// Changes how much a client may send ahead; who has sent more is disconnected as soon as there is more from it.
    pub fn set_query_buffer_bytes(&self, bytes: usize) {
        self.query_buffer_bytes.store(bytes, Relaxed);
    }
}
