//! Who holds one partition: seats, primary, in-sync set, and the numbers that order their changes.
//!
//! Knows nothing of the data, nor of which slots the partition covers.
//!
//! ```text
//! seats (where copies should be)  >=  in-sync set (whose copies count)  >=  primary (who writes)
//! ```

use predis_types::{Epoch, NodeId, Replica};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// The agreed holders of one partition.
///
/// Invariants: seats are distinct members; every in-sync replica is seated, up, and of its node's current
/// incarnation; the primary is in sync and its seat comes first; epoch 0 means never served.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PartitionState {
    /// Grows by exactly one whenever `primary` changes, also to or from none, or is promoted anew.
    pub epoch: Epoch,
    /// Who may serve, given a lease; none while nobody was chosen after the last one was lost.
    pub primary: Option<Replica>,
    /// Where copies should be, the primary's seat first.
    pub replicas: Vec<NodeId>,
    /// Whose copies hold every acknowledged write.
    pub in_sync: BTreeSet<Replica>,
    /// The set version: grows by one with every command that changes `replicas` or `in_sync`.
    pub version: u64,
    /// How often it was restarted empty after it had been served.
    pub lost: u64,
    /// When that last happened, in milliseconds since the Unix epoch.
    pub lost_at_ms: Option<u64>,
    /// While there is no primary: the last primary, and every replica that has left the in-sync set since. Nothing is committed
    /// without a primary, so each of them had every committed write when its incarnation ended.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub last_holders: BTreeSet<Replica>,
    /// While fewer replicas are in sync than the replication factor: the nodes that dropped out of the in-sync set and are not
    /// back in it. Each may still have a replica, which may be out of date.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub former_replicas: BTreeSet<NodeId>,
}

impl PartitionState {
    /// Whether the node has a seat.
    pub fn is_seated(&self, node: NodeId) -> bool {
        self.replicas.contains(&node)
    }

    /// Whether no replica is in sync. The partition then resumes from a replica that a node has retained, or restarts.
    pub fn is_vacant(&self) -> bool {
        self.primary.is_none() && self.in_sync.is_empty()
    }

    /// Returns true if an incarnation of `node` is one of the partition's last holders.
    pub fn is_last_holder(&self, node: NodeId) -> bool {
        self.last_holders.iter().any(|holder| holder.node == node)
    }

    /// Replaces the in-sync set and records who has left it. The primary must be up to date already.
    pub(crate) fn set_in_sync(&mut self, in_sync: BTreeSet<Replica>, history: History) {
        let before = std::mem::replace(&mut self.in_sync, in_sync);
        let History::Kept { copies } = history else { return };
        let left = || before.difference(&self.in_sync);
        if self.primary.is_some() {
            self.last_holders.clear();
        } else {
            self.last_holders.extend(left());
        }
        self.former_replicas.extend(left().map(|replica| replica.node));
        let is_back = |node: &NodeId| self.in_sync.iter().any(|replica| replica.node == *node);
        self.former_replicas.retain(|node| self.in_sync.len() < copies && !is_back(node));
    }
}

/// Whether partitions record who has left their in-sync sets.
#[derive(Clone, Copy)]
pub(crate) enum History {
    /// Some member's version of the metadata has no fields for it.
    NotKept,
    /// They do; `copies` is the replication factor.
    Kept { copies: usize },
}
