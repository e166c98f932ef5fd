//! Reads a partition for a backup or a snapshot while clients keep writing to it.
//!
//! ```text
//! start capturing changes --> read pages, locking once per page, and return captured changes in between
//!                         --> with the last page, stop capturing: this is the cut
//!                         --> wait until the cut is committed --> return the remaining changes --> return the cut
//! ```
//! Captured effects are absolute, so applying the pages and then the changes yields the partition as of the cut, no matter when each
//! page was read. Changes get only a share of the output, so a read ends however fast clients write; writers that outrun the
//! reader are delayed (`replication/flow_control.rs`). A read fails if the partition's epoch changes. The caller decides where
//! the data is sent.

use super::{
    partitions::{
        Admission, ChangeCapture, LocalReplica, LockedPartition, Partitions, ReaderKind, ReplicaRole,
    },
    replication::{Replication, page_size_bytes},
};
use crate::lease::LeaseStatus;
use bytes::Bytes;
use predis_changes::{Changes, PageAssembler, Pager, encode_page, with_shifted_expiry};
use predis_replica::{Decision, EntryStore, may_reply};
use predis_types::{Epoch, NodeId, PartitionId, Sequence, TenantId};
use std::{sync::Arc, time::Duration};

/// The approximate size of one chunk of changes, in bytes.
const CHUNK_BYTES: usize = 64 << 10;

/// Before the cut, a reader returns at most this many bytes of changes for each byte of keys that it has read. This bounds
/// the size of a backup by the size of the partition.
const CHANGE_BYTES_PER_PAGE_BYTE: usize = 2;

/// How long a reader waits for its cut to be committed. This is longer than an unresponsive replica stays in the in-sync
/// set.
pub(crate) const COMMIT_TIMEOUT: Duration = Duration::from_secs(10);

/// The position in a partition's replication stream that a backup represents.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Cut {
    /// The partition's epoch during the read, or the epoch of the last change if a replica was read.
    pub epoch: Epoch,
    /// The sequence number of the last change that the backup includes.
    pub sequence: Sequence,
}

impl Cut {
    /// Returns the position of the data that a replica has now.
    pub(crate) fn of(replica: &LocalReplica) -> Cut {
        match &replica.role {
            ReplicaRole::Primary(primary) => {
                Cut { epoch: primary.stream.epoch(), sequence: primary.stream.last() }
            }
            ReplicaRole::Replica(state) => {
                Cut { epoch: state.stream.applied_epoch(), sequence: state.stream.applied() }
            }
        }
    }
}

/// One chunk of a partition's backup. The cut comes last, and the other chunks are worthless without it.
#[derive(Debug)]
pub enum BackupChunk {
    /// A page of keys in hash order, encoded as one change that sets them.
    Page(Bytes),
    /// Encoded changes that were made while the pages were being read, oldest first.
    Changes(Vec<Bytes>),
    /// The final chunk: the stream position that the pages and changes together represent.
    Cut(Cut),
}

/// The reason why this node cannot read a partition at the moment.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ReadError {
    /// The partition ID is out of range. The value is the cluster's partition count.
    #[error("there is no such partition: the cluster has {0}")]
    NoPartition(u16),
    /// The given node is the partition's primary.
    #[error("node {0} is the partition's primary")]
    Moved(NodeId),
    /// The partition has no primary, this node has no valid lease, or reading from the device failed.
    #[error("the partition is currently unavailable")]
    Unavailable,
    /// The partition is moving to another primary.
    #[error("the partition is moving to another primary")]
    Moving,
    /// Another reader is still reading the partition's pages.
    #[error("another backup is already reading the partition")]
    AlreadyReading,
    /// The partition's primary or epoch changed during the read.
    #[error("the primary changed while the partition was being read")]
    PrimaryChanged,
    /// The changes that the caller had not consumed yet did not fit into the buffer, or included the rename of a collection that
    /// is too large for one change.
    #[error(
        "the reader fell too far behind the changes made to the partition, or a change such as SWAPDB was too large to record"
    )]
    BufferOverflow,
    /// The in-sync replicas did not acknowledge the cut in time.
    #[error("the in-sync replicas did not acknowledge the data within {COMMIT_TIMEOUT:?}")]
    Uncommitted,
}

