//! W-TinyLFU (Einziger, Friedman, Manes: "TinyLFU: a highly efficient cache admission policy", ACM TOS 2017).
//!
//! ```text
//!   new key --> window, by last use (1 % of the budget) --its turn--> who was used more often,
//!                                                                      it or the next of probation? the other goes
//!                                                                        |
//!   protected, by last use (80 % of the rest) <--used--  probation <-----+
//!        '------------ too many: the first of them ----------^
//! ```
//!
//! Uses are counted up to 15 and halved after ten for each entry. The paper counts those of all keys in one sketch; here
//! those of an entry lie with it, so that a use writes nothing else, and a sketch has those of keys that left. The two
//! that are compared may lie in two partitions: the pool keeps what is known of the one while the other is asked.

use crate::policy::{Key, Policy, Verdict};
use crate::pool::{Pool, Usage};
use crate::rank::{Rank, Stamps};
use crate::sketch::{MAX_USES, Sketch};

const WINDOW: usize = 0;
const PROBATION: usize = 1;
const PROTECTED: usize = 2;

/// The pool's aim: nothing is known of the next of probation.
const UNKNOWN: u64 = 0;
/// It has to go: one from the window was used more often.
const BEATEN: u64 = 1;
/// It was used this often, and more by the rest of the number.
const KNOWN: u64 = 2;

/// Counts are halved after so many uses for each entry.
const USES_PER_ENTRY: u64 = 10;

/// Below the time of an entry's last move lie the count of its uses and the age in which it was counted.
const USE_BITS: u32 = 4;
const AGE_BITS: u32 = 8;

/// Whether an entry of the window has to stand against one of probation.
fn contested(usage: &Usage) -> bool {
    usage.used[WINDOW] > usage.budget / 100
}

/// The queue that gives way.
pub(crate) fn class(pool: &Pool, usage: &Usage) -> usize {
    if usage.used[PROTECTED] > main_share(usage.budget) / 5 * 4 {
        PROTECTED
    } else if contested(usage) && pool.aim() >= KNOWN {
        WINDOW
    } else {
        PROBATION
    }
}

/// What is not the window's.
fn main_share(budget: u64) -> u64 {
    budget - budget / 100
}

/// Ranks are the time of the last use, or of moving to probation.
#[derive(Debug, Default)]
pub(crate) struct Wtinylfu {
    stamps: Stamps<2, { USE_BITS + AGE_BITS }>,
    left: Sketch,
    /// How often all counts were halved, as far as this partition has followed.
    age: u64,
    /// The uses since the pool was last told of them.
    untold: u64,
}

impl Wtinylfu {
    fn rank(&mut self, class: usize, uses: u64, tick: u64) -> Rank {
        let age = self.age & ((1 << AGE_BITS) - 1);
        let notes = age << USE_BITS | uses.min(MAX_USES);
        Rank::new(class, self.stamps.next(tick) << (USE_BITS + AGE_BITS) | notes)
    }

    fn uses(&self, rank: Rank) -> u64 {
        let age = rank.order() >> USE_BITS;
        let halved = self.age.wrapping_sub(age) & ((1 << AGE_BITS) - 1);
        (rank.order() & MAX_USES) >> halved
    }

    /// Tells the pool of the uses here, and halves what is counted here as often as it is to be.
    fn follow(&mut self, pool: &Pool) {
        let uses = std::mem::take(&mut self.untold);
        let age = pool.ages().count(uses, USES_PER_ENTRY * pool.items().max(1));
        for _ in 0..(age - self.age).min(u64::from(USE_BITS)) {
            self.left.halve();
        }
        self.age = age;
    }
}

impl Policy for Wtinylfu {
    fn holds(&mut self, entries: usize) {
        self.left.fit(entries);
    }

    fn enters(&mut self, pool: &Pool, key: Key, tick: u64) -> Rank {
        self.untold += 1;
        self.follow(pool);
        let usage = pool.usage();
        // While there is room, what would have left the window by now begins where it would be.
        let is_early = contested(&usage) && usage.total().saturating_add(key.cost) <= usage.budget;
        let uses = self.left.uses(key.hash) + 1;
        self.rank(if is_early { PROBATION } else { WINDOW }, uses, tick)
    }

    fn used(&mut self, _: &Pool, _: &dyn Fn() -> u64, rank: Rank, tick: u64) -> Rank {
        self.untold += 1;
        let class = if rank.class() == WINDOW { WINDOW } else { PROTECTED };
        self.rank(class, self.uses(rank) + 1, tick)
    }

    fn judge(&mut self, pool: &Pool, key: Key, rank: Rank, tick: u64) -> Verdict {
        self.follow(pool);
        let (uses, usage) = (self.uses(rank), pool.usage());
        match (rank.class(), pool.aim()) {
            (PROTECTED, _) => return Verdict::Stays(self.rank(PROBATION, uses, tick)),
            (PROBATION, UNKNOWN) if contested(&usage) => {
                pool.set_aim(KNOWN + uses);
                return Verdict::Stays(rank);
            }
            (WINDOW, aim) if aim >= KNOWN && uses > aim - KNOWN => {
                pool.set_aim(BEATEN);
                return Verdict::Stays(self.rank(PROBATION, uses, tick));
            }
            _ => pool.set_aim(UNKNOWN),
        }
        self.left.remember(key.hash, uses);
        Verdict::Goes
    }
}
