//! A script whose keys are in several slots. Its VM runs on no partition: the server's coordinator locks the slots, and executes
//! each call on the node that has its keys.
//!
//! A script also gets here by *escalation*, when it has begun on one partition and then uses a key outside its slot. Its
//! reservation of the partition becomes a lock on its slot, so nobody else sees the state in between.

use super::{
    Calls, FIRST_SCRIPT_KEY, MemoryCheck, NOT_ALLOWED, PausedScript, RunningScript, TIME_SLICE_US,
    TransactionEvent, TransactionHost, ensure, long_script, publishes, termination, to_owned,
    unknown_command_error,
};
use crate::{
    executor::{
        Batch, Executor, HeldSlots, KeyspaceCommand, OwnedCommand, Rejection, keyless, operation::borrowed,
    },
    partitions::{Caller, LongScript, SlotScope},
};
use predis_resp::{CommandSpec, Flag, Reply};
use predis_script::{Flags, Input, Machine, Program, Step};
use predis_shard::Shard;
use predis_types::{Database, PartitionId, Slot, lock};
use std::{
    collections::BTreeSet,
    pin::Pin,
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};

/// Takes over scripts that use keys outside their slot.
pub trait ScriptCoordinator: Sync {
    /// Returns how long slot locks last unless they are renewed.
    fn lock_lifetime(&self) -> Duration;

    /// Runs the script to its end and executes the commands after it. Returns one RESP3 reply for each of the commands.
    fn take_over(&self, escalation: Escalation) -> Pin<Box<dyn Future<Output = Vec<Reply>> + Send + '_>>;
}

/// A script that has left its slot, with everything that its coordinator needs.
pub struct Escalation {
    /// The script. Its next step is the call that has caused the escalation.
    pub script: CoordinatedScript,
    /// The command that has started the script, followed by the rest of its transaction.
    pub commands: Vec<OwnedCommand>,
    /// The client, in the database in which the script has started.
    pub caller: Caller,
    /// The slots of the declared and the watched keys, which are all in one partition.
    pub slots: BTreeSet<Slot>,
    /// The locks on those slots.
    pub locks: HeldSlots,
    /// False if the transaction has watched keys or earlier commands, which a restart would not protect.
    pub may_restart: bool,
}

/// The script or the transaction to which a paused script belongs. The fields are those of [`Escalation`].
pub(in crate::executor) struct SuspendedUnit {
    pub(in crate::executor) partition: PartitionId,
    pub(in crate::executor) caller: Caller,
    pub(in crate::executor) slots: BTreeSet<Slot>,
    pub(in crate::executor) commands: Vec<OwnedCommand>,
    pub(in crate::executor) may_restart: bool,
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
            has_published: false,
            last_error: None,
            now_us,
        };
        let args = borrowed(&command.args);
        let (keys, args) = args[FIRST_SCRIPT_KEY..].split_at(command.keys().count());
        let step = Some(vm.start(program, keys, args, seed));
        let shared = long_script(caller.tenant, spec.id, command.args.clone(), now_us);
        Ok(CoordinatedScript { vm, calls, shared, step, is_listed: false })
    }

    /// Ends the operation of a script that [leaves its slot](PausedScript::leaves_slot), and has the host's coordinator finish
    /// the unit. Returns the replies to the unit's commands.
    pub(in crate::executor) async fn escalate(
        &self,
        batch: &mut Batch<'_>,
        paused: PausedScript,
        unit: SuspendedUnit,
        host: &dyn TransactionHost,
    ) -> Result<Vec<Reply>, Rejection> {
        let SuspendedUnit { partition, caller, slots, commands, may_restart } = unit;
        let coordinator = host.coordinator().ok_or(Rejection::Interrupted)?;
        let mut locks = self.held_slots(caller.tenant, coordinator.lock_lifetime());
        if !slots.is_empty() {
            self.acquire_reserved(&mut locks, partition, &SlotScope::Slots(slots.iter().copied().collect()));
        }
        batch.effects.defers_wakeups = true;
        batch.run(partition, false, || SlotScope::Nothing, |_| Ok(()), || 0)?;

        let PausedScript { script: RunningScript { vm, calls, .. }, shared, .. } = paused;
        let script = CoordinatedScript { vm, calls, shared, step: Some(Step::Call), is_listed: false };
        Ok(coordinator.take_over(Escalation { script, commands, caller, slots, locks, may_restart }).await)
    }
}

impl CoordinatedScript {
    /// Returns the database that the script has selected.
    pub fn database(&self) -> Database {
        self.calls.caller.database
    }

    /// Returns true if the script has written on its own partition, before an escalation.
    pub fn has_written(&self) -> bool {
        self.calls.has_written
    }

    /// Returns true if the script has published a message, which a restart would repeat.
    pub fn has_published(&self) -> bool {
        self.calls.has_published
    }

    /// Returns true if the script's first write is rejected when memory is full.
    pub fn first_write_needs_memory(&self) -> bool {
        self.calls.memory_check == MemoryCheck::Full
    }

    /// Runs the script until it needs the server, for one time slice at most.
    pub fn advance(&mut self, executor: &Executor, host: &dyn TransactionHost) -> ScriptStep {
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
                    if let Some(step) = self.serve_call(executor, host) {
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
    pub fn abort(mut self, executor: &Executor) {
        while !matches!(self.step, Some(Step::Done(_))) {
            self.step = Some(self.vm.resume(Input::Kill("ERR the script was aborted")));
        }
        executor.release_vm(self.calls.caller.tenant, self.vm);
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
    fn serve_call(&mut self, executor: &Executor, host: &dyn TransactionHost) -> Option<ScriptStep> {
        let command = self.checked_call(host)?;
        let spec = command.spec;
        if Shard::executes(spec.id) || KeyspaceCommand::is_on_all_keys(spec.id) {
            self.shared.has_written.fetch_or(spec.flags.contains(Flag::Write), Relaxed);
            return Some(ScriptStep::Call(command));
        }
        if !keyless::executes(spec.id) {
            return Some(ScriptStep::NodeCall(command));
        }
        self.calls.has_published |= publishes(spec.id);
        let (Ok(reply) | Err(reply)) =
            executor.execute_without_partition(&mut self.calls.caller, spec.id, &command.args);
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
