//! Checks that a running node exports the catalog of metrics.

use predis_device::DeviceQueue;
use predis_kernels::{Layout, Twin};
use predis_node::{BootstrapConfig, NodeConfig, Profile, Start, boot, config, system};
use predis_status::http::Pages;
use predis_types::PartitionCount;
use std::{sync::Arc, time::Duration};

/// Prefixes of the families that the node in this test cannot export: they need TLS, a second node, NVML, the
/// append-only log, measured misses or a particular policy.
const CONDITIONAL: &[&str] = &[
    "predis_tls_",
    "predis_append_log_free_bytes",
    "predis_clock_offset_",
    "predis_round_trip_",
    "predis_replica_",
    "predis_gpu_",
    "predis_pattern_",
    "predis_shadow_",
    "predis_learned_estimate_",
    "predis_drift",
    "predis_policy_",
    "predis_model_",
    "predis_active_policy",
];

/// Returns the name and type of each family on the reference page, which is generated from the catalog.
fn catalog() -> Vec<(&'static str, &'static str)> {
    let page = include_str!("../../../docs/reference/metrics.md");
    let generated = page.split("<!-- generated:").nth(1).unwrap();
    let rows = generated.lines().filter_map(|line| line.strip_prefix("| `")?.split_once("` | "));
    let families: Vec<_> = rows.map(|(name, rest)| (name, rest.split_once(' ').unwrap().0)).collect();
    assert!(families.len() > 50, "{families:?}");
    families
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_with_a_device_exports_the_catalog() {
    let directory = tempfile::tempdir().unwrap();
    let mut io = system::open(directory.path()).unwrap();
    let device = Twin::new(Layout::within(128 << 20, 1));
    io.device = Some(Arc::new(DeviceQueue::inline(Box::new(device), io.clock.clone())));
    let any_port = || "127.0.0.1:0".to_owned();
    let bootstrap =
        BootstrapConfig { partitions: PartitionCount::new(4).unwrap(), ..BootstrapConfig::default() };
    let config = NodeConfig {
        name: "one".to_owned(),
        commit: None,
        listen: any_port(),
        proxy_listen: None,
        grpc: any_port(),
        metrics: any_port(),
        advertise: Default::default(),
        group: config::DEFAULT_GROUP.to_owned(),
        zone: String::new(),
        region: String::new(),
        weight: 100,
        memory_bytes: Some(256 << 20),
        host_memory_bytes: None,
        tls: None,
        start: Start::Bootstrap(bootstrap),
        max_clients: 100,
        timeout_s: 0,
        query_buffer_bytes: config::DEFAULT_QUERY_BUFFER_BYTES,
        client_memory_limit: config::ClientMemoryLimit::Automatic,
        exposed: false,
        access: Default::default(),
        standalone: None,
        profile: Profile::lan(),
    };
    let node = boot(config, io).await.unwrap();
    let ready = async {
        while node.ready().is_err() || !node.status().metrics().contains("predis_memory_limit_bytes") {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(30), ready).await.unwrap();

    let page = node.status().metrics();
    for (name, kind) in catalog() {
        let count = page.matches(&format!("# TYPE {name} {kind}\n")).count();
        let is_conditional = CONDITIONAL.iter().any(|prefix| name.starts_with(prefix));
        assert!(count == 1 || (count == 0 && is_conditional), "{name} is exported {count} times:\n{page}");
    }
    node.shutdown().await.unwrap();
}
