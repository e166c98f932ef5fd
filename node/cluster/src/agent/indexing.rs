//! Keeps the search indexes up to date, so that a search finds little left to do.

use crate::NodeState;
use std::{sync::Arc, time::Duration};

/// How often idle indexes look for changed keys.
const INTERVAL: Duration = Duration::from_millis(100);

/// Maintains the indexes, until the task is cancelled.
pub(super) async fn index(node: Arc<NodeState>) -> String {
    let indexes = &node.engine.indexes;
    loop {
        indexes.wait_for_any().await;
        while indexes.maintain().await {
            tokio::task::yield_now().await;
        }
        tokio::select! {
            biased;
            () = indexes.wait_for_writer() => {}
            () = node.engine.activity.next_tick(INTERVAL) => {}
        }
    }
}
