//! The wall clock, and a monotonic clock that also runs while the machine is suspended.

use predis_types::Clock;
use rustix::time::{ClockId, clock_gettime};

/// The system's clocks: CLOCK_REALTIME and CLOCK_BOOTTIME.
#[derive(Clone, Copy, Debug, Default)]
pub struct SystemClock;

fn read(clock: ClockId) -> (u64, u64) {
    let now = clock_gettime(clock);
    // Both clocks read zero or later on any system this runs on.
    (u64::try_from(now.tv_sec).unwrap_or(0), u64::try_from(now.tv_nsec).unwrap_or(0))
}

impl Clock for SystemClock {
    fn wall_us(&self) -> u64 {
        let (seconds, nanos) = read(ClockId::Realtime);
        seconds * 1_000_000 + nanos / 1_000
    }

    fn mono_us(&self) -> u64 {
        let (seconds, nanos) = read(ClockId::Boottime);
        seconds * 1_000_000 + nanos / 1_000
    }
}
