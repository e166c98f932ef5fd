//! Aligns periodic background tasks to common ticks, because waking a thread costs more than most of these tasks do.
//! While a node has no [`Activity`], they skip their ticks and share one wake-up per second.

use predis_types::Clock;
use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};
use tokio::{
    sync::Notify,
    time::{Sleep, sleep},
};

/// The period of background tasks on an idle node. A change that is not recorded as activity goes unnoticed for about this long.
pub const IDLE_INTERVAL: Duration = Duration::from_secs(1);

/// A node stays active for at least this long after any activity, so that the work which follows from it gets done.
const LINGER_US: u64 = 2_000_000;

/// The active period is extended in steps of this length, so that nearly all requests only read the shared word.
const EXTENSION_US: u64 = 100_000;

/// Tracks whether anything has happened lately that can make work for background tasks.
pub struct Activity {
    clock: Arc<dyn Clock>,
    /// When the node becomes idle, in microseconds of the monotonic clock.
    until_us: AtomicU64,
    resumed: Notify,
}

impl Activity {
    /// Creates the record of a node that is active.
    pub(crate) fn new(clock: Arc<dyn Clock>) -> Activity {
        Activity { until_us: AtomicU64::new(clock.mono_us() + LINGER_US), clock, resumed: Notify::new() }
    }

    /// Keeps the node active, and returns its background tasks to their own periods.
    pub fn record(&self) {
        self.record_at(self.clock.mono_us());
    }

    /// Like [`Activity::record`], for a caller that has just read the monotonic clock.
    #[inline]
    pub fn record_at(&self, now_us: u64) {
        if self.until_us.load(Ordering::Relaxed) < now_us + LINGER_US {
            self.extend(now_us);
        }
    }

    /// Keeps the node active if its next idle tick could come too late for work that is due after `delay`.
    pub fn expect_work_in(&self, delay: Duration) {
        if delay < 2 * IDLE_INTERVAL {
            self.record();
        }
    }

    #[cold]
    fn extend(&self, now_us: u64) {
        self.until_us.fetch_max(now_us + LINGER_US + EXTENSION_US, Ordering::SeqCst);
        self.resumed.notify_waiters();
    }

    /// Like [`next_tick`], but with a period of [`IDLE_INTERVAL`] for as long as the node is idle.
    pub async fn next_tick(&self, period: Duration) {
        if !self.stays_idle().await {
            next_tick(&*self.clock, period).await;
        }
    }

    /// Sleeps for `duration` once the node is active, or until the next multiple of [`IDLE_INTERVAL`] if it stays idle.
    pub async fn sleep(&self, duration: Duration) {
        if !self.stays_idle().await {
            sleep(duration).await;
        }
    }

    /// Returns false as soon as the node is active, or true at the next multiple of [`IDLE_INTERVAL`].
    async fn stays_idle(&self) -> bool {
        // The future is created before the check, so that activity in between is not missed.
        let resumed = self.resumed.notified();
        if self.clock.mono_us() < self.until_us.load(Ordering::SeqCst) {
            return false;
        }
        tokio::select! {
            biased;
            () = resumed => false,
            () = next_tick(&*self.clock, IDLE_INTERVAL) => true,
        }
    }
}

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
    use tokio::time::Instant;

    struct RuntimeClock(Instant);

    impl Clock for RuntimeClock {
        fn wall_us(&self) -> u64 {
            self.mono_us()
        }

        fn mono_us(&self) -> u64 {
            self.0.elapsed().as_micros() as u64
        }
    }

    #[tokio::test(start_paused = true)]
    async fn ticks_are_skipped_while_idle_and_resume_with_activity() {
        let started = Instant::now();
        let activity = Activity::new(Arc::new(RuntimeClock(started)));
        let mut ticks_ms = Vec::new();
        let task = async {
            while started.elapsed() < Duration::from_secs(8) {
                activity.next_tick(Duration::from_millis(500)).await;
                ticks_ms.push(started.elapsed().as_millis());
            }
        };
        let client = async {
            sleep(Duration::from_millis(4_200)).await;
            activity.record();
        };
        tokio::join!(task, client);
        assert_eq!(ticks_ms, [500, 1000, 1500, 2000, 3000, 4000, 4500, 5000, 5500, 6000, 6500, 7000, 8000]);
    }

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
