//! The JSON routes of the Learning page, and its actions.

use super::{
    State as LearningState,
    lineage::Model,
    readings::{self, TenantReading},
    views::{ModelDetail, Overview, TenantDetail},
};
use crate::{
    snapshot::with_timeout,
    web::{
        ApiError, Console, Done, Range,
        access::{Permission, Viewer},
    },
};
use axum::{
    Json, Router,
    extract::{Path, State},
    routing::{get, post},
};
use futures_util::future::join_all;
use predis_model::document::short;
use predis_proto::admin::{
    ListModelsRequest, PromoteModelRequest, RefuseModelRequest, RollBackModelRequest,
    models_client::ModelsClient,
};
use predis_types::lock;
use serde::Deserialize;
use std::cmp::Reverse;

/// The limit on the size of the list of models: 256 models of 64 KiB.
const MAX_LIST_BYTES: usize = 32 << 20;

/// The trainer token of a change that an operator makes. The cluster accepts it even while a trainer holds the lease.
const OPERATOR: u64 = 0;

pub(crate) fn routes() -> Router<Console> {
    Router::new()
        .route("/api/learning", get(overview))
        .route("/api/learning/tenants/{name}", get(tenant))
        .route("/api/learning/models/{id}", get(model))
        .route("/api/learning/models/{id}/{action}", post(act))
}

async fn overview(State(console): State<Console>, _: Viewer, Range(range): Range) -> Json<Overview> {
    let snapshot = console.ops.latest().snapshot.clone();
    let readings = readings::read(&snapshot);
    let no_nodes = TenantReading::new();
    let nodes_of = |name: &str| readings.get(name).unwrap_or(&no_nodes);
    let mut overview = {
        let state = lock(&console.ops.learning.0);
        let models = state.lineage.listed();
        let tenants = snapshot.status.tenants.iter();
        let tenants = tenants.map(|tenant| state.tenant_summary(tenant, nodes_of(&tenant.name), &models));
        Overview { trainer: state.trainer, tenants: tenants.collect() }
    };
    overview.tenants.sort_by_cached_key(|tenant| {
        let lookups: f64 = nodes_of(&tenant.name).values().map(|node| node.hits + node.misses).sum();
        Reverse((tenant.has_shadows, lookups as u64))
    });
    let history = console.ops.store.history();
    let means: Vec<_> =
        overview.tenants.iter_mut().map(|tenant| tenant.add_hit_ratios(history, range)).collect();
    join_all(means).await;
    Json(overview)
}

async fn tenant(
    State(console): State<Console>,
    _: Viewer,
    Path(name): Path<String>,
    Range(range): Range,
) -> Result<Json<TenantDetail>, ApiError> {
    let snapshot = console.ops.latest().snapshot.clone();
    let tenant = snapshot.status.tenants.iter().find(|tenant| tenant.name == name);
    let tenant = tenant.ok_or_else(|| ApiError::not_found(format!("there is no tenant {name:?}")))?;
    let nodes = readings::read(&snapshot).remove(&name).unwrap_or_default();
    let mut detail = lock(&console.ops.learning.0).tenant_detail(tenant, &nodes, range, crate::now());
    detail.summary.add_hit_ratios(console.ops.store.history(), range).await;
    Ok(Json(detail))
}

async fn model(
    State(console): State<Console>,
    _: Viewer,
    Path(id): Path<String>,
) -> Result<Json<ModelDetail>, ApiError> {
    let state = lock(&console.ops.learning.0);
    Ok(Json(state.model_detail(find(&state, &id)?)))
}

/// Finds a model by its id, or by a unique prefix of it.
pub(super) fn find<'s>(state: &'s LearningState, id: &str) -> Result<&'s Model, ApiError> {
    match state.lineage.with_prefix(&id.to_ascii_lowercase())[..] {
        [model] => Ok(model),
        [] => Err(ApiError::not_found(format!("there is no model {id:?}"))),
        _ => Err(ApiError::bad_request(format!("several model IDs start with {id:?}: use a longer prefix"))),
    }
}

#[derive(Clone, Copy, Deserialize)]
#[serde(rename_all = "kebab-case")]
enum Action {
    Promote,
    /// Rejects a candidate, or ends an experiment without a promotion.
    Stop,
    RollBack,
}

#[derive(Deserialize)]
struct ActionPath {
    id: String,
    action: Action,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct ActionBody {
    #[serde(default)]
    reason: String,
}

/// Changes a model's status with the viewer's token. The cluster checks the step, and writes the audit entry.
async fn act(
    State(console): State<Console>,
    viewer: Viewer,
    Path(ActionPath { id, action }): Path<ActionPath>,
    Json(body): Json<ActionBody>,
) -> Result<Json<Done>, ApiError> {
    viewer.require(Permission::Administer)?;
    let id = find(&lock(&console.ops.learning.0), &id)?.id.clone();
    let name = short(&id).to_owned();
    let reason = body.reason.trim().to_owned();
    let mut client = ModelsClient::new(viewer.admin()?).max_decoding_message_size(MAX_LIST_BYTES);
    let outcome = match action {
        Action::Promote => {
            with_timeout(client.promote(PromoteModelRequest { id, reason, token: OPERATOR })).await?;
            "is in production and manages all keys"
        }
        Action::Stop => {
            with_timeout(client.refuse(RefuseModelRequest { id, reason, token: OPERATOR })).await?;
            "was rejected"
        }
        Action::RollBack => {
            with_timeout(client.roll_back(RollBackModelRequest { id, reason, token: OPERATOR })).await?;
            "was rolled back"
        }
    };
    // The page refreshes at once, and would show the old status until the next poll.
    let requested_at = crate::now();
    if let Ok(reply) = with_timeout(client.list(ListModelsRequest {})).await {
        lock(&console.ops.learning.0).lineage.update(&reply.models, requested_at);
    }
    Ok(Json(Done { message: format!("Model {name} {outcome}.") }))
}
