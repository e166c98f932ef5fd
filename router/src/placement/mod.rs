//! Computes which nodes hold each partition, with balanced load and few changes to the current placement.
//!
//! ```text
//! current placement --> drop invalid replicas --> add missing replicas --> balance replicas --> balance primaries
//! ```
//! The guarantees, in order of priority:
//! 1. A partition's replicas are on distinct nodes, and in as many distinct zones as possible.
//! 2. Each node's numbers of replicas and primaries are its weighted share, rounded down or up. A zone with few nodes can make
//!    the replica counts uneven, because rule 1 comes first. Primaries stay even.
//! 3. Assignments within these bounds are kept, so a join or a leave moves close to the minimum number of replicas.
//! 4. Replicas are in distinct regions. This is guaranteed if the shares allow it, and is best effort otherwise.
//! 5. Ties are broken by an order of preference that keeps adjacent partitions together.
//!
//! Partitions are indivisible, so the fullest node can exceed its share by up to one. The max/mean ratio of primaries is at
//! most 1.05 with about 20 or more partitions per node: 256 partitions are enough for 12 nodes, and 100 nodes need 2048. With
//! fewer, the bound is still ceil(share), which is optimal.
//!
//! The result is a deterministic function of the arguments. The caller decides which nodes are eligible, and when a replica
//! actually moves.

mod layout;
mod measure;
mod move_cache;
mod paths;
mod preference;
mod primaries;
mod quota;
mod replicas;

pub use measure::{Balance, Moves};

use layout::Layout;
use predis_types::NodeId;

/// A node as input to [`place`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PlacementNode {
    /// The node's id. If several entries have the same id, the first is used.
    pub id: NodeId,
    /// The node's relative share of the partitions. The default is 100, and a node of weight 0 gets no replicas.
    pub weight: u32,
    /// The node's zone, whose name is unique within its region. If zones are not used, all nodes have the same value.
    pub zone: String,
    /// The node's region.
    pub region: String,
    /// Whether the node may hold replicas. It is false for a node that is draining, leaving or dead.
    pub eligible: bool,
}

/// Returns the new replicas of every partition, primary first. Each gets `replication_factor` replicas, or one on every
/// eligible node if there are fewer nodes.
///
/// `current` has the same format, with an empty list for an unassigned partition. When a primary must be replaced, surviving
/// replicas are preferred in their order in `current`.
pub fn place(nodes: &[PlacementNode], replication_factor: u8, current: &[Vec<NodeId>]) -> Vec<Vec<NodeId>> {
    let layout = Layout::new(nodes, usize::from(replication_factor), current.len());
    if layout.replication_factor == 0 {
        return vec![Vec::new(); current.len()];
    }
    let ranks = preference::ranks(&layout, current.len());
    let before: Vec<Vec<usize>> =
        current.iter().map(|replicas| replicas.iter().filter_map(|&id| layout.index(id)).collect()).collect();

    let old_primaries: Vec<Option<usize>> =
        current.iter().map(|replicas| replicas.first().and_then(|&id| layout.index(id))).collect();
    let mut replicas = replicas::Replicas::new(&layout, &ranks, before, &old_primaries);
    replicas.drop_misplaced();
    replicas.fill();
    replicas.balance();

    let mut primaries = primaries::Primaries::new(&layout, &ranks, &replicas, &old_primaries);
    primaries.balance();
    primaries
        .ordered()
        .map(|assigned| assigned.into_iter().map(|index| layout.nodes[index].id).collect())
        .collect()
}

#[cfg(test)]
mod tests;
