//! Keeps a proxy endpoint from handing out jobs just before it closes its connections.
//!
//! Workers such as Celery's and RQ's pop a job, and then record with another command that they have it. A connection that closes in
//! between loses the job. So the endpoint first lets no new blocking pops begin, and gives the workers time for that command.

use crate::{Server, Session};
use predis_io::Pending;
use std::{
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};
use tokio::time::Instant;

/// How long a worker gets after its pop, in microseconds, unless it sends its next pop sooner.
const GRACE_US: u64 = 2_000_000;

/// Pops that were blocked already can still be served, but they extend the wait only to this.
const MAX_WAIT: Duration = Duration::from_secs(4);

const POLL_INTERVAL: Duration = Duration::from_millis(10);

impl Server {
    /// Makes new blocking pops at the proxy endpoint of a sharded cluster wait for this long, even beyond their timeouts.
    pub fn hold_pops_for(&self, duration: Duration) {
        self.pops_held_until_us.store(self.context.clock.mono_us() + duration.as_micros() as u64, Relaxed);
    }

    /// Holds those pops for good, and waits until the clients that were served have had time to act on that.
    pub fn stop_serving_pops(&self) -> Pending<'_, ()> {
        self.hold_pops_for(predis_resp::FOR_EVER);
        let deadline = Instant::now() + MAX_WAIT;
        let is_in_grace =
            |client: &Arc<Session>| self.context.clock.mono_us() < client.pop_grace_until_us.load(Relaxed);
        Box::pin(async move {
            while Instant::now() < deadline && self.clients.all().iter().any(is_in_grace) {
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        })
    }

    /// Records that a client is ready for its next job. Returns how long its pop has to be held.
    pub(super) fn begin_pop(&self, session: &Session) -> Option<Duration> {
        session.pop_grace_until_us.store(0, Relaxed);
        self.pops_held_until_us
            .load(Relaxed)
            .checked_sub(self.context.clock.mono_us() + 1)
            .map(Duration::from_micros)
    }

    pub(super) fn record_served_pop(&self, session: &Session) {
        session.pop_grace_until_us.store(self.context.clock.mono_us() + GRACE_US, Relaxed);
    }
}
