//! Each cause is named for the fault that it describes.

use super::*;

const FULL_SHOP: &str = r#"predis_lease_valid 1
predis_memory_limit_bytes{tenant="other"} 1000
predis_memory_used_bytes{tenant="other"} 500
predis_memory_limit_bytes{tenant="idle"} 0
predis_memory_used_bytes{tenant="idle"} 0
predis_memory_limit_bytes{tenant="shop"} 100
predis_memory_used_bytes{tenant="shop"} 99"#;

/// Injects the typical fault for a cause, and returns the subject that its incident must have.
fn inject(cause: Cause, cluster: &mut Cluster) -> &'static str {
    let (changes, subject): (&[(&str, f64)], _) = match cause {
        Cause::Unreachable => {
            cluster.error = Some("connection refused");
            (&[], "")
        }
        Cause::NoMajority => {
            cluster.metrics = "predis_lease_valid 0";
            (&[], "")
        }
        Cause::DataLost => {
            cluster.status.partitions_lost += 4;
            (&[("keys", 20_000.0), ("hit_ratio", 0.4), ("tenant_hit_ratio/shop", 0.4)], "")
        }
        Cause::NodeDown => {
            cluster.kill(2);
            (&[("errors", 100.0), ("cluster_errors", 100.0), ("calls", 200.0)], "node-2")
        }
        Cause::DiskFailing => {
            cluster.node(2).disk_failing = true;
            (&[], "node-2")
        }
        Cause::SyncEviction => {
            cluster.evicting_syncs_per_poll = 3;
            (&[], "shop")
        }
        Cause::Certificate => {
            cluster.status.nodes.truncate(1);
            cluster.metrics =
                "predis_lease_valid 1\npredis_tls_certificate_expires_timestamp_seconds 1800864000";
            (&[], "node-1")
        }
        Cause::Rollout => {
            cluster.set_rollout("running", "");
            (&[("hit_ratio", 0.5), ("tenant_hit_ratio/shop", 0.5), ("tenant_evictions/shop", 300.0)], "")
        }
        Cause::SlowNode => {
            (&[("answer_ms/node-3", 200.0), ("latency_us", 900.0), ("calls", 250.0)], "node-3")
        }
        Cause::Flush => {
            (&[("flushes", 6.0), ("keys", 100.0), ("hit_ratio", 0.1), ("tenant_hit_ratio/shop", 0.1)], "")
        }
        Cause::Deletes => (&[("keys", 10_000.0), ("hit_ratio", 0.3), ("tenant_hit_ratio/shop", 0.3)], ""),
        Cause::MemoryFull => {
            (&[("tenant_evictions/shop", 300.0), ("hit_ratio", 0.6), ("tenant_hit_ratio/shop", 0.6)], "shop")
        }
        Cause::MassExpiry => (&[("keys", 10_000.0), ("expirations", 8000.0), ("evictions", 10.0)], ""),
        Cause::AuthFailures => (&[("auth_failures", 20.0), ("errors", 20.0)], ""),
        Cause::Quota => (&[("quota_refusals", 800.0), ("errors", 800.0), ("calls", 200.0)], ""),
        Cause::ConnectionFlood => (&[("connections", 420.0)], ""),
        Cause::ClientErrors => (&[("errors", 30.0)], ""),
        Cause::HotKey => (&[("hottest_key_share", 0.4), ("tenant_reads/shop", 4000.0)], ""),
        Cause::TenantBurst => (&[("tenant_reads/shop", 4000.0), ("latency_us", 200.0)], "shop"),
        Cause::Model => {
            cluster.promote_model();
            (&[("hit_ratio", 0.7), ("tenant_hit_ratio/shop", 0.7), ("hits_beyond_lru", -100.0)], "shop")
        }
        Cause::Move => {
            cluster.status.partitions_in_place = Some(20);
            (&[("errors", 50.0), ("cluster_errors", 40.0), ("latency_us", 200.0)], "")
        }
        Cause::SlowCommands => (&[("latency_us", 900.0), ("calls", 250.0)], ""),
        Cause::NewKeys => (&[("hit_ratio", 0.3), ("tenant_hit_ratio/shop", 0.3)], ""),
        Cause::TrafficDrop => (&[("calls", 100.0)], ""),
    };
    changes.iter().for_each(|(series, value)| cluster.set(series, *value));
    subject
}

