//! Steady time, the clock by which keys expire.
//!
//! Wall clocks can jump in either direction, but a key's time to live must not be affected. Steady time therefore starts
//! from one reading of the wall clock, taken when that clock is known to be correct, and then advances with the monotonic
//! clock. Each lease renewal synchronizes it with the Raft leader's, so that a key expires at the same time on every node.
//!
//! ```text
//! wall clock, read once --> steady time --> advances with the monotonic clock --> key expiry
//!                             ^      '----> plus the wall clock's offset -------> EXPIREAT, EXPIRETIME
//!                             '-- the Raft leader's steady time, with each lease renewal
//! ```
//! Clients send and receive Unix timestamps by the wall clock. These are converted with an offset that follows the wall
//! clock only after it has been stable for a few seconds.

use predis_types::{
    Clock, lock,
    planted::{self, Bug},
};
use std::sync::{
    Arc, Mutex,
    atomic::{AtomicBool, AtomicI64, Ordering::Relaxed},
};

/// The wall clock's offset is not updated for differences up to this size, so that `EXPIRETIME` returns the same value for
/// a key every time.
const WALL_TOLERANCE_MS: i64 = 20;

/// How long the wall clock must be stable after a jump before the new offset is accepted, in microseconds.
const WALL_SETTLE_US: u64 = 3_000_000;

/// How far the wall clock may drift during [`WALL_SETTLE_US`]. A larger difference counts as another jump.
const WALL_DRIFT_MS: i64 = 100;

/// How far a node's steady time may differ from the leader's before it is corrected, in microseconds. A difference of this
/// size is too small to matter for key expiry.
const LEADER_TOLERANCE_US: i64 = 50_000;

/// The largest correction per lease renewal on a node that has keys, in microseconds. It is more than clocks drift apart
/// between two renewals.
const MAX_SLEW_US: i64 = 5_000;

/// A reading of steady time, with the offset that converts it to wall-clock time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SteadyTimestamp {
    /// The steady time, in milliseconds.
    pub steady_ms: u64,
    /// How far the wall clock is ahead of the steady time, in milliseconds.
    pub wall_ahead_ms: i64,
}

/// The steady time of one node.
pub struct SteadyTime {
    clock: Arc<dyn Clock>,
    /// How far steady time is ahead of the monotonic clock.
    offset_us: AtomicI64,
    /// Whether this is the cluster's steady time. A node synchronizes when it gets a lease, which is never granted to a node
    /// whose wall clock is wrong.
    synchronized: AtomicBool,
    /// The accepted offset of the wall clock from steady time.
    wall_ahead_ms: AtomicI64,
    /// A jump of the wall clock that has been observed but not accepted yet.
    pending_jump: Mutex<Option<WallClockJump>>,
}

/// An observed jump of the wall clock.
#[derive(Clone, Copy)]
struct WallClockJump {
    /// How far the wall clock was ahead of steady time after the jump.
    wall_ahead_ms: i64,
    /// When the jump was first observed, on the monotonic clock.
    since_us: u64,
}

impl SteadyTime {
    /// Creates a steady time that starts at the current wall-clock time. It is provisional until it is synchronized.
    pub fn new(clock: Arc<dyn Clock>) -> SteadyTime {
        let offset_us = AtomicI64::new(wall_offset_us(&*clock));
        SteadyTime {
            clock,
            offset_us,
            synchronized: AtomicBool::new(false),
            wall_ahead_ms: AtomicI64::new(0),
            pending_jump: Mutex::default(),
        }
    }

    /// Returns the steady time at `mono_us`, a reading of the monotonic clock in microseconds.
    pub fn at(&self, mono_us: u64) -> SteadyTimestamp {
        if planted::active(Bug::ExpiryOnWallClock) {
            return SteadyTimestamp { steady_ms: self.clock.wall_ms(), wall_ahead_ms: 0 };
        }
        let steady_us = mono_us.saturating_add_signed(self.offset_us.load(Relaxed));
        SteadyTimestamp { steady_ms: steady_us / 1000, wall_ahead_ms: self.wall_ahead_ms.load(Relaxed) }
    }

    /// Returns true if this node's steady time is known to be the cluster's.
    pub fn is_synchronized(&self) -> bool {
        self.synchronized.load(Relaxed)
    }

    /// Returns the steady time at `mono_us` in milliseconds, for sending to other nodes. Returns 0 if this node is not
    /// synchronized yet, so that other nodes do not adopt its time.
    pub fn synchronized_ms_at(&self, mono_us: u64) -> u64 {
        if self.is_synchronized() { self.at(mono_us).steady_ms } else { 0 }
    }

