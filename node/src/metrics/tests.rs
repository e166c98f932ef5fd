//! Checks the catalog of metrics against the reference page and against a running node.

use super::catalog::{Kind, Metric, SECTIONS};
use crate::{BootstrapConfig, NodeConfig, Profile, Start, boot, config, reference_pages, system};
use predis_device::DeviceQueue;
use predis_kernels::{Layout, Twin};
use predis_types::PartitionCount;
use std::{collections::BTreeSet, fmt::Write, sync::Arc, time::Duration};

/// Prefixes of the families that the node in this test cannot export: they need TLS, a second node, NVML, the
/// append-only log or the policy `learned`.
const CONDITIONAL: &[&str] = &[
    "predis_tls_",
    "predis_append_log_free_bytes",
    "predis_clock_offset_",
    "predis_round_trip_",
    "predis_replica_",
    "predis_gpu_",
    "predis_shadow_",
    "predis_drift",
    "predis_policy_",
    "predis_model_",
    "predis_active_policy",
];

fn metrics() -> impl Iterator<Item = &'static Metric> {
    SECTIONS.iter().flat_map(|(_, metrics)| metrics.iter().map(|(metric, _)| metric))
}

#[test]
fn the_reference_page_is_current() {
    let mut text = String::new();
    for (heading, metrics) in SECTIONS {
        writeln!(text, "### {heading}\n\n| Metric | Type | Unit | Labels | Meaning |\n|---|---|---|---|---|")
            .unwrap();
        for (Metric { name, kind, labels, help }, unit) in *metrics {
            let labels: Vec<String> = labels.iter().map(|label| format!("`{label}`")).collect();
            writeln!(text, "| `{name}` | {} | {unit} | {} | {help} |", kind.name(), labels.join(", "))
                .unwrap();
        }
        text.push('\n');
    }
    reference_pages::assert_current("metrics.md", &text);
}

#[test]
fn names_and_help_texts_follow_the_conventions() {
    let mut names = BTreeSet::new();
    for Metric { name, kind, help, .. } in metrics() {
        assert!(name.starts_with("predis_") && names.insert(name), "{name}");
        assert_eq!(name.ends_with("_total"), matches!(kind, Kind::Counter), "{name}");
        // The text format and a Markdown table would need these characters escaped.
        assert!(help.ends_with('.') && !help.contains(['\\', '\n', '|']), "{name}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_with_a_device_exports_the_catalog() {
    let directory = tempfile::tempdir().unwrap();
    let mut io = system::open(directory.path()).unwrap();
    let device = Twin::new(Layout::within(128 << 20, 1));
    io.device = Some(Arc::new(DeviceQueue::inline(Box::new(device), io.clock.clone())));
    let any_port = || "127.0.0.1:0".to_owned();
    let founding =
        BootstrapConfig { partitions: PartitionCount::new(4).unwrap(), ..BootstrapConfig::default() };
    let config = NodeConfig {
        name: "one".to_owned(),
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
        start: Start::Bootstrap(founding),
        max_clients: 100,
        timeout_s: 0,
        query_buffer_bytes: config::DEFAULT_QUERY_BUFFER_BYTES,
        client_memory_limit: config::ClientMemoryLimit::Automatic,
        exposed: false,
        standalone: None,
        profile: Profile::lan(),
    };
    let node = boot(config, io).await.unwrap();
    let ready = async {
        while node.ready().is_err() || !super::render(node.status()).contains("predis_memory_limit_bytes") {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(30), ready).await.unwrap();

    let page = super::render(node.status());
    for Metric { name, kind, .. } in metrics() {
        let count = page.matches(&format!("# TYPE {name} {}\n", kind.name())).count();
        let is_conditional = CONDITIONAL.iter().any(|prefix| name.starts_with(prefix));
        assert!(count == 1 || (count == 0 && is_conditional), "{name} is exported {count} times:\n{page}");
    }
    node.shutdown().await.unwrap();
}

/// The Grafana dashboard and the alert rules query by name, so a renamed metric would silently empty them.
#[test]
fn the_dashboard_and_the_alerts_use_only_metrics_of_the_catalog() {
    let folder = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("../ops/monitoring");
    for file in ["dashboard.json", "alerts.yml"] {
        let text = std::fs::read_to_string(folder.join(file)).unwrap();
        let words = text.split(|c: char| !c.is_ascii_alphanumeric() && c != '_');
        let names: BTreeSet<&str> = words.filter(|word| word.starts_with("predis_")).collect();
        assert!(names.len() > 5, "{file}");
        for name in names {
            let is_it = |metric: &Metric| match metric.kind {
                Kind::Histogram => {
                    matches!(name.strip_prefix(metric.name), Some("_bucket" | "_count" | "_sum"))
                }
                Kind::Counter | Kind::Gauge => name == metric.name,
            };
            assert!(metrics().any(is_it), "{file} uses {name}");
        }
    }
}
