//! The server's statistics: commands, errors, latency, traffic and connections.
//!
//! ```text
//! connection --once per batch--> its stripe (atomics) --summed on demand--> INFO, the metrics page
//! ```
//! Counters are spread over stripes, so that connections on different cores rarely contend for a cache line. Counting
//! takes no lock, except for an error with a custom code. Keyspace hits and misses are counted by the shards, not here.

pub use crate::histogram::{BUCKETS, Latency, bound_us};
pub use crate::rates::Totals;

use crate::histogram::Histogram;
use crate::rates::Rates;
use predis_resp::CommandId;
use predis_types::lock;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::{array, collections::BTreeMap};

/// The number of sets of counters. It is enough to spread the cores of one machine over them.
const STRIPES: usize = 8;

/// The error codes that have a counter of their own. Any other code is counted under the last one, `OTHER`.
const ERROR_CODES: [&str; 22] = [
    "AMBIGUOUS",
    "BUSY",
    "BUSYGROUP",
    "CLUSTERDOWN",
    "CROSSSLOT",
    "ERR",
    "EXECABORT",
    "MASTERDOWN",
    "MOVED",
    "NOAUTH",
    "NOGROUP",
    "NOPERM",
    "NOPROTO",
    "NOREPLICAS",
    "NOSCRIPT",
    "OOM",
    "READONLY",
    "TRYAGAIN",
    "UNBLOCKED",
    "WRONGPASS",
    "WRONGTYPE",
    "OTHER",
];

/// The index of `OTHER` in [`ERROR_CODES`].
const OTHER_INDEX: usize = ERROR_CODES.len() - 1;

/// The number of custom error codes that each stripe counts by name. It is limited because scripts can invent codes.
const MAX_CUSTOM_CODES: usize = 32;

/// The statistics of one command, as INFO commandstats reports them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CommandTotals {
    /// The number of times that the command was executed.
    pub calls: u64,
    /// The total execution time, in microseconds.
    pub usec: u64,
    /// The number of executions that replied with an error.
    pub failed: u64,
    /// The number of times that the command was rejected without being executed.
    pub rejected: u64,
}

/// The counters of one command in one stripe. The number of calls is the sum of the histogram's buckets.
struct CommandCounters {
    nanos: AtomicU64,
    failed: AtomicU64,
    rejected: AtomicU64,
    latency: Histogram,
}

impl CommandCounters {
    const fn new() -> CommandCounters {
        CommandCounters {
            nanos: AtomicU64::new(0),
            failed: AtomicU64::new(0),
            rejected: AtomicU64::new(0),
            latency: Histogram::new(),
        }
    }
}

/// One set of counters. Each connection always updates the same stripe, which it shares with other connections.
pub(crate) struct Stripe {
    commands: [CommandCounters; CommandId::ALL.len()],
    errors: [AtomicU64; ERROR_CODES.len()],
    /// The counts of custom error codes. These errors are also counted under `OTHER` in `errors`.
    custom_errors: Mutex<BTreeMap<String, u64>>,
    /// The number of bytes received from clients.
    pub(crate) net_in: AtomicU64,
    /// The number of bytes sent to clients.
    pub(crate) net_out: AtomicU64,
    /// The number of socket reads that returned data.
    pub(crate) reads: AtomicU64,
    /// The number of times that buffered replies were written to a socket.
    pub(crate) writes: AtomicU64,
    processed: AtomicU64,
}

impl Stripe {
    fn new() -> Stripe {
        Stripe {
            commands: array::from_fn(|_| CommandCounters::new()),
            errors: Default::default(),
            custom_errors: Mutex::default(),
            net_in: AtomicU64::new(0),
            net_out: AtomicU64::new(0),
            reads: AtomicU64::new(0),
            writes: AtomicU64::new(0),
            processed: AtomicU64::new(0),
        }
    }

