//! The series of each node.

use super::{commands::set_percentiles, interval::ClusterInterval, set_ratio};
use crate::{
    latency::Histogram,
    series::{Metric, Signals},
    snapshot::{CALL_TIMEOUT, Snapshot},
};
use std::collections::BTreeMap;

/// The series that are a gauge of the node.
const GAUGES: [(Metric, &str); 6] = [
    (Metric::NodeResidentBytes, "predis_resident_memory_bytes"),
    (Metric::NodeConnections, "predis_connected_clients"),
    (Metric::NodeReplicationLag, "predis_replication_lag_entries"),
    (Metric::NodeStalenessS, "predis_replica_staleness_seconds"),
    (Metric::NodeGpuUtilization, "predis_gpu_utilization_ratio"),
    (Metric::NodeDeviceBytes, "predis_device_used_bytes"),
];

pub(super) fn measure(now: &Snapshot, interval: &ClusterInterval<'_>, signals: &mut Signals) {
    let up = now.status.up_nodes().count();
    signals.set(Metric::NodesUp.id(), up as f64);
    signals.set(Metric::NodesDown.id(), (now.status.nodes.len() - up) as f64);
    for node in now.status.up_nodes() {
        let gauge = |name| now.node_sum(node.id, name);
        // A node that does not reply counts as slow. Without a majority it may be dead instead, because nobody can mark it down.
        let timed_out_s = now.has_lease().then_some(CALL_TIMEOUT.as_secs_f64());
        let response_s = gauge("predis_answer_seconds").or(timed_out_s);
        signals.set(Metric::AnswerMs.of(&node.name), response_s.map(|seconds| 1e3 * seconds));
        let replica_bytes = gauge("predis_replica_memory_used_bytes").unwrap_or(0.0);
        let used_bytes = gauge("predis_memory_used_bytes").map(|bytes| bytes + replica_bytes);
        signals.set(Metric::NodeMemoryBytes.of(&node.name), used_bytes);
        for (metric, name) in GAUGES {
            signals.set(metric.of(&node.name), gauge(name));
        }
    }

    measure_regions(now, signals);

    for interval in &interval.nodes {
        let name = &interval.node.name;
        let mut durations = Histogram::default();
        interval.durations.values().for_each(|command| durations.add(command));
        let executed = interval.rate("predis_command_duration_seconds_count")
            - interval.rate("predis_forwarded_commands_total");
        signals.set(Metric::NodeCalls.of(name), executed.max(0.0));
        set_percentiles(
            signals,
            name,
            &durations,
            &[(Metric::NodeLatencyP50Us, 0.5), (Metric::NodeLatencyP99Us, 0.99)],
        );
        let hits = interval.rate("predis_keyspace_hits_total");
        set_ratio(
            signals,
            Metric::NodeHitRatio.of(name),
            hits,
            hits + interval.rate("predis_keyspace_misses_total"),
        );
        signals.set(Metric::NodeCpus.of(name), interval.rate("predis_cpu_seconds_total"));
    }
}

/// A region is as stale as its stalest node.
fn measure_regions(now: &Snapshot, signals: &mut Signals) {
    let mut staleness_s = BTreeMap::<&str, f64>::new();
    for node in now.status.up_nodes().filter(|node| !node.region.is_empty()) {
        if let Some(seconds) = now.node_sum(node.id, "predis_replica_staleness_seconds") {
            let highest = staleness_s.entry(&node.region).or_default();
            *highest = highest.max(seconds);
        }
    }
    for (region, seconds) in staleness_s {
        signals.set(Metric::RegionStalenessS.of(region), seconds);
    }
}
