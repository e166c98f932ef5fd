//! Counts the writers that wait for the log's syncs, so that a group commit can tell when enough of them have arrived.

use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
use tokio::sync::Notify;

/// A count that only rises. A client's pipeline counts once. One task at a time may wait for it.
#[derive(Default)]
pub struct WriterCount {
    total: AtomicU64,
    /// The total at which the waiting task is woken.
    awaited: AtomicU64,
    reached: Notify,
}

impl WriterCount {
    /// Records that another writer has begun to wait.
    pub fn add(&self) {
        if self.total.fetch_add(1, SeqCst) + 1 == self.awaited.load(SeqCst) {
            self.reached.notify_one();
        }
    }

    /// Returns how many writers have begun to wait since the process started.
    pub fn total(&self) -> u64 {
        self.total.load(SeqCst)
    }

    /// Waits until the count has reached `total`.
    pub async fn wait_for(&self, total: u64) {
        self.awaited.store(total, SeqCst);
        while self.total() < total {
            self.reached.notified().await;
        }
    }
}
