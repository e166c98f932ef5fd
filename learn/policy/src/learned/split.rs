//! Splits the keys between the arms of an experiment. The split depends only on their hashes, so it is the same on every
//! node.
//!
//! An entry's class is its arm.

use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use predis_types::mix64;

use crate::pool::Usage;

/// The arms of an experiment. Without one, all keys are in the control arm.
pub(super) const CONTROL: usize = 0;
pub(super) const TREATMENT: usize = 1;
pub(super) const ARMS: usize = 2;

/// The share that stands for all keys.
const WHOLE: u64 = 10_000;

/// The split of the keys. By default there is no experiment.
#[derive(Debug, Default)]
pub(super) struct Split {
    /// The number of keys in 10,000 that are in the treatment arm.
    share: AtomicU64,
    salt: AtomicU64,
}

impl Split {
    /// Puts `share` of every 10,000 keys into the treatment arm.
    pub(super) fn set(&self, share: u16, salt: u64) {
        self.salt.store(salt, Relaxed);
        self.share.store(u64::from(share).min(WHOLE), Relaxed);
    }

    /// Returns the share and the salt of the running experiment.
    pub(super) fn get(&self) -> Option<(u16, u64)> {
        self.is_on().then(|| (self.share.load(Relaxed) as u16, self.salt.load(Relaxed)))
    }

    /// Returns true if an experiment is running.
    #[inline]
    pub(super) fn is_on(&self) -> bool {
        self.share.load(Relaxed) > 0
    }

    /// Returns the arm of the key with this hash.
    #[inline]
    pub(super) fn arm_of(&self, hash: u64) -> usize {
        let share = self.share.load(Relaxed);
        if share == 0 {
            return CONTROL;
        }
        let drawn = u128::from(mix64(hash ^ self.salt.load(Relaxed))) * u128::from(WHOLE);
        usize::from(((drawn >> 64) as u64) < share)
    }

    /// Returns the arm that uses more of its share of the budget, or both arms if there is no experiment.
    pub(super) fn over(&self, usage: &Usage) -> Range<usize> {
        let share = self.share.load(Relaxed);
        if share == 0 {
            return CONTROL..ARMS;
        }
        let used = |arm: usize, share: u64| u128::from(usage.used[arm]) * u128::from(share);
        let is_treatment_over =
            used(TREATMENT, WHOLE - share) > used(CONTROL, share) || usage.items[CONTROL] == 0;
        if is_treatment_over && usage.items[TREATMENT] > 0 { TREATMENT..ARMS } else { CONTROL..TREATMENT }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::policy::CLASSES;

    #[test]
    fn a_larger_share_keeps_the_keys_of_a_smaller_one() {
        let split = Split::default();
        assert!(!split.is_on() && (0..1_000).all(|key| split.arm_of(mix64(key)) == CONTROL));
        let drawn = |share, salt| {
            split.set(share, salt);
            (0..100_000u64).filter(|key| split.arm_of(mix64(*key)) == TREATMENT).collect::<Vec<u64>>()
        };
        let (few, more, others) = (drawn(1_000, 7), drawn(2_000, 7), drawn(1_000, 8));
        assert!(few.len().abs_diff(10_000) < 400 && more.len().abs_diff(20_000) < 600, "{}", few.len());
        assert!(few.iter().all(|key| more.contains(key)));
        assert!(others.iter().filter(|key| few.contains(key)).count() < 1_500);
    }

    #[test]
    fn each_arm_keeps_to_its_share_of_the_budget() {
        let split = Split::default();
        let over = |used: [u64; CLASSES]| split.over(&Usage { budget: 100, used, items: used });
        assert_eq!(over([50, 50, 0]), 0..2);
        split.set(1_000, 0);
        assert_eq!((over([95, 5, 0]), over([90, 11, 0]), over([0, 5, 0])), (0..1, 1..2, 1..2));
        assert_eq!(over([7, 0, 0]), 0..1);
    }
}
