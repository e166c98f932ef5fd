//! Compacts the log while the node serves.
//!
//! ```text
//! start a segment --> write a snapshot of each replica into it, a page at a time --> sync --> delete the older segments
//! ```
//! Pages are ordered with the partition's changes, as in a full sync. So there is no fork, and no buffer of changes.
//!
//! A compaction needs free space itself. So writers get a quota that leaves enough, and wait when they have used it up.

use super::{POLL_INTERVAL, RETRY_DELAY, Shared};
use predis_engine::{LogSettings, LogSurvey, SnapshotStep};
use predis_io::WriteError;
use predis_types::planted::{self, Bug};
use std::{io, sync::Arc, time::Duration};
use tokio::time::{Instant, sleep, timeout};

/// How often the need for a compaction is checked.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// Every start adds a segment. A log with more than this many is compacted whatever its size.
const MAX_SEGMENTS: usize = 32;

/// About how much the snapshot of a replica without keys takes.
const REPLICA_BYTES: u64 = 64;

/// Less data than this says nothing about how memory relates to size on disk, and is not worth an early compaction.
const SIGNIFICANT_BYTES: u64 = 1 << 20;

/// Snapshots get at least this many bytes for each byte of clients' changes, so a compaction ends however fast clients write.
const PAGE_BYTES_PER_CHANGE_BYTE: u64 = 2;

/// A snapshot yields to other tasks after this many pages, even if it lags behind [`PAGE_BYTES_PER_CHANGE_BYTE`].
const MAX_PAGES_IN_A_ROW: usize = 16;

/// A snapshot that keeps pace with clients pauses while this much is queued, which bounds its memory and what it adds to a sync.
const MAX_QUEUED_BYTES: u64 = 1 << 20;

/// How long a compaction waits for a replica's full sync to begin, while the replica's old data exists only in the log.
const RESYNC_TIMEOUT: Duration = Duration::from_secs(60);

/// The sizes from which the need for a compaction is decided.
#[derive(Clone, Copy)]
struct Sizes {
    log_bytes: u64,
    /// The estimated size of the snapshots.
    data_bytes: u64,
    /// How much can be written before the node rejects writes.
    spare_bytes: u64,
    segments: usize,
}

impl Sizes {
    /// Returns how much clients may write without taking the space for the snapshots. Each byte counts twice: it may also add to
    /// the data, and it has to be copied if a crash interrupts the compaction.
    fn quota_bytes(self) -> u64 {
        self.spare_bytes.saturating_sub(self.data_bytes) / 2
    }

    fn is_compaction_due(self, settings: LogSettings) -> bool {
        let garbage_bytes = self.log_bytes.saturating_sub(self.data_bytes);
        let has_grown = self.log_bytes >= settings.rewrite_min_bytes
            && garbage_bytes >= self.data_bytes.saturating_mul(settings.rewrite_percentage) / 100;
        // A compaction needs free space itself, so it must not wait until that has run out.
        let is_space_tight = garbage_bytes > SIGNIFICANT_BYTES.max(self.data_bytes / 4)
            && self.spare_bytes < 2 * self.data_bytes + garbage_bytes;
        settings.rewrite_percentage > 0 && (has_grown || is_space_tight || self.segments > MAX_SEGMENTS)
    }
}

struct Compactor {
    shared: Arc<Shared>,
    /// The size of the last snapshots for each byte of memory.
    disk_per_memory: f64,
    /// The size of all pages that this compactor has queued.
    page_bytes: u64,
    /// [`Compactor::change_bytes`] and the number of replicas when the last successful compaction began.
    last_compacted: Option<(u64, u64)>,
}

/// Compacts the log when that is due or requested, and writes the first snapshot of replicas that are not in it. Ends only when
/// a sync fails.
pub(super) async fn run(shared: Arc<Shared>) -> Result<!, WriteError> {
    let log = &shared.log;
    let mut compactor =
        Compactor { shared: shared.clone(), disk_per_memory: 1.0, page_bytes: 0, last_compacted: None };
    let mut retry_at = Instant::now();
    loop {
        let survey = shared.serving().await.engine.replicas.survey_log();
        if log.take_compaction_request() || Instant::now() >= retry_at && compactor.is_due(survey).await {
            match compactor.compact_and_report(survey).await {
                Err(WriteError::Retryable(error)) => {
                    tracing::warn!(%error, "cannot compact the append-only log");
                    retry_at = Instant::now() + RETRY_DELAY;
                }
                result => result?,
            }
        } else if survey.needs_snapshot {
            log.update_status(|status| status.is_compacting = true);
            log.set_quota(None);
            compactor.write_snapshots().await;
            log.request_sync();
        }
        // If no compaction can help, writers continue in small steps until the disk is nearly full.
        log.set_quota(Some(compactor.sizes(survey).await.quota_bytes().max(SIGNIFICANT_BYTES)));
        log.update_status(|status| status.is_compacting = false);
        tokio::select! {
            biased;
            () = log.signals.compaction.notified() => {}
            () = compactor.shared.activity.sleep(CHECK_INTERVAL) => {}
        }
    }
}

