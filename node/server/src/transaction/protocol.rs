//! The commands with which a coordinator drives the [`Participant`] on another node. The locks belong to the connection, so they
//! end when it closes.
//!
//! ```text
//! PARTITION LOCK waitms [TURN age] {numargs part}        locks and checks parts; replies OK, or nil if a watched key has changed
//! PARTITION COMMIT                                       executes them and unlocks; replies with each part's array of replies
//!
//! PARTITION ACQUIRE waitms AGE|TURN age {target}         adds locks; replies 1 if the tenant's memory is full, and else 0
//! PARTITION ACQUIRE waitms SLOTS|PARTITIONS number...    the same below metadata version 9
//! PARTITION CALL database mode command {numargs part}    replies with the replies of all parts, or nil if a watched key changed
//!
//! PARTITION LOCK, PARTITION CALL                         renew the locks of LOCK and of ACQUIRE
//! PARTITION UNLOCK [UNDO]
//! ```
//! A part has the arguments of PARTITION EXEC. A target is `KEY key`, `SLOT number` or `PREFIX partition bytes`. The age follows AGE
//! if the transaction can be undone, and otherwise TURN. A lock that is not free in time gives TRYAGAIN.

use super::{
    Unit,
    locking::{MAX_LOCK_WAIT, number_arg, request},
    may_span_slots,
    participant::{CallOptions, Committed, Participant, Writes},
    partition::{encode_parts, parse_count, parse_partition, parse_parts},
};
use crate::{
    Server, commands::is_keyword, connection::Connection, error::Error, scripts::ClientHost, stats::insight,
};
use bytes::Bytes;
use predis_engine::{CallMode, LockRequest, LockSet, LockTarget, Locking, TransactionReplies};
use predis_resp::{CommandId, CommandSpec, Reply, encode_array_len, find};
use predis_router::CrossSlot;
use predis_types::{Slot, key_slot};
use std::{io, sync::atomic::Ordering::Relaxed, time::Duration};

const NO_LOCKS: &str = "no slots are locked on this connection";

/// The name of each mode in PARTITION CALL.
const MODES: [(&str, CallMode); 4] = [
    ("CHECK", CallMode::Check),
    ("RUN", CallMode::Run),
    ("FORCE", CallMode::Force),
    ("REPLICATE", CallMode::Replicate),
];

impl CallOptions {
    pub(super) fn encode(&self) -> [Bytes; 3] {
        let mode = MODES.iter().find(|(_, mode)| *mode == self.mode);
        [
            number_arg(self.database.number()),
            mode.map_or("", |(name, _)| *name).into(),
            self.on_behalf_of.map_or("", CommandId::name).into(),
        ]
    }

    fn parse(server: &Server, [database, mode, command]: &[Bytes; 3]) -> Result<CallOptions, Error> {
        let database = server.context.engine.executor.database(database).map_err(Error::Message)?;
        let (_, mode) = MODES.into_iter().find(|(name, _)| is_keyword(mode, name)).ok_or(Error::Syntax)?;
        Ok(CallOptions { database, mode, on_behalf_of: find(command).map(|spec| spec.id) })
    }
}

/// Encodes a transaction's age, if it has one.
fn encode_age(args: &mut Vec<Bytes>, locking: Locking) {
    match locking {
        Locking::Legacy => {}
        Locking::InTurn { age } => args.extend(["TURN".into(), number_arg(age)]),
        Locking::Undoable { age } => args.extend(["AGE".into(), number_arg(age)]),
    }
}

/// Parses what [`encode_age`] has encoded, and returns the remaining arguments too.
fn parse_age(args: &[Bytes]) -> Result<(Locking, &[Bytes]), Error> {
    Ok(match args {
        [name, age, rest @ ..] if is_keyword(name, "TURN") => {
            (Locking::InTurn { age: parse_count(age)? as u64 }, rest)
        }
        [name, age, rest @ ..] if is_keyword(name, "AGE") => {
            (Locking::Undoable { age: parse_count(age)? as u64 }, rest)
        }
        _ => (Locking::Legacy, args),
    })
}

