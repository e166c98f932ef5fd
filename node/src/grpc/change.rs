//! How the admin API reads and changes what the cluster agrees on.
//!
//! ```text
//! read through a majority -> is the caller still somebody -> decide -> try on a copy -> propose
//!        ^-------------------- what was read had moved on ----------------------------'
//! ```
//! What a change wants is for the service that asks for it.

use super::{Shared, codes, guard::Permit};
use predis_access::lockout;
use predis_meta::{Action, ClusterState, MetaCommand, Outcome};
use predis_raft::{ProposeError, Published};
use predis_types::Replica;
use std::sync::Arc;
use tokio::sync::Mutex;
use tonic::Status;

/// How often a change is decided anew because the metadata changed under it.
const ATTEMPTS: usize = 5;

/// The part of a node that operators change the cluster through; clones share it.
#[derive(Clone)]
pub(super) struct Admin {
    pub(super) shared: Shared,
    /// Held while a change is decided and proposed.
    changing: Arc<Mutex<()>>,
}

impl Admin {
    pub(super) fn new(shared: Shared) -> Admin {
        Admin { shared, changing: Arc::default() }
    }

    /// This node as it holds roles.
    pub(super) fn holder(&self, state: &ClusterState) -> Result<Replica, Status> {
        let node = self.shared.node;
        let member = state.node(node).filter(|member| member.is_up());
        let member = member.ok_or_else(|| Status::unavailable("this node is not up"))?;
        Ok(Replica { node, incarnation: member.incarnation })
    }

    /// The state as of now, for a caller that is still somebody by it.
    pub(super) async fn read_for(&self, permit: &Permit) -> Result<Published, Status> {
        let published =
            self.shared.meta.read(self.shared.limit).await.map_err(|error| codes::status(&error))?;
        self.shared.access.update(&published);
        permit.renewed(&self.shared.access)?;
        if published.state.cluster().is_none() {
            return Err(Status::unavailable("the cluster is still bootstrapping"));
        }
        Ok(published)
    }

    /// Has the cluster agree on what `decide` makes of the state as of now and the time in milliseconds; `None`
    /// when all is as wanted.
    ///
    /// Changes that are asked for here are made one after the other. The metadata has no version of a tenant's
    /// settings or of a user to compare with, so another member may slip one in between the reading and the
    /// proposing.
    pub(super) async fn change(
        &self,
        permit: &Permit,
        decide: impl Fn(&ClusterState, u64) -> Result<Option<Action>, Status>,
    ) -> Result<Outcome, Status> {
        let _alone = self.changing.lock().await;
        let mut last = Status::aborted("the cluster metadata keeps changing: try again");
        for _ in 0..ATTEMPTS {
            let read = self.read_for(permit).await?;
            let at_ms = self.shared.clock.wall_ms();
            let Some(action) = decide(&read.state, at_ms)? else { return Ok(Outcome::Done) };
            let command = MetaCommand { at_ms, actor: permit.actor(), action };
            // Tried on a copy first: what the metadata would refuse need not be written to the log.
            let mut copy = ClusterState::clone(&read.state);
            copy.apply(read.index + 1, &command).map_err(|rejected| codes::refused(&rejected))?;
            lockout::check(&read.state, &copy, at_ms, self.shared.access.forces_auth())
                .map_err(Status::failed_precondition)?;
            match self.shared.meta.propose(&command, self.shared.limit).await {
                Ok(agreed) => {
                    self.shared.access.update(&self.shared.meta.published());
                    return Ok(agreed.outcome);
                }
                Err(ProposeError::Rejected(rejected)) if rejected.may_retry() => {
                    last = codes::refused(&rejected);
                }
                Err(error) => return Err(codes::status(&error)),
            }
        }
        Err(last)
    }
}

/// For how long a role is given, in milliseconds.
const LEASE_MS: u64 = 30_000;

impl Admin {
    /// Takes a role, or renews it by its token; the token.
    pub(super) async fn hold_role(&self, permit: &Permit, role: &str, token: u64) -> Result<u64, Status> {
        let taken = self.change(permit, |state, at_ms| {
            let (held, holder) = (state.roles().get(role), self.holder(state)?);
            // A right that lasts much longer than any is given for was given by a clock that jumped.
            let lasts = at_ms + 1..at_ms + 2 * LEASE_MS;
            if let Some(lease) = held.filter(|lease| lasts.contains(&lease.until_ms) && lease.token != token)
            {
                let node = lease.holder.node;
                return Err(Status::failed_precondition(format!(
                    "another {role} is active through node {node}; its lease expires 30 s after it stops"
                )));
            }
            let is_renewed = held.is_some_and(|lease| (lease.token, lease.holder) == (token, holder));
            let token = if is_renewed { token } else { state.next_fencing_token() };
            let (role, until_ms) = (role.to_owned(), at_ms.saturating_add(LEASE_MS));
            Ok(Some(Action::AcquireRole { role, holder, token, until_ms }))
        });
        match taken.await? {
            Outcome::RoleHeld { token } => Ok(token),
            other => Err(Status::internal(format!("unexpected outcome {other:?}"))),
        }
    }
}
