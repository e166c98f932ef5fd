//! Commands that the proxy splits by slot, such as MGET. This node's engine executes the pieces that it serves, while the
//! others are on their way to their primaries.

use super::{
    MeasuredCommands, UNEXPECTED_REPLY, invalidate_reads,
    local_reads::{LocalReader, is_replica_read},
    primary::{LocalCall, call_primary},
    upstream::with_trace,
};
use crate::{
    Server, Session,
    connection::Connection,
    error::Error,
    stats::insight::{self, Executed},
};
use futures_util::future::join_all;
use predis_client::split::{Piece, merge, split};
use predis_engine::OwnedCommand;
use predis_resp::Reply;
use std::{io, pin::pin, slice};

/// Executes one command on the nodes that hold its keys, and buffers the reply.
pub(crate) async fn fan_out(connection: &mut Connection, command: OwnedCommand) -> io::Result<()> {
    let result = execute(connection, &command).await;
    connection.route = connection.route_of(None, slice::from_ref(&command));
    if connection.counts_traffic() && result.is_ok() {
        let nanos = 1000 * connection.now_us().saturating_sub(connection.started_us);
        connection.count_call(&connection.route, nanos);
    }
    connection.complete(command.spec, result).await?;
    connection.route.clear();
    Ok(())
}

async fn execute(connection: &mut Connection, command: &OwnedCommand) -> Result<Reply, Error> {
    let OwnedCommand { spec, args } = command;
    let trace = connection.trace;
    let mut measured = MeasuredCommands::new(connection, slice::from_ref(command));
    let reads_nearby = connection.reads_from_replicas() && is_replica_read(spec);
    let Connection { server, session, .. } = &*connection;
    let upstream = server.proxy.upstream(session)?;
    let reader = reads_nearby.then_some(LocalReader { context: &server.context, upstream: &upstream });
    let calls = call_in_pieces(server, session, command, reader.as_ref());
    let SplitCall { reply, local, has_forwarded } = measured.send(pin!(with_trace(trace, pin!(calls)))).await;
    if has_forwarded {
        server.stats.count_forwarded(session.id, 1);
    }
    if let Some(reader) = session.tracked_reader() {
        invalidate_reads(server, reader, spec, args);
    }
    local.iter().for_each(|call| observe(connection, call));
    connection.trace = None;
    measured.finish(slice::from_ref(&reply));
    Ok(spec.shape_for(args, reply, connection.session.protocol()))
}

/// Records a piece for MONITOR, SLOWLOG, traces and the access log, as the other primaries do for theirs.
fn observe(connection: &Connection, call: &LocalCall) {
    let executed =
        || Executed { spec: call.command.spec, args: &call.command.args, reply: &call.encoded_reply };
    insight::observe(connection, 1, call.took_us, |_| Some(executed()));
    let Connection { server, session, .. } = connection;
    if let Some(sample) = server.collector.sample() {
        server.record_access_event(sample, session.tenant(), executed(), 1000 * call.took_us);
    }
}

/// The result of a command that was executed in pieces.
struct SplitCall {
    /// The merged reply, in RESP3.
    reply: Reply,
    /// The pieces that this node has executed as their primary.
    local: Vec<LocalCall>,
    /// Whether there were others.
    has_forwarded: bool,
}

/// Executes a [splittable](predis_resp::CommandSpec::is_splittable) command on behalf of a node command. Returns its reply.
pub(crate) async fn call_split(server: &Server, session: &Session, command: &OwnedCommand) -> Reply {
    call_in_pieces(server, session, command, None).await.reply
}

/// Executes all pieces of a splittable command at once. With a `reader`, replicas in this region may serve them.
async fn call_in_pieces(
    server: &Server,
    session: &Session,
    command: &OwnedCommand,
    reader: Option<&LocalReader<'_>>,
) -> SplitCall {
    let spec = command.spec;
    let args = command.borrowed_args();
    let pieces = split(spec, &args);
    let call = |piece: &Piece<'_>| {
        let partitions = server.context.engine.partitions.count();
        let partition = session.colocated_partition().unwrap_or_else(|| partitions.partition_of(piece.slot));
        let piece = OwnedCommand { spec, args: piece.args_from(&command.args) };
        async move {
            if let Some(reader) = reader
                && let Some(reply) = Box::pin(reader.read_nearby(session.caller(), partition, &piece)).await
            {
                return (reply, None);
            }
            call_primary(server, session, partition, piece).await
        }
    };
    let calls: Vec<_> = pieces.iter().map(call).collect();
    let (replies, local): (Vec<Reply>, Vec<Option<LocalCall>>) = join_all(calls).await.into_iter().unzip();
    let local: Vec<LocalCall> = local.into_iter().flatten().collect();
    let reply = merge(spec, &pieces, replies).unwrap_or_else(|| UNEXPECTED_REPLY.into());
    SplitCall { reply, has_forwarded: local.len() < pieces.len(), local }
}
