//! Reads a partition for a backup while clients keep writing to it.
//!
//! ```text
//! start buffering changes --> read pages, locking once per page --> with the last page, stop buffering: this is the cut
//!                         --> wait until the cut is committed --> return the buffered changes --> return the cut
//! ```
//! Effects are absolute, so applying the pages and then the changes yields the partition as of the cut, no matter when each
//! page was read. A read fails if the partition's epoch changes. The caller decides where the data is sent.

use super::{
    partitions::{CAPTURE_LIMIT_BYTES, ChangeCapture, LockedPartition, Partitions},
    replication::Replication,
};
use bytes::Bytes;
use predis_changes::{Changes, joined, later, of_page, page};
use predis_replica::{Cursor, Decision, may_reply};
use predis_shard::{Effect, Unread};
use predis_types::{Epoch, NodeId, PartitionId, Sequence, TenantId};
use std::{sync::Arc, time::Duration};

/// The approximate size of one chunk of buffered changes, in bytes.
const CHUNK_BYTES: usize = 64 << 10;

/// The limit on the changes that are buffered while the pages are read, in bytes.
const MAX_BUFFER_BYTES: usize = CAPTURE_LIMIT_BYTES;

/// How long a reader waits for its cut to be committed. This is longer than an unresponsive replica stays in the in-sync
/// set.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(10);

/// The position in a partition's replication stream that a backup represents.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Cut {
    /// The partition's epoch during the read.
    pub epoch: Epoch,
    /// The sequence number of the last change that the backup includes.
    pub sequence: Sequence,
}

