//! SCAN, over the [same partitions](super::keyspace) as the other commands on all keys.
//!
//! A cursor combines a partition with a position in that partition's hash order. Every partition starts at position 0,
//! so the only cursor that looks like the final cursor 0 is the start of partition 0, where a scan begins anyway.
//!
//! A position means the same on every node, so a cursor stays valid when a primary changes. At the cluster port,
//! partitions that have moved to another node are skipped.

use super::{Request, keyspace::AllKeys};
use crate::error::Error;
use bytes::Bytes;
use predis_engine::{KeyspaceCommand, KeyspaceReply};
use predis_resp::Reply;
use predis_shard::{HashPosition, ScanOptions};
use predis_types::{PartitionId, ScanCursor};

/// The maximum number of partitions that one call visits. It bounds the time taken by a pattern that matches nothing.
const MAX_PARTITIONS: usize = 64;

/// The maximum number of keys that are examined while a partition's lock is held.
const MAX_KEYS_PER_LOCK: usize = 1024;

/// Executes `SCAN cursor [MATCH pattern] [COUNT count] [TYPE type]`.
pub(super) async fn run(request: &Request<'_>) -> Result<Reply, Error> {
    let cursor = ScanCursor::parse(&request.args[1]).ok_or(Error::InvalidCursor)?;
    let options = match ScanOptions::parse(&request.args[2..]) {
        Ok(options) => options,
        Err(error) => return Ok(error),
    };
    let (keys, next) = scan_page(&AllKeys::new(request), cursor, &options).await?;
    let next = next.map_or(0, ScanCursor::number);
    Ok(Reply::Array(vec![
        Reply::bulk(next.to_string()),
        Reply::Array(keys.into_iter().map(Reply::Bulk).collect()),
    ]))
}

/// Caps the COUNT option at the number of keys that may be examined under one lock.
pub(super) fn limit_count(options: ScanOptions) -> ScanOptions {
    ScanOptions { count: options.count.min(MAX_KEYS_PER_LOCK), ..options }
}

/// Scans from `cursor` until about `options.count` keys have been examined. Returns the matching keys and the next
/// cursor, which is `None` when the scan is complete.
async fn scan_page(
    all: &AllKeys<'_>,
    mut cursor: ScanCursor,
    options: &ScanOptions,
) -> Result<(Vec<Bytes>, Option<ScanCursor>), Error> {
    let first = cursor.partition;
    let mut partitions = all.partitions().into_iter().skip_while(|id| *id < first);
    let mut keys = Vec::new();
    let mut remaining = options.count;
    for visited in 0.. {
        let Some(partition) = partitions.next() else { return Ok((keys, None)) };
        if partition != cursor.partition {
            cursor = ScanCursor { partition, position: 0 };
        }
        let mut from = HashPosition::from_bits(cursor.position);
        while let Some(position) = from {
            let resume_at = ScanCursor { partition, position: position.bits() };
            if remaining == 0 || visited == MAX_PARTITIONS {
                return Ok((keys, Some(resume_at)));
            }
            let count = remaining.min(MAX_KEYS_PER_LOCK);
            let (found, next) = match scan_partition(all, partition, position, count, options).await {
                Ok(page) => page,
                // The partition is in a switchover. Return a cursor that resumes here, unless that cursor is 0, which
                // the client would take for the end of the scan.
                Err(Error::TryAgain) if resume_at.number() != 0 => return Ok((keys, Some(resume_at))),
                Err(error) => return Err(error),
            };
            // A partition's last page may have examined fewer than `count` keys. The exact number is unknown, so count
            // the keys that it returned.
            remaining = remaining.saturating_sub(if next.is_some() { count } else { found.len() });
            keys.extend(found);
            from = next;
        }
    }
    Ok((keys, None))
}

/// Examines `count` keys of one partition. Returns the matching keys and the next position, which is `None` at the end
/// of the partition or if the partition has moved to another node.
async fn scan_partition(
    all: &AllKeys<'_>,
    partition: PartitionId,
    from: HashPosition,
    count: usize,
    options: &ScanOptions,
) -> Result<(Vec<Bytes>, Option<HashPosition>), Error> {
    let options = ScanOptions { count, ..options.clone() };
    match all.execute(partition, &KeyspaceCommand::Scan { from, options }).await? {
        Some(KeyspaceReply::Page(page)) => Ok((page.keys, page.next)),
        _ => Ok((Vec::new(), None)),
    }
}
