//! The execute loop: runs the requests that a connection has read, in order, and buffers their replies.
//!
//! ```text
//! GET a  GET b | PING | SET b  GET b       two batches of commands on keys, with a node command between them
//!
//! within a batch, 16 at a time:   plan each -> prefetch each index bucket -> prefetch each record -> execute each
//! ```
//! A batch runs without waiting for anything, and ends at the first request that may have to wait. Its replies are then checked
//! once, at the engine's reply barrier. The clock is also read once for each batch, and its commands share the time evenly in
//! the statistics. At the proxy endpoint, the batch sets aside the commands that other nodes serve; see [`forwarding`].

pub(crate) mod blocking;
pub(crate) mod dispatch;
mod forwarding;
pub(crate) mod ordered;
mod pop;
mod publish;
mod renamed;
mod replies;
mod requests;
pub(crate) mod routing;
mod script;
pub(crate) mod single;

pub(crate) use requests::Requests;
pub(crate) use single::ReplyMode;

use crate::{
    clients::session::ListenerKind,
    connection::{Connection, buffers},
    context::NodeContext,
    error::Error,
    pipeline::{dispatch::Plan, routing::Location},
    proxy::{self, NodeRun},
    pubsub::ordering::publishing_partition,
    stats::insight,
    transaction::{self, Enqueued},
};
use futures_util::future::join;
use predis_access::Identity;
use predis_client::RoutedCommand;
use predis_engine::{
    Batch, FIRST_SCRIPT_KEY, KeptLock, KeyCommand, PREFETCH_GROUP, Rejection, Release, ReplyBarrier,
    ReplyBuffer, Suppressed, publishes,
};
use predis_resp::{CommandSpec, Flag, lookup};
use predis_router::Topology;
use predis_shard::{Request, Shard};
use predis_types::{PartitionId, Slot};
use smallvec::SmallVec;
use std::{
    io,
    ops::{
        ControlFlow::{self, Break, Continue},
        Range,
    },
    pin::pin,
};
use tokio::task::yield_now;

/// A reply of this size takes about 80 ms at 100 Mbit/s, which is much more than the round trip that diverting it costs.
const LARGE_REPLY_BYTES: usize = 1 << 20;

/// Executes requests in order, buffers their replies, and returns how many it took. Stops after a request that closes the
/// connection, such as QUIT, and after one that is [deferred](crate::pipeline::blocking::Deferred).
pub(crate) async fn execute(connection: &mut Connection, requests: &Requests<'_>) -> io::Result<usize> {
    let mut next = 0;
    while next < requests.len() && !connection.session.is_closing() && connection.deferred.is_none() {
        next = if connection.session.has_renamed_commands {
            Box::pin(renamed::execute(connection, requests, next)).await?
        } else if single::is_restricted(connection) {
            Box::pin(single::execute_restricted(connection, requests, next)).await?
        } else {
            Pipeline::new(connection, requests, next..requests.len()).run().await?
        };
    }
    Ok(next)
}

/// Executes at least the first request of a range, and returns the index of the next one. [`execute`] does the same inline,
/// because a nested future would cost every pipeline instructions.
async fn execute_range(
    connection: &mut Connection,
    requests: &Requests<'_>,
    range: Range<usize>,
) -> io::Result<usize> {
    if single::is_restricted(connection) {
        single::execute_restricted(connection, requests, range.start).await
    } else {
        Pipeline::new(connection, requests, range).run().await
    }
}

/// The execution of a range of a connection's requests.
struct Pipeline<'p> {
    connection: &'p mut Connection,
    requests: &'p Requests<'p>,
    /// The index of the next request to execute.
    next: usize,
    /// The index after the last request to execute.
    end: usize,
    /// The replies of the current batch, which belong to the requests just before `next`.
    buffered: SmallVec<BufferedReply, 2>,
    /// The commands of the current batch that other nodes serve.
    forwarded: Vec<NodeRun<'p>>,
    /// The time at which the current batch has begun.
    batch_us: u64,
    /// The partitions for which the engine has rejected a command. The rest of the pipeline forwards their commands, so that none
    /// overtakes that one.
    unserved: Vec<PartitionId>,
    /// The last request that had to be retried. It has been charged to the rate limit already.
    retried: Option<Retried>,
}

