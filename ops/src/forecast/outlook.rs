//! Turns a forecast into a statement about capacity: whether a series will reach its limit, and when.

use super::{DAY_S, Fit, Forecast};
use crate::series::{Point, SeriesId};
use serde::Serialize;

/// The memory of an evicting cache stays within this share of its level.
const PLATEAU_TOLERANCE: f64 = 0.02;

/// A trend is negligible if it changes a series by less than this share of its peak.
const MIN_RELATIVE_CHANGE: f64 = 0.01;

/// Where a series is heading.
#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
#[serde(tag = "kind", rename_all = "kebab-case")]
pub(crate) enum Outlook {
    TooLittleHistory,
    /// The trend is too small to tell from noise.
    Steady,
    Falling,
    /// The series grows, but reaches no limit within a time as long as its history.
    Rising,
    ReachesLimit {
        in_days: f64,
    },
    AtLimit,
    /// The cache evicts keys to stay within a limit, so its memory does not run out. That limit can be a node's or a
    /// tenant's, so the series may level off far below the limit of the whole cluster.
    Evicting,
}

/// An entry of `forecasts` in `/api/cluster`.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub(crate) struct Projection {
    pub(crate) series: SeriesId,
    pub(crate) next: Option<Forecast>,
    pub(crate) limit: Option<f64>,
    /// The length of the history that `next` is based on, or 0 without a forecast.
    pub(crate) history_s: f64,
    pub(crate) outlook: Outlook,
}

/// Forecasts a series that cannot exceed `limit`. The points are in ascending order of time. `is_evicting` is true if
/// the series is the memory of a cache that is evicting keys.
pub(crate) fn project(
    series: SeriesId,
    points: &[Point],
    limit: Option<f64>,
    is_evicting: bool,
) -> Projection {
    // The time in which a cache filled up says nothing about its future.
    let points = if is_evicting { plateau(points) } else { points };
    let fit = Fit::of(points);
    let is_at_limit = points.last().zip(limit).is_some_and(|(latest, limit)| latest.value >= limit);
    let outlook = match &fit {
        _ if is_evicting => Outlook::Evicting,
        _ if is_at_limit => Outlook::AtLimit,
        None => Outlook::TooLittleHistory,
        Some(fit) => match limit.and_then(|limit| days_until(fit, limit)) {
            Some(in_days) => Outlook::ReachesLimit { in_days },
            None => trend(fit),
        },
    };

    let highest = points.iter().map(|point| point.value).fold(f64::MIN, f64::max);
    let ceiling = if is_evicting { highest } else { limit.map_or(f64::INFINITY, |limit| limit.max(highest)) };
    let history_s = fit.as_ref().map_or(0.0, |fit| fit.history_s);
    let next = fit.map(|fit| Forecast {
        // None of the series that `ops` measures can be negative.
        peak: fit.forecast.peak.min(ceiling).max(0.0),
        days_until_full: match outlook {
            Outlook::ReachesLimit { in_days } => Some(in_days),
            Outlook::AtLimit => Some(0.0),
            _ => None,
        },
        ..fit.forecast
    });
    Projection { series, next, limit, history_s, outlook }
}

/// Returns the points from the time when the series first came close to its current level.
fn plateau(points: &[Point]) -> &[Point] {
    let Some(latest) = points.last() else { return points };
    let level = latest.value * (1.0 - PLATEAU_TOLERANCE);
    &points[points.iter().position(|point| point.value >= level).unwrap_or(0)..]
}

fn trend(fit: &Fit) -> Outlook {
    let Forecast { per_day, within, peak, .. } = fit.forecast;
    // The trend is estimated from differences across about half of the history, so that is where it must show.
    let change = per_day * fit.history_s / 2.0 / DAY_S;
    let noise = within.max(MIN_RELATIVE_CHANGE * peak.abs());
    if change > noise {
        Outlook::Rising
    } else if change < -noise {
        Outlook::Falling
    } else {
        Outlook::Steady
    }
}

