//! Interactive transactions: commands and scripts across slots, whose steps depend on each other's replies.
//!
//! ```text
//! lock the known slots on all nodes -> call -> call -> lock a slot that a script has not declared -> call -> unlock
//! ```
//! | file | job |
//! |---|---|
//! | `coordinator.rs` | the locks on all nodes, and the calls under them |
//! | `link.rs`, `participant.rs` | one node's locks, as the coordinator and as that node see them |
//! | `commands.rs` and its folder | turns a command on any keys into calls on single slots |
//! | `script.rs`, `waiting.rs` | scripts; the wait of a blocking command |
//!
//! An attempt that fails before it has written anything is made again. After a write, nothing is undone.

mod commands;
mod coordinator;
mod link;
pub(crate) mod participant;
mod script;
pub(crate) mod waiting;

use super::{
    Unit,
    coordinator::PARTLY_APPLIED,
    execute::{Outcome, complete_unit, encode_replies},
    locking::{Backoff, Failure},
};
use crate::{
    Server, Session, connection::Connection, error::Error, insight, routing::Location, scripts::ClientHost,
};
use bytes::Bytes;
use coordinator::Coordinator;
use futures_util::FutureExt;
use predis_engine::{
    CoordinatedScript, Escalation, OwnedCommand, TransactionEvent, TransactionHost, WatchVersion,
};
use predis_resp::{CommandId, CommandSpec, Reply};
use predis_types::key_slot;
use std::{io, sync::Arc};
use tokio::time::Instant;

const COMMAND_PARTLY_APPLIED: &str = "AMBIGUOUS A node failed or a lock expired during a command or script across slots: some of its writes may have been executed";

const LOCK_TIMEOUT: &str = "ERR The script or transaction has written, and then could not lock a key that it had not declared. \
                            What it has written stays. Pass all keys of a script in KEYS.";

/// What an interactive transaction executes.
struct Job<'a> {
    commands: &'a [OwnedCommand],
    /// The watched keys, with their database's prefix.
    watched: &'a [(Bytes, WatchVersion)],
    kind: JobKind,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum JobKind {
    /// A command, or a script and what is left of its transaction.
    Commands,
    /// The commands were queued after MULTI, so the memory for all of them is checked first.
    Exec,
    /// A blocking command that has found nothing before.
    BlockedRetry,
}

/// Executes a command or a script whose keys are in several slots, and buffers its reply.
pub(crate) async fn execute_command(connection: &mut Connection, command: OwnedCommand) -> io::Result<()> {
    let spec = command.spec;
    let slot = key_slot(command.keys().next().unwrap_or_default());
    let unit = Unit { commands: vec![command], ..Unit::empty(Location::of_slot(connection, slot)) };
    execute_unit(connection, spec, unit).await
}

/// Executes a unit whose keys may be in any slots, and buffers the reply. `spec` is EXEC or the unit's only command.
pub(super) async fn execute_unit(
    connection: &mut Connection,
    spec: &'static CommandSpec,
    unit: Unit,
) -> io::Result<()> {
    let kind = if spec.id == CommandId::Exec { JobKind::Exec } else { JobKind::Commands };
    let job = Job { commands: &unit.commands, watched: &unit.watched, kind };
    if kind != JobKind::Exec {
        insight::monitor(connection, spec, &unit.commands[0].args);
    }
    let outcome = match run(&connection.server, &connection.session, &job).await {
        Ok(Some(replies)) => {
            Ok(Outcome::Local(encode_replies(&unit.commands, replies, connection.session.protocol())))
        }
        Ok(None) => Ok(Outcome::Instead(Reply::NullArray)),
        Err(error) => Err(error),
    };
    complete_unit(connection, spec, unit, outcome).await
}

/// Executes a blocking command once, without waiting for data. The reply is nil if there is none.
pub(crate) async fn try_blocking(
    server: &Arc<Server>,
    session: &Arc<Session>,
    command: &OwnedCommand,
    has_waited: bool,
) -> Result<Reply, Error> {
    let kind = if has_waited { JobKind::BlockedRetry } else { JobKind::Commands };
    let job = Job { commands: std::slice::from_ref(command), watched: &[], kind };
    let replies = run(server, session, &job).await?;
    Ok(replies.and_then(|mut replies| replies.pop()).unwrap_or(Reply::Null))
}

/// Finishes a script that has left its slot, and the rest of its transaction. Returns one reply for each of their commands.
pub(crate) async fn take_over(
    server: &Arc<Server>,
    session: &Arc<Session>,
    escalation: Escalation,
) -> Vec<Reply> {
    let Escalation { script, commands, caller, slots, locks, may_restart } = escalation;
    let job = Job { commands: &commands, watched: &[], kind: JobKind::Commands };
    let result = match server.proxy.upstream(session) {
        Ok(upstream) => {
            let mut coordinator = Coordinator::new(server, session, &upstream, caller);
            coordinator.adopt(slots, locks);
            coordinator.has_written = script.has_written();
            coordinator.may_restart = may_restart && !script.has_written();
            coordinator.run(&job, Some(script)).await
        }
        Err(error) => Err(error),
    };
    match result {
        Ok(replies) => replies.unwrap_or_default(),
        Err(error) => vec![Reply::from(error); commands.len()],
    }
}

