//! What a job will come to, for tasks and threads that wait for it.

use bytes::Bytes;
use predis_kernels::Error;
use predis_types::lock;
use std::{
    ops::Range,
    sync::{Arc, Condvar, Mutex},
    time::Duration,
};
use tokio::sync::Notify;

/// Shared by all operations of a job.
#[derive(Default)]
pub(crate) struct Outcome {
    output: Mutex<Option<Result<Bytes, Error>>>,
    threads: Condvar,
    tasks: Notify,
}

impl Outcome {
    pub(crate) fn set(&self, output: Result<Bytes, Error>) {
        lock(&self.output).get_or_insert(output);
        self.threads.notify_all();
        self.tasks.notify_waiters();
    }
}

/// Stands for some bytes of a job's output; see [`crate::DeviceQueue::redeem`].
pub struct Ticket {
    pub(crate) outcome: Arc<Outcome>,
    pub(crate) range: Range<usize>,
}

impl Ticket {
    pub(crate) fn peek(&self) -> Option<Result<Bytes, Error>> {
        let output = lock(&self.outcome.output);
        Some(output.as_ref()?.as_ref().map(|bytes| bytes.slice(self.range.clone())).map_err(Error::clone))
    }

    pub(crate) async fn wait(&self) -> Result<Bytes, Error> {
        loop {
            // Listens before it looks, so that no outcome falls in between.
            let set = self.outcome.tasks.notified();
            match self.peek() {
                Some(output) => return output,
                None => set.await,
            }
        }
    }

    pub(crate) fn block_for(&self, limit: Duration) -> Option<Result<Bytes, Error>> {
        drop(
            self.outcome
                .threads
                .wait_timeout_while(lock(&self.outcome.output), limit, |output| output.is_none()),
        );
        self.peek()
    }
}
