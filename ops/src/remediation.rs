//! A rule's action as the call that `predis ctl` would make, so that it is checked and audited like any operator's.

use crate::{
    incidents::Incident,
    rules::{Action, Rule},
    snapshot::{Snapshot, answer},
};
use predis_client::AdminChannel;
use predis_proto::admin::{
    self, cluster_client::ClusterClient, models_client::ModelsClient, rollouts_client::RolloutsClient,
    tenants_client::TenantsClient,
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
        .find(|node| node.name == name && (node.status == "down") == is_down)
        .ok_or(format!("{name} is not as it was"));
    let tenant =
        status.tenants.iter().find(|tenant| tenant.name == name).ok_or(format!("there is no tenant {name}"));
    let update = admin::UpdateTenantRequest { name: name.clone(), ..Default::default() };
    Ok(match rule.action.ok_or("the rule has no action")? {
        Action::Drain => (
            format!("drain {name}"),
            call!(ClusterClient(channel).set_mode(admin::SetModeRequest {
                node_id: node?.id,
                mode: "draining".to_owned(),
                force: false
            })),
        ),
        Action::Forget => (
            format!("forget {name}"),
            call!(ClusterClient(channel).forget(admin::ForgetRequest { node_id: node?.id })),
        ),
        Action::LowerWeight => {
            let (node_id, weight) =
                node.map(|node| (node.id, (f64::from(node.weight) / factor).ceil() as u32))?;
            (
                format!("give {name} the weight {weight}"),
                call!(ClusterClient(channel).set_weight(admin::SetWeightRequest { node_id, weight })),
            )
        }
        Action::RaiseBudget => {
            let bytes =
                (tenant?.memory_bytes.ok_or(format!("{name} has no budget of its own: the nodes are full"))?
                    as f64
                    * factor) as u64;
            (
                format!("give {name} {bytes} bytes"),
                call!(
                    TenantsClient(channel)
                        .update(admin::UpdateTenantRequest { memory_bytes: Some(bytes), ..update })
                ),
            )
        }
        Action::Throttle => {
            // A quota holds for each node.
            let usual =
                incident.series.get(&format!("tenant_reads/{name}")).ok_or("its usual rate is not known")?
                    * calls_per_read;
            let nodes = tenant.map(|tenant| {
                if tenant.placement == "spread" {
                    status.nodes.iter().filter(|node| node.primaries > 0).count()
                } else {
                    1
                }
            })?;
            let most = (usual * factor / nodes.max(1) as f64).ceil() as u64;
            (
                format!("hold {name} to {most} calls a second on each node"),
                call!(
                    TenantsClient(channel)
                        .update(admin::UpdateTenantRequest { max_ops_per_second: Some(most), ..update })
                ),
            )
        }
        Action::RollBackModel => {
            let model = models
                .iter()
                .find(|model| model.tenant == name && model.status == "production")
                .ok_or(format!("{name} has no model in production"))?;
            let request = admin::RollBackModelRequest {
                id: model.id.clone(),
                reason: "remediation".to_owned(),
                ..Default::default()
            };
            (format!("roll back the model of {name}"), call!(ModelsClient(channel).roll_back(request)))
        }
        Action::RollBackRollout => (
            "send the rollout back".to_owned(),
            call!(RolloutsClient(channel).steer(admin::SteerRolloutRequest { order: "back".to_owned() })),
        ),
    })
}

/// Takes or renews the right to act.
pub(crate) async fn hold(channel: &AdminChannel, token: &mut u64) -> Result<(), Status> {
    *token = answer(ClusterClient::new(channel.clone()).remediate(admin::RemediateRequest { token: *token }))
        .await?
        .token;
    Ok(())
}
