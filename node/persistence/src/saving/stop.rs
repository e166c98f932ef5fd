//! Saves the keys when a node stops.
//!
//! The replicas are final only when the node serves nothing any more, and then it is too late to keep serving. So a standalone
//! node first takes a snapshot, and stays up if that fails.

use super::{
    ShutdownMode,
    damage::prepare_file_changes,
    ensure_allowed,
    files::{Index, Writer},
    load::load,
    write::{Purpose, SnapshotError, carry_over, erase, not_replaced, take_snapshot},
};
use crate::NodeStorage;
use predis_changes::Pager;
use predis_engine::{ReadOnlyReason, SavedReplica};
use predis_io::Pending;
use predis_leader::regions;
use predis_meta::PartitionState;
use predis_types::{
    PartitionId, TenantId,
    planted::{self, Bug},
};
use std::io;

/// Takes the snapshot that must succeed before a standalone node may stop. If no other node can take over, the snapshot is final:
/// writes wait for it, and are rejected afterwards. A node with an intact append-only log takes it for those who use the RDB
/// file, and stops even if it fails.
pub fn prepare_stop(serving: &NodeStorage, mode: ShutdownMode) -> Pending<'_, io::Result<()>> {
    Box::pin(async move {
        let engine = &serving.engine;
        let state = serving.meta.published().state;
        let Some(standalone) = &serving.standalone else { return Ok(()) };
        let is_logged = engine.log.is_active() && !engine.log.is_failing() && mode == ShutdownMode::Default;
        let is_starting = standalone.is_importing() || super::status(serving).is_loading;
        if !(standalone.saves_in(mode) || is_logged) || ensure_allowed(&state).is_err() || is_starting {
            return Ok(());
        }
        // A script that has not written need not hold up the snapshot.
        engine.executor.kill_scripts(TenantId::default(), None);
        let index = &mut *serving.saves.files.lock().await;
        let gate = engine.partitions.write_gate();
        let pause = engine.replicas.has_last_replicas().then(|| gate.pause());
        tracing::info!("taking a snapshot before stopping");
        match take_snapshot(serving, index, Purpose::Stop).await {
            Ok(()) if pause.is_some() => _ = gate.set(ReadOnlyReason::Stopping, true),
            // If the keys were unreadable because the partition's role has changed, `at_stop` saves them later.
            Ok(()) | Err(SnapshotError::Unreadable(_)) => {}
            Err(SnapshotError::Disk(error)) if is_logged && !engine.log.is_failing() => {
                tracing::error!(%error, "the RDB file is out of date, but the append-only log has all writes");
            }
            Err(SnapshotError::Disk(error)) => {
                tracing::error!(%error, "keys cannot be saved before stopping: fix the disk and try again, or use SHUTDOWN NOSAVE");
                return Err(error);
            }
        }
        Ok(())
    })
}

/// Saves the replicas that may be the last of their partitions. Call it after the node has stopped serving and
/// [`crate::retain_replicas`] has returned. If `is_log_closed`, replicas that are in the append-only log are skipped.
pub fn at_stop(serving: &NodeStorage, is_log_closed: bool) -> Pending<'_, io::Result<()>> {
    Box::pin(async move {
        let has_final_snapshot = serving.engine.partitions.write_gate().has(ReadOnlyReason::Stopping);
        match save_retained(serving, is_log_closed, has_final_snapshot).await {
            Err(error) if has_final_snapshot => {
                tracing::warn!(%error, "cannot record the clean stop, but the snapshot has all writes");
                Ok(())
            }
            result => result,
        }
    })
}

