//! The PARTITION subcommands that execute DBSIZE, FLUSHALL, FLUSHDB, KEYS, RANDOMKEY or SCAN on one partition.
//!
//! If another node serves the partition, the proxy endpoint forwards the command, and the cluster port replies with a MOVED error
//! that names the partition's first slot.

use super::{Request, keyspace::AllKeys, scan};
use crate::{error::Error, pipeline::routing::parse_partition_id};
use bytes::Bytes;
use predis_engine::KeyspaceCommand;
use predis_resp::{CommandId, Reply, parse_integer};
use predis_shard::{HashPosition, ScanOptions};

/// Executes PARTITION LEN, FLUSH, FLUSHDB, KEYS, RANDOMKEY or SCAN.
pub(super) async fn run(request: &Request<'_>) -> Result<Reply, Error> {
    let args = request.args;
    let partition = parse_partition_id(request.server.context.engine.partitions.count(), &args[2])?;
    let command = match request.spec.id {
        CommandId::PartitionLen => KeyspaceCommand::Len,
        CommandId::PartitionFlush => KeyspaceCommand::Flush,
        CommandId::PartitionFlushdb => KeyspaceCommand::FlushDatabase,
        CommandId::PartitionKeys => KeyspaceCommand::Keys { pattern: args[3].clone() },
        CommandId::PartitionRandomkey => KeyspaceCommand::RandomKey,
        CommandId::PartitionScan => match ScanOptions::parse(&args[4..]) {
            Ok(options) => {
                KeyspaceCommand::Scan { from: parse_position(&args[3])?, options: scan::limit_count(options) }
            }
            Err(error) => return Ok(error),
        },
        _ => return Err(Error::Unsupported(request.spec.name)),
    };
    let all = AllKeys::new(request);
    let reply = all.execute_or_reject(partition, &command).await?;
    let reply = reply.map_err(|rejection| request.server.partition_error(rejection, partition))?;
    if request.spec.id == CommandId::PartitionFlush {
        all.persist_flush((!request.session.caller().is_colocated).then_some(partition)).await;
    }
    Ok(reply.into_reply(|position| position))
}

/// Parses the cursor of PARTITION SCAN, which is a position in the partition's hash order.
fn parse_position(arg: &Bytes) -> Result<HashPosition, Error> {
    let number = parse_integer(arg).and_then(|number| u64::try_from(number).ok());
    number.and_then(HashPosition::from_bits).ok_or(Error::InvalidCursor)
}
