//! Redis's LFU: a logarithmic access counter that decays with idle time, and eviction among a few random entries.
//!
//! ```text
//!   a rank's order:  | minute in which the counter reaches 0: 28 | minute of the last access: 26 | counter: 8 |
//! ```
//! The sampling is part of the behaviour. A new key has the lowest counter of all, so an exact order would evict it before its
//! second access, and a new working set would never enter the cache.

mod sampling;

use std::sync::atomic::{AtomicU32, Ordering::Relaxed};

use predis_types::mix64;

use crate::history::{Frequency, History, PolicyClock, Recency, TICKS_PER_SECOND};
use crate::policy::{Key, Policy, Verdict};
use crate::pool::Pool;
use crate::rank::Rank;
pub use sampling::BestSamples;
pub(crate) use sampling::{EvictionPool, Sampler};

const COUNTER_BITS: u32 = 8;
const MINUTE_BITS: u32 = 26;
const TICKS_PER_MINUTE: u64 = 60 * TICKS_PER_SECOND;

/// The minute of tick 0. A key that is loaded may have been idle since before that.
const FIRST_MINUTE: u64 = 1 << 20;

/// A longer decay time orders entries like this one, so that the order fits into a rank.
const MAX_ORDERED_DECAY_MINUTES: u64 = 1 << 18;

/// Redis's parameters for its LFU policies.
#[derive(Debug)]
pub struct LfuSettings {
    /// `lfu-log-factor`: the higher it is, the more accesses each step of the counter takes.
    pub log_factor: AtomicU32,
    /// `lfu-decay-time`: the idle minutes after which a counter falls by one. With 0 it never falls.
    pub decay_minutes: AtomicU32,
    /// `maxmemory-samples`: the number of entries that are sampled for each eviction.
    pub samples: AtomicU32,
}

impl LfuSettings {
    /// The default of [`LfuSettings::log_factor`].
    pub const LOG_FACTOR: u32 = 10;
    /// The default of [`LfuSettings::decay_minutes`].
    pub const DECAY_MINUTES: u32 = 1;
    /// The default of [`LfuSettings::samples`].
    pub const SAMPLES: u32 = 5;
    /// The number of eviction candidates that are remembered from one eviction to the next.
    const CANDIDATES: usize = 16;
}

impl Default for LfuSettings {
    fn default() -> LfuSettings {
        LfuSettings {
            log_factor: LfuSettings::LOG_FACTOR.into(),
            decay_minutes: LfuSettings::DECAY_MINUTES.into(),
            samples: LfuSettings::SAMPLES.into(),
        }
    }
}

/// Redis's logarithmic access counter.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct LfuCounter(pub u8);

impl LfuCounter {
    /// The counter of a new key. It is above 0, so that the key outlasts those that have been idle for minutes.
    pub const INITIAL: LfuCounter = LfuCounter(5);

    /// Returns the mean number of accesses until the counter rises.
    fn odds(self, log_factor: u32) -> u64 {
        u64::from(self.0.saturating_sub(LfuCounter::INITIAL.0)) * u64::from(log_factor) + 1
    }

    /// Returns the counter after an access. `random` must be uniformly distributed.
    #[must_use]
    pub fn incremented(self, log_factor: u32, random: u64) -> LfuCounter {
        let rises = random.checked_mul(self.odds(log_factor)).is_some();
        LfuCounter(self.0.saturating_add(rises.into()))
    }

    /// Returns the counter after `idle_minutes` without an access.
    #[must_use]
    pub fn decayed(self, idle_minutes: u64, decay_minutes: u32) -> LfuCounter {
        let steps = idle_minutes.checked_div(decay_minutes.into()).unwrap_or(0);
        LfuCounter(self.0.saturating_sub(u8::try_from(steps).unwrap_or(u8::MAX)))
    }

    /// Returns the mean number of accesses that lead to this counter with the default settings, including the insertion.
    pub(crate) fn uses(self) -> u64 {
        let steps = LfuCounter::INITIAL.0..self.0;
        1 + steps.map(|counter| LfuCounter(counter).odds(LfuSettings::LOG_FACTOR)).sum::<u64>()
    }

    /// Reverses [`LfuCounter::uses`].
    pub(crate) fn after(uses: u64) -> LfuCounter {
        let mut counter = LfuCounter::INITIAL;
        let mut remaining = uses.saturating_sub(1);
        while counter.0 < u8::MAX
            && let Some(rest) = remaining.checked_sub(counter.odds(LfuSettings::LOG_FACTOR))
        {
            remaining = rest;
            counter.0 += 1;
        }
        counter
    }
}

