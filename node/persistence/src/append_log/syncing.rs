//! The tasks that decide when the log is written and synced. They end only when a sync fails.

use super::{POLL_INTERVAL, Shared, group_commit::GroupCommit, writer::count_sync};
use predis_engine::SyncPolicy;
use predis_io::WriteError;
use predis_types::planted::{self, Bug};
use std::{pin::pin, sync::Arc, time::Duration};
use tokio::time::{Instant, sleep, timeout, timeout_at};

/// The pause between writes that no reply waits for. It lets records accumulate, and bounds what `kill -9` loses.
const WRITE_INTERVAL: Duration = Duration::from_millis(2);

/// The period of `appendfsync everysec`. Writers wait when a sync takes longer than this.
const SYNC_INTERVAL: Duration = Duration::from_secs(1);

/// The period of `appendfsync no`, which is how long Linux keeps a dirty page by default.
const RARE_SYNC_INTERVAL: Duration = Duration::from_secs(30);

/// Writes records as they are queued. Under `appendfsync always`, each write includes a sync.
pub(super) async fn write_records(shared: Arc<Shared>) -> Result<!, WriteError> {
    let log = &shared.log;
    let mut group = GroupCommit::new(log);
    loop {
        let is_idle = tokio::select! {
            biased;
            () = log.signals.records.notified() => false,
            () = shared.activity.sleep(POLL_INTERVAL) => true,
        };
        if log.syncs_before_commit() {
            group.gather().await;
        }
        match write_once(&shared, is_idle).await {
            Ok(()) if log.syncs_before_commit() => group.record_sync(),
            Ok(()) if log.is_congested() => {}
            Ok(()) => sleep(WRITE_INTERVAL).await,
            Err(WriteError::Retryable(_)) => sleep(POLL_INTERVAL).await,
            Err(error) => return Err(error),
        }
    }
}

async fn write_once(shared: &Shared, is_idle: bool) -> Result<(), WriteError> {
    let mut writer = shared.writer().await;
    writer.flush(&*shared.serving().await, false).await?;
    if is_idle { writer.files.confirm_sync().await } else { Ok(()) }
}

/// Syncs the log as `appendfsync` requires, and on request. Records continue to be written during a sync.
pub(super) async fn sync_periodically(shared: Arc<Shared>) -> Result<!, WriteError> {
    let log = &shared.log;
    let mut checked_at = Instant::now();
    let mut synced_at = checked_at;
    loop {
        let is_requested = timeout_at(checked_at + SYNC_INTERVAL, log.signals.sync.notified()).await.is_ok();
        checked_at = Instant::now();
        let policy = log.settings().sync;
        let is_due = policy == SyncPolicy::EverySecond || checked_at >= synced_at + RARE_SYNC_INTERVAL;
        if !is_requested && (!is_due || planted::active(Bug::LogNeverSynced)) {
            continue;
        }
        synced_at = checked_at;
        let mut sync = pin!(sync_in_background(&shared));
        let result = match timeout(SYNC_INTERVAL, &mut sync).await {
            Ok(result) => result,
            Err(_) if policy != SyncPolicy::EverySecond => sync.await,
            Err(_) => {
                log.update_status(|status| status.delayed_syncs += 1);
                log.set_sync_overdue(true);
                // The writes that were accepted early in the slow sync are old by now, so writers also wait for those.
                let result = match sync.await {
                    Ok(()) => sync_in_background(&shared).await,
                    failed => failed,
                };
                log.set_sync_overdue(false);
                result
            }
        };
        if let Err(error @ WriteError::SyncFailed(_)) = result {
            return Err(error);
        }
    }
}

/// Makes everything durable that has been queued, without holding the writer during the sync.
async fn sync_in_background(shared: &Shared) -> Result<(), WriteError> {
    let mut writer = shared.writer().await;
    // If new records cannot be written, the earlier ones still have to be synced.
    if let Err(error @ WriteError::SyncFailed(_)) = writer.flush(&*shared.serving().await, false).await {
        return Err(error);
    }
    let positions = std::mem::take(&mut writer.unsynced);
    let sync = writer.files.background_sync();
    drop(writer);
    if let Some(sync) = sync {
        let started_us = shared.clock.mono_us();
        let point = sync.await?;
        count_sync(&*shared.serving().await, started_us);
        shared.writer().await.files.record_sync(point);
    }
    shared.serving().await.engine.replicas.log_synced(positions);
    Ok(())
}
