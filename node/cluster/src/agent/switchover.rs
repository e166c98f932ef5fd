//! Drives switchovers: transfers primary roles to other nodes when the Raft leader requests it.
//!
//! The engine decides when a partition has drained, which means that its in-sync replicas have every change. This module
//! proposes the resulting promotions, several in one Raft command, and reports the outcomes to the engine.

use super::follow::min_in_sync;
use crate::NodeState;
use predis_engine::SwitchoverAction;
use predis_engine::cadence::next_tick;
use predis_leader::placement::Move;
use predis_meta::{Action, PlacementChange, PlacementKind, limits::CHANGES_PER_COMMAND, node_actor};
use predis_raft::ProposeError;
use predis_replica::{Promotion, PromotionOutcome};
use predis_types::{NodeId, Replica};
use std::{sync::Arc, time::Duration};
use tokio::sync::mpsc;

/// How often switchovers are polled, so that those with an unknown outcome make progress.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Starts a switchover for each requested move and drives it, until the lease agent closes the channel.
pub(super) async fn run_switchovers(
    node: Arc<NodeState>,
    mut requested: mpsc::UnboundedReceiver<Vec<Move>>,
) -> String {
    loop {
        let actions = tokio::select! {
            biased;
            moves = requested.recv() => {
                let Some(moves) = moves else { return "the lease agent stopped".to_owned() };
                let begin = |Move { partition, to }| node.engine.replicas.begin_switchover(partition, to);
                moves.into_iter().flat_map(begin).collect()
            }
            () = node.engine.replicas.switchover_drained() => node.engine.replicas.poll_switchovers(),
            () = next_poll(&node) => node.engine.replicas.poll_switchovers(),
        };
        propose_switchovers(&node, actions).await;
    }
}

async fn next_poll(node: &NodeState) {
    node.engine.replicas.wait_for_switchover().await;
    next_tick(&*node.clock, POLL_INTERVAL).await;
}

/// Proposes the switchovers' promotions in batches, and reports each outcome to the engine, until it requests no more.
pub(crate) async fn propose_switchovers(node: &NodeState, mut actions: Vec<SwitchoverAction>) {
    while !actions.is_empty() {
        let rest = actions.split_off(actions.len().min(CHANGES_PER_COMMAND));
        let proposals: Vec<(SwitchoverAction, Option<PlacementChange>)> =
            actions.into_iter().map(|action| (action, change(node, &action.proposal))).collect();
        let changes: Vec<PlacementChange> =
            proposals.iter().filter_map(|(_, change)| change.clone()).collect();
        // The next primary's messages must not overtake this one's. A primary that steps down cannot reach its replicas anyway.
        if node.is_standalone()
            && proposals.iter().any(|(action, change)| change.is_some() && !action.proposal.steps_down)
        {
            node.channels.bus.flush_region(None).await;
        }
        let proposed =
            if changes.is_empty() { PromotionOutcome::Rejected } else { propose(node, changes).await };
        let next_actions = proposals.iter().flat_map(|(action, change)| {
            let outcome = if change.is_some() { proposed } else { PromotionOutcome::Rejected };
            let outcome = match outcome {
                // A rejection is conclusive only if the epoch and primary are unchanged. Otherwise an earlier attempt may have
                // been committed.
                PromotionOutcome::Rejected if !is_current(node, &action.proposal) => {
                    PromotionOutcome::Unknown
                }
                outcome => outcome,
            };
            node.engine.replicas.report_outcome(action.proposal.partition, action.attempt, outcome)
        });
        actions = next_actions.chain(rest).collect();
    }
}

/// Returns true if the applied metadata still names this incarnation as the primary, in the epoch that the promotion expects.
fn is_current(node: &NodeState, promotion: &Promotion) -> bool {
    let published = node.meta.published();
    let from = node.identity;
    let partition = published.state.partition(promotion.partition);
    partition
        .is_some_and(|partition| partition.epoch == promotion.expected && partition.primary == Some(from))
}

/// Proposes the changes as one Raft command. `Rejected` means that none of them has taken effect or ever will.
async fn propose(node: &NodeState, changes: Vec<PlacementChange>) -> PromotionOutcome {
    let actor = node_actor(node.node());
    match node.propose(&actor, Action::Place { changes }).await {
        Ok(_) => PromotionOutcome::Committed,
        Err(
            ProposeError::Rejected(_)
            | ProposeError::Invalid(_)
            | ProposeError::VersionTooOld(_)
            | ProposeError::Unavailable(_),
        ) => PromotionOutcome::Rejected,
        Err(ProposeError::Unknown(reason)) => {
            tracing::info!(reason, "the outcome of a switchover is unknown");
            PromotionOutcome::Unknown
        }
    }
}

/// Returns the placement change for a promotion, or `None` if the current metadata no longer allows it.
fn change(node: &NodeState, promotion: &Promotion) -> Option<PlacementChange> {
    let published = node.meta.published();
    let partition = published.state.partition(promotion.partition).filter(|_| is_current(node, promotion))?;
    let member = published.state.node(promotion.primary).filter(|member| member.is_up())?;
    let to = Replica { node: member.id, incarnation: member.incarnation };
    // `to` may be this primary itself. That raises the epoch, so that an earlier proposal of unknown outcome can no longer apply.
    let kind = PlacementKind::Promote { to };
    if !partition.in_sync.contains(&to) {
        return None;
    }
    // A primary that steps down also leaves the in-sync set, which may have shrunk meanwhile and must not fall below
    // `min-in-sync`. A partition that a long command blocks is the exception: too few replicas are better than a stuck primary.
    let is_stuck = || node.engine.replicas.is_busy(promotion.partition);
    if promotion.steps_down && partition.in_sync.len() <= min_in_sync(&published.state) && !is_stuck() {
        return None;
    }
    let is_leaving = |id: &NodeId| promotion.steps_down && *id == node.node();
    let others = partition.replicas.iter().copied().filter(|id| *id != to.node && !is_leaving(id));
    Some(PlacementChange {
        partition: promotion.partition,
        epoch: partition.epoch,
        version: partition.version,
        replicas: std::iter::once(to.node).chain(others).collect(),
        kind,
    })
}
