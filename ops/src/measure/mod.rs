//! Derives the series from two consecutive snapshots. What cannot be measured is left out, never set to zero.

mod commands;
pub(crate) mod interval;
mod nodes;
mod origin;
mod reads;
#[cfg(test)]
mod tests;

pub(crate) use reads::{EXPERIMENT_ARMS, REDIS_LFU};

use crate::{
    series::{Metric, SeriesId, Signals},
    snapshot::Snapshot,
};
use interval::ClusterInterval;
use std::collections::BTreeSet;

/// A ratio or a mean of fewer events than this is mostly noise.
const MIN_EVENTS: f64 = 50.0;

/// Below this rate of commands, too few keys are sampled to tell the share of the hottest one.
const MIN_CALLS_FOR_HOT_KEY: f64 = 500.0;

/// The weight in averages of the first poll, which covers no time, and the most that any poll gets after an outage.
const MIN_INTERVAL_S: f64 = 0.001;
const MAX_INTERVAL_S: f64 = 300.0;

/// Returns the signals of the time between two snapshots.
pub(crate) fn signals(before: &Snapshot, now: &Snapshot) -> Signals {
    let interval = ClusterInterval::new(before, now);
    let covered_s = if before.at > 0.0 { interval.seconds } else { 0.0 };
    let mut signals = Signals::new(covered_s.clamp(MIN_INTERVAL_S, MAX_INTERVAL_S));
    nodes::measure(now, &interval, &mut signals);
    if now.status.up_nodes().all(|node| now.metrics.contains_key(&node.id)) {
        measure_levels(now, &mut signals);
    }
    if interval.is_complete {
        commands::measure(&interval, &mut signals);
        reads::measure(now, &interval, &mut signals);
        origin::measure(now, &interval, &mut signals);
        measure_rates(now, &interval, &mut signals);
    }
    signals
}

/// Sets `part / whole` as a series, if the rate `whole` amounts to enough events in this poll.
pub(crate) fn set_ratio(signals: &mut Signals, id: SeriesId, part: f64, whole: f64) {
    let events = whole * signals.interval_s();
    signals.set_weighted(id, (events >= MIN_EVENTS).then(|| part / whole), events);
}

fn measure_levels(now: &Snapshot, signals: &mut Signals) {
    let on_each_node = |name| now.metrics.values().filter_map(move |node| node.sum(name));
    let replica_bytes = now.sum("predis_replica_memory_used_bytes").unwrap_or(0.0);
    signals.set(
        Metric::MemoryBytes.id(),
        now.sum("predis_memory_used_bytes").map(|bytes| bytes + replica_bytes),
    );
    signals.set(Metric::MemoryOverheadBytes.id(), overhead_bytes(now));
    signals.set(Metric::MemoryLimitBytes.id(), now.memory_limit_bytes());
    signals.set(Metric::Keys.id(), now.sum("predis_keys"));
    let drills = now.status.tenants.iter().filter(|tenant| now.is_drill_tenant(&tenant.name));
    let drill_keys = drills.filter_map(|tenant| now.labelled_sum("predis_keys", "tenant", &tenant.name));
    signals.set(Metric::DrillKeys.id(), drill_keys.reduce(|sum, keys| sum + keys));
    signals.set(Metric::Connections.id(), now.sum("predis_connected_clients"));
    signals.set(Metric::ReplicationLag.id(), on_each_node("predis_replication_lag_entries").reduce(f64::max));
    let gpu_count = on_each_node("predis_gpu_utilization_ratio").count() as f64;
    signals
        .set(Metric::GpuUtilization.id(), now.sum("predis_gpu_utilization_ratio").map(|sum| sum / gpu_count));
    for tier in ["device", "host"] {
        signals.set(Metric::TierBytes.of(tier), now.labelled_sum("predis_tier_bytes", "tier", tier));
    }
}

/// Returns the resident memory that is not charged to keys. Nodes that share a process each report all of its memory.
fn overhead_bytes(now: &Snapshot) -> Option<f64> {
    let mut processes = BTreeSet::new();
    let first_of_process = now.status.up_nodes().filter(|node| {
        let host = node.grpc_addr.rsplit_once(':').map(|(host, _)| host);
        now.node_sum(node.id, "predis_process_id").is_none_or(|id| processes.insert((host, id as u64)))
    });
    let resident_bytes: Option<f64> =
        first_of_process.map(|node| now.node_sum(node.id, "predis_resident_memory_bytes")).sum();
    let key_bytes =
        now.sum("predis_memory_used_bytes")? + now.sum("predis_replica_memory_used_bytes").unwrap_or(0.0);
    let device_bytes = now.labelled_sum("predis_tier_bytes", "tier", "device").unwrap_or(0.0);
    Some((resident_bytes? + device_bytes - key_bytes).max(0.0))
}

fn measure_rates(now: &Snapshot, interval: &ClusterInterval<'_>, signals: &mut Signals) {
    let errors = interval.rates("predis_errors_total", "code");
    let refusals = interval.rates("predis_refusals_total", "reason");
    let cluster_errors =
        ["CLUSTERDOWN", "TRYAGAIN", "AMBIGUOUS"].iter().map(|code| errors.get(code)).sum::<f64>();
    signals.set(Metric::Errors.id(), errors.total() - errors.get("MOVED"));
    signals.set(Metric::ClusterErrors.id(), cluster_errors);
    signals.set(Metric::OomErrors.id(), errors.get("OOM"));
    signals.set(Metric::AuthFailures.id(), refusals.get("auth"));
    signals.set(Metric::QuotaRefusals.id(), refusals.get("quota"));
    signals.set(Metric::Flushes.id(), interval.rates("predis_effects_total", "kind").get("flush"));
    signals.set(Metric::Cpus.id(), cpus(interval));
    for (direction, rate) in interval.rates("predis_network_bytes_total", "direction").0 {
        signals.set(Metric::NetworkBytes.of(direction), rate);
    }
    for (tier, rate) in interval.rates("predis_tier_hits_total", "tier").0 {
        signals.set(Metric::TierHits.of(tier), rate);
    }

    if let Some(calls) = signals.get(&Metric::Calls.id()).filter(|calls| *calls >= MIN_CALLS_FOR_HOT_KEY) {
        let hottest = now.insights.keys.iter().map(|key| key.calls_per_second).fold(0.0, f64::max);
        signals.set(Metric::HottestKeyShare.id(), (hottest / calls).min(1.0));
    }
}

/// Returns the CPU cores in use. Nodes that share a process, as those of `predis up` do, each report all of its time.
fn cpus(interval: &ClusterInterval<'_>) -> f64 {
    let mut processes = BTreeSet::new();
    let first_of_process = interval.nodes.iter().filter(|interval| {
        let host = interval.node.grpc_addr.rsplit_once(':').map(|(host, _)| host);
        interval.now.sum("predis_process_id").is_none_or(|id| processes.insert((host, id as u64)))
    });
    first_of_process.map(|interval| interval.rate("predis_cpu_seconds_total")).sum()
}
