//! What the nodes' counters gained between two snapshots.

use crate::{latency::CommandHistograms, snapshot::Snapshot};
use predis_client::Metrics;
use predis_proto::admin;
use std::collections::BTreeMap;

/// A quantity for each value of a label.
#[derive(Debug, Default)]
pub(crate) struct ByLabel(pub(crate) BTreeMap<String, f64>);

impl ByLabel {
    pub(crate) fn get(&self, value: &str) -> f64 {
        self.0.get(value).copied().unwrap_or(0.0)
    }

    pub(crate) fn total(&self) -> f64 {
        self.0.values().sum()
    }

    pub(crate) fn add(&mut self, value: &str, amount: f64) {
        *self.0.entry(value.to_owned()).or_default() += amount;
    }
}

/// Two consecutive readings of one node, between which it did not restart.
pub(crate) struct NodeInterval<'s> {
    pub(crate) node: &'s admin::Node,
    pub(crate) before: &'s Metrics,
    pub(crate) now: &'s Metrics,
    /// The time between the readings. It comes from the node's clock, because a busy node replies late.
    pub(crate) seconds: f64,
    /// The commands that clients sent to the node in between.
    pub(crate) durations: CommandHistograms,
}

impl<'s> NodeInterval<'s> {
    /// Returns `None` if a reading is missing, or if the node has restarted, which resets its counters.
    pub(crate) fn new(
        node: &'s admin::Node,
        before: &'s Snapshot,
        now: &'s Snapshot,
    ) -> Option<NodeInterval<'s>> {
        let was_same =
            |earlier: &admin::Node| earlier.id == node.id && earlier.incarnation == node.incarnation;
        let uptime_s = |snapshot: &Snapshot| snapshot.node_sum(node.id, "predis_uptime_seconds");
        let seconds = uptime_s(now)? - uptime_s(before)?;
        if seconds <= 0.0 || !before.status.nodes.iter().any(was_same) {
            return None;
        }
        let mut durations = now.durations.get(&node.id)?.clone();
        for (command, earlier) in before.durations.get(&node.id)? {
            if let Some(histogram) = durations.get_mut(command) {
                histogram.subtract(earlier);
            }
        }
        Some(NodeInterval {
            node,
            before: before.metrics.get(&node.id)?,
            now: now.metrics.get(&node.id)?,
            seconds,
            durations,
        })
    }

    /// Returns a counter's increase per second, by the value of a label.
    pub(crate) fn rates(&self, name: &str, label: &str) -> ByLabel {
        let earlier: BTreeMap<_, f64> =
            self.before.named(name).map(|sample| (&sample.labels, sample.value)).collect();
        let mut rates = ByLabel::default();
        for sample in self.now.named(name) {
            // A counter falls when its tenant is replaced by another of the same name.
            let increase = (sample.value - earlier.get(&sample.labels).unwrap_or(&0.0)).max(0.0);
            rates.add(sample.label(label), increase / self.seconds);
        }
        rates
    }

    /// Returns a counter's increase per second.
    pub(crate) fn rate(&self, name: &str) -> f64 {
        self.rates(name, "").total()
    }
}

/// The intervals of all nodes that are up.
pub(crate) struct ClusterInterval<'s> {
    pub(crate) nodes: Vec<NodeInterval<'s>>,
    /// The time between the snapshots.
    pub(crate) seconds: f64,
    /// Whether `nodes` has every node that is up. A sum over only some of them would look like a drop.
    pub(crate) is_complete: bool,
}

impl<'s> ClusterInterval<'s> {
    pub(crate) fn new(before: &'s Snapshot, now: &'s Snapshot) -> ClusterInterval<'s> {
        let nodes: Vec<_> =
            now.status.up_nodes().filter_map(|node| NodeInterval::new(node, before, now)).collect();
        let is_complete = !nodes.is_empty() && nodes.len() == now.status.up_nodes().count();
        ClusterInterval { nodes, seconds: now.at - before.at, is_complete }
    }

    /// Returns a counter's increase per second on all nodes, by the value of a label.
    pub(crate) fn rates(&self, name: &str, label: &str) -> ByLabel {
        let mut sums = ByLabel::default();
        for (value, rate) in self.nodes.iter().flat_map(|node| node.rates(name, label).0) {
            sums.add(&value, rate);
        }
        sums
    }

    /// Returns a counter's increase per second on all nodes.
    pub(crate) fn rate(&self, name: &str) -> f64 {
        self.rates(name, "").total()
    }
}
