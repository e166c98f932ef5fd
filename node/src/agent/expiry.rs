//! The active expiry cycle: bounded work, at a pace that follows what is due.

use crate::state::NodeState;
use predis_server::cadence::next_tick;
use std::{sync::Arc, time::Duration};

/// How many keys of one partition a step removes at most, so that no request waits long for the lock.
const KEYS_PER_PARTITION: usize = 20;

/// The pace while nothing is known to be due, and the longest time an expired key outlives its end.
const IDLE: Duration = Duration::from_millis(100);

/// The pace while more is due than one step removes.
const BUSY: Duration = Duration::from_millis(1);

/// Removes expired keys for as long as the life lasts.
pub async fn expire(serving: Arc<NodeState>) -> String {
    loop {
        serving.time.poll_wall_clock();
        // Without a lease others may have the keys, and this node's time need not be the cluster's yet.
        let limit = if serving.lease.is_valid() { KEYS_PER_PARTITION } else { 0 };
        let step = serving.engine.memory.expire(limit);
        let now_ms = serving.time.now_ms();
        let due = step.next_due_ms.map(|at| Duration::from_millis(at.saturating_sub(now_ms)));
        let soon = due.filter(|due| *due < IDLE).map(|due| tokio::time::sleep(due.max(BUSY)));
        soon.unwrap_or_else(|| next_tick(&*serving.clock, IDLE)).await;
    }
}
