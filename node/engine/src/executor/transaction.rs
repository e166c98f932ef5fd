//! Executes several commands, or a script, as one atomic operation.
//!
//! A script releases its thread and the partition's lock every millisecond, while the partition stays reserved for it. A
//! transaction that is expected to run long runs without the lock. The memory budget is checked once, before the first write.

use super::{
    Executor, HeldLocks, OwnedCommand, Rejection, ReplyBuffer, Suppressed, WatchVersion,
    batch::{Batch, Outcome, SuspendGuard},
    operation::Operation,
    script::{
        Escalation, PausedScript, Progress, SIZE_LIMIT_EXCEEDED, TransactionEvent, TransactionHost,
        counts_as_write, may_leave_slot,
    },
};
use crate::append_log::ReadOnlyReason;
use crate::partitions::{Caller, LockScope, LockTarget, LongScript};
use bytes::Bytes;
use predis_resp::{CommandId, CommandSpec, Flag, Protocol, Reply};
use predis_script::Program;
use predis_shard::{LONG_WORK, Request, Shard, fits_without_eviction};
use predis_types::{
    Epoch, PartitionId, mix64,
    planted::{self, Bug},
};
use std::sync::Arc;

/// How long a script that may leave its slot waits for its declared keys to be free. Such waits end in no particular order, so it then
/// starts anyway, and becomes a transaction with a place in the queue when it uses a locked key.
const MAX_UNORDERED_WAIT_US: u64 = 20_000;

/// Further reads of a transaction are rejected once its replies exceed this size, because all of them are buffered at once.
const MAX_REPLY_BYTES: usize = 256 << 20;

/// One command of a transaction.
pub struct TransactionCommand<'a> {
    /// The command and its arguments.
    pub call: &'a OwnedCommand,
    /// For EVAL and FCALL, the script to run, or the error reply if it was not found. `None` for other commands.
    pub program: Option<Result<Program, Reply>>,
}

/// Commands to execute atomically on one partition.
pub struct Transaction<'a> {
    /// The partition that holds all of the commands' keys.
    pub partition: PartitionId,
    /// The watched keys, with their database's prefix, each with the version at which it was watched.
    pub watched: &'a [(Bytes, WatchVersion)],
    /// The commands, in order.
    pub commands: &'a [TransactionCommand<'a>],
    /// Observes the commands, and executes those that only the server can.
    pub host: &'a dyn TransactionHost,
}

impl Transaction<'_> {
    /// Iterates over the keys that the transaction watches or names in its commands.
    pub(super) fn keys(&self) -> impl Iterator<Item = &[u8]> {
        let watched = self.watched.iter().map(|(key, _)| &key[..]);
        watched.chain(self.commands.iter().flat_map(|command| command.call.keys()))
    }

    fn has_script(&self) -> bool {
        self.commands.iter().any(|command| command.program.is_some())
    }

    /// Returns the keys that the transaction accesses.
    pub(super) fn scope(&self, can_be_undone: bool) -> LockScope {
        let watched = self.watched.iter().map(|(key, _)| LockTarget::key(key));
        let scope = LockScope::of(
            watched.chain(self.commands.iter().flat_map(|command| command.call.lock_targets())),
        );
        if self.has_script() { scope.for_script(can_be_undone) } else { scope }
    }
}

/// The steps of a transaction that are to be executed.
#[derive(Clone, Copy)]
pub(super) enum Steps<'a> {
    /// The checks and then the commands, for a transaction on one partition.
    All,
    /// Only the checks of watched keys and memory, for a part whose keys were locked in this epoch.
    Check(Epoch),
    /// Only the commands, for a part that has passed its checks. Other parts may have run, so it must not be rejected now.
    Call {
        epoch: Epoch,
        on_behalf_of: Option<CommandId>,
        /// Where to keep what is needed to undo the part, if that may become necessary.
        undo_in: Option<&'a HeldLocks>,
    },
}

/// The replies of a transaction's commands.
#[derive(Default)]
pub struct TransactionReplies {
    /// The encoded replies, one after the other.
    pub buffer: ReplyBuffer,
    /// The offset in `buffer` at which each reply begins.
    pub starts: Vec<usize>,
}

