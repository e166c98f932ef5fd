//! Decides which trainer may act: an external `predis trainer`, or the one that is built into a standalone node.
//!
//! Each kind has a role of its own, so an external trainer of any release finds its lease free, and takes precedence as soon as
//! it has acquired it. The built-in trainer's lease ends with its holder's incarnation, so an idle node has nothing to renew.

use crate::{Action, ClusterState, RoleLease};
use predis_types::Replica;

/// The role of `predis trainer`.
pub const EXTERNAL_TRAINER_ROLE: &str = "trainer";

const BUILT_IN_ROLE: &str = "built-in-trainer";

/// The trainer that may act, with its lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ActiveTrainer<'a> {
    /// A `predis trainer` process.
    External(&'a RoleLease),
    /// The trainer within the lease's holder.
    BuiltIn(&'a RoleLease),
}

impl ClusterState {
    /// Returns the trainer that may act at this wall-clock time, if there is one.
    pub fn active_trainer(&self, now_ms: u64) -> Option<ActiveTrainer<'_>> {
        let external = self.roles.get(EXTERNAL_TRAINER_ROLE).filter(|lease| lease.until_ms > now_ms);
        let built_in = self.roles.get(BUILT_IN_ROLE).filter(|lease| self.is_live(lease.holder));
        external.map(ActiveTrainer::External).or(built_in.map(ActiveTrainer::BuiltIn))
    }

    /// Returns true if the trainer with this fencing token may change models. An external trainer may do so after its lease has
    /// expired, until another one acquires it.
    pub fn accepts_trainer(&self, token: u64, now_ms: u64) -> bool {
        self.roles.get(EXTERNAL_TRAINER_ROLE).is_some_and(|lease| lease.token == token)
            || matches!(self.active_trainer(now_ms), Some(ActiveTrainer::BuiltIn(lease)) if lease.token == token)
    }

    /// Returns the next change after which `node` holds the built-in trainer's lease if `is_wanted`, and otherwise does not.
    /// Returns `None` if that is already so.
    pub fn plan_built_in_trainer(&self, node: Replica, is_wanted: bool) -> Option<Action> {
        let role = BUILT_IN_ROLE.to_owned();
        match self.roles.get(BUILT_IN_ROLE).filter(|lease| self.is_live(lease.holder)) {
            None => is_wanted.then_some(Action::AcquireRole {
                role,
                holder: node,
                token: self.next_fencing_token,
                until_ms: u64::MAX,
            }),
            // A node releases its own lease if it does not want it, and that of another node if it does.
            Some(&RoleLease { holder, token, .. }) => {
                ((holder == node) != is_wanted).then_some(Action::ReleaseRole { role, holder, token })
            }
        }
    }
}