/// The number of keys that a tenant has in a partition, including expired keys that have not been removed yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KeyCount {
    /// The partition that stores the keys.
    pub partition: PartitionId,
    /// The tenant that owns the keys.
    pub tenant: TenantId,
    /// The number of keys, which is at least one.
    pub keys: u64,
}

/// The entry point for reading whole partitions.
pub struct Backup {
    partitions: Arc<Partitions>,
    /// The approximate size of a page, in bytes.
    page_bytes: u64,
}

impl Backup {
    /// Creates the entry point. Backups use the same page size as full syncs.
    pub(super) fn new(partitions: Arc<Partitions>, replication: &Replication) -> Backup {
        Backup { partitions, page_bytes: replication.config.page_bytes }
    }

    /// Starts reading a partition for a backup, with changes between the pages. To rebuild the partition, apply all pages
    /// first and then all changes.
    ///
    /// # Errors
    /// Fails if this node does not serve the partition, or if another backup is reading it.
    pub fn stream_partition(&self, id: PartitionId) -> Result<PartitionReader, ReadError> {
        self.start_reader(id, ReaderKind::StreamedBackup, self.partitions.buffer_limits.capture_bytes())
    }

    /// Works like [`Backup::stream_partition`], but returns no change before the last page. All changes are buffered until
    /// then, so the read fails under heavy writes.
    ///
    /// # Errors
    /// See [`Backup::stream_partition`].
    pub fn read_partition(&self, id: PartitionId) -> Result<PartitionReader, ReadError> {
        self.start_reader(id, ReaderKind::BufferedBackup, self.partitions.buffer_limits.capture_bytes())
    }

    /// Starts reading a partition for a snapshot. To rebuild the partition, apply the chunks in the order in which they are
    /// returned. Large collections come in pieces, so a page may also edit keys.
    ///
    /// # Errors
    /// Fails if this node does not serve the partition, or if another snapshot is reading it.
    pub fn snapshot_partition(&self, id: PartitionId) -> Result<PartitionReader, ReadError> {
        self.start_reader(id, ReaderKind::Snapshot, self.partitions.buffer_limits.capture_bytes())
    }

    /// Like [`Backup::snapshot_partition`], for this node's replica in either role. It needs no lease, and does not wait until
    /// what it has read is committed. Also returns how many times the replica's partition had been lost.
    ///
    /// # Errors
    /// Fails if this node has no complete replica, or if another snapshot is reading it.
    pub fn snapshot_local(&self, id: PartitionId) -> Result<(PartitionReader, u64), ReadError> {
        let mut locked = self.partitions.get(id).ok_or(ReadError::Unavailable)?.lock();
        let summary = locked.replica_summary().ok_or(ReadError::Unavailable)?;
        let replica = readable(&mut locked, summary.epoch).ok_or(ReadError::Unavailable)?;
        let capture = ChangeCapture::new(ReaderKind::Snapshot, self.partitions.buffer_limits.capture_bytes());
        let mut reader = self.attach_reader(id, summary.epoch, replica.captures_mut(), capture)?;
        reader.awaits_commit = false;
        Ok((reader, summary.lost))
    }

    /// Starts a reader that fails if it falls more than `buffer_bytes` behind the partition's changes.
    pub(super) fn start_reader(
        &self,
        id: PartitionId,
        kind: ReaderKind,
        buffer_bytes: usize,
    ) -> Result<PartitionReader, ReadError> {
        let partition =
            self.partitions.get(id).ok_or(ReadError::NoPartition(self.partitions.count().get()))?;
        let mut locked = partition.lock();
        let epoch = match self.partitions.decide(&locked) {
            Decision::Serve { epoch } => epoch,
            Decision::Moved(node) => return Err(ReadError::Moved(node)),
            Decision::ClusterDown => return Err(ReadError::Unavailable),
            // A script or a long command occupies the partition. The reader waits for it before reading a page.
            Decision::Wait if locked.switchover.is_none() => locked.owner.epoch,
            Decision::Wait | Decision::TryAgain => return Err(ReadError::Moving),
        };
        let primary = locked.primary_in_epoch(epoch).ok_or(ReadError::Moving)?;
        self.attach_reader(id, epoch, &mut primary.captures, ChangeCapture::new(kind, buffer_bytes))
    }

