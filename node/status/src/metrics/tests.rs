//! Checks the catalog of metrics against the reference page, the dashboard and the alerts.

use super::catalog::{Kind, Metric, SECTIONS};
use crate::reference_pages;
use std::{collections::BTreeSet, fmt::Write};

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

/// The Grafana dashboard and the alert rules query by name, so a renamed metric would silently empty them.
#[test]
fn the_dashboard_and_the_alerts_use_only_metrics_of_the_catalog() {
    let folder = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("../../ops/monitoring");
    // The trainer and the console have recorders of their own, which `tests/ops/test_own_metrics.py` compares with the reference.
    let reference = std::fs::read_to_string(folder.join("../../docs/reference/metrics.md")).unwrap();
    let (_, of_services) = reference.split_once("## The trainer and the console").unwrap();
    for file in ["dashboard.json", "alerts.yml"] {
        let text = std::fs::read_to_string(folder.join(file)).unwrap();
        let words = text.split(|c: char| !c.is_ascii_alphanumeric() && c != '_');
        let names: BTreeSet<&str> = words.filter(|word| word.starts_with("predis_")).collect();
        assert!(names.len() > 5, "{file}");
        for name in names {
            let has_name = |metric: &Metric| match metric.kind {
                Kind::Histogram => {
                    matches!(name.strip_prefix(metric.name), Some("_bucket" | "_count" | "_sum"))
                }
                Kind::Counter | Kind::Gauge => name == metric.name,
            };
            assert!(
                metrics().any(has_name) || of_services.contains(&format!("`{name}`")),
                "{file} uses {name}"
            );
        }
    }
}
