//! Collects and fetches the counters by which a rollout compares new nodes with old ones: calls, errors, latency and misses.

use crate::Running;
use predis_io::Pending;
use predis_proto::node::{self, Reads, VitalsReply, VitalsRequest, node_client::NodeClient};
use predis_raft::MetaRaft;
use predis_resp::CommandId;
use predis_rollout::{PartitionTraffic, Traffic, Vitals};
use predis_server::stats::BUCKETS;
use predis_shard::Shard;
use predis_types::{NodeId, Secret};
use std::time::Duration;

/// Returns this node's health counters: calls, errors, latency and misses.
pub fn collect(Running { server, serving }: &Running) -> VitalsReply {
    let stats = server.stats();
    let mut latency = vec![0; BUCKETS];
    for id in CommandId::ALL.iter().filter(|id| Shard::executes(**id)) {
        latency.iter_mut().zip(stats.latency(*id).buckets).for_each(|(sum, count)| *sum += count);
    }
    let rejected: u64 = CommandId::ALL.iter().map(|id| stats.command(*id).rejected).sum();
    let reads = serving.engine.memory.counters().into_iter().map(|(id, counters)| Reads {
        partition: id.0.into(),
        keys: counters.hits + counters.misses,
        misses: counters.misses,
    });
    VitalsReply {
        calls: stats.commands_processed() + rejected + stats.connections_rejected(),
        errors: stats.health_errors() + stats.connections_rejected(),
        latency,
        reads: reads.collect(),
        traffic: Some(encode(server.traffic())),
        probe_token: String::new(),
    }
}

fn encode(
    Traffic { lifetime_calls, partitions, unrouted_errors, unrouted_outages }: Traffic,
) -> node::Traffic {
    let partitions = partitions.into_iter().map(|(id, PartitionTraffic { calls, errors, outages, slow })| {
        let used = slow.iter().rposition(|count| *count > 0).map_or(0, |last| last + 1);
        node::PartitionTraffic { partition: id.into(), calls, errors, outages, slow: slow[..used].to_vec() }
    });
    node::Traffic { lifetime_calls, partitions: partitions.collect(), unrouted_errors, unrouted_outages }
}

fn decode(
    node::Traffic { lifetime_calls, partitions, unrouted_errors, unrouted_outages }: node::Traffic,
) -> Traffic {
    let partitions =
        partitions.into_iter().map(|node::PartitionTraffic { partition, calls, errors, outages, slow }| {
            let slow = std::array::from_fn(|bucket| slow.get(bucket).copied().unwrap_or(0));
            (partition as u16, PartitionTraffic { calls, errors, outages, slow })
        });
    Traffic { lifetime_calls, partitions: partitions.collect(), unrouted_errors, unrouted_outages }
}

/// Fetches a node's counters, or only pings it if `is_probe` is set. Returns `None` if the call fails or times out.
pub fn fetch(
    meta: &MetaRaft,
    node: NodeId,
    is_probe: bool,
    timeout: Duration,
) -> Pending<'_, Option<Vitals>> {
    Box::pin(async move {
        let request = VitalsRequest { is_probe, needs_token: false };
        let VitalsReply { calls, errors, latency, reads, traffic, .. } =
            call(meta, node, request, timeout).await?;
        let reads =
            reads.into_iter().map(|counts| (counts.partition as u16, (counts.keys, counts.misses))).collect();
        Some(Vitals { calls, errors, latency, reads, traffic: traffic.map(decode) })
    })
}

/// Fetches a token for one probe of a node's client address. Returns `None` if the node issues none, or does not reply.
pub(crate) async fn fetch_probe_token(meta: &MetaRaft, node: NodeId, timeout: Duration) -> Option<Secret> {
    let reply = call(meta, node, VitalsRequest { is_probe: true, needs_token: true }, timeout).await?;
    (!reply.probe_token.is_empty()).then(|| Secret::new(reply.probe_token))
}

async fn call(
    meta: &MetaRaft,
    node: NodeId,
    request: VitalsRequest,
    timeout: Duration,
) -> Option<VitalsReply> {
    let call = |channel| async move { NodeClient::new(channel).vitals(request).await };
    meta.channels().call(&meta.address(node)?, timeout, call).await.ok()
}
