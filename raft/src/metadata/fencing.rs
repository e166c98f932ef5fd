//! Rejects calls from other generations of the cluster, and records when this member last heard from a leader.

use super::{MetaRaft, majority::GENERATION};
use crate::generation::Generation;
use predis_types::lock;
use tokio::{sync::RwLockReadGuard, time::Instant};
use tonic::{Request, Status};

impl MetaRaft {
    /// Returns the cluster generation that this member belongs to.
    pub fn generation(&self) -> Generation {
        self.fence.own()
    }

    /// Checks that the caller belongs to this member's generation.
    ///
    /// # Errors
    /// Returns the status to reply with, from which a caller can learn that a majority recovery excluded it.
    pub fn check_generation<T>(&self, request: &Request<T>) -> Result<(), Status> {
        self.fence.check(request.metadata(), self.is_generation_committed())
    }

    /// Like [`MetaRaft::check_generation`], for calls that change the log or the vote. This member's generation cannot change
    /// while the guard is held.
    pub(crate) async fn check_and_pin_generation<T>(
        &self,
        request: &Request<T>,
    ) -> Result<RwLockReadGuard<'_, ()>, Status> {
        self.fence.check_and_pin(request.metadata(), self.is_generation_committed()).await
    }

    /// Waits until this member learns that a majority recovery excluded it, and returns the cluster's new generation.
    pub async fn wait_until_excluded(&self) -> Generation {
        self.fence.wait_until_excluded().await
    }

    /// Returns true if this member has applied the entry that records its generation. The first generation needs no entry.
    pub(super) fn is_generation_committed(&self) -> bool {
        let own = self.fence.own();
        let published = self.published.borrow();
        own.is_first() || published.state.config().get(GENERATION) == Some(&own.to_string())
    }

    /// Records that this member has just heard from a leader.
    pub(crate) fn record_leader_contact(&self) {
        *lock(&self.last_leader_contact) = Instant::now();
    }

    /// Returns when this member last heard from a leader, or when it started if it has heard from none.
    pub(super) fn last_leader_contact(&self) -> Instant {
        *lock(&self.last_leader_contact)
    }
}
