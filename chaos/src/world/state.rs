//! The state of the world: adds nodes and clients, starts and stops processes, and answers queries about the cluster.

use super::{admin::AdminRequest, clock::WorldTime, host::Host, links::Links};
use crate::{
    address::{Names, host_name},
    layout::{HostSpec, LATENCY, Layout, ResolvedLayout},
    oracle::Oracle,
    workload,
};
use predis_meta::Action;
use predis_raft::Published;
use predis_types::{NodeId, Rng, SplitMix64, lock, mix64};
use std::{
    collections::{BTreeMap, VecDeque},
    sync::{Arc, Mutex},
    time::Duration,
};

/// The delay before the service manager restarts a failed process.
const RESTART_DELAY: Duration = Duration::from_millis(500);

/// The host name of the machine that all clients are on.
const CLIENTS_HOST: &str = "clients";

/// A simulated cluster under test.
pub struct World {
    pub(crate) sim: turmoil::Sim<'static>,
    pub(crate) hosts: BTreeMap<u64, Host>,
    pub(crate) rng: SplitMix64,
    pub(crate) links: Links,
    pub(crate) map: ResolvedLayout,
    pub(super) time: Arc<WorldTime>,
    names: Names,
    has_clients: bool,
    pub(super) restart_at: BTreeMap<u64, Duration>,
    pub(super) operator: Operator,
    pub(super) rolling: Rolling,
    pub(super) clients_done: bool,
    pub(super) oracle: Arc<Mutex<Oracle>>,
}

/// What the operator remembers.
#[derive(Debug, Default)]
pub(super) struct Operator {
    pub(super) polled_at: Duration,
    /// When partitions began to wait, or when the operator last decided about them.
    pub(super) waiting_since: Option<Duration>,
    /// The number of recoveries. Each tries the next region, which may have replicas that the last one lacked.
    pub(super) recoveries: usize,
}

/// How far the restart has come.
#[derive(Debug, Default)]
pub(super) struct Rolling {
    pub(super) remaining: VecDeque<u64>,
    pub(super) step: Option<Step>,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Step {
    Stopping(u64),
    Starting(u64),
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
            map: ResolvedLayout::default(),
            time: Arc::new(WorldTime::default()),
            names: Names::default(),
            has_clients: false,
            restart_at: BTreeMap::new(),
            operator: Operator::default(),
            rolling: Rolling::default(),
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

    /// Sets the layout for nodes that are added later, and makes its random choices.
    pub fn lay_out(&mut self, mut layout: Layout) {
        if layout.is_drawn() {
            layout.regions =
                layout.region_choices[self.rng.below(layout.region_choices.len() as u64) as usize];
        }
        layout.has_short_timeout |= !layout.is_only_stalled && self.rng.below(3) > 0;
        let (least, most) = layout.round_trip_ms;
        let more = if most > least { self.rng.below(most - least + 1) } else { 0 };
        self.map = ResolvedLayout { layout, round_trip_ms: u32::try_from(least + more).unwrap_or_default() };
    }

    /// Adds a node and starts it.
    pub fn add_node(&mut self, spec: HostSpec) {
        let (node, seed) = (spec.node, self.rng.next_u64());
        let mut host = Host::new(spec, seed, self.map, self.time.clone(), self.oracle.clone());
        self.record_fault(format!("clock-drift {node} {} ppm", host.clock().drift_ppm()));
        self.record_fault(format!("clock-skew {node} {} ms", host.clock().wall_offset_ms()));
        self.sim.host(host_name(node), host.kernel());
        if self.map.round_trip_ms > 0 {
            self.reset_node_latency(node);
        }
        host.start();
        self.hosts.insert(node, host);
        lock(&self.names).push(node);
    }

    /// Starts the clients. They share one machine, because each additional machine slows every tick.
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

    /// Proposes a metadata change on the Raft leader, without waiting for the result.
    pub fn operate(&mut self, action: Action) {
        if let Some(host) = self.leader_host() {
            host.submit(AdminRequest::Propose(Box::new(action)));
        }
    }

    /// Changes a cluster setting through the Raft leader.
    pub fn set(&mut self, name: &'static str, value: &str) {
        if let Some(host) = self.leader_host() {
            host.submit(AdminRequest::Set(name, value.to_owned()));
        }
    }

    /// What the cluster was set up with.
    pub fn layout(&self) -> &Layout {
        &self.map.layout
    }

    /// The region of a node, which is empty if the layout has none.
    pub fn region(&self, node: u64) -> &'static str {
        self.map.region(node)
    }

