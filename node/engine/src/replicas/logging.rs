//! Keeps the append-only log in step with this node's replicas: what they receive, their snapshots, and their commits.
//!
//! A primary's own changes are logged in `replication/primary.rs`.

use super::{Replicas, retained::Retained};
use crate::{
    append_log::{LogSettings, LogStream, WrittenPositions},
    partitions::{Admission, LocalReplica, Partition, ReplicaRole},
};
use predis_changes::{Changes, Pager};
use predis_log::{Continuity, SnapshotStart};
use predis_replica::{Entries, EntryStore, Part, Received};
use predis_types::{PartitionId, Sequence, lock};

/// The result of [`Replicas::continue_log_snapshot`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SnapshotStep {
    /// A page of this many bytes has been queued.
    Page(u64),
    /// The replica cannot be read now, because a script or a long command is changing it.
    Busy,
    /// The replica cannot be read until its full sync is complete.
    Syncing,
    /// The partition needs no further page.
    Done,
}

/// A summary of the replicas that the log has to hold.
#[derive(Clone, Copy, Debug, Default)]
pub struct LogSurvey {
    /// Their number.
    pub replicas: u64,
    /// The memory that their keys use.
    pub memory_bytes: u64,
    /// Whether one of them is not in the log yet.
    pub needs_snapshot: bool,
}

/// What a replica was before it received a part.
#[derive(Clone, Copy)]
pub(super) struct BeforePart {
    pub(super) last: Sequence,
    pub(super) was_blank: bool,
}

impl LocalReplica {
    /// Returns the last applied entry.
    fn applied(&self) -> Sequence {
        match &self.role {
            ReplicaRole::Primary(primary) => primary.stream.last(),
            ReplicaRole::Replica(state) => state.stream.applied(),
        }
    }

    /// Returns the last applied entry that is known to be committed.
    fn committed(&self) -> Sequence {
        match &self.role {
            ReplicaRole::Primary(primary) => primary.stream.committed(),
            ReplicaRole::Replica(state) => state.freshness.get().committed().min(state.stream.applied()),
        }
    }

    /// Returns the position of the shard.
    pub(super) fn snapshot_start(&self) -> SnapshotStart {
        let (lost, epoch) = match &self.role {
            ReplicaRole::Primary(primary) => (primary.stream.members().lost, primary.stream.last_epoch()),
            ReplicaRole::Replica(state) => (state.lost, state.stream.applied_epoch()),
        };
        SnapshotStart { lost, applied: self.applied(), epoch, committed: self.committed() }
    }

    /// Returns true if the replica has data that is worth recovering.
    fn belongs_in_log(&self) -> bool {
        self.as_replica().is_none_or(|state| {
            !state.stream.needs_resync() && (state.admission == Admission::Done || !state.is_blank())
        })
    }

    /// Logs the commit position, and drops a stream that the log has disowned.
    fn refresh_log(&mut self) {
        self.log.take_if(|stream| !stream.is_current());
        let committed = self.committed();
        if let Some(stream) = &mut self.log {
            stream.add_commit(committed);
        }
    }
}

impl Replicas {
    /// Applies the cluster settings of the log.
    pub fn configure_log(&self, settings: LogSettings) {
        let log = &self.partitions.log;
        let _update_guard = lock(&self.update_lock);
        // Commits must wait before the writer sees the setting, because the writer then promises in the manifest that they do.
        if settings.syncs_before_commit() && !log.syncs_before_commit() {
            log.set_syncs_before_commit(true);
            self.partitions.all().iter().for_each(|partition| self.replication.limit_commits(partition));
        }
        log.set_settings(settings);
        log.update_status(|status| status.is_enabled = settings.is_enabled);
    }

    /// Lets commits proceed without a sync, unless the settings forbid it. Call it once the manifest allows that.
    pub fn stop_syncing_before_commit(&self) {
        let log = &self.partitions.log;
        let _update_guard = lock(&self.update_lock);
        if !log.settings().syncs_before_commit() {
            log.set_syncs_before_commit(false);
            self.partitions.all().iter().for_each(|partition| self.replication.limit_commits(partition));
        }
    }

