//! Loads saved replicas into memory, where clients cannot read them until their partitions use them again.
//!
//! Replicas that a clean stop saved are loaded at startup. Older ones are loaded only if a partition has no better replica.

use super::rdb::{Fingerprint, RdbReader, Record};
use crate::NodeStorage;
use predis_meta::HOLDERS_VERSION;
use predis_shard::ExpiredKeys;
use predis_types::{PartitionId, TenantId, lock};
use std::{collections::BTreeSet, io, sync::atomic::Ordering::Relaxed};

/// Chooses the saved replicas to load when the process starts. Call it before the node serves.
pub fn begin_loading(serving: &NodeStorage) {
    let saves = &serving.saves;
    let state = serving.meta.published().state;
    saves.start.current.iter().for_each(|(id, saved)| serving.engine.replicas.begin_loading(*id, saved));
    // A Raft leader of an older release never asks for replicas on disk, so all of them are loaded in that case.
    let is_needed = |id: &PartitionId| {
        state.metadata_version() < HOLDERS_VERSION
            || state.partition(*id).is_some_and(|partition| partition.is_vacant())
    };
    request(serving, serving.engine.partitions.count().iter().filter(is_needed));
}

/// Asks the background task to load those of `partitions` that are saved on disk.
pub(super) fn request(serving: &NodeStorage, partitions: impl Iterator<Item = PartitionId>) {
    let saves = &serving.saves;
    let requested = partitions.collect::<BTreeSet<_>>();
    let on_disk: Vec<_> =
        lock(&saves.on_disk).iter().filter(|(id, _)| requested.contains(id)).cloned().collect();
    on_disk.iter().for_each(|(id, saved)| serving.engine.replicas.begin_loading(*id, saved));
    if !serving.engine.replicas.loading().is_empty() {
        saves.is_loading.store(true, Relaxed);
        saves.wake.notify_one();
    }
}

/// Loads the requested replicas. If it is cancelled, the next call starts over, which is safe because changes are idempotent.
pub(super) async fn load(serving: &NodeStorage) {
    let saves = &serving.saves;
    let replicas = &serving.engine.replicas;
    while !replicas.loading().is_empty() {
        let index = &mut *saves.files.lock().await;
        let requested: BTreeSet<PartitionId> = replicas.loading().into_iter().collect();
        if let Some(record @ Record { partition: Some(id), .. }) = &index.rdb
            && requested.contains(id)
            && let Err(error) = load_rdb(serving, record, *id).await
        {
            replicas.end_loading(*id, false);
            index.forget_replica_in_rdb();
            saves.record_rdb_damage(&io::Error::other(error));
            saves.publish_index(index);
        }
        let segments: BTreeSet<usize> = requested.iter().flat_map(|id| index.segments_of(*id)).collect();
        for segment in segments {
            if replicas.loading().iter().all(|id| !requested.contains(id)) {
                break;
            }
            let read = async {
                for (id, change) in index
                    .changes(&*saves.directory, segment)
                    .await?
                    .into_iter()
                    .filter(|(id, _)| requested.contains(id))
                {
                    replicas.load(id, change).map_err(|error| {
                        io::Error::other(format!(
                            "file {}: {error}",
                            saves.directory.path_of(&index.name(segment))
                        ))
                    })?;
                    tokio::task::yield_now().await;
                }
                io::Result::Ok(())
            };
            if let Err(error) = read.await {
                let damaged = index.forget_segment(segment);
                saves.record_damage(&error, serving.standalone.is_none());
                damaged.into_iter().for_each(|id| replicas.end_loading(id, false));
                saves.publish_index(index);
            }
        }
        let saved: BTreeSet<PartitionId> = index.copies.iter().map(|(id, _)| *id).collect();
        requested.iter().for_each(|id| replicas.end_loading(*id, saved.contains(id)));
        tracing::info!(partitions = requested.intersection(&saved).count(), "loaded saved keys");
    }
    saves.is_loading.store(false, Relaxed);
}

/// Loads the replica that is in the RDB file. Its function libraries are in the cluster metadata already.
async fn load_rdb(serving: &NodeStorage, record: &Record, id: PartitionId) -> Result<(), String> {
    let file = serving
        .saves
        .rdb
        .as_ref()
        .ok_or("the keys are in an RDB file, which only `predis standalone` loads")?;
    let replicas = &serving.engine.replicas;
    let mut reader = RdbReader::open(file, ExpiredKeys::DropAt(serving.clock.wall_ms()));
    while let Some(keys) = reader.next().await.map_err(|error| format!("file {file} is corrupt: {error}"))? {
        if !replicas.loading().contains(&id) {
            return Ok(());
        }
        replicas.load_keys(id, TenantId::default(), &keys);
        tokio::task::yield_now().await;
    }
    let is_same = Fingerprint::of(file).await.map_err(|error| error.to_string())? == Some(record.file);
    if is_same { Ok(()) } else { Err(format!("file {file} was replaced while the node was running")) }
}
