//! The time that keys expire by: what the wall clock showed when it was known to be right, and as much as has passed since.
//!
//! ```text
//! wall clock, once --> steady time --> goes on with the monotonic clock --> keys expire
//!                          ^                      wall clock, when it has stayed --> EXPIREAT, EXPIRETIME
//!                          '-- the leader's, with each lease: so that a key expires at the same moment on every node
//! ```
//! Wall clocks jump, back as well: a key with a time to live goes at its time all the same. What clients say and are told
//! in time since the Unix epoch is by the wall clock, as it has shown for a while.

use predis_types::{
    Clock, lock,
    planted::{self, Bug},
};
use std::sync::{
    Arc, Mutex,
    atomic::{AtomicBool, AtomicI64, Ordering::Relaxed},
};

/// What the wall clock may be off without being followed: so what is said of a key is the same each time.
const WALL_TOLERANCE_MS: i64 = 20;

/// For how long the wall clock has to stay where it jumped to before that is believed, in microseconds.
const WALL_STAYS_US: u64 = 3_000_000;

/// What the wall clock may move meanwhile, by drifting.
const WALL_DRIFT_MS: i64 = 100;

/// By how much a node may be off the leader before it is set right: less than keys may notice.
const LEADER_TOLERANCE_US: i64 = 50_000;

/// By how much it is set right with each lease while it has keys: more than clocks drift apart until the next one.
const STEP_US: i64 = 5_000;

/// A time as a moment of the monotonic clock has it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Told {
    /// The steady time, in milliseconds.
    pub steady_ms: u64,
    /// By how much the wall clock is ahead of it.
    pub wall_ahead_ms: i64,
}

/// Steady time of one node.
pub struct SteadyTime {
    clock: Arc<dyn Clock>,
    /// By how much it is ahead of the monotonic clock.
    ahead_us: AtomicI64,
    /// Whether it is the cluster's: with a lease, which nobody gets whose wall clock is wrong.
    agreed: AtomicBool,
    wall_ahead_ms: AtomicI64,
    jump: Mutex<Option<Jump>>,
}

/// Where the wall clock has jumped to, and when.
#[derive(Clone, Copy)]
struct Jump {
    wall_ahead_ms: i64,
    since_us: u64,
}

impl SteadyTime {
    /// As the wall clock shows now, until it is known what is right.
    pub fn new(clock: Arc<dyn Clock>) -> SteadyTime {
        let ahead_us = AtomicI64::new(wall_ahead_us(&*clock));
        SteadyTime {
            clock,
            ahead_us,
            agreed: AtomicBool::new(false),
            wall_ahead_ms: AtomicI64::new(0),
            jump: Mutex::default(),
        }
    }

    /// At a moment of the monotonic clock.
    pub fn at(&self, mono_us: u64) -> Told {
        if planted::active(Bug::ExpiryOnWallClock) {
            return Told { steady_ms: self.clock.wall_ms(), wall_ahead_ms: 0 };
        }
        let steady_us = mono_us.saturating_add_signed(self.ahead_us.load(Relaxed));
        Told { steady_ms: steady_us / 1000, wall_ahead_ms: self.wall_ahead_ms.load(Relaxed) }
    }

    /// Whether it is the cluster's.
    pub fn is_agreed(&self) -> bool {
        self.agreed.load(Relaxed)
    }

    /// What others may go by, in milliseconds; 0 as long as this is not known to be the cluster's.
    pub fn agreed_at(&self, mono_us: u64) -> u64 {
        if self.is_agreed() { self.at(mono_us).steady_ms } else { 0 }
    }

    /// A member says its time to this one, which leads, or 0. A leader that has only just started takes it over.
    pub fn learn(&self, steady_ms: u64) {
        if steady_ms > 0 && !self.is_agreed() {
            let now_us = self.clock.mono_us();
            self.follow(steady_ms, (now_us, now_us), false);
        }
    }

    /// There is a lease and nobody to follow: the wall clock is right, which it need not have been when the node started.
    pub fn begin(&self) {
        if !self.agreed.swap(true, Relaxed) {
            self.ahead_us.store(wall_ahead_us(&*self.clock), Relaxed);
            self.wall_ahead_ms.store(0, Relaxed);
        }
    }

    /// Now, in milliseconds.
    pub fn now_ms(&self) -> u64 {
        self.at(self.clock.mono_us()).steady_ms
    }

    /// Looks at the wall clock; to be called several times a second.
    pub fn look(&self) {
        let now_us = self.clock.mono_us();
        let wall_ahead_ms = signed(self.clock.wall_ms()).saturating_sub(signed(self.at(now_us).steady_ms));
        let mut jump = lock(&self.jump);
        let off = |from_ms: i64| wall_ahead_ms.saturating_sub(from_ms).saturating_abs();
        *jump = match *jump {
            _ if off(self.wall_ahead_ms.load(Relaxed)) <= WALL_TOLERANCE_MS => None,
            Some(jump) if off(jump.wall_ahead_ms) > WALL_DRIFT_MS => {
                Some(Jump { wall_ahead_ms, since_us: now_us })
            }
            Some(jump) if now_us.saturating_sub(jump.since_us) >= WALL_STAYS_US => {
                self.wall_ahead_ms.store(wall_ahead_ms, Relaxed);
                None
            }
            Some(jump) => Some(jump),
            None => Some(Jump { wall_ahead_ms, since_us: now_us }),
        };
    }

