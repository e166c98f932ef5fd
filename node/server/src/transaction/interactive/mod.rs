//! Interactive transactions: commands and scripts across slots, whose steps depend on each other's replies.
//!
//! ```text
//! lock the known keys on all nodes -> call -> call -> lock a key that a script has not declared -> call -> unlock
//! ```
//! | file | job |
//! |---|---|
//! | `locks.rs`, `calls.rs` | which keys are locked when, and the calls under those locks |
//! | `commands.rs` and its folder | turns a command on any keys into calls on single slots |
//! | `script.rs`, `deletes.rs`, `waiting.rs` | scripts; their deletions by a pattern; the wait of a blocking command |
//!
//! An attempt that meets a conflict is undone and made again. Only if a node that it has written to fails do its writes stay.

mod calls;
mod commands;
mod deletes;
mod locks;
mod script;
pub(crate) mod waiting;

use super::{
    Unit,
    coordinator::Coordinator,
    execute::{Outcome, complete_unit},
    link::Client,
    locking::{Failure, new_locking},
};
use crate::{
    Server, Session, connection::Connection, error::Error, pipeline::routing::Location,
    proxy::MeasuredCommands, stats::insight,
};
use bytes::Bytes;
use futures_util::FutureExt;
use locks::AttemptLocks;
use predis_engine::{
    Caller, Escalation, LockRequest, LockSet, LockTarget, Outbox, OwnedCommand, Rejection, TransactionEvent,
    TransactionHost, TransactionReplies, WatchVersion,
};
use predis_resp::{CommandId, CommandSpec, Reply};
use predis_types::{PartitionId, key_slot};
use std::{io, pin::pin, sync::Arc};
use tokio::time::Instant;
use waiting::BlockedClient;

/// The error of a script that cannot be undone, because the cluster is being upgraded to [`predis_meta::KEY_LOCKS_VERSION`].
const LOCK_TIMEOUT: &str = "ERR The script or transaction has written, and then could not lock a key that it had not declared. \
                            What it has written stays. Pass all keys of a script in KEYS.";

/// What an interactive transaction executes.
struct Job<'a> {
    commands: &'a [OwnedCommand],
    /// The watched keys, with their database's prefix.
    watched: &'a [(Bytes, WatchVersion)],
    kind: JobKind,
    /// The client, if the job is a try of a blocking command.
    blocked: Option<&'a BlockedClient>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum JobKind {
    /// One command or script.
    Command,
    /// The commands were queued after MULTI, so the memory for all of them is checked first.
    Exec,
}

/// An interactive transaction that is being executed.
struct Interactive<'a> {
    coordinator: Coordinator<'a>,
    /// The client, in the database that is selected now.
    caller: Caller,
    /// Whether the first write is rejected if memory is full. The flags of a script can replace that check.
    first_write_needs_memory: bool,
    /// Whether a script was found and has started. Only then is it counted under its name, which a client chooses freely.
    has_run_script: bool,
    /// Whether a blocked pop is tried again. As in Redis, it then ignores a key that has got another type.
    ignores_wrong_types: bool,
    /// The client's id if it caches what it reads, and the keys that it has read.
    tracked_reads: Option<(u64, Vec<Bytes>)>,
    /// The locks that any attempt has needed.
    wanted: LockRequest,
    locks: AttemptLocks,
    /// What the attempt's scripts have published.
    outbox: Outbox,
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
    let kind = if spec.id == CommandId::Exec { JobKind::Exec } else { JobKind::Command };
    let job = Job { commands: &unit.commands, watched: &unit.watched, kind, blocked: None };
    if kind != JobKind::Exec {
        insight::monitor(connection, spec, &unit.commands[0].args);
    }
    let mut measured = MeasuredCommands::new(connection, &unit.commands);
    let Connection { server, session, .. } = &*connection;
    let outcome = match measured.send(pin!(run(server, session, session.caller(), &job))).await {
        Ok(Some(replies)) => {
            measured.finish(&replies);
            Ok(Outcome::Local(TransactionReplies::encode(&unit.commands, replies, session.protocol())))
        }
        Ok(None) => Ok(Outcome::Instead(Reply::NullArray)),
        Err(error) => Err(error),
    };
    complete_unit(connection, spec, unit, outcome).await
}

