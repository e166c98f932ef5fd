//! The metadata of one partition: its assigned replicas, in-sync set and primary, and the counters that order their changes.
//!
//! ```text
//! assigned replicas (should have the data)  >=  in-sync set (have every committed write)  >=  primary (accepts writes)
//! ```

use predis_types::{Epoch, NodeId, Replica};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// The committed replica configuration of one partition.
///
/// Assigned replicas are distinct members. Every in-sync replica names the current run of an assigned node that is up. The
/// primary is in sync, and is the first assigned replica. Epoch 0 means that the partition has never been served.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PartitionState {
    /// A counter that increases by one when `primary` changes, including to or from `None`, or the same primary is re-promoted.
    pub epoch: Epoch,
    /// The replica that may serve the partition while it has a lease. It is `None` until a lost primary is replaced.
    pub primary: Option<Replica>,
    /// The assigned replicas, primary first. They may not have the data yet.
    pub replicas: Vec<NodeId>,
    /// The replicas that have every committed write, including the primary.
    pub in_sync: BTreeSet<Replica>,
    /// The in-sync set version, which increases by one with every command that changes `replicas` or `in_sync`.
    pub version: u64,
    /// The number of times that the partition was restarted after losing all its in-sync replicas, which counts as data loss.
    pub lost: u64,
    /// The time of the last data loss, in Unix milliseconds.
    pub lost_at_ms: Option<u64>,
    /// While the partition has no primary: its last primary, and the replicas that have left the in-sync set since. Nothing is
    /// committed without a primary, so each may still have every committed write. The set is empty while there is a primary.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub last_holders: BTreeSet<Replica>,
    /// The nodes that dropped out of the in-sync set and have not rejoined it. Each may still have the data, possibly out of
    /// date. The list is cleared once the in-sync set reaches the replication factor again.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub former_replicas: BTreeSet<NodeId>,
}

impl PartitionState {
    /// Returns true if `node` is an assigned replica.
    pub fn is_assigned(&self, node: NodeId) -> bool {
        self.replicas.contains(&node)
    }

    /// Returns true if no replica is in sync. The partition must then resume from data that some node has kept, or restart empty.
    pub fn is_vacant(&self) -> bool {
        self.primary.is_none() && self.in_sync.is_empty()
    }

    /// Returns true if the partition has no primary, and `node` had every committed write when it left the in-sync set.
    pub fn is_last_holder(&self, node: NodeId) -> bool {
        self.last_holders.iter().any(|holder| holder.node == node)
    }

    /// Replaces the in-sync set and records the replicas that have left it. The caller must update `primary` first.
    pub(crate) fn set_in_sync(&mut self, in_sync: BTreeSet<Replica>, history: History) {
        let before = std::mem::replace(&mut self.in_sync, in_sync);
        let History::Recorded { replication_factor } = history else { return };
        let removed = || before.difference(&self.in_sync);
        if self.primary.is_some() {
            self.last_holders.clear();
        } else {
            self.last_holders.extend(removed());
        }
        self.former_replicas.extend(removed().map(|replica| replica.node));
        let is_back = |node: &NodeId| self.in_sync.iter().any(|replica| replica.node == *node);
        self.former_replicas.retain(|node| self.in_sync.len() < replication_factor && !is_back(node));
    }
}

/// Whether partitions record which replicas have left their in-sync sets, in `last_holders` and `former_replicas`.
#[derive(Clone, Copy)]
pub(crate) enum History {
    /// Some member runs a release that cannot read `last_holders` and `former_replicas`, so they stay empty.
    NotRecorded,
    /// Every member can read `last_holders` and `former_replicas`, so they are kept up to date.
    Recorded { replication_factor: usize },
}
