//! W-TinyLFU (Einziger, Friedman, Manes: "TinyLFU: a highly efficient cache admission policy", ACM TOS 2017).
//!
//! ```text
//!   new key --> window, LRU (1 % of the budget) --candidate--> competes with probation's candidate:
//!                                                               the one with fewer accesses is evicted
//!                                                                        |
//!   protected, LRU (80 % of the rest) <----accessed----  probation <-----+
//!        '------------ over its share: the oldest  ----------^
//! ```
//!
//! Access counts saturate at 15, and are halved after ten accesses for each entry. The paper counts all keys in one sketch.
//! Here an entry's count is in its rank, so that an access writes nothing else, and the sketch only counts evicted keys. The
//! two candidates may be in different partitions, so the pool's shared word holds the state of their comparison.

use crate::history::{History, PolicyClock, Recency};
use crate::policy::{Key, Policy, Verdict};
use crate::pool::{Pool, Usage};
use crate::rank::{Rank, Stamps};
use crate::sketch::{MAX_USES, Sketch};

const WINDOW: usize = 0;
const PROBATION: usize = 1;
const PROTECTED: usize = 2;

/// The shared word while the probation candidate's count is unknown.
const UNKNOWN: u64 = 0;
/// The probation candidate must be evicted, because a window entry has a higher count.
const BEATEN: u64 = 1;
/// Any higher word is this plus the probation candidate's count.
const KNOWN: u64 = 2;

/// Counts are halved after this many accesses for each entry.
const USES_PER_ENTRY: u64 = 10;

/// The low bits of a rank hold the access count, and the age in which it was last updated.
const USE_BITS: u32 = 4;
const AGE_BITS: u32 = 8;

/// Returns true if the window is full, so that its candidate must compete with that of probation.
fn contested(usage: &Usage) -> bool {
    usage.used[WINDOW] > usage.budget / 100
}

/// Returns the queue to evict from.
pub(crate) fn class(pool: &Pool, usage: &Usage) -> usize {
    if usage.used[PROTECTED] > main_share(usage.budget) / 5 * 4 {
        PROTECTED
    } else if contested(usage) && pool.shared_word() >= KNOWN {
        WINDOW
    } else {
        PROBATION
    }
}

/// Returns the part of the budget outside the window.
fn main_share(budget: u64) -> u64 {
    budget - budget / 100
}

type Clock = Stamps<2, { USE_BITS + AGE_BITS }>;

/// A rank is the time of the last access, or of the move to probation.
#[derive(Debug, Default)]
pub(crate) struct Wtinylfu {
    stamps: Clock,
    evicted: Sketch,
    /// The last age that this partition has applied.
    age: u64,
    /// The accesses that have not been reported to the pool yet.
    pending: u64,
}

impl Wtinylfu {
    fn rank(&mut self, class: usize, uses: u64, tick: u64) -> Rank {
        let stamp = self.stamps.next(tick);
        self.rank_at(class, uses, stamp)
    }

    fn rank_at(&self, class: usize, uses: u64, stamp: u64) -> Rank {
        let age = self.age & ((1 << AGE_BITS) - 1);
        Rank::new(class, (stamp << AGE_BITS | age) << USE_BITS | uses.min(MAX_USES))
    }

    fn uses(&self, rank: Rank) -> u64 {
        let age = rank.order() >> USE_BITS;
        let halved = self.age.wrapping_sub(age) & ((1 << AGE_BITS) - 1);
        (rank.order() & MAX_USES) >> halved
    }

    /// Reports the pending accesses, and halves the sketch once for each age that has ended.
    fn follow(&mut self, pool: &Pool) {
        let uses = std::mem::take(&mut self.pending);
        let age = pool.ages().count(uses, USES_PER_ENTRY * pool.items().max(1));
        for _ in 0..(age - self.age).min(u64::from(USE_BITS)) {
            self.evicted.halve();
        }
        self.age = age;
    }
}

impl Policy for Wtinylfu {
    fn set_entries(&mut self, entries: usize) {
        self.evicted.fit(entries);
    }

    fn on_insert(&mut self, pool: &Pool, key: Key, tick: u64) -> Rank {
        self.pending += 1;
        self.follow(pool);
        let usage = pool.usage();
        // While the cache fills, an entry that would overflow the window starts in probation.
        let is_early = contested(&usage) && usage.total().saturating_add(key.cost) <= usage.budget;
        let uses = self.evicted.uses(key.hash) + 1;
        self.rank(if is_early { PROBATION } else { WINDOW }, uses, tick)
    }

    fn on_access(&mut self, _: &Pool, _: &dyn Fn() -> u64, rank: Rank, tick: u64) -> Rank {
        self.pending += 1;
        let class = if rank.class() == WINDOW { WINDOW } else { PROTECTED };
        self.rank(class, self.uses(rank) + 1, tick)
    }

    fn on_candidate(&mut self, pool: &Pool, key: Key, rank: Rank, tick: u64) -> Verdict {
        self.follow(pool);
        let (uses, usage) = (self.uses(rank), pool.usage());
        match (rank.class(), pool.shared_word()) {
            (PROTECTED, _) => return Verdict::Keep(self.rank(PROBATION, uses, tick)),
            (PROBATION, UNKNOWN) if contested(&usage) => {
                pool.set_shared_word(KNOWN + uses);
                return Verdict::Keep(rank);
            }
            (WINDOW, word) if word >= KNOWN && uses > word - KNOWN => {
                pool.set_shared_word(BEATEN);
                return Verdict::Keep(self.rank(PROBATION, uses, tick));
            }
            _ => pool.set_shared_word(UNKNOWN),
        }
        self.evicted.remember(key.hash, uses);
        Verdict::Evict
    }

    fn history(rank: Rank, clock: &PolicyClock) -> History {
        let age = Clock::age(rank.order() >> (USE_BITS + AGE_BITS), clock.tick);
        History::new(Recency::Idle(age), Some(rank.order() & MAX_USES))
    }

    fn restore(&mut self, _: &Pool, _: u64, rank: Rank, history: History, tick: u64) -> Rank {
        let uses = history.uses().unwrap_or_else(|| self.uses(rank));
        let stamp =
            history.idle().map_or(rank.order() >> (USE_BITS + AGE_BITS), |idle| Clock::before(tick, idle));
        self.rank_at(if uses > 1 { PROTECTED } else { PROBATION }, uses, stamp)
    }
}
