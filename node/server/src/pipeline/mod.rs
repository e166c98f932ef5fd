//! The execute loop: runs the requests that a connection has read, in order, and buffers their replies.
//!
//! ```text
//! GET a  GET b | PING | SET b  GET b       two batches of commands on keys, with a node command between them
//!
//! within a batch, 16 at a time:   plan each -> prefetch each index bucket -> prefetch each record -> execute each
//! ```
//! A batch runs without waiting for anything, and ends at the first request that may have to wait. Its replies are then checked
//! once, at the engine's reply barrier. The clock is also read once for each batch, and its commands share the time evenly in
//! the statistics.

pub(crate) mod blocking;
pub(crate) mod dispatch;
pub(crate) mod ordered;
mod renamed;
mod requests;
pub(crate) mod routing;
mod script;
pub(crate) mod single;

pub(crate) use requests::Requests;
pub(crate) use single::ReplyMode;

use crate::{
    clients::session::ListenerKind,
    connection::{Connection, buffers},
    error::Error,
    pipeline::{dispatch::Plan, routing::Location},
    proxy,
    stats::insight::{self, Executed},
    transaction,
};
use predis_engine::{
    Batch, FIRST_SCRIPT_KEY, KeptLock, KeyCommand, PREFETCH_GROUP, Rejection, Release, ReplyBarrier,
    Suppressed,
};
use predis_resp::{CommandSpec, Flag, lookup};
use predis_shard::{Request, Shard};
use predis_types::{PartitionId, Slot};
use smallvec::SmallVec;
use std::{io, ops::Range};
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
    buffered: SmallVec<[BufferedReply; 2]>,
}

/// A reply that is in the connection's output buffer, but has not passed the reply barrier yet.
struct BufferedReply {
    spec: &'static CommandSpec,
    partition: PartitionId,
    /// The offset in the output buffer at which the reply begins.
    start: usize,
    /// False if the command was rejected, so that the reply is an error which does not depend on any data.
    executed: bool,
}

/// A command on keys that has been checked and routed.
#[derive(Clone, Copy)]
struct PlannedCommand<'r> {
    args: &'r [&'r [u8]],
    spec: &'static CommandSpec,
    slot: Slot,
    partition: PartitionId,
    /// The hash of the first key.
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
    /// The batch has buffered many replies, made eviction necessary, kept its thread for long, or halted its connection.
    Full,
    /// The next request exceeds the tenant's rate limit.
    OverQuota(&'static CommandSpec, PartitionId, Error),
    /// The next request has to wait for this partition. At the proxy, it may have been rejected for any other reason too.
    Wait(PartitionId),
    /// The next request is not a plain command on keys. At the proxy, it may also be one that another node serves.
    Other(Plan),
    /// The next request is a script that has started and paused.
    Paused(Box<script::PausedScript>),
}

/// What became of one command of a batch.
enum CommandOutcome {
    /// Its reply or its error is buffered.
    Replied,
    /// Its error is buffered, and has [halted](ordered) the connection.
    Halted,
    /// It has no reply yet, and has to be retried or forwarded.
    Deferred,
}