    fn attach_reader(
        &self,
        id: PartitionId,
        epoch: Epoch,
        captures: &mut Vec<ChangeCapture>,
        capture: ChangeCapture,
    ) -> Result<PartitionReader, ReadError> {
        let kind = capture.kind;
        if captures.iter().any(|other| other.kind.excludes(kind)) {
            return Err(ReadError::AlreadyReading);
        }
        captures.push(capture);
        Ok(PartitionReader {
            partitions: self.partitions.clone(),
            page_bytes: self.page_bytes,
            id,
            epoch,
            kind,
            awaits_commit: true,
            stage: Stage::Pages,
            assembler: PageAssembler::default(),
            pager: Pager::absolute(),
            held: Changes::default(),
            page_bytes_read: 0,
            change_bytes_returned: 0,
        })
    }

    /// Waits until the in-sync replicas of the partitions `ids` have every change that this node has made to them so far.
    ///
    /// # Errors
    /// Fails if this node stops being the primary of one of them, or if that takes too long.
    pub async fn wait_until_replicated(&self, ids: &[PartitionId]) -> Result<(), ReadError> {
        let cut_of = |id: &PartitionId| {
            let locked = self.partitions.get(*id)?.lock();
            locked.request_flush();
            locked
                .primary()
                .map(|primary| (*id, Cut { epoch: primary.stream.epoch(), sequence: primary.stream.last() }))
        };
        let cuts: Vec<_> = ids.iter().map(cut_of).collect::<Option<_>>().ok_or(ReadError::PrimaryChanged)?;
        let wait = async {
            for (id, cut) in cuts {
                wait_until_committed(&self.partitions, id, cut).await?;
            }
            Ok(())
        };
        tokio::time::timeout(COMMIT_TIMEOUT, wait).await.unwrap_or(Err(ReadError::Uncommitted))
    }

    /// Returns the partitions that this node serves, and the number of keys that each tenant has in each of them.
    pub fn key_counts(&self) -> (Vec<PartitionId>, Vec<KeyCount>) {
        let mut served = Vec::new();
        let mut counts = Vec::new();
        for partition in self.partitions.all() {
            let locked = partition.lock();
            // A partition that runs a long command counts as served, with its statistics from before the command.
            if locked.checkout.is_none() && !matches!(self.partitions.decide(&locked), Decision::Serve { .. })
            {
                continue;
            }
            served.push(partition.id);
            let count_keys =
                |tenant| KeyCount { partition: partition.id, tenant, keys: locked.stats(tenant).keys };
            counts.extend(locked.tenants().into_iter().map(count_keys).filter(|count| count.keys > 0));
        }
        (served, counts)
    }
}

/// Returns the local replica if it is in `epoch`, and has a state that its partition has had.
pub(crate) fn readable(locked: &mut LockedPartition, epoch: Epoch) -> Option<&mut LocalReplica> {
    locked.replica.as_mut().filter(|replica| match &replica.role {
        ReplicaRole::Primary(primary) => primary.stream.epoch() == epoch,
        ReplicaRole::Replica(state) => {
            let stream = &state.stream;
            stream.epoch() == epoch
                && stream.is_complete()
                && !stream.needs_resync()
                && state.admission == Admission::Done
        }
    })
}

