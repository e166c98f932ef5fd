//! One node's role in a transaction across slots. A coordinator on this node calls [`Participant`] directly, and one on another
//! node sends the commands of `protocol.rs`.

use super::{
    Unit,
    execute::resolve_commands,
    locking::{NOT_LOCKED, lock_lifetime, participant_error},
};
use crate::{
    Server, Session,
    connection::Connection,
    error::Error,
    scripts::ClientHost,
    stats::insight::{self, Executed},
};
use bytes::Bytes;
use predis_acl::Permissions;
use predis_engine::{
    CallError, CallMode, Caller, HeldLocks, LockRequest, Locking, OwnedCommand, Rejection, SCRIPT_LIMIT_US,
    Transaction, TransactionCommand, TransactionEvent, TransactionHost, TransactionReplies,
};
use predis_resp::{CommandId, Flag, Protocol, Reply};
use predis_types::{
    Database, TenantId,
    limits::MAX_BULK_BYTES,
    planted::{self, Bug},
};
use std::{
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};
use tokio::time::Instant;

/// How long locks can be renewed. It outlasts any script, and keeps a client from holding them for ever.
pub(crate) const MAX_LOCK_AGE: Duration = Duration::from_micros(2 * SCRIPT_LIMIT_US);

/// How the commands of one call are executed.
#[derive(Clone, Copy)]
pub(super) struct CallOptions {
    pub(super) database: Database,
    pub(super) mode: CallMode,
    /// The client's command, after which keyspace notifications are named.
    pub(super) on_behalf_of: Option<CommandId>,
}

/// What becomes of a transaction's writes when its locks are released.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Writes {
    Keep,
    Undo,
}

/// The locks that one transaction holds on this node.
pub(super) struct Participant {
    locks: HeldLocks,
    since: Instant,
    /// The size of all calls that write. Most are not checked against the memory budget, so they have the limit of a transaction.
    written_bytes: AtomicUsize,
    prepared: Option<Prepared>,
}

/// Parts that have passed their checks, and wait for the commit.
struct Prepared {
    caller: Caller,
    /// The permissions that the commands were checked against.
    permissions: Option<Permissions>,
    units: Vec<Unit>,
}

/// The parts that a node has executed, each with its replies.
pub(super) struct Committed {
    pub(super) units: Vec<Unit>,
    pub(super) replies: Vec<TransactionReplies>,
}

/// The host of calls. The coordinator reports them to MONITOR and the statistics, and they include no scripts.
struct SilentHost;

impl TransactionHost for SilentHost {
    fn observe(&self, _event: TransactionEvent<'_>) {}

    fn execute_on_node(&self, _command: OwnedCommand) -> Pin<Box<dyn Future<Output = Reply> + Send>> {
        Box::pin(async { Reply::from(Error::NotQueued) })
    }
}

impl Participant {
    /// Creates a participant without locks.
    pub(super) fn new(server: &Server, tenant: TenantId, locking: Locking) -> Participant {
        let locks = server.context.engine.executor.new_locks(tenant, lock_lifetime(server), locking);
        Participant { locks, since: Instant::now(), written_bytes: AtomicUsize::new(0), prepared: None }
    }

    /// Returns true if a session may make calls under these locks. It may have authenticated again since it took them.
    pub(super) fn accepts_calls(&self, session: &Session) -> bool {
        self.prepared.is_none() && self.locks.tenant() == session.tenant()
    }

    /// Returns true if there are prepared parts, and the session still has the permissions that they were checked against.
    pub(super) fn may_commit(&self, session: &Session) -> bool {
        self.prepared.as_ref().is_some_and(|prepared| prepared.permissions == request_permissions(session))
    }

    /// Adds locks. Returns true if the tenant's memory on this node is full.
    pub(super) async fn acquire(
        &self,
        server: &Server,
        request: &LockRequest,
        max_wait: Duration,
    ) -> Result<bool, Error> {
        self.renew()?;
        let engine = &server.context.engine;
        engine.executor.acquire(&self.locks, request, max_wait).await.map_err(participant_error)?;
        Ok(engine.memory.is_full(self.locks.tenant()))
    }

    /// Extends the locks' lifetime. Fails with [`Error::ClusterDown`] if they have been lost.
    pub(super) fn renew(&self) -> Result<(), Error> {
        (self.since.elapsed() < MAX_LOCK_AGE && self.locks.renew()).then_some(()).ok_or(Error::ClusterDown)
    }

    /// Locks and checks parts that are in ascending order of partition. Returns false if a watched key has changed.
    pub(super) async fn prepare(
        &mut self,
        host: &ClientHost<'_>,
        caller: Caller,
        units: Vec<Unit>,
        max_wait: Duration,
    ) -> Result<bool, Error> {
        let ClientHost { server, session, .. } = *host;
        let permissions = request_permissions(session);
        let commands = resolve_all(server, session, &units).await;
        let parts = transactions(&units, &commands, host);
        let executor = &server.context.engine.executor;
        if !executor.prepare(caller, &self.locks, &parts, max_wait).await.map_err(participant_error)? {
            return Ok(false);
        }

        // The rate limit is charged only now, so that attempts which found a key locked cost the tenant nothing.
        if let Some(identity) = session.identity().as_deref() {
            let now_us = server.context.clock.mono_us();
            units
                .iter()
                .flat_map(|unit| &unit.commands)
                .try_for_each(|_| identity.tenant_state.admit(now_us))?;
        }
        drop(parts);
        drop(commands);
        self.prepared = Some(Prepared { caller, permissions, units });
        Ok(true)
    }

