//! Requests to the thread that owns the disk. A caller stops waiting when that thread stops making progress.

use super::{
    health::Health,
    history::{ColumnKey, Columns},
};
use std::{
    collections::BTreeSet,
    sync::{Arc, mpsc},
    time::Duration,
};
use tokio::sync::oneshot;

/// How often a waiting caller checks the worker's progress.
const CHECK_INTERVAL: Duration = Duration::from_millis(50);

pub(super) enum Request {
    /// The worker drops `reply` if it cannot read the columns.
    Read { keys: BTreeSet<ColumnKey>, reply: oneshot::Sender<Columns> },
    /// Writes what has changed, without waiting for the next interval.
    #[cfg(test)]
    Flush { reply: oneshot::Sender<()> },
    /// Writes what has changed, and releases the store's folder.
    Close { reply: oneshot::Sender<()> },
}

#[derive(Clone)]
pub(super) struct Link {
    requests: mpsc::Sender<Request>,
    health: Arc<Health>,
}

impl Link {
    pub(super) fn new(requests: mpsc::Sender<Request>, health: Arc<Health>) -> Link {
        Link { requests, health }
    }

    pub(super) fn health(&self) -> &Health {
        &self.health
    }

    pub(super) async fn read(&self, keys: BTreeSet<ColumnKey>) -> Option<Columns> {
        // Requests must not pile up behind an operation that never returns.
        if self.health.stalled_for() >= self.health.read_timeout() {
            return None;
        }
        self.call(|reply| Request::Read { keys, reply }, self.health.read_timeout()).await
    }

    #[cfg(test)]
    pub(super) async fn flush(&self) {
        self.call(|reply| Request::Flush { reply }, Duration::MAX).await;
    }

    pub(super) async fn close(&self) {
        self.call(|reply| Request::Close { reply }, self.health.close_timeout()).await;
    }

    async fn call<T>(
        &self,
        request: impl FnOnce(oneshot::Sender<T>) -> Request,
        stall_timeout: Duration,
    ) -> Option<T> {
        let (reply, mut response) = oneshot::channel();
        self.requests.send(request(reply)).ok()?;
        loop {
            match tokio::time::timeout(CHECK_INTERVAL, &mut response).await {
                Ok(response) => return response.ok(),
                Err(_) if self.health.stalled_for() >= stall_timeout => return None,
                Err(_) => {}
            }
        }
    }
}
