//! Adapts the timeout of AppendEntries requests to each follower's measured latency, which includes replies that came too late.
//!
//! openraft gives a follower only one heartbeat interval to reply, so it would resend the same entries forever over a slow link.
//! If the majority depended on that follower, nothing would be committed, yet no election would start.

use predis_types::lock;
use std::{
    collections::BTreeMap,
    sync::{Mutex, MutexGuard},
    time::Duration,
};
use tokio::time::Instant;

/// The limit to which an AppendEntries timeout can grow. The leader must detect a dead connection and reconnect before the
/// follower starts an election, which happens after slightly more than this time.
pub(crate) const MAX_APPEND_TIMEOUT: Duration = Duration::from_millis(1000);

/// How long one slow reply keeps a member's AppendEntries timeout raised.
const RETENTION: Duration = Duration::from_secs(60);

/// The slowest recent reply of each member, by node id.
#[derive(Default)]
pub(crate) struct AppendTimeouts(Mutex<BTreeMap<u64, Slowest>>);

#[derive(Clone, Copy)]
struct Slowest {
    latency: Duration,
    at: Instant,
}

impl AppendTimeouts {
    /// Returns twice the latency of the member's slowest recent reply, capped at [`MAX_APPEND_TIMEOUT`], but at least `minimum`.
    /// The timeout is also the time that the leader needs to detect a dead connection.
    pub(super) fn timeout(&self, member: u64, minimum: Duration) -> Duration {
        let slowest = self.lock().get(&member).map_or(Duration::ZERO, |slowest| slowest.latency);
        minimum.max(MAX_APPEND_TIMEOUT.min(2 * slowest))
    }

    /// Records the latency of a reply from `member`.
    pub(super) fn record(&self, member: u64, latency: Duration, now: Instant) {
        let mut members = self.lock();
        let slowest = members.entry(member).or_insert(Slowest { latency, at: now });
        if latency >= slowest.latency || now.duration_since(slowest.at) > RETENTION {
            *slowest = Slowest { latency, at: now };
        }
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<u64, Slowest>> {
        lock(&self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_timeout_follows_the_slowest_recent_reply() {
        let ms = Duration::from_millis;
        let timeouts = AppendTimeouts::default();
        let started = Instant::now();
        let timeout = |member| timeouts.timeout(member, ms(150));
        assert_eq!(timeout(2), ms(150));
        timeouts.record(2, ms(300), started);
        timeouts.record(2, ms(1), started + ms(10));
        assert_eq!((timeout(2), timeout(3)), (ms(600), ms(150)), "each member has its own timeout");
        timeouts.record(2, ms(2), started + RETENTION);
        assert_eq!(timeout(2), ms(600));
        timeouts.record(2, ms(2), started + RETENTION + ms(1));
        assert_eq!(timeout(2), ms(150));
        timeouts.record(2, ms(1400), started + 2 * RETENTION);
        assert_eq!(timeout(2), MAX_APPEND_TIMEOUT);
        assert_eq!(
            timeouts.timeout(2, 2 * MAX_APPEND_TIMEOUT),
            2 * MAX_APPEND_TIMEOUT,
            "never less than the minimum"
        );
    }
}
