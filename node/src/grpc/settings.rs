//! The table of cluster settings, which are stored in the cluster metadata and can be changed at run time.
//!
//! This module only describes and validates them. Each setting takes effect in the module that reads it.

use crate::agent::{
    ANY_SIGNER, BUSY_TIMEOUT, COPY_RATE, DRIFT_THRESHOLDS, MAX_STALENESS, MIN_IN_SYNC, MODEL_SIGNERS,
};
use crate::durations;
use crate::links::{MAX_ROUND_TRIP_MS, ROUND_TRIP};
use crate::redundancy::EVICT_FOR_MOVES;
use predis_access::REQUIRE_AUTH;
use predis_leader::{
    regions::{HOME_REGION, MAX_REGION_COPIES, NO_HOME, REGION_COPIES},
    vacancy::LOST_AFTER,
};
use predis_meta::limits;
use predis_model::drift::Thresholds;
use predis_server::append_log::{APPENDFSYNC, APPENDONLY, REWRITE_MIN_SIZE, REWRITE_PERCENTAGE};
use predis_types::parse_size;
use tonic::Status;

/// The definition of a cluster setting.
pub(super) struct Setting {
    pub(super) name: &'static str,
    /// The value that applies while the setting is unset.
    pub(super) default: &'static str,
    /// A description of the accepted values, for errors and the reference page.
    pub(super) rule: &'static str,
    pub(super) summary: &'static str,
    accepts: fn(&str) -> bool,
}

/// All cluster settings, sorted by name.
pub(super) const SETTINGS: [Setting; 18] = [
    Setting {
        name: APPENDFSYNC.name,
        default: APPENDFSYNC.default,
        rule: "always, everysec or no",
        summary: "When the append-only log is synced to disk: before each write's reply (always), every second \
             (everysec), or every 30 seconds (no).",
        accepts: |value| matches!(value, "always" | "everysec" | "no"),
    },
    Setting {
        name: APPENDONLY.name,
        default: APPENDONLY.default,
        rule: "yes or no",
        summary: "Whether every node records writes in an append-only log, from which it recovers after a crash.",
        accepts: |value| matches!(value, "yes" | "no"),
    },
    Setting {
        name: REWRITE_MIN_SIZE.name,
        default: REWRITE_MIN_SIZE.default,
        rule: "a size, such as 64mb",
        summary: "The size below which a node's append-only log is not compacted automatically.",
        accepts: |value| REWRITE_MIN_SIZE.normalize(value).is_ok(),
    },
    Setting {
        name: REWRITE_PERCENTAGE.name,
        default: REWRITE_PERCENTAGE.default,
        rule: "0 to 2147483647",
        summary: "The percentage by which a node's append-only log may outgrow its compacted size before it is \
             compacted again; 0 turns automatic compaction off.",
        accepts: |value| REWRITE_PERCENTAGE.normalize(value).is_ok(),
    },
    Setting {
        name: BUSY_TIMEOUT,
        default: "60s",
        rule: "a duration of at least 1s, such as 60s or 5m",
        summary: "How long one command may block a partition before the partition fails over.",
        accepts: |value| durations::parse(value).is_some_and(|limit| limit.as_secs() >= 1),
    },
    Setting {
        name: COPY_RATE,
        default: "none",
        rule: "none or a size of at least 64kb, such as 50mb",
        summary: "The maximum number of bytes per second that each node sends for full syncs.",
        accepts: |value| value == "none" || parse_size(value).is_ok_and(|bytes| bytes >= 64 << 10),
    },
    Setting {
        name: DRIFT_THRESHOLDS,
        default: Thresholds::DEFAULT,
        rule: Thresholds::RULE,
        summary: "The threshold at which each drift test votes that the traffic has changed, and the number of \
             votes needed.",
        accepts: |value| value.parse::<Thresholds>().is_ok(),
    },
    Setting {
        name: EVICT_FOR_MOVES,
        default: "auto",
        rule: "auto, yes or no",
        summary: "Whether keys are evicted to make room for a new replica; auto evicts only in a full cache, and \
             never for a drain.",
        accepts: |value| matches!(value, "auto" | "yes" | "no"),
    },
    Setting {
        name: HOME_REGION,
        default: NO_HOME,
        rule: "none or the name of a region",
        summary: "The region that holds the primaries and the in-sync replicas; none allows any region.",
        accepts: |value| limits::name(HOME_REGION, value).is_ok(),
    },
    Setting {
        name: LOST_AFTER,
        default: "10s",
        rule: "a duration, such as 0, 10s or 5m",
        summary: "How long a partition of async tenants waits for a node that may still have its data before it \
             restarts without that node.",
        accepts: |value| durations::parse(value).is_some(),
    },
    Setting {
        name: MAX_STALENESS,
        default: "none",
        rule: "none or 1 to 86400000",
        summary: "How far, in milliseconds, a replica may lag behind its primary and still serve READONLY reads.",
        accepts: |value| value == "none" || matches!(value.parse(), Ok(1..=86_400_000)),
    },
    Setting {
        name: MIN_IN_SYNC,
        default: "auto",
        rule: "auto or 1 to 5",
        summary: "How many replicas, including the primary, must be in sync for quorum writes; auto is a \
             majority.",
        accepts: |value| value == "auto" || matches!(value.parse(), Ok(1..=5)),
    },
    Setting {
        name: MODEL_SIGNERS,
        default: ANY_SIGNER,
        rule: "any or a comma-separated list of keys of 64 hexadecimal digits",
        summary: "The Ed25519 public keys whose signatures nodes accept on eviction models.",
        accepts: |value| {
            let is_key = |key: &str| {
                key.len() == 64 && key.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'))
            };
            value == ANY_SIGNER || value.split(',').all(|key| is_key(key.trim()))
        },
    },
    Setting {
        name: predis_server::PROXY_DISCONNECT,
        default: "no",
        rule: "yes or no",
        summary: "Whether the proxy endpoint closes the connection instead of returning an error caused by a \
             failover; in standalone mode the default is yes.",
        accepts: |value| matches!(value, "yes" | "no"),
    },
    Setting {
        name: REGION_COPIES,
        default: "0",
        rule: "0 to 2",
        summary: "The number of asynchronous replicas of each partition in every region other than the home \
             region.",
        accepts: |value| matches!(value.parse(), Ok(0..=MAX_REGION_COPIES)),
    },
    Setting {
        name: REQUIRE_AUTH,
        default: "no",
        rule: "yes or no",
        summary: "Whether clients and operators must authenticate; with no, every caller is an admin.",
        accepts: |value| matches!(value, "yes" | "no"),
    },
    Setting {
        name: ROUND_TRIP,
        default: "0",
        rule: "0 to 500, and not less than the current value",
        summary: "The longest expected round trip between members, in milliseconds; each node scales its \
             timeouts to it at its next start.",
        accepts: |value| matches!(value.parse(), Ok(0..=MAX_ROUND_TRIP_MS)),
    },
    Setting {
        name: crate::saving::SAVE,
        default: "stop",
        rule: "no, stop or a number of seconds",
        summary: "When nodes save snapshots: never (no), at a clean stop (stop), or also at this interval in \
             seconds; it does not affect the append-only log.",
        accepts: |value| matches!(value, "no" | "stop") || matches!(value.parse::<u32>(), Ok(1..)),
    },
];

