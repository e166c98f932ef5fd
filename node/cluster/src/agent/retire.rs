//! The clean stop of a node: other nodes take over its partitions without waiting for its lease to expire.
//!
//! ```text
//! switch primaries over -> leave a majority behind -> transfer Raft leadership -> commit that the node is down
//! ```
//! Other nodes may be stopping at the same time. So a stopping node flags its replication replies, which keeps primaries from
//! choosing it as their successor. The node also gives up on commits once the Raft majority is gone.

use super::switchover::propose_switchovers;
use crate::NodeState;
use predis_io::Pending;
use predis_leader::{placement::Move, succession::staying_voters};
use predis_meta::{
    Action, ClusterState, HOLDERS_VERSION, Member, Mode, PartitionState, limits::CHANGES_PER_COMMAND,
    node_actor,
};
use predis_persistence::{ReplicaReports, saving::saves_at_stop};
use predis_raft::ProposeError;
use predis_types::{NodeId, PartitionId};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::atomic::Ordering,
    time::Duration,
};
use tokio::time::Instant;

/// How often a step that cannot complete yet is retried.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The timeout for a proposal or an election, on a local network.
const STEP_TIMEOUT: Duration = Duration::from_millis(500);

/// The timeout for all switchovers, on a local network. A switchover may not finish in time if the replica cannot keep up with
/// the writes. Its partition then fails over as soon as `NodeDown` is committed.
const SWITCHOVER_TIMEOUT: Duration = Duration::from_secs(2);

/// Transfers this node's primary roles and Raft leadership to other nodes, as far as they can take them. The caller must set a
/// timeout. The future may be dropped at any point, and the remaining partitions then fail over.
///
/// `redirected` is awaited after the switchovers, while the node can still redirect requests.
pub fn retire<'a>(node: &'a NodeState, redirected: Pending<'a, ()>) -> Pending<'a, ()> {
    Box::pin(async move {
        node.stopping.store(true, Ordering::Relaxed);
        let switch_over = async {
            let unresponsive = unresponsive_peers(node).await;
            tokio::time::timeout(
                SWITCHOVER_TIMEOUT + 8 * node.round_trip,
                switch_over_all(node, &unresponsive),
            )
            .await
        };
        let _ = tokio::join!(announce_stop(node), switch_over);
        redirected.await;
        wait_until_vote_has_moved(node).await;
        // If this node may have a partition's only replica and will save it to disk, its peers may be stopping too. So skip the
        // leadership transfer and `NodeDown`, which need them.
        if saves_at_stop(&node.storage)
            && (node.engine.replicas.has_last_replicas() || !unresponsive_peers(node).await.is_empty())
        {
            return;
        }
        // No lease is granted during an election, so transfer Raft leadership now, before `NodeDown` starts full syncs that would
        // slow the election. If partitions must still fail over, transfer later, since a new leader first waits one lease period.
        let is_primary = |partition: &PartitionState| partition.primary == Some(node.identity);
        let has_other_voters = node.meta.members().0.len() > 1;
        if has_other_voters && !node.meta.published().state.partitions().iter().any(is_primary) {
            transfer_leadership(node).await;
        }
        wait_until_vote_has_moved(node).await;
        if commit_node_down(node).await {
            // The leader may have made this node a voter just before it learned of the stop.
            wait_until_vote_has_moved(node).await;
            transfer_leadership(node).await;
        }
    })
}

/// Lets another member take over if this one is the Raft leader, once it has promoted the replicas that it can.
async fn transfer_leadership(node: &NodeState) {
    if !node.meta.leadership().is_me || !has_live_peers(node) {
        return;
    }
    let served =
        |state: &ClusterState| state.partitions().iter().all(|partition| !awaits_promotion(partition));
    let mut published = node.meta.watch();
    let _ = tokio::time::timeout(STEP_TIMEOUT, published.wait_for(|now| served(&now.state))).await;
    let staying = staying_voters(&node.meta.published().state, node.node(), &node.meta.members().0);
    let successor = staying.into_iter().max_by_key(|voter| node.meta.match_index(*voter));
    if !node.meta.transfer_leadership(successor, STEP_TIMEOUT + 8 * node.round_trip).await {
        tracing::info!("no other member has taken over Raft leadership yet");
    }
}

