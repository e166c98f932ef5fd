//! Loads an existing log at startup. The node holds its lease meanwhile, and partitions that need the log's data wait.

use super::{
    POLL_INTERVAL, Shared, closing, failure, owner_name, profiles, registration,
    writer::{RESERVE_BYTES, Writer, wall_ahead_ms},
};
use crate::{NodeStorage, saving};
use predis_engine::LogLoader;
use predis_io::WriteError;
use predis_log::{Damage, Manifest, ReadError, RepairMode, TornTail, reclaim, recover, repair};
use predis_meta::PartitionState;
use std::{io, time::Duration};
use tokio::time::{Instant, sleep};

/// How often progress is logged, in microseconds.
const PROGRESS_INTERVAL_US: u64 = 1_000_000;

/// How often the loader checks whether the node has the cluster's time.
const CLOCK_POLL_INTERVAL: Duration = Duration::from_millis(5);

/// How long other nodes must have served this node's partitions before its damaged log is given up. It exceeds the time in
/// which a primary that has also crashed is declared down.
const SERVED_ELSEWHERE_FOR: Duration = Duration::from_secs(5);

/// How long a node with a damaged log waits for other nodes to take over its partitions.
const TAKEOVER_TIMEOUT: Duration = Duration::from_secs(60);

/// Loads the log's replicas into memory, and opens the writer.
///
/// # Errors
/// Returns the reason why the node must stop.
pub(super) async fn load(shared: &Shared) -> Result<(), String> {
    shared.directory.lock().await.map_err(failure)?;
    // Expiry times are converted to the cluster's clock, which the node learns with its first lease.
    while !shared.serving().await.time.is_synchronized() {
        sleep(CLOCK_POLL_INTERVAL).await;
    }
    let profiles = profiles::take(&*shared.directory).await;
    let writer = match replay(shared).await {
        Err(ReadError::Damaged(damage)) => {
            cut_if_replicated(shared, &damage).await?;
            replay(shared).await
        }
        result => result,
    };
    *shared.writer.lock().await = Some(writer.map_err(failure)?);
    let serving = shared.serving().await;
    serving.engine.replicas.import_retained_profiles(&profiles);
    // A disk that is only full must not keep the node from serving reads.
    if let Err(error @ WriteError::SyncFailed(_)) = shared.writer().await.flush(&serving, false).await {
        return Err(failure(error));
    }
    shared.log.update_status(|status| status.base_bytes = status.size_bytes);
    saving::begin_loading(&serving);
    shared.log.end_loading();
    Ok(())
}

async fn replay(shared: &Shared) -> Result<Writer, ReadError> {
    let serving = shared.serving().await;
    let mut manifest = read_own_manifest(shared, &serving).await?;
    if registration::is_outdated(&*shared.data_directory, &shared.directory.path_of(""), &manifest).await? {
        tracing::warn!(
            "the append-only log lacks this node's latest writes: it is used only where nothing newer exists"
        );
        manifest.mark_outdated();
    }
    let started_us = shared.clock.mono_us();
    let mut report_at_us = started_us;
    let progress = |loaded_bytes: u64, total_bytes: u64| {
        shared.log.update_status(|status| {
            let loading = status.loading.get_or_insert_default();
            loading.loaded_bytes = loaded_bytes;
            loading.total_bytes = total_bytes;
        });
        if shared.clock.mono_us() >= report_at_us {
            report_at_us = shared.clock.mono_us() + PROGRESS_INTERVAL_US;
            tracing::info!(
                percent = loaded_bytes * 100 / total_bytes.max(1),
                total_bytes,
                "loading the append-only log"
            );
        }
    };
    let mut loader = LogLoader::new(&serving.engine.replicas);
    let config = serving.engine.replication.config;
    let mut recovery =
        recover(&shared.directory, manifest, config, wall_ahead_ms(&serving), &mut loader, progress).await?;
    if let Some(TornTail { file, offset, size_bytes }) = &recovery.torn_tail {
        tracing::warn!(file, offset, size_bytes, "cutting a torn write off the end of the append-only log");
    }
    let partitions = recovery.replicas.len();
    loader.finish(recovery.replicas);
    closing::restore(&*shared.data_directory, &serving, &recovery.manifest).await;
    let duration_ms = (shared.clock.mono_us() - started_us) / 1000;
    tracing::info!(partitions, duration_ms, "loaded the append-only log");
    let needed_bytes = 2 * serving.engine.replicas.survey_log().memory_bytes + RESERVE_BYTES;
    if shared.directory.space().await?.free_bytes < needed_bytes
        && let Err(error) =
            reclaim(&*shared.directory, &mut recovery.manifest, &recovery.redundant_records).await
    {
        tracing::warn!(%error, "cannot reclaim the space of an interrupted compaction");
    }
    Ok(Writer::new(shared, &serving, recovery.manifest))
}

async fn read_own_manifest(shared: &Shared, serving: &NodeStorage) -> Result<Manifest, ReadError> {
    let directory = shared.directory.path_of("");
    let manifest = Manifest::read(&*shared.directory).await?;
    let mut manifest =
        manifest.ok_or_else(|| io::Error::other(format!("the files in {directory} have disappeared")))?;
    let name = owner_name(serving);
    match manifest.owner.replace(name.clone()) {
        Some(owner) if owner != name => Err(io::Error::other(format!(
            "{directory} belongs to {owner}, but this is {name}: give each node its own --append-log-dir, and keep a log \
             together with its data directory"
        ))
        .into()),
        _ => Ok(manifest),
    }
}

/// Truncates the log at the damage once other nodes serve the partitions that this node had.
async fn cut_if_replicated(shared: &Shared, damage: &Damage) -> Result<(), String> {
    tracing::error!("the append-only log is damaged: {damage}");
    shared.log.set_damaged(true);
    if !wait_until_served_elsewhere(shared).await {
        let directory = shared.directory.path_of("");
        return Err(format!(
            "the append-only log is damaged: {damage}. No other node has all of its partitions. To see what a repair would \
             keep, run `predis append-log check {directory}`"
        ));
    }
    let repair = repair(&shared.directory, RepairMode::Cut, |_, _| {}).await.map_err(failure)?;
    repair.apply(&*shared.directory).await.map_err(failure)?;
    tracing::warn!(
        repair.dropped_bytes,
        "cut the append-only log at the damage: the rest comes from other nodes"
    );
    shared.log.set_damaged(false);
    Ok(())
}

/// Waits until other nodes serve this node's partitions. Returns false if only this node had all committed writes of a partition,
/// or if a partition stays without a primary for too long.
async fn wait_until_served_elsewhere(shared: &Shared) -> bool {
    let node = shared.serving().await.node();
    let needs_this_node = |partition: &PartitionState| {
        partition.primary.is_none()
            && (partition.is_last_holder(node) || partition.former_replicas.contains(&node))
    };
    let has_only_this_node = |partition: &PartitionState| {
        partition.is_vacant() && partition.is_last_holder(node) && partition.last_holders.len() == 1
    };
    let started_at = Instant::now();
    let mut needed_at = started_at;
    while needed_at.elapsed() < SERVED_ELSEWHERE_FOR {
        let serving = shared.serving().await;
        let state = serving.meta.published().state;
        if state.partitions().iter().any(has_only_this_node) || started_at.elapsed() > TAKEOVER_TIMEOUT {
            return false;
        }
        // Without a lease, the metadata may be out of date.
        if !serving.lease.is_valid() || state.partitions().iter().any(needs_this_node) {
            needed_at = Instant::now();
        }
        sleep(POLL_INTERVAL).await;
    }
    true
}