    /// Counts `calls` executions of a command that took `nanos` nanoseconds each.
    pub(crate) fn record_calls(&self, id: CommandId, calls: u64, nanos: u64) {
        let counters = &self.commands[id as usize];
        counters.nanos.fetch_add(nanos * calls, Relaxed);
        counters.latency.add(nanos, calls);
        self.processed.fetch_add(calls, Relaxed);
    }

    /// Counts an execution that failed, and the error code of `message`. Pass `None` if the error is counted elsewhere, as
    /// it is for a command that a script called.
    pub(crate) fn record_failure(&self, id: CommandId, message: Option<&str>) {
        self.commands[id as usize].failed.fetch_add(1, Relaxed);
        message.inspect(|message| self.record_error(message));
    }

    /// Counts a command that was rejected without being executed, and the error code of `message` if there is one.
    pub(crate) fn record_rejection(&self, id: CommandId, message: Option<&str>) {
        self.commands[id as usize].rejected.fetch_add(1, Relaxed);
        message.inspect(|message| self.record_error(message));
    }

    /// Counts an error under its code, which is its first word, without attributing it to a command.
    pub(crate) fn record_error(&self, message: &str) {
        let code = message.split(' ').next().unwrap_or_default();
        let index = ERROR_CODES.iter().position(|known| *known == code).unwrap_or(OTHER_INDEX);
        self.errors[index].fetch_add(1, Relaxed);
        // A custom code becomes part of an INFO field name, so only short identifiers are counted by name.
        if code != ERROR_CODES[index]
            && (1..=32).contains(&code.len())
            && code.bytes().all(|byte| byte == b'_' || byte.is_ascii_alphanumeric())
        {
            let mut custom = lock(&self.custom_errors);
            if custom.len() < MAX_CUSTOM_CODES || custom.contains_key(code) {
                *custom.entry(code.to_owned()).or_default() += 1;
            }
        }
    }

    fn reset(&self) {
        lock(&self.custom_errors).clear();
        for counters in &self.commands {
            counters.latency.reset();
            for counter in [&counters.nanos, &counters.failed, &counters.rejected] {
                counter.store(0, Relaxed);
            }
        }
        let totals = [&self.net_in, &self.net_out, &self.reads, &self.writes, &self.processed];
        for counter in self.errors.iter().chain(totals) {
            counter.store(0, Relaxed);
        }
    }
}

/// The errors of one command whose keys were in different slots.
#[derive(Default)]
struct CrossSlotErrors {
    count: AtomicU64,
    /// Whether there has ever been one. CONFIG RESETSTAT does not clear this.
    has_occurred: AtomicBool,
}

/// All statistics of one server.
pub struct Stats {
    stripes: Box<[Stripe]>,
    connections: AtomicU64,
    rejected_connections: AtomicU64,
    query_buffer_disconnections: AtomicU64,
    forwarded: AtomicU64,
    /// Indexed by [`CommandId`].
    cross_slot: Box<[CrossSlotErrors]>,
    rates: Mutex<Rates>,
}

impl Default for Stats {
    fn default() -> Self {
        Stats {
            stripes: (0..STRIPES).map(|_| Stripe::new()).collect(),
            connections: AtomicU64::new(0),
            rejected_connections: AtomicU64::new(0),
            query_buffer_disconnections: AtomicU64::new(0),
            forwarded: AtomicU64::new(0),
            cross_slot: CommandId::ALL.iter().map(|_| CrossSlotErrors::default()).collect(),
            rates: Mutex::default(),
        }
    }
}

impl Stats {
    /// Returns the stripe that a client's connection updates.
    pub(crate) fn stripe(&self, client_id: u64) -> &Stripe {
        &self.stripes[(client_id % STRIPES as u64) as usize]
    }

    /// Counts an accepted connection.
    pub(crate) fn count_connection(&self) {
        self.connections.fetch_add(1, Relaxed);
    }

