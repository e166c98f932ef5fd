//! What applications know better than any count: keys that are to go last, or first, for a while.
//!
//! A hint changes the order and never the budget: where all that is looked at is to be kept, one of those goes. Does not know
//! what an entry is worth without one.

use std::collections::{BTreeMap, BTreeSet};

use crate::rank::Rank;

/// A partition takes so many hints, and one more for every so many entries.
const LEAST: usize = 16;
const ENTRIES_PER_HINT: usize = 32;

/// What an application says of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Hint {
    /// It goes last.
    Keep,
    /// It goes last until its next use.
    Soon,
    /// It goes first, unless it is used again.
    Drop,
}

impl Hint {
    /// Where an entry with this hint stands in the order of who goes first.
    pub(super) fn place(self) -> u64 {
        if self == Hint::Drop { 0 } else { u64::MAX - 1 }
    }
}

/// Why a hint is of no effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unheeded {
    /// The policy that runs takes no hints.
    Policy,
    /// The partition has as many as it takes.
    Full,
}

#[derive(Clone, Copy, Debug)]
struct Given {
    hint: Hint,
    /// The entry's rank then: every use changes it.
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
    /// Takes a hint in the place of the key's last one, in a partition of so many entries.
    pub(crate) fn give(
        &mut self,
        (hash, rank): (u64, Rank),
        hint: Hint,
        until: u64,
        entries: usize,
    ) -> Result<(), Unheeded> {
        if !self.given.contains_key(&hash) && self.given.len() >= LEAST + entries / ENTRIES_PER_HINT {
            return Err(Unheeded::Full);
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

    /// Forgets those whose time is over.
    pub(crate) fn expire(&mut self, tick: u64) {
        while let Some(&(_, hash)) = self.ends.first().filter(|(until, _)| *until <= tick) {
            self.forget(hash);
        }
    }

    /// The hint that holds for an entry; its hash is asked for only where there are any.
    #[inline]
    pub(crate) fn of(&self, hash: impl FnOnce() -> u64, rank: Rank) -> Option<Hint> {
        if self.given.is_empty() {
            return None;
        }
        let given = self.given.get(&hash())?;
        (given.hint == Hint::Keep || given.rank == rank).then_some(given.hint)
    }
}
