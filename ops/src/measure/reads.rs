//! Hits, misses and evictions, for the cluster and for each tenant, and the hit ratios of the shadow policies.

use super::{
    interval::{ByLabel, ClusterInterval, NodeInterval},
    set_ratio,
};
use crate::{
    series::{Metric, Signals},
    snapshot::Snapshot,
};
use predis_client::{Metrics, Sample};

/// Only this many tenants, the busiest, have series of their own.
const MAX_TENANTS: usize = 32;

/// These shadow caches are the arms of one tenant's experiment, so they mean nothing for the whole cluster.
pub(crate) const EXPERIMENT_ARMS: [&str; 2] = ["control", "candidate"];

/// The name of the simulation of Redis's `allkeys-lfu`. The shadow policy `lfu` is Predis's own, and behaves differently.
pub(crate) const REDIS_LFU: &str = "redis-lfu";

const HITS: &str = "predis_keyspace_hits_total";
const MISSES: &str = "predis_keyspace_misses_total";

/// The series that are the sum of a tenant's gauge over all nodes.
const TENANT_GAUGES: [(Metric, &str); 3] = [
    (Metric::TenantMemoryBytes, "predis_memory_used_bytes"),
    (Metric::TenantKeys, "predis_keys"),
    (Metric::TenantConnections, "predis_tenant_connections"),
];

pub(super) fn measure(now: &Snapshot, interval: &ClusterInterval<'_>, signals: &mut Signals) {
    let hits = interval.rates(HITS, "tenant");
    let misses = interval.rates(MISSES, "tenant");
    let evictions = interval.rates("predis_evicted_keys_total", "tenant");
    let expirations = interval.rates("predis_expired_keys_total", "tenant");
    let reads = hits.total() + misses.total();
    signals.set(Metric::Hits.id(), hits.total());
    signals.set(Metric::Misses.id(), misses.total());
    for (metric, rates) in [(Metric::DrillHits, &hits), (Metric::DrillMisses, &misses)] {
        let of_drills = rates.0.iter().filter(|(tenant, _)| now.is_drill_tenant(tenant));
        signals.set(metric.id(), of_drills.map(|(_, rate)| rate).sum::<f64>());
    }
    signals.set(Metric::Evictions.id(), evictions.total());
    signals.set(Metric::Expirations.id(), expirations.total());
    set_ratio(signals, Metric::HitRatio.id(), hits.total(), reads);

    let mut extra_hits = ByLabel::default();
    interval.nodes.iter().for_each(|node| add_extra_hits(node, &mut extra_hits));
    for (policy, extra) in extra_hits.0 {
        set_ratio(
            signals,
            Metric::ShadowHitRatio.of(policy),
            (hits.total() + extra).clamp(0.0, reads),
            reads,
        );
    }

    let reads_of = |tenant: &str| hits.get(tenant) + misses.get(tenant);
    let activity = |tenant: &str| reads_of(tenant) + evictions.get(tenant);
    let mut tenants: Vec<&str> = hits.0.keys().map(String::as_str).collect();
    tenants.sort_by(|first, second| activity(second).total_cmp(&activity(first)));
    for tenant in tenants.into_iter().take(MAX_TENANTS) {
        signals.set(Metric::TenantReads.of(tenant), reads_of(tenant));
        signals.set(Metric::TenantEvictions.of(tenant), evictions.get(tenant));
        signals.set(Metric::TenantExpirations.of(tenant), expirations.get(tenant));
        set_ratio(signals, Metric::TenantHitRatio.of(tenant), hits.get(tenant), reads_of(tenant));
        for (metric, name) in TENANT_GAUGES {
            signals.set(metric.of(tenant), now.labelled_sum(name, "tenant", tenant));
        }
    }
}

/// Adds the hits per second that each policy would have gained on one node. A tenant without shadow caches gains nothing.
fn add_extra_hits(node: &NodeInterval<'_>, extra_hits: &mut ByLabel) {
    let hits = node.rates(HITS, "tenant");
    let misses = node.rates(MISSES, "tenant");
    for gain in node.now.named("predis_shadow_gain_ratio") {
        let (tenant, policy) = (gain.label("tenant"), gain.label("policy"));
        if EXPERIMENT_ARMS.contains(&policy) {
            continue;
        }
        let change =
            |name| Some(value_beside(node.now, name, gain)? - value_beside(node.before, name, gain)?);
        let has_restarted = change("predis_shadow_requests_total").is_none_or(|requests| requests < 0.0);
        // The gain is a moving average, which lags. Older releases have nothing else.
        let extra = match change("predis_shadow_extra_hits") {
            Some(extra) if !has_restarted => extra / node.seconds,
            _ => gain.value * (hits.get(tenant) + misses.get(tenant)),
        };
        extra_hits.add(policy, extra);
    }
}

/// Returns the value of the metric `name` that has the same labels as `sample`.
fn value_beside(metrics: &Metrics, name: &str, sample: &Sample) -> Option<f64> {
    metrics.named(name).find(|other| other.labels == sample.labels).map(|other| other.value)
}
