//! `predis ctl hotkeys`: the most accessed or largest keys, from a sample of the last few seconds' commands.

use super::{answer::Answer, session::Session, table};
use clap::Args;
use predis_cli_common::failure::Failure;
use predis_proto::admin::{InsightsRequest, SampledKey, cluster_client::ClusterClient};
use serde_json::{Value, json};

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
    } else {
        keys.retain(|key| key.calls_per_second > 0.0);
    }
    keys.truncate(args.count);
    let text = if keys.is_empty() && !args.big {
        "no key is hot: none had more than about 64 calls per second in the last 20 seconds".to_owned()
    } else {
        let rows: Vec<_> = keys.iter().map(row).collect();
        table::render(&["CALLS/S", "RANGE", "BYTES", "NODE", "TENANT", "KEY"], &rows)
    };
    Ok(Answer::new(text, json!({"keys": keys.iter().map(to_json).collect::<Vec<_>>()})))
}

fn row(key: &SampledKey) -> Vec<String> {
    let known = |value: f64, text: String| if value > 0.0 { text } else { "-".to_owned() };
    let (low, high) = (key.calls_per_second_low, key.calls_per_second_high);
    vec![
        known(key.calls_per_second, format!("{:.0}", key.calls_per_second)),
        known(high, format!("{low:.0}-{high:.0}")),
        key.bytes.to_string(),
        key.node_id.to_string(),
        key.tenant.clone(),
        key.key.clone(),
    ]
}

fn to_json(key: &SampledKey) -> Value {
    json!({
        "node": key.node_id,
        "tenant": key.tenant,
        "key": key.key,
        "calls_per_second": key.calls_per_second,
        "calls_per_second_low": key.calls_per_second_low,
        "calls_per_second_high": key.calls_per_second_high,
        "bytes": key.bytes,
    })
}
