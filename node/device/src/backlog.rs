//! The work that the device has yet to do, and the slots that are taken once it has. Nothing here waits or uses a thread.
//!
//! Work is queued in two lanes, each of which runs in order. The main lane has everything that concerns records and the
//! table. The transfer lane moves large amounts of data in short steps. A job of the main lane may overtake transfers, so a
//! small read never waits for a large one. A transfer never overtakes an earlier job of the main lane, because it may write
//! to a slot which that job is the last to read.

use crate::counts::Counts;
use crate::ticket::{Outcome, Ticket};
use bytes::Bytes;
use memmap2::MmapRaw;
use predis_kernels::{Address, Batch, Error, IN_FLIGHT, Layout, RingId, Slots};
use predis_types::Clock;
use std::{collections::VecDeque, ops::Range, sync::Arc};

/// A batch is sealed once it uploads or downloads this much. Staging then still has space for one more operation, and a
/// request behind the batch does not wait long.
pub(crate) const BATCH_BYTES: usize = 2 << 20;

/// A batch is also sealed once it copies this much. Copies within the device are many times faster than uploads.
pub(crate) const BATCH_COPY_BYTES: usize = 16 << 20;

/// Transfers leave one of the device's flights to the main lane.
const MAX_TRANSFERS_IN_FLIGHT: usize = IN_FLIGHT - 1;

pub(crate) enum Job {
    Batch(Box<Batch>),
    /// Its output is the handle.
    OpenRing(RingId, u64),
    RegisterRing(RingId, Arc<MmapRaw>),
    /// Its output is the handle.
    OpenEvent(RingId),
    CloseRing(RingId),
}

impl Job {
    fn input_bytes(&self) -> usize {
        if let Job::Batch(batch) = self { batch.input_bytes() } else { 0 }
    }

    /// Returns true if the job may only begin while no other is unfinished.
    fn is_exclusive(&self) -> bool {
        !matches!(self, Job::Batch(_))
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Lane {
    Main,
    Transfers,
}

struct Waiting<T> {
    work: T,
    outcome: Arc<Outcome>,
    since_us: u64,
}

/// A job of the transfer lane.
struct Transfer {
    job: Waiting<Job>,
    /// The number of jobs of the main lane that must begin first.
    after: u64,
    /// The slots that are free once it has begun.
    frees: Vec<Address>,
}

pub(crate) struct Backlog {
    clock: Arc<dyn Clock>,
    pub(crate) slots: Slots,
    open: Option<Waiting<Box<Batch>>>,
    sealed: VecDeque<Waiting<Job>>,
    /// The number of jobs of the main lane that have begun.
    main_begun: u64,
    transfers: VecDeque<Transfer>,
    /// How much each lane has yet to upload.
    upload_bytes: [usize; 2],
    begun: VecDeque<(Lane, Arc<Outcome>)>,
    /// The rings whose events are awaited. These waits are in neither lane, so a slow consumer delays only itself.
    event_waits: Vec<(RingId, Arc<Outcome>)>,
    pub(crate) finished: u64,
    /// The value of `finished` when the device was last found to make no progress.
    pub(crate) stalled_at: Option<u64>,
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
            main_begun: 0,
            transfers: VecDeque::new(),
            upload_bytes: [0; 2],
            begun: VecDeque::new(),
            event_waits: Vec::new(),
            finished: 0,
            stalled_at: None,
            failure: None,
            counts: Counts::default(),
        }
    }

    /// Adds an operation to the open batch.
    pub(crate) fn change(&mut self, operation: impl FnOnce(&mut Batch)) {
        self.add(|open| operation(&mut open.work));
    }

    /// Like [`Backlog::change`], for an operation whose completion is awaited.
    pub(crate) fn change_and_track(&mut self, operation: impl FnOnce(&mut Batch)) -> Ticket {
        self.ask(|batch| {
            operation(batch);
            0..0
        })
    }

    /// Like [`Backlog::change`], for an operation that has output.
    pub(crate) fn ask(&mut self, operation: impl FnOnce(&mut Batch) -> Range<usize>) -> Ticket {
        self.add(|open| Ticket::new(open.outcome.clone(), operation(&mut open.work)))
    }

    fn add<T>(&mut self, operation: impl FnOnce(&mut Waiting<Box<Batch>>) -> T) -> T {
        let open = self.open.get_or_insert_with(|| Waiting {
            work: Box::default(),
            outcome: Arc::default(),
            since_us: self.clock.mono_us(),
        });
        let added = operation(open);
        if is_full(&open.work) || self.failure.is_some() {
            self.seal();
        }
        added
    }

    /// Adds a job of its own to a lane, behind all operations so far. The ticket stands for `range` of its output.
    pub(crate) fn push(&mut self, lane: Lane, work: Job, range: Range<usize>) -> Ticket {
        self.seal();
        let outcome = Arc::<Outcome>::default();
        self.line_up(lane, Waiting { work, outcome: outcome.clone(), since_us: self.clock.mono_us() });
        Ticket::new(outcome, range)
    }

    /// Frees slots that only transfers use, as soon as the transfers that are queued now have begun.
    pub(crate) fn free_after_transfers(&mut self, addresses: impl IntoIterator<Item = Address>) {
        match self.transfers.back_mut() {
            Some(last) => last.frees.extend(addresses),
            None => addresses.into_iter().for_each(|address| self.slots.free(address)),
        }
    }

    /// Returns how much a lane has yet to upload.
    pub(crate) fn upload_bytes(&self, lane: Lane) -> usize {
        self.upload_bytes[lane as usize]
    }

    /// Seals the open batch unless a move may be added to it.
    pub(crate) fn prepare_move(&mut self) {
        if self.open.as_ref().is_some_and(|open| !open.work.has_only_moves()) {
            self.seal();
        }
    }

