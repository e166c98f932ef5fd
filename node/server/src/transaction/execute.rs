//! Executes a transaction or a script: on this node's engine, or through the proxy on the node that holds its keys.

use super::locking::number_arg;
use crate::{
    Server, Session,
    commands::{pubsub::subscription, wait::Blocking},
    connection::Connection,
    error::Error,
    pipeline::{
        routing::{Location, should_forward},
        single::execute_on_node,
    },
    proxy,
    scripts::ClientHost,
    stats::insight::{self, Executed},
};
use bytes::Bytes;
use predis_engine::{
    OwnedCommand, Rejection, Transaction, TransactionCommand, TransactionReplies, WatchVersion, publishes,
};
use predis_resp::{CommandId, CommandSpec, Protocol, Reply, encode_array_len};
use std::{io, pin::pin};

/// A unit of atomic execution: the commands of a transaction, or a single script.
#[derive(Clone)]
pub(crate) struct Unit {
    pub(crate) location: Location,
    /// The watched keys, each with the version at which it was watched.
    pub(crate) watched: Vec<(Bytes, WatchVersion)>,
    /// The commands that run atomically on the partition.
    pub(crate) commands: Vec<OwnedCommand>,
    /// The commands that need no partition. They run on this node after the others.
    pub(crate) node_commands: Vec<NodeCommand>,
}

impl Unit {
    pub(super) fn empty(location: Location) -> Unit {
        Unit { location, watched: Vec::new(), commands: Vec::new(), node_commands: Vec::new() }
    }

    /// Returns true if any command of the atomic part may modify keys.
    pub(super) fn may_write(&self) -> bool {
        self.commands.iter().any(|command| command.spec.may_write())
    }

    fn publishes(&self) -> bool {
        self.commands.iter().any(|command| publishes(command.spec.id))
    }
}

/// A command in a transaction that needs no partition, such as PING.
#[derive(Clone)]
pub(crate) struct NodeCommand {
    /// The number of atomic commands that were queued before this one, which decides where its reply goes.
    pub(super) position: usize,
    pub(super) command: OwnedCommand,
}

/// The result of running the atomic part of a unit.
pub(super) enum Outcome {
    /// This node executed the commands.
    Local(TransactionReplies),
    /// Other nodes executed the commands, or some of them, and have measured what they executed.
    Forwarded(TransactionReplies),
    /// The client gets this single reply instead: nil if a watched key has changed, or another node's error.
    Instead(Reply),
}

impl Outcome {
    /// Encodes the RESP3 replies that other nodes gave to `commands`, in the client's protocol.
    pub(super) fn forwarded(commands: &[OwnedCommand], replies: Vec<Reply>, protocol: Protocol) -> Outcome {
        Outcome::Forwarded(TransactionReplies::encode(commands, replies, protocol))
    }
}

/// Executes a unit and buffers its reply. `spec` is the command that the client sent: EXEC, PARTITION EXEC, or the unit's only
/// command.
pub(crate) async fn execute_unit(
    connection: &mut Connection,
    spec: &'static CommandSpec,
    unit: Unit,
) -> io::Result<()> {
    let outcome = run(connection, &unit, is_exec(spec)).await;
    complete_unit(connection, spec, unit, outcome).await
}

fn is_exec(spec: &CommandSpec) -> bool {
    matches!(spec.id, CommandId::Exec | CommandId::PartitionExec)
}

/// Executes the node commands of a unit whose atomic part has run, and buffers the reply.
pub(super) async fn complete_unit(
    connection: &mut Connection,
    spec: &'static CommandSpec,
    unit: Unit,
    outcome: Result<Outcome, Error>,
) -> io::Result<()> {
    connection.route = connection.route_of(Some(unit.location.partition), &unit.commands);
    if connection.counts_traffic() && outcome.is_ok() {
        // A transaction fails as a whole, so it is one call. Its latency is that of its average command.
        let nanos = 1000 * connection.now_us().saturating_sub(connection.started_us);
        connection.count_call(&connection.route, nanos / unit.commands.len().max(1) as u64);
    }
    buffer_replies(connection, spec, unit, outcome).await?;
    connection.route.clear();
    Ok(())
}

