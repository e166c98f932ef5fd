//! The admin API's `Tenants` service.

use super::{change::Admin, guard::Permit, view};
use predis_meta::{
    Ack, Action, ClusterState, CrossSlot, NewTenant, Outcome, Tenant, TenantObjective, TenantPlacement,
    TenantSettings,
};
use predis_policy::PolicyKind;
use predis_proto::admin::{
    CreateTenantReply, CreateTenantRequest, ListTenantsReply, ListTenantsRequest, RemoveTenantReply,
    RemoveTenantRequest, UpdateTenantReply, UpdateTenantRequest, tenants_server,
};
use predis_types::TenantId;
use tonic::{Request, Response, Status};

pub(super) struct Tenants(pub(super) Admin);

#[tonic::async_trait]
impl tenants_server::Tenants for Tenants {
    async fn list(&self, request: Request<ListTenantsRequest>) -> Result<Response<ListTenantsReply>, Status> {
        let permit = Permit::of(&request)?;
        let state = self.0.read_for(&permit).await?.state;
        let visible = state.tenants().values().filter(|tenant| permit.covers(tenant.id));
        let tenants = visible.map(|tenant| view::tenant(&state, tenant)).collect();
        Ok(Response::new(ListTenantsReply { tenants }))
    }

    async fn create(
        &self,
        request: Request<CreateTenantRequest>,
    ) -> Result<Response<CreateTenantReply>, Status> {
        let permit = Permit::of(&request)?;
        let request = request.into_inner();
        let outcome = self.0.change(&permit, |state, _| {
            let placement = match request.placement.as_str() {
                "" => TenantPlacement::Spread,
                text => text.parse().map_err(Status::invalid_argument)?,
            };
            let policy = match request.policy.as_str() {
                "" => state.tenants().get(&TenantId::default()).map(|tenant| tenant.settings.policy.clone()),
                text => Some(policy(text)?),
            };
            let settings = TenantSettings {
                ack: if request.ack.is_empty() { Ack::Async } else { ack(&request.ack)? },
                policy: policy.unwrap_or_default(),
                memory_bytes: request.memory_bytes,
                max_ops_per_second: request.max_ops_per_second,
                max_connections: request.max_connections,
                objective: if request.objective.is_empty() {
                    TenantObjective::DEFAULT
                } else {
                    objective(&request.objective)?
                },
                cross_slot: match request.cross_slot.as_str() {
                    "" => CrossSlot::DEFAULT,
                    text => cross_slot(text)?,
                },
            };
            let id = state.next_tenant_id();
            let tenant = NewTenant { id, name: request.name.clone(), placement, settings };
            Ok(Some(Action::CreateTenant { tenant }))
        });
        match outcome.await? {
            Outcome::TenantCreated { tenant } => Ok(Response::new(CreateTenantReply { id: tenant.0 })),
            other => Err(Status::internal(format!("unexpected outcome {other:?}"))),
        }
    }

    async fn update(
        &self,
        request: Request<UpdateTenantRequest>,
    ) -> Result<Response<UpdateTenantReply>, Status> {
        let permit = Permit::of(&request)?;
        let request = request.into_inner();
        let changed = self.0.change(&permit, |state, _| {
            let tenant = find(state, &request.name)?;
            let settings = updated_settings(&tenant.settings, &request)?;
            let tenant_id = tenant.id;
            Ok((settings != tenant.settings).then(|| {
                let expect = Some(tenant.settings.clone());
                Action::UpdateTenant { tenant: tenant_id, settings, expect }
            }))
        });
        changed.await?;
        Ok(Response::new(UpdateTenantReply {}))
    }

    async fn remove(
        &self,
        request: Request<RemoveTenantRequest>,
    ) -> Result<Response<RemoveTenantReply>, Status> {
        let permit = Permit::of(&request)?;
        let name = request.into_inner().name;
        let changed = self.0.change(&permit, |state, _| {
            let tenant = find(state, &name)?.id;
            Ok(Some(Action::RemoveTenant { tenant, with_users: false }))
        });
        changed.await?;
        Ok(Response::new(RemoveTenantReply {}))
    }
}

/// Looks up a tenant by name.
pub(super) fn find<'a>(state: &'a ClusterState, name: &str) -> Result<&'a Tenant, Status> {
    state.tenant_named(name).ok_or_else(|| {
        let name: String = name.chars().take(80).collect();
        Status::not_found(format!("there is no tenant {name:?}"))
    })
}

/// Returns the settings with the request applied. An absent field keeps its value, and 0 removes a limit.
fn updated_settings(
    current: &TenantSettings,
    request: &UpdateTenantRequest,
) -> Result<TenantSettings, Status> {
    let limit = |current: Option<u64>, requested: Option<u64>| match requested {
        None => current,
        Some(0) => None,
        some => some,
    };
    Ok(TenantSettings {
        ack: request.ack.as_deref().map_or(Ok(current.ack), ack)?,
        policy: request.policy.as_deref().map_or_else(|| Ok(current.policy.clone()), policy)?,
        memory_bytes: limit(current.memory_bytes, request.memory_bytes),
        max_ops_per_second: limit(current.max_ops_per_second, request.max_ops_per_second),
        max_connections: limit(current.max_connections, request.max_connections),
        objective: request.objective.as_deref().map_or(Ok(current.objective), objective)?,
        cross_slot: request.cross_slot.as_deref().map_or(Ok(current.cross_slot), cross_slot)?,
    })
}

fn policy(text: &str) -> Result<String, Status> {
    let kind: PolicyKind =
        text.parse().map_err(|error| Status::invalid_argument(format!("policy: {error}")))?;
    Ok(kind.name().to_owned())
}

fn objective(text: &str) -> Result<TenantObjective, Status> {
    text.replace('_', "-").parse().map_err(Status::invalid_argument)
}

fn cross_slot(text: &str) -> Result<CrossSlot, Status> {
    text.parse().map_err(Status::invalid_argument)
}

fn ack(text: &str) -> Result<Ack, Status> {
    text.parse().map_err(Status::invalid_argument)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn absent_fields_are_kept_and_zero_removes_a_limit() {
        let current = TenantSettings {
            memory_bytes: Some(1),
            max_connections: Some(2),
            ..TenantSettings::unlimited(Ack::Async, "lru")
        };
        let empty = UpdateTenantRequest::default();
        assert_eq!(updated_settings(&current, &empty).unwrap(), current);
        let update = UpdateTenantRequest {
            policy: Some("fifo".into()),
            memory_bytes: Some(0),
            max_ops_per_second: Some(7),
            ..empty
        };
        let after = updated_settings(&current, &update).unwrap();
        let expected = TenantSettings {
            policy: "fifo".into(),
            memory_bytes: None,
            max_ops_per_second: Some(7),
            ..current
        };
        assert_eq!(after, expected);
    }
}
