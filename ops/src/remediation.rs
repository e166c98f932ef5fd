//! A rule's action as the call that `predis ctl` would make, so that it is checked and audited like any operator's.

use crate::{
    incidents::Incident,
    rules::{Action, Rule},
    snapshot::{Snapshot, answer},
};
use predis_client::AdminChannel;
use predis_proto::admin::{
    self, Mode, ModelStatus, Placement, cluster_client::ClusterClient, models_client::ModelsClient,
    rollouts_client::RolloutsClient, tenants_client::TenantsClient,
};
use std::pin::Pin;
use tonic::Status;

type Call = Pin<Box<dyn Future<Output = Result<(), Status>> + Send>>;

macro_rules! call {
    ($client:ident($channel:ident).$method:ident($request:expr)) => {{
        let request = $request;
        Box::pin(async move { answer($client::new($channel).$method(request)).await.map(drop) })
    }};
}

/// What is to be done in words, and the call, not made yet. `calls_per_read` is the cluster's.
pub(crate) fn plan(
    rule: &Rule,
    incident: &Incident,
    (Snapshot { status, models, .. }, calls_per_read): (&Snapshot, f64),
    channel: AdminChannel,
) -> Result<(String, Call), String> {
    let (name, factor) = (incident.subject.clone(), rule.factor.unwrap_or(2.0));
    let is_down = incident.cause == crate::causes::Cause::NodeDown;
    let node = status
        .nodes
        .iter()
        .find(|node| node.name == name && node.is_down() == is_down)
        .ok_or(format!("node {name} was removed or has changed state"));
    let tenant = status
        .tenants
        .iter()
        .find(|tenant| tenant.name == name)
        .ok_or(format!("tenant {name} does not exist"));
    let unchanged = admin::UpdateTenantRequest { name: name.clone(), ..Default::default() };
    Ok(match rule.action.ok_or("the rule has no action")? {
        Action::Drain => {
            let node = Some(node?)
                .filter(|node| node.mode() == Mode::Active)
                .ok_or("the node is not in active mode, so there is nothing to drain")?;
            let request =
                admin::SetModeRequest { node_id: node.id, mode: Mode::Draining.to_string(), force: false };
            (format!("drain {name}"), call!(ClusterClient(channel).set_mode(request)))
        }
        Action::Forget => {
            let request = admin::ForgetRequest { node_id: node?.id };
            (format!("forget {name}"), call!(ClusterClient(channel).forget(request)))
        }
        Action::LowerWeight => {
            let weight = (f64::from(node.clone()?.weight) / factor).ceil() as u32;
            let request = admin::SetWeightRequest { node_id: node?.id, weight };
            (
                format!("set the weight of {name} to {weight}"),
                call!(ClusterClient(channel).set_weight(request)),
            )
        }
        Action::RaiseBudget => {
            let has = tenant?
                .memory_bytes
                .ok_or("the tenant has no memory budget to raise: the nodes themselves are full")?;
            let bytes = (has as f64 * factor) as u64;
            let request = admin::UpdateTenantRequest { memory_bytes: Some(bytes), ..unchanged };
            (
                format!("raise the memory budget of {name} to {bytes} bytes"),
                call!(TenantsClient(channel).update(request)),
            )
        }
        Action::Throttle => {
            let reads = incident
                .series
                .get(&format!("tenant_reads/{name}"))
                .ok_or("the tenant's baseline read rate is unknown")?;
            let most = quota(tenant?, status, reads * calls_per_read * factor);
            let request = admin::UpdateTenantRequest { max_ops_per_second: Some(most), ..unchanged };
            let words = format!("limit {name} to {most} commands per second per node");
            (words, call!(TenantsClient(channel).update(request)))
        }
        Action::RollBackModel => {
            let model = models
                .iter()
                .find(|model| model.tenant == name && model.status() == ModelStatus::Production)
                .ok_or(format!("{name} has no model in production"))?;
            let request = admin::RollBackModelRequest {
                id: model.id.clone(),
                reason: "remediation".to_owned(),
                ..Default::default()
            };
            (format!("roll back the model of {name}"), call!(ModelsClient(channel).roll_back(request)))
        }
        Action::RollBackRollout => (
            "roll back the rollout".to_owned(),
            call!(RolloutsClient(channel).steer(admin::SteerRolloutRequest { order: "back".to_owned() })),
        ),
    })
}

/// One node's part of a tenant's calls a second, and no more than it may have already.
fn quota(tenant: &admin::Tenant, status: &admin::StatusReply, calls: f64) -> u64 {
    let serving = status.nodes.iter().filter(|node| node.primaries > 0).count();
    let nodes = if tenant.placement() == Placement::Spread { serving.max(1) } else { 1 };
    ((calls / nodes as f64).ceil() as u64).min(tenant.max_ops_per_second.unwrap_or(u64::MAX))
}

/// Takes or renews the right to act.
pub(crate) async fn hold(channel: &AdminChannel, token: &mut u64) -> Result<(), Status> {
    *token = answer(ClusterClient::new(channel.clone()).remediate(admin::RemediateRequest { token: *token }))
        .await?
        .token;
    Ok(())
}
