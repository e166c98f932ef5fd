//! Forecasts a series from a robust trend and its daily or weekly pattern. The prediction interval comes from the errors
//! that forecasts from earlier points of the series would have made.

mod outlook;

pub(crate) use outlook::{Projection, project};

use crate::{quantile, series::Point};
use serde::Serialize;

/// A shorter series has no forecast.
pub const MIN_POINTS: usize = 24;

const HOUR_S: f64 = 3600.0;
const DAY_S: f64 = 24.0 * HOUR_S;
const WEEK_S: f64 = 7.0 * DAY_S;

/// The share of values that the prediction interval should contain.
const COVERAGE: f64 = 0.9;

/// A prediction is the median of the values at the same phase of this many past seasons.
const SEASONS_COMPARED: usize = 5;

/// A backtest forecasts from at most this many earlier points.
const MAX_ORIGINS: usize = 40;

/// A forecast for a sixth of the length of the history, and for at most one week.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Forecast {
    /// How far ahead the forecast reaches.
    pub hours: f64,
    /// The highest value that is expected in that time.
    pub peak: f64,
    /// Nine in ten values are expected within this distance of the forecast.
    pub within: f64,
    /// The trend.
    pub per_day: f64,
    /// When the series reaches its limit, if it has one and is expected to.
    pub days_until_full: Option<f64>,
    /// The mean absolute error in backtests.
    pub error: f64,
    /// The mean absolute error of repeating the last season, in the same backtests.
    pub naive_error: f64,
    /// The share of values that fell within the interval in the backtests.
    pub coverage: f64,
}

/// Forecasts a series whose points are in ascending order of time. Returns `None` if it has fewer than [`MIN_POINTS`]
/// points, or if most of them repeat the time of the previous one.
pub fn predict(points: &[Point]) -> Option<Forecast> {
    Fit::of(points).map(|fit| fit.forecast)
}

/// A forecast, with the predictions that it summarizes.
struct Fit {
    forecast: Forecast,
    /// The expected values, one for each step ahead.
    expected: Vec<f64>,
    step_s: f64,
    /// The length of the history that was used.
    history_s: f64,
}

impl Fit {
    fn of(points: &[Point]) -> Option<Fit> {
        if points.len() < MIN_POINTS {
            return None;
        }
        let steps = points.windows(2).map(|pair| pair[1].at - pair[0].at);
        let step_s = median(steps.collect()).filter(|step_s| *step_s > 0.0)?;
        let values = resample(points, step_s)?;
        let history_steps = values.len() - 1;
        let model = Model::new(history_steps, step_s);
        let backtest = model.backtest(&values)?;
        let Prediction { expected, slope } = model.predict(&values);
        let forecast = Forecast {
            hours: model.horizon as f64 * step_s / HOUR_S,
            peak: expected.iter().copied().fold(f64::MIN, f64::max),
            within: model.margin(&values)?,
            per_day: slope * DAY_S / step_s,
            days_until_full: None,
            error: backtest.error,
            naive_error: backtest.naive_error,
            coverage: backtest.coverage,
        };
        Some(Fit { forecast, expected, step_s, history_s: history_steps as f64 * step_s })
    }
}

/// Returns the series at regular steps that end at its last point. A gap repeats the value before it.
fn resample(points: &[Point], step_s: f64) -> Option<Vec<f64>> {
    let first_at = points.first()?.at;
    let last_at = points.last()?.at;
    // The limit keeps one very long gap from filling memory with repeated values.
    let steps = (((last_at - first_at) / step_s) as usize).min(2 * points.len());
    let value_at = |steps_back: usize| {
        // Half a step of tolerance absorbs the jitter of the polls.
        let cutoff = last_at - (steps_back as f64 - 0.5) * step_s;
        points[points.partition_point(|point| point.at < cutoff).saturating_sub(1)].value
    };
    Some((0..=steps).rev().map(value_at).collect())
}

/// The parameters of a forecast, in steps.
#[derive(Clone, Copy)]
struct Model {
    /// The period of the pattern, or 1 if the history is too short to show one.
    season: usize,
    /// How far ahead to predict.
    horizon: usize,
}

struct Prediction {
    expected: Vec<f64>,
    /// The trend per step.
    slope: f64,
}

/// Means over all the values that a backtest has predicted.
struct Backtest {
    error: f64,
    naive_error: f64,
    coverage: f64,
}

impl Model {
    /// Chooses the longest season that the history contains four times.
    fn new(history_steps: usize, step_s: f64) -> Model {
        let season = [WEEK_S, DAY_S]
            .into_iter()
            .map(|period_s| (period_s / step_s).round() as usize)
            .find(|season| *season > 1 && history_steps / 4 >= *season)
            .unwrap_or(1);
        let horizon = (history_steps / 6).min((WEEK_S / step_s) as usize).max(1);
        Model { season, horizon }
    }

    /// Returns the number of values that a prediction needs. A trend shows only between two seasons.
    fn min_history(self) -> usize {
        self.horizon.max(2 * self.season)
    }

    /// Returns the index of the last of `known` values that has the same phase as the value `ahead` steps after them.
    fn last_in_phase(self, known: usize, ahead: usize) -> usize {
        known + ahead % self.season - self.season
    }

