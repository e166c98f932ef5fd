//! The background tasks (*agents*) of a node, and the steps of a clean stop. If a task returns, the node's current incarnation
//! (run) ends, and the node rejoins or stops.
//!
//! ```text
//! follow       applies the cluster metadata; returns when that shows the incarnation as down or replaced
//! lease        renews the lease with the Raft leader; returns when it is denied permanently
//! switchover   transfers the primary roles that the leader asks for in its lease grants
//! expiry       removes expired keys, a bounded number at a time
//! indexing     keeps the search indexes up to date
//! budget       applies the node's memory limit whenever it changes
//! full_caches  records in the metadata which tenants have filled their memory and evict keys
//! busy         fails over partitions that a command occupies for too long
//! disk         reports a failing disk, so that partitions move away until it works again
//! learn        updates eviction policies, feeds shadow caches, and ends expired experiments
//! tiers        moves hot strings to the GPU, and cold ones to host memory
//! drain        before a stop, if there is time: moves the node's replicas to other nodes
//! retire       before a stop: switches primaries over, and commits that the incarnation is down
//! ```

mod budget;
mod busy;
mod disk;
mod drain;
mod expiry;
mod follow;
mod full_caches;
mod indexing;
mod learn;
mod lease;
mod models;
mod retire;
mod switchover;
mod tiers;

pub use disk::{check_metadata_disk, disk_problem};
pub use drain::{drain, end_draining};
pub use follow::{apply, min_in_sync};
pub use full_caches::utilization;
pub use lease::{WRONG_CLOCK, denial_name};
pub use models::{ModelCache, is_trusted};
pub use retire::{retire, wait_for_last_replicas_to_move};
pub(crate) use switchover::propose_switchovers;

use crate::{NodeState, replication, supervisor::LeaseManager};
use lease::{LeaseAgent, hold_lease};
use predis_persistence::saving;
use predis_replica::LeaseConfig;
use predis_types::probe::Probe;
use std::sync::Arc;
use tokio::{runtime::Handle, sync::mpsc, task::JoinSet};

/// What the background tasks of one incarnation need.
pub struct Agents {
    /// The state of the incarnation.
    pub node: Arc<NodeState>,
    /// Grants leases while this node is the Raft leader.
    pub lease_manager: Arc<LeaseManager>,
    /// The lease duration and the renewal interval.
    pub lease_config: LeaseConfig,
    /// The runtime that renews the lease. The other tasks run on the current one.
    pub lease_runtime: Handle,
    /// The observer that is notified of each granted lease.
    pub probe: Arc<dyn Probe>,
    /// Whether the node stores values in GPU memory.
    pub has_device: bool,
}

impl Agents {
    /// Spawns the tasks. A task returns only if the node must rejoin or stop, and gives the reason.
    pub fn spawn(self) -> JoinSet<String> {
        let Agents { node, lease_manager, lease_config, lease_runtime, probe, has_device } = self;
        let (moves, requested_moves) = mpsc::unbounded_channel();
        let mut agents = JoinSet::new();
        let lease = LeaseAgent {
            node: node.clone(),
            lease_manager: lease_manager.clone(),
            config: lease_config,
            moves,
            probe,
        };
        agents.spawn_on(async move { hold_lease(lease).await.to_string() }, &lease_runtime);
        agents.spawn(follow::follow(node.clone()));
        agents.spawn(switchover::run_switchovers(node.clone(), requested_moves));
        agents.spawn(replication::send(node.clone()));
        agents.spawn(replication::keep_in_sync(node.clone(), lease_manager));
        agents.spawn(saving::keep(node.storage.clone()));
        agents.spawn(saving::persist_flushes(node.storage.clone()));
        agents.spawn(disk::watch_disk(node.clone()));
        agents.spawn(expiry::expire(node.clone()));
        agents.spawn(budget::budget(node.clone()));
        agents.spawn(full_caches::track_full_caches(node.clone()));
        agents.spawn(busy::watch_busy(node.clone()));
        agents.spawn(learn::learn(node.clone()));
        agents.spawn(learn::end_experiments(node.clone()));
        agents.spawn(indexing::index(node.clone()));
        if has_device {
            agents.spawn(tiers::sweep(node.clone()));
        }
        agents
    }
}
