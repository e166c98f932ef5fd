//! Tells planned changes from failures: clean stops and restarts, drains, and healthy rollouts.

use crate::{series::UnixSeconds, snapshot::Snapshot};
use predis_proto::admin::{Mode, Node, RolloutPhase};
use std::collections::BTreeMap;

/// How long a node may stay away after a clean stop.
pub(super) const RESTART_GRACE_S: f64 = 120.0;

/// How long the cluster may take to settle after a planned change.
pub(super) const SETTLING_S: f64 = 30.0;

/// What a poll shows about a node.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Presence {
    /// The node is running, or has never started.
    Normal,
    /// The node has stopped cleanly, or is doing so.
    Stopped { since: UnixSeconds },
    /// The node has started again since the previous poll, after a clean stop.
    Returned,
    /// The node is down without having stopped cleanly.
    Failed,
    /// The node has started again since the previous poll, without having stopped cleanly.
    RestartedAfterFailure,
}

impl Presence {
    /// Returns true if the node has stopped cleanly and may still return.
    pub(super) fn is_within_grace(self, at: UnixSeconds) -> bool {
        matches!(self, Presence::Stopped { since } if at - since < RESTART_GRACE_S)
    }
}

/// Follows the nodes and the rollout from poll to poll.
#[derive(Default)]
pub(super) struct PlannedChanges {
    /// Keyed by node id.
    nodes: BTreeMap<u64, Presence>,
    settles_at: UnixSeconds,
}

impl PlannedChanges {
    pub(super) fn observe(&mut self, at: UnixSeconds, now: &Snapshot, previous: &Snapshot) {
        let is_cluster_restart = has_whole_cluster_restarted(now, previous);
        let presence = |node: &Node| {
            let stopped_since = match self.presence(node) {
                Presence::Stopped { since } => Some(since),
                _ => None,
            };
            match find(previous, node.id).filter(|before| has_restarted(before, node)) {
                None if has_stopped_cleanly(node, node.incarnation) => {
                    Presence::Stopped { since: stopped_since.unwrap_or(at) }
                }
                None if node.is_down() && node.incarnation > 0 => Presence::Failed,
                None => Presence::Normal,
                Some(_) if has_stopped_cleanly(node, node.incarnation) => Presence::Stopped { since: at },
                Some(_) if node.is_down() => Presence::Failed,
                Some(before) => {
                    let was_clean = stopped_since.is_some() || has_stopped_cleanly(node, before.incarnation);
                    if was_clean || is_cluster_restart {
                        Presence::Returned
                    } else {
                        Presence::RestartedAfterFailure
                    }
                }
            }
        };
        self.nodes = now.status.nodes.iter().map(|node| (node.id, presence(node))).collect();

        let is_restarting = self
            .nodes
            .values()
            .any(|presence| presence.is_within_grace(at) || *presence == Presence::Returned);
        let is_reconfigured = now.status.nodes.iter().any(|node| {
            find(previous, node.id)
                .is_some_and(|before| before.mode != node.mode || before.weight != node.weight)
        });
        let is_rolling_out = now.rollout.as_ref().is_some_and(|rollout| {
            matches!(rollout.phase(), RolloutPhase::Running | RolloutPhase::Returning)
        });
        let is_still_moving = self.is_in_progress(at) && are_partitions_moving(now);
        if is_restarting || is_reconfigured || is_rolling_out || is_still_moving {
            self.settles_at = at + SETTLING_S;
        }
    }

    pub(super) fn presence(&self, node: &Node) -> Presence {
        self.nodes.get(&node.id).copied().unwrap_or(Presence::Normal)
    }

    /// Returns true during a planned change, and until the cluster has settled after it.
    pub(super) fn is_in_progress(&self, at: UnixSeconds) -> bool {
        at < self.settles_at
    }
}

pub(super) fn are_partitions_moving(snapshot: &Snapshot) -> bool {
    snapshot.status.partitions_in_place.is_some_and(|count| count < snapshot.status.partition_count)
}

fn find(snapshot: &Snapshot, id: u64) -> Option<&Node> {
    snapshot.status.nodes.iter().find(|node| node.id == id)
}

/// Incarnation 0 is that of a member that has not started yet.
fn has_restarted(before: &Node, now: &Node) -> bool {
    (1..now.incarnation).contains(&before.incarnation)
}

fn has_stopped_cleanly(node: &Node, incarnation: u64) -> bool {
    match node.last_clean_stop {
        Some(last) => incarnation > 0 && last >= incarnation,
        // An older release does not report how a node stopped. That an operator drained it is the only sign of a plan.
        None => {
            let has_ended = node.is_down() || incarnation < node.incarnation;
            incarnation > 0 && has_ended && matches!(node.mode(), Mode::Draining | Mode::Leaving)
        }
    }
}

/// When all nodes stop together, none is left to record that the stop was clean. If it was not, the keys are gone, and that is
/// reported as a data loss.
fn has_whole_cluster_restarted(now: &Snapshot, previous: &Snapshot) -> bool {
    previous
        .status
        .up_nodes()
        .all(|before| find(now, before.id).is_some_and(|node| has_restarted(before, node)))
}
