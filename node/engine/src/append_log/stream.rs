//! The records of one partition.
//!
//! A node may hold two replicas of a partition at once, a retained one and a new one, but the log describes only one. That replica
//! owns the [`LogStream`]. The stream moves with it through all roles.
//!
//! When a complete replica is replaced or dropped, it is only *superseded*: its records stay usable until another snapshot is
//! complete, or until the node decides that its partition cannot need them.

use super::AppendLog;
use parking_lot::MutexGuard;
use predis_changes::{Changes, EncodedChange, Pager};
use predis_log::{Continuity, Record, RecoveredReplica, SnapshotStart};
use predis_replica::{Cursor, Entries, EntryStore, PrimaryStream};
use predis_types::{PartitionId, Sequence, TenantId};
use std::sync::{
    Arc,
    atomic::Ordering::{Relaxed, SeqCst},
};

/// A record takes no further changes once it has this size.
const FULL_RECORD_BYTES: usize = 64 << 10;

/// The last entry that a partition's records include.
#[derive(Clone, Copy, Default)]
pub(super) struct Position {
    /// Grows whenever entries are replaced, so that a sync of the old ones does not count for the new ones.
    version: u64,
    last: Sequence,
}

/// The records of a partition that wait to be written, and how far it is durable.
#[derive(Default)]
pub(super) struct Queue {
    /// Identifies the stream that may add records.
    owner: u64,
    records: Vec<Record>,
    position: Position,
    /// Whether the records so far include a complete snapshot. Without one, the replica cannot be recovered.
    pub(super) has_snapshot: bool,
    /// Whether they include a superseded replica instead.
    pub(super) has_superseded: bool,
    has_stream: bool,
    pub(super) synced: Option<Sequence>,
}

impl Queue {
    /// Takes the records, and returns the position that they make recoverable.
    pub(super) fn take(&mut self) -> (Vec<Record>, Option<Position>) {
        (std::mem::take(&mut self.records), self.has_snapshot.then_some(self.position))
    }

    pub(super) fn record_synced(&mut self, position: Position) {
        if position.version == self.position.version {
            self.synced = self.synced.max(Some(position.last));
        }
    }

    /// Ends the current stream.
    fn disown(&mut self) {
        self.owner += 1;
        self.has_stream = false;
        self.has_superseded |= std::mem::take(&mut self.has_snapshot);
        self.invalidate_after(None);
    }

    /// Ends the current stream, and forgets what the files have.
    pub(super) fn reset(&mut self) {
        self.disown();
        self.has_superseded = false;
    }

    /// Records that the entries on disk after `kept`, or all of them, are not the replica's any more.
    fn invalidate_after(&mut self, kept: Option<Sequence>) {
        self.position.version += 1;
        self.synced = self.synced.min(kept);
    }
}

impl AppendLog {
    fn push(&self, id: PartitionId, queue: &mut Queue, record: Record) {
        self.queued_total_bytes.fetch_add(record.change_bytes() as u64, Relaxed);
        queue.records.push(record);
        if queue.records.len() == 1 {
            let mut dirty = self.dirty.lock();
            dirty.push(id);
            if dirty.len() == 1 {
                self.signals.records.notify_one();
            }
        }
    }

    /// Records that a superseded replica has been loaded. Returns false if a complete one has replaced it meanwhile.
    pub(crate) fn keep_superseded(&self, id: PartitionId) -> bool {
        let mut queue = self.queue(id).lock();
        queue.has_superseded = !queue.has_snapshot;
        queue.has_superseded
    }

    /// Gives up a partition's superseded replica, so that a compaction may delete it.
    pub fn drop_superseded(&self, id: PartitionId) {
        let mut queue = self.queue(id).lock();
        if std::mem::take(&mut queue.has_superseded) && !queue.has_stream {
            self.push(id, &mut queue, Record::Drop);
        }
    }
}

