//! Drains a node before it stops, by moving its replicas to other nodes. The node becomes active again at its next start.
//!
//! A drain evicts nothing, because a signal does not say whether the node will return. If the replicas do not fit elsewhere, the node
//! stops without moving them, unless that would leave a partition without any. Of several nodes that stop together, the one that began
//! first therefore goes first, and the others stay until the lost replicas have been replaced.

use crate::{NodeState, full_syncs, redundancy::successors};
use predis_io::Pending;
use predis_leader::members::{own_drain, stops_in_place};
use predis_meta::{Action, ClusterState, Member, Mode, PartitionState, node_actor};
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

/// Returns true if a partition would have no in-sync replica without `me` and the nodes that began to stop before it.
fn is_last_holder(state: &ClusterState, me: NodeId) -> bool {
    let mine = state.node(me).and_then(|member| own_drain(state, member));
    let goes_first = |member: &&Member| {
        member.id == me
            || member.stopping
            || own_drain(state, member).is_some_and(|theirs| Some(theirs) < mine)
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

/// Waits until no replica can move, and the other nodes can serve every partition.
async fn wait_until_blocked(node: &NodeState) {
    let id = node.node();
    let (mut blocked_polls, mut has_warned) = (0, false);
    loop {
        let state = node.meta.published().state;
        if blocked_polls >= BLOCKED_POLLS
            || state.node(id).is_some_and(|member| stops_in_place(&state, member))
        {
            if !is_last_holder(&state, id) {
                return;
            }
            if !std::mem::replace(&mut has_warned, true) {
                tracing::warn!(
                    "this node has the last replicas of some partitions: waiting until others have room for them"
                );
            }
        }
        tokio::time::sleep(POLL_INTERVAL).await;
        let syncs = full_syncs::query(&node.meta, node.round_trip).await;
        let is_blocked = !syncs.is_empty() && syncs.iter().all(|sync| sync.no_room);
        blocked_polls = if is_blocked { blocked_polls + 1 } else { 0 };
    }
}

/// Returns the action that reactivates a node which drained itself. A drain that an operator requested stays in effect.
pub fn end_draining(state: &ClusterState, node: NodeId) -> Option<Action> {
    own_drain(state, state.node(node)?).map(|_| Action::SetMode { node, mode: Mode::Active })
}
