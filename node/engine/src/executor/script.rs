//! Runs a Lua script on a partition. This module drives the script's VM, and checks the commands that the script calls in the
//! same way as a client's commands.
//!
//! Commands about the node, such as INFO, may lock any partition. A script therefore pauses before such a call, and the
//! server executes it while the partition is reserved but not locked. A script that uses keys of several slots is driven by
//! `coordinated.rs`.

mod coordinated;

pub(super) use coordinated::may_leave_slot;
pub use coordinated::{CoordinatedScript, Escalation, ScriptCoordinator, ScriptStep};

use super::{
    Executor, KeyspaceCommand, keyless,
    operation::Operation,
    request::{OUT_OF_MEMORY, OwnedCommand},
};
use crate::append_log::ReadOnlyReason;
use crate::partitions::{Caller, LockTarget, LongScript};
use bytes::Bytes;
use predis_resp::{Aggregate, CommandId, CommandSpec, Flag, Reply, lookup};
use predis_script::{Call, Flags, Input, Machine, Program, ReplySlot, Step};
use predis_shard::{ReplySink, Request, Shard, ensure_patterns_in_slot};
use predis_types::{
    PartitionId, Slot, TenantId, key_slot,
    limits::MAX_BULK_BYTES,
    lock, mix64,
    planted::{self, Bug},
};
use smallvec::SmallVec;
use std::{
    pin::Pin,
    sync::{Arc, Weak, atomic::Ordering::Relaxed},
};

/// How long a script keeps its thread and the partition's lock before it pauses, in microseconds.
pub(super) const TIME_SLICE_US: u64 = 1_000;

/// A script is terminated after this time, in microseconds, even if it has written.
pub const SCRIPT_LIMIT_US: u64 = 30_000_000;

/// The longest key whose hash is kept from one call to the next.
const LAST_KEY_BYTES: usize = 64;

/// The maximum number of idle VMs that are kept for reuse.
const MAX_IDLE_VMS: usize = 16;

/// The error for a command in a transaction or script that has reached its limit on writes or reads.
pub(super) const SIZE_LIMIT_EXCEEDED: &str = "ERR a transaction may write at most 512 MiB, and read 256 MiB";

/// The error for a command that scripts may not call.
pub(super) const NOT_ALLOWED: &str = "ERR This Redis command is not allowed from script";

/// The error for a key outside the slot of a script's declared keys.
const CROSS_SLOT: &str = "ERR Script attempted to access keys that do not hash to the same slot as its KEYS. \
                          Give the keys a common {tag} prefix, or use a colocated tenant.";

/// The index of a script's first key. The keys and arguments follow the command's name, the script and the number of keys.
pub const FIRST_SCRIPT_KEY: usize = 3;

/// What the server does for the client that runs a transaction or a script.
pub trait TransactionHost: Sync {
    /// Records an event for MONITOR and statistics. A partition may be locked, so it must not block.
    fn observe(&self, event: TransactionEvent<'_>);

    /// Executes a command about the node, such as INFO, that a script has called. No lock is held meanwhile, but the script's
    /// partition stays reserved, so the command must not wait until that partition is served.
    fn execute_on_node(&self, command: OwnedCommand) -> Pin<Box<dyn Future<Output = Reply> + Send>>;

    /// Returns the coordinator that takes over a script which uses a key outside its slot, if the client may cross slots. A
    /// partition may be locked, so it must not block.
    fn coordinator(&self) -> Option<&dyn ScriptCoordinator> {
        None
    }

    /// Returns the command that a script's call names. This and the following methods are used only if the caller
    /// [has restricted calls](Caller::has_restricted_calls). A partition is locked, so they must not block.
    fn resolve(&self, args: &[&[u8]]) -> Option<&'static CommandSpec> {
        lookup(args).ok()
    }

    /// Returns true if the client may make a call.
    fn may_call(&self, _call: &ScriptCall<'_>) -> bool {
        true
    }

    /// Authorizes a call of the script that the command `script` has started.
    ///
    /// # Errors
    /// The reply for a denied call.
    fn authorize(&self, _script: CommandId, _call: &ScriptCall<'_>) -> Result<(), Reply> {
        Ok(())
    }
}

