//! Keeps a crash from undoing FLUSHALL: syncs the append-only log, and replaces saved keys that were flushed.
//!
//! The proxy, the smart client and replication all flush one partition at a time. Those flushes are batched into one snapshot.

use super::{
    ensure_allowed, rules,
    write::{self, Purpose},
};
use crate::NodeStorage;
use predis_engine::Flush;
use predis_io::Pending;
use predis_types::{PartitionId, TenantId};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};
use tokio::{
    sync::mpsc::UnboundedReceiver,
    time::{Instant, timeout_at},
};

/// How long the flush of one partition waits to be batched with the flushes of other partitions.
const BATCH_WINDOW: Duration = Duration::from_millis(200);

/// Returns the task that persists all flushes from now on. It never ends.
pub fn persist_flushes(serving: Arc<NodeStorage>) -> Pending<'static, String> {
    let mut receiver = serving.engine.partitions.flushes.subscribe();
    Box::pin(async move {
        let mut remaining = UnflushedPartitions::new();
        while let Some(first) = receiver.recv().await {
            persist(&serving, &collect_batch(&serving, first, &mut receiver, &mut remaining).await).await;
        }
        "the engine has stopped".to_owned()
    })
}

/// For each tenant that is being flushed one partition at a time, this node's primaries that have not been flushed yet.
type UnflushedPartitions = BTreeMap<TenantId, BTreeSet<PartitionId>>;

/// Collects flushes until the batch window ends or one covers the whole node. Only a whole-node flush delays its client's reply.
async fn collect_batch(
    serving: &NodeStorage,
    first: Flush,
    receiver: &mut UnboundedReceiver<Flush>,
    remaining: &mut UnflushedPartitions,
) -> Vec<Flush> {
    let mut deadline = Instant::now() + BATCH_WINDOW;
    let mut flushes = Vec::new();
    let mut next = Some(first);
    while let Some(mut flush) = next {
        if let Some(id) = flush.partition.filter(|_| flush.reply.is_some()) {
            let state = serving.meta.published().state;
            let is_local = |id: &PartitionId| {
                state
                    .partition(*id)
                    .and_then(|partition| partition.primary)
                    .is_some_and(|primary| primary.node == serving.node())
            };
            let unflushed = remaining.entry(flush.tenant).or_default();
            // If no FLUSHALL in progress still has to flush this partition, a new one has begun.
            if !unflushed.contains(&id) {
                unflushed.extend(serving.engine.partitions.count().iter());
            }
            unflushed.retain(|other| *other != id && is_local(other));
            if unflushed.is_empty() {
                flush.partition = None;
            } else {
                flush.reply = None;
            }
        }
        if flush.partition.is_none() {
            remaining.remove(&flush.tenant);
            deadline = Instant::now();
        }
        flushes.push(flush);
        next = if Instant::now() < deadline {
            timeout_at(deadline, receiver.recv()).await.ok().flatten()
        } else {
            None
        };
    }
    flushes
}

async fn persist(serving: &NodeStorage, flushes: &[Flush]) {
    let engine = &serving.engine;
    let positions =
        engine.partitions.count().iter().filter_map(|id| Some((id, engine.replicas.position(id)?.last)));
    write::sync_log(&engine.log, positions.collect()).await;

    // Lock before checking what is saved, because a snapshot in progress may already have read the flushed keys.
    let index = &mut *serving.saves.files.lock().await;
    let is_saved = |flush: &Flush| {
        let mut replicas =
            index.copies.iter().filter(|(id, _)| flush.partition.is_none_or(|only| only == *id));
        replicas
            .any(|(_, saved)| saved.tenants.as_ref().is_none_or(|tenants| tenants.contains(&flush.tenant)))
    };
    let requested: Vec<_> =
        flushes.iter().filter(|flush| flush.partition.is_none()).map(|flush| flush.tenant).collect();
    // With `save` rules, a replica's snapshot may have the flushed keys even if this node's does not, so write a newer one.
    let must_outrank_replicas = !requested.is_empty() && rules::has_rules(serving);
    if !must_outrank_replicas && !flushes.iter().any(is_saved) {
        return;
    }
    let result = match ensure_allowed(&serving.meta.published().state) {
        Ok(()) => write::take_snapshot(serving, index, Purpose::Flush(&requested)).await,
        Err(_) => write::erase(serving, index).await.map_err(Into::into),
    };
    if let Err(error) = result {
        tracing::error!(%error, "flushed keys cannot be removed from the disk");
    }
}
