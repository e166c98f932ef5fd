//! The ghost entries of one partition: evicted keys whose history is restored if they return.
//!
//! ```text
//!   a cache line:  | time of the last insertion 8 | 14 fingerprints of 2 | 14 classes of 1 | 14 ages of 1 |
//! ```
//! A key belongs to one line, which is a FIFO queue. All lines of all partitions are filled at about the same rate, so they
//! forget keys after about the same time without sharing any state. About one unknown key in 5,000 is mistaken for a ghost.

use predis_types::mix64;

use super::reuse::Reuse;
use crate::pool::Pool;

const WAYS: usize = 14;

/// There is one line for this many entries, so ghosts take 11 bytes for each entry. With one line for eight, a large
/// cache loses up to 0.4 percentage points of hits.
const ENTRIES_PER_LINE: usize = 6;

/// The number of additional lines. A partition with few entries may well have twice as many later.
const SPARE_LINES: usize = 2;

/// Up to this many lines are kept when the budget shrinks, because their keys are worth more than their memory.
const FEW_LINES: usize = 32;

/// The fingerprint of a free way.
const FREE: u16 = 0;

/// The time of a key's last access, relative to a later reference time, as a floating-point number of eight bits.
///
/// The access time is rounded down to a multiple of a unit, which is at most an eighth of the age. The age itself is never
/// rounded, so moving the reference time forward in many small steps accumulates no error.
#[derive(Clone, Copy, Debug, Default)]
struct Age(u8);

impl Age {
    /// Longer ages are stored as this one. The policy does not distinguish them anyway.
    const MAX: u64 = 1 << 32;

    fn new(accessed_at: u64, reference: u64) -> Age {
        let accessed_at = accessed_at.clamp(reference.saturating_sub(Age::MAX), reference);
        let shift = ((reference - accessed_at) | 8).ilog2() - 3;
        // There are 8 to 16 units, or fewer of size one. A count of 16 has the same code as 8 of the next larger unit.
        let units = (reference >> shift) - (accessed_at >> shift);
        Age((shift << 3) as u8 + units as u8)
    }

    /// Returns the unit as a power of two.
    fn shift(self) -> u32 {
        u32::from(self.0 >> 3).saturating_sub(1)
    }

    /// Returns the earliest time at which the access can have been.
    fn earliest(self, reference: u64) -> u64 {
        let units = u64::from(self.0) - u64::from(self.shift() << 3);
        (reference >> self.shift()).saturating_sub(units) << self.shift()
    }

    /// Returns the best estimate for the time of the access.
    fn accessed_at(self, reference: u64) -> u64 {
        self.earliest(reference) + (1 << self.shift()) / 2
    }
}

/// The ghosts of one line, the newest first.
#[derive(Clone, Copy, Debug, Default)]
#[repr(align(64))]
struct Line {
    /// The reference time of the ages.
    inserted_at: u64,
    fingerprints: [u16; WAYS],
    classes: [u8; WAYS],
    ages: [Age; WAYS],
}

impl Line {
    /// Inserts a ghost. If no way is free, the oldest ghost is dropped.
    fn insert(&mut self, fingerprint: u16, reuse: Reuse, now: u64) {
        let now = now.max(self.inserted_at);
        for age in &mut self.ages {
            *age = Age::new(age.earliest(self.inserted_at), now);
        }
        self.inserted_at = now;
        let free = self.find(FREE).unwrap_or(WAYS - 1);
        self.fingerprints.copy_within(..free, 1);
        self.classes.copy_within(..free, 1);
        self.ages.copy_within(..free, 1);
        self.fingerprints[0] = fingerprint;
        self.classes[0] = reuse.class() as u8;
        self.ages[0] = Age::new(now.saturating_sub(reuse.age(now)), now);
    }

    fn find(&self, fingerprint: u16) -> Option<usize> {
        // Most searches fail, which this comparison of all ways at once tells without a branch.
        let has_match =
            self.fingerprints.iter().fold(false, |has_match, other| has_match | (*other == fingerprint));
        if has_match { self.fingerprints.iter().position(|other| *other == fingerprint) } else { None }
    }
}

/// The ghost entries of one partition. They take no memory until its first eviction.
#[derive(Debug, Default)]
pub(super) struct Ghosts {
    lines: Box<[Line]>,
    /// The number of entries in the partition.
    entries: usize,
    /// The budget for which the lines were allocated.
    budget: u64,
}

impl Ghosts {
    /// Notes the number of entries in the partition. If the table has become much too small for them, it is dropped.
    pub(super) fn set_entries(&mut self, entries: usize) {
        self.entries = entries;
        if !self.lines.is_empty() && entries > 2 * ENTRIES_PER_LINE * self.lines.len() {
            self.lines = Box::default();
        }
    }

    /// Returns a key's line and fingerprint.
    fn home(&self, hash: u64) -> (usize, u16) {
        let mixed = mix64(hash);
        ((((mixed >> 32) * self.lines.len() as u64) >> 32) as usize, (mixed as u16).max(FREE + 1))
    }

