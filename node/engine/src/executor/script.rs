//! A script on a partition: its machine is driven, and what it calls is checked as a client's commands are.

use super::{
    Executor,
    operation::{Operation, borrowed},
    request::{OUT_OF_MEMORY, OwnedCommand},
};
use crate::partitions::{Caller, LongScript};
use bytes::Bytes;
use predis_resp::{CommandId, CommandSpec, Flag, Reply, lookup};
use predis_script::{Flags, Input, Job, Machine, Script};
use predis_shard::{Request, Shard};
use predis_types::{
    PartitionId, Slot, TenantId, key_slot,
    limits::MAX_BULK_BYTES,
    lock, mix64,
    planted::{self, Bug},
};
use std::sync::{Arc, atomic::Ordering::Relaxed};

/// For so long a script keeps its thread and its lock at a time, in microseconds.
const SLICE_US: u64 = 1_000;

/// After so long a script is ended, whatever it has written.
pub const SCRIPT_LIMIT_US: u64 = 30_000_000;

/// So many machines are kept for scripts to come.
const MACHINES: usize = 16;

/// What a command gets in a step that has written or read as much as it may.
pub(super) const TOO_MUCH: &str = "ERR a transaction may write at most 512 MiB, and read 256 MiB";

/// What EVAL or FCALL names.
#[derive(Clone, Debug)]
pub struct Program {
    /// The script, or the library.
    pub script: Arc<Script>,
    /// The function's place in the library.
    pub function: Option<usize>,
    /// What it says of itself.
    pub flags: Option<Flags>,
}

impl Program {
    /// Whether it declares that it writes, and so is rejected as a whole while memory is full.
    pub(super) fn needs_room(&self) -> bool {
        self.flags.is_some_and(|flags| flags.writes() && !flags.allows_oom())
    }
}

