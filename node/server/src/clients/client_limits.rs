//! Limits on the memory of clients: `client-output-buffer-limit` for each client, and `maxmemory-clients` for all together.
//!
//! A client that exceeds a limit is disconnected. The limit on queued push messages is checked whenever one is queued; all
//! others are checked by the server's housekeeping task, which keeps them off the path of requests.

mod eviction;

use crate::clients::pushes::SharedMemory;
use crate::clients::session::Session;
use predis_settings::{OUTPUT_BUFFER, parse_memory_size};
use std::fmt;
use std::str::FromStr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// The limit on the unsent replies of one class of clients. A size of 0 is no limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct OutputLimit {
    /// The size at which a client is disconnected at once.
    pub(crate) hard_bytes: u64,
    /// The size at which a client is disconnected if it stays there for `soft_s`.
    soft_bytes: u64,
    soft_s: u64,
}

impl OutputLimit {
    const NONE: OutputLimit = OutputLimit { hard_bytes: 0, soft_bytes: 0, soft_s: 0 };
}

impl fmt::Display for OutputLimit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {} {}", self.hard_bytes, self.soft_bytes, self.soft_s)
    }
}

/// The value of `client-output-buffer-limit`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct OutputLimits {
    normal: OutputLimit,
    /// Its hard limit applies to Redis replicas.
    pub(crate) replica: OutputLimit,
    pub(crate) pubsub: OutputLimit,
}

impl Default for OutputLimits {
    /// Returns the limits outside standalone mode.
    fn default() -> OutputLimits {
        let none = OutputLimit::NONE;
        let mut limits = OutputLimits { normal: none, replica: none, pubsub: none };
        limits.update(OUTPUT_BUFFER.default.unwrap_or_default().parse().expect("the default is valid"));
        limits
    }
}

impl OutputLimits {
    /// Replaces the limits of the classes that `update` names.
    pub(crate) fn update(&mut self, update: OutputLimitsUpdate) {
        self.normal = update.normal.unwrap_or(self.normal);
        self.replica = update.replica.unwrap_or(self.replica);
        self.pubsub = update.pubsub.unwrap_or(self.pubsub);
    }
}

impl fmt::Display for OutputLimits {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Redis shows the class of replicas under its old name.
        write!(f, "normal {} slave {} pubsub {}", self.normal, self.replica, self.pubsub)
    }
}

/// New limits for some classes of clients, written as groups of `class hard soft seconds`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct OutputLimitsUpdate {
    normal: Option<OutputLimit>,
    replica: Option<OutputLimit>,
    pubsub: Option<OutputLimit>,
}

impl FromStr for OutputLimitsUpdate {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<OutputLimitsUpdate, &'static str> {
        let words: Vec<&str> = text.split_whitespace().collect();
        let mut update = OutputLimitsUpdate::default();
        for group in words.chunks(4) {
            let [class, hard, soft, seconds] = group else {
                return Err("Wrong number of arguments in buffer limit configuration.");
            };
            let limit = match class.to_ascii_lowercase().as_str() {
                "normal" => &mut update.normal,
                "replica" | "slave" => &mut update.replica,
                "pubsub" => &mut update.pubsub,
                _ => return Err("Invalid client class specified in buffer limit configuration."),
            };
            let invalid = "Error in hard, soft or soft_seconds setting in buffer limit configuration.";
            *limit = Some(OutputLimit {
                hard_bytes: parse_memory_size(hard).ok_or(invalid)?,
                soft_bytes: parse_memory_size(soft).ok_or(invalid)?,
                soft_s: seconds.parse().map_err(|_| invalid)?,
            });
        }
        Ok(update)
    }
}

/// The value of `maxmemory-clients`: how much memory the buffers of all clients may take. 0 is no limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ClientMemoryLimit {
    /// A quarter of `maxmemory`, but at least 1 GiB.
    #[default]
    Automatic,
    /// A number of bytes.
    Bytes(u64),
    /// A percentage of `maxmemory`. Without `maxmemory`, there is no limit.
    Percent(u64),
}

impl ClientMemoryLimit {
    /// The smallest effective limit, as in Redis. It keeps a mistaken setting from locking out the client that corrects it.
    const MIN_BYTES: u64 = 128 * 1024;

    /// The smallest automatic limit. It is the size of the largest request, and the default of `client-query-buffer-limit`.
    const MIN_AUTOMATIC_BYTES: u64 = 1 << 30;