#[test]
fn each_fault_opens_one_incident_with_its_cause_which_ends_with_the_fault() {
    for &cause in Cause::ALL {
        let mut cluster = Cluster::trained();
        let subject = inject(cause, &mut cluster);
        cluster.poll(4);
        assert_eq!(cluster.diagnoses(), [cause.of(subject)]);
        cluster.poll(20);
        assert_eq!(cluster.diagnoses(), [cause.of(subject)]);
        assert_eq!(cluster.incidents.open_count(), 1, "{cause}");

        let healthy = Cluster::new();
        cluster.status.nodes = healthy.status.nodes;
        cluster.metrics = healthy.metrics;
        cluster.values = healthy.values;
        cluster.evicting_syncs_per_poll = 0;
        cluster.error = None;
        cluster.poll(7);
        assert_eq!(cluster.incidents.open_count(), 1, "{cause}");
        cluster.poll(1);
        assert_eq!(cluster.incidents.open_count(), 0, "{cause}");
        assert_eq!(cluster.log().last().unwrap(), "resolved", "{cause}");
    }
}

#[test]
fn the_first_log_line_gives_the_evidence() {
    let cases = [
        (Cause::Unreachable, "connection refused"),
        (
            Cause::NoMajority,
            "3 of 3 nodes respond, and none of the queried nodes holds a valid lease to serve requests",
        ),
        (Cause::DataLost, "4 partitions restarted empty or from out-of-date data"),
        (Cause::NodeDown, "node-2 is down: its lease expired, and its partitions fail over to other nodes"),
        (Cause::Certificate, "the node's TLS certificate expires in 10 days"),
        (Cause::NewKeys, "hit_ratio is 0.300 (baseline 0.900)"),
        (Cause::HotKey, "hottest_key_share is 0.400 (baseline 0.010)"),
    ];
    for (cause, text) in cases {
        let mut cluster = Cluster::trained();
        inject(cause, &mut cluster);
        cluster.poll(4);
        assert_eq!(cluster.log()[0], text);
    }
}

#[test]
fn rejected_writes_and_mass_evictions_name_the_fullest_tenant() {
    for changes in [[("oom_errors", 50.0), ("errors", 50.0)], [("keys", 9000.0), ("evictions", 8000.0)]] {
        let mut cluster = Cluster::trained();
        cluster.metrics = FULL_SHOP;
        changes.iter().for_each(|(series, value)| cluster.set(series, *value));
        cluster.poll(3);
        assert_eq!(cluster.diagnoses(), [Cause::MemoryFull.of("shop")]);
    }
}

#[test]
fn a_new_workload_in_a_full_cache_is_no_lack_of_memory_unless_the_cache_has_shrunk() {
    for (bytes, expected) in [(1000.0, Cause::NewKeys.of_cluster()), (600.0, Cause::MemoryFull.of("shop"))] {
        let mut cluster = Cluster::new();
        let set_misses = |cluster: &mut Cluster, misses| {
            ["misses", "evictions", "tenant_evictions/shop"]
                .iter()
                .for_each(|series| cluster.set(series, misses));
        };
        set_misses(&mut cluster, 80.0);
        cluster.set("tenant_memory_bytes/shop", 1000.0);
        cluster.poll(70);
        set_misses(&mut cluster, 480.0);
        cluster.set("tenant_memory_bytes/shop", bytes);
        cluster.set_hit_ratio(0.4);
        cluster.poll(10);
        assert_eq!(cluster.diagnoses(), [expected]);
    }
}

#[test]
fn traffic_that_returns_to_an_idle_full_cache_is_no_lack_of_memory() {
    let mut cluster = Cluster::new();
    for (reads, polls) in [(1000.0, 70), (0.0, 200), (1000.0, 10)] {
        cluster.set("tenant_reads/shop", reads);
        for series in ["misses", "evictions", "tenant_evictions/shop"] {
            cluster.set(series, reads / 4.0);
        }
        cluster.poll(polls);
    }
    assert_eq!(cluster.diagnoses(), []);
}

