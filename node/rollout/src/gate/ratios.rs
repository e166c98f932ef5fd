//! Compares the failed, slow and missed calls of moved partitions with their own past.
//!
//! ```text
//! limit = the partitions' own past + the rise on the partitions that stayed (bounded) + tolerance + three standard errors
//! ```
//! An application can cause errors and slow calls too, so a finding is only as severe as the evidence against the new nodes.

use super::{
    Finding, Primary, Severity, Side,
    baseline::Baseline,
    counts::{Counts, Span},
};
use crate::{
    evaluation::{Check, Measure, Proportion},
    vitals::{QUICK_EXPONENT, SLOW_BUCKETS},
};
use predis_types::NodeId;
use std::collections::{BTreeMap, BTreeSet};

/// A call that takes up to 2 to this power microseconds, about 8 ms, is never slow.
pub(super) const MIN_SLOW_EXPONENT: usize = 13;

/// A call that takes longer than 2 to this power microseconds, about 1 s, is always slow.
const MAX_SLOW_EXPONENT: usize = 20;

/// The tolerance for misses is this many times that for errors, because keys differ more than nodes do.
const MISS_FACTOR: f64 = 5.0;

/// The old group's troubles raise a limit by at most this many times the tolerance.
pub(super) const MAX_ALLOWANCE: f64 = 2.0;

/// Misses are compared only if the control has this many reads. Nothing else tells a change in the traffic from a fault.
const MIN_CONTROL_READS: f64 = 30.0;

/// The control rules out a cause common to both groups only if that would have given it this many bad events.
const MIN_CONTROL_EXCESS: f64 = 20.0;

/// One partition in this many may be set aside as an outlier.
const PARTITIONS_PER_OUTLIER: usize = 16;

/// A partition is *erratic* if the application is known to make at least this share of the tolerance fail or be slow there.
const ERRATIC_SHARE: f64 = 1.0 / 3.0;

/// While other partitions can vouch for the new group, erratic ones may become this many times as bad.
const ERRATIC_FACTOR: f64 = 2.0;

/// An excess that is spread over the partitions fails a step if it shows in this many parts. Any other has to show in more than three
/// quarters of them.
const MIN_BAD_PARTS: usize = 3;

/// Failures without a partition may become this many times as frequent, because clients reconnect when partitions move.
const UNROUTED_FACTOR: f64 = 2.0;

/// What the moved partitions are compared with.
pub(super) struct Reference<'a> {
    /// Each partition's primary.
    pub(super) primaries: &'a [Option<Primary>],
    /// For each step, all events from the start of the rollout until the step began.
    pub(super) pasts: &'a [Span],
    /// For each moved partition, the index in `pasts` of the step that moved it.
    pub(super) moved_in: &'a [Option<usize>],
    /// For each partition, its errors before the rollout as a share of all commands of the cluster.
    pub(super) earlier_errors: &'a [f64],
    /// The share of calls that may be worse than before.
    pub(super) tolerance: f64,
}

/// One moved partition, or the failures of one node that concern no partition.
#[derive(Clone, Copy, Default)]
struct Row {
    node: Option<NodeId>,
    partition: Option<usize>,
    now: Proportion,
    /// The number of bad events that the partition's past predicts, the variance of that number, and the events of that past.
    expected: f64,
    variance: f64,
    past_total: f64,
    /// The further bad events that the rise on the control predicts, and the standard error of that number.
    rise: f64,
    rise_error: f64,
    /// The number of bad events that the application is known to cause on this partition, or `None` unless it is erratic.
    known_bad: Option<f64>,
}

impl Row {
    fn excess(&self) -> f64 {
        self.now.bad - self.expected - self.rise
    }
}

/// Returns the bad events and all events that `measure` counts.
pub(super) fn events(measure: Measure, counts: &Counts) -> Proportion {
    let (bad, total) = match measure {
        Measure::Outages => (counts.outages, counts.calls),
        Measure::Latency { threshold_us } => {
            (counts.slower_than(threshold_us.ilog2() as usize), counts.calls)
        }
        Measure::Misses => (counts.misses, counts.reads),
        _ => (counts.errors, counts.calls),
    };
    Proportion { bad: bad.min(total), total }
}