    /// Returns the limit in bytes, or `None` if there is none.
    pub fn bytes(self, max_memory_bytes: Option<u64>) -> Option<u64> {
        let bytes = match self {
            ClientMemoryLimit::Automatic => {
                (max_memory_bytes.unwrap_or(0) / 4).max(ClientMemoryLimit::MIN_AUTOMATIC_BYTES)
            }
            ClientMemoryLimit::Bytes(bytes) => bytes,
            ClientMemoryLimit::Percent(percent) => max_memory_bytes?.saturating_mul(percent) / 100,
        };
        (bytes > 0).then_some(bytes.max(ClientMemoryLimit::MIN_BYTES))
    }

    /// Returns the value as CONFIG GET shows it. Redis has no word for the automatic limit, so that is shown in bytes.
    pub(crate) fn to_parameter(self, max_memory_bytes: Option<u64>) -> String {
        match self {
            ClientMemoryLimit::Automatic => self.bytes(max_memory_bytes).unwrap_or(0).to_string(),
            ClientMemoryLimit::Bytes(bytes) => bytes.to_string(),
            ClientMemoryLimit::Percent(percent) => format!("{percent}%"),
        }
    }
}

impl FromStr for ClientMemoryLimit {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<ClientMemoryLimit, &'static str> {
        let invalid = "argument must be a memory or percent value";
        match text.strip_suffix('%').map(str::parse) {
            None => parse_memory_size(text).map(ClientMemoryLimit::Bytes).ok_or(invalid),
            Some(Ok(percent @ 0..=100)) => Ok(ClientMemoryLimit::Percent(percent)),
            Some(Ok(_)) => Err("percentage argument must be less or equal to 100"),
            Some(Err(_)) => Err(invalid),
        }
    }
}

/// A count that CONFIG RESETSTAT resets for INFO, but not for the metrics.
#[derive(Default)]
pub struct Disconnections {
    total: AtomicU64,
    total_at_reset: AtomicU64,
}

impl Disconnections {
    /// Returns the count since the process started.
    pub fn total(&self) -> u64 {
        self.total.load(Relaxed)
    }

    /// Returns the count since the last CONFIG RESETSTAT.
    pub(crate) fn since_reset(&self) -> u64 {
        self.total().saturating_sub(self.total_at_reset.load(Relaxed))
    }

    fn increment(&self) {
        self.total.fetch_add(1, Relaxed);
    }

    fn reset(&self) {
        self.total_at_reset.store(self.total(), Relaxed);
    }
}

/// Disconnects the clients that exceed a limit, and counts them.
#[derive(Default)]
pub struct ClientLimits {
    /// The clients that were disconnected because of `maxmemory-clients`.
    pub evicted: Disconnections,
    /// The clients that were disconnected because of `client-output-buffer-limit`.
    pub over_output_limit: Disconnections,
}

impl ClientLimits {
    /// Restarts the counts that INFO shows (CONFIG RESETSTAT).
    pub(crate) fn reset_counts(&self) {
        self.evicted.reset();
        self.over_output_limit.reset();
    }

    /// Logs and counts a connection that has ended because its output exceeded a limit.
    pub(crate) fn record_output_overflow(&self, session: &Session) {
        tracing::warn!(client = %session.addr, "closed a client that exceeded its output buffer limit");
        self.over_output_limit.increment();
    }

    /// Disconnects the client if its output has reached the hard limit, or has been at the soft limit for too long.
    pub(crate) fn enforce_output_limit(session: &Session, limits: &OutputLimits, now_us: u64) {
        session.set_pubsub_limit(limits.pubsub.hard_bytes);
        let limit = if session.is_subscriber.load(Relaxed) { limits.pubsub } else { limits.normal };
        let bytes = session.output_bytes();
        let has_reached = |limit_bytes: u64| limit_bytes > 0 && bytes >= limit_bytes;
        let over_soft_limit_us = session.track_soft_limit(has_reached(limit.soft_bytes), now_us);
        if has_reached(limit.hard_bytes) || over_soft_limit_us > limit.soft_s.saturating_mul(1_000_000) {
            session.kill_for_output_overflow();
        }
    }