    /// Handles the steady time in a member's lease renewal, which is 0 if the member is not synchronized. A leader that has
    /// just started and is not synchronized itself adopts the member's time.
    pub fn adopt_from_member(&self, steady_ms: u64) {
        if steady_ms > 0 && !self.is_synchronized() {
            let now_us = self.clock.mono_us();
            self.sync_with_leader(steady_ms, now_us, now_us, false);
        }
    }

    /// Sets steady time from the wall clock, unless it is already synchronized.
    ///
    /// Call it when a lease is granted and no other node has supplied a time. The grant shows that the wall clock is correct
    /// now, which it may not have been when the node started.
    pub fn adopt_wall_clock(&self) {
        if !self.synchronized.swap(true, Relaxed) {
            self.offset_us.store(wall_offset_us(&*self.clock), Relaxed);
            self.wall_ahead_ms.store(0, Relaxed);
        }
    }

    /// Returns the current steady time, in milliseconds.
    pub fn now_ms(&self) -> u64 {
        self.at(self.clock.mono_us()).steady_ms
    }

    /// Compares the wall clock with steady time, and accepts a new offset once it has been stable for long enough. Call it
    /// every second or more often.
    pub fn poll_wall_clock(&self) {
        let now_us = self.clock.mono_us();
        let wall_ahead_ms = to_i64(self.clock.wall_ms()).saturating_sub(to_i64(self.at(now_us).steady_ms));
        let mut pending_jump = lock(&self.pending_jump);
        let distance_ms = |offset_ms: i64| wall_ahead_ms.saturating_sub(offset_ms).saturating_abs();
        *pending_jump = match *pending_jump {
            // The wall clock has not jumped, or has jumped back.
            _ if distance_ms(self.wall_ahead_ms.load(Relaxed)) <= WALL_TOLERANCE_MS => None,
            // The wall clock has jumped again, so the settling period restarts.
            Some(jump) if distance_ms(jump.wall_ahead_ms) > WALL_DRIFT_MS => {
                Some(WallClockJump { wall_ahead_ms, since_us: now_us })
            }
            Some(jump) if now_us.saturating_sub(jump.since_us) >= WALL_SETTLE_US => {
                self.wall_ahead_ms.store(wall_ahead_ms, Relaxed);
                None
            }
            Some(jump) => Some(jump),
            None => Some(WallClockJump { wall_ahead_ms, since_us: now_us }),
        };
    }

    /// Returns true if the wall clock has jumped, and has not settled yet.
    pub fn is_wall_clock_settling(&self) -> bool {
        lock(&self.pending_jump).is_some()
    }

    /// Synchronizes with `leader_ms`, the steady time in the leader's reply to a request that was sent at `sent_us` and
    /// completed at `received_us` on the monotonic clock.
    ///
    /// A node without keys adopts the leader's time at once. A node with keys approaches it in small steps, so that no time
    /// to live changes noticeably.
    pub fn sync_with_leader(&self, leader_ms: u64, sent_us: u64, received_us: u64, has_keys: bool) {
        // As in NTP, assume that the leader read its clock halfway through the round trip.
        let midpoint_us = sent_us.midpoint(received_us);
        let local_us = midpoint_us.saturating_add_signed(self.offset_us.load(Relaxed));
        let error_us = to_i64(leader_ms.saturating_mul(1000)).saturating_sub(to_i64(local_us));
        self.synchronized.store(true, Relaxed);
        // A delay in only one direction looks like a difference of half the round trip. Correcting that would shift expiry times.
        let uncertainty_us = to_i64(received_us.saturating_sub(midpoint_us));
        if error_us.saturating_abs() <= LEADER_TOLERANCE_US + uncertainty_us {
            return;
        }
        let correction_us = if has_keys { error_us.clamp(-MAX_SLEW_US, MAX_SLEW_US) } else { error_us };
        self.offset_us.fetch_add(correction_us, Relaxed);
        if !has_keys {
            // Steady time has jumped but the wall clock has not. Compensate, so that Unix timestamps keep their meaning.
            self.wall_ahead_ms.fetch_sub(correction_us / 1000, Relaxed);
        }
    }
}

/// Returns how far the wall clock is ahead of the monotonic clock, in microseconds.
fn wall_offset_us(clock: &dyn Clock) -> i64 {
    to_i64(clock.wall_us()).saturating_sub(to_i64(clock.mono_us()))
}

