//! Detects members whose wall clocks are wrong.
//!
//! EXPIREAT uses the wall clock of the key's primary, so a node whose clock is far off must not hold a lease. Each renewal
//! carries the sender's wall clock, and the time since it received the leader's last reply. The leader knows when it sent that
//! reply and when the renewal arrived, so it gets a lower and an upper bound on the offset, whatever the network delay.
//!
//! The reference is the median of all members that are up, so the leader's own clock can be the wrong one. A lease is denied
//! only if the bounds prove that the offset is too large. Wide bounds and missing samples never cause a denial.

use predis_types::NodeId;
use std::collections::{BTreeMap, BTreeSet};

/// The most by which a member's wall clock may differ from the median, in microseconds.
const MAX_OFFSET_US: i64 = 500_000;

/// A node that was denied its lease regains it only once its clock is this close to the members' median. This prevents flapping.
const RECOVERY_OFFSET_US: i64 = MAX_OFFSET_US / 2;

/// The timestamps in a lease renewal, from which the leader estimates the offset of the sender's wall clock.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SendTime {
    /// The sender's wall clock in Unix milliseconds, or 0 if it reports none.
    pub wall_ms: u64,
    /// The leader's monotonic time in the last reply that the sender received, in microseconds, or 0 if there was none.
    pub replied_us: u64,
    /// The time since the sender received the leader's last reply, in microseconds on the sender's clock.
    pub since_us: u64,
}

/// Bounds on how far a member's wall clock is ahead of the leader's monotonic clock, in microseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct OffsetBounds {
    min_us: i64,
    max_us: i64,
    at_us: u64,
}

/// The unbounded clock offset that is assumed for a member that has not reported its clock recently.
const UNKNOWN: OffsetBounds = OffsetBounds { min_us: i64::MIN, max_us: i64::MAX, at_us: 0 };

/// One leader's estimates of the members' wall clocks.
#[derive(Debug, Default)]
pub struct ClockMonitor {
    max_age_us: u64,
    members: BTreeMap<NodeId, OffsetBounds>,
    denied: BTreeSet<NodeId>,
}

impl ClockMonitor {
    /// Creates a monitor whose samples expire after `max_age_us`.
    pub fn new(max_age_us: u64) -> ClockMonitor {
        ClockMonitor { max_age_us, ..ClockMonitor::default() }
    }

    /// Records the timestamps of a renewal from `node` that arrived at `now_us`.
    pub fn record(&mut self, node: NodeId, sent: SendTime, now_us: u64) {
        if sent.wall_ms == 0 {
            self.members.remove(&node);
            return;
        }
        let wall_us = i64::try_from(sent.wall_ms.saturating_mul(1000)).unwrap_or(i64::MAX);
        let at = |mono_us: u64| wall_us.saturating_sub(i64::try_from(mono_us).unwrap_or(i64::MAX));
        // The sender's clock may run up to 1 % faster than the leader's.
        let after_us = sent.replied_us.saturating_add(sent.since_us - sent.since_us / 100);
        let known = sent.replied_us > 0 && after_us <= now_us;
        // `wall_ms` was rounded down by up to a millisecond.
        let max_us = if known { at(after_us).saturating_add(1000) } else { i64::MAX };
        debug_assert!(at(now_us) <= max_us, "the bounds of a clock offset must be ordered");
        self.members.insert(node, OffsetBounds { min_us: at(now_us), max_us, at_us: now_us });
    }

    /// Checks the wall clock of `node` against the median clock of the members in `up`. If it is too far off for a lease, returns
    /// the least by which it is off, in microseconds.
    pub fn check(&mut self, node: NodeId, up: &BTreeSet<NodeId>, now_us: u64) -> Option<i64> {
        // The node may be down because of its clock, so use the median that would apply if it were up.
        let all: BTreeSet<NodeId> = up.iter().copied().chain([node]).collect();
        let median = self.median(&all, now_us);
        let agree = all
            .iter()
            .filter(|&&member| self.excessive_offset(member, median, MAX_OFFSET_US, now_us).is_none());
        let allowed_us = if self.denied.contains(&node) { RECOVERY_OFFSET_US } else { MAX_OFFSET_US };
        // The median is a valid reference only if a majority is close to it.
        let offset_us =
            (2 * agree.count() > all.len()).then(|| self.excessive_offset(node, median, allowed_us, now_us));
        match offset_us.flatten() {
            Some(offset_us) => {
                self.denied.insert(node);
                Some(offset_us)
            }
            None => {
                self.denied.remove(&node);
                None
            }
        }
    }

