//! Executes a pipeline at the proxy endpoint, sending each command to the node that serves its keys.
//!
//! ```text
//! GET a  SET b  GET a | DBSIZE | GET c      a and b run concurrently if they are in different partitions; then DBSIZE; then c
//! ```
//! Consecutive commands on keys form a segment. Within a segment, the commands of one partition run in order, and different
//! partitions run concurrently. The whole segment takes one round trip to the other nodes. Any other request ends the segment.
//! Replies always come in the order of the requests. [Local reads](super::local_reads) run before the segment's other commands.

use super::{
    Upstream,
    local_reads::{LocalReader, ReplicaRead, is_replica_read},
};
use crate::{
    Server, Session,
    commands::{Request, search::drop_indexes_after_flush},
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
use predis_types::{PartitionId, TraceParent, key_slot};
use std::{collections::BTreeMap, io, ops::Range};

/// The first metadata version whose members know [`predis_client::ORDERED_CONNECTION`].
const ORDERED_CONNECTION_VERSION: u32 = 7;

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
    /// The command's partition, if it has exactly one.
    partition: Option<PartitionId>,
    /// How long the command took, if that was measured apart from the other partitions of its segment.
    nanos: Option<u64>,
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
/// is before the end if the connection is closing, has deferred a request or has become restricted.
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
        if let Plan::Keys(spec, _) | Plan::Unbatched(spec, _) = plan
            && let Some(partition) = connection.segment_partition(&plan)
        {
            segment.push(partition, OwnedCommand { spec, args });
            // PREDIS.TRACE and CLIENT CACHING apply to the next command only, so that command gets a segment of its own.
            if connection.trace.is_some() || connection.session.tracking_id().is_some() {
                execute_segment(connection, std::mem::take(&mut segment)).await?;
            }
            continue;
        }
        execute_segment(connection, std::mem::take(&mut segment)).await?;
        let plan = apply_quota(plan, &connection.session, connection.started_us);
        Box::pin(single::execute_plan(connection, plan, args)).await?;
        if connection.session.is_closing()
            || connection.deferred.is_some()
            || single::is_restricted(connection)
        {
            return Ok(index + 1);
        }
    }
    execute_segment(connection, segment).await?;
    Ok(range.end)
}

impl Connection {
    /// Returns the partition of a request that can be part of a segment, and `None` for a request that ends one.
    pub(crate) fn segment_partition(&self, plan: &Plan) -> Option<PartitionId> {
        match *plan {
            Plan::Keys(_, slot) => Some(Location::of_slot(self, slot).partition),
            // Queue libraries send pipelines of scripts. A local script gains nothing from a segment.
            Plan::Unbatched(spec, _) if spec.runs_script() => {
                let context = &self.server.context;
                let partition = self.session.colocated_partition()?;
                (context.topology.load().primary(partition) != Some(context.node())).then_some(partition)
            }
            _ => None,
        }
    }
}

/// Replies to requests that this node executed but may no longer acknowledge. Those that are safe to repeat are forwarded to the
/// new primary, and the others get an error that says that their outcome is unknown.
pub(crate) async fn retry_elsewhere(
    connection: &mut Connection,
    requests: &Requests<'_>,
    range: Range<usize>,
) -> io::Result<()> {
    // The requests were planned for a batch, so each is a known command with keys.
    let mut commands = Vec::with_capacity(range.len());
    let mut last_writes = BTreeMap::new();
    for args in range.map(|index| requests.to_owned(index)) {
        let spec = lookup(&args).expect("the request was executed");
        let slot = spec.keys_of(&args).next().map(|index| key_slot(&args[index]));
        let partition = slot.map(|slot| Location::of_slot(connection, slot).partition);
        if spec.may_write() {
            last_writes.insert(partition, commands.len());
        }
        commands.push((partition, OwnedCommand { spec, args }));
    }
    for (position, (partition, command)) in commands.into_iter().enumerate() {
        // A later write may survive, and then a repeated command would run after it.
        let is_overtaken = last_writes.get(&partition).is_some_and(|last| *last > position);
        let upstream = connection.server.proxy.upstream(&connection.session);
        if !is_overtaken && upstream.is_ok_and(|upstream| upstream.may_repeat(&command)) {
            connection.started_us = connection.now_us();
            forward(connection, command).await?;
        } else {
            connection.reject(Some(command.spec), suppressed_error(&command)).await?;
        }
    }
    Ok(())
}

/// Returns the error for a command that was executed, but whose reply was suppressed and that is not repeated.
fn suppressed_error(command: &OwnedCommand) -> Error {
    if command.spec.may_write() { Error::Unacknowledged } else { Error::ClusterDown }
}

