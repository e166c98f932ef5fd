//! Measures the syncs of the Raft log, so that timeouts can allow for a slow disk.

use predis_types::{
    lock,
    planted::{self, Bug},
};
use std::{sync::Mutex, time::Duration};
use tokio::time::Instant;

/// How many syncs of other members a timeout allows for, assuming that their disks are as slow as this one.
const ALLOWED_SYNCS: u32 = 3;

/// A longer sync has met a full disk or a pause, and says nothing about the next one.
const MAX_LATENCY: Duration = Duration::from_secs(3);

/// How long a measurement counts. An idle cluster makes no new ones, and one slow sync must not delay all later failovers.
const RETENTION: Duration = Duration::from_secs(30);

/// The times of the latest sync.
pub(crate) struct SyncTimer(Mutex<LastSync>);

struct LastSync {
    began: Instant,
    ended: Option<Instant>,
    /// The latency of the latest sync that has ended.
    latency: Duration,
}

impl SyncTimer {
    pub(crate) fn new() -> SyncTimer {
        let now = Instant::now();
        SyncTimer(Mutex::new(LastSync { began: now, ended: Some(now), latency: Duration::ZERO }))
    }

    /// Runs a sync. Raft runs only one at a time.
    pub(crate) async fn measure<T>(&self, sync: impl Future<Output = T>) -> T {
        if planted::active(Bug::ElectionsIgnoreDisks) {
            return sync.await;
        }
        let began = Instant::now();
        let latency = self.latency();
        *lock(&self.0) = LastSync { began, ended: None, latency };
        let result = sync.await;
        *lock(&self.0) = LastSync { began, ended: Some(Instant::now()), latency: began.elapsed() };
        result
    }

    /// Returns when the disk was last busy with a sync.
    pub(crate) fn last_activity(&self) -> Instant {
        lock(&self.0).ended.unwrap_or_else(Instant::now)
    }

    /// Returns the time to add to a timeout that includes syncs.
    pub(crate) fn allowance(&self) -> Duration {
        ALLOWED_SYNCS * self.latency().min(MAX_LATENCY)
    }

    fn latency(&self) -> Duration {
        let last = lock(&self.0);
        match last.ended {
            None => last.latency.max(last.began.elapsed()),
            Some(ended) if ended.elapsed() < RETENTION => last.latency,
            Some(_) => Duration::ZERO,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::time::sleep;

    #[tokio::test(start_paused = true)]
    async fn a_slow_sync_counts_while_it_runs_and_for_a_while_afterwards() {
        let timer = SyncTimer::new();
        let second = Duration::from_secs(1);
        let sync = async {
            sleep(second).await;
            assert_eq!((timer.allowance(), timer.last_activity()), (3 * second, Instant::now()));
            sleep(second).await;
        };
        timer.measure(sync).await;
        sleep(RETENTION - second).await;
        assert_eq!(timer.allowance(), 6 * second);
        sleep(second).await;
        assert_eq!(timer.allowance(), Duration::ZERO);
    }
}