    /// Returns true if the node failed its last clock check.
    pub fn is_denied(&self, node: NodeId) -> bool {
        self.denied.contains(&node)
    }

    /// Returns true if the node still sends renewals, and failed its last clock check.
    pub fn was_recently_denied(&self, node: NodeId, now_us: u64) -> bool {
        self.is_denied(node) && self.bounds(node, now_us) != UNKNOWN
    }

    /// Estimates how far each member's clock is ahead of the median of the members in `up`, in microseconds.
    pub fn offsets(&self, up: &BTreeSet<NodeId>, now_us: u64) -> BTreeMap<NodeId, i64> {
        let (min_us, max_us) = self.median(up, now_us);
        let middle = |min_us: i64, max_us: i64| {
            (min_us > i64::MIN && max_us < i64::MAX).then(|| min_us.midpoint(max_us))
        };
        let Some(median_us) = middle(min_us, max_us) else { return BTreeMap::new() };
        let offset = |&node: &NodeId| {
            let bounds = self.bounds(node, now_us);
            Some((node, middle(bounds.min_us, bounds.max_us)?.saturating_sub(median_us)))
        };
        self.members.keys().filter_map(offset).collect()
    }

    fn bounds(&self, node: NodeId, now_us: u64) -> OffsetBounds {
        let known = self.members.get(&node).copied();
        known.filter(|bounds| now_us.saturating_sub(bounds.at_us) <= self.max_age_us).unwrap_or(UNKNOWN)
    }

    /// Returns lower and upper bounds on the members' median clock offset. For an even count, they enclose both middle values.
    fn median(&self, members: &BTreeSet<NodeId>, now_us: u64) -> (i64, i64) {
        let bounds = members.iter().map(|&node| self.bounds(node, now_us));
        let (mut lower, mut upper): (Vec<i64>, Vec<i64>) =
            bounds.map(|bounds| (bounds.min_us, bounds.max_us)).unzip();
        lower.sort_unstable();
        upper.sort_unstable();
        let count = members.len();
        match (lower.get(count.saturating_sub(1) / 2), upper.get(count / 2)) {
            (Some(lower), Some(upper)) => (*lower, *upper),
            _ => (i64::MIN, i64::MAX),
        }
    }

