//! The engine's side of the append-only log: the records that wait to be written, and how far each partition is durable.
//!
//! ```text
//! under a partition's lock:   LogStream --> the partition's queue
//! the node's writer:          AppendLog::collect --> disk --> Replicas::log_synced --> commits, acknowledgements, WAITAOF
//! ```
//! The node owns the files. A queue's lock is taken after a partition's lock, and the writer needs only the former.

mod status;
mod stream;
mod write_gate;
mod writers;

pub use status::{LoadProgress, LogFault, LogSettings, LogStatus, SyncPolicy};
pub use write_gate::{ReadOnlyReason, WriteGate, WritePause};
pub use writers::WriterCount;

pub(crate) use stream::LogStream;

use parking_lot::Mutex;
use predis_log::Payloads;
use predis_types::{PartitionCount, PartitionId, Sequence};
use std::{
    collections::BTreeMap,
    pin::pin,
    sync::atomic::{
        AtomicBool, AtomicU64,
        Ordering::{Relaxed, SeqCst},
    },
};
use stream::{Position, Queue};
use tokio::sync::Notify;

/// The state of the append-only log that all incarnations of a process share.
#[derive(Default)]
pub struct AppendLog {
    queues: Box<[Mutex<Queue>]>,
    /// The partitions whose queues have records.
    dirty: Mutex<Vec<PartitionId>>,
    /// The size of all changes and pages that have been queued, and of those that have been written.
    queued_total_bytes: AtomicU64,
    written_total_bytes: AtomicU64,
    /// Writers wait while more than this is queued.
    max_queued_bytes: AtomicU64,
    /// Writers also wait while `queued_total_bytes` exceeds this, which keeps disk space free for a compaction.
    quota_end_bytes: AtomicU64,
    /// Counts the compactions that have begun. Each replica needs a snapshot that began in the current generation.
    generation: AtomicU64,
    settings: Mutex<LogSettings>,
    status: Mutex<LogStatus>,
    is_active: AtomicBool,
    syncs_before_commit: AtomicBool,
    is_loading: AtomicBool,
    is_damaged: AtomicBool,
    pub(crate) write_gate: WriteGate,
    is_unwritable: AtomicBool,
    replica_sync_requests: AtomicU64,
    is_sync_overdue: AtomicBool,
    is_compaction_requested: AtomicBool,
    /// Wakes those who wait for a write or a sync.
    progress: Notify,
    /// Wakes the node's tasks.
    pub signals: LogSignals,
    /// Counts the clients that have begun to wait for a sync under `appendfsync always`.
    pub writers: WriterCount,
}

/// The events for which the node's log tasks wait. Each has one waiter.
#[derive(Default)]
pub struct LogSignals {
    /// The log has become active.
    pub activated: Notify,
    /// A record has been queued.
    pub records: Notify,
    /// A sync has been requested.
    pub sync: Notify,
    /// A compaction or a snapshot is needed.
    pub compaction: Notify,
}

/// Records that have been taken out of the queues.
#[derive(Default)]
pub struct LogBatch {
    /// The encoded records.
    pub payloads: Payloads,
    positions: Vec<(PartitionId, Position)>,
    change_bytes: u64,
}

/// How far each partition has been written, and will be durable after the next sync.
#[derive(Default)]
pub struct WrittenPositions(BTreeMap<PartitionId, Position>);

impl AppendLog {
    pub(crate) fn new(partitions: PartitionCount) -> AppendLog {
        AppendLog {
            queues: partitions.iter().map(|_| Mutex::default()).collect(),
            quota_end_bytes: u64::MAX.into(),
            ..AppendLog::default()
        }
    }

    fn queue(&self, id: PartitionId) -> &Mutex<Queue> {
        &self.queues[usize::from(id.0)]
    }

    /// Returns the settings that the engine has applied.
    pub fn settings(&self) -> LogSettings {
        *self.settings.lock()
    }

    pub(crate) fn set_settings(&self, settings: LogSettings) {
        let mut current = self.settings.lock();
        *current = settings;
        if settings.is_enabled && self.activate() {
            self.request_compaction();
        }
    }

    /// Starts to queue records. Returns false if the log was already active.
    fn activate(&self) -> bool {
        let is_new = !self.is_active.swap(true, SeqCst);
        if is_new {
            self.signals.activated.notify_one();
        }
        is_new
    }

    /// Returns true if changes are being logged. Logging continues briefly after the setting is turned off.
    #[inline]
    pub fn is_active(&self) -> bool {
        self.is_active.load(SeqCst)
    }

