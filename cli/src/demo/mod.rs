//! Runs `predis demo` on three real nodes in this process. The demo itself is in [`predis_demo`].
//!
//! The nodes boot one after another, each with its own seeded random number generator, and the cluster settles after
//! each one. The same seed therefore gives the same partition placement.

mod console;
#[cfg(test)]
mod tests;

use crate::local::{self, LocalNode, Ports};
use crate::server::data_dir_failure;
use anyhow::Context;
use predis_cli_common::failure::Failure;
use predis_demo::{
    DemoArgs, DistinctTicks,
    cluster::{Cluster, Console, Host, Lost, NODES, NodeSnapshot, NodeState, Observer, Settings, Snapshot},
};
use predis_node::{BootstrapConfig, Running, Start, Status, config::DEFAULT_GROUP, system::SystemClock};
use predis_proto::admin::{SetConfigRequest, config_client::ConfigClient};
use predis_types::{Clock, PartitionCount, SplitMix64, TenantId, lock, mix64};
use std::time::Duration;
use std::{
    path::Path,
    sync::{Arc, Mutex},
};
use tempfile::TempDir;
use tokio::runtime::Runtime;

/// The connection limit of each node.
const CLIENTS: usize = 256;

/// The timeout for changing a cluster setting.
const SET_TIMEOUT: Duration = Duration::from_secs(30);

/// The default tenant, which unauthenticated clients use.
const TENANT: TenantId = TenantId(0);

/// Runs the demo.
pub(crate) fn run(args: &DemoArgs) -> Result<(), Failure> {
    predis_demo::run(args, &InProcess)
}

/// Hosts the demo's nodes in this process.
struct InProcess;

impl Host for InProcess {
    fn boot(
        &self,
        settings: &Settings,
        runtime: &Runtime,
        on_ready: &mut dyn FnMut(&str),
    ) -> Result<Box<dyn Cluster>, Failure> {
        Ok(Box::new(LocalCluster::boot(settings, runtime, on_ready)?))
    }

    fn clock(&self) -> Arc<dyn Clock> {
        Arc::new(SystemClock)
    }

    fn open_console(&self, admin_addr: String, port: Option<u16>) -> Result<Box<dyn Console>, Failure> {
        Ok(Box::new(console::LocalConsole::open(admin_addr, port)?))
    }
}

/// The nodes that are still running, and their temporary data directory.
struct LocalCluster {
    nodes: Vec<LocalNode>,
    names: Vec<String>,
    observer: Arc<LocalObserver>,
    settings: Settings,
    directory: TempDir,
}

impl LocalCluster {
    /// Boots the nodes and calls `ready` with the name of each one that has come up.
    fn boot(
        settings: &Settings,
        runtime: &Runtime,
        mut ready: impl FnMut(&str),
    ) -> Result<LocalCluster, Failure> {
        let directory = tempfile::Builder::new().prefix("predis-demo-").tempdir();
        let directory = directory.context("cannot create a temporary directory").map_err(Failure::failed)?;
        let mut nodes: Vec<LocalNode> = Vec::new();
        let names: Vec<String> = (1..=NODES).map(|number| format!("node-{number}")).collect();
        for (number, name) in (1..).zip(&names) {
            let seed = nodes.first().map(|founder| founder.node().addresses().grpc.clone());
            nodes.push(boot(
                settings,
                directory.path(),
                NodeIdentity { number, name, group: DEFAULT_GROUP },
                seed,
            )?);
            runtime.block_on(local::settled(&nodes)).map_err(Failure::failed)?;
            ready(name);
        }
        if settings.replication_factor == 1 {
            runtime.block_on(restart_lost_partitions_at_once(&nodes[0]))?;
        }
        let member = |(node, name): (&LocalNode, &String)| Member {
            name: name.clone(),
            addr: Mutex::new(node.node().addresses().resp.clone()),
            status: Mutex::new(Some(node.node().status().clone())),
        };
        let observer = LocalObserver { members: nodes.iter().zip(&names).map(member).collect() };
        Ok(LocalCluster { nodes, names, observer: Arc::new(observer), settings: settings.clone(), directory })
    }

