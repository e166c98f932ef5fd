//! Manages the lifecycle of this node's replicas, whether they are primaries or not.
//!
//! | file | job |
//! |---|---|
//! | `update.rs` | creates, promotes, demotes and drops replicas when the cluster metadata changes |
//! | `receive.rs` | applies the replication messages that primaries send |
//! | `keepalives.rs` | bounds the staleness of replicas whose primary has nothing to send |
//! | `switchover.rs` | transfers the primary role to another node |
//! | `retained.rs` | keeps replicas across incarnations |
//! | `retained_reads.rs` | lets READONLY clients read them meanwhile |
//! | `persistence.rs` | saves and loads retained replicas |
//! | `logging.rs`, `log_loader.rs` | write replicas to the append-only log, and rebuild them from it |
//!
//! `predis_replica` makes the decisions, and this module executes them under the partition locks.
//!
//! A replica that is dropped is removed from its partition under the lock and cleared after the lock is released, because
//! freeing its memory can take a while. It must be cleared before its successor is installed: the tenants' pools have to
//! forget its eviction candidates before another shard publishes candidates for the same partition.

mod keepalives;
mod log_loader;
mod logging;
mod persistence;
mod receive;
mod retained;
mod retained_profiles;
mod retained_reads;
mod switchover;
mod update;

pub use log_loader::LogLoader;
pub use logging::{LogSurvey, SnapshotStep};
pub use retained::SavedReplica;
pub(crate) use retained_reads::RetainedReads;
pub use switchover::SwitchoverAction;
pub use update::Assignment;

use crate::{
    memory::Memory,
    partitions::{Partitions, PrimaryState, ReplicaRole, ReplicaState},
    replication::Replication,
};
use keepalives::QuietPeriod;
use predis_replica::SwitchoverConfig;
use predis_types::{Epoch, NodeId, PartitionId, Sequence};
use retained::Retained;
use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, atomic::AtomicU64},
};
use tokio::sync::watch;

/// Manages the replicas on this node.
pub struct Replicas {
    partitions: Arc<Partitions>,
    replication: Arc<Replication>,
    memory: Arc<Memory>,
    /// The timeouts of switchovers.
    switchover_config: SwitchoverConfig,
    /// The index of the newest cluster metadata that this node has started to apply. No state here reflects a later index.
    applying_index: AtomicU64,
    /// The index of the newest cluster metadata that has been applied completely.
    metadata_index: watch::Sender<u64>,
    /// Serializes metadata updates.
    update_lock: Mutex<()>,
    /// The retained replicas, which all incarnations share. Take this lock after a partition's lock, never before.
    retained: Arc<Mutex<BTreeMap<PartitionId, Retained>>>,
    /// The executor's access to retained replicas.
    pub(crate) retained_reads: Arc<RetainedReads>,
    quiet_periods: Mutex<BTreeMap<NodeId, QuietPeriod>>,
}

/// The position of a complete replica in its partition's replication stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReplicaPosition {
    /// The sequence number of the replica's last entry.
    pub last: Sequence,
    /// The epoch of the replica's last entry.
    pub last_epoch: Epoch,
    /// The sequence number of the last entry that the replica's primary is known to have had.
    pub primary_last: Sequence,
}

impl Replicas {
    /// Creates a manager that has no replicas, except those that the `previous` incarnation retained.
    pub(crate) fn new(
        partitions: Arc<Partitions>,
        replication: Arc<Replication>,
        memory: Arc<Memory>,
        switchover_config: SwitchoverConfig,
        previous: Option<&Replicas>,
    ) -> Replicas {
        Replicas {
            partitions,
            replication,
            memory,
            switchover_config,
            applying_index: AtomicU64::new(0),
            metadata_index: watch::Sender::default(),
            update_lock: Mutex::new(()),
            retained: previous.map(|previous| previous.retained.clone()).unwrap_or_default(),
            retained_reads: Arc::default(),
            quiet_periods: Mutex::default(),
        }
    }

    /// Returns the position of this node's replica of a partition, or `None` if the node has no complete replica. Failover
    /// compares these positions to choose the new primary.
    pub fn position(&self, id: PartitionId) -> Option<ReplicaPosition> {
        let locked = self.partitions.get(id)?.lock();
        Some(match &locked.replica.as_ref()?.role {
            ReplicaRole::Replica(ReplicaState { stream: follow, .. }) if follow.is_complete() => {
                ReplicaPosition {
                    last: follow.last(),
                    last_epoch: follow.last_epoch(),
                    primary_last: follow.primary_last(),
                }
            }
            ReplicaRole::Replica(_) => return None,
            ReplicaRole::Primary(PrimaryState { stream, .. }) => ReplicaPosition {
                last: stream.last(),
                last_epoch: stream.last_epoch(),
                primary_last: stream.last(),
            },
        })
    }
}