/// A reply that is in the connection's output buffer, but has not passed the reply barrier yet.
struct BufferedReply {
    spec: &'static CommandSpec,
    partition: PartitionId,
    /// The offset in the output buffer at which the reply begins.
    start: usize,
    source: ReplySource,
}

/// Where a reply comes from.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ReplySource {
    /// This node has executed the command.
    Executed,
    /// The command was rejected, so the reply is an error that does not depend on any data.
    Rejected,
    /// The reply is not in the output buffer, but comes from the run at this index of [`Pipeline::forwarded`].
    Forwarded(u16),
}

impl BufferedReply {
    fn is_executed(&self) -> bool {
        matches!(self.source, ReplySource::Executed)
    }

    /// Returns true if the barrier does not allow the reply to be sent. A published message has left regardless, and an error
    /// would make the client repeat it.
    fn is_suppressed(&self, suppressed: &Suppressed) -> bool {
        self.is_executed() && suppressed.covers(self.partition) && !publishes(self.spec.id)
    }
}

/// A command on keys that has been checked and routed.
#[derive(Clone, Copy)]
struct PlannedCommand<'r> {
    args: &'r [&'r [u8]],
    spec: &'static CommandSpec,
    slot: Slot,
    partition: PartitionId,
    /// Whether the command goes to this node's engine.
    is_local: bool,
    /// The hash of the first key, for a local command.
    hash: u64,
}

/// A batch that has ended.
struct FinishedBatch {
    reason: BatchEnd,
    barrier: ReplyBarrier,
}

