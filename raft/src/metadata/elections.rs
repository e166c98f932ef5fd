//! Pre-Vote (Ongaro's dissertation, section 9.6): a voter campaigns only once a majority has lost its leader too.
//!
//! Without it, a voter in a region that is cut off raises its term with every futile election, and deposes the leader when the
//! link heals. An election over long links outlasts the leases, so that would interrupt the regions that were healthy. openraft
//! has no Pre-Vote, so this module switches its election timer off and on. Safety does not depend on it.

use super::MetaRaft;
use crate::transport::CallError;
use futures_util::{StreamExt, stream::FuturesUnordered};
use predis_io::Pending;
use predis_proto::raft::{PreVoteRequest, raft_client::RaftClient};
use predis_types::NodeId;
use std::{collections::BTreeSet, sync::atomic::Ordering::SeqCst, time::Duration};

/// How often a member of a cluster in one region checks whether that is still so.
const REGIONS_INTERVAL: Duration = Duration::from_secs(3);

impl MetaRaft {
    /// Allows elections only after a successful Pre-Vote, from the time when the cluster spans several regions. Never returns.
    pub fn guard_elections(&self) -> Pending<'_, ()> {
        Box::pin(async move {
            while !self.published().state.spans_regions() {
                tokio::time::sleep(REGIONS_INTERVAL).await;
            }
            loop {
                // The election timer runs for at least `election_min` longer, so a Pre-Vote that succeeds delays nothing.
                let may_campaign = !self.leadership().is_me
                    && self.last_leader_contact().elapsed() >= self.timing.election_max
                    && self.wins_pre_vote().await;
                self.raft.runtime_config().elect(may_campaign);
                tokio::time::sleep(self.timing.heartbeat).await;
            }
        })
    }

    /// Returns true as soon as a majority agrees. During joint consensus, that takes both the old and the new voters.
    async fn wins_pre_vote(&self) -> bool {
        let configs = self.raft.metrics().borrow().membership_config.membership().get_joint_config().clone();
        let (mut others, _) = self.members();
        if !others.remove(&self.node) {
            return false;
        }
        let mut replies: FuturesUnordered<_> = others
            .into_iter()
            .map(|node| async move { self.request_pre_vote(node).await.then_some(node.0) })
            .collect();
        let mut granted = BTreeSet::from([self.node.0]);
        while !configs.iter().all(|voters| 2 * voters.intersection(&granted).count() > voters.len()) {
            let Some(reply) = replies.next().await else { return false };
            granted.extend(reply);
        }
        true
    }

    async fn request_pre_vote(&self, node: NodeId) -> bool {
        let Some(addr) = self.address(node) else { return false };
        let request = PreVoteRequest { cluster: self.cluster.to_string(), to: node.0 };
        let call = |channel| async move { RaftClient::new(channel).pre_vote(request).await };
        // This is the timeout of a real vote, so Pre-Vote works on every link on which an election does.
        match self.channels.call(&addr, self.timing.election_min, call).await {
            Ok(reply) => reply.is_granted,
            // A member of an older release decides in the election itself.
            Err(CallError::Failed { status, .. }) => status.code() == tonic::Code::Unimplemented,
            Err(_) => false,
        }
    }

    /// Returns true unless this member follows a leader, or is one that a majority follows.
    pub(crate) fn grants_pre_vote(&self) -> bool {
        if !self.leadership().is_me {
            return self.last_leader_contact().elapsed() >= self.timing.election_min;
        }
        self.is_yielding.load(SeqCst) || !self.has_majority()
    }

    /// Returns true if this member leads, and a majority has acknowledged that within the last election timeout.
    pub fn has_majority(&self) -> bool {
        let since_ack_ms = self.raft.metrics().borrow().millis_since_quorum_ack;
        since_ack_ms.is_some_and(|ms| Duration::from_millis(ms) < self.timing.election_max)
    }
}