/// Returns the days until the series' peaks reach `limit`, unless that takes longer than the history is long.
fn days_until(fit: &Fit, limit: f64) -> Option<f64> {
    let step_days = fit.step_s / DAY_S;
    if let Some(steps_ahead) = fit.expected.iter().position(|value| *value >= limit) {
        return Some(steps_ahead as f64 * step_days);
    }
    let horizon_days = fit.expected.len() as f64 * step_days;
    let days = horizon_days + (limit - fit.forecast.peak) / fit.forecast.per_day;
    (trend(fit) == Outlook::Rising && days * DAY_S <= fit.history_s).then_some(days)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{forecast::tests::eight_weeks, series::Metric};
    use predis_types::{Rng, SplitMix64};
    use serde_json::json;

    /// Returns a point for every poll, five seconds apart.
    fn polls(count: u32, mut value_at: impl FnMut(f64) -> f64) -> Vec<Point> {
        (0..count).map(f64::from).map(|poll| Point { at: 5.0 * poll, value: value_at(poll) }).collect()
    }

    fn memory(points: &[Point], limit: f64, is_evicting: bool) -> Projection {
        project(Metric::MemoryBytes.id(), points, Some(limit), is_evicting)
    }

    #[test]
    fn a_limit_within_reach_of_the_history_gets_a_date() {
        let projection = memory(&eight_weeks(), 2414.0, false);
        let Outlook::ReachesLimit { in_days } = projection.outlook else { panic!("{projection:?}") };
        assert!((in_days - 30.0).abs() < 3.0, "{in_days}");
        assert_eq!(projection.next.unwrap().days_until_full, Some(in_days));
    }

    #[test]
    fn minutes_of_history_predict_no_days() {
        // At this rate the limit is 1.77 days away, but the history is only ten minutes long.
        let projection = memory(&polls(121, |poll| 1000.0 + poll), 31_700.0, false);
        assert_eq!((projection.outlook, projection.history_s), (Outlook::Rising, 600.0));
        assert_eq!(projection.next.unwrap().days_until_full, None);
    }

    #[test]
    fn a_cache_that_is_full_and_evicting_does_not_run_out() {
        // It levels off below the cluster's limit, as it does under a tenant's budget.
        for count in [30, 110, 150, 700] {
            let points = polls(count, |poll| (9.0 * poll).min(900.0) + poll / 1000.0);
            let projection = memory(&points, 1000.0, true);
            assert_eq!(projection.outlook, Outlook::Evicting);
            assert_eq!(projection.next.is_some(), count >= 150, "{count} polls");
            if let Some(next) = projection.next {
                assert_eq!(next.days_until_full, None);
                assert!((900.0..901.0).contains(&next.peak), "{next:?}");
            }
        }
    }

    #[test]
    fn noise_is_not_a_trend() {
        for seed in 0..20 {
            let mut rng = SplitMix64::new(seed);
            let projection = memory(&polls(200, |_| 900.0 + rng.below(50) as f64), 1000.0, false);
            assert_eq!(projection.outlook, Outlook::Steady, "seed {seed}");
            assert_eq!(projection.next.unwrap().days_until_full, None);
        }
    }

    #[test]
    fn the_peak_stays_between_zero_and_the_limit() {
        let rising = memory(&polls(61, |poll| poll), 65.0, false);
        assert_eq!(rising.outlook, Outlook::ReachesLimit { in_days: 4.0 * (5.0 / DAY_S) });
        assert_eq!(rising.next.unwrap().peak, 65.0);

        let falling = memory(&polls(61, |poll| 60.0 - poll), 65.0, false);
        assert_eq!(falling.outlook, Outlook::Falling);
        assert_eq!(falling.next.unwrap().peak, 0.0);
    }

    #[test]
    fn a_series_at_its_limit_needs_no_forecast() {
        assert_eq!(memory(&polls(2, |_| 10.0), 10.0, false).outlook, Outlook::AtLimit);
        assert_eq!(memory(&polls(30, |_| 10.0), 10.0, false).next.unwrap().days_until_full, Some(0.0));
        assert_eq!(memory(&polls(2, |_| 9.0), 10.0, false).outlook, Outlook::TooLittleHistory);
        assert_eq!(memory(&[], 10.0, true).outlook, Outlook::Evicting);
    }

    #[test]
    fn the_json_keeps_the_fields_of_earlier_releases() {
        let days = (0..25).map(f64::from).map(|day| Point { at: DAY_S * day, value: day });
        let expected = json!({
            "series": "memory_bytes",
            "next": {
                "hours": 96.0, "peak": 28.0, "within": 0.0, "per_day": 1.0, "days_until_full": 16.0,
                "error": 0.0, "naive_error": 2.5, "coverage": 1.0,
            },
            "limit": 40.0,
            "history_s": 24.0 * DAY_S,
            "outlook": {"kind": "reaches-limit", "in_days": 16.0},
        });
        assert_eq!(json!(memory(&Vec::from_iter(days), 40.0, false)), expected);
    }
}
