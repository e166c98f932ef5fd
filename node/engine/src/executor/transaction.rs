//! Commands and scripts that are carried out as one step: nobody sees some of them done and others not.
//!
//! A step that runs a script lets go of its thread and its lock every millisecond, and keeps the partition meanwhile. One
//! that is expected to run long does so without the lock. Memory is checked once, before the first write.

use super::{
    barrier::Suppressed,
    batch::Occupying,
    device_reads::DeviceReads,
    operation::{Operation, borrowed},
    request::{OwnedCommand, Rejection, ReplyBuffer, WatchVersion},
    script::{Observer, Program, Run, TOO_MUCH, TransactionEvent},
    serve::Executor,
};
use crate::partitions::{Caller, LongScript};
use bytes::Bytes;
use predis_resp::Reply;
use predis_shard::{LONG_WORK, Request, Shard};
use predis_types::{
    PartitionId, mix64,
    planted::{self, Bug},
};
use std::sync::Arc;

/// How much the replies may come to before further reads are rejected: all of them are made at once.
const REPLY_BYTES: usize = 256 << 20;

/// One command of a transaction.
pub struct TransactionCommand<'a> {
    /// The command.
    pub call: &'a OwnedCommand,
    /// What it runs, or the error that it gets for naming nothing, if it runs a script.
    pub program: Option<Result<Program, Reply>>,
}

/// Commands that are carried out as one.
pub struct Transaction<'a> {
    /// Where all their keys are.
    pub partition: PartitionId,
    /// Keys, as they are stored, that must not have changed since the version at which each was watched.
    pub watched: &'a [(Bytes, WatchVersion)],
    /// The commands.
    pub commands: &'a [TransactionCommand<'a>],
    /// Hears what is done, while the partition is locked.
    pub observer: Observer<'a>,
}

/// How far a transaction is.
struct Progress<'a> {
    transaction: &'a Transaction<'a>,
    caller: Caller,
    replied: ReplyBuffer,
    gaps: DeviceReads,
    /// Where the reply of each task begins that has begun.
    starts: Vec<usize>,
    run: Option<Run<'a>>,
    /// Whether its commands together are expected to run long.
    runs_long: bool,
}

impl Executor {
    /// Why a command that is kept for a transaction would be refused here now, if that is for want of room or for a script.
    pub fn precheck(
        &self,
        caller: Caller,
        id: PartitionId,
        spec: &'static predis_resp::CommandSpec,
        args: &[&[u8]],
    ) -> Option<Rejection> {
        let mut batch = self.batch(caller, self.partitions.clock.mono_us());
        match batch.run(
            id,
            false,
            |operation| Ok(operation.admits(&operation.shard.request(spec, args))),
            || 0,
        ) {
            Ok(admits) => (!admits).then_some(Rejection::OutOfMemory),
            Err(_) => self.is_busy(id).then_some(Rejection::Busy),
        }
    }

    /// Carries out commands as one: their replies, and where each begins. `None`, and nothing is done, if a watched key has changed.
    ///
    /// # Errors
    /// See [`Rejection`].
    pub async fn execute_transaction(
        &self,
        caller: Caller,
        transaction: &Transaction<'_>,
    ) -> Result<Option<(ReplyBuffer, Vec<usize>)>, Rejection> {
        let &Transaction { partition, commands: tasks, .. } = transaction;
        let writes = tasks.iter().any(|task| task.call.spec.may_write());
        let size_bytes = || tasks.iter().flat_map(|task| &task.call.args).map(Bytes::len).sum();
        let mut progress = Progress {
            transaction,
            caller,
            replied: ReplyBuffer::default(),
            gaps: DeviceReads::default(),
            starts: Vec::new(),
            run: None,
            runs_long: false,
        };
        let since_us = self.partitions.clock.mono_us();
        let mut occupying = Occupying { batch: self.batch(caller, since_us), partition };
        let batch = &mut occupying.batch;
        let is_done = loop {
            let is_unlocked = progress.runs_long || progress.run.as_ref().is_some_and(Run::has_long_call);
            let go_on = |operation: &mut Operation<'_>| progress.go_on(operation);
            let done = if is_unlocked {
                batch.run_unlocked(partition, writes, go_on, size_bytes)
            } else {
                batch.run_resumable(partition, writes, go_on, size_bytes)
            };
            match done {
                _ if batch.paused.is_some() => tokio::task::yield_now().await,
                Err(Rejection::WouldBlock) if caller.may_block => {}
                Err(Rejection::Wait) => {
                    self.wait_for_partition(partition, since_us).await?;
                    *batch = self.batch(caller, self.partitions.clock.mono_us());
                }
                done => break done?,
            }
        };
        let barrier = batch.finish();
        let refusal = barrier.refusal();
        let Progress { mut replied, gaps, starts, .. } = progress;
        let may_tell = self.wait_for(barrier).await.0 == Suppressed::Nothing
            && self.complete_device_reads(gaps, (&mut replied.bytes, &mut replied.long)).await;
        may_tell.then(|| is_done.then_some((replied, starts))).ok_or(refusal)
    }
}

