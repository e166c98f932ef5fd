//! The server's statistics: commands, errors, latency, traffic and connections.
//!
//! ```text
//! connection --once per batch--> its stripe (atomics) --summed on demand--> INFO, the metrics page
//! ```
//! Counters are spread over stripes, so that connections on different cores rarely contend for a cache line. Counting
//! takes no lock, except for an error with a custom code. Keyspace hits and misses are counted by the shards, not here.
//!
//! The counters never fall. CONFIG RESETSTAT only records their values as a baseline, which INFO subtracts and metrics do not.

pub(crate) mod collector;
pub(crate) mod cross_slot_stats;
pub(crate) mod histogram;
pub(crate) mod inheritance;
pub(crate) mod insight;
pub(crate) mod memory_marks;
pub mod process;
pub(crate) mod rates;
pub mod tiers;
pub(crate) mod traffic;

pub use crate::stats::cross_slot_stats::{CrossSlotRow, CrossSlotUsage};
pub use crate::stats::histogram::{BUCKETS, Latency, bound_us};
pub use crate::stats::rates::Totals;

use crate::stats::cross_slot_stats::CrossSlotStats;
use crate::stats::histogram::Histogram;
use crate::stats::memory_marks::MemoryMarks;
use crate::stats::rates::Rates;
use crate::stats::traffic::{TrafficCounters, is_harmless};
use arc_swap::ArcSwapOption;
use predis_resp::CommandId;
use predis_types::lock;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::{array, collections::BTreeMap};

/// The number of sets of counters. It is enough to spread the cores of one machine over them.
const STRIPES: usize = 8;

/// The number of further stripes for *internal* calls: those that another node's proxy or a script makes on behalf of a client's
/// command, which is counted too.
const INTERNAL_STRIPES: usize = 4;

/// The error codes that have a counter of their own. Any other code is counted under the last one, `OTHER`.
const ERROR_CODES: [&str; 24] = [
    "AMBIGUOUS",
    "BUSY",
    "BUSYGROUP",
    "CLUSTERDOWN",
    "CROSSSLOT",
    "ERR",
    "EXECABORT",
    "MASTERDOWN",
    "MISCONF",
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
    "WOULDBLOCK",
    "WRONGPASS",
    "WRONGTYPE",
    "OTHER",
];

/// The index of `OTHER` in [`ERROR_CODES`].
const OTHER_INDEX: usize = ERROR_CODES.len() - 1;

/// The number of custom error codes that each stripe counts by name. It is limited because scripts can invent codes.
const MAX_CUSTOM_CODES: usize = 32;

/// Returns the code of an error reply, which is its first word.
pub(crate) fn error_code(message: &str) -> &str {
    message.split(' ').next().unwrap_or_default()
}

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
    /// The errors because the keys were in different slots.
    cross_slot: AtomicU64,
    latency: Histogram,
}

