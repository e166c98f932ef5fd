//! What an entry is worth: the most hits that can be expected of it for each request that it stays, by its class of pasts and
//! the time since its last use.
//!
//! Written by whoever learns while others read: a cell that is a moment old is a slightly worse decision and nothing
//! else. Does not know where the counts come from.

use std::sync::atomic::{AtomicU32, Ordering::Relaxed};

use super::counts::{AGES, CELLS, Counts, age_begins, age_number};
use super::past::Past;

/// The table, of floating-point numbers.
#[derive(Debug)]
pub(super) struct Worth(Box<[AtomicU32]>);

impl Default for Worth {
    fn default() -> Worth {
        Worth((0..CELLS).map(|_| AtomicU32::new(0)).collect())
    }
}

/// Where few intervals were counted, those of all classes at that age weigh as much as so many.
const LEAN_ON_ALL: f64 = 3.0;

/// Where few were counted in any class, the age before weighs as much as so many.
const LEAN_ON_BEFORE: f64 = 10.0;

/// Of an age of which nothing is known, this share of the hazard of the one before is assumed, and this at first.
const FALLS: f64 = 0.3;
const FIRST: f64 = 0.1;

/// Fewer intervals of a class than this say nothing.
const HARDLY_ANY: f32 = 1e-4;

impl Worth {
    /// Of an entry with this past.
    #[inline]
    pub(super) fn of(&self, past: Past, now: u64) -> f32 {
        f32::from_bits(self.0[past.class() * AGES + age_number(past.age(now))].load(Relaxed))
    }

    /// Draws the conclusions from the counts.
    pub(super) fn learn(&self, counts: &Counts) {
        let mut all = [(0.0, 0.0); AGES];
        for (cell, (ended, passed)) in counts.ended.iter().zip(&counts.passed).enumerate() {
            all[cell % AGES].0 += f64::from(*ended);
            all[cell % AGES].1 += f64::from(*passed);
        }
        let widths = std::array::from_fn(|age| age_begins(age + 1) - age_begins(age));
        let of_none = densities(&hazards(&[0.0; AGES], &[0.0; AGES], &all), &widths);
        let rows = counts.ended.chunks_exact(AGES).zip(counts.passed.chunks_exact(AGES));
        for ((ended, passed), worth) in rows.zip(self.0.chunks_exact(AGES)) {
            let is_known = ended.iter().chain(passed).sum::<f32>() >= HARDLY_ANY;
            let known = is_known.then(|| densities(&hazards(ended, passed, &all), &widths));
            for (worth, density) in worth.iter().zip(known.as_ref().unwrap_or(&of_none)) {
                worth.store(density.to_bits(), Relaxed);
            }
        }
    }
}

/// How many of those who stayed away until each age come back in it. Where little is known, all classes and the age before
/// say it.
fn hazards(ended: &[f32], passed: &[f32], all: &[(f64, f64); AGES]) -> [f64; AGES] {
    let mut before = FIRST;
    std::array::from_fn(|age| {
        let (ended, passed, (all_ended, all_passed)) =
            (f64::from(ended[age]), f64::from(passed[age]), all[age]);
        let of_all = (all_ended + LEAN_ON_BEFORE * before) / (all_ended + all_passed + LEAN_ON_BEFORE);
        let hazard = (ended + LEAN_ON_ALL * of_all) / (ended + passed + LEAN_ON_ALL);
        before = hazard * FALLS;
        hazard
    })
}

/// From each age on, the most hits for each request of waiting that any age to give up at brings.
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
            // A key comes back once: whoever waits longer cannot make up for it.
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
    fn who_comes_back_soon_is_worth_more_and_who_is_overdue_less() {
        let (soon, late) = (Past::first(0).used(64, 0), Past::first(0).used(4096, 0));
        let mut counts = Counts::default();
        for past in [soon, late] {
            let back = if past == soon { 12 } else { 24 };
            (0..1_000).for_each(|_| counts.pass(past.class(), 0, back));
            (0..1_000).for_each(|_| counts.end(past.class(), back));
        }
        let worth = Worth::default();
        worth.learn(&counts);
        let after = |past: Past, age| worth.of(past, past.last() + age);
        assert!(after(soon, 10) > 10.0 * after(late, 10));
        assert!(after(late, 4000) > 2.0 * after(late, 10), "it is about to come");
        assert!(after(soon, 1000) < after(soon, 10) / 10.0, "it did not come when it was due");
    }
}
