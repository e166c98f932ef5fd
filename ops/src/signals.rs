//! The cluster's series: what two snapshots make. One that cannot be measured is absent.
//!
//! A name is a kind, and behind a slash the tenant, node or policy that it is of.

use crate::snapshot::Snapshot;
use predis_client::Sample;
use std::collections::BTreeMap;

pub(crate) type Signals = BTreeMap<String, f64>;

/// Of fewer events a share says too little.
const LEAST: f64 = 50.0;

/// So many tenants, the busiest, have series of their own.
const TENANTS: usize = 16;

pub(crate) fn parts(series: &str) -> (&str, &str) {
    series.split_once('/').unwrap_or((series, ""))
}

/// By how much a counter has risen, by the value of a label, on the nodes that were there both times.
fn risen(before: &Snapshot, now: &Snapshot, name: &str, label: &str) -> BTreeMap<String, f64> {
    let mut sums = BTreeMap::new();
    for (node, then) in now.metrics.iter().filter_map(|(id, node)| Some((node, before.metrics.get(id)?))) {
        let then: BTreeMap<_, f64> = then.named(name).map(|sample| (&sample.labels, sample.value)).collect();
        for sample in node.named(name) {
            *sums.entry(sample.label(label).to_owned()).or_default() +=
                (sample.value - then.get(&sample.labels).unwrap_or(&0.0)).max(0.0);
        }
    }
    sums
}

pub(crate) fn between(before: &Snapshot, now: &Snapshot) -> Signals {
    let (seconds, mut signals) = (now.at - before.at, Signals::new());
    let mut put = |name: &str, value: Option<f64>| {
        signals.extend(value.filter(|value| value.is_finite()).map(|value| (name.to_owned(), value + 0.0)))
    };
    let by = |name: &str, label| risen(before, now, &format!("predis_{name}"), label);
    let (all, one) = (
        |sums: &BTreeMap<String, f64>| sums.values().sum::<f64>(),
        |sums: &BTreeMap<String, f64>, value: &str| sums.get(value).copied().unwrap_or(0.0),
    );
    let up: Vec<_> = now.status.nodes.iter().filter(|node| node.status == "up").collect();
    put("nodes_up", Some(up.len() as f64));
    for node in &up {
        put(
            &format!("answer_ms/{}", node.name),
            now.metrics
                .get(&node.id)
                .and_then(|node| node.sum("predis_answer_seconds"))
                .map(|seconds| 1e3 * seconds),
        );
    }
    // Sums over some of the nodes would look like a fall.
    if !up.iter().all(|node| now.metrics.contains_key(&node.id) && before.metrics.contains_key(&node.id)) {
        return signals;
    }
    let (calls, errors, refusals) = (
        all(&by("command_duration_seconds_count", "")),
        by("errors_total", "code"),
        by("refusals_total", "reason"),
    );
    let (hits, misses, evicted) = (
        by("keyspace_hits_total", "tenant"),
        by("keyspace_misses_total", "tenant"),
        by("evicted_keys_total", "tenant"),
    );
    let (reads, share) =
        (all(&hits) + all(&misses), |part: f64, whole: f64| (whole >= LEAST).then_some(part / whole));
    for (name, count) in [
        ("calls", calls),
        ("hits", all(&hits)),
        ("misses", all(&misses)),
        ("errors", all(&errors) - one(&errors, "MOVED")),
        ("oom_errors", one(&errors, "OOM")),
        ("evictions", all(&evicted)),
        ("expirations", all(&by("expired_keys_total", ""))),
        ("flushes", one(&by("effects_total", "kind"), "flush")),
        ("auth_failures", one(&refusals, "auth")),
        ("quota_refusals", one(&refusals, "quota")),
        ("cpus", all(&by("cpu_seconds_total", ""))),
    ] {
        put(name, Some(count / seconds));
    }
    put("hit_ratio", share(all(&hits), reads));
    put("latency_us", share(1e6 * all(&by("command_duration_seconds_sum", "")), calls));
    put(
        "hottest_key_share",
        now.insights
            .keys
            .first()
            .filter(|_| calls / seconds >= 500.0)
            .map(|key| (key.calls_per_second * seconds / calls).min(1.0)),
    );
    put(
        "memory_bytes",
        now.sum("predis_memory_used_bytes")
            .map(|own| own + now.sum("predis_replica_memory_used_bytes").unwrap_or(0.0)),
    );
    put("keys", now.sum("predis_keys"));
    put("connections", now.sum("predis_connected_clients"));
    let samples = |name| now.metrics.values().flat_map(move |node| node.named(name));
    put(
        "gpu_utilization",
        now.sum("predis_gpu_utilization_ratio")
            .map(|sum| sum / samples("predis_gpu_utilization_ratio").count() as f64),
    );
    let mut tenants: Vec<(&String, f64)> =
        hits.iter().map(|(tenant, hits)| (tenant, hits + one(&misses, tenant))).collect();
    tenants.sort_by(|a, b| (b.1 + one(&evicted, b.0)).total_cmp(&(a.1 + one(&evicted, a.0))));
    for (tenant, reads) in tenants.into_iter().take(TENANTS) {
        put(&format!("tenant_reads/{tenant}"), Some(reads / seconds));
        put(&format!("tenant_evictions/{tenant}"), Some(one(&evicted, tenant) / seconds));
    }
    // A shadow says by how much its policy would have done better lately; each counts by its tenant's reads.
    let (mut gains, weight) = (BTreeMap::<&str, (f64, f64)>::new(), |sample: &Sample| {
        one(&hits, sample.label("tenant")) + one(&misses, sample.label("tenant"))
    });
    for sample in samples("predis_shadow_gain_ratio") {
        let sum = gains.entry(sample.label("policy")).or_default();
        *sum = (sum.0 + sample.value * weight(sample), sum.1 + weight(sample));
    }
    for (policy, (gain, weights)) in gains {
        put("hits_beyond_lru", (policy == "lru").then(|| -gain / weights.max(1.0) * reads / seconds));
        put(
            &format!("shadow_hit_ratio/{policy}"),
            share(all(&hits), reads).map(|ratio| (ratio + gain / weights).clamp(0.0, 1.0)),
        );
    }
    signals
}