    /// Counts a connection that was rejected because of a connection limit.
    pub(crate) fn count_rejected_connection(&self) {
        self.rejected_connections.fetch_add(1, Relaxed);
    }

    /// Counts a client that was disconnected for exceeding the query buffer limit.
    pub(crate) fn count_query_buffer_disconnection(&self) {
        self.query_buffer_disconnections.fetch_add(1, Relaxed);
    }

    /// Counts commands that the proxy forwarded.
    pub(crate) fn count_forwarded(&self, commands: u64) {
        self.forwarded.fetch_add(commands, Relaxed);
    }

    /// Counts a command that failed because its keys were in different slots. Returns true the first time for each command.
    pub(crate) fn count_cross_slot(&self, id: CommandId) -> bool {
        let errors = &self.cross_slot[id as usize];
        errors.count.fetch_add(1, Relaxed);
        !errors.has_occurred.swap(true, Relaxed)
    }

    /// Returns each command that has failed because its keys were in different slots, and how often.
    pub fn cross_slot_errors(&self) -> Vec<(CommandId, u64)> {
        let counted =
            CommandId::ALL.iter().map(|id| (*id, self.cross_slot[*id as usize].count.load(Relaxed)));
        counted.filter(|(_, count)| *count > 0).collect()
    }

    /// Returns the sum of one counter over all stripes.
    fn sum(&self, counter: impl Fn(&Stripe) -> &AtomicU64) -> u64 {
        self.stripes.iter().map(|stripe| counter(stripe).load(Relaxed)).sum()
    }

    /// Returns the statistics of one command.
    pub fn command(&self, id: CommandId) -> CommandTotals {
        let index = id as usize;
        CommandTotals {
            calls: self.latency(id).count,
            usec: self.sum(|stripe| &stripe.commands[index].nanos) / 1000,
            failed: self.sum(|stripe| &stripe.commands[index].failed),
            rejected: self.sum(|stripe| &stripe.commands[index].rejected),
        }
    }

    /// Returns the latency histogram of one command. The duration of a batch is divided evenly among its commands.
    pub fn latency(&self, id: CommandId) -> Latency {
        let mut latency = Latency::default();
        for stripe in &self.stripes {
            let counters = &stripe.commands[id as usize];
            latency.merge(&counters.latency, counters.nanos.load(Relaxed));
        }
        latency
    }

    /// Returns the count of each error code that has occurred, in a fixed order. Custom codes are combined as `OTHER`.
    pub fn errors(&self) -> Vec<(&'static str, u64)> {
        let counted = ERROR_CODES
            .iter()
            .enumerate()
            .map(|(index, code)| (*code, self.sum(|stripe| &stripe.errors[index])));
        counted.filter(|(_, count)| *count > 0).collect()
    }

    /// Like [`Stats::errors`], but lists custom codes by name. Users choose those names, so they must not become metric
    /// labels.
    pub(crate) fn errors_by_name(&self) -> BTreeMap<String, u64> {
        let mut all: BTreeMap<String, u64> =
            self.errors().into_iter().map(|(code, count)| (code.to_owned(), count)).collect();
        for (code, count) in self.stripes.iter().flat_map(|stripe| lock(&stripe.custom_errors).clone()) {
            *all.entry(code).or_default() += count;
            // These errors were also counted under `OTHER`.
            all.entry(ERROR_CODES[OTHER_INDEX].to_owned())
                .and_modify(|other| *other = other.saturating_sub(count));
        }
        all.retain(|_, count| *count > 0);
        all
    }

    /// Returns the number of error replies.
    pub fn error_replies(&self) -> u64 {
        self.errors().iter().map(|(_, count)| count).sum()
    }

    /// Returns the number of commands executed.
    pub fn commands_processed(&self) -> u64 {
        self.sum(|stripe| &stripe.processed)
    }

    /// Returns the number of connections accepted.
    pub fn connections_received(&self) -> u64 {
        self.connections.load(Relaxed)
    }

