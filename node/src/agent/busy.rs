//! Fails over partitions that stay busy for longer than `busy-timeout`.
//!
//! A long command releases its partition's lock, so that partition alone can be given to a replica. If a lock itself is never
//! released, this agent stops as well. The lease agent notices that, and lets the whole node fail over.

use super::hand_over::carry_out;
use crate::durations;
use crate::state::NodeState;
use predis_server::cadence::next_tick;
use std::{
    collections::BTreeSet,
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};

/// The setting that says how long a partition may be busy.
pub const BUSY_TIMEOUT: &str = "busy-timeout";

const DEFAULT_TIMEOUT: Duration = Duration::from_secs(60);

/// How often the partitions are scanned.
const SCAN: Duration = Duration::from_millis(500);

fn timeout_us(serving: &NodeState) -> u64 {
    durations::setting(&serving.meta.published().state, BUSY_TIMEOUT, DEFAULT_TIMEOUT).as_micros() as u64
}

/// Scans the partitions for as long as the incarnation lasts.
pub async fn watch_busy(serving: Arc<NodeState>) -> String {
    let mut logged = BTreeSet::new();
    loop {
        let mut overdue = serving.engine.partitions.busy();
        let (now_us, timeout_us) = (serving.clock.mono_us(), timeout_us(&serving));
        serving.scanned_us.store(now_us, Relaxed);
        overdue.retain(|(_, since_us)| now_us.saturating_sub(*since_us) >= timeout_us);
        for (id, _) in overdue.iter().filter(|busy| !logged.contains(*busy)) {
            tracing::warn!(
                partition = id.0,
                "a command has exceeded busy-timeout: its partition fails over if it has a replica in sync"
            );
        }
        carry_out(
            &serving,
            overdue.iter().flat_map(|(id, _)| serving.engine.replicas.fail_over_busy(*id)).collect(),
        )
        .await;
        logged = overdue.into_iter().collect();
        next_tick(&*serving.clock, SCAN).await;
    }
}

/// Whether the data plane has not got through all partitions' locks for longer than the timeout.
pub(super) fn is_stuck(serving: &NodeState) -> bool {
    // A scan that proposes a failover takes that much longer.
    let allowed_us = timeout_us(serving) + (SCAN + serving.propose_limit).as_micros() as u64;
    serving.clock.mono_us().saturating_sub(serving.scanned_us.load(Relaxed)) > allowed_us
}
