//! Watching a cluster: incidents, forecasts, remediation, exporters, and the console.
//!
//! ```text
//!   Snapshot --> Signals --> History --> forecasts, ROI --> console
//!                   '--> Detector --> Incidents, with causes --> Rules --> admin API; exporters
//! ```
//! Reaches a cluster by its admin API, and knows nothing of a node's insides.

mod causes;
mod config;
mod console;
mod detector;
mod export;
pub mod forecast;
mod history;
mod incidents;
mod remediation;
mod roi;
mod rules;
mod signals;
mod snapshot;
mod watch;

pub use config::Config;
pub use detector::anomalies;
pub use snapshot::Cluster;
pub use watch::Ops;

/// Seconds since the Unix epoch.
fn now() -> f64 {
    std::time::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs_f64()
}

fn utc(at: f64, format: &str) -> String {
    chrono::DateTime::from_timestamp(at as i64, 0).unwrap_or_default().format(format).to_string()
}

/// The value that this share of them does not exceed.
fn quantile(mut values: Vec<f64>, share: f64) -> Option<f64> {
    values.sort_by(f64::total_cmp);
    values.get(((values.len() as f64 * share) as usize).min(values.len().checked_sub(1)?)).copied()
}

/// The median time from one point to the next.
fn usual_step(points: &[(f64, f64)]) -> Option<f64> {
    quantile(points.windows(2).map(|pair| pair[1].0 - pair[0].0).collect(), 0.5)
}

/// Three digits for people.
fn short(value: f64) -> String {
    let (scale, unit) = [(1e12, "T"), (1e9, "G"), (1e6, "M"), (1e3, "k")]
        .into_iter()
        .find(|(scale, _)| value.abs() >= *scale)
        .unwrap_or((1.0, ""));
    let value = value / scale + 0.0;
    let decimals =
        if value.fract() == 0.0 { 0 } else { (2.0 - value.abs().log10().floor()).clamp(0.0, 3.0) as usize };
    format!("{value:.decimals$}{unit}")
}
