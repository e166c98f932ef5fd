//! The simulated world: machines with disks and clocks that outlive crashes, the processes on them, and the links
//! between them.
//!
//! ```text
//! step: turmoil's tick (network, kernels, clients) --> every process that runs, in random order, for as long
//!       --> processes that gave up on a failing disk are started again
//! ```
//! What can go wrong with it is in [`crate::fault`], one file each.

mod bottleneck;
mod clock;
mod courier;
mod device;
mod host;
mod io;
mod kernel;
mod layout;
mod links;
mod log_disk;
mod operator;
mod orders;
mod panics;
mod process;
mod program;
mod regions;
mod rolling;
mod task_ids;

pub(crate) use bottleneck::Bottleneck;
pub use clock::{SimClock, WorldTime};
pub use courier::Odds;
pub(crate) use host::DAMPING;
pub(crate) use host::DamagedSave;
pub use host::{Fate, Host, HostSpec};
pub use layout::{CacheUse, Layout, LogMode, Transfers};
pub(crate) use links::Cut;
pub(crate) use log_disk::{LogDamage, OnDamage};
pub(crate) use panics::{Panic, expect_panic};
pub(crate) use regions::region_of;
pub use task_ids::alone;

use crate::{oracle::Oracle, workload};
use layout::Map;
use links::Links;
pub(crate) use orders::Order;
use predis_io::DiskFaults;
use predis_meta::Action;
use predis_raft::Published;
use predis_types::{NodeId, Rng, SplitMix64, lock, mix64};
use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
    time::Duration,
};

/// The port that nodes speak RESP on.
pub const RESP_PORT: u16 = 6379;
/// The port of their proxy endpoints.
pub const PROXY_PORT: u16 = 6380;
/// The port that nodes speak gRPC on.
pub const GRPC_PORT: u16 = 7379;
/// The port that nodes serve metrics on.
pub const METRICS_PORT: u16 = 9090;

/// How long messages take, unless a fault has it that they take longer.
pub(crate) const LATENCY: (Duration, Duration) = (Duration::from_micros(200), Duration::from_millis(4));

/// The nodes that there are or were, as a name service lists them to clients.
pub(crate) type Names = Arc<Mutex<Vec<u64>>>;

/// How long after its process gave up a service manager starts it again.
const REVIVE_AFTER: Duration = Duration::from_millis(500);

/// The host name of the machine that all clients are on.
const CLIENTS_HOST: &str = "clients";

/// The host name of a node.
pub fn host_name(node: u64) -> String {
    format!("node-{node}")
}

/// A simulated cluster under test.
pub struct World {
    pub(crate) sim: turmoil::Sim<'static>,
    pub(crate) hosts: BTreeMap<u64, Host>,
    pub(crate) rng: SplitMix64,
    pub(crate) links: Links,
    pub(crate) map: Map,
    time: Arc<WorldTime>,
    names: Names,
    has_clients: bool,
    revive_at: BTreeMap<u64, Duration>,
    operator: operator::Operator,
    rolling: rolling::Rolling,
    clients_done: bool,
    oracle: Arc<Mutex<Oracle>>,
}

impl World {
    /// An empty world; everything in it follows from `seed`.
    pub fn new(seed: u64) -> World {
        let sim = turmoil::Builder::new()
            .rng_seed(mix64(seed))
            .simulation_duration(Duration::from_secs(3600))
            .tick_duration(Duration::from_millis(1))
            .min_message_latency(LATENCY.0)
            .max_message_latency(LATENCY.1)
            .tcp_capacity(1 << 16)
            .enable_random_order()
            .build();
        World {
            sim,
            hosts: BTreeMap::new(),
            rng: SplitMix64::new(mix64(seed ^ 0x776f_726c_6400)),
            links: Links::default(),
            map: Map::default(),
            time: Arc::new(WorldTime::default()),
            names: Names::default(),
            has_clients: false,
            revive_at: BTreeMap::new(),
            operator: operator::Operator::default(),
            rolling: rolling::Rolling::default(),
            clients_done: false,
            oracle: Arc::default(),
        }
    }

    /// What was observed so far.
    pub fn oracle(&self) -> Arc<Mutex<Oracle>> {
        self.oracle.clone()
    }

    /// How long the simulation has run, in simulated time.
    pub fn elapsed(&self) -> Duration {
        self.sim.elapsed()
    }

