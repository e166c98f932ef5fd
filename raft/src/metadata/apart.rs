//! What keeps a member apart from those of other generations of its cluster, and when it last heard of a leader.

use super::{MetaRaft, majority::GENERATION};
use crate::generation::Generation;
use predis_types::lock;
use tokio::{sync::RwLockReadGuard, time::Instant};
use tonic::{Request, Status};

impl MetaRaft {
    /// The generation of the cluster that this member is of.
    pub fn generation(&self) -> Generation {
        self.fence.own()
    }

    /// Refuses a call of somebody who is of another generation of the cluster.
    ///
    /// # Errors
    /// The refusal, which tells a caller that was given up so.
    pub fn admit<T>(&self, request: &Request<T>) -> Result<(), Status> {
        self.fence.admit(request.metadata(), self.is_settled())
    }

    /// [`MetaRaft::admit`] for what changes the log or the vote: this member's generation stays while the guard lives.
    pub(crate) async fn pass<T>(&self, request: &Request<T>) -> Result<RwLockReadGuard<'_, ()>, Status> {
        self.fence.pass(request.metadata(), self.is_settled()).await
    }

    /// Resolves once it is known that the cluster went on without this member, with the generation it is of by now.
    pub async fn given_up(&self) -> Generation {
        self.fence.passed_by().await
    }

    /// Whether this member's generation of the cluster has agreed on something, as far as is known here.
    pub(super) fn is_settled(&self) -> bool {
        let own = self.fence.own();
        let published = self.published.borrow();
        own.is_first() || published.state.config().get(GENERATION) == Some(&own.to_string())
    }

    /// Notes that a leader was heard of.
    pub(crate) fn hear(&self) {
        *lock(&self.heard) = Instant::now();
    }

    /// When a leader was last heard of, by this process.
    pub(super) fn heard(&self) -> Instant {
        *lock(&self.heard)
    }
}
