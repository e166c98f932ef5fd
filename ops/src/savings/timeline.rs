//! Computes the charts: the savings over time, and the way to payback.

use super::{
    bounds::Bounds,
    comparison::{Comparison, DAY_S, Period},
    prices::{Baseline, Field, Prices},
    usage::{Points, Usage},
};
use crate::series::{Point, UnixSeconds};
use serde::Serialize;

/// The projection ends this much later than the payback, so that the chart shows the crossing.
const PAYBACK_MARGIN: f64 = 1.25;
const MAX_PROJECTION_DAYS: f64 = 365.0;
/// The length of the projection if there is no payback to show.
const DEFAULT_PROJECTION_DAYS: f64 = 30.0;
const PROJECTION_STEPS: u32 = 60;

#[derive(Debug, Default, Serialize)]
pub(super) struct Timeline {
    /// The usual time between two measured points.
    step_s: f64,
    /// By how much the origin cost less than with the baseline, per period, at the rates of each time.
    origin_savings: Vec<Point>,
    /// The same for the origin and the cache together.
    net_savings: Vec<Point>,
    /// The net savings since the first point, minus the migration cost.
    balance: Vec<Point>,
    /// How the balance continues at the mean net savings.
    projection: Vec<Point>,
    /// The measured origin time of a read, in milliseconds.
    origin_ms: Vec<Point>,
    /// The same with the baseline.
    baseline_origin_ms: Vec<Point>,
}

impl Timeline {
    /// `means` cover the whole range. They also stand in where nothing was measured. Money is shown at the lower end.
    pub(super) fn new(
        points: &Points,
        means: &Bounds<Usage>,
        prices: &Prices,
        baseline: Baseline,
        period: Period,
    ) -> Timeline {
        let mut timeline = Timeline { step_s: points.step_s, ..Timeline::default() };
        for (at, usage) in &points.usage {
            let comparison = Comparison::new(&usage.at_lower_end(means), prices, baseline);
            let point = |per_day: f64| Point { at: *at, value: per_day * period.days() };
            timeline.origin_savings.extend(comparison.origin_savings_per_day().value().map(point));
            timeline.net_savings.extend(comparison.net_savings_per_day().value().map(point));
            timeline.add_origin_time(*at, usage);
        }
        let mean_per_day = Comparison::new(&means.low, prices, baseline).net_savings_per_day().value();
        if let (Some(setup), Some(mean_per_day)) = (prices.get(Field::Setup), mean_per_day) {
            timeline.add_balance(setup, mean_per_day, period);
        }
        timeline
    }

    fn add_origin_time(&mut self, at: UnixSeconds, usage: &Usage) {
        let Some((origin, reads)) = usage.origin.zip(usage.reads().filter(|reads| *reads > 0.0)) else {
            return;
        };
        let per_read = |seconds: f64| Point { at, value: 1e3 * seconds / reads };
        self.origin_ms.push(per_read(origin.spent_s));
        self.baseline_origin_ms.extend(origin.baseline_spent_s().map(per_read));
    }

    fn add_balance(&mut self, setup: f64, mean_per_day: f64, period: Period) {
        let Some(first) = self.net_savings.first() else { return };
        let mut last = Point { at: first.at, value: -setup };
        for point in &self.net_savings {
            let elapsed_s = point.at - last.at;
            let measured_s = elapsed_s.min(self.step_s);
            let saved = point.value / period.days() * measured_s + mean_per_day * (elapsed_s - measured_s);
            last = Point { at: point.at, value: last.value + saved / DAY_S };
            self.balance.push(last);
        }
        let days = match (mean_per_day > 0.0, last.value < 0.0) {
            (true, true) => (-last.value / mean_per_day * PAYBACK_MARGIN).min(MAX_PROJECTION_DAYS),
            (true, false) => return,
            (false, _) => DEFAULT_PROJECTION_DAYS,
        };
        let steps = (0..=PROJECTION_STEPS).map(|step| days * f64::from(step) / f64::from(PROJECTION_STEPS));
        self.projection = steps
            .map(|day| Point { at: last.at + day * DAY_S, value: last.value + day * mean_per_day })
            .collect();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::savings::comparison::tests::{USAGE, assert_close, prices};

    /// Days 0, 1 and 4. Per day, the origin saves 10.80, 21.60 and 10.80, and the cache costs 7 more than Redis.
    fn timeline(prices: &Prices, mean_per_day: f64) -> Timeline {
        let better = Usage { hits_beyond_baseline: Some(1_000.0), ..USAGE };
        let points =
            Points { step_s: DAY_S, usage: vec![(0.0, USAGE), (DAY_S, better), (4.0 * DAY_S, USAGE)] };
        // A lead of 500 hits saves 10.80 a day.
        let mean = USAGE.with_lead(Some((mean_per_day + 7.0) / 10.8 * 500.0), None);
        Timeline::new(
            &points,
            &Bounds { low: mean, estimate: mean, high: mean },
            prices,
            Baseline::Lru,
            Period::Year,
        )
    }

    #[test]
    fn each_point_is_priced_at_its_share_of_the_lower_end() {
        let busy = Usage { hits: Some(18_000.0), misses: Some(2_000.0), ..USAGE };
        let points = Points { step_s: DAY_S, usage: vec![(0.0, USAGE), (DAY_S, busy), (2.0 * DAY_S, USAGE)] };
        let means = Bounds { low: USAGE.with_lead(Some(250.0), None), estimate: USAGE, high: USAGE };
        let timeline = Timeline::new(&points, &means, &prices(), Baseline::Lru, Period::Day);
        assert_values(&timeline.origin_savings, [5.4, 0.0, 5.4]);
    }

    fn assert_values(points: &[Point], expected: [f64; 3]) {
        assert_eq!(points.len(), expected.len());
        points.iter().zip(expected).for_each(|(point, expected)| assert_close(Some(point.value), expected));
    }

    #[test]
    fn the_balance_adds_up_the_savings_and_bridges_gaps_at_the_mean() {
        let timeline = timeline(&prices(), 10.0);
        assert_values(&timeline.origin_savings, [3_942.0, 7_884.0, 3_942.0]);
        assert_values(&timeline.net_savings, [1_387.0, 5_329.0, 1_387.0]);
        assert_values(&timeline.balance, [-1_900.0, -1_885.4, -1_861.6]);
        // The rest is paid back after 186.16 days, and the chart goes on for another quarter of that.
        let end = timeline.projection.last().unwrap();
        assert_close(Some(end.at / DAY_S), 4.0 + 232.7);
        assert_close(Some(end.value), 465.4);
    }

    #[test]
    fn the_projection_is_bounded_and_needs_a_migration_cost() {
        let days = |prices: &Prices, mean_per_day| {
            timeline(prices, mean_per_day).projection.last().map(|end| end.at / DAY_S - 4.0)
        };
        let mut prices = prices();
        assert_eq!([days(&prices, 0.01), days(&prices, -5.0)], [Some(365.0), Some(30.0)]);
        prices.values.insert(Field::Setup, 100.0);
        assert_eq!(days(&prices, 50.0), None, "it has paid back already");
        prices.values.remove(&Field::Setup);
        let timeline = timeline(&prices, 10.0);
        assert_eq!(
            [timeline.net_savings.len(), timeline.balance.len(), timeline.projection.len()],
            [3, 0, 0]
        );
    }
}
