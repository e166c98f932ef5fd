//! The node's lease as every request reads it: one word.
//!
//! Renewed by the agent, read before and after execution by whoever runs commands.

use predis_types::{
    Clock,
    planted::{self, Bug},
};
use std::sync::{
    Arc,
    atomic::{AtomicI64, AtomicU64, Ordering},
};

/// Stands for the end of a lease that was given up for good: no clock comes so far.
const GIVEN_UP: u64 = u64::MAX - 1;

/// When the lease ends; shared by all threads of a node.
pub struct Lease {
    clock: Arc<dyn Clock>,
    until_us: AtomicU64,
    /// The end by the wall clock, for the planted bug that believes in it.
    until_wall_ms: AtomicU64,
    clock_off_ms: AtomicI64,
}

impl Lease {
    /// No lease yet.
    pub fn new(clock: Arc<dyn Clock>) -> Lease {
        Lease {
            clock,
            until_us: AtomicU64::new(0),
            until_wall_ms: AtomicU64::new(0),
            clock_off_ms: AtomicI64::new(0),
        }
    }

    /// Sets the end, in microseconds of the node's monotonic clock; 0 gives the lease up until it is granted again.
    pub fn set(&self, until_us: u64) {
        let stays = |before_us| (before_us != GIVEN_UP).then_some(until_us);
        let set = self.until_us.fetch_update(Ordering::AcqRel, Ordering::Acquire, stays);
        let Ok(before_us) = set else { return };
        if planted::active(Bug::LeaseOnWallClock) && until_us != before_us {
            let left_ms = until_us.saturating_sub(self.clock.mono_us()) / 1000;
            self.until_wall_ms.store(self.clock.wall_ms() + left_ms, Ordering::Relaxed);
        }
    }

    /// Notes by how much the node's wall clock is wrong while leases are refused for it, 0 when they are not; gives what
    /// was noted before.
    pub fn set_clock_off_ms(&self, off_ms: i64) -> i64 {
        self.clock_off_ms.swap(off_ms, Ordering::Relaxed)
    }

    /// Whether leases are refused because the node's wall clock is wrong.
    pub fn is_clock_wrong(&self) -> bool {
        self.clock_off_ms.load(Ordering::Relaxed) != 0
    }

    /// Why there is none; for whoever asks whether the node is ready.
    pub fn missing(&self) -> String {
        match self.clock_off_ms.load(Ordering::Relaxed) {
            0 => "the node has no lease".to_owned(),
            off_ms => format!("the node has no lease: its clock is wrong by {off_ms} ms"),
        }
    }

    /// Gives the lease up for good: whatever is granted from now on, this life serves nothing any more.
    pub fn give_up(&self) {
        self.until_us.store(GIVEN_UP, Ordering::Release);
    }

    /// How long it is still held, if it is not renewed; a moment at least.
    pub fn remaining(&self) -> std::time::Duration {
        let until = Some(self.until_us.load(Ordering::Acquire)).filter(|until| *until != GIVEN_UP);
        let left_us = until.unwrap_or_default().saturating_sub(self.clock.mono_us());
        std::time::Duration::from_micros(left_us.max(1_000))
    }

    /// For how long it has been over, in microseconds; `None`: there was none in this life, or it was given up.
    pub fn over_for_us(&self) -> Option<u64> {
        let until =
            Some(self.until_us.load(Ordering::Acquire)).filter(|until| *until > 0 && *until != GIVEN_UP)?;
        Some(self.clock.mono_us().saturating_sub(until))
    }

    /// Whether the node holds its lease at this moment.
    pub fn is_valid(&self) -> bool {
        self.is_valid_at(self.clock.mono_us())
    }

    /// The same for whoever has just read the node's monotonic clock, in microseconds.
    pub fn is_valid_at(&self, now_us: u64) -> bool {
        let until = self.until_us.load(Ordering::Acquire);
        if planted::active(Bug::LeaseIgnored) {
            return until > 0;
        }
        if planted::active(Bug::LeaseOnWallClock) {
            return self.clock.wall_ms() < self.until_wall_ms.load(Ordering::Relaxed);
        }
        until != GIVEN_UP && now_us < until
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use predis_types::ManualClock;

    #[test]
    fn ends_at_its_end() {
        let clock = Arc::new(ManualClock::new(0));
        let lease = Lease::new(clock.clone());
        assert!(!lease.is_valid());
        assert_eq!(lease.over_for_us(), None);
        lease.set(5_000);
        clock.advance_ms(4);
        assert!(lease.is_valid());
        clock.advance_ms(1);
        assert!(!lease.is_valid());
        clock.advance_ms(2);
        assert_eq!(lease.over_for_us(), Some(2_000));
        lease.set(0);
        assert_eq!(lease.over_for_us(), None);
        lease.set(50_000);
        assert!(lease.is_valid());
        lease.give_up();
        lease.set(90_000);
        assert!(!lease.is_valid() && lease.over_for_us().is_none(), "it comes too late");
    }
}