/// A replica's right to add records for its partition. Once another stream has replaced it, its methods do nothing.
pub(crate) struct LogStream {
    log: Arc<AppendLog>,
    partition: PartitionId,
    owner: u64,
    /// The generation in which its latest snapshot began.
    generation: u64,
    /// What the records so far say about the replica.
    lost: u64,
    committed: Sequence,
    continuity: Continuity,
    /// The snapshot of the local shard that is in progress.
    pub(crate) snapshot: Option<Pager>,
}

impl LogStream {
    /// Makes a replica the one that the log describes, and begins its snapshot. Returns `None` if the log is not active.
    pub(crate) fn begin(
        log: &Arc<AppendLog>,
        partition: PartitionId,
        start: SnapshotStart,
        continuity: Continuity,
    ) -> Option<Box<LogStream>> {
        let mut queue = log.queue(partition).lock();
        if !log.is_active() {
            return None;
        }
        let stream = LogStream::take_over(log, partition, &mut queue, start, continuity);
        stream.push(&mut queue, Record::Snapshot { start, continuity, is_compaction: false });
        Some(stream)
    }

    /// Like [`LogStream::begin`] for a replica without keys, whose snapshot is complete at once.
    pub(crate) fn begin_empty(
        log: &Arc<AppendLog>,
        partition: PartitionId,
        start: SnapshotStart,
    ) -> Option<Box<LogStream>> {
        let stream = LogStream::begin(log, partition, start, Continuity::Complete)?;
        stream.add_page(start.applied, None, Changes::default());
        Some(stream)
    }

    /// Continues the records from which a replica was loaded. Returns `None` if another replica has replaced them meanwhile.
    pub(crate) fn recovered(
        log: &Arc<AppendLog>,
        partition: PartitionId,
        replica: &RecoveredReplica,
    ) -> Option<Box<LogStream>> {
        let mut queue = log.queue(partition).lock();
        if queue.owner != 0 {
            return None;
        }
        let RecoveredReplica { stream, committed, lost, continuity, .. } = replica;
        let end = SnapshotStart {
            lost: *lost,
            applied: stream.last(),
            epoch: stream.last_epoch(),
            committed: *committed,
        };
        let stream = LogStream::take_over(log, partition, &mut queue, end, *continuity);
        queue.has_snapshot = true;
        queue.synced = Some(end.applied);
        Some(stream)
    }

    fn take_over(
        log: &Arc<AppendLog>,
        partition: PartitionId,
        queue: &mut Queue,
        start: SnapshotStart,
        continuity: Continuity,
    ) -> Box<LogStream> {
        queue.disown();
        queue.has_stream = true;
        queue.position.last = start.applied;
        Box::new(LogStream {
            log: log.clone(),
            partition,
            owner: queue.owner,
            generation: log.generation.load(SeqCst),
            lost: start.lost,
            committed: start.committed,
            continuity,
            snapshot: None,
        })
    }

