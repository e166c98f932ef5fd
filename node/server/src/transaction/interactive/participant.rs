//! One node's role in an interactive transaction. A coordinator on this node calls [`Participant`] directly. One on another node
//! sends these commands:
//!
//! ```text
//! PARTITION ACQUIRE waitms SLOTS|PARTITIONS number...    adds locks; replies 1 if the tenant's memory is full, and else 0
//! PARTITION CALL database mode command {numargs part}    replies with the replies of all parts, or nil if a watched key changed
//! PARTITION CALL                                         renews the locks
//! PARTITION UNLOCK
//! ```
//! The locks belong to the connection, so they end when it closes.

use crate::{
    Server, Session,
    commands::is_keyword,
    connection::Connection,
    error::Error,
    transaction::{
        Unit,
        locking::{MAX_LOCK_WAIT, lock_lifetime, participant_error},
        partition::{parse_count, parse_partition, parse_parts},
    },
};
use bytes::Bytes;
use predis_engine::{
    CallError, CallMode, Caller, HeldSlots, LockRequest, OwnedCommand, SCRIPT_LIMIT_US, Transaction,
    TransactionCommand, TransactionEvent, TransactionHost,
};
use predis_resp::{CommandId, Flag, Protocol, Reply, find};
use predis_router::CrossSlot;
use predis_types::{Database, Slot, limits::MAX_BULK_BYTES};
use std::{
    pin::Pin,
    sync::atomic::{AtomicUsize, Ordering::Relaxed},
    time::Duration,
};
use tokio::time::Instant;

/// How long locks can be renewed. It outlasts any script, and keeps a client from holding them for ever.
const MAX_LOCK_AGE: Duration = Duration::from_micros(2 * SCRIPT_LIMIT_US);

/// The name of each mode in PARTITION CALL, and whether the call then waits for the replicas.
const MODES: [(&str, CallMode, bool); 4] = [
    ("CHECK", CallMode::Check, false),
    ("RUN", CallMode::Run, false),
    ("FORCE", CallMode::Force, false),
    ("REPLICATE", CallMode::Force, true),
];

/// How the commands of one call are executed.
#[derive(Clone, Copy)]
pub(super) struct CallOptions {
    pub(super) database: Database,
    pub(super) mode: CallMode,
    /// Whether the call ends only when the in-sync replicas have its writes. The mode must be [`CallMode::Force`].
    pub(super) awaits_replicas: bool,
    /// The client's command, after which keyspace notifications are named.
    pub(super) on_behalf_of: Option<CommandId>,
}

impl CallOptions {
    pub(super) fn encode(&self) -> [Bytes; 3] {
        let mode =
            MODES.iter().find(|(_, mode, awaits)| (*mode, *awaits) == (self.mode, self.awaits_replicas));
        [
            self.database.number().to_string().into(),
            mode.map_or("", |(name, ..)| *name).into(),
            self.on_behalf_of.map_or("", CommandId::name).into(),
        ]
    }

    fn parse(server: &Server, [database, mode, command]: &[Bytes; 3]) -> Result<CallOptions, Error> {
        let database = server.context.engine.executor.database(database).map_err(Error::Message)?;
        let (_, mode, awaits_replicas) =
            MODES.into_iter().find(|(name, ..)| is_keyword(mode, name)).ok_or(Error::Syntax)?;
        Ok(CallOptions { database, mode, awaits_replicas, on_behalf_of: find(command).map(|spec| spec.id) })
    }
}

/// The locks that one interactive transaction holds on this node.
pub(crate) struct Participant {
    locks: HeldSlots,
    since: Instant,
    /// The size of all writes so far. Most are not checked against the memory budget, so they have the limit of a transaction.
    written_bytes: AtomicUsize,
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
    pub(super) fn new(server: &Server, session: &Session) -> Participant {
        Participant::with_locks(
            server.context.engine.executor.held_slots(session.tenant(), lock_lifetime(server)),
        )
    }

    pub(super) fn with_locks(locks: HeldSlots) -> Participant {
        Participant { locks, since: Instant::now(), written_bytes: AtomicUsize::new(0) }
    }

    /// Adds locks. Returns true if the tenant's memory on this node is full.
    pub(super) async fn acquire(
        &mut self,
        server: &Server,
        request: &LockRequest,
        max_wait: Duration,
    ) -> Result<bool, Error> {
        self.renew()?;
        let engine = &server.context.engine;
        engine.executor.acquire(&mut self.locks, request, max_wait).await.map_err(participant_error)?;
        Ok(engine.memory.is_full(self.locks.tenant()))
    }