async fn buffer_replies(
    connection: &mut Connection,
    spec: &'static CommandSpec,
    unit: Unit,
    outcome: Result<Outcome, Error>,
) -> io::Result<()> {
    let is_exec = is_exec(spec);
    connection.session.clear_caching_override();
    let is_local = matches!(outcome, Ok(Outcome::Local(_)));
    let TransactionReplies { mut buffer, starts } = match outcome {
        Ok(Outcome::Local(replies) | Outcome::Forwarded(replies)) => replies,
        Ok(Outcome::Instead(reply)) => return connection.complete(spec, Ok(reply)).await,
        Err(error) => return connection.reject(Some(spec), error).await,
    };

    // Forwarded commands are measured by the node that executed them. EXEC itself counts as one more command, after the others.
    let Unit { commands, node_commands, .. } = unit;
    let nanos = connection.lap_ns(connection.now_us());
    let count = commands.len() + usize::from(is_exec);
    let exec_args = [Bytes::from_static(b"EXEC")];
    insight::measure(connection, if is_local { count } else { 0 }, nanos / 1000, |index| {
        is_local.then(|| match commands.get(index).zip(starts.get(index)) {
            Some((command, start)) => {
                Executed { spec: command.spec, args: &command.args, reply: &buffer.bytes[*start..] }
            }
            None => Executed { spec, args: &exec_args, reply: &[] },
        })
    });
    connection.trace = None;
    if spec.id == CommandId::PartitionExec {
        insight::monitor(connection, spec, &exec_args);
    }
    if is_exec {
        connection.record_calls(spec.id, 1, nanos);
        encode_array_len(commands.len() + node_commands.len(), &mut connection.output.bytes);
    }

    // The node commands run now, interleaved with the finished replies so that all replies are in the order of queueing.
    let mut node_commands = node_commands.into_iter().peekable();
    for (position, (command, reply)) in commands.iter().zip(buffer.split_replies(&starts)).enumerate() {
        while let Some(next) = node_commands.next_if(|next| next.position == position) {
            execute_node_command(connection, &next.command).await?;
        }
        // SELECT lasts beyond EXEC, but not beyond PARTITION EXEC, whose connection is shared between clients.
        if (spec.id, command.spec.id) == (CommandId::Exec, CommandId::Select)
            && let Ok(database) = connection.server.context.engine.executor.database(&command.args[1])
        {
            connection.session.select(database);
        }
        connection.record_calls(command.spec.id, 1, nanos / commands.len() as u64);
        connection.reply_encoded(command.spec, reply).await?;
    }
    for next in node_commands {
        execute_node_command(connection, &next.command).await?;
    }
    connection.session.record_commands(spec.id, count as u64);
    Ok(())
}

/// Executes one of a transaction's node commands, and buffers its reply as the next element of EXEC's reply.
async fn execute_node_command(connection: &mut Connection, command: &OwnedCommand) -> io::Result<()> {
    let Some((source, _)) = subscription(command.spec.id) else {
        return Box::pin(execute_on_node(connection, command, Blocking::Denied)).await;
    };
    // Only unsubscribing from one name can be queued. Its confirmation bypasses the push queue to become an element of the array.
    let Connection { server, session, output, .. } = connection;
    let reply = |confirmation: Reply| confirmation.encode(session.protocol(), &mut output.bytes);
    server.context.channels.unsubscribe(session, source, &command.args[1..], reply);
    Ok(())
}

/// Runs the atomic part of a unit, on this node if it serves the partition.
async fn run(connection: &mut Connection, unit: &Unit, is_exec: bool) -> Result<Outcome, Error> {
    if unit.commands.is_empty() && unit.watched.is_empty() {
        return Ok(Outcome::Local(TransactionReplies::default()));
    }
    if unit.location.try_locally(connection, &unit.commands)? {
        match run_locally(connection, unit).await {
            Ok(replies) => return Ok(replies.map_or(Outcome::Instead(Reply::NullArray), Outcome::Local)),
            Err(rejection) if should_forward(connection, rejection) => {}
            Err(rejection) => {
                let error = unit.location.error(connection, rejection);
                return Err(if is_exec && rejection.is_final() {
                    Error::Aborted(error.to_string())
                } else {
                    error
                });
            }
        }
    }
    Box::pin(run_upstream(connection, unit, is_exec)).await
}

/// Runs the atomic part of a unit on this node's engine. Returns `None` if a watched key has changed.
async fn run_locally(
    connection: &mut Connection,
    unit: &Unit,
) -> Result<Option<TransactionReplies>, Rejection> {
    let Connection { server, session, .. } = connection;
    let bus = &server.context.channels.bus;
    if unit.publishes() && bus.is_congested() {
        if !session.may_block() {
            return Err(Rejection::WouldBlock);
        }
        bus.wait_while_congested().await;
    }
    let caller = session.caller();
    let commands = resolve_commands(server, session, unit).await;
    let partition = unit.location.partition;
    let host = &ClientHost::new(server, session);
    let transaction = Transaction { partition, watched: &unit.watched, commands: &commands, host };
    let result = server.context.engine.executor.execute_transaction(caller, &transaction).await;

    let writes = unit.may_write();
    if writes && matches!(result, Ok(_) | Err(Rejection::Suppressed | Rejection::Interrupted)) {
        session.record_writes(std::iter::once(partition));
    }
    // A read is safe to repeat, and clients retry after CLUSTERDOWN by themselves.
    result.map_err(|rejection| match rejection {
        Rejection::Suppressed if !writes && !unit.publishes() => Rejection::ClusterDown,
        rejection => rejection,
    })
}

