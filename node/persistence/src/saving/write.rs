//! Writes a snapshot while the node serves.
//!
//! Like every save, it carries over the partitions that only the previous save has, because they may be on no other disk.

use super::{
    damage::prepare_file_changes,
    files::{Index, Writer},
    rdb, rules,
};
use crate::NodeStorage;
use crate::ReplicaReports;
use predis_engine::{AppendLog, BackupChunk, PartitionReader, ReadError, SavedReplica};
use predis_io::Pending;
use predis_leader::retained::rank_of;
use predis_types::{PartitionId, Sequence, TenantId, lock};
use std::{
    collections::BTreeSet,
    io,
    sync::atomic::Ordering::{Relaxed, Release},
    time::Duration,
};

/// How long other nodes may take to report the replicas on their disks, in addition to network round trips.
const QUERY_TIMEOUT: Duration = Duration::from_millis(250);

/// How long a snapshot waits for the append-only log to be synced.
const LOG_SYNC_TIMEOUT: Duration = Duration::from_secs(30);

/// Why a snapshot has failed.
#[derive(Debug, thiserror::Error)]
pub enum SnapshotError {
    /// The files cannot be written.
    #[error(transparent)]
    Disk(#[from] io::Error),
    /// The keys cannot be read at the moment, for example during a failover.
    #[error("{0}")]
    Unreadable(String),
}

/// What a snapshot is taken for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Purpose<'a> {
    Regular,
    /// These tenants were flushed, so their keys are not carried over from the previous save.
    Flush(&'a [TenantId]),
    /// The node is about to stop. Other nodes may be gone already, so the snapshot does not depend on them.
    Stop,
}

/// Takes a snapshot of this node's primaries and complete replicas. Each partition is captured at its own point in time.
pub fn snapshot(serving: &NodeStorage) -> Pending<'_, Result<(), SnapshotError>> {
    Box::pin(
        async move { take_snapshot(serving, &mut *serving.saves.files.lock().await, Purpose::Regular).await },
    )
}

/// Replaces the save that `index` describes with a new snapshot, and records the outcome.
pub(super) async fn take_snapshot(
    serving: &NodeStorage,
    index: &mut Index,
    purpose: Purpose<'_>,
) -> Result<(), SnapshotError> {
    let saves = &serving.saves;
    let snapshots_requested = saves.snapshots_requested.fetch_add(1, Relaxed) + 1;
    let effects = serving.engine.replication.total_effects();
    let full_syncs = rules::received_full_syncs(serving);
    saves.is_incomplete.store(false, Relaxed);
    let started_us = serving.clock.mono_us();
    lock(&saves.times).started_us = Some(started_us);
    let result = write_snapshot(serving, index, purpose).await;
    {
        let mut times = lock(&saves.times);
        times.succeeded += u64::from(result.is_ok());
        times.started_us = None;
        times.last_duration_us = Some(serving.clock.mono_us().saturating_sub(started_us));
    }
    match &result {
        Ok(()) => {
            saves.last_save_s.store(serving.clock.wall_ms() / 1000, Relaxed);
            saves.effects_at_last_save.store(effects, Relaxed);
            saves.full_syncs_at_last_save.store(full_syncs, Relaxed);
            *lock(&saves.disk_error) = None;
        }
        Err(SnapshotError::Disk(error)) => *lock(&saves.disk_error) = Some(error.to_string()),
        Err(SnapshotError::Unreadable(_)) => {}
    }
    rules::update_write_gate(serving);
    saves.publish_index(index);
    saves.has_failed.store(result.is_err(), Relaxed);
    saves.snapshots_finished.store(snapshots_requested, Release);
    result
}

