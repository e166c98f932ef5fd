//! Removes the log after `appendonly no`, but only once a snapshot has its keys.
//!
//! If the disk has no space for that snapshot, logging stops at once, so that the log does not keep rejecting writes. Its files
//! then stay until a later snapshot succeeds.

use super::{POLL_INTERVAL, RETRY_DELAY, Shared, registration, writer::Writer};
use crate::saving::{self, SnapshotError};
use predis_log::{LogFiles, Manifest};
use std::io;
use tokio::time::{Instant, sleep};

/// Waits until logging should stop. The result says whether the keys are in a snapshot.
pub(super) async fn wait_until_off(shared: &Shared) -> io::Result<()> {
    loop {
        sleep(POLL_INTERVAL).await;
        if shared.log.settings().is_enabled {
            continue;
        }
        match save_keys(shared).await {
            _ if shared.log.settings().is_enabled => {}
            Ok(()) => return Ok(()),
            Err(SnapshotError::Disk(error)) => return Err(error),
            Err(SnapshotError::Unreadable(_)) => {}
        }
    }
}

/// Takes a snapshot of everything that the log is needed for, whatever the `save` rules are.
async fn save_keys(shared: &Shared) -> Result<(), SnapshotError> {
    let serving = shared.serving().await;
    let state = serving.meta.published().state;
    // A snapshot has only the replicas that are in use, so the log must stay while a partition may resume from an unused one.
    let mut unused =
        serving.engine.replicas.retained().into_iter().map(|(id, _)| id).chain(shared.log.superseded());
    if !serving.lease.is_valid()
        || unused.any(|id| state.partition(id).is_some_and(|partition| partition.primary.is_none()))
    {
        return Err(SnapshotError::Unreadable("partitions have not resumed yet".to_owned()));
    }
    // With the cluster setting `save no`, the operator has forbidden keys on disk.
    if saving::ensure_allowed(&state).is_ok() { saving::snapshot(&serving).await } else { Ok(()) }
}

/// Stops logging and deletes the files. `saved` is the result of [`wait_until_off`]. If the log is turned on again before the
/// files could be deleted, this returns the manifest with which to continue them.
pub(super) async fn remove(
    shared: &Shared,
    writer: Writer,
    saved: io::Result<()>,
) -> io::Result<Option<Manifest>> {
    registration::unregister(&*shared.data_directory).await?;
    let mut files = writer.into_files(&shared.log);
    shared.deactivate().await;
    let mut last_error = match saved {
        Ok(()) => try_delete(&mut files).await?,
        Err(error) => Some(error),
    };
    while let Some(error) = last_error {
        tracing::warn!(%error, directory = shared.directory.path_of(""), "stopped the append-only log, but keeping its files until a snapshot succeeds");
        let is_saved = retry_while_off(shared).await;
        // The operator may have deleted the files to make space.
        if !matches!(Manifest::read(&*shared.directory).await, Ok(Some(_))) {
            return Ok(None);
        }
        if !is_saved {
            let mut manifest = files.sealed_manifest();
            manifest.mark_outdated();
            return Ok(Some(manifest));
        }
        last_error = try_delete(&mut files).await?;
    }
    tracing::info!("deleted the append-only log, because appendonly is no");
    Ok(None)
}

/// Returns the error as a value if the disk is too full even for the deletion, which is no reason to stop the node.
async fn try_delete(files: &mut LogFiles) -> io::Result<Option<io::Error>> {
    match files.delete().await {
        Err(error) if matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded) => {
            Ok(Some(error))
        }
        result => result.map(|()| None),
    }
}

/// Returns true once a snapshot has succeeded, and false if the log is turned on first.
async fn retry_while_off(shared: &Shared) -> bool {
    let mut retry_at = Instant::now() + RETRY_DELAY;
    while !shared.log.is_active() {
        if Instant::now() >= retry_at {
            if save_keys(shared).await.is_ok() {
                return true;
            }
            retry_at = Instant::now() + RETRY_DELAY;
        }
        sleep(POLL_INTERVAL).await;
    }
    false
}
