//! Applies commands to the cluster metadata. The common steps are here, and each group of actions has a submodule.
//!
//! Every action is validated completely before it changes anything, so none fails half-way. To stay deterministic, no action
//! reads a clock, uses randomness or makes a placement decision.

mod cluster;
mod config;
mod in_sync;
mod indexes;
mod libraries;
mod members;
mod models;
mod placement;
mod roles;
mod tenants;
mod users;

use crate::{Action, AuditEntry, ClusterState, MetaCommand, Outcome, Rejected, audit, limits};
use predis_types::{
    Replica,
    planted::{self, Bug},
};

impl ClusterState {
    /// Applies the command at `index` of the replicated log.
    ///
    /// A rejected command changes nothing but the applied index, and is not audited. An index that was applied
    /// already is rejected and changes nothing at all.
    pub fn apply(&mut self, index: u64, command: &MetaCommand) -> Result<Outcome, Rejected> {
        if index <= self.applied_index {
            return Err(Rejected::AlreadyApplied { index, applied: self.applied_index });
        }
        self.applied_index = index;
        limits::actor(&command.actor)?;
        let subject = audit::subject(self, &command.action);
        let outcome = self.apply_action(command.at_ms, &command.action)?;
        if let Some(subject) = subject.filter(|_| !self.bug_skips_audit(&command.action)) {
            let action = command.action.name().to_owned();
            let entry =
                AuditEntry { index, at_ms: command.at_ms, actor: command.actor.clone(), action, subject };
            audit::record(&mut self.audit, entry);
        }
        Ok(outcome)
    }

    /// Advances the applied index to `index`, for log entries that carry no command.
    pub fn skip_to(&mut self, index: u64) {
        self.applied_index = self.applied_index.max(index);
    }

    fn apply_action(&mut self, at_ms: u64, action: &Action) -> Result<Outcome, Rejected> {
        if let Action::CreateCluster { info, founder, incarnation, tenant, placement, config, users } = action
        {
            return cluster::create(
                self,
                at_ms,
                info,
                founder,
                *incarnation,
                tenant,
                users,
                placement,
                config,
            );
        }
        if self.cluster.is_none() {
            return Err(Rejected::NoCluster);
        }
        match action {
            Action::CreateCluster { .. } => Err(Rejected::ClusterExists),
            Action::IssueNode { member } => members::issue(self, at_ms, member),
            Action::Boot { node, incarnation, addrs, zone, region, metadata_version } => {
                let replica = Replica { node: *node, incarnation: *incarnation };
                members::boot(self, at_ms, replica, *metadata_version, addrs, zone, region)
            }
            Action::NodeDown { node, incarnation } => members::down(self, at_ms, *node, *incarnation),
            Action::Stopping { node, incarnation } => members::announce_stop(self, *node, *incarnation),
            Action::Depose { node, incarnation } => members::depose(self, *node, *incarnation),
            Action::SetDiskFailing { node, incarnation, failing } => {
                members::set_disk_failing(self, *node, *incarnation, *failing)
            }
            Action::SetMode { node, mode } => members::set_mode(self, at_ms, *node, *mode),
            Action::RemoveNode { node } => members::remove(self, *node),
            Action::SetWeight { node, weight } => members::set_weight(self, at_ms, *node, *weight),
            Action::Place { changes } => placement::place(self, at_ms, changes),
            Action::ChangeInSync { changes } => in_sync::change(self, changes),
            Action::CreateTenant { tenant } => tenants::create(self, at_ms, tenant),
            Action::UpdateTenant { tenant, settings, expect } => {
                tenants::update(self, *tenant, settings, expect.as_ref())
            }
            Action::SetFullCache { tenant, full } => tenants::set_full_cache(self, *tenant, *full),
            Action::RemoveTenant { tenant, with_users } => tenants::remove(self, *tenant, *with_users),
            Action::CreateUser { user } => users::create(self, at_ms, user),
            Action::UpdateUser { name, role, enabled } => users::update(self, name, *role, *enabled),
            Action::RemoveUser { name } => users::remove(self, name),
            Action::AddToken { user, token, others_expire_at_ms } => {
                users::add_token(self, at_ms, user, token, *others_expire_at_ms)
            }
            Action::RevokeToken { user, id } => users::revoke_token(self, user, id),
            Action::ChangeUsers { expect, users, acl_history } => {
                users::change(self, *expect, users, acl_history.as_deref())
            }
            Action::SetConfig { key, value, expect } => config::set(self, key, value.as_deref(), expect),
            Action::AcquireRole { role, holder, token, until_ms } => {
                roles::acquire(self, at_ms, role, *holder, *token, *until_ms)
            }
            Action::ReleaseRole { role, holder, token } => roles::release(self, role, *holder, *token),
            Action::AddModel { id, tenant, document, source } => {
                models::add(self, at_ms, id, *tenant, document, source)
            }
            Action::TryModel { id, share, salt, ends_at_ms } => {
                models::start_experiment(self, at_ms, id, *share, *salt, *ends_at_ms)
            }
            Action::PromoteModel { id, reason } => models::promote(self, at_ms, id, reason),
            Action::RefuseModel { id, reason } => models::reject(self, at_ms, id, reason),
            Action::ChangeLibraries { tenant, version, texts } => {
                libraries::change(self, *tenant, *version, texts)
            }
            Action::SetIndex { tenant, name, definition, expect } => {
                indexes::set(self, *tenant, name, definition.as_deref(), expect.as_deref())
            }
            Action::DropIndexes { tenant } => {
                self.indexes.remove(tenant);
                Ok(Outcome::Done)
            }
            Action::RollBackModel { id, reason } => models::roll_back(self, at_ms, id, reason),
        }
    }

    /// A deliberate bug, enabled only to prove that tests detect divergence: nodes with even ids do not audit `SetConfig`.
    fn bug_skips_audit(&self, action: &Action) -> bool {
        planted::active(Bug::DivergentApply)
            && matches!(action, Action::SetConfig { .. })
            && self.local_node.is_some_and(|node| node.0 % 2 == 0)
    }
}