    /// The round trip between regions.
    pub fn round_trip(&self) -> Duration {
        self.map.round_trip()
    }

    /// The nodes that were added, by number.
    pub fn hosts(&self) -> &BTreeMap<u64, Host> {
        &self.hosts
    }

    /// Restores the normal latency between two nodes.
    pub fn reset_latency(&mut self, a: u64, b: u64) {
        let (least, most) = self.map.latency(a, b);
        self.sim.set_link_latency(host_name(a), host_name(b), least);
        self.sim.set_link_max_message_latency(host_name(a), host_name(b), most);
    }

    /// Restores the normal latency of all links of a node.
    pub fn reset_node_latency(&mut self, node: u64) {
        for other in self.others(node) {
            self.reset_latency(node, other);
        }
    }

    /// Tells a node to stop.
    pub fn stop(&mut self, node: u64) {
        if let Some(host) = self.hosts.get_mut(&node).filter(|host| host.is_running()) {
            host.tell_to_stop();
            self.record_fault(format!("stop {node}"));
        }
    }

    /// Ends a process, and closes its connections as its machine's operating system does.
    pub(crate) fn end_process(&mut self, node: u64) {
        if let Some(host) = self.hosts.get_mut(&node) {
            host.stop(u64::MAX);
            self.sim.crash(host_name(node));
            self.sim.bounce(host_name(node));
        }
    }

    /// Starts a node that does not run, unless it has left its cluster or is gone for good.
    pub fn restart(&mut self, node: u64) {
        let is_down = |host: &&mut Host| !host.is_running() && !host.has_left() && !host.is_given_up();
        if let Some(host) = self.hosts.get_mut(&node).filter(is_down) {
            if !host.is_on() {
                self.sim.bounce(host_name(node));
            }
            host.start();
            self.record_fault(format!("restart {node}"));
        }
    }

    /// Restarts a node whose process has failed, after the delay of a service manager.
    pub(crate) fn restart_soon(&mut self, node: u64) {
        self.restart_at.insert(node, self.elapsed() + RESTART_DELAY);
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

    /// The running Raft leader with the highest term.
    pub fn leader(&self) -> Option<u64> {
        let leads = |host: &Host| {
            let leadership = host.with(|node| node.meta().leadership())?;
            leadership.is_me.then_some((leadership.term, host.node()))
        };
        self.hosts.values().filter_map(leads).max().map(|(_, node)| node)
    }

    /// The machine of the Raft leader.
    pub(super) fn leader_host(&self) -> Option<&Host> {
        self.hosts.get(&self.leader()?)
    }

    /// The primary of the partition that `choice` selects, according to the leader.
    pub fn primary(&self, choice: u64) -> Option<u64> {
        let leader = self.leader_host()?;
        let state = leader.metadata()?;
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
        let leader = self.leader_host();
        let voters = leader.and_then(|host| host.with(|node| node.meta().members().0)).unwrap_or_default();
        voters.into_iter().filter_map(|id| self.host_of(id)).collect()
    }

    /// The distinct regions, sorted.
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

    /// Removes a machine permanently: it is never restarted, and clients no longer discover it.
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

    /// Counts a fault and adds it to the trace. Its first word is its kind.
    pub(crate) fn record_fault(&self, fault: String) {
        lock(&self.oracle).fault(self.sim.elapsed(), fault);
    }
}
