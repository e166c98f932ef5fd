//! What a node has counted, as the gate of a rollout compares it: how it is told, and asked for.

use crate::node::Running;
use predis_proto::node::{Reads, VitalsReply, VitalsRequest, node_client::NodeClient};
use predis_raft::MetaRaft;
use predis_resp::CommandId;
use predis_rollout::Vitals;
use predis_server::stats::BUCKETS;
use predis_shard::Shard;
use predis_types::NodeId;
use std::time::Duration;

/// Errors that say nothing against a node.
const CLIENTS_OWN: [&str; 4] = ["MOVED", "CROSSSLOT", "WRONGTYPE", "EXECABORT"];

/// This node's.
pub(crate) fn of(Running { server, serving }: &Running) -> VitalsReply {
    let (stats, mut latency) = (server.stats(), vec![0; BUCKETS]);
    for id in CommandId::ALL.iter().filter(|id| Shard::executes(**id)) {
        latency.iter_mut().zip(stats.latency(*id).buckets).for_each(|(sum, count)| *sum += count);
    }
    let rejected: u64 = CommandId::ALL.iter().map(|id| stats.command(*id).rejected).sum();
    let errors: u64 =
        stats.errors().iter().filter(|(code, _)| !CLIENTS_OWN.contains(code)).map(|(_, count)| count).sum();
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

/// Another's, if it answers in time.
pub(crate) async fn ask(meta: &MetaRaft, node: NodeId, is_probe: bool, limit: Duration) -> Option<Vitals> {
    let call = |channel| async move { NodeClient::new(channel).vitals(VitalsRequest { is_probe }).await };
    let VitalsReply { calls, errors, latency, reads } =
        meta.channels().call(&meta.address(node)?, limit, call).await.ok()?;
    let reads = reads.into_iter().map(|one| (one.partition as u16, (one.keys, one.misses))).collect();
    Some(Vitals { calls, errors, latency, reads })
}