async fn save_retained(
    serving: &NodeStorage,
    is_log_closed: bool,
    has_final_snapshot: bool,
) -> io::Result<()> {
    let saves = &serving.saves;
    let state = serving.meta.published().state;
    if ensure_allowed(&state).is_err() {
        return erase(serving, &mut *saves.files.lock().await).await;
    }
    load(serving).await;
    if saves.has_unresolved_damage() {
        return Ok(());
    }
    let index = &mut *saves.files.lock().await;
    prepare_file_changes(serving).await?;
    // An asynchronous replica becomes the last one if the home region is lost while this node is down.
    let is_remote = regions::is_remote_node(&state, serving.node());
    // Until this node is declared down, a replica's admission to the in-sync set may still be committed without its knowledge.
    let is_live = state.is_live(serving.identity);
    let may_be_last = |partition: &PartitionState| {
        is_remote || partition.primary.is_none() || is_live && partition.is_assigned(serving.node())
    };
    let mut to_save = serving.engine.replicas.retained();
    to_save.retain(|(id, _)| {
        state.partition(*id).is_some_and(may_be_last) && !planted::active(Bug::StopWithoutSave)
    });
    // A Raft leader of an older release relies on `has_stopped`. It stays false while a partition has no in-sync replica and an
    // earlier crash may have destroyed its last one.
    let may_have_lost_writes = |id| {
        state.partition(id).is_some_and(PartitionState::is_vacant)
            && to_save.iter().all(|(saved_id, saved)| *saved_id != id || saved.may_be_outdated)
    };
    let has_stopped =
        saves.start.has_stopped || !state.assigned_partitions(serving.node()).any(may_have_lost_writes);
    to_save.retain(|(id, _)| !(is_log_closed && serving.engine.replicas.is_retained_in_log(*id)));
    let is_intact = |saved: &SavedReplica| {
        saved.tenants.as_ref().is_some_and(|all| all.iter().all(|id| state.tenants().contains_key(id)))
    };
    if to_save.is_empty() && index.copies.iter().all(|(_, saved)| is_intact(saved)) {
        index.has_stopped = has_stopped;
        return index.write(&*saves.directory).await;
    }
    if (has_final_snapshot || index.partition_in_rdb().is_some())
        && let Some(mut reused) =
            reuse_snapshot(index, &to_save, has_final_snapshot, state.nodes().len() == 1)
    {
        reused.has_stopped = has_stopped;
        return reused.write(&*saves.directory).await;
    }

    tracing::info!(partitions = to_save.len(), "saving keys");
    let mut writer = Writer::begin(index, &*saves.directory).await?;
    writer.index.has_stopped = has_stopped;
    let written = async {
        for (id, _) in to_save {
            write_retained(serving, &mut writer, id).await?;
        }
        carry_over(serving, index, not_replaced(index, &writer), &[], &mut writer).await
    };
    let written = written.await;
    debug_assert!(written.is_err() || !saves.has_damage(), "a damaged save must be set aside first");
    writer.finish(written, index).await
}

async fn write_retained(serving: &NodeStorage, writer: &mut Writer<'_>, id: PartitionId) -> io::Result<()> {
    let replicas = &serving.engine.replicas;
    let Some(saved) = replicas.begin_saving(id) else { return Ok(()) };
    let mut pager = Pager::absolute();
    while let Some(change) =
        replicas.saved_page(id, &mut pager).map_err(|_| io::Error::other("the device has failed"))?
    {
        writer.add(id, &change).await?;
    }
    writer.index.copies.push((id, saved));
    Ok(())
}

/// Returns an index that reuses the last snapshot's files for the `retained` replicas, or `None` if it lacks one of them.
fn reuse_snapshot(
    index: &Index,
    retained: &[(PartitionId, SavedReplica)],
    is_final: bool,
    is_alone: bool,
) -> Option<Index> {
    let mut index = index.clone();
    let partition_in_rdb = index.partition_in_rdb();
    for (id, replica) in retained {
        let (_, saved) = index.copies.iter_mut().find(|(saved_id, _)| saved_id == id)?;
        // Keys may have expired or been evicted since the snapshot, which matters only if other replicas are to catch up.
        let has_same_keys = match (is_final, saved.epoch == replica.epoch) {
            (true, is_same_epoch) => saved.last == replica.last || is_alone && is_same_epoch,
            (false, is_same_epoch) => saved.last == replica.last && is_same_epoch,
        };
        // Lists and streams get other internal positions when an RDB file is loaded, so no replica can catch up with that one.
        let is_in_rdb = partition_in_rdb == Some(*id);
        if saved.lost != replica.lost || !has_same_keys || is_in_rdb && !is_alone {
            return None;
        }
        let last_epoch = replica.last_epoch.filter(|_| !is_in_rdb);
        *saved = SavedReplica { tenants: saved.tenants.take(), last_epoch, ..replica.clone() };
    }
    Some(index)
}
