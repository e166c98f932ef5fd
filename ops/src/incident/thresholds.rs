//! The metrics that can open an incident, and how far each must move from its baseline to be harmful.

use crate::series::{Metric, Scope, SeriesId};
use serde::Serialize;

/// A hit ratio has dropped sharply if it is below this share of its baseline.
pub(super) const SHARP_DROP: f64 = 0.7;

/// Below this baseline, a cache is of so little use that a sharp drop does no harm.
const MIN_HIT_RATIO: f64 = 0.05;

/// A condition on a value and its baseline.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Threshold {
    /// The value is below `share` times a baseline of at least `min_baseline`.
    Below { share: f64, min_baseline: f64 },
    /// The value is more than `margin` below the baseline.
    LowerBy { margin: f64 },
    /// The value exceeds `factor` times a baseline of at least `min_baseline` by more than `margin`.
    Above { factor: f64, margin: f64, min_baseline: f64 },
}

pub(super) const SHARP_HIT_RATIO_DROP: Threshold =
    Threshold::Below { share: SHARP_DROP, min_baseline: MIN_HIT_RATIO };

const fn above(factor: f64, margin: f64) -> Threshold {
    Threshold::Above { factor, margin, min_baseline: 0.0 }
}

/// A metric may be listed twice, and is then harmful if either threshold is crossed.
pub(super) const THRESHOLDS: &[(Metric, Threshold)] = &[
    (Metric::Calls, Threshold::Below { share: 0.3, min_baseline: 100.0 }),
    (Metric::Keys, Threshold::Below { share: 0.7, min_baseline: 1000.0 }),
    (Metric::HitRatio, Threshold::LowerBy { margin: 0.1 }),
    (Metric::HitRatio, SHARP_HIT_RATIO_DROP),
    (Metric::TenantHitRatio, SHARP_HIT_RATIO_DROP),
    (Metric::TenantReads, Threshold::Above { factor: 3.0, margin: 200.0, min_baseline: 10.0 }),
    (Metric::HottestKeyShare, above(1.5, 0.15)),
    (Metric::LatencyUs, above(5.0, 40.0)),
    (Metric::AnswerMs, above(4.0, 30.0)),
    (Metric::Connections, above(2.0, 100.0)),
    (Metric::TenantEvictions, above(4.0, 20.0)),
    (Metric::Errors, above(4.0, 5.0)),
    (Metric::OomErrors, above(4.0, 5.0)),
    (Metric::AuthFailures, above(4.0, 5.0)),
    (Metric::QuotaRefusals, above(4.0, 5.0)),
];

impl Threshold {
    pub(super) fn is_crossed(self, value: f64, baseline: f64) -> bool {
        match self {
            Threshold::Below { share, min_baseline } => baseline >= min_baseline && value < share * baseline,
            Threshold::LowerBy { margin } => value < baseline - margin,
            Threshold::Above { factor, margin, min_baseline } => {
                baseline >= min_baseline && value > factor * baseline + margin
            }
        }
    }
}

pub(super) fn thresholds_of(metric: Metric) -> impl Iterator<Item = Threshold> {
    THRESHOLDS.iter().filter(move |(listed, _)| *listed == metric).map(|(_, threshold)| *threshold)
}

pub(super) fn is_watched(metric: Metric) -> bool {
    thresholds_of(metric).next().is_some()
}

pub(super) fn is_harmful(metric: Metric, value: f64, baseline: f64) -> bool {
    thresholds_of(metric).any(|threshold| threshold.is_crossed(value, baseline))
}

/// Returns true if a healthy restart, drain or rollout can briefly make the metric harmful.
pub(super) fn is_disturbed_by_planned_changes(metric: Metric) -> bool {
    use Metric::{AnswerMs, Calls, Connections, Errors, Keys, LatencyUs, TenantEvictions};
    matches!(metric, AnswerMs | Calls | Connections | Errors | Keys | LatencyUs | TenantEvictions)
}

/// The unit of a metric. In JSON, it has the name that the console's formatter uses.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Unit {
    Count,
    PerSecond,
    Ratio,
    Microseconds,
    Milliseconds,
}

impl Unit {
    /// Returns the unit of a metric that is watched, or charted for an incident.
    pub(super) fn of(metric: Metric) -> Unit {
        match metric {
            Metric::Keys | Metric::Connections | Metric::NodesUp => Unit::Count,
            Metric::HitRatio | Metric::TenantHitRatio | Metric::HottestKeyShare => Unit::Ratio,
            Metric::LatencyUs => Unit::Microseconds,
            Metric::AnswerMs => Unit::Milliseconds,
            _ => Unit::PerSecond,
        }
    }

