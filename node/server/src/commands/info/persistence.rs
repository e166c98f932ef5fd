//! The `persistence` section of INFO: this node's snapshots and append-only log, under the names of Redis's RDB and AOF fields.

use super::{Fields, Request};
use predis_engine::{LoadProgress, LogStatus};
use predis_persistence::append_log;
use predis_persistence::saving::{self, SnapshotTimes};

/// Writes the `persistence` section.
pub(super) fn write(request: &Request<'_>, fields: &mut Fields) {
    let context = &request.server.context;
    // The number of changes covers all tenants, so it is hidden from users without cluster scope.
    let effects = request.has_cluster_scope().then(|| context.engine.replication.total_effects());
    let status = saving::status(&request.server.storage);
    let is_loading = if context.is_standalone() { request.server.is_loading() } else { status.is_loading };
    fields.put("loading", u8::from(is_loading));
    fields.put("rdb_bgsave_in_progress", u8::from(status.is_in_progress));
    fields.put("rdb_last_save_time", status.last_save_s);
    fields.put("rdb_last_bgsave_status", outcome(status.has_failed));
    let SnapshotTimes { succeeded, started_us, last_duration_us } = status.times;
    fields.put("rdb_saves", succeeded);
    fields.put("rdb_last_bgsave_time_sec", seconds(last_duration_us));
    fields.put(
        "rdb_current_bgsave_time_sec",
        seconds(started_us.map(|us| context.clock.mono_us().saturating_sub(us))),
    );
    if let Some(effects) = effects {
        fields.put("rdb_changes_since_last_save", effects.saturating_sub(status.effects_at_last_save));
    }
    fields.put("async_loading", 0);

    let log = append_log::status(&request.server.storage);
    log_state(&log, context.clock.mono_us(), fields);
    // The log's sizes cover all tenants too.
    if !request.has_cluster_scope() {
        return;
    }
    if log.is_enabled {
        log_sizes(&log, fields);
    }
    if let Some(progress) = log.loading {
        load_progress(progress, context.clock.wall_ms() / 1000, fields);
    }
}

fn seconds(duration_us: Option<u64>) -> i64 {
    duration_us.map_or(-1, |us| (us / 1_000_000) as i64)
}

fn outcome(has_failed: bool) -> &'static str {
    if has_failed { "err" } else { "ok" }
}

/// Writes the fields that Redis has even while the log is off. `now_us` is a time of the monotonic clock.
fn log_state(log: &LogStatus, now_us: u64, fields: &mut Fields) {
    let running_us = log.compaction_started_us.map_or(0, |started_us| now_us.saturating_sub(started_us));
    fields.put("aof_enabled", u8::from(log.is_enabled));
    fields.put("aof_rewrite_in_progress", u8::from(log.is_compacting));
    // A compaction counts as in progress as soon as it is requested.
    fields.put("aof_rewrite_scheduled", 0);
    fields.put("aof_last_rewrite_time_sec", seconds(log.last_compaction_us));
    fields.put("aof_current_rewrite_time_sec", seconds(log.is_compacting.then_some(running_us)));
    fields.put("aof_last_bgrewrite_status", outcome(log.has_compaction_failed));
    fields.put("aof_rewrites", log.compactions);
    fields.put("aof_last_write_status", outcome(log.write_error.is_some()));
    // Compaction does not fork, so no page is copied on write.
    fields.put("aof_last_cow_size", 0);
}

/// Writes the fields that Redis has only while the log is on.
fn log_sizes(log: &LogStatus, fields: &mut Fields) {
    fields.put("aof_current_size", log.size_bytes);
    fields.put("aof_base_size", log.base_bytes);
    fields.put("aof_pending_rewrite", 0);
    fields.put("aof_buffer_length", log.queued_bytes);
    fields.put("aof_delayed_fsync", log.delayed_syncs);
}

/// Writes how much of the log has been loaded. `now_s` is the Unix time.
fn load_progress(progress: LoadProgress, now_s: u64, fields: &mut Fields) {
    let LoadProgress { started_s, loaded_bytes, total_bytes } = progress;
    let percentage = 100.0 * loaded_bytes as f64 / total_bytes.max(1) as f64;
    let remaining_bytes = total_bytes.saturating_sub(loaded_bytes);
    let eta_s = now_s.saturating_sub(started_s).saturating_mul(remaining_bytes).checked_div(loaded_bytes);
    fields.put("loading_start_time", started_s);
    fields.put("loading_total_bytes", total_bytes);
    fields.put("loading_loaded_bytes", loaded_bytes);
    fields.put("loading_loaded_perc", format_args!("{percentage:.2}"));
    // As in Redis, the estimate is 1 while there is nothing to base it on.
    fields.put("loading_eta_seconds", eta_s.unwrap_or(0).max(1));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_end_of_loading_is_estimated_from_the_rate_so_far() {
        for (loaded_bytes, total_bytes, percentage, eta_s) in [(100, 400, "25.00", 30), (0, 0, "0.00", 1)] {
            let mut fields = Fields::default();
            load_progress(LoadProgress { started_s: 50, loaded_bytes, total_bytes }, 60, &mut fields);
            let expected = format!("loading_loaded_perc:{percentage}\r\nloading_eta_seconds:{eta_s}\r\n");
            assert!(fields.0.ends_with(&expected), "{}", fields.0);
        }
    }
}
