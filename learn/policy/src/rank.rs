//! An entry's position in the eviction order, in one word that is stored with the entry.
//!
//! ```text
//!   | class 2 | order within the class 62 |
//! ```
//! Within a class, the lowest order is evicted first. Each policy defines the meaning of those bits.

use crate::policy::CLASSES;

/// The number of bits of the order.
const ORDER_BITS: u32 = 62;

/// The largest order.
const MAX_ORDER: u64 = (1 << ORDER_BITS) - 1;

/// An entry's position in the eviction order.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Rank(u64);

impl Rank {
    /// Creates a rank. An order that exceeds 62 bits saturates.
    #[inline]
    pub(crate) fn new(class: usize, order: u64) -> Rank {
        Rank((class as u64) << ORDER_BITS | order.min(MAX_ORDER))
    }

    /// Returns the word that is stored with the entry.
    #[inline]
    pub fn bits(self) -> u64 {
        self.0
    }

    /// Reverses [`Rank::bits`].
    #[inline]
    pub fn from_bits(bits: u64) -> Rank {
        Rank(bits)
    }

    /// Returns the policy's queue that the entry is in.
    #[inline]
    pub fn class(self) -> usize {
        ((self.0 >> ORDER_BITS) as usize).min(CLASSES - 1)
    }

    /// Returns the same order in another class.
    #[inline]
    pub(crate) fn in_class(self, class: usize) -> Rank {
        Rank::new(class, self.order())
    }

    /// Returns the entry's position in its queue.
    #[inline]
    pub(crate) fn order(self) -> u64 {
        self.0 & MAX_ORDER
    }
}

/// Turns ticks, which may repeat or fall slightly, into strictly increasing stamps. A stamp leaves `BELOW` bits of an order
/// free for the policy's own use.
#[derive(Debug, Default)]
pub(crate) struct Stamps<const TIES: u32, const BELOW: u32> {
    last: u64,
}

impl<const TIES: u32, const BELOW: u32> Stamps<TIES, BELOW> {
    /// The time before tick 0 that stamps can express. A key that is loaded may have been idle for longer than the process has run.
    const LEAD_TICKS: u64 = 1 << (ORDER_BITS - BELOW - TIES - 4);

    /// Returns a stamp above all earlier ones, until it saturates. Consecutive ticks are `2^TIES` apart.
    pub(crate) fn next(&mut self, tick: u64) -> u64 {
        self.last = Self::before(tick, 0).max(self.last + 1).min(MAX_ORDER >> BELOW);
        self.last
    }

    /// Returns the stamp of the time `ticks` before `tick`.
    pub(crate) fn before(tick: u64, ticks: u64) -> u64 {
        tick.saturating_add(Self::LEAD_TICKS).saturating_sub(ticks).min(MAX_ORDER >> BELOW >> TIES) << TIES
    }

    /// Returns the ticks from a stamp to `tick`.
    pub(crate) fn age(stamp: u64, tick: u64) -> u64 {
        tick.saturating_add(Self::LEAD_TICKS).saturating_sub(stamp >> TIES)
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
        assert_eq!(given[..4], [48, 49, 50, 64].map(|offset| Stamps::<4, 2>::before(0, 0) + offset));
        let last_tick = MAX_ORDER >> 2 >> 4 << 4;
        assert_eq!(given[4..], [last_tick, last_tick + 1]);
        let saturated: Vec<u64> = (0..20).map(|_| stamps.next(u64::MAX)).collect();
        assert_eq!(saturated[13..], [MAX_ORDER >> 2; 7]);
    }

    #[test]
    fn a_stamp_may_be_older_than_the_first_tick() {
        assert_eq!(Stamps::<4, 2>::age(Stamps::<4, 2>::before(5, 900), 10), 905);
    }
}