    /// Extends the locks' lifetime. Fails with [`Error::ClusterDown`] if they have been lost.
    pub(super) fn renew(&self) -> Result<(), Error> {
        (self.since.elapsed() < MAX_LOCK_AGE && self.locks.renew()).then_some(()).ok_or(Error::ClusterDown)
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
        let mut parts = Vec::with_capacity(units.len());
        for (unit, commands) in units.iter().zip(&commands) {
            parts.push(Transaction {
                partition: unit.location.partition,
                watched: &unit.watched,
                commands,
                host: &SilentHost,
            });
        }
        let encoded =
            match executor.call(caller, &self.locks, &parts, options.mode, options.on_behalf_of).await {
                Ok(encoded) => encoded,
                Err(CallError::WatchChanged) => return Ok(None),
                Err(CallError::NotLocked) => {
                    return Err(Error::Message("a key is not locked on this connection"));
                }
                Err(CallError::Rejected(rejection)) => return Err(participant_error(rejection)),
                Err(CallError::Interrupted) => return Err(Error::Unacknowledged),
            };
        if options.awaits_replicas {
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

    /// Releases the locks, and serves the clients that are blocked on their keys.
    pub(super) async fn unlock(self, server: &Server) {
        let caller = Caller::new(self.locks.tenant(), Protocol::Resp3);
        server.context.engine.executor.release(caller, self.locks).await;
    }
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

/// Executes PARTITION ACQUIRE.
pub(in crate::transaction) async fn acquire(
    connection: &mut Connection,
    args: &[Bytes],
) -> Result<Reply, Error> {
    if !connection.session.identity().as_ref().is_some_and(|identity| identity.tenant_state.may_cross_slots())
    {
        return Err(CrossSlot.into());
    }
    let max_wait = Duration::from_millis(parse_count(&args[0])? as u64).min(MAX_LOCK_WAIT);
    let numbers = args[2..].iter();
    let request = if is_keyword(&args[1], "SLOTS") {
        let slot =
            |arg: &Bytes| u16::try_from(parse_count(arg)?).ok().and_then(Slot::new).ok_or(Error::InvalidSlot);
        LockRequest::Slots(numbers.map(slot).collect::<Result<_, _>>()?)
    } else if is_keyword(&args[1], "PARTITIONS") {
        let partition = |arg: &Bytes| parse_partition(connection, arg).map(|location| location.partition);
        LockRequest::Partitions(numbers.map(partition).collect::<Result<_, _>>()?)
    } else {
        return Err(Error::Syntax);
    };
    let Connection { server, session, transaction, .. } = connection;
    // The client may have authenticated as a user of another tenant since its last request.
    transaction.held.take_if(|held| held.locks.tenant() != session.tenant());
    let participant = transaction.held.get_or_insert_with(|| Box::new(Participant::new(server, session)));
    Ok(Reply::Integer(participant.acquire(server, &request, max_wait).await?.into()))
}

/// Executes PARTITION CALL.
pub(in crate::transaction) async fn call(
    connection: &mut Connection,
    args: &[Bytes],
) -> Result<Reply, Error> {
    let tenant = connection.session.tenant();
    connection.transaction.held.take_if(|held| held.locks.tenant() != tenant);
    let not_locked = || Error::Message("no slots are locked on this connection");
    let Some((options, parts)) = args.split_first_chunk() else {
        let participant = connection.transaction.held.as_ref().ok_or_else(not_locked)?;
        return if args.is_empty() { participant.renew().map(|()| Reply::ok()) } else { Err(Error::Syntax) };
    };
    let options = CallOptions::parse(&connection.server, options)?;
    let units = parse_parts(connection, parts)?;
    if units
        .iter()
        .flat_map(|unit| &unit.commands)
        .any(|command| command.spec.runs_script() || command.spec.id == CommandId::Select)
    {
        return Err(Error::NotQueued);
    }
    let Connection { server, session, transaction, .. } = connection;
    let participant = transaction.held.as_ref().ok_or_else(not_locked)?;
    let replies = participant.call(server, session.caller(), &units, options).await?;
    Ok(replies.map_or(Reply::NullArray, Reply::Array))
}

/// Releases the connection's locks, if it has any.
pub(in crate::transaction) async fn unlock(connection: &mut Connection) {
    if let Some(participant) = connection.transaction.held.take() {
        participant.unlock(&connection.server).await;
    }
}
