//! Fails over partitions that stay busy for longer than `busy-timeout`.
//!
//! A long command releases its partition's lock, so that partition alone can be given to a replica. If a lock itself is never
//! released, this task blocks on it too. `hold_lease` then stops renewing the lease, so that the whole node fails over.

use super::switchover::propose_switchovers;
use crate::NodeState;
use predis_engine::cadence::IDLE_INTERVAL;
use predis_settings::BUSY_TIMEOUT;
use std::{
    collections::BTreeSet,
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};

/// How often the partitions are checked for commands that have exceeded `busy-timeout`.
const SCAN_INTERVAL: Duration = Duration::from_millis(500);

fn timeout_us(node: &NodeState) -> u64 {
    BUSY_TIMEOUT.duration(&node.meta.published().state).as_micros() as u64
}

/// Looks for partitions that have exceeded `busy-timeout` and fails them over, until the task is cancelled.
pub(super) async fn watch_busy(node: Arc<NodeState>) -> String {
    let mut logged = BTreeSet::new();
    loop {
        let mut overdue = node.engine.partitions.busy();
        let now_us = node.clock.mono_us();
        let timeout_us = timeout_us(&node);
        node.scanned_us.store(now_us, Relaxed);
        if !overdue.is_empty() {
            node.engine.activity.record_at(now_us);
        }
        overdue.retain(|(_, since_us)| now_us.saturating_sub(*since_us) >= timeout_us);
        for (id, _) in overdue.iter().filter(|busy| !logged.contains(*busy)) {
            tracing::warn!(
                partition = id.0,
                "a command has exceeded busy-timeout: its partition fails over if it has a replica in sync"
            );
        }
        propose_switchovers(
            &node,
            overdue.iter().flat_map(|(id, _)| node.engine.replicas.fail_over_busy(*id)).collect(),
        )
        .await;
        logged = overdue.into_iter().collect();
        node.engine.activity.next_tick(SCAN_INTERVAL).await;
    }
}

/// Returns true if no scan has acquired every partition's lock within `busy-timeout`, which means that the data plane is stuck.
pub(super) fn is_stuck(node: &NodeState) -> bool {
    // The gap between two scans also includes the scan interval, and possibly a failover proposal or an idle wait.
    let allowed_us =
        timeout_us(node) + (SCAN_INTERVAL + node.propose_limit.max(2 * IDLE_INTERVAL)).as_micros() as u64;
    node.clock.mono_us().saturating_sub(node.scanned_us.load(Relaxed)) > allowed_us
}