/// A command that a script has called.
pub struct ScriptCall<'a> {
    /// The command's row in the command table.
    pub spec: &'static CommandSpec,
    /// The arguments, beginning with the command's name. They are borrowed from the script's VM.
    pub args: &'a [&'a [u8]],
}

/// An event during a transaction or script, reported for MONITOR and statistics.
pub enum TransactionEvent<'a> {
    /// One of the transaction's commands is about to be executed.
    CommandStarted(&'a OwnedCommand),
    /// A command that a script called has been executed.
    CallExecuted {
        /// The command and its arguments.
        call: &'a ScriptCall<'a>,
        /// Whether the reply was an error.
        has_failed: bool,
        /// The time since the script's previous call or pause, in microseconds.
        took_us: u64,
    },
    /// A command that a script called was rejected without being executed.
    CallRejected(CommandId),
    /// A script, which this command started, used a key outside the slot of its declared keys.
    CrossSlot(CommandId),
    /// A script received this error from a call, and did not return it to the client.
    ErrorCaught(&'a str),
}

/// The result of [`Executor::kill_scripts`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct KillCounts {
    /// The number of scripts that were asked to stop.
    pub killed: u64,
    /// The number of scripts that keep running because they have written.
    pub unkillable: u64,
    /// The number of scripts that were skipped: functions if only EVAL scripts were to be killed, and vice versa.
    pub of_other_kind: u64,
}

impl KillCounts {
    /// Asks a script to stop if [`Executor::kill_scripts`] applies to it, and counts it.
    fn kill(&mut self, script: &LongScript, tenant: TenantId, functions: Option<bool>) {
        if script.tenant != tenant {
            return;
        }
        if functions == Some(!script.is_function) {
            self.of_other_kind += 1;
        } else if script.has_written.load(Relaxed) {
            self.unkillable += 1;
        } else {
            script.is_killed.store(true, Relaxed);
            self.killed += 1;
        }
    }
}

/// Returns the state of a script that `command` has started, for other clients.
fn long_script(tenant: TenantId, command: CommandId, args: Vec<Bytes>, since_us: u64) -> Arc<LongScript> {
    Arc::new(LongScript {
        tenant,
        args,
        since_us,
        is_function: matches!(command, CommandId::Fcall | CommandId::FcallRo),
        has_written: false.into(),
        is_killed: false.into(),
    })
}

/// Returns the error with which a script has to end, if it has been killed or has run for too long.
fn termination(script: &LongScript, now_us: u64) -> Option<&'static str> {
    // No lock orders a kill and the first write of a coordinated script, and the write wins.
    if script.is_killed.load(Relaxed) && !script.has_written.load(Relaxed) {
        Some("ERR Script killed by user with SCRIPT KILL...")
    } else if now_us > script.since_us + SCRIPT_LIMIT_US {
        Some("ERR a script may run for 30 seconds at most; what it has written stays")
    } else {
        None
    }
}

/// Returns the error for a call that matches no command. Scripts may not call any subcommand of CLUSTER, even an unknown one.
fn unknown_command_error(args: &[&[u8]]) -> Reply {
    let is_cluster = args.first().is_some_and(|name| name.eq_ignore_ascii_case(b"CLUSTER"));
    Reply::error(if is_cluster { NOT_ALLOWED } else { "ERR Unknown Redis command called from script" })
}

/// Returns true if a script of EVAL or FCALL has to be admitted as a write. While the node is `read_only`, a script that does
/// not declare writes still runs, as in Redis, and only its calls that write are rejected.
pub(super) fn counts_as_write(program: &Program, read_only: Option<ReadOnlyReason>) -> bool {
    read_only.is_none() || program.flags.is_some_and(Flags::writes)
}

fn ensure(condition: bool, error: &'static str) -> Result<(), Reply> {
    if condition { Ok(()) } else { Err(Reply::error(error)) }
}

fn to_owned(args: &[&[u8]]) -> Vec<Bytes> {
    args.iter().copied().map(Bytes::copy_from_slice).collect()
}