/// Encodes PARTITION LOCK.
pub(super) fn lock_request(
    units: &[&Unit],
    locking: Locking,
    max_wait: Duration,
) -> Result<Vec<Bytes>, Error> {
    let mut args = request("LOCK");
    args.push(number_arg(max_wait.as_millis()));
    encode_age(&mut args, locking);
    encode_parts(&mut args, units.iter().copied())?;
    Ok(args)
}

/// Encodes PARTITION ACQUIRE.
pub(super) fn acquire_request(locks: &LockRequest, locking: Locking, max_wait: Duration) -> Vec<Bytes> {
    let mut args = request("ACQUIRE");
    args.push(number_arg(max_wait.as_millis()));
    if locking == Locking::Legacy {
        match locks.values().flat_map(LockSet::iter).map(LockTarget::slot).collect::<Option<Vec<Slot>>>() {
            Some(slots) => args.extend(
                ["SLOTS".into()].into_iter().chain(slots.iter().map(|slot| number_arg(slot.number()))),
            ),
            None => {
                args.extend(["PARTITIONS".into()].into_iter().chain(locks.keys().map(|id| number_arg(id.0))))
            }
        }
        return args;
    }
    encode_age(&mut args, locking);
    for (partition, targets) in locks {
        for target in targets.iter() {
            match target {
                LockTarget::Key(_, key) => args.extend(["KEY".into(), key.clone()]),
                LockTarget::Slot(slot) => args.extend(["SLOT".into(), number_arg(slot.number())]),
                LockTarget::Prefix(prefix) => {
                    args.extend(["PREFIX".into(), number_arg(partition.0), prefix.clone()])
                }
            }
        }
    }
    args
}

/// Parses the arguments of PARTITION ACQUIRE after the wait. Returns the locks, and how the transaction locks.
fn parse_locks(connection: &Connection, args: &[Bytes]) -> Result<(LockRequest, Locking), Error> {
    let partitions = connection.server.context.engine.partitions.count();
    let slot = |arg: &Bytes| -> Result<_, Error> {
        let slot = u16::try_from(parse_count(arg)?).ok().and_then(Slot::new).ok_or(Error::InvalidSlot)?;
        Ok((partitions.partition_of(slot), LockTarget::Slot(slot)))
    };
    let prefix = |partition: &Bytes, bytes: &[u8]| -> Result<_, Error> {
        Ok((
            parse_partition(connection, partition)?.partition,
            LockTarget::Prefix(Bytes::copy_from_slice(bytes)),
        ))
    };
    let form = &args[0];
    let (locking, targets) = parse_age(args)?;
    let has_age = locking != Locking::Legacy;
    let mut rest = if has_age { targets } else { &args[1..] }.iter();
    let mut locks = LockRequest::new();
    while let Some(first) = rest.next() {
        let mut next = || rest.next().filter(|_| has_age).ok_or(Error::Syntax);
        let (partition, target) = if is_keyword(form, "SLOTS") {
            slot(first)?
        } else if is_keyword(form, "PARTITIONS") {
            prefix(first, b"")?
        } else if is_keyword(first, "KEY") {
            next().map(|key| (partitions.partition_of(key_slot(key)), LockTarget::key(key)))?
        } else if is_keyword(first, "SLOT") {
            slot(next()?)?
        } else if is_keyword(first, "PREFIX") {
            prefix(next()?, next()?)?
        } else {
            return Err(Error::Syntax);
        };
        locks.entry(partition).or_default().insert(target);
    }
    Ok((locks, locking))
}

fn parse_wait(arg: &[u8]) -> Result<Duration, Error> {
    Ok(Duration::from_millis(parse_count(arg)? as u64).min(MAX_LOCK_WAIT))
}

/// Executes one of the commands, and buffers its reply.
pub(super) async fn execute(
    connection: &mut Connection,
    spec: &'static CommandSpec,
    args: &[Bytes],
) -> io::Result<()> {
    if matches!(spec.id, CommandId::PartitionAcquire | CommandId::PartitionCall) {
        insight::monitor(connection, spec, args);
        let Connection { session, transaction, .. } = connection;
        transaction.participant.take_if(|participant| !participant.accepts_calls(session));
    }
    let result = match (spec.id, &args[2..]) {
        (CommandId::PartitionAcquire, args) => acquire(connection, args).await,
        (CommandId::PartitionCall, args) => call(connection, args).await,
        (CommandId::PartitionUnlock, args) => unlock(connection, args).await,
        (CommandId::PartitionLock, []) => renew_prepared(connection),
        (CommandId::PartitionLock, args) => prepare(connection, args).await,
        _ => match commit(connection).await {
            Ok(committed) => {
                record_locks(connection);
                return reply_to_commit(connection, spec, committed).await;
            }
            Err(error) => Err(error),
        },
    };
    record_locks(connection);
    connection.complete(spec, result).await
}