    /// Disconnects the largest clients until the buffers of the others fit into `limit_bytes`. Clients that are not
    /// [evictable](Session::is_evictable) are neither counted nor disconnected.
    pub(crate) fn evict_largest(&self, clients: &[&Arc<Session>], messages: &SharedMemory, limit_bytes: u64) {
        let evictable = clients.iter().map(|client| &***client).filter(|client| client.is_evictable());
        eviction::evict_until_within(evictable, messages, limit_bytes, |client, bytes| {
            tracing::warn!(
                client = %client.addr, bytes, maxmemory_clients = limit_bytes,
                "evicting a client because of maxmemory-clients"
            );
            self.evicted.increment();
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::clients::session::ListenerKind;

    fn session(output_bytes: u64) -> Arc<Session> {
        let addr = ([127, 0, 0, 1], 1).into();
        let session = Session::new(1, ListenerKind::Proxy, addr, addr, 0);
        session.buffered.output.store(output_bytes, Relaxed);
        Arc::new(session)
    }

    fn limits(text: &str) -> OutputLimits {
        let mut limits = OutputLimits::default();
        limits.update(text.parse().unwrap());
        limits
    }

    #[test]
    fn an_update_changes_only_the_classes_that_it_names() {
        assert_eq!(
            limits("NORMAL 1mb 1k 5 replica 0 0 0").to_string(),
            "normal 1048576 1000 5 slave 0 0 0 pubsub 33554432 0 0"
        );
        for (text, begins) in [
            ("normal 1 1", "Wrong number"),
            ("master 1 1 1", "Invalid client class"),
            ("normal x 1 1", "Error in hard"),
            ("normal 1 1 -1", "Error in hard"),
        ] {
            assert!(text.parse::<OutputLimitsUpdate>().unwrap_err().starts_with(begins), "{text}");
        }
    }

    #[test]
    fn the_soft_limit_closes_only_a_client_that_stays_above_it() {
        let limits = limits("normal 1000 100 2");
        let client = session(100);
        let is_killed_at = |bytes: u64, now_s: u64| {
            client.buffered.output.store(bytes, Relaxed);
            ClientLimits::enforce_output_limit(&client, &limits, now_s * 1_000_000);
            client.is_killed()
        };
        assert!(!is_killed_at(100, 1) && !is_killed_at(999, 3));
        assert!(!is_killed_at(99, 4), "falling below the limit restarts the time");
        assert!(!is_killed_at(100, 5) && !is_killed_at(100, 7));
        assert!(is_killed_at(100, 8));

        let client = session(1000);
        ClientLimits::enforce_output_limit(&client, &limits, 1);
        assert!(client.is_killed(), "the hard limit allows no time");
    }

    #[test]
    fn the_largest_evictable_clients_go_first() {
        let clients = [session(300), session(500), session(400), session(9000), session(9000)];
        clients[3].set_no_evict(true);
        clients[4].is_from_proxy.store(true, Relaxed);
        let limits = ClientLimits::default();
        limits.evict_largest(&clients.iter().collect::<Vec<_>>(), &SharedMemory::default(), 700);
        assert_eq!(clients.map(|client| client.is_killed()), [false, true, false, false, false]);
        assert_eq!((limits.evicted.total(), limits.evicted.since_reset()), (1, 1));
        limits.reset_counts();
        assert_eq!((limits.evicted.total(), limits.evicted.since_reset()), (1, 0));
    }

    #[test]
    fn the_automatic_limit_follows_a_large_budget() {
        let limit = ClientMemoryLimit::default();
        assert_eq!(limit.bytes(None), Some(1 << 30));
        assert_eq!(limit.bytes(Some(16 << 20)), Some(1 << 30));
        assert_eq!(limit.to_parameter(Some(64 << 30)), (16u64 << 30).to_string());
    }

    #[test]
    fn the_memory_of_clients_is_limited_in_bytes_or_as_a_percentage() {
        let bytes = |text: &str, max_memory| text.parse::<ClientMemoryLimit>().unwrap().bytes(max_memory);
        assert_eq!(bytes("0", Some(1 << 30)), None);
        assert_eq!(bytes("1mb", None), Some(1 << 20));
        assert_eq!(bytes("1", None), Some(128 * 1024));
        assert_eq!(bytes("5%", Some(100_000_000)), Some(5_000_000));
        assert_eq!(bytes("5%", None), None);
        assert!(["101%", "x", "-1%"].iter().all(|text| text.parse::<ClientMemoryLimit>().is_err()));
    }
}