/// How far a script has got.
pub(super) enum Progress {
    /// It has finished.
    Done {
        reply: Reply,
        /// When the clock was last read, in microseconds of the node's monotonic clock.
        at_us: u64,
    },
    /// Its time slice has ended, or its next call is expected to run long or is for the server.
    Paused(Box<PausedScript>),
}

/// A script that has paused. Await [`PausedScript::wait`] before you resume it.
pub(super) struct PausedScript {
    script: RunningScript,
    next: Continuation,
    /// The state that other clients need for BUSY and SCRIPT KILL.
    pub(super) shared: Arc<LongScript>,
}

/// What a script does first after a pause.
enum Continuation {
    /// Its VM is resumed with this input.
    Resume(Input),
    /// Its call is executed without the lock, because it is expected to run long.
    LongCall,
    /// The server executes this call during the pause.
    NodeCall(OwnedCommand),
    /// Its call needs keys outside its slot, or a locked key, so a coordinator has to run it again.
    CrossSlotCall,
}

/// A script that has started and not yet finished.
struct RunningScript {
    vm: Machine,
    calls: Calls,
    /// When the current time slice ends, in microseconds of the node's monotonic clock.
    slice_end_us: u64,
}

/// How a script's first write is checked against the tenant's memory budget.
#[derive(Clone, Copy, PartialEq, Eq)]
enum MemoryCheck {
    /// It is checked like any other command.
    Full,
    /// It is rejected only if it could never fit, because the script has already been [admitted](Operation::admits_program).
    SizeOnly,
    /// It is always allowed.
    None,
}

impl MemoryCheck {
    /// Returns the check for a program that declares these flags.
    fn of(flags: Option<Flags>) -> MemoryCheck {
        match flags {
            None => MemoryCheck::Full,
            Some(flags) if flags.allows_oom() => MemoryCheck::None,
            Some(_) => MemoryCheck::SizeOnly,
        }
    }
}

/// What the calls of one script depend on.
struct Calls {
    /// The command of the EVAL or FCALL family that started the script.
    command: &'static CommandSpec,
    caller: Caller,
    /// The slot of the declared keys, in which every key that the script uses must be. It is `None` if there are no keys, and for
    /// a colocated tenant, whose scripts may use any key.
    slot: Option<Slot>,
    /// The last key that a call has used within `slot`.
    last_key: LastKey,
    /// False for the read-only variants of EVAL and FCALL, and for a program with the `no-writes` flag.
    may_write: bool,
    /// Why the node rejected writes when the operation began, if it did.
    read_only: Option<ReadOnlyReason>,
    memory_check: MemoryCheck,
    has_written: bool,
    /// The latest error that a call returned. It is not reported as caught yet, because it may become the script's reply.
    last_error: Option<String>,
    /// When the clock was last read, in microseconds of the node's monotonic clock. One reading after each step both times
    /// a call and checks the time slice.
    now_us: u64,
}

/// A key with its hash. Scripts tend to use one key in several calls, and comparing it is cheaper than hashing it again.
#[derive(Default)]
struct LastKey {
    bytes: SmallVec<u8, LAST_KEY_BYTES>,
    hash: Option<u64>,
}

impl LastKey {
    fn new(key: &[u8], hash: u64) -> LastKey {
        if key.len() > LAST_KEY_BYTES {
            LastKey::default()
        } else {
            LastKey { bytes: SmallVec::from(key), hash: Some(hash) }
        }
    }

    fn hash_of(&self, key: &[u8]) -> Option<u64> {
        self.hash.filter(|_| self.bytes[..] == *key)
    }
}

/// How a call that has passed its checks is executed.
enum Dispatch {
    /// The engine has executed it, and has given the script the reply.
    Executed,
    /// It is expected to run long, so it has not been executed.
    Long,
    /// The server has to execute it.
    OnNode,
    /// It needs keys outside the script's slot, so it has not been executed.
    AcrossSlots,
}

/// Gives a script the reply to its call.
struct CallReply<'m> {
    slot: ReplySlot<'m>,
    /// The command and its arguments, which decide the reply's shape.
    spec: &'static CommandSpec,
    args: &'m [&'m [u8]],
    /// The reply, if it is an error.
    error: Option<String>,
}

