//! Keeps the shards' budget what the node's tunables say, and leaves room for copies on nodes that have less.

use crate::state::NodeState;
use predis_server::cadence::next_tick;
use std::{sync::Arc, time::Duration};

/// How often it is looked how full replicas are: rarely enough for their answers to show the last change.
const LOOK: Duration = Duration::from_millis(500);

/// Takes over the budget as it is now, and every change of it, for as long as the life lasts.
pub async fn budget(serving: Arc<NodeState>) -> String {
    let mut wanted = serving.tunables.watch_memory_bytes();
    loop {
        let bytes = *wanted.borrow_and_update();
        if serving.engine.memory.limit_bytes() != bytes {
            serving.engine.memory.set_limit_bytes(bytes);
        }
        tokio::select! {
            biased;
            changed = wanted.changed() => if changed.is_err() {
                return "the node's runtime settings were dropped".to_owned();
            },
            () = next_tick(&*serving.clock, LOOK) => {
                serving.engine.memory.adjust_primary_caps();
                serving.engine.replication.trim_backlogs(bytes);
            }
        }
    }
}