/// What is done in a transaction.
pub enum TransactionEvent<'a> {
    /// One of its commands begins.
    Begun(&'a OwnedCommand),
    /// A script has had a command carried out.
    Called {
        /// Which.
        call: &'a OwnedCommand,
        /// Whether it answered an error.
        has_failed: bool,
        /// The time since the script's call before.
        took_us: u64,
    },
    /// A script was refused one.
    Refused(CommandId),
    /// A script got this error, and did not pass it on.
    Caught(&'a str),
}

pub(super) type Observer<'a> = &'a (dyn Fn(TransactionEvent<'_>) + Sync);

pub(super) const NOT_ALLOWED: &str = "ERR This Redis command is not allowed from script";

/// The error of a call that names no command. CLUSTER has none that a script may call.
fn unknown(args: &[Bytes]) -> Reply {
    let is_cluster = args.first().is_some_and(|name| name.eq_ignore_ascii_case(b"CLUSTER"));
    Reply::error(if is_cluster { NOT_ALLOWED } else { "ERR Unknown Redis command called from script" })
}

/// A script that has begun.
pub(super) struct Run<'a> {
    machine: Machine,
    next: Input,
    call: &'a OwnedCommand,
    caller: Caller,
    /// Of the keys that it was given: all that it uses must be there.
    slot: Option<Slot>,
    may_write: bool,
    /// Whether its first write is refused without room.
    needs_room: bool,
    has_written: bool,
    /// The last error of a call, which may yet become its reply.
    error: Option<String>,
    since_us: u64,
    long: Option<Arc<LongScript>>,
    /// A call that is expected to run long. The script has paused, so that the call can run without the lock.
    long_call: Option<predis_script::Step>,
}

impl Executor {
    /// A machine that has run no other tenant's scripts.
    ///
    /// # Errors
    /// As [`Machine::new`].
    pub fn machine(&self, tenant: TenantId) -> Result<Machine, String> {
        let mut idle = lock(&self.machines);
        idle.iter().rposition(|(of, _)| *of == tenant).map_or_else(Machine::new, |at| Ok(idle.remove(at).1))
    }

    /// Keeps a machine that is done.
    pub fn keep(&self, tenant: TenantId, machine: Machine) {
        let mut idle = lock(&self.machines);
        idle.push((tenant, machine));
        if idle.len() > MACHINES {
            idle.remove(0);
        }
    }

    /// Whether a script has kept a partition for so long that others are told BUSY.
    pub fn is_busy(&self, id: PartitionId) -> bool {
        let since_us =
            self.partitions.get(id).and_then(|partition| Some(partition.lock().script.as_ref()?.since_us));
        since_us.is_some_and(|since_us| self.partitions.clock.mono_us() > since_us + self.busy_ms() * 1000)
    }

    /// Whether a script has written and is still running.
    pub fn has_unfinished_writes(&self) -> bool {
        let mut scripts =
            self.partitions.all().iter().filter_map(|partition| partition.lock().script.clone());
        scripts.any(|script| script.has_written.load(Relaxed))
    }

    /// A tenant's scripts that run long here.
    pub fn long_scripts(&self, tenant: TenantId) -> Vec<Arc<LongScript>> {
        self.partitions
            .all()
            .iter()
            .filter_map(|partition| partition.lock().script.clone())
            .filter(|script| script.tenant == tenant)
            .collect()
    }

    /// Kills those of them that have not written: functions, others, or both. How many, how many have written, and how many are of
    /// the other kind.
    pub fn kill_scripts(&self, tenant: TenantId, functions: Option<bool>) -> [u64; 3] {
        let mut counts = [0; 3];
        for partition in self.partitions.all() {
            if let Some(script) = partition.lock().script.as_ref().filter(|script| script.tenant == tenant) {
                if functions == Some(!script.is_function) {
                    counts[2] += 1;
                    continue;
                }
                let has_written = script.has_written.load(Relaxed);
                script.is_killed.store(!has_written, Relaxed);
                counts[usize::from(has_written)] += 1;
            }
        }
        counts
    }
}

impl Operation<'_> {
    /// The error for one more write, once the operation has written all that replicas can get in one message.
    pub(super) fn excess(&self) -> Option<Reply> {
        (self.effects.size_bytes() > MAX_BULK_BYTES).then(|| Reply::error(TOO_MUCH))
    }
}

impl<'a> Run<'a> {
    pub(super) fn begin(
        operation: &mut Operation<'_>,
        caller: Caller,
        call: &'a OwnedCommand,
        program: &Program,
    ) -> Result<Run<'a>, Reply> {
        let Program { script, function, flags } = program.clone();
        let keys = call.spec.keys_of(&call.args).len();
        Ok(Run {
            machine: operation.executor.machine(caller.tenant).map_err(Reply::error)?,
            next: Input::Start(Job::Run {
                script,
                function,
                args: call.args[3..].to_vec(),
                keys,
                seed: operation.cx.rng,
            }),
            call,
            caller,
            slot: (keys > 0).then(|| key_slot(&call.args[3])),
            may_write: call.spec.may_write() && flags.is_none_or(Flags::writes),
            needs_room: flags.is_none() && !operation.effects.has_written(),
            has_written: false,
            error: None,
            since_us: operation.executor.partitions.clock.mono_us(),
            long: None,
            long_call: None,
        })
    }

    /// Whether a write may go ahead. After the first one, every write may.
    fn is_admitted(&self, operation: &mut Operation<'_>, request: &Request<'_>) -> bool {
        match () {
            () if self.has_written => true,
            () if self.needs_room => operation.admits(request),
            () => {
                operation.effects.has_written()
                    || operation.shard.admits_together(&operation.cx, &[*request], operation.effects)
            }
        }
    }

    /// Whether it has to go on without the lock.
    pub(super) fn has_long_call(&self) -> bool {
        self.long_call.is_some()
    }

    /// Goes on until it has its reply, or until a slice has passed since the partition was locked.
    pub(super) fn go_on(
        &mut self,
        operation: &mut Operation<'_>,
        locked_us: u64,
        witness: Observer<'_>,
    ) -> Result<Reply, Arc<LongScript>> {
        if self.long.as_ref().is_some_and(|long| long.is_killed.load(Relaxed)) {
            self.next = Input::Kill("ERR Script killed by user with SCRIPT KILL...");
        } else if locked_us > self.since_us + SCRIPT_LIMIT_US {
            self.next = Input::Kill("ERR a script may run for 30 seconds at most; what it has written stays");
        }
        let mut now_us = locked_us;
        while now_us <= locked_us + SLICE_US {
            let Some(asked) = self.resume(operation) else { break };
            let mut called = None;
            self.next = match asked {
                predis_script::Step::Done(reply) => {
                    let is_caught =
                        |error: &String| !matches!(&reply, Reply::Error(line) if line.starts_with(error));
                    self.error
                        .take()
                        .filter(is_caught)
                        .inspect(|error| witness(TransactionEvent::Caught(error)));
                    return Ok(reply);
                }
                predis_script::Step::Call(args, protocol) => {
                    self.caller.protocol = protocol;
                    let spec = lookup(&args).map_err(|_| unknown(&args));
                    let done = spec.clone().and_then(|spec| self.carry_out(operation, spec, &args));
                    called = spec
                        .ok()
                        .map(|spec| (OwnedCommand { spec, args }, done.as_ref().ok().map(Reply::is_error)));
                    let (Ok(reply) | Err(reply)) = done;
                    if let Reply::Error(line) = &reply {
                        self.error
                            .replace(line.to_string())
                            .inspect(|error| witness(TransactionEvent::Caught(error)));
                    }
                    Input::Reply(reply)
                }
                predis_script::Step::MayCall(args) => Input::Reply(match lookup(&args) {
                    Ok(spec) => Reply::Boolean(spec.role <= self.caller.role),
                    Err(_) => Reply::error("ERR Invalid command passed to redis.acl_check_cmd()"),
                }),
                _ => Input::GoOn,
            };
            let before_us = std::mem::replace(&mut now_us, operation.executor.partitions.clock.mono_us());
            match &called {
                Some((call, Some(has_failed))) => witness(TransactionEvent::Called {
                    call,
                    has_failed: *has_failed,
                    took_us: now_us - before_us,
                }),
                Some((call, None)) => witness(TransactionEvent::Refused(call.spec.id)),
                None => {}
            }
        }
        let long = self.long.get_or_insert_with(|| {
            let (tenant, args) = (self.caller.tenant, self.call.args.clone());
            Arc::new(LongScript {
                tenant,
                args,
                since_us: self.since_us,
                is_function: matches!(self.call.spec.id, CommandId::Fcall | CommandId::FcallRo),
                has_written: false.into(),
                is_killed: false.into(),
            })
        });
        long.has_written.store(self.has_written, Relaxed);
        Err(long.clone())
    }

    /// What the script asks for next; `None` if that is a call for which it has to pause first.
    fn resume(&mut self, operation: &Operation<'_>) -> Option<predis_script::Step> {
        let input = std::mem::replace(&mut self.next, Input::GoOn);
        if let Some(call) = self.long_call.take().filter(|_| !matches!(input, Input::Kill(_))) {
            return Some(call);
        }
        let asked = self.machine.resume(input);
        if let predis_script::Step::Call(args, _) = &asked
            && let Ok(spec) = lookup(args)
            && spec.check_arity(args.len()).is_ok()
            && operation.shard.runs_long(operation.cx.tenant, &operation.shard.request(spec, &borrowed(args)))
        {
            self.long_call = Some(asked);
            return None;
        }
        Some(asked)
    }

    pub(super) fn end(self, executor: &Executor) {
        executor.keep(self.caller.tenant, self.machine);
    }

    fn carry_out(
        &mut self,
        operation: &mut Operation<'_>,
        spec: &'static CommandSpec,
        args: &[Bytes],
    ) -> Result<Reply, Reply> {
        let ensure = |holds: bool, rule: &'static str| holds.then_some(()).ok_or(Reply::error(rule));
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
        let affects_others = writes || matches!(spec.id, CommandId::Publish | CommandId::Spublish);
        ensure(
            self.may_write || !affects_others,
            "ERR Write commands are not allowed from read-only scripts.",
        )?;
        operation.cx.rng = mix64(operation.cx.rng);
        if !Shard::executes(spec.id) {
            self.has_written |= writes;
            return operation.keyless(&mut self.caller, spec.id, args).or_else(Ok);
        }
        let args = borrowed(args);
        let request = operation.shard.request(spec, &args);
        let is_local = self.caller.is_colocated || request.keys().all(|key| Some(key_slot(key)) == self.slot);
        ensure(
            is_local,
            "ERR Script attempted to access keys that do not hash to the same slot as its KEYS",
        )?;
        if writes {
            operation.excess().filter(|_| self.has_written).map_or(Ok(()), Err)?;
            ensure(self.is_admitted(operation, &request), OUT_OF_MEMORY)?;
            ensure(
                !(planted::active(Bug::ScriptRejectedMidway) && operation.cx.pool.over())
                    || operation.admits(&request),
                OUT_OF_MEMORY,
            )?;
            self.has_written = true;
        }
        Ok(spec.shape(args.len(), operation.execute_to_value(&self.caller, &request), self.caller.protocol))
    }
}
