//! The cost of a miss: the time that an application needs to compute a key again.
//!
//! ```text
//!   GET k (nil) ------ the application queries its origin ------> SET k
//! ```
//! Each write is evaluated in two steps. `clients.rs` derives its context from the client's other commands, on the node that has the
//! connection. `meter.rs` then prices the key on its primary, and adds the time to `totals.rs`. Both match a write with its miss in
//! `pending.rs`. If the two nodes differ, `forwarded.rs` takes the first step, and `context.rs` carries the result.

mod chunked;
mod clients;
mod context;
mod forwarded;
mod lookups;
mod meter;
mod patterns;
mod pending;
mod runs;
mod stall;
#[cfg(test)]
mod tests;
mod timeline;
mod totals;

use std::num::NonZeroU32;
use std::time::Duration;

pub use forwarded::Forwarding;
pub use meter::{CostMeter, OriginTime, Write, WriteKind};
pub use patterns::{PatternTime, write_pattern};

use crate::small_float;

/// A key that is written sooner than this after its miss has cost no more than a round trip.
const ROUND_TRIP_US: u64 = 1_000;

/// Commands that follow each other within this time belong to one burst.
const BURST_US: u64 = 2_000;

/// A lock that is taken this soon after a read guards the key's rebuild.
const LOCK_US: u64 = 5_000;

/// The burst of writes after a rebuild lasts for a tenth of its cost, but at least [`BURST_US`] and at most this.
const MAX_BURST_US: u64 = 20_000;

/// A thread has done no other work between two commands that follow each other within this time.
const ADJACENT_US: u64 = 1_000;

/// Identifies a connection among the recent ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClientId(NonZeroU32);

impl ClientId {
    /// Shortens a connection's serial number.
    #[inline]
    pub fn new(serial: u64) -> ClientId {
        ClientId(NonZeroU32::new(serial as u32).unwrap_or(NonZeroU32::MAX))
    }

    /// Returns the shortened number.
    pub fn get(self) -> u32 {
        self.0.get()
    }
}

/// A time in units of 16 microseconds, which wraps around after 19 hours.
#[derive(Clone, Copy, Debug)]
struct Moment(u32);

impl Moment {
    const UNIT_US: u64 = 16;
    const MAX_LAG_US: u64 = 60_000_000;

    #[inline]
    fn at(now_us: u64) -> Moment {
        Moment((now_us / Moment::UNIT_US) as u32)
    }

    /// Returns the time until a later moment. That until an earlier one is many hours.
    fn until_us(self, later: Moment) -> u64 {
        u64::from(later.0.wrapping_sub(self.0)) * Moment::UNIT_US
    }

    /// Returns the time since this moment. A command has the time at which its batch arrived, so `now_us` may be a little earlier.
    fn elapsed_us(self, now_us: u64) -> u64 {
        let now = Moment::at(now_us);
        if now.until_us(self) <= Moment::MAX_LAG_US { 0 } else { self.until_us(now) }
    }
}

/// How often something has happened in the last few hundred cases.
#[derive(Clone, Copy, Debug, Default)]
struct Rate {
    events: u16,
    cases: u16,
}

impl Rate {
    const MAX_CASES: u16 = 512;

    fn add(&mut self, has_happened: bool) {
        if self.cases == Rate::MAX_CASES {
            *self = Rate { events: self.events / 2, cases: self.cases / 2 };
        }
        self.cases += 1;
        self.events += u16::from(has_happened);
    }

    /// Counts events in cases that have been added before.
    fn add_events(&mut self, events: u16) {
        self.events = self.events.saturating_add(events).min(self.cases);
    }

    /// Returns true if it has happened in more than two of three cases.
    fn is_usual(self) -> bool {
        3 * self.events > 2 * self.cases
    }

    /// Returns true if it has happened in more than one of `cases` cases.
    fn exceeds(self, cases: u32) -> bool {
        u32::from(self.events) * cases > u32::from(self.cases)
    }
}

/// The cost of a miss, and what is known about the key's origin, in two bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct MissCost {
    /// The time on a logarithmic scale, or 0 if it is unknown. Rounding changes a time by at most 6 %.
    level: u8,
    /// The flags below, and above them the parts of the time that are attributed to other keys.
    traits: u8,
}

/// The application has shown or stated that it can compute the key again.
const REBUILDABLE: u8 = 1;
/// The key still has the value that a rebuild gave it.
const UNMODIFIED: u8 = 2;
/// The time is that of the key's own rebuild, so a refresh may replace it.
const MEASURED: u8 = 4;
/// The key is one of a pair: a small index, to which no time is attributed, and the result that it leads to.
const PAIRED: u8 = 8;
/// A level is the code of a small float, less this.
const LEVEL_OFFSET: u64 = 8;
const FOREIGN_SHIFT: u32 = 4;
/// The number of parts into which the time is divided.
const PARTS: u8 = u8::MAX >> FOREIGN_SHIFT;

impl MissCost {
    /// The cost of a key about which nothing is known. It may be the only copy of its data.
    pub const UNKNOWN: MissCost = MissCost { level: 0, traits: 0 };