    /// Says where nodes that are added from now on are.
    pub fn lay_out(&mut self, mut layout: Layout) {
        if layout.is_drawn() {
            layout.regions =
                layout.region_choices[self.rng.below(layout.region_choices.len() as u64) as usize];
        }
        layout.has_short_timeout |= !layout.is_only_stalled && self.rng.below(3) > 0;
        let (least, most) = layout.round_trip_ms;
        let more = if most > least { self.rng.below(most - least + 1) } else { 0 };
        self.map = Map { layout, round_trip_ms: u32::try_from(least + more).unwrap_or_default() };
    }

    /// Adds a node and starts it.
    pub fn add_node(&mut self, spec: HostSpec) {
        let (node, seed) = (spec.node, self.rng.next_u64());
        let mut host = Host::new(spec, seed, self.map, self.time.clone(), self.oracle.clone());
        self.note(format!("clock-drift {node} {} ppm", host.clock().drift_ppm()));
        self.note(format!("clock-skew {node} {} ms", host.clock().wall_offset_ms()));
        self.sim.host(host_name(node), host.kernel());
        if self.map.round_trip_ms > 0 {
            self.hasten_node(node);
        }
        host.start();
        self.hosts.insert(node, host);
        lock(&self.names).push(node);
    }

    /// Adds the clients, which work through RESP, all on one machine: each machine more slows every tick.
    pub fn add_clients(&mut self) {
        let client = |client| {
            workload::client(
                client,
                self.map.layout,
                self.names.clone(),
                self.rng.next_u64(),
                self.oracle.clone(),
            )
        };
        let clients: Vec<_> = workload::clients(&self.map.layout).map(client).collect();
        self.sim.client(CLIENTS_HOST, async {
            let clients: Vec<_> = clients.into_iter().map(tokio::task::spawn_local).collect();
            for client in clients {
                client.await?;
            }
            Ok(())
        });
        self.has_clients = true;
    }

    /// Has an operator ask for something, through whoever leads; what comes of it is for the caller to see.
    pub fn operate(&mut self, action: Action) {
        if let Some(host) = self.leader().and_then(|leader| self.hosts.get(&leader)) {
            host.order(Order::Propose(Box::new(action)));
        }
    }

    /// Has an operator change a setting of the cluster, through whoever leads.
    pub fn set(&mut self, name: &'static str, value: &str) {
        if let Some(host) = self.leader().and_then(|leader| self.hosts.get(&leader)) {
            host.order(Order::Set(name, value.to_owned()));
        }
    }

    /// What the cluster was set up with.
    pub fn layout(&self) -> &Layout {
        &self.map.layout
    }