/// One chunk of a partition's backup. A reader returns all pages, then the changes, then the cut.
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
    /// The changes that were made during the read did not fit into the buffer.
    #[error("more than {MAX_BUFFER_BYTES} bytes of changes were made while the partition was being read")]
    BufferOverflow,
    /// The in-sync replicas did not acknowledge the cut in time.
    #[error("the in-sync replicas did not acknowledge the data that was read within {COMMIT_TIMEOUT:?}")]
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

    /// Starts reading a partition of which this node is the primary. A partition has at most one reader at a time.
    ///
    /// # Errors
    /// Fails if this node does not serve the partition, or if the partition already has a reader.
    pub fn read_partition(&self, id: PartitionId) -> Result<PartitionReader, ReadError> {
        self.read_with_buffer_limit(id, MAX_BUFFER_BYTES)
    }

    /// Works like [`Backup::read_partition`], but buffers at most `buffer_bytes` of concurrent changes.
    pub(super) fn read_with_buffer_limit(
        &self,
        id: PartitionId,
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
        if primary.capture.is_some() {
            return Err(ReadError::AlreadyReading);
        }
        primary.capture = Some(ChangeCapture::new(buffer_bytes));
        Ok(PartitionReader {
            partitions: self.partitions.clone(),
            page_bytes: self.page_bytes,
            id,
            epoch,
            stage: Stage::Pages(Cursor::default()),
            partial_page: Vec::new(),
            unread: Vec::new(),
        })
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

/// The progress of a [`PartitionReader`].
enum Stage {
    /// The next page starts at this cursor. The primary is buffering its changes for the reader.
    Pages(Cursor),
    /// All pages have been read. The buffered changes are held back until the cut is committed.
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
    stage: Stage,
    /// The effects read so far for a page whose large collections take several reads.
    partial_page: Vec<Effect>,
    /// The parts of those collections that remain to be read.
    unread: Vec<Unread>,
}

impl PartitionReader {
    /// Returns the next chunk, or `None` once the cut or an error has been returned.
    pub async fn next(&mut self) -> Option<Result<BackupChunk, ReadError>> {
        loop {
            // The stage remains `Finished` unless an arm sets another one, so every error ends the read.
            match std::mem::replace(&mut self.stage, Stage::Finished) {
                Stage::Pages(from) => match self.read_page(from) {
                    Ok(page) if page.is_empty() => self.wait_until_unoccupied().await,
                    result => {
                        return Some(result.map(|page| BackupChunk::Page(self.with_wall_clock_expiry(page))));
                    }
                },
                Stage::AwaitingCommit { changes, cut } => {
                    let committed = self.wait_until_committed(cut);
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
                    let chunk = chunk.into_iter().map(|change| self.with_wall_clock_expiry(change)).collect();
                    return Some(Ok(BackupChunk::Changes(chunk)));
                }
                Stage::Finished => return None,
            }
        }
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

    /// Returns whether every in-sync replica has the changes up to `cut`, or `None` if this node no longer serves the
    /// partition in the cut's epoch and therefore cannot know.
    fn is_committed(&self, locked: &LockedPartition, cut: Cut) -> Option<bool> {
        if !may_reply(&self.partitions.local_state(locked), &locked.owner, cut.epoch) {
            return None;
        }
        let stream = &locked.primary()?.stream;
        (stream.epoch() == cut.epoch).then(|| stream.committed() >= cut.sequence)
    }

    /// Waits until `cut` is committed. Fails if this node stops serving the partition in the cut's epoch.
    async fn wait_until_committed(&self, cut: Cut) -> Result<(), ReadError> {
        let partition = self.partitions.get(self.id).ok_or(ReadError::PrimaryChanged)?;
        let outcome = |locked: &LockedPartition| match self.is_committed(locked, cut) {
            Some(true) => Some(Ok(())),
            Some(false) => None,
            None => Some(Err(ReadError::PrimaryChanged)),
        };
        self.partitions.poll_on_commit(partition, outcome).await
    }

    /// Converts the expiry times in an encoded change from the cluster's steady time to wall-clock time, which is the only
    /// time that has a meaning outside the cluster.
    fn with_wall_clock_expiry(&self, change: Bytes) -> Bytes {
        later(change, self.partitions.now().steady.wall_ahead_ms)
    }

    /// Reads the page at `from` as an encoded change, and advances the stage. The result is empty if the page has no keys,
    /// if it is not complete yet, or if the partition is occupied.
    fn read_page(&mut self, from: Cursor) -> Result<Bytes, ReadError> {
        let partition = self.partitions.get(self.id).ok_or(ReadError::PrimaryChanged)?;
        let mut locked = partition.lock();
        if locked.is_occupied() {
            self.stage = Stage::Pages(from);
            return Ok(Bytes::new());
        }
        let primary = locked.primary_in_epoch(self.epoch).ok_or(ReadError::PrimaryChanged)?;
        // The change buffer is put back only if more pages follow, so an error also stops the buffering.
        let buffer = primary.capture.take().ok_or(ReadError::PrimaryChanged)?;
        if buffer.has_overflowed() {
            return Err(ReadError::BufferOverflow);
        }
        let replica = locked.replica.as_mut().ok_or(ReadError::PrimaryChanged)?;
        let (tenant, effects, next) = page(&replica.shard, from, &mut self.unread, self.page_bytes)
            .map_err(|_| ReadError::Unavailable)?;
        let at_ms = replica.shard.time_ms();
        let primary = replica.as_primary_mut().ok_or(ReadError::PrimaryChanged)?;
        self.stage = match next {
            Some(next) => {
                primary.capture = Some(buffer);
                Stage::Pages(next)
            }
            // The cut is taken under the same lock as the last page, so the buffer ends exactly at the cut.
            None => {
                let cut = Cut { epoch: self.epoch, sequence: primary.stream.last() };
                Stage::AwaitingCommit { changes: buffer.into_changes(), cut }
            }
        };
        drop(locked);
        self.partial_page.extend(effects);
        if !self.unread.is_empty() {
            return Ok(Bytes::new());
        }
        // The values share their bytes with the shard. Encoding copies them, so it runs after the lock is released.
        Ok(of_page(tenant, at_ms, &joined(&std::mem::take(&mut self.partial_page))))
    }
}

impl Drop for PartitionReader {
    /// Stops the primary from buffering changes if the read is cancelled before the last page.
    fn drop(&mut self) {
        if let Stage::Pages(_) = self.stage
            && let Some(partition) = self.partitions.get(self.id)
            && let Some(primary) = partition.lock().primary_in_epoch(self.epoch)
        {
            primary.capture = None;
        }
    }
}
