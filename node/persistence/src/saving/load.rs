//! Loads saved replicas into memory, where they are retained until a partition uses them.
//!
//! What a clean stop saved is loaded at the start. Older saves take memory only if a partition has nothing better.

use crate::NodeStorage;
use predis_meta::HOLDERS_VERSION;
use predis_types::{PartitionId, lock};
use std::{collections::BTreeSet, io, sync::atomic::Ordering::Relaxed};

/// Chooses what the first incarnation of a process loads. Call it before that incarnation serves.
pub fn begin_loading(serving: &NodeStorage) {
    let (saves, state) = (&serving.saves, serving.meta.published().state);
    saves.start.current.iter().for_each(|(id, saved)| serving.engine.replicas.begin_loading(*id, saved));
    // A leader of an older release does not ask for replicas on disk.
    let is_needed = |id: &PartitionId| {
        state.metadata_version() < HOLDERS_VERSION
            || state.partition(*id).is_some_and(|partition| partition.is_vacant())
    };
    request(serving, serving.engine.partitions.count().iter().filter(is_needed));
}

/// Has these partitions loaded soon, as far as they are on the disk.
pub(super) fn request(serving: &NodeStorage, partitions: impl Iterator<Item = PartitionId>) {
    let (saves, wanted) = (&serving.saves, partitions.collect::<BTreeSet<_>>());
    let on_disk: Vec<_> =
        lock(&saves.on_disk).iter().filter(|(id, _)| wanted.contains(id)).cloned().collect();
    on_disk.iter().for_each(|(id, saved)| serving.engine.replicas.begin_loading(*id, saved));
    if !serving.engine.replicas.loading().is_empty() {
        saves.is_loading.store(true, Relaxed);
        saves.wanted.notify_one();
    }
}

/// Loads what was requested. If it is cancelled, the next call starts again: changes are absolute, so they may be repeated.
pub(super) async fn load(serving: &NodeStorage) {
    let (saves, copies) = (&serving.saves, &serving.engine.replicas);
    while !copies.loading().is_empty() {
        let index = &mut *saves.files.lock().await;
        let wanted: BTreeSet<PartitionId> = copies.loading().into_iter().collect();
        let segments: BTreeSet<usize> = wanted.iter().flat_map(|id| index.segments_of(*id)).collect();
        for segment in segments {
            if copies.loading().iter().all(|id| !wanted.contains(id)) {
                break;
            }
            let read = async {
                for (id, change) in index
                    .changes(&*saves.directory, segment)
                    .await?
                    .into_iter()
                    .filter(|(id, _)| wanted.contains(id))
                {
                    copies.load(id, change).map_err(|error| {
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
                damaged.into_iter().for_each(|id| copies.end_loading(id, false));
                saves.note_index(index);
            }
        }
        let saved: BTreeSet<PartitionId> = index.copies.iter().map(|(id, _)| *id).collect();
        wanted.iter().for_each(|id| copies.end_loading(*id, saved.contains(id)));
        tracing::info!(partitions = wanted.intersection(&saved).count(), "loaded saved keys");
    }
    saves.is_loading.store(false, Relaxed);
}
