//! [`Topology`]: the immutable snapshot of the cluster that is used to route requests.
//!
//! ```text
//! slot -> partition -> Owner { primary, epoch, in-sync replicas } -> NodeInfo { addresses, zone }
//! ```
//! A topology is built from the cluster metadata and replaced as a whole. It has no information on leases: the node that
//! receives a request checks whether it may serve it.

use predis_types::{ClusterId, Epoch, NodeId, PartitionCount, PartitionId, SLOTS, Slot};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt;

/// The host and port of a listener.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Endpoint {
    /// A host name or an IP address; an IPv6 address without brackets.
    pub host: String,
    /// The TCP port.
    pub port: u16,
}

impl Endpoint {
    /// Creates an endpoint.
    pub fn new(host: impl Into<String>, port: u16) -> Self {
        Endpoint { host: host.into(), port }
    }
}

impl fmt::Display for Endpoint {
    /// `host:port` as Redis Cluster writes it, IPv6 addresses without brackets.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.host, self.port)
    }
}

/// The addresses, location and status of a member.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeInfo {
    /// The RESP address that is advertised to clients.
    pub resp: Endpoint,
    /// The gRPC address.
    pub grpc: Endpoint,
    /// The node's zone, whose name is unique within its region; empty when zones are not used.
    pub zone: String,
    /// The node's region; empty when regions are not used.
    pub region: String,
    /// Whether the cluster metadata lists the node as up.
    pub up: bool,
}

/// The primary and replicas of one partition.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Owner {
    /// The primary, if there is one.
    pub primary: Option<NodeId>,
    /// The partition's epoch, which increases with every change of primary.
    pub epoch: Epoch,
    /// The in-sync replicas besides the primary.
    pub replicas: Vec<NodeId>,
    /// The assigned replicas that are not in sync.
    pub others: Vec<NodeId>,
}

impl Owner {
    /// Returns the earliest epoch in which a write can be executed from now on. A partition without a primary begins another
    /// epoch when it gets one.
    pub fn write_epoch(&self) -> Epoch {
        Epoch(self.epoch.0.saturating_add(u64::from(self.primary.is_none())))
    }
}

/// The destination of requests for a slot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Route {
    /// Requests go to the partition's primary.
    Primary {
        /// The partition that contains the slot.
        partition: PartitionId,
        /// The partition's primary.
        node: NodeId,
        /// The partition's epoch.
        epoch: Epoch,
    },
    /// The partition has no primary, or its primary is no longer a member.
    Unserved {
        /// The partition that contains the slot.
        partition: PartitionId,
    },
}

/// A run of adjacent slots with the same primary and replicas.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SlotRange {
    /// The first slot.
    pub start: u16,
    /// The last slot, inclusive, as Redis Cluster writes ranges.
    pub end: u16,
    /// The node that serves writes.
    pub primary: NodeId,
    /// The in-sync replicas, ascending.
    pub replicas: Vec<NodeId>,
}

/// All slot ranges that have the same primary and replicas.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShardRanges {
    /// The node that serves writes.
    pub primary: NodeId,
    /// The in-sync replicas, ascending.
    pub replicas: Vec<NodeId>,
    /// First and last slot of each range, inclusive, ascending.
    pub ranges: Vec<(u16, u16)>,
}

/// A snapshot of the members and of the partitions that they serve. Partitions beyond the end of `owners` are unserved.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Topology {
    /// A version that increases with every change of the cluster metadata.
    pub version: u64,
    /// The cluster's id.
    pub cluster: ClusterId,
    /// The number of partitions into which the hash slots are divided.
    pub partitions: PartitionCount,
    /// The members.
    pub nodes: BTreeMap<NodeId, NodeInfo>,
    /// The primary and replicas of each partition, indexed by partition id.
    pub owners: Vec<Owner>,
}

impl Topology {
    /// Returns a topology without members, in which every slot is unserved.
    pub fn empty(cluster: ClusterId, partitions: PartitionCount) -> Self {
        Topology { version: 0, cluster, partitions, nodes: BTreeMap::new(), owners: Vec::new() }
    }

    /// Returns a partition's primary and replicas, or `None` if the topology has no entry for it.
    pub fn owner(&self, partition: PartitionId) -> Option<&Owner> {
        self.owners.get(usize::from(partition.0))
    }

