//! SCAN over the partitions whose primary this node is.
//!
//! A partition that begins is at position 0, so the one cursor that could be mistaken is that of partition 0,
//! which is where a scan begins anyway. The position means the same on every node, so a cursor survives a
//! change of primary; what another node serves now is skipped.

use super::Request;
use crate::error::Error;
use bytes::Bytes;
use predis_engine::{KeyspaceCommand, KeyspaceReply};
use predis_resp::Reply;
use predis_shard::{HashPosition, ScanOptions};
use predis_types::{PartitionId, ScanCursor};

/// How many partitions one call visits at most, so that a pattern which matches nothing costs a bounded time.
const MAX_PARTITIONS: usize = 64;

/// How many keys are looked at while a partition is locked.
const STRIDE: usize = 1024;

/// `SCAN cursor [MATCH pattern] [COUNT count] [TYPE type]`
pub(super) async fn run(request: &Request<'_>) -> Result<Reply, Error> {
    let cursor = ScanCursor::parse(&request.args[1]).ok_or(Error::InvalidCursor)?;
    let options = match ScanOptions::parse(&request.args[2..]) {
        Ok(options) => options,
        Err(error) => return Ok(error),
    };
    let (keys, next) = page(request, cursor, &options).await?;
    let next = next.map_or(0, ScanCursor::number);
    Ok(Reply::Array(vec![
        Reply::bulk(next.to_string()),
        Reply::Array(keys.into_iter().map(Reply::Bulk).collect()),
    ]))
}

/// The options with a bound on how many keys are looked at while a partition is locked.
pub(super) fn bounded(options: ScanOptions) -> ScanOptions {
    ScanOptions { count: options.count.min(STRIDE), ..options }
}

async fn page(
    request: &Request<'_>,
    mut cursor: ScanCursor,
    options: &ScanOptions,
) -> Result<(Vec<Bytes>, Option<ScanCursor>), Error> {
    let first = cursor.partition;
    let mut ahead = request.own_partitions().into_iter().skip_while(|id| *id < first);
    let mut keys = Vec::new();
    let mut left = options.count;
    for visited in 0.. {
        let Some(partition) = ahead.next() else { return Ok((keys, None)) };
        if partition != cursor.partition {
            cursor = ScanCursor { partition, position: 0 };
        }
        let mut from = HashPosition::from_bits(cursor.position);
        while let Some(position) = from {
            let here = ScanCursor { partition, position: position.bits() };
            if left == 0 || visited == MAX_PARTITIONS {
                return Ok((keys, Some(here)));
            }
            let step = left.min(STRIDE);
            let (found, next) = match visit(request, partition, position, step, options).await {
                Ok(visited) => visited,
                // It is being handed over: the client comes back to it, unless the cursor would say "done".
                Err(Error::TryAgain) if here.number() != 0 => return Ok((keys, Some(here))),
                Err(error) => return Err(error),
            };
            // The last page of a partition may be short; what it let through is known, what it looked at is not.
            left = left.saturating_sub(if next.is_some() { step } else { found.len() });
            keys.extend(found);
            from = next;
        }
    }
    Ok((keys, None))
}

/// Looks at `count` keys of a partition.
async fn visit(
    request: &Request<'_>,
    partition: PartitionId,
    from: HashPosition,
    count: usize,
    options: &ScanOptions,
) -> Result<(Vec<Bytes>, Option<HashPosition>), Error> {
    let options = ScanOptions { count, ..options.clone() };
    match request.ask(partition, KeyspaceCommand::Scan { from, options }).await? {
        Some(KeyspaceReply::Page(page)) => Ok((page.keys, page.next)),
        _ => Ok((Vec::new(), None)),
    }
}
