//! An entry's access history in a form that does not depend on a process or a policy.
//!
//! A rank refers to its pool's clocks, and only its own policy understands it. A history survives a restart, a full sync and a
//! change of policy: each policy exports what its ranks hold, and restores what it can use.

use crate::kind::PolicyKind;
use crate::miss_cost::MissCost;
use crate::rank::Rank;
use crate::redis_lfu::LfuCounter;
use crate::small_float;

/// The ticks of a node are microseconds.
pub const TICKS_PER_SECOND: u64 = 1_000_000;

/// How long ago an entry was last moved in its policy's order, in ticks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Recency {
    /// The time since the last access.
    Idle(u64),
    /// The time since the entry joined a FIFO queue. It may have been accessed since.
    Queued(u64),
}

/// How often an entry has been accessed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Frequency {
    /// The number of accesses, including the insertion.
    Uses(u64),
    Counter(LfuCounter),
}

/// The times that the policy `learned` keeps, in requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ReuseTimes {
    /// The time since the last access.
    pub(crate) age: u64,
    /// The mean time between accesses, which is at least 1.
    pub(crate) gap: u64,
}

/// What is known about an entry's accesses. The default is nothing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct History {
    pub(crate) recency: Option<Recency>,
    pub(crate) frequency: Option<Frequency>,
    pub(crate) reuse: Option<ReuseTimes>,
}

impl History {
    /// Creates a history from the idle time and the LFU counter that Redis keeps.
    pub fn from_redis(idle_s: Option<u64>, counter: Option<u8>) -> History {
        History {
            recency: idle_s.map(|seconds| Recency::Idle(seconds.saturating_mul(TICKS_PER_SECOND))),
            frequency: counter.map(|counter| Frequency::Counter(LfuCounter(counter))),
            reuse: None,
        }
    }

    pub(crate) fn new(recency: Recency, uses: Option<u64>) -> History {
        History { recency: Some(recency), frequency: uses.map(Frequency::Uses), reuse: None }
    }

    /// Returns the whole seconds since the last access.
    pub fn idle_s(self) -> Option<u64> {
        self.idle().map(|ticks| ticks / TICKS_PER_SECOND)
    }

    /// Returns Redis's LFU counter. An access count is converted.
    pub fn counter(self) -> Option<LfuCounter> {
        self.frequency.map(|frequency| match frequency {
            Frequency::Uses(uses) => LfuCounter::after(uses),
            Frequency::Counter(counter) => counter,
        })
    }

    /// Returns the ticks since the last access. The accesses of a queued entry are assumed to have been evenly spaced.
    pub(crate) fn idle(self) -> Option<u64> {
        match self.recency? {
            Recency::Idle(ticks) => Some(ticks),
            Recency::Queued(ticks) => self.uses().map(|uses| ticks / uses.max(1)),
        }
    }

    /// Returns the ticks by which to place the entry in a FIFO queue.
    pub(crate) fn queued(self) -> Option<u64> {
        self.recency.map(|(Recency::Idle(ticks) | Recency::Queued(ticks))| ticks)
    }

    /// Returns the number of accesses, including the insertion. Redis's counter is converted.
    pub(crate) fn uses(self) -> Option<u64> {
        self.frequency.map(|frequency| match frequency {
            Frequency::Uses(uses) => uses,
            Frequency::Counter(counter) => counter.uses(),
        })
    }
}

/// One reading of a pool's clocks, against which its ranks can be turned into histories.
#[derive(Clone, Copy, Debug)]
pub struct PolicyClock {
    pub(crate) kind: PolicyKind,
    pub(crate) tick: u64,
    pub(crate) lfu_decay_minutes: u32,
    /// The request count of the policy `learned`, and the mean time between its requests.
    pub(crate) requests: u64,
    pub(crate) ticks_per_request: f64,
}

impl PolicyClock {
    /// Returns the pool's policy.
    pub fn kind(&self) -> PolicyKind {
        self.kind
    }

    /// Returns an entry's history. An entry that has been accessed since the reading counts as just used.
    pub fn history(&self, rank: Rank) -> History {
        self.kind.history(rank, self)
    }

    /// Returns the reply to OBJECT IDLETIME, or `None` if the policy does not track idle times exactly.
    pub fn idle_s(&self, rank: Rank) -> Option<u64> {
        use PolicyKind::{Arc, Lru, Noeviction, VolatileLru};
        self.history(rank).idle_s().filter(|_| matches!(self.kind, Lru | Arc | Noeviction | VolatileLru))
    }

    /// Returns the reply to OBJECT FREQ, or `None` if the policy does not count accesses.
    pub fn frequency(&self, rank: Rank) -> Option<u64> {
        match self.history(rank).frequency? {
            Frequency::Counter(counter) => Some(counter.0.into()),
            Frequency::Uses(uses) => {
                matches!(self.kind, PolicyKind::Lfu | PolicyKind::Learned).then_some(uses)
            }
        }
    }
}

