//! The state of a cluster at one moment, as one of its nodes reports it.

use crate::{latency::CommandHistograms, series::UnixSeconds};
use predis_client::{AddressMap, AdminChannel, Metrics, Sample, Tls};
use predis_learn::drill::is_drill_tenant;
use predis_proto::admin::{
    self, cluster_client::ClusterClient, models_client::ModelsClient, rollouts_client::RolloutsClient,
};
use predis_types::Secret;
use std::{collections::BTreeMap, path::PathBuf, time::Duration};
use tokio::time::timeout;
use tonic::{Response, Status};

/// How long a call to the admin API may take.
pub(crate) const CALL_TIMEOUT: Duration = Duration::from_secs(3);

/// The limit on the size of a reply. The largest is that with the metrics of all nodes.
const MAX_REPLY_BYTES: usize = 256 << 20;

/// A node that takes longer than this for its status is too busy to time the other nodes.
const SLOW_STATUS_S: f64 = 0.03;

/// How to reach a cluster's admin API.
#[derive(Default)]
pub struct Cluster {
    /// The name that the console shows for it, instead of the beginning of its id.
    pub name: Option<String>,
    /// The gRPC address of one of its nodes.
    pub addr: String,
    /// The TLS settings, if the cluster uses TLS.
    pub tls: Option<Tls>,
    /// An operator's token. Remediation needs an admin's.
    pub token: Option<Secret>,
    /// The file with that token. It is read for each connection, so that the token can be rotated.
    pub token_file: Option<PathBuf>,
    /// Where to connect for the nodes whose advertised addresses cannot be reached.
    pub address_map: AddressMap,
}

impl Cluster {
    /// Connects to a node with someone else's token.
    pub(crate) async fn connect_as(
        &self,
        addr: &str,
        token: Option<&Secret>,
    ) -> Result<AdminChannel, Status> {
        self.address_map
            .connect_admin(addr, self.tls.as_ref(), token, CALL_TIMEOUT)
            .await
            .map_err(|error| Status::unavailable(error.to_string()))
    }

    /// Connects to a node with the token of `ops`.
    pub(crate) async fn connect(&self, addr: &str) -> Result<AdminChannel, Status> {
        let from_file = self
            .token_file
            .as_ref()
            .and_then(|path| std::fs::read_to_string(path).ok())
            .map(|text| Secret::new(text.trim()));
        self.connect_as(addr, from_file.as_ref().or(self.token.as_ref())).await
    }
}

/// Awaits a call to the admin API for at most [`CALL_TIMEOUT`].
pub(crate) async fn with_timeout<T>(
    call: impl Future<Output = Result<Response<T>, Status>>,
) -> Result<T, Status> {
    timeout(CALL_TIMEOUT, call)
        .await
        .map_err(|_| Status::unavailable("the request to the node timed out"))?
        .map(Response::into_inner)
}

#[derive(Default)]
pub(crate) struct Snapshot {
    /// When it was taken, or 0 for the empty snapshot before the first poll.
    pub(crate) at: UnixSeconds,
    /// Whether the queried node was slow itself, which distorts the times that it measured for the others.
    pub(crate) was_slow: bool,
    pub(crate) status: admin::StatusReply,
    /// The metrics of each node that replied, by id, without the buckets of histograms.
    pub(crate) metrics: BTreeMap<u64, Metrics>,
    /// The durations of the commands that clients sent to each node. An older release includes those from other nodes.
    pub(crate) durations: BTreeMap<u64, CommandHistograms>,
    /// For each partition that waits for a new replica because it does not fit, the nodes that lack the memory.
    pub(crate) blocked_moves: Vec<Vec<u64>>,
    pub(crate) insights: admin::InsightsReply,
    pub(crate) rollout: Option<admin::Rollout>,
    pub(crate) models: Vec<admin::Model>,
}

impl Snapshot {
    /// Returns true if the tenant belongs to a rollback drill, so that its traffic is generated.
    pub(crate) fn is_drill_tenant(&self, name: &str) -> bool {
        self.status.tenants.iter().any(|tenant| tenant.name == name && is_drill_tenant(tenant))
    }