#[test]
fn a_model_is_blamed_only_if_it_is_new_and_worse_than_lru() {
    for (polls_since_promotion, hits_beyond_lru) in [(0, 100.0), (120, -100.0)] {
        let mut cluster = Cluster::trained();
        cluster.promote_model();
        cluster.poll(polls_since_promotion);
        cluster.set("hits_beyond_lru", hits_beyond_lru);
        cluster.set_hit_ratio(0.5);
        cluster.poll(3);
        assert_eq!(cluster.diagnoses(), [Cause::NewKeys.of_cluster()]);
    }
}

#[test]
fn a_model_that_trades_hits_for_origin_time_is_blamed_only_if_it_loses_time() {
    for (saved_s, expected) in [(0.5, Cause::NewKeys.of_cluster()), (-0.5, Cause::Model.of("shop"))] {
        let mut cluster = Cluster::trained();
        cluster.metrics = "predis_lease_valid 1\npredis_optimizes_origin_time{tenant=\"shop\"} 1";
        inject(Cause::Model, &mut cluster);
        cluster.set("origin_saved_beyond_lru_s", saved_s);
        cluster.poll(4);
        assert_eq!(cluster.diagnoses(), [expected]);
    }
}

#[test]
fn no_node_is_slow_if_all_are() {
    let mut cluster = Cluster::trained();
    (1..=3).for_each(|id| cluster.set(&format!("answer_ms/node-{id}"), 200.0));
    cluster.poll(10);
    assert_eq!(cluster.diagnoses(), []);
}

#[test]
fn an_election_opens_no_incident() {
    for cause in [Cause::Unreachable, Cause::NoMajority] {
        let mut cluster = Cluster::trained();
        inject(cause, &mut cluster);
        cluster.poll(3);
        assert_eq!(cluster.diagnoses(), []);
    }
}

#[test]
fn only_losses_since_the_first_poll_count_and_each_is_reported() {
    let mut cluster = Cluster::new();
    cluster.status.partitions_lost = 100;
    cluster.poll(2);
    for lost in [2, 3] {
        cluster.status.partitions_lost += lost;
        cluster.poll(2);
    }
    assert_eq!(
        cluster.log(),
        [2, 3].map(|lost| format!("{lost} partitions restarted empty or from out-of-date data"))
    );
    assert_eq!(cluster.all().len(), 1);
}

#[test]
fn syncs_that_evicted_before_the_first_poll_open_no_incident() {
    let mut cluster = Cluster::new();
    cluster.evicting_syncs = 90;
    cluster.poll(3);
    assert_eq!(cluster.diagnoses(), []);
}

#[test]
fn nothing_is_resolved_while_the_cluster_is_unreachable() {
    let mut cluster = Cluster::trained();
    inject(Cause::ClientErrors, &mut cluster);
    cluster.poll(3);
    cluster.error = Some("timed out");
    cluster.poll(20);
    cluster.error = None;
    cluster.poll(8);
    let open: Vec<Cause> = cluster.incidents.open_summaries().iter().map(|incident| incident.cause).collect();
    assert_eq!(open, [Cause::ClientErrors]);
    assert_eq!(cluster.diagnoses(), [Cause::ClientErrors.of_cluster(), Cause::Unreachable.of_cluster()]);
}

#[test]
fn the_reads_of_a_drill_do_not_become_the_usual_traffic() {
    let mut cluster = Cluster::new();
    cluster.set_hit_ratio(0.4);
    for (drill_hits, drill_misses) in [(0.0, 0.0), (9_000.0, 1_000.0), (0.0, 0.0)] {
        let hits = 320.0 + drill_hits;
        let misses = 480.0 + drill_misses;
        cluster.set("drill_hits", drill_hits);
        cluster.set("drill_misses", drill_misses);
        cluster.set("hits", hits);
        cluster.set("misses", misses);
        cluster.set("hit_ratio", hits / (hits + misses));
        cluster.set("calls", hits + 2.0 * misses);
        for _ in 0..300 {
            cluster.poll(1);
            assert_eq!(cluster.diagnoses(), []);
        }
    }
}

#[test]
fn the_keys_that_a_drill_deletes_are_no_loss() {
    let mut cluster = Cluster::trained();
    cluster.set("keys", 100_000.0);
    cluster.set("drill_keys", 50_000.0);
    cluster.poll(300);
    cluster.set("keys", 50_000.0);
    cluster.set("drill_keys", 0.0);
    cluster.poll(20);
    assert_eq!(cluster.diagnoses(), []);
}
