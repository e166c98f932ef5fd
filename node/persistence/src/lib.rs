//! Keeps a node's keys on disk, and finds them again after a restart or a failure.
//!
//! | module | job |
//! |---|---|
//! | [`saving`] | writes snapshots and the keys of a stopping node, and loads them |
//! | [`append_log`] | writes, syncs, compacts and loads the append-only log |
//! | [`ReplicaReports`] | asks all members which replicas they still have in memory or on disk |
//!
//! Both kinds of files are accessed through [`predis_io::Directory`].

pub mod append_log;
mod replica_reports;
pub mod saving;

pub use replica_reports::ReplicaReports;

use arc_swap::ArcSwapOption;
use predis_server::NodeContext;
use saving::Saves;
use std::{ops::Deref, sync::Arc, time::Duration};

/// How often to retry retaining a replica whose partition is occupied by a long command.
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

/// The storage of a process's latest incarnation, even if that has ended. It has the replicas that the next incarnation inherits,
/// or that a stop saves.
pub type LatestIncarnation = Arc<ArcSwapOption<NodeStorage>>;

/// Retains the replicas of an incarnation that has stopped serving, so that the next one can inherit them or a stop can save
/// them.
pub async fn retain_replicas(node: &NodeContext) {
    while !node.engine.replicas.retain_all() {
        tokio::time::sleep(RETAIN_RETRY_INTERVAL).await;
    }
}
