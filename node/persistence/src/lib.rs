//! Stores a node's keys on disk, and recovers them after a restart or a failure.
//!
//! | module | job |
//! |---|---|
//! | [`saving`] | writes snapshots and the keys of a stopping node, and loads them |
//! | [`append_log`] | writes, syncs, compacts and loads the append-only log |
//! | [`ReplicaReports`] | asks all members which replicas they still have in memory or on disk |
//!
//! Both kinds of files are accessed through [`predis_io::Directory`].
//!
//! An *incarnation* is one run of a node. A process starts a new one when it rejoins after being declared dead. A *retained*
//! replica is data that was kept from the previous incarnation or loaded from disk, and that its partition does not use yet.

pub mod append_log;
mod replica_reports;
pub mod saving;

pub use replica_reports::ReplicaReports;

use arc_swap::ArcSwapOption;
use predis_io::Pending;
use predis_server::NodeContext;
use saving::Saves;
use std::{ops::Deref, sync::Arc, time::Duration};

/// How often [`retain_replicas`] retries while a script or a long command occupies a partition.
const RETAIN_RETRY_INTERVAL: Duration = Duration::from_millis(10);

/// The keys of a running node, in memory and on disk. It dereferences to its [`NodeContext`].
pub struct NodeStorage {
    /// The engine, the cluster metadata and the other parts that the RESP server shares.
    pub context: Arc<NodeContext>,
    /// The keys that are saved on disk.
    pub saves: Arc<Saves>,
}

impl Deref for NodeStorage {
    type Target = NodeContext;

    fn deref(&self) -> &NodeContext {
        &self.context
    }
}

/// The storage of the node's latest incarnation (run), even if that has ended. It has the replicas that the next incarnation
/// inherits, or that are saved at shutdown.
pub type LatestIncarnation = Arc<ArcSwapOption<NodeStorage>>;

/// Keeps the replicas in memory after the node has stopped serving, so that it can reuse them when it rejoins, or save them at
/// shutdown.
pub fn retain_replicas(node: &NodeContext) -> Pending<'_, ()> {
    Box::pin(async move {
        while !node.engine.replicas.retain_all() {
            tokio::time::sleep(RETAIN_RETRY_INTERVAL).await;
        }
    })
}
