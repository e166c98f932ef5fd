//! `predis ctl metrics`: the metrics of all nodes, through one.

use super::{answer::Answer, session::Session, table};
use clap::Args;
use predis_cli_common::failure::Failure;
use predis_client::Metrics;
use serde_json::json;

/// Which metrics.
#[derive(Debug, Args)]
pub(super) struct MetricsArgs {
    /// Only those whose names have this in them.
    #[arg(default_value = "", hide_default_value = true)]
    word: String,
}

/// Asks.
pub(super) async fn run(session: &Session, args: &MetricsArgs) -> Result<Answer, Failure> {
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
