//! Decides when the next sync begins under `appendfsync always`.
//!
//! A sync takes as much CPU time as several writes. If each began as soon as the last had ended, the clients would split into
//! groups that take turns, and each sync would cover only a fraction of them. So a busy log lets the clients of the last sync
//! write again first.

use predis_engine::AppendLog;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

/// The maximum number of times that a group commit yields so that more clients' writes can join it.
const MAX_YIELDS: usize = 16;

/// After a sync with fewer writers than this, the next does not wait for them. The node then has CPU time to spare.
const MIN_AWAITED_GROUP: u64 = 8;

/// How long after the end of a sync the next may wait for its writers.
const MAX_DELAY: Duration = Duration::from_millis(1);

/// The state that lasts from one sync to the next. Its counts are totals of [`AppendLog::writers`].
pub(super) struct GroupCommit<'a> {
    log: &'a AppendLog,
    /// The count when the last sync began.
    covered: u64,
    /// The number of writers that the last sync has covered.
    group: u64,
    /// The count for which the next sync waits, and until when.
    target: Option<(u64, Instant)>,
}

impl<'a> GroupCommit<'a> {
    pub(super) fn new(log: &'a AppendLog) -> GroupCommit<'a> {
        GroupCommit { log, covered: log.writers.total(), group: 0, target: None }
    }

    /// Waits until the next sync should begin.
    pub(super) async fn gather(&mut self) {
        match self.target.take().filter(|(_, deadline)| Instant::now() < *deadline) {
            Some((total, deadline)) => drop(timeout_at(deadline, self.log.writers.wait_for(total)).await),
            None => self.yield_to_writers().await,
        }
        let total = self.log.writers.total();
        self.group = total - std::mem::replace(&mut self.covered, total);
    }

    /// Lets the clients whose requests have already arrived join the next sync.
    async fn yield_to_writers(&self) {
        for _ in 0..MAX_YIELDS {
            let before_bytes = self.log.queued_total_bytes();
            tokio::task::yield_now().await;
            if self.log.queued_total_bytes() == before_bytes {
                return;
            }
        }
    }

    /// Records that the sync has ended. Only three quarters of its writers are awaited. Otherwise clients that write at their own
    /// pace would make the groups, and with them the latency, grow up to the limit.
    pub(super) fn record_sync(&mut self) {
        self.target = (self.group >= MIN_AWAITED_GROUP)
            .then(|| (self.log.writers.total() + self.group * 3 / 4, Instant::now() + MAX_DELAY));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn add_writers(log: &AppendLog, count: u64) {
        (0..count).for_each(|_| log.writers.add());
    }

    /// Syncs `group` writers, lets `returning` ones arrive during the next wait, and returns how long that wait lasts.
    async fn delay_after(group: u64, returning: u64) -> Duration {
        let log = AppendLog::default();
        let mut commit = GroupCommit::new(&log);
        add_writers(&log, group);
        commit.gather().await;
        // A writer that arrives during the sync is not one of those that it releases.
        add_writers(&log, 20);
        commit.record_sync();
        let began = Instant::now();
        tokio::join!(biased; commit.gather(), async { add_writers(&log, returning) });
        began.elapsed()
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_large_group_is_awaited_and_only_briefly() {
        assert_eq!(delay_after(MIN_AWAITED_GROUP - 1, 0).await, Duration::ZERO);
        assert_eq!(delay_after(40, 30).await, Duration::ZERO);
        assert_eq!(delay_after(40, 29).await, MAX_DELAY);
    }
}
