//! The active expiry cycle. Each cycle does a bounded amount of work, and the next one runs when more keys are due.

use crate::NodeState;
use predis_server::cadence::next_tick;
use std::{sync::Arc, time::Duration};

/// The interval between cycles while no key is known to be due. It bounds how long an expired key goes unnoticed.
const MAX_INTERVAL: Duration = Duration::from_millis(100);

/// The interval while more keys are due than one cycle removes.
const MIN_INTERVAL: Duration = Duration::from_millis(1);

/// Removes expired keys, until the task is cancelled.
pub async fn expire(node: Arc<NodeState>) -> String {
    loop {
        node.time.poll_wall_clock();
        let cycle = node.engine.memory.run_expiry_cycle().await;
        let now_ms = node.time.now_ms();
        let due = cycle.next_due_ms.map(|at| Duration::from_millis(at.saturating_sub(now_ms)));
        let soon = due.filter(|due| *due < MAX_INTERVAL).map(|due| tokio::time::sleep(due.max(MIN_INTERVAL)));
        soon.unwrap_or_else(|| next_tick(&*node.clock, MAX_INTERVAL)).await;
    }
}
