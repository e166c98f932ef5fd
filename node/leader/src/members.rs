//! Queries about the members in the cluster metadata.

use predis_meta::{AuditEntry, ClusterState, Member, Mode, PartitionState, node_actor};
use predis_types::NodeId;
use std::collections::BTreeSet;

/// Returns true if `member` is leaving and has no assigned replicas left.
pub fn is_departing(state: &ClusterState, member: &Member) -> bool {
    member.mode == Mode::Leaving && state.assigned_partitions(member.id).next().is_none()
}

/// Returns true if `member` proposed its own `NodeDown`, as a node does in a clean stop.
pub fn declared_itself_down(state: &ClusterState, member: &Member) -> bool {
    let subject = format!("node {}/{}", member.id, member.incarnation);
    let down = |entry: &&AuditEntry| entry.action == "node_down" && entry.subject == subject;
    state.audit().iter().rev().find(down).is_some_and(|entry| entry.actor == node_actor(member.id))
}

/// If `member` is draining because it was signalled to stop, returns the position of that change in the audit log.
pub fn own_drain(state: &ClusterState, member: &Member) -> Option<usize> {
    if member.mode != Mode::Draining {
        return None;
    }
    let subject = format!("node {} {}", member.id, Mode::Draining);
    let (position, entry) = state.audit().iter().enumerate().rfind(|(_, entry)| entry.subject == subject)?;
    (entry.actor == node_actor(member.id)).then_some(position)
}

/// Returns true if `member` drains before a stop, but keeps its replicas because a cache is full. Hardly any would fit elsewhere, and
/// after a restart those few could move back only by evicting keys.
pub fn stops_in_place(state: &ClusterState, member: &Member) -> bool {
    own_drain(state, member).is_some() && state.tenants().values().any(|tenant| tenant.full_cache)
}

/// Returns the live member that has taken the name or the address of the dead `member`, as a node does after it has lost its disk.
pub fn replacement(state: &ClusterState, member: &Member) -> Option<NodeId> {
    let mut later =
        state.nodes().values().filter(|other| !member.is_up() && other.id > member.id && other.is_up());
    later
        .find(|other| other.name == member.name || other.addrs.grpc == member.addrs.grpc)
        .map(|other| other.id)
}

/// Returns true if `node` is the [`replacement`] of one of the `voters`.
pub fn replaces_voter(state: &ClusterState, voters: &BTreeSet<NodeId>, node: NodeId) -> bool {
    voters.iter().filter_map(|voter| state.node(*voter)).any(|voter| replacement(state, voter) == Some(node))
}

/// Returns true if `member` has stopped cleanly, and the cluster needs nothing that it may have stored.
pub fn is_dispensable(state: &ClusterState, member: &Member) -> bool {
    let is_independent = |partition: &PartitionState| {
        partition.primary.is_some()
            && !partition.is_assigned(member.id)
            && !partition.former_replicas.contains(&member.id)
    };
    !member.is_up() && member.stopping && state.partitions().iter().all(is_independent)
}

/// Returns the members that are up.
pub fn members_up(state: &ClusterState) -> BTreeSet<NodeId> {
    state.nodes().values().filter(|member| member.is_up()).map(|member| member.id).collect()
}