async fn write_snapshot(
    serving: &NodeStorage,
    index: &mut Index,
    purpose: Purpose<'_>,
) -> Result<(), SnapshotError> {
    if purpose != Purpose::Stop && !serving.lease.is_valid() {
        return Err(SnapshotError::Unreadable("the node has no lease, so it serves no partition".to_owned()));
    }
    prepare_file_changes(serving).await?;
    let mut writer = Writer::begin(index, &*serving.saves.directory).await?;
    let written = async {
        write_partitions(serving, &mut writer, purpose).await?;
        let mut older = not_replaced(index, &writer);
        if !older.is_empty() && purpose != Purpose::Stop {
            let published = serving.meta.published();
            let replies =
                ReplicaReports::query(&serving.meta, &published, &[], QUERY_TIMEOUT + 4 * serving.round_trip)
                    .await;
            // A replica keeps its old keys until its full sync is complete.
            let is_assigned = |id| {
                published.state.partition(id).is_some_and(|partition| partition.is_assigned(serving.node()))
            };
            older.retain(|(id, saved)| {
                is_assigned(*id) || replies.on_disk(*id).all(|other| rank_of(other) <= saved.rank())
            });
        }
        let flushed = if let Purpose::Flush(tenants) = purpose { tenants } else { &[] };
        Ok(carry_over(serving, index, older, flushed, &mut writer).await?)
    };
    let written = written.await;
    // The log is the better source after a crash, so it should not be behind the snapshot.
    sync_log(&serving.engine.log, writer.index.copies.iter().map(|(id, saved)| (*id, saved.last)).collect())
        .await;
    debug_assert!(written.is_err() || !serving.saves.has_damage(), "a damaged save must be set aside first");
    writer.finish(written, index).await
}

/// Removes all saved keys.
pub(super) async fn erase(serving: &NodeStorage, index: &mut Index) -> io::Result<()> {
    prepare_file_changes(serving).await?;
    if let Some(file) = serving.saves.rdb.as_ref().filter(|_| index.rdb.is_some()) {
        file.directory.remove(&file.name).await?;
        index.forget_replica_in_rdb();
        index.rdb = None;
    }
    let result = Writer::begin(index, &*serving.saves.directory).await?.finish(Ok(()), index).await;
    serving.saves.publish_index(index);
    result
}

/// Waits until the append-only log is durable up to `positions`, unless the log is off or failing, or the wait times out.
pub(super) async fn sync_log(log: &AppendLog, positions: Vec<(PartitionId, Sequence)>) {
    let is_done = || log.is_failing() || !positions.iter().any(|(id, last)| log.awaits_sync(*id, *last));
    if !is_done() {
        log.request_sync();
        let _ = tokio::time::timeout(LOG_SYNC_TIMEOUT, log.wait_until(is_done)).await;
    }
}

async fn write_partitions(
    serving: &NodeStorage,
    writer: &mut Writer<'_>,
    purpose: Purpose<'_>,
) -> Result<(), SnapshotError> {
    let backup = &serving.engine.backup;
    let state = serving.meta.published().state;
    for (id, partition) in (0..).map(PartitionId).zip(state.partitions()) {
        let is_primary = partition.primary == Some(serving.identity);
        let awaits_commit = is_primary && purpose != Purpose::Stop;
        let started = if awaits_commit {
            backup.snapshot_partition(id).map(|reader| (reader, partition.lost))
        } else {
            backup.snapshot_local(id)
        };
        let rdb = serving.saves.rdb.as_ref().filter(|_| rdb::default_partition(serving) == Some(id));
        let written = match (started, rdb) {
            (Ok((reader, lost)), None) => write_replica(writer, id, reader, lost).await,
            (Ok((reader, _)), Some(path)) if state.tenants().len() == 1 => {
                drop(reader);
                let written = rdb::write::write(serving, writer, path, id, awaits_commit).await;
                written.map(|replica| writer.add_replica_in_rdb(id, replica))
            }
            // The partition may have keys of other tenants, so the RDB file is only a copy of a part of it.
            (Ok((reader, lost)), Some(path)) => match write_replica(writer, id, reader, lost).await {
                Ok(()) => rdb::write::write(serving, writer, path, id, awaits_commit).await.map(drop),
                failed => failed,
            },
            (Err(error), _) if is_primary => Err(unreadable(id, error)),
            (Err(_), _) => continue,
        };
        match written {
            // A replica cannot slow its primary down. If it falls behind or changes its role, the rest is still worth saving.
            Err(SnapshotError::Unreadable(error)) if !is_primary => {
                tracing::warn!(
                    error,
                    "a replica is left out of this snapshot, and is saved with the next one"
                );
                writer.abandon(id).await?;
                writer.index.copies.retain(|(saved_id, _)| *saved_id != id);
                serving.saves.is_incomplete.store(true, Relaxed);
            }
            result => result?,
        }
    }
    Ok(())
}

