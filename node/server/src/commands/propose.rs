//! Changes to the cluster metadata on behalf of a client's command, such as CONFIG SET or ACL SETUSER.

use super::Request;
use crate::{error::Error, pipeline::dispatch};
use predis_access::lockout;
use predis_io::Pending;
use predis_meta::{Action, ClusterState, MetaCommand};
use predis_raft::ProposeError;
use std::sync::atomic::Ordering::Relaxed;

/// How many times a proposal is rebuilt and retried after it conflicts with a concurrent change.
const MAX_RETRIES: usize = 50;

type BuildAction<'a> = dyn Fn(&ClusterState) -> Result<Option<Action>, Error> + Sync + 'a;

impl Request<'_> {
    /// Commits the action that `build_action` derives from the current cluster metadata, then waits for the nodes to
    /// apply it. Returns false if `build_action` returns `None`, which means that there is nothing to change.
    ///
    /// `build_action` is called again, with newer metadata, for each retry.
    pub(super) async fn propose(
        &self,
        build_action: impl Fn(&ClusterState) -> Result<Option<Action>, Error> + Send + Sync,
    ) -> Result<bool, Error> {
        self.session.is_changing_metadata.store(true, Relaxed);
        let result = self.commit(&build_action).await;
        self.session.is_changing_metadata.store(false, Relaxed);
        result
    }

    /// This is boxed and not generic, so that it is compiled once and adds nothing to the future of every connection.
    fn commit<'a>(&'a self, build_action: &'a BuildAction<'a>) -> Pending<'a, Result<bool, Error>> {
        Box::pin(async move {
            let context = &self.server.context;
            // Changes of users conflict with each other, so this node's own take turns.
            let turn = self.server.proposal_lock.lock().await;
            let mut retries = 0..MAX_RETRIES;
            loop {
                let read = context.meta.read_after_election(context.propose_limit).await;
                let current = read.map_err(|error| self.failure(&error))?;
                let Some(action) = build_action(&current.state)? else { return Ok(false) };
                // Authorize against the metadata that was just read: the user may have been removed or demoted by a change
                // that this node has not applied yet.
                context.access.update(&current);
                let identity =
                    self.session.identity().as_ref().and_then(|identity| context.access.revalidate(identity));
                let identity = identity.ok_or(Error::NotAuthenticated)?;
                dispatch::authorize(&identity, self.spec, self.args).map_err(Error::NoPermission)?;
                let command = MetaCommand { at_ms: context.clock.wall_ms(), actor: identity.actor(), action };
                // Try the change on a copy first, so that an invalid change, or one that locks out every admin, never
                // reaches the Raft log.
                let mut next_state = ClusterState::clone(&current.state);
                next_state.apply(current.index + 1, &command).map_err(|rejected| self.failure(&rejected))?;
                lockout::check(&current.state, &next_state, command.at_ms, context.access.forces_auth())
                    .map_err(|reason| self.failure(&reason))?;
                match context.meta.propose(&command, context.propose_limit).await {
                    Ok(committed) => {
                        drop(turn);
                        self.server.wait_until_applied(committed.index).await;
                        return Ok(true);
                    }
                    // A concurrent change was committed first. Rebuild the action on top of that change instead of
                    // overwriting it.
                    Err(ProposeError::Rejected(conflict))
                        if conflict.may_retry() && retries.next().is_some() => {}
                    Err(error) => return Err(self.failure(&error)),
                }
            }
        })
    }

    /// Builds the error `ERR <COMMAND> failed - <reason>` for this request.
    pub(super) fn failure(&self, reason: &dyn std::fmt::Display) -> Error {
        Error::Raw(format!("ERR {} failed - {reason}", self.spec.name.replace('|', " ").to_uppercase()))
    }
}
