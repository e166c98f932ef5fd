//! The active expiry cycle. Each cycle does a bounded amount of work, and the next one runs when more keys are due.

use crate::NodeState;
use std::{sync::Arc, time::Duration};

/// The interval between the cycles of an active node while no key is known to be due.
const MAX_INTERVAL: Duration = Duration::from_millis(100);

/// The interval while more keys are due than one cycle removes.
const MIN_INTERVAL: Duration = Duration::from_millis(1);

/// Removes expired keys, until the task is cancelled.
pub(super) async fn expire(node: Arc<NodeState>) -> String {
    loop {
        node.time.poll_wall_clock();
        let cycle = node.engine.memory.run_expiry_cycle().await;
        let now_ms = node.time.now_ms();
        let due = cycle.next_due_ms.map(|at| Duration::from_millis(at.saturating_sub(now_ms)));
        if let Some(due) = due {
            node.engine.activity.expect_work_in(due);
        }
        if node.time.is_wall_clock_settling() {
            node.engine.activity.record();
        }
        match due.filter(|due| *due < MAX_INTERVAL) {
            Some(due) => tokio::time::sleep(due.max(MIN_INTERVAL)).await,
            None => node.engine.activity.next_tick(MAX_INTERVAL).await,
        }
    }
}