fn unreadable(id: PartitionId, error: ReadError) -> SnapshotError {
    SnapshotError::Unreadable(format!("partition {id}: {error}"))
}

async fn write_replica(
    writer: &mut Writer<'_>,
    id: PartitionId,
    mut reader: PartitionReader,
    lost: u64,
) -> Result<(), SnapshotError> {
    let mut tenants = BTreeSet::new();
    while let Some(chunk) = reader.next().await {
        let changes = match chunk.map_err(|error| unreadable(id, error))? {
            BackupChunk::Page(change) => vec![change],
            BackupChunk::Changes(changes) => changes,
            BackupChunk::Cut(cut) => {
                let saved = SavedReplica {
                    epoch: cut.epoch,
                    last: cut.sequence,
                    lost,
                    may_be_outdated: true,
                    tenants: Some(tenants.iter().copied().collect()),
                    ..SavedReplica::default()
                };
                writer.index.copies.push((id, saved));
                continue;
            }
        };
        for change in changes.into_iter().filter(|change| !change.is_empty()) {
            let decoded = predis_changes::read(&change, 0).map_err(io::Error::other)?;
            tenants.extend((!decoded.effects.is_empty()).then_some(decoded.tenant));
            writer.add(id, &change).await?;
        }
        tokio::task::yield_now().await;
    }
    Ok(())
}

/// Returns the replicas of the previous save that the new one does not have.
pub(super) fn not_replaced(previous: &Index, writer: &Writer<'_>) -> Vec<(PartitionId, SavedReplica)> {
    let replaced: BTreeSet<PartitionId> = writer.index.copies.iter().map(|(id, _)| *id).collect();
    previous.copies.iter().filter(|(id, _)| !replaced.contains(id)).cloned().collect()
}

/// Copies replicas from the previous save, without the keys of tenants that were removed or `flushed`.
pub(super) async fn carry_over(
    serving: &NodeStorage,
    previous: &Index,
    mut replicas: Vec<(PartitionId, SavedReplica)>,
    flushed: &[TenantId],
    writer: &mut Writer<'_>,
) -> io::Result<()> {
    let saves = &serving.saves;
    let state = serving.meta.published().state;
    if let Some(at) = replicas.iter().position(|(id, _)| previous.partition_in_rdb() == Some(*id)) {
        let (id, replica) = replicas.remove(at);
        let is_served = state.partition(id).is_some_and(|partition| partition.primary.is_some());
        if !(is_served && flushed.contains(&TenantId::default())) {
            writer.add_replica_in_rdb(id, replica);
        }
    }
    let segments: BTreeSet<usize> = replicas.iter().flat_map(|(id, _)| previous.segments_of(*id)).collect();
    replicas.iter_mut().for_each(|(_, saved)| saved.tenants = Some(Vec::new()));
    for segment in segments {
        let changes = previous.changes(&*saves.directory, segment).await.unwrap_or_else(|error| {
            let is_served = |(id, _): &(PartitionId, _)| {
                state.partition(*id).is_some_and(|partition| !partition.is_vacant())
            };
            saves.record_damage(&error, serving.standalone.is_none() || replicas.iter().all(is_served));
            replicas.retain(|(id, _)| !previous.segments_of(*id).contains(&segment));
            Vec::new()
        });
        for (id, change) in changes {
            let Ok(at) = replicas.binary_search_by_key(&id, |(id, _)| *id) else { continue };
            let tenant = predis_changes::read(&change, 0).map_err(io::Error::other)?.tenant;
            if flushed.contains(&tenant)
                && state.partition(id).is_some_and(|partition| partition.primary.is_some())
            {
                // Without the flushed keys, this is no longer the exact replica that an earlier run of the node ended with.
                replicas[at].1.incarnations.clear();
            } else if state.tenants().contains_key(&tenant) {
                let tenants = replicas[at].1.tenants.get_or_insert_default();
                tenants.extend((!tenants.contains(&tenant)).then_some(tenant));
                writer.add(id, &change).await?;
            }
        }
        tokio::task::yield_now().await;
    }
    writer.index.copies.extend(replicas);
    prepare_file_changes(serving).await
}