/// A request that is waiting for its partition. The wait's timeout keeps running when the request is retried.
#[derive(Clone, Copy)]
struct Waiting {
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
        }
    }

    /// Executes the requests batch by batch, and returns the index of the first one that was not executed. That is before the
    /// end if the connection is closing, has deferred a request or has become restricted, and may be at the proxy.
    ///
    /// Every connection's task has room for this future, so the rarer waits in it are boxed.
    async fn run(&mut self) -> io::Result<usize> {
        if self.connection.output.bytes.capacity() == 0 {
            self.connection.output.bytes = buffers::acquire();
        }
        let is_proxy = self.connection.session.listener == ListenerKind::Proxy;
        self.connection.start_timer();
        let mut now_us = self.connection.started_us;
        let mut waiting = None;
        loop {
            // Between MULTI and EXEC, requests are queued instead of executed.
            while self.connection.transaction.is_open()
                && self.next < self.end
                && Box::pin(transaction::enqueue(self.connection, self.requests.get(self.next))).await?
            {
                self.next += 1;
                if !self.connection.transaction.is_open() {
                    if self.connection.session.is_closing() {
                        return Ok(self.next);
                    }
                    // EXEC may have taken long.
                    now_us = self.connection.now_us();
                }
            }

            // The batch buffers its replies at once. They may leave only if the lease still holds and, under quorum, every
            // write that they observed is committed.
            let FinishedBatch { mut reason, mut barrier } = self.execute_batch(now_us);
            if let BatchEnd::Paused(script) = reason {
                Box::pin(self.finish_script(script, &mut barrier)).await;
                reason = BatchEnd::Full;
            }
            let ran_long = barrier.ran_long;
            let release = match self.try_release(&barrier) {
                Some(release) => release,
                None => Box::pin(self.wait_for(barrier)).await,
            };

            // The proxy hides a failover by retrying at the new primary. A long command is not retried, because it may be why
            // this node lost its lease.
            if is_proxy
                && !ran_long
                && release.suppressed != Suppressed::Nothing
                && let Some(first) = self.buffered.first()
            {
                self.connection.output.truncate(first.start);
                let batch = self.next - self.buffered.len()..self.next;
                Box::pin(proxy::retry_elsewhere(self.connection, self.requests, batch)).await?;
                return Ok(self.next);
            }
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
                BatchEnd::Wait(_) if is_proxy => return self.forward_remaining().await,
                BatchEnd::Other(plan) if is_proxy && self.connection.segment_partition(&plan).is_some() => {
                    return self.forward_remaining().await;
                }
                BatchEnd::Wait(partition) => {
                    Box::pin(self.wait_for_partition(partition, &mut waiting)).await?;
                    if ordered::is_halted(self.connection) {
                        return Ok(self.next);
                    }
                }
                BatchEnd::Other(plan) => {
                    let plan = dispatch::apply_quota(plan, &self.connection.session, now_us);
                    Box::pin(single::execute_plan(self.connection, plan, self.requests.to_owned(self.next)))
                        .await?;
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
        let server = self.connection.server.clone();
        let context = &server.context;
        let session = &self.connection.session;
        let identity = session.identity();
        let identity = identity.as_deref();
        let is_readonly = self.connection.reads_from_replicas();
        let mut batch = context.engine.executor.batch(session.caller_as(identity), now_us);

        // At the cluster port every command goes to the engine, which rejects it with MOVED if need be. The proxy batches only
        // commands on its own partitions. Under quorum or `appendfsync always`, a sharded tenant's commands go to
        // `proxy::execute_pipeline` instead, which waits for the commits of all partitions concurrently. Reads from this node's
        // replicas wait for nothing, so they are always batched.
        let partitions = context.engine.partitions.count();
        let colocated = identity.and_then(|identity| identity.tenant_state.colocated);
        let listener = session.listener;
        let proxy_topology = (listener == ListenerKind::Proxy).then(|| context.topology.load());
        let local_partition = |batch: &Batch<'_>, spec: &CommandSpec, slot| {
            let partition = colocated.unwrap_or_else(|| partitions.partition_of(slot));
            let Some(topology) = &proxy_topology else { return Some(partition) };
            if is_readonly
                && proxy::is_replica_read(spec)
                && proxy::holds_replica(topology, partition, context.node())
            {
                return Some(partition);
            }
            let may_batch = colocated.is_some() || !batch.waits_for_commits();
            (may_batch && topology.primary(partition) == Some(context.node())).then_some(partition)
        };

        let requests = self.requests;
        let mut group = SmallVec::<[PlannedCommand<'_>; PREFETCH_GROUP]>::new();
        let reason = 'batch: loop {
            if self.next >= self.end {
                break BatchEnd::Done;
            }
            group.clear();
            let planned =
                requests.range(self.next..self.end.min(self.next + PREFETCH_GROUP)).try_for_each(|args| {
                    let (spec, slot) = dispatch::plan_on_keys(listener, identity, args)?;
                    let partition = local_partition(&batch, spec, slot)
                        .ok_or_else(|| Box::new(Plan::on_keys(spec, slot)))?;
                    let hash = if spec.runs_script() {
                        batch.hash(args[FIRST_SCRIPT_KEY])
                    } else {
                        batch.hash_of(spec, args)
                    };
                    group.push(PlannedCommand { args, spec, slot, partition, hash });
                    Ok::<(), Box<Plan>>(())
                });
            // A single command has no other work with which a prefetch could overlap.
            if group.len() > 1 {
                batch.prefetch(group.iter().map(|command| (command.partition, command.hash)));
            }

            // A lock is kept for one group at most, so that other threads get it in between.
            let mut kept = KeptLock::default();
            for command in &group[..] {
                let outcome = if command.spec.runs_script() {
                    kept.release();
                    match self.execute_script(&mut batch, command, identity, now_us) {
                        Ok(outcome) => outcome,
                        Err(reason) => break 'batch reason,
                    }
                } else if let Some(error) = dispatch::over_quota(command.spec, identity, now_us) {
                    break 'batch BatchEnd::OverQuota(command.spec, command.partition, error);
                } else {
                    self.execute_command(&mut batch, &mut kept, command, is_readonly)
                };
                match outcome {
                    CommandOutcome::Replied => self.next += 1,
                    CommandOutcome::Halted => {
                        self.next += 1;
                        break 'batch BatchEnd::Full;
                    }
                    CommandOutcome::Deferred => break 'batch BatchEnd::Wait(command.partition),
                }
                if self.connection.is_output_full() {
                    self.divert_large_reply();
                    if self.next < requests.len() {
                        break 'batch BatchEnd::Full;
                    }
                }
                if batch.must_end() || Shard::takes_long(command.spec.id) {
                    break 'batch BatchEnd::Full;
                }
            }
            if let Err(plan) = planned {
                break BatchEnd::Other(*plan);
            }
        };
        FinishedBatch { reason, barrier: batch.finish() }
    }

    /// Executes one command of a batch, and buffers its reply or its error.
    #[inline(always)]
    fn execute_command<'e>(
        &mut self,
        batch: &mut Batch<'e>,
        kept: &mut KeptLock<'e>,
        command: &PlannedCommand<'_>,
        is_readonly: bool,
    ) -> CommandOutcome {
        let &PlannedCommand { args, spec, slot, partition, hash } = command;
        let connection = &mut *self.connection;
        let session = &connection.session;
        let command = KeyCommand {
            partition,
            request: Request { command: spec, args, owned: self.requests.owned, hash },
            tracked_reader: session.tracked_reader(),
            may_use_replica: is_readonly && spec.flags.contains(Flag::Readonly),
        };
        let start = connection.output.bytes.len();
        let result = batch.execute_keeping(kept, &command, &mut connection.output);
        if result.is_err_and(|rejection| self.must_retry(rejection)) {
            return CommandOutcome::Deferred;
        }
        self.complete_command(spec, Location { slot, partition }, start, result)
    }

    /// Returns true if a command with this rejection gets no error, but is retried or forwarded.
    fn must_retry(&self, rejection: Rejection) -> bool {
        rejection == Rejection::Wait
            || self.connection.session.listener == ListenerKind::Proxy && !rejection.was_executed()
    }

    /// Adds a command to the batch's replies. Its reply begins at byte `start` of the output, where a rejection is written.
    #[inline(always)]
    fn complete_command(
        &mut self,
        spec: &'static CommandSpec,
        location: Location,
        start: usize,
        result: Result<(), Rejection>,
    ) -> CommandOutcome {
        let Location { slot, partition } = location;
        let connection = &mut *self.connection;
        connection.session.clear_caching_override();
        if let Err(rejection) = result {
            let error =
                Error::from_rejection(rejection, slot, partition, &connection.server.context.topology.load());
            connection.route.push(partition);
            connection.buffer_rejection(Some(spec), error);
            connection.route.clear();
        }
        self.buffered.push(BufferedReply { spec, partition, start, executed: result.is_ok() });
        if result.is_err() && ordered::is_halted(connection) {
            CommandOutcome::Halted
        } else {
            CommandOutcome::Replied
        }
    }

    /// Replaces the batch's last reply by WOULDBLOCK if its transfer would hold up the other callers of a shared connection. Only
    /// a read is treated so, because the client repeats the command on a dedicated connection.
    #[cold]
    fn divert_large_reply(&mut self) {
        let connection = &mut *self.connection;
        let Some(last) = self.buffered.last_mut() else { return };
        if last.executed
            && proxy::is_replica_read(last.spec)
            && connection.session.diverts_large_replies()
            && connection.output.size_from(last.start) >= LARGE_REPLY_BYTES
        {
            last.executed = false;
            connection.output.truncate(last.start);
            connection.buffer_rejection(Some(last.spec), Error::WouldBlock);
        }
    }

    /// Passes the reply barrier, if nothing has to be waited for.
    #[inline]
    fn try_release(&self, barrier: &ReplyBarrier) -> Option<Release> {
        if self.connection.output.has_device_reads() {
            return None;
        }
        self.connection.server.context.engine.executor.try_release(barrier)
    }

    /// Waits until the batch's replies are complete and have passed the reply barrier.
    async fn wait_for(&mut self, barrier: ReplyBarrier) -> Release {
        let connection = &mut *self.connection;
        let executor = &connection.server.context.engine.executor;
        if connection.output.has_device_reads()
            && !executor.complete_device_reads(&mut connection.output).await
        {
            return Release { suppressed: Suppressed::All, at_us: connection.now_us() };
        }
        executor.wait_for(barrier).await
    }

    /// Records the batch's commands in the statistics, and replaces the replies that the barrier suppressed by errors.
    fn release_replies(&mut self, release: &Release) {
        if self.buffered.is_empty() {
            return;
        }
        self.record_batch(release.at_us);
        if release.suppressed != Suppressed::Nothing {
            self.suppress_replies(&release.suppressed);
        }
        self.buffered.clear();
    }

    /// Records the batch's executed commands for INFO, SLOWLOG, MONITOR, WAIT and the access log.
    fn record_batch(&mut self, now_us: u64) {
        let connection = &mut *self.connection;
        let buffered = &self.buffered[..];
        let executed = || buffered.iter().filter(|reply| reply.executed);
        let Some(last) = executed().next_back() else { return };
        let count = executed().count() as u64;
        let nanos_each = connection.lap_ns(now_us) / count;

        let (requests, first_request) = (self.requests, self.next - buffered.len());
        let output = &connection.output.bytes;
        let command = |index: usize| {
            let reply = buffered.get(index).filter(|reply| reply.executed)?;
            Some(Executed {
                spec: reply.spec,
                args: requests.get(first_request + index),
                reply: &output[reply.start..],
            })
        };
        insight::observe(connection, buffered.len(), nanos_each * count / 1000, command);
        connection.trace = None;
        connection.countdown.advance(buffered.len(), &connection.server.collector, |index| {
            if let Some(executed) = command(index).filter(|executed| !executed.spec.runs_script()) {
                connection.server.record_access_event(connection.session.tenant(), executed, nanos_each);
            }
        });

        connection.session.record_commands(last.spec.id, count);
        let writes = executed().filter(|reply| reply.spec.may_write());
        connection.session.record_writes(writes.map(|reply| reply.partition));
        // A run of the same command is counted with one update of the shared counters.
        let is_alike =
            |a: &BufferedReply, b: &BufferedReply| a.spec.id == b.spec.id && a.executed == b.executed;
        for run in buffered.chunk_by(is_alike).filter(|run| run[0].executed) {
            connection.record_calls(run[0].spec.id, run.len() as u64, nanos_each);
        }
        for reply in executed() {
            if connection.output.bytes.get(reply.start) == Some(&b'-') {
                connection.route.push(reply.partition);
                connection.record_if_error(reply.spec, reply.start);
                connection.route.clear();
            }
        }
        if connection.counts_traffic() {
            executed().for_each(|reply| connection.count_call(&[reply.partition], nanos_each));
        }
    }

    /// Rewrites the batch's part of the output buffer, with an error in place of each suppressed reply.
    #[cold]
    fn suppress_replies(&mut self, suppressed: &Suppressed) {
        let starts: Vec<usize> = self.buffered.iter().map(|reply| reply.start).collect();
        let encoded = self.connection.output.split_replies(&starts);
        for (reply, encoded) in self.buffered.iter().zip(encoded) {
            let is_suppressed = match suppressed {
                Suppressed::Nothing => false,
                Suppressed::All => true,
                Suppressed::Partitions(partitions) => partitions.contains(&reply.partition),
            };
            if reply.executed && is_suppressed {
                // A write's outcome is unknown. A read is safe to repeat, and clients retry after CLUSTERDOWN by themselves.
                let error = if reply.spec.may_write() { Error::Unacknowledged } else { Error::ClusterDown };
                self.connection.route.push(reply.partition);
                self.connection.buffer_rejection(Some(reply.spec), error);
                self.connection.route.clear();
            } else {
                self.connection.output.append(encoded);
            }
        }
    }

    /// Waits until the next request can be retried on its partition, or rejects the request if the wait times out.
    async fn wait_for_partition(
        &mut self,
        partition: PartitionId,
        waiting: &mut Option<Waiting>,
    ) -> io::Result<()> {
        let earlier = waiting.filter(|waiting| waiting.request == self.next);
        let since_us = earlier.map_or(self.connection.started_us, |waiting| waiting.since_us);
        *waiting = Some(Waiting { request: self.next, since_us });
        let executor = &self.connection.server.context.engine.executor;
        let may_block = self.connection.session.may_block();
        let Err(rejection) = executor.wait_for_partition(partition, since_us, may_block).await else {
            return Ok(());
        };
        let error = if rejection == Rejection::Busy { Error::Busy } else { Error::TryAgain };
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
        self.connection.route.push(partition);
        self.connection.reject(spec, error).await?;
        self.connection.route.clear();
        Ok(())
    }

    /// Hands the remaining requests to the proxy, which sends each to the node that serves it.
    async fn forward_remaining(&mut self) -> io::Result<usize> {
        Box::pin(proxy::execute_pipeline(self.connection, self.requests, self.next..self.end)).await
    }
}
