//! DBSIZE, FLUSHALL, FLUSHDB, KEYS and RANDOMKEY.
//!
//! As in Redis Cluster, these commands cover only the partitions that this node is the primary of. They visit one
//! partition at a time.

use super::{Request, are_flush_options, search};
use crate::error::Error;
use predis_engine::{KeyspaceCommand, KeyspaceReply};
use predis_resp::{CommandId, Reply};
use predis_router::random_key_order;
use predis_types::PartitionId;

/// Executes DBSIZE, FLUSHALL, FLUSHDB, KEYS or RANDOMKEY.
pub(super) async fn run(request: &Request<'_>) -> Result<Reply, Error> {
    match request.spec.id {
        CommandId::Dbsize => {
            let counts = key_counts(request).await?;
            Ok(Reply::Integer(counts.iter().map(|(_, count)| *count as i64).sum()))
        }
        CommandId::Flushall | CommandId::Flushdb => flush(request).await,
        CommandId::Keys => keys(request).await,
        CommandId::Randomkey => random_key(request).await,
        _ => Err(Error::Unsupported(request.spec.name)),
    }
}

/// Returns the number of keys in each partition that this node is the primary of.
async fn key_counts(request: &Request<'_>) -> Result<Vec<(PartitionId, u64)>, Error> {
    let mut counts = Vec::new();
    for partition in request.primary_partitions() {
        if let Some(KeyspaceReply::Count(count)) =
            request.execute_on_partition(partition, KeyspaceCommand::Len).await?
        {
            counts.push((partition, count));
        }
    }
    Ok(counts)
}

/// Executes `FLUSHALL [ASYNC|SYNC]` or `FLUSHDB [ASYNC|SYNC]`. The two modes behave alike: the keys are gone before the
/// reply is sent, and no partition stays locked while their memory is freed.
async fn flush(request: &Request<'_>) -> Result<Reply, Error> {
    if !are_flush_options(&request.args[1..]) {
        return Err(Error::Syntax);
    }
    for partition in request.primary_partitions() {
        let command = if request.spec.id == CommandId::Flushall {
            KeyspaceCommand::Flush
        } else {
            KeyspaceCommand::FlushDatabase
        };
        let flushed = request.execute_on_partition(partition, command).await;
        // A flush with an unknown outcome may have taken effect, so a later WAIT must cover it too.
        if matches!(flushed, Ok(Some(_)) | Err(Error::Unacknowledged)) {
            request.session.record_writes(std::iter::once(partition));
        }
        flushed?;
        tokio::task::yield_now().await;
    }
    if request.spec.id == CommandId::Flushall {
        request.server.context.engine.partitions.flushes.persist(request.session.tenant(), None).await;
    }
    search::drop_indexes_after_flush(request).await?;
    Ok(Reply::ok())
}

/// Executes `KEYS pattern`, yielding to other tasks after each partition.
async fn keys(request: &Request<'_>) -> Result<Reply, Error> {
    let mut found = Vec::new();
    for partition in request.primary_partitions() {
        let command = KeyspaceCommand::Keys { pattern: request.args[1].clone() };
        if let Some(KeyspaceReply::Keys(keys)) = request.execute_on_partition(partition, command).await? {
            found.extend(keys.into_iter().map(Reply::Bulk));
        }
        tokio::task::yield_now().await;
    }
    Ok(Reply::Array(found))
}

/// Executes RANDOMKEY.
async fn random_key(request: &Request<'_>) -> Result<Reply, Error> {
    let (partitions, counts): (Vec<PartitionId>, Vec<u64>) = key_counts(request).await?.into_iter().unzip();
    let total: u64 = counts.iter().sum();
    let key_index = request.server.context.random().checked_rem(total).unwrap_or(0);
    for index in random_key_order(&counts, key_index) {
        if let Some(KeyspaceReply::Key(Some(key))) =
            request.execute_on_partition(partitions[index], KeyspaceCommand::RandomKey).await?
        {
            return Ok(Reply::Bulk(key));
        }
    }
    Ok(Reply::Null)
}
