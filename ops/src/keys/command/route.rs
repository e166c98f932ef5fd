//! Sends a command to the nodes that it concerns. As at the proxy endpoint, commands on the keyspace cover the whole cluster.

use crate::keys::{
    connection::{Args, args},
    error::Error,
    reply::{Limits, Reply},
    scan::Scan,
    session::{Routed, Session},
};
use bytes::Bytes;
use predis_resp::{CommandId, CommandSpec, parse_integer};
use predis_types::{NodeId, PartitionId, ScanCursor, key_slot};
use std::time::Duration;

/// How much of a reply is shown. Reading stops there, so `GET` of a huge string transfers little.
const LIMITS: Limits = Limits { string_bytes: 256 << 10, total_bytes: 256 << 10 };

/// KEYS and SCAN stop when they have found this many keys, or after this time.
const MAX_KEYS: usize = 1000;
const SCAN_DURATION: Duration = Duration::from_secs(3);

/// The COUNT of a SCAN that has none.
const DEFAULT_COUNT: usize = 10;

/// Where a command without keys is executed.
#[derive(Clone, Copy)]
pub(super) enum Target {
    AnyNode,
    Node(NodeId),
    AllNodes,
}

pub(super) struct NodeReply {
    /// The name of the node, if the command was not routed by its keys.
    pub(super) node: Option<String>,
    pub(super) reply: Reply,
}

pub(super) struct Executed {
    pub(super) replies: Vec<NodeReply>,
    pub(super) note: Option<String>,
}

impl From<Reply> for Executed {
    fn from(reply: Reply) -> Executed {
        Executed { replies: vec![NodeReply { node: None, reply }], note: None }
    }
}

/// Executes a command whose arity has been checked.
pub(super) async fn execute(
    session: &mut Session,
    spec: &CommandSpec,
    args: &Args,
    target: Target,
) -> Result<Executed, Error> {
    let reply = match spec.id {
        CommandId::Keys => return keys(session, &args[1]).await,
        CommandId::Scan => scan(session, args).await?,
        CommandId::Randomkey => random_key(session).await?,
        CommandId::Dbsize => merge(spec.id, on_each_partition(session, "LEN").await?),
        CommandId::Flushall | CommandId::Flushdb if !is_flush_mode(&args[1..]) => syntax_error(),
        CommandId::Flushall => merge(spec.id, on_each_partition(session, "FLUSH").await?),
        CommandId::Flushdb => merge(spec.id, on_each_partition(session, "FLUSHDB").await?),
        _ if session.view().colocated_in.is_none() && is_split(spec, args) => {
            by_key(session, spec, args).await?
        }
        _ => {
            let Some(partition) = partition_of(session, spec, args) else {
                return on_nodes(session, args, target).await;
            };
            let [reply] = session.call_on(partition, [args.clone()], LIMITS).await?;
            reply
        }
    };
    Ok(reply.into())
}

/// Returns the partition whose primary has to execute a command, if there is one.
fn partition_of(session: &Session, spec: &CommandSpec, args: &Args) -> Option<PartitionId> {
    if let Some(index) = spec.keys_of(args).next() {
        return Some(session.partition_of(&args[index]));
    }
    let view = session.view();
    let number = || u16::try_from(parse_integer(args.get(2)?)?).ok();
    match spec.id {
        CommandId::ClusterCountkeysinslot | CommandId::ClusterGetkeysinslot => {
            let slot = predis_types::Slot::new(number()?)?;
            Some(view.colocated_in.unwrap_or(view.topology.partitions.partition_of(slot)))
        }
        _ if spec.name.starts_with("partition|") => {
            number().filter(|id| *id < view.topology.partitions.get()).map(PartitionId)
        }
        _ if spec.runs_script() || spec.id == CommandId::Swapdb => view.colocated_in,
        _ => None,
    }
}

async fn on_nodes(session: &mut Session, args: &Args, target: Target) -> Result<Executed, Error> {
    let nodes = match target {
        Target::AnyNode => session.live_nodes().into_iter().take(1).collect(),
        Target::Node(node) => vec![node],
        Target::AllNodes => session.live_nodes(),
    };
    if nodes.is_empty() {
        return Err(Error::Unreachable("No node is up.".to_owned()));
    }
    let pipelines = nodes.iter().map(|node| (*node, vec![args.clone()])).collect();
    let mut replies = Vec::new();
    for (node, outcome) in session.call_nodes(pipelines, LIMITS).await {
        let reply = match outcome {
            Ok(mut received) => received.remove(0),
            Err(error) if nodes.len() == 1 => return Err(error),
            // The other nodes may have executed the command, so their replies must still be shown.
            Err(error) => Reply::Error(error.to_string()),
        };
        replies.push(NodeReply { node: Some(session.node_name(node)), reply });
    }
    Ok(Executed { replies, note: None })
}

/// Returns true if a command's keys are in several slots, and it can be executed for each key separately.
fn is_split(spec: &CommandSpec, args: &Args) -> bool {
    let mut slots = spec.keys_of(args).map(|index| key_slot(&args[index]));
    let first = slots.next();
    slots.any(|slot| Some(slot) != first) && spec.is_splittable(args)
}

/// Executes a command once for each of its keys.
async fn by_key(session: &mut Session, spec: &CommandSpec, args: &Args) -> Result<Reply, Error> {
    let part = |index: usize| Routed {
        partition: session.partition_of(&args[index]),
        args: spec.part(args, &[index], Bytes::from_static(b"1")),
    };
    let parts: Vec<Routed> = spec.keys_of(args).map(part).collect();
    // Each key gets its share of the limit, so that a large value does not hide the ones after it.
    let limits = Limits { string_bytes: LIMITS.string_bytes / parts.len(), ..Limits::DEFAULT };
    let limits = Limits { total_bytes: limits.total_bytes.max(256 * parts.len()), ..limits };
    Ok(merge(spec.id, session.call(&parts, limits).await?))
}

