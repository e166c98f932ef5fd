//! The tenants, with their settings and their use of the cluster.

use crate::{
    series::Metric,
    watch::Poll,
    web::{Console, access::Viewer},
};
use axum::{Json, extract::State};
use predis_proto::admin;
use serde::Serialize;

#[derive(Serialize)]
pub(super) struct TenantsView {
    tenants: Vec<TenantView>,
}

#[derive(Serialize)]
struct TenantView {
    name: String,
    placement: String,
    ack: String,
    policy: String,
    users: u32,
    budget_bytes: Option<u64>,
    max_ops_per_second: Option<u64>,
    max_connections: Option<u64>,
    keys: Option<f64>,
    expiring_keys: Option<f64>,
    /// Without replicas.
    memory_bytes: Option<f64>,
    replica_bytes: Option<f64>,
    connections: Option<f64>,
    reads: Option<f64>,
    hit_ratio: Option<f64>,
    evictions: Option<f64>,
}

impl TenantView {
    fn new(tenant: &admin::Tenant, poll: &Poll) -> TenantView {
        let gauge = |name| poll.snapshot.labelled_sum(name, "tenant", &tenant.name);
        let signal = |metric: Metric| poll.signals.get(&metric.of(&tenant.name));
        TenantView {
            name: tenant.name.clone(),
            placement: tenant.placement.clone(),
            ack: tenant.ack.clone(),
            policy: tenant.policy.clone(),
            users: tenant.users,
            budget_bytes: tenant.memory_bytes,
            max_ops_per_second: tenant.max_ops_per_second,
            max_connections: tenant.max_connections,
            keys: gauge("predis_keys"),
            expiring_keys: gauge("predis_keys_expiring"),
            memory_bytes: gauge("predis_memory_used_bytes"),
            replica_bytes: gauge("predis_replica_memory_used_bytes"),
            connections: gauge("predis_tenant_connections"),
            reads: signal(Metric::TenantReads),
            hit_ratio: signal(Metric::TenantHitRatio),
            evictions: signal(Metric::TenantEvictions),
        }
    }
}

/// `GET /api/tenants`
pub(super) async fn list(State(console): State<Console>, _: Viewer) -> Json<TenantsView> {
    let poll = console.ops.latest();
    let tenants = poll.snapshot.status.tenants.iter().map(|tenant| TenantView::new(tenant, &poll));
    Json(TenantsView { tenants: tenants.collect() })
}