/// Finds the scripts that a unit's commands run. This happens before the partition is locked, because a script may have to be
/// fetched from another node.
pub(super) async fn resolve_commands<'u>(
    server: &Server,
    session: &Session,
    unit: &'u Unit,
) -> Vec<TransactionCommand<'u>> {
    let mut commands = Vec::with_capacity(unit.commands.len());
    for call in &unit.commands {
        let program = if call.spec.runs_script() {
            Some(server.find_program(session.tenant(), call).await.map_err(Reply::error))
        } else {
            None
        };
        commands.push(TransactionCommand { call, program });
    }
    commands
}

/// Forwards the atomic part of a unit to the primary of its partition.
async fn run_upstream(connection: &mut Connection, unit: &Unit, is_exec: bool) -> Result<Outcome, Error> {
    connection.record_forwarded_writes(&unit.commands);
    let mut measured = proxy::MeasuredCommands::new(connection, &unit.commands);
    let Connection { server, session, .. } = connection;
    let commands = &unit.commands;
    let upstream = server.proxy.upstream(session)?;
    let caller = session.caller();
    server.cache_forwarded_scripts(caller.tenant, commands);
    if unit.publishes() {
        let primary = server.context.topology.load().primary(unit.location.partition);
        server.context.channels.bus.flush_region(primary).await;
    }

    let args = if is_exec { &partition_exec_request(unit) } else { &commands[0].args };
    let has_script = commands.iter().any(|command| command.spec.runs_script());
    let call =
        async { if has_script { upstream.call_script(args).await } else { upstream.call(args).await } };
    let replies = match measured.send(pin!(call)).await {
        reply if !is_exec => vec![reply],
        Reply::Array(replies) if replies.len() == commands.len() => replies,
        // The upstream connection speaks RESP3, which has only one nil.
        Reply::Null => return Ok(Outcome::Instead(Reply::NullArray)),
        reply => return Ok(Outcome::Instead(reply)),
    };

    commands
        .iter()
        .for_each(|command| proxy::record_forwarded(server, session.id, command, caller.tracked_reader));
    measured.finish(&replies);
    Ok(Outcome::forwarded(commands, replies, caller.protocol))
}

/// Watches keys of a partition that this node serves.
pub(super) async fn watch_locally(
    connection: &mut Connection,
    location: Location,
    keys: &[Bytes],
) -> Result<WatchVersion, Rejection> {
    let keys: Vec<&[u8]> = keys.iter().map(|key| &key[..]).collect();
    let executor = &connection.server.context.engine.executor;
    executor.watch(connection.session.caller(), location.partition, &keys).await
}

/// Watches keys on the primary of their partition, through the proxy. The error is that node's error reply.
pub(super) async fn watch_upstream(
    upstream: &proxy::Upstream,
    location: Location,
    keys: &[Bytes],
) -> Result<WatchVersion, Reply> {
    let mut args = vec!["PARTITION".into(), "WATCH".into(), number_arg(location.partition.0)];
    args.extend_from_slice(keys);
    let reply = upstream.call(&args).await;
    let version = match &reply {
        Reply::Bulk(text) => std::str::from_utf8(text).ok().and_then(|text| text.parse().ok()),
        _ => None,
    };
    version.ok_or(reply)
}

fn partition_exec_request(unit: &Unit) -> Vec<Bytes> {
    ["PARTITION".into(), "EXEC".into()].into_iter().chain(encode_unit(unit)).collect()
}

/// Encodes the atomic part of a unit as the arguments of PARTITION EXEC.
pub(super) fn encode_unit(unit: &Unit) -> Vec<Bytes> {
    let mut args = vec![number_arg(unit.location.partition.0), number_arg(unit.watched.len())];
    for (key, version) in &unit.watched {
        args.extend([key.clone(), number_arg(version)]);
    }
    for command in &unit.commands {
        args.push(number_arg(command.args.len()));
        args.extend_from_slice(&command.args);
    }
    args
}
