//! Forwards one partition's share of a command on all keys, such as DBSIZE, to that partition's primary.

use super::UNEXPECTED_REPLY;
use crate::{commands::Request, error::Error};
use bytes::Bytes;
use predis_engine::{KeyspaceCommand, KeyspaceReply};
use predis_resp::{Reply, parse_integer};
use predis_shard::{HashPosition, ScanOptions, ScanPage};
use predis_types::PartitionId;

/// Executes a command on a partition through the cluster client, which follows redirects and waits for a failover.
pub(crate) async fn forward_to_partition(
    request: &Request<'_>,
    partition: PartitionId,
    command: &KeyspaceCommand,
) -> Result<KeyspaceReply, Error> {
    let Request { server, session, spec, .. } = request;
    let (subcommand, arguments) = match command {
        KeyspaceCommand::Len => ("LEN", Vec::new()),
        KeyspaceCommand::Flush => ("FLUSH", Vec::new()),
        KeyspaceCommand::FlushDatabase => ("FLUSHDB", Vec::new()),
        KeyspaceCommand::RandomKey => ("RANDOMKEY", Vec::new()),
        KeyspaceCommand::Keys { pattern } => ("KEYS", vec![pattern.clone()]),
        KeyspaceCommand::Scan { from, options } => ("SCAN", scan_arguments(*from, options)),
        _ => return Err(Error::Unsupported(spec.name)),
    };
    let args =
        [vec!["PARTITION".into(), subcommand.into(), partition.to_string().into()], arguments].concat();
    if spec.may_write() {
        server.record_forwarded_write(session, partition);
    }
    let reply = server.proxy.upstream(session)?.call(&args).await;
    match (reply, command) {
        (Reply::Error(line), _) => Err(Error::Raw(line.into_owned())),
        (_, KeyspaceCommand::Flush | KeyspaceCommand::FlushDatabase) => Ok(KeyspaceReply::Done),
        (Reply::Integer(count), KeyspaceCommand::Len) => Ok(KeyspaceReply::Count(count.unsigned_abs())),
        (Reply::Null, KeyspaceCommand::RandomKey) => Ok(KeyspaceReply::Key(None)),
        (Reply::Bulk(key), KeyspaceCommand::RandomKey) => Ok(KeyspaceReply::Key(Some(key))),
        (keys, KeyspaceCommand::Keys { .. }) => {
            parse_keys(keys).map(KeyspaceReply::Keys).ok_or(UNEXPECTED_REPLY)
        }
        (page, KeyspaceCommand::Scan { .. }) => {
            parse_page(page).map(KeyspaceReply::Page).ok_or(UNEXPECTED_REPLY)
        }
        _ => Err(UNEXPECTED_REPLY),
    }
}

fn scan_arguments(from: HashPosition, options: &ScanOptions) -> Vec<Bytes> {
    let mut args = vec![from.bits().to_string().into(), "COUNT".into(), options.count.to_string().into()];
    for (name, value) in [("MATCH", &options.pattern), ("TYPE", &options.type_name)] {
        args.extend(value.iter().flat_map(|value| [name.into(), value.clone()]));
    }
    args
}

fn parse_keys(reply: Reply) -> Option<Vec<Bytes>> {
    let Reply::Array(keys) = reply else { return None };
    keys.into_iter().map(|key| if let Reply::Bulk(key) = key { Some(key) } else { None }).collect()
}

fn parse_page(reply: Reply) -> Option<ScanPage> {
    let Reply::Array(parts) = reply else { return None };
    let Ok([Reply::Bulk(cursor), keys]) = <[Reply; 2]>::try_from(parts) else { return None };
    let next = HashPosition::from_bits(parse_integer(&cursor)?.try_into().ok()?)?;
    Some(ScanPage { keys: parse_keys(keys)?, next: (next != HashPosition::START).then_some(next) })
}