/// Executes a blocking command once, without waiting for data. The reply is nil if there is none, or if the client has
/// stopped waiting.
pub(crate) async fn try_blocking(
    server: &Arc<Server>,
    session: &Arc<Session>,
    command: &OwnedCommand,
    client: &BlockedClient,
) -> Result<Reply, Error> {
    let commands = std::slice::from_ref(command);
    let job = Job { commands, watched: &[], kind: JobKind::Command, blocked: Some(client) };
    let replies = run(server, session, session.caller(), &job).await?;
    Ok(replies.and_then(|mut replies| replies.pop()).unwrap_or(Reply::Null))
}

/// Executes a script that has left its slot, or its transaction. Returns one reply for each command, or `None` if a watched key
/// has changed.
pub(crate) async fn take_over(
    server: &Arc<Server>,
    session: &Arc<Session>,
    escalation: Escalation,
) -> Result<Option<Vec<Reply>>, Rejection> {
    let Escalation { commands, watched, caller } = escalation;
    let kind = if commands.len() > 1 || !watched.is_empty() { JobKind::Exec } else { JobKind::Command };
    let job = Job { commands: &commands, watched: &watched, kind, blocked: None };
    match run(server, session, caller, &job).await {
        Ok(replies) => Ok(replies),
        Err(Error::WouldBlock) => Err(Rejection::WouldBlock),
        Err(Error::TryAgain) => Err(Rejection::TryAgain),
        Err(error) => Ok(Some(vec![Reply::from(error); commands.len()])),
    }
}

/// Executes a job, and returns its RESP3 replies, or `None` if a watched key has changed or a blocked client has stopped waiting.
async fn run(
    server: &Arc<Server>,
    session: &Arc<Session>,
    caller: Caller,
    job: &Job<'_>,
) -> Result<Option<Vec<Reply>>, Error> {
    let upstream = server.proxy.upstream(session)?;
    // A single command has all of its locks before it writes.
    let locking = new_locking(server, job.kind == JobKind::Exec || job.commands[0].spec.runs_script());
    let transaction = Interactive {
        coordinator: Coordinator::new(Client { server, session, upstream: &upstream, locking }),
        // The keys of other nodes cannot be tracked, so the client gets an invalidation for all of them instead.
        caller: Caller { tracked_reader: None, ..caller },
        first_write_needs_memory: true,
        has_run_script: false,
        ignores_wrong_types: job.blocked.is_some_and(BlockedClient::has_waited),
        tracked_reads: caller.tracked_reader.map(|reader| (reader, Vec::new())),
        wanted: LockRequest::new(),
        locks: AttemptLocks::default(),
        outbox: Outbox::default(),
    };
    transaction.run(job).boxed().await
}

