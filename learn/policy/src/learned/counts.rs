//! Counts reuse intervals: for each reuse class and age, how many ended at that age and how many lasted longer.

use super::reuse::{CLASSES, OCTAVES, class_of, parts_of};

/// The number of age buckets. Each spans half an octave.
pub(super) const AGES: usize = 60;

/// One cell for each class and age.
pub(super) const CELLS: usize = CLASSES * AGES;

/// Returns the bucket of an age.
#[inline]
pub(super) fn age_number(age: u64) -> usize {
    if age < 2 {
        return age as usize;
    }
    let octave = age.ilog2();
    let half = (age >> (octave - 1)) & 1;
    (2 * octave as usize + half as usize).min(AGES - 1)
}

/// Returns the lowest age in a bucket.
pub(super) fn age_begins(number: usize) -> f64 {
    if number < 2 { number as f64 } else { ((2 + number as u64 % 2) << (number / 2 - 1)) as f64 }
}

/// The counts.
#[derive(Clone, Debug)]
pub(super) struct Counts {
    /// The intervals that ended at this age.
    pub(super) ended: Box<[f32]>,
    /// The intervals that lasted longer.
    pub(super) passed: Box<[f32]>,
}

impl Default for Counts {
    fn default() -> Counts {
        Counts { ended: vec![0.0; CELLS].into(), passed: vec![0.0; CELLS].into() }
    }
}

impl Counts {
    /// Counts an interval of `class` that has outlasted the buckets `from..to`.
    pub(super) fn pass(&mut self, class: usize, from: usize, to: usize) {
        if from < to {
            let first = class * AGES;
            self.passed[first + from..first + to].iter_mut().for_each(|count| *count += 1.0);
        }
    }

    /// Counts an interval of `class` that ended in the bucket `at`.
    pub(super) fn end(&mut self, class: usize, at: usize) {
        self.ended[class * AGES + at] += 1.0;
    }

    /// Multiplies all counts by `kept`.
    pub(super) fn fade(&mut self, kept: f32) {
        self.ended.iter_mut().chain(self.passed.iter_mut()).for_each(|count| *count *= kept);
    }

    /// Returns the number of intervals that ended.
    pub(super) fn intervals(&self) -> f32 {
        self.ended.iter().sum()
    }

    /// Returns the number of intervals that ended, or the most that passed one age if those are more.
    pub(super) fn weight(&self) -> f32 {
        self.passed.iter().copied().fold(self.intervals(), f32::max)
    }

    /// Scales the counts to a [`Counts::weight`] of one. Returns false if no interval has ended.
    pub(super) fn normalise(&mut self) -> bool {
        let has_ended = self.intervals() > 0.0;
        if has_ended {
            self.fade(1.0 / self.weight());
        }
        has_ended
    }

    /// Subtracts an earlier copy of the counts.
    pub(super) fn less(&mut self, before: &Counts) {
        let cells = self.ended.iter_mut().chain(self.passed.iter_mut());
        let before = before.ended.iter().chain(before.passed.iter());
        cells.zip(before).for_each(|(count, before)| *count = (*count - before).max(0.0));
    }

    /// Adds the counts of a cache of another size with this weight, after multiplying their times by `2^octaves`.
    pub(super) fn add(&mut self, other: &Counts, octaves: i32, weight: f32) {
        for class in 0..CLASSES {
            let (octave, level) = parts_of(class);
            // A key that was used once has no gap to scale.
            let moved = if octave == 0 { 0 } else { octave as i32 + octaves };
            if octave != 0 && !(1..OCTAVES as i32).contains(&moved) {
                continue;
            }
            let to = class_of(moved as usize, level) * AGES;
            for age in 0..AGES {
                let later = age as i32 + 2 * octaves;
                if (0..AGES as i32).contains(&later) {
                    self.ended[to + later as usize] += weight * other.ended[class * AGES + age];
                    self.passed[to + later as usize] += weight * other.passed[class * AGES + age];
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ages_are_numbered_by_half_octaves() {
        let numbers = [0, 1, 2, 3, 4, 5, 6, 7, 8, 11, 12, u64::MAX].map(age_number);
        assert_eq!(numbers, [0, 1, 2, 3, 4, 4, 5, 5, 6, 6, 7, AGES - 1]);
        for number in 0..AGES - 1 {
            let begins = age_begins(number) as u64;
            assert_eq!(age_number(begins), number);
            assert!(begins == 0 || age_number(begins - 1) < number);
        }
    }

    #[test]
    fn counts_from_another_cache_size_are_rescaled() {
        let (mut small, mut large) = (Counts::default(), Counts::default());
        small.pass(class_of(3, 2), 4, 7);
        small.end(class_of(3, 2), 7);
        small.end(class_of(0, 0), 5);
        large.add(&small, 2, 10.0);
        let cells = |counts: &[f32]| -> Vec<(usize, f32)> {
            counts.iter().copied().enumerate().filter(|(_, count)| *count > 0.0).collect()
        };
        let (once, often) = (class_of(0, 0) * AGES, class_of(5, 2) * AGES);
        assert_eq!(cells(&large.ended), [(once + 9, 10.0), (often + 11, 10.0)]);
        assert_eq!(cells(&large.passed), [8, 9, 10].map(|age| (often + age, 10.0)));
    }
}
