//! Tells the cluster when this node's disk fails and when it works again, so that the supervisor can move its partitions.

use crate::NodeState;
use predis_engine::ReadOnlyReason;
use predis_meta::{Action, DISK_HEALTH_VERSION, node_actor};
use predis_types::{
    Replica,
    planted::{self, Bug},
};
use std::{sync::Arc, time::Duration};
use tokio::time::Instant;

const CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// How long a disk must have been failing before the node reports it, and thereby gives up its partitions.
const FAILING_AFTER: Duration = Duration::from_millis(500);

/// How long the disk must have worked before the node takes partitions again. Moving partitions away can itself free the space,
/// so the delay doubles whenever the disk fails again within the longest delay.
const SHORTEST_RETURN_DELAY: Duration = Duration::from_secs(2);
const LONGEST_RETURN_DELAY: Duration = Duration::from_secs(300);

/// Returns why the append-only log, snapshots or the cluster metadata cannot be written, if that makes this node reject writes.
pub fn disk_problem(node: &NodeState) -> Option<String> {
    match node.engine.partitions.write_gate().reason()? {
        ReadOnlyReason::Log => {
            Some(format!("the append-only log cannot be written: {}", node.engine.log.status().write_error?))
        }
        ReadOnlyReason::Snapshot => Some(format!("snapshots fail: {}", node.storage.saves.disk_error()?)),
        ReadOnlyReason::Metadata => {
            Some(format!("the cluster metadata cannot be stored: {}", node.meta.disk().error()?))
        }
        ReadOnlyReason::Stopping | ReadOnlyReason::Replica | ReadOnlyReason::TooFewReplicas => None,
    }
}

/// Rejects client writes while the cluster metadata cannot be written to disk. Otherwise the next start could wrongly assume that
/// the saved keys include every write. A standalone node accepts writes until a snapshot fails, as Redis does.
pub fn check_metadata_disk(node: &NodeState) {
    let must_reject = node.standalone.is_none() && node.meta.disk().error().is_some();
    node.engine.partitions.write_gate().set(ReadOnlyReason::Metadata, must_reject);
}

/// Records in the cluster metadata whether this node's disk is failing, until the task is cancelled.
pub(super) async fn watch_disk(node: Arc<NodeState>) -> String {
    let Replica { node: id, incarnation } = node.identity;
    let mut changed_at: Option<Instant> = None;
    let mut return_delay = SHORTEST_RETURN_DELAY;
    let mut returned_at: Option<Instant> = None;
    loop {
        node.engine.activity.next_tick(CHECK_INTERVAL).await;
        // Retry the deferred metadata writes. The result is ignored, because `error()` reports a failure until this succeeds.
        let _ = node.meta.disk().flush().await;
        check_metadata_disk(&node);

        let state = node.meta.published().state;
        let can_move_partitions = state.nodes().len() > 1
            && state.metadata_version() >= DISK_HEALTH_VERSION
            && !planted::active(Bug::BadDiskKeepsPartitions);
        let problem = disk_problem(&node);
        if problem.is_some() {
            node.engine.activity.record();
        }
        let problem = problem.filter(|_| can_move_partitions);
        let failing = problem.is_some();
        if state.node(id).is_none_or(|member| member.disk_failing == failing) {
            changed_at = None;
            continue;
        }
        // The change may have happened up to one interval before it was seen.
        let changed_for = changed_at.get_or_insert_with(Instant::now).elapsed() + CHECK_INTERVAL;
        if changed_for < if failing { FAILING_AFTER } else { return_delay } {
            continue;
        }
        match node.propose(&node_actor(id), Action::SetDiskFailing { node: id, incarnation, failing }).await {
            Ok(_) if failing => {
                tracing::warn!(problem, "handing this node's partitions to nodes with healthy disks");
                let is_relapse = returned_at.is_some_and(|at| at.elapsed() < LONGEST_RETURN_DELAY);
                return_delay = if is_relapse {
                    LONGEST_RETURN_DELAY.min(2 * return_delay)
                } else {
                    SHORTEST_RETURN_DELAY
                };
            }
            Ok(_) => {
                tracing::info!("the disk works again: this node takes partitions again");
                returned_at = Some(Instant::now());
            }
            Err(error) => tracing::debug!(%error, "cannot report the state of the disk, will retry"),
        }
    }
}
