//! Moves records from the engine's queues to the files, and reports back what is durable.

use super::{Shared, closing, registration};
use crate::NodeStorage;
use predis_engine::{AppendLog, Engine, LogBatch, LogFault, SnapshotStep, WrittenPositions};
use predis_io::{Directory, WriteError, directory::Capacity};
use predis_log::{LogFiles, Manifest, Stamp};
use std::{io, sync::Arc};

/// Writes are rejected when less than this is free, or less than a sixth of a smaller disk. A compaction may use half of this
/// reserve. Records that are already queued may use all but an eighth, which is left to Raft.
pub(super) const RESERVE_BYTES: u64 = 64 << 20;

/// How long a measurement of the free space is used, in microseconds. The log's own writes are subtracted meanwhile.
const SPACE_VALID_US: u64 = 100_000;

/// A sync is started when this much is unsynced, so that no single sync takes long.
const MAX_UNSYNCED_BYTES: u64 = 32 << 20;

/// An open log.
pub(super) struct Writer {
    pub(super) files: LogFiles,
    /// The positions that the next sync makes durable.
    pub(super) unsynced: WrittenPositions,
    directory: Arc<dyn Directory>,
    data_directory: Arc<dyn Directory>,
    /// The log's identity and progress, as this writer last tried to record them in the data directory.
    stamp: Option<Stamp>,
    /// The batch whose write has failed.
    unwritten: Option<LogBatch>,
    space: Capacity,
    /// When `space` has to be measured again, on the monotonic clock.
    space_valid_until_us: u64,
}

impl Writer {
    /// Creates a writer that continues `manifest`. The first flush changes the files.
    pub(super) fn new(shared: &Shared, serving: &NodeStorage, manifest: Manifest) -> Writer {
        Writer {
            files: LogFiles::new(shared.directory.clone(), manifest, wall_ahead_ms(serving)),
            unsynced: WrittenPositions::default(),
            directory: shared.directory.clone(),
            data_directory: shared.data_directory.clone(),
            stamp: None,
            unwritten: None,
            space: Capacity::default(),
            space_valid_until_us: 0,
        }
    }

    /// Returns the free space below which writes are rejected.
    fn reserve_bytes(&self) -> u64 {
        RESERVE_BYTES.min(self.space.total_bytes / 6)
    }

    /// Returns how much a compaction may write.
    pub(super) fn usable_bytes(&self) -> u64 {
        self.space.free_bytes.saturating_sub(self.reserve_bytes() / 2)
    }

    /// Returns how much can be written before the node rejects writes.
    pub(super) fn spare_bytes(&self) -> u64 {
        self.space.free_bytes.saturating_sub(self.reserve_bytes())
    }

    pub(super) async fn measure_space(&mut self, serving: &NodeStorage) -> io::Result<()> {
        self.space = self.directory.space().await?;
        self.space_valid_until_us = serving.clock.mono_us() + SPACE_VALID_US;
        Ok(())
    }

    /// Writes all queued records. They are synced if `should_sync` or the policy says so. The node rejects writes after a
    /// failure, and until a flush succeeds with enough space left.
    pub(super) async fn flush(&mut self, serving: &NodeStorage, should_sync: bool) -> Result<(), WriteError> {
        let result = self.try_flush(serving, should_sync).await;
        let fault = match &result {
            Ok(()) => (self.space.free_bytes < self.reserve_bytes())
                .then(|| LogFault::NearlyFull(self.nearly_full().to_string())),
            Err(error) => Some(LogFault::Unwritable(error.to_string())),
        };
        set_fault(&serving.engine.log, fault);
        serving.engine.log.update_status(|status| {
            status.size_bytes = self.files.size_bytes();
            status.free_bytes = self.space.free_bytes;
        });
        result
    }

