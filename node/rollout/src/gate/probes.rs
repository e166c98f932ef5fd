//! Evaluates the leader's own requests to the nodes. They reveal what a node cannot count itself: that it is starved of CPU time,
//! and that clients cannot reach it.

use super::{
    Finding, Severity, Side,
    ratios::{MAX_ALLOWANCE, MIN_SLOW_EXPONENT},
};
use crate::evaluation::{Check, Measure, Proportion};
use predis_types::NodeId;
use std::collections::{BTreeMap, BTreeSet};

/// The numbers of requests that took up to 1, 2, 4 and so on microseconds.
type Histogram = [u64; 24];

/// The response times of the nodes in the current window.
#[derive(Default)]
pub(super) struct ResponseTimes {
    nodes: BTreeMap<NodeId, (Side, Histogram)>,
    /// The highest threshold of the baseline, as a power of two.
    baseline_exponent: usize,
}

fn beyond(histogram: &Histogram, exponent: usize) -> Proportion {
    Proportion::of(histogram.iter().skip(exponent + 1).sum(), histogram.iter().sum())
}

impl ResponseTimes {
    pub(super) fn record(&mut self, node: NodeId, side: Side, took_us: u64) {
        let (_, histogram) = self.nodes.entry(node).or_insert((side, [0; _]));
        histogram[(took_us.next_power_of_two().ilog2() as usize).min(histogram.len() - 1)] += 1;
    }

    /// Ends the window, and returns the finding of the slowest new node. A probe is slow beyond four times the old group's p90,
    /// because there are too few for a p99.
    pub(super) fn end_window(&mut self, tolerance: f64, is_baseline: bool) -> Option<Finding> {
        let (old, new): (Vec<_>, Vec<_>) =
            std::mem::take(&mut self.nodes).into_iter().partition(|(_, (side, _))| *side == Side::Old);
        let old: Histogram =
            std::array::from_fn(|bucket| old.iter().map(|(_, (_, counts))| counts[bucket]).sum());
        let p90 = (0..old.len()).find(|exponent| beyond(&old, *exponent).ratio() <= 0.1)?;
        let relative = (p90 + 2).max(MIN_SLOW_EXPONENT);
        if is_baseline {
            self.baseline_exponent = self.baseline_exponent.max(relative);
        }
        let bounded = relative.min(self.baseline_exponent + 2);
        let compare = |node: NodeId, histogram: &Histogram, exponent: usize, bound: f64| {
            let (new, old) = (beyond(histogram, exponent), beyond(&old, exponent));
            let limit = old.ratio().min(bound) + tolerance + 3.0 * (new.variance() + old.variance()).sqrt();
            Check {
                node: Some(node),
                ..Check::new(Measure::Probes { threshold_us: 1 << exponent }, new, old, limit)
            }
        };
        let findings = new.iter().map(|(node, (_, histogram))| {
            let check = compare(*node, histogram, bounded, 0.1 + MAX_ALLOWANCE * tolerance);
            let severity = match (check.is_exceeded, compare(*node, histogram, relative, 1.0).is_exceeded) {
                (false, _) => Severity::None,
                (true, false) => Severity::Inconclusive,
                (true, true) => Severity::Strike,
            };
            Finding { check, severity }
        });
        findings.max_by(Finding::compare)
    }
}

/// The result of sending commands to the address that a node announces to clients.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AddressProbe {
    /// The node.
    pub node: NodeId,
    /// Its group.
    pub side: Side,
    /// Its region.
    pub region: String,
    /// The address, as `host:port`.
    pub address: String,
    /// Why the commands failed, or `None` if they succeeded.
    pub error: Option<String>,
}

/// Whether the new nodes can be reached at their client addresses.
#[derive(Default)]
pub(super) struct Addresses {
    /// The regions in which the leader has reached an old node. Elsewhere, as behind mapped ports, a failure means nothing.
    checked_regions: BTreeSet<String>,
    /// The probes of new nodes in the current window.
    probes: Vec<AddressProbe>,
    /// Whether the last window had a failure that was ignored for that reason.
    pub(super) has_skipped: bool,
}

impl Addresses {
    pub(super) fn is_checked(&self, region: &str) -> bool {
        self.checked_regions.contains(region)
    }

    pub(super) fn record(&mut self, probe: AddressProbe) {
        match probe.side {
            Side::Old => self.checked_regions.extend(probe.error.is_none().then_some(probe.region)),
            Side::New => self.probes.push(probe),
        }
    }

    /// Ends the window. Returns the reason if a new node could not be reached.
    pub(super) fn end_window(&mut self) -> Option<String> {
        let probes = std::mem::take(&mut self.probes);
        let (checked, skipped): (Vec<_>, Vec<_>) =
            probes.into_iter().partition(|probe| self.is_checked(&probe.region));
        self.has_skipped = skipped.iter().any(|probe| probe.error.is_some());
        checked.into_iter().find_map(|AddressProbe { node, address, error, .. }| {
            Some(format!("node {node} does not serve clients at {address}: {}", error?))
        })
    }
}
