//! The nodes and partitions, and draining a node.

use crate::{
    series::Metric,
    snapshot::with_timeout,
    watch::Poll,
    web::{
        ApiError, Console, Done,
        access::{Permission, Viewer},
    },
};
use axum::{
    Json,
    extract::{Path, State},
};
use predis_proto::admin::{self, Mode, SetModeRequest, cluster_client::ClusterClient};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

#[derive(Serialize)]
pub(super) struct NodesView {
    nodes: Vec<NodeView>,
}

#[derive(Serialize)]
pub(super) struct NodeView {
    id: u64,
    name: String,
    status: String,
    mode: String,
    role: String,
    group: String,
    zone: String,
    region: String,
    weight: u32,
    incarnation: u64,
    resp_addr: String,
    grpc_addr: String,
    metrics_addr: String,
    version: Option<String>,
    uptime_s: Option<f64>,
    primaries: u32,
    /// The partitions of which it holds a replica for another primary.
    replicas: u32,
    keys: Option<f64>,
    /// The memory of the partitions of which it is the primary.
    bytes: Option<f64>,
    /// The memory of all its partitions.
    memory_bytes: Option<f64>,
    memory_limit_bytes: Option<f64>,
    resident_bytes: Option<f64>,
    calls: Option<f64>,
    hit_ratio: Option<f64>,
    latency_p99_us: Option<f64>,
    cpus: Option<f64>,
    connections: Option<f64>,
    replication_lag_entries: Option<f64>,
    staleness_s: Option<f64>,
    full_syncs: Option<f64>,
    device: Option<DeviceView>,
}

#[derive(Serialize)]
struct DeviceView {
    keys: Option<f64>,
    used_bytes: Option<f64>,
    capacity_bytes: f64,
    utilization: Option<f64>,
}

impl NodeView {
    pub(super) fn new(node: &admin::Node, poll: &Poll) -> NodeView {
        let metrics = poll.snapshot.metrics.get(&node.id);
        let gauge = |name| poll.snapshot.node_sum(node.id, name);
        let signal = |metric: Metric| poll.signals.get(&metric.of(&node.name));
        let build = metrics.and_then(|metrics| metrics.named("predis_build_info").next());
        let bytes = gauge("predis_memory_used_bytes");
        NodeView {
            id: node.id,
            name: node.name.clone(),
            status: node.status.clone(),
            mode: node.mode.clone(),
            role: node.role.clone(),
            group: node.group.clone(),
            zone: node.zone.clone(),
            region: node.region.clone(),
            weight: node.weight,
            incarnation: node.incarnation,
            resp_addr: node.resp_addr.clone(),
            grpc_addr: node.grpc_addr.clone(),
            metrics_addr: node.metrics_addr.clone(),
            version: build.map(|sample| sample.label("version").to_owned()),
            uptime_s: gauge("predis_uptime_seconds"),
            primaries: node.primaries,
            replicas: node.seats.saturating_sub(node.primaries),
            keys: gauge("predis_keys"),
            bytes,
            memory_bytes: bytes.map(|bytes| bytes + gauge("predis_replica_memory_used_bytes").unwrap_or(0.0)),
            memory_limit_bytes: gauge("predis_node_memory_limit_bytes"),
            resident_bytes: gauge("predis_resident_memory_bytes"),
            calls: signal(Metric::NodeCalls),
            hit_ratio: signal(Metric::NodeHitRatio),
            latency_p99_us: signal(Metric::NodeLatencyP99Us),
            cpus: signal(Metric::NodeCpus),
            connections: gauge("predis_connected_clients"),
            replication_lag_entries: gauge("predis_replication_lag_entries"),
            staleness_s: gauge("predis_replica_staleness_seconds"),
            full_syncs: gauge("predis_replication_copies_being_made"),
            device: gauge("predis_device_capacity_bytes").map(|capacity_bytes| DeviceView {
                keys: gauge("predis_device_keys"),
                used_bytes: gauge("predis_device_used_bytes"),
                capacity_bytes,
                utilization: gauge("predis_gpu_utilization_ratio"),
            }),
        }
    }
}

/// `GET /api/nodes`
pub(super) async fn list(State(console): State<Console>, _: Viewer) -> Json<NodesView> {
    let poll = console.ops.latest();
    Json(NodesView {
        nodes: poll.snapshot.status.nodes.iter().map(|node| NodeView::new(node, &poll)).collect(),
    })
}

#[derive(Serialize)]
pub(super) struct PartitionsView {
    /// The name of each node, by id.
    nodes: BTreeMap<u64, String>,
    partitions: Vec<PartitionView>,
}

#[derive(Serialize)]
pub(super) struct PartitionView {
    id: u32,
    first_slot: u32,
    last_slot: u32,
    /// A node's id, or 0 if there is no primary.
    primary: u64,
    replicas: Vec<u64>,
    in_sync: Vec<u64>,
    /// Whether an assigned replica has yet to join the in-sync set.
    is_moving: bool,
}

impl PartitionView {
    pub(super) fn new(partition: &admin::Partition, status: &admin::StatusReply) -> PartitionView {
        PartitionView {
            id: partition.id,
            first_slot: partition.first_slot,
            last_slot: partition.last_slot,
            primary: partition.primary,
            replicas: partition.replicas.clone(),
            in_sync: partition.in_sync.clone(),
            is_moving: status.pending_replicas(partition) > 0,
        }
    }
}

/// `GET /api/partitions`
pub(super) async fn partitions(State(console): State<Console>, _: Viewer) -> Json<PartitionsView> {
    let poll = console.ops.latest();
    let status = &poll.snapshot.status;
    Json(PartitionsView {
        nodes: status.nodes.iter().map(|node| (node.id, node.name.clone())).collect(),
        partitions: status.partitions.iter().map(|partition| PartitionView::new(partition, status)).collect(),
    })
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct ModeChange {
    mode: WantedMode,
}

/// The modes that the console can set. Removing a node cannot be undone, so it is left to `predis ctl`.
#[derive(Clone, Copy, Deserialize)]
#[serde(rename_all = "lowercase")]
enum WantedMode {
    Draining,
    Active,
}

/// `POST /api/nodes/{id}/mode`. The cluster checks the viewer's role again, and writes the audit entry.
pub(super) async fn set_mode(
    State(console): State<Console>,
    viewer: Viewer,
    Path(node_id): Path<u64>,
    Json(change): Json<ModeChange>,
) -> Result<Json<Done>, ApiError> {
    viewer.require(Permission::Administer)?;
    let poll = console.ops.latest();
    let node = poll.snapshot.status.nodes.iter().find(|node| node.id == node_id);
    let name = &node.ok_or_else(|| ApiError::not_found(format!("the cluster has no node {node_id}")))?.name;
    let (mode, message) = match change.mode {
        WantedMode::Draining => (Mode::Draining, format!("{name} is draining.")),
        WantedMode::Active => (Mode::Active, format!("{name} is active, and takes partitions again.")),
    };
    let request = SetModeRequest { node_id, mode: mode.to_string(), force: false };
    with_timeout(ClusterClient::new(viewer.admin()?).set_mode(request)).await?;
    Ok(Json(Done { message }))
}
