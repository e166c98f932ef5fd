//! The registry of settings. Each setting is one row in `registry.rs`, which declares the interfaces that it appears on:
//!
//! | the row has | interface | how to read the value |
//! |---|---|---|
//! | `File.key: Type` | flag, environment variable and configuration file | the field of [`File`] |
//! | `.config(..)` | CONFIG in every mode, and `redis.conf` | the server's `Tunables::number` |
//! | `Settings.field: Type` and `.standalone(..)` | CONFIG in standalone mode, and `redis.conf` | the field of [`Settings`] |
//! | `.ctl(..)` | `predis ctl config` | [`Setting::value`] |

mod cluster;
mod declare;
mod file;
mod grammar;
mod registry;
mod setting;
mod standalone;

#[cfg(test)]
mod tests;

pub use cluster::{cluster_parameters, ctl_settings, find_ctl};
pub use file::FileField;
pub use grammar::{Type, parse_memory_size};
pub use registry::*;
pub use setting::{Access, Change, Conf, Harmless, Scope, Setting};
pub use standalone::{
    BindAddress, LogLevel, Password, RdbDialect, RedisPrimary, ReplicaRole, SaveRule, TlsAuthClients,
    TlsProtocols, TlsSettings,
};

/// Returns the parameters that CONFIG has in every mode, once for each of their names.
pub fn parameters() -> impl Iterator<Item = (&'static str, &'static Setting)> {
    let rows = ALL.iter().copied().filter(|row| row.config.is_some());
    rows.flat_map(|row| row.names().map(move |name| (name, row)))
}

/// Returns the entry of [`parameters`] called `name`, ignoring case.
pub fn find_parameter(name: &[u8]) -> Option<(&'static str, &'static Setting)> {
    parameters().find(|(known, _)| known.as_bytes().eq_ignore_ascii_case(name))
}

/// Returns the row called `name`, ignoring case, if it has a field in [`Settings`].
pub fn find_standalone(name: &[u8]) -> Option<&'static Setting> {
    let has_name = |row: &Setting| row.names().any(|known| known.as_bytes().eq_ignore_ascii_case(name));
    ALL.iter().copied().find(|row| row.standalone.is_some() && has_name(row))
}

/// Returns the row for a lowercase directive of `redis.conf`. An exact name takes precedence over a family such as `cluster-*`.
pub fn find_directive(name: &str) -> Option<&'static Setting> {
    let rows = || ALL.iter().copied().filter(|row| row.conf.is_some() || row.is_server_parameter());
    let is_family = |known: &str| known.strip_suffix('*').is_some_and(|prefix| name.starts_with(prefix));
    let exact = rows().find(|row| row.names().any(|known| known == name));
    exact.or_else(|| rows().find(|row| row.names().any(is_family)))
}