    /// Forgets all records and streams, because the files have been deleted. If the setting has been turned on again meanwhile,
    /// a new log begins.
    pub fn reset(&self) {
        let settings = self.settings.lock();
        self.is_active.store(false, SeqCst);
        self.queues.iter().for_each(|queue| queue.lock().reset());
        self.set_quota(None);
        self.record_written(self.collect(), &mut WrittenPositions::default());
        self.set_fault(None);
        self.set_sync_overdue(false);
        self.is_compaction_requested.store(settings.is_enabled, SeqCst);
        self.update_status(|status| {
            status.is_compacting = false;
            status.compaction_started_us = None;
            status.size_bytes = 0;
            status.base_bytes = 0;
        });
        if settings.is_enabled {
            self.activate();
        }
    }

    /// Returns true if this node commits and acknowledges a change only after it has synced it.
    #[inline]
    pub fn syncs_before_commit(&self) -> bool {
        self.syncs_before_commit.load(SeqCst)
    }

    pub(crate) fn set_syncs_before_commit(&self, is_required: bool) {
        self.syncs_before_commit.store(is_required, SeqCst);
    }

    /// Records that the disk has a log, which is about to be loaded.
    pub fn begin_loading(&self, started_s: u64) {
        self.is_loading.store(true, SeqCst);
        // The files may say that they have every committed change. That must stay true until the writer has changed them.
        self.set_syncs_before_commit(true);
        self.update_status(|status| {
            status.loading = Some(LoadProgress { started_s, ..LoadProgress::default() })
        });
        self.activate();
    }

    /// Records that the log has been loaded.
    pub fn end_loading(&self) {
        self.update_status(|status| status.loading = None);
        self.is_loading.store(false, SeqCst);
    }

    /// Returns true until the log that the process found has been loaded.
    pub fn is_loading(&self) -> bool {
        self.is_loading.load(SeqCst)
    }

    /// Records whether loading has stopped at damage.
    pub fn set_damaged(&self, is_damaged: bool) {
        self.is_damaged.store(is_damaged, SeqCst);
    }

    /// Returns true while loading has stopped at damage.
    pub fn is_damaged(&self) -> bool {
        self.is_damaged.load(SeqCst)
    }

    /// Rejects writes for the given reason, or accepts them again. Returns true if that is a change.
    pub fn set_fault(&self, fault: Option<LogFault>) -> bool {
        let is_failing = fault.is_some();
        self.is_unwritable.store(matches!(fault, Some(LogFault::Unwritable(_))), SeqCst);
        self.status.lock().write_error =
            fault.map(|(LogFault::NearlyFull(error) | LogFault::Unwritable(error))| error);
        if is_failing {
            self.progress.notify_waiters();
        }
        self.write_gate.set(ReadOnlyReason::Log, is_failing)
    }

    /// Returns true while writes are rejected because of the log.
    pub fn is_failing(&self) -> bool {
        self.write_gate.has(ReadOnlyReason::Log)
    }

    /// Returns true while not even the queued records can be written.
    pub(crate) fn is_unwritable(&self) -> bool {
        self.is_unwritable.load(Relaxed)
    }

    /// Makes writers wait because a periodic sync takes too long, or lets them continue.
    pub fn set_sync_overdue(&self, is_overdue: bool) {
        self.is_sync_overdue.store(is_overdue, SeqCst);
        self.progress.notify_waiters();
    }

    pub(crate) fn set_max_queued_bytes(&self, bytes: u64) {
        self.max_queued_bytes.store(bytes, Relaxed);
    }

    /// Makes writers wait once another `bytes` have been queued, until the next call. `None` removes the quota.
    pub fn set_quota(&self, bytes: Option<u64>) {
        self.quota_end_bytes
            .store(bytes.map_or(u64::MAX, |bytes| self.queued_total_bytes() + bytes), Relaxed);
        self.progress.notify_waiters();
    }

    /// Raises the quota, for pages that are not to count against it.
    pub fn extend_quota(&self, bytes: u64) {
        self.quota_end_bytes.store(self.quota_end_bytes.load(Relaxed).saturating_add(bytes), Relaxed);
    }

    /// Returns true if the quota has been used up.
    pub fn is_over_quota(&self) -> bool {
        self.queued_total_bytes() > self.quota_end_bytes.load(Relaxed)
    }

    /// Returns true if writers have to wait, for the disk or for a compaction.
    pub fn delays_writers(&self) -> bool {
        self.is_congested() || self.is_over_quota()
    }

    /// Returns true if the disk has to catch up with the queue.
    pub fn is_congested(&self) -> bool {
        self.queued_bytes() > self.max_queued_bytes.load(Relaxed) || self.is_sync_overdue.load(Relaxed)
    }

    /// Returns the size of all changes and pages that have ever been queued.
    pub fn queued_total_bytes(&self) -> u64 {
        self.queued_total_bytes.load(Relaxed)
    }

    /// Returns the size of the changes and pages that wait to be written.
    pub fn queued_bytes(&self) -> u64 {
        self.queued_total_bytes().saturating_sub(self.written_total_bytes.load(Relaxed))
    }

