//! Signals from the metrics of imagined nodes.

use super::*;
use crate::series::SeriesId;
use predis_proto::admin;

/// Returns a snapshot in which each page belongs to a node that has been up since time 0.
fn snapshot(at: f64, pages: &[&str]) -> Snapshot {
    let mut snapshot = Snapshot { at, ..Snapshot::default() };
    for (node_id, page) in (1..).zip(pages) {
        let name = format!("node-{node_id}");
        let node =
            admin::Node { id: node_id, name, status: "up".into(), incarnation: 1, ..Default::default() };
        snapshot.status.nodes.push(node);
        let page = format!("predis_uptime_seconds {at}\n{page}");
        snapshot.add_metrics(&admin::NodeMetrics { node_id, page, took_us: 1000 });
    }
    snapshot
}

fn reads(tenant: &str, hits: u64, misses: u64) -> String {
    format!(
        "predis_keyspace_hits_total{{tenant=\"{tenant}\"}} {hits}\n\
         predis_keyspace_misses_total{{tenant=\"{tenant}\"}} {misses}\n"
    )
}

/// A histogram of GET with `fast` observations up to 1 ms, and `slow` ones from there to 2 ms.
fn durations(name: &str, fast: u64, slow: u64) -> String {
    let all = fast + slow;
    let sum_s = 0.0005 * fast as f64 + 0.0015 * slow as f64;
    format!(
        "{name}_bucket{{command=\"get\",le=\"0.001\"}} {fast}\n{name}_bucket{{command=\"get\",le=\"0.002\"}} {all}\n\
         {name}_bucket{{command=\"get\",le=\"+Inf\"}} {all}\n{name}_count{{command=\"get\"}} {all}\n\
         {name}_sum{{command=\"get\"}} {sum_s}\n"
    )
}

#[track_caller]
fn assert_signal(signals: &Signals, name: &str, expected: f64) {
    let value = signals.get(&name.parse::<SeriesId>().unwrap());
    assert!(
        value.is_some_and(|value| (value - expected).abs() < 1e-6),
        "{name} is {value:?}, not {expected}"
    );
}

#[test]
fn rates_and_ratios_cover_all_nodes() {
    let before = snapshot(10.0, &[&reads("shop", 1000, 1000), &reads("shop", 0, 0)]);
    let now = snapshot(15.0, &[&reads("shop", 1400, 1100), &reads("shop", 200, 300)]);
    let signals = signals(&before, &now);
    assert_signal(&signals, "hits", 120.0);
    assert_signal(&signals, "hit_ratio", 0.6);
    assert_signal(&signals, "tenant_reads/shop", 200.0);
    assert_signal(&signals, "node_hit_ratio/node-1", 0.8);
    assert_signal(&signals, "node_hit_ratio/node-2", 0.4);
}

#[test]
fn a_region_is_as_stale_as_its_stalest_node() {
    let pages = [
        "predis_replica_staleness_seconds 0.5",
        "predis_replica_staleness_seconds 3",
        "predis_replica_staleness_seconds 1",
        "",
    ];
    let mut now = snapshot(15.0, &pages);
    for (node, region) in now.status.nodes.iter_mut().zip(["us", "us", "eu", "witness"]) {
        node.region = region.to_owned();
    }
    let signals = signals(&Snapshot::default(), &now);
    assert_signal(&signals, "region_staleness_s/us", 3.0);
    assert_signal(&signals, "region_staleness_s/eu", 1.0);
    assert_eq!(signals.get(&Metric::RegionStalenessS.of("witness")), None);
}

#[test]
fn a_ratio_of_few_lookups_is_not_reported() {
    let signals = signals(&snapshot(10.0, &[&reads("shop", 0, 0)]), &snapshot(15.0, &[&reads("shop", 3, 1)]));
    assert_signal(&signals, "hits", 0.6);
    assert_eq!(signals.get(&Metric::HitRatio.id()), None);
}

