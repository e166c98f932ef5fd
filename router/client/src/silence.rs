//! How long a client waits for a node that makes no progress.

use crate::connection::Queue;
use predis_resp::FOR_EVER;
use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};
use tokio::{
    sync::watch,
    time::{Instant, MissedTickBehavior, interval},
};

/// The limit where giving up costs no error, because another node can serve the call instead.
const SHORT_LIMIT: Duration = Duration::from_secs(2);

/// How often a wait checks whether this process was paused. Shorter pauses are not noticed.
pub(crate) const PAUSE_CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// Returns how long this process was paused, going by how late a timer has fired.
pub(crate) fn own_pause(timer_at: Instant) -> Duration {
    Some(timer_at.elapsed()).filter(|delay| *delay > PAUSE_CHECK_INTERVAL).unwrap_or_default()
}

/// The current value of a client's [`silence_limit`](crate::Settings::silence_limit). Clones share it.
#[derive(Clone, Debug)]
pub struct SilenceLimit(Arc<AtomicU64>);

impl SilenceLimit {
    pub(crate) fn new(limit: Duration) -> SilenceLimit {
        let shared = SilenceLimit(Arc::default());
        shared.set(limit);
        shared
    }

    /// Returns the limit.
    #[inline]
    pub fn get(&self) -> Duration {
        Duration::from_micros(self.0.load(Relaxed))
    }

    /// Changes the limit, also for open connections. It should exceed the cluster's `node-timeout`.
    pub fn set(&self, limit: Duration) {
        self.0.store(limit.min(FOR_EVER).as_micros() as u64, Relaxed);
    }

    /// Returns the limit for a node that the call does not depend on, such as a replica or a former primary.
    pub(crate) fn short(&self) -> Duration {
        self.get().min(SHORT_LIMIT)
    }
}

/// Decides when one connection is abandoned.
pub(crate) struct Watchdog {
    pub(crate) limit: SilenceLimit,
    /// Changes when the cluster declares the node dead.
    pub(crate) declared_dead: watch::Receiver<()>,
}

impl Watchdog {
    /// Returns when the node has been silent for too long.
    pub(crate) async fn wait(self, queue: &Queue) {
        let period = (self.limit.short() / 4).max(Duration::from_millis(1));
        let mut ticks = interval(period);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut excused_until = Instant::now();
        loop {
            let pause = own_pause(ticks.tick().await);
            let now = Instant::now();
            // The node is not to blame for the time in which this process could not read its replies.
            excused_until = excused_until.max(now + pause.min(self.limit.get()));
            let is_silent = now >= excused_until && queue.is_silent(self.limit.get(), now);
            let is_dead = self.declared_dead.has_changed().unwrap_or(false);
            if is_silent || is_dead && queue.is_stalled(2 * period, now) {
                return;
            }
        }
    }
}
