//! Rejects calls between members that a recovery from a lost majority has separated, and tracks the last contact with a leader.

use super::{MetaRaft, majority::GENERATION};
use crate::generation::Generation;
use predis_io::Pending;
use predis_types::{NodeId, lock};
use std::time::Duration;
use tokio::{sync::RwLockReadGuard, time::Instant};
use tonic::{Request, Status};

/// The last message from a leader.
pub(super) struct LeaderContact {
    pub(super) leader: Option<NodeId>,
    pub(super) at: Instant,
}

impl MetaRaft {
    /// Returns this member's generation, which changes each time that the cluster recovers from a lost Raft majority.
    pub fn generation(&self) -> Generation {
        self.fence.own()
    }

    /// Checks that the caller has this member's generation, which means that no recovery from a lost majority has separated them.
    ///
    /// # Errors
    /// Returns the status to reply with, from which a caller can learn that a majority recovery excluded it.
    pub fn check_generation<T>(&self, request: &Request<T>) -> Result<(), Status> {
        self.fence.check(request.metadata(), self.is_generation_committed())
    }

    /// Like [`MetaRaft::check_generation`], for calls that change the log or the vote. While the returned guard is held, this
    /// member cannot join a majority recovery, so the result of the check stays valid.
    pub(crate) async fn check_and_pin_generation<T>(
        &self,
        request: &Request<T>,
    ) -> Result<RwLockReadGuard<'_, ()>, Status> {
        self.fence.check_and_pin(request.metadata(), self.is_generation_committed()).await
    }

    /// Waits until this member learns that the cluster recovered from a lost majority without it. Returns that recovery's id.
    pub fn wait_until_excluded(&self) -> Pending<'_, Generation> {
        Box::pin(async move { self.fence.wait_until_excluded().await })
    }

    /// Returns true if this member has applied the log entry that records its latest majority recovery, or has never joined one.
    pub(super) fn is_generation_committed(&self) -> bool {
        let own = self.fence.own();
        let published = self.network.published.borrow();
        own.is_first() || published.state.config().get(GENERATION) == Some(&own.to_string())
    }

    /// Records that this member has just heard from `leader`.
    pub(crate) fn record_leader_contact(&self, leader: NodeId) {
        *lock(&self.last_leader_contact) = LeaderContact { leader: Some(leader), at: Instant::now() };
    }

    /// Returns when this member last heard from a leader, or when it started if it has heard from none.
    pub(super) fn last_leader_contact(&self) -> Instant {
        lock(&self.last_leader_contact).at
    }

    /// Returns the last other leader from which this member has heard, and how long ago that was.
    pub fn last_followed(&self) -> Option<(NodeId, Duration)> {
        let contact = lock(&self.last_leader_contact);
        Some((contact.leader?, contact.at.elapsed()))
    }
}