#[test]
fn totals_are_left_out_while_a_node_is_unmeasured() {
    let page = reads("shop", 500, 0);
    let before = snapshot(10.0, &[&page, &page]);
    let mut silent = snapshot(15.0, &[&page, &page]);
    silent.metrics.remove(&2);
    let mut restarted = snapshot(15.0, &[&page, &reads("shop", 7, 0)]);
    restarted.status.nodes[1].incarnation = 2;
    for now in [silent, restarted] {
        let signals = signals(&before, &now);
        assert_eq!(signals.get(&Metric::Hits.id()), None);
        assert_signal(&signals, "nodes_up", 2.0);
        assert_signal(&signals, "node_calls/node-1", 0.0);
    }
}

#[test]
fn a_forwarded_command_counts_once_with_the_time_that_its_client_waited() {
    let proxy =
        durations("predis_command_duration_seconds", 450, 50) + "predis_forwarded_commands_total 500\n";
    let primary = durations("predis_command_duration_seconds", 500, 0);
    let before = snapshot(10.0, &["", ""]);
    assert_signal(&signals(&before, &snapshot(15.0, &[&proxy, &primary])), "calls", 100.0);

    let proxy = proxy + "predis_process_id 1";
    let primary =
        primary + &durations("predis_internal_command_duration_seconds", 500, 0) + "predis_process_id 2";
    let signals = signals(&before, &snapshot(15.0, &[&proxy, &primary]));
    assert_signal(&signals, "calls", 100.0);
    assert_signal(&signals, "command_calls/get", 100.0);
    assert_signal(&signals, "node_calls/node-1", 0.0);
    assert_signal(&signals, "node_calls/node-2", 100.0);
    assert_signal(&signals, "latency_us", 600.0);
    assert_signal(&signals, "latency_p95_us", 1500.0);
    assert_signal(&signals, "command_latency_p99_us/get", 1900.0);
}

#[test]
fn nodes_in_one_process_count_its_cpu_time_once() {
    let page = |id: u32| format!("predis_cpu_seconds_total 5\npredis_process_id {id}");
    let now = snapshot(15.0, &[&page(7), &page(7), &page(8)]);
    assert_signal(&signals(&snapshot(10.0, &["", "", ""]), &now), "cpus", 2.0);
}

#[test]
fn the_overhead_is_each_process_without_its_keys_in_host_memory() {
    let page = |id: u32| {
        format!(
            "predis_process_id {id}\npredis_resident_memory_bytes 1000\npredis_memory_used_bytes 300\n\
             predis_replica_memory_used_bytes 200\npredis_tier_bytes{{tier=\"device\"}} 100"
        )
    };
    let now = snapshot(15.0, &[&page(7), &page(7), &page(8)]);
    assert_signal(&signals(&snapshot(10.0, &["", "", ""]), &now), "memory_overhead_bytes", 800.0);
}

#[test]
fn a_shadow_changes_only_the_reads_of_its_own_tenant() {
    let shadow = |requests: u64, extra: Option<i64>| {
        let labels = "{tenant=\"shop\",policy=\"lru\"}";
        let extra = extra.map(|extra| format!("predis_shadow_extra_hits{labels} {extra}"));
        format!(
            "predis_shadow_gain_ratio{labels} -0.2\npredis_shadow_requests_total{labels} {requests}\n{}",
            extra.unwrap_or_default()
        )
    };
    let traffic = reads("shop", 400, 100) + &reads("queue", 500, 0);
    for (earlier, later, expected) in [(Some(-10), Some(-60), 0.85), (None, None, 0.8)] {
        let before = snapshot(10.0, &[&shadow(100, earlier)]);
        let now = snapshot(15.0, &[&(traffic.clone() + &shadow(200, later))]);
        assert_signal(&signals(&before, &now), "shadow_hit_ratio/lru", expected);
    }
}

#[test]
fn one_node_without_a_memory_limit_leaves_the_cluster_without_one() {
    let limited = "predis_node_memory_limit_bytes 100";
    let limit = |pages: &[&str]| {
        signals(&Snapshot::default(), &snapshot(15.0, pages)).get(&Metric::MemoryLimitBytes.id())
    };
    assert_eq!(limit(&[limited, limited]), Some(200.0));
    assert_eq!(limit(&[limited, ""]), None);
}
