//! Keeps the hottest strings on the GPU.

use crate::NodeState;
use std::{sync::Arc, time::Duration};

/// The intervals between moves of strings to or from the GPU: short while it has free memory to fill, and longer otherwise.
const BUSY_INTERVAL: Duration = Duration::from_millis(2);
const IDLE_INTERVAL: Duration = Duration::from_millis(50);

/// Moves strings between host and GPU memory, until the task is cancelled.
pub(super) async fn sweep(node: Arc<NodeState>) -> String {
    loop {
        tokio::time::sleep(if node.engine.tiers.sweep().await { BUSY_INTERVAL } else { IDLE_INTERVAL }).await;
    }
}
