//! Aligns periodic background tasks to common ticks, because waking a thread costs more than most of these tasks do.

use predis_types::Clock;
use std::time::Duration;
use tokio::time::{Sleep, sleep};

/// Sleeps until the node's monotonic clock reaches the next multiple of `period`.
pub fn next_tick(clock: &dyn Clock, period: Duration) -> Sleep {
    sleep(until_next_tick(clock.mono_us(), period))
}

/// Returns the time until the next multiple of `period`, skipping one that is less than an eighth of a period away.
fn until_next_tick(now_us: u64, period: Duration) -> Duration {
    let remaining = period - Duration::from_micros(now_us % (period.as_micros() as u64).max(1));
    // A timer can fire slightly before the clock reaches the tick. Without the skip, the task would run twice for that tick.
    if remaining < period / 8 { remaining + period } else { remaining }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ticks_align_regardless_of_start_time_and_never_repeat() {
        let next_ms = |now_ms: u64, period_ms| {
            now_ms + until_next_tick(now_ms * 1000, Duration::from_millis(period_ms)).as_millis() as u64
        };
        assert_eq!(
            [next_ms(1003, 100), next_ms(1051, 50), next_ms(1000, 100), next_ms(1099, 100)],
            [1100, 1100, 1100, 1200]
        );
    }
}
