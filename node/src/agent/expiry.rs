//! The active expiry cycle: bounded work, at a pace that follows what is due.

use crate::state::NodeState;
use predis_server::cadence::next_tick;
use std::{sync::Arc, time::Duration};

/// The pace while nothing is known to be due, and the longest time an expired key outlives its end.
const IDLE: Duration = Duration::from_millis(100);

/// The pace while more is due than one cycle removes.
const BUSY: Duration = Duration::from_millis(1);

/// Removes expired keys for as long as the life lasts.
pub async fn expire(serving: Arc<NodeState>) -> String {
    loop {
        serving.time.poll_wall_clock();
        let cycle = serving.engine.memory.run_expiry_cycle().await;
        let now_ms = serving.time.now_ms();
        let due = cycle.next_due_ms.map(|at| Duration::from_millis(at.saturating_sub(now_ms)));
        let soon = due.filter(|due| *due < IDLE).map(|due| tokio::time::sleep(due.max(BUSY)));
        soon.unwrap_or_else(|| next_tick(&*serving.clock, IDLE)).await;
    }
}
