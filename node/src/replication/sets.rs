//! Keeps in-sync sets what they should be: what the shards find due is proposed, many partitions in one command.

use super::silence;
use crate::agent::carry_out;
use crate::state::NodeState;
use crate::supervisor::Desk;
use predis_engine::InSyncAction;
use predis_meta::{Action, InSyncChange, Outcome, limits::CHANGES_PER_COMMAND, node_actor};
use predis_raft::ProposeError;
use predis_replica::SetChange;
use predis_types::{PartitionId, Replica};
use std::{collections::BTreeSet, sync::Arc, time::Duration};

/// How long a proposal is waited for, besides round trips. It may be made again, and meanwhile a primary goes on to
/// answer for what only it has: so no longer than a leader that is there takes, for one may be elected elsewhere.
const LIMIT: Duration = Duration::from_millis(400);

/// How long nothing is proposed after something was refused.
const PAUSE: Duration = Duration::from_millis(50);

/// Proposes what is due, for as long as the life lasts.
pub async fn keep_in_sync(serving: Arc<NodeState>, desk: Arc<Desk>) -> String {
    loop {
        let partitions = serving.engine.replication.wait_for_in_sync_checks().await;
        let leadership = serving.meta.leadership();
        let (mut changes, mut forsaken) = (Vec::new(), Vec::new());
        for (id, due) in serving.engine.replication.check_in_sync_sets(&partitions, None) {
            match due {
                InSyncAction::Propose(change) => changes.push((id, change)),
                InSyncAction::CheckLiveness => forsaken.push(id),
                // Only once it is known who is alive.
                InSyncAction::StepAside(_) => {}
            }
        }
        let mut agreed = propose_all(&serving, &changes).await;
        if !forsaken.is_empty() {
            let alive = silence::alive(&serving.meta, &desk, serving.round_trip).await;
            let changes = step_aside(&serving, &forsaken, &alive).await;
            agreed &= propose_all(&serving, &changes).await;
        }
        if !agreed {
            // It is due still, and the same would come of it until something has changed.
            let changed = serving.meta.leadership_changed(leadership);
            let _ = tokio::time::timeout(PAUSE, changed).await;
        }
    }
}

/// Whether all of it was agreed on.
async fn propose_all(serving: &NodeState, changes: &[(PartitionId, SetChange)]) -> bool {
    let mut agreed = true;
    for some in changes.chunks(CHANGES_PER_COMMAND) {
        agreed &= propose(serving, some).await;
    }
    agreed
}

/// Gives those of these partitions to a replica that does not answer which are better off there; the changes that are
/// due of the others.
async fn step_aside(
    serving: &NodeState,
    forsaken: &[PartitionId],
    alive: &BTreeSet<Replica>,
) -> Vec<(PartitionId, SetChange)> {
    let (mut changes, mut asks) = (Vec::new(), Vec::new());
    for (id, due) in serving.engine.replication.check_in_sync_sets(forsaken, Some(alive)) {
        match due {
            InSyncAction::Propose(change) => changes.push((id, change)),
            InSyncAction::StepAside(to) => {
                tracing::warn!(
                    partition = id.0,
                    %to,
                    "the partition's replicas are alive but unreachable from this primary: switching over \
                     to one of them"
                );
                asks.extend(serving.engine.replicas.step_down(id, to));
            }
            InSyncAction::CheckLiveness => {}
        }
    }
    for some in asks.chunks(CHANGES_PER_COMMAND) {
        carry_out(serving, some.to_vec()).await;
    }
    changes
}

/// Whether all of it was agreed on.
async fn propose(serving: &NodeState, due: &[(PartitionId, SetChange)]) -> bool {
    let action = Action::ChangeInSync { changes: due.iter().map(change).collect() };
    let actor = node_actor(serving.node());
    let limit = LIMIT + 4 * serving.round_trip;
    let (refused, certain) = match serving.propose_within(limit, &actor, action).await {
        Ok(agreed) => match agreed.outcome {
            Outcome::InSync { refused } => (refused.into_iter().collect(), true),
            _ => (BTreeSet::new(), true),
        },
        Err(ProposeError::Unknown(reason)) => {
            tracing::info!(reason, "the outcome of an in-sync set change is unknown");
            (all(due), false)
        }
        Err(error) => {
            tracing::debug!(%error, "cannot change in-sync sets");
            (all(due), true)
        }
    };
    for (id, change) in due.iter().filter(|(id, _)| refused.contains(id)) {
        serving.engine.replication.in_sync_change_failed(*id, change, certain);
    }
    refused.is_empty()
}

fn all(due: &[(PartitionId, SetChange)]) -> BTreeSet<PartitionId> {
    due.iter().map(|(id, _)| *id).collect()
}

fn change((partition, change): &(PartitionId, SetChange)) -> InSyncChange {
    InSyncChange {
        partition: *partition,
        epoch: change.epoch,
        version: change.version,
        in_sync: change.in_sync.clone(),
    }
}