/// Executes one command through the cluster client, which splits it across nodes if it has to, and buffers the reply.
pub(crate) async fn forward(connection: &mut Connection, command: OwnedCommand) -> io::Result<()> {
    connection.record_forwarded_writes(std::slice::from_ref(&command));
    let is_local_read = connection.reads_from_replicas()
        && is_replica_read(command.spec)
        && command.spec.is_splittable(&command.args)
        && connection.session.colocated_partition().is_none();
    let mut outcome = match connection.server.proxy.upstream(&connection.session) {
        Ok(upstream) if is_local_read => {
            let caller = connection.session.caller();
            let reader = LocalReader { context: &connection.server.context, upstream: &upstream, caller };
            Outcome::Forwarded(
                with_trace(connection.trace, Box::pin(reader.read_across_slots(&command))).await,
            )
        }
        Ok(upstream) => Outcome::Forwarded(with_trace(connection.trace, upstream.call(&command.args)).await),
        Err(error) => Outcome::Rejected(error),
    };
    if let Outcome::Forwarded(reply) = &mut outcome {
        let Connection { server, session, .. } = &*connection;
        server.report_shared_misses(session.tenant(), &command, reply);
        let request = Request { server, session, spec: command.spec, args: &command.args };
        if !reply.is_error()
            && let Err(error) = drop_indexes_after_flush(&request).await
        {
            *reply = error.into();
        }
    }
    reply_all(connection, vec![Finished { command, outcome, partition: None, nanos: None }]).await
}