impl Progress<'_> {
    /// Whether it is carried out, and the script in which it pauses.
    fn go_on(&mut self, operation: &mut Operation<'_>) -> (Result<bool, Rejection>, Option<Arc<LongScript>>) {
        let begun = if self.starts.is_empty() { self.begin(operation) } else { Ok(true) };
        (begun, if begun == Ok(true) { self.carry_on(operation).err() } else { None })
    }

    fn begin(&mut self, operation: &mut Operation<'_>) -> Result<bool, Rejection> {
        let commands = self.transaction.commands.iter().filter(|task| task.program.is_none());
        let commands: Vec<_> = commands.map(|task| (task.call.spec, borrowed(&task.call.args))).collect();
        let requests: Vec<Request<'_>> =
            commands.iter().map(|(spec, args)| operation.shard.request(spec, args)).collect();
        if !self.runs_long
            && requests
                .iter()
                .map(|request| operation.shard.estimate(operation.cx.tenant, request))
                .sum::<usize>()
                >= LONG_WORK
        {
            self.runs_long = true;
            return Err(Rejection::WouldBlock);
        }
        if self.transaction.commands.iter().any(|task| task.program.is_some()) {
            // A replica may come while it pauses.
            operation.effects.draft.get_or_insert_default();
        }
        let is_unchanged = |(key, version): &(Bytes, WatchVersion)| {
            version.epoch == operation.epoch
                && operation.shard.is_unchanged(&operation.cx, key, version.number, operation.effects)
                || planted::active(Bug::WatchIgnored)
        };
        if !self.transaction.watched.iter().all(is_unchanged) {
            return Ok(false);
        }
        let programs =
            self.transaction.commands.iter().filter_map(|task| task.program.as_ref()?.as_ref().ok());
        let is_admitted = requests.iter().all(|request| operation.admits(request))
            && operation.shard.admits_together(&operation.cx, &requests, operation.effects)
            && !(programs.into_iter().any(Program::needs_room)
                && operation.executor.memory.is_full(operation.cx.tenant));
        is_admitted.then_some(true).ok_or(Rejection::OutOfMemory)
    }

    fn carry_on(&mut self, operation: &mut Operation<'_>) -> Result<(), Arc<LongScript>> {
        let locked_us = operation.executor.partitions.clock.mono_us();
        loop {
            let ReplyBuffer { bytes, long } = &mut self.replied;
            if let Some(run) = &mut self.run {
                run.go_on(operation, locked_us, self.transaction.observer)?
                    .encode(self.caller.protocol, bytes);
                self.run.take().into_iter().for_each(|run| run.end(operation.executor));
            }
            let Some(TransactionCommand { call, program }) = self.transaction.commands.get(self.starts.len())
            else {
                return Ok(());
            };
            self.starts.push(bytes.len());
            (self.transaction.observer)(TransactionEvent::Begun(call));
            operation.cx.rng = mix64(operation.cx.rng);
            let excess =
                operation.excess().filter(|_| call.spec.may_write() && !operation.effects.is_empty());
            let reply = match program {
                _ if bytes.len() > REPLY_BYTES && !call.spec.may_write() => Some(Reply::error(TOO_MUCH)),
                _ if excess.is_some() => excess,
                Some(Ok(program)) => {
                    Run::begin(operation, self.caller, call, program).map(|run| self.run = Some(run)).err()
                }
                Some(Err(error)) => Some(error.clone()),
                None if Shard::executes(call.spec.id) => {
                    let args = borrowed(&call.args);
                    let request = Request { owned: &call.args, ..operation.shard.request(call.spec, &args) };
                    operation.execute(&self.caller, &request, (bytes, long, &mut self.gaps));
                    None
                }
                None => Some(
                    operation
                        .keyless(&mut self.caller, call.spec.id, &call.args)
                        .unwrap_or_else(|error| error),
                ),
            };
            reply.iter().for_each(|reply| reply.encode(self.caller.protocol, bytes));
        }
    }
}
