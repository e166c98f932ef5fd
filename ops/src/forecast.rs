//! Where a series goes: a robust trend, the mean shape of a day or a week, and an interval from the errors of earlier forecasts.

use crate::{quantile, usual_step};
use serde::Serialize;

const WEEK: f64 = 7.0 * 86_400.0;

/// The share of points that an interval is to hold.
const COVERAGE: f64 = 0.9;

/// A forecast, for a week or a sixth of the history.
#[derive(Serialize)]
pub struct Forecast {
    /// For how many hours.
    pub hours: f64,
    /// The highest value in that time.
    pub peak: f64,
    /// Nine points of ten are to lie within so much of the forecast.
    pub within: f64,
    /// The trend.
    pub per_day: f64,
    /// When the peaks reach the limit, if there is one and they rise.
    pub days_until_full: Option<f64>,
    /// Of forecasts from earlier moments: their mean error.
    pub error: f64,
    /// That of repeating the last season.
    pub naive_error: f64,
    /// The share of points that their intervals held.
    pub coverage: f64,
}

/// So many more points, and the slope.
fn extend(values: &[f64], season: usize, count: usize) -> (Vec<f64>, f64) {
    let values = &values[values.len().saturating_sub((6 * season).max(4 * count))..];
    let lag = (values.len() / 2 / season).max(1) * season;
    let slope = quantile(
        values.iter().zip(&values[lag..]).map(|(then, now)| (now - then) / lag as f64).collect(),
        0.5,
    )
    .unwrap_or(0.0);
    let at = |ahead: usize| {
        let (first, target) = (values.len() + ahead % season - season, values.len() + ahead);
        let alike = (0..=first)
            .rev()
            .step_by(season)
            .take(5)
            .map(|index| values[index] + slope * (target - index) as f64);
        quantile(alike.collect(), 0.5).unwrap_or(0.0)
    };
    ((0..count).map(at).collect(), slope)
}

/// Moments from which a forecast can be held against what came, the latest first.
fn origins(length: usize, least: usize, count: usize) -> impl Iterator<Item = usize> {
    (least..=length.saturating_sub(count)).rev().step_by(count.div_ceil(4)).take(40)
}

/// How much history a forecast needs: a trend shows between two seasons.
fn least(season: usize, count: usize) -> usize {
    count.max(2 * season)
}

fn errors(values: &[f64], origin: usize, season: usize, count: usize) -> Vec<f64> {
    extend(&values[..origin], season, count)
        .0
        .iter()
        .zip(&values[origin..])
        .map(|(said, came)| (said - came).abs())
        .collect()
}

fn within(values: &[f64], season: usize, count: usize) -> Option<f64> {
    quantile(
        origins(values.len(), least(season, count), count)
            .flat_map(|origin| errors(values, origin, season, count))
            .collect(),
        COVERAGE,
    )
}

/// Of seconds and values, ascending; `None` while they are too few. A gap is taken to have kept the last value.
pub fn of(points: &[(f64, f64)], limit: Option<f64>) -> Option<Forecast> {
    let step = usual_step(points).filter(|step| *step > 0.0 && points.len() >= 24)?;
    let (first, last) = (points.first()?.0, points.last()?.0);
    let length = (((last - first) / step) as usize).min(2 * points.len());
    let value = |back: usize| {
        points[points.partition_point(|point| point.0 < last - (back as f64 - 0.5) * step).saturating_sub(1)]
            .1
    };
    let values: Vec<f64> = (0..=length).rev().map(value).collect();
    let season = [WEEK, 86_400.0]
        .map(|seconds| (seconds / step).round() as usize)
        .into_iter()
        .find(|season| *season > 1 && length / 4 >= *season)
        .unwrap_or(1);
    let count = (length / 6).min((WEEK / step) as usize).max(1);
    let (mut sums, mut tried) = ([0.0; 3], 0.0);
    for origin in origins(values.len(), least(season, count) + 2 * count, count) {
        let bound = within(&values[..origin], season, count)?;
        for (ahead, error) in errors(&values, origin, season, count).into_iter().enumerate() {
            let naive = (values[origin + ahead % season - season] - values[origin + ahead]).abs();
            (sums, tried) =
                ([sums[0] + error, sums[1] + naive, sums[2] + f64::from(error <= bound)], tried + 1.0);
        }
    }
    let ((next, slope), [error, naive_error, coverage]) =
        (extend(&values, season, count), sums.map(|sum| sum / tried));
    let (peak, per_day) = (next.iter().copied().fold(f64::MIN, f64::max), slope * 86_400.0 / step);
    let days_until_full = limit.and_then(|limit| {
        let soon = next.iter().position(|value| *value >= limit).map(|ahead| ahead as f64);
        soon.or((slope > 0.0).then(|| count as f64 + (limit - peak) / slope))
            .map(|steps| steps * step / 86_400.0)
    });
    Some(Forecast {
        hours: count as f64 * step / 3600.0,
        peak,
        within: within(&values, season, count)?,
        per_day,
        days_until_full,
        error,
        naive_error,
        coverage,
    })
}

#[cfg(test)]
mod tests {
    use predis_types::{Rng, SplitMix64};

    #[test]
    fn trend_and_season_are_found_and_the_interval_holds() {
        let mut rng = SplitMix64::new(1);
        let hour = |hour: u32| {
            (
                3600.0 * f64::from(hour),
                f64::from(hour + 300 * u32::from(hour % 24 >= 18)) + rng.below(100) as f64,
            )
        };
        let points: Vec<(f64, f64)> = (0..8 * 168).map(hour).collect();
        let found = super::of(&points, Some(2_414.0)).unwrap();
        assert!((found.per_day - 24.0).abs() < 1.0 && (found.days_until_full.unwrap() - 30.0).abs() < 3.0);
        assert!(
            found.error < found.naive_error / 2.0 && (0.85..0.98).contains(&found.coverage),
            "{}",
            found.coverage
        );
        assert!((0..200).all(|count| super::of(&points[..count], None).is_some() == (count >= 24)));
    }
}
