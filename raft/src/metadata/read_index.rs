//! The leader's side of ReadIndex (Ongaro's dissertation, section 6.4).
//!
//! openraft has one heartbeat in flight to each member, so its own round would first wait for the periodic one. Between regions
//! that doubles the time of every lease renewal. This round sends its heartbeats at once.

use super::{LeaderResult, MetaRaft, quorum};
use crate::error::ProposeError;
use futures_util::TryFutureExt;
use openraft::BasicNode;
use predis_types::NodeId;
use std::sync::atomic::Ordering::SeqCst;

impl MetaRaft {
    /// Returns the index that a linearizable read must see, if a majority confirms that this member is the leader.
    pub(crate) async fn read_index_locally(&self) -> Result<LeaderResult<u64>, ProposeError> {
        if self.is_yielding.load(SeqCst) {
            return Ok(LeaderResult::NotLeader(None));
        }
        // The metrics may lag behind a commit that a proposer has already seen, so this asks Raft's own task.
        let state = self.raft.with_raft_state(|state| {
            let membership = state.membership_state.effective().membership().clone();
            (state.server_state.is_leader(), *state.vote_ref(), state.local_committed().copied(), membership)
        });
        let (is_leader, vote, committed, membership) = state.await.map_err(ProposeError::from_fatal)?;
        if !is_leader {
            return Ok(LeaderResult::NotLeader(self.leadership().leader.map(|leader| leader.0)));
        }
        // Until it has committed an entry of its own, a new leader does not know how much of its log is committed.
        let read = match committed.filter(|id| id.leader_id == *vote.leader_id()) {
            Some(committed) => Some(committed),
            None => self.log.last_log_id().map_err(|error| ProposeError::Unavailable(error.to_string()))?,
        };
        let accepts_leader = |target: NodeId, node: &BasicNode| {
            let link = self.network.link(target.0, node);
            // The calls are tasks, so that those that the majority does not need still end normally.
            tokio::spawn(async move { link.accepts_leader(vote).await }).unwrap_or_else(|_| false)
        };
        if !quorum::agrees(&membership, self.node(), accepts_leader).await {
            return Err(ProposeError::Unavailable("a majority of the voters does not respond".into()));
        }
        Ok(LeaderResult::Done(read.map_or(0, |id| id.index)))
    }
}
