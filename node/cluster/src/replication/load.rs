//! Compares the write rate with what a link delivers, and decides when full syncs may begin. Pure.
//!
//! After an *overrun*, in which a log has dropped unsent changes, the replica is stale but complete. A full sync would erase it,
//! and could not finish while writes exceed the link. Full syncs are therefore held until the link has been seen to carry more than
//! the writes. A waiting partition sends nothing, so the sender measures the link with short bursts of padding.

use std::{mem::take, time::Duration};
use tokio::time::Instant;

/// The shortest period over which rates are measured.
const PERIOD: Duration = Duration::from_secs(2);

/// During a hold, the link is measured in the first [`PADDED_PERIODS`] of every cycle of this many periods.
const CYCLE_PERIODS: u64 = 15;
const PADDED_PERIODS: u64 = 2;

/// The factor by which the link must exceed the writes, so that pages have space.
const HEADROOM: f64 = 1.1;

/// The bounds of a hold's minimum length, which doubles while overruns recur.
const MIN_BACKOFF: Duration = Duration::from_secs(10);
const MAX_BACKOFF: Duration = Duration::from_secs(600);

/// An overrun counts as recurring if the previous hold ended less than this long ago.
const RECURRENCE: Duration = Duration::from_secs(1200);

/// A time during which no full sync begins. Rates are in bytes per second.
struct Hold {
    since: Instant,
    periods: u64,
    /// The highest delivery rate in this cycle.
    link_rate: f64,
    peak_write_rate: f64,
}

/// The load on the link to one replica.
pub(super) struct LinkLoad {
    period_start: Instant,
    written_bytes: u64,
    delivered_bytes: usize,
    /// The padding that may still be sent in this period.
    padding_bytes: usize,
    /// Whether every message of this period has left changes behind.
    stays_behind: bool,
    /// The same for the previous period.
    stayed_behind: bool,
    /// In bytes per second. It rises at once and falls gradually, so that a short lull does not end a hold.
    write_rate: f64,
    hold: Option<Hold>,
    released_at: Option<Instant>,
    backoff: Duration,
}

impl LinkLoad {
    pub(super) fn new(now: Instant) -> LinkLoad {
        LinkLoad {
            period_start: now,
            written_bytes: 0,
            delivered_bytes: 0,
            padding_bytes: 0,
            stays_behind: true,
            stayed_behind: false,
            write_rate: 0.0,
            hold: None,
            released_at: None,
            backoff: Duration::ZERO,
        }
    }

    pub(super) fn may_begin_syncs(&self) -> bool {
        self.hold.is_none()
    }

    /// Returns true while the link does not keep up with the writes.
    pub(super) fn is_overloaded(&self) -> bool {
        self.stayed_behind || self.hold.is_some()
    }

    /// Returns true if a whole period has passed in which the link had no space for another message.
    pub(super) fn is_starved(&self, now: Instant) -> bool {
        now.duration_since(self.period_start) >= 2 * PERIOD
    }

    /// Returns how much padding to add to a message that has `free_bytes` of space left.
    pub(super) fn take_padding(&mut self, free_bytes: usize) -> usize {
        let bytes = self.padding_bytes.min(free_bytes);
        self.padding_bytes -= bytes;
        bytes
    }

    pub(super) fn record_delivery(&mut self, size_bytes: usize) {
        self.delivered_bytes += size_bytes;
    }

    /// Starts a hold, unless there is one.
    pub(super) fn record_overrun(&mut self, now: Instant) {
        if self.hold.is_none() {
            let recurs = self.released_at.is_some_and(|at| now.duration_since(at) < RECURRENCE);
            self.backoff =
                if recurs { (2 * self.backoff).clamp(MIN_BACKOFF, MAX_BACKOFF) } else { Duration::ZERO };
            self.hold =
                Some(Hold { since: now, periods: 0, link_rate: 0.0, peak_write_rate: self.write_rate });
        }
    }

    /// Records the bytes written since the last call, and whether changes are left waiting for the link.
    pub(super) fn record_writes(&mut self, written_bytes: u64, is_behind: bool, now: Instant) {
        self.written_bytes += written_bytes;
        self.stays_behind &= is_behind;
        if now.duration_since(self.period_start) >= PERIOD {
            self.end_period(now);
        }
    }

    fn end_period(&mut self, now: Instant) {
        let seconds = now.duration_since(self.period_start).as_secs_f64();
        let write_rate = take(&mut self.written_bytes) as f64 / seconds;
        let delivery_rate = take(&mut self.delivered_bytes) as f64 / seconds;
        self.period_start = now;
        self.write_rate = write_rate.max(write_rate.midpoint(self.write_rate));
        self.stayed_behind = std::mem::replace(&mut self.stays_behind, true);
        self.padding_bytes = 0;

        let Some(hold) = &mut self.hold else { return };
        let phase = hold.periods % CYCLE_PERIODS;
        hold.periods += 1;
        hold.link_rate = if phase == 0 { delivery_rate } else { hold.link_rate.max(delivery_rate) };
        hold.peak_write_rate = hold.peak_write_rate.max(self.write_rate);
        // The backoff prevents repeated attempts under the same load, so a much lighter load ends it.
        let may_retry =
            now.duration_since(hold.since) >= self.backoff || self.write_rate <= hold.peak_write_rate / 4.0;
        if may_retry && !self.stayed_behind && hold.link_rate >= HEADROOM * self.write_rate {
            self.hold = None;
            self.released_at = Some(now);
        } else if phase < PADDED_PERIODS {
            self.padding_bytes = (2.0 * self.write_rate * PERIOD.as_secs_f64()).ceil() as usize;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs periods in each of which `written_bytes` are written, and the link can carry `link_bytes`. Returns the padding sent.
    fn run(load: &mut LinkLoad, periods: u64, written_bytes: u64, link_bytes: usize) -> usize {
        let mut padding_bytes = 0;
        for _ in 0..periods {
            let bytes = load.take_padding(link_bytes);
            padding_bytes += bytes;
            load.record_delivery(bytes);
            load.record_writes(written_bytes, false, load.period_start + PERIOD);
        }
        padding_bytes
    }

    #[test]
    fn full_syncs_wait_until_the_writes_fall_or_the_link_recovers() {
        for (written_bytes, link_bytes) in [(500, 1000), (0, 1000), (3000, 4000)] {
            let mut load = LinkLoad::new(Instant::now());
            load.record_overrun(load.period_start);
            assert_eq!(run(&mut load, 10 * CYCLE_PERIODS, 3000, 1000), 20 * 1000);
            assert!(load.is_overloaded() && !load.may_begin_syncs());
            run(&mut load, CYCLE_PERIODS, written_bytes, link_bytes);
            assert!(!load.is_overloaded() && load.may_begin_syncs());
            assert_eq!(run(&mut load, CYCLE_PERIODS, written_bytes, link_bytes), 0);
        }
    }

    #[test]
    fn recurring_overruns_lengthen_the_hold() {
        let mut load = LinkLoad::new(Instant::now());
        for periods in [2, 5, 10, 20] {
            load.record_overrun(load.period_start);
            run(&mut load, periods - 1, 1000, 4000);
            assert!(!load.may_begin_syncs());
            run(&mut load, 1, 1000, 4000);
            assert!(load.may_begin_syncs());
        }
    }

    #[test]
    fn a_lasting_backlog_is_an_overload_before_any_overrun() {
        let mut load = LinkLoad::new(Instant::now());
        load.record_writes(1000, true, load.period_start + PERIOD);
        assert!(load.is_overloaded() && load.may_begin_syncs());
    }
}
