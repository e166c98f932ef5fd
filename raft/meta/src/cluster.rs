//! The cluster parameters that are fixed at bootstrap.

use predis_types::{ClusterId, PartitionCount};
use serde::{Deserialize, Serialize};

/// The immutable parameters of a cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ClusterInfo {
    /// The cluster's id. A node cannot join a different cluster with the same data directory.
    pub id: ClusterId,
    /// The creation time in Unix milliseconds, by the bootstrap node's clock.
    pub created_at_ms: u64,
    /// The number of partitions into which the hash slots are divided.
    pub partitions: PartitionCount,
    /// The replication factor, including the primary: 1 to `MAX_COPIES`.
    pub copies: u8,
    /// The seed of the hash function that orders keys within a partition. It is the same on every node, so that a SCAN cursor
    /// survives a change of primary.
    pub hash_key: [u64; 2],
}
