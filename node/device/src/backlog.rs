//! What the device is still to do, in order, and which slots are taken once it has. Knows no threads and waits for nothing.

use crate::counts::Counts;
use crate::ticket::{Outcome, Ticket};
use bytes::Bytes;
use predis_kernels::{Address, Batch, Error, IN_FLIGHT, Layout, Record, RingId, Slots};
use predis_shard::Resident;
use predis_types::{
    Clock,
    planted::{self, Bug},
};
use std::{collections::VecDeque, ops::Range, sync::Arc};

/// A batch is sealed with so many bytes in either direction: staging has room for one more operation, and a request
/// behind it does not wait long.
pub(crate) const BATCH_BYTES: usize = 2 << 20;

/// With so much still to be uploaded new strings stay on the host, so that no writer waits for the device.
const BACKLOG_BYTES: usize = 64 << 20;

pub(crate) enum Job {
    Batch(Box<Batch>),
    /// Its output is the handle.
    OpenRing(RingId, u64),
    CloseRing(RingId),
}

struct Waiting<T> {
    work: T,
    outcome: Arc<Outcome>,
    since_us: u64,
}

pub(crate) struct Backlog {
    clock: Arc<dyn Clock>,
    pub(crate) slots: Slots,
    open: Option<Waiting<Box<Batch>>>,
    sealed: VecDeque<Waiting<Job>>,
    sealed_bytes: usize,
    begun: VecDeque<Arc<Outcome>>,
    pub(crate) finished: u64,
    pub(crate) failure: Option<Error>,
    pub(crate) counts: Counts,
}

impl Backlog {
    pub(crate) fn new(layout: &Layout, clock: Arc<dyn Clock>) -> Backlog {
        Backlog {
            clock,
            slots: Slots::new(layout.arena_bytes),
            open: None,
            sealed: VecDeque::new(),
            sealed_bytes: 0,
            begun: VecDeque::new(),
            finished: 0,
            failure: None,
            counts: Counts::default(),
        }
    }

    /// Adds an operation to the open batch.
    pub(crate) fn change(&mut self, operation: impl FnOnce(&mut Batch)) {
        self.add(|open| operation(&mut open.work));
    }

    /// Adds one that has output.
    pub(crate) fn ask(&mut self, operation: impl FnOnce(&mut Batch) -> Range<usize>) -> Ticket {
        self.add(|open| Ticket { range: operation(&mut open.work), outcome: open.outcome.clone() })
    }

    fn add<T>(&mut self, operation: impl FnOnce(&mut Waiting<Box<Batch>>) -> T) -> T {
        let open = self.open.get_or_insert_with(|| Waiting {
            work: Box::default(),
            outcome: Arc::default(),
            since_us: self.clock.mono_us(),
        });
        let added = operation(open);
        if open.work.input_bytes().max(open.work.output_bytes()) >= BATCH_BYTES || self.failure.is_some() {
            self.seal();
        }
        added
    }

    /// Adds a job of its own, behind all operations so far.
    pub(crate) fn push(&mut self, work: Job, range: Range<usize>) -> Ticket {
        self.seal();
        let outcome = Arc::<Outcome>::default();
        self.line_up(Waiting { work, outcome: outcome.clone(), since_us: self.clock.mono_us() });
        Ticket { outcome, range }
    }

    pub(crate) fn put(&mut self, record: &Record<'_>) -> Option<Address> {
        if self.sealed_bytes >= BACKLOG_BYTES || self.failure.is_some() {
            return None;
        }
        let address = self.slots.take(Record::size_bytes(record.key.len(), record.value.len()))?;
        self.counts.value_bytes += record.value.len() as u64;
        self.change(|batch| batch.put(address, record));
        Some(address)
    }

    pub(crate) fn remove(&mut self, resident: Resident) {
        self.counts.value_bytes -= resident.value_bytes as u64;
        self.change(|batch| batch.remove(Address(resident.address)));
    }

    pub(crate) fn relocate(
        &mut self,
        Resident { address, key_bytes, value_bytes }: Resident,
    ) -> Option<Address> {
        let (from, bytes) = (Address(address), Record::size_bytes(key_bytes, value_bytes));
        if self.slots.is_stray(from) && self.open.as_ref().is_some_and(|open| !open.work.has_only_moves()) {
            self.seal();
        }
        // The new slot is no stray while this batch is open, so it is not moved again in it.
        let to = self.slots.is_stray(from).then(|| self.slots.take(bytes))??;
        self.counts.moves += 1;
        if !planted::active(Bug::StaleSlot) {
            self.change(|batch| batch.relocate(from, to, bytes));
        }
        Some(to)
    }

    /// Ends the open batch, which frees the slots that it leaves.
    pub(crate) fn seal(&mut self) {
        if let Some(Waiting { work, outcome, since_us }) = self.open.take() {
            work.freed().for_each(|address| self.slots.free(address));
            self.line_up(Waiting { work: Job::Batch(work), outcome, since_us });
        }
    }

    fn line_up(&mut self, job: Waiting<Job>) {
        if let Some(failure) = &self.failure {
            return job.outcome.set(Err(failure.clone()));
        }
        if let Job::Batch(batch) = &job.work {
            self.sealed_bytes += batch.input_bytes();
        }
        self.sealed.push_back(job);
    }

    /// The next job, if the device can take it now.
    pub(crate) fn begin(&mut self) -> Option<Job> {
        if self.begun.len() >= IN_FLIGHT {
            return None;
        }
        if self.sealed.is_empty() {
            self.seal();
        }
        match self.sealed.front()? {
            Waiting { work: Job::Batch(batch), since_us, .. } => {
                self.sealed_bytes -= batch.input_bytes();
                self.counts.batch_size.add(batch.operations() as u64);
                self.counts.queue_us.add(self.clock.mono_us().saturating_sub(*since_us));
            }
            _ if self.begun.is_empty() => {}
            _ => return None,
        }
        let Waiting { work, outcome, .. } = self.sealed.pop_front()?;
        self.begun.push_back(outcome);
        Some(work)
    }

    /// Ends the oldest job that was begun; what tells its waiters, to be called without the lock.
    pub(crate) fn finish(&mut self, output: Result<Bytes, Error>) -> impl FnOnce() + use<> {
        self.finished += 1;
        let outcome = self.begun.pop_front();
        move || outcome.map_or((), |outcome| outcome.set(output))
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.open.is_none() && self.sealed.is_empty() && self.begun.is_empty()
    }

    /// Fails all jobs, now and to come.
    pub(crate) fn fail(&mut self, error: Error) {
        let error = self.failure.get_or_insert(error).clone();
        self.seal();
        let outcomes = self.begun.drain(..).chain(self.sealed.drain(..).map(|job| job.outcome));
        outcomes.for_each(|outcome| outcome.set(Err(error.clone())));
    }
}
