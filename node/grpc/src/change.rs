//! Reads and changes the cluster metadata on behalf of admin API callers.
//!
//! ```text
//! linearizable read -> authorize again -> build the command -> validate it on a clone -> propose
//!         ^------------------ retry after a conflicting change ---------------------------'
//! ```
//! Each service supplies the function that builds its command.

use super::{Shared, codes, guard::Permit};
use predis_access::lockout;
use predis_cluster::Running;
use predis_meta::{Action, ClusterState, MetaCommand, Outcome, ROLE_RENEWAL_VERSION, RoleLease};
use predis_raft::{ProposeError, Published};
use predis_types::Replica;
use std::sync::Arc;
use tokio::sync::Mutex;
use tonic::Status;

/// The maximum number of attempts at a change that conflicts with concurrent changes.
const MAX_ATTEMPTS: usize = 5;

type Decide<'a> = dyn Fn(&ClusterState, u64) -> Result<Option<Action>, Status> + Sync + 'a;

/// The admin services' handle to the cluster metadata. Clones share one lock.
#[derive(Clone)]
pub(super) struct Admin {
    pub(super) shared: Shared,
    /// Serializes this node's admin changes, from the read until the proposal completes.
    change_lock: Arc<Mutex<()>>,
}

impl Admin {
    pub(super) fn new(shared: Shared) -> Admin {
        Admin { shared, change_lock: Arc::default() }
    }

    /// Returns the running node. Fails if it is not serving.
    pub(super) fn running(&self) -> Result<Arc<Running>, Status> {
        self.shared.status.running().ok_or_else(|| Status::unavailable("this node is not serving"))
    }

    /// Returns this node's id and run number, under which it holds leases for callers, as for a backup. Fails if it is down.
    pub(super) fn holder(&self, state: &ClusterState) -> Result<Replica, Status> {
        let node = self.shared.node;
        let member = state.node(node).filter(|member| member.is_up());
        let member = member.ok_or_else(|| Status::unavailable("this node is not up"))?;
        Ok(Replica { node, incarnation: member.incarnation })
    }

    /// Performs a linearizable read of the metadata, and checks that the caller is still authorized.
    pub(super) async fn read_for(&self, permit: &Permit) -> Result<Published, Status> {
        let read = self.shared.meta.read_after_election(self.shared.timeout).await;
        let published = read.map_err(|error| codes::from_error(&error))?;
        self.shared.access.update(&published);
        permit.revalidate(&self.shared.access)?;
        if published.state.cluster().is_none() {
            return Err(Status::unavailable("the cluster is still bootstrapping"));
        }
        debug_assert!(
            self.shared.access.version() >= published.index,
            "the caller must be authorized against metadata at least as new as the read"
        );
        Ok(published)
    }

    /// Commits the action that `decide` builds from the current metadata and the wall-clock time in milliseconds. `decide`
    /// returns `None` if nothing needs to change.
    ///
    /// Changes are serialized only on this node, so another member may commit one between the read and the proposal. Only
    /// compare-and-set actions detect that, and updates of users are not among them.
    pub(super) async fn change(
        &self,
        permit: &Permit,
        decide: impl Fn(&ClusterState, u64) -> Result<Option<Action>, Status> + Sync,
    ) -> Result<Outcome, Status> {
        self.commit(permit, &decide).await
    }

    /// The body of [`Admin::change`], which is compiled once for all its callers.
    async fn commit(&self, permit: &Permit, decide: &Decide<'_>) -> Result<Outcome, Status> {
        let _guard = self.change_lock.lock().await;
        let mut last_error = Status::aborted("the cluster metadata keeps changing: try again");
        for _ in 0..MAX_ATTEMPTS {
            let read = self.read_for(permit).await?;
            let at_ms = self.shared.clock.wall_ms();
            let Some(action) = decide(&read.state, at_ms)? else { return Ok(Outcome::Done) };
            let command = MetaCommand { at_ms, actor: permit.actor(), action };
            // Validate the command on a clone first, to keep commands that would be rejected out of the Raft log.
            let mut next_state = ClusterState::clone(&read.state);
            next_state
                .apply(read.index + 1, &command)
                .map_err(|rejected| codes::from_rejection(&rejected))?;
            lockout::check(&read.state, &next_state, at_ms, self.shared.access.forces_auth())
                .map_err(Status::failed_precondition)?;
            match self.shared.meta.propose(&command, self.shared.timeout).await {
                Ok(committed) => {
                    self.shared.access.update(&self.shared.meta.published());
                    return Ok(committed.outcome);
                }
                Err(ProposeError::Rejected(rejected)) if rejected.may_retry() => {
                    last_error = codes::from_rejection(&rejected);
                }
                Err(error) => return Err(codes::from_error(&error)),
            }
        }
        Err(last_error)
    }
}

/// Returns true if the cluster accepts a renewal of `lease`. Older releases require that its first node is still running.
pub(super) fn is_renewable(state: &ClusterState, lease: &RoleLease) -> bool {
    state.metadata_version() >= ROLE_RENEWAL_VERSION || state.is_live(lease.holder)
}

/// The duration of the lease on a role that only one process may have at a time, such as that of `predis trainer`.
const LEASE_MS: u64 = 30_000;

impl Admin {
    /// Acquires the lease on an exclusive role, or renews it if `token` holds it, through whichever node. Returns the fencing token.
    pub(super) async fn acquire_role(&self, permit: &Permit, role: &str, token: u64) -> Result<u64, Status> {
        let acquired = self.change(permit, |state, at_ms| {
            let current = state.roles().get(role);
            // A lease that ends too far in the future results from a clock jump, so this check ignores it.
            let plausible_expiry = at_ms + 1..at_ms + 2 * LEASE_MS;
            if let Some(lease) =
                current.filter(|lease| plausible_expiry.contains(&lease.until_ms) && lease.token != token)
            {
                let node = lease.holder.node;
                return Err(Status::failed_precondition(format!(
                    "another {role} is active through node {node}; its lease expires 30 s after it stops"
                )));
            }
            let renewed = current.filter(|lease| lease.token == token && is_renewable(state, lease));
            let (holder, token) = match renewed {
                Some(lease) => (lease.holder, token),
                None => (self.holder(state)?, state.next_fencing_token()),
            };
            let role = role.to_owned();
            let until_ms = at_ms.saturating_add(LEASE_MS);
            Ok(Some(Action::AcquireRole { role, holder, token, until_ms }))
        });
        match acquired.await? {
            Outcome::RoleHeld { token } => Ok(token),
            other => Err(Status::internal(format!("unexpected outcome {other:?}"))),
        }
    }
}
