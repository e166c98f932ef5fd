//! A clock for intervals, which does not jump with the wall clock.

use std::sync::Arc;

use predis_types::Clock;

use crate::LearnError;

/// The wall clock has jumped if it moves by this much against the monotonic clock.
const JUMP_MS: u64 = 5_000;

/// The wall time at its creation, plus the monotonic time since.
pub(crate) struct Time {
    clock: Arc<dyn Clock>,
    /// How far the wall clock was ahead of the monotonic one at the start, and at the last check.
    first_ms: i64,
    last_ms: i64,
}

fn ahead_ms(clock: &dyn Clock) -> i64 {
    clock.wall_ms() as i64 - (clock.mono_us() / 1000) as i64
}

impl Time {
    pub(crate) fn new(clock: Arc<dyn Clock>) -> Time {
        let first_ms = ahead_ms(&*clock);
        Time { clock, first_ms, last_ms: first_ms }
    }

    pub(crate) fn wall_ms(&self) -> u64 {
        self.clock.wall_ms()
    }

    pub(crate) fn mono_us(&self) -> u64 {
        self.clock.mono_us()
    }

    pub(crate) fn steady_ms(&self) -> u64 {
        (self.clock.mono_us() / 1000).saturating_add_signed(self.first_ms)
    }

    /// Fails once for each jump of the wall clock.
    pub(crate) fn check(&mut self) -> Result<(), LearnError> {
        let now_ms = ahead_ms(&*self.clock);
        let by_ms = now_ms - std::mem::replace(&mut self.last_ms, now_ms);
        if by_ms.unsigned_abs() < JUMP_MS { Ok(()) } else { Err(LearnError::ClockJumped(by_ms / 1000)) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use predis_types::ManualClock;

    #[test]
    fn a_jump_is_reported_once_and_moves_no_interval() {
        let clock = Arc::new(ManualClock::new(9_000_000));
        let mut time = Time::new(clock.clone());
        clock.advance_ms(60_000);
        assert!(time.check().is_ok());
        clock.jump_ms(-3_600_000);
        assert!(time.check().unwrap_err().to_string().contains("jumped by -3600 s"));
        assert!(time.check().is_ok());
        assert_eq!((time.steady_ms(), time.wall_ms()), (9_060_000, 5_460_000));
    }
}