    /// The number of levels in which a cost doubles.
    pub const LEVELS_PER_OCTAVE: u8 = 8;

    /// Returns the nearest cost of a key that can be rebuilt. The scale reaches from 9 microseconds to 9 hours.
    pub fn from_micros(micros: u64) -> MissCost {
        let micros = micros.clamp(MissCost::from_level(1).micros(), MissCost::from_level(u8::MAX).micros());
        let below = MissCost::from_level((small_float::encode::<3>(micros) - LEVEL_OFFSET) as u8);
        let above = MissCost::from_level(below.level.saturating_add(1));
        if 2 * micros < below.micros() + above.micros() { below } else { above }
    }

    /// Returns the time in microseconds, or 0 if the cost is unknown.
    #[inline]
    pub fn micros(self) -> u64 {
        if self.is_known() { small_float::decode::<3>(u64::from(self.level) + LEVEL_OFFSET) } else { 0 }
    }

    /// Returns the part of the time that is attributed to this key. The parts of all keys of one rebuild add up to its time.
    #[inline]
    pub fn own_micros(self) -> u64 {
        self.micros() * u64::from(PARTS - (self.traits >> FOREIGN_SHIFT)) / u64::from(PARTS)
    }

    /// Returns the time, if it is known.
    pub fn duration(self) -> Option<Duration> {
        self.is_known().then(|| Duration::from_micros(self.micros()))
    }

    /// Returns the cost of a key that can be rebuilt in the time that [`MissCost::level`] returned.
    #[inline]
    pub fn from_level(level: u8) -> MissCost {
        MissCost { level, traits: if level == 0 { 0 } else { REBUILDABLE } }
    }

    /// Returns the time on its logarithmic scale.
    #[inline]
    pub fn level(self) -> u8 {
        self.level
    }

    /// Reverses [`MissCost::to_bytes`].
    #[inline]
    pub fn from_bytes([level, traits]: [u8; 2]) -> MissCost {
        MissCost { level, traits }
    }

    /// Returns the bytes that are stored and replicated. The first is the level.
    #[inline]
    pub fn to_bytes(self) -> [u8; 2] {
        [self.level, self.traits]
    }

    /// Returns true if the time is known.
    #[inline]
    pub fn is_known(self) -> bool {
        self.level != 0
    }

    /// Returns true if this is [`MissCost::UNKNOWN`], which need not be stored.
    #[inline]
    pub fn is_empty(self) -> bool {
        self == MissCost::UNKNOWN
    }

    /// Returns true if the application can compute the key again. Any other key is protected from early eviction.
    #[inline]
    pub fn is_rebuildable(self) -> bool {
        self.traits & REBUILDABLE != 0
    }

    /// Returns this cost if its time is known, and otherwise `other`.
    #[inline]
    #[must_use]
    pub fn or(self, other: MissCost) -> MissCost {
        if self.is_known() { self } else { other }
    }

    /// Returns this cost with the time of another.
    #[must_use]
    pub fn with_time_of(self, other: MissCost) -> MissCost {
        MissCost { level: other.level, ..self }
    }

    /// Returns true if the key only leads to another that holds the result.
    #[inline]
    pub fn is_index(self) -> bool {
        self.traits & PAIRED != 0 && self.traits >> FOREIGN_SHIFT == PARTS
    }

    /// Returns true if the key is read only after its index key has been found.
    pub fn is_behind_index(self) -> bool {
        self.traits & PAIRED != 0 && !self.is_index()
    }

    /// Returns true if the application has stated the cost.
    pub fn is_stated(self) -> bool {
        self.is_known() && self == MissCost::from_level(self.level)
    }

    fn is_unmodified(self) -> bool {
        self.traits & UNMODIFIED != 0
    }

    fn is_measured(self) -> bool {
        self.traits & MEASURED != 0
    }

    fn with(self, flags: u8, is_set: bool) -> MissCost {
        MissCost { traits: if is_set { self.traits | flags } else { self.traits & !flags }, ..self }
    }

    fn created(self, is_rebuildable: bool) -> MissCost {
        self.with(UNMODIFIED, true).with(REBUILDABLE, is_rebuildable)
    }

    fn modified(self) -> MissCost {
        self.with(UNMODIFIED | REBUILDABLE, false)
    }

    /// Returns the cost of an index key that leads to a key with this cost.
    #[must_use]
    pub fn of_index(self) -> MissCost {
        self.with(PAIRED, true).without_own_part()
    }

    fn behind_index(self, has_index: bool) -> MissCost {
        self.with(PAIRED, has_index && self.own_micros() > 0)
    }

    fn measured(self) -> MissCost {
        self.with(MEASURED, true)
    }

    /// Attributes only `own_us` of every `total_us` to the key.
    fn with_own_part(self, own_us: u64, total_us: u64) -> MissCost {
        let foreign = (total_us.saturating_sub(own_us) * u64::from(PARTS) + total_us / 2) / total_us.max(1);
        self.with(PARTS << FOREIGN_SHIFT, false).with((foreign as u8) << FOREIGN_SHIFT, true)
    }

    fn without_own_part(self) -> MissCost {
        self.with_own_part(0, 1)
    }
}
