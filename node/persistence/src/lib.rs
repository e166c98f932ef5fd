//! Stores a node's keys on disk, and recovers them after a restart or a failure.
//!
//! | module | job |
//! |---|---|
//! | [`saving`] | writes snapshots and the keys of a stopping node, and loads them |
//! | [`append_log`] | writes, syncs, compacts and loads the append-only log |
//! | [`following`] | records which Redis a standalone server follows, the cutover, and unfinished loads |
//! | [`ReplicaReports`] | asks all members which replicas they still have in memory or on disk |
//!
//! Both kinds of files are accessed through [`predis_io::Directory`].
//!
//! An *incarnation* is one run of a node. A process starts a new one when it rejoins after being declared dead. A *retained*
//! replica is data that was kept from the previous incarnation or loaded from disk, and that its partition does not use yet.

pub mod append_log;
pub mod following;
mod replica_reports;
pub mod saving;

pub use replica_reports::ReplicaReports;

use arc_swap::ArcSwapOption;
use predis_access::Access;
use predis_engine::{Engine, Lease, steady::SteadyTime};
use predis_io::Pending;
use predis_raft::MetaRaft;
use predis_types::{Clock, ClusterId, NodeId, Replica, Rng, lock};
use saving::{Saves, StandaloneSaving};
use std::{
    sync::{Arc, Mutex},
    time::Duration,
};

/// How often [`retain_replicas`] retries while a script or a long command occupies a partition.
const RETAIN_RETRY_INTERVAL: Duration = Duration::from_millis(10);

/// The keys of one incarnation in memory and on disk, and the parts of the node that storing them needs.
pub struct NodeStorage {
    /// The cluster's id.
    pub cluster: ClusterId,
    /// The node's id and incarnation.
    pub identity: Replica,
    /// The keys in memory.
    pub engine: Arc<Engine>,
    /// The keys that are saved on disk.
    pub saves: Arc<Saves>,
    /// How the node saves in standalone mode, if it runs in it.
    pub standalone: Option<Arc<StandaloneSaving>>,
    /// The cluster metadata.
    pub meta: MetaRaft,
    /// The tenants.
    pub access: Arc<Access>,
    /// The lease that allows the node to serve its partitions.
    pub lease: Arc<Lease>,
    /// The node's clock.
    pub clock: Arc<dyn Clock>,
    /// The clock by which keys expire.
    pub time: Arc<SteadyTime>,
    /// When this incarnation started, in microseconds of the monotonic clock.
    pub booted_us: u64,
    /// The longest round trip between members that timeouts allow for.
    pub round_trip: Duration,
    /// The incarnation's source of random numbers.
    pub rng: Arc<Mutex<Box<dyn Rng>>>,
}

impl NodeStorage {
    fn node(&self) -> NodeId {
        self.identity.node
    }

    fn random(&self) -> u64 {
        lock(&self.rng).next_u64()
    }
}

/// The storage of the node's latest incarnation (run), even if that has ended. It has the replicas that the next incarnation
/// inherits, or that are saved at shutdown.
pub type LatestIncarnation = Arc<ArcSwapOption<NodeStorage>>;

/// Keeps the replicas in memory after the node has stopped serving, so that it can reuse them when it rejoins, or save them at
/// shutdown.
pub fn retain_replicas(node: &NodeStorage) -> Pending<'_, ()> {
    Box::pin(async move {
        while !node.engine.replicas.retain_all() {
            tokio::time::sleep(RETAIN_RETRY_INTERVAL).await;
        }
    })
}