/// Executes a job, and returns its RESP3 replies, or `None` if a watched key has changed.
async fn run(
    server: &Arc<Server>,
    session: &Arc<Session>,
    job: &Job<'_>,
) -> Result<Option<Vec<Reply>>, Error> {
    let upstream = server.proxy.upstream(session)?;
    let mut coordinator = Coordinator::new(server, session, &upstream, session.caller());
    coordinator.ignores_wrong_types = job.kind == JobKind::BlockedRetry;
    coordinator.run(job, None).boxed().await
}

impl Coordinator<'_> {
    /// Makes attempts until one succeeds or fails permanently. `escalated` is the first command's script if that has begun already.
    async fn run(
        mut self,
        job: &Job<'_>,
        mut escalated: Option<CoordinatedScript>,
    ) -> Result<Option<Vec<Reply>>, Error> {
        let database = self.caller.database;
        self.want(job.commands, job.watched);
        let mut backoff = Backoff::new();
        let result = loop {
            let result = self.attempt(job, escalated.take()).await;
            self.unlock().await;
            let failure = match result {
                Err(failure) if self.may_restart => failure,
                result => break result,
            };
            let began = Instant::now();
            // A read may have been what made its node fail, so it is not sent to the next primary.
            let failure = if matches!(failure, Failure::Ambiguous) {
                Failure::Rejected(Error::ClusterDown.to_string())
            } else {
                failure
            };
            if let Err(failure) = backoff.wait(self.server, self.session, failure).await {
                break Err(failure);
            }
            self.usage.lock_wait += began.elapsed();
            self.caller.database = database;
        };
        let result = match result {
            Ok(replies) => Ok(Some(replies)),
            Err(Failure::WatchChanged) => Ok(None),
            Err(failure) => Err(self.error_of(job, failure)),
        };
        self.record_usage(job);
        if let Some((reader, mut keys)) = self.tracked_reads.filter(|(_, keys)| !keys.is_empty()) {
            keys.sort_unstable();
            keys.dedup();
            self.server.context.tracking.invalidate([(reader, keys)].into());
        }
        result
    }

    /// Returns the client's error for a job that has failed permanently.
    fn error_of(&self, job: &Job<'_>, failure: Failure) -> Error {
        let line = match failure {
            Failure::Unavailable(line) | Failure::Rejected(line) if self.may_restart => line,
            _ if self.may_restart => Error::TryAgain.to_string(),
            _ => {
                return Error::Raw(
                    if job.kind == JobKind::Exec { PARTLY_APPLIED } else { COMMAND_PARTLY_APPLIED }
                        .to_owned(),
                );
            }
        };
        if job.kind == JobKind::Exec { Error::Aborted(line) } else { Error::Raw(line) }
    }

    fn record_usage(&self, job: &Job<'_>) {
        let script = job
            .commands
            .iter()
            .find(|command| self.has_run_script && command.spec.runs_script())
            .map(script::name);
        let command = if job.kind == JobKind::Exec { CommandId::Exec } else { job.commands[0].spec.id };
        self.server.stats.cross_slot.record(command, &script.unwrap_or_default(), self.usage);
    }

    /// Locks the slots that are known so far, and executes the commands. Some locks may be held when it returns.
    async fn attempt(
        &mut self,
        job: &Job<'_>,
        escalated: Option<CoordinatedScript>,
    ) -> Result<Vec<Reply>, Failure> {
        let mut replies = Vec::with_capacity(job.commands.len());
        if let Some(script) = escalated {
            let result = self.drive_script(script).await;
            replies.push(self.reply_of(result)?);
        } else {
            self.lock_wanted().await?;
        }
        if job.kind == JobKind::Exec {
            self.check_transaction(job.commands, job.watched).await?;
        }
        let host = ClientHost { server: self.server, session: self.session };
        while let remaining @ [first, ..] = &job.commands[replies.len()..] {
            // Consecutive commands on single slots share a round trip.
            let plain_count =
                remaining.iter().take_while(|command| commands::is_in_one_slot(command)).count();
            if job.kind == JobKind::Exec || !replies.is_empty() {
                let started = &remaining[..plain_count.max(1)];
                started.iter().for_each(|command| host.observe(TransactionEvent::CommandStarted(command)));
            }
            if plain_count > 1 {
                replies.extend(self.lock_and_call(&remaining[..plain_count]).await?);
                continue;
            }
            let result = if first.spec.runs_script() {
                self.run_script(first).await
            } else {
                self.execute(first).await
            };
            replies.push(self.reply_of(result)?);
        }
        Ok(replies)
    }

    /// Converts a lock timeout into the command's error reply. As after any error, the transaction continues.
    fn reply_of(&mut self, result: Result<Reply, Failure>) -> Result<Reply, Failure> {
        if matches!(result, Err(Failure::Contended)) && !self.may_restart {
            self.usage.lock_failures += 1;
            return Ok(Reply::error(LOCK_TIMEOUT));
        }
        result
    }
}
