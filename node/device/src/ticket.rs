//! The future result of device operations, for the tasks and threads that wait for it.

use bytes::Bytes;
use predis_kernels::Error;
use predis_types::lock;
use smallvec::SmallVec;
use std::{
    ops::Range,
    sync::{Arc, Condvar, Mutex},
    time::Duration,
};
use tokio::sync::Notify;

/// The result of a job, shared by all of its operations.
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

/// A range of one job's output.
pub(crate) struct Part {
    outcome: Arc<Outcome>,
    range: Range<usize>,
}

impl Part {
    pub(crate) fn peek(&self) -> Option<Result<Bytes, Error>> {
        let output = lock(&self.outcome.output);
        Some(output.as_ref()?.as_ref().map(|bytes| bytes.slice(self.range.clone())).map_err(Error::clone))
    }

    pub(crate) async fn wait(&self) -> Result<Bytes, Error> {
        loop {
            // Subscribe before checking, so that an outcome in between is not missed.
            let set = self.outcome.tasks.notified();
            match self.peek() {
                Some(output) => return output,
                None => set.await,
            }
        }
    }

    pub(crate) fn block_for(&self, limit: Duration) -> Option<Result<Bytes, Error>> {
        let Outcome { output, threads, .. } = &*self.outcome;
        drop(threads.wait_timeout_while(lock(output), limit, |output| output.is_none()));
        self.peek()
    }
}

/// Stands for the completion of some operations, and for the bytes that they read; see [`crate::DeviceQueue::redeem`]. The
/// default ticket is already complete.
#[derive(Default)]
pub struct Ticket {
    pub(crate) parts: SmallVec<Part, 1>,
}

impl Ticket {
    pub(crate) fn new(outcome: Arc<Outcome>, range: Range<usize>) -> Ticket {
        Ticket { parts: SmallVec::from([Part { outcome, range }]) }
    }

    /// Adds the operations of `other`. Their output follows that of this ticket.
    pub fn append(&mut self, other: Ticket) {
        for part in other.parts {
            // Many writes share one batch, and it is enough to wait for that once.
            let is_covered = |last: &Part| part.range.is_empty() && Arc::ptr_eq(&last.outcome, &part.outcome);
            if !self.parts.last().is_some_and(is_covered) {
                self.parts.push(part);
            }
        }
    }

    pub(crate) fn size_bytes(&self) -> usize {
        self.parts.iter().map(|part| part.range.len()).sum()
    }

    pub(crate) fn is_complete(&self) -> bool {
        self.parts.iter().all(|part| part.peek().is_some())
    }
}

impl FromIterator<Ticket> for Ticket {
    fn from_iter<I: IntoIterator<Item = Ticket>>(tickets: I) -> Ticket {
        let mut all = Ticket::default();
        tickets.into_iter().for_each(|ticket| all.append(ticket));
        all
    }
}
