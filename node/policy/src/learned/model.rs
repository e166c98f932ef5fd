//! What was counted in one cache, for others to go by: the shares that each age and class has of all intervals.
//!
//! ```text
//!   as bytes, one a cell:  | ended | passed |     0: none; n: 2^((n - 1) / 8) of a billion intervals
//! ```
//! It says the same of caches of any size: times are those of one with 65,536 entries. Does not know files, or who may be
//! trusted.

use super::counts::{AGES, CELLS, Counts};

/// A model is of a cache of so many entries.
pub(super) const ENTRIES: u64 = 1 << 16;

const BILLION: f32 = 1e9;

/// Steps an octave.
const STEPS: f32 = 8.0;

/// A table that entries can be ranked by.
#[derive(Clone, Debug)]
pub struct Model(Counts);

/// What one cache has learned from its traffic.
#[derive(Clone, Debug, Default)]
pub struct Lesson {
    /// What it says; `None`: too little yet.
    pub model: Option<Model>,
    /// In how many intervals between two uses of a key it was learned.
    pub intervals: f32,
    /// Whether all of them are of the time since the traffic has changed.
    pub since_change: bool,
}

/// What a byte stands for.
fn count(byte: &u8) -> f32 {
    if *byte == 0 { 0.0 } else { (f32::from(*byte - 1) / STEPS).exp2() / BILLION }
}

fn byte(count: f32) -> u8 {
    let steps = (count * BILLION).log2() * STEPS;
    // Nothing has no logarithm.
    if steps >= 0.0 { (steps.round() as u8).saturating_add(1) } else { 0 }
}

/// By how many octaves times are longer in a cache of so many entries than in one of a model.
fn octaves(entries: u64) -> i32 {
    (entries.max(1) as f64 / ENTRIES as f64).log2().round() as i32
}

impl Model {
    /// How long it is.
    pub const BYTES: usize = 2 * CELLS;

    /// Out of what was counted in caches of some sizes, each weighing as much as is said; `None`: nothing was.
    pub(super) fn of<'a>(counted: impl Iterator<Item = (&'a Counts, u64, f32)>) -> Option<Model> {
        let mut all = Counts::default();
        for (counts, entries, weight) in counted {
            all.add(counts, -octaves(entries), weight);
        }
        all.normalise().then_some(Model(all))
    }

    /// The mean of some, each weighing as much as is said.
    pub fn mean<'a>(models: impl Iterator<Item = (&'a Model, f32)>) -> Option<Model> {
        Model::of(models.map(|(model, weight)| (&model.0, ENTRIES, weight)))
    }

    /// As [`Model::to_bytes`] wrote it; `None`: these are no model.
    pub fn from_bytes(bytes: &[u8]) -> Option<Model> {
        let (ended, passed) = bytes.split_at_checked(CELLS).filter(|(_, passed)| passed.len() == CELLS)?;
        let counts =
            Counts { ended: ended.iter().map(count).collect(), passed: passed.iter().map(count).collect() };
        counts.ended.iter().any(|count| *count > 0.0).then_some(Model(counts))
    }

    /// For others to read.
    pub fn to_bytes(&self) -> Vec<u8> {
        self.cells().map(byte).collect()
    }

    /// Its shares, in the order of its bytes.
    pub fn cells(&self) -> impl Iterator<Item = f32> + '_ {
        self.0.ended.iter().chain(&self.0.passed).copied()
    }

    /// Out of counts in that order, at any scale; `None`: these are no model.
    pub fn from_cells(mut ended: Vec<f32>) -> Option<Model> {
        if ended.len() != Model::BYTES || !ended.iter().all(|count| count.is_finite() && *count >= 0.0) {
            return None;
        }
        let mut counts = Counts { passed: ended.split_off(CELLS).into(), ended: ended.into() };
        counts.normalise().then_some(Model(counts))
    }

    /// Adds it as it is for a cache of so many entries, weighing as much as so many intervals.
    pub(super) fn add_to(&self, counts: &mut Counts, entries: u64, weight: f32) {
        counts.add(&self.0, octaves(entries), weight);
    }

    /// A model for drills, which is wrong for any traffic: a key that was used once comes back, all others never.
    pub fn wrong() -> Model {
        let mut counts = Counts::default();
        let rows = counts.ended.chunks_exact_mut(AGES).zip(counts.passed.chunks_exact_mut(AGES));
        for (class, (ended, passed)) in rows.enumerate() {
            let is_new = class == 0;
            ended.fill(if is_new { 0.5 } else { 0.0 });
            passed.fill(0.5);
        }
        Model(counts)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::learned::past::class_of;

    #[test]
    fn a_model_comes_back_from_its_bytes() {
        let mut counts = Counts::default();
        (0..30).for_each(|age| counts.pass(class_of(4, 2), 0, age));
        (0..30).for_each(|age| counts.end(class_of(4, 2), age));
        let model = Model::of([(&counts, ENTRIES, 3.0)].into_iter()).unwrap();
        let bytes = model.to_bytes();
        let back = Model::from_bytes(&bytes).unwrap();
        assert_eq!((bytes.len(), back.to_bytes()), (Model::BYTES, bytes.clone()));
        assert!((back.0.intervals() - 1.0).abs() < 0.05);
        for wrong in [&bytes[1..], &[bytes.as_slice(), &[0]].concat(), &[0; Model::BYTES], &[]] {
            assert!(Model::from_bytes(wrong).is_none());
        }
    }

    #[test]
    fn where_hardly_any_key_comes_back_there_is_still_a_model() {
        let mut counts = Counts::default();
        (0..100_000).for_each(|_| counts.pass(class_of(0, 0), 0, AGES));
        counts.end(class_of(0, 0), 3);
        let model = Model::of([(&counts, ENTRIES, 1.0)].into_iter()).unwrap();
        let bytes = model.to_bytes();
        assert!(bytes.iter().all(|byte| *byte < u8::MAX));
        assert_eq!(Model::from_bytes(&bytes).unwrap().to_bytes(), bytes);
    }

    #[test]
    fn of_nothing_there_is_no_model() {
        assert!(Model::mean(std::iter::empty()).is_none());
        assert!(Model::of([(&Counts::default(), 7, 1.0)].into_iter()).is_none());
    }
}
