//! PARTITION: one partition's share of DBSIZE, FLUSHALL, KEYS, RANDOMKEY and SCAN, by the node that serves it.
//!
//! What another node serves is answered with MOVED, naming the partition's first slot.

use super::{Request, scan};
use crate::error::Error;
use bytes::Bytes;
use predis_engine::KeyspaceCommand;
use predis_resp::{CommandId, Reply, parse_integer};
use predis_shard::{HashPosition, ScanOptions};
use predis_types::PartitionId;

pub(super) async fn run(request: &Request<'_>) -> Result<Reply, Error> {
    let args = request.args;
    let partition = partition(request, &args[2])?;
    let work = match request.spec.id {
        CommandId::PartitionLen => KeyspaceCommand::Len,
        CommandId::PartitionFlush => KeyspaceCommand::Flush,
        CommandId::PartitionFlushdb => KeyspaceCommand::FlushDatabase,
        CommandId::PartitionKeys => KeyspaceCommand::Keys { pattern: args[3].clone() },
        CommandId::PartitionRandomkey => KeyspaceCommand::RandomKey,
        CommandId::PartitionScan => match ScanOptions::parse(&args[4..]) {
            Ok(options) => {
                KeyspaceCommand::Scan { from: position(&args[3])?, options: scan::bounded(options) }
            }
            Err(error) => return Ok(error),
        },
        _ => return Err(Error::NotHere(request.spec.name)),
    };
    let context = &request.server.context.engine.executor;
    let answer = context.execute_on_keyspace(request.session.caller(), partition, work).await;
    Ok(answer.map_err(|refused| request.refused(refused, partition))?.into_reply(|position| position))
}

fn partition(request: &Request<'_>, arg: &Bytes) -> Result<PartitionId, Error> {
    let number = parse_integer(arg).and_then(|number| u16::try_from(number).ok());
    let count = request.server.context.engine.partitions.count().get();
    number.filter(|number| *number < count).map(PartitionId).ok_or(Error::InvalidPartition(count))
}

fn position(arg: &Bytes) -> Result<HashPosition, Error> {
    let number = parse_integer(arg).and_then(|number| u64::try_from(number).ok());
    number.and_then(HashPosition::from_bits).ok_or(Error::InvalidCursor)
}
