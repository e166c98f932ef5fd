//! Who is alive, though this node may not hear of them: the leader knows, of whom they get their leases.

use crate::supervisor::Desk;
use predis_proto::node::{HeardReply, HeardRequest, node_client::NodeClient};
use predis_raft::MetaRaft;
use predis_types::{Incarnation, NodeId, Replica};
use std::{collections::BTreeSet, time::Duration};

/// How long the leader is waited for, besides round trips.
const LIMIT: Duration = Duration::from_millis(200);

/// Those of whom the leader has heard lately; nobody when it does not say.
pub async fn alive(meta: &MetaRaft, desk: &Desk, round_trip: Duration) -> BTreeSet<Replica> {
    let leadership = meta.leadership();
    if leadership.is_me {
        return desk.alive();
    }
    let Some(addr) = leadership.leader.and_then(|leader| meta.address(leader)) else {
        return BTreeSet::new();
    };
    let limit = LIMIT + 4 * round_trip;
    let asked = meta
        .channels()
        .call(&addr, limit, |channel| async move { NodeClient::new(channel).heard(HeardRequest {}).await });
    let HeardReply { members, .. } = asked.await.unwrap_or_default();
    let alive = members.into_iter().filter(|member| member.alive > 0);
    alive
        .map(|member| Replica { node: NodeId(member.node_id), incarnation: Incarnation(member.alive) })
        .collect()
}
