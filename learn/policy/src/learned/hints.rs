//! Hints, with which an application has a key evicted first or last for a while.
//!
//! A hint changes the order, but never the budget. If all sampled entries are to be kept, one of them is still evicted.

use std::collections::{BTreeMap, BTreeSet};

use crate::rank::Rank;

/// A partition accepts `MIN_HINTS`, and one more for every `ENTRIES_PER_HINT` entries.
const MIN_HINTS: usize = 16;
const ENTRIES_PER_HINT: usize = 32;

/// An application's hint about a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Hint {
    /// The key is evicted last.
    Keep,
    /// The key is evicted last until its next access.
    Soon,
    /// The key is evicted first, unless it is accessed again.
    Drop,
}

impl Hint {
    /// Returns the eviction priority of an entry with this hint.
    pub(super) fn priority(self) -> u64 {
        if self == Hint::Drop { 0 } else { u64::MAX - 1 }
    }
}

/// The reason why a hint has no effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HintError {
    /// The current policy does not support hints.
    Policy,
    /// The partition has reached its limit of hints.
    Full,
}

#[derive(Clone, Copy, Debug)]
struct Given {
    hint: Hint,
    /// The entry's rank when the hint was given. Every access changes it.
    rank: Rank,
    until: u64,
}

/// The hints of one partition, by the hashes of their keys. Times are ticks.
#[derive(Debug, Default)]
pub(crate) struct Hints {
    given: BTreeMap<u64, Given>,
    ends: BTreeSet<(u64, u64)>,
}

impl Hints {
    /// Records a hint in a partition of `entries`. It replaces any earlier hint for the key.
    pub(crate) fn give(
        &mut self,
        (hash, rank): (u64, Rank),
        hint: Hint,
        until: u64,
        entries: usize,
    ) -> Result<(), HintError> {
        if !self.given.contains_key(&hash) && self.given.len() >= MIN_HINTS + entries / ENTRIES_PER_HINT {
            return Err(HintError::Full);
        }
        self.forget(hash);
        self.given.insert(hash, Given { hint, rank, until });
        self.ends.insert((until, hash));
        Ok(())
    }

    #[inline]
    pub(crate) fn forget(&mut self, hash: u64) {
        if let Some(given) = self.given.remove(&hash) {
            self.ends.remove(&(given.until, hash));
        }
    }

    /// Removes the hints that have expired.
    pub(crate) fn expire(&mut self, tick: u64) {
        while let Some(&(_, hash)) = self.ends.first().filter(|(until, _)| *until <= tick) {
            self.forget(hash);
        }
    }

    /// Returns the hint that applies to an entry. `hash` is called only if there are any hints.
    #[inline]
    pub(crate) fn of(&self, hash: impl FnOnce() -> u64, rank: Rank) -> Option<Hint> {
        if self.given.is_empty() {
            return None;
        }
        let given = self.given.get(&hash())?;
        (given.hint == Hint::Keep || given.rank == rank).then_some(given.hint)
    }
}
