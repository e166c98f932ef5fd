//! Checks that the traffic of a step's partitions arrives at their new primaries. A client that cannot connect causes no error
//! on any node, so the only trace of its failure is that its calls are missing.
//!
//! Each partition is compared with its own traffic just before the step. The other partitions show how the traffic has changed as
//! a whole, and how much partitions differ in that by themselves.

use super::{
    Finding, Primary, Severity, Side,
    counts::{Counts, Span},
};
use crate::evaluation::{Check, Measure, Proportion};
use predis_types::NodeId;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// The number of windows before a step that show a partition's usual traffic.
const RECENT_WINDOWS: usize = 5;

/// A partition's calls count only up to this rate per millisecond, so that one hot key cannot decide.
const MAX_WEIGHTED_RATE: f64 = 0.0025;

/// The share of the expected calls that may be missing.
const TOLERANCE: f64 = 1.0 / 3.0;

/// The margin for chance. It is wider than that of the other checks, because these counts accumulate, so that consecutive windows
/// do not confirm each other.
const STANDARD_ERRORS: f64 = 4.0;

/// Traffic that amounts to fewer busy partitions than this may be that of one job, which can end at any time.
const MIN_BUSY_PARTITIONS: f64 = 3.0;

/// Without a control, silence counts once this many calls are missing.
const MIN_MISSING_CALLS: f64 = 10.0;

/// A node that has had no call at all fails if the odds of getting only idle partitions are below this.
const MIN_ODDS_OF_IDLENESS: f64 = 1e-6;

/// The state of the check for the current step.
#[derive(Default)]
pub(super) struct Arrival {
    /// The latest windows.
    recent: VecDeque<Span>,
    /// The windows before the step's first partition moved. Empty until then.
    before: Vec<Span>,
    /// The events since then.
    since: Span,
    /// The partitions that have moved in this step.
    moved: BTreeSet<usize>,
    /// The nodes at which the traffic has arrived. If it ends later, that is the application's doing.
    reached: BTreeSet<NodeId>,
    /// The new nodes whose partitions have had any call, in this step or an earlier one.
    called: BTreeSet<NodeId>,
}

/// The calls of some partitions, weighted so that all busy partitions count alike.
#[derive(Clone, Copy, Default)]
struct Volume {
    observed: f64,
    expected: f64,
    /// How many busy partitions the expected calls amount to.
    busy_partitions: f64,
    /// The expected calls without weights.
    missing_if_silent: f64,
}

impl Volume {
    fn add(&mut self, other: Volume) {
        self.observed += other.observed;
        self.expected += other.expected;
        self.busy_partitions += other.busy_partitions;
        self.missing_if_silent += other.missing_if_silent;
    }
}

impl Arrival {
    pub(super) fn begin_step(&mut self) {
        let Arrival { recent, called, .. } = std::mem::take(self);
        *self = Arrival { recent, called, ..Arrival::default() };
    }

    /// Notes that a partition has moved to the new group. Call it before the window in which that happened is added.
    pub(super) fn note_move(&mut self, partition: usize) {
        if self.moved.is_empty() {
            self.before = self.recent.iter().cloned().collect();
        }
        self.moved.insert(partition);
        if let Some(counts) = self.since.partitions.get_mut(partition) {
            *counts = Counts::default();
        }
    }

    pub(super) fn add(&mut self, window: &Span) {
        if !self.moved.is_empty() {
            self.since.add(window);
        }
        self.recent.truncate(RECENT_WINDOWS - 1);
        self.recent.push_front(window.clone());
    }

    /// Returns the most severe finding among the nodes that are still waiting for their traffic.
    pub(super) fn compare(&mut self, primaries: &[Option<Primary>]) -> Option<Finding> {
        let before = Span::sum(&self.before);
        let mut control = Vec::new();
        let mut nodes: BTreeMap<NodeId, Vec<usize>> = BTreeMap::new();
        for (partition, primary) in primaries.iter().enumerate().take(before.partitions.len()) {
            match primary {
                _ if !self.moved.contains(&partition) => control.push(self.volume(&before, partition)),
                Some(Primary { node, side: Side::New }) if !self.reached.contains(node) => {
                    nodes.entry(*node).or_default().push(partition);
                }
                _ => {}
            }
        }
        let uncalled = self.find_uncalled_node(primaries);
        let findings =
            nodes.into_iter().filter_map(|(node, own)| self.compare_node(node, &own, &before, &control));
        findings.chain(uncalled).max_by(Finding::compare)
    }