    /// Boots a node that joins the running cluster.
    fn join(&mut self, identity: NodeIdentity) -> Result<&LocalNode, Failure> {
        let node = boot(&self.settings, self.directory.path(), identity, Some(self.observer.admin_addr()))?;
        self.names.push(identity.name.to_owned());
        self.nodes.push(node);
        Ok(&self.nodes[self.nodes.len() - 1])
    }
}

impl Cluster for LocalCluster {
    fn observer(&self) -> Arc<dyn Observer> {
        self.observer.clone()
    }

    fn kill(&mut self, index: usize) -> Lost {
        let member = &self.observer.members[index];
        let status = lock(&member.status).take();
        let running = status.and_then(|status| status.running());
        let lost = running.map_or_else(Lost::default, |running| {
            let engine = &running.serving.engine;
            Lost { partitions: engine.partitions.served().len(), keys: engine.memory.stats(TENANT).keys }
        });
        if let Some(at) = self.names.iter().position(|name| *name == member.name) {
            self.names.remove(at);
            self.nodes.remove(at).kill();
        }
        lost
    }

    fn restart(&mut self, index: usize) -> Result<(), Failure> {
        let observer = self.observer.clone();
        let member = &observer.members[index];
        let node = self
            .join(NodeIdentity { number: index as u64 + 1, name: &member.name, group: DEFAULT_GROUP })?
            .node();
        *lock(&member.addr) = node.addresses().resp.clone();
        *lock(&member.status) = Some(node.status().clone());
        Ok(())
    }

    fn add_node(&mut self, name: &str, group: &str) -> Result<(), Failure> {
        let number = (NODES + self.nodes.len()) as u64;
        self.join(NodeIdentity { number, name, group }).map(drop)
    }

    fn stop(self: Box<Self>) {
        // Stop the first node last: it is usually the Raft leader, so no election is needed. The data directories are
        // temporary, so a failed save costs nothing.
        self.nodes.into_iter().rev().map(LocalNode::stop).for_each(drop);
    }
}

/// Sets `lost-after` to 0. Without replicas the killed node never returns, so there is no reason to wait for its data.
async fn restart_lost_partitions_at_once(node: &LocalNode) -> Result<(), Failure> {
    let request = SetConfigRequest { name: "lost-after".to_owned(), value: Some("0".to_owned()) };
    let set = |channel| async move { ConfigClient::new(channel).set(request).await };
    let reply = node.node().meta().channels().call(&node.node().addresses().grpc, SET_TIMEOUT, set).await;
    reply.map(drop).context("cannot set lost-after").map_err(Failure::failed)
}

/// What distinguishes one node from the others.
#[derive(Clone, Copy)]
struct NodeIdentity<'a> {
    /// Varies the seed of the node's random number generator.
    number: u64,
    name: &'a str,
    group: &'a str,
}

/// Boots a node that joins through the gRPC address `seed`, or else bootstraps the cluster.
fn boot(
    settings: &Settings,
    directory: &Path,
    NodeIdentity { number, name, group }: NodeIdentity,
    seed: Option<String>,
) -> Result<LocalNode, Failure> {
    let any = || "127.0.0.1:0".to_owned();
    let ports = Ports { listen: any(), proxy: None, grpc: any(), metrics: any() };
    let start = match seed {
        None => Start::Bootstrap(BootstrapConfig {
            policy: settings.policy.name().to_owned(),
            copies: settings.replication_factor,
            ..BootstrapConfig::default()
        }),
        Some(seed) => Start::Join(vec![seed]),
    };
    let mut config = local::config(name.to_owned(), ports, Some(settings.memory_bytes), CLIENTS, start);
    config.group = group.to_owned();
    let mut io = predis_node::system::open(&directory.join(name)).map_err(data_dir_failure)?;
    io.rng = Mutex::new(Box::new(SplitMix64::new(mix64(settings.seed ^ mix64(number)))));
    if settings.distinct_ticks {
        io.clock = Arc::new(DistinctTicks::new(io.clock));
    }
    LocalNode::boot(config, io)
}

