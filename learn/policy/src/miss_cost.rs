//! The cost of a miss: the time that an application needs to compute a key again.
//!
//! ```text
//!   GET k (nil) ------ the application queries its origin ------> SET k
//!     pending.rs notes the time                                   meter.rs measures, and corrects for polling and stalls
//!                                                                 patterns.rs adds the time to the key's pattern
//! ```

mod meter;
mod patterns;
mod pending;
#[cfg(test)]
mod tests;

use std::time::Duration;

pub use meter::{CostMeter, OriginTime};
pub use patterns::PatternTime;

/// The cost of a miss in one byte, on a logarithmic scale. Rounding changes a time by at most 6 %.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct MissCost(u8);

impl MissCost {
    /// The cost of a key that has been neither measured nor stated.
    pub const UNKNOWN: MissCost = MissCost(0);

    /// The number of levels in which a cost doubles.
    pub const LEVELS_PER_OCTAVE: u8 = 8;

    /// Returns the nearest cost. The scale reaches from 9 microseconds to 9 hours.
    pub fn from_micros(micros: u64) -> MissCost {
        let micros = micros.clamp(MissCost(1).micros(), MissCost(u8::MAX).micros());
        let shift = micros.ilog2() - 3;
        // A mantissa that is rounded up to 16 carries into the exponent.
        let mantissa = (micros + (1 << shift) / 2) >> shift;
        MissCost((u64::from(shift) * 8 + mantissa - 8) as u8)
    }

    /// Returns the time in microseconds, or 0 if the cost is unknown.
    #[inline]
    pub fn micros(self) -> u64 {
        if self.is_known() { u64::from(8 + self.0 % 8) << (self.0 / 8) } else { 0 }
    }

    /// Returns the time, if it is known.
    pub fn duration(self) -> Option<Duration> {
        self.is_known().then(|| Duration::from_micros(self.micros()))
    }

    /// Reverses [`MissCost::level`].
    #[inline]
    pub fn from_level(level: u8) -> MissCost {
        MissCost(level)
    }

    /// Returns the byte that is stored and replicated.
    #[inline]
    pub fn level(self) -> u8 {
        self.0
    }

    /// Returns true unless this is [`MissCost::UNKNOWN`].
    #[inline]
    pub fn is_known(self) -> bool {
        self != MissCost::UNKNOWN
    }

    /// Returns this cost if it is known, and otherwise `other`.
    #[inline]
    #[must_use]
    pub fn or(self, other: MissCost) -> MissCost {
        if self.is_known() { self } else { other }
    }
}
