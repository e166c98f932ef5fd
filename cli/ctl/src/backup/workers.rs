//! Runs storage operations on blocking threads. They can take a minute, and the command's own task must keep replying to the nodes'
//! keepalive pings and renewing its lease.

use predis_cli_common::failure::Failure;
use predis_storage::{Directory, Interrupt};
use std::sync::Arc;
use tokio::sync::RwLock;

/// Runs `work` on a blocking thread.
pub(super) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, Failure> + Send + 'static,
) -> Result<T, Failure> {
    tokio::task::spawn_blocking(work).await.map_err(Failure::failed)?
}

/// The threads of one backup. Dropping a future does not end its thread, so they are stopped together before a cleanup.
#[derive(Default)]
pub(super) struct Workers {
    interrupt: Interrupt,
    /// Each thread holds a read lock.
    running: Arc<RwLock<()>>,
}

impl Workers {
    /// Returns the same directory, whose operations [`Workers::stop`] interrupts.
    pub(super) fn attach(&self, directory: &Directory) -> Directory {
        directory.interrupted_by(&self.interrupt)
    }

    /// Runs `work` on a blocking thread.
    pub(super) async fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> Result<T, Failure> + Send + 'static,
    ) -> Result<T, Failure> {
        let running = self.running.clone().read_owned().await;
        blocking(move || {
            let _running = running;
            work()
        })
        .await
    }

    /// Interrupts all work, and waits until it has ended.
    pub(super) async fn stop(&self) {
        self.interrupt.raise();
        drop(self.running.write().await);
    }
}
