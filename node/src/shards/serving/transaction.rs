//! Commands and scripts that are carried out as one step: nobody sees some of them done and others not.
//!
//! A step that runs a script lets go of its thread and its lock every millisecond, and keeps the partition meanwhile. One
//! that is expected to run long does so without the lock. Memory is checked once, before the first write.

use super::{
    asked::{Call, Refused, Replied, Version},
    gaps::Gaps,
    rests::Withheld,
    script::{Deed, Program, Run, TOO_MUCH, Witness},
    serve::Serving,
    step::{Step, borrowed},
    turn::Occupying,
};
use crate::shards::partitions::{Caller, LongScript};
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
pub struct Task<'a> {
    /// The command.
    pub call: &'a Call,
    /// What it runs, or the error that it gets for naming nothing, if it runs a script.
    pub program: Option<Result<Program, Reply>>,
}

/// Commands that are carried out as one.
pub struct Transaction<'a> {
    /// Where all their keys are.
    pub partition: PartitionId,
    /// Keys, as they are stored, that must not have changed since the version at which each was watched.
    pub watched: &'a [(Bytes, Version)],
    /// The commands.
    pub tasks: &'a [Task<'a>],
    /// Hears what is done, while the partition is locked.
    pub witness: Witness<'a>,
}

/// How far a transaction is.
struct Progress<'a> {
    transaction: &'a Transaction<'a>,
    caller: Caller,
    replied: Replied,
    gaps: Gaps,
    /// Where the reply of each task begins that has begun.
    starts: Vec<usize>,
    run: Option<Run<'a>>,
    /// Whether its commands together are expected to run long.
    runs_long: bool,
}

impl Serving {
    /// Why a command that is kept for a transaction would be refused here now, if that is for want of room or for a script.
    pub fn foreseen(
        &self,
        caller: Caller,
        id: PartitionId,
        spec: &'static predis_resp::CommandSpec,
        args: &[&[u8]],
    ) -> Option<Refused> {
        let mut turn = self.turn(caller, self.partitions.clock.mono_us());
        match turn.serve(id, false, |step| Ok(step.admits(&step.shard.request(spec, args))), || 0) {
            Ok(admits) => (!admits).then_some(Refused::NoRoom),
            Err(_) => self.is_busy(id).then_some(Refused::Busy),
        }
    }

    /// Carries out commands as one: their replies, and where each begins. `None`, and nothing is done, if a watched key has changed.
    ///
    /// # Errors
    /// See [`Refused`].
    pub async fn transact(
        &self,
        caller: Caller,
        transaction: &Transaction<'_>,
    ) -> Result<Option<(Replied, Vec<usize>)>, Refused> {
        let &Transaction { partition, tasks, .. } = transaction;
        let writes = tasks.iter().any(|task| task.call.spec.may_write());
        let size_bytes = || tasks.iter().flat_map(|task| &task.call.args).map(Bytes::len).sum();
        let mut progress = Progress {
            transaction,
            caller,
            replied: Replied::default(),
            gaps: Gaps::default(),
            starts: Vec::new(),
            run: None,
            runs_long: false,
        };
        let since_us = self.partitions.clock.mono_us();
        let mut occupying = Occupying { turn: self.turn(caller, since_us), partition };
        let turn = &mut occupying.turn;
        let is_done = loop {
            let is_unlocked = progress.runs_long || progress.run.as_ref().is_some_and(Run::has_long_call);
            let go_on = |step: &mut Step<'_>| progress.go_on(step);
            let done = if is_unlocked {
                turn.serve_unlocked(partition, writes, go_on, size_bytes)
            } else {
                turn.serve_on(partition, writes, go_on, size_bytes)
            };
            match done {
                _ if turn.paused.is_some() => tokio::task::yield_now().await,
                Err(Refused::WouldBlock) if caller.may_block => {}
                Err(Refused::Held) => {
                    self.let_go(partition, since_us).await?;
                    *turn = self.turn(caller, self.partitions.clock.mono_us());
                }
                done => break done?,
            }
        };
        let rests = turn.end();
        let refusal = rests.refusal();
        let Progress { mut replied, gaps, starts, .. } = progress;
        let may_tell = self.withheld(rests).await.0 == Withheld::Nothing
            && self.fill(gaps, (&mut replied.bytes, &mut replied.long)).await;
        may_tell.then(|| is_done.then_some((replied, starts))).ok_or(refusal)
    }
}