    /// Queries a node. This works without a Raft majority; the parts that need one are then copied from `previous`.
    pub(crate) async fn take(
        channel: &AdminChannel,
        take_spans: bool,
        previous: &Snapshot,
    ) -> Result<Snapshot, Status> {
        let mut cluster = ClusterClient::new(channel.clone()).max_decoding_message_size(MAX_REPLY_BYTES);
        let mut metrics_client = cluster.clone();
        let mut rollouts = RolloutsClient::new(channel.clone());
        let mut models = ModelsClient::new(channel.clone()).max_decoding_message_size(MAX_REPLY_BYTES);

        let began = crate::now();
        let mut status =
            with_timeout(cluster.status(admin::StatusRequest { stale: true, copying: false })).await?;
        let at = crate::now();
        let (waits, blocked_moves, metrics, insights, rollout, models) = tokio::join!(
            waits(cluster.clone(), &status),
            blocked_moves(cluster.clone(), &status),
            with_timeout(metrics_client.metrics(admin::MetricsRequest {})),
            with_timeout(cluster.insights(admin::InsightsRequest { take_spans })),
            with_timeout(rollouts.get(admin::GetRolloutRequest {})),
            with_timeout(models.list(admin::ListModelsRequest {})),
        );
        status.waits = waits;
        if let (true, Err(error)) = (take_spans, &insights) {
            tracing::warn!("cannot fetch trace spans, some may be lost: {}", error.message());
        }

        let mut snapshot = Snapshot {
            at,
            was_slow: at - began > SLOW_STATUS_S,
            status,
            blocked_moves,
            insights: insights.unwrap_or_default(),
            rollout: rollout.map_or_else(|_| previous.rollout.clone(), |reply| reply.last),
            models: models.map_or_else(|_| previous.models.clone(), |reply| reply.models),
            ..Snapshot::default()
        };
        for node in metrics?.nodes {
            snapshot.add_metrics(&node);
        }
        Ok(snapshot)
    }

    /// Parses a node's metrics. Most lines are buckets, which would take a hundred times the memory as labelled samples.
    pub(crate) fn add_metrics(&mut self, node: &admin::NodeMetrics) {
        let mut metrics = Metrics::default();
        let mut durations = CommandHistograms::new();
        let mut internal = CommandHistograms::new();
        for sample in node.page.lines().flat_map(|line| Metrics::parse(line).0) {
            let histograms = match sample.name.strip_suffix("_bucket") {
                Some("predis_command_duration_seconds") => &mut durations,
                Some("predis_internal_command_duration_seconds") => &mut internal,
                Some(_) => continue,
                None => {
                    metrics.0.push(sample);
                    continue;
                }
            };
            if let Ok(bound_s) = sample.label("le").parse() {
                histograms.entry(sample.label("command").to_owned()).or_default().push(bound_s, sample.value);
            }
        }
        for (command, histogram) in &internal {
            durations.entry(command.clone()).or_default().subtract(histogram);
        }
        metrics.0.push(Sample {
            name: "predis_answer_seconds".to_owned(),
            labels: BTreeMap::new(),
            value: node.took_us as f64 / 1e6,
        });
        self.metrics.insert(node.node_id, metrics);
        self.durations.insert(node.node_id, durations);
    }

    /// Returns the sum of a metric over all nodes, or `None` if no node has it.
    pub(crate) fn sum(&self, name: &str) -> Option<f64> {
        self.metrics.values().filter_map(|node| node.sum(name)).reduce(|sum, value| sum + value)
    }

    /// Returns the sum of a metric on one node.
    pub(crate) fn node_sum(&self, node_id: u64, name: &str) -> Option<f64> {
        self.metrics.get(&node_id)?.sum(name)
    }

    /// Returns the sum of a metric's samples that have this value of a label, over all nodes.
    pub(crate) fn labelled_sum(&self, name: &str, label: &str, value: &str) -> Option<f64> {
        let samples = self.metrics.values().flat_map(|node| node.named(name));
        samples
            .filter(|sample| sample.label(label) == value)
            .map(|sample| sample.value)
            .reduce(|sum, value| sum + value)
    }

    /// Returns the sum of the nodes' memory limits. One node without a limit leaves the cluster without one.
    pub(crate) fn memory_limit_bytes(&self) -> Option<f64> {
        let limits = self.metrics.values().map(|node| node.sum("predis_node_memory_limit_bytes"));
        limits.sum::<Option<f64>>().filter(|bytes| *bytes > 0.0)
    }

    /// Returns true if the queried node is in touch with a Raft majority.
    pub(crate) fn has_lease(&self) -> bool {
        self.node_sum(self.status.answered_by, "predis_lease_valid") == Some(1.0)
    }
}

/// Returns what partitions wait for. Only the Raft leader knows, so it is asked only while a home region may need a recovery.
async fn waits(mut cluster: ClusterClient<AdminChannel>, status: &admin::StatusReply) -> Vec<admin::Wait> {
    if status.home_region.is_empty() || status.partitions_served == status.partition_count {
        return Vec::new();
    }
    with_timeout(cluster.status(admin::StatusRequest::default())).await.unwrap_or_default().waits
}

/// Returns [`Snapshot::blocked_moves`]. The node has to ask all primaries for that, so it is only done while partitions move.
async fn blocked_moves(
    mut cluster: ClusterClient<AdminChannel>,
    status: &admin::StatusReply,
) -> Vec<Vec<u64>> {
    if status.partitions.iter().all(|partition| partition.in_sync.len() >= partition.replicas.len()) {
        return Vec::new();
    }
    let detailed = with_timeout(cluster.status(admin::StatusRequest { stale: true, copying: true })).await;
    let without_memory = |partition: &admin::Partition| {
        partition.copying.iter().filter(|sync| sync.no_room).map(|sync| sync.node_id).collect::<Vec<_>>()
    };
    detailed
        .unwrap_or_default()
        .partitions
        .iter()
        .map(without_memory)
        .filter(|nodes| !nodes.is_empty())
        .collect()
}