/// Tells other tasks whether the connection holds locks, and closes it if it was kept open only for them.
fn record_locks(Connection { session, transaction, .. }: &Connection) {
    let holds_locks = transaction.participant.is_some() && session.is_from_proxy.load(Relaxed);
    session.holds_locks.store(holds_locks, Relaxed);
    if !holds_locks && session.identity().as_ref().is_some_and(|identity| identity.is_revoked()) {
        session.close_after_replies();
    }
}

async fn acquire(connection: &mut Connection, args: &[Bytes]) -> Result<Reply, Error> {
    if !connection.session.identity().as_ref().is_some_and(|identity| identity.tenant_state.may_cross_slots())
    {
        return Err(CrossSlot.into());
    }
    let max_wait = parse_wait(&args[0])?;
    let (locks, locking) = parse_locks(connection, &args[1..])?;
    let Connection { server, session, transaction, .. } = connection;
    let participant = transaction
        .participant
        .get_or_insert_with(|| Box::new(Participant::new(server, session.tenant(), locking)));
    Ok(Reply::Integer(participant.acquire(server, &locks, max_wait).await?.into()))
}

async fn call(connection: &mut Connection, args: &[Bytes]) -> Result<Reply, Error> {
    let Some((options, parts)) = args.split_first_chunk() else {
        let participant = connection.transaction.participant.as_ref().ok_or(Error::Message(NO_LOCKS))?;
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
    let participant = transaction.participant.as_ref().ok_or(Error::Message(NO_LOCKS))?;
    let replies = participant.call(server, session.caller(), &units, options).await?;
    Ok(replies.map_or(Reply::NullArray, Reply::Array))
}

async fn unlock(connection: &mut Connection, args: &[Bytes]) -> Result<Reply, Error> {
    let writes = match args {
        [] => Writes::Keep,
        [option] if is_keyword(option, "UNDO") => Writes::Undo,
        _ => return Err(Error::Syntax),
    };
    match connection.transaction.participant.take() {
        Some(participant) => participant.unlock(&connection.server, writes).await?,
        None if writes == Writes::Undo => return Err(Error::Message(NO_LOCKS)),
        None => {}
    }
    Ok(Reply::ok())
}

async fn prepare(connection: &mut Connection, args: &[Bytes]) -> Result<Reply, Error> {
    connection.transaction.participant = None;
    if !may_span_slots(connection) {
        return Err(CrossSlot.into());
    }
    let max_wait = parse_wait(&args[0])?;
    let (locking, parts) = parse_age(&args[1..])?;
    if locking.can_undo() {
        return Err(Error::Syntax);
    }
    let units = parse_parts(connection, parts)?;
    let Connection { server, session, transaction, .. } = connection;
    let mut participant = Box::new(Participant::new(server, session.tenant(), locking));
    if !participant.prepare(&ClientHost::new(server, session), session.caller(), units, max_wait).await? {
        return Ok(Reply::NullArray);
    }
    transaction.participant = Some(participant);
    Ok(Reply::ok())
}

/// Takes the connection's prepared participant. A client whose rules have changed starts over, so that they are checked.
fn take_prepared(connection: &mut Connection) -> Result<Box<Participant>, Error> {
    let participant = connection.transaction.participant.take().ok_or(Error::Message(NO_LOCKS))?;
    if participant.may_commit(&connection.session) { Ok(participant) } else { Err(Error::TryAgain) }
}

fn renew_prepared(connection: &mut Connection) -> Result<Reply, Error> {
    let participant = take_prepared(connection)?;
    participant.renew().map_err(|_| Error::TryAgain)?;
    connection.transaction.participant = Some(participant);
    Ok(Reply::ok())
}

async fn commit(connection: &mut Connection) -> Result<Committed, Error> {
    take_prepared(connection)?.commit(&ClientHost::new(&connection.server, &connection.session)).await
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
