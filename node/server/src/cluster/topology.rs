//! Converts the cluster metadata ([`ClusterState`]) into the [`Topology`] by which requests are routed.
//!
//! This is the only place where metadata becomes routing information. Leases are checked elsewhere.

use predis_meta::{ClusterState, Member, PartitionState};
use predis_raft::Published;
use predis_router::{Endpoint, NodeInfo, Owner, Topology};
use predis_types::NodeId;

/// Builds the topology for one version of the cluster metadata. Returns `None` before the cluster is bootstrapped.
pub fn from_metadata(published: &Published) -> Option<Topology> {
    let state: &ClusterState = &published.state;
    let cluster = state.cluster()?;
    Some(Topology {
        version: published.index,
        cluster: cluster.id,
        partitions: cluster.partitions,
        nodes: state.nodes().values().map(|member| (member.id, node_info(member))).collect(),
        owners: state.partitions().iter().map(owner).collect(),
    })
}

/// Groups a partition's nodes into the primary, the other in-sync replicas, and the assigned replicas that are not in sync.
fn owner(partition: &PartitionState) -> Owner {
    let primary = partition.primary.map(|primary| primary.node);
    let in_sync_nodes = partition.in_sync.iter().map(|replica| replica.node);
    let is_in_sync = |node: &NodeId| partition.in_sync.iter().any(|replica| replica.node == *node);
    Owner {
        primary,
        epoch: partition.epoch,
        replicas: in_sync_nodes.filter(|node| Some(*node) != primary).collect(),
        others: partition.replicas.iter().copied().filter(|node| !is_in_sync(node)).collect(),
    }
}

fn node_info(member: &Member) -> NodeInfo {
    NodeInfo {
        resp: parse_endpoint(&member.addrs.resp),
        grpc: parse_endpoint(&member.addrs.grpc),
        zone: member.zone.clone(),
        region: member.region.clone(),
        up: member.is_up(),
    }
}

/// Parses `host:port` and strips the brackets from an IPv6 host. A missing or invalid port becomes 0.
fn parse_endpoint(addr: &str) -> Endpoint {
    let (host, port) = addr.rsplit_once(':').unwrap_or((addr, "0"));
    Endpoint::new(host.trim_start_matches('[').trim_end_matches(']'), port.parse().unwrap_or(0))
}

/// Returns true if two members are in the same region.
pub fn is_same_region(topology: &Topology, first: NodeId, second: NodeId) -> bool {
    topology.node(first).map(|info| &info.region) == topology.node(second).map(|info| &info.region)
}