    /// Returns the number of connections that were rejected because of a connection limit.
    pub fn connections_rejected(&self) -> u64 {
        self.rejected_connections.load(Relaxed)
    }

    /// Returns the number of clients that were disconnected for sending too much without reading their replies.
    pub fn query_buffer_disconnections(&self) -> u64 {
        self.query_buffer_disconnections.load(Relaxed)
    }

    /// Returns the number of commands that the proxy has forwarded.
    pub fn forwarded(&self) -> u64 {
        self.forwarded.load(Relaxed)
    }

    /// Returns the number of bytes received from clients.
    pub fn net_in_bytes(&self) -> u64 {
        self.sum(|stripe| &stripe.net_in)
    }

    /// Returns the number of bytes sent to clients.
    pub fn net_out_bytes(&self) -> u64 {
        self.sum(|stripe| &stripe.net_out)
    }

    /// Returns the number of socket reads that returned data.
    pub fn reads(&self) -> u64 {
        self.sum(|stripe| &stripe.reads)
    }

    /// Returns the number of times that buffered replies were written to a socket.
    pub fn writes(&self) -> u64 {
        self.sum(|stripe| &stripe.writes)
    }

    /// Returns the commands, received bytes and sent bytes per second, averaged over the most recent samples.
    pub fn per_second(&self) -> Totals {
        lock(&self.rates).per_second()
    }

    /// Takes a sample for [`Stats::per_second`].
    pub(crate) fn sample(&self, now_us: u64) {
        let totals = self.totals();
        lock(&self.rates).sample(now_us, totals);
    }

    fn totals(&self) -> Totals {
        Totals {
            commands: self.commands_processed(),
            net_in_bytes: self.net_in_bytes(),
            net_out_bytes: self.net_out_bytes(),
        }
    }

    /// Resets all statistics to zero (CONFIG RESETSTAT).
    pub(crate) fn reset(&self) {
        self.stripes.iter().for_each(Stripe::reset);
        self.connections.store(0, Relaxed);
        self.rejected_connections.store(0, Relaxed);
        self.query_buffer_disconnections.store(0, Relaxed);
        self.forwarded.store(0, Relaxed);
        self.cross_slot.iter().for_each(|errors| errors.count.store(0, Relaxed));
        *lock(&self.rates) = Rates::default();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_first_cross_slot_error_of_a_command_is_reported_as_new() {
        let stats = Stats::default();
        let is_new = [CommandId::Mget, CommandId::Mget, CommandId::Exec].map(|id| stats.count_cross_slot(id));
        assert_eq!(is_new, [true, false, true]);
        assert!(stats.cross_slot_errors().contains(&(CommandId::Mget, 2)));
        stats.reset();
        assert_eq!(stats.cross_slot_errors(), []);
        assert!(!stats.count_cross_slot(CommandId::Mget));
    }

    #[test]
    fn stripes_are_summed() {
        let stats = Stats::default();
        for client_id in 0..100 {
            stats.stripe(client_id).record_calls(CommandId::Get, 2, 1_500);
            stats.stripe(client_id).record_failure(CommandId::Get, Some("WRONGTYPE Operation"));
            stats.stripe(client_id).record_rejection(CommandId::Set, Some("MOVED 1 a:1"));
            stats.stripe(client_id).record_error("STRANGE thing");
        }
        let get = stats.command(CommandId::Get);
        assert_eq!(get, CommandTotals { calls: 200, usec: 300, failed: 100, rejected: 0 });
        assert_eq!(stats.command(CommandId::Set).rejected, 100);
        assert_eq!(stats.errors(), [("MOVED", 100), ("WRONGTYPE", 100), ("OTHER", 100)]);
        assert_eq!((stats.error_replies(), stats.commands_processed()), (300, 200));
        stats.reset();
        assert_eq!((stats.error_replies(), stats.commands_processed()), (0, 0));
        assert_eq!(stats.command(CommandId::Get), CommandTotals::default());
    }
}