    /// Returns the primary of a partition, if it has one.
    pub fn primary(&self, partition: PartitionId) -> Option<NodeId> {
        self.owner(partition)?.primary
    }

    /// Returns a member's addresses, location and status.
    pub fn node(&self, node: NodeId) -> Option<&NodeInfo> {
        self.nodes.get(&node)
    }

    /// Returns the route for a slot. It costs one map lookup and does not allocate.
    pub fn route(&self, slot: Slot) -> Route {
        self.route_partition(self.partitions.partition_of(slot))
    }

    /// Returns the route for a partition.
    pub fn route_partition(&self, partition: PartitionId) -> Route {
        match self.owner(partition).and_then(|owner| Some((owner.primary?, owner.epoch))) {
            Some((node, epoch)) if self.nodes.contains_key(&node) => {
                Route::Primary { partition, node, epoch }
            }
            _ => Route::Unserved { partition },
        }
    }

    /// Returns the topology to show to a tenant that keeps all its keys in the single partition `home`. In it, that partition's
    /// nodes own every slot.
    pub fn seen_from(&self, home: PartitionId) -> Topology {
        let owner = self.owner(home).cloned().unwrap_or_default();
        Topology { owners: vec![owner; self.owners.len()], ..self.clone() }
    }

    /// Returns the served slot ranges in ascending order, for CLUSTER SLOTS. Adjacent partitions with the same primary and
    /// replicas are merged into one range.
    pub fn slot_ranges(&self) -> Vec<SlotRange> {
        let mut ranges: Vec<SlotRange> = Vec::new();
        for partition in self.partitions.iter() {
            let Some((primary, replicas)) = self.serving(partition) else { continue };
            let slots = self.partitions.slots_of(partition);
            match ranges.last_mut() {
                Some(last)
                    if last.end + 1 == slots.start
                        && last.primary == primary
                        && last.replicas == replicas =>
                {
                    last.end = slots.end - 1;
                }
                _ => ranges.push(SlotRange { start: slots.start, end: slots.end - 1, primary, replicas }),
            }
        }
        ranges
    }

    /// Returns the slot ranges grouped and sorted by primary and replicas, for CLUSTER SHARDS.
    pub fn shards(&self) -> Vec<ShardRanges> {
        type Owners = (NodeId, Vec<NodeId>);
        let mut shards: BTreeMap<Owners, Vec<(u16, u16)>> = BTreeMap::new();
        for range in self.slot_ranges() {
            shards.entry((range.primary, range.replicas)).or_default().push((range.start, range.end));
        }
        let shard = |((primary, replicas), ranges)| ShardRanges { primary, replicas, ranges };
        shards.into_iter().map(shard).collect()
    }

    /// Returns the merged slot ranges of which each member is the primary, for CLUSTER NODES. A member's list may be empty.
    pub fn primary_ranges(&self) -> BTreeMap<NodeId, Vec<(u16, u16)>> {
        let mut by_node: BTreeMap<NodeId, Vec<(u16, u16)>> =
            self.nodes.keys().map(|&n| (n, Vec::new())).collect();
        for range in self.slot_ranges() {
            let ranges = by_node.entry(range.primary).or_default();
            match ranges.last_mut() {
                Some(last) if last.1 + 1 == range.start => last.1 = range.end,
                _ => ranges.push((range.start, range.end)),
            }
        }
        by_node
    }

    /// Returns the number of slots that have a primary, for CLUSTER INFO.
    pub fn served_slots(&self) -> u16 {
        let width = SLOTS / self.partitions.get();
        let served = self.partitions.iter().filter(|&partition| self.serving(partition).is_some()).count();
        width * served as u16
    }

    /// Returns the sum of all partitions' epochs, for CLUSTER INFO. It increases whenever a primary changes.
    pub fn epochs(&self) -> u64 {
        self.owners.iter().map(|owner| owner.epoch.0).sum()
    }

    /// Returns true if `node` has become the primary of any partition since `before`, or is its primary in a different epoch.
    pub fn brings(&self, node: NodeId, before: &Topology) -> bool {
        let primary_epoch = |owner: &Owner| (owner.primary == Some(node)).then_some(owner.epoch);
        (0..).zip(&self.owners).any(|(id, owner)| {
            primary_epoch(owner)
                .is_some_and(|epoch| before.owner(PartitionId(id)).and_then(primary_epoch) != Some(epoch))
        })
    }

