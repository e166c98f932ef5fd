//! Summarises an entry's accesses in one word: the time of the last one, the mean gap between them, and their number.
//!
//! ```text
//!   a rank:  |  last access 42  |  is protected 1  |  mean gap 11  |  uses 8  |
//! ```
//! Times and gaps are counted in requests of the whole pool.

use crate::history::{Frequency, History, PolicyClock, Recency, ReuseTimes};
use crate::rank::Rank;

const USE_BITS: u32 = 8;
const GAP_BITS: u32 = 11;
const LAST_BITS: u32 = 42;
const PROTECTED: u64 = 1 << (USE_BITS + GAP_BITS);
const LAST_SHIFT: u32 = USE_BITS + GAP_BITS + 1;

/// The access count saturates here.
const MAX_USES: u32 = (1 << USE_BITS) - 1;

/// A gap is stored as a float of at least 1, with six bits of exponent and five of mantissa.
const GAP_CUT: u32 = 23 - 5;
const GAP_ONE: u32 = 127 << 5;

/// The newest gap has a weight of at least one part in this many.
const MEMORY: u32 = 16;

/// An age above this is really a time in the future, from a partition whose clock is ahead.
const LATEST: u64 = 1 << (LAST_BITS - 1);

/// A key whose mean gap is unknown is assumed to have had its accesses during this many requests for each entry.
const ASSUMED_SPAN_PER_ENTRY: u64 = 4;

/// The number of entries that is assumed at least. While a file is being loaded, most of them are still to come.
const MIN_ASSUMED_ENTRIES: u64 = 1 << 14;

/// The lowest access count of each frequency level.
const LEVELS: [u8; 8] = [1, 2, 3, 5, 9, 17, 41, 101];

/// The number of powers of two by which mean gaps are classified.
pub(super) const OCTAVES: usize = 32;

/// The number of reuse classes.
pub(super) const CLASSES: usize = OCTAVES * LEVELS.len();

/// The frequency level of each access count.
const LEVEL_OF: [u8; MAX_USES as usize + 1] = {
    let mut levels = [0; MAX_USES as usize + 1];
    let mut uses = 1;
    while uses < levels.len() {
        let before = levels[uses - 1];
        let next = before as usize + 1;
        levels[uses] = if next < LEVELS.len() && uses == LEVELS[next] as usize { next as u8 } else { before };
        uses += 1;
    }
    levels
};

// Ghosts store a class in one byte.
const _: () = assert!(CLASSES <= 1 << u8::BITS);

/// Returns the class with this gap octave and frequency level.
pub(super) fn class_of(octave: usize, level: usize) -> usize {
    octave * LEVELS.len() + level
}

/// Reverses [`class_of`]. Octave 0 holds the keys that were used once.
pub(super) fn parts_of(class: usize) -> (usize, usize) {
    (class / LEVELS.len(), class % LEVELS.len())
}

/// The summary of an entry's accesses.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Reuse {
    last: u64,
    gap: f32,
    uses: u32,
    is_protected: bool,
}

/// Returns the rank with or without protection.
pub(crate) fn with_protection(rank: Rank, is_protected: bool) -> Rank {
    Rank::from_bits(if is_protected { rank.bits() | PROTECTED } else { rank.bits() & !PROTECTED })
}

impl Reuse {
    /// Returns the summary of a key's first access.
    pub(super) fn first(now: u64) -> Reuse {
        Reuse { last: now, gap: 1.0, uses: 1, is_protected: false }
    }

    /// Decodes a rank.
    #[inline]
    pub(super) fn of(rank: Rank) -> Reuse {
        let order = rank.order();
        let gap = (order >> USE_BITS) as u32 & ((1 << GAP_BITS) - 1);
        Reuse {
            last: order >> LAST_SHIFT,
            gap: f32::from_bits((gap + GAP_ONE) << GAP_CUT),
            uses: order as u32 & MAX_USES,
            is_protected: order & PROTECTED != 0,
        }
    }

    /// Encodes the summary as a rank.
    #[inline]
    pub(super) fn rank(self) -> Rank {
        let rounded = (self.gap.to_bits() + (1 << (GAP_CUT - 1))) >> GAP_CUT;
        let last = self.last & ((1 << LAST_BITS) - 1);
        let gap = u64::from(rounded - GAP_ONE);
        let protected = if self.is_protected { PROTECTED } else { 0 };
        Rank::new(0, last << LAST_SHIFT | protected | gap << USE_BITS | u64::from(self.uses))
    }

    /// Converts the summary to a form that does not depend on the pool's clock.
    pub(super) fn to_history(self, clock: &PolicyClock) -> History {
        let age = self.age(clock.requests);
        let idle = Recency::Idle((age as f64 * clock.ticks_per_request) as u64);
        History {
            reuse: Some(ReuseTimes { age, gap: self.gap as u64 }),
            ..History::new(idle, Some(self.uses.into()))
        }
    }

