//! Runs a Lua script on a partition. This module drives the script's VM, and checks the commands that the script calls in the
//! same way as a client's commands.
//!
//! Commands about the node, such as INFO, may lock any partition. A script therefore pauses before such a call, and the
//! server executes it while the partition is reserved but not locked.

use super::{
    Executor, keyless,
    operation::{Operation, borrowed},
    request::{OUT_OF_MEMORY, OwnedCommand},
};
use crate::partitions::{Caller, LongScript};
use bytes::Bytes;
use predis_resp::{CommandId, CommandSpec, Flag, Reply, lookup};
use predis_script::{Flags, Input, Job, Machine, Script, SharedJsonSettings, Step};
use predis_shard::{Request, Shard};
use predis_types::{
    PartitionId, Slot, TenantId, key_slot,
    limits::MAX_BULK_BYTES,
    lock, mix64,
    planted::{self, Bug},
};
use std::{
    pin::Pin,
    sync::{Arc, atomic::Ordering::Relaxed},
};

/// How long a script keeps its thread and the partition's lock before it pauses, in microseconds.
const TIME_SLICE_US: u64 = 1_000;

/// A script is terminated after this time, in microseconds, even if it has written.
pub const SCRIPT_LIMIT_US: u64 = 30_000_000;

/// The maximum number of idle VMs that are kept for reuse.
const MAX_IDLE_VMS: usize = 16;

/// The error for a command in a transaction or script that has reached its limit on writes or reads.
pub(super) const SIZE_LIMIT_EXCEEDED: &str = "ERR a transaction may write at most 512 MiB, and read 256 MiB";

/// The error for a command that scripts may not call.
pub(super) const NOT_ALLOWED: &str = "ERR This Redis command is not allowed from script";

/// The error for a key outside the slot of a script's declared keys.
const CROSS_SLOT: &str = "ERR Script attempted to access keys that do not hash to the same slot as its KEYS. \
                          Give the keys a common {tag} prefix, or use a colocated tenant.";

/// Executes a command about the node, such as INFO, for the client that runs a script. No lock is held meanwhile, but the
/// script's partition stays reserved, so the command must not wait until that partition is served.
type NodeCommandHandler =
    Arc<dyn Fn(OwnedCommand) -> Pin<Box<dyn Future<Output = Reply> + Send>> + Send + Sync>;

/// The script or function that an EVAL or FCALL command runs, and what it needs from the server.
#[derive(Clone)]
pub struct Program {
    /// The script, or the library that contains the function.
    pub script: Arc<Script>,
    /// The index of the function in the library, or `None` for a script.
    pub function: Option<usize>,
    /// The flags that the script or function declares, or `None` for a script without a `#!` line.
    pub flags: Option<Flags>,
    /// The settings of `cjson`, which the program inherits from the tenant's earlier programs and may change.
    pub json_settings: SharedJsonSettings,
    /// Executes the commands that the program calls and the engine does not know.
    pub execute_on_node: NodeCommandHandler,
}

impl Program {
    /// Returns true if the program declares flags, but neither `no-writes` nor `allow-oom`. Such a program is rejected before
    /// it starts if memory is full.
    pub(super) fn needs_free_memory(&self) -> bool {
        self.flags.is_some_and(|flags| flags.writes() && !flags.allows_oom())
    }
}

