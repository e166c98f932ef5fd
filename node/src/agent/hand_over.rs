//! Gives partitions away when the leader asks for it.
//!
//! Drives the shards' hand-overs: what they ask for is proposed, several partitions in one command, and the
//! outcome is told back. Whether everybody in sync has everything is the shards' business.

use super::follow::min_in_sync;
use crate::state::NodeState;
use crate::supervisor::Move;
use predis_engine::SwitchoverAction;
use predis_meta::{Action, PlacementChange, PlacementKind, limits::CHANGES_PER_COMMAND, node_actor};
use predis_raft::ProposeError;
use predis_replica::{Ask, AskOutcome};
use predis_server::cadence::next_tick;
use predis_types::{NodeId, Replica};
use std::{sync::Arc, time::Duration};
use tokio::sync::mpsc;

/// How often hand-overs whose outcome is unknown are looked at, while there are any.
const POLL: Duration = Duration::from_millis(50);

/// Acts on moves until none can come any more.
pub async fn give_away(serving: Arc<NodeState>, mut wanted: mpsc::UnboundedReceiver<Vec<Move>>) -> String {
    loop {
        let actions = tokio::select! {
            biased;
            moves = wanted.recv() => {
                let Some(moves) = moves else { return "the lease agent stopped".to_owned() };
                let begin = |wanted: Move| serving.engine.replicas.begin_switchover(wanted.partition, wanted.to);
                moves.into_iter().flat_map(begin).collect()
            }
            () = serving.engine.replicas.switchover_drained() => serving.engine.replicas.poll_switchovers(),
            () = next_tick(&*serving.clock, POLL) => serving.engine.replicas.poll_switchovers(),
        };
        carry_out(&serving, actions).await;
    }
}

/// Proposes what is asked for, as much as may be in one command, until nothing more is asked.
pub async fn carry_out(serving: &NodeState, mut actions: Vec<SwitchoverAction>) {
    while !actions.is_empty() {
        let rest = actions.split_off(actions.len().min(CHANGES_PER_COMMAND));
        let asked: Vec<(SwitchoverAction, Option<PlacementChange>)> =
            actions.into_iter().map(|action| (action, change(serving, &action.proposal))).collect();
        let changes: Vec<PlacementChange> = asked.iter().filter_map(|(_, change)| change.clone()).collect();
        let proposed = if changes.is_empty() { AskOutcome::Refused } else { propose(serving, changes).await };
        let answered = asked.iter().flat_map(|(action, change)| {
            let outcome = if change.is_some() { proposed } else { AskOutcome::Refused };
            let outcome = match outcome {
                // Refused counts only where nothing has moved: else an earlier ask may be what moved it.
                AskOutcome::Refused if !is_unmoved(serving, &action.proposal) => AskOutcome::Unknown,
                outcome => outcome,
            };
            serving.engine.replicas.report_outcome(action.proposal.partition, action.attempt, outcome)
        });
        actions = answered.chain(rest).collect();
    }
}

/// Whether the applied state still is the one that the ask was made in.
fn is_unmoved(serving: &NodeState, ask: &Ask) -> bool {
    let published = serving.meta.published();
    let from = serving.identity;
    let partition = published.state.partition(ask.partition);
    partition.is_some_and(|partition| partition.epoch == ask.expected && partition.primary == Some(from))
}

/// The command's outcome; `Refused` means that no part of it is or will be committed.
async fn propose(serving: &NodeState, changes: Vec<PlacementChange>) -> AskOutcome {
    let actor = node_actor(serving.node());
    match serving.propose(&actor, Action::Place { changes }).await {
        Ok(_) => AskOutcome::Committed,
        Err(
            ProposeError::Rejected(_)
            | ProposeError::Invalid(_)
            | ProposeError::NotYet(_)
            | ProposeError::Unavailable(_),
        ) => AskOutcome::Refused,
        Err(ProposeError::Unknown(reason)) => {
            tracing::info!(reason, "the outcome of a switchover is unknown");
            AskOutcome::Unknown
        }
    }
}

/// The command for an ask; `None` when the state has moved on.
fn change(serving: &NodeState, ask: &Ask) -> Option<PlacementChange> {
    let published = serving.meta.published();
    let partition = published.state.partition(ask.partition).filter(|_| is_unmoved(serving, ask))?;
    let member = published.state.node(ask.primary).filter(|member| member.is_up())?;
    let to = Replica { node: member.id, incarnation: member.incarnation };
    // Promoting the primary itself fences an earlier ask whose outcome is unknown.
    let kind = PlacementKind::Promote { to };
    if !partition.in_sync.contains(&to) {
        return None;
    }
    // Others may have left the set since this was first asked.
    // A partition that is stuck here is better off with too few replicas elsewhere.
    let is_stuck = || serving.engine.replicas.is_busy(ask.partition);
    if ask.leaves && partition.in_sync.len() <= min_in_sync(&published.state) && !is_stuck() {
        return None;
    }
    let leaves = |node: &NodeId| ask.leaves && *node == serving.node();
    let others = partition.replicas.iter().copied().filter(|node| *node != to.node && !leaves(node));
    Some(PlacementChange {
        partition: ask.partition,
        epoch: partition.epoch,
        version: partition.version,
        replicas: std::iter::once(to.node).chain(others).collect(),
        kind,
    })
}
