//! How a client's command changes what the cluster agrees on.

use super::Request;
use crate::error::Error;
use predis_access::lockout;
use predis_meta::{Action, ClusterState, MetaCommand};
use predis_raft::ProposeError;

/// How often a change is decided anew because the state changed under it.
const ATTEMPTS: usize = 5;

impl Request<'_> {
    /// Has the cluster agree on what `decide` makes of the state as of now, and all nodes obey it; whether there was anything.
    pub(super) async fn agree(
        &self,
        decide: impl Fn(&ClusterState) -> Result<Option<Action>, Error>,
    ) -> Result<bool, Error> {
        let (context, mut attempts) = (&self.server.context, 0..ATTEMPTS);
        loop {
            let read = context.meta.read(context.propose_limit).await.map_err(|error| self.failed(&error))?;
            let Some(action) = decide(&read.state)? else { return Ok(false) };
            context.access.update(&read);
            let identity =
                self.session.identity().as_ref().and_then(|identity| context.access.still(identity));
            let identity =
                identity.filter(|identity| identity.role >= self.spec.role).ok_or(Error::NotAuthenticated)?;
            let command = MetaCommand { at_ms: context.clock.wall_ms(), actor: identity.actor(), action };
            let mut copy = ClusterState::clone(&read.state);
            copy.apply(read.index + 1, &command).map_err(|rejected| self.failed(&rejected))?;
            lockout::check(&read.state, &copy, command.at_ms, context.access.insists())
                .map_err(|rule| self.failed(&rule))?;
            match context.meta.propose(&command, context.propose_limit).await {
                Ok(agreed) => {
                    self.server.until_obeyed(agreed.index).await;
                    return Ok(true);
                }
                // Somebody else was faster: what they set stays.
                Err(ProposeError::Rejected(moved)) if moved.may_retry() && attempts.next().is_some() => {}
                Err(error) => return Err(self.failed(&error)),
            }
        }
    }

    pub(super) fn failed(&self, why: &dyn std::fmt::Display) -> Error {
        Error::Line(format!("ERR {} failed - {why}", self.spec.name.replace('|', " ").to_uppercase()))
    }
}
