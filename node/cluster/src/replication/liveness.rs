//! Asks the Raft leader which members are alive. It grants their leases, so it also knows about those that this node cannot
//! reach.

use crate::supervisor::LeaseManager;
use predis_io::Pending;
use predis_proto::node::{HeardReply, HeardRequest, node_client::NodeClient};
use predis_raft::MetaRaft;
use predis_types::{Incarnation, NodeId, Replica};
use std::{collections::BTreeSet, time::Duration};

/// The timeout for the leader's reply, on a local network.
const REPLY_TIMEOUT: Duration = Duration::from_millis(200);

/// Returns the nodes that have recently renewed their leases with the leader. The set is empty if no leader replies.
pub fn live_members<'a>(
    meta: &'a MetaRaft,
    lease_manager: &'a LeaseManager,
    round_trip: Duration,
) -> Pending<'a, BTreeSet<Replica>> {
    Box::pin(async move {
        let leadership = meta.leadership();
        if leadership.is_me {
            return lease_manager.alive();
        }
        let Some(addr) = leadership.leader.and_then(|leader| meta.address(leader)) else {
            return BTreeSet::new();
        };
        let timeout = REPLY_TIMEOUT + 4 * round_trip;
        let call = meta.channels().call(&addr, timeout, |channel| async move {
            NodeClient::new(channel).heard(HeardRequest {}).await
        });
        let HeardReply { members, .. } = call.await.unwrap_or_default();
        let alive = members.into_iter().filter(|member| member.alive > 0);
        alive
            .map(|member| Replica { node: NodeId(member.node_id), incarnation: Incarnation(member.alive) })
            .collect()
    })
}
