//! Decides when a voter campaigns. This replaces openraft's election timer, and safety does not depend on it.
//!
//! - **Pre-Vote** (Ongaro's dissertation, section 9.6). A voter campaigns only once a majority would vote for it. Otherwise one
//!   that was paused or cut off would depose a healthy leader on its return.
//! - **Slow disks.** A member sends and answers no Raft message while it syncs its disk, and an election takes four syncs in a row.
//!   So each member extends its timeouts by the latency of its own disk. That also lets the members with fast disks win.
//! - **Backoff.** The timeout doubles with each campaign that elects no leader.

use super::{MetaRaft, quorum};
use crate::{
    transport::{CallError, decode, encode},
    types::{LogId, Metrics},
};
use openraft::{Instant as _, rt::WatchReceiver};
use predis_io::Pending;
use predis_proto::raft::{PreVoteRequest, raft_client::RaftClient};
use predis_types::{
    NodeId, Rng, SplitMix64,
    planted::{self, Bug},
};
use std::{sync::atomic::Ordering::SeqCst, time::Duration};
use tokio::time::{Instant, sleep_until};

/// How often the election timeout can double.
const MAX_DOUBLINGS: u32 = 3;

impl MetaRaft {
    /// Campaigns whenever a majority has lost its leader, until Raft stops.
    pub fn run_elections(&self) -> Pending<'_, ()> {
        Box::pin(async move {
            let mut server = self.raft.server_metrics();
            let mut rng = SplitMix64::new(self.election_seed);
            let mut campaigns = 0;
            loop {
                let metrics = server.borrow_and_update().clone();
                let voters: Vec<u64> = metrics.membership_config.voter_ids().collect();
                // A sole voter has nobody to ask or to disturb, and openraft elects it at once.
                self.raft.runtime_config().elect(voters.len() == 1);
                if metrics.vote.is_committed() || planted::active(Bug::ElectionsIgnoreDisks) {
                    campaigns = 0;
                }
                let may_campaign =
                    !metrics.state.is_leader() && voters.len() > 1 && voters.contains(&self.node().0);
                let spread_us =
                    (self.network.timing.election_max - self.network.timing.election_min).as_micros() as u64;
                let timeout =
                    self.network.timing.election_min + Duration::from_micros(rng.below(spread_us + 1));
                // The metrics also change with each heartbeat, which must not restart the wait.
                let changed = server.wait_until(|now| {
                    (now.vote, now.state, &now.membership_config)
                        != (metrics.vote, metrics.state, &metrics.membership_config)
                });
                tokio::select! {
                    biased;
                    changed = changed => if changed.is_err() {
                        return;
                    },
                    () = self.wait_until_electable(timeout * (1 << campaigns)), if may_campaign => {
                        campaigns = MAX_DOUBLINGS.min(campaigns + 1);
                        self.campaign(metrics.vote.leader_id().term).await;
                    }
                }
            }
        })
    }

    /// Waits until neither a leader nor an election has been active for `timeout`, and a Pre-Vote succeeds.
    async fn wait_until_electable(&self, timeout: Duration) {
        let due = || self.leader_expected_until() + timeout;
        let mut wake_at = Instant::now() + timeout;
        loop {
            sleep_until(wake_at).await;
            // This process was paused, so the leader's heartbeats may be waiting in its sockets.
            if wake_at.elapsed() > self.network.timing.election_min {
                tokio::time::sleep(self.network.timing.election_min).await;
            }
            if due() <= Instant::now() && self.wins_pre_vote().await && due() <= Instant::now() {
                return;
            }
            wake_at = due().max(Instant::now() + self.network.timing.heartbeat);
        }
    }

    /// Returns the time until which the silence of a leader, or of a candidate that this member has voted for, means nothing.
    fn leader_expected_until(&self) -> Instant {
        // openraft denies votes for `election_max` after a heartbeat.
        let loyal_until = self.last_leader_contact() + self.network.timing.election_max;
        let syncs = self.log.sync_timer();
        loyal_until.max(syncs.last_activity()) + syncs.allowance()
    }

    /// Returns true as soon as a majority agrees.
    async fn wins_pre_vote(&self) -> bool {
        let stored = self.raft.metrics().borrow_watched().membership_config.clone();
        stored.voter_ids().any(|voter| voter == self.node().0)
            && quorum::agrees(stored.membership(), self.node(), |node, _| self.request_pre_vote(node)).await
    }

    async fn request_pre_vote(&self, node: NodeId) -> bool {
        let Some(addr) = self.address(node) else { return false };
        let last_log_id = self.log.last_log_id().ok().and_then(|id| encode(&id).ok()).unwrap_or_default();
        let request = PreVoteRequest {
            cluster: self.network.cluster.to_string(),
            to: node.0,
            last_log_id: last_log_id.into(),
        };
        let call = |channel| async move { RaftClient::new(channel).pre_vote(request).await };
        match self.network.channels.call(&addr, self.network.timing.election_max, call).await {
            Ok(reply) => reply.is_granted,
            // A member of an older release decides in the election itself.
            Err(CallError::Failed { status, .. }) => status.code() == tonic::Code::Unimplemented,
            Err(_) => false,
        }
    }

    /// Returns true unless this member would deny the vote, expects to hear from a leader, or is one that a majority follows.
    pub(crate) fn grants_pre_vote(&self, request: &PreVoteRequest) -> bool {
        if let (Ok(theirs), Ok(own)) = (decode::<Option<LogId>>(&request.last_log_id), self.log.last_log_id())
            && theirs < own
        {
            return false;
        }
        let is_followed = self.leadership().is_me && self.has_majority();
        self.is_yielding.load(SeqCst) || !is_followed && self.leader_expected_until() <= Instant::now()
    }

    /// Returns true if this member leads, and a majority has acknowledged that within the last election timeout.
    pub fn has_majority(&self) -> bool {
        since_quorum_ack(&self.raft.metrics().borrow_watched())
            .is_some_and(|since| since < self.network.timing.election_max)
    }
}

/// Returns how long ago a majority last acknowledged this member as its leader, if it leads.
pub(super) fn since_quorum_ack(metrics: &Metrics) -> Option<Duration> {
    let acknowledged_at = metrics.last_quorum_acked?;
    // A sole voter is its own majority, and its metrics are not refreshed while it is idle.
    let is_sole_voter = metrics.membership_config.voter_ids().eq([metrics.id]);
    Some(if is_sole_voter { Duration::ZERO } else { acknowledged_at.elapsed() })
}
