//! Version 8: the encoding of version 9, without the action `DropIndexes`. Golden files pin the bytes.

use super::chain::{Downgrade, Unsupported, Versioned};
use super::v7::V7;
use crate::{Action, ClusterState, MetaCommand, NewTenant};
use serde::{Deserialize, Serialize};

#[derive(Serialize, Deserialize)]
#[serde(transparent)]
pub(crate) struct V8<T>(pub(super) T);

impl Versioned for V8<ClusterState> {
    const VERSION: u32 = 8;
    type Previous = V7<ClusterState>;

    fn migrate(previous: V7<ClusterState>) -> Self {
        V8(previous.0)
    }
}

impl Downgrade for V8<ClusterState> {
    type Older = V7<ClusterState>;

    fn downgrade(&self) -> Result<V7<ClusterState>, Unsupported> {
        if self.0.nodes.values().any(|member| member.disk_failing) {
            return Err(Unsupported("that a node's disk is failing"));
        }
        if self.0.tenants.values().any(|tenant| tenant.full_cache) {
            return Err(Unsupported("that a tenant is a full cache"));
        }
        if self.0.tenants.values().any(|tenant| !tenant.settings.objective.is_default()) {
            return Err(Unsupported("a tenant's objective"));
        }
        if self.0.tenants.values().any(|tenant| !tenant.settings.cross_slot.is_default()) {
            return Err(Unsupported("a tenant's cross-slot setting"));
        }
        if self.0.models.values().any(|model| !model.source.is_empty()) {
            return Err(Unsupported("the source of a model"));
        }
        if !self.0.indexes.is_empty() {
            return Err(Unsupported("search indexes"));
        }
        if !self.0.acl_history.is_empty() || self.0.users.values().any(|user| user.acl.is_some()) {
            return Err(Unsupported("ACL rules"));
        }
        Ok(V7(self.0.clone()))
    }
}

impl Versioned for V8<MetaCommand> {
    const VERSION: u32 = 8;
    type Previous = V7<MetaCommand>;

    fn migrate(previous: V7<MetaCommand>) -> Self {
        V8(previous.0)
    }
}

impl Downgrade for V8<MetaCommand> {
    type Older = V7<MetaCommand>;

    fn downgrade(&self) -> Result<V7<MetaCommand>, Unsupported> {
        match &self.0.action {
            Action::Depose { .. } => Err(Unsupported("that a primary is deposed")),
            Action::SetIndex { .. } => Err(Unsupported("search indexes")),
            Action::ChangeUsers { .. } => Err(Unsupported("ACL rules")),
            Action::SetDiskFailing { .. } => Err(Unsupported("that a node's disk is failing")),
            Action::SetFullCache { .. } => Err(Unsupported("that a tenant is a full cache")),
            Action::AddModel { source, .. } if !source.is_empty() => {
                Err(Unsupported("the source of a model"))
            }
            Action::CreateTenant { tenant: NewTenant { settings, .. } }
            | Action::UpdateTenant { settings, .. }
                if !settings.objective.is_default() =>
            {
                Err(Unsupported("a tenant's objective"))
            }
            Action::CreateTenant { tenant: NewTenant { settings, .. } }
            | Action::UpdateTenant { settings, .. }
                if !settings.cross_slot.is_default() =>
            {
                Err(Unsupported("a tenant's cross-slot setting"))
            }
            _ => Ok(V7(self.0.clone())),
        }
    }
}