/// Waits until every in-sync replica has the changes up to `cut`. Fails if this node stops serving the partition in the cut's
/// epoch, because it then cannot know.
pub(crate) async fn wait_until_committed(
    partitions: &Partitions,
    id: PartitionId,
    cut: Cut,
) -> Result<(), ReadError> {
    let partition = partitions.get(id).ok_or(ReadError::PrimaryChanged)?;
    let outcome = |locked: &LockedPartition, lease| {
        let local = partitions.local_state_with_lease(locked, lease != LeaseStatus::Lost);
        let stream =
            locked.primary().map(|primary| &primary.stream).filter(|stream| stream.epoch() == cut.epoch);
        match stream.filter(|_| may_reply(&local, &locked.owner, cut.epoch)) {
            Some(stream) => {
                (lease == LeaseStatus::Valid && stream.committed() >= cut.sequence).then_some(Ok(()))
            }
            None => Some(Err(ReadError::PrimaryChanged)),
        }
    };
    partitions.poll_on_commit(partition, outcome).await
}

/// The progress of a [`PartitionReader`].
enum Stage {
    /// Pages remain to be read. The replica is capturing its changes for the reader.
    Pages,
    /// All pages have been read. The remaining changes are held back until the cut is committed.
    AwaitingCommit { changes: Changes, cut: Cut },
    /// The cut is committed, and the remaining changes are being returned.
    Changes { changes: Changes, cut: Cut },
    /// The reader has returned the cut or an error.
    Finished,
}

/// Reads one partition chunk by chunk. Dropping the reader cancels the read.
pub struct PartitionReader {
    partitions: Arc<Partitions>,
    page_bytes: u64,
    id: PartitionId,
    epoch: Epoch,
    kind: ReaderKind,
    /// Whether the cut is returned only once it is committed.
    awaits_commit: bool,
    stage: Stage,
    /// Joins the pieces of the large collections in a backup's page, which take several reads.
    assembler: PageAssembler,
    pager: Pager,
    /// The changes that were taken out of the capture and have not been returned yet.
    held: Changes,
    /// The size of the keys and values read so far.
    page_bytes_read: usize,
    /// The size of the changes returned so far.
    change_bytes_returned: usize,
}

impl PartitionReader {
    /// Returns the next chunk, or `None` once the cut or an error has been returned.
    pub async fn next(&mut self) -> Option<Result<BackupChunk, ReadError>> {
        loop {
            if self.may_return_held_changes() {
                let chunk = self.held.take(CHUNK_BYTES);
                self.change_bytes_returned += chunk.iter().map(Bytes::len).sum::<usize>();
                return Some(Ok(self.chunk_of_changes(chunk)));
            }
            // The stage remains `Finished` unless an arm sets another one, so every error ends the read.
            match std::mem::replace(&mut self.stage, Stage::Finished) {
                Stage::Pages => match self.read_page() {
                    Ok(page) if page.is_empty() => self.wait_until_unoccupied().await,
                    result => {
                        return Some(result.map(|page| BackupChunk::Page(self.with_wall_clock_expiry(page))));
                    }
                },
                Stage::AwaitingCommit { changes, cut } => {
                    let committed = wait_until_committed(&self.partitions, self.id, cut);
                    match tokio::time::timeout(COMMIT_TIMEOUT, committed)
                        .await
                        .unwrap_or(Err(ReadError::Uncommitted))
                    {
                        Ok(()) => self.stage = Stage::Changes { changes, cut },
                        Err(error) => return Some(Err(error)),
                    }
                }
                Stage::Changes { mut changes, cut } => {
                    let chunk = changes.take(CHUNK_BYTES);
                    if chunk.is_empty() {
                        return Some(Ok(BackupChunk::Cut(cut)));
                    }
                    self.stage = Stage::Changes { changes, cut };
                    return Some(Ok(self.chunk_of_changes(chunk)));
                }
                Stage::Finished => return None,
            }
        }
    }