/// Everything that guides the eviction of one key.
///
/// ```text
///   bytes 0 to 6, little-endian, from the highest bit:
///     | is queued 1 | recency 17 | kind of frequency 2 | frequency 8 | age 17 | gap 11 |
///   bytes 7 and 8: the miss cost
/// ```
/// Times are floats with six bits of exponent, and 0 stands for an unknown one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct AccessProfile {
    /// The key's accesses.
    pub history: History,
    /// The cost of missing the key.
    pub miss_cost: MissCost,
}

const TIME_BITS: u32 = 17;
const GAP_BITS: u32 = 11;
const USES: u64 = 1;
const COUNTER: u64 = 2;

impl AccessProfile {
    /// The size of an encoded profile.
    pub const BYTES: usize = 9;

    /// Encodes the profile. Times are rounded by at most 0.05 %, and access counts by at most 6 %.
    pub fn to_bytes(self) -> [u8; AccessProfile::BYTES] {
        let History { recency, frequency, reuse } = self.history;
        let (frequency_kind, frequency) = match frequency {
            None => (0, 0),
            Some(Frequency::Uses(uses)) => (USES, small_float::encode::<4>(uses).min(u8::MAX.into())),
            Some(Frequency::Counter(counter)) => (COUNTER, counter.0.into()),
        };
        let fields = [
            (1, matches!(recency, Some(Recency::Queued(_))).into()),
            (TIME_BITS, self.history.queued().map_or(0, |ticks| small_float::encode::<11>(ticks) + 1)),
            (2, frequency_kind),
            (8, frequency),
            (TIME_BITS, reuse.map_or(0, |reuse| small_float::encode::<11>(reuse.age))),
            (GAP_BITS, reuse.map_or(0, |reuse| small_float::encode::<5>(reuse.gap))),
        ];
        let word = fields.into_iter().fold(0u64, |word, (bits, value)| word << bits | value);
        let mut bytes = [0; AccessProfile::BYTES];
        bytes[..7].copy_from_slice(&word.to_le_bytes()[..7]);
        bytes[7..].copy_from_slice(&self.miss_cost.to_bytes());
        bytes
    }

    /// Reverses [`AccessProfile::to_bytes`]. Any bytes are a valid profile.
    pub fn from_bytes([history @ .., level, traits]: [u8; AccessProfile::BYTES]) -> AccessProfile {
        let mut word = history.into_iter().rev().fold(0, |word, byte| word << 8 | u64::from(byte));
        let mut take = |bits: u32| {
            let value = word & ((1 << bits) - 1);
            word >>= bits;
            value
        };
        let gap = small_float::decode::<5>(take(GAP_BITS));
        let age = small_float::decode::<11>(take(TIME_BITS));
        let frequency = match (take(8), take(2)) {
            (uses, USES) => Some(Frequency::Uses(small_float::decode::<4>(uses))),
            (counter, COUNTER) => Some(Frequency::Counter(LfuCounter(counter as u8))),
            _ => None,
        };
        let ticks = take(TIME_BITS).checked_sub(1).map(small_float::decode::<11>);
        let recency = ticks.map(if take(1) == 1 { Recency::Queued } else { Recency::Idle });
        AccessProfile {
            history: History { recency, frequency, reuse: (gap > 0).then_some(ReuseTimes { age, gap }) },
            miss_cost: MissCost::from_bytes([level, traits]),
        }
    }

    /// Decodes consecutive profiles, and ignores an incomplete one at the end.
    pub fn decode_all(bytes: &[u8]) -> impl Iterator<Item = AccessProfile> + '_ {
        bytes.as_chunks().0.iter().copied().map(AccessProfile::from_bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_profile_survives_its_encoding() {
        let learned = History {
            reuse: Some(ReuseTimes { age: 0, gap: 48 << 20 }),
            ..History::new(Recency::Idle(3 << 40), Some(31))
        };
        for history in [
            History::default(),
            History::from_redis(Some(0), None),
            History::from_redis(None, Some(0)),
            History::new(Recency::Queued(4_000), Some(1 << 15)),
            learned,
        ] {
            let profile = AccessProfile { history, miss_cost: MissCost::from_micros(300) };
            assert_eq!(AccessProfile::from_bytes(profile.to_bytes()), profile);
        }
        assert_eq!(AccessProfile::default().to_bytes(), [0; AccessProfile::BYTES]);
    }

    #[test]
    fn the_encoding_does_not_change() {
        let history =
            History { reuse: Some(ReuseTimes { age: 2, gap: 1 }), ..History::new(Recency::Idle(3), Some(4)) };
        let profile = AccessProfile { history, miss_cost: MissCost::from_level(80) };
        assert_eq!(profile.to_bytes(), [0x01, 0x10, 0, 0x40, 0x10, 0x01, 0, 80, 1]);
    }
}
