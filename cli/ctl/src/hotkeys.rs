//! `predis ctl hotkeys`: the most accessed or largest keys, from a sample of the last few seconds' commands.

use super::{answer::Answer, session::Session, table};
use clap::Args;
use predis_cli_common::failure::Failure;
use predis_proto::admin::{InsightsRequest, cluster_client::ClusterClient};
use serde_json::json;

/// The arguments of `hotkeys`.
#[derive(Debug, Args)]
pub(crate) struct HotkeysArgs {
    /// Sort by value size instead of by calls per second.
    #[arg(long)]
    big: bool,
    /// Number of keys to show.
    #[arg(long, value_name = "N", default_value = "20")]
    count: usize,
}

/// Fetches and formats the sampled keys.
pub(crate) async fn run(session: &Session, args: &HotkeysArgs) -> Result<Answer, Failure> {
    let asked = ClusterClient::new(session.channel.clone()).insights(InsightsRequest::default()).await;
    let mut keys = asked.map_err(|status| session.failure(&status))?.into_inner().keys;
    if args.big {
        keys.sort_by_key(|key| std::cmp::Reverse(key.bytes));
    }
    let shown = keys.into_iter().take(args.count).map(|one| {
        let json = json!({"node": one.node_id, "tenant": one.tenant, "key": one.key, "calls_per_second": one.calls_per_second, "bytes": one.bytes});
        (vec![format!("{:.0}", one.calls_per_second), one.bytes.to_string(), one.node_id.to_string(), one.tenant, one.key], json)
    });
    let (rows, json): (Vec<_>, Vec<_>) = shown.unzip();
    Ok(Answer::new(
        table::render(&["CALLS/S", "BYTES", "NODE", "TENANT", "KEY"], &rows),
        json!({"keys": json}),
    ))
}