impl Reference<'_> {
    /// Returns the measures to compare, with the threshold for slow calls at four times the moved partitions' earlier p99.
    pub(super) fn measures(&self) -> [Measure; 4] {
        let mut pasts: Vec<&Counts> =
            self.moved().map(|(partition, _, step)| &self.pasts[step].partitions[partition]).collect();
        // A few partitions with slow commands must not hide a slowdown of all the others.
        pasts.sort_by(|a, b| a.slower_than(QUICK_EXPONENT).total_cmp(&b.slower_than(QUICK_EXPONENT)));
        pasts.truncate((pasts.len() - pasts.len().div_ceil(PARTITIONS_PER_OUTLIER)).max(1));
        let mut past = Counts::default();
        pasts.into_iter().for_each(|counts| past.add(counts, 1.0));
        let mut exponents = QUICK_EXPONENT..QUICK_EXPONENT + SLOW_BUCKETS;
        let p99 = exponents.find(|exponent| past.slower_than(*exponent) <= 0.01 * past.calls);
        let exponent =
            p99.map_or(MAX_SLOW_EXPONENT, |p99| (p99 + 2).clamp(MIN_SLOW_EXPONENT, MAX_SLOW_EXPONENT));
        [Measure::Outages, Measure::Errors, Measure::Latency { threshold_us: 1 << exponent }, Measure::Misses]
    }

    /// Compares one window. Returns the most severe finding of the group and its nodes, or `None` without anything to compare.
    pub(super) fn compare_window(&self, measure: Measure, window: &Span) -> Option<Finding> {
        let (rows, control_total) = self.rows(measure, window);
        worst(&rows, |rows| {
            let (_, calm) = split_erratic(rows);
            let Some(check) = self.check(measure, &calm, true).filter(|check| check.is_exceeded) else {
                let check = self.check(measure, rows, true)?;
                let severity = if check.is_exceeded { Severity::Inconclusive } else { Severity::None };
                return Some(Finding { check, severity });
            };
            let severity = if measure == Measure::Outages {
                Severity::Strike
            } else if self.is_explained_by_control(measure, &calm) {
                Severity::Inconclusive
            } else if is_confined(&check, control_total) && self.is_spread(measure, &calm) {
                Severity::Strike
            } else {
                Severity::Suspect
            };
            Some(Finding { check, severity })
        })
    }

    /// Compares the sums of a step's `parts`. An excess counts only if it recurs, so that one burst does not.
    pub(super) fn compare_step(&self, measure: Measure, parts: &[&Span]) -> Option<Finding> {
        let (rows, control_total) = self.rows(measure, &Span::sum(parts.iter().copied()));
        let rows_of_parts: Vec<Vec<Row>> = parts.iter().map(|part| self.rows(measure, part).0).collect();
        let evaluate = |rows: &[Row]| {
            let mut check = self.check(measure, rows, true)?;
            let (bad_parts, all_parts) = self.count_bad_parts(measure, rows, &rows_of_parts);
            let is_clear = measure == Measure::Outages
                || is_confined(&check, control_total) && self.is_spread(measure, rows);
            check.is_exceeded &= 4 * bad_parts > 3 * all_parts || is_clear && bad_parts >= MIN_BAD_PARTS;
            let severity = if !check.is_exceeded {
                Severity::None
            } else if measure != Measure::Outages && self.is_explained_by_control(measure, rows) {
                Severity::Inconclusive
            } else {
                Severity::Strike
            };
            Some(Finding { check, severity })
        };
        worst(&rows, |rows| {
            let (erratic, calm) = split_erratic(rows);
            let of_calm = evaluate(&calm);
            let can_vouch = of_calm.is_some_and(|finding| finding.check.new.total * self.tolerance >= 1.0);
            let is_usual =
                |row: &Row| row.known_bad.is_some_and(|known| row.now.bad <= ERRATIC_FACTOR * known);
            let mut of_all = evaluate(rows)?;
            if can_vouch && erratic.iter().all(is_usual) {
                of_all.check.is_exceeded = false;
                of_all.severity = Severity::None;
            }
            Some(of_calm.filter(|of_calm| of_calm.severity > of_all.severity).unwrap_or(of_all))
        })
    }

    /// Returns in how many parts of a step the partitions of `rows` were worse than the tolerance allows, and the number of
    /// parts. Consecutive parts are joined until one bad event alone is within the tolerance.
    fn count_bad_parts(&self, measure: Measure, rows: &[Row], rows_of_parts: &[Vec<Row>]) -> (usize, usize) {
        let subjects: BTreeSet<_> = rows.iter().map(|row| (row.node, row.partition)).collect();
        let tolerance = self.tolerance_of(measure);
        let mut verdicts = Vec::new();
        let mut joined: Vec<Row> = Vec::new();
        for (part, number) in rows_of_parts.iter().zip(1..) {
            joined.extend(part.iter().filter(|row| subjects.contains(&(row.node, row.partition))));
            let is_last = number == rows_of_parts.len() && verdicts.is_empty();
            if let Some(check) = self.check(measure, &joined, true)
                && (check.new.total * tolerance >= 1.0 || is_last)
            {
                verdicts.push(check.new.ratio() > check.old.ratio() + tolerance);
                joined.clear();
            }
        }
        (verdicts.iter().filter(|is_bad| **is_bad).count(), verdicts.len())
    }

    /// Returns each moved partition with its primary and the step that moved it.
    fn moved(&self) -> impl Iterator<Item = (usize, NodeId, usize)> {
        let partitions = self.primaries.iter().zip(self.moved_in).enumerate();
        partitions.filter_map(|(partition, (primary, step))| Some((partition, (*primary)?.node, (*step)?)))
    }

    fn tolerance_of(&self, measure: Measure) -> f64 {
        if measure == Measure::Misses { MISS_FACTOR * self.tolerance } else { self.tolerance }
    }

    /// Returns the rows of all moved partitions and new nodes, and the number of events on the partitions that stayed.
    fn rows(&self, measure: Measure, now: &Span) -> (Vec<Row>, f64) {
        let all_calls = now.total().calls;
        let mut baselines = BTreeMap::new();
        let mut rows = Vec::new();
        for (partition, node, step) in self.moved() {
            let baseline = baselines
                .entry(step)
                .or_insert_with(|| Baseline::new(measure, &self.pasts[step], now, self.primaries));
            let past = events(measure, &self.pasts[step].partitions[partition]);
            let events = events(measure, &now.partitions[partition]);
            let lacks_reads = past.total == 0.0 || baseline.control_total < MIN_CONTROL_READS;
            if events.total == 0.0 || measure == Measure::Misses && lacks_reads {
                continue;
            }
            let ratio = baseline.ratio(partition);
            let earlier =
                if measure == Measure::Errors { self.earlier_errors[partition] * all_calls } else { 0.0 };
            let known_bad = earlier.max(ratio * events.total);
            let is_erratic = matches!(measure, Measure::Errors | Measure::Latency { .. })
                && known_bad >= ERRATIC_SHARE * self.tolerance * events.total;
            rows.push(Row {
                node: Some(node),
                now: events,
                expected: ratio * events.total,
                variance: events.total.powi(2) * ratio * (1.0 - ratio) / (past.total + 1.0),
                past_total: past.total,
                rise: baseline.rise * events.total,
                rise_error: baseline.rise_error * events.total,
                known_bad: is_erratic.then_some(known_bad),
                partition: Some(partition),
            });
        }
        if matches!(measure, Measure::Errors | Measure::Outages) {
            rows.extend(self.unrouted_rows(measure, now));
        }
        (rows, baselines.values().next().map_or(0.0, |baseline| baseline.control_total))
    }

    /// Returns a row for each new node with more failures outside of partitions than the old nodes used to have.
    fn unrouted_rows(&self, measure: Measure, now: &Span) -> Vec<Row> {
        let Some(past) = self.pasts.first() else { return Vec::new() };
        let count =
            |counts: &Counts| if measure == Measure::Outages { counts.outages } else { counts.errors };
        let on = |span: &Span, side: Side| -> Vec<(NodeId, f64)> {
            let nodes = span.unrouted.iter().filter(|(_, (own, _))| *own == side);
            nodes.map(|(node, (_, counts))| (*node, count(counts))).collect()
        };
        let (old, new) = (on(past, Side::Old), on(now, Side::New));
        // A colocated tenant's clients all move to one node, and a smaller group has more clients on each.
        let worst = old.iter().map(|(_, count)| *count).fold(0.0, f64::max);
        let average =
            old.iter().map(|(_, count)| count).sum::<f64>() / old.len().min(new.len()).max(1) as f64;
        let allowed = UNROUTED_FACTOR * worst.max(average) * now.ms / past.ms.max(1.0);
        let row = |(node, count): (NodeId, f64)| {
            let excess = count - allowed;
            Row { node: Some(node), now: Proportion { bad: excess, total: excess }, ..Row::default() }
        };
        let serving: BTreeSet<NodeId> = self.moved().map(|(_, node, _)| node).collect();
        new.into_iter().filter(|(node, count)| serving.contains(node) && *count > allowed).map(row).collect()
    }

    /// Compares the sum of `rows` with its limit. With `is_bounded`, the old group's troubles raise the limit only so far.
    fn check(&self, measure: Measure, rows: &[Row], is_bounded: bool) -> Option<Check> {
        let sum = |value: fn(&Row) -> f64| rows.iter().map(value).sum::<f64>();
        let new = Proportion { bad: sum(|row| row.now.bad), total: sum(|row| row.now.total) };
        if new.total == 0.0 {
            return None;
        }
        let tolerance = self.tolerance_of(measure);
        let bound = MAX_ALLOWANCE * tolerance;
        let (own, rise) = (sum(|row| row.expected) / new.total, sum(|row| row.rise) / new.total);
        let expected = match measure {
            // When all nodes get much worse, they also differ more from each other.
            _ if !is_bounded => own + rise + (rise - bound).max(0.0),
            // No application causes an outage, so those of the past excuse no more than the control does.
            Measure::Outages => (own + rise).min(bound),
            _ => own + rise.min(bound),
        };
        let borderline = (expected + tolerance).min(0.5);
        let of_reference = (sum(|row| row.variance) + sum(|row| row.rise_error).powi(2)) / new.total.powi(2);
        let variance = borderline * (1.0 - borderline) / new.total + of_reference;
        let past_total = sum(|row| row.past_total).max(expected.ceil());
        let old = Proportion { bad: expected.min(1.0) * past_total, total: past_total };
        Some(Check::new(measure, new, old, expected + tolerance + 3.0 * variance.sqrt()))
    }

    /// Returns true if the limit is exceeded even without the worst few partitions, whose keys the application may be misusing.
    fn is_spread(&self, measure: Measure, rows: &[Row]) -> bool {
        let (_, others) = split_outliers(rows, rows.len().div_ceil(PARTITIONS_PER_OUTLIER), |row| {
            row.partition.map(|_| row.excess())
        });
        self.check(measure, &others, true).is_some_and(|check| check.is_exceeded)
    }

    /// Returns true if the partitions that stayed have become as bad, so that the new group may or may not be healthy.
    fn is_explained_by_control(&self, measure: Measure, rows: &[Row]) -> bool {
        self.check(measure, rows, false).is_some_and(|check| !check.is_exceeded)
    }
}

