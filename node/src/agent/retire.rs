//! What a node does before it stops: others go on with its partitions, and nobody waits until its lease has run out.
//!
//! ```text
//! switch primaries over -> transfer Raft leadership -> commit that the node is down
//! ```
//! Whole clusters are stopped too. So a node that is about to stop says so to those that it answers, which give it
//! nothing any more, and nobody asks anything of a majority that is not there.

use super::hand_over::carry_out;
use crate::saving::saves_at_stop;
use crate::state::NodeState;
use crate::supervisor::{Move, Replies};
use predis_meta::{
    Action, ClusterState, HOLDERS_VERSION, Member, Mode, PartitionState, limits::CHANGES_PER_COMMAND,
    node_actor,
};
use predis_raft::ProposeError;
use predis_types::{NodeId, PartitionId};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::atomic::Ordering,
    time::Duration,
};

/// How often it is looked whether partitions that could not be given away can be now.
const LOOK: Duration = Duration::from_millis(20);

/// How long a proposal, or an election, is waited for, besides round trips.
const PATIENCE: Duration = Duration::from_millis(500);

/// How long partitions are given away, besides round trips. What is not drained by then, under a load that its replica cannot
/// follow, fails over as soon as the node is taken down.
const GIVE_AWAY: Duration = Duration::from_secs(2);

/// Ends what others expect of this life of the node, as far as they can do without it. The caller bounds the time that
/// it may take; wherever it is dropped, what is left fails over.
pub async fn retire(serving: &NodeState) {
    serving.stopping.store(true, Ordering::Relaxed);
    let give_away = async {
        let silent = silent_peers(serving).await;
        tokio::time::timeout(GIVE_AWAY + 8 * serving.round_trip, give_away_all(serving, &silent)).await
    };
    let _ = tokio::join!(announce(serving), give_away);
    // It saves the replicas that only it may have. The others may be stopping too, so it asks no more of them.
    if saves_at_stop(serving)
        && (serving.engine.replicas.has_last_replicas() || !silent_peers(serving).await.is_empty())
    {
        return;
    }
    // No lease is granted during an election. It is quickest now, before the node's departure sets off a burst of placement
    // changes and full syncs. Partitions that still have to fail over come first, because a new leader waits one lease period.
    let is_primary = |partition: &PartitionState| partition.primary == Some(serving.identity);
    let has_other_voters = serving.meta.members().0.len() > 1;
    if has_other_voters && !serving.meta.published().state.partitions().iter().any(is_primary) {
        transfer_leadership(serving).await;
    }
    take_down(serving).await;
    transfer_leadership(serving).await;
}

/// Lets another member take over if this one is the Raft leader, once it has promoted the replicas that it can.
async fn transfer_leadership(serving: &NodeState) {
    if !serving.meta.leadership().is_me || !is_missed(serving) {
        return;
    }
    let served = |state: &ClusterState| state.partitions().iter().all(|partition| !is_orphan(partition));
    let mut published = serving.meta.watch();
    let _ = tokio::time::timeout(PATIENCE, published.wait_for(|now| served(&now.state))).await;
    if !serving.meta.pass_leadership_on(PATIENCE + 8 * serving.round_trip).await {
        tracing::info!("no other member has taken over Raft leadership yet");
    }
}

/// Where no key may be saved, waits until other nodes have the partitions that only this one has, as long as any can take them.
pub async fn hand_over_last_replicas(serving: &NodeState) {
    let can_take = |member: &Member| {
        member.id != serving.node() && member.is_up() && member.mode == Mode::Active && !member.stopping
    };
    let is_needed = || {
        let state = serving.meta.published().state;
        !saves_at_stop(serving)
            && serving.lease.is_valid()
            && state.nodes().values().any(can_take)
            && serving.engine.replicas.has_last_replicas()
    };
    if !is_needed() {
        return;
    }
    tracing::info!("waiting for other nodes to replicate the partitions that only this node has");
    serving.stopping.store(true, Ordering::Relaxed);
    announce(serving).await;
    while is_needed() {
        tokio::time::sleep(LOOK).await;
    }
}

/// The nodes that share an in-sync set with this one, and do not reply. They may have died without being declared down yet, so
/// this node must not rely on their replicas.
async fn silent_peers(serving: &NodeState) -> BTreeSet<NodeId> {
    let published = serving.meta.published();
    let shared =
        published.state.partitions().iter().filter(|partition| partition.in_sync.contains(&serving.identity));
    let mut peers: BTreeSet<NodeId> =
        shared.flat_map(|partition| &partition.in_sync).map(|replica| replica.node).collect();
    peers.remove(&serving.node());
    if !peers.is_empty() {
        let replies = Replies::ask(&serving.meta, &published, &[], PATIENCE + 4 * serving.round_trip).await;
        peers.retain(|node| !replies.0.contains_key(node));
    }
    peers
}

