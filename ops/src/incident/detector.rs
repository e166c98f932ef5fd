//! Decides whether a point of a series is unlike the points before it, without assuming a distribution.
//!
//! The detector tracks the range of four features: the value, its smoothed level, its roughness, and its deviation from the
//! same half hour on the last seven days. A point is novel if any feature leaves its range by more than a margin.

use crate::{quantile, series::Point};
use std::collections::{BTreeMap, VecDeque};

/// The number of points that a detector learns before it evaluates any.
pub(super) const TRAINING_POINTS: usize = 60;

/// The share of its range by which each feature must leave that range.
const MARGINS: Features<f64> = Features { value: 0.05, level: 0.05, roughness: 0.1, deviation: 0.1 };

/// The weight of a new point in a smoothed feature.
const SMOOTHING: f64 = 0.15;

/// Smoothed features widen their ranges only this many points later. Otherwise a slow rise would take its range along.
const DELAY_POINTS: usize = 5;

const SLOT_S: f64 = 1800.0;
const SLOTS_PER_DAY: i64 = 48;
const DAYS_COMPARED: i64 = 7;
const MAX_SLOTS: usize = ((DAYS_COMPARED + 1) * SLOTS_PER_DAY) as usize;

/// One `T` for each feature.
#[derive(Clone, Copy)]
struct Features<T> {
    value: T,
    /// The smoothed value.
    level: T,
    /// The smoothed distance between consecutive values.
    roughness: T,
    /// The smoothed difference from the same time on earlier days.
    deviation: T,
}

#[derive(Clone, Copy)]
struct Range {
    min: f64,
    max: f64,
}

impl Range {
    const EMPTY: Range = Range { min: f64::INFINITY, max: f64::NEG_INFINITY };

    fn include(&mut self, value: f64) {
        self.min = self.min.min(value);
        self.max = self.max.max(value);
    }

    fn union(self, other: Range) -> Range {
        Range { min: self.min.min(other.min), max: self.max.max(other.max) }
    }

    /// Returns true if `value` is outside the range by more than `margin` times its width.
    fn excludes(self, value: f64, margin: f64) -> bool {
        (value - self.max).max(self.min - value) > margin * (self.max - self.min) + 1e-12
    }
}

const NO_RANGES: Features<Range> =
    Features { value: Range::EMPTY, level: Range::EMPTY, roughness: Range::EMPTY, deviation: Range::EMPTY };

/// The values of one half hour of one day.
struct Slot {
    sum: f64,
    count: f64,
    range: Range,
}

/// Learns what is normal for one series.
pub(super) struct Detector {
    /// The number of points after which `current` becomes `previous`, so that old extremes are forgotten.
    generation_points: usize,
    learned: usize,
    previous: Features<Range>,
    current: Features<Range>,
    /// The features of the last points, oldest first.
    recent: VecDeque<Features<f64>>,
    /// Keyed by the number of half hours since the Unix epoch.
    slots: BTreeMap<i64, Slot>,
}

impl Detector {
    /// Returns a detector whose ranges cover between one and two times `generation_points`.
    pub(super) fn new(generation_points: usize) -> Detector {
        Detector {
            generation_points,
            learned: 0,
            previous: NO_RANGES,
            current: NO_RANGES,
            recent: VecDeque::new(),
            slots: BTreeMap::new(),
        }
    }

    /// Forgets what is normal and starts training again. The comparison with earlier days is kept.
    pub(super) fn retrain(&mut self) {
        *self = Detector { slots: std::mem::take(&mut self.slots), ..Detector::new(self.generation_points) };
    }

    pub(super) fn is_trained(&self) -> bool {
        self.learned >= TRAINING_POINTS
    }

    /// Returns the level of a few points ago, or `None` during training.
    pub(super) fn baseline(&self) -> Option<f64> {
        self.recent.front().filter(|_| self.is_trained()).map(|features| features.level)
    }

    pub(super) fn is_novel(&self, point: Point) -> bool {
        if !self.is_trained() {
            return false;
        }
        let now = self.features(point);
        let Detector { previous, current, .. } = self;
        previous.value.union(current.value).excludes(now.value, MARGINS.value)
            || previous.level.union(current.level).excludes(now.level, MARGINS.level)
            || previous.roughness.union(current.roughness).excludes(now.roughness, MARGINS.roughness)
            || previous.deviation.union(current.deviation).excludes(now.deviation, MARGINS.deviation)
    }

    /// Returns true if a similar value occurred at this time on two of the last days, as with a nightly job.
    pub(super) fn recurs_daily(&self, point: Point) -> bool {
        let is_similar = |slot: &&Slot| (0.9 * slot.range.min..=1.1 * slot.range.max).contains(&point.value);
        self.same_time_on_earlier_days(point).filter(is_similar).count() >= 2
    }

