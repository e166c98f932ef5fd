//! Runs nodes inside this process, for `predis up` and `predis demo`. Each node has its own runtime, as it would in a
//! process of its own.

use crate::server::{boot_failure, profile};
use anyhow::anyhow;
use predis_cli_common::failure::Failure;
use predis_node::{
    Io, Node, NodeConfig, Start, config::DEFAULT_QUERY_BUFFER_BYTES, is_settled, system::SystemClock,
};
use predis_runtime::{allocator, threads};
use predis_types::Clock;
use std::time::Duration;
use tokio::runtime::Runtime;

/// How often it is looked whether the cluster is up.
const LOOK_EVERY: Duration = Duration::from_millis(20);

/// How long the cluster may take to come up.
const READY_LIMIT: Duration = Duration::from_secs(60);

/// How long threads may take to end once the node has stopped.
const THREADS_LIMIT: Duration = Duration::from_secs(1);

/// Where a node listens.
pub(crate) struct Ports {
    /// `host:port` for clients.
    pub(crate) listen: String,
    /// `host:port` for clients that know nothing of clusters, if there is one.
    pub(crate) proxy: Option<String>,
    /// `host:port` for members and operators.
    pub(crate) grpc: String,
    /// `host:port` for metrics and health.
    pub(crate) metrics: String,
}

/// What a node on this machine is told.
pub(crate) fn config(
    name: String,
    ports: Ports,
    memory_bytes: Option<u64>,
    max_clients: usize,
    start: Start,
) -> NodeConfig {
    NodeConfig {
        name,
        commit: crate::version::commit(),
        listen: ports.listen,
        grpc: ports.grpc,
        metrics: ports.metrics,
        advertise: Default::default(),
        group: predis_node::config::DEFAULT_GROUP.to_owned(),
        zone: String::new(),
        region: String::new(),
        weight: 100,
        memory_bytes,
        host_memory_bytes: None,
        tls: None,
        start,
        max_clients,
        timeout_s: 0,
        query_buffer_bytes: DEFAULT_QUERY_BUFFER_BYTES,
        client_memory_limit: predis_node::config::ClientMemoryLimit::Automatic,
        exposed: false,
        proxy_listen: ports.proxy,
        profile: profile(),
        access: Default::default(),
        standalone: None,
    }
}

/// A node and the threads it runs on.
pub(crate) struct LocalNode {
    runtime: Runtime,
    node: Node,
}

impl LocalNode {
    /// Boots a node on threads of its own, which have its name.
    pub(crate) fn boot(mut config: NodeConfig, io: Io) -> Result<LocalNode, Failure> {
        config.access = crate::server::access::with_internal_token()?;
        let began_small = allocator::begin_small();
        let runtime = threads::start(&config.name).map_err(Failure::failed)?;
        let node = runtime.block_on(predis_node::boot(config, io)).map_err(boot_failure)?;
        runtime.spawn(allocator::tend(node.status().clone(), began_small));
        Ok(LocalNode { runtime, node })
    }

    /// The node.
    pub(crate) fn node(&self) -> &Node {
        &self.node
    }

    /// Drops its threads with all that they are doing: it says goodbye to nobody and nothing of it runs on.
    pub(crate) fn kill(self) {
        self.runtime.shutdown_background();
        drop(self.node);
    }

    /// Stops as a node stops that was asked to.
    pub(crate) fn stop(self) -> Result<(), Failure> {
        let saved = self.runtime.block_on(self.node.shutdown());
        self.runtime.shutdown_timeout(THREADS_LIMIT);
        saved.map_err(|error| Failure::failed(anyhow!("keys cannot be saved: {error}")))
    }
}

/// Waits until every node serves and every partition is where it should be.
pub(crate) async fn settled(nodes: &[LocalNode]) -> anyhow::Result<()> {
    let missing = || {
        for LocalNode { node, .. } in nodes {
            if let Err(missing) = node.ready() {
                return Some(format!("{}: {missing}", node.addresses().resp));
            }
            let state = node.meta().published().state;
            if state.nodes().len() < nodes.len() {
                return Some("not all nodes have joined".to_owned());
            }
            if !is_settled(&state, &profile().damping, SystemClock.wall_ms()) {
                return Some("partitions are still being assigned".to_owned());
            }
        }
        None
    };
    let looking = async {
        while missing().is_some() {
            tokio::time::sleep(LOOK_EVERY).await;
        }
    };
    let waited = tokio::time::timeout(READY_LIMIT, looking).await;
    waited.map_err(|_| {
        anyhow!("the cluster did not become ready within {READY_LIMIT:?}: {}", missing().unwrap_or_default())
    })
}