    pub(super) fn format(self, value: f64) -> String {
        match self {
            Unit::Count => abbreviate(value),
            Unit::PerSecond => format!("{}/s", abbreviate(value)),
            Unit::Ratio => format!("{}%", (1000.0 * value).round() / 10.0),
            Unit::Microseconds if value < 1000.0 => format!("{} µs", abbreviate(value)),
            Unit::Microseconds => Unit::Milliseconds.format(value / 1000.0),
            Unit::Milliseconds if value < 1000.0 => format!("{} ms", abbreviate(value)),
            Unit::Milliseconds => format!("{} s", abbreviate(value / 1000.0)),
        }
    }
}

/// Returns the name for people of a series that is watched, or charted for an incident.
pub(super) fn label(series: &SeriesId) -> String {
    let name = match series.metric {
        Metric::AnswerMs => "Response time",
        Metric::AuthFailures => "Failed logins",
        Metric::Calls => "Commands",
        Metric::Connections => "Connections",
        Metric::Errors => "Error replies",
        Metric::Evictions | Metric::TenantEvictions => "Evictions",
        Metric::Expirations => "Expirations",
        Metric::HitRatio | Metric::TenantHitRatio => "Hit ratio",
        Metric::HottestKeyShare => "Share of the hottest key",
        Metric::Keys => "Keys",
        Metric::LatencyUs => "Mean latency",
        Metric::NodesUp => "Nodes up",
        Metric::OomErrors => "Out-of-memory errors",
        Metric::QuotaRefusals => "Requests over quota",
        Metric::TenantReads => "Reads",
        other => other.name(),
    };
    match series.subject.as_str() {
        "" => name.to_owned(),
        tenant if series.metric.scope() == Scope::Tenant => format!("{name} of tenant {tenant}"),
        node => format!("{name} of {node}"),
    }
}

/// Formats a number with three significant digits and a metric prefix, such as `12.3k`.
pub(super) fn abbreviate(value: f64) -> String {
    let prefixes = [(1e12, "T"), (1e9, "G"), (1e6, "M"), (1e3, "k")];
    let (scale, prefix) = prefixes.into_iter().find(|(scale, _)| value.abs() >= *scale).unwrap_or((1.0, ""));
    // Adding zero turns a negative zero into a positive one.
    let scaled = value / scale + 0.0;
    let decimals =
        if scaled.fract() == 0.0 { 0 } else { (2.0 - scaled.abs().log10().floor()).clamp(0.0, 3.0) as usize };
    format!("{scaled:.decimals$}{prefix}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_threshold_separates_harmless_from_harmful_values() {
        // The columns are the baseline, a harmless value and a harmful one.
        let cases = [
            (Metric::Calls, [1000.0, 301.0, 299.0]),
            (Metric::Keys, [1000.0, 701.0, 699.0]),
            (Metric::HitRatio, [0.9, 0.81, 0.79]),
            (Metric::HitRatio, [0.1, 0.071, 0.069]),
            (Metric::TenantHitRatio, [0.9, 0.64, 0.62]),
            (Metric::TenantReads, [100.0, 499.0, 501.0]),
            (Metric::HottestKeyShare, [0.1, 0.29, 0.31]),
            (Metric::LatencyUs, [10.0, 89.0, 91.0]),
            (Metric::AnswerMs, [2.0, 37.0, 39.0]),
            (Metric::Connections, [50.0, 199.0, 201.0]),
            (Metric::TenantEvictions, [10.0, 59.0, 61.0]),
            (Metric::Errors, [1.0, 8.0, 10.0]),
            (Metric::OomErrors, [0.0, 4.0, 6.0]),
            (Metric::AuthFailures, [0.0, 4.0, 6.0]),
            (Metric::QuotaRefusals, [0.0, 4.0, 6.0]),
        ];
        assert_eq!(cases.len(), THRESHOLDS.len());
        for (metric, [baseline, harmless, harmful]) in cases {
            assert!(!is_harmful(metric, harmless, baseline), "{metric:?}");
            assert!(is_harmful(metric, harmful, baseline), "{metric:?}");
        }
    }

    #[test]
    fn a_change_from_a_tiny_baseline_is_harmless() {
        assert!(!is_harmful(Metric::Calls, 0.0, 99.0));
        assert!(!is_harmful(Metric::Keys, 0.0, 999.0));
        assert!(!is_harmful(Metric::HitRatio, 0.0, 0.04));
        assert!(!is_harmful(Metric::TenantReads, 1e6, 9.0));
    }

    #[test]
    fn values_are_formatted_with_their_units() {
        assert_eq!(Unit::Count.format(12_345.0), "12.3k");
        assert_eq!(Unit::PerSecond.format(-0.0), "0/s");
        assert_eq!(Unit::Ratio.format(0.4567), "45.7%");
        assert_eq!(Unit::Microseconds.format(1500.0), "1.50 ms");
        assert_eq!(Unit::Milliseconds.format(3000.0), "3 s");
    }
}