    /// Executes the prepared parts and releases the locks. Fails with [`Error::TryAgain`] if the locks had been lost and no part
    /// has run, and with [`Error::Unacknowledged`] if some may have.
    pub(super) async fn commit(self, host: &ClientHost<'_>) -> Result<Committed, Error> {
        let ClientHost { server, session, .. } = *host;
        let Prepared { caller, units, .. } = self.prepared.ok_or(Error::TryAgain)?;
        let commands = resolve_all(server, session, &units).await;
        let parts = transactions(&units, &commands, host);
        let result = server.context.engine.executor.commit(caller, self.locks, &parts).await;
        session
            .record_writes(units.iter().filter(|unit| unit.may_write()).map(|unit| unit.location.partition));
        drop(parts);
        drop(commands);
        match result {
            Ok(replies) => Ok(Committed { units, replies }),
            Err(Rejection::TryAgain) => Err(Error::TryAgain),
            Err(_) => Err(Error::Unacknowledged),
        }
    }

    /// Executes parts, and returns the RESP3 replies to all of their commands, or `None` if a watched key has changed.
    pub(super) async fn call(
        &self,
        server: &Server,
        caller: Caller,
        units: &[Unit],
        options: CallOptions,
    ) -> Result<Option<Vec<Reply>>, Error> {
        self.renew()?;
        let writes = units
            .iter()
            .flat_map(|unit| &unit.commands)
            .filter(|command| command.spec.flags.contains(Flag::Denyoom));
        let size_bytes: usize = writes.flat_map(|command| &command.args).map(Bytes::len).sum();
        if size_bytes > 0
            && options.mode != CallMode::Check
            && self.written_bytes.fetch_add(size_bytes, Relaxed) > MAX_BULK_BYTES
        {
            return Err(Error::Message("a transaction may write at most 512 MiB on each node"));
        }
        let executor = &server.context.engine.executor;
        let caller =
            Caller { database: options.database, protocol: Protocol::Resp3, may_block: true, ..caller };
        let commands: Vec<Vec<TransactionCommand<'_>>> = units
            .iter()
            .map(|unit| unit.commands.iter().map(|call| TransactionCommand { call, program: None }).collect())
            .collect();
        let parts = transactions(units, &commands, &SilentHost);
        let encoded =
            match executor.call(caller, &self.locks, &parts, options.mode, options.on_behalf_of).await {
                Ok(encoded) => encoded,
                Err(CallError::WatchChanged) => return Ok(None),
                Err(CallError::NotLocked) => return Err(Error::Raw(NOT_LOCKED.to_owned())),
                Err(CallError::Rejected(rejection)) => return Err(participant_error(rejection)),
                Err(CallError::Interrupted) => return Err(Error::Unacknowledged),
            };
        if options.mode == CallMode::Replicate {
            // The coordinator's renewals queue behind this call, so the locks must not expire meanwhile.
            let is_replicated = self.locks.pin() && are_replicated(server, units).await;
            if !(self.locks.renew() && is_replicated) {
                return Err(Error::Unacknowledged);
            }
        }
        let decoded: Option<Vec<_>> =
            encoded.into_iter().map(|replies| replies.buffer.into_replies()).collect();
        Ok(Some(decoded.ok_or(Error::Unacknowledged)?.into_iter().flatten().collect()))
    }

    /// Releases the locks, and serves the clients that are blocked on their keys. Fails if an undo is incomplete.
    pub(super) async fn unlock(self, server: &Server, writes: Writes) -> Result<(), Error> {
        let executor = &server.context.engine.executor;
        let result = match writes {
            Writes::Undo if !planted::active(Bug::UndoSkipped) => executor.undo(&self.locks).await,
            _ => Ok(()),
        };
        executor.release(self.locks).await;
        result.map_err(|_| Error::Unacknowledged)
    }
}

impl Committed {
    /// Records the commands in the key samples and the slow log.
    pub(super) fn measure(&self, connection: &Connection, took_us: u64) {
        let executed: Vec<(&OwnedCommand, &[u8])> = (self.units.iter().zip(&self.replies))
            .flat_map(|(unit, replies)| {
                unit.commands.iter().zip(replies.starts.iter().map(|start| &replies.buffer.bytes[*start..]))
            })
            .collect();
        insight::measure(connection, executed.len(), took_us, |index| {
            executed.get(index).map(|(command, reply)| Executed {
                spec: command.spec,
                args: &command.args,
                reply,
            })
        });
    }
}

fn request_permissions(session: &Session) -> Option<Permissions> {
    session.identity().as_ref().map(|identity| identity.request_permissions.clone())
}

async fn resolve_all<'u>(
    server: &Arc<Server>,
    session: &Arc<Session>,
    units: &'u [Unit],
) -> Vec<Vec<TransactionCommand<'u>>> {
    let mut commands = Vec::with_capacity(units.len());
    for unit in units {
        commands.push(resolve_commands(server, session, unit).await);
    }
    commands
}

fn transactions<'a>(
    units: &'a [Unit],
    commands: &'a [Vec<TransactionCommand<'a>>],
    host: &'a dyn TransactionHost,
) -> Vec<Transaction<'a>> {
    let transaction = |(unit, commands): (&'a Unit, &'a Vec<TransactionCommand<'a>>)| Transaction {
        partition: unit.location.partition,
        watched: &unit.watched,
        commands,
        host,
    };
    units.iter().zip(commands).map(transaction).collect()
}

/// Waits until the in-sync replicas have all writes to the units' partitions. Returns false if this node loses one first.
async fn are_replicated(server: &Server, units: &[Unit]) -> bool {
    let engine = &server.context.engine;
    engine.replication.request_flush();
    for unit in units {
        // The lease distinguishes a partition without replicas from one that this node has lost.
        let is_replicated = engine.executor.replicated(unit.location.partition).await;
        if is_replicated == Some(false) || !server.context.lease.wait_while_lapsed().await {
            return false;
        }
    }
    true
}