/// Why a batch ended.
enum BatchEnd {
    /// All requests have been executed.
    Done,
    /// The batch has buffered many replies, made eviction necessary, kept its thread for long, or halted its connection. Or the
    /// next request must not overtake it.
    Full,
    /// The next request exceeds the tenant's rate limit.
    OverQuota(&'static CommandSpec, PartitionId, Error),
    /// The next request has to wait for this partition.
    Wait(PartitionId),
    /// The next request publishes, and has to wait for space on the cluster bus.
    Congested,
    /// The next request is not a plain command on keys.
    Other(Plan),
    /// The next request is a script that has started and paused.
    Paused(Box<script::PausedScript>),
}

/// A request that is tried again. The timeout of its wait for a partition keeps running.
#[derive(Clone, Copy)]
struct Retried {
    request: usize,
    since_us: u64,
}

impl<'p> Pipeline<'p> {
    #[inline]
    fn new(connection: &'p mut Connection, requests: &'p Requests<'p>, range: Range<usize>) -> Pipeline<'p> {
        Pipeline {
            connection,
            requests,
            next: range.start,
            end: range.end,
            buffered: if range.len() > 1 { SmallVec::with_capacity(range.len()) } else { SmallVec::new() },
            forwarded: Vec::new(),
            batch_us: 0,
            unserved: Vec::new(),
            retried: None,
        }
    }

    /// Executes the requests batch by batch, and returns the index of the first one that was not executed. That is before the
    /// end if the connection is closing, has deferred a request or has become restricted.
    ///
    /// Every connection's task has room for this future, so the rarer waits in it are boxed.
    async fn run(&mut self) -> io::Result<usize> {
        if self.connection.output.bytes.capacity() == 0 {
            self.connection.output.bytes = buffers::acquire();
        }
        self.connection.start_timer();
        let mut now_us = self.connection.started_us;
        loop {
            // Between MULTI and EXEC, requests are queued instead of executed.
            while self.connection.transaction.is_open() && self.next < self.end {
                let args = self.requests.get(self.next);
                match transaction::enqueue(self.connection, args)? {
                    Enqueued::Replied if self.connection.is_output_full() => {
                        Box::pin(self.connection.flush()).await?
                    }
                    Enqueued::Replied => {}
                    Enqueued::Exec(spec) => {
                        Box::pin(transaction::exec(self.connection, spec)).await?;
                        insight::monitor(self.connection, spec, args);
                    }
                    Enqueued::Outside => break,
                }
                self.next += 1;
                if !self.connection.transaction.is_open() {
                    if self.next == self.end || self.connection.session.is_closing() {
                        return Ok(self.next);
                    }
                    // EXEC may have taken long.
                    now_us = self.connection.now_us();
                }
            }

            debug_assert!(
                !self.connection.session.is_within_push(),
                "a reply must not interrupt a push message"
            );
            // The batch buffers its replies at once. They may leave only if the lease still holds and, under quorum, every
            // write that they observed is committed.
            let FinishedBatch { mut reason, mut barrier } = self.execute_batch(now_us);
            if let BatchEnd::Paused(script) = reason {
                Box::pin(self.finish_script(script, &mut barrier)).await;
                reason = BatchEnd::Full;
            }
            let release = match self.try_release(&barrier) {
                Some(release) => release,
                None => Box::pin(self.wait_for(barrier)).await,
            };
            self.release_replies(&release);

            match reason {
                BatchEnd::Done => return Ok(self.next),
                _ if ordered::is_halted(self.connection) => return Ok(self.next),
                BatchEnd::Full | BatchEnd::Paused(_) => {
                    Box::pin(self.connection.flush_if_full()).await?;
                    yield_now().await;
                }
                BatchEnd::OverQuota(spec, partition, error) => {
                    Box::pin(self.reject_next(Some(spec), partition, error)).await?
                }
                BatchEnd::Wait(partition) => {
                    Box::pin(self.wait_for_partition(partition)).await?;
                    if ordered::is_halted(self.connection) {
                        return Ok(self.next);
                    }
                }
                BatchEnd::Congested => {
                    Box::pin(self.connection.server.context.channels.bus.wait_while_congested()).await
                }
                BatchEnd::Other(plan) => {
                    match dispatch::apply_quota(plan, &self.connection.session, now_us) {
                        Plan::Multi(spec) => {
                            transaction::begin(self.connection, spec, self.requests.get(self.next))
                        }
                        plan => {
                            let args = self.requests.to_owned(self.next);
                            Box::pin(single::execute_plan(self.connection, plan, args)).await?
                        }
                    }
                    self.next += 1;
                    if self.next == self.end
                        || self.connection.deferred.is_some()
                        || self.connection.session.is_closing()
                        || single::is_restricted(self.connection)
                    {
                        return Ok(self.next);
                    }
                }
            }
            now_us = self.connection.now_us();
        }
    }

    /// Executes commands on keys, from the next request on, until the batch has to end.
    fn execute_batch(&mut self, now_us: u64) -> FinishedBatch {
        self.batch_us = now_us;
        let server = self.connection.server.clone();
        let context = &server.context;
        let session = &self.connection.session;
        let identity = session.identity();
        let identity = identity.as_deref();
        let is_readonly = self.connection.reads_from_replicas();
        let mut batch = context.engine.executor.batch(session.caller_as(identity), now_us);

        let partitions = context.engine.partitions.count();
        let colocated = identity.and_then(|identity| identity.tenant_state.colocated);
        let listener = session.listener;
        // At the cluster port every command goes to the engine, which rejects it with MOVED if need be.
        let proxy_topology = (listener == ListenerKind::Proxy).then(|| context.topology.load());
        let proxy_topology = proxy_topology.as_ref().map(|topology| &***topology);
        let is_local = |spec: &CommandSpec, partition| {
            proxy_topology.is_none_or(|topology| {
                topology.primary(partition) == Some(context.node())
                    || is_readonly
                        && proxy::is_replica_read(spec)
                        && proxy::reads_own_replica(context, topology, partition)
            })
        };

        // Most tenants have no rate limit, so their commands skip the check.
        let limited = identity.filter(|identity| identity.tenant_state.has_rate_limit());
        let requests = self.requests;
        let mut group = SmallVec::<PlannedCommand<'_>, PREFETCH_GROUP>::new();
        let reason = 'batch: loop {
            if self.next >= self.end {
                break BatchEnd::Done;
            }
            group.clear();
            let planned =
                requests.range(self.next..self.end.min(self.next + PREFETCH_GROUP)).try_for_each(|args| {
                    let (spec, slot) = dispatch::plan_on_keys(listener, identity, args)?;
                    let partition = colocated.unwrap_or_else(|| partitions.partition_of(slot));
                    let is_local = is_local(spec, partition);
                    let hash = if !is_local {
                        0
                    } else if spec.runs_script() {
                        batch.hash(args[FIRST_SCRIPT_KEY])
                    } else {
                        batch.hash_of(spec, args)
                    };
                    group.push(PlannedCommand { args, spec, slot, partition, is_local, hash });
                    Ok::<(), Box<Plan>>(())
                });
            // A single command has no other work with which a prefetch could overlap.
            if group.len() > 1 {
                let local = group.iter().filter(|command| command.is_local);
                batch.prefetch(local.map(|command| (command.partition, command.hash)));
            }

            // A lock is kept for one group at most, so that other threads get it in between.
            let mut kept = KeptLock::default();
            for command in &group[..] {
                let flow = if let Some(topology) = proxy_topology
                    && (!command.is_local || self.is_unserved(command, topology))
                {
                    self.set_aside(command, topology)
                } else if command.spec.runs_script() {
                    kept.release();
                    self.execute_script(&mut batch, command, identity, now_us)
                } else if let Some(error) = self.over_quota(command.spec, limited, now_us) {
                    Break(BatchEnd::OverQuota(command.spec, command.partition, error))
                } else {
                    match self.execute_command(&mut batch, &mut kept, command, is_readonly) {
                        Ok(()) => Continue(()),
                        Err(rejection) => self.handle_rejection(command, rejection, proxy_topology),
                    }
                };
                if let Break(reason) = flow {
                    break 'batch reason;
                }
                if self.connection.is_output_full() {
                    self.divert_large_reply();
                    if self.next < requests.len() {
                        break 'batch BatchEnd::Full;
                    }
                }
                if batch.must_end() || Shard::takes_long(command.spec.id) && command.is_local {
                    break 'batch BatchEnd::Full;
                }
            }
            if let Err(plan) = planned {
                kept.release();
                match (*plan, proxy_topology.zip(colocated)) {
                    // Even a script without keys runs on a colocated tenant's partition, and queue libraries pipeline them.
                    (Plan::Unbatched(spec, None), Some((topology, partition)))
                        if spec.runs_script() && !is_local(spec, partition) =>
                    {
                        let command = RoutedCommand { spec, args: requests.get(self.next), partition };
                        if let Break(reason) = self.set_routed_aside(command, topology) {
                            break reason;
                        }
                    }
                    (Plan::Unbatched(spec, Some(slot)), _) if !spec.runs_script() => {
                        let partition = colocated.unwrap_or_else(|| partitions.partition_of(slot));
                        let args = requests.get(self.next);
                        let is_local = is_local(spec, partition);
                        let hash = batch.hash_of(spec, args);
                        let command = PlannedCommand { args, spec, slot, partition, is_local, hash };
                        // If the pop found no data here, the blocking path would charge the rate limit again.
                        if limited.is_some() || !self.try_pop(&mut batch, &command) {
                            break BatchEnd::Other(Plan::Unbatched(spec, Some(slot)));
                        }
                        if batch.must_end() || self.connection.is_output_full() {
                            break BatchEnd::Full;
                        }
                    }
                    (Plan::Node(spec), _) => {
                        let Some(partition) = publishing_partition(context, &self.connection.session, spec)
                        else {
                            break BatchEnd::Other(Plan::Node(spec));
                        };
                        let Location { slot, .. } = Location::of_partition(partitions, partition);
                        let is_local = is_local(spec, partition);
                        let args = requests.get(self.next);
                        let command = PlannedCommand { args, spec, slot, partition, is_local, hash: 0 };
                        if let Break(reason) =
                            self.execute_publish(&mut batch, &command, proxy_topology, now_us)
                        {
                            break reason;
                        }
                    }
                    (plan, _) => break BatchEnd::Other(plan),
                }
            }
        };
        FinishedBatch { reason, barrier: batch.finish() }
    }

