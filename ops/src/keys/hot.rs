//! The hot keys and big keys that the admin API shows to the viewer.

use super::{
    error::Error,
    login::{fetch_view, tenant_name},
    text,
};
use crate::{
    snapshot::with_timeout,
    web::{Console, access::Viewer},
};
use axum::{Json, extract::State, response::Result as HttpResult};
use predis_proto::admin::{InsightsRequest, Node, SampledKey, cluster_client::ClusterClient};
use serde::Serialize;

/// The length of each list.
const MAX_KEYS: usize = 25;

/// Nodes report only this much of a key.
const SAMPLED_KEY_BYTES: usize = 256;

/// Older nodes report a rate for a key that was sampled only once. Their rates below this number of calls per second are noise.
const MIN_RATE_WITHOUT_INTERVAL: f64 = 64.0;

/// The reply of `/api/keys/hot`.
#[derive(Serialize)]
pub(super) struct HotKeysView {
    /// The viewer's tenant.
    tenant: String,
    hot: Vec<SampledKeyView>,
    big: Vec<SampledKeyView>,
}

#[derive(Serialize)]
struct SampledKeyView {
    key: String,
    /// True if `key` may be only the beginning of the key.
    is_truncated: bool,
    tenant: String,
    node: Option<String>,
    calls_per_second: f64,
    /// The 99.9% confidence interval of the rate. Older nodes do not report it.
    calls_per_second_low: Option<f64>,
    calls_per_second_high: Option<f64>,
    value_bytes: u64,
}

/// Handles `GET /api/keys/hot`.
pub(super) async fn hot_keys(
    State(console): State<Console>,
    viewer: Viewer,
) -> HttpResult<Json<HotKeysView>> {
    let admin = viewer.admin()?;
    let mut cluster = ClusterClient::new(admin.clone()).max_decoding_message_size(16 << 20);
    let insights =
        with_timeout(cluster.insights(InsightsRequest { take_spans: false })).await.map_err(Error::from)?;
    let tenant = tenant_name(&admin, &fetch_view(&admin).await?).await?;
    Ok(Json(rank(&insights.keys, &console.ops.latest().snapshot.status.nodes, tenant)))
}

/// Returns a key's rate if the key is hot, and otherwise 0.
fn hot_rate(key: &SampledKey) -> f64 {
    let is_noise = key.calls_per_second_high == 0.0 && key.calls_per_second < MIN_RATE_WITHOUT_INTERVAL;
    if is_noise { 0.0 } else { key.calls_per_second }
}

fn rank(keys: &[SampledKey], nodes: &[Node], tenant: String) -> HotKeysView {
    let view = |sampled: &SampledKey| {
        let key = text::unescape(&sampled.key);
        let has_interval = sampled.calls_per_second_high > 0.0;
        SampledKeyView {
            key: text::escape(&key),
            is_truncated: key.len() >= SAMPLED_KEY_BYTES,
            tenant: sampled.tenant.clone(),
            node: nodes.iter().find(|node| node.id == sampled.node_id).map(|node| node.name.clone()),
            calls_per_second: sampled.calls_per_second,
            calls_per_second_low: has_interval.then_some(sampled.calls_per_second_low),
            calls_per_second_high: has_interval.then_some(sampled.calls_per_second_high),
            value_bytes: sampled.bytes,
        }
    };
    let top = |measure: fn(&SampledKey) -> f64| {
        let mut ranked: Vec<&SampledKey> = keys.iter().filter(|key| measure(key) > 0.0).collect();
        ranked.sort_by(|left, right| measure(right).total_cmp(&measure(left)).then(left.key.cmp(&right.key)));
        ranked.into_iter().take(MAX_KEYS).map(view).collect()
    };
    HotKeysView { tenant, hot: top(hot_rate), big: top(|key| key.bytes as f64) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_ranked_by_rate_and_by_size() {
        let sampled = |key: &[u8], calls_per_second, bytes| SampledKey {
            key: key.escape_ascii().to_string(),
            calls_per_second,
            bytes,
            ..SampledKey::default()
        };
        let keys = [
            sampled("é'\0".as_bytes(), 65.0, 0),
            sampled(b"big", 12.8, 900),
            sampled(&[b'k'; 256], 70.0, 10),
        ];
        let view = rank(&keys, &[], "default".to_owned());
        let long = "k".repeat(256);
        let names = |keys: &[SampledKeyView]| {
            keys.iter().map(|key| (key.key.clone(), key.is_truncated)).collect::<Vec<_>>()
        };
        assert_eq!(names(&view.hot), [(long.clone(), true), (r"é'\x00".to_owned(), false)]);
        assert_eq!(names(&view.big), [("big".to_owned(), false), (long, true)]);
    }
}
