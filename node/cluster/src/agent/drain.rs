//! Drains a node before it stops, by moving its replicas to other nodes. The node becomes active again at its next start.
//!
//! A drain evicts nothing, because a signal does not say whether the node will return. If the replicas do not fit elsewhere, the node
//! stops without moving them, unless that would leave a partition without any. Of several nodes that stop together, the one that began
//! first therefore goes first, and the others stay until the lost replicas have been replaced.

use crate::{NodeState, full_syncs, redundancy::successors};
use predis_io::Pending;
use predis_meta::{Action, AuditEntry, ClusterState, Member, Mode, PartitionState, node_actor};
use predis_types::NodeId;
use std::time::Duration;

const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// The drain ends when nothing could move in this many polls in a row. A move that has just finished may free memory for the next.
const BLOCKED_POLLS: u32 = 4;

/// Returns true if the node has assigned replicas, and enough other members can take them to keep the replication factor.
fn can_drain(state: &ClusterState, me: NodeId) -> bool {
    state.assigned_partitions(me).next().is_some()
        && state.cluster().is_some_and(|cluster| successors(state, me).len() >= cluster.copies.into())
}

/// Returns the position and the audit entry of a node's last drain.
fn last_drain(state: &ClusterState, node: NodeId) -> Option<(usize, &AuditEntry)> {
    let subject = format!("node {node} {}", Mode::Draining);
    state.audit().iter().enumerate().rfind(|(_, entry)| entry.subject == subject)
}

/// Returns true if a partition would have no in-sync replica without `me` and the nodes that began to stop before it.
fn is_last_holder(state: &ClusterState, me: NodeId) -> bool {
    let position = |node| last_drain(state, node).map(|(position, _)| position);
    let mine = position(me);
    let goes_first = |member: &&Member| {
        member.id == me
            || member.stopping
            || end_draining(state, member.id).is_some() && position(member.id) < mine
    };
    let going: Vec<NodeId> = state.nodes().values().filter(goes_first).map(|member| member.id).collect();
    let is_at_risk = |partition: &PartitionState| {
        let holders = || partition.in_sync.iter().map(|replica| replica.node);
        holders().any(|node| node == me) && holders().all(|node| going.contains(&node))
    };
    // With a replication factor of 1, no partition ever counts as short of replicas, so nothing would make room for it.
    state.cluster().is_some_and(|cluster| cluster.copies > 1) && state.partitions().iter().any(is_at_risk)
}

/// Marks the node as draining. Waits until it has no replicas left, too few members remain to take them, or they do not fit.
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
        let mut published = node.meta.watch();
        tokio::select! {
            biased;
            // The wait fails only if Raft has stopped.
            _ = published.wait_for(|now| !can_drain(&now.state, id)) => {}
            () = wait_until_blocked(node) => {
                tracing::info!("the replicas do not fit on the other nodes: stopping without moving them");
            }
        }
    })
}

/// Waits until all full syncs lack memory, and the other nodes can serve every partition.
async fn wait_until_blocked(node: &NodeState) {
    let mut blocked_polls = 0;
    while blocked_polls < BLOCKED_POLLS || is_last_holder(&node.meta.published().state, node.node()) {
        tokio::time::sleep(POLL_INTERVAL).await;
        let syncs = full_syncs::query(&node.meta, node.round_trip).await;
        let is_blocked = !syncs.is_empty() && syncs.iter().all(|sync| sync.no_room);
        blocked_polls = if is_blocked { blocked_polls + 1 } else { 0 };
        if blocked_polls == BLOCKED_POLLS && is_last_holder(&node.meta.published().state, node.node()) {
            tracing::warn!(
                "this node has the last replicas of some partitions: waiting until others have room for them"
            );
        }
    }
}

/// Returns the action that reactivates a node which drained itself. A drain that an operator requested stays in effect.
pub fn end_draining(state: &ClusterState, node: NodeId) -> Option<Action> {
    state.node(node).filter(|member| member.mode == Mode::Draining)?;
    let (_, entry) = last_drain(state, node)?;
    (entry.actor == node_actor(node)).then_some(Action::SetMode { node, mode: Mode::Active })
}