/// If the members that keep running lack a majority without this node, waits for a while until the leader has given them one.
/// That happens when several nodes stop together, and when a region is down, because it keeps its votes.
async fn wait_until_vote_has_moved(node: &NodeState) {
    let is_needed = || {
        let state = node.meta.published().state;
        let (voters, _) = node.meta.members();
        let staying = state
            .nodes()
            .values()
            .filter(|member| member.id != node.node() && member.is_up() && !member.stopping);
        let staying: BTreeSet<NodeId> = staying.map(|member| member.id).collect();
        let can_get_majority = if state.spans_regions() {
            !node.meta.leadership().is_me
                && staying.difference(&voters).any(|learner| node.shares_region_with(*learner))
        } else {
            // There are never fewer than three voters after clean stops.
            staying.len() >= 2
        };
        voters.contains(&node.node())
            && (node.meta.is_joint() || !node.meta.is_majority(&staying) && can_get_majority)
    };
    let deadline = Instant::now() + 4 * STEP_TIMEOUT + 16 * node.round_trip;
    while is_needed() && Instant::now() < deadline {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// If this node may not save its keys, waits until other nodes have replicated the partitions that only it has. Gives up when
/// no other node can take them.
pub fn wait_for_last_replicas_to_move(node: &NodeState) -> Pending<'_, ()> {
    Box::pin(async move {
        let can_take = |member: &Member| {
            member.id != node.node() && member.is_up() && member.mode == Mode::Active && !member.stopping
        };
        let is_needed = || {
            let state = node.meta.published().state;
            !saves_at_stop(&node.storage)
                && !node.lease.is_lost()
                && state.nodes().values().any(can_take)
                && node.engine.replicas.has_last_replicas()
        };
        if !is_needed() {
            return;
        }
        tracing::info!("waiting for other nodes to replicate the partitions that only this node has");
        node.stopping.store(true, Ordering::Relaxed);
        announce_stop(node).await;
        while is_needed() {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    })
}

/// Returns the nodes that share an in-sync set with this one and do not reply. They may have died without being declared down
/// yet, so this node must not rely on their replicas.
async fn unresponsive_peers(node: &NodeState) -> BTreeSet<NodeId> {
    let published = node.meta.published();
    let shared =
        published.state.partitions().iter().filter(|partition| partition.in_sync.contains(&node.identity));
    let mut peers: BTreeSet<NodeId> =
        shared.flat_map(|partition| &partition.in_sync).map(|replica| replica.node).collect();
    peers.remove(&node.node());
    if !peers.is_empty() {
        let replies =
            ReplicaReports::query(&node.meta, &published, &[], STEP_TIMEOUT + 4 * node.round_trip).await;
        peers.retain(|peer| !replies.0.contains_key(peer));
    }
    peers
}

/// Commits that this node is stopping cleanly, so that its partitions wait longer for its return. A failure is not retried.
async fn announce_stop(node: &NodeState) {
    let state = node.meta.published().state;
    let me = node.identity;
    let is_known = state.node(me.node).is_none_or(|member| member.stopping);
    if is_known || state.metadata_version() < HOLDERS_VERSION || !has_live_peers(node) || node.lease.is_lost()
    {
        return;
    }
    let actor = node_actor(me.node);
    let stopping = Action::Stopping { node: me.node, incarnation: me.incarnation };
    if let Err(error) = node.propose_within(STEP_TIMEOUT + 4 * node.round_trip, &actor, stopping).await {
        tracing::info!(%error, "cannot notify the cluster that this node is stopping");
    }
}

/// Returns true if the partition has no primary, but has an in-sync replica that can be promoted.
fn awaits_promotion(partition: &PartitionState) -> bool {
    partition.primary.is_none() && !partition.in_sync.is_empty()
}

/// Returns true if any other member is up.
fn has_live_peers(node: &NodeState) -> bool {
    let state = node.meta.published().state;
    state.nodes().values().any(|member| member.id != node.node() && member.is_up())
}

/// Switches over, in batches, every partition that has a responsive in-sync replica.
async fn switch_over_all(node: &NodeState, unresponsive: &BTreeSet<NodeId>) {
    let mut metadata_index = node.engine.replicas.watch_metadata_index();
    loop {
        let mut candidates = node.engine.replicas.switchover_candidates();
        candidates
            .iter_mut()
            .for_each(|(_, targets)| targets.retain(|target| !unresponsive.contains(target)));
        let moves = choose_targets(&candidates, primaries(node));
        // Wait for pending switchovers only while the lease is valid. Without it, the node neither serves nor switches over.
        if moves.is_empty() && !(node.engine.replicas.has_switchovers() && node.lease.is_valid()) {
            return;
        }
        for batch in moves.chunks(CHANGES_PER_COMMAND) {
            let begin = |planned: &Move| node.engine.replicas.begin_switchover(planned.partition, planned.to);
            propose_switchovers(node, batch.iter().flat_map(begin).collect()).await;
        }
        let _ = tokio::time::timeout(POLL_INTERVAL, metadata_index.changed()).await;
    }
}

/// Returns the number of primaries on each node.
fn primaries(node: &NodeState) -> BTreeMap<NodeId, usize> {
    let mut primaries = BTreeMap::new();
    for primary in node.topology.load().owners.iter().filter_map(|owner| owner.primary) {
        *primaries.entry(primary).or_default() += 1;
    }
    primaries
}

/// Chooses each partition's new primary: the candidate with the fewest primaries, including those chosen so far.
fn choose_targets(
    candidates: &[(PartitionId, Vec<NodeId>)],
    mut primaries: BTreeMap<NodeId, usize>,
) -> Vec<Move> {
    let choose = |(partition, targets): &(PartitionId, Vec<NodeId>)| {
        let load = |node: &NodeId| (primaries.get(node).copied().unwrap_or_default(), *node);
        let to = *targets.iter().min_by_key(|node| load(node))?;
        *primaries.entry(to).or_default() += 1;
        Some(Move { partition: *partition, to })
    };
    candidates.iter().filter_map(choose).collect()
}

/// Commits `NodeDown` for this node, unless no other member is up. Its remaining partitions then fail over without waiting for
/// its lease to expire, so the lease must be released first (see `node/replica/src/lease/mod.rs`).
///
/// Returns false if it gave up because the cluster has lost its majority, as it does when all nodes stop.
async fn commit_node_down(node: &NodeState) -> bool {
    let actor = node_actor(node.node());
    let me = node.identity;
    let timeout = STEP_TIMEOUT + 4 * node.round_trip;
    let started = Instant::now();
    while has_live_peers(node) {
        node.lease.release_permanently();
        let leadership = node.meta.leadership();
        let down = Action::NodeDown { node: me.node, incarnation: me.incarnation };
        match node.propose_within(timeout, &actor, down).await {
            // The proposal may be rejected because the leader has already declared this incarnation dead.
            Ok(_) | Err(ProposeError::Rejected(_)) => break,
            Err(error) => {
                tracing::info!(%error, "cannot yet commit that this node has stopped");
                // Early failures are normal during a change of leader, so checking for a majority would only delay the retry.
                if started.elapsed() >= timeout && !reaches_majority(node, timeout).await {
                    return false;
                }
                let changed = node.meta.leadership_changed(leadership);
                let _ = tokio::time::timeout(POLL_INTERVAL, changed).await;
            }
        }
    }
    true
}

/// Returns true if a majority of the Raft voters reply within `timeout`.
async fn reaches_majority(node: &NodeState, timeout: Duration) -> bool {
    let replies = ReplicaReports::query(&node.meta, &node.meta.published(), &[], timeout).await;
    let (voters, _) = node.meta.members();
    let reachable = voters.iter().filter(|voter| **voter == node.node() || replies.0.contains_key(voter));
    2 * reachable.count() > voters.len()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn primaries_are_spread_evenly_over_the_candidates() {
        let held = |id, by: &[u64]| (PartitionId(id), by.iter().copied().map(NodeId).collect());
        let candidates =
            [held(0, &[2, 3]), held(1, &[2, 3]), held(2, &[3]), held(3, &[2, 3]), held(4, &[2, 3])];
        let shared = choose_targets(&candidates, BTreeMap::from([(NodeId(1), 5), (NodeId(2), 1)]));
        let to: Vec<(u16, u64)> = shared.iter().map(|planned| (planned.partition.0, planned.to.0)).collect();
        assert_eq!(to, [(0, 3), (1, 2), (2, 3), (3, 2), (4, 3)]);
    }
}