impl Compactor {
    /// Returns the total size of the records queued so far, without this compactor's snapshot pages.
    fn change_bytes(&self) -> u64 {
        self.shared.log.queued_total_bytes().saturating_sub(self.page_bytes)
    }

    fn data_bytes(&self, survey: LogSurvey) -> u64 {
        (survey.memory_bytes as f64 * self.disk_per_memory) as u64 + survey.replicas * REPLICA_BYTES
    }

    async fn sizes(&self, survey: LogSurvey) -> Sizes {
        let writer = self.shared.writer().await;
        Sizes {
            log_bytes: writer.files.size_bytes(),
            data_bytes: self.data_bytes(survey),
            spare_bytes: writer.spare_bytes().saturating_sub(self.shared.log.queued_bytes()),
            segments: writer.files.segment_count(),
        }
    }

    async fn is_due(&self, survey: LogSurvey) -> bool {
        let sizes = self.sizes(survey).await;
        // The data's size is an estimate, so an idle log could otherwise be compacted again and again.
        let has_changed = self.last_compacted != Some((self.change_bytes(), survey.replicas));
        has_changed && sizes.is_compaction_due(self.shared.log.settings())
    }

    async fn compact_and_report(&mut self, survey: LogSurvey) -> Result<(), WriteError> {
        let started_us = self.shared.clock.mono_us();
        self.shared.log.update_status(|status| {
            status.is_compacting = true;
            status.compaction_started_us = Some(started_us);
        });
        let result = self.compact(survey).await;
        let duration_us = self.shared.clock.mono_us() - started_us;
        self.shared.log.update_status(|status| {
            status.compaction_started_us = None;
            status.last_compaction_us = Some(duration_us);
            status.has_compaction_failed = result.is_err();
            if let Ok(size_bytes) = result {
                status.compactions += 1;
                status.base_bytes = size_bytes;
                status.size_bytes = status.size_bytes.min(size_bytes);
            }
        });
        result.map(|size_bytes| {
            tracing::info!(size_bytes, duration_ms = duration_us / 1000, "compacted the append-only log")
        })
    }

    /// Compacts the log, and returns its new size.
    async fn compact(&mut self, survey: LogSurvey) -> Result<u64, WriteError> {
        let shared = self.shared.clone();
        let change_bytes = self.change_bytes();
        self.start_segment(survey).await?;
        shared.log.set_quota(Some(self.sizes(survey).await.quota_bytes()));
        let page_bytes = self.write_snapshots().await;
        self.wait_for_superseded().await;

        let _segments = shared.old_segments.lock().await;
        let mut writer = shared.writer().await;
        debug_assert!(
            !shared.serving().await.engine.replicas.primaries_need_old_segments(),
            "a segment must stay until every primary has a later snapshot"
        );
        writer.flush(&*shared.serving().await, true).await?;
        let deletion = writer.files.drop_old_segments().await?;
        let size_bytes = writer.files.size_bytes();
        drop(writer);
        deletion.await?;
        shared.writer().await.measure_space(&*shared.serving().await).await?;

        let memory_bytes =
            survey.memory_bytes.midpoint(shared.serving().await.engine.replicas.survey_log().memory_bytes);
        if memory_bytes >= SIGNIFICANT_BYTES {
            self.disk_per_memory = page_bytes as f64 / memory_bytes as f64;
        }
        self.last_compacted = Some((change_bytes, survey.replicas));
        Ok(size_bytes)
    }

