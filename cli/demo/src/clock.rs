//! A monotonic clock that never returns the same microsecond twice.
//!
//! Eviction policies order events by microsecond and break ties by where the events happened. Which events tie is a
//! matter of chance, so a sequential run is only reproducible if there are no ties.

use predis_types::Clock;
use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering::Relaxed},
};

/// Wraps a clock so that its monotonic time strictly increases.
pub struct DistinctTicks {
    clock: Arc<dyn Clock>,
    last_us: AtomicU64,
}

impl DistinctTicks {
    /// Returns a clock that follows `clock`, running ahead of it only to avoid a repeated value.
    pub fn new(clock: Arc<dyn Clock>) -> DistinctTicks {
        DistinctTicks { clock, last_us: AtomicU64::new(0) }
    }
}

impl Clock for DistinctTicks {
    fn wall_us(&self) -> u64 {
        self.clock.wall_us()
    }

    fn mono_us(&self) -> u64 {
        let now = self.clock.mono_us();
        let later = |last: u64| now.max(last + 1);
        match self.last_us.try_update(Relaxed, Relaxed, |last| Some(later(last))) {
            Ok(last) | Err(last) => later(last),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use predis_types::ManualClock;

    #[test]
    fn ticks_differ_and_follow_the_clock() {
        let manual = Arc::new(ManualClock::new(1_000));
        let clock = DistinctTicks::new(manual.clone());
        let ticks: Vec<u64> = (0..4).map(|_| clock.mono_us()).collect();
        assert_eq!(ticks, [1, 2, 3, 4]);
        manual.advance_ms(1);
        assert_eq!((clock.mono_us(), clock.mono_us(), clock.wall_ms()), (1000, 1001, 1001));
    }
}
