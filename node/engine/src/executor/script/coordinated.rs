//! A script whose keys are in several slots. Its VM runs on no partition: the server's coordinator locks the keys, and executes
//! each call on the node that has its keys.
//!
//! A script also gets here by *escalation*, when it has begun on one partition and then uses a key outside its slot. What it
//! has done there is undone before the partition is released, and the coordinator runs it again from the start.

use super::{
    Calls, FIRST_SCRIPT_KEY, MemoryCheck, NOT_ALLOWED, PausedScript, TIME_SLICE_US, TransactionEvent,
    TransactionHost, ensure, long_script, termination, to_owned, unknown_command_error,
};
use crate::{
    executor::{
        Batch, Executor, KeyspaceCommand, OwnedCommand, Rejection, WatchVersion, batch::Outcome, keyless,
        locking::UNDO_STEP_BYTES, operation::Operation,
    },
    partitions::{Caller, LockScope, LongScript},
    replication::{EffectBuffer, EffectForms, Outbox},
};
use bytes::Bytes;
use futures_util::future::BoxFuture;
use predis_resp::{CommandSpec, Flag, Reply};
use predis_script::{Flags, Input, Machine, Program, Step};
use predis_shard::Shard;
use predis_types::{Database, PartitionId, TenantId, lock};
use std::sync::{Arc, atomic::Ordering::Relaxed};

/// Takes over scripts that use keys outside their slot.
pub trait ScriptCoordinator: Sync {
    /// Executes the commands across slots. Returns one RESP3 reply for each, or `None` if a watched key has changed.
    ///
    /// # Errors
    /// [`Rejection::WouldBlock`] if the unit would have to wait for locks on a shared connection, and [`Rejection::TryAgain`] if it
    /// has to run on another node. The unit has had no effect then.
    fn take_over(&self, escalation: Escalation) -> BoxFuture<'_, Result<Option<Vec<Reply>>, Rejection>>;
}

/// A script that has left its slot, or its whole transaction. None of it has had any effect.
pub struct Escalation {
    /// The commands, in order.
    pub commands: Vec<OwnedCommand>,
    /// The watched keys, with their database's prefix.
    pub watched: Vec<(Bytes, WatchVersion)>,
    /// The client, in the database of the first command.
    pub caller: Caller,
}

/// Returns true if a client's scripts may be escalated, so that they have to run tentatively.
#[inline]
pub(in crate::executor) fn may_leave_slot(caller: &Caller, host: &dyn TransactionHost) -> bool {
    !caller.is_colocated && host.coordinator().is_some()
}

/// What a [`CoordinatedScript`] needs next.
pub enum ScriptStep {
    /// This command on keys has to be executed. Pass its reply to [`CoordinatedScript::reply`].
    Call(OwnedCommand),
    /// The same, for a command about the node.
    NodeCall(OwnedCommand),
    /// It has used up its time slice, and other tasks should run.
    Paused,
    /// It has ended. Pass the reply to [`CoordinatedScript::finish`].
    Done(Reply),
}

/// A script that has started and not yet finished, and whose calls the server executes.
pub struct CoordinatedScript {
    vm: Machine,
    calls: Calls,
    shared: Arc<LongScript>,
    /// The VM's step that has not been served yet. `None` means that the VM is resumed next.
    step: Option<Step>,
    /// Whether SCRIPT KILL and FUNCTION STATS can find the script.
    is_listed: bool,
}

