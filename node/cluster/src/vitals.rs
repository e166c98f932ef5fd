//! Collects and fetches the counters by which a rollout compares new nodes with old ones: calls, errors, latency and misses.

use crate::Running;
use predis_proto::node::{Reads, VitalsReply, VitalsRequest, node_client::NodeClient};
use predis_raft::MetaRaft;
use predis_resp::CommandId;
use predis_rollout::Vitals;
use predis_server::stats::BUCKETS;
use predis_shard::Shard;
use predis_types::NodeId;
use std::time::Duration;

/// The error codes that clients cause, which do not count against a node's health.
const CLIENT_ERRORS: [&str; 4] = ["MOVED", "CROSSSLOT", "WRONGTYPE", "EXECABORT"];

/// Returns this node's health counters: calls, errors, latency and misses.
pub fn collect(Running { server, serving }: &Running) -> VitalsReply {
    let stats = server.stats();
    let mut latency = vec![0; BUCKETS];
    for id in CommandId::ALL.iter().filter(|id| Shard::executes(**id)) {
        latency.iter_mut().zip(stats.latency(*id).buckets).for_each(|(sum, count)| *sum += count);
    }
    let rejected: u64 = CommandId::ALL.iter().map(|id| stats.command(*id).rejected).sum();
    let errors: u64 =
        stats.errors().iter().filter(|(code, _)| !CLIENT_ERRORS.contains(code)).map(|(_, count)| count).sum();
    let reads = serving.engine.memory.counters().into_iter().map(|(id, counters)| Reads {
        partition: id.0.into(),
        keys: counters.hits + counters.misses,
        misses: counters.misses,
    });
    VitalsReply {
        calls: stats.commands_processed() + rejected + stats.connections_rejected(),
        errors: errors + stats.connections_rejected(),
        latency,
        reads: reads.collect(),
    }
}

/// Fetches a node's counters, or only pings it if `is_probe` is set. Returns `None` if the call fails or times out.
pub async fn fetch(meta: &MetaRaft, node: NodeId, is_probe: bool, timeout: Duration) -> Option<Vitals> {
    let call = |channel| async move { NodeClient::new(channel).vitals(VitalsRequest { is_probe }).await };
    let VitalsReply { calls, errors, latency, reads } =
        meta.channels().call(&meta.address(node)?, timeout, call).await.ok()?;
    let reads =
        reads.into_iter().map(|counts| (counts.partition as u16, (counts.keys, counts.misses))).collect();
    Some(Vitals { calls, errors, latency, reads })
}
