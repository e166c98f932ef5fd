//! Tests the links between members, including those that this member is not part of.

use super::MetaRaft;
use predis_io::Pending;
use predis_proto::raft::{TraceRequest, raft_client::RaftClient};
use predis_types::NodeId;

/// The maximum length of a route: to another member, and from there to a third one and back.
const MAX_HOPS: usize = 3;

impl MetaRaft {
    /// Returns true if this member can call the first member of `route`, that one the second, and so on.
    pub fn trace<'a>(&'a self, route: &'a [NodeId]) -> Pending<'a, bool> {
        Box::pin(async move {
            let Some((next, rest)) = route.split_first() else { return true };
            let Some(addr) = self.address(*next).filter(|_| route.len() <= MAX_HOPS) else { return false };
            let request = TraceRequest {
                cluster: self.network.cluster.to_string(),
                to: next.0,
                route: rest.iter().map(|node| node.0).collect(),
            };
            // A timeout drops the connection, so each hop waits longer than the next. Only the link that has failed then times out.
            let timeout =
                self.network.timing.connect + self.network.timing.reply_timeout * route.len() as u32;
            let call = |channel| async move { RaftClient::new(channel).trace(request).await };
            self.network.channels.call(&addr, timeout, call).await.is_ok_and(|reply| reply.is_complete)
        })
    }
}