impl CallReply<'_> {
    /// Sets a reply that already has its shape.
    fn set(&mut self, reply: Reply) {
        self.slot.set(&reply);
        if let Reply::Error(line) = reply {
            self.error = Some(line.into_owned());
        }
    }
}

impl ReplySink for CallReply<'_> {
    fn reply(&mut self, reply: Reply) {
        self.set(self.spec.shape_for(self.args, reply, self.slot.protocol()));
    }

    fn string(&mut self, string: &[u8]) {
        self.slot.set_string(string);
    }

    fn strings(&mut self, kind: Aggregate, strings: &[&[u8]]) {
        self.slot.set_strings(kind, strings);
    }

    fn begin_array(&mut self, len: usize) {
        self.slot.begin_array(len);
    }

    fn element(&mut self, string: Option<&[u8]>) {
        self.slot.append(string);
    }
}

impl Executor {
    /// Takes one of the tenant's idle VMs from the pool, or creates a VM. A VM never runs the scripts of two tenants.
    ///
    /// # Errors
    /// See [`Machine::new`].
    pub fn acquire_vm(&self, tenant: TenantId) -> Result<Machine, String> {
        let mut idle = lock(&self.idle_vms);
        let most_recent = idle.iter().rposition(|(owner, _)| *owner == tenant);
        most_recent.map_or_else(Machine::new, |index| Ok(idle.remove(index).1))
    }

    /// Returns a VM that has finished its job to the pool. If the pool is full, the least recently used VM is dropped.
    pub fn release_vm(&self, tenant: TenantId, vm: Machine) {
        let mut idle = lock(&self.idle_vms);
        idle.push((tenant, vm));
        if idle.len() > MAX_IDLE_VMS {
            idle.remove(0);
        }
    }

    /// Returns true if a script has occupied the partition for longer than [`Executor::busy_ms`], so other clients get BUSY.
    pub fn is_busy(&self, id: PartitionId) -> bool {
        let since_us =
            self.partitions.get(id).and_then(|partition| Some(partition.lock().script.as_ref()?.since_us));
        since_us.is_some_and(|since_us| self.partitions.clock.mono_us() > since_us + self.busy_ms() * 1000)
    }

    /// Returns the scripts on this node that have paused at least once and are still running.
    pub(super) fn all_long_scripts(&self) -> Vec<Arc<LongScript>> {
        let mut scripts: Vec<_> = lock(&self.coordinated_scripts).iter().filter_map(Weak::upgrade).collect();
        scripts.extend(self.partitions.all().iter().filter_map(|partition| partition.lock().script.clone()));
        scripts
    }

    /// Returns true if any script has written and is still running.
    pub fn has_unfinished_writes(&self) -> bool {
        self.all_long_scripts().iter().any(|script| script.has_written.load(Relaxed))
    }

    /// Returns the tenant's scripts on this node that have paused at least once and are still running.
    pub fn long_scripts(&self, tenant: TenantId) -> Vec<Arc<LongScript>> {
        self.all_long_scripts().into_iter().filter(|script| script.tenant == tenant).collect()
    }

    /// Asks the tenant's long-running scripts to stop, except those that have written.
    ///
    /// `functions` selects the kind: `Some(true)` kills only functions, `Some(false)` only EVAL scripts, and `None` both.
    pub fn kill_scripts(&self, tenant: TenantId, functions: Option<bool>) -> KillCounts {
        let mut counts = KillCounts::default();
        for partition in self.partitions.all() {
            // The lock keeps the script from writing between the check and the kill.
            let locked = partition.lock();
            locked.script.iter().for_each(|script| counts.kill(script, tenant, functions));
        }
        for script in lock(&self.coordinated_scripts).iter().filter_map(Weak::upgrade) {
            counts.kill(&script, tenant, functions);
        }
        counts
    }
}

