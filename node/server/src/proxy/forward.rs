//! Executes a pipeline at the proxy endpoint, sending each command to the node that serves its keys.
//!
//! ```text
//! GET a  SET b  GET a | DBSIZE | GET c      a and b run concurrently if they are in different partitions; then DBSIZE; then c
//! ```
//! Consecutive commands on keys form a segment. Within a segment, the commands of one partition run in order, and different
//! partitions run concurrently. Any other request ends the segment. Replies always come in the order of the requests.

use super::Upstream;
use crate::{
    NodeContext, Server,
    connection::Connection,
    dispatch::{Plan, apply_quota, plan},
    error::Error,
    insight::{self, Executed},
    pipeline::{Requests, single},
    routing::Location,
    transaction,
};
use futures_util::future::join_all;
use predis_access::Identity;
use predis_engine::{Caller, OwnedCommand, Rejection, ReplyBuffer};
use predis_resp::{Flag, Reply, lookup};
use predis_types::{PartitionId, TraceParent};
use std::{collections::BTreeMap, io, ops::Range};

/// Consecutive commands on keys, grouped by partition.
#[derive(Default)]
struct Segment {
    partitions: BTreeMap<PartitionId, PartitionCommands>,
    /// The total number of commands.
    len: usize,
}

/// A segment's commands on one partition, in order.
#[derive(Default)]
struct PartitionCommands {
    commands: Vec<OwnedCommand>,
    /// The position of each command in the segment.
    positions: Vec<usize>,
}

/// A command together with its outcome.
struct Finished {
    command: OwnedCommand,
    outcome: Outcome,
}

/// What became of a command at the proxy.
enum Outcome {
    /// This node executed the command, and encoded its reply.
    Local(ReplyBuffer),
    /// The command was forwarded, and this is the other node's reply or the proxy's own error.
    Forwarded(Reply),
    /// The command was rejected on this node.
    Rejected(Error),
}

/// Executes a range of requests and buffers their replies. Returns the index of the first request that was not executed, which
/// is before the end if the connection is closing or has become restricted.
pub(crate) async fn execute_pipeline(
    connection: &mut Connection,
    requests: &Requests<'_>,
    range: Range<usize>,
) -> io::Result<usize> {
    connection.started_us = connection.now_us();
    let mut segment = Segment::default();
    for index in range.clone() {
        if connection.transaction.is_open()
            && Box::pin(transaction::enqueue(connection, requests.get(index))).await?
        {
            continue;
        }
        let args = requests.to_owned(index);
        let identity = connection.session.identity().as_ref().cloned();
        let plan = plan(connection.session.listener, identity.as_deref(), &args);
        if let Plan::Keys(spec, slot) = plan {
            segment.push(Location::of_slot(connection, slot).partition, OwnedCommand { spec, args });
            // PREDIS.TRACE and CLIENT CACHING apply to the next command only, so that command gets a segment of its own.
            if connection.trace.is_some() || connection.session.tracking_id().is_some() {
                execute_segment(connection, std::mem::take(&mut segment)).await?;
            }
            continue;
        }
        execute_segment(connection, std::mem::take(&mut segment)).await?;
        // An unbatched command is charged to the rate limit by the node that executes it.
        let plan = if matches!(plan, Plan::Unbatched(..)) {
            plan
        } else {
            apply_quota(plan, identity.as_deref(), connection.started_us)
        };
        Box::pin(single::execute_plan(connection, plan, args)).await?;
        if connection.session.is_closing() || single::is_restricted(connection) {
            return Ok(index + 1);
        }
    }
    execute_segment(connection, segment).await?;
    Ok(range.end)
}