impl CommandCounters {
    const fn new() -> CommandCounters {
        CommandCounters {
            nanos: AtomicU64::new(0),
            failed: AtomicU64::new(0),
            rejected: AtomicU64::new(0),
            cross_slot: AtomicU64::new(0),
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
    /// The errors that count against the node's health in a rollout.
    health_errors: AtomicU64,
    /// The number of bytes received from clients.
    pub(crate) net_in: AtomicU64,
    /// The number of bytes sent to clients.
    pub(crate) net_out: AtomicU64,
    /// The number of socket reads that returned data.
    pub(crate) reads: AtomicU64,
    /// The number of times that buffered replies were written to a socket.
    pub(crate) writes: AtomicU64,
    processed: AtomicU64,
    connections: AtomicU64,
    rejected_connections: AtomicU64,
    query_buffer_disconnections: AtomicU64,
    forwarded: AtomicU64,
}

impl Stripe {
    fn new() -> Stripe {
        Stripe {
            commands: array::from_fn(|_| CommandCounters::new()),
            errors: Default::default(),
            custom_errors: Mutex::default(),
            health_errors: AtomicU64::new(0),
            net_in: AtomicU64::new(0),
            net_out: AtomicU64::new(0),
            reads: AtomicU64::new(0),
            writes: AtomicU64::new(0),
            processed: AtomicU64::new(0),
            connections: AtomicU64::new(0),
            rejected_connections: AtomicU64::new(0),
            query_buffer_disconnections: AtomicU64::new(0),
            forwarded: AtomicU64::new(0),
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

    /// Counts an error under its code, without attributing it to a command.
    pub(crate) fn record_error(&self, message: &str) {
        if !is_harmless(message) {
            self.health_errors.fetch_add(1, Relaxed);
        }
        let code = error_code(message);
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

    /// Returns all counters, in the same order for every stripe.
    fn counters(&self) -> impl Iterator<Item = &AtomicU64> {
        let of_commands = self.commands.iter().flat_map(|command| {
            let CommandCounters { nanos, failed, rejected, cross_slot, latency } = command;
            [nanos, failed, rejected, cross_slot].into_iter().chain(latency.counts())
        });
        of_commands.chain(&self.errors).chain([
            &self.health_errors,
            &self.net_in,
            &self.net_out,
            &self.reads,
            &self.writes,
            &self.processed,
            &self.connections,
            &self.rejected_connections,
            &self.query_buffer_disconnections,
            &self.forwarded,
        ])
    }
}

/// All statistics of one node. They outlive its incarnations.
pub struct Stats {
    /// [`STRIPES`] stripes for clients, followed by [`INTERNAL_STRIPES`].
    stripes: Box<[Stripe]>,
    /// The sums of the stripes at the last CONFIG RESETSTAT.
    baseline: ArcSwapOption<Stripe>,
    /// Whether a command has ever failed because its keys were in different slots, indexed by [`CommandId`].
    has_crossed_slots: Box<[AtomicBool]>,
    rates: Mutex<Rates>,
    pub(crate) cross_slot: CrossSlotStats,
    pub(crate) traffic: TrafficCounters,
    pub(crate) memory: MemoryMarks,
}

impl Default for Stats {
    fn default() -> Self {
        Stats {
            stripes: (0..STRIPES + INTERNAL_STRIPES).map(|_| Stripe::new()).collect(),
            baseline: ArcSwapOption::empty(),
            has_crossed_slots: CommandId::ALL.iter().map(|_| AtomicBool::new(false)).collect(),
            rates: Mutex::default(),
            cross_slot: CrossSlotStats::default(),
            traffic: TrafficCounters::default(),
            memory: MemoryMarks::default(),
        }
    }
}

impl Stats {
    /// Returns the stripe that a client's connection updates.
    pub(crate) fn stripe(&self, client_id: u64) -> &Stripe {
        &self.stripes[(client_id % STRIPES as u64) as usize]
    }

    /// Returns the stripe in which a connection's [internal calls](INTERNAL_STRIPES) are counted.
    pub(crate) fn internal_stripe(&self, client_id: u64) -> &Stripe {
        &self.stripes[STRIPES + (client_id % INTERNAL_STRIPES as u64) as usize]
    }

    /// Counts an accepted connection.
    pub(crate) fn count_connection(&self) {
        self.stripes[0].connections.fetch_add(1, Relaxed);
    }

    /// Counts a connection that was rejected because of a connection limit.
    pub(crate) fn count_rejected_connection(&self) {
        self.stripes[0].rejected_connections.fetch_add(1, Relaxed);
    }

    /// Counts a client that was disconnected for exceeding the query buffer limit.
    pub(crate) fn count_query_buffer_disconnection(&self) {
        self.stripes[0].query_buffer_disconnections.fetch_add(1, Relaxed);
    }

    /// Counts commands that the proxy forwarded for a client.
    pub(crate) fn count_forwarded(&self, client_id: u64, commands: u64) {
        self.stripe(client_id).forwarded.fetch_add(commands, Relaxed);
    }

    /// Counts a command that failed because its keys were in different slots. Returns true the first time for each command.
    pub(crate) fn count_cross_slot(&self, id: CommandId) -> bool {
        self.stripes[0].commands[id as usize].cross_slot.fetch_add(1, Relaxed);
        !self.has_crossed_slots[id as usize].swap(true, Relaxed)
    }

    /// Returns the counts since the process started, which never fall.
    pub(crate) fn cumulative(&self) -> Counts<'_> {
        Counts { stripes: &self.stripes, baseline: None }
    }

    /// Returns the counts since the last CONFIG RESETSTAT.
    pub(crate) fn since_reset(&self) -> Counts<'_> {
        Counts { stripes: &self.stripes, baseline: self.baseline.load_full() }
    }

    /// Returns the commands, received bytes and sent bytes per second, averaged over the most recent samples.
    pub fn per_second(&self) -> Totals {
        lock(&self.rates).per_second()
    }

    /// Takes a sample for [`Stats::per_second`].
    pub(crate) fn sample(&self, now_us: u64) {
        let counts = self.cumulative();
        let totals = Totals {
            commands: counts.commands_processed(),
            net_in_bytes: counts.net_in_bytes(),
            net_out_bytes: counts.net_out_bytes(),
        };
        lock(&self.rates).sample(now_us, totals);
    }

    /// Makes [`Stats::since_reset`] count from now (CONFIG RESETSTAT).
    pub(crate) fn reset(&self) {
        let baseline = Arc::new(Stripe::new());
        for stripe in &self.stripes {
            lock(&stripe.custom_errors).clear();
            for (sum, counter) in baseline.counters().zip(stripe.counters()) {
                sum.fetch_add(counter.load(Relaxed), Relaxed);
            }
        }
        self.baseline.store(Some(baseline));
        *lock(&self.rates) = Rates::default();
    }
}

/// A view of [`Stats`], whose methods read the current sums.
pub struct Counts<'s> {
    stripes: &'s [Stripe],
    /// What is subtracted from the sums.
    baseline: Option<Arc<Stripe>>,
}

impl<'s> Counts<'s> {
    /// Splits the cumulative counts into those of this node's own clients and those of internal calls, in
    /// that order. Only the numbers and times of calls are told apart.
    pub fn split_by_origin(&self) -> [Counts<'s>; 2] {
        let (of_clients, internal) = self.stripes.split_at(STRIPES);
        [of_clients, internal].map(|stripes| Counts { stripes, baseline: None })
    }

    /// Returns the sum of one counter over the stripes.
    fn sum(&self, counter: impl Fn(&Stripe) -> &AtomicU64) -> u64 {
        let sum: u64 = self.stripes.iter().map(|stripe| counter(stripe).load(Relaxed)).sum();
        sum.saturating_sub(self.baseline.as_ref().map_or(0, |baseline| counter(baseline).load(Relaxed)))
    }

    /// Returns each command that has failed because its keys were in different slots, and how often.
    pub fn cross_slot_errors(&self) -> Vec<(CommandId, u64)> {
        let counted = CommandId::ALL
            .iter()
            .map(|id| (*id, self.sum(|stripe| &stripe.commands[*id as usize].cross_slot)));
        counted.filter(|(_, count)| *count > 0).collect()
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
        let index = id as usize;
        let buckets =
            array::from_fn(|bucket| self.sum(|stripe| &stripe.commands[index].latency.counts()[bucket]));
        Latency::new(buckets, self.sum(|stripe| &stripe.commands[index].nanos))
    }

    /// Returns the number of errors that count against the node's health in a rollout.
    pub fn health_errors(&self) -> u64 {
        self.sum(|stripe| &stripe.health_errors)
    }

    /// Returns the count of each error code that has occurred, in a fixed order. Custom codes are combined as `OTHER`.
    pub fn errors(&self) -> Vec<(&'static str, u64)> {
        let counted = ERROR_CODES
            .iter()
            .enumerate()
            .map(|(index, code)| (*code, self.sum(|stripe| &stripe.errors[index])));
        counted.filter(|(_, count)| *count > 0).collect()
    }

    /// Like [`Counts::errors`], but lists custom codes by name. Users choose those names, so they must not become metric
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
        self.sum(|stripe| &stripe.connections)
    }

    /// Returns the number of connections that were rejected because of a connection limit.
    pub fn connections_rejected(&self) -> u64 {
        self.sum(|stripe| &stripe.rejected_connections)
    }

    /// Returns the number of clients that were disconnected for sending too much without reading their replies.
    pub fn query_buffer_disconnections(&self) -> u64 {
        self.sum(|stripe| &stripe.query_buffer_disconnections)
    }

    /// Returns the number of commands that the proxy has forwarded.
    pub fn forwarded(&self) -> u64 {
        self.sum(|stripe| &stripe.forwarded)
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
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_first_cross_slot_error_of_a_command_is_reported_as_new() {
        let stats = Stats::default();
        let is_new = [CommandId::Mget, CommandId::Mget, CommandId::Exec].map(|id| stats.count_cross_slot(id));
        assert_eq!(is_new, [true, false, true]);
        assert!(stats.since_reset().cross_slot_errors().contains(&(CommandId::Mget, 2)));
        stats.reset();
        assert_eq!(stats.since_reset().cross_slot_errors(), []);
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
        let get = stats.since_reset().command(CommandId::Get);
        assert_eq!(get, CommandTotals { calls: 200, usec: 300, failed: 100, rejected: 0 });
        assert_eq!(stats.since_reset().command(CommandId::Set).rejected, 100);
        assert_eq!(stats.since_reset().errors(), [("MOVED", 100), ("WRONGTYPE", 100), ("OTHER", 100)]);
        assert_eq!(
            (stats.since_reset().error_replies(), stats.since_reset().commands_processed()),
            (300, 200)
        );
        stats.reset();
        assert_eq!((stats.since_reset().error_replies(), stats.since_reset().commands_processed()), (0, 0));
        assert_eq!(stats.since_reset().command(CommandId::Get), CommandTotals::default());
    }

    #[test]
    fn redirects_and_feature_probes_are_not_health_errors() {
        let stats = Stats::default();
        stats.stripe(1).record_error("MOVED 1 a:1");
        stats.stripe(1).record_error("ERR unknown subcommand 'MAINT_NOTIFICATIONS'. Try CLIENT HELP.");
        stats.stripe(2).record_error("ERR syntax error");
        assert_eq!((stats.cumulative().error_replies(), stats.cumulative().health_errors()), (3, 1));
    }

    #[test]
    fn a_reset_leaves_the_cumulative_counts_alone() {
        let stats = Stats::default();
        let count = || {
            stats.stripe(1).record_calls(CommandId::Get, 3, 1_000);
            stats.internal_stripe(1).record_calls(CommandId::Get, 1, 1_000);
            stats.count_connection();
            stats.count_forwarded(1, 2);
        };
        let read = |counts: Counts<'_>| {
            (counts.latency(CommandId::Get).count, counts.connections_received(), counts.forwarded())
        };
        for _ in 0..2 {
            count();
            stats.reset();
        }
        count();
        assert_eq!(read(stats.since_reset()), (4, 1, 2));
        assert_eq!(read(stats.cumulative()), (12, 3, 6));
        assert_eq!(stats.cumulative().split_by_origin().map(|counts| read(counts).0), [9, 3]);
    }
}
