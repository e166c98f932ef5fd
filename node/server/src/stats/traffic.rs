//! Counts what this node's clients see on each partition, for the health gate of rollouts.
//!
//! A command counts on the node to which the client sent it, so the failures and delays of forwarding are included. Errors are
//! always counted, because the gate needs to know which of them an application causes anyway. Successful commands are counted only
//! during a rollout.

use crate::{
    Server, access::auth, connection::Connection, error, pipeline::routing::Location, stats::error_code,
};
use predis_engine::OwnedCommand;
use predis_rollout::{PartitionTraffic, Rollout, SLOW_BUCKETS, Traffic, slow_bucket};
use predis_types::{PartitionCount, PartitionId, Secret, key_slot};
use smallvec::SmallVec;
use std::sync::{
    OnceLock,
    atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
};

/// The error codes that say nothing about a node's health: redirects, and mistakes that only a client can make.
const HARMLESS_ERRORS: [&str; 5] = ["MOVED", "WOULDBLOCK", "CROSSSLOT", "WRONGTYPE", "EXECABORT"];

/// The error codes that mean that a partition is not served.
const OUTAGE_ERRORS: [&str; 6] = ["AMBIGUOUS", "CLUSTERDOWN", "LOADING", "MISCONF", "NOREPLICAS", "TRYAGAIN"];

/// A command on more partitions than this counts only for the first ones.
const MAX_PARTITIONS: usize = 16;

/// The partitions of one command.
pub(crate) type Route = SmallVec<PartitionId, 4>;

#[derive(Default)]
struct Counters {
    calls: AtomicU64,
    errors: AtomicU64,
    outages: AtomicU64,
    slow: [AtomicU64; SLOW_BUCKETS],
}

/// The counters of one process.
#[derive(Default)]
pub(crate) struct TrafficCounters {
    is_rollout_active: AtomicBool,
    /// The index of the metadata from which `is_rollout_active` was read, so that the rollout is not parsed on every tick.
    metadata_index: AtomicU64,
    /// Allocated on first use, because a cluster without errors or rollouts never needs them.
    partitions: OnceLock<Box<[Counters]>>,
    unrouted: Counters,
}

impl TrafficCounters {
    fn of(&self, partition: PartitionId, count: PartitionCount) -> &Counters {
        let all = self.partitions.get_or_init(|| count.iter().map(|_| Counters::default()).collect());
        all.get(usize::from(partition.0)).unwrap_or(&self.unrouted)
    }
}

impl Server {
    /// Starts or stops counting successful commands, depending on whether a rollout is active.
    pub(crate) fn follow_rollout(&self) {
        let published = self.context.meta.published();
        if self.stats.traffic.metadata_index.swap(published.index, Relaxed) != published.index {
            let is_active = Rollout::of(&published.state).is_some_and(|last| !last.is_over());
            self.stats.traffic.is_rollout_active.store(is_active, Relaxed);
        }
    }

    /// Returns what this node's clients have seen.
    pub fn traffic(&self) -> Traffic {
        let counters = &self.stats.traffic;
        let read = |counters: &Counters| PartitionTraffic {
            calls: counters.calls.load(Relaxed),
            errors: counters.errors.load(Relaxed),
            outages: counters.outages.load(Relaxed),
            slow: counters.slow.each_ref().map(|count| count.load(Relaxed)),
        };
        let partitions = (0..).zip(counters.partitions.get().into_iter().flatten().map(read));
        let unrouted = read(&counters.unrouted);
        let [of_clients, _] = self.stats().split_by_origin();
        Traffic {
            lifetime_calls: of_clients.commands_processed(),
            partitions: partitions.filter(|(_, traffic)| *traffic != PartitionTraffic::default()).collect(),
            unrouted_errors: unrouted.errors,
            unrouted_outages: unrouted.outages + self.stats().connections_rejected(),
        }
    }

    /// Returns a token with which the Raft leader can probe the client address, unless clients need none.
    pub fn issue_probe_token(&self) -> Option<Secret> {
        if auth::anonymous(&self.context).is_some() {
            return None;
        }
        let mut bits = [0; 32];
        predis_net::fill_random(&mut bits).ok()?;
        let token = Secret::token(&bits);
        self.context.access.allow_probe(token.digest());
        Some(token)
    }
}

/// Returns true if an error reply says nothing about a node's health.
pub(crate) fn is_harmless(message: &str) -> bool {
    HARMLESS_ERRORS.contains(&error_code(message)) || is_feature_probe(message)
}

/// Returns true if an error only says that a CLIENT subcommand does not exist. Libraries try optional ones on every new connection,
/// and a rollout makes them open connections to the new nodes.
fn is_feature_probe(message: &str) -> bool {
    message.starts_with("ERR unknown subcommand ") && message.ends_with("Try CLIENT HELP.")
}

impl Connection {
    /// Returns true if successful commands on this connection are counted.
    #[inline]
    pub(crate) fn counts_traffic(&self) -> bool {
        self.server.stats.traffic.is_rollout_active.load(Relaxed) && !self.session.is_from_proxy.load(Relaxed)
    }

    /// Returns the partitions of the keys of `commands` during a rollout. At other times that is not worth its cost, and the
    /// route is only `known`.
    pub(crate) fn route_of(&self, known: Option<PartitionId>, commands: &[OwnedCommand]) -> Route {
        let mut route: Route = known.into_iter().collect();
        for OwnedCommand { spec, args } in commands.iter().filter(|_| self.counts_traffic()) {
            for index in spec.keys_of(args).take(MAX_PARTITIONS) {
                let partition = Location::of_slot(self, key_slot(&args[index])).partition;
                if route.len() < MAX_PARTITIONS && !route.contains(&partition) {
                    route.push(partition);
                }
            }
        }
        route
    }

    /// Counts a command or a transaction on `route` that took `nanos`.
    #[inline]
    pub(crate) fn count_call(&self, route: &[PartitionId], nanos: u64) {
        if self.counts_traffic() {
            for counters in route.iter().map(|partition| self.counters(*partition)) {
                counters.calls.fetch_add(1, Relaxed);
                if let Some(bucket) = slow_bucket(nanos / 1000) {
                    counters.slow[bucket].fetch_add(1, Relaxed);
                }
            }
        }
    }

    /// Counts an error reply for the partitions in [`Connection::route`]. A rejected command is also counted as a call.
    #[cold]
    pub(crate) fn count_error(&self, message: &str, is_rejection: bool) {
        let message = error::cause(message);
        if is_harmless(message) || self.session.is_from_proxy.load(Relaxed) {
            return;
        }
        let is_outage =
            OUTAGE_ERRORS.contains(&error_code(message)) || message.starts_with(crate::proxy::FAILURE_PREFIX);
        let unrouted = self.route.is_empty().then_some(&self.server.stats.traffic.unrouted);
        for counters in self.route.iter().map(|partition| self.counters(*partition)).chain(unrouted) {
            if is_outage { &counters.outages } else { &counters.errors }.fetch_add(1, Relaxed);
        }
        if is_rejection {
            self.count_call(&self.route, 0);
        }
    }

    fn counters(&self, partition: PartitionId) -> &Counters {
        self.server.stats.traffic.of(partition, self.server.context.engine.partitions.count())
    }
}
