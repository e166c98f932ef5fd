//! The node's lease: the deadline until which the node may serve the partitions whose primary it is.
//!
//! The deadline is one atomic word, because every request reads it. The node's lease agent renews it, and the executor
//! checks it both before it executes a command and before it releases the reply.
//!
//! ```text
//! valid --expires--> lapsed --renewed--> valid
//!                       '--denied, or not renewed in time--> lost
//! ```
//! Requests wait while the lease is lapsed, and are rejected once it is lost, so that an isolated node's clients go elsewhere.

use predis_types::{
    Clock, lock,
    planted::{self, Bug},
};
use std::{
    pin::pin,
    sync::{
        Arc, Mutex,
        atomic::{AtomicI64, AtomicU64, Ordering},
    },
    time::Duration,
};
use tokio::sync::Notify;

/// The value of the deadline after the lease has been released permanently. No clock ever reaches this value.
const RELEASED: u64 = u64::MAX - 1;

/// What the lease means for a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LeaseStatus {
    Valid,
    /// The lease has expired, and requests wait for a renewal until this time on the monotonic clock.
    Lapsed {
        until_us: u64,
    },
    Lost,
}

/// An expiry of the lease, in microseconds of the monotonic clock.
#[derive(Clone, Copy, Default)]
struct Expiry {
    at_us: u64,
    /// The wait for a renewal begins here, because a paused process could not have asked for one earlier.
    noticed_us: u64,
}

/// The deadline of the node's lease, shared by all threads of the node.
pub struct Lease {
    clock: Arc<dyn Clock>,
    /// The deadline in microseconds of the monotonic clock, 0 if there is no lease, or [`RELEASED`].
    until_us: AtomicU64,
    /// The deadline on the wall clock. Only the planted bug `LeaseOnWallClock` uses it.
    until_wall_ms: AtomicU64,
    /// The skew of the node's wall clock while leases are denied because of it, and 0 otherwise.
    clock_skew_ms: AtomicI64,
    /// How long requests wait for a renewal, in microseconds.
    max_wait_us: AtomicU64,
    last_expiry: Mutex<Expiry>,
    /// Wakes the requests that wait for a renewal.
    changed: Notify,
}

impl Lease {
    /// Creates a lease that has not been granted yet.
    pub fn new(clock: Arc<dyn Clock>) -> Lease {
        Lease {
            clock,
            until_us: AtomicU64::new(0),
            until_wall_ms: AtomicU64::new(0),
            clock_skew_ms: AtomicI64::new(0),
            max_wait_us: AtomicU64::new(0),
            last_expiry: Mutex::default(),
            changed: Notify::new(),
        }
    }

    /// Sets the deadline, in microseconds of the node's monotonic clock. 0 drops the lease until it is granted again. This
    /// has no effect after [`Lease::release_permanently`].
    pub fn set(&self, until_us: u64) {
        let unless_released = |previous_us| (previous_us != RELEASED).then_some(until_us);
        let updated = self.until_us.try_update(Ordering::AcqRel, Ordering::Acquire, unless_released);
        let Ok(previous_us) = updated else { return };
        if planted::active(Bug::LeaseOnWallClock) && until_us != previous_us {
            let remaining_ms = until_us.saturating_sub(self.clock.mono_us()) / 1000;
            self.until_wall_ms.store(self.clock.wall_ms() + remaining_ms, Ordering::Relaxed);
        }
        self.changed.notify_waiters();
    }

    /// Sets how long requests wait for an expired lease to be renewed.
    pub fn set_max_wait(&self, max_wait: Duration) {
        self.max_wait_us.store(max_wait.as_micros() as u64, Ordering::Relaxed);
    }

    /// Records the skew of the node's wall clock when a lease is denied because of it; 0 clears the skew. Returns the
    /// previous value.
    pub fn set_clock_skew_ms(&self, skew_ms: i64) -> i64 {
        self.clock_skew_ms.swap(skew_ms, Ordering::Relaxed)
    }

    /// Returns true if leases are being denied because the node's wall clock is wrong.
    pub fn is_clock_wrong(&self) -> bool {
        self.clock_skew_ms.load(Ordering::Relaxed) != 0
    }

    /// Returns the message that the readiness check reports while the lease is not valid.
    pub fn not_ready_reason(&self) -> String {
        match self.clock_skew_ms.load(Ordering::Relaxed) {
            0 => "the node has no lease".to_owned(),
            skew_ms => format!("the node has no lease: its clock is wrong by {skew_ms} ms"),
        }
    }

    /// Releases the lease permanently. Later grants are ignored, so this incarnation never serves as a primary again.
    pub fn release_permanently(&self) {
        self.until_us.store(RELEASED, Ordering::Release);
        self.changed.notify_waiters();
    }

    pub(crate) fn status(&self) -> LeaseStatus {
        let at_us = self.until_us.load(Ordering::Acquire);
        let now_us = self.clock.mono_us();
        if self.is_valid_at(now_us) {
            return LeaseStatus::Valid;
        }
        if at_us == 0
            || at_us == RELEASED
            || self.is_clock_wrong()
            || planted::active(Bug::LapsedLeaseRejects)
        {
            return LeaseStatus::Lost;
        }
        let mut expiry = lock(&self.last_expiry);
        if expiry.at_us < at_us {
            *expiry = Expiry { at_us, noticed_us: now_us };
        }
        let until_us = expiry.noticed_us + self.max_wait_us.load(Ordering::Relaxed);
        if now_us < until_us { LeaseStatus::Lapsed { until_us } } else { LeaseStatus::Lost }
    }

