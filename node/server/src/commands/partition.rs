//! The PARTITION subcommands that execute DBSIZE, FLUSHALL, FLUSHDB, KEYS, RANDOMKEY or SCAN on one partition.
//!
//! If another node serves the partition, the reply is a MOVED error that names the partition's first slot.

use super::{Request, scan};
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
    let executor = &request.server.context.engine.executor;
    let caller = request.session.caller();
    let result = executor.execute_on_keyspace(caller, partition, command).await;
    if result.is_ok() && request.spec.id == CommandId::PartitionFlush {
        let flushes = &request.server.context.engine.partitions.flushes;
        flushes.persist(caller.tenant, (!caller.is_colocated).then_some(partition)).await;
    }
    Ok(result
        .map_err(|rejection| request.server.partition_error(rejection, partition))?
        .into_reply(|position| position))
}

/// Parses the cursor of PARTITION SCAN, which is a position in the partition's hash order.
fn parse_position(arg: &Bytes) -> Result<HashPosition, Error> {
    let number = parse_integer(arg).and_then(|number| u64::try_from(number).ok());
    number.and_then(HashPosition::from_bits).ok_or(Error::InvalidCursor)
}