/// Counts a forwarded command. This node will not learn when the keys that the command read change, so a client that tracks them
/// gets an invalidation right after the reply.
pub(crate) fn record_forwarded(
    server: &Server,
    client_id: u64,
    command: &OwnedCommand,
    tracked_reader: Option<u64>,
) {
    let OwnedCommand { spec, args } = command;
    server.stats.count_forwarded(client_id, 1);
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
    let reads_from_replicas = connection.reads_from_replicas();
    let router = &Router {
        server: &connection.server,
        session: &connection.session,
        upstream: &upstream,
        identity: &identity,
        caller: connection.session.caller(),
        trace: connection.trace,
        now_us: connection.started_us,
    };
    let is_timed = connection.counts_traffic();
    let groups = segment.partitions.into_iter().map(
        |(partition, PartitionCommands { commands, positions })| async move {
            let outcomes = if reads_from_replicas {
                Box::pin(router.execute_with_replicas(partition, &commands)).await
            } else {
                router.execute(partition, &commands).await
            };
            // The health gate must not blame one partition for the delay of another.
            let nanos = is_timed.then(|| {
                1000 * router.server.context.clock.mono_us().saturating_sub(router.now_us)
                    / commands.len() as u64
            });
            let partition = Some(partition);
            let finished = commands.into_iter().zip(outcomes);
            let finished =
                finished.map(move |(command, outcome)| Finished { command, outcome, partition, nanos });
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
    server: &'a Server,
    session: &'a Session,
    upstream: &'a Upstream,
    identity: &'a Identity,
    caller: Caller,
    trace: Option<TraceParent>,
    now_us: u64,
}

impl Router<'_> {
    /// Executes the reads that this region's replicas can serve, and then the other commands in order on the primary.
    async fn execute_with_replicas(&self, partition: PartitionId, commands: &[OwnedCommand]) -> Vec<Outcome> {
        let reader =
            LocalReader { context: &self.server.context, upstream: self.upstream, caller: self.caller };
        let reads = with_trace(self.trace, reader.read(partition, commands)).await;
        let rest: Vec<OwnedCommand> = commands
            .iter()
            .zip(&reads)
            .filter(|(_, read)| read.is_none())
            .map(|(command, _)| command.clone())
            .collect();
        let mut from_primary = self.execute(partition, &rest).await.into_iter();
        let outcomes = commands.iter().zip(reads).filter_map(|(command, read)| match read {
            Some(ReplicaRead::Own(reply)) => Some(self.complete_own_read(command, reply)),
            Some(ReplicaRead::Peer(reply)) => Some(Outcome::Forwarded(reply)),
            None => from_primary.next(),
        });
        outcomes.collect()
    }

    /// Charges a read from this node's replica to the rate limit, and encodes its reply. Charging it earlier would count a read
    /// twice that another node turns out to serve.
    fn complete_own_read(&self, command: &OwnedCommand, reply: Reply) -> Outcome {
        if let Err(exceeded) = self.identity.tenant_state.admit(self.now_us) {
            return Outcome::Rejected(Error::OverQuota(exceeded));
        }
        let protocol = self.caller.protocol;
        let mut encoded = ReplyBuffer::default();
        encoded.push(&command.spec.shape_for(&command.args, reply, protocol), protocol);
        Outcome::Local(encoded)
    }

    /// Executes commands on one partition in order, on whichever node is its primary.
    async fn execute(&self, partition: PartitionId, commands: &[OwnedCommand]) -> Vec<Outcome> {
        let context = &self.server.context;
        let is_local = context.topology.load().primary(partition) == Some(context.node());
        // Scripts are only in a segment if the partition was on another node when they were planned.
        if is_local && !commands.iter().any(|command| command.spec.runs_script()) {
            self.execute_locally(partition, commands).await
        } else {
            if commands.iter().any(|command| command.spec.may_write()) {
                self.server.record_forwarded_write(self.session, partition);
            }
            with_trace(self.trace, self.execute_upstream(commands)).await
        }
    }

    /// Forwards commands on one partition to its primary.
    async fn execute_upstream(&self, commands: &[OwnedCommand]) -> Vec<Outcome> {
        self.server.cache_forwarded_scripts(self.caller.tenant, commands);
        if commands.len() > 1
            && self.server.context.meta.published().state.metadata_version() >= ORDERED_CONNECTION_VERSION
        {
            return self
                .upstream
                .call_pipelined(commands)
                .await
                .into_iter()
                .map(Outcome::Forwarded)
                .collect();
        }
        let mut outcomes = Vec::with_capacity(commands.len());
        for OwnedCommand { spec, args } in commands {
            let reply = if spec.runs_script() {
                self.upstream.call_script(args).await
            } else {
                self.upstream.call(args).await
            };
            outcomes.push(Outcome::Forwarded(reply));
        }
        outcomes
    }

    /// Executes commands on this node's engine, and forwards those that it can no longer serve.
    async fn execute_locally(&self, partition: PartitionId, commands: &[OwnedCommand]) -> Vec<Outcome> {
        // Only local commands are charged to the rate limit here. Other nodes charge the commands that they execute.
        let gate = &self.identity.tenant_state;
        let admitted = commands.iter().take_while(|_| gate.admit(self.now_us).is_ok()).count();
        let (admitted, over_quota) = commands.split_at(admitted);
        let results = self.server.context.engine.executor.execute_all(self.caller, partition, admitted).await;
        let has_written = |(command, result): (&OwnedCommand, &Result<ReplyBuffer, Rejection>)| {
            command.spec.may_write() && result.as_ref().err().is_none_or(|rejection| rejection.was_executed())
        };
        let last_write = admitted.iter().zip(&results).rposition(has_written);
        if admitted.iter().any(|command| command.spec.may_write()) {
            self.session.record_writes(std::iter::once(partition));
        }
        let mut outcomes = Vec::with_capacity(commands.len());
        for (position, (command, result)) in admitted.iter().zip(results).enumerate() {
            // A later write may survive, and then a repeated command would run after it.
            let is_overtaken = last_write.is_some_and(|last| last > position);
            outcomes.push(match result {
                Ok(reply) => Outcome::Local(reply),
                Err(Rejection::NoReplicas) => Outcome::Rejected(Error::NoReplicas),
                Err(Rejection::Busy) => Outcome::Rejected(Error::Busy),
                Err(Rejection::OutOfMemory) => Outcome::Rejected(Error::OutOfMemory),
                Err(Rejection::ReadOnly(reason)) => Outcome::Rejected(Error::WritesDisabled(reason)),
                // The command was executed and its write may survive, so it is only forwarded if repeating it is harmless.
                Err(Rejection::Suppressed) if is_overtaken || !self.upstream.may_repeat(command) => {
                    Outcome::Rejected(suppressed_error(command))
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
        Finished { command, outcome: Outcome::Local(reply), .. } => {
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
        record_forwarded(
            &connection.server,
            connection.session.id,
            command,
            connection.session.tracked_reader(),
        );
    }
    connection.session.clear_caching_override();

    for Finished { command, outcome, partition, nanos } in finished {
        connection.route = connection.route_of(partition, std::slice::from_ref(&command));
        let OwnedCommand { spec, args } = command;
        if !matches!(outcome, Outcome::Rejected(_)) {
            connection.session.record_command(spec.id);
            connection.record_calls(spec.id, 1, nanos_each);
            connection.count_call(&connection.route, nanos.unwrap_or(nanos_each));
        }
        match outcome {
            Outcome::Local(reply) => connection.reply_encoded(spec, reply).await?,
            Outcome::Forwarded(reply) => {
                connection.reply(spec, &spec.shape_for(&args, reply, connection.session.protocol())).await?
            }
            Outcome::Rejected(error) => connection.reject(Some(spec), error).await?,
        }
    }
    connection.route.clear();
    Ok(())
}

/// Runs upstream calls as part of the client's trace, if it has one.
async fn with_trace<F: Future>(trace: Option<TraceParent>, calls: F) -> F::Output {
    match trace {
        Some(parent) => predis_client::traced(parent, calls).await,
        None => calls.await,
    }
}