    /// The region of a node; empty: there are none.
    pub fn region(&self, node: u64) -> &'static str {
        self.map.region(node)
    }

    /// How long a message and its answer take between regions: what the cluster is founded for.
    pub fn round_trip(&self) -> Duration {
        self.map.round_trip()
    }

    /// The nodes that were added, by number.
    pub fn hosts(&self) -> &BTreeMap<u64, Host> {
        &self.hosts
    }

    /// One tick of simulated time.
    ///
    /// # Errors
    /// When a node went down by itself and its disk is not to blame.
    pub fn step(&mut self) -> Result<(), String> {
        let stepped = self.sim.step().map_err(|error| error.to_string());
        let now = self.sim.elapsed();
        self.time.set(now);
        lock(&self.oracle).set_now(now);
        self.clients_done = stepped?;
        let mut order: Vec<u64> = self.hosts.keys().copied().collect();
        for at in (1..order.len()).rev() {
            order.swap(at, self.rng.below(at as u64 + 1) as usize);
        }
        for node in order {
            self.run(node)?;
        }
        while let Some((node, _)) = self.revive_at.iter().find(|(_, at)| **at <= now) {
            let node = *node;
            self.revive_at.remove(&node);
            self.restart(node);
        }
        self.attend();
        self.roll();
        Ok(())
    }

    /// Lets a process run for a tick, and sees to it if it ended.
    fn run(&mut self, node: u64) -> Result<(), String> {
        let Some(host) = self.hosts.get_mut(&node) else { return Ok(()) };
        let Some(exit) = host.run() else { return Ok(()) };
        let (left, stopped) = (host.has_left(), host.is_stopping());
        let has_log_failed = exit.as_ref().is_err_and(|reason| host.log_disk_mut().excuse_exit(reason));
        let was_failed =
            has_log_failed || host.disk_faults() != DiskFaults::default() || host.has_broken_device();
        if stopped && exit.is_ok() {
            host.note_clean_stop();
        }
        self.end_process(node);
        match exit {
            _ if left => self.note(format!("left {node}")),
            Ok(()) if stopped => self.note(format!("stopped {node}")),
            Err(reason) if was_failed => {
                self.note(format!("fail-stop {node} {reason}"));
                self.restart_soon(node);
            }
            Err(reason) => return Err(format!("node {node}: {reason}")),
            Ok(()) => return Err(format!("node {node} ended and has not left")),
        }
        Ok(())
    }

    /// Restarts a node whose process has failed, after the delay of a service manager.
    pub(crate) fn restart_soon(&mut self, node: u64) {
        self.revive_at.insert(node, self.elapsed() + REVIVE_AFTER);
    }

    /// The most advanced cluster metadata that a running node has.
    pub(crate) fn latest_metadata(&self) -> Option<Published> {
        let published = self.hosts.values().filter_map(|host| host.with(|node| node.meta().published()));
        published.max_by_key(|published| published.index)
    }

    /// Whether every client has finished.
    pub fn clients_done(&self) -> bool {
        self.clients_done
    }

    /// The node that leads, by the highest term that a running node knows.
    pub fn leader(&self) -> Option<u64> {
        let leads = |host: &Host| {
            let leadership = host.with(|node| node.meta().leadership())?;
            leadership.is_me.then_some((leadership.term, host.node()))
        };
        self.hosts.values().filter_map(leads).max().map(|(_, node)| node)
    }

    /// The node that is primary of some partition, as the leader knows it; which one `choice` decides.
    pub fn primary(&self, choice: u64) -> Option<u64> {
        let leader = self.hosts.get(&self.leader()?)?;
        let state = leader.with(|node| node.meta().published().state)?;
        let partitions = state.partitions();
        let at = usize::try_from(choice % (partitions.len() as u64).max(1)).ok()?;
        self.host_of(partitions.get(at)?.primary?.node)
    }

    /// Returns true if the node's process is running.
    pub(crate) fn is_running(&self, node: u64) -> bool {
        self.hosts.get(&node).is_some_and(Host::is_running)
    }

    /// The nodes that vote, as the leader knows it.
    pub(crate) fn voters(&self) -> Vec<u64> {
        let leader = self.leader().and_then(|leader| self.hosts.get(&leader));
        let voters = leader.and_then(|host| host.with(|node| node.meta().members().0)).unwrap_or_default();
        voters.into_iter().filter_map(|id| self.host_of(id)).collect()
    }

    /// The regions that there are, each once.
    pub(crate) fn regions(&self) -> Vec<&'static str> {
        let mut regions = self.map.layout.regions.to_vec();
        regions.sort_unstable();
        regions.dedup();
        regions
    }

    /// The number of the node that has this id.
    pub(crate) fn host_of(&self, id: NodeId) -> Option<u64> {
        self.hosts.values().find(|host| host.id() == Some(id)).map(Host::node)
    }

    /// All nodes but one.
    pub(crate) fn others(&self, node: u64) -> Vec<u64> {
        self.hosts.keys().copied().filter(|other| *other != node).collect()
    }

    /// The names of all machines but a node's: other nodes and the clients'.
    pub(crate) fn other_names(&self, node: u64) -> Vec<String> {
        let clients = self.has_clients.then(|| CLIENTS_HOST.to_owned());
        self.others(node).into_iter().map(host_name).chain(clients).collect()
    }

    /// Has a machine gone for good: it is not started again, and clients hear of it no more.
    pub(crate) fn give_up(&mut self, node: u64) {
        lock(&self.names).retain(|name| *name != node);
        if let Some(host) = self.hosts.get_mut(&node) {
            host.give_up();
        }
    }

    /// A number that no node has yet.
    pub fn next_node(&self) -> u64 {
        self.hosts.keys().last().map_or(1, |last| last + 1)
    }

    /// Whether a fault of one of these kinds has fired.
    pub(crate) fn has_fired(&self, kinds: &[&str]) -> bool {
        let oracle = lock(&self.oracle);
        kinds.iter().any(|kind| oracle.faults().contains_key(*kind))
    }

    /// Counts a fault, into the trace too; its first word is its kind.
    pub(crate) fn note(&self, fault: String) {
        lock(&self.oracle).fault(self.sim.elapsed(), fault);
    }
}
