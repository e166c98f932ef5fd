//! Writes a save: a snapshot while the node serves, or its retained replicas when it stops.
//!
//! Either one takes over the partitions that only the previous save has, because they may be on no other disk.

use super::{
    Saves, ensure_allowed,
    files::{Index, Writer},
    load::load,
};
use crate::state::NodeState;
use crate::supervisor::{Replies, rank_of};
use predis_engine::{BackupChunk, SavedReplica};
use predis_meta::{ClusterState, PartitionState};
use predis_replica::Cursor;
use predis_types::{
    PartitionId,
    planted::{self, Bug},
};
use std::{
    collections::BTreeSet,
    io,
    sync::atomic::Ordering::{Relaxed, Release},
    time::Duration,
};

/// How long other nodes may take to say what is on their disks, besides round trips.
const ASK: Duration = Duration::from_millis(250);

/// How long a snapshot waits for the append-only log to be synced.
const LOG_SYNC_TIMEOUT: Duration = Duration::from_secs(30);

/// Writes the partitions that this node serves, each as of a moment of its own.
pub async fn snapshot(serving: &NodeState) -> io::Result<()> {
    let (saves, state) = (&serving.saves, serving.meta.published().state);
    let index = &mut *saves.files.lock().await;
    let (asked, effects) =
        (saves.asked.fetch_add(1, Relaxed) + 1, serving.engine.replication.effect_counts().total());
    let mut writer = Writer::after(index, &*saves.disk);
    let written = async {
        if !serving.lease.is_valid() {
            return Err(io::Error::other("the node has no lease, so it serves no partition"));
        }
        for (id, partition) in (0..).map(PartitionId).zip(serving.meta.published().state.partitions()) {
            if partition.primary == Some(serving.identity) {
                write_served(serving, &mut writer, id, partition.lost).await?;
            }
        }
        let mut older = not_replaced(index, &writer);
        if !older.is_empty() {
            let replies =
                Replies::ask(&serving.meta, &serving.meta.published(), &[], ASK + 4 * serving.round_trip)
                    .await;
            older.retain(|(id, saved)| replies.on_disk(*id).all(|other| rank_of(other) <= saved.rank()));
        }
        carry_over(saves, &state, index, older, &mut writer).await
    };
    let written = written.await;
    // The log is the better source after a crash, so it should not be behind the snapshot.
    let log = &serving.engine.log;
    let is_log_behind = || writer.index.copies.iter().any(|(id, saved)| log.awaits_sync(*id, saved.last));
    if is_log_behind() && !log.is_failing() {
        log.request_sync();
        let _ = tokio::time::timeout(LOG_SYNC_TIMEOUT, log.wait_until(|| !is_log_behind())).await;
    }
    let done = writer.finish(written, index).await.inspect(|()| {
        saves.last_s.store(serving.clock.wall_ms() / 1000, Relaxed);
        saves.effects.store(effects, Relaxed);
    });
    saves.note_index(index);
    saves.has_failed.store(done.is_err(), Relaxed);
    saves.answered.store(asked, Release);
    done
}

async fn write_served(
    serving: &NodeState,
    writer: &mut Writer<'_>,
    id: PartitionId,
    lost: u64,
) -> io::Result<()> {
    let failed = |error| io::Error::other(format!("partition {id}: {error}"));
    let mut reading = serving.engine.backup.snapshot_partition(id).map_err(failed)?;
    let mut tenants = BTreeSet::new();
    while let Some(piece) = reading.next().await {
        let changes = match piece.map_err(failed)? {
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
            let read = predis_changes::read(&change, 0).map_err(io::Error::other)?;
            tenants.extend((!read.effects.is_empty()).then_some(read.tenant));
            writer.add(id, &change).await?;
        }
        tokio::task::yield_now().await;
    }
    Ok(())
}

