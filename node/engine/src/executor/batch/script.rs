//! Scripts as commands of a batch. Nearly all finish within their first time slice, like any other command on keys. One that
//! pauses leaves the batch, and takes its unfinished operation along.

use super::{Batch, MAX_BATCH_WORK, Outcome, SuspendGuard};
use crate::{
    executor::{
        Executor, KeyCommand, Rejection, ReplyBarrier, ReplyBuffer,
        operation::Operation,
        script::{
            Escalation, PausedScript, Progress, TIME_SLICE_US, TransactionHost, counts_as_write,
            may_leave_slot,
        },
    },
    partitions::{Caller, LockScope, Timestamp},
    replication::{EffectBuffer, EffectForms},
};
use predis_resp::Reply;
use predis_script::Program;
use predis_types::PartitionId;

/// A script that has paused in a batch. Its partition stays reserved until it is passed to [`Executor::finish_script`] or
/// [`Executor::abandon_script`].
#[must_use]
pub struct SuspendedScript {
    script: Box<PausedScript>,
    partition: PartitionId,
    writes: bool,
    /// The total size of the command's arguments.
    size_bytes: usize,
    caller: Caller,
    is_quorum: bool,
    /// The time of the batch. It stands still for the whole script, so that no key expires in the middle.
    now: Timestamp,
    effects: EffectBuffer,
}

/// The end of a script.
struct Finished {
    reply: Reply,
    /// When the script last read the clock, in microseconds of the node's monotonic clock.
    at_us: u64,
}

/// Converts a script's progress to the outcome of its operation. A script that has paused is stored in `paused`.
fn outcome_of(
    progress: Progress,
    operation: &mut Operation<'_>,
    paused: &mut Option<Box<PausedScript>>,
) -> Outcome<Finished> {
    match progress {
        Progress::Done { reply, at_us } => {
            operation.commit();
            Outcome::Done(Ok(Finished { reply, at_us }))
        }
        Progress::Paused(script) => Outcome::Paused(paused.insert(script).shared.clone()),
    }
}

impl Batch<'_> {
    /// Returns true if a script of this batch's client may use keys outside its slot.
    pub fn script_may_leave_slot(&self, host: &dyn TransactionHost) -> bool {
        may_leave_slot(&self.caller, host)
    }

    /// Executes a command of the EVAL or FCALL family, whose number of keys has been checked, and appends its reply. If the script
    /// pauses instead, it is returned, and the batch must be finished.
    ///
    /// # Errors
    /// See [`Rejection`]. Nothing is appended then.
    pub fn execute_script(
        &mut self,
        command: &KeyCommand<'_>,
        program: Program,
        host: &dyn TransactionHost,
        replies: &mut ReplyBuffer,
    ) -> Result<Option<SuspendedScript>, Rejection> {
        let caller = Caller { tracked_reader: command.tracked_reader, ..self.caller };
        let partition = command.partition;
        let read_only = self.executor.partitions.read_only_reason(&self.caller);
        let writes = command.request.command.may_write() && counts_as_write(&program, read_only);
        let mut paused = None;
        let start = |operation: &mut Operation<'_>| {
            if !operation.admits_program(&program) {
                return Outcome::Done(Err(Rejection::OutOfMemory));
            }
            outcome_of(
                operation.start_script(caller, &command.request, program, read_only, None, host),
                operation,
                &mut paused,
            )
        };
        let is_tentative = self.script_may_leave_slot(host);
        if is_tentative {
            self.effects.tentative = Some(Box::default());
        }
        let scope = || command.scope().for_script(is_tentative);
        let result = self.run_resumable(partition, writes, scope, start, || command.size_bytes());
        if let Some(script) = paused {
            self.paused = None;
            return Ok(Some(SuspendedScript {
                script,
                partition,
                writes,
                size_bytes: command.size_bytes(),
                caller,
                is_quorum: self.is_quorum,
                now: self.now,
                effects: std::mem::replace(&mut self.effects, EffectBuffer::new(EffectForms::default())),
            }));
        }
        let Finished { reply, at_us } = result.inspect_err(|_| self.effects.tentative = None)?;
        replies.push(&reply, caller.protocol);
        // Time in Lua does not count towards `MAX_BATCH_WORK`, so the batch also ends once it has run for one time slice.
        if at_us > self.now.mono_us + TIME_SLICE_US {
            self.effects.elements_visited += MAX_BATCH_WORK + 1;
        }
        Ok(None)
    }
}

impl Executor {
    /// Runs a suspended script to its end, and appends its reply. `barrier` is that of the batch in which the script began. It
    /// must not have been awaited yet, and afterwards covers this reply too.
    ///
    /// # Errors
    /// See [`Rejection`]. Nothing is appended then.
    pub async fn finish_script(
        &self,
        suspended: SuspendedScript,
        host: &dyn TransactionHost,
        barrier: &mut ReplyBarrier,
        replies: &mut ReplyBuffer,
    ) -> Result<(), Rejection> {
        let SuspendedScript { partition, writes, size_bytes, caller, .. } = suspended;
        let (mut guard, mut script) = self.resume_batch(suspended);
        let batch = &mut guard.batch;
        batch.barrier = std::mem::take(barrier);
        let result = loop {
            if script.leaves_slot() {
                let unit = Escalation { commands: vec![script.command()], watched: Vec::new(), caller };
                let replies = Box::pin(self.escalate(batch, partition, *script, unit, host)).await;
                break replies
                    .and_then(|replies| replies.into_iter().flatten().next().ok_or(Rejection::Interrupted));
            }
            script.wait(self, host).await;
            let is_unlocked = script.has_long_call();
            let mut paused = None;
            let resume = |operation: &mut Operation<'_>| {
                outcome_of(
                    script.resume(operation, self.partitions.clock.mono_us(), host),
                    operation,
                    &mut paused,
                )
            };
            let result = if is_unlocked {
                batch.run_unlocked(partition, writes, LockScope::nothing, resume, || size_bytes)
            } else {
                batch.run_resumable(partition, writes, LockScope::nothing, resume, || size_bytes)
            };
            // A script that pauses after its partition was lost during a long call is dropped.
            match paused.filter(|_| batch.is_paused()) {
                Some(paused) => script = paused,
                None => break result.map(|finished| finished.reply),
            }
        };
        *barrier = batch.finish();
        result.map(|reply| replies.push(&reply, caller.protocol))
    }

    /// Ends a suspended script without running it further, and releases its partition. What it has written stays.
    pub fn abandon_script(&self, suspended: SuspendedScript) {
        drop(self.resume_batch(suspended));
    }

    /// Returns a batch that is in the middle of the script's operation, and the script.
    fn resume_batch(&self, suspended: SuspendedScript) -> (SuspendGuard<'_>, Box<PausedScript>) {
        let SuspendedScript { script, partition, caller, is_quorum, now, effects, .. } = suspended;
        let mut batch = self.batch(caller, now.mono_us);
        batch.is_quorum = is_quorum;
        batch.now = now;
        batch.effects = effects;
        batch.paused = Some(script.shared.clone());
        (SuspendGuard { batch, partition }, script)
    }
}