/// An event during a transaction or script, reported for MONITOR and statistics.
pub enum TransactionEvent<'a> {
    /// One of the transaction's commands is about to be executed.
    CommandStarted(&'a OwnedCommand),
    /// A command that a script called has been executed.
    CallExecuted {
        /// The command and its arguments.
        call: &'a OwnedCommand,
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

/// The callback that receives a transaction's events.
pub(super) type Observer<'a> = &'a (dyn Fn(TransactionEvent<'_>) + Sync);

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

/// Returns the error for a call that matches no command. Scripts may not call any subcommand of CLUSTER, even an unknown one.
fn unknown_command_error(args: &[Bytes]) -> Reply {
    let is_cluster = args.first().is_some_and(|name| name.eq_ignore_ascii_case(b"CLUSTER"));
    Reply::error(if is_cluster { NOT_ALLOWED } else { "ERR Unknown Redis command called from script" })
}

/// How a call that has passed its checks is executed.
enum Dispatch {
    /// The engine has executed it, with this reply.
    Executed(Reply),
    /// The server has to execute it.
    OnNode,
}

/// A call for which a script has paused.
enum PendingCall {
    /// The call is expected to run long, so it runs without the lock.
    Long(Step),
    /// The server executes the call during the pause.
    OnNode(OwnedCommand),
}

/// A script that has started and not yet finished.
pub(super) struct RunningScript<'a> {
    vm: Machine,
    /// The input with which the VM is resumed next.
    next_input: Input,
    /// The EVAL or FCALL command that started the script.
    command: &'a OwnedCommand,
    caller: Caller,
    /// The slot of the declared keys. Unless the tenant is colocated, every key that the script uses must be in this slot.
    slot: Option<Slot>,
    /// False for the read-only variants of EVAL and FCALL, and for a program with the `no-writes` flag.
    may_write: bool,
    /// Whether the script's first write is rejected if memory is full.
    first_write_needs_memory: bool,
    has_written: bool,
    /// The latest error that a call returned. It is not reported as caught yet, because it may become the script's reply.
    last_error: Option<String>,
    /// When the script started, in microseconds of the node's monotonic clock.
    started_us: u64,
    /// The state that is shared with other clients for BUSY and SCRIPT KILL. It is created when the script first pauses.
    shared: Option<Arc<LongScript>>,
    pending_call: Option<PendingCall>,
    execute_on_node: NodeCommandHandler,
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

    /// Returns true if any script has written and is still running.
    pub fn has_unfinished_writes(&self) -> bool {
        let mut scripts =
            self.partitions.all().iter().filter_map(|partition| partition.lock().script.clone());
        scripts.any(|script| script.has_written.load(Relaxed))
    }

    /// Returns the tenant's scripts on this node that have paused at least once and are still running.
    pub fn long_scripts(&self, tenant: TenantId) -> Vec<Arc<LongScript>> {
        self.partitions
            .all()
            .iter()
            .filter_map(|partition| partition.lock().script.clone())
            .filter(|script| script.tenant == tenant)
            .collect()
    }

    /// Asks the tenant's long-running scripts to stop, except those that have written.
    ///
    /// `functions` selects the kind: `Some(true)` kills only functions, `Some(false)` only EVAL scripts, and `None` both.
    pub fn kill_scripts(&self, tenant: TenantId, functions: Option<bool>) -> KillCounts {
        let mut counts = KillCounts::default();
        for partition in self.partitions.all() {
            if let Some(script) = partition.lock().script.as_ref().filter(|script| script.tenant == tenant) {
                if functions == Some(!script.is_function) {
                    counts.of_other_kind += 1;
                    continue;
                }
                let has_written = script.has_written.load(Relaxed);
                script.is_killed.store(!has_written, Relaxed);
                if has_written {
                    counts.unkillable += 1;
                } else {
                    counts.killed += 1;
                }
            }
        }
        counts
    }
}

impl Operation<'_> {
    /// Returns the error for a further write if the operation has already written as much as one replication message can hold.
    pub(super) fn write_limit_error(&self) -> Option<Reply> {
        (self.effects.size_bytes() > MAX_BULK_BYTES).then(|| Reply::error(SIZE_LIMIT_EXCEEDED))
    }
}

impl<'a> RunningScript<'a> {
    /// Prepares a VM to run `program` with the keys and arguments of `command`. Returns an error reply if no VM can be created.
    pub(super) fn start(
        operation: &mut Operation<'_>,
        caller: Caller,
        command: &'a OwnedCommand,
        program: &Program,
    ) -> Result<RunningScript<'a>, Reply> {
        let Program { script, function, flags, json_settings, execute_on_node } = program.clone();
        // The keys and arguments follow the command's name, the script and the number of keys.
        let keys = command.spec.keys_of(&command.args).len();
        Ok(RunningScript {
            vm: operation.executor.acquire_vm(caller.tenant).map_err(Reply::error)?,
            next_input: Input::Start(Job::Run {
                script,
                function,
                args: command.args[3..].to_vec(),
                keys,
                seed: operation.cx.rng,
                json_settings,
            }),
            command,
            caller,
            slot: (keys > 0).then(|| key_slot(&command.args[3])),
            may_write: command.spec.may_write() && flags.is_none_or(Flags::writes),
            // A program with flags was checked before the transaction began, and a transaction that has written must finish.
            first_write_needs_memory: flags.is_none() && !operation.effects.has_written(),
            has_written: false,
            last_error: None,
            started_us: operation.executor.partitions.clock.mono_us(),
            shared: None,
            pending_call: None,
            execute_on_node,
        })
    }

    /// Returns true if the memory budget allows a write. Every write after the first is allowed, so that a script does not
    /// fail halfway.
    fn admits_write(&self, operation: &mut Operation<'_>, request: &Request<'_>) -> bool {
        if self.has_written {
            true
        } else if self.first_write_needs_memory {
            operation.admits(request)
        } else {
            operation.effects.has_written()
                || operation.shard.admits_together(&operation.cx, &[*request], operation.effects)
        }
    }

    /// Returns true if the script has paused before a long call, and must be resumed without the partition's lock.
    pub(super) fn has_long_call(&self) -> bool {
        matches!(self.pending_call, Some(PendingCall::Long(_)))
    }

    /// Spends a pause: executes the node command that the script has called, if any, and lets other tasks run. The caller must
    /// not hold a partition's lock.
    pub(super) async fn pause(&mut self, executor: &Executor, observer: Observer<'_>) {
        let is_on_node = |call: &mut PendingCall| matches!(call, PendingCall::OnNode(_));
        if let Some(PendingCall::OnNode(call)) = self.pending_call.take_if(is_on_node) {
            let started_us = executor.partitions.clock.mono_us();
            let reply = (self.execute_on_node)(call.clone()).await;
            observer(TransactionEvent::CallExecuted {
                call: &call,
                has_failed: reply.is_error(),
                took_us: executor.partitions.clock.mono_us() - started_us,
            });
            self.next_input = self.pass_reply(reply, observer);
        }
        tokio::task::yield_now().await;
    }

    /// Returns the input that gives the script the reply to its call.
    fn pass_reply(&mut self, reply: Reply, observer: Observer<'_>) -> Input {
        // The script has continued after the previous error, so it has caught that error.
        if let Reply::Error(line) = &reply
            && let Some(previous) = self.last_error.replace(line.to_string())
        {
            observer(TransactionEvent::ErrorCaught(&previous));
        }
        Input::Reply(reply)
    }

    /// Runs the script until it finishes, and returns its reply. `locked_us` is the time at which the partition was locked.
    ///
    /// Returns `Err` with the script's shared state if the script pauses instead, because its time slice has ended, or its next
    /// call is expected to run long or is for the server. Await [`RunningScript::pause`] before resuming it.
    pub(super) fn resume(
        &mut self,
        operation: &mut Operation<'_>,
        locked_us: u64,
        observer: Observer<'_>,
    ) -> Result<Reply, Arc<LongScript>> {
        if self.shared.as_ref().is_some_and(|shared| shared.is_killed.load(Relaxed)) {
            self.next_input = Input::Kill("ERR Script killed by user with SCRIPT KILL...");
        } else if locked_us > self.started_us + SCRIPT_LIMIT_US {
            self.next_input =
                Input::Kill("ERR a script may run for 30 seconds at most; what it has written stays");
        }

        let mut now_us = locked_us;
        while now_us <= locked_us + TIME_SLICE_US {
            let Some(step) = self.next_step(operation) else { break };
            // The command that was called, if any, and whether it failed. The latter is `None` if the command was rejected.
            let mut called = None;
            self.next_input = match step {
                Step::Done(reply) => {
                    // An error that the script returns is counted as its reply, so it must not be counted as caught too.
                    let is_caught =
                        |error: &String| !matches!(&reply, Reply::Error(line) if line.starts_with(error));
                    if let Some(error) = self.last_error.take().filter(is_caught) {
                        observer(TransactionEvent::ErrorCaught(&error));
                    }
                    return Ok(reply);
                }
                Step::Call(args, protocol) => {
                    self.caller.protocol = protocol;
                    let reply = match lookup(&args) {
                        Ok(spec) => {
                            let call = OwnedCommand { spec, args };
                            let (has_failed, reply) =
                                match self.execute_call(operation, spec, &call.args, observer) {
                                    Ok(Dispatch::Executed(reply)) => (Some(reply.is_error()), reply),
                                    Ok(Dispatch::OnNode) => {
                                        self.pending_call = Some(PendingCall::OnNode(call));
                                        break;
                                    }
                                    Err(rejection) => (None, rejection),
                                };
                            called = Some((call, has_failed));
                            reply
                        }
                        Err(_) => unknown_command_error(&args),
                    };
                    self.pass_reply(reply, observer)
                }
                Step::MayCall(args) => Input::Reply(match lookup(&args) {
                    Ok(spec) => Reply::Boolean(spec.role <= self.caller.role),
                    Err(_) => Reply::error("ERR Invalid command passed to redis.acl_check_cmd()"),
                }),
                Step::Clock => Input::Reply(Reply::Double(now_us as f64 / 1e6)),
                _ => Input::GoOn,
            };
            // One reading of the clock both times the call and checks the time slice.
            let before_us = std::mem::replace(&mut now_us, operation.executor.partitions.clock.mono_us());
            match &called {
                Some((call, Some(has_failed))) => observer(TransactionEvent::CallExecuted {
                    call,
                    has_failed: *has_failed,
                    took_us: now_us - before_us,
                }),
                Some((call, None)) => observer(TransactionEvent::CallRejected(call.spec.id)),
                None => {}
            }
        }

        // While the script is paused, other clients need to see how long it has run and whether it can still be killed.
        let shared = self.shared.get_or_insert_with(|| {
            Arc::new(LongScript {
                tenant: self.caller.tenant,
                args: self.command.args.clone(),
                since_us: self.started_us,
                is_function: matches!(self.command.spec.id, CommandId::Fcall | CommandId::FcallRo),
                has_written: false.into(),
                is_killed: false.into(),
            })
        });
        shared.has_written.store(self.has_written, Relaxed);
        Err(shared.clone())
    }

    /// Runs the VM until it makes its next request. Returns `None` if that is a long call, which is saved until the script is
    /// resumed without the lock.
    fn next_step(&mut self, operation: &Operation<'_>) -> Option<Step> {
        let input = std::mem::replace(&mut self.next_input, Input::GoOn);
        // A saved call is discarded if the script was killed during the pause.
        if let Some(PendingCall::Long(call)) = self.pending_call.take()
            && !matches!(input, Input::Kill(_))
        {
            return Some(call);
        }
        let step = self.vm.resume(input);
        if let Step::Call(args, _) = &step
            && let Ok(spec) = lookup(args)
            && spec.check_arity(args.len()).is_ok()
            && operation.shard.runs_long(operation.cx.tenant, &operation.shard.request(spec, &borrowed(args)))
        {
            self.pending_call = Some(PendingCall::Long(step));
            return None;
        }
        Some(step)
    }

    /// Returns the VM of a finished script to the pool.
    pub(super) fn finish(self, executor: &Executor) {
        executor.release_vm(self.caller.tenant, self.vm);
    }

    /// Checks a command that the script has called, and executes it unless the server has to. Returns `Err` with an error
    /// reply if the command was rejected.
    fn execute_call(
        &mut self,
        operation: &mut Operation<'_>,
        spec: &'static CommandSpec,
        args: &[Bytes],
        observer: Observer<'_>,
    ) -> Result<Dispatch, Reply> {
        let ensure =
            |condition: bool, error: &'static str| condition.then_some(()).ok_or(Reply::error(error));
        let writes = spec.flags.contains(Flag::Write);
        ensure(
            spec.check_arity(args.len()).is_ok(),
            "ERR Wrong number of args calling Redis command from script",
        )?;
        if spec.role > self.caller.role {
            return Err(Reply::error(format!(
                "ERR ACL failure in script: the user has no permissions to run the '{}' command",
                spec.name
            )));
        }
        // As in Redis, a read-only script may not publish either.
        let affects_others = writes || matches!(spec.id, CommandId::Publish | CommandId::Spublish);
        ensure(
            self.may_write || !affects_others,
            "ERR Write commands are not allowed from read-only scripts.",
        )?;

        // Each call gets its own seed, so that two SPOPs in one script draw independently.
        operation.cx.rng = mix64(operation.cx.rng);
        if !Shard::executes(spec.id) {
            if !keyless::executes(spec.id) {
                ensure(!spec.flags.contains(Flag::Noscript), NOT_ALLOWED)?;
                return Ok(Dispatch::OnNode);
            }
            self.has_written |= writes;
            let (Ok(reply) | Err(reply)) = operation.execute_keyless(&mut self.caller, spec.id, args);
            return Ok(Dispatch::Executed(reply));
        }

        // A key in another slot could belong to another partition, which is not locked.
        let args = borrowed(args);
        let request = operation.shard.request(spec, &args);
        let is_local = self.caller.is_colocated || request.keys().all(|key| Some(key_slot(key)) == self.slot);
        if !is_local {
            observer(TransactionEvent::CrossSlot(self.command.spec.id));
            return Err(Reply::error(CROSS_SLOT));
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
        let reply = operation.execute_to_value(&self.caller, &request);
        Ok(Dispatch::Executed(spec.shape(args.len(), reply, self.caller.protocol)))
    }
}
