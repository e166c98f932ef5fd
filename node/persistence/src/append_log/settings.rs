//! Reads the cluster settings of the append-only log, and reports the log's state as clients see it.
//!
//! The engine applies a setting a moment after the cluster metadata has it. Clients must not notice that, so this module takes
//! from the metadata whether the log is on.

use crate::NodeStorage;
use predis_engine::{ChangePosition, LogSettings, LogStatus, SyncPolicy};
use predis_io::Pending;
use predis_meta::{ClusterState, HOLDERS_VERSION};
use predis_settings::{APPENDFSYNC, APPENDONLY, REWRITE_MIN_SIZE, REWRITE_PERCENTAGE};
use std::time::Duration;

/// How often [`sync_all`] checks whether the log has been synced.
const SYNC_POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Returns the settings that the engine has to apply.
pub fn settings(state: &ClusterState) -> LogSettings {
    LogSettings {
        is_enabled: is_enabled(state),
        sync: match APPENDFSYNC.normalized(state).as_str() {
            "always" => SyncPolicy::Always,
            "no" => SyncPolicy::No,
            _ => SyncPolicy::EverySecond,
        },
        rewrite_percentage: REWRITE_PERCENTAGE.normalized(state).parse().unwrap_or_default(),
        rewrite_min_bytes: REWRITE_MIN_SIZE.normalized(state).parse().unwrap_or_default(),
    }
}

/// Returns true if the cluster has the log turned on.
pub fn is_enabled(state: &ClusterState) -> bool {
    APPENDONLY.value(state) == "yes" && state.metadata_version() >= HOLDERS_VERSION
}

/// Checks that a cluster at metadata version `level` can honour the normalized `value` of the setting `name`. Recovery from the
/// log depends on the metadata's record of each partition's last holders.
///
/// # Errors
/// The reason, if it cannot.
pub fn ensure_supported(level: u32, name: &str, value: &str) -> Result<(), String> {
    if name == APPENDONLY.name && value == "yes" && level < HOLDERS_VERSION {
        return Err(format!(
            "the append-only log needs metadata version {HOLDERS_VERSION}, but the cluster has {level}: upgrade all \
             nodes first"
        ));
    }
    Ok(())
}

/// Returns the state of this node's log. A log that the engine has yet to turn on counts as enabled and in its first compaction.
pub fn status(serving: &NodeStorage) -> LogStatus {
    let is_enabled = is_enabled(&serving.meta.published().state);
    let mut status = serving.engine.log.status();
    status.is_compacting |= is_enabled && !status.is_enabled;
    status.is_enabled = is_enabled;
    status
}

/// Starts a compaction of this node's log. Returns false if the log is off, or if one is in progress.
pub fn start_compaction(serving: &NodeStorage) -> bool {
    let status = status(serving);
    status.is_enabled && !status.is_compacting && serving.engine.log.request_compaction()
}

/// Waits until this node could recover from its log all that it has written as a primary. Returns at once if the log is off.
///
/// # Errors
/// Why the log cannot be written.
pub(crate) fn sync_all(serving: &NodeStorage) -> Pending<'_, Result<(), String>> {
    Box::pin(async move {
        let replication = &serving.engine.replication;
        let partitions = serving.engine.partitions.count();
        let mut unsynced: Vec<_> =
            partitions.iter().filter_map(|id| Some((id, replication.last_change(id)?))).collect();
        loop {
            unsynced.retain(|&(id, ChangePosition { epoch, sequence })| {
                replication.sync_count(id, epoch, sequence).is_some_and(|synced| !synced.is_local)
            });
            let status = status(serving);
            if !status.is_enabled || (unsynced.is_empty() && !status.is_compacting) {
                return Ok(());
            }
            if let Some(error) = status.write_error {
                return Err(error);
            }
            serving.engine.log.request_sync();
            tokio::time::sleep(SYNC_POLL_INTERVAL).await;
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_normalized() {
        assert_eq!(
            predis_settings::cluster_parameters()
                .iter()
                .map(|row| row.normalized_default())
                .collect::<Vec<_>>(),
            ["everysec", "67108864", "100", "no", "5000"]
        );
        for (parameter, value, normalized) in [
            (APPENDONLY, "YES", "yes"),
            (APPENDFSYNC, "Always", "always"),
            (REWRITE_MIN_SIZE, "0", "0"),
            (REWRITE_MIN_SIZE, "2KiB", "2048"),
            (REWRITE_PERCENTAGE, "0", "0"),
        ] {
            assert_eq!(parameter.kind.normalize(value).unwrap(), normalized);
        }
    }

    #[test]
    fn invalid_values_get_the_errors_of_redis() {
        for (parameter, value, reason) in [
            (APPENDONLY, "1", "argument must be 'yes' or 'no'"),
            (APPENDFSYNC, "", "argument(s) must be one of the following: everysec, always, no"),
            (REWRITE_MIN_SIZE, "-1", "argument must be a memory value"),
            (
                REWRITE_MIN_SIZE,
                "18446744073709551615",
                "argument must be between 0 and 9223372036854775807 inclusive",
            ),
            (REWRITE_PERCENTAGE, "-1", "argument must be between 0 and 2147483647 inclusive"),
            (REWRITE_PERCENTAGE, "x", "argument couldn't be parsed into an integer"),
        ] {
            assert_eq!(parameter.kind.normalize(value).unwrap_err(), reason);
        }
    }

    #[test]
    fn only_turning_the_log_on_needs_upgraded_nodes() {
        assert!(ensure_supported(6, "appendonly", "yes").unwrap_err().contains("upgrade all nodes"));
        assert!(ensure_supported(7, "appendonly", "yes").is_ok());
        assert!(ensure_supported(6, "appendonly", "no").is_ok());
        assert!(ensure_supported(6, "require-auth", "yes").is_ok());
    }
}