    /// Remembers the history of an evicted key.
    pub(super) fn insert(&mut self, pool: &Pool, hash: u64, reuse: Reuse, now: u64) {
        let has_shrunk = self.lines.len() > FEW_LINES && pool.budget() < self.budget - self.budget / 4;
        if self.lines.is_empty() || has_shrunk {
            self.allocate(pool);
        }
        let (line, fingerprint) = self.home(hash);
        self.lines[line].insert(fingerprint, reuse, now);
    }

    /// Allocates an empty table for the entries that fit into the budget.
    #[cold]
    fn allocate(&mut self, pool: &Pool) {
        self.budget = pool.budget();
        let lines = pool.entries_that_stay(self.entries) / ENTRIES_PER_LINE + SPARE_LINES;
        self.lines = vec![Line::default(); lines].into();
    }

    /// Removes a key's ghost, and returns the approximate history that the key had when it was evicted.
    pub(super) fn take(&mut self, hash: u64) -> Option<Reuse> {
        let (line, fingerprint) = self.home(hash);
        let line = self.lines.get_mut(line)?;
        let way = line.find(fingerprint)?;
        line.fingerprints[way] = FREE;
        Some(Reuse::typical(line.classes[way].into(), line.ages[way].accessed_at(line.inserted_at)))
    }
}

#[cfg(test)]
mod tests {
    use predis_types::{Rng, SplitMix64};

    use super::*;
    use crate::kind::PolicyKind;

    fn ghosts_for(entries: usize) -> (Pool, Ghosts) {
        let mut ghosts = Ghosts::default();
        ghosts.set_entries(entries);
        (Pool::new(PolicyKind::Learned, 1, entries as u64), ghosts)
    }

    #[test]
    fn an_age_stays_accurate_however_often_its_reference_moves() {
        let mut rng = SplitMix64::new(1);
        for _ in 0..200 {
            let (accessed_at, max_step) = (rng.below(1 << 45), 2 << rng.below(20));
            let mut reference = accessed_at + rng.below(max_step);
            let mut age = Age::new(accessed_at, reference);
            for _ in 0..1_000 {
                let error = age.accessed_at(reference).abs_diff(accessed_at);
                assert!(
                    error <= (reference - accessed_at).div_ceil(14),
                    "{error} of {}",
                    reference - accessed_at
                );
                let later = reference + rng.below(max_step);
                age = Age::new(age.earliest(reference), later);
                reference = later;
            }
        }
    }

    #[test]
    fn extreme_ages_are_clamped() {
        assert_eq!(Age::new(105, 100).accessed_at(100), 100);
        let reference = 1 << 50;
        assert!(
            (reference - Age::new(0, reference).accessed_at(reference)).abs_diff(Age::MAX) <= Age::MAX / 8
        );
    }

    #[test]
    fn a_key_returns_once_with_its_history() {
        let (pool, mut ghosts) = ghosts_for(1_000);
        assert_eq!(ghosts.take(7), None);
        let reuse = Reuse::first(1_000).used(3_000, 0).used(5_000, 0);
        ghosts.insert(&pool, 7, reuse, 6_000);
        (100..600).for_each(|hash| ghosts.insert(&pool, hash, Reuse::first(6_000), 6_000 + hash));
        let restored = ghosts.take(7).unwrap();
        assert_eq!(restored.class(), reuse.class());
        assert!(restored.last().abs_diff(5_000) <= 100, "{restored:?}");
        assert_eq!(ghosts.take(7), None);
    }

    #[test]
    fn eleven_bytes_for_each_entry_remember_the_latest_evictions() {
        const ENTRIES: u64 = 20_000;
        let (pool, mut ghosts) = ghosts_for(ENTRIES as usize);
        (0..10 * ENTRIES).for_each(|hash| ghosts.insert(&pool, hash, Reuse::first(hash), hash));
        assert!(size_of_val(&*ghosts.lines) <= 11 * ENTRIES as usize);
        let mut known =
            |from, to| (from * ENTRIES..to * ENTRIES).filter(|hash| ghosts.take(*hash).is_some()).count();
        assert!(known(0, 5) < 50);
        assert!(known(9, 10) > 19_700);
        assert!(known(8, 9) > 16_000);
    }

    #[test]
    fn the_table_follows_the_budget_and_the_number_of_entries() {
        let (pool, mut ghosts) = ghosts_for(6_000);
        pool.charge(0, 6_000, 6_000);
        for (budget, lines) in [(6_000, 1_000), (5_500, 1_000), (1_500, 250)] {
            pool.set_budget(budget);
            ghosts.insert(&pool, budget, Reuse::first(0), 0);
            assert_eq!(ghosts.lines.len(), lines + SPARE_LINES, "{budget}");
        }
        pool.set_budget(6_000);
        ghosts.set_entries(6_000);
        ghosts.insert(&pool, 1, Reuse::first(0), 0);
        assert_eq!(ghosts.lines.len(), 1_000 + SPARE_LINES);
    }
}