    fn predict(self, history: &[f64]) -> Prediction {
        let window = (6 * self.season).max(4 * self.horizon);
        let values = &history[history.len().saturating_sub(window)..];

        // Differences across whole seasons cancel the pattern, and their median ignores outliers.
        let lag = (values.len() / 2 / self.season).max(1) * self.season;
        let slopes = values.iter().zip(&values[lag..]).map(|(earlier, later)| (later - earlier) / lag as f64);
        let slope = median(slopes.collect()).unwrap_or(0.0);

        let expected_at = |ahead: usize| {
            let target = values.len() + ahead;
            let in_phase = (0..=self.last_in_phase(values.len(), ahead)).rev().step_by(self.season);
            let trended = in_phase.map(|index| values[index] + slope * (target - index) as f64);
            median(trended.take(SEASONS_COMPARED).collect()).unwrap_or(0.0)
        };
        Prediction { expected: (0..self.horizon).map(expected_at).collect(), slope }
    }

    /// Returns the indexes from which a whole forecast can be compared with the actual values, the latest first.
    fn origins(self, value_count: usize, earliest: usize) -> impl Iterator<Item = usize> {
        let latest = value_count.saturating_sub(self.horizon);
        (earliest..=latest).rev().step_by(self.horizon.div_ceil(4)).take(MAX_ORIGINS)
    }

    /// Returns the absolute errors of a forecast from the values before `origin`.
    fn errors(self, values: &[f64], origin: usize) -> Vec<f64> {
        let (history, actual) = values.split_at(origin);
        let expected = self.predict(history).expected;
        expected.iter().zip(actual).map(|(expected, actual)| (expected - actual).abs()).collect()
    }

    /// Returns half the width of the prediction interval.
    fn margin(self, values: &[f64]) -> Option<f64> {
        let origins = self.origins(values.len(), self.min_history());
        quantile(origins.flat_map(|origin| self.errors(values, origin)).collect(), COVERAGE)
    }

    /// Forecasts from earlier points, each time with an interval that uses only the values before that point.
    fn backtest(self, values: &[f64]) -> Option<Backtest> {
        let mut error_sum = 0.0;
        let mut naive_error_sum = 0.0;
        let mut covered = 0.0;
        let mut count = 0.0;
        for origin in self.origins(values.len(), self.min_history() + 2 * self.horizon) {
            let margin = self.margin(&values[..origin])?;
            for (ahead, error) in self.errors(values, origin).into_iter().enumerate() {
                error_sum += error;
                naive_error_sum += (values[self.last_in_phase(origin, ahead)] - values[origin + ahead]).abs();
                covered += f64::from(error <= margin);
                count += 1.0;
            }
        }
        Some(Backtest {
            error: error_sum / count,
            naive_error: naive_error_sum / count,
            coverage: covered / count,
        })
    }
}

fn median(values: Vec<f64>) -> Option<f64> {
    quantile(values, 0.5)
}

#[cfg(test)]
mod tests {
    use super::*;
    use predis_types::{Rng, SplitMix64};

    /// Returns eight weeks of noisy hourly values that grow by 24 a day and are 300 higher every evening.
    pub(super) fn eight_weeks() -> Vec<Point> {
        let mut rng = SplitMix64::new(1);
        let point = |hour: u32| {
            let evening = if hour % 24 >= 18 { 300 } else { 0 };
            Point { at: HOUR_S * f64::from(hour), value: f64::from(hour + evening) + rng.below(100) as f64 }
        };
        (0..8 * 168).map(point).collect()
    }

    #[test]
    fn trend_and_season_are_found_and_the_interval_holds() {
        let forecast = predict(&eight_weeks()).unwrap();
        assert_eq!(forecast.hours, 168.0);
        assert!((forecast.per_day - 24.0).abs() < 1.0, "{forecast:?}");
        assert!(forecast.error < forecast.naive_error / 2.0, "{forecast:?}");
        assert!((0.85..0.98).contains(&forecast.coverage), "{forecast:?}");
    }

    #[test]
    fn a_forecast_needs_24_points_with_different_times() {
        let points = eight_weeks();
        for count in 0..200 {
            assert_eq!(predict(&points[..count]).is_some(), count >= MIN_POINTS, "{count} points");
        }
        assert_eq!(predict(&[Point { at: 5.0, value: 1.0 }; 100]), None);
    }

    #[test]
    fn a_straight_line_is_continued_despite_an_outlier() {
        let mut points: Vec<Point> =
            (0..61).map(|hour| Point { at: HOUR_S * f64::from(hour), value: f64::from(2 * hour) }).collect();
        points[59].value = 1e6;
        let forecast = predict(&points).unwrap();
        assert_eq!((forecast.hours, forecast.per_day, forecast.peak), (10.0, 48.0, 140.0));
    }

    #[test]
    fn a_gap_repeats_the_value_before_it() {
        let points =
            [(0.0, 1.0), (10.2, 2.0), (39.9, 3.0), (50.0, 4.0)].map(|(at, value)| Point { at, value });
        assert_eq!(resample(&points, 10.0).unwrap(), [1.0, 2.0, 2.0, 2.0, 3.0, 4.0]);
    }
}
