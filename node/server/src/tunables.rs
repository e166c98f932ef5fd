//! The node-local settings that can change at run time. All incarnations of a node in one process share the same values.
//!
//! The program that runs the node changes them through `Node::tunables`, and clients change them with CONFIG SET. Those
//! callers validate the values; this module only stores them.

pub use crate::clients::client_limits::ClientMemoryLimit;

use crate::clients::client_limits::OutputLimits;
use crate::commands::parameters::IncarnationChange;
use predis_settings::{
    ALL, LATENCY_THRESHOLD_MS, MAX_CLIENTS, QUERY_BUFFER, SLOWLOG_THRESHOLD_US, Setting, TIMEOUT,
};
use predis_types::lock;
use std::mem::discriminant;
use std::sync::Mutex;
use std::sync::atomic::{AtomicI64, Ordering::Relaxed};
use tokio::sync::watch;

/// The default of [`Tunables::query_buffer_bytes`], which is the same as in Redis.
pub const DEFAULT_QUERY_BUFFER_BYTES: usize = 1 << 30;

/// The current values of the node's run-time settings.
pub struct Tunables {
    memory_bytes: watch::Sender<Option<u64>>,
    host_memory_bytes: Mutex<Option<u64>>,
    /// One number for each row of the registry. Only those of this node's own CONFIG parameters are used.
    numbers: [AtomicI64; ALL.len()],
    /// `client-output-buffer-limit`.
    pub(crate) output_limits: Mutex<OutputLimits>,
    client_memory_limit: Mutex<ClientMemoryLimit>,
    /// The latest value of each parameter that is stored in an incarnation, so that the next incarnation gets it too.
    incarnation_parameters: Mutex<Vec<IncarnationChange>>,
}

impl Tunables {
    /// Creates the settings with these values, and defaults for the rest.
    pub fn new(memory_bytes: Option<u64>, max_clients: usize, timeout_s: u64) -> Tunables {
        let default = |row: usize| AtomicI64::new(ALL[row].default_number().unwrap_or(0));
        let tunables = Tunables {
            memory_bytes: watch::Sender::new(memory_bytes),
            host_memory_bytes: Mutex::default(),
            numbers: std::array::from_fn(default),
            output_limits: Mutex::default(),
            client_memory_limit: Mutex::default(),
            incarnation_parameters: Mutex::default(),
        };
        tunables.set_max_clients(max_clients);
        tunables.set_timeout_s(timeout_s);
        tunables
    }

    /// Returns one of this node's own CONFIG parameters, as [`predis_settings::Type::parse`] encodes it. For a constant row, this
    /// is a single load.
    #[inline]
    pub fn number(&self, setting: &Setting) -> i64 {
        self.numbers[setting.id as usize].load(Relaxed)
    }

    /// Sets the value that [`Tunables::number`] returns.
    pub fn set_number(&self, setting: &Setting, number: i64) {
        self.numbers[setting.id as usize].store(number, Relaxed);
    }

    /// Records the value of a parameter for the node's next incarnation.
    pub(crate) fn remember(&self, change: IncarnationChange) {
        let mut parameters = lock(&self.incarnation_parameters);
        parameters.retain(|earlier| discriminant(earlier) != discriminant(&change));
        parameters.push(change);
    }

    /// Returns the values that [`Tunables::remember`] has recorded.
    pub(crate) fn remembered(&self) -> Vec<IncarnationChange> {
        lock(&self.incarnation_parameters).clone()
    }

    /// Returns a duration in microseconds below which a command reaches neither the slow log nor the latency monitor.
    #[inline]
    pub(crate) fn slow_threshold_us(&self) -> u64 {
        // A disabled threshold is negative here, so the cast turns it into a duration that is never reached.
        (self.number(SLOWLOG_THRESHOLD_US) as u64).min((self.number(LATENCY_THRESHOLD_MS) * 1000 - 1) as u64)
    }

    /// Returns the memory limit for the node's keys in bytes, or `None` if there is no limit.
    pub fn memory_bytes(&self) -> Option<u64> {
        *self.memory_bytes.borrow()
    }

    /// Sets the memory limit. The running incarnation, if there is one, evicts keys until it is within the limit.
    pub fn set_memory_bytes(&self, bytes: Option<u64>) {
        self.memory_bytes.send_replace(bytes);
    }

    /// Returns the limit on the host memory that keys take, in bytes, or `None` if there is none.
    pub fn host_memory_bytes(&self) -> Option<u64> {
        *lock(&self.host_memory_bytes)
    }

    /// Sets the limit on the host memory that keys take.
    pub fn set_host_memory_bytes(&self, bytes: Option<u64>) {
        *lock(&self.host_memory_bytes) = bytes;
    }

    /// Returns the limit from which the sizes of buffers in host memory are derived: the lower of the two memory limits.
    pub fn host_limit_bytes(&self) -> Option<u64> {
        self.memory_bytes().into_iter().chain(self.host_memory_bytes()).min()
    }

    /// Returns a receiver that is notified of every change to [`Tunables::memory_bytes`].
    pub fn watch_memory_bytes(&self) -> watch::Receiver<Option<u64>> {
        self.memory_bytes.subscribe()
    }

    /// Returns the maximum number of simultaneous client connections.
    pub fn max_clients(&self) -> usize {
        self.number(MAX_CLIENTS) as usize
    }

    /// Sets the maximum number of client connections. Existing connections beyond the limit stay open.
    pub fn set_max_clients(&self, count: usize) {
        self.set_number(MAX_CLIENTS, count as i64);
    }

    /// Returns the number of seconds after which an idle connection is closed. 0 means never.
    pub fn timeout_s(&self) -> u64 {
        self.number(TIMEOUT) as u64
    }

    /// Sets the number of seconds after which an idle connection is closed. 0 means never.
    pub fn set_timeout_s(&self, seconds: u64) {
        self.set_number(TIMEOUT, seconds as i64);
    }

    /// Returns the query buffer limit: the number of bytes that a client may send while it is not reading its replies.
    pub fn query_buffer_bytes(&self) -> usize {
        self.number(QUERY_BUFFER) as usize
    }

    /// Sets the query buffer limit. A client that is already over the new limit is disconnected when it sends more.
    pub fn set_query_buffer_bytes(&self, bytes: usize) {
        self.set_number(QUERY_BUFFER, bytes as i64);
    }

    /// Returns `maxmemory-clients`, the limit on the buffers of all clients together.
    pub fn client_memory_limit(&self) -> ClientMemoryLimit {
        *lock(&self.client_memory_limit)
    }

    /// Sets `maxmemory-clients`. The largest clients are disconnected until the others are within it.
    pub fn set_client_memory_limit(&self, limit: ClientMemoryLimit) {
        *lock(&self.client_memory_limit) = limit;
    }
}
