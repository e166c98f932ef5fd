//! When chores are done that come again and again: all at the same moments, since waking a thread costs more than most of them.

use predis_types::Clock;
use std::time::Duration;
use tokio::time::{Sleep, sleep};

/// Sleeps until the node's monotonic clock is at a multiple of the period.
pub fn beat(clock: &dyn Clock, period: Duration) -> Sleep {
    sleep(until_beat(clock.mono_us(), period))
}

fn until_beat(now_us: u64, period: Duration) -> Duration {
    let left = period - Duration::from_micros(now_us % (period.as_micros() as u64).max(1));
    // A timer that is a little ahead of the clock has rung for this beat already.
    if left < period / 8 { left + period } else { left }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn chores_meet_whenever_they_began_and_none_is_done_twice() {
        let at = |now_ms: u64, period_ms| {
            now_ms + until_beat(now_ms * 1000, Duration::from_millis(period_ms)).as_millis() as u64
        };
        assert_eq!([at(1003, 100), at(1051, 50), at(1000, 100), at(1099, 100)], [1100, 1100, 1100, 1200]);
    }
}