impl Executor {
    /// Starts the program of a command of the EVAL or FCALL family. `seed` is for `math.random`.
    ///
    /// # Errors
    /// The error reply if there is no memory for a VM.
    pub fn start_coordinated_script(
        &self,
        caller: Caller,
        command: &OwnedCommand,
        program: Program,
        seed: u64,
    ) -> Result<CoordinatedScript, Reply> {
        let spec = command.spec;
        let now_us = self.partitions.clock.mono_us();
        let mut vm = self.acquire_vm(caller.tenant).map_err(Reply::error)?;
        let calls = Calls {
            last_key: super::LastKey::default(),
            command: spec,
            caller,
            slot: None,
            may_write: spec.may_write() && program.flags.is_none_or(Flags::writes),
            // Each node rejects writes for itself.
            read_only: None,
            memory_check: MemoryCheck::of(program.flags),
            has_written: false,
            last_error: None,
            now_us,
        };
        let args = command.borrowed_args();
        let (keys, args) = args[FIRST_SCRIPT_KEY..].split_at(command.keys().count());
        let step = Some(vm.start(program, keys, args, seed));
        let shared = long_script(caller.tenant, spec.id, command.args.clone(), now_us);
        Ok(CoordinatedScript { vm, calls, shared, step, is_listed: false })
    }

    /// Undoes the operation of a script that [leaves its slot](PausedScript::leaves_slot), and has the host's coordinator execute
    /// `unit` instead. Returns the result of [`ScriptCoordinator::take_over`].
    pub(in crate::executor) async fn escalate(
        &self,
        batch: &mut Batch<'_>,
        partition: PartitionId,
        paused: PausedScript,
        unit: Escalation,
        host: &dyn TransactionHost,
    ) -> Result<Option<Vec<Reply>>, Rejection> {
        self.abort_vm(unit.caller.tenant, paused.script.vm, Some(Step::Call));
        let mut tentative = batch.effects.tentative.take().ok_or(Rejection::Interrupted)?;
        let runs_long = tentative.undo.size_bytes() > UNDO_STEP_BYTES as u64;
        let undo = move |operation: &mut Operation<'_>| {
            // The shard ends as it began, so replicas receive neither the effects nor their undoing.
            let mut discarded = EffectBuffer::new(EffectForms::default());
            operation.shard.undo(&operation.cx, &mut tentative.undo, usize::MAX, &mut discarded);
            operation.effects.begin(EffectForms::default());
            Outcome::Done(Ok(()))
        };
        if runs_long {
            batch.run_unlocked(partition, false, LockScope::nothing, undo, || 0)?;
        } else {
            batch.run_resumable(partition, false, LockScope::nothing, undo, || 0)?;
        }
        // Each node checks its lease for its own calls. This one may stop and give its lease up before the coordinator is done.
        batch.confirm_lease();
        host.coordinator().ok_or(Rejection::TryAgain)?.take_over(unit).await
    }

    /// Ends the script in a VM whose latest step was `step`, and returns the VM to the pool.
    fn abort_vm(&self, tenant: TenantId, mut vm: Machine, mut step: Option<Step>) {
        while !matches!(step, Some(Step::Done(_))) {
            step = Some(vm.resume(Input::Kill("ERR the script was aborted")));
        }
        self.release_vm(tenant, vm);
    }
}

impl CoordinatedScript {
    /// Returns the database that the script has selected.
    pub fn database(&self) -> Database {
        self.calls.caller.database
    }

    /// Returns true if the script's first write is rejected when memory is full.
    pub fn first_write_needs_memory(&self) -> bool {
        self.calls.memory_check == MemoryCheck::Full
    }

    /// Runs the script until it needs the server, for one time slice at most. What it publishes is added to `outbox`.
    pub fn advance(
        &mut self,
        executor: &Executor,
        host: &dyn TransactionHost,
        outbox: &mut Outbox,
    ) -> ScriptStep {
        self.calls.read_clock(executor);
        let slice_end_us = self.calls.now_us + TIME_SLICE_US;
        self.list_if_long(executor);
        if let Some(line) = termination(&self.shared, self.calls.now_us)
            && !matches!(self.step, Some(Step::Done(_)))
        {
            self.step = Some(self.vm.resume(Input::Kill(line)));
        }
        loop {
            let mut input = Input::GoOn;
            match self.step.take() {
                Some(Step::Done(reply)) => return ScriptStep::Done(reply),
                Some(Step::Call) => {
                    if let Some(step) = self.serve_call(executor, host, outbox) {
                        return step;
                    }
                }
                Some(Step::MayCall) => {
                    if let Some(call) = self.vm.call() {
                        self.calls.reply_to_permission_query(call, host);
                    }
                }
                Some(Step::Clock) => input = Input::Time { seconds: self.calls.now_us as f64 / 1e6 },
                _ => {}
            }
            self.step = Some(self.vm.resume(input));
            self.calls.read_clock(executor);
            if self.calls.now_us > slice_end_us {
                return ScriptStep::Paused;
            }
        }
    }