    /// Returns true if the next chunk should consist of held changes.
    fn may_return_held_changes(&self) -> bool {
        let is_their_turn = match self.stage {
            Stage::Pages => self.change_bytes_returned < self.page_bytes_read * CHANGE_BYTES_PER_PAGE_BYTE,
            Stage::Changes { .. } => true,
            Stage::AwaitingCommit { .. } | Stage::Finished => false,
        };
        is_their_turn && !self.held.is_empty()
    }

    fn chunk_of_changes(&self, changes: Vec<Bytes>) -> BackupChunk {
        BackupChunk::Changes(changes.into_iter().map(|change| self.with_wall_clock_expiry(change)).collect())
    }

    /// Yields to other tasks, and then waits for the script or long command that occupies the partition, if there is one.
    async fn wait_until_unoccupied(&self) {
        tokio::task::yield_now().await;
        let Some(partition) = self.partitions.get(self.id) else { return };
        let mut released = std::pin::pin!(partition.released.notified());
        // Register before checking, so that a release between the check and the wait is not missed.
        released.as_mut().enable();
        if partition.lock().is_occupied() {
            released.await;
        }
    }

    /// Converts the expiry times in an encoded change from the cluster's steady time to wall-clock time, which is the only
    /// time that has a meaning outside the cluster.
    fn with_wall_clock_expiry(&self, change: Bytes) -> Bytes {
        with_shifted_expiry(change, self.partitions.now().steady.wall_ahead_ms)
    }

    /// Removes this reader's capture from the replica, unless the epoch has changed.
    fn take_capture(&self, locked: &mut LockedPartition) -> Option<ChangeCapture> {
        locked.replica_summary().filter(|replica| replica.epoch == self.epoch)?;
        let captures = locked.replica.as_mut()?.captures_mut();
        let position = captures.iter().position(|capture| capture.kind == self.kind)?;
        Some(captures.remove(position))
    }

    /// Reads the next page as an encoded change, and advances the stage. The result is empty if the page has no keys,
    /// if it is not complete yet, or if the partition is occupied.
    fn read_page(&mut self) -> Result<Bytes, ReadError> {
        let partition = self.partitions.get(self.id).ok_or(ReadError::PrimaryChanged)?;
        let mut locked = partition.lock();
        if locked.is_occupied() {
            self.stage = Stage::Pages;
            return Ok(Bytes::new());
        }
        // The capture is put back only if more pages follow, so an error also stops the capturing.
        let mut capture = self.take_capture(&mut locked).ok_or(ReadError::PrimaryChanged)?;
        if capture.has_overflowed() {
            return Err(ReadError::BufferOverflow);
        }
        let replica = readable(&mut locked, self.epoch).ok_or(ReadError::PrimaryChanged)?;
        let (tenant, effects) =
            self.pager.read(&replica.shard, self.page_bytes, |_| None).map_err(|_| ReadError::Unavailable)?;
        let at_ms = replica.shard.time_ms();
        self.stage = match self.pager.cursor() {
            Some(_) => {
                if self.kind.streams_changes() {
                    capture.refill(&mut self.held);
                }
                replica.captures_mut().push(capture);
                Stage::Pages
            }
            // The cut is taken under the same lock as the last page, so the changes end exactly at the cut.
            None => {
                let cut = Cut::of(replica);
                let changes = capture.into_changes();
                if self.awaits_commit {
                    Stage::AwaitingCommit { changes, cut }
                } else {
                    Stage::Changes { changes, cut }
                }
            }
        };
        drop(locked);
        self.page_bytes_read += page_size_bytes(&effects);
        let effects = if self.kind == ReaderKind::Snapshot {
            effects
        } else {
            self.assembler.add(effects, self.pager.unread())
        };
        // The values share their bytes with the shard. Encoding copies them, so it runs after the lock is released.
        Ok(encode_page(tenant, at_ms, &effects))
    }
}

impl Drop for PartitionReader {
    /// Stops the primary from capturing changes if the read is cancelled before the last page.
    fn drop(&mut self) {
        if let Stage::Pages = self.stage
            && let Some(partition) = self.partitions.get(self.id)
        {
            self.take_capture(&mut partition.lock());
        }
    }
}