    fn serving(&self, partition: PartitionId) -> Option<(NodeId, Vec<NodeId>)> {
        let owner = self.owner(partition)?;
        let primary = owner.primary.filter(|node| self.nodes.contains_key(node))?;
        let mut replicas: Vec<NodeId> =
            owner.replicas.iter().copied().filter(|n| *n != primary && self.nodes.contains_key(n)).collect();
        replicas.sort_unstable();
        replicas.dedup();
        Some((primary, replicas))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn topology(count: u16, primaries: &[Option<u64>]) -> Topology {
        let mut t = Topology::empty(ClusterId(7), PartitionCount::new(count).unwrap());
        t.nodes = (1..=3).map(|n| (NodeId(n), NodeInfo::default())).collect();
        t.owners = primaries
            .iter()
            .map(|p| Owner { primary: p.map(NodeId), epoch: Epoch(4), ..Owner::default() })
            .collect();
        t
    }

    #[test]
    fn routes_follow_owners_and_unknown_is_unserved() {
        let t = topology(4, &[Some(1), None, Some(9)]);
        let route = |slot| t.route(Slot::new(slot).unwrap());
        assert_eq!(route(0), Route::Primary { partition: PartitionId(0), node: NodeId(1), epoch: Epoch(4) });
        assert_eq!(route(4096), Route::Unserved { partition: PartitionId(1) }, "no primary");
        assert_eq!(route(8192), Route::Unserved { partition: PartitionId(2) }, "primary is not a member");
        assert_eq!(route(16383), Route::Unserved { partition: PartitionId(3) }, "nothing known");
        assert_eq!(t.served_slots(), 4096);
        assert_eq!(t.epochs(), 12);
    }

    #[test]
    fn gained_primaries_are_detected_and_lost_ones_are_ignored() {
        let before = topology(4, &[Some(1), Some(2), Some(2), None]);
        let mut after = topology(4, &[Some(1), Some(1), None, None]);
        assert_eq!([1, 2, 3].map(|node| after.brings(NodeId(node), &before)), [true, false, false]);
        assert!(!after.brings(NodeId(1), &after.clone()));
        after.owners[0].epoch = Epoch(5);
        assert!(after.brings(NodeId(1), &topology(4, &[Some(1), Some(1)])), "it may have left and come back");
    }

    #[test]
    fn adjacent_partitions_merge_only_with_the_same_owners() {
        let mut t = topology(8, &[Some(1), Some(1), Some(2), None, Some(2), Some(1), Some(1), Some(1)]);
        t.owners[5].replicas = vec![NodeId(3), NodeId(2)];
        t.owners[6].replicas = vec![NodeId(2), NodeId(3)];
        let ranges = t.slot_ranges();
        let spans: Vec<_> = ranges.iter().map(|r| (r.start, r.end, r.primary.0, r.replicas.len())).collect();
        assert_eq!(
            spans,
            [
                (0, 4095, 1, 0),
                (4096, 6143, 2, 0),
                (8192, 10239, 2, 0),
                (10240, 14335, 1, 2),
                (14336, 16383, 1, 0)
            ]
        );
        let shards = t.shards();
        assert_eq!(shards.len(), 3);
        assert_eq!(shards[0].ranges, [(0, 4095), (14336, 16383)]);
        let primary = t.primary_ranges();
        assert_eq!(primary[&NodeId(1)], [(0, 4095), (10240, 16383)], "replicas do not matter here");
        assert_eq!(primary[&NodeId(3)], []);
    }

    #[test]
    fn ranges_cover_exactly_the_served_slots() {
        for count in [1u16, 2, 256, 16384] {
            let primaries: Vec<Option<u64>> =
                (0..u64::from(count)).map(|p| (p % 7 != 3).then_some(p / 5 % 3 + 1)).collect();
            let t = topology(count, &primaries);
            let ranges = t.slot_ranges();
            assert!(ranges.windows(2).all(|w| w[0].end < w[1].start));
            for slot in 0..SLOTS {
                let listed = ranges.iter().find(|r| r.start <= slot && slot <= r.end).map(|r| r.primary);
                let routed = match t.route(Slot::new(slot).unwrap()) {
                    Route::Primary { node, .. } => Some(node),
                    Route::Unserved { .. } => None,
                };
                assert_eq!(listed, routed, "slot {slot} of {count} partitions");
            }
        }
    }
}