impl<'a> Interactive<'a> {
    fn server(&self) -> &'a Arc<Server> {
        self.coordinator.client.server
    }

    /// Makes attempts until one succeeds or fails permanently.
    async fn run(mut self, job: &Job<'_>) -> Result<Option<Vec<Reply>>, Error> {
        let began = Instant::now();
        let database = self.caller.database;
        let watched = job.watched.iter().map(|(key, _)| LockTarget::key(key));
        self.wanted = self.missing(job.commands.iter().flat_map(OwnedCommand::lock_targets).chain(watched));
        let is_for_one_partition = self.coordinator.is_forwarded() && self.wanted.len() == 1;
        let forwarded_for = self.wanted.keys().next().copied().filter(|_| is_for_one_partition);
        let result = loop {
            let failure = match self.attempt(job, forwarded_for).await {
                Ok(replies) => break Ok(Some(replies)),
                Err(failure) => failure,
            };
            let is_conflict = failure.is_conflict();
            // The scripts behind this one on a shared connection could not take their places in the queue while it waits.
            let needs_own_connection = is_conflict && !self.caller.may_block;
            let retry = self.coordinator.prepare_retry(failure).await;
            if self.coordinator.may_restart {
                self.outbox = Outbox::default();
            }
            match retry {
                Ok(()) if needs_own_connection => break Err(Error::WouldBlock),
                Ok(()) if job.blocked.is_some_and(|client| client.has_stopped_waiting(is_conflict)) => {
                    break Ok(None);
                }
                Ok(()) => self.caller.database = database,
                Err(Failure::WatchChanged) => break Ok(None),
                Err(failure) => break Err(failure.into_error(job.kind == JobKind::Exec)),
            }
        };
        // Publishing under the locks keeps the messages of scripts that share a key in their order.
        self.server().context.engine.executor.send_outbox(self.caller.tenant, &self.outbox);
        let spans_nodes = self.coordinator.links.iter().any(|link| link.node != self.server().context.node());
        self.coordinator.unlock().await;
        if self.outbox.has_published() {
            self.server().context.channels.bus.wait_while_congested().await;
        }
        if matches!(result, Err(Error::WouldBlock | Error::TryAgain)) {
            self.record_abandoned_attempt(job);
        } else {
            self.record_usage(job, spans_nodes.then_some(began));
        }
        if let Some((reader, mut keys)) = self.tracked_reads.take().filter(|(_, keys)| !keys.is_empty()) {
            keys.sort_unstable();
            keys.dedup();
            self.server().context.tracking.invalidate([(reader, keys)].into());
        }
        result
    }

    /// Counts the job. `across_nodes_since` is when it began, if it has involved another node.
    fn record_usage(&self, job: &Job<'_>, across_nodes_since: Option<Instant>) {
        let script = job
            .commands
            .iter()
            .find(|command| self.has_run_script && command.spec.runs_script())
            .map(script::name);
        let command = if job.kind == JobKind::Exec { CommandId::Exec } else { job.commands[0].spec.id };
        let stats = &self.server().stats.cross_slot;
        stats.record(command, script.as_deref().unwrap_or_default(), self.coordinator.usage);
        if let (Some(script), Some(began)) = (script, across_nodes_since) {
            let keys = self.wanted.values().flat_map(LockSet::iter).map(LockTarget::prefix);
            stats.record_across_nodes(command, script, keys, began..Instant::now());
        }
    }

    /// Counts the waits and restarts of a script that will be sent again. It counts as an operation only then.
    fn record_abandoned_attempt(&mut self, job: &Job<'_>) {
        if self.has_run_script {
            self.coordinator.usage.calls = 0;
            self.record_usage(job, None);
        }
    }

    /// Locks the keys that are known so far, and executes the commands. Some locks may be held when it returns.
    /// `forwarded_for` is the partition for which another node's proxy has sent the job here.
    async fn attempt(
        &mut self,
        job: &Job<'_>,
        forwarded_for: Option<PartitionId>,
    ) -> Result<Vec<Reply>, Failure> {
        // A proxy soon abandons its calls to a former primary. The partition cannot move once the attempt has locked it.
        let context = &self.server().context;
        if forwarded_for.is_some_and(|id| context.topology.load().primary(id) != Some(context.node())) {
            return Err(Failure::HandedBack);
        }
        let mut replies = Vec::with_capacity(job.commands.len());
        self.lock_wanted().await?;
        if job.blocked.is_some_and(|client| client.must_take_nothing(self.coordinator.was_delayed)) {
            return Ok(vec![Reply::Null]);
        }
        if job.kind == JobKind::Exec {
            self.check_transaction(job.commands, job.watched).await?;
        }
        let host = self.coordinator.client.host();
        while let remaining @ [first, ..] = &job.commands[replies.len()..] {
            // Consecutive commands on single slots share a round trip.
            let plain_count =
                remaining.iter().take_while(|command| commands::is_in_one_slot(command)).count();
            if job.kind == JobKind::Exec {
                let started = &remaining[..plain_count.max(1)];
                started.iter().for_each(|command| host.observe(TransactionEvent::CommandStarted(command)));
            }
            if plain_count > 1 {
                replies.extend(self.lock_and_call(&remaining[..plain_count]).await?);
                continue;
            }
            let result = if first.spec.runs_script() {
                self.run_script(first, &host).await
            } else {
                self.execute(first).await
            };
            replies.push(self.reply_of(result)?);
        }
        Ok(replies)
    }

    /// Converts a lock timeout into the command's error reply. As after any error, the transaction continues.
    fn reply_of(&mut self, result: Result<Reply, Failure>) -> Result<Reply, Failure> {
        if matches!(result, Err(Failure::Contended)) && !self.coordinator.may_restart {
            self.coordinator.usage.lock_failures += 1;
            return Ok(Reply::error(LOCK_TIMEOUT));
        }
        result
    }
}
