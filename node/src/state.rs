//! The state of one incarnation of a node: the context that it shares with the RESP server, and what only its background tasks
//! use.

use crate::{agent::ModelCache, saving::Saves};
use predis_leader::damping::Damping;
use predis_server::{InheritedCounters, NodeContext, Server};
use std::{
    ops::Deref,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64},
    },
};

/// One incarnation of a node. It dereferences to its [`NodeContext`].
pub struct NodeState {
    /// The parts that the RESP server shares.
    pub context: Arc<NodeContext>,
    /// The keys that are saved on disk.
    pub saves: Arc<Saves>,
    /// The lengths of quarantines.
    pub damping: Damping,
    /// The eviction models that have been verified.
    pub model_cache: ModelCache,
    /// Whether the node is about to stop, so that it should not be given any more partitions.
    pub stopping: AtomicBool,
    /// When the data plane last finished a scan that locks every partition, in microseconds of the monotonic clock.
    pub scanned_us: AtomicU64,
}

impl NodeState {
    /// Creates the state of an incarnation that has just started.
    pub fn new(context: NodeContext, saves: Arc<Saves>, damping: Damping) -> NodeState {
        NodeState {
            scanned_us: AtomicU64::new(context.booted_us),
            context: Arc::new(context),
            saves,
            damping,
            model_cache: ModelCache::default(),
            stopping: AtomicBool::new(false),
        }
    }

    /// Creates a RESP server for this incarnation.
    pub(crate) fn new_server(self: &Arc<Self>, counters: InheritedCounters) -> Arc<Server> {
        Server::new(self.context.clone(), self.clone(), counters)
    }
}

impl Deref for NodeState {
    type Target = NodeContext;

    fn deref(&self) -> &NodeContext {
        &self.context
    }
}