    /// Replaces what `history` knows, in a cache of `entries`. The times of another policy are converted to requests.
    pub(super) fn with_history(self, history: History, clock: &PolicyClock, entries: u64) -> Reuse {
        let uses = history.uses().map_or(self.uses, |uses| uses.clamp(1, MAX_USES.into()) as u32);
        let ReuseTimes { age, gap } = history.reuse.unwrap_or_else(|| {
            let idle = history.idle().map_or(0, |ticks| (ticks as f64 / clock.ticks_per_request) as u64);
            let gap = (entries.max(MIN_ASSUMED_ENTRIES) * ASSUMED_SPAN_PER_ENTRY).max(idle) / u64::from(uses);
            // Redis's LFU knows the idle time at most to the minute, but a frequent key has probably been used more recently.
            let is_coarse = matches!(history.frequency, Some(Frequency::Counter(_)));
            ReuseTimes {
                age: if is_coarse { idle.saturating_add(gap) } else { idle },
                gap: if uses > 1 { gap } else { 1 },
            }
        });
        let last = clock.requests.wrapping_sub(age.min(LATEST / 2));
        Reuse { last, gap: gap.clamp(1, LATEST) as f32, uses, ..self }
    }

    /// Returns true if the entry may be the only copy of its data.
    #[inline]
    pub(super) fn is_protected(self) -> bool {
        self.is_protected
    }

    /// Returns the time of the last access.
    pub(super) fn last(self) -> u64 {
        self.last
    }

    /// Returns the time since the last access.
    #[inline]
    pub(super) fn age(self, now: u64) -> u64 {
        let age = now.wrapping_sub(self.last) & ((1 << LAST_BITS) - 1);
        if age < LATEST { age } else { 0 }
    }

    /// Adds an access. One within `burst` requests of the previous access only updates the time.
    #[inline]
    pub(super) fn used(self, now: u64, burst: u64) -> Reuse {
        let age = self.age(now);
        if age < burst {
            return Reuse { last: now, ..self };
        }
        let gap = self.gap + (age as f32 - self.gap) / self.uses.min(MEMORY) as f32;
        Reuse { last: now, gap: gap.max(1.0), uses: (self.uses + 1).min(MAX_USES), ..self }
    }

    /// Returns the reuse class.
    #[inline]
    pub(super) fn class(self) -> usize {
        let octave = if self.uses < 2 { 0 } else { (self.gap.to_bits() >> 23) as usize - 126 };
        class_of(octave.min(OCTAVES - 1), usize::from(LEVEL_OF[self.uses as usize]))
    }

    /// Returns a typical history of a class, with its last use at `last`.
    pub(super) fn typical(class: usize, last: u64) -> Reuse {
        let (octave, level) = parts_of(class);
        // This is the geometric middle of the octave.
        let gap = if octave == 0 { 1.0 } else { std::f32::consts::SQRT_2 * (1u64 << (octave - 1)) as f32 };
        Reuse { last, gap, uses: u32::from(LEVELS[level]), is_protected: false }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_summary_survives_its_encoding() {
        let mut reuse = Reuse::first(5);
        for now in [9, 1_000, 1_200, 400_000, 1 << 40] {
            reuse = reuse.used(now, 3);
            let back = Reuse::of(reuse.rank());
            assert_eq!((back.last, back.uses, back.class()), (now, reuse.uses, reuse.class()));
            assert!((back.gap / reuse.gap - 1.0).abs() < 0.02, "{back:?} {reuse:?}");
            reuse = back;
        }
        assert_eq!(reuse.uses, 6);
        let always = (0..1_000).fold(Reuse::first(0), |reuse, now| reuse.used(now * 64, 1));
        assert_eq!(
            (always.uses, parts_of(always.class())),
            (MAX_USES, (7, 7)),
            "every 64: the octave from 64 on"
        );
    }

    #[test]
    fn a_burst_is_one_use() {
        let reuse = Reuse::first(100).used(110, 20).used(125, 20);
        assert_eq!(reuse, Reuse { last: 125, ..Reuse::first(100) });
        assert_eq!(reuse.used(145, 20).uses, 2);
    }

    #[test]
    fn a_clock_that_is_a_little_behind_makes_no_age() {
        assert_eq!(Reuse::first(1_000).age(990), 0);
        assert_eq!(
            Reuse::first((1 << LAST_BITS) - 10).age((1 << LAST_BITS) + 10),
            20,
            "the clock wraps around"
        );
    }

    #[test]
    fn a_typical_summary_is_in_its_class() {
        let repeated =
            (1..OCTAVES).flat_map(|octave| (1..LEVELS.len()).map(move |level| class_of(octave, level)));
        for class in repeated.chain([Reuse::first(0).class()]) {
            let reuse = Reuse::of(Reuse::typical(class, 7).rank());
            assert_eq!((reuse.class(), reuse.last), (class, 7));
        }
    }
}