    /// The leader said its steady time in an answer that was asked for and came at these moments of the monotonic clock. A
    /// node without keys takes that over; one with keys comes nearer, so slowly that none of them notices.
    pub fn follow(&self, leader_ms: u64, (asked_us, came_us): (u64, u64), has_keys: bool) {
        let middle_us = asked_us.midpoint(came_us);
        let own_us = middle_us.saturating_add_signed(self.ahead_us.load(Relaxed));
        let off_us = signed(leader_ms.saturating_mul(1000)).saturating_sub(signed(own_us));
        self.agreed.store(true, Relaxed);
        if off_us.saturating_abs() <= LEADER_TOLERANCE_US {
            return;
        }
        let by_us = if has_keys { off_us.clamp(-STEP_US, STEP_US) } else { off_us };
        self.ahead_us.fetch_add(by_us, Relaxed);
        if !has_keys {
            self.wall_ahead_ms.fetch_sub(by_us / 1000, Relaxed);
        }
    }
}

/// By how much the wall clock is ahead of the monotonic one.
fn wall_ahead_us(clock: &dyn Clock) -> i64 {
    signed(clock.wall_us()).saturating_sub(signed(clock.mono_us()))
}

fn signed(number: u64) -> i64 {
    i64::try_from(number).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;
    use predis_types::ManualClock;

    const START_MS: u64 = 1_000_000_000;
    const HOUR_MS: i64 = 3_600_000;

    fn started() -> (Arc<ManualClock>, SteadyTime) {
        let clock = Arc::new(ManualClock::new(START_MS));
        (clock.clone(), SteadyTime::new(clock))
    }

    fn passes(clock: &ManualClock, time: &SteadyTime, ms: u64) {
        for _ in 0..ms / 100 {
            clock.advance_ms(100);
            time.look();
        }
    }

    #[test]
    fn a_wall_clock_that_jumps_changes_no_time_to_live() {
        let (clock, time) = started();
        for jump in [HOUR_MS, -HOUR_MS, -HOUR_MS, HOUR_MS] {
            let before = time.now_ms();
            clock.jump_ms(jump);
            passes(&clock, &time, 1_000);
            assert_eq!(time.now_ms(), before + 1_000);
            assert_eq!(time.at(0).wall_ahead_ms, 0, "it may be wrong for a moment only");
        }
    }

    #[test]
    fn what_a_wrong_clock_showed_at_the_start_is_forgotten_at_the_first_lease() {
        let (clock, time) = started();
        clock.jump_ms(-HOUR_MS);
        assert_eq!(time.agreed_at(0), 0);
        time.begin();
        let right_ms = START_MS - HOUR_MS as u64;
        assert_eq!((time.now_ms(), time.agreed_at(0)), (right_ms, right_ms));
        clock.jump_ms(HOUR_MS);
        time.begin();
        assert_eq!(time.now_ms(), right_ms, "later the wall clock changes nothing");
    }

    #[test]
    fn a_leader_that_has_just_started_learns_the_time_from_others() {
        let (_, time) = started();
        time.learn(0);
        assert!(!time.is_agreed());
        time.learn(START_MS + 5_000);
        time.begin();
        time.learn(START_MS + 9_000);
        assert_eq!(time.agreed_at(0), START_MS + 5_000, "the first who knows it");
    }

    #[test]
    fn a_wall_clock_that_stays_is_believed() {
        let (clock, time) = started();
        clock.jump_ms(-HOUR_MS);
        passes(&clock, &time, 4_000);
        assert_eq!(time.at(0).wall_ahead_ms, -HOUR_MS);
        assert_eq!(time.now_ms(), START_MS + 4_000);
        clock.jump_ms(10);
        passes(&clock, &time, 10_000);
        assert_eq!(time.at(0).wall_ahead_ms, -HOUR_MS, "a little is not followed");
    }

    #[test]
    fn a_node_takes_over_the_leaders_time_and_slowly_while_it_has_keys() {
        let (clock, time) = started();
        clock.advance_ms(200);
        let leader_ms = START_MS + 100 + 10_000;
        time.follow(leader_ms, (0, 200_000), false);
        assert_eq!(time.now_ms(), START_MS + 10_200);
        passes(&clock, &time, 100);
        assert_eq!(time.at(0).wall_ahead_ms, -10_000, "what EXPIREAT means is the same as before");
        let before = time.now_ms();
        time.follow(before + 1_000, (300_000, 300_000), true);
        assert_eq!(time.now_ms(), before + 5);
        time.follow(before + 40, (300_000, 300_000), true);
        assert_eq!(time.now_ms(), before + 5, "as near as it need be");
    }
}
