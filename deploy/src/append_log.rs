//! The options `--appendonly` and `--appendfsync`.
//!
//! Both are cluster settings, which an operator may also change with `predis ctl config set`. Each request is therefore
//! applied once, so that a later run without the flags does not undo the operator's change.

use serde::{Deserialize, Serialize};

/// When the nodes sync the append-only log to disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum SyncPolicy {
    /// Before the reply to a write.
    Always,
    /// About once a second.
    #[serde(rename = "everysec")]
    EverySecond,
    /// Every 30 seconds.
    No,
}

/// Values for the cluster settings of the same names. `None` leaves a setting as it is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogSettings {
    /// Whether the log is on.
    pub appendonly: Option<bool>,
    /// When the log is synced.
    pub appendfsync: Option<SyncPolicy>,
}

impl LogSettings {
    /// Fills the missing values from `earlier`.
    fn or(self, earlier: LogSettings) -> LogSettings {
        LogSettings {
            appendonly: self.appendonly.or(earlier.appendonly),
            appendfsync: self.appendfsync.or(earlier.appendfsync),
        }
    }

    /// Returns each value as `NAME=VALUE`. The policy comes first, so that a new log never runs under another one.
    fn assignments(self) -> Vec<&'static str> {
        let policy = self.appendfsync.map(|policy| match policy {
            SyncPolicy::Always => "appendfsync=always",
            SyncPolicy::EverySecond => "appendfsync=everysec",
            SyncPolicy::No => "appendfsync=no",
        });
        let switch = self.appendonly.map(|is_on| if is_on { "appendonly=yes" } else { "appendonly=no" });
        policy.into_iter().chain(switch).collect()
    }
}

/// What a deployment remembers about its append-only log.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogOptions {
    /// The values that were requested and have not reached the cluster yet.
    pending: LogSettings,
    /// The values that were last applied.
    applied: LogSettings,
    /// The ID of the cluster, or of the CloudFormation stack, that they were applied to.
    applied_to: Option<String>,
    /// Whether disks are sized for the log. It is never cleared, because a run replaces nodes before it turns the log off.
    pub(crate) is_space_reserved: bool,
}

impl LogOptions {
    /// Records the flags of a run. The next run that reaches the cluster applies them.
    pub fn request(&mut self, settings: LogSettings) {
        self.pending = settings.or(self.pending);
        self.is_space_reserved |= settings.appendonly == Some(true);
    }

    /// Returns true if neither flag has been used.
    pub(crate) fn is_unused(&self) -> bool {
        *self == LogOptions::default()
    }

    /// Returns true if a request has not reached the cluster yet.
    pub(crate) fn is_pending(&self) -> bool {
        self.pending != LogSettings::default()
    }

    /// Calls `set` with the `NAME=VALUE` assignments that are due, if there are any, and returns them. A cluster that was
    /// recreated from the folder also gets the earlier values.
    ///
    /// A request that fails is dropped. Otherwise, an image without the log would fail every later run.
    pub(crate) fn apply<E>(
        &mut self,
        cluster_id: &str,
        set: impl FnOnce(&[&str]) -> Result<(), E>,
    ) -> Result<Vec<&'static str>, E> {
        let pending = std::mem::take(&mut self.pending);
        let merged = pending.or(self.applied);
        let due = if self.applied_to.as_deref() == Some(cluster_id) { pending } else { merged };
        let assignments = due.assignments();
        if !assignments.is_empty() {
            set(&assignments)?;
            self.applied = merged;
            self.applied_to = Some(cluster_id.to_owned());
        }
        Ok(assignments)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ON: LogSettings = LogSettings { appendonly: Some(true), appendfsync: None };
    const ALWAYS: LogSettings = LogSettings { appendonly: None, appendfsync: Some(SyncPolicy::Always) };

    /// Returns what is sent to the cluster.
    fn apply(options: &mut LogOptions, cluster_id: &str) -> Option<String> {
        let mut sent = None;
        let applied = options.apply(cluster_id, |assignments| {
            sent = Some(assignments.join(" "));
            Ok::<(), ()>(())
        });
        applied.unwrap();
        sent
    }

    #[test]
    fn a_run_sets_only_the_flags_that_it_was_given() {
        let mut options = LogOptions::default();
        options.request(ON);
        assert_eq!(apply(&mut options, "a").unwrap(), "appendonly=yes");
        options.request(LogSettings::default());
        assert_eq!(apply(&mut options, "a"), None);
        options.request(ALWAYS);
        assert_eq!(apply(&mut options, "a").unwrap(), "appendfsync=always");
        options.request(ON);
        assert_eq!(apply(&mut options, "a").unwrap(), "appendonly=yes", "an operator may have turned it off");
    }

    #[test]
    fn a_recreated_cluster_gets_the_remembered_values() {
        let mut options = LogOptions::default();
        options.request(ON);
        options.request(ALWAYS);
        for cluster_id in ["a", "b"] {
            assert_eq!(apply(&mut options, cluster_id).unwrap(), "appendfsync=always appendonly=yes");
            assert_eq!(apply(&mut options, cluster_id), None);
        }
    }

    #[test]
    fn a_rejected_request_does_not_fail_later_runs() {
        let mut options = LogOptions::default();
        options.request(ON);
        assert_eq!(options.apply("a", |_| Err("unknown setting")), Err("unknown setting"));
        assert_eq!(apply(&mut options, "a"), None);
    }
}
