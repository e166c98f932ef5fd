//! A leader that gives way to another one: because it is not reached, because it stops, or because it was away.

use super::MetaRaft;
use crate::types::Raft;
use openraft::error::Fatal;
use predis_proto::raft::{StandRequest, raft_client::RaftClient};
use predis_types::NodeId;
use std::{sync::atomic::Ordering::SeqCst, time::Duration};

impl MetaRaft {
    /// Has this leader say nothing for so long, so that the voters elect another one; ends early when it hears of one.
    /// Whether it did. Meanwhile it takes no proposals and confirms nothing: that would tell the voters that it is still
    /// there.
    pub async fn let_others_lead(&self, limit: Duration) -> bool {
        let seen = self.leadership();
        let silence = Silence::begin(self, false);
        let changed = tokio::time::timeout(limit, self.leadership_changed(seen)).await.is_ok();
        drop(silence);
        changed
    }

    /// Has a voter elected in this leader's place, one that has all of its log, and waits until it leads. Whether one
    /// does within `limit`, or an election time later where more than three vote: else the voters elect one as after a
    /// leader's death. Nothing can be proposed meanwhile.
    pub async fn pass_leadership_on(&self, limit: Duration) -> bool {
        // Voters stand by a leader for that long after they last heard it. It does not do so itself, so of three the two
        // that know are enough.
        let stood_by = (self.members().0.len() > 3)
            .then(|| Duration::from_millis(self.raft.config().election_timeout_max));
        let passed = async {
            let seen = self.leadership();
            let _silence = Silence::begin(self, stood_by.is_none());
            if let Some(stood_by) = stood_by {
                tokio::time::sleep(stood_by).await;
            }
            let successor = self.successor().await;
            if !self.have_stand(successor, seen.term, limit).await {
                return false;
            }
            let mut now = seen;
            while now.leader.is_none_or(|leader| leader == self.node) {
                now = self.leadership_changed(now).await;
            }
            true
        };
        let limit = limit + stood_by.unwrap_or_default();
        self.leadership().is_me && tokio::time::timeout(limit, passed).await.unwrap_or(false)
    }

    /// Waits for a voter that has as much of the log as this leader.
    async fn successor(&self) -> NodeId {
        let mut metrics = self.raft.metrics();
        loop {
            {
                let metrics = metrics.borrow_and_update();
                let mut voters = metrics.membership_config.membership().voter_ids();
                let replicated = metrics.replication.as_ref();
                let has_all = |node: &u64| {
                    let known = replicated.and_then(|replicated| replicated.get(node)).copied().flatten();
                    *node != self.node.0 && known.map(|id| id.index) >= metrics.last_log_index
                };
                if let Some(node) = voters.find(has_all) {
                    return NodeId(node);
                }
            }
            if metrics.changed().await.is_err() {
                std::future::pending::<()>().await;
            }
        }
    }

    /// Whether a voter was told to stand for election.
    async fn have_stand(&self, node: NodeId, term: u64, limit: Duration) -> bool {
        let Some(addr) = self.address(node) else { return false };
        let request = StandRequest { cluster: self.cluster.to_string(), to: node.0, term };
        let called = self
            .channels
            .call(&addr, limit, |channel| async move { RaftClient::new(channel).stand(request).await });
        called.await.is_ok()
    }

    /// Stands for election, if it still knows no later term than this.
    pub(crate) async fn stand(&self, term: u64) {
        if self.leadership().term == term
            && let Err(error) = self.raft.trigger().elect().await
        {
            tracing::debug!(%error, "this member cannot start an election");
        }
    }
}

/// Has a member that led before it was started stand for election again: at once if it votes alone, otherwise after
/// `stood_by`, as long as voters stand by a leader. By then it has heard the one that they may have elected meanwhile.
/// Standing against that one it would lose, for what it missed; and the library has one that lost so wait for longer when
/// the next leader dies.
pub(super) async fn return_to_office(raft: &Raft, stood_by: Duration) -> Result<(), Fatal<u64>> {
    if raft.with_raft_state(|state| state.membership_state.effective().voter_ids().count() == 1).await? {
        return raft.trigger().elect().await;
    }
    raft.runtime_config().elect(false);
    let raft = raft.clone();
    tokio::spawn(async move {
        tokio::time::sleep(stood_by).await;
        raft.runtime_config().elect(true);
    });
    Ok(())
}

/// No proposals and majority rounds while it lives, and perhaps no heartbeats, whoever stops waiting for what.
struct Silence<'a>(&'a MetaRaft);

impl Silence<'_> {
    fn begin(meta: &MetaRaft, heartbeats: bool) -> Silence<'_> {
        meta.silent.store(true, SeqCst);
        meta.raft.runtime_config().heartbeat(heartbeats);
        Silence(meta)
    }
}

impl Drop for Silence<'_> {
    fn drop(&mut self) {
        self.0.raft.runtime_config().heartbeat(true);
        self.0.silent.store(false, SeqCst);
    }
}
