//! A node that is about to stop has its copies made elsewhere first, and is active again with its next boot.

use crate::state::NodeState;
use predis_meta::{Action, ClusterState, Mode, node_actor};
use predis_rollout::{Labels, members_of};
use predis_types::NodeId;

/// Whether the node holds something, and enough of its group in its region stay to take it.
fn can_drain(state: &ClusterState, me: NodeId) -> bool {
    let mut others = members_of(state, &Labels::of(state, me).group);
    let region = state.node(me).map(|member| &member.region);
    others
        .retain(|one| one.id != me && one.is_up() && one.mode == Mode::Active && Some(&one.region) == region);
    state.seats_of(me).next().is_some()
        && state.cluster().is_some_and(|cluster| others.len() >= cluster.copies.into())
}

/// Waits until the node holds nothing, or nobody is left to take it.
pub async fn drain(serving: &NodeState) {
    let (node, state) = (serving.node(), serving.meta.published().state);
    if can_drain(&state, node)
        && state.node(node).is_some_and(|member| member.mode == Mode::Active)
        && let Err(error) =
            serving.propose(&node_actor(node), Action::SetMode { node, mode: Mode::Draining }).await
    {
        return tracing::warn!(%error, "stopping the node without draining it");
    }
    // An error says that Raft has stopped.
    let _ = serving.meta.watch().wait_for(|now| !can_drain(&now.state, node)).await;
}

/// What makes a node active again that has drained itself; what an operator wanted stays.
pub fn end_draining(state: &ClusterState, node: NodeId) -> Option<Action> {
    let subject = format!("node {node} {}", Mode::Draining);
    state.node(node).filter(|member| member.mode == Mode::Draining)?;
    let told = state.audit().iter().rfind(|entry| entry.subject == subject)?;
    (told.actor == node_actor(node)).then_some(Action::SetMode { node, mode: Mode::Active })
}