fn minute(tick: u64) -> u64 {
    (FIRST_MINUTE + tick / TICKS_PER_MINUTE).min((1 << MINUTE_BITS) - 1)
}

fn idle_minutes(rank: Rank, tick: u64) -> u64 {
    minute(tick).saturating_sub(rank.order() >> COUNTER_BITS & ((1 << MINUTE_BITS) - 1))
}

/// Returns an entry's counter at `tick`.
pub(crate) fn counter(rank: Rank, tick: u64, decay_minutes: u32) -> LfuCounter {
    LfuCounter(rank.order() as u8).decayed(idle_minutes(rank, tick), decay_minutes)
}

/// Returns the rank of an entry that has `counter` at `tick`.
fn rank(counter: LfuCounter, tick: u64, decay_minutes: u32) -> Rank {
    let step_minutes = match decay_minutes {
        0 => MAX_ORDERED_DECAY_MINUTES,
        minutes => MAX_ORDERED_DECAY_MINUTES.min(minutes.into()),
    };
    let zero_at = minute(tick) + u64::from(counter.0) * step_minutes;
    Rank::new(0, (zero_at << MINUTE_BITS | minute(tick)) << COUNTER_BITS | u64::from(counter.0))
}

/// The policy's state in one partition.
#[derive(Debug, Default)]
pub(crate) struct RedisLfu {
    random: u64,
}

impl Policy for RedisLfu {
    fn on_insert(&mut self, pool: &Pool, _: Key, tick: u64) -> Rank {
        rank(LfuCounter::INITIAL, tick, pool.lfu_settings().decay_minutes.load(Relaxed))
    }

    fn on_access(&mut self, pool: &Pool, _: &dyn Fn() -> u64, before: Rank, tick: u64) -> Rank {
        let settings = pool.lfu_settings();
        let decay_minutes = settings.decay_minutes.load(Relaxed);
        self.random = mix64(self.random.wrapping_add(tick | 1));
        let decayed = counter(before, tick, decay_minutes);
        rank(decayed.incremented(settings.log_factor.load(Relaxed), self.random), tick, decay_minutes)
    }

    fn on_candidate(&mut self, _: &Pool, _: Key, _: Rank, _: u64) -> Verdict {
        Verdict::Evict
    }

    fn history(rank: Rank, clock: &PolicyClock) -> History {
        History {
            recency: Some(Recency::Idle(idle_minutes(rank, clock.tick) * TICKS_PER_MINUTE)),
            frequency: Some(Frequency::Counter(counter(rank, clock.tick, clock.lfu_decay_minutes))),
            reuse: None,
        }
    }

    fn restore(&mut self, pool: &Pool, _: u64, _: Rank, history: History, tick: u64) -> Rank {
        let decay_minutes = pool.lfu_settings().decay_minutes.load(Relaxed);
        let idle_minutes = history.idle().unwrap_or(0) / TICKS_PER_MINUTE;
        let counter = history.counter().unwrap_or(LfuCounter::INITIAL.decayed(idle_minutes, decay_minutes));
        rank(counter, tick, decay_minutes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The expected values are those that Redis documents for `lfu-log-factor`.
    #[test]
    fn the_counter_rises_as_in_redis() {
        for (log_factor, hits, expected) in
            [(0, 100, 105), (1, 1_000, 49), (10, 1_000, 18), (10, 100_000, 142), (100, 100_000, 49)]
        {
            let counter = (0..hits)
                .fold(LfuCounter::INITIAL, |counter, hit| counter.incremented(log_factor, mix64(hit)));
            assert!(counter.0.abs_diff(expected) <= 2 + expected / 8, "{log_factor}, {hits}: {counter:?}");
        }
    }

    #[test]
    fn the_counter_falls_once_in_each_decay_time() {
        let after =
            |minutes: u64, decay| counter(rank(LfuCounter(9), 7, decay), minutes * TICKS_PER_MINUTE, decay).0;
        assert_eq!(
            [after(0, 1), after(4, 1), after(4, 3), after(9_999, 1), after(9_999, 0)],
            [9, 5, 8, 0, 9]
        );
    }

    #[test]
    fn counters_and_access_counts_convert_into_each_other() {
        assert_eq!([0, 5, 6, 7].map(|counter| LfuCounter(counter).uses()), [1, 1, 2, 13]);
        for counter in (5..=u8::MAX).map(LfuCounter) {
            assert_eq!(LfuCounter::after(counter.uses()), counter);
        }
        assert_eq!(LfuCounter::after(u64::MAX), LfuCounter(u8::MAX));
    }
}
