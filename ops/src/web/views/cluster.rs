//! `/api/cluster`: the state of the whole cluster in one reply, for scripts. The pages use smaller routes.

use super::{
    cluster_charts::{self, ChartView},
    nodes::{NodeView, PartitionView},
};
use crate::{
    exporter::ExportStatus,
    forecast::Projection,
    incident::IncidentJson,
    series::{Signals, UnixSeconds},
    snapshot::with_timeout,
    web::{
        Console,
        access::{Permission, Viewer},
    },
};
use axum::{
    Json,
    extract::{RawQuery, State},
};
use predis_proto::admin::{self, audit_client::AuditClient, cluster_client::ClusterClient};
use predis_types::lock;
use serde::Serialize;

const MAX_PARTITIONS: usize = 1024;
const MAX_HOT_KEYS: usize = 10;
const MAX_ROLLOUT_EVENTS: usize = 6;
const MAX_AUDIT_EVENTS: usize = 15;

/// The number of audit entries that are fetched. Most are placement changes, which are left out.
const FETCHED_AUDIT_EVENTS: u32 = 200;

#[derive(Serialize)]
pub(super) struct ClusterView {
    cluster: String,
    at: UnixSeconds,
    signals: Signals,
    incidents: Vec<IncidentJson>,
    nodes: Vec<NodeView>,
    partitions: Vec<PartitionView>,
    served: u32,
    partition_count: u32,
    in_place: Option<u32>,
    forecasts: Vec<Projection>,
    charts: Vec<ChartView>,
    by_hour: bool,
    hot_keys: Vec<HotKeyView>,
    models: Vec<ModelView>,
    rollout: Option<RolloutView>,
    /// `None` if the viewer may not read the audit log.
    audit: Option<Vec<EventView>>,
    exports: Vec<ExportStatus>,
}

#[derive(Serialize)]
struct HotKeyView {
    tenant: String,
    key: String,
    rate: f64,
    bytes: u64,
}

#[derive(Serialize)]
struct ModelView {
    id: String,
    tenant: String,
    status: String,
    reason: String,
    /// The share of the keys in the treatment arm, during an experiment.
    percent: Option<f64>,
}

#[derive(Serialize)]
struct RolloutView {
    phase: String,
    moved: u32,
    partitions: u32,
    history: Vec<EventView>,
}

#[derive(Serialize)]
struct EventView {
    at: u64,
    actor: String,
    action: String,
    subject: String,
}

impl From<&admin::Model> for ModelView {
    fn from(model: &admin::Model) -> ModelView {
        ModelView {
            id: model.id.clone(),
            tenant: model.tenant.clone(),
            status: model.status.clone(),
            reason: model.reason.clone(),
            percent: model.trial.as_ref().map(|experiment| f64::from(experiment.share) / 100.0),
        }
    }
}

impl From<&admin::Rollout> for RolloutView {
    fn from(rollout: &admin::Rollout) -> RolloutView {
        RolloutView {
            phase: rollout.phase.clone(),
            moved: rollout.moved,
            partitions: rollout.partitions,
            history: rollout.history.iter().rev().take(MAX_ROLLOUT_EVENTS).map(EventView::from).collect(),
        }
    }
}

impl From<&admin::Event> for EventView {
    fn from(event: &admin::Event) -> EventView {
        EventView {
            at: event.at_ms / 1000,
            actor: event.actor.clone(),
            action: event.action.clone(),
            subject: event.subject.clone(),
        }
    }
}

/// `GET /api/cluster`. With `?weeks`, the charts show hourly averages.
pub(super) async fn overview(
    State(console): State<Console>,
    viewer: Viewer,
    RawQuery(query): RawQuery,
) -> Json<ClusterView> {
    let ops = &console.ops;
    let by_hour = query.as_deref() == Some("weeks");
    let (hot_keys, audit) = tokio::join!(hot_keys(&viewer), audit(&viewer));
    let poll = ops.latest();
    let snapshot = &poll.snapshot;
    let status = &snapshot.status;
    let incidents = lock(&ops.incidents).legacy_json();
    Json(ClusterView {
        cluster: status.cluster.clone(),
        at: snapshot.at,
        signals: poll.signals.clone(),
        nodes: status.nodes.iter().map(|node| NodeView::new(node, &poll)).collect(),
        partitions: status
            .partitions
            .iter()
            .take(MAX_PARTITIONS)
            .map(|partition| PartitionView::new(partition, status))
            .collect(),
        served: status.partitions_served,
        partition_count: status.partition_count,
        in_place: status.partitions_in_place,
        forecasts: console.forecasts.get(ops).await,
        charts: cluster_charts::all(ops.store.history(), &poll.signals, &incidents, by_hour).await,
        incidents,
        by_hour,
        hot_keys: hot_keys.unwrap_or_default(),
        models: snapshot.models.iter().map(ModelView::from).collect(),
        rollout: snapshot.rollout.as_ref().map(RolloutView::from),
        audit,
        exports: ops.exporters.statuses(),
    })
}

async fn hot_keys(viewer: &Viewer) -> Option<Vec<HotKeyView>> {
    let mut client = ClusterClient::new(viewer.admin().ok()?);
    let keys = with_timeout(client.insights(admin::InsightsRequest::default())).await.ok()?.keys;
    let view = |key: admin::SampledKey| HotKeyView {
        tenant: key.tenant,
        key: key.key,
        rate: key.calls_per_second,
        bytes: key.bytes,
    };
    Some(keys.into_iter().filter(|key| key.calls_per_second > 0.0).take(MAX_HOT_KEYS).map(view).collect())
}

async fn audit(viewer: &Viewer) -> Option<Vec<EventView>> {
    // The cluster would deny an operator and log that. A viewer is read-only only if it has no users, and admits anyone.
    if !viewer.can(Permission::Administer) && !viewer.is_read_only() {
        return None;
    }
    let mut client = AuditClient::new(viewer.admin().ok()?);
    let changes = with_timeout(client.list(admin::ListAuditRequest { limit: FETCHED_AUDIT_EVENTS }))
        .await
        .ok()?
        .changes;
    Some(
        changes
            .iter()
            .rev()
            .filter(|event| event.action != "place")
            .take(MAX_AUDIT_EVENTS)
            .map(EventView::from)
            .collect(),
    )
}