    /// Waits until `condition` holds. It is checked after every write and sync.
    pub async fn wait_until(&self, mut condition: impl FnMut() -> bool) {
        loop {
            let mut progress = pin!(self.progress.notified());
            progress.as_mut().enable();
            if condition() {
                return;
            }
            progress.await;
        }
    }

    /// Takes all queued records.
    pub fn collect(&self) -> LogBatch {
        let mut batch = LogBatch::default();
        let dirty = std::mem::take(&mut *self.dirty.lock());
        for id in dirty {
            let (records, position) = self.queue(id).lock().take();
            batch.positions.extend(position.map(|position| (id, position)));
            for record in records {
                batch.change_bytes += record.change_bytes() as u64;
                batch.payloads.push(id, record);
            }
        }
        batch
    }

    /// Records that a batch has been written, and adds its positions to `written`.
    pub fn record_written(&self, batch: LogBatch, written: &mut WrittenPositions) {
        written.0.extend(batch.positions);
        self.written_total_bytes.fetch_add(batch.change_bytes, Relaxed);
        self.progress.notify_waiters();
    }

    /// Records that these positions are durable, and returns their partitions.
    pub(crate) fn record_synced(
        &self,
        synced: WrittenPositions,
    ) -> impl Iterator<Item = PartitionId> + use<> {
        synced.0.iter().for_each(|(id, position)| self.queue(*id).lock().record_synced(*position));
        self.progress.notify_waiters();
        synced.0.into_keys()
    }

    /// Returns the last entry of a partition that would be recovered after a power loss, or `None` if its replica would not be.
    pub fn synced(&self, id: PartitionId) -> Option<Sequence> {
        self.queues.get(usize::from(id.0))?.lock().synced
    }

    /// Returns true if the next sync makes a partition durable up to `sequence`, and it is not yet. That is false for a replica
    /// whose first snapshot is still being written.
    pub fn awaits_sync(&self, id: PartitionId, sequence: Sequence) -> bool {
        self.queues.get(usize::from(id.0)).is_some_and(|queue| {
            let queue = queue.lock();
            queue.has_snapshot && queue.synced < Some(sequence)
        })
    }

    /// Returns true if the records so far include a complete snapshot of a partition, whether or not they are durable.
    pub fn has_snapshot(&self, id: PartitionId) -> bool {
        self.queues.get(usize::from(id.0)).is_some_and(|queue| queue.lock().has_snapshot)
    }

    /// Returns the partitions whose last complete replica in the log has been superseded by nothing complete yet.
    pub fn superseded(&self) -> Vec<PartitionId> {
        let queues = (0..).map(PartitionId).zip(&self.queues);
        queues.filter(|(_, queue)| queue.lock().has_superseded).map(|(id, _)| id).collect()
    }

    /// Has the log synced soon, whatever the policy.
    pub fn request_sync(&self) {
        self.signals.sync.notify_one();
    }

    /// Has the next replication message to each replica ask it to sync its log.
    pub fn request_replica_syncs(&self) {
        self.replica_sync_requests.fetch_add(1, Relaxed);
    }

    /// Returns how often [`AppendLog::request_replica_syncs`] has been called.
    pub fn replica_sync_requests(&self) -> u64 {
        self.replica_sync_requests.load(Relaxed)
    }

    /// Has the log compacted soon. Returns false if a compaction is already in progress.
    pub fn request_compaction(&self) -> bool {
        let is_idle = !self.status().is_compacting;
        if is_idle {
            self.schedule_compaction();
        }
        is_idle
    }

    /// Has the log compacted soon, after any compaction that is in progress.
    pub fn schedule_compaction(&self) {
        self.is_compaction_requested.store(true, SeqCst);
        self.signals.compaction.notify_one();
    }

    /// Returns true if a compaction has been requested, which then counts as being in progress.
    pub fn take_compaction_request(&self) -> bool {
        let mut status = self.status.lock();
        let is_requested = self.is_compaction_requested.swap(false, SeqCst);
        status.is_compacting |= is_requested;
        is_requested
    }

    /// Makes every replica need a new snapshot. Call it once a new segment has begun.
    pub fn begin_generation(&self) {
        self.generation.fetch_add(1, SeqCst);
    }

    /// Returns the state of the log, for INFO and metrics.
    pub fn status(&self) -> LogStatus {
        let status = self.status.lock();
        let is_requested = self.is_active() && self.is_compaction_requested.load(SeqCst);
        LogStatus {
            is_compacting: status.is_compacting || is_requested,
            queued_bytes: self.queued_bytes(),
            ..status.clone()
        }
    }

    /// Changes what [`AppendLog::status`] reports.
    pub fn update_status(&self, update: impl FnOnce(&mut LogStatus)) {
        update(&mut self.status.lock());
    }
}