impl TransactionReplies {
    /// Encodes the RESP3 replies to `commands` in the client's protocol.
    pub fn encode<'c>(
        commands: impl IntoIterator<Item = &'c OwnedCommand>,
        replies: Vec<Reply>,
        protocol: Protocol,
    ) -> TransactionReplies {
        let mut encoded = TransactionReplies::default();
        for (command, reply) in commands.into_iter().zip(replies) {
            encoded.starts.push(encoded.buffer.bytes.len());
            encoded.buffer.push(&command.spec.shape_for(&command.args, reply, protocol), protocol);
        }
        encoded
    }
}

/// The state of a transaction that is being executed. It survives the pauses of a script.
struct Execution<'a> {
    transaction: &'a Transaction<'a>,
    caller: Caller,
    steps: Steps<'a>,
    /// The replies so far. `starts` has one offset for each command that has begun.
    replies: TransactionReplies,
    /// The script that has paused.
    script: Option<Box<PausedScript>>,
    /// Whether the commands together are expected to run long.
    runs_long: bool,
    /// Why the node rejected writes when the transaction began, if it did.
    read_only: Option<ReadOnlyReason>,
}

impl Executor {
    /// Returns the MISCONF, OOM or BUSY rejection that a command would get if it were executed now. As in Redis, these are reported
    /// already when the command is queued after MULTI.
    pub fn precheck(
        &self,
        caller: Caller,
        id: PartitionId,
        spec: &'static CommandSpec,
        args: &[&[u8]],
        now_us: u64,
    ) -> Option<Rejection> {
        if let Some(reason) =
            self.partitions.read_only_reason(&caller).filter(|_| spec.flags.contains(Flag::Write))
        {
            return Some(Rejection::ReadOnly(reason));
        }
        // Most commands pass without a look at the partition.
        let request = Request { command: spec, args, owned: &[], hash: 0 };
        let tenants = self.memory.tenants.load();
        if tenants.pool(caller.tenant).is_some_and(|pool| fits_without_eviction(pool, &request))
            && !self.is_busy(id)
        {
            return None;
        }
        let mut batch = self.batch(caller, now_us);
        let admits =
            |operation: &mut Operation<'_>| Ok(operation.admits(&operation.shard.request(spec, args)));
        let scope = || LockScope::of_keys(spec.keys_of(args).map(|at| args[at]));
        match batch.run(id, false, scope, admits, || 0) {
            Ok(is_admitted) => (!is_admitted).then_some(Rejection::OutOfMemory),
            Err(_) => self.is_busy(id).then_some(Rejection::Busy),
        }
    }

    /// Executes a transaction and returns its replies. Returns `None`, without executing anything, if a watched key has changed.
    ///
    /// # Errors
    /// See [`Rejection`].
    pub async fn execute_transaction(
        &self,
        caller: Caller,
        transaction: &Transaction<'_>,
    ) -> Result<Option<TransactionReplies>, Rejection> {
        self.execute_steps(caller, transaction, Steps::All).await
    }

