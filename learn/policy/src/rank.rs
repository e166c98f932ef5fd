//! Where an entry stands among those that may have to go: one word, kept with the entry.
//!
//! ```text
//!   | class 2 | the order within the class, and whatever else its policy notes 62 |
//! ```
//! Within a class the smallest goes first. What the lower bits mean is the policy's own.

use crate::policy::CLASSES;

/// How many bits are left for the order.
const ORDER_BITS: u32 = 62;

/// The largest order.
const MAX_ORDER: u64 = (1 << ORDER_BITS) - 1;

/// An entry's place.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Rank(u64);

impl Rank {
    /// In `class`, by this order; beyond 62 bits all are last.
    #[inline]
    pub(crate) fn new(class: usize, order: u64) -> Rank {
        Rank((class as u64) << ORDER_BITS | order.min(MAX_ORDER))
    }

    /// As it is kept with the entry.
    #[inline]
    pub fn bits(self) -> u64 {
        self.0
    }

    /// As it was kept.
    #[inline]
    pub fn from_bits(bits: u64) -> Rank {
        Rank(bits)
    }

    /// Which of its policy's queues it is in.
    #[inline]
    pub fn class(self) -> usize {
        ((self.0 >> ORDER_BITS) as usize).min(CLASSES - 1)
    }

    /// Its place there.
    #[inline]
    pub(crate) fn order(self) -> u64 {
        self.0 & MAX_ORDER
    }
}

/// Turns ticks into numbers that rise: ticks of one partition may be equal, or go back a little. They leave `BELOW` bits
/// of an order for what else its policy notes.
#[derive(Debug, Default)]
pub(crate) struct Stamps<const TIES: u32, const BELOW: u32> {
    last: u64,
}

impl<const TIES: u32, const BELOW: u32> Stamps<TIES, BELOW> {
    /// A stamp beyond all before, up to the largest; stamps of different ticks are `2^TIES` apart for each.
    pub(crate) fn next(&mut self, tick: u64) -> u64 {
        let next = tick.saturating_mul(1 << TIES).max(self.last.saturating_add(1));
        self.last = next.min(MAX_ORDER >> BELOW);
        self.last
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn classes_and_orders_come_back() {
        for (class, order) in [(0, 0), (1, 7), (CLASSES - 1, MAX_ORDER)] {
            let rank = Rank::from_bits(Rank::new(class, order).bits());
            assert_eq!((rank.class(), rank.order()), (class, order));
        }
        assert_eq!(Rank::new(1, u64::MAX).class(), 1, "an order too large does not change the class");
        assert!(Rank::from_bits(u64::MAX).class() < CLASSES);
    }

    #[test]
    fn stamps_rise_whatever_the_ticks_do() {
        let mut stamps = Stamps::<4, 2>::default();
        let given: Vec<u64> = [3, 3, 2, 4, u64::MAX, 0].map(|tick| stamps.next(tick)).into();
        assert_eq!(given[..4], [48, 49, 50, 64]);
        assert_eq!(given[4..], [MAX_ORDER >> 2; 2]);
    }
}