    /// Finds a node that has never had a call, although that is very unlikely given how many other partitions have. This reveals
    /// an unreachable node even if the traffic wanders between partitions, so that their past predicts nothing.
    fn find_uncalled_node(&mut self, primaries: &[Option<Primary>]) -> Option<Finding> {
        let mut observed: BTreeMap<NodeId, i32> = BTreeMap::new();
        let mut active = 0.0;
        for (primary, counts) in primaries.iter().zip(&self.since.partitions) {
            active += f64::from(counts.calls > 0.0);
            if let Some(Primary { node, side: Side::New }) = primary.filter(|_| counts.ms > 0.0) {
                *observed.entry(node).or_default() += 1;
                self.called.extend((counts.calls > 0.0).then_some(node));
            }
        }
        // A partition that has only just moved has had less time to get a call than the others.
        let is_settled =
            self.moved.iter().all(|partition| 2.0 * self.since.partitions[*partition].ms >= self.since.ms);
        let active_share: f64 = active / (primaries.len() + 2) as f64;
        let is_unlikely = |count: i32| is_settled && (1.0 - active_share).powi(count) < MIN_ODDS_OF_IDLENESS;
        let (node, count) =
            observed.into_iter().find(|(node, count)| !self.called.contains(node) && is_unlikely(*count))?;
        let expected = active_share * f64::from(count);
        let (missing, none_missing) =
            (Proportion { bad: expected, total: expected }, Proportion { bad: 0.0, total: active });
        let check =
            Check { node: Some(node), ..Check::new(Measure::Traffic, missing, none_missing, TOLERANCE) };
        Some(Finding { check, severity: Severity::Strike })
    }

    fn volume(&self, before: &Span, partition: usize) -> Volume {
        let (then, now) = (&before.partitions[partition], &self.since.partitions[partition]);
        let rate = then.calls / then.ms.max(1.0);
        let weight = if rate > MAX_WEIGHTED_RATE { MAX_WEIGHTED_RATE / rate } else { 1.0 };
        Volume {
            observed: (weight * now.calls).min(2.0 * MAX_WEIGHTED_RATE * now.ms),
            expected: weight * rate * now.ms,
            busy_partitions: weight * rate / MAX_WEIGHTED_RATE,
            missing_if_silent: rate * now.ms,
        }
    }

    fn compare_node(
        &mut self,
        node: NodeId,
        partitions: &[usize],
        before: &Span,
        control: &[Volume],
    ) -> Option<Finding> {
        let (mut own, mut others) = (Volume::default(), Volume::default());
        partitions.iter().for_each(|partition| own.add(self.volume(before, *partition)));
        control.iter().for_each(|volume| others.add(*volume));
        let has_control = others.expected >= MIN_MISSING_CALLS;
        let trend = if has_control { others.observed / others.expected } else { 1.0 };
        let expected = own.expected * trend.min(1.0);
        if expected == 0.0 {
            return None;
        }

        // Counts vary at least as much as those of a Poisson process, both before the move and since.
        let squares =
            control.iter().map(|volume| (volume.observed - trend * volume.expected).powi(2)).sum::<f64>();
        let dispersion =
            (squares / others.expected.max(1.0)).max(trend.min(1.0) * (1.0 + self.since.ms / before.ms));
        let margin = STANDARD_ERRORS * (dispersion * own.expected).sqrt() / expected;
        let missing = Proportion { bad: (expected - own.observed).max(0.0), total: expected };
        let none_missing = Proportion { bad: 0.0, total: others.expected };
        let mut check = Check::new(Measure::Traffic, missing, none_missing, margin.max(TOLERANCE));
        check.node = Some(node);
        if missing.ratio() <= TOLERANCE && own.observed >= MIN_MISSING_CALLS {
            self.reached.insert(node);
        }
        if check.is_exceeded && has_control && own.busy_partitions >= MIN_BUSY_PARTITIONS {
            return Some(Finding { check, severity: Severity::Strike });
        }

        // With so little to go by, only steady traffic that stops entirely is evidence.
        let has_calls =
            |window: &Span| partitions.iter().any(|partition| window.partitions[*partition].calls > 0.0);
        let has_stopped = own.observed == 0.0 && self.before.iter().all(has_calls);
        check.is_exceeded =
            has_stopped && (check.is_exceeded || !has_control && own.missing_if_silent >= MIN_MISSING_CALLS);
        Some(Finding { check, severity: if check.is_exceeded { Severity::Suspect } else { Severity::None } })
    }
}
