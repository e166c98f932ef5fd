//! The interface between the demo and the cluster that it runs against.
//!
//! The `predis` binary implements these traits with in-process nodes. This crate therefore does not depend on the node
//! and compiles in parallel with it. Nodes are identified by their index, from 0 to [`NODES`] - 1.

use predis_cli_common::failure::Failure;
use predis_policy::PolicyKind;
use predis_types::Clock;
use std::sync::Arc;
use tokio::runtime::Runtime;

/// The number of nodes in the demo cluster.
pub const NODES: usize = 3;

/// The settings that the cluster is started with.
#[derive(Clone)]
pub struct Settings {
    /// The eviction policy.
    pub policy: PolicyKind,
    /// The memory budget of each node.
    pub memory_bytes: u64,
    /// How many nodes store each partition.
    pub replication_factor: u8,
    /// Seeds the nodes' random number generators, so that partition placement is reproducible.
    pub seed: u64,
    /// Whether the nodes use a [`DistinctTicks`](crate::DistinctTicks) clock.
    pub distinct_ticks: bool,
}

/// What the demo needs from the program that hosts it.
pub trait Host {
    /// Starts a cluster and waits until it serves every slot. Calls `on_ready` with the name of each node as it comes up.
    fn boot(
        &self,
        settings: &Settings,
        runtime: &Runtime,
        on_ready: &mut dyn FnMut(&str),
    ) -> Result<Box<dyn Cluster>, Failure>;

    /// Returns the system clock, which the trainer of the live demo uses.
    fn clock(&self) -> Arc<dyn Clock>;

    /// Serves the web console, with example prices, for the cluster whose gRPC address is `admin_addr`. Without a `port`,
    /// it uses the usual one or any free one.
    fn open_console(&self, admin_addr: String, port: Option<u16>) -> Result<Box<dyn Console>, Failure>;
}

/// A running web console.
pub trait Console {
    /// Returns its URL, without a trailing slash.
    fn url(&self) -> &str;

    /// Stops it and deletes its history.
    fn close(self: Box<Self>);
}

/// A running cluster.
pub trait Cluster {
    /// Returns a handle through which any thread can inspect the cluster.
    fn observer(&self) -> Arc<dyn Observer>;

    /// Kills a node without a graceful shutdown and returns what it was serving.
    fn kill(&mut self, index: usize) -> Lost;

    /// Starts a killed node again, from its data directory. It returns before the node has caught up.
    fn restart(&mut self, index: usize) -> Result<(), Failure>;

    /// Starts a further node in another group, as the target of a rollout. The [`Observer`] does not cover it.
    fn add_node(&mut self, name: &str, group: &str) -> Result<(), Failure>;

    /// Stops the remaining nodes.
    fn stop(self: Box<Self>);
}

/// Inspects the nodes while they serve requests, and paces their learning in a headless run.
pub trait Observer: Send + Sync {
    /// Returns the RESP addresses of all nodes, by index.
    fn addrs(&self) -> Vec<String>;

    /// Returns the name of a node.
    fn name(&self, index: usize) -> &str;

    /// Returns the gRPC address of a live node.
    fn admin_addr(&self) -> String;

    /// Turns off background learning: from now on the nodes learn only when [`Observer::learn`] is called.
    fn drive_learning(&self);

    /// Makes every node learn from the requests since the previous call.
    fn learn(&self);

    /// Returns true if every node uses the models that the newest cluster metadata names.
    fn models_are_applied(&self) -> bool;

    /// Returns the current state of every node.
    fn snapshot(&self) -> Snapshot;
}

/// What a node was serving when it was killed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Lost {
    /// The number of partitions.
    pub partitions: usize,
    /// The number of keys in those partitions.
    pub keys: u64,
}

impl Lost {
    /// Returns the journal entry for the kill.
    pub(crate) fn describe(&self, node: &str) -> String {
        format!("killed {node}, which held {} partitions and {} keys", self.partitions, self.keys)
    }
}

/// The state of the cluster at one moment.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Snapshot {
    /// The nodes, by index.
    pub nodes: Vec<NodeSnapshot>,
    /// For each partition, the index of the node that serves it, or `None` if no node does.
    pub served_by: Vec<Option<usize>>,
    /// How many times a partition was lost and restarted empty.
    pub lost: u64,
    /// Whether a node that was not killed has been declared dead.
    pub disturbed: bool,
}

impl Snapshot {
    /// Returns true if every slot is served.
    pub(crate) fn all_slots_served(&self) -> bool {
        self.served_by.iter().all(Option::is_some)
    }

    /// Returns the number of partitions that each node serves.
    pub fn placement(&self) -> Vec<usize> {
        self.nodes.iter().map(|node| node.partitions).collect()
    }
}

/// The state of one node at one moment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeSnapshot {
    /// The node's name.
    pub name: String,
    /// The node's RESP address.
    pub addr: String,
    /// Whether the node is serving.
    pub state: NodeState,
    /// The number of partitions that the node serves.
    pub partitions: usize,
    /// The number of keys on the node.
    pub keys: u64,
    /// The memory that the keys use.
    pub used_bytes: u64,
    /// The node's memory budget, or 0 if it is not running.
    pub limit_bytes: u64,
}

/// Whether a node is serving.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NodeState {
    /// The node is serving and is the Raft leader.
    Leader,
    /// The node is serving.
    Serving,
    /// The node does not hold a lease, so it is not serving.
    NoLease,
    /// The node was killed.
    Killed,
}
