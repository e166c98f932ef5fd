//! Leadership transfer: a leader makes way for another when it is unreachable, is stopping, or has restarted.

use super::MetaRaft;
use crate::types::{Fatal, Raft, TypeConfig};
use openraft::{
    raft::{TransferLeaderRequest, VoteRequest},
    rt::WatchReceiver,
};
use predis_io::Pending;
use predis_proto::raft::{StandRequest, raft_client::RaftClient};
use predis_types::NodeId;
use std::{fmt::Display, sync::atomic::Ordering::SeqCst, time::Duration};

impl MetaRaft {
    /// Suspends this leader's heartbeats for up to `timeout`, so that the voters elect another. Returns true as soon as the
    /// leadership changes. Proposals and ReadIndex requests are rejected meanwhile, because they would act as heartbeats.
    pub fn yield_leadership(&self, timeout: Duration) -> Pending<'_, bool> {
        Box::pin(async move {
            let seen = self.leadership();
            let guard = YieldGuard::new(self, false);
            let changed = tokio::time::timeout(timeout, self.leadership_changed(seen)).await.is_ok();
            drop(guard);
            changed
        })
    }

    /// Asks a voter that has the whole log to start an election. Returns true if another member becomes the leader within
    /// `timeout`, plus one election timeout if there are more than three voters. Otherwise the voters elect one as after a
    /// leader's crash. Proposals are rejected meanwhile. `to` names the voter, if it must be a particular one.
    pub fn transfer_leadership(&self, to: Option<NodeId>, timeout: Duration) -> Pending<'_, bool> {
        Box::pin(async move {
            // Followers of earlier releases deny even a successor their votes for this long after they last heard from a leader (leader
            // stickiness). A yielding leader does not, so among three voters, it and its successor form a majority without waiting.
            let stickiness = (self.members().0.len() > 3).then_some(self.network.timing.election_max);
            let transfer = async {
                let seen = self.leadership();
                let _guard = YieldGuard::new(self, stickiness.is_none());
                if let Some(stickiness) = stickiness {
                    tokio::time::sleep(stickiness).await;
                }
                let successor = self.successor(to).await;
                if !self.request_campaign(successor, seen.term, timeout).await {
                    return false;
                }
                let mut now = seen;
                while now.leader.is_none_or(|leader| leader == self.node()) {
                    now = self.leadership_changed(now).await;
                }
                true
            };
            let timeout = timeout + stickiness.unwrap_or_default();
            self.leadership().is_me && tokio::time::timeout(timeout, transfer).await.unwrap_or(false)
        })
    }

    /// Waits until the `wanted` voter, or else any other, has this leader's whole log, and returns it.
    async fn successor(&self, wanted: Option<NodeId>) -> NodeId {
        let mut metrics = self.raft.metrics();
        loop {
            {
                let metrics = metrics.borrow_and_update();
                let mut voters = metrics.membership_config.membership().voter_ids();
                let replicated = metrics.replication.as_ref();
                let is_caught_up = |node: &u64| {
                    let matched = replicated.and_then(|replicated| replicated.get(node)).copied().flatten();
                    wanted.map_or(*node != self.node().0, |wanted| *node == wanted.0)
                        && matched.map(|id| id.index) >= metrics.last_log_index
                };
                if let Some(node) = voters.find(is_caught_up) {
                    return NodeId(node);
                }
            }
            if metrics.changed().await.is_err() {
                std::future::pending::<()>().await;
            }
        }
    }

    /// Asks a voter to start an election, like Raft's TimeoutNow. Returns true if the call succeeded.
    async fn request_campaign(&self, node: NodeId, term: u64, timeout: Duration) -> bool {
        let Some(addr) = self.address(node) else { return false };
        let request = StandRequest { cluster: self.network.cluster.to_string(), to: node.0, term };
        let call = self
            .network
            .channels
            .call(&addr, timeout, |channel| async move { RaftClient::new(channel).stand(request).await });
        call.await.is_ok()
    }

    /// Exempts a vote request from this leader's own stickiness while it is yielding. A candidate of an earlier
    /// release cannot claim that itself.
    pub(crate) fn authorize_transfer(&self, request: &mut VoteRequest<TypeConfig>) {
        if self.is_yielding.load(SeqCst) {
            request.leadership_transfer_from = Some(self.raft.metrics().borrow_watched().vote);
        }
    }

    /// Starts an election at the request of the leader of `term`, if this member still follows it. The vote requests name that leader,
    /// so its other followers grant them although they have just heard from it.
    pub(crate) async fn campaign_as_successor(&self, term: u64) {
        let leader_vote = self.raft.metrics().borrow_watched().vote;
        let request = TransferLeaderRequest::new(leader_vote, self.node().0, None);
        if leader_vote.is_committed() && leader_vote.leader_id().term == term {
            match self.raft.handle_transfer_leader(request).await {
                Ok(Ok(())) => {}
                Ok(Err(rejection)) => log_failed_campaign(&rejection),
                Err(fatal) => log_failed_campaign(&fatal),
            }
        }
    }

    /// Starts an election if this member is still in `term`.
    pub(super) async fn campaign(&self, term: u64) {
        if self.leadership().term == term
            && let Err(fatal) = self.raft.trigger().elect(false).await
        {
            log_failed_campaign(&fatal);
        }
    }
}

fn log_failed_campaign(error: &dyn Display) {
    tracing::debug!(%error, "this member cannot start an election");
}

/// Starts the election of a sole voter that was the leader before it restarted, without waiting for openraft's next tick.
pub(super) async fn campaign_after_restart(raft: &Raft) -> Result<(), Fatal> {
    if raft.with_raft_state(|state| state.membership_state.effective().voter_ids().count() == 1).await? {
        raft.trigger().elect(false).await?;
    }
    Ok(())
}

/// Suspends proposals, ReadIndex requests and optionally heartbeats until dropped, so they resume even if the task is cancelled.
struct YieldGuard<'a>(&'a MetaRaft);

impl YieldGuard<'_> {
    fn new(meta: &MetaRaft, send_heartbeats: bool) -> YieldGuard<'_> {
        meta.is_yielding.store(true, SeqCst);
        meta.raft.runtime_config().heartbeat(send_heartbeats);
        YieldGuard(meta)
    }
}

impl Drop for YieldGuard<'_> {
    fn drop(&mut self) {
        self.0.raft.runtime_config().heartbeat(true);
        self.0.is_yielding.store(false, SeqCst);
    }
}
