//! The state that a node rebuilds whenever it starts or rejoins: the parts that the RESP server uses, and those that only the
//! background tasks use.

use crate::{agent::ModelCache, replication::IncomingTransfers};
use predis_leader::damping::Damping;
use predis_persistence::{NodeStorage, saving::Saves};
use predis_server::{Handover, InheritedCounters, NodeContext, Server, cluster::topology::is_same_region};
use predis_types::NodeId;
use std::{
    ops::Deref,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64},
    },
};

/// A node's state, rebuilt whenever it starts or rejoins. It dereferences to [`NodeContext`].
pub struct NodeState {
    /// The engine, the cluster metadata and the other parts that the RESP server shares.
    pub context: Arc<NodeContext>,
    /// The node's keys in memory and on disk.
    pub storage: Arc<NodeStorage>,
    /// How long nodes that fail repeatedly get no partitions.
    pub damping: Damping,
    /// The eviction models that have been verified.
    pub model_cache: ModelCache,
    /// Whether the node is about to stop, so that it should not be given any more partitions.
    pub stopping: AtomicBool,
    /// When `watch_busy` last got through every partition's lock, in monotonic microseconds. An old value means a stuck node.
    pub scanned_us: AtomicU64,
    /// The id of the cluster, as every replication message has it.
    pub(crate) cluster_id: String,
    /// The large replication messages that have partly arrived.
    pub(crate) transfers: IncomingTransfers,
}

impl NodeState {
    /// Creates the state of a node that has just started or rejoined.
    pub fn new(context: NodeContext, saves: Arc<Saves>, damping: Damping) -> NodeState {
        NodeState {
            scanned_us: AtomicU64::new(context.booted_us),
            storage: Arc::new(NodeStorage {
                cluster: context.topology.load().cluster,
                identity: context.identity,
                engine: context.engine.clone(),
                saves,
                standalone: context.standalone.as_ref().map(|standalone| standalone.saving.clone()),
                meta: context.meta.clone(),
                access: context.access.clone(),
                lease: context.lease.clone(),
                clock: context.clock.clone(),
                time: context.time.clone(),
                booted_us: context.booted_us,
                round_trip: context.round_trip,
                rng: context.rng.clone(),
            }),
            cluster_id: context.topology.load().cluster.to_string(),
            context: Arc::new(context),
            damping,
            model_cache: ModelCache::default(),
            stopping: AtomicBool::new(false),
            transfers: IncomingTransfers::default(),
        }
    }

    /// Returns true if `other` is in this node's region.
    pub(crate) fn shares_region_with(&self, other: NodeId) -> bool {
        is_same_region(&self.topology.load(), self.node(), other)
    }

    /// Creates a RESP server on this state, whose statistics continue from `counters`.
    pub fn new_server(&self, counters: InheritedCounters, handover: Arc<Handover>) -> Arc<Server> {
        Server::new(self.context.clone(), self.storage.clone(), counters, handover)
    }
}

impl Deref for NodeState {
    type Target = NodeContext;

    fn deref(&self) -> &NodeContext {
        &self.context
    }
}

/// The state and the RESP server of a node that is serving requests.
pub struct Running {
    /// The state that request handlers and background tasks share.
    pub serving: Arc<NodeState>,
    /// The RESP server.
    pub server: Arc<Server>,
}
