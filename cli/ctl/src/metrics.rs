//! `predis ctl metrics`: the metrics of all nodes, fetched through one of them.

use super::{answer::Answer, session::Session, table};
use clap::Args;
use predis_cli_common::failure::Failure;
use predis_client::Metrics;
use serde_json::json;

/// The arguments of `metrics`.
#[derive(Debug, Args)]
pub(crate) struct MetricsArgs {
    /// Show only metrics whose name contains this text.
    #[arg(value_name = "FILTER", default_value = "", hide_default_value = true)]
    word: String,
}

/// Fetches and formats the metrics.
pub(crate) async fn run(session: &Session, args: &MetricsArgs) -> Result<Answer, Failure> {
    let nodes =
        Metrics::of_cluster(session.channel.clone()).await.map_err(|status| session.failure(&status))?;
    let samples = nodes.iter().flat_map(|(node, metrics)| metrics.0.iter().map(move |sample| (node, sample)));
    let shown = samples.filter(|(_, sample)| sample.name.contains(&args.word)).map(|(node, sample)| {
        let labels: Vec<String> =
            sample.labels.iter().map(|(label, value)| format!("{label}={value}")).collect();
        let row = vec![node.to_string(), sample.name.clone(), labels.join(" "), sample.value.to_string()];
        (row, json!({"node": node, "name": sample.name, "labels": sample.labels, "value": sample.value}))
    });
    let (rows, json): (Vec<_>, Vec<_>) = shown.unzip();
    Ok(Answer::new(table::render(&["NODE", "METRIC", "LABELS", "VALUE"], &rows), json!({"samples": json})))
}