impl Setting {
    /// Looks up a setting by name.
    pub(super) fn named(name: &str) -> Result<&'static Setting, Status> {
        SETTINGS.iter().find(|setting| setting.name == name).ok_or_else(|| {
            let known: Vec<&str> = SETTINGS.iter().map(|setting| setting.name).collect();
            let name: String = name.chars().take(80).collect();
            Status::not_found(format!("name: must be one of {}, got {name:?}", known.join(" ")))
        })
    }

    /// Rejects a value that is invalid for this setting.
    pub(super) fn check(&self, value: &str) -> Result<(), Status> {
        if (self.accepts)(value) {
            return Ok(());
        }
        let value: String = value.chars().take(80).collect();
        Err(Status::invalid_argument(format!("{}: must be {}, got {value:?}", self.name, self.rule)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_reference_page_is_current() {
        let mut table = "| Setting | Accepted values | Default | Meaning |\n|---|---|---|---|\n".to_owned();
        for Setting { name, rule, default, summary, .. } in &SETTINGS {
            table += &format!("| `{name}` | {rule} | `{default}` | {summary} |\n");
        }
        crate::reference_pages::assert_current("cluster-settings.md", &table);
    }

    #[test]
    fn defaults_are_accepted_and_names_are_sorted() {
        assert!(SETTINGS.is_sorted_by_key(|setting| setting.name));
        for setting in &SETTINGS {
            assert!((setting.accepts)(setting.default), "{}", setting.name);
            let error = setting.check("\u{1f419}").unwrap_err();
            assert!(error.message().contains(setting.rule) && error.message().contains(setting.name));
        }
    }
}
