//! The cluster's series: what two snapshots make. One that cannot be measured is absent.
//!
//! A name is a kind, and behind a slash the tenant, node or policy that it is of.

use crate::snapshot::{LIMIT, Snapshot};
use std::collections::BTreeMap;

pub(crate) type Signals = BTreeMap<String, f64>;

/// By the value of a label.
type Sums = BTreeMap<String, f64>;

/// Of fewer events a share says too little.
const LEAST: f64 = 50.0;

/// So many tenants, the busiest, have series of their own.
const TENANTS: usize = 16;

pub(crate) fn parts(series: &str) -> (&str, &str) {
    series.split_once('/').unwrap_or((series, ""))
}

/// By how much a counter has risen, by the value of a label, on the nodes that were there both times.
fn risen(before: &Snapshot, now: &Snapshot, name: &str, label: &str) -> Sums {
    let (mut sums, name) = (Sums::new(), &format!("predis_{name}"));
    for (node, then) in now.metrics.iter().filter_map(|(id, node)| Some((node, before.metrics.get(id)?))) {
        let then: BTreeMap<_, f64> = then.named(name).map(|sample| (&sample.labels, sample.value)).collect();
        for sample in node.named(name) {
            *sums.entry(sample.label(label).to_owned()).or_default() +=
                (sample.value - then.get(&sample.labels).unwrap_or(&0.0)).max(0.0);
        }
    }
    sums
}

fn all(sums: &Sums) -> f64 {
    sums.values().sum()
}

fn one(sums: &Sums, label: &str) -> f64 {
    sums.get(label).copied().unwrap_or(0.0)
}

fn share(part: f64, whole: f64) -> Option<f64> {
    (whole >= LEAST).then_some(part / whole)
}

pub(crate) fn between(before: &Snapshot, now: &Snapshot) -> Signals {
    let mut signals = Signals::new();
    let mut put = |name: &str, value: Option<f64>| {
        signals.extend(value.filter(|value| value.is_finite()).map(|value| (name.to_owned(), value + 0.0)))
    };
    let up: Vec<_> = now.status.up_nodes().collect();
    put("nodes_up", Some(up.len() as f64));
    for node in &up {
        let seconds = now.metrics.get(&node.id).and_then(|node| node.sum("predis_answer_seconds"));
        // Without a majority the dead are still called up.
        let seconds = seconds.or(now.has_lease().then_some(LIMIT.as_secs_f64()));
        put(&format!("answer_ms/{}", node.name), seconds.map(|seconds| 1e3 * seconds));
    }
    // Sums over some of the nodes would look like a fall.
    if up.iter().all(|node| now.metrics.contains_key(&node.id) && before.metrics.contains_key(&node.id)) {
        of_calls(before, now, &mut put);
        of_reads(before, now, &mut put);
    }
    signals
}

fn of_calls(before: &Snapshot, now: &Snapshot, mut put: impl FnMut(&str, Option<f64>)) {
    let (seconds, by) = (now.at - before.at, |name, label| risen(before, now, name, label));
    let timed = all(&by("command_duration_seconds_count", ""));
    let calls = (timed - all(&by("forwarded_commands_total", ""))).max(0.0);
    let (errors, refusals) = (by("errors_total", "code"), by("refusals_total", "reason"));
    for (name, count) in [
        ("calls", calls),
        ("errors", all(&errors) - one(&errors, "MOVED")),
        (
            "cluster_errors",
            ["CLUSTERDOWN", "TRYAGAIN", "AMBIGUOUS"].map(|code| one(&errors, code)).iter().sum(),
        ),
        ("oom_errors", one(&errors, "OOM")),
        ("expirations", all(&by("expired_keys_total", ""))),
        ("flushes", one(&by("effects_total", "kind"), "flush")),
        ("auth_failures", one(&refusals, "auth")),
        ("quota_refusals", one(&refusals, "quota")),
        ("cpus", all(&by("cpu_seconds_total", ""))),
    ] {
        put(name, Some(count / seconds));
    }
    put("latency_us", share(1e6 * all(&by("command_duration_seconds_sum", "")), timed));
    let hottest = now.insights.keys.first().filter(|_| calls / seconds >= 500.0);
    put("hottest_key_share", hottest.map(|key| (key.calls_per_second * seconds / calls).min(1.0)));
    let copies = now.sum("predis_replica_memory_used_bytes").unwrap_or(0.0);
    put("memory_bytes", now.sum("predis_memory_used_bytes").map(|own| own + copies));
    put("keys", now.sum("predis_keys"));
    put("connections", now.sum("predis_connected_clients"));
    let gpus = now.metrics.values().filter_map(|node| node.sum("predis_gpu_utilization_ratio"));
    put("gpu_utilization", Some(gpus.clone().sum::<f64>() / gpus.count() as f64));
}

fn of_reads(before: &Snapshot, now: &Snapshot, mut put: impl FnMut(&str, Option<f64>)) {
    let [hits, misses, evicted] = ["keyspace_hits_total", "keyspace_misses_total", "evicted_keys_total"]
        .map(|name| risen(before, now, name, "tenant"));
    let (seconds, reads) = (now.at - before.at, all(&hits) + all(&misses));
    let (ratio, reads_of) = (share(all(&hits), reads), |tenant| one(&hits, tenant) + one(&misses, tenant));
    put("hit_ratio", ratio);
    for (name, sums) in [("hits", &hits), ("misses", &misses), ("evictions", &evicted)] {
        put(name, Some(all(sums) / seconds));
    }
    let mut tenants: Vec<&str> = hits.keys().map(String::as_str).collect();
    tenants.sort_by_key(|tenant| std::cmp::Reverse((reads_of(tenant) + one(&evicted, tenant)) as u64));
    for tenant in tenants.into_iter().take(TENANTS) {
        put(&format!("tenant_reads/{tenant}"), Some(reads_of(tenant) / seconds));
        put(&format!("tenant_evictions/{tenant}"), Some(one(&evicted, tenant) / seconds));
    }
    // A shadow says by how much its policy would have done better lately; each counts by its tenant's reads.
    let mut gains = BTreeMap::<&str, (f64, f64)>::new();
    for sample in now.metrics.values().flat_map(|node| node.named("predis_shadow_gain_ratio")) {
        let (sum, weight) =
            (gains.entry(sample.label("policy")).or_default(), reads_of(sample.label("tenant")));
        *sum = (sum.0 + sample.value * weight, sum.1 + weight);
    }
    for (policy, (gain, weights)) in gains {
        put("hits_beyond_lru", (policy == "lru").then(|| -gain / weights.max(1.0) * reads / seconds));
        put(
            &format!("shadow_hit_ratio/{policy}"),
            ratio.map(|ratio| (ratio + gain / weights).clamp(0.0, 1.0)),
        );
    }
}
