//! The transactions that this node coordinates for other nodes' proxies.
//!
//! A proxy abandons its slow calls to a node that is marked as down, and cannot know whether they were executed. So a stopping node
//! first ends these transactions. Those that still wait for locks get TRYAGAIN, and their proxies send them to the next primary.

use std::{
    sync::{Arc, OnceLock},
    time::Duration,
};
use tokio::time::Instant;

/// How long a transaction is still retried after the drain has begun. Most were only waiting for this node's partitions to move.
const RETRY_TIME: Duration = Duration::from_millis(500);

/// The longest drain. It leaves time for one more pause and attempt after [`RETRY_TIME`].
const DRAIN_TIMEOUT: Duration = Duration::from_millis(1500);

const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Counts the running transactions, and lets a stopping node wait for them.
#[derive(Default)]
pub(crate) struct ForwardedTransactions {
    /// Each running transaction holds a clone.
    running: Arc<()>,
    draining_since: OnceLock<Instant>,
}

impl ForwardedTransactions {
    /// Counts a transaction as running, until the result is dropped.
    pub(super) fn begin(&self) -> Arc<()> {
        self.running.clone()
    }

    /// Returns true if a transaction should give up instead of making another attempt.
    pub(super) fn must_give_up(&self) -> bool {
        self.draining_since.get().is_some_and(|since| since.elapsed() > RETRY_TIME)
    }

    /// Waits until no transaction runs. Call it once this node's partitions have moved.
    pub(crate) async fn drain(&self) {
        let deadline = *self.draining_since.get_or_init(Instant::now) + DRAIN_TIMEOUT;
        while Arc::strong_count(&self.running) > 1 && Instant::now() < deadline {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
}
