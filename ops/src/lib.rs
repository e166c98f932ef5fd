//! Watches a cluster: the console, incidents, remediation, forecasts and exporters.
//!
//! ```text
//! connection --> snapshot --> measure --> signals --+--> store (history) --> web (JSON) --> the pages in web/
//!                   |                               +--> incident --> rules --> admin API
//!                   +--> learning, rollouts         +--> exporter
//! ```
//! `watch` runs that loop. The crate reaches a cluster only through its admin API and, for `keys`, as a client.

mod audit;
mod config;
mod connection;
mod exporter;
pub mod forecast;
mod incident;
mod keys;
mod latency;
mod learning;
mod markers;
mod measure;
mod metrics;
mod rollouts;
mod savings;
mod series;
mod snapshot;
mod store;
mod watch;
mod web;

pub use config::Config;
pub use incident::anomalies;
pub use series::Point;
pub use snapshot::Cluster;
pub use watch::{OpenError, Ops};
pub use web::access::{
    ConsoleOptions, ConsoleTls, ConsoleTlsError, Grant, HostName, InvalidHostName, LoginFailure,
    PasswordServer, Protection,
};

fn now() -> series::UnixSeconds {
    std::time::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs_f64()
}

/// Formats a time in UTC, with a `strftime` pattern.
fn utc(at: f64, format: &str) -> String {
    chrono::DateTime::from_timestamp(at as i64, 0).unwrap_or_default().format(format).to_string()
}

/// Returns the value that a `share` of `values` do not exceed, or `None` if there are none.
fn quantile(mut values: Vec<f64>, share: f64) -> Option<f64> {
    let index = ((values.len() as f64 * share) as usize).min(values.len().checked_sub(1)?);
    Some(*values.select_nth_unstable_by(index, f64::total_cmp).1)
}