/// Returns true if the partitions that stayed had enough events to show the excess of `check`, had it been there too.
fn is_confined(check: &Check, control_total: f64) -> bool {
    let excess = check.new.ratio() - check.old.ratio();
    excess * control_total >= MIN_CONTROL_EXCESS
}

/// Evaluates the group and each of its nodes. Returns the finding of a node if it stands out, and otherwise the group's.
fn worst(rows: &[Row], evaluate: impl Fn(&[Row]) -> Option<Finding>) -> Option<Finding> {
    let group = evaluate(rows)?;
    let nodes: BTreeSet<Option<NodeId>> = rows.iter().map(|row| row.node).collect();
    let of_one = |node: &Option<NodeId>| {
        let own: Vec<Row> = rows.iter().filter(|row| row.node == *node).copied().collect();
        let finding = evaluate(&own)?;
        Some(Finding { check: Check { node: *node, ..finding.check }, ..finding })
    };
    let findings: Vec<Finding> = nodes.iter().filter_map(of_one).collect();
    let has_healthy_node = findings.iter().any(|finding| finding.severity == Severity::None);
    let stands_out = |finding: &Finding| {
        finding.severity > group.severity
            || finding.severity == group.severity && group.check.is_exceeded && has_healthy_node
    };
    Some(findings.into_iter().filter(stands_out).max_by(Finding::compare).unwrap_or(group))
}

/// Splits rows into the `count` with the highest `rank`, and all others. A row without a rank is never an outlier.
fn split_outliers(rows: &[Row], count: usize, rank: impl Fn(&Row) -> Option<f64>) -> (Vec<Row>, Vec<Row>) {
    let (mut outliers, mut others): (Vec<Row>, Vec<Row>) = rows.iter().partition(|row| rank(row).is_some());
    outliers.sort_by(|a, b| rank(b).unwrap_or_default().total_cmp(&rank(a).unwrap_or_default()));
    others.extend(outliers.split_off(count.min(outliers.len())));
    (outliers, others)
}

/// Splits rows into the few most erratic partitions, whose swings could both fake and hide a fault, and all others.
fn split_erratic(rows: &[Row]) -> (Vec<Row>, Vec<Row>) {
    split_outliers(rows, rows.len().div_ceil(PARTITIONS_PER_OUTLIER) + 1, |row| row.known_bad)
}
