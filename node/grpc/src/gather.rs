//! Collects metrics and insights (hot keys, big keys and trace spans) from all live nodes concurrently. Nodes that do not reply
//! in time are omitted.

use super::Shared;
use futures_util::future::join_all;
use predis_proto::{
    admin::{InsightsReply, MetricsReply, NodeMetrics},
    node::{InsightsRequest, MetricsRequest, node_client::NodeClient},
};
use prost::Message;

pub(super) async fn metrics(shared: &Shared) -> MetricsReply {
    let state = shared.meta.published().state;
    let started_us = shared.clock.mono_us();
    let pages = state.nodes().values().filter(|member| member.is_up()).map(|member| async move {
        let call = |channel| async move { NodeClient::new(channel).metrics(MetricsRequest {}).await };
        let page = shared.meta.channels().call(&member.addrs.grpc, shared.timeout / 2, call).await.ok()?.page;
        Some(NodeMetrics { node_id: member.id.0, page, took_us: shared.clock.mono_us() - started_us })
    });
    MetricsReply { nodes: join_all(pages).await.into_iter().flatten().collect() }
}

pub(super) async fn insights(shared: &Shared, take_spans: bool) -> InsightsReply {
    let state = shared.meta.published().state;
    let replies = state.nodes().values().filter(|member| member.is_up()).map(|member| {
        let call = move |channel| async move {
            NodeClient::new(channel).insights(InsightsRequest { take_spans }).await
        };
        shared.meta.channels().call(&member.addrs.grpc, shared.timeout / 2, call)
    });
    // Decoding concatenated protobuf messages merges their repeated fields.
    let encoded: Vec<u8> =
        join_all(replies).await.into_iter().flatten().flat_map(|reply| reply.encoded).collect();
    let mut merged = InsightsReply::decode(&encoded[..]).unwrap_or_default();
    // Merge duplicates: several nodes report the same key if its partition has moved.
    merged.keys.sort_by(|a, b| {
        (&a.tenant, &a.key).cmp(&(&b.tenant, &b.key)).then(b.calls_per_second.total_cmp(&a.calls_per_second))
    });
    merged.keys.dedup_by(|later, kept| {
        let is_same = (&later.tenant, &later.key) == (&kept.tenant, &kept.key);
        if is_same {
            kept.calls_per_second += later.calls_per_second;
            kept.calls_per_second_low += later.calls_per_second_low;
            kept.calls_per_second_high += later.calls_per_second_high;
            kept.bytes = kept.bytes.max(later.bytes);
        }
        is_same
    });
    merged.keys.sort_by(|a, b| b.calls_per_second.total_cmp(&a.calls_per_second));
    merged
}