/// Executes a PARTITION subcommand on all partitions of the viewer's tenant.
async fn on_each_partition(session: &mut Session, subcommand: &str) -> Result<Vec<Reply>, Error> {
    let command = |partition: PartitionId| Routed {
        partition,
        args: args!["PARTITION", subcommand, partition.to_string()],
    };
    let commands: Vec<Routed> = session.partitions().into_iter().map(command).collect();
    session.call(&commands, Limits::DEFAULT).await
}

/// Combines the replies to the parts of a command. The result is the first error, if there is one.
fn merge(id: CommandId, mut replies: Vec<Reply>) -> Reply {
    if let Some(failed) = replies.iter().position(|reply| matches!(reply, Reply::Error(_) | Reply::Omitted)) {
        return replies.swap_remove(failed);
    }
    match id {
        CommandId::Mget | CommandId::JsonMget => {
            Reply::array(replies.iter().flat_map(Reply::items).flatten().cloned().collect())
        }
        CommandId::Mset | CommandId::Flushall | CommandId::Flushdb => Reply::Status("OK".to_owned()),
        // MSETEX is split only without NX and XX, and then always sets its keys.
        CommandId::Msetex => Reply::Integer(1),
        _ => Reply::Integer(replies.iter().flat_map(Reply::integer).sum()),
    }
}

fn is_flush_mode(options: &[Bytes]) -> bool {
    match options {
        [] => true,
        [mode] => mode.eq_ignore_ascii_case(b"ASYNC") || mode.eq_ignore_ascii_case(b"SYNC"),
        _ => false,
    }
}

fn syntax_error() -> Reply {
    Reply::Error("ERR syntax error".to_owned())
}

/// Executes KEYS as a scan, which never holds a partition for long.
async fn keys(session: &mut Session, pattern: &[u8]) -> Result<Executed, Error> {
    let mut scan = Scan::new(session.partitions(), ScanCursor::default(), args!["MATCH", pattern], MAX_KEYS);
    scan.run(session, SCAN_DURATION).await?;
    let note = scan.cursor().map(|cursor| {
        let percent = (100.0 * scan.progress()).floor();
        format!(
            "Stopped after {percent}% of the keyspace. To continue, use SCAN {} with MATCH.",
            cursor.number()
        )
    });
    Ok(Executed { note, ..Reply::array(scan.keys.into_iter().map(Reply::Bulk).collect()).into() })
}

/// Executes `SCAN cursor [MATCH pattern] [COUNT count] [TYPE type]`.
async fn scan(session: &mut Session, args: &Args) -> Result<Reply, Error> {
    let Some(from) = ScanCursor::parse(&args[1]) else {
        return Ok(Reply::Error("ERR invalid cursor".to_owned()));
    };
    let mut count = DEFAULT_COUNT;
    let mut filter = Args::new();
    for option in args[2..].chunks(2) {
        match option {
            [name, value] if name.eq_ignore_ascii_case(b"COUNT") => match parse_integer(value) {
                Some(number @ 1..) => count = (number as usize).min(MAX_KEYS),
                _ => return Ok(syntax_error()),
            },
            // The nodes validate the other options.
            _ => filter.extend_from_slice(option),
        }
    }
    let mut scan = Scan::new(session.partitions(), from, filter, count);
    scan.run(session, SCAN_DURATION).await?;
    let cursor = Reply::bulk(scan.cursor().map_or(0, ScanCursor::number).to_string());
    Ok(Reply::array(vec![cursor, Reply::array(scan.keys.into_iter().map(Reply::Bulk).collect())]))
}

/// Draws a partition in proportion to its number of keys, and returns a random key of it.
async fn random_key(session: &mut Session) -> Result<Reply, Error> {
    let counts = on_each_partition(session, "LEN").await?;
    let counts = counts
        .iter()
        .map(|count| Ok(count.unsigned()?.unwrap_or_default()))
        .collect::<Result<Vec<u64>, Error>>()?;
    let random = predis_types::mix64(std::time::UNIX_EPOCH.elapsed().unwrap_or_default().as_nanos() as u64);
    let mut remaining = random % counts.iter().sum::<u64>().max(1);
    for (partition, count) in session.partitions().into_iter().zip(counts) {
        if remaining < count {
            let [key] = session
                .call_on(partition, [args!["PARTITION", "RANDOMKEY", partition.to_string()]], LIMITS)
                .await?;
            return Ok(key);
        }
        remaining -= count;
    }
    Ok(Reply::Nil)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_independent_keys_in_several_slots_are_split() {
        for (line, expected) in [
            ("mget a b", true),
            ("mset a 1 b 2", true),
            ("mget {a}1 {a}2", false),
            ("msetnx a 1 b 2", false),
            ("rename a b", false),
            ("ping", false),
        ] {
            let args = predis_resp::split_inline(&line.into()).unwrap();
            assert_eq!(is_split(predis_resp::lookup(&args).unwrap(), &args), expected, "{line}");
        }
    }

    #[test]
    fn parts_are_merged_in_order() {
        let values = vec![Reply::bulk("x"), Reply::Nil];
        let parts = values.iter().map(|value| Reply::array(vec![value.clone()])).collect();
        assert_eq!(merge(CommandId::Mget, parts), Reply::array(values));
        assert_eq!(
            merge(CommandId::Del, vec![Reply::Integer(1), Reply::Integer(0), Reply::Integer(1)]),
            Reply::Integer(2)
        );
        assert_eq!(merge(CommandId::Mset, vec![Reply::Status("OK".into()), syntax_error()]), syntax_error());
    }
}