/// Writes the replicas that may be the last of their partitions. The node must have retained them, and serve nothing any more.
/// If `is_log_closed`, those that the append-only log has are left out.
pub async fn at_stop(serving: &NodeState, is_log_closed: bool) -> io::Result<()> {
    let (saves, state) = (&serving.saves, serving.meta.published().state);
    if ensure_allowed(&state).is_err() {
        let index = &mut *saves.files.lock().await;
        return Writer::after(index, &*saves.disk).finish(Ok(()), index).await;
    }
    load(serving).await;
    let index = &mut *saves.files.lock().await;
    let may_be_last = |partition: &PartitionState| {
        partition.primary.is_none() || partition.in_sync.contains(&serving.identity)
    };
    let mut last = serving.engine.replicas.retained();
    last.retain(|(id, _)| {
        state.partition(*id).is_some_and(may_be_last) && !planted::active(Bug::StopWithoutSave)
    });
    // For a leader of an older release: an earlier crash may have taken the last replica of a partition that is still vacant.
    let is_open = |id| {
        state.partition(id).is_some_and(PartitionState::is_vacant)
            && last.iter().all(|(known, saved)| *known != id || saved.may_be_outdated)
    };
    let has_stopped = saves.start.has_stopped || !state.seats_of(serving.node()).any(is_open);
    last.retain(|(id, _)| !(is_log_closed && serving.engine.replicas.is_retained_in_log(*id)));
    let is_intact = |saved: &SavedReplica| {
        saved.tenants.as_ref().is_some_and(|all| all.iter().all(|id| state.tenants().contains_key(id)))
    };
    if last.is_empty() && index.copies.iter().all(|(_, saved)| is_intact(saved)) {
        index.has_stopped = has_stopped;
        return index.write(&*saves.disk).await;
    }

    tracing::info!(partitions = last.len(), "saving keys");
    let mut writer = Writer::after(index, &*saves.disk);
    writer.index.has_stopped = has_stopped;
    let written = async {
        for (id, _) in last {
            write_retained(serving, &mut writer, id).await?;
        }
        carry_over(saves, &state, index, not_replaced(index, &writer), &mut writer).await
    };
    let written = written.await;
    writer.finish(written, index).await
}

async fn write_retained(serving: &NodeState, writer: &mut Writer<'_>, id: PartitionId) -> io::Result<()> {
    let copies = &serving.engine.replicas;
    let Some(saved) = copies.begin_saving(id) else { return Ok(()) };
    let (mut from, mut unread) = (Some(Cursor::default()), Vec::new());
    while let Some(cursor) = from {
        let (change, next) = copies
            .saved_page(id, cursor, &mut unread)
            .map_err(|_| io::Error::other("the device has failed"))?;
        writer.add(id, &change).await?;
        from = next;
    }
    writer.index.copies.push((id, saved));
    Ok(())
}

/// The replicas of the previous save that the new one does not have.
fn not_replaced(previous: &Index, writer: &Writer<'_>) -> Vec<(PartitionId, SavedReplica)> {
    let replaced: BTreeSet<PartitionId> = writer.index.copies.iter().map(|(id, _)| *id).collect();
    previous.copies.iter().filter(|(id, _)| !replaced.contains(id)).cloned().collect()
}

/// Copies replicas from the previous save, without the keys of tenants that were removed.
async fn carry_over(
    saves: &Saves,
    state: &ClusterState,
    previous: &Index,
    mut replicas: Vec<(PartitionId, SavedReplica)>,
    writer: &mut Writer<'_>,
) -> io::Result<()> {
    let segments: BTreeSet<usize> = replicas.iter().flat_map(|(id, _)| previous.segments_of(*id)).collect();
    replicas.iter_mut().for_each(|(_, saved)| saved.tenants = Some(Vec::new()));
    for segment in segments {
        let changes = previous.changes(&*saves.disk, segment).unwrap_or_else(|error| {
            tracing::error!(%error, "dropping keys of an earlier save that cannot be read");
            replicas.retain(|(id, _)| !previous.segments_of(*id).contains(&segment));
            Vec::new()
        });
        for (id, change) in changes {
            let Ok(at) = replicas.binary_search_by_key(&id, |(id, _)| *id) else { continue };
            let tenant = predis_changes::read(&change, 0).map_err(io::Error::other)?.tenant;
            if state.tenants().contains_key(&tenant) {
                let tenants = replicas[at].1.tenants.get_or_insert_default();
                tenants.extend((!tenants.contains(&tenant)).then_some(tenant));
                writer.add(id, &change).await?;
            }
        }
        tokio::task::yield_now().await;
    }
    writer.index.copies.extend(replicas);
    Ok(())
}
