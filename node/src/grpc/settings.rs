//! The dynamic settings: what the whole cluster agrees on and operators change while it runs.
//!
//! One row a setting. What a setting does is for whoever obeys it.

use crate::agent::{
    ANYBODY, BUSY_TIMEOUT, COPY_RATE, DRIFT_THRESHOLDS, EVICT_FOR_MOVES, MAX_STALENESS, MIN_IN_SYNC,
    MODEL_SIGNERS,
};
use crate::durations;
use crate::links::{MOST_ROUND_TRIP_MS, ROUND_TRIP};
use crate::regions::{HOME_REGION, MOST_REGION_COPIES, NO_HOME, REGION_COPIES};
use crate::supervisor::LOST_AFTER;
use predis_access::REQUIRE_AUTH;
use predis_meta::limits;
use predis_model::drift::Thresholds;
use predis_types::parse_size;
use tonic::Status;

/// One setting.
pub(super) struct Setting {
    pub(super) name: &'static str,
    /// Its value when none was set.
    pub(super) default: &'static str,
    /// What a value must look like.
    pub(super) rule: &'static str,
    pub(super) summary: &'static str,
    accepts: fn(&str) -> bool,
}

/// All of them, by name.
pub(super) const SETTINGS: [Setting; 14] = [
    Setting {
        name: BUSY_TIMEOUT,
        default: "60s",
        rule: "a duration from 1s, such as 60s or 5m",
        summary: "How long one command may occupy a partition before the partition fails over.",
        accepts: |value| durations::parse(value).is_some_and(|limit| limit.as_secs() >= 1),
    },
    Setting {
        name: COPY_RATE,
        default: "none",
        rule: "none or a size from 64kb, such as 50mb",
        summary: "How many bytes a second each node sends in pages of copies, at most.",
        accepts: |value| value == "none" || parse_size(value).is_ok_and(|bytes| bytes >= 64 << 10),
    },
    Setting {
        name: DRIFT_THRESHOLDS,
        default: Thresholds::DEFAULT,
        rule: Thresholds::RULE,
        summary: "From which change of the traffic on each test of drift votes, and how many must.",
        accepts: |value| value.parse::<Thresholds>().is_ok(),
    },
    Setting {
        name: EVICT_FOR_MOVES,
        default: "auto",
        rule: "auto, yes or no",
        summary: "Whether keys are evicted to make room for a replica; auto is only in a full cache, never for a drain.",
        accepts: |value| matches!(value, "auto" | "yes" | "no"),
    },
    Setting {
        name: HOME_REGION,
        default: NO_HOME,
        rule: "none or the name of a region",
        summary: "The region of primaries and of the copies that are waited for; none is anywhere.",
        accepts: |value| limits::name(HOME_REGION, value).is_ok(),
    },
    Setting {
        name: LOST_AFTER,
        default: "10s",
        rule: "a duration, such as 0, 10s or 5m",
        summary: "How long a partition of async tenants waits for its last holder before it restarts without it.",
        accepts: |value| durations::parse(value).is_some(),
    },
    Setting {
        name: MAX_STALENESS,
        default: "none",
        rule: "none or 1 to 86400000",
        summary: "By how many milliseconds READONLY reads from a copy may be behind.",
        accepts: |value| value == "none" || matches!(value.parse(), Ok(1..=86_400_000)),
    },
    Setting {
        name: MIN_IN_SYNC,
        default: "auto",
        rule: "auto or 1 to 5",
        summary: "How many copies must be in sync for writes under quorum; auto is more than half.",
        accepts: |value| value == "auto" || matches!(value.parse(), Ok(1..=5)),
    },
    Setting {
        name: MODEL_SIGNERS,
        default: ANYBODY,
        rule: "any or keys of 64 hexadecimal digits, with commas between",
        summary: "Whose models are taken: the Ed25519 keys that sign them.",
        accepts: |value| {
            let is_key = |key: &str| {
                key.len() == 64 && key.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'))
            };
            value == ANYBODY || value.split(',').all(|key| is_key(key.trim()))
        },
    },
    Setting {
        name: predis_server::PROXY_DISCONNECT,
        default: "no",
        rule: "yes or no",
        summary: "Whether the proxy endpoint ends a connection in place of an error that a failover causes.",
        accepts: |value| matches!(value, "yes" | "no"),
    },
    Setting {
        name: REGION_COPIES,
        default: "0",
        rule: "0 to 2",
        summary: "How many copies of everything each region but the home holds, that nobody waits for.",
        accepts: |value| matches!(value.parse(), Ok(0..=MOST_REGION_COPIES)),
    },
    Setting {
        name: REQUIRE_AUTH,
        default: "no",
        rule: "yes or no",
        summary: "Whether clients and operators must authenticate; no makes everybody an admin.",
        accepts: |value| matches!(value, "yes" | "no"),
    },
    Setting {
        name: ROUND_TRIP,
        default: "0",
        rule: "0 to 500, and not less than before",
        summary: "The longest round trip that members judge by, in milliseconds, once they start again.",
        accepts: |value| matches!(value.parse(), Ok(0..=MOST_ROUND_TRIP_MS)),
    },
    Setting {
        name: crate::saving::SAVE,
        default: "stop",
        rule: "no, stop or a number of seconds",
        summary: "When nodes write keys to their disks: never, at a planned stop, or also so often.",
        accepts: |value| matches!(value, "no" | "stop") || matches!(value.parse::<u32>(), Ok(1..)),
    },
];

impl Setting {
    /// The setting of this name.
    pub(super) fn named(name: &str) -> Result<&'static Setting, Status> {
        SETTINGS.iter().find(|setting| setting.name == name).ok_or_else(|| {
            let known: Vec<&str> = SETTINGS.iter().map(|setting| setting.name).collect();
            let name: String = name.chars().take(80).collect();
            Status::not_found(format!("name: must be one of {}, got {name:?}", known.join(" ")))
        })
    }

    /// Refuses what cannot be its value.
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
    fn defaults_are_accepted_and_names_are_sorted() {
        assert!(SETTINGS.is_sorted_by_key(|setting| setting.name));
        for setting in &SETTINGS {
            assert!((setting.accepts)(setting.default), "{}", setting.name);
            let refused = setting.check("\u{1f419}").unwrap_err();
            assert!(refused.message().contains(setting.rule) && refused.message().contains(setting.name));
        }
    }
}