/// Reads the state of the in-process nodes while they serve requests.
struct LocalObserver {
    members: Vec<Member>,
}

struct Member {
    name: String,
    /// The RESP address, which changes with a restart.
    addr: Mutex<String>,
    /// `None` once the node has been killed.
    status: Mutex<Option<Arc<Status>>>,
}

impl LocalObserver {
    fn alive(&self) -> impl Iterator<Item = Arc<Status>> + '_ {
        let status = |member: &Member| lock(&member.status).clone();
        self.members.iter().filter_map(status)
    }

    fn running(&self) -> impl Iterator<Item = Arc<Running>> + '_ {
        self.alive().filter_map(|status| status.running())
    }
}

impl Observer for LocalObserver {
    fn addrs(&self) -> Vec<String> {
        self.members.iter().map(|member| lock(&member.addr).clone()).collect()
    }

    fn name(&self, index: usize) -> &str {
        &self.members[index].name
    }

    fn admin_addr(&self) -> String {
        let alive = self.alive().next();
        alive.and_then(|status| status.meta().address(status.node())).unwrap_or_default()
    }

    fn drive_learning(&self) {
        self.running().for_each(|running| running.serving.engine.memory.enable_manual_learning());
    }

    fn learn(&self) {
        self.running().for_each(|running| running.serving.engine.memory.learn(Default::default()));
    }

    fn models_are_applied(&self) -> bool {
        let newest = self.alive().map(|status| status.meta().published()).max_by_key(|known| known.index);
        newest.is_none_or(|newest| {
            self.running().all(|running| {
                let agreed = running.serving.model_cache.of_tenant(&newest.state, TENANT);
                running.serving.engine.memory.active_models(TENANT).is_some_and(|now| *now.models == agreed)
            })
        })
    }

    fn snapshot(&self) -> Snapshot {
        let partitions = usize::from(PartitionCount::default().get());
        let mut snapshot = Snapshot { served_by: vec![None; partitions], ..Snapshot::default() };
        for (index, member) in self.members.iter().enumerate() {
            let status = lock(&member.status).clone();
            snapshot.nodes.push(member.snapshot(status.as_deref()));
            let Some(status) = status else { continue };
            let state = status.meta().published().state;
            snapshot.lost =
                snapshot.lost.max(state.partitions().iter().map(|partition| partition.lost).sum());
            let mine = state.node(status.node());
            snapshot.disturbed |= mine.is_some_and(|mine| !mine.is_up() || mine.incarnation.0 > 1);
            let Some(running) = status.running() else { continue };
            // A node publishes its topology only after it has applied the whole placement.
            let topology = running.serving.topology.load();
            for (partition, _) in running.serving.engine.partitions.served() {
                if let Some(served) = snapshot.served_by.get_mut(usize::from(partition.0))
                    && topology.owners[usize::from(partition.0)].primary == Some(status.node())
                {
                    *served = Some(index);
                    snapshot.nodes[index].partitions += 1;
                }
            }
        }
        snapshot
    }
}

impl Member {
    fn snapshot(&self, status: Option<&Status>) -> NodeSnapshot {
        let running = status.and_then(Status::running);
        let state = match (status, &running) {
            (None, _) => NodeState::Killed,
            (Some(_), None) => NodeState::NoLease,
            (Some(_), Some(running)) if !running.serving.lease.is_valid() => NodeState::NoLease,
            (Some(status), Some(_)) if status.meta().leadership().is_me => NodeState::Leader,
            (Some(_), Some(_)) => NodeState::Serving,
        };
        let engine = running.as_ref().map(|running| &running.serving.engine);
        let budget = engine.and_then(|engine| engine.memory.budget(TENANT));
        NodeSnapshot {
            name: self.name.clone(),
            addr: lock(&self.addr).clone(),
            state,
            partitions: 0,
            keys: engine.map_or(0, |engine| engine.memory.stats(TENANT).keys),
            used_bytes: budget.map_or(0, |budget| budget.used_bytes),
            limit_bytes: budget.and_then(|budget| budget.limit_bytes).unwrap_or(0),
        }
    }
}
