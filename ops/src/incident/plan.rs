//! Turns a rule's action into the exact change to make, given the cluster's state.

use super::{cause::Cause, record::Incident, rules::Action};
use crate::{series::Metric, snapshot::Snapshot};
use predis_proto::admin::{Mode, ModelStatus, Node, Placement, Tenant};
use std::fmt;

/// A change to the cluster. As text, it is a phrase such as "drain node-3".
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Plan {
    Drain { node_id: u64, node: String },
    Forget { node_id: u64, node: String },
    SetWeight { node_id: u64, node: String, weight: u32 },
    SetBudget { tenant: String, bytes: u64 },
    SetRateLimit { tenant: String, per_second: u64 },
    RollBackModel { tenant: String, model_id: String },
    RollBackRollout,
}

impl fmt::Display for Plan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Plan::Drain { node, .. } => write!(f, "drain {node}"),
            Plan::Forget { node, .. } => write!(f, "forget {node}"),
            Plan::SetWeight { node, weight, .. } => write!(f, "set the weight of {node} to {weight}"),
            Plan::SetBudget { tenant, bytes } => {
                write!(f, "raise the memory budget of {tenant} to {bytes} bytes")
            }
            Plan::SetRateLimit { tenant, per_second } => {
                write!(f, "limit {tenant} to {per_second} commands per second per node")
            }
            Plan::RollBackModel { tenant, .. } => write!(f, "roll back the model of {tenant}"),
            Plan::RollBackRollout => f.write_str("roll back the rollout"),
        }
    }
}

/// Why an action does not apply to the cluster as it is.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Obstacle {
    #[error("node {0} was removed or has changed state")]
    NodeChanged(String),
    #[error("the node is not in active mode, so there is nothing to drain")]
    NotActive,
    #[error("tenant {0} does not exist")]
    NoTenant(String),
    #[error("the tenant has no memory budget to raise: the nodes themselves are full")]
    NoBudget,
    #[error("the tenant's baseline read rate is unknown")]
    NoBaseline,
    #[error("{0} has no model in production")]
    NoModel(String),
}

/// What a plan is based on.
pub(super) struct Situation<'a> {
    pub(super) incident: &'a Incident,
    pub(super) snapshot: &'a Snapshot,
    /// The cluster's usual number of commands for each lookup. A burst is measured in lookups, but a quota counts commands.
    pub(super) commands_per_read: f64,
}

impl Situation<'_> {
    pub(super) fn plan(&self, action: Action, factor: f64) -> Result<Plan, Obstacle> {
        let name = self.incident.subject.clone();
        Ok(match action {
            Action::Drain => {
                let node = self.node()?;
                if node.mode() != Mode::Active {
                    return Err(Obstacle::NotActive);
                }
                Plan::Drain { node_id: node.id, node: name }
            }
            Action::Forget => Plan::Forget { node_id: self.node()?.id, node: name },
            Action::LowerWeight => {
                let node = self.node()?;
                let weight = (f64::from(node.weight) / factor).ceil() as u32;
                Plan::SetWeight { node_id: node.id, node: name, weight }
            }
            Action::RaiseBudget => {
                let budget = self.tenant()?.memory_bytes.ok_or(Obstacle::NoBudget)?;
                Plan::SetBudget { tenant: name, bytes: (budget as f64 * factor) as u64 }
            }
            Action::Throttle => {
                let reads = self
                    .incident
                    .baselines
                    .get(&Metric::TenantReads.of(&name))
                    .ok_or(Obstacle::NoBaseline)?;
                let per_second = self.rate_limit(self.tenant()?, reads * self.commands_per_read * factor);
                Plan::SetRateLimit { tenant: name, per_second }
            }
            Action::RollBackModel => {
                let mut models = self.snapshot.models.iter();
                let model =
                    models.find(|model| model.tenant == name && model.status() == ModelStatus::Production);
                let model_id = model.ok_or_else(|| Obstacle::NoModel(name.clone()))?.id.clone();
                Plan::RollBackModel { tenant: name, model_id }
            }
            Action::RollBackRollout => Plan::RollBackRollout,
        })
    }

    /// Returns the incident's node, if it is still down or up as the incident assumes.
    fn node(&self) -> Result<&Node, Obstacle> {
        let name = &self.incident.subject;
        let is_down = self.incident.cause == Cause::NodeDown;
        let node =
            self.snapshot.status.nodes.iter().find(|node| node.name == *name && node.is_down() == is_down);
        node.ok_or_else(|| Obstacle::NodeChanged(name.clone()))
    }

    fn tenant(&self) -> Result<&Tenant, Obstacle> {
        let name = &self.incident.subject;
        let tenant = self.snapshot.status.tenants.iter().find(|tenant| tenant.name == *name);
        tenant.ok_or_else(|| Obstacle::NoTenant(name.clone()))
    }

    /// Returns one node's share of a tenant's commands per second. An existing limit is never raised.
    fn rate_limit(&self, tenant: &Tenant, commands_per_second: f64) -> u64 {
        let serving = self.snapshot.status.nodes.iter().filter(|node| node.primaries > 0).count();
        let nodes = if tenant.placement() == Placement::Spread { serving.max(1) } else { 1 };
        ((commands_per_second / nodes as f64).ceil() as u64)
            .min(tenant.max_ops_per_second.unwrap_or(u64::MAX))
    }
}
