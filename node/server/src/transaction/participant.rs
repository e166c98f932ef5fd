//! One node's role in a transaction across slots: it locks the slots of its parts, and executes the parts when the coordinator
//! commits. A coordinator on this node calls [`Prepared`] directly. One on another node sends these commands:
//!
//! ```text
//! PARTITION LOCK waitms {numargs part}   replies OK, nil if a watched key has changed, or TRYAGAIN if a slot is not free
//! PARTITION LOCK                         renews the locks; replies TRYAGAIN if they have been lost
//! PARTITION COMMIT                       replies with an array that has each part's array of replies
//! PARTITION UNLOCK
//! ```
//! A part has the arguments of PARTITION EXEC. The locks belong to the connection, so they end when it closes.

use super::{
    Unit,
    execute::resolve_commands,
    locking::{MAX_LOCK_WAIT, lock_lifetime, participant_error},
    may_span_slots, partition,
};
use crate::{
    Server, Session,
    connection::Connection,
    error::Error,
    insight::{self, Executed},
    scripts::ClientHost,
};
use bytes::Bytes;
use predis_acl::Permissions;
use predis_engine::{
    Caller, OwnedCommand, Rejection, Transaction, TransactionCommand, TransactionLocks, TransactionReplies,
};
use predis_resp::{CommandId, CommandSpec, Reply, encode_array_len};
use predis_router::CrossSlot;
use std::{io, sync::Arc, time::Duration};

/// Parts whose slots are locked on this node, and which have passed their checks.
pub(super) struct Prepared {
    caller: Caller,
    /// The permissions that the commands were checked against.
    permissions: Option<Permissions>,
    units: Vec<Unit>,
    locks: TransactionLocks,
}

/// The parts that a node has executed, each with its replies.
pub(super) struct Committed {
    pub(super) units: Vec<Unit>,
    pub(super) replies: Vec<TransactionReplies>,
}

impl Prepared {
    /// Locks the slots of parts that are in ascending order of partition. Returns `None` if a watched key has changed.
    pub(super) async fn lock(
        server: &Arc<Server>,
        session: &Arc<Session>,
        caller: Caller,
        units: Vec<Unit>,
        max_wait: Duration,
    ) -> Result<Option<Prepared>, Error> {
        let permissions = request_permissions(session);
        let commands = resolve_all(server, session, &units).await;
        let host = &ClientHost { server, session };
        let parts = transactions(&units, &commands, host);
        let executor = &server.context.engine.executor;
        let locks = executor.lock_parts(caller, &parts, max_wait, lock_lifetime(server)).await;
        let Some(locks) = locks.map_err(participant_error)? else { return Ok(None) };

        // The rate limit is charged only now, so that attempts which found a slot locked cost the tenant nothing.
        if let Some(identity) = session.identity().as_deref() {
            let now_us = server.context.clock.mono_us();
            units
                .iter()
                .flat_map(|unit| &unit.commands)
                .try_for_each(|_| identity.tenant_state.admit(now_us))?;
        }
        drop(parts);
        drop(commands);
        Ok(Some(Prepared { caller, permissions, units, locks }))
    }

    /// Extends the locks' lifetime. Fails with [`Error::TryAgain`] if they have been lost.
    pub(super) fn renew(&self, server: &Server) -> Result<(), Error> {
        let is_held = server.context.engine.executor.renew_locks(&self.locks, lock_lifetime(server));
        is_held.then_some(()).ok_or(Error::TryAgain)
    }

    /// Executes the parts and releases their locks. Fails with [`Error::TryAgain`] if the locks had been lost and no part has
    /// run, and with [`Error::Unacknowledged`] if some may have.
    pub(super) async fn commit(
        self,
        server: &Arc<Server>,
        session: &Arc<Session>,
    ) -> Result<Committed, Error> {
        let Prepared { caller, units, locks, .. } = self;
        let commands = resolve_all(server, session, &units).await;
        let host = &ClientHost { server, session };
        let parts = transactions(&units, &commands, host);
        let result = server.context.engine.executor.commit_parts(caller, &parts, locks).await;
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
    host: &'a ClientHost<'a>,
) -> Vec<Transaction<'a>> {
    let transaction = |(unit, commands): (&'a Unit, &'a Vec<TransactionCommand<'a>>)| Transaction {
        partition: unit.location.partition,
        watched: &unit.watched,
        commands,
        host,
    };
    units.iter().zip(commands).map(transaction).collect()
}

/// Executes PARTITION LOCK, COMMIT or UNLOCK, and buffers its reply.
pub(super) async fn execute(
    connection: &mut Connection,
    spec: &'static CommandSpec,
    args: &[Bytes],
) -> io::Result<()> {
    let prepared = connection.transaction.prepared.take();
    let result = match (spec.id, prepared) {
        (CommandId::PartitionUnlock, _) => {
            super::interactive::participant::unlock(connection).await;
            Ok(Reply::ok())
        }
        (CommandId::PartitionLock, prepared) if args.len() > 2 => {
            drop(prepared);
            lock(connection, &args[2..]).await
        }
        // The client starts over, and its commands are then checked against its new rules.
        (_, Some(prepared)) if prepared.permissions != request_permissions(&connection.session) => {
            Err(Error::TryAgain)
        }
        (CommandId::PartitionLock, Some(prepared)) => prepared.renew(&connection.server).map(|()| {
            connection.transaction.prepared = Some(prepared);
            Reply::ok()
        }),
        (_, Some(prepared)) => match prepared.commit(&connection.server, &connection.session).await {
            Ok(committed) => return reply_to_commit(connection, spec, committed).await,
            Err(error) => Err(error),
        },
        (_, None) => Err(Error::Message("no slots are locked on this connection")),
    };
    connection.complete(spec, result).await
}

async fn lock(connection: &mut Connection, args: &[Bytes]) -> Result<Reply, Error> {
    if !may_span_slots(connection) {
        return Err(CrossSlot.into());
    }
    let max_wait = Duration::from_millis(partition::parse_count(&args[0])? as u64).min(MAX_LOCK_WAIT);
    let units = partition::parse_parts(connection, &args[1..])?;
    let Connection { server, session, .. } = connection;
    let prepared = Prepared::lock(server, session, session.caller(), units, max_wait).await?;
    connection.transaction.prepared = prepared.map(Box::new);
    Ok(if connection.transaction.prepared.is_some() { Reply::ok() } else { Reply::NullArray })
}

async fn reply_to_commit(
    connection: &mut Connection,
    spec: &CommandSpec,
    committed: Committed,
) -> io::Result<()> {
    let nanos = connection.lap_ns(connection.now_us());
    committed.measure(connection, nanos / 1000);
    connection.record_calls(spec.id, 1, nanos);
    let count: usize = committed.units.iter().map(|unit| unit.commands.len()).sum();
    encode_array_len(committed.units.len(), &mut connection.output.bytes);
    for (unit, TransactionReplies { mut buffer, starts }) in committed.units.iter().zip(committed.replies) {
        encode_array_len(starts.len(), &mut connection.output.bytes);
        for (command, reply) in unit.commands.iter().zip(buffer.split_replies(&starts)) {
            connection.record_calls(command.spec.id, 1, nanos / count as u64);
            connection.reply_encoded(command.spec, reply).await?;
        }
    }
    connection.session.record_commands(spec.id, count as u64 + 1);
    Ok(())
}
