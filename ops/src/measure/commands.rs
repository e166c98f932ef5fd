//! The rates and latencies of commands.

use super::{
    interval::{ByLabel, ClusterInterval},
    set_ratio,
};
use crate::{
    latency::{CommandHistograms, Histogram},
    series::{Metric, Signals},
};

const PERCENTILES: [(Metric, f64); 3] =
    [(Metric::LatencyP50Us, 0.5), (Metric::LatencyP95Us, 0.95), (Metric::LatencyP99Us, 0.99)];
const COMMAND_PERCENTILES: [(Metric, f64); 3] = [
    (Metric::CommandLatencyP50Us, 0.5),
    (Metric::CommandLatencyP95Us, 0.95),
    (Metric::CommandLatencyP99Us, 0.99),
];

pub(super) fn measure(interval: &ClusterInterval<'_>, signals: &mut Signals) {
    let mut rates = ByLabel::default();
    let mut durations = CommandHistograms::new();
    let mut all_durations = Histogram::default();
    for node in &interval.nodes {
        for (command, histogram) in &node.durations {
            rates.add(command, histogram.count() / node.seconds);
            durations.entry(command.clone()).or_default().add(histogram);
            all_durations.add(histogram);
        }
    }
    for (command, histogram) in &durations {
        signals.set(Metric::CommandCalls.of(command), rates.get(command));
        set_percentiles(signals, command, histogram, &COMMAND_PERCENTILES);
    }
    set_percentiles(signals, "", &all_durations, &PERCENTILES);

    // An older release cannot tell the commands of clients from those of other nodes, but the total can be corrected.
    let forwarded_by_old_nodes: f64 = interval
        .nodes
        .iter()
        .filter(|node| node.now.sum("predis_process_id").is_none())
        .map(|node| node.rate("predis_forwarded_commands_total"))
        .sum();
    signals.set(Metric::Calls.id(), (rates.total() - forwarded_by_old_nodes).max(0.0));
    let busy_s = interval.rate("predis_command_duration_seconds_sum")
        - interval.rate("predis_internal_command_duration_seconds_sum");
    set_ratio(signals, Metric::LatencyUs.id(), 1e6 * busy_s.max(0.0), rates.total());
}

/// Sets the series of `subject` that `percentiles` name, each with its share of the observations.
pub(super) fn set_percentiles(
    signals: &mut Signals,
    subject: &str,
    durations: &Histogram,
    percentiles: &[(Metric, f64)],
) {
    for (metric, share) in percentiles {
        signals.set_weighted(metric.of(subject), durations.percentile_us(*share), durations.count());
    }
}
