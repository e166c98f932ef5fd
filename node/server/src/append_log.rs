//! The cluster settings of the append-only log, under Redis's names, and the log's state as clients see it.
//!
//! The engine applies a setting a moment after the cluster metadata has it. Clients must not notice that, so this module takes
//! from the metadata whether the log is on.

use crate::NodeContext;
use crate::standalone::directives::{parse_choice, parse_integer};
use crate::tunables::parse_memory_size;
use predis_engine::{ChangePosition, LogSettings, LogStatus, SyncPolicy};
use predis_meta::{Action, ClusterState, Expect, HOLDERS_VERSION};
use predis_types::parse_size;
use std::time::Duration;

/// How often [`sync_all`] checks whether the log has been synced.
const SYNC_POLL_INTERVAL: Duration = Duration::from_millis(10);

/// One cluster setting of the log.
#[derive(Clone, Copy, Debug)]
pub struct LogParameter {
    /// Its name in the cluster metadata, in CONFIG and in `redis.conf`.
    pub name: &'static str,
    /// Its value if it is not set.
    pub default: &'static str,
    parse: fn(&str) -> Result<String, String>,
}

/// Whether the log is on.
pub const APPENDONLY: LogParameter = LogParameter {
    name: "appendonly",
    default: "no",
    parse: |value| {
        parse_keyword(value, ["yes", "no"]).map_err(|_| "argument must be 'yes' or 'no'".to_owned())
    },
};

/// When the log is synced to disk.
pub const APPENDFSYNC: LogParameter = LogParameter {
    name: "appendfsync",
    default: "everysec",
    parse: |value| parse_keyword(value, ["everysec", "always", "no"]),
};

/// The size below which the log is not compacted automatically.
pub const REWRITE_MIN_SIZE: LogParameter =
    LogParameter { name: "auto-aof-rewrite-min-size", default: "64mb", parse: parse_min_size };

/// The growth at which the log is compacted automatically.
pub const REWRITE_PERCENTAGE: LogParameter = LogParameter {
    name: "auto-aof-rewrite-percentage",
    default: "100",
    parse: |value| parse_integer(value.as_bytes(), 0..=i32::MAX).map(|percentage| percentage.to_string()),
};

/// All settings, in the order in which several are changed. `appendonly` is last, so that a log begins under the others.
pub(crate) const LOG_PARAMETERS: [LogParameter; 4] =
    [APPENDFSYNC, REWRITE_MIN_SIZE, REWRITE_PERCENTAGE, APPENDONLY];

impl LogParameter {
    /// Returns `value` as CONFIG GET shows it: a keyword in lowercase, or a number without a unit.
    ///
    /// # Errors
    /// What a valid value looks like, in Redis's words.
    pub fn normalize(&self, value: &str) -> Result<String, String> {
        (self.parse)(value)
    }

    /// Returns the normalized default.
    pub(crate) fn default_value(&self) -> String {
        self.normalize(self.default).expect("the default is valid")
    }

    /// Returns the cluster's normalized value.
    pub(crate) fn value(&self, state: &ClusterState) -> String {
        let stored = state.config().get(self.name).and_then(|value| self.normalize(value).ok());
        stored.unwrap_or_else(|| self.default_value())
    }

    /// Returns the action that gives the cluster a normalized `value`, or `None` if it has that value.
    pub(crate) fn action_to_set(&self, state: &ClusterState, value: &str) -> Option<Action> {
        (self.value(state) != value).then(|| Action::SetConfig {
            key: self.name.to_owned(),
            value: (value != self.default_value()).then(|| value.to_owned()),
            expect: Expect::Any,
        })
    }
}

fn parse_keyword<const N: usize>(value: &str, keywords: [&str; N]) -> Result<String, String> {
    parse_choice(value.as_bytes(), &keywords.map(|keyword| (keyword, keyword))).map(str::to_owned)
}

/// Parses a size with Redis's units, or with those of the other cluster settings.
fn parse_min_size(value: &str) -> Result<String, String> {
    let bytes = parse_memory_size(value).or_else(|| parse_size(value).ok());
    match i64::try_from(bytes.ok_or("argument must be a memory value")?) {
        Ok(bytes) => Ok(bytes.to_string()),
        Err(_) => Err(format!("argument must be between 0 and {} inclusive", i64::MAX)),
    }
}

/// Returns the settings that the engine has to apply.
pub fn settings(state: &ClusterState) -> LogSettings {
    LogSettings {
        is_enabled: is_enabled(state),
        sync: match APPENDFSYNC.value(state).as_str() {
            "always" => SyncPolicy::Always,
            "no" => SyncPolicy::No,
            _ => SyncPolicy::EverySecond,
        },
        rewrite_percentage: REWRITE_PERCENTAGE.value(state).parse().unwrap_or_default(),
        rewrite_min_bytes: REWRITE_MIN_SIZE.value(state).parse().unwrap_or_default(),
    }
}

/// Returns true if the cluster has the log turned on.
pub fn is_enabled(state: &ClusterState) -> bool {
    state.config().get(APPENDONLY.name).is_some_and(|value| value == "yes")
        && state.metadata_version() >= HOLDERS_VERSION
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
pub fn status(context: &NodeContext) -> LogStatus {
    let is_enabled = is_enabled(&context.meta.published().state);
    let mut status = context.engine.log.status();
    status.is_compacting |= is_enabled && !status.is_enabled;
    status.is_enabled = is_enabled;
    status
}

/// Starts a compaction of this node's log. Returns false if the log is off, or if one is in progress.
pub(crate) fn start_compaction(context: &NodeContext) -> bool {
    let status = status(context);
    status.is_enabled && !status.is_compacting && context.engine.log.request_compaction()
}

/// Waits until this node could recover from its log all that it has written as a primary. Returns at once if the log is off.
///
/// # Errors
/// Why the log cannot be written.
pub async fn sync_all(context: &NodeContext) -> Result<(), String> {
    let replication = &context.engine.replication;
    let partitions = context.engine.partitions.count();
    let mut unsynced: Vec<_> =
        partitions.iter().filter_map(|id| Some((id, replication.last_change(id)?))).collect();
    loop {
        unsynced.retain(|&(id, ChangePosition { epoch, sequence })| {
            replication.sync_count(id, epoch, sequence).is_some_and(|synced| !synced.is_local)
        });
        let status = status(context);
        if !status.is_enabled || (unsynced.is_empty() && !status.is_compacting) {
            return Ok(());
        }
        if let Some(error) = status.write_error {
            return Err(error);
        }
        context.engine.log.request_sync();
        tokio::time::sleep(SYNC_POLL_INTERVAL).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_normalized() {
        assert_eq!(
            LOG_PARAMETERS.map(|parameter| parameter.default_value()),
            ["everysec", "67108864", "100", "no"]
        );
        for (parameter, value, normalized) in [
            (APPENDONLY, "YES", "yes"),
            (APPENDFSYNC, "Always", "always"),
            (REWRITE_MIN_SIZE, "0", "0"),
            (REWRITE_MIN_SIZE, "2KiB", "2048"),
            (REWRITE_PERCENTAGE, "0", "0"),
        ] {
            assert_eq!(parameter.normalize(value).unwrap(), normalized);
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
            assert_eq!(parameter.normalize(value).unwrap_err(), reason);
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