    /// Like [`Executor::execute_transaction`], for the given steps.
    pub(super) async fn execute_steps(
        &self,
        caller: Caller,
        transaction: &Transaction<'_>,
        steps: Steps<'_>,
    ) -> Result<Option<TransactionReplies>, Rejection> {
        let &Transaction { partition, commands, .. } = transaction;
        let read_only = self.partitions.read_only_reason(&caller);
        let writes = commands.iter().any(|TransactionCommand { call, program }| {
            call.spec.may_write()
                && program.iter().flatten().all(|program| counts_as_write(program, read_only))
        });
        let size_bytes = || commands.iter().flat_map(|command| &command.call.args).map(Bytes::len).sum();
        let (locked_in, on_behalf_of, undo_in) = match steps {
            Steps::All => (None, None, None),
            Steps::Check(epoch) => (Some(epoch), None, None),
            Steps::Call { epoch, on_behalf_of, undo_in } => (Some(epoch), on_behalf_of, undo_in),
        };
        let is_part = locked_in.is_some();
        let is_tentative = undo_in.is_some()
            || !is_part && transaction.has_script() && may_leave_slot(&caller, transaction.host);
        let is_single_command = !is_part && commands.len() == 1 && transaction.watched.is_empty();
        let scope = || if is_part { LockScope::nothing() } else { transaction.scope(is_tentative) };
        let new_batch = |now_us| match locked_in {
            Some(epoch) => self.batch_under_locks(caller, epoch),
            None => self.batch(caller, now_us),
        };
        let mut execution = Execution {
            transaction,
            caller,
            steps,
            replies: TransactionReplies::default(),
            script: None,
            runs_long: false,
            read_only,
        };
        let started_us = self.partitions.clock.mono_us();
        let mut guard = SuspendGuard { batch: new_batch(started_us), partition };
        let batch = &mut guard.batch;
        batch.effects.tentative = undo_in.map(|held| held.lend(partition));
        let mut starts_despite_locks = false;
        let result = loop {
            if is_tentative {
                batch.effects.tentative.get_or_insert_default().starts_despite_locks = starts_despite_locks;
            }
            batch.effects.on_behalf_of = on_behalf_of;
            let is_unlocked =
                execution.runs_long || execution.script.as_deref().is_some_and(PausedScript::has_long_call);
            let advance = |operation: &mut Operation<'_>| execution.advance(operation);
            let result = if is_unlocked {
                batch.run_unlocked(partition, writes, scope, advance, size_bytes)
            } else {
                batch.run_resumable(partition, writes, scope, advance, size_bytes)
            };
            match result {
                _ if batch.is_paused() => {
                    if let Some(script) = execution.script.take_if(|script| script.leaves_slot()) {
                        break Box::pin(execution.escalate(self, batch, caller, *script)).await;
                    }
                    if let Some(script) = &mut execution.script {
                        script.wait(self, transaction.host).await;
                    }
                }
                // The commands turned out to be long, so the next attempt runs without the lock.
                Err(Rejection::WouldBlock) if caller.may_block => {}
                // A check does not wait, because its transaction holds locks on other partitions meanwhile.
                Err(Rejection::Wait) if !matches!(steps, Steps::Check(_)) => {
                    if is_part {
                        // A part outwaits even a script that makes other clients get BUSY.
                        self.wait_for_release(partition).await;
                    } else {
                        self.wait_for_partition(partition, started_us, caller.may_block).await?;
                    }
                    // The old batch's time and lease are out of date after the wait.
                    let now_us = self.partitions.clock.mono_us();
                    let stale = std::mem::replace(batch, new_batch(now_us));
                    starts_despite_locks = is_single_command && now_us >= started_us + MAX_UNORDERED_WAIT_US;
                    batch.effects.tentative = stale.effects.tentative.filter(|_| undo_in.is_some());
                }
                result => break result,
            }
        };
        if let Some(held) = undo_in
            && let Some(tentative) = batch.effects.tentative.take()
            && let Some(pool) = self.memory.tenants.load().pool(caller.tenant)
        {
            held.keep(partition, tentative, pool.clone());
        }
        let was_executed = result?;
        let barrier = batch.finish();
        let rejection = barrier.rejection();
        let mut replies = execution.replies;
        let may_reply = self.wait_for(barrier).await.suppressed == Suppressed::Nothing
            && self.complete_device_reads(&mut replies.buffer).await;
        may_reply.then(|| was_executed.then_some(replies)).ok_or(rejection)
    }
}

