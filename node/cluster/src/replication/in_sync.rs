//! Proposes the changes of in-sync sets that the engine requests, for many partitions in one Raft command.

use super::liveness;
use crate::NodeState;
use crate::agent::propose_switchovers;
use crate::supervisor::LeaseManager;
use predis_engine::InSyncAction;
use predis_meta::{Action, InSyncChange, Outcome, limits::CHANGES_PER_COMMAND, node_actor};
use predis_raft::ProposeError;
use predis_replica::SetChange;
use predis_types::{PartitionId, Replica};
use std::{collections::BTreeSet, sync::Arc, time::Duration};

/// The timeout for a proposal, on a local network. While it is pending, the primary keeps acknowledging writes that only it
/// has. Retrying is safe and a new leader may have been elected, so this is only as long as a healthy leader needs.
const PROPOSE_TIMEOUT: Duration = Duration::from_millis(400);

/// The delay after a failed proposal.
const RETRY_DELAY: Duration = Duration::from_millis(50);

/// Maintains the in-sync sets of this node's primaries, until the task is cancelled.
pub(crate) async fn keep_in_sync(node: Arc<NodeState>, lease_manager: Arc<LeaseManager>) -> String {
    loop {
        let partitions = node.engine.replication.wait_for_in_sync_checks().await;
        let leadership = node.meta.leadership();
        let mut changes = Vec::new();
        let mut isolated = Vec::new();
        for (id, action) in node.engine.replication.check_in_sync_sets(&partitions, None) {
            match action {
                InSyncAction::Propose(change) => changes.push((id, change)),
                InSyncAction::CheckLiveness => isolated.push(id),
                // The engine never asks a primary to step down here, because the call above passes no set of live members.
                InSyncAction::StepAside(_) => {}
            }
        }
        let mut all_applied = propose_all(&node, &changes).await;
        if !isolated.is_empty() {
            let alive = liveness::live_members(&node.meta, &lease_manager, node.round_trip).await;
            let changes = step_down(&node, &isolated, &alive).await;
            all_applied &= propose_all(&node, &changes).await;
        }
        if !all_applied {
            // Wait before proposing the in-sync set changes again, because an immediate retry would fail in the same way.
            let changed = node.meta.leadership_changed(leadership);
            let _ = tokio::time::timeout(RETRY_DELAY, changed).await;
        }
    }
}

/// Proposes the changes in batches. Returns true if all of them took effect.
async fn propose_all(node: &NodeState, changes: &[(PartitionId, SetChange)]) -> bool {
    let mut all_applied = true;
    for batch in changes.chunks(CHANGES_PER_COMMAND) {
        all_applied &= propose(node, batch).await;
    }
    all_applied
}

/// Handles the `isolated` partitions, whose replicas do not reply to this primary. Switches a partition over if a replica in
/// `alive` would be a better primary, and returns the in-sync set changes for the other partitions.
async fn step_down(
    node: &NodeState,
    isolated: &[PartitionId],
    alive: &BTreeSet<Replica>,
) -> Vec<(PartitionId, SetChange)> {
    let mut changes = Vec::new();
    let mut switchovers = Vec::new();
    for (id, action) in node.engine.replication.check_in_sync_sets(isolated, Some(alive)) {
        match action {
            InSyncAction::Propose(change) => changes.push((id, change)),
            InSyncAction::StepAside(to) => {
                tracing::warn!(
                    partition = id.0,
                    %to,
                    "the partition's replicas are alive but unreachable from this primary: switching over \
                     to one of them"
                );
                switchovers.extend(node.engine.replicas.step_down(id, to));
            }
            InSyncAction::CheckLiveness => {}
        }
    }
    for batch in switchovers.chunks(CHANGES_PER_COMMAND) {
        propose_switchovers(node, batch.to_vec()).await;
    }
    changes
}

/// Proposes the changes as one Raft command, and reports failures to the engine. Returns true if all of them took effect.
async fn propose(node: &NodeState, changes: &[(PartitionId, SetChange)]) -> bool {
    let action = Action::ChangeInSync { changes: changes.iter().map(change).collect() };
    let actor = node_actor(node.node());
    let timeout = PROPOSE_TIMEOUT + 4 * node.round_trip;
    let (failed, is_certain) = match node.propose_within(timeout, &actor, action).await {
        Ok(committed) => match committed.outcome {
            Outcome::InSync { refused } => (refused.into_iter().collect(), true),
            _ => (BTreeSet::new(), true),
        },
        Err(ProposeError::Unknown(reason)) => {
            tracing::info!(reason, "the outcome of an in-sync set change is unknown");
            (partition_ids(changes), false)
        }
        Err(error) => {
            tracing::debug!(%error, "cannot change in-sync sets");
            (partition_ids(changes), true)
        }
    };
    for (id, change) in changes.iter().filter(|(id, _)| failed.contains(id)) {
        node.engine.replication.in_sync_change_failed(*id, change, is_certain);
    }
    failed.is_empty()
}

fn partition_ids(changes: &[(PartitionId, SetChange)]) -> BTreeSet<PartitionId> {
    changes.iter().map(|(id, _)| *id).collect()
}

fn change((partition, change): &(PartitionId, SetChange)) -> InSyncChange {
    InSyncChange {
        partition: *partition,
        epoch: change.epoch,
        version: change.version,
        in_sync: change.in_sync.clone(),
    }
}
