//! Records the commands that the proxy has executed or forwarded in the statistics, and buffers their replies.

use crate::{
    Server,
    connection::Connection,
    error::Error,
    stats::insight::{self, Executed},
};
use bytes::Bytes;
use predis_client::Relayed;
use predis_engine::{OwnedCommand, ReplyBuffer};
use predis_resp::{CommandSpec, Flag, Reply};
use predis_types::PartitionId;
use std::{io, ops::Range};

/// A command together with its outcome.
pub(super) struct Finished<'r> {
    pub(super) spec: &'static CommandSpec,
    pub(super) args: &'r [&'r [u8]],
    pub(super) outcome: Outcome,
    /// The command's partition, if it has exactly one. Otherwise the caller sets [`Connection::route`].
    pub(super) partition: Option<PartitionId>,
    /// How long the command took, if that was measured apart from the other partitions of its segment.
    pub(super) nanos: Option<u64>,
}

/// What became of a command at the proxy.
pub(super) enum Outcome {
    /// This node executed the command in a batch, whose buffer has the reply in this range.
    Batched(Range<usize>),
    /// This node executed the command, and encoded its reply.
    Local(Box<ReplyBuffer>),
    /// The command was forwarded, and this is the other node's reply or the proxy's own error.
    Forwarded(Relayed),
    /// The command was rejected on this node.
    Rejected(Error),
}

impl Outcome {
    /// Returns the outcome of a forwarded command whose reply has been decoded.
    pub(super) fn forwarded(reply: Reply) -> Outcome {
        Outcome::Forwarded(Relayed::Decoded(reply))
    }
}

impl Finished<'_> {
    fn is_rejected(&self) -> bool {
        matches!(self.outcome, Outcome::Rejected(_))
    }
}

/// Returns the error for a command that was executed, but whose reply was suppressed and that is not repeated.
pub(super) fn suppressed_error(spec: &CommandSpec) -> Error {
    if spec.may_write() { Error::Unacknowledged } else { Error::ClusterDown }
}

/// Counts a forwarded command, and invalidates the keys that it read for a client that tracks them.
pub(crate) fn record_forwarded(
    server: &Server,
    client_id: u64,
    command: &OwnedCommand,
    tracked_reader: Option<u64>,
) {
    server.stats.count_forwarded(client_id, 1);
    if let Some(reader) = tracked_reader {
        invalidate_reads(server, reader, command.spec, &command.args);
    }
}

/// This node will not learn when the keys of a forwarded read change, so the reader gets an invalidation right after the reply.
fn invalidate_reads(server: &Server, reader: u64, spec: &'static CommandSpec, args: &[impl AsRef<[u8]>]) {
    if spec.has_keys() && (spec.flags.contains(Flag::Readonly) || spec.runs_script()) {
        let keys = spec.keys_of(args).map(|at| Bytes::copy_from_slice(args[at].as_ref())).collect();
        server.context.tracking.invalidate([(reader, keys)].into());
    }
}

/// Records commands that ran concurrently in the statistics, and buffers their replies.
pub(super) async fn reply_all(
    connection: &mut Connection,
    finished: Vec<Finished<'_>>,
    batched: &ReplyBuffer,
) -> io::Result<()> {
    let nanos_each = connection.lap_ns(connection.now_us()) / finished.len().max(1) as u64;
    record_all(connection, &finished, batched, nanos_each);
    for command in finished {
        buffer_reply(connection, command, batched, nanos_each);
        connection.flush_if_full().await?;
    }
    Ok(())
}

fn record_all(
    connection: &mut Connection,
    finished: &[Finished<'_>],
    batched: &ReplyBuffer,
    nanos_each: u64,
) {
    // A forwarded command is monitored and sampled by the node that executed it.
    let local = |index: usize| {
        let command = finished.get(index)?;
        let reply = match &command.outcome {
            Outcome::Batched(range) => &batched.bytes[range.clone()],
            Outcome::Local(reply) => &reply.bytes[..],
            Outcome::Forwarded(_) | Outcome::Rejected(_) => return None,
        };
        Some(Executed { spec: command.spec, args: command.args, reply })
    };
    insight::observe(connection, finished.len(), nanos_each * finished.len() as u64 / 1000, local);
    connection.trace = None;
    connection.countdown.advance(finished.len(), &connection.server.collector, |index| {
        if let Some(executed) = local(index) {
            connection.server.record_access_event(connection.session.tenant(), executed, nanos_each);
        }
    });

    let Connection { server, session, .. } = &*connection;
    let forwarded = || finished.iter().filter(|command| matches!(command.outcome, Outcome::Forwarded(_)));
    server.stats.count_forwarded(session.id, forwarded().count() as u64);
    if let Some(reader) = session.tracked_reader() {
        forwarded().for_each(|command| invalidate_reads(server, reader, command.spec, command.args));
    }
    session.clear_caching_override();

    // A run of the same command is counted with one update of the shared counters.
    let runs = finished.chunk_by(|a, b| a.spec.id == b.spec.id && a.is_rejected() == b.is_rejected());
    for run in runs.filter(|run| !run[0].is_rejected()) {
        session.record_commands(run[0].spec.id, run.len() as u64);
        connection.record_calls(run[0].spec.id, run.len() as u64, nanos_each);
    }
}

fn buffer_reply(connection: &mut Connection, command: Finished<'_>, batched: &ReplyBuffer, nanos_each: u64) {
    if let Some(partition) = command.partition {
        connection.route.push(partition);
    }
    let Finished { spec, args, outcome, nanos, .. } = command;
    let start = connection.output.bytes.len();
    match outcome {
        Outcome::Batched(range) => connection.output.append_range(batched, range),
        Outcome::Local(reply) => connection.output.append(*reply),
        Outcome::Forwarded(Relayed::Plain(reply)) if !spec.reshapes_plain_replies() => {
            connection.output.bytes.extend_from_slice(reply.as_bytes());
        }
        Outcome::Forwarded(reply) => {
            let protocol = connection.session.protocol();
            connection.output.push(&spec.shape_for(args, reply.into_reply(), protocol), protocol);
        }
        Outcome::Rejected(error) => {
            connection.buffer_rejection(Some(spec), error);
            return connection.route.clear();
        }
    }
    connection.count_call(&connection.route, nanos.unwrap_or(nanos_each));
    connection.record_if_error(spec, start);
    connection.route.clear();
}