    /// Returns the least by which the node's clock is ahead of `median` (negative if behind), if it is off by over `allowed_us`.
    fn excessive_offset(
        &self,
        node: NodeId,
        median: (i64, i64),
        allowed_us: i64,
        now_us: u64,
    ) -> Option<i64> {
        let OffsetBounds { min_us, max_us, .. } = self.bounds(node, now_us);
        let ahead_us = min_us.saturating_sub(median.1);
        let behind_us = median.0.saturating_sub(max_us);
        match () {
            () if ahead_us > allowed_us => Some(ahead_us),
            () if behind_us > allowed_us => Some(-behind_us),
            () => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MAX_AGE_US: u64 = 1_010_000;
    const EPOCH_MS: i64 = 1_700_000_000_000;

    struct Fixture {
        clocks: ClockMonitor,
        now_us: u64,
    }

    impl Fixture {
        fn new() -> Fixture {
            Fixture { clocks: ClockMonitor::new(MAX_AGE_US), now_us: 50_000_000 }
        }

        /// Sends a renewal from each member, whose clocks are off by `offset_ms`, and returns the results of their checks. The
        /// first member is the leader, and the others are `one_way_ms` away from it.
        fn round(&mut self, one_way_ms: u64, offset_ms: &[i64]) -> Vec<Option<i64>> {
            let up: BTreeSet<NodeId> = (1..=offset_ms.len() as u64).map(NodeId).collect();
            let mut results = Vec::new();
            for (node, offset_ms) in up.iter().zip(offset_ms) {
                let one_way_us = if node.0 == 1 { 0 } else { one_way_ms * 1000 };
                let sent_us = self.now_us - one_way_us;
                let wall_ms = (EPOCH_MS + sent_us as i64 / 1000 + offset_ms) as u64;
                // The last reply arrived 200 ms before this renewal was sent.
                let sent =
                    SendTime { wall_ms, replied_us: sent_us - 200_000 - one_way_us, since_us: 200_000 };
                self.clocks.record(*node, sent, self.now_us);
                results.push(self.clocks.check(*node, &up, self.now_us).map(|offset_us| offset_us / 1000));
            }
            self.now_us += 250_000;
            results
        }

        /// Returns the results of the clock checks in a second round of renewals, when the leader knows every member's clock.
        fn results(one_way_ms: u64, offset_ms: &[i64]) -> Vec<Option<i64>> {
            let mut fixture = Fixture::new();
            fixture.round(one_way_ms, offset_ms);
            fixture.round(one_way_ms, offset_ms)
        }
    }

    #[test]
    fn an_outlier_is_denied_even_if_it_is_the_leader() {
        assert_eq!(Fixture::results(0, &[0, 20, 3_600_000])[..2], [None, None]);
        assert!(matches!(Fixture::results(0, &[0, 20, 3_600_000])[2], Some(3_599_970..=3_599_980)));
        assert!(matches!(Fixture::results(0, &[0, 20, -900])[2], Some(-905..=-895)));
        let results = Fixture::results(1, &[-7_000, 0, 10]);
        assert!(matches!(results[0], Some(-7_010..=-6_990)) && results[1..] == [None, None], "{results:?}");
    }

    #[test]
    fn offsets_within_the_limit_are_never_denied() {
        for offset_ms in [[0, 500, 0], [0, -500, 0], [250, -250, 0], [-250, 250, 250]] {
            for one_way_ms in [0, 1, 40, 400] {
                assert_eq!(
                    Fixture::results(one_way_ms, &offset_ms),
                    [None; 3],
                    "{offset_ms:?}, {one_way_ms} ms"
                );
            }
        }
    }

    #[test]
    fn network_delay_causes_no_false_denial() {
        assert_eq!(Fixture::results(200, &[0, 0, 700])[2], None, "it may be 400 ms less");
        assert!(Fixture::results(200, &[0, 0, 1500])[2].is_some());
    }

    #[test]
    fn no_node_is_denied_unless_a_majority_agrees() {
        assert_eq!(Fixture::results(0, &[0, 60_000]), [None; 2]);
        assert_eq!(Fixture::results(0, &[0, 60_000, -60_000]), [None; 3]);
        assert_eq!(Fixture::results(0, &[0, 0, 60_000, 60_000]), [None; 4]);
        let results = Fixture::results(0, &[0, 60_000, 0, -60_000, 100]);
        assert_eq!(
            results.iter().map(Option::is_some).collect::<Vec<_>>(),
            [false, true, false, true, false]
        );
    }

    #[test]
    fn a_missing_sample_widens_the_median() {
        let mut fixture = Fixture::new();
        fixture.round(0, &[0, 60_000, 0]);
        let up: BTreeSet<NodeId> = [1, 2, 3].map(NodeId).into();
        assert!(fixture.clocks.check(NodeId(2), &up, fixture.now_us).is_some());
        fixture.clocks.record(NodeId(3), SendTime::default(), fixture.now_us);
        assert_eq!(fixture.clocks.check(NodeId(2), &up, fixture.now_us), None);
        let alone = [NodeId(1)].into();
        assert_eq!(fixture.clocks.check(NodeId(2), &alone, fixture.now_us), None, "one against one");
    }

    #[test]
    fn a_clock_near_the_limit_does_not_flap() {
        let mut fixture = Fixture::new();
        fixture.round(0, &[0, 0, 0]);
        assert!(fixture.round(0, &[0, 0, 510])[2].is_some());
        assert!(fixture.round(0, &[0, 0, 490])[2].is_some());
        assert!(fixture.clocks.is_denied(NodeId(3)));
        assert!(fixture.round(0, &[0, 0, 240])[2].is_none());
        assert!(fixture.round(0, &[0, 0, 490])[2].is_none());
    }

    #[test]
    fn offsets_are_from_the_median() {
        let mut fixture = Fixture::new();
        fixture.round(10, &[0, 300, 100]);
        let up = [1, 2, 3].map(NodeId).into();
        let offsets = fixture.clocks.offsets(&up, fixture.now_us);
        for (node, expected_ms) in [(1, -100), (2, 200), (3, 0)] {
            let offset_ms = offsets[&NodeId(node)] / 1000;
            assert!((offset_ms - expected_ms).abs() <= 12, "{node}: {offset_ms}");
        }
        assert!(
            fixture.clocks.offsets(&up, fixture.now_us + MAX_AGE_US).is_empty(),
            "all samples have expired"
        );
    }
}
