//! A model: the training statistics of one cache in a form that other caches can use, and the settings for using them.
//!
//! The table holds, for each class of keys and each age, the share of all reuse intervals that ended at that age and the
//! share that lasted longer.
//!
//! ```text
//!   one byte for each cell:  | ended | passed |     0: none; n: 2^((n - 1) / 8) in a billion intervals
//! ```
//! Its times are those of a cache with 65,536 entries, and are rescaled for a cache of another size.

use std::ops::RangeInclusive;

use super::counts::{AGES, CELLS, Counts};

/// The number of entries in the cache that a model's times refer to.
pub(super) const ENTRIES: u64 = 1 << 16;

const BILLION: f32 = 1e9;

/// The number of byte values for each power of two.
const STEPS: f32 = 8.0;

/// How a cache combines a model's table with its own training statistics.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Settings {
    /// The table's weight in observed reuse intervals, within [`Settings::WEIGHTS`].
    pub weight: u32,
    /// The percentage by which the table and the statistics fade in each epoch, within [`Settings::FADE_PERCENTS`].
    pub fade_percent: u8,
    /// Whether the table alone decides. The cache then never adapts, not even after a change in the workload.
    pub is_frozen: bool,
    /// The power, in percent, to which a key's miss cost is raised before it multiplies the key's expected hits. With 0 the model
    /// maximizes hits, and with 100 it minimizes origin time. It is within [`Settings::COST_EXPONENT_PERCENTS`].
    pub cost_exponent_percent: u8,
}

impl Settings {
    /// The settings of a model that names none.
    pub const DEFAULT: Settings =
        Settings { weight: 5_000, fade_percent: 5, is_frozen: false, cost_exponent_percent: 0 };

    /// The valid weights.
    pub const WEIGHTS: RangeInclusive<u32> = 1..=100_000_000;

    /// The valid values of [`Settings::fade_percent`].
    pub const FADE_PERCENTS: RangeInclusive<u8> = 1..=90;

    /// The valid values of [`Settings::cost_exponent_percent`].
    pub const COST_EXPONENT_PERCENTS: RangeInclusive<u8> = 0..=200;

    /// The exponent that weighs keys in proportion to their costs, and so minimizes origin time.
    pub const PROPORTIONAL_COST_PERCENT: u8 = 100;

    /// Returns true if all values are within their ranges.
    pub fn is_valid(self) -> bool {
        Settings::WEIGHTS.contains(&self.weight)
            && Settings::FADE_PERCENTS.contains(&self.fade_percent)
            && Settings::COST_EXPONENT_PERCENTS.contains(&self.cost_exponent_percent)
    }

    /// Returns the fraction of the statistics that is left after an epoch.
    pub(super) fn retention(self) -> f32 {
        f32::from(100u8.saturating_sub(self.fade_percent)) / 100.0
    }
}

impl Default for Settings {
    fn default() -> Settings {
        Settings::DEFAULT
    }
}

/// A table by which entries can be ranked, and its settings.
#[derive(Clone, Debug)]
pub struct Model {
    counts: Counts,
    settings: Settings,
}

/// The training statistics that one cache has collected from its traffic.
#[derive(Clone, Debug, Default)]
pub struct TrainingStats {
    /// The statistics as a model, or `None` if there are too few.
    pub model: Option<Model>,
    /// The number of reuse intervals that they are based on.
    pub intervals: f32,
    /// Whether all of those intervals were observed after the workload last changed.
    pub since_change: bool,
}

fn decode(byte: &u8) -> f32 {
    if *byte == 0 { 0.0 } else { (f32::from(*byte - 1) / STEPS).exp2() / BILLION }
}

fn encode(count: f32) -> u8 {
    let steps = (count * BILLION).log2() * STEPS;
    // The logarithm of zero is negative infinity, so an empty cell becomes 0.
    if steps >= 0.0 { (steps.round() as u8).saturating_add(1) } else { 0 }
}

/// Returns by how many powers of two the times in a cache of `entries` are longer than those in a model.
fn octaves(entries: u64) -> i32 {
    (entries.max(1) as f64 / ENTRIES as f64).log2().round() as i32
}

impl Model {
    /// The length of an encoded table.
    pub const BYTES: usize = 2 * CELLS;

    /// Creates a model with the default settings.
    pub(super) fn new(counts: Counts) -> Model {
        Model { counts, settings: Settings::DEFAULT }
    }