    /// Ends the open batch, which frees the slots that it leaves.
    pub(crate) fn seal(&mut self) {
        if let Some(Waiting { work, outcome, since_us }) = self.open.take() {
            work.freed().for_each(|address| self.slots.free(address));
            self.line_up(Lane::Main, Waiting { work: Job::Batch(work), outcome, since_us });
        }
    }

    fn line_up(&mut self, lane: Lane, job: Waiting<Job>) {
        if let Some(failure) = &self.failure {
            return job.outcome.set(Err(failure.clone()));
        }
        self.upload_bytes[lane as usize] += job.work.input_bytes();
        match lane {
            Lane::Main => self.sealed.push_back(job),
            Lane::Transfers => {
                let after = self.main_begun + self.sealed.len() as u64;
                self.transfers.push_back(Transfer { job, after, frees: Vec::new() });
            }
        }
    }

    /// Chooses the lane whose job is next. The main lane goes first, but one transfer is always in flight, so that neither
    /// lane starves.
    fn next_lane(&self) -> Option<Lane> {
        let has_main_job = self.open.is_some() || !self.sealed.is_empty();
        let in_flight = self.begun.iter().filter(|(lane, _)| *lane == Lane::Transfers).count();
        let may_transfer = self.transfers.front().is_some_and(|transfer| transfer.after <= self.main_begun);
        if may_transfer && in_flight < if has_main_job { 1 } else { MAX_TRANSFERS_IN_FLIGHT } {
            return Some(Lane::Transfers);
        }
        has_main_job.then_some(Lane::Main)
    }

    /// Returns the next job, if the device can take it now.
    pub(crate) fn begin(&mut self) -> Option<Job> {
        if self.begun.len() >= IN_FLIGHT {
            return None;
        }
        let lane = self.next_lane()?;
        if lane == Lane::Main && self.sealed.is_empty() {
            self.seal();
        }
        let may_begin = |job: &Waiting<Job>| !job.work.is_exclusive() || self.begun.is_empty();
        let Waiting { work, outcome, since_us } = match lane {
            Lane::Main => {
                self.sealed.front().filter(|job| may_begin(job))?;
                self.main_begun += 1;
                self.sealed.pop_front()?
            }
            Lane::Transfers => {
                self.transfers.front().filter(|transfer| may_begin(&transfer.job))?;
                let transfer = self.transfers.pop_front()?;
                transfer.frees.into_iter().for_each(|address| self.slots.free(address));
                transfer.job
            }
        };
        self.upload_bytes[lane as usize] -= work.input_bytes();
        if let (Lane::Main, Job::Batch(batch)) = (lane, &work) {
            self.counts.batch_size.add(batch.operations() as u64);
            self.counts.queue_us.add(self.clock.mono_us().saturating_sub(since_us));
        }
        self.begun.push_back((lane, outcome));
        Some(work)
    }

    /// Ends the oldest job that has begun. Returns a function that wakes its waiters, to be called without the lock.
    pub(crate) fn finish(&mut self, output: Result<Bytes, Error>) -> impl FnOnce() + use<> {
        self.finished += 1;
        let begun = self.begun.pop_front();
        move || begun.map_or((), |(_, outcome)| outcome.set(output))
    }

    /// Returns a ticket that is complete once the ring's event is.
    pub(crate) fn await_event(&mut self, ring: RingId) -> Ticket {
        let outcome = Arc::<Outcome>::default();
        match &self.failure {
            Some(failure) => outcome.set(Err(failure.clone())),
            None => self.event_waits.push((ring, outcome.clone())),
        }
        Ticket::new(outcome, 0..0)
    }

    /// Returns the rings whose events are awaited, and forgets the waits whose tickets were dropped.
    pub(crate) fn awaited_events(&mut self) -> Vec<RingId> {
        self.event_waits.retain(|(_, outcome)| Arc::strong_count(outcome) > 1);
        self.event_waits.iter().map(|(ring, _)| *ring).collect()
    }

    /// Ends the oldest wait for a ring's event.
    pub(crate) fn finish_event(&mut self, ring: RingId, result: Result<(), Error>) {
        if let Some(index) = self.event_waits.iter().position(|(awaited, _)| *awaited == ring) {
            self.event_waits.remove(index).1.set(result.map(|()| Bytes::new()));
        }
    }

    /// Returns true if the device has no job. Waits for events do not count, because they depend on a consumer.
    pub(crate) fn is_empty(&self) -> bool {
        self.open.is_none() && self.sealed.is_empty() && self.transfers.is_empty() && self.begun.is_empty()
    }

    /// Returns true if there is neither a job nor a wait for an event.
    pub(crate) fn is_idle(&self) -> bool {
        self.is_empty() && self.event_waits.is_empty()
    }

    /// Fails all present and future jobs.
    pub(crate) fn fail(&mut self, error: Error) {
        let error = self.failure.get_or_insert(error).clone();
        self.seal();
        let begun = self.begun.drain(..).map(|(_, outcome)| outcome);
        let queued = self.sealed.drain(..).chain(self.transfers.drain(..).map(|transfer| transfer.job));
        let waits = self.event_waits.drain(..).map(|(_, outcome)| outcome);
        let outcomes = begun.chain(queued.map(|job| job.outcome)).chain(waits);
        outcomes.for_each(|outcome| outcome.set(Err(error.clone())));
    }
}

/// Returns true if no further operation should be added to a batch.
pub(crate) fn is_full(batch: &Batch) -> bool {
    batch.input_bytes().max(batch.output_bytes()) >= BATCH_BYTES || batch.copied_bytes() >= BATCH_COPY_BYTES
}