    /// Charges the next request to the tenant's rate limit, and returns the error if the limit is exceeded.
    #[inline(always)]
    fn over_quota(
        &self,
        spec: &'static CommandSpec,
        identity: Option<&Identity>,
        now_us: u64,
    ) -> Option<Error> {
        dispatch::over_quota(spec, identity.filter(|_| !self.is_retry()), now_us)
    }

    #[inline(always)]
    fn is_retry(&self) -> bool {
        self.retried.is_some_and(|retried| retried.request == self.next)
    }

    /// Executes the next request, buffers its reply and moves past it, unless the engine rejects it.
    #[inline(always)]
    fn execute_command<'e>(
        &mut self,
        batch: &mut Batch<'e>,
        kept: &mut KeptLock<'e>,
        command: &PlannedCommand<'_>,
        is_readonly: bool,
    ) -> Result<(), Rejection> {
        let start = self.connection.output.bytes.len();
        self.execute_on_engine(batch, kept, command, is_readonly)?;
        self.complete_executed(command, start);
        Ok(())
    }

    /// Executes the next request and buffers its reply, but stays at the request.
    #[inline(always)]
    fn execute_on_engine<'e>(
        &mut self,
        batch: &mut Batch<'e>,
        kept: &mut KeptLock<'e>,
        command: &PlannedCommand<'_>,
        is_readonly: bool,
    ) -> Result<(), Rejection> {
        let &PlannedCommand { args, spec, partition, hash, .. } = command;
        let connection = &mut *self.connection;
        let session = &connection.session;
        let command = KeyCommand {
            partition,
            request: Request { command: spec, args, owned: self.requests.owned, hash },
            tracked_reader: session.tracked_reader(),
            may_use_replica: is_readonly && spec.flags.contains(Flag::Readonly),
        };
        batch.execute_keeping(kept, &command, &mut connection.output)
    }

    /// Like [`Pipeline::complete_command`], for a command that this node has executed, and whose reply begins at `start`.
    #[inline(always)]
    fn complete_executed(&mut self, command: &PlannedCommand<'_>, start: usize) {
        let &PlannedCommand { spec, partition, .. } = command;
        self.complete_command(BufferedReply { spec, partition, start, source: ReplySource::Executed });
    }

    /// Adds the reply of the next request to the batch, and moves past that request.
    #[inline(always)]
    fn complete_command(&mut self, reply: BufferedReply) {
        self.connection.session.clear_caching_override();
        self.buffered.push(reply);
        self.next += 1;
    }

    /// Decides whether a command that the engine has rejected waits, is forwarded or gets an error.
    #[cold]
    fn handle_rejection(
        &mut self,
        command: &PlannedCommand<'p>,
        rejection: Rejection,
        proxy_topology: Option<&Topology>,
    ) -> ControlFlow<BatchEnd> {
        let &PlannedCommand { spec, slot, partition, .. } = command;
        if let Some(topology) = proxy_topology
            && self.forwards_after(command, rejection, topology)
        {
            return self.forward_rejected(command, topology);
        }
        if rejection == Rejection::Wait {
            return Break(BatchEnd::Wait(partition));
        }
        self.complete_rejected(spec, Location { slot, partition }, rejection);
        if ordered::is_halted(self.connection) { Break(BatchEnd::Full) } else { Continue(()) }
    }

    /// Buffers the error for the next request, which the engine has rejected, and moves past it.
    fn complete_rejected(&mut self, spec: &'static CommandSpec, location: Location, rejection: Rejection) {
        let partition = location.partition;
        let start = self.connection.output.bytes.len();
        self.connection.buffer_rejection_on(
            partition,
            Some(spec),
            location.error(self.connection, rejection),
        );
        self.complete_command(BufferedReply { spec, partition, start, source: ReplySource::Rejected });
    }

    /// Replaces the batch's last reply by WOULDBLOCK if its transfer would hold up the other callers of a shared connection. Only
    /// a read is treated so, because the client repeats the command on a dedicated connection.
    #[cold]
    fn divert_large_reply(&mut self) {
        let connection = &mut *self.connection;
        let Some(last) = self.buffered.last_mut() else { return };
        if last.is_executed()
            && proxy::is_replica_read(last.spec)
            && connection.session.diverts_large_replies()
            && connection.output.size_from(last.start) >= LARGE_REPLY_BYTES
        {
            last.source = ReplySource::Rejected;
            connection.output.truncate(last.start);
            connection.buffer_rejection(Some(last.spec), Error::WouldBlock);
        }
    }

    /// Passes the reply barrier, if nothing has to be waited for.
    #[inline]
    fn try_release(&self, barrier: &ReplyBarrier) -> Option<Release> {
        if self.connection.output.has_device_reads() || !self.forwarded.is_empty() {
            return None;
        }
        self.connection.server.context.engine.executor.try_release(barrier)
    }

    /// Waits until the batch's own replies have passed the reply barrier, and the forwarded ones have arrived.
    async fn wait_for(&mut self, barrier: ReplyBarrier) -> Release {
        // A long command is not retried, because it may be why this node lost its lease.
        let may_retry = self.connection.session.listener == ListenerKind::Proxy && !barrier.ran_long;
        let (forwarder, runs, output) = self.forwarding_parts();
        let context = &forwarder.server.context;
        let release = {
            let released = pin!(pass_barrier(context, barrier, output));
            if runs.is_empty() {
                released.await
            } else {
                join(released, pin!(forwarder.forward(runs))).await.0
            }
        };
        if may_retry && release.suppressed != Suppressed::Nothing {
            Box::pin(self.retry_suppressed(&release.suppressed)).await;
        }
        release
    }

    /// Waits until the next request can be retried on its partition. If the wait times out, the request is forwarded or rejected.
    async fn wait_for_partition(&mut self, partition: PartitionId) -> io::Result<()> {
        let earlier = self.retried.filter(|_| self.is_retry());
        let since_us = earlier.map_or(self.connection.started_us, |retried| retried.since_us);
        self.retried = Some(Retried { request: self.next, since_us });
        let executor = &self.connection.server.context.engine.executor;
        let may_block = self.connection.session.may_block();
        let Err(rejection) = executor.wait_for_partition(partition, since_us, may_block).await else {
            return Ok(());
        };
        if routing::should_forward(self.connection, rejection) {
            self.unserved.push(partition);
            return Ok(());
        }
        let error = match rejection {
            Rejection::Busy => Error::Busy,
            Rejection::WouldBlock => Error::WouldBlock,
            _ => Error::TryAgain,
        };
        self.reject_next(lookup(self.requests.get(self.next)).ok(), partition, error).await
    }

    /// Rejects the next request, which concerns `partition`, and moves past it.
    async fn reject_next(
        &mut self,
        spec: Option<&CommandSpec>,
        partition: PartitionId,
        error: Error,
    ) -> io::Result<()> {
        self.connection.session.clear_caching_override();
        self.next += 1;
        self.connection.buffer_rejection_on(partition, spec, error);
        self.connection.flush_if_full().await
    }
}

/// Waits until the replies in `output` are complete, and have passed their barrier.
async fn pass_barrier(context: &NodeContext, barrier: ReplyBarrier, output: &mut ReplyBuffer) -> Release {
    let executor = &context.engine.executor;
    if output.has_device_reads() && !executor.complete_device_reads(output).await {
        return Release { suppressed: Suppressed::All, at_us: context.clock.mono_us() };
    }
    executor.wait_for(barrier).await
}
