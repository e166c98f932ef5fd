//! Queries about the members in the cluster metadata.

use predis_meta::{AuditEntry, ClusterState, Member, Mode, node_actor};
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

/// Returns the members that are up.
pub fn members_up(state: &ClusterState) -> BTreeSet<NodeId> {
    state.nodes().values().filter(|member| member.is_up()).map(|member| member.id).collect()
}