impl Progress<'_> {
    /// Whether it is carried out, and the script in which it pauses.
    fn go_on(&mut self, step: &mut Step<'_>) -> (Result<bool, Refused>, Option<Arc<LongScript>>) {
        let begun = if self.starts.is_empty() { self.begin(step) } else { Ok(true) };
        (begun, if begun == Ok(true) { self.carry_on(step).err() } else { None })
    }

    fn begin(&mut self, step: &mut Step<'_>) -> Result<bool, Refused> {
        let commands = self.transaction.tasks.iter().filter(|task| task.program.is_none());
        let commands: Vec<_> = commands.map(|task| (task.call.spec, borrowed(&task.call.args))).collect();
        let requests: Vec<Request<'_>> =
            commands.iter().map(|(spec, args)| step.shard.request(spec, args)).collect();
        if !self.runs_long
            && requests.iter().map(|request| step.shard.estimate(step.cx.tenant, request)).sum::<usize>()
                >= LONG_WORK
        {
            self.runs_long = true;
            return Err(Refused::WouldBlock);
        }
        if self.transaction.tasks.iter().any(|task| task.program.is_some()) {
            // A replica may come while it pauses.
            step.ledger.draft.get_or_insert_default();
        }
        let is_unchanged = |(key, version): &(Bytes, Version)| {
            version.epoch == step.epoch && step.shard.is_unchanged(&step.cx, key, version.number, step.ledger)
                || planted::active(Bug::WatchIgnored)
        };
        if !self.transaction.watched.iter().all(is_unchanged) {
            return Ok(false);
        }
        let programs = self.transaction.tasks.iter().filter_map(|task| task.program.as_ref()?.as_ref().ok());
        let is_admitted = requests.iter().all(|request| step.admits(request))
            && step.shard.admits_together(&step.cx, &requests, step.ledger)
            && !(programs.into_iter().any(Program::needs_room)
                && step.serving.memory.is_full(step.cx.tenant));
        is_admitted.then_some(true).ok_or(Refused::NoRoom)
    }

    fn carry_on(&mut self, step: &mut Step<'_>) -> Result<(), Arc<LongScript>> {
        let locked_us = step.serving.partitions.clock.mono_us();
        loop {
            let Replied { bytes, long } = &mut self.replied;
            if let Some(run) = &mut self.run {
                run.go_on(step, locked_us, self.transaction.witness)?.encode(self.caller.protocol, bytes);
                self.run.take().into_iter().for_each(|run| run.end(step.serving));
            }
            let Some(Task { call, program }) = self.transaction.tasks.get(self.starts.len()) else {
                return Ok(());
            };
            self.starts.push(bytes.len());
            (self.transaction.witness)(Deed::Begun(call));
            step.cx.rng = mix64(step.cx.rng);
            let excess = step.excess().filter(|_| call.spec.may_write() && !step.ledger.is_empty());
            let reply = match program {
                _ if bytes.len() > REPLY_BYTES && !call.spec.may_write() => Some(Reply::error(TOO_MUCH)),
                _ if excess.is_some() => excess,
                Some(Ok(program)) => {
                    Run::begin(step, self.caller, call, program).map(|run| self.run = Some(run)).err()
                }
                Some(Err(error)) => Some(error.clone()),
                None if Shard::executes(call.spec.id) => {
                    let args = borrowed(&call.args);
                    let request = Request { owned: &call.args, ..step.shard.request(call.spec, &args) };
                    step.answer(&self.caller, &request, (bytes, long, &mut self.gaps));
                    None
                }
                None => Some(
                    step.keyless(&mut self.caller, call.spec.id, &call.args).unwrap_or_else(|error| error),
                ),
            };
            reply.iter().for_each(|reply| reply.encode(self.caller.protocol, bytes));
        }
    }
}
