//! The hit density of an entry: its expected hits for each request that it stays in the cache. It depends on the entry's
//! reuse class and on its idle time.
//!
//! The learner writes the table while other threads read it. A stale cell can only make a decision slightly worse.

use std::sync::atomic::{AtomicU32, Ordering::Relaxed};

use super::counts::{AGES, CELLS, Counts, age_begins, age_number};
use super::reuse::Reuse;

/// The table. Each cell holds the bits of an `f32`.
#[derive(Debug)]
pub(super) struct HitDensity(Box<[AtomicU32]>);

impl Default for HitDensity {
    fn default() -> HitDensity {
        HitDensity((0..CELLS).map(|_| AtomicU32::new(0)).collect())
    }
}

/// The weight, in intervals, of the hazard of all classes at the same age. It smooths classes with few counts.
const ALL_CLASSES_WEIGHT: f64 = 3.0;

/// The weight, in intervals, of the previous age's hazard. It smooths ages with few counts.
const PREVIOUS_AGE_WEIGHT: f64 = 10.0;

/// Without counts, the hazard of the first age is `FIRST_HAZARD`, and that of each later age is `HAZARD_DECAY` times the
/// previous one.
const HAZARD_DECAY: f64 = 0.3;
const FIRST_HAZARD: f64 = 0.1;

/// A class with fewer intervals than this counts as empty.
const MIN_INTERVALS: f32 = 1e-4;

impl HitDensity {
    /// Returns the density of an entry at the time `now`.
    #[inline]
    pub(super) fn of(&self, reuse: Reuse, now: u64) -> f32 {
        f32::from_bits(self.0[reuse.class() * AGES + age_number(reuse.age(now))].load(Relaxed))
    }

    /// Computes the table from the counts.
    pub(super) fn learn(&self, counts: &Counts) {
        let mut all = [(0.0, 0.0); AGES];
        for (cell, (ended, passed)) in counts.ended.iter().zip(&counts.passed).enumerate() {
            all[cell % AGES].0 += f64::from(*ended);
            all[cell % AGES].1 += f64::from(*passed);
        }
        let widths = std::array::from_fn(|age| age_begins(age + 1) - age_begins(age));
        let of_none = densities(&hazards(&[0.0; AGES], &[0.0; AGES], &all), &widths);
        let rows = counts.ended.as_chunks::<AGES>().0.iter().zip(counts.passed.as_chunks::<AGES>().0.iter());
        for ((ended, passed), row) in rows.zip(self.0.as_chunks::<AGES>().0.iter()) {
            let is_known = ended.iter().chain(passed).sum::<f32>() >= MIN_INTERVALS;
            let known = is_known.then(|| densities(&hazards(ended, passed, &all), &widths));
            for (cell, density) in row.iter().zip(known.as_ref().unwrap_or(&of_none)) {
                cell.store(density.to_bits(), Relaxed);
            }
        }
    }
}

/// Returns, for each age, the probability that a key which has been idle that long is reused within it.
fn hazards(ended: &[f32], passed: &[f32], all: &[(f64, f64); AGES]) -> [f64; AGES] {
    let mut before = FIRST_HAZARD;
    std::array::from_fn(|age| {
        let (ended, passed, (all_ended, all_passed)) =
            (f64::from(ended[age]), f64::from(passed[age]), all[age]);
        let of_all =
            (all_ended + PREVIOUS_AGE_WEIGHT * before) / (all_ended + all_passed + PREVIOUS_AGE_WEIGHT);
        let hazard = (ended + ALL_CLASSES_WEIGHT * of_all) / (ended + passed + ALL_CLASSES_WEIGHT);
        before = hazard * HAZARD_DECAY;
        hazard
    })
}

/// Returns, for each age, the highest ratio of expected hits to expected waiting time over all later eviction ages.
fn densities(hazards: &[f64; AGES], widths: &[f64; AGES]) -> [f32; AGES] {
    std::array::from_fn(|from| {
        // On average half of the first age is over.
        let mut left = (1.0 - hazards[from]).sqrt();
        let mut hits = 1.0 - left;
        let mut waited = (1.0 - 0.5 * hits) * widths[from] * 0.5;
        let (mut most, mut within) = (hits, waited);
        for (hazard, width) in hazards.iter().zip(widths).skip(from + 1) {
            let hit = left * hazard;
            hits += hit;
            waited += (left - 0.5 * hit) * width;
            left -= hit;
            if hits * within > most * waited {
                (most, within) = (hits, waited);
            }
            // An interval ends with at most one hit, so waiting longer cannot improve the ratio.
            if within <= most * waited {
                break;
            }
        }
        (most / within) as f32
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn density_is_high_before_the_usual_reuse_time_and_low_after_it() {
        let (soon, late) = (Reuse::first(0).used(64, 0), Reuse::first(0).used(4096, 0));
        let mut counts = Counts::default();
        for reuse in [soon, late] {
            let back = if reuse == soon { 12 } else { 24 };
            (0..1_000).for_each(|_| counts.pass(reuse.class(), 0, back));
            (0..1_000).for_each(|_| counts.end(reuse.class(), back));
        }
        let density = HitDensity::default();
        density.learn(&counts);
        let after = |reuse: Reuse, age| density.of(reuse, reuse.last() + age);
        assert!(after(soon, 10) > 10.0 * after(late, 10));
        assert!(after(late, 4000) > 2.0 * after(late, 10), "it is about to come");
        assert!(after(soon, 1000) < after(soon, 10) / 10.0, "it did not come when it was due");
    }
}
