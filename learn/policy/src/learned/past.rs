//! What is kept of an entry's uses, in one word: when the last one was, how far apart they are on average, and how many
//! there were.
//!
//! ```text
//!   a rank:  |  the last use 43  |  mean gap 11  |  uses 8  |
//! ```
//! Times and gaps are counted in requests of the whole pool. Does not know what a past is worth.

use crate::rank::Rank;

const USE_BITS: u32 = 8;
const GAP_BITS: u32 = 11;
const LAST_BITS: u32 = 43;

/// Uses are counted up to here.
const MAX_USES: u32 = (1 << USE_BITS) - 1;

/// A gap is kept as a floating-point number that is at least 1: six bits of its exponent, and five of its fraction.
const GAP_CUT: u32 = 23 - 5;
const GAP_ONE: u32 = 127 << 5;

/// The newest gap weighs at least one part in so many.
const MEMORY: u32 = 16;

/// Of times that seem to lie this far back, those beyond it are ahead: another thread's clock may be.
const LATEST: u64 = (1 << LAST_BITS) - (1 << 24);

/// The fewest uses of each level.
const LEVELS: [u8; 8] = [1, 2, 3, 5, 9, 17, 41, 101];

/// Mean gaps are told apart by their octave.
pub(super) const OCTAVES: usize = 32;

/// How many classes there are.
pub(super) const CLASSES: usize = OCTAVES * LEVELS.len();

/// The level of each number of uses.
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

/// A class by its octave and level, and back.
pub(super) fn class_of(octave: usize, level: usize) -> usize {
    octave * LEVELS.len() + level
}

/// The octave and the level of a class. The lowest octave is of those that were used once.
pub(super) fn parts_of(class: usize) -> (usize, usize) {
    (class / LEVELS.len(), class % LEVELS.len())
}

/// An entry's past.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Past {
    last: u64,
    gap: f32,
    uses: u32,
}

/// How often an entry was used, up to 255; a burst counts once.
pub(crate) fn uses(rank: Rank) -> u64 {
    Past::of(rank).uses.into()
}

impl Past {
    /// Of a key that is used for the first time.
    pub(super) fn first(now: u64) -> Past {
        Past { last: now, gap: 1.0, uses: 1 }
    }

    /// As its rank says.
    #[inline]
    pub(super) fn of(rank: Rank) -> Past {
        let order = rank.order();
        let gap = (order >> USE_BITS) as u32 & ((1 << GAP_BITS) - 1);
        Past {
            last: order >> (USE_BITS + GAP_BITS),
            gap: f32::from_bits((gap + GAP_ONE) << GAP_CUT),
            uses: order as u32 & MAX_USES,
        }
    }

    /// The rank that says this.
    #[inline]
    pub(super) fn rank(self) -> Rank {
        let rounded = (self.gap.to_bits() + (1 << (GAP_CUT - 1))) >> GAP_CUT;
        let last = self.last & ((1 << LAST_BITS) - 1);
        let gap = u64::from(rounded - GAP_ONE);
        Rank::new(0, last << (USE_BITS + GAP_BITS) | gap << USE_BITS | u64::from(self.uses))
    }

    /// When the last use was.
    pub(super) fn last(self) -> u64 {
        self.last
    }

    /// How long ago that is.
    #[inline]
    pub(super) fn age(self, now: u64) -> u64 {
        let age = now.wrapping_sub(self.last) & ((1 << LAST_BITS) - 1);
        if age < LATEST { age } else { 0 }
    }

    /// After one more use. What follows within `burst` requests belongs to the use before.
    #[inline]
    pub(super) fn used(self, now: u64, burst: u64) -> Past {
        let age = self.age(now);
        if age < burst {
            return Past { last: now, ..self };
        }
        let gap = self.gap + (age as f32 - self.gap) / self.uses.min(MEMORY) as f32;
        Past { last: now, gap: gap.max(1.0), uses: (self.uses + 1).min(MAX_USES) }
    }

    /// The class of pasts that it is in.
    #[inline]
    pub(super) fn class(self) -> usize {
        let octave = if self.uses < 2 { 0 } else { (self.gap.to_bits() >> 23) as usize - 126 };
        class_of(octave.min(OCTAVES - 1), usize::from(LEVEL_OF[self.uses as usize]))
    }

    /// Returns a typical history of a class, with its last use at `last`.
    pub(super) fn typical(class: usize, last: u64) -> Past {
        let (octave, level) = parts_of(class);
        // The middle of its octave.
        let gap = if octave == 0 { 1.0 } else { std::f32::consts::SQRT_2 * (1u64 << (octave - 1)) as f32 };
        Past { last, gap, uses: u32::from(LEVELS[level]) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_past_comes_back_from_its_rank() {
        let mut past = Past::first(5);
        for now in [9, 1_000, 1_200, 400_000, 1 << 40] {
            past = past.used(now, 3);
            let back = Past::of(past.rank());
            assert_eq!((back.last, back.uses, back.class()), (now, past.uses, past.class()));
            assert!((back.gap / past.gap - 1.0).abs() < 0.02, "{back:?} {past:?}");
            past = back;
        }
        assert_eq!(past.uses, 6);
        let always = (0..1_000).fold(Past::first(0), |past, now| past.used(now * 64, 1));
        assert_eq!(
            (always.uses, parts_of(always.class())),
            (MAX_USES, (7, 7)),
            "every 64: the octave from 64 on"
        );
    }

    #[test]
    fn a_burst_is_one_use() {
        let past = Past::first(100).used(110, 20).used(125, 20);
        assert_eq!(past, Past { last: 125, ..Past::first(100) });
        assert_eq!(past.used(145, 20).uses, 2);
    }

    #[test]
    fn a_clock_that_is_a_little_behind_makes_no_age() {
        assert_eq!(Past::first(1_000).age(990), 0);
        assert_eq!(Past::first((1 << LAST_BITS) - 10).age((1 << LAST_BITS) + 10), 20, "it begins anew");
    }

    #[test]
    fn a_typical_past_is_in_its_class() {
        let repeated =
            (1..OCTAVES).flat_map(|octave| (1..LEVELS.len()).map(move |level| class_of(octave, level)));
        for class in repeated.chain([Past::first(0).class()]) {
            let past = Past::of(Past::typical(class, 7).rank());
            assert_eq!((past.class(), past.last), (class, 7));
        }
    }
}
