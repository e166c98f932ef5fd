//! Manages superseded replicas: those that exist only in the log, because a full sync has replaced them in memory.
//!
//! If the primary dies before that sync is complete, such a replica may be the best that is left of its partition.

use super::{RETRY_DELAY, Shared, writer::wall_ahead_ms};
use crate::NodeStorage;
use predis_engine::LogLoader;
use predis_io::WriteError;
use predis_log::{ReadError, recover_superseded};
use predis_meta::PartitionState;
use predis_types::PartitionId;
use std::{sync::Arc, time::Duration};

const CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// Returns the partitions that have no in-sync replica, and whose data from before a full sync must be loaded from the log.
pub(crate) fn to_restore(serving: &NodeStorage) -> Vec<PartitionId> {
    only_on_disk(serving, PartitionState::is_vacant)
}

fn only_on_disk(serving: &NodeStorage, is_selected: impl Fn(&PartitionState) -> bool) -> Vec<PartitionId> {
    let state = serving.meta.published().state;
    let mut partitions = serving.engine.log.superseded();
    partitions.retain(|id| {
        state.partition(*id).is_some_and(&is_selected) && !serving.engine.replicas.is_in_memory(*id)
    });
    partitions
}

/// Loads a replica's data from before an interrupted full sync if its partition has no in-sync replica, and drops that data if
/// the partition has moved to other nodes. Ends only when an fsync fails.
pub(super) async fn run(shared: Arc<Shared>) -> Result<!, WriteError> {
    loop {
        shared.activity.sleep(CHECK_INTERVAL).await;
        let serving = shared.serving().await;
        // Drop nothing without a lease, because the node may get its partitions back when it rejoins.
        if !serving.lease.is_valid() {
            continue;
        }
        let has_moved = |partition: &PartitionState| {
            partition.primary.is_some() && !partition.is_assigned(serving.node())
        };
        only_on_disk(&serving, has_moved).into_iter().for_each(|id| shared.log.drop_superseded(id));
        let vacant = to_restore(&serving);
        if !vacant.is_empty() && !restore(&shared, &serving, &vacant).await? {
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }
}

/// Loads `partitions` from the log. Returns false after an I/O error, in which case they stay in the log for another attempt.
async fn restore(
    shared: &Shared,
    serving: &NodeStorage,
    partitions: &[PartitionId],
) -> Result<bool, WriteError> {
    tracing::info!(
        partitions = partitions.len(),
        "loading replicas from before their interrupted full syncs"
    );
    let _segments = shared.old_segments.lock().await;
    let mut writer = shared.writer().await;
    if let Err(error @ WriteError::SyncFailed(_)) = writer.flush(serving, false).await {
        return Err(error);
    }
    let manifest = writer.files.sealed_manifest();
    drop(writer);
    let mut loader = LogLoader::new(&serving.engine.replicas);
    let config = serving.engine.replication.config;
    let recovered = recover_superseded(
        &shared.directory,
        &manifest,
        config,
        partitions,
        wall_ahead_ms(serving),
        &mut loader,
    )
    .await;
    let is_final = !matches!(recovered, Err(ReadError::Io(_)));
    let recovered = recovered
        .inspect_err(
            |error| tracing::error!(%error, will_retry = !is_final, "cannot read the append-only log"),
        )
        .unwrap_or_default();
    if is_final {
        // The partitions must not wait for what the log cannot provide.
        partitions
            .iter()
            .filter(|id| !recovered.contains_key(id))
            .for_each(|id| shared.log.drop_superseded(*id));
    }
    loader.finish(recovered);
    Ok(is_final)
}