/// Replies to requests that this node executed but may no longer acknowledge. Those that are safe to repeat are forwarded to the
/// new primary, and the others get an error that says that their outcome is unknown.
pub(crate) async fn retry_elsewhere(
    connection: &mut Connection,
    requests: &Requests<'_>,
    range: Range<usize>,
) -> io::Result<()> {
    for args in range.map(|index| requests.to_owned(index)) {
        let spec = lookup(&args).ok();
        let command = spec.map(|spec| OwnedCommand { spec, args });
        match (command, connection.server.proxy.upstream(&connection.session)) {
            (Some(command), Ok(upstream)) if upstream.may_repeat(&command) => {
                connection.started_us = connection.now_us();
                forward(connection, command).await?;
            }
            _ => connection.reject(spec, Error::Unacknowledged).await?,
        }
    }
    Ok(())
}

/// Executes one command through the cluster client, which splits it across nodes if it has to, and buffers the reply.
pub(crate) async fn forward(connection: &mut Connection, command: OwnedCommand) -> io::Result<()> {
    let outcome = match connection.server.proxy.upstream(&connection.session) {
        Ok(upstream) => Outcome::Forwarded(with_trace(connection.trace, upstream.call(&command.args)).await),
        Err(error) => Outcome::Rejected(error),
    };
    reply_all(connection, vec![Finished { command, outcome }]).await
}

/// Counts a forwarded command. This node will not learn when the keys that the command read change, so a client that tracks them
/// gets an invalidation right after the reply.
pub(crate) fn record_forwarded(server: &Server, command: &OwnedCommand, tracked_reader: Option<u64>) {
    let OwnedCommand { spec, args } = command;
    server.stats.count_forwarded(1);
    let reads_keys = spec.has_keys() && (spec.flags.contains(Flag::Readonly) || spec.runs_script());
    if let Some(reader) = tracked_reader.filter(|_| reads_keys) {
        let keys = spec.keys_of(args).map(|at| args[at].clone()).collect();
        server.context.tracking.invalidate([(reader, keys)].into());
    }
}

impl Segment {
    fn push(&mut self, partition: PartitionId, command: OwnedCommand) {
        let group = self.partitions.entry(partition).or_default();
        group.positions.push(self.len);
        group.commands.push(command);
        self.len += 1;
    }
}

/// Executes a segment's partitions concurrently, and buffers the replies in the order of the requests.
async fn execute_segment(connection: &mut Connection, segment: Segment) -> io::Result<()> {
    if segment.len == 0 {
        return Ok(());
    }
    let identity = connection.session.identity().as_ref().cloned();
    let (Some(identity), Ok(upstream)) = (identity, connection.server.proxy.upstream(&connection.session))
    else {
        // The client lost its identity after these commands were planned.
        for _ in 0..segment.len {
            connection.reject(None, Error::NotAuthenticated).await?;
        }
        return Ok(());
    };
    let router = &Router {
        context: &connection.server.context,
        upstream: &upstream,
        identity: &identity,
        caller: connection.session.caller(),
        trace: connection.trace,
        now_us: connection.started_us,
    };
    let groups = segment.partitions.into_iter().map(
        |(partition, PartitionCommands { commands, positions })| async move {
            let outcomes = router.execute(partition, &commands).await;
            let finished =
                commands.into_iter().zip(outcomes).map(|(command, outcome)| Finished { command, outcome });
            positions.into_iter().zip(finished)
        },
    );
    let mut ordered: Vec<Option<Finished>> = (0..segment.len).map(|_| None).collect();
    for (position, finished) in join_all(groups).await.into_iter().flatten() {
        ordered[position] = Some(finished);
    }
    reply_all(connection, ordered.into_iter().flatten().collect()).await
}

/// What the concurrent parts of one segment share.
struct Router<'a> {
    context: &'a NodeContext,
    upstream: &'a Upstream,
    identity: &'a Identity,
    caller: Caller,
    trace: Option<TraceParent>,
    now_us: u64,
}