    /// Records that the log is durable up to these positions, and releases the replies that have waited for it.
    pub fn log_synced(&self, positions: WrittenPositions) {
        let synced = self.partitions.log.record_synced(positions);
        if self.partitions.log.syncs_before_commit() {
            synced
                .filter_map(|id| self.partitions.get(id))
                .for_each(|partition| self.replication.limit_commits(partition));
        }
        self.replication.notify_sync();
    }

    /// Connects a replica that has just become the primary to the log.
    pub(super) fn log_new_primary(&self, replica: &mut LocalReplica) {
        let log = &self.partitions.log;
        let lost = replica.snapshot_start().lost;
        match &mut replica.log {
            Some(stream) => stream.resume(lost),
            None => log.signals.compaction.notify_one(),
        }
        let synced = replica.synced().unwrap_or_default();
        if let Some(primary) = replica.as_primary_mut().filter(|_| log.syncs_before_commit()) {
            primary.stream.limit_commits_from_start(synced);
        }
    }

    /// Logs the entries that a replica has taken from a part, or the start of its full sync.
    pub(super) fn log_received(
        &self,
        id: PartitionId,
        replica: &mut LocalReplica,
        before: BeforePart,
        part: &Part<Changes>,
        received: &Received<Changes>,
    ) {
        let log = &self.partitions.log;
        let Some(state) = replica.as_replica() else { return };
        let last = state.stream.last();
        if state.stream.needs_resync() {
            replica.log = None;
        } else if received.starts_full_sync {
            replica.log = LogStream::begin(log, id, replica.snapshot_start(), Continuity::Complete);
            return;
        } else if replica.log.is_none() && before.was_blank && (last > before.last || last == part.last) {
            // The replica follows the partition from its first entry. Until now, a retained replica may have been the better one.
            let start = SnapshotStart { lost: state.lost, ..SnapshotStart::default() };
            replica.log = LogStream::begin_empty(log, id, start);
        }
        let committed = replica.committed();
        let kept = received.kept;
        let Some(stream) = replica.log.as_mut().filter(|_| kept < last.max(before.last)) else { return };
        if kept < before.last {
            stream.invalidate_after(kept);
        }
        let mut entries = Entries::default();
        entries.append(&part.entries, part.entries.len() - (last.0 - kept.0) as usize);
        stream.add_entries(kept, committed, entries);
    }

    /// Surveys the replicas for compaction, and logs the commit positions of idle partitions. Without those, a loaded replica
    /// would need its last entries again, and a primary that no longer has them would send a full sync.
    pub fn survey_log(&self) -> LogSurvey {
        let mut survey = LogSurvey::default();
        for partition in self.partitions.all() {
            let mut locked = partition.lock();
            survey.memory_bytes += locked.bytes_by_tenant().iter().map(|(_, bytes)| bytes).sum::<u64>();
            if let Some(replica) = &mut locked.replica {
                replica.refresh_log();
                survey.replicas += 1;
                survey.needs_snapshot |= replica.log.is_none() && replica.belongs_in_log();
            }
            // A sync that spans two incarnations reports only to the primaries of the first.
            if locked.primary().is_some_and(|primary| primary.stream.waits_for_disk()) {
                drop(locked);
                self.replication.limit_commits(partition);
            }
        }
        for replica in lock(&self.retained).values_mut().map(|retained| &mut retained.replica) {
            replica.refresh_log();
            survey.replicas += 1;
            survey.memory_bytes +=
                replica.shard.tenants().map(|tenant| replica.shard.stats(tenant).cost).sum::<u64>();
        }
        survey
    }

    /// Returns true if a primary could not be recovered without the segments from before the current compaction.
    pub fn primaries_need_old_segments(&self) -> bool {
        self.partitions.all().iter().any(|partition| {
            let locked = partition.lock();
            let primary = locked.replica.as_ref().filter(|replica| replica.as_primary().is_some());
            let stream =
                primary.and_then(|replica| replica.log.as_ref()).filter(|stream| stream.is_current());
            stream.is_some_and(|stream| stream.is_snapshot_outdated() || stream.snapshot.is_some())
        })
    }

    /// Returns true if the log has a durable copy of a partition's retained replica.
    pub fn is_retained_in_log(&self, id: PartitionId) -> bool {
        lock(&self.retained)
            .get(&id)
            .is_some_and(|retained| retained.replica.synced() >= Some(retained.saved.last))
    }