    async fn try_flush(&mut self, serving: &NodeStorage, should_sync: bool) -> Result<(), WriteError> {
        let log = &serving.engine.log;
        serving.meta.disk().flush().await?;
        self.files.prepare().await?;
        let stamp = self.files.stamp();
        if self.stamp != Some(stamp) {
            let registered =
                registration::register(&*self.data_directory, self.directory.path_of(""), stamp).await;
            // The stamp identifies the log and its progress. An earlier one stays valid, so only the first must be recorded.
            if self.stamp.is_none() {
                registered?;
            }
            self.stamp = Some(stamp);
        }
        self.files.set_wall_ahead_ms(wall_ahead_ms(serving)).await?;
        if serving.clock.mono_us() >= self.space_valid_until_us {
            self.measure_space(serving).await?;
        }
        // The setting is read first, so that the batch includes every change that was committed without a sync.
        let is_always = log.settings().syncs_before_commit();
        if let Some(batch) = self.unwritten.take() {
            self.write(serving, batch, false).await?;
        }
        let should_sync = should_sync || is_always;
        self.write(serving, log.collect(), should_sync).await?;
        debug_assert!(
            !is_always || log.syncs_before_commit(),
            "commits must wait for syncs before the manifest says that they do"
        );
        self.files.set_syncs_before_commit(is_always).await?;
        if should_sync {
            debug_assert!(self.files.unsynced_bytes() == 0, "only synced changes may count as durable");
            serving.engine.replicas.log_synced(std::mem::take(&mut self.unsynced));
        } else if self.files.unsynced_bytes() > MAX_UNSYNCED_BYTES {
            log.request_sync();
        }
        if log.is_over_quota() {
            log.signals.compaction.notify_one();
        }
        if !is_always && log.syncs_before_commit() {
            serving.engine.replicas.stop_syncing_before_commit();
        }
        Ok(())
    }

    async fn write(
        &mut self,
        serving: &NodeStorage,
        mut batch: LogBatch,
        should_sync: bool,
    ) -> Result<(), WriteError> {
        let size_bytes = batch.payloads.size_bytes();
        if size_bytes == 0 && !(should_sync && self.files.unsynced_bytes() > 0) {
            return Ok(());
        }
        let started_us = serving.clock.mono_us();
        let result = if size_bytes > self.space.free_bytes.saturating_sub(self.reserve_bytes() / 8) {
            Err(self.nearly_full().into())
        } else {
            self.files.append(&mut batch.payloads, should_sync).await
        };
        if result.is_err() {
            self.unwritten = Some(batch);
            return result;
        }
        self.space.free_bytes -= size_bytes;
        serving.engine.log.record_written(batch, &mut self.unsynced);
        serving.engine.log.update_status(|status| status.written_bytes += size_bytes);
        if should_sync {
            count_sync(serving, started_us);
        }
        Ok(())
    }

    fn nearly_full(&self) -> io::Error {
        let directory = self.directory.path_of("");
        io::Error::other(format!(
            "the disk of {directory} is nearly full: {} MiB are free",
            self.space.free_bytes >> 20
        ))
    }

    /// Writes the remaining records, and seals the log.
    pub(super) async fn close(mut self, serving: &NodeStorage) -> Result<(), WriteError> {
        let Engine { partitions, replicas, log, .. } = &*serving.engine;
        // If the log has only just been turned on, some replicas are not in it yet.
        for id in partitions.count().iter().filter(|id| !log.has_snapshot(*id)) {
            while let SnapshotStep::Page(_) = replicas.continue_log_snapshot(id) {
                if log.is_congested() {
                    self.flush(serving, false).await?;
                }
            }
        }
        self.flush(serving, true).await?;
        let stamp = self.files.sealed_manifest().stamp();
        self.files.close().await?;
        // A failure is harmless, because the data directory's earlier record of this log stays valid.
        let _ = registration::register(&*self.data_directory, self.directory.path_of(""), stamp).await;
        if let Err(error) = closing::record(&*self.data_directory, serving, stamp).await {
            tracing::warn!(%error, file = self.data_directory.path_of(closing::FILE), "cannot record the clean shutdown");
        }
        Ok(())
    }

    /// Stops writing, and discards the batch that could not be written.
    pub(super) fn into_files(self, log: &AppendLog) -> LogFiles {
        log.record_written(self.unwritten.unwrap_or_default(), &mut WrittenPositions::default());
        self.files
    }
}

/// Returns how far the wall clock is ahead of the clock by which keys expire.
pub(super) fn wall_ahead_ms(serving: &NodeStorage) -> i64 {
    serving.time.at(serving.clock.mono_us()).wall_ahead_ms
}

/// Counts a sync that began at `started_us` and has just finished.
pub(super) fn count_sync(serving: &NodeStorage, started_us: u64) {
    serving.engine.log.update_status(|status| {
        status.syncs += 1;
        status.sync_us += serving.clock.mono_us() - started_us;
    });
}

/// Rejects writes for the given reason or accepts them again, and logs if that is a change.
pub(super) fn set_fault(log: &AppendLog, fault: Option<LogFault>) {
    if log.set_fault(fault) {
        match log.status().write_error {
            Some(error) => {
                tracing::error!(error, "rejecting writes, because the append-only log cannot be written")
            }
            None => tracing::info!("the append-only log can be written again: accepting writes"),
        }
    }
}
