//! Queries replicas for their positions. [`predis_leader::survey`] evaluates the replies.

use super::vacancies::Vacancies;
use predis_io::Pending;
use predis_leader::survey::{Survey, SurveyPosition, SurveyResult, targets};
use predis_proto::replica::{Life, SurveyReply, SurveyRequest, Survivor, replica_client::ReplicaClient};
use predis_raft::{MetaRaft, Published};
use predis_types::{PartitionId, Replica};
use std::{collections::BTreeMap, time::Duration};
use tokio::task::JoinSet;

/// Asks the members what data they have for each partition without a primary, and waits up to `timeout` for the replies.
pub(super) async fn survey(
    meta: &MetaRaft,
    published: &Published,
    vacancies: &mut Vacancies,
    now_us: u64,
    timeout: Duration,
) -> Survey {
    let (results, resumptions) = futures_util::future::join(
        query_positions(meta, published, targets(&published.state), timeout),
        vacancies.decide(meta, published, now_us, timeout),
    )
    .await;
    Survey::new(&published.state, results, resumptions)
}

/// Queries all `targets` concurrently for their positions in the given partitions.
pub fn query_positions<'a>(
    meta: &'a MetaRaft,
    published: &'a Published,
    targets: BTreeMap<Replica, Vec<PartitionId>>,
    timeout: Duration,
) -> Pending<'a, Vec<SurveyResult>> {
    Box::pin(async move {
        let mut calls = JoinSet::new();
        for (holder, partitions) in targets {
            calls.spawn(query_node(meta.clone(), holder, partitions, published.clone(), timeout));
        }
        let mut results = Vec::new();
        while let Some(outcome) = calls.join_next().await {
            results.extend(outcome.unwrap_or_default());
        }
        results
    })
}

async fn query_node(
    meta: MetaRaft,
    holder: Replica,
    partitions: Vec<PartitionId>,
    published: Published,
    timeout: Duration,
) -> Vec<SurveyResult> {
    let cluster = published.state.cluster().map(|cluster| cluster.id.to_string());
    let mut positions: BTreeMap<u32, Option<SurveyPosition>> = BTreeMap::new();
    if let (Some(addr), Some(cluster)) = (meta.address(holder.node), cluster) {
        let request = SurveyRequest {
            cluster,
            to: Some(Life { node_id: holder.node.0, incarnation: holder.incarnation.0 }),
            metadata_index: published.index,
            partitions: partitions.iter().map(|id| u32::from(id.0)).collect(),
        };
        let outcome = meta
            .channels()
            .call(&addr, timeout, |channel| async move { ReplicaClient::new(channel).survey(request).await });
        if let Ok(SurveyReply { survivors }) = outcome.await {
            let position = |survivor: &Survivor| {
                let last = survivor.last?;
                let last_epoch = survivor.last_epoch?;
                Some(SurveyPosition { last, last_epoch, primary_last: survivor.known.max(last) })
            };
            positions.extend(survivors.iter().map(|survivor| (survivor.partition, position(survivor))));
        }
    }
    let result = |partition: PartitionId| {
        let position = positions.get(&u32::from(partition.0)).copied();
        SurveyResult { holder, partition, position }
    };
    partitions.into_iter().map(result).collect()
}