impl Execution<'_> {
    /// Begins or resumes the transaction. When it is done, the result is false if a watched key had changed.
    fn advance(&mut self, operation: &mut Operation<'_>) -> Outcome<bool> {
        let result = if self.replies.starts.is_empty() { self.check(operation) } else { Ok(true) };
        if result == Ok(true)
            && !matches!(self.steps, Steps::Check(_))
            && let Err(script) = self.execute_remaining(operation)
        {
            return Outcome::Paused(script);
        }
        if let Steps::All = self.steps {
            operation.commit();
        }
        Outcome::Done(result)
    }

    /// Undoes the transaction of a script that has left its slot, and has the server's coordinator execute it. `caller` is the
    /// client as it was before the first command. Returns false if a watched key has changed.
    async fn escalate(
        &mut self,
        executor: &Executor,
        batch: &mut Batch<'_>,
        caller: Caller,
        script: PausedScript,
    ) -> Result<bool, Rejection> {
        let Transaction { partition, watched, commands, host } = *self.transaction;
        let calls = commands.iter().map(|command| command.call.clone()).collect();
        let unit = Escalation { commands: calls, watched: watched.to_vec(), caller };
        self.replies = TransactionReplies::default();
        let Some(replies) = executor.escalate(batch, partition, script, unit, host).await? else {
            return Ok(false);
        };
        self.replies =
            TransactionReplies::encode(commands.iter().map(|command| command.call), replies, caller.protocol);
        Ok(true)
    }

    /// Makes all checks that must pass before the first command runs. Returns false if a watched key has changed.
    fn check(&mut self, operation: &mut Operation<'_>) -> Result<bool, Rejection> {
        let Transaction { commands, watched, .. } = self.transaction;
        let plain = commands.iter().filter(|command| command.program.is_none());
        let plain: Vec<_> = plain.map(|command| (command.call.spec, command.call.borrowed_args())).collect();
        let requests: Vec<Request<'_>> =
            plain.iter().map(|(spec, args)| operation.shard.request(spec, args)).collect();

        let estimates = requests.iter().map(|request| operation.estimate(self.caller.database, request));
        if !self.runs_long && !matches!(self.steps, Steps::Check(_)) && estimates.sum::<usize>() >= LONG_WORK
        {
            self.runs_long = true;
            return Err(Rejection::WouldBlock);
        }
        if self.transaction.has_script() {
            // A replica may be assigned while a script is paused, so the effects are encoded even if there is none now.
            operation.effects.draft.get_or_insert_default();
        }

        if matches!(self.steps, Steps::Call { .. }) {
            return Ok(true);
        }

        let is_unchanged = |(key, version): &(Bytes, WatchVersion)| {
            version.epoch == operation.epoch
                && operation.shard.is_unchanged(&operation.cx, key, version.number, operation.effects)
                || planted::active(Bug::WatchIgnored)
        };
        if !watched.iter().all(is_unchanged) {
            return Ok(false);
        }

        let mut programs = commands.iter().filter_map(|command| command.program.as_ref()?.as_ref().ok());
        let is_admitted = requests.iter().all(|request| operation.admits(request))
            && operation.shard.admits_together(&operation.cx, &requests, operation.effects)
            && programs.all(|program| operation.admits_program(program));
        is_admitted.then_some(true).ok_or(Rejection::OutOfMemory)
    }

    /// Executes the commands that have not run yet. Returns early, with the script, if one has to pause.
    fn execute_remaining(&mut self, operation: &mut Operation<'_>) -> Result<(), Arc<LongScript>> {
        let locked_us = operation.executor.partitions.clock.mono_us();
        let TransactionReplies { buffer, starts } = &mut self.replies;
        let host = self.transaction.host;
        let mut progress = self.script.take().map(|script| script.resume(operation, locked_us, host));
        loop {
            match progress.take() {
                Some(Progress::Done { reply, .. }) => reply.encode(self.caller.protocol, &mut buffer.bytes),
                Some(Progress::Paused(script)) => return Err(self.script.insert(script).shared.clone()),
                None => {}
            }
            let Some(TransactionCommand { call, program }) = self.transaction.commands.get(starts.len())
            else {
                return Ok(());
            };
            starts.push(buffer.bytes.len());
            host.observe(TransactionEvent::CommandStarted(call));
            // Each command gets its own seed, so that two SPOPs in one transaction draw independently.
            operation.cx.rng = mix64(operation.cx.rng);
            let too_much_written = operation
                .write_limit_error()
                .filter(|_| call.spec.may_write() && !operation.effects.is_empty());
            // There is no reply to encode here if the command has appended its own, or has started a script.
            let reply = match program {
                _ if buffer.bytes.len() > MAX_REPLY_BYTES && !call.spec.may_write() => {
                    Some(Reply::error(SIZE_LIMIT_EXCEEDED))
                }
                _ if too_much_written.is_some() => too_much_written,
                Some(Ok(program)) => {
                    let args = call.borrowed_args();
                    let request = Request { owned: &call.args, ..operation.shard.request(call.spec, &args) };
                    progress = Some(operation.start_script(
                        self.caller,
                        &request,
                        program.clone(),
                        self.read_only,
                        Some(locked_us),
                        host,
                    ));
                    None
                }
                Some(Err(error)) => Some(error.clone()),
                None if Shard::executes(call.spec.id) => {
                    let args = call.borrowed_args();
                    let request = Request { owned: &call.args, ..operation.shard.request(call.spec, &args) };
                    operation.execute(&self.caller, &request, buffer);
                    None
                }
                None => Some(
                    operation
                        .execute_keyless(&mut self.caller, call.spec.id, &call.args)
                        .unwrap_or_else(|error| error),
                ),
            };
            reply.iter().for_each(|reply| reply.encode(self.caller.protocol, &mut buffer.bytes));
        }
    }
}
