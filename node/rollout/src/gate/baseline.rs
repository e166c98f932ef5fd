//! Predicts each partition's share of bad events from its past, and from how the partitions that stayed have changed since.

use super::{Primary, Side, counts::Span, ratios::events};
use crate::evaluation::{Measure, Proportion};
use predis_types::{
    NodeId,
    planted::{self, Bug},
};
use std::collections::BTreeMap;

/// The prediction for one measure from one past.
pub(super) struct Baseline<'a> {
    measure: Measure,
    past: &'a Span,
    /// The ratio of a typical partition. It is the fallback where a partition had few events.
    typical: f64,
    /// The number of events on the partitions that stayed.
    pub(super) control_total: f64,
    /// By how much their ratio has risen, and the standard error of that.
    pub(super) rise: f64,
    pub(super) rise_error: f64,
}

impl<'a> Baseline<'a> {
    pub(super) fn new(
        measure: Measure,
        past: &'a Span,
        now: &Span,
        primaries: &[Option<Primary>],
    ) -> Baseline<'a> {
        let typical = typical_ratio(measure, past);
        let mut baseline =
            Baseline { measure, past, typical, control_total: 0.0, rise: 0.0, rise_error: 0.0 };
        let mut nodes: BTreeMap<NodeId, (Proportion, f64)> = BTreeMap::new();
        for (partition, primary) in primaries.iter().enumerate() {
            let events = events(measure, &now.partitions[partition]);
            if let Some(primary) = primary.filter(|primary| primary.side == Side::Old && events.total > 0.0) {
                let (observed, expected) = nodes.entry(primary.node).or_default();
                observed.add(events);
                *expected += events.total * baseline.ratio(partition);
                baseline.control_total += events.total;
            }
        }

        // The control stands for what has changed everywhere, so the median node counts, and one that fails does not.
        let rise = |(observed, expected): &(Proportion, f64)| (observed.bad - expected) / observed.total;
        let mut nodes: Vec<_> = nodes.into_values().collect();
        nodes.sort_by(|a, b| rise(a).total_cmp(&rise(b)));
        if let Some(median @ (observed, _)) = nodes.get(nodes.len().saturating_sub(1) / 2) {
            baseline.rise = rise(median).max(0.0);
            baseline.rise_error =
                (observed.ratio() * (1.0 - observed.ratio()) / baseline.control_total).sqrt();
        }
        baseline
    }

    /// Returns the share of bad events that a partition's past predicts.
    pub(super) fn ratio(&self, partition: usize) -> f64 {
        if planted::active(Bug::GateIgnoresOwnPast) {
            return self.typical;
        }
        let past = events(self.measure, &self.past.partitions[partition]);
        (past.bad + self.typical) / (past.total + 1.0)
    }
}

/// Returns the ratio of all partitions together, except those that are far worse than chance explains.
fn typical_ratio(measure: Measure, past: &Span) -> f64 {
    let all = events(measure, &past.total());
    let mut typical = Proportion::default();
    for events in past.partitions.iter().map(|counts| events(measure, counts)) {
        if events.bad <= 3.0 * all.ratio() * events.total + 2.0 {
            typical.add(events);
        }
    }
    // Without any past, the new group is held to having no bad events.
    if typical.total == 0.0 { 0.0 } else { (typical.bad + 0.5) / (typical.total + 1.0) }
}