    /// Gives the script the RESP3 reply to its call of `spec`.
    pub fn reply(
        &mut self,
        executor: &Executor,
        spec: &'static CommandSpec,
        reply: Reply,
        host: &dyn TransactionHost,
    ) {
        let reply = match self.vm.call() {
            Some(call) if Shard::executes(spec.id) => {
                spec.shape_for(&call.args, reply, call.reply.protocol())
            }
            _ => reply,
        };
        self.calls.complete(executor, &mut self.vm, spec, reply, host);
    }

    /// Returns the VM of a script that has ended with `reply` to the pool.
    pub fn finish(self, executor: &Executor, reply: &Reply, host: &dyn TransactionHost) {
        self.calls.finish(executor, self.vm, reply, host);
    }

    /// Ends the script without running it further, and returns its VM to the pool.
    pub fn abort(self, executor: &Executor) {
        executor.abort_vm(self.calls.caller.tenant, self.vm, self.step);
    }

    fn list_if_long(&mut self, executor: &Executor) {
        if !self.is_listed && self.calls.now_us > self.shared.long_from_us() {
            self.is_listed = true;
            let mut listed = lock(&executor.coordinated_scripts);
            listed.retain(|script| script.strong_count() > 0);
            listed.push(Arc::downgrade(&self.shared));
        }
    }

    /// Checks the script's call. Returns it if the server has to execute it, and otherwise gives the script the reply.
    fn serve_call(
        &mut self,
        executor: &Executor,
        host: &dyn TransactionHost,
        outbox: &mut Outbox,
    ) -> Option<ScriptStep> {
        let command = self.checked_call(host)?;
        let spec = command.spec;
        if Shard::executes(spec.id) || KeyspaceCommand::is_on_all_keys(spec.id) {
            self.shared.has_written.fetch_or(spec.flags.contains(Flag::Write), Relaxed);
            return Some(ScriptStep::Call(command));
        }
        if !keyless::executes(spec.id) {
            return Some(ScriptStep::NodeCall(command));
        }
        let (Ok(reply) | Err(reply)) =
            executor.execute_without_partition(&mut self.calls.caller, spec.id, &command.args, Some(outbox));
        self.reply(executor, spec, reply, host);
        None
    }

    /// Returns the script's call if it may be executed, and otherwise gives the script the error.
    fn checked_call(&mut self, host: &dyn TransactionHost) -> Option<OwnedCommand> {
        let mut call = self.vm.call()?;
        let args = &call.args;
        let rejection = match self.calls.resolve(args, host) {
            Some(spec) => {
                let is_allowed = Shard::executes(spec.id)
                    || keyless::executes(spec.id)
                    || !spec.flags.contains(Flag::Noscript);
                match self.calls.check(spec, args, host).and(ensure(is_allowed, NOT_ALLOWED)) {
                    Ok(()) => {
                        // The script may have used a name from `rename-command`, which other nodes do not resolve.
                        let mut args = to_owned(args);
                        args[0] = spec.name.split('|').next().unwrap_or_default().into();
                        return Some(OwnedCommand { spec, args });
                    }
                    Err(rejection) => {
                        host.observe(TransactionEvent::CallRejected(spec.id));
                        rejection
                    }
                }
            }
            None => unknown_command_error(args),
        };
        call.reply.set(&rejection);
        if let Reply::Error(line) = rejection {
            self.calls.record_error(line.into_owned(), host);
        }
        None
    }
}