    /// Records a point for comparisons on later days, without accepting it as normal.
    pub(super) fn remember(&mut self, point: Point) {
        let empty = Slot { sum: 0.0, count: 0.0, range: Range::EMPTY };
        let slot = self.slots.entry(slot_of(point)).or_insert(empty);
        slot.sum += point.value;
        slot.count += 1.0;
        slot.range.include(point.value);
        if self.slots.len() > MAX_SLOTS {
            self.slots.pop_first();
        }
    }

    /// Accepts a point as normal.
    pub(super) fn learn(&mut self, point: Point) {
        self.recent.push_back(self.features(point));
        self.remember(point);
        self.learned += 1;
        if self.learned.is_multiple_of(self.generation_points) {
            self.previous = std::mem::replace(&mut self.current, NO_RANGES);
        }
        let delayed = self.recent[0];
        self.current.value.include(point.value);
        self.current.level.include(delayed.level);
        self.current.roughness.include(delayed.roughness);
        self.current.deviation.include(delayed.deviation);
        if self.recent.len() > DELAY_POINTS {
            self.recent.pop_front();
        }
    }

    fn same_time_on_earlier_days(&self, point: Point) -> impl Iterator<Item = &Slot> {
        (1..=DAYS_COMPARED).filter_map(move |days| self.slots.get(&(slot_of(point) - SLOTS_PER_DAY * days)))
    }

    fn features(&self, point: Point) -> Features<f64> {
        let value = point.value;
        let first = Features { value, level: value, roughness: 0.0, deviation: 0.0 };
        let last = self.recent.back().copied().unwrap_or(first);
        let earlier_means = self.same_time_on_earlier_days(point).map(|slot| slot.sum / slot.count);
        let expected = quantile(earlier_means.collect(), 0.5).unwrap_or(value);
        // The first points weigh more, so that a feature starts as their plain mean.
        let weight = SMOOTHING.max(1.0 / (self.learned + 1) as f64);
        let smooth = |old: f64, new: f64| old + (new - old) * weight;
        Features {
            value,
            level: smooth(last.level, value),
            roughness: smooth(last.roughness, (value - last.value).abs()),
            deviation: smooth(last.deviation, value - expected),
        }
    }
}

fn slot_of(point: Point) -> i64 {
    (point.at / SLOT_S) as i64
}

/// Returns the indexes at which anomalies begin in a series of Unix times in seconds and values.
///
/// Each point is compared with the points before it. The first 60 points are only learned, and the 60 points after an anomaly
/// count as part of it.
pub fn anomalies(points: &[(f64, f64)]) -> Vec<usize> {
    let mut detector = Detector::new(usize::MAX);
    let mut found = Vec::new();
    for (index, &(at, value)) in points.iter().enumerate() {
        let point = Point { at, value };
        if detector.is_novel(point) && found.last().is_none_or(|last| index - last > TRAINING_POINTS) {
            found.push(index);
        }
        detector.learn(point);
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;
    use predis_types::{Rng, SplitMix64};

    /// Two weeks of a daily wave with noise, a spike, a level shift and a noisy stretch.
    fn series(seed: u64) -> Vec<(f64, f64)> {
        let mut rng = SplitMix64::new(seed);
        let point = |index: u32| {
            let wave = f64::from((index % 288).abs_diff(144));
            let noise = rng.below(1000) as f64 / if (3500..3600).contains(&index) { 10.0 } else { 50.0 };
            let spike = if index == 1500 { 400.0 } else { 0.0 };
            let shift = if index >= 2500 { 60.0 } else { 0.0 };
            (f64::from(index) * 300.0, 500.0 + wave + noise + spike + shift)
        };
        (0..4032).map(point).collect()
    }

    /// The published benchmark score depends on these results, so they are pinned.
    #[test]
    fn the_anomalies_of_two_generated_series_are_pinned() {
        assert_eq!(anomalies(&series(1)), [60, 125, 219, 288, 357, 649, 1500, 2555, 3509]);
        assert_eq!(anomalies(&series(2)), [60, 121, 288, 452, 1500, 2553, 3504]);
    }

    #[test]
    fn nothing_is_novel_during_training_or_in_a_constant_series() {
        let with_spike_at = |spike: u32| {
            let point = |index: u32| (f64::from(index), if index == spike { 9.0 } else { 1.0 });
            anomalies(&Vec::from_iter((0..200).map(point)))
        };
        assert_eq!(with_spike_at(200), [0; 0]);
        assert_eq!(with_spike_at(10), [0; 0]);
        assert_eq!(with_spike_at(60), [60]);
        assert_eq!(anomalies(&[]), [0; 0]);
    }
}
