//! Whether a point of a series is unlike those before it. Assumes no distribution.
//!
//! Four features are held to the range that each has had: the value, its level, its roughness, and how far its level is from
//! the median of the same half hour on the last seven days.

use crate::quantile;
use std::collections::{BTreeMap, VecDeque};

/// By which share of its range a feature must leave it.
const MARGINS: [f64; 4] = [0.05, 0.05, 0.1, 0.1];

/// The weight of a new point in a smoothed feature, and after how many points that counts for the range: at once, a slow
/// rise would take its range along.
const SMOOTHING: f64 = 0.15;
const DELAY: usize = 5;

/// So many points are only learned; and in a file, so many after an anomaly are a part of it.
const WARM_UP: usize = 60;

type Ranges = [(f64, f64); 4];
const EMPTY: Ranges = [(f64::INFINITY, f64::NEG_INFINITY); 4];

/// Of one half hour of one day: sum, count, least and most.
type Slot = [f64; 4];

pub(crate) struct Detector {
    /// The ranges are of so many points, up to twice as many.
    memory: usize,
    seen: usize,
    ranges: [Ranges; 2],
    recent: VecDeque<[f64; 4]>,
    /// By half hour since the Unix epoch.
    slots: BTreeMap<i64, Slot>,
}

impl Detector {
    pub(crate) fn new(memory: usize) -> Detector {
        Detector { memory, seen: 0, ranges: [EMPTY; 2], recent: VecDeque::new(), slots: BTreeMap::new() }
    }

    fn earlier_days(&self, at: f64) -> impl Iterator<Item = &Slot> {
        (1..=7).filter_map(move |days| self.slots.get(&((at / 1800.0) as i64 - 48 * days)))
    }

    fn features(&self, at: f64, value: f64) -> [f64; 4] {
        let [last, level, roughness, residue] =
            self.recent.back().copied().unwrap_or([value, value, 0.0, 0.0]);
        let expected =
            quantile(self.earlier_days(at).map(|slot| slot[0] / slot[1]).collect(), 0.5).unwrap_or(value);
        let smooth = |old: f64, new: f64| old + (new - old) * SMOOTHING.max(1.0 / (self.seen + 1) as f64);
        [
            value,
            smooth(level, value),
            smooth(roughness, (value - last).abs()),
            smooth(residue, value - expected),
        ]
    }

    /// The level of a moment ago, once enough was seen.
    pub(crate) fn usual(&self) -> Option<f64> {
        self.recent.front().filter(|_| self.seen >= WARM_UP).map(|features| features[1])
    }

    pub(crate) fn is_novel(&self, at: f64, value: f64) -> bool {
        self.seen >= WARM_UP
            && self.features(at, value).into_iter().enumerate().any(|(index, feature)| {
                let [one, other] = self.ranges.map(|ranges| ranges[index]);
                let (least, most) = (one.0.min(other.0), one.1.max(other.1));
                (feature - most).max(least - feature) > MARGINS[index] * (most - least) + 1e-12
            })
    }

    /// Whether about this value came at this time on two of the last days: a nightly job is no incident.
    pub(crate) fn is_daily(&self, at: f64, value: f64) -> bool {
        self.earlier_days(at).filter(|slot| (0.9 * slot[2]..=1.1 * slot[3]).contains(&value)).count() >= 2
    }

    /// Notes a point for the days to come alone.
    pub(crate) fn note(&mut self, at: f64, value: f64) {
        let slot = self.slots.entry((at / 1800.0) as i64).or_insert([0.0, 0.0, value, value]);
        *slot = [slot[0] + value, slot[1] + 1.0, slot[2].min(value), slot[3].max(value)];
        if self.slots.len() > 8 * 48 {
            self.slots.pop_first();
        }
    }

    /// Takes a point for normal.
    pub(crate) fn learn(&mut self, at: f64, value: f64) {
        self.recent.push_back(self.features(at, value));
        self.note(at, value);
        self.seen += 1;
        if self.seen.is_multiple_of(self.memory) {
            self.ranges = [self.ranges[1], EMPTY];
        }
        let [_, level, roughness, residue] = self.recent[0];
        for (range, feature) in self.ranges[1].iter_mut().zip([value, level, roughness, residue]) {
            *range = (range.0.min(feature), range.1.max(feature));
        }
        self.recent.drain(..self.recent.len().saturating_sub(DELAY));
    }
}

/// Where anomalies begin in a series of seconds and values, each judged by the points before it.
pub fn anomalies(points: &[(f64, f64)]) -> Vec<usize> {
    let (mut detector, mut found) = (Detector::new(usize::MAX), Vec::new());
    for (index, &(at, value)) in points.iter().enumerate() {
        if detector.is_novel(at, value) && found.last().is_none_or(|last| index - last > WARM_UP) {
            found.push(index);
        }
        detector.learn(at, value);
    }
    found
}