impl Operation<'_> {
    /// Returns the error for a further write if the operation has already written as much as one replication message can hold.
    pub(super) fn write_limit_error(&self) -> Option<Reply> {
        (self.effects.size_bytes() > MAX_BULK_BYTES).then(|| Reply::error(SIZE_LIMIT_EXCEEDED))
    }

    /// Returns false if the program must be rejected before it starts, because memory is full. That concerns programs that
    /// declare flags, but neither `no-writes` nor `allow-oom`.
    pub(super) fn admits_program(&self, program: &Program) -> bool {
        let needs_memory = program.flags.is_some_and(|flags| flags.writes() && !flags.allows_oom());
        !(needs_memory && self.executor.memory.is_full(self.cx.tenant))
    }

    /// Starts `program` with the keys and arguments of `request`, and runs it until it finishes or pauses. `locked_us` is the
    /// time at which a transaction locked the partition, so that its scripts share one time slice, or `None` for a script that
    /// has its own.
    pub(super) fn start_script(
        &mut self,
        caller: Caller,
        request: &Request<'_>,
        program: Program,
        read_only: Option<ReadOnlyReason>,
        locked_us: Option<u64>,
        host: &dyn TransactionHost,
    ) -> Progress {
        let spec = request.command;
        let started_us = self.executor.partitions.clock.mono_us();
        let mut vm = match self.executor.acquire_vm(caller.tenant) {
            Ok(vm) => vm,
            Err(line) => return Progress::Done { reply: Reply::error(line), at_us: started_us },
        };
        // A replica may be assigned while a script is paused, so the effects are encoded even if there is none now.
        self.effects.draft.get_or_insert_default();
        let (keys, args) = request.args[FIRST_SCRIPT_KEY..].split_at(spec.keys_of(request.args).len());
        let calls = Calls {
            command: spec,
            caller,
            slot: keys.first().filter(|_| !caller.is_colocated).map(|key| key_slot(key)),
            last_key: LastKey::default(),
            may_write: spec.may_write() && program.flags.is_none_or(Flags::writes),
            read_only,
            // A transaction that has written must finish.
            memory_check: if self.effects.has_written() {
                MemoryCheck::None
            } else {
                MemoryCheck::of(program.flags)
            },
            has_written: false,
            last_error: None,
            now_us: started_us,
        };
        let step = vm.start(program, keys, args, self.cx.rng);
        let share = || {
            let args = if request.owned.is_empty() { to_owned(request.args) } else { request.owned.to_vec() };
            long_script(caller.tenant, spec.id, args, started_us)
        };
        let slice_end_us = locked_us.unwrap_or(started_us) + TIME_SLICE_US;
        RunningScript { vm, calls, slice_end_us }.run(self, step, false, host, share)
    }
}

impl PausedScript {
    /// Returns true if the script has paused before a long call, and must be resumed without the partition's lock.
    pub(super) fn has_long_call(&self) -> bool {
        matches!(self.next, Continuation::LongCall)
    }

    /// Returns true if the script has paused before a call outside its slot. It must be passed to [`Executor::escalate`] then.
    pub(super) fn leaves_slot(&self) -> bool {
        matches!(self.next, Continuation::CrossSlotCall)
    }

    /// Returns the command that has started the script.
    pub(super) fn command(&self) -> OwnedCommand {
        OwnedCommand { spec: self.script.calls.command, args: self.shared.args.clone() }
    }

    /// Spends the pause: executes the node command that the script has called, if any, and lets other tasks run. The caller must
    /// not hold a partition's lock.
    pub(super) async fn wait(&mut self, executor: &Executor, host: &dyn TransactionHost) {
        if let Continuation::NodeCall(command) = &self.next {
            let spec = command.spec;
            let RunningScript { vm, calls, .. } = &mut self.script;
            calls.now_us = executor.partitions.clock.mono_us();
            let result = host.execute_on_node(command.clone()).await;
            calls.complete(executor, vm, spec, result, host);
            self.next = Continuation::Resume(Input::GoOn);
        }
        tokio::task::yield_now().await;
    }