/// Records that this incarnation ends by a clean stop, so that its partitions wait longer for it. One attempt is enough.
async fn announce(serving: &NodeState) {
    let (state, me) = (serving.meta.published().state, serving.identity);
    let is_known = state.node(me.node).is_none_or(|member| member.stopping);
    if is_known || state.level() < HOLDERS_VERSION || !is_missed(serving) || !serving.lease.is_valid() {
        return;
    }
    let (actor, stopping) =
        (node_actor(me.node), Action::Stopping { node: me.node, incarnation: me.incarnation });
    if let Err(error) = serving.propose_within(PATIENCE + 4 * serving.round_trip, &actor, stopping).await {
        tracing::info!(%error, "cannot notify the cluster that this node is stopping");
    }
}

/// Whether somebody is in sync and nobody serves.
fn is_orphan(partition: &PartitionState) -> bool {
    partition.primary.is_none() && !partition.in_sync.is_empty()
}

/// Whether any other member is up.
fn is_missed(serving: &NodeState) -> bool {
    let state = serving.meta.published().state;
    state.nodes().values().any(|member| member.id != serving.node() && member.is_up())
}

/// Gives away every partition that somebody else has in sync, a number of them at a time.
async fn give_away_all(serving: &NodeState, silent: &BTreeSet<NodeId>) {
    let mut state = serving.engine.replicas.watch_metadata_index();
    loop {
        let mut inheritable = serving.engine.replicas.switchover_candidates();
        inheritable.iter_mut().for_each(|(_, heirs)| heirs.retain(|heir| !silent.contains(heir)));
        let moves = shared_out(&inheritable, primaries(serving));
        // Without a lease nothing is served, nor given away.
        if moves.is_empty() && !(serving.engine.replicas.has_switchovers() && serving.lease.is_valid()) {
            return;
        }
        for some in moves.chunks(CHANGES_PER_COMMAND) {
            let begin = |wanted: &Move| serving.engine.replicas.begin_switchover(wanted.partition, wanted.to);
            carry_out(serving, some.iter().flat_map(begin).collect()).await;
        }
        let _ = tokio::time::timeout(LOOK, state.changed()).await;
    }
}

/// How many partitions each node serves.
fn primaries(serving: &NodeState) -> BTreeMap<NodeId, usize> {
    let mut primaries = BTreeMap::new();
    for primary in serving.topology.load().owners.iter().filter_map(|owner| owner.primary) {
        *primaries.entry(primary).or_default() += 1;
    }
    primaries
}

/// Who gets which: of those that could, whoever has the fewest by then.
fn shared_out(
    inheritable: &[(PartitionId, Vec<NodeId>)],
    mut primaries: BTreeMap<NodeId, usize>,
) -> Vec<Move> {
    let share = |(partition, heirs): &(PartitionId, Vec<NodeId>)| {
        let has = |node: &NodeId| (primaries.get(node).copied().unwrap_or_default(), *node);
        let to = *heirs.iter().min_by_key(|node| has(node))?;
        *primaries.entry(to).or_default() += 1;
        Some(Move { partition: *partition, to })
    };
    inheritable.iter().filter_map(share).collect()
}

/// Has it agreed on that this life is over, unless nobody is left to agree. From then on others serve what it still has:
/// so it gives up its lease first.
async fn take_down(serving: &NodeState) {
    let (actor, life) = (node_actor(serving.node()), serving.identity);
    if is_missed(serving) {
        serving.lease.release_permanently();
    }
    while is_missed(serving) {
        let leadership = serving.meta.leadership();
        let down = Action::NodeDown { node: life.node, incarnation: life.incarnation };
        match serving.propose_within(PATIENCE + 4 * serving.round_trip, &actor, down).await {
            // It may have been judged meanwhile.
            Ok(_) | Err(ProposeError::Rejected(_)) => return,
            Err(error) => {
                tracing::info!(%error, "cannot yet commit that this node has stopped");
                let changed = serving.meta.leadership_changed(leadership);
                let _ = tokio::time::timeout(LOOK, changed).await;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn partitions_are_shared_out_evenly_among_those_who_have_them() {
        let held = |id, by: &[u64]| (PartitionId(id), by.iter().copied().map(NodeId).collect());
        let inheritable =
            [held(0, &[2, 3]), held(1, &[2, 3]), held(2, &[3]), held(3, &[2, 3]), held(4, &[2, 3])];
        let shared = shared_out(&inheritable, BTreeMap::from([(NodeId(1), 5), (NodeId(2), 1)]));
        let to: Vec<(u16, u64)> = shared.iter().map(|wanted| (wanted.partition.0, wanted.to.0)).collect();
        assert_eq!(to, [(0, 3), (1, 2), (2, 3), (3, 2), (4, 3)]);
    }
}