    async fn start_segment(&self, survey: LogSurvey) -> Result<(), WriteError> {
        let shared = &self.shared;
        let mut writer = shared.writer().await;
        writer.flush(&*shared.serving().await, true).await?;
        if let missing_bytes @ 1.. = self.data_bytes(survey).saturating_sub(writer.usable_bytes()) {
            let missing_mib = missing_bytes.div_ceil(1 << 20);
            return Err(io::Error::other(format!("the disk needs {missing_mib} MiB more free space")).into());
        }
        writer.files.rotate().await?;
        shared.log.begin_generation();
        if planted::active(Bug::SegmentsDeletedEarly) {
            writer.files.drop_old_segments().await?.await?;
        }
        Ok(())
    }

    /// Waits until the old segments are no longer needed as the fallback for a replica whose full sync is incomplete.
    async fn wait_for_superseded(&mut self) {
        let log = self.shared.log.clone();
        let started_at = Instant::now();
        while !log.superseded().is_empty() {
            // The pages of a full sync count against the quota.
            log.set_quota(None);
            sleep(POLL_INTERVAL).await;
            self.write_snapshots().await;
            let serving = self.shared.serving().await;
            let state = serving.meta.published().state;
            for id in log.superseded() {
                // A full sync cannot finish on a full disk, and may never begin on a node that lacks the memory for it.
                let is_stuck = log.is_failing()
                    || started_at.elapsed() > RESYNC_TIMEOUT && !serving.engine.replicas.is_syncing(id);
                if is_stuck && state.partition(id).is_some_and(|partition| partition.primary.is_some()) {
                    log.drop_superseded(id);
                }
            }
        }
    }

    /// Queues the snapshots that replicas need, and returns their size.
    async fn write_snapshots(&mut self) -> u64 {
        let log = self.shared.log.clone();
        let first_page_bytes = self.page_bytes;
        let first_change_bytes = self.change_bytes();
        let mut remaining: Vec<_> = self.shared.serving().await.engine.partitions.count().iter().collect();
        let mut busy = Vec::new();
        let mut pages_in_a_row = 0;
        while let Some(&id) = remaining.last() {
            let serving = self.shared.serving().await;
            match serving.engine.replicas.continue_log_snapshot(id) {
                SnapshotStep::Page(size_bytes) => {
                    self.page_bytes += size_bytes;
                    log.extend_quota(size_bytes);
                }
                SnapshotStep::Syncing => {
                    log.set_quota(None);
                    busy.extend(remaining.pop());
                }
                SnapshotStep::Busy => busy.extend(remaining.pop()),
                // The node has just rejoined and its new engine may have taken the replica, so ignore the old engine's result.
                SnapshotStep::Done if !Arc::ptr_eq(&serving, &self.shared.serving().await) => {}
                SnapshotStep::Done => drop(remaining.pop()),
            }
            if remaining.is_empty()
                && let Some(&next) = busy.last()
            {
                remaining.append(&mut busy);
                // Polling alone would miss the short gaps between long commands.
                let _ = timeout(POLL_INTERVAL, serving.engine.replicas.next_release(next)).await;
            }
            let is_behind = || {
                self.page_bytes - first_page_bytes
                    < PAGE_BYTES_PER_CHANGE_BYTE * self.change_bytes().saturating_sub(first_change_bytes)
            };
            pages_in_a_row += 1;
            if !is_behind() || pages_in_a_row >= MAX_PAGES_IN_A_ROW {
                pages_in_a_row = 0;
                tokio::task::yield_now().await;
            }
            log.wait_until(|| !log.is_congested() && (is_behind() || log.queued_bytes() < MAX_QUEUED_BYTES))
                .await;
        }
        self.page_bytes - first_page_bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn compaction_is_due_at_twice_the_data_or_before_space_runs_out() {
        let settings =
            LogSettings { rewrite_percentage: 100, rewrite_min_bytes: 64 << 20, ..LogSettings::default() };
        for (log_mib, data_mib, spare_mib, segments, is_due) in [
            (63, 1, 9000, 1, false),
            (64, 1, 9000, 1, true),
            (199, 100, 9000, 1, false),
            (200, 100, 9000, 1, true),
            (130, 100, 220, 1, true),
            (110, 100, 220, 1, false),
            (20, 1, 20, 1, true),
            (1, 1, 9000, 33, true),
        ] {
            let sizes = Sizes {
                log_bytes: log_mib << 20,
                data_bytes: data_mib << 20,
                spare_bytes: spare_mib << 20,
                segments,
            };
            assert_eq!(sizes.is_compaction_due(settings), is_due, "{log_mib} {data_mib} {spare_mib}");
            assert!(!sizes.is_compaction_due(LogSettings { rewrite_percentage: 0, ..settings }));
        }
    }
}
