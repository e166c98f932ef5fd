//! Tells the cluster when this node's disk fails and when it works again, so that the supervisor can move its partitions.

use crate::state::NodeState;
use predis_engine::ReadOnlyReason;
use predis_meta::{Action, DISK_HEALTH_VERSION, node_actor};
use predis_server::cadence::next_tick;
use predis_types::{
    Replica,
    planted::{self, Bug},
};
use std::{sync::Arc, time::Duration};
use tokio::time::Instant;

const CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// How long a disk must have failed before the node steps aside.
const FAILING_AFTER: Duration = Duration::from_millis(500);

/// How long it must have worked before the node returns. Giving partitions away can itself free the space, so the delay doubles
/// whenever the disk fails again within the longest delay.
const SHORTEST_RETURN_DELAY: Duration = Duration::from_secs(2);
const LONGEST_RETURN_DELAY: Duration = Duration::from_secs(300);

/// Describes why this node cannot persist what it has to, if it cannot.
pub fn disk_problem(serving: &NodeState) -> Option<String> {
    match serving.engine.partitions.write_gate().reason()? {
        ReadOnlyReason::Log => Some(format!(
            "the append-only log cannot be written: {}",
            serving.engine.log.status().write_error?
        )),
        ReadOnlyReason::Snapshot => Some(format!("snapshots fail: {}", serving.saves.disk_error()?)),
        ReadOnlyReason::Metadata => {
            Some(format!("the cluster metadata cannot be stored: {}", serving.meta.disk().error()?))
        }
        ReadOnlyReason::Stopping => None,
    }
}

/// Rejects writes while the metadata is only in memory, because the next start would take the saved keys for complete. A
/// standalone node accepts them until a snapshot fails, as Redis does.
pub fn check_metadata_disk(serving: &NodeState) {
    let must_reject = serving.standalone.is_none() && serving.meta.disk().error().is_some();
    serving.engine.partitions.write_gate().set(ReadOnlyReason::Metadata, must_reject);
}

/// Watches the disk for as long as the incarnation lasts.
pub async fn watch_disk(serving: Arc<NodeState>) -> String {
    let Replica { node, incarnation } = serving.identity;
    let mut agreed_at = Instant::now();
    let mut return_delay = SHORTEST_RETURN_DELAY;
    let mut returned_at: Option<Instant> = None;
    loop {
        next_tick(&*serving.clock, CHECK_INTERVAL).await;
        // The disk keeps its error until this succeeds.
        let _ = serving.meta.disk().flush().await;
        check_metadata_disk(&serving);

        let state = serving.meta.published().state;
        let can_step_aside = state.nodes().len() > 1
            && state.level() >= DISK_HEALTH_VERSION
            && !planted::active(Bug::BadDiskKeepsPartitions);
        let problem = disk_problem(&serving).filter(|_| can_step_aside);
        let failing = problem.is_some();
        if state.node(node).is_none_or(|member| member.disk_failing == failing) {
            agreed_at = Instant::now();
        }
        if agreed_at.elapsed() < if failing { FAILING_AFTER } else { return_delay } {
            continue;
        }
        match serving.propose(&node_actor(node), Action::SetDiskFailing { node, incarnation, failing }).await
        {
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