    /// Merges the counts of several caches, each given with its number of entries and its weight. Returns `None` if no
    /// interval has ended in any of them.
    pub(super) fn of<'a>(counted: impl Iterator<Item = (&'a Counts, u64, f32)>) -> Option<Model> {
        let mut all = Counts::default();
        for (counts, entries, weight) in counted {
            all.add(counts, -octaves(entries), weight);
        }
        all.normalise().then(|| Model::new(all))
    }

    /// Returns the weighted mean of the models' tables, with the default settings.
    pub fn mean<'a>(models: impl Iterator<Item = (&'a Model, f32)>) -> Option<Model> {
        Model::of(models.map(|(model, weight)| (&model.counts, ENTRIES, weight)))
    }

    /// Returns the model's settings.
    pub fn settings(&self) -> Settings {
        self.settings
    }

    /// Returns the same table with other settings.
    #[must_use]
    pub fn with_settings(&self, settings: Settings) -> Model {
        Model { counts: self.counts.clone(), settings }
    }

    /// Returns a copy whose table alone decides.
    #[must_use]
    pub fn frozen(&self) -> Model {
        self.with_settings(Settings { is_frozen: true, ..self.settings })
    }

    /// Decodes the result of [`Model::to_bytes`] into a model with the default settings. Returns `None` if the bytes are
    /// not a table.
    pub fn from_bytes(bytes: &[u8]) -> Option<Model> {
        let (ended, passed) = bytes.split_at_checked(CELLS).filter(|(_, passed)| passed.len() == CELLS)?;
        let counts =
            Counts { ended: ended.iter().map(decode).collect(), passed: passed.iter().map(decode).collect() };
        counts.ended.iter().any(|count| *count > 0.0).then(|| Model::new(counts))
    }

    /// Encodes the table, without the settings.
    pub fn to_bytes(&self) -> Vec<u8> {
        self.cells().map(encode).collect()
    }

    /// Returns the table's cells, in the order of its bytes.
    pub fn cells(&self) -> impl Iterator<Item = f32> + '_ {
        self.counts.ended.iter().chain(&self.counts.passed).copied()
    }

    /// Creates a model from counts in the order of [`Model::cells`], at any scale. Returns `None` if they are not a table.
    pub fn from_cells(mut ended: Vec<f32>) -> Option<Model> {
        if ended.len() != Model::BYTES || !ended.iter().all(|count| count.is_finite() && *count >= 0.0) {
            return None;
        }
        let mut counts = Counts { passed: ended.split_off(CELLS).into(), ended: ended.into() };
        counts.normalise().then(|| Model::new(counts))
    }

    /// Adds the table to `counts` as `weight` intervals, rescaled for a cache of `entries`.
    pub(super) fn add_to(&self, counts: &mut Counts, entries: u64, weight: f32) {
        counts.add(&self.counts, octaves(entries), weight);
    }

    /// Returns a model for drills that is wrong for any traffic: it expects only keys that were used once to be used again.
    pub fn wrong() -> Model {
        let mut counts = Counts::default();
        let rows = counts
            .ended
            .as_chunks_mut::<AGES>()
            .0
            .iter_mut()
            .zip(counts.passed.as_chunks_mut::<AGES>().0.iter_mut());
        for (class, (ended, passed)) in rows.enumerate() {
            let is_new = class == 0;
            ended.fill(if is_new { 0.5 } else { 0.0 });
            passed.fill(0.5);
        }
        Model::new(counts)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::learned::reuse::class_of;

    #[test]
    fn a_model_comes_back_from_its_bytes() {
        let mut counts = Counts::default();
        (0..30).for_each(|age| counts.pass(class_of(4, 2), 0, age));
        (0..30).for_each(|age| counts.end(class_of(4, 2), age));
        let model = Model::of([(&counts, ENTRIES, 3.0)].into_iter()).unwrap();
        let bytes = model.to_bytes();
        let back = Model::from_bytes(&bytes).unwrap();
        assert_eq!((bytes.len(), back.to_bytes()), (Model::BYTES, bytes.clone()));
        assert!((back.counts.intervals() - 1.0).abs() < 0.05);
        for wrong in [&bytes[1..], &[bytes.as_slice(), &[0]].concat(), &[0; Model::BYTES], &[]] {
            assert!(Model::from_bytes(wrong).is_none());
        }
    }

    #[test]
    fn traffic_with_hardly_any_reuse_still_gives_a_model() {
        let mut counts = Counts::default();
        (0..100_000).for_each(|_| counts.pass(class_of(0, 0), 0, AGES));
        counts.end(class_of(0, 0), 3);
        let model = Model::of([(&counts, ENTRIES, 1.0)].into_iter()).unwrap();
        let bytes = model.to_bytes();
        assert!(bytes.iter().all(|byte| *byte < u8::MAX));
        assert_eq!(Model::from_bytes(&bytes).unwrap().to_bytes(), bytes);
    }

    #[test]
    fn empty_counts_give_no_model() {
        assert!(Model::mean(std::iter::empty()).is_none());
        assert!(Model::of([(&Counts::default(), 7, 1.0)].into_iter()).is_none());
    }
}