    /// Queues the next page of a partition's snapshot, if its replica is not in the log or a compaction needs it again.
    pub fn continue_log_snapshot(&self, id: PartitionId) -> SnapshotStep {
        let Some(mut locked) = self.partitions.get(id).map(Partition::lock) else {
            return SnapshotStep::Done;
        };
        // The shard is checked out, or has a script's writes that are in no change yet.
        let is_occupied = locked.is_occupied();
        if let Some(replica) =
            locked.replica.as_mut().filter(|replica| replica.log.is_some() || replica.belongs_in_log())
        {
            return self.snapshot_page(id, replica, Continuity::Complete, is_occupied);
        }
        match lock(&self.retained).get_mut(&id) {
            // An out-of-date replica from saved keys stays out of the log, because those files keep it.
            Some(Retained { saved, replica, is_loaded: true })
                if !saved.may_be_outdated || saved.log.is_some() =>
            {
                self.snapshot_page(id, replica, saved.log.unwrap_or_default(), false)
            }
            _ => SnapshotStep::Done,
        }
    }

    /// Returns true while this node receives a full sync of a partition.
    pub fn is_syncing(&self, id: PartitionId) -> bool {
        self.partitions
            .get(id)
            .and_then(|partition| partition.lock().replica_summary())
            .is_some_and(|replica| !replica.is_complete)
    }

    /// Returns true if this node has a complete or a retained replica of a partition in memory, or is loading one.
    pub fn is_in_memory(&self, id: PartitionId) -> bool {
        self.describe_lagging(id).is_some() || lock(&self.retained).contains_key(&id)
    }

    /// Resolves when a script or a long command next releases a partition.
    pub async fn next_release(&self, id: PartitionId) {
        if let Some(partition) = self.partitions.get(id) {
            partition.released.notified().await;
        }
    }

    /// Queues one page. `continuity` describes a replica that is new to the log.
    fn snapshot_page(
        &self,
        id: PartitionId,
        replica: &mut LocalReplica,
        continuity: Continuity,
        is_occupied: bool,
    ) -> SnapshotStep {
        replica.log.take_if(|stream| !stream.is_current());
        let must_begin = replica.log.as_ref().is_none_or(|stream| stream.is_snapshot_outdated());
        if !must_begin && replica.log.as_ref().is_some_and(|stream| stream.snapshot.is_none()) {
            return SnapshotStep::Done;
        }
        let is_syncing = replica.as_replica().is_some_and(|state| !state.stream.is_complete());
        if is_syncing && self.partitions.log.is_failing() {
            // The full sync waits for disk space, which the compaction is to free. It gets a snapshot once it is complete.
            replica.log = None;
            return SnapshotStep::Done;
        }
        if is_syncing {
            return SnapshotStep::Syncing;
        }
        if is_occupied {
            return SnapshotStep::Busy;
        }
        if must_begin {
            self.begin_snapshot(id, replica, continuity);
        }
        let applied = replica.applied();
        let Some(stream) = &mut replica.log else { return SnapshotStep::Done };
        let Some(pager) = &mut stream.snapshot else { return SnapshotStep::Done };
        let clocks = replica.pools.clocks(self.partitions.clock.mono_us());
        // Reading fails only if the device has failed, and then the node is about to exit.
        let Ok((tenant, effects)) = pager.read(&replica.shard, self.replication.config.page_bytes, clocks)
        else {
            return SnapshotStep::Busy;
        };
        let next = pager.cursor();
        if next.is_none() {
            stream.snapshot = None;
        }
        let keys = Changes::of_page(tenant, replica.shard.time_ms(), &effects);
        let size_bytes = keys.size_bytes() as u64;
        stream.add_page(applied, next, keys);
        SnapshotStep::Page(size_bytes)
    }

    fn begin_snapshot(&self, id: PartitionId, replica: &mut LocalReplica, continuity: Continuity) {
        let start = replica.snapshot_start();
        let unapplied = replica.as_replica().map(|state| state.stream.unapplied()).unwrap_or_default();
        match &mut replica.log {
            Some(stream) => stream.begin_compaction(start),
            None => replica.log = LogStream::begin(&self.partitions.log, id, start, continuity),
        }
        if let Some(stream) = &mut replica.log {
            // The pages do not show these entries, although the replica has acknowledged them.
            stream.add_entries(start.applied, start.committed, unapplied);
            stream.snapshot = Some(Pager::default());
        }
    }
}