    fn lock(&self) -> Option<MutexGuard<'_, Queue>> {
        Some(self.log.queue(self.partition).lock()).filter(|queue| queue.owner == self.owner)
    }

    fn push(&self, queue: &mut Queue, record: Record) {
        self.log.push(self.partition, queue, record);
    }

    /// Returns true if the log still describes this stream's replica.
    pub(crate) fn is_current(&self) -> bool {
        self.lock().is_some()
    }

    /// Returns the last entry that is durable, or `None` if the replica is not.
    pub(crate) fn synced(&self) -> Option<Sequence> {
        self.lock()?.synced
    }

    /// Returns true if the replica's latest snapshot began in a segment that a compaction wants to delete.
    pub(crate) fn is_snapshot_outdated(&self) -> bool {
        self.generation != self.log.generation.load(SeqCst)
    }

    /// Begins another snapshot of the same replica.
    pub(crate) fn begin_compaction(&mut self, start: SnapshotStart) {
        self.generation = self.log.generation.load(SeqCst);
        let Some(mut queue) = self.lock() else { return };
        self.push(&mut queue, Record::Snapshot { start, continuity: self.continuity, is_compaction: true });
    }

    /// Adds a page of the snapshot, which shows the replica as of the entry `applied`.
    pub(crate) fn add_page(&self, applied: Sequence, next: Option<Cursor>, keys: Changes) {
        let Some(mut queue) = self.lock() else { return };
        queue.has_snapshot |= next.is_none();
        queue.has_superseded &= next.is_some();
        self.push(&mut queue, Record::Page { applied, next, keys });
    }

    /// Adds the change that a primary has just appended to `stream`.
    pub(crate) fn add_change(&mut self, stream: &PrimaryStream<Changes>, change: &EncodedChange<'_>) {
        self.committed = stream.committed();
        let Some(mut queue) = self.lock() else { return };
        let after = std::mem::replace(&mut queue.position.last, stream.last());
        debug_assert_eq!(
            after.next(),
            stream.last(),
            "the log must get each of a primary's changes, in order"
        );
        match queue.records.last_mut() {
            Some(Record::Entries { committed, entries, .. })
                if entries.payloads().size_bytes() < FULL_RECORD_BYTES =>
            {
                let before_bytes = entries.payloads().size_bytes();
                entries.push(stream.epoch(), |changes| changes.push(change));
                *committed = self.committed;
                self.log
                    .queued_total_bytes
                    .fetch_add((entries.payloads().size_bytes() - before_bytes) as u64, Relaxed);
            }
            _ => {
                let mut entries = Entries::<Changes>::default();
                entries.push(stream.epoch(), |changes| changes.push(change));
                self.push(&mut queue, Record::Entries { after, committed: self.committed, entries });
            }
        }
    }

    /// Records that the entries after `kept` are being replaced by different ones. [`LogStream::add_entries`] must follow.
    pub(crate) fn invalidate_after(&self, kept: Sequence) {
        if let Some(mut queue) = self.lock() {
            queue.invalidate_after(Some(kept));
            queue.position.last = kept;
        }
    }

    /// Makes `entries` the ones that follow the entry `after`.
    pub(crate) fn add_entries(&mut self, after: Sequence, committed: Sequence, entries: Entries<Changes>) {
        self.committed = committed;
        let Some(mut queue) = self.lock() else { return };
        queue.position.last = Sequence(after.0 + entries.len() as u64);
        self.push(&mut queue, Record::Entries { after, committed, entries });
    }

    /// Logs the commit position, if it has advanced since the last record.
    pub(crate) fn add_commit(&mut self, committed: Sequence) {
        if committed > self.committed
            && let Some(last) = self.lock().map(|queue| queue.position.last)
        {
            self.add_entries(last, committed, Entries::default());
        }
    }

    /// Logs that the replica takes part in a partition that has been lost `lost` times, unless the records already say so.
    pub(crate) fn resume(&mut self, lost: u64) {
        if self.lost == lost && self.continuity == Continuity::Complete {
            return;
        }
        self.lost = lost;
        self.continuity = Continuity::Complete;
        let Some(mut queue) = self.lock() else { return };
        queue.invalidate_after(None);
        self.push(&mut queue, Record::Resume { lost });
    }

    /// Logs that the replica has become the primary of a new replication stream, without the keys of the `cleared` tenants.
    pub(crate) fn restart(&mut self, start: SnapshotStart, cleared: Vec<TenantId>) {
        self.lost = start.lost;
        self.committed = start.committed;
        self.continuity = Continuity::Complete;
        let Some(mut queue) = self.lock() else { return };
        queue.invalidate_after(None);
        queue.position.last = start.applied;
        self.push(&mut queue, Record::Restart { start, cleared });
    }
}

impl Drop for LogStream {
    fn drop(&mut self) {
        if let Some(mut queue) = self.lock() {
            queue.disown();
            // A snapshot that never completes supersedes the replica.
            let start = SnapshotStart::default();
            self.push(
                &mut queue,
                Record::Snapshot { start, continuity: Continuity::Cut, is_compaction: false },
            );
        }
    }
}
