//! Exports one tenant's keys in a partition as the records of an RDB file, and optionally the changes after them as commands.
//!
//! It works on this node's replica in either role. `predis_shard` keeps the snapshot consistent, and this file adds the locks.

use crate::{
    backup::{COMMIT_TIMEOUT, Cut, ReadError, readable, wait_until_committed},
    memory::Memory,
    partitions::{LocalReplica, LockedPartition, Partition, Partitions, ReplicaRole},
};
use bytes::Bytes;
use predis_rdb::{Dialect, Encoder};
use predis_shard::{CommandSink, Snapshot, SnapshotError, SnapshotOptions};
use predis_types::{PartitionId, TenantId};
use std::{
    sync::{Arc, Weak},
    time::Duration,
};

/// How much is written each time that the partition is locked, in bytes.
const STEP_BYTES: usize = 512 << 10;

/// How long an export on a replica waits for the changes that the replica has received, and how often it checks.
const APPLY_TIMEOUT: Duration = Duration::from_secs(1);
const APPLY_POLL: Duration = Duration::from_millis(1);

/// Who reads an export, which decides what happens when writers outrun the reader.
pub enum ExportReader {
    /// This node's disk. Writers are delayed.
    Disk,
    /// A client. The export fails instead.
    Client,
    /// A Redis replica. It is treated like a client, and the changes after it go to the sink.
    Replica(Weak<dyn CommandSink>),
}

/// The entry point for exports.
pub struct Exports {
    pub(crate) partitions: Arc<Partitions>,
    pub(crate) memory: Arc<Memory>,
}

impl Exports {
    /// Begins an export as soon as no script or long command occupies the partition. `at_start` is called under the partition's
    /// lock, so that it sees the moment of the snapshot.
    ///
    /// # Errors
    /// Fails if this node has no complete replica of the partition.
    pub async fn begin<T>(
        &self,
        id: PartitionId,
        tenant: TenantId,
        dialect: Dialect,
        reader: ExportReader,
        at_start: impl FnOnce() -> T,
    ) -> Result<(Export, T), ReadError> {
        let partition = self.partitions.get(id).ok_or(ReadError::Unavailable)?;
        let _ = tokio::time::timeout(APPLY_TIMEOUT, wait_until_applied(partition)).await;
        let begin = |locked: &mut LockedPartition| {
            let summary = locked.replica_summary().ok_or(ReadError::Unavailable)?;
            let rng = locked.random();
            let replica = readable(locked, summary.epoch).ok_or(ReadError::Unavailable)?;
            let cut = Cut::of(replica);
            let is_primary = replica.as_primary().is_some();
            let table = self.memory.tenants.load();
            let pool = table.pool(tenant).ok_or(ReadError::Unavailable)?;
            let (shard, cx) = replica.shard_and_context(tenant, pool, self.partitions.now(), rng);
            let options = SnapshotOptions {
                dialect,
                piece_bytes: STEP_BYTES as u64 / 2,
                max_backlog_bytes: self.partitions.buffer_limits.capture_bytes(),
                delays_writers: matches!(reader, ExportReader::Disk),
            };
            let snapshot = Some(shard.begin_snapshot(&cx, options));
            if let ExportReader::Replica(sink) = reader {
                shard.begin_feed(&cx, sink);
            }
            let partitions = self.partitions.clone();
            Ok((
                Export { partitions, id, snapshot, cut, dialect, lost: summary.lost, is_primary },
                at_start(),
            ))
        };
        when_unoccupied(partition, begin).await
    }
}

/// Waits until a replica has applied the changes that it has received so far. It acknowledges them before that, and a client
/// that has waited for the acknowledgement expects them in the next snapshot.
async fn wait_until_applied(partition: &Partition) {
    let positions = || match &partition.lock().replica.as_ref()?.role {
        ReplicaRole::Replica(state) => Some((state.stream.applied(), state.stream.last())),
        ReplicaRole::Primary(_) => None,
    };
    let Some((_, received)) = positions() else { return };
    while positions().is_some_and(|(applied, last)| applied < received.min(last)) {
        tokio::time::sleep(APPLY_POLL).await;
    }
}

/// Calls `work` under the partition's lock, once no script or long command occupies the partition.
async fn when_unoccupied<T>(partition: &Partition, work: impl FnOnce(&mut LockedPartition) -> T) -> T {
    loop {
        let mut released = std::pin::pin!(partition.released.notified());
        // Register before checking, so that a release between the check and the wait is not missed.
        released.as_mut().enable();
        {
            let mut locked = partition.lock();
            if !locked.is_occupied() {
                return work(&mut locked);
            }
        }
        released.await;
    }
}

/// An export in progress. Dropping it ends the snapshot.
pub struct Export {
    partitions: Arc<Partitions>,
    id: PartitionId,
    /// `None` once all keys have been returned.
    snapshot: Option<Snapshot>,
    /// The position in the partition's replication stream that the snapshot represents.
    pub cut: Cut,
    /// The encoding of hashes with expiring fields.
    pub dialect: Dialect,
    /// How many times the partition had been lost.
    pub lost: u64,
    is_primary: bool,
}

impl Export {
    /// Returns the start of the file. Call it before [`Export::next`].
    pub fn header(&self) -> Encoder {
        self.snapshot.as_ref().map(Snapshot::header).unwrap_or_default()
    }

    /// Returns the next records, or `None` after the last.
    ///
    /// # Errors
    /// See [`SnapshotError`].
    pub async fn next(&mut self) -> Result<Option<Vec<Bytes>>, SnapshotError> {
        let Some(snapshot) = &self.snapshot else { return Ok(None) };
        let partition = self.partitions.get(self.id).ok_or(SnapshotError::Replaced)?;
        tokio::task::yield_now().await;
        let step = when_unoccupied(partition, |locked| {
            let replica = locked.replica.as_mut().ok_or(SnapshotError::Replaced)?;
            let step = replica.shard.continue_snapshot(snapshot, STEP_BYTES);
            replica.update_snapshot_backlog();
            step
        });
        let step = step.await?;
        self.snapshot.take_if(|_| step.is_last);
        Ok(Some(step.chunks))
    }

    /// Waits until every in-sync replica has what the snapshot contains.
    ///
    /// # Errors
    /// Fails if this node has stopped being the primary, or if that takes too long.
    pub async fn wait_until_committed(&self) -> Result<(), ReadError> {
        if !self.is_primary {
            return Ok(());
        }
        let committed = wait_until_committed(&self.partitions, self.id, self.cut);
        tokio::time::timeout(COMMIT_TIMEOUT, committed).await.unwrap_or(Err(ReadError::Uncommitted))
    }
}

impl Drop for Export {
    /// Releases the writers that wait for an unfinished snapshot.
    fn drop(&mut self) {
        if self.snapshot.take().is_some()
            && let Some(partition) = self.partitions.get(self.id)
        {
            partition.lock().replica.iter_mut().for_each(LocalReplica::update_snapshot_backlog);
        }
    }
}