    /// Runs the script until it finishes or pauses again. `locked_us` is the time at which the partition was locked.
    pub(super) fn resume(
        self,
        operation: &mut Operation<'_>,
        locked_us: u64,
        host: &dyn TransactionHost,
    ) -> Progress {
        let PausedScript { mut script, next, shared } = self;
        // A pending call is discarded if the script was killed during the pause.
        let next =
            termination(&shared, locked_us).map_or(next, |line| Continuation::Resume(Input::Kill(line)));
        script.calls.now_us = locked_us;
        script.slice_end_us = locked_us + TIME_SLICE_US;
        let (step, is_long_call) = match next {
            Continuation::Resume(input) => (script.vm.resume(input), false),
            Continuation::LongCall => (Step::Call, true),
            Continuation::NodeCall(_) | Continuation::CrossSlotCall => (Step::Call, false),
        };
        script.run(operation, step, is_long_call, host, || shared)
    }
}

impl RunningScript {
    /// Serves the VM's steps, beginning with `step`, for one time slice. `is_long_call` says that this step is a call for which
    /// the lock has been released. `share` returns the script's shared state, and is only called if the script pauses.
    fn run(
        mut self,
        operation: &mut Operation<'_>,
        mut step: Step,
        mut is_long_call: bool,
        host: &dyn TransactionHost,
        share: impl FnOnce() -> Arc<LongScript>,
    ) -> Progress {
        let executor = operation.executor;
        let next = loop {
            let mut input = Input::GoOn;
            match (step, self.vm.call()) {
                (Step::Done(reply), _) => break Ok(reply),
                (Step::Call, Some(call)) => {
                    if let Some(next) = self.calls.serve(operation, call, is_long_call, host) {
                        break Err(next);
                    }
                    is_long_call = false;
                }
                (Step::MayCall, Some(call)) => {
                    self.calls.reply_to_permission_query(call, host);
                    self.calls.read_clock(executor);
                }
                (step, _) => {
                    self.calls.read_clock(executor);
                    if step == Step::Clock {
                        input = Input::Time { seconds: self.calls.now_us as f64 / 1e6 };
                    }
                }
            }
            if self.calls.now_us > self.slice_end_us {
                break Err(Continuation::Resume(input));
            }
            step = self.vm.resume(input);
        };
        match next {
            Ok(reply) => self.finish(executor, reply, host),
            Err(next) => {
                let shared = share();
                shared.has_written.store(self.calls.has_written, Relaxed);
                Progress::Paused(Box::new(PausedScript { script: self, next, shared }))
            }
        }
    }

    /// Ends a script that has returned or failed with `reply`, and returns its VM to the pool.
    fn finish(self, executor: &Executor, reply: Reply, host: &dyn TransactionHost) -> Progress {
        let RunningScript { vm, calls, .. } = self;
        let at_us = calls.now_us;
        calls.finish(executor, vm, &reply, host);
        Progress::Done { reply, at_us }
    }
}

impl Calls {
    /// Reports the last error that a script has caught before it ended with `reply`, and returns its VM to the pool.
    #[inline(always)]
    fn finish(self, executor: &Executor, vm: Machine, reply: &Reply, host: &dyn TransactionHost) {
        // An error that the script returns is counted as its reply, so it must not be counted as caught too.
        let is_caught = |error: &String| !matches!(reply, Reply::Error(line) if line.starts_with(error));
        if let Some(error) = self.last_error.filter(is_caught) {
            host.observe(TransactionEvent::ErrorCaught(&error));
        }
        executor.release_vm(self.caller.tenant, vm);
    }

    /// Reads the clock, and returns the microseconds since the previous reading.
    fn read_clock(&mut self, executor: &Executor) -> u64 {
        let before_us = std::mem::replace(&mut self.now_us, executor.partitions.clock.mono_us());
        self.now_us - before_us
    }

