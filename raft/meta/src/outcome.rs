//! The results of accepted commands.
//!
//! A result is returned to the proposer that waits for the commit, and is not stored in the cluster metadata.

use predis_types::{NodeId, PartitionId, TenantId};
use serde::{Deserialize, Serialize};

/// The result of an accepted command.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum Outcome {
    /// The command succeeded and has no further result.
    Done,
    /// A node id was issued.
    NodeIssued {
        /// The new member's id.
        node: NodeId,
    },
    /// A node was removed from in-sync sets, because it restarted, was declared dead or was deposed as a primary.
    Vacated {
        /// Partitions that lost their primary, ascending.
        without_primary: Vec<PartitionId>,
        /// Partitions that lost their last in-sync replica, ascending. They are unavailable until they resume from data that a
        /// node has kept, or restart empty.
        without_survivor: Vec<PartitionId>,
    },
    /// Assigned replicas or primaries were changed.
    Placed {
        /// Partitions that lost their data because the command restarted them empty, ascending.
        lost: Vec<PartitionId>,
    },
    /// In-sync sets were replaced.
    InSync {
        /// Partitions whose change was rejected, ascending. Their in-sync sets are unchanged.
        refused: Vec<PartitionId>,
    },
    /// A tenant was created.
    TenantCreated {
        /// The new tenant's id.
        tenant: TenantId,
    },
    /// The lease on a job that only one node may run at a time was acquired or renewed.
    RoleHeld {
        /// The lease's fencing token.
        token: u64,
    },
}
