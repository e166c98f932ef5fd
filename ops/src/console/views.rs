//! What the cluster's page shows, as JSON.

use super::chart;
use crate::{forecast, watch::Ops};
use predis_proto::admin::{Event, SampledKey};
use predis_types::lock;
use serde_json::{Value, json};

const CHARTS: [(&str, &[&str]); 12] = [
    ("Hit ratio, compared with other policies", &["hit_ratio", "shadow_hit_ratio"]),
    ("Commands per second", &["calls"]),
    ("Mean command latency, µs", &["latency_us"]),
    ("Errors per second", &["errors"]),
    ("Nodes up", &["nodes_up"]),
    ("Node response time, ms", &["answer_ms"]),
    ("Memory, bytes", &["memory_bytes"]),
    ("Keys", &["keys"]),
    ("Connections", &["connections"]),
    ("Reads per second, by tenant", &["tenant_reads"]),
    ("Evictions per second, by tenant", &["tenant_evictions"]),
    ("Hottest key's share of commands", &["hottest_key_share"]),
];

/// `audit` is `None` for a viewer who may not see it.
pub(super) fn cluster(ops: &Ops, keys: &[SampledKey], audit: Option<Vec<Event>>, by_hour: bool) -> Value {
    let state = lock(&ops.state);
    let (now, status) = (&state.snapshot, &state.snapshot.status);
    let nodes = status.nodes.iter().map(|node| {
        let sum = |name| now.metrics.get(&node.id).and_then(|metrics| metrics.sum(name));
        json!({
            "id": node.id, "name": node.name, "status": node.status, "mode": node.mode, "role": node.role, "group": node.group,
            "zone": node.zone, "primaries": node.primaries, "keys": sum("predis_keys"), "bytes": sum("predis_memory_used_bytes"),
        })
    });
    let partitions = status.partitions.iter().take(1024).map(|one| json!({"id": one.id, "primary": one.primary, "is_moving": one.in_sync.len() < one.replicas.len()}));
    let limits = [
        ("memory_bytes", now.sum("predis_node_memory_limit_bytes")),
        ("calls", None),
        ("connections", now.sum("predis_max_clients")),
    ];
    let forecasts = limits.map(|(series, limit)| {
        let next = [true, false]
            .into_iter()
            .find_map(|by_hour| forecast::of(&state.history.points(series, by_hour), limit));
        json!({"series": series, "next": next})
    });
    let keys = keys.iter().take(10).map(
        |one| json!({"tenant": one.tenant, "key": one.key, "rate": one.calls_per_second, "bytes": one.bytes}),
    );
    let models = now.models.iter().map(|one| {
        json!({
            "id": one.id, "tenant": one.tenant, "status": one.status, "reason": one.reason,
            "percent": one.trial.as_ref().map(|trial| f64::from(trial.share) / 100.0),
        })
    });
    let event = |one: &Event| json!({"at": one.at_ms / 1000, "actor": one.actor, "action": one.action, "subject": one.subject});
    let rollout = now.rollout.as_ref().map(|last| {
        json!({
            "phase": last.phase, "moved": last.moved, "partitions": last.partitions,
            "history": Value::from_iter(last.history.iter().rev().take(6).map(event)),
        })
    });
    json!({
        "cluster": status.cluster, "at": now.at, "signals": state.signals, "incidents": state.incidents.all,
        "nodes": Value::from_iter(nodes), "partitions": Value::from_iter(partitions), "served": status.partitions_served,
        "partition_count": status.partition_count, "in_place": status.partitions_in_place, "forecasts": forecasts,
        "charts": CHARTS.map(|(title, kinds)| chart::of(&state, title, kinds, by_hour)), "by_hour": by_hour,
        "hot_keys": Value::from_iter(keys), "models": Value::from_iter(models), "rollout": rollout,
        "audit": audit.map(|all| Value::from_iter(all.iter().rev().filter(|one| one.action != "place").take(15).map(event))),
        "exports": Vec::from_iter(ops.lanes.iter().map(|lane| lane.counts())),
    })
}