    #[inline]
    fn resolve(&self, args: &[&[u8]], host: &dyn TransactionHost) -> Option<&'static CommandSpec> {
        if self.caller.has_restricted_calls { host.resolve(args) } else { lookup(args).ok() }
    }

    /// Replies to `redis.acl_check_cmd`.
    fn reply_to_permission_query(&self, mut call: Call<'_>, host: &dyn TransactionHost) {
        let args = &call.args;
        call.reply.set(&match self.resolve(args, host) {
            Some(spec) if spec.check_arity(args.len()).is_err() => {
                Reply::error("ERR Wrong number of args for redis.acl_check_cmd()")
            }
            Some(spec) => {
                Reply::Boolean(!self.caller.has_restricted_calls || host.may_call(&ScriptCall { spec, args }))
            }
            None => Reply::error("ERR Invalid command passed to redis.acl_check_cmd()"),
        });
    }

    /// Gives a script the reply to a call that was executed while it had paused.
    fn complete(
        &mut self,
        executor: &Executor,
        vm: &mut Machine,
        spec: &'static CommandSpec,
        result: Reply,
        host: &dyn TransactionHost,
    ) {
        if let Some(Call { args, reply: slot }) = vm.call() {
            let mut reply = CallReply { slot, spec, args: &args, error: None };
            reply.set(result);
            self.record_execution(executor, &ScriptCall { spec, args: &args }, reply.error, host);
        }
    }

    /// Executes or rejects a call, and gives the script the reply. Returns the continuation if the script has to pause instead.
    fn serve(
        &mut self,
        operation: &mut Operation<'_>,
        call: Call<'_>,
        is_long_call: bool,
        host: &dyn TransactionHost,
    ) -> Option<Continuation> {
        let Call { args, reply: mut slot } = call;
        self.caller.protocol = slot.protocol();
        let rejection = match self.resolve(&args, host) {
            Some(spec) => {
                let mut reply = CallReply { slot, spec, args: &args, error: None };
                match self.execute(operation, &args, &mut reply, is_long_call, host) {
                    Ok(Dispatch::Executed) => {
                        self.record_execution(
                            operation.executor,
                            &ScriptCall { spec, args: &args },
                            reply.error,
                            host,
                        );
                        return None;
                    }
                    Ok(Dispatch::Long) => return Some(Continuation::LongCall),
                    Ok(Dispatch::AcrossSlots) => return Some(Continuation::CrossSlotCall),
                    Ok(Dispatch::OnNode) => {
                        return Some(Continuation::NodeCall(OwnedCommand { spec, args: to_owned(&args) }));
                    }
                    Err(rejection) => {
                        host.observe(TransactionEvent::CallRejected(spec.id));
                        slot = reply.slot;
                        rejection
                    }
                }
            }
            None => unknown_command_error(&args),
        };
        slot.set(&rejection);
        if let Reply::Error(line) = rejection {
            self.record_error(line.into_owned(), host);
        }
        self.read_clock(operation.executor);
        None
    }

    /// Reports a call that has been executed, with its reply if that is an error.
    fn record_execution(
        &mut self,
        executor: &Executor,
        call: &ScriptCall<'_>,
        error: Option<String>,
        host: &dyn TransactionHost,
    ) {
        let took_us = self.read_clock(executor);
        host.observe(TransactionEvent::CallExecuted { call, has_failed: error.is_some(), took_us });
        if let Some(error) = error {
            self.record_error(error, host);
        }
    }

    fn record_error(&mut self, error: String, host: &dyn TransactionHost) {
        // The script has continued after the previous error, so it has caught that error.
        if let Some(previous) = self.last_error.replace(error) {
            host.observe(TransactionEvent::ErrorCaught(&previous));
        }
    }

    /// Returns true if the memory budget allows a write. Every write after the first is allowed, so that a script does not
    /// fail halfway.
    fn admits_write(&self, operation: &mut Operation<'_>, request: &Request<'_>) -> bool {
        match self.memory_check {
            _ if self.has_written => true,
            MemoryCheck::Full => operation.admits(request),
            MemoryCheck::SizeOnly => {
                operation.shard.admits_together(&operation.cx, &[*request], operation.effects)
            }
            MemoryCheck::None => true,
        }
    }

    /// Checks a call's arity, and that both the user and the script may make it. Returns `Err` with an error reply if not.
    #[inline(always)]
    fn check(
        &self,
        spec: &'static CommandSpec,
        args: &[&[u8]],
        host: &dyn TransactionHost,
    ) -> Result<(), Reply> {
        ensure(
            spec.check_arity(args.len()).is_ok(),
            "ERR Wrong number of args calling Redis command from script",
        )?;
        if self.caller.has_restricted_calls {
            host.authorize(self.command.id, &ScriptCall { spec, args })?;
        }
        // As in Redis, a read-only script may not publish either.
        let affects_others = spec.flags.contains(Flag::Write) || keyless::publishes(spec.id);
        ensure(
            self.may_write || !affects_others,
            "ERR Write commands are not allowed from read-only scripts.",
        )
    }

    /// Checks a command that the script has called, and executes it unless the script has to pause for it. Returns `Err` with an
    /// error reply if the command was rejected.
    fn execute(
        &mut self,
        operation: &mut Operation<'_>,
        args: &[&[u8]],
        reply: &mut CallReply<'_>,
        is_long_call: bool,
        host: &dyn TransactionHost,
    ) -> Result<Dispatch, Reply> {
        let spec = reply.spec;
        let writes = spec.flags.contains(Flag::Write);
        self.check(spec, args, host)?;
        if let Some(reason) = self.read_only.filter(|_| writes) {
            return Err(Reply::error(reason.error_text()));
        }

        // Each call gets its own seed, so that two SPOPs in one script draw independently.
        operation.cx.rng = mix64(operation.cx.rng);
        if !Shard::executes(spec.id) {
            if !keyless::executes(spec.id) {
                ensure(!spec.flags.contains(Flag::Noscript), NOT_ALLOWED)?;
                return Ok(Dispatch::OnNode);
            }
            if KeyspaceCommand::is_on_all_keys(spec.id) && operation.effects.tentative.is_some() {
                return Ok(Dispatch::AcrossSlots);
            }
            self.has_written |= writes;
            let (Ok(result) | Err(result)) =
                operation.execute_keyless(&mut self.caller, spec.id, &to_owned(args));
            operation.effects.has_met_congestion |= keyless::publishes(spec.id)
                && operation.executor.replication.sink().is_some_and(|sink| sink.is_congested());
            reply.set(result);
            return Ok(Dispatch::Executed);
        }

        let only_key = args.get(1).filter(|_| spec.has_one_key());
        let known_hash = only_key.and_then(|key| self.last_key.hash_of(key));
        let request = match known_hash {
            Some(hash) => Request { command: spec, args, owned: &[], hash },
            None => operation.shard.request(spec, args),
        };
        // A key in another slot could belong to another partition, which is not locked.
        if !self.caller.is_colocated && known_hash.is_none() {
            let is_local = request.keys().all(|key| Some(key_slot(key)) == self.slot);
            if let Some(tentative) = &operation.effects.tentative {
                let foreign = &tentative.foreign_locks;
                let is_locked = || request.keys().any(|key| foreign.overlaps(&LockTarget::key_of(spec, key)));
                if !is_local
                    || ensure_patterns_in_slot(spec.id, args).is_err()
                    || !foreign.is_empty() && is_locked()
                {
                    return Ok(Dispatch::AcrossSlots);
                }
            }
            if !is_local {
                host.observe(TransactionEvent::CrossSlot(self.command.id));
                return Err(Reply::error(CROSS_SLOT));
            }
        }
        if let (Some(key), None) = (only_key, known_hash) {
            self.last_key = LastKey::new(key, request.hash);
        }
        if !is_long_call && operation.runs_long(self.caller.database, &request) {
            return Ok(Dispatch::Long);
        }
        if writes {
            operation.write_limit_error().filter(|_| self.has_written).map_or(Ok(()), Err)?;
            ensure(self.admits_write(operation, &request), OUT_OF_MEMORY)?;
            ensure(
                !(planted::active(Bug::ScriptRejectedMidway) && operation.cx.pool.over())
                    || operation.admits(&request),
                OUT_OF_MEMORY,
            )?;
            self.has_written = true;
        }
        let execute = |operation: &mut Operation<'_>, request: &Request<'_>| {
            operation.shard.execute_to_sink(&operation.cx, request, operation.effects, reply)
        };
        if let Err(error) = operation.with_hooks(&self.caller, &request, execute) {
            reply.set(error);
        }
        Ok(Dispatch::Executed)
    }
}
