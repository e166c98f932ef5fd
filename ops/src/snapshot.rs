//! What a cluster says at one moment, through whichever of its nodes answers.

use predis_client::{AdminChannel, Metrics, Tls, connect_admin};
use predis_proto::admin::{
    self, cluster_client::ClusterClient, models_client::ModelsClient, rollouts_client::RolloutsClient,
};
use predis_types::Secret;
use std::{collections::BTreeMap, path::PathBuf, time::Duration};
use tokio::time::timeout;
use tonic::{Response, Status};

/// How long a call may take.
pub(crate) const LIMIT: Duration = Duration::from_secs(3);

/// How a cluster is reached.
pub struct Cluster {
    /// One of its nodes.
    pub addr: String,
    /// Its authority.
    pub tls: Option<Tls>,
    /// An operator's token, or to remediate an admin's.
    pub token: Option<Secret>,
    /// Where that is read anew for each connection, so that it can be rotated.
    pub token_file: Option<PathBuf>,
}

#[derive(Default)]
pub(crate) struct Snapshot {
    pub(crate) at: f64,
    /// Whether the node that was asked took long itself, and so times the others badly.
    pub(crate) was_slow: bool,
    pub(crate) status: admin::StatusReply,
    pub(crate) metrics: BTreeMap<u64, Metrics>,
    pub(crate) insights: admin::InsightsReply,
    pub(crate) rollout: Option<admin::Rollout>,
    pub(crate) models: Vec<admin::Model>,
}

pub(crate) async fn answer<T>(call: impl Future<Output = Result<Response<T>, Status>>) -> Result<T, Status> {
    timeout(LIMIT, call)
        .await
        .map_err(|_| Status::unavailable("the request to the node timed out"))?
        .map(Response::into_inner)
}

impl Cluster {
    pub(crate) async fn connect_as(
        &self,
        addr: &str,
        token: Option<&Secret>,
    ) -> Result<AdminChannel, Status> {
        connect_admin(addr, self.tls.as_ref(), token, LIMIT)
            .await
            .map_err(|error| Status::unavailable(error.to_string()))
    }

    pub(crate) async fn connect(&self, addr: &str) -> Result<AdminChannel, Status> {
        let read = self
            .token_file
            .as_ref()
            .and_then(|path| std::fs::read_to_string(path).ok())
            .map(|text| Secret::new(text.trim()));
        self.connect_as(addr, read.as_ref().or(self.token.as_ref())).await
    }
}

impl Snapshot {
    /// Needs no majority. What does, stays as it was `before` where there is none.
    pub(crate) async fn take(
        channel: &AdminChannel,
        take_spans: bool,
        before: &Snapshot,
    ) -> Result<Snapshot, Status> {
        let mut cluster = ClusterClient::new(channel.clone()).max_decoding_message_size(64 << 20);
        let began = crate::now();
        let status = answer(cluster.status(admin::StatusRequest { stale: true, copying: false })).await?;
        let (mut rollouts, mut models) = (
            RolloutsClient::new(channel.clone()),
            ModelsClient::new(channel.clone()).max_decoding_message_size(64 << 20),
        );
        let at = crate::now();
        let (metrics, insights, rollout, models) = tokio::join!(
            answer(async { Metrics::of_cluster(channel.clone()).await.map(Response::new) }),
            answer(cluster.insights(admin::InsightsRequest { take_spans })),
            answer(rollouts.get(admin::GetRolloutRequest {})),
            answer(models.list(admin::ListModelsRequest {})),
        );
        let warn = |status: &Status| {
            if take_spans {
                tracing::warn!("cannot fetch trace spans, some may be lost: {}", status.message());
            }
        };
        let insights = insights.inspect_err(warn).unwrap_or_default();
        let rollout = rollout.map_or_else(|_| before.rollout.clone(), |reply| reply.last);
        let models = models.map_or_else(|_| before.models.clone(), |reply| reply.models);
        Ok(Snapshot { at, was_slow: at - began > 0.03, status, metrics: metrics?, insights, rollout, models })
    }

    /// Over all nodes; `None` if none has it.
    pub(crate) fn sum(&self, name: &str) -> Option<f64> {
        self.metrics.values().filter_map(|node| node.sum(name)).reduce(|sum, value| sum + value)
    }

    /// Whether the node that was asked is with the majority.
    pub(crate) fn has_lease(&self) -> bool {
        self.metrics.get(&self.status.answered_by).and_then(|node| node.sum("predis_lease_valid"))
            == Some(1.0)
    }
}