    /// Starts the time for which requests wait, if the lease has expired. Otherwise the first request would.
    pub fn notice_expiry(&self) {
        self.status();
    }

    /// Returns true if the node has no lease, and requests do not wait for one.
    pub fn is_lost(&self) -> bool {
        self.status() == LeaseStatus::Lost
    }

    /// Returns when the lease was last found to have expired, in microseconds of the monotonic clock.
    pub(crate) fn last_expiry_us(&self) -> u64 {
        lock(&self.last_expiry).at_us
    }

    /// Waits while the lease is lapsed. Returns true if it is valid then.
    pub async fn wait_while_lapsed(&self) -> bool {
        loop {
            let mut changed = pin!(self.changed.notified());
            changed.as_mut().enable();
            match self.status() {
                LeaseStatus::Valid => return true,
                LeaseStatus::Lost => return false,
                LeaseStatus::Lapsed { until_us } => {
                    let _ = tokio::time::timeout(self.time_until(until_us), changed).await;
                }
            }
        }
    }

    /// Waits for `event`, but no longer than until the lease may have left the status `seen`.
    pub(crate) async fn wait_for_change_or(&self, seen: LeaseStatus, event: impl Future) {
        if let LeaseStatus::Lapsed { .. } = seen {
            tokio::select! {
                biased;
                _ = event => {}
                // The wait is rare, so it is boxed and does not enlarge the future of every caller.
                _ = Box::pin(self.wait_while_lapsed()) => {}
            }
            return;
        }
        let until_us = Some(self.until_us.load(Ordering::Acquire)).filter(|until_us| *until_us != RELEASED);
        let _ = tokio::time::timeout(self.time_until(until_us.unwrap_or_default()), event).await;
    }

    /// Returns at least one millisecond, so that a loop that waits for this long does not spin.
    fn time_until(&self, at_us: u64) -> Duration {
        Duration::from_micros(at_us.saturating_sub(self.clock.mono_us()).max(1_000))
    }

    /// Returns how long ago the lease expired, in microseconds, or 0 if it is still valid. Returns `None` if this
    /// incarnation never had a lease, or has dropped or released it.
    pub fn expired_for_us(&self) -> Option<u64> {
        let until_us = self.until_us.load(Ordering::Acquire);
        (until_us > 0 && until_us != RELEASED).then(|| self.clock.mono_us().saturating_sub(until_us))
    }

    /// Returns true if the node holds its lease now.
    pub fn is_valid(&self) -> bool {
        self.is_valid_at(self.clock.mono_us())
    }

    /// Like [`Lease::is_valid`], for a caller that has just read the monotonic clock. `now_us` is in microseconds.
    pub fn is_valid_at(&self, now_us: u64) -> bool {
        let until_us = self.until_us.load(Ordering::Acquire);
        if planted::active(Bug::LeaseIgnored) {
            return until_us > 0;
        }
        if planted::active(Bug::LeaseOnWallClock) {
            return self.clock.wall_ms() < self.until_wall_ms.load(Ordering::Relaxed);
        }
        until_us != RELEASED && now_us < until_us
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use predis_types::ManualClock;

    #[test]
    fn the_wait_for_a_renewal_begins_when_the_expiry_is_noticed() {
        let clock = Arc::new(ManualClock::new(0));
        let lease = Lease::new(clock.clone());
        lease.set_max_wait(Duration::from_millis(6));
        assert!(lease.is_lost(), "nothing waits for a first lease");
        lease.set(1_000);
        clock.advance_ms(100);
        assert_eq!(lease.status(), LeaseStatus::Lapsed { until_us: 106_000 });
        clock.advance_ms(6);
        assert!(lease.is_lost());
        lease.set(107_000);
        assert_eq!(lease.status(), LeaseStatus::Valid);
        clock.advance_ms(1);
        assert_eq!(lease.status(), LeaseStatus::Lapsed { until_us: 113_000 });
        lease.release_permanently();
        assert!(lease.is_lost());
    }

    #[test]
    fn expires_at_its_deadline_and_cannot_be_renewed_after_release() {
        let clock = Arc::new(ManualClock::new(0));
        let lease = Lease::new(clock.clone());
        assert!(!lease.is_valid());
        assert_eq!(lease.expired_for_us(), None);
        lease.set(5_000);
        clock.advance_ms(4);
        assert!(lease.is_valid());
        clock.advance_ms(1);
        assert!(!lease.is_valid());
        clock.advance_ms(2);
        assert_eq!(lease.expired_for_us(), Some(2_000));
        lease.set(0);
        assert_eq!(lease.expired_for_us(), None);
        lease.set(50_000);
        assert!(lease.is_valid());
        lease.release_permanently();
        lease.set(90_000);
        assert!(
            !lease.is_valid() && lease.expired_for_us().is_none(),
            "a grant after the release is ignored"
        );
    }
}