/// Converts `number` to a signed integer, saturating at `i64::MAX`.
fn to_i64(number: u64) -> i64 {
    i64::try_from(number).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;
    use predis_types::ManualClock;

    const START_MS: u64 = 1_000_000_000;
    const HOUR_MS: i64 = 3_600_000;

    fn setup() -> (Arc<ManualClock>, SteadyTime) {
        let clock = Arc::new(ManualClock::new(START_MS));
        (clock.clone(), SteadyTime::new(clock))
    }

    /// Advances the clock by `ms`, polling the wall clock every 100 ms.
    fn advance(clock: &ManualClock, time: &SteadyTime, ms: u64) {
        for _ in 0..ms / 100 {
            clock.advance_ms(100);
            time.poll_wall_clock();
        }
    }

    #[test]
    fn wall_clock_jumps_do_not_affect_steady_time() {
        let (clock, time) = setup();
        for jump in [HOUR_MS, -HOUR_MS, -HOUR_MS, HOUR_MS] {
            let before = time.now_ms();
            clock.jump_ms(jump);
            advance(&clock, &time, 1_000);
            assert_eq!(time.now_ms(), before + 1_000);
            assert_eq!(time.at(0).wall_ahead_ms, 0, "a brief jump does not change the offset");
        }
    }

    #[test]
    fn first_lease_replaces_the_wall_clock_reading_from_startup() {
        let (clock, time) = setup();
        clock.jump_ms(-HOUR_MS);
        assert_eq!(time.synchronized_ms_at(0), 0);
        time.adopt_wall_clock();
        let correct_ms = START_MS - HOUR_MS as u64;
        assert_eq!((time.now_ms(), time.synchronized_ms_at(0)), (correct_ms, correct_ms));
        clock.jump_ms(HOUR_MS);
        time.adopt_wall_clock();
        assert_eq!(time.now_ms(), correct_ms, "the wall clock is adopted only once");
    }

    #[test]
    fn new_leader_adopts_the_time_of_a_member() {
        let (_, time) = setup();
        time.adopt_from_member(0);
        assert!(!time.is_synchronized());
        time.adopt_from_member(START_MS + 5_000);
        time.adopt_wall_clock();
        time.adopt_from_member(START_MS + 9_000);
        assert_eq!(
            time.synchronized_ms_at(0),
            START_MS + 5_000,
            "the first synchronized member sets the time"
        );
    }

    #[test]
    fn lasting_wall_clock_jump_changes_the_offset() {
        let (clock, time) = setup();
        clock.jump_ms(-HOUR_MS);
        advance(&clock, &time, 4_000);
        assert_eq!(time.at(0).wall_ahead_ms, -HOUR_MS);
        assert_eq!(time.now_ms(), START_MS + 4_000);
        clock.jump_ms(10);
        advance(&clock, &time, 10_000);
        assert_eq!(time.at(0).wall_ahead_ms, -HOUR_MS, "a jump within the tolerance is ignored");
    }

    #[test]
    fn a_slow_renewal_does_not_move_a_correct_clock() {
        // The leader reads its clock at either end of a round trip of 400 ms.
        for (leader_ms, has_keys) in [START_MS, START_MS + 400].map(|ms| [(ms, false), (ms, true)]).concat() {
            let (clock, time) = setup();
            clock.advance_ms(400);
            time.sync_with_leader(leader_ms, 0, 400_000, has_keys);
            assert_eq!(time.at(400_000), SteadyTimestamp { steady_ms: START_MS + 400, wall_ahead_ms: 0 });
        }
    }

    #[test]
    fn syncs_with_the_leader_at_once_without_keys_and_gradually_with_keys() {
        let (clock, time) = setup();
        clock.advance_ms(200);
        let leader_ms = START_MS + 100 + 10_000;
        time.sync_with_leader(leader_ms, 0, 200_000, false);
        assert_eq!(time.now_ms(), START_MS + 10_200);
        advance(&clock, &time, 100);
        assert_eq!(time.at(0).wall_ahead_ms, -10_000, "EXPIREAT timestamps keep their meaning");
        let before = time.now_ms();
        time.sync_with_leader(before + 1_000, 300_000, 300_000, true);
        assert_eq!(time.now_ms(), before + 5);
        time.sync_with_leader(before + 40, 300_000, 300_000, true);
        assert_eq!(time.now_ms(), before + 5, "a difference within the tolerance is not corrected");
    }
}
