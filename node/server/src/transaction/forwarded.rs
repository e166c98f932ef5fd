//! The transactions that this node coordinates for other nodes' proxies.
//!
//! A proxy abandons its slow calls to a node that is marked as down, and cannot know whether they were executed. So a stopping node
//! first ends these transactions. Those that still wait for locks get TRYAGAIN, and their proxies send them to the next primary.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};
use tokio::time::Instant;

/// The longest drain. It leaves each transaction time to end its pause, and to make one more attempt.
const DRAIN_TIMEOUT: Duration = Duration::from_millis(1500);

const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Counts the running transactions, and lets a stopping node wait for them.
#[derive(Default)]
pub(crate) struct ForwardedTransactions {
    /// Each running transaction holds a clone.
    running: Arc<()>,
    is_draining: AtomicBool,
}

impl ForwardedTransactions {
    /// Counts a transaction as running, until the result is dropped.
    pub(super) fn begin(&self) -> Arc<()> {
        self.running.clone()
    }

    /// Returns true if a transaction should give up instead of making another attempt.
    pub(super) fn is_draining(&self) -> bool {
        self.is_draining.load(Relaxed)
    }

    /// Waits until no transaction runs. Call it once this node's partitions have moved.
    pub(crate) async fn drain(&self) {
        self.is_draining.store(true, Relaxed);
        let deadline = Instant::now() + DRAIN_TIMEOUT;
        while Arc::strong_count(&self.running) > 1 && Instant::now() < deadline {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
}
