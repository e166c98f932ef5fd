//! Reads and validates the settings that are stored in the cluster metadata.

use crate::{ALL, Access, Scope, Setting};
use predis_meta::{Action, ClusterState, Expect};
use std::time::Duration;

/// Returns the settings of `ctl config`, sorted by name.
pub fn ctl_settings() -> Vec<&'static Setting> {
    let mut rows: Vec<_> = ALL.iter().copied().filter(|row| row.ctl_rule.is_some()).collect();
    rows.sort_by_key(|row| row.name);
    rows
}

/// Returns the setting of `ctl config` called `name`.
///
/// # Errors
/// A message that lists the valid names.
pub fn find_ctl(name: &str) -> Result<&'static Setting, String> {
    let rows = ctl_settings();
    rows.iter().copied().find(|row| row.name == name).ok_or_else(|| {
        let known: Vec<&str> = rows.iter().map(|row| row.name).collect();
        let name: String = name.chars().take(80).collect();
        format!("name: must be one of {}, got {name:?}", known.join(" "))
    })
}

/// Returns the cluster settings that CONFIG SET changes in every mode, in the order in which several are committed.
pub fn cluster_parameters() -> Vec<&'static Setting> {
    let writable = ALL.iter().copied().filter(|row| row.config == Some(Access::Writable));
    writable.filter(|row| row.scope == Scope::Cluster && row.standalone.is_none()).collect()
}

impl Setting {
    /// Validates a value for `ctl config set`.
    ///
    /// # Errors
    /// A message with the name, the rule and the value.
    pub fn check(&self, value: &str) -> Result<(), String> {
        if self.kind.accepts(value) {
            return Ok(());
        }
        let value: String = value.chars().take(80).collect();
        Err(format!("{self}: must be {}, got {value:?}", self.ctl_rule.unwrap_or_default()))
    }

    /// Returns the cluster's value, or `None` if it is not set.
    pub fn stored<'a>(&self, state: &'a ClusterState) -> Option<&'a str> {
        state.config().get(self.name).map(String::as_str)
    }

    /// Returns the cluster's value, or the default if it is not set.
    pub fn value<'a>(&self, state: &'a ClusterState) -> &'a str {
        self.stored(state).or(self.default).unwrap_or_default()
    }

    /// Returns the cluster's value of a duration, or the default if it is unset or invalid.
    pub fn duration(&self, state: &ClusterState) -> Duration {
        self.stored(state)
            .and_then(|text| self.kind.duration(text))
            .unwrap_or_else(|| self.default_duration())
    }

    /// Returns the default of a duration.
    pub fn default_duration(&self) -> Duration {
        self.default.and_then(|text| self.kind.duration(text)).unwrap_or_default()
    }

    /// Returns the cluster's value as CONFIG GET shows it, or the default if it is unset or invalid.
    pub fn normalized(&self, state: &ClusterState) -> String {
        self.kind.normalize(self.value(state)).unwrap_or_else(|_| self.normalized_default())
    }

    /// Returns the default as CONFIG GET shows it.
    pub fn normalized_default(&self) -> String {
        self.default_number().map(|number| self.kind.format(number)).unwrap_or_default()
    }

    /// Returns the action that gives the cluster a normalized `value`, or `None` if it has that value.
    pub fn action_to_set(&self, state: &ClusterState, value: &str) -> Option<Action> {
        (self.normalized(state) != value).then(|| Action::SetConfig {
            key: self.name.to_owned(),
            value: (value != self.normalized_default()).then(|| value.to_owned()),
            expect: Expect::Any,
        })
    }
}