impl Router<'_> {
    /// Executes commands on one partition in order, on whichever node is its primary.
    async fn execute(&self, partition: PartitionId, commands: &[OwnedCommand]) -> Vec<Outcome> {
        let primary = self.context.topology.load().primary(partition);
        if primary == Some(self.context.node()) {
            self.execute_locally(partition, commands).await
        } else {
            with_trace(self.trace, self.execute_upstream(commands)).await
        }
    }

    async fn execute_upstream(&self, commands: &[OwnedCommand]) -> Vec<Outcome> {
        let mut outcomes = Vec::with_capacity(commands.len());
        for command in commands {
            outcomes.push(Outcome::Forwarded(self.upstream.call(&command.args).await));
        }
        outcomes
    }

    /// Executes commands on this node's engine, and forwards those that it can no longer serve.
    async fn execute_locally(&self, partition: PartitionId, commands: &[OwnedCommand]) -> Vec<Outcome> {
        // Only local commands are charged to the rate limit here. Other nodes charge the commands that they execute.
        let gate = &self.identity.tenant_state;
        let admitted = commands.iter().take_while(|_| gate.admit(self.now_us).is_ok()).count();
        let (admitted, over_quota) = commands.split_at(admitted);
        let results = self.context.engine.executor.execute_all(self.caller, partition, admitted).await;
        let mut outcomes = Vec::with_capacity(commands.len());
        for (command, result) in admitted.iter().zip(results) {
            outcomes.push(match result {
                Ok(reply) => Outcome::Local(reply),
                Err(Rejection::NoReplicas) => Outcome::Rejected(Error::NoReplicas),
                Err(Rejection::Busy) => Outcome::Rejected(Error::Busy),
                Err(Rejection::OutOfMemory) => Outcome::Rejected(Error::OutOfMemory),
                // The command was executed and its write may survive, so it is only forwarded if repeating it is harmless.
                Err(Rejection::Suppressed) if !self.upstream.may_repeat(command) => {
                    Outcome::Rejected(Error::Unacknowledged)
                }
                Err(Rejection::Interrupted) => Outcome::Rejected(Error::Unacknowledged),
                Err(_) => Outcome::Forwarded(self.upstream.call(&command.args).await),
            });
        }
        outcomes
            .extend(over_quota.iter().map(|_| Outcome::Rejected(Error::OverQuota(gate.rate_limit_error()))));
        outcomes
    }
}

/// Records commands that ran concurrently in the statistics, and buffers their replies.
async fn reply_all(connection: &mut Connection, finished: Vec<Finished>) -> io::Result<()> {
    let nanos_each = connection.lap_ns(connection.now_us()) / finished.len().max(1) as u64;
    // A forwarded command is monitored and sampled by the node that executed it.
    let local = |index: usize| match finished.get(index)? {
        Finished { command, outcome: Outcome::Local(reply) } => {
            Some(Executed { spec: command.spec, args: &command.args, reply: &reply.bytes })
        }
        _ => None,
    };
    insight::observe(connection, finished.len(), nanos_each * finished.len() as u64 / 1000, local);
    connection.trace = None;
    connection.countdown.advance(finished.len(), &connection.server.collector, |index| {
        if let Some(executed) = local(index) {
            connection.server.record_access_event(connection.session.tenant(), executed, nanos_each);
        }
    });
    for Finished { command, .. } in finished.iter().filter(|one| matches!(one.outcome, Outcome::Forwarded(_)))
    {
        record_forwarded(&connection.server, command, connection.session.tracked_reader());
    }
    connection.session.clear_caching_override();

    for Finished { command: OwnedCommand { spec, args }, outcome } in finished {
        if !matches!(outcome, Outcome::Rejected(_)) {
            connection.session.record_command(spec.id);
            connection.record_calls(spec.id, 1, nanos_each);
        }
        match outcome {
            Outcome::Local(reply) => connection.reply_encoded(spec, reply).await?,
            Outcome::Forwarded(reply) => {
                connection.reply(spec, &spec.shape(args.len(), reply, connection.session.protocol())).await?
            }
            Outcome::Rejected(error) => connection.reject(Some(spec), error).await?,
        }
    }
    Ok(())
}

/// Runs upstream calls as part of the client's trace, if it has one.
async fn with_trace<F: Future>(trace: Option<TraceParent>, calls: F) -> F::Output {
    match trace {
        Some(parent) => predis_client::traced(parent, calls).await,
        None => calls.await,
    }
}
