//! The time that one client has spent on rebuilds, so that no moment is counted twice.
//!
//! ```text
//!   nested:    |------ outer ------|      crossing:  |---- one ----|
//!                  |- inner -|                             |---- other ----|
//! ```
//! One thread can only nest its rebuilds, or begin or end them together. Rebuilds that cross come from concurrent requests that
//! share a connection. Their times are all spent at the origin, so they must be added up.

use super::{BURST_US, Rate};

/// The number of disjoint intervals that are kept.
const INTERVALS: usize = 8;

#[derive(Clone, Copy, Debug)]
struct Interval {
    began_us: u64,
    ended_us: u64,
    /// The beginning of the last rebuilds within it that overlap each other, and the earliest of their ends.
    group_began_us: u64,
    group_ended_us: u64,
    /// The time within it that has been counted. It is less than its length only if intervals have been merged.
    counted_us: u64,
}

#[derive(Debug, Default)]
pub(super) struct Timeline {
    /// Disjoint intervals, in order.
    intervals: Vec<Interval>,
    crossings: Rate,
}

impl Timeline {
    /// Returns true unless the client's rebuilds often cross.
    pub(super) fn is_sequential(&self) -> bool {
        !self.crossings.exceeds(8)
    }

    /// Adds a rebuild, and returns the part of its time that has not been counted yet. One that has begun on another connection
    /// also shows that threads share this one.
    pub(super) fn add(&mut self, began_us: u64, ended_us: u64, is_hand_off: bool) -> u64 {
        let first = self.intervals.partition_point(|interval| interval.ended_us <= began_us);
        let mut union = Interval {
            began_us,
            ended_us,
            group_began_us: began_us,
            group_ended_us: ended_us,
            counted_us: 0,
        };
        let mut overlap_us = 0;
        let mut is_crossing = false;
        for earlier in self.intervals.drain(first..) {
            let within_us = earlier.ended_us - earlier.began_us.max(began_us).min(earlier.ended_us);
            overlap_us += within_us.min(earlier.counted_us);
            if within_us > BURST_US {
                // The writes of many threads follow each other as closely as those of a batch, but a batch's misses all precede them.
                let ends_in_batch =
                    ended_us <= earlier.ended_us + BURST_US && began_us <= earlier.group_ended_us;
                is_crossing |= began_us > earlier.group_began_us + BURST_US && !ends_in_batch;
                union.group_began_us = union.group_began_us.min(earlier.group_began_us);
                union.group_ended_us = union.group_ended_us.min(earlier.group_ended_us);
            }
            union.began_us = union.began_us.min(earlier.began_us);
            union.ended_us = union.ended_us.max(earlier.ended_us);
        }
        self.crossings.add(is_crossing || is_hand_off);
        union.counted_us = union.ended_us - union.began_us;
        self.intervals.push(union);
        if self.intervals.len() > INTERVALS {
            self.merge_closest();
        }
        (ended_us - began_us).saturating_sub(overlap_us)
    }

    /// Merges the two intervals with the smallest gap. A later rebuild that begins between them is off by at most that gap.
    fn merge_closest(&mut self) {
        let gap_us = |index: &usize| {
            self.intervals[*index].began_us.saturating_sub(self.intervals[index - 1].ended_us)
        };
        if let Some(index) = (1..self.intervals.len()).min_by_key(gap_us) {
            let later = self.intervals.remove(index);
            let earlier = &mut self.intervals[index - 1];
            *earlier = Interval {
                began_us: earlier.began_us,
                counted_us: earlier.counted_us + later.counted_us,
                ..later
            };
        }
    }
}
