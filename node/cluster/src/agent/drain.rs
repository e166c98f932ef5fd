//! Drains a node before it stops, by moving its replicas to other nodes. The node becomes active again at its next start.

use crate::NodeState;
use predis_io::Pending;
use predis_meta::{Action, ClusterState, Mode, node_actor};
use predis_rollout::{Labels, members_of};
use predis_types::NodeId;

/// Returns true if the node has assigned replicas, and its rollout group has enough other active members in its region to keep
/// the replication factor.
fn can_drain(state: &ClusterState, me: NodeId) -> bool {
    let mut others = members_of(state, &Labels::of(state, me).group);
    let region = state.node(me).map(|member| &member.region);
    others.retain(|peer| {
        peer.id != me && peer.is_up() && peer.mode == Mode::Active && Some(&peer.region) == region
    });
    state.assigned_partitions(me).next().is_some()
        && state.cluster().is_some_and(|cluster| others.len() >= cluster.copies.into())
}

/// Marks the node as draining, and waits until it has no replicas left or too few members remain to take them.
pub fn drain(node: &NodeState) -> Pending<'_, ()> {
    Box::pin(async move {
        let id = node.node();
        let state = node.meta.published().state;
        if can_drain(&state, id)
            && state.node(id).is_some_and(|member| member.mode == Mode::Active)
            && let Err(error) =
                node.propose(&node_actor(id), Action::SetMode { node: id, mode: Mode::Draining }).await
        {
            return tracing::warn!(%error, "stopping the node without draining it");
        }
        // The wait fails only if Raft has stopped.
        let _ = node.meta.watch().wait_for(|now| !can_drain(&now.state, id)).await;
    })
}

/// Returns the action that reactivates a node which drained itself. A drain that an operator requested stays in effect.
pub fn end_draining(state: &ClusterState, node: NodeId) -> Option<Action> {
    let subject = format!("node {node} {}", Mode::Draining);
    state.node(node).filter(|member| member.mode == Mode::Draining)?;
    let last_drain = state.audit().iter().rfind(|entry| entry.subject == subject)?;
    (last_drain.actor == node_actor(node)).then_some(Action::SetMode { node, mode: Mode::Active })
}
