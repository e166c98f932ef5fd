//! MULTI, EXEC, DISCARD and WATCH. Commands are checked and queued here, and EXEC runs them as one atomic operation on the
//! partition that holds all of their keys. At the proxy endpoint the keys may be in several slots: `parts.rs` then divides the
//! transaction by partition, and `two_phase.rs` has each node's `participant.rs` lock and execute its parts. What cannot be
//! divided in advance, such as a RENAME across slots or a script, runs as an [interactive] transaction. Both kinds take their locks
//! through `coordinator.rs`.
//!
//! ```text
//! WATCH -> a version of the keys      MULTI -> each command is checked and queued -> EXEC -> Executor::execute_transaction
//!                                     for another primary: PARTITION WATCH and PARTITION EXEC
//! ```
//! The engine does not track who watches what: the connection keeps the versions, and presents them at EXEC. Queued commands that
//! need no partition run right after the atomic part, so a subscriber finds what the transaction wrote. PUBLISH is one of them,
//! unless a [primary orders it](crate::pubsub::ordering).

mod coordinator;
mod execute;
mod forwarded;
pub(crate) mod interactive;
mod link;
mod locking;
mod participant;
mod partition;
mod parts;
mod protocol;
mod two_phase;

pub(crate) use execute::{Unit, execute_unit};
pub(crate) use forwarded::ForwardedTransactions;
pub(crate) use participant::MAX_LOCK_AGE;

use crate::{
    clients::session::ListenerKind,
    commands::{pubsub::subscription, replicaof},
    connection::Connection,
    error::Error,
    pipeline::{
        dispatch::{Plan, authorize, over_quota, plan},
        routing::Location,
    },
    pubsub::ordering::publishing_partition,
    stats::insight,
};
use bytes::Bytes;
use futures_util::future::join_all;
use participant::Participant;
use parts::Parts;
use predis_engine::{KeyspaceCommand, OwnedCommand, WatchVersion, publishes};
use predis_meta::Ack;
use predis_resp::{CommandId, CommandSpec, Flag, Reply};
use predis_router::CrossSlot;
use predis_shard::Shard;
use predis_types::{
    PartitionId, TenantId, key_slot,
    limits::{MAX_ARGS, MAX_BULK_BYTES},
};
use std::{collections::BTreeMap, io, slice, sync::atomic::Ordering::Relaxed};

/// The maximum number of arguments in a transaction, counting one extra for each command. The limit bounds how long the partition
/// is locked, and lets the proxy forward the transaction as a single request.
pub const QUEUED_ARGS: usize = MAX_ARGS / 2;

/// The maximum number of keys that a connection may watch. A partition remembers at least this many watched keys.
pub const WATCHED_KEYS: usize = 16_384;

/// The approximate memory that a queued argument takes in addition to its bytes.
const ARG_OVERHEAD_BYTES: usize = 64;

/// The first metadata version in which every node knows PARTITION LOCK.
const SLOT_LOCKS_VERSION: u32 = 7;

/// A connection's watched keys and open transaction.
#[derive(Default)]
pub(crate) struct TransactionState {
    /// The watched keys, each with its database's prefix.
    watched: BTreeMap<Bytes, Watch>,
    /// The commands since MULTI, or `None` if no transaction is open.
    queue: Option<Queue>,
    /// The locks that a coordinator on another node has taken through this connection.
    participant: Option<Box<Participant>>,
}

/// Where a key is stored, and its partition's version when the key was first watched.
#[derive(Clone, Copy)]
struct Watch {
    tenant: TenantId,
    location: Location,
    version: WatchVersion,
}

#[derive(Default)]
struct Queue {
    commands: Vec<QueuedCommand>,
    arg_count: usize,
    size_bytes: usize,
    /// Whether a command was rejected while it was being queued. EXEC then fails with EXECABORT.
    is_aborted: bool,
}

struct QueuedCommand {
    command: OwnedCommand,
    keys: Keys,
}

/// Where the keys of a queued command are.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Keys {
    None,
    In(Location),
    /// They are in several slots, and the command can be split.
    Splittable,
    /// They are in several slots, and the command cannot be split.
    AcrossSlots,
}

impl TransactionState {
    /// Returns true between MULTI and EXEC or DISCARD.
    pub(crate) fn is_open(&self) -> bool {
        self.queue.is_some()
    }

    /// Returns true if the connection watches any key.
    pub(crate) fn is_watching(&self) -> bool {
        !self.watched.is_empty()
    }

    /// Returns true if a command continues or ends a transaction that holds locks through this connection.
    pub(crate) fn is_continued_by(&self, id: CommandId) -> bool {
        use CommandId::{PartitionAcquire, PartitionCall, PartitionCommit, PartitionUnlock};
        self.participant.is_some()
            && matches!(id, PartitionAcquire | PartitionCall | PartitionCommit | PartitionUnlock)
    }

    /// Iterates over the queued commands.
    pub(crate) fn commands(&self) -> impl Iterator<Item = &OwnedCommand> + Clone {
        self.queue.iter().flat_map(|queue| &queue.commands).map(|queued| &queued.command)
    }

    /// Returns true if the queued commands are those with which Redis's Sentinel reconfigures a server.
    pub(crate) fn is_from_redis_sentinel(&self) -> bool {
        replicaof::is_sentinel_transaction(self.commands().map(|command| command.spec.id))
    }
}

/// Closes the connection's transaction and unwatches all keys. Returns the state that was discarded.
pub(crate) fn discard(connection: &mut Connection) -> TransactionState {
    connection.session.set_queued_count(None);
    connection.session.buffered.transaction.store(0, Relaxed);
    std::mem::take(&mut connection.transaction)
}

/// Executes MULTI while no transaction is open, and buffers its reply without flushing.
pub(crate) fn begin(connection: &mut Connection, spec: &'static CommandSpec, args: &[&[u8]]) {
    connection.transaction.queue = Some(Queue::default());
    connection.session.set_queued_count(Some(0));
    insight::monitor(connection, spec, args);
    connection.buffer_result(spec, Ok(Reply::ok()));
}

/// Executes WATCH or a related command while no transaction is open, and buffers its reply.
pub(crate) async fn execute_control(
    connection: &mut Connection,
    spec: &'static CommandSpec,
    args: Vec<Bytes>,
) -> io::Result<()> {
    let command = OwnedCommand { spec, args };
    let args = &command.args;
    let result = match spec.id {
        CommandId::Watch => watch(connection, &command).await,
        CommandId::Unwatch => {
            connection.transaction.watched.clear();
            Ok(Reply::ok())
        }
        CommandId::Exec => Err(Error::Message("EXEC without MULTI")),
        CommandId::Discard => Err(Error::Message("DISCARD without MULTI")),
        CommandId::PartitionWatch => partition::watch(connection, args).await,
        CommandId::PartitionExec => return partition::exec(connection, spec, args).await,
        CommandId::PartitionAwait => {
            crate::pipeline::blocking::defer_await(connection, command);
            return Ok(());
        }
        _ => return protocol::execute(connection, spec, args).await,
    };
    insight::monitor(connection, spec, args);
    connection.complete(spec, result).await
}

/// Returns true if the client's tenant may have transactions across slots. A quorum tenant may not, because a failure during
/// EXEC can leave some parts applied.
fn may_span_slots(connection: &Connection) -> bool {
    let state = connection.server.context.meta.published().state;
    let tenant = state.tenants().get(&connection.session.tenant());
    state.metadata_version() >= SLOT_LOCKS_VERSION
        && tenant.is_some_and(|tenant| tenant.settings.ack == Ack::Async)
}

/// Checks that this connection can coordinate a transaction across slots.
fn ensure_may_coordinate(connection: &Connection) -> Result<(), Error> {
    let is_allowed = connection.session.listener == ListenerKind::Proxy && may_span_slots(connection);
    is_allowed.then_some(()).ok_or(CrossSlot.into())
}

/// `WATCH key [key ...]`
async fn watch(connection: &mut Connection, command: &OwnedCommand) -> Result<Reply, Error> {
    let keys = &command.args[1..];
    if connection.transaction.watched.len() + keys.len() > WATCHED_KEYS {
        return Err(Error::TooManyWatched);
    }
    let first = key_slot(&keys[0]);
    if connection.session.colocated_partition().is_none() && keys.iter().any(|key| key_slot(key) != first) {
        ensure_may_coordinate(connection)?;
    }
    let database = connection.session.database();
    let mut groups: BTreeMap<PartitionId, (Location, Vec<Bytes>)> = BTreeMap::new();
    for key in keys {
        let location = Location::of_slot(connection, key_slot(key));
        let (_, group) = groups.entry(location.partition).or_insert((location, Vec::new()));
        group.push(Bytes::copy_from_slice(&database.stored(key)));
    }

    let is_proxy = connection.session.listener == ListenerKind::Proxy;
    let mut versions = Vec::new();
    let mut remote = Vec::new();
    for (location, keys) in groups.into_values() {
        if location.try_locally(connection, slice::from_ref(command))? {
            match execute::watch_locally(connection, location, &keys).await {
                Ok(version) => {
                    versions.push((keys, version));
                    continue;
                }
                // Watching is safe to repeat, so the partition's next primary may do it.
                Err(rejection) if is_proxy && !rejection.is_final() => {}
                Err(rejection) => return Err(location.error(connection, rejection)),
            }
        }
        remote.push((location, keys));
    }
    if !remote.is_empty() {
        let upstream = connection.server.proxy.upstream(&connection.session)?;
        let calls = remote.iter().map(|(location, keys)| execute::watch_upstream(&upstream, *location, keys));
        let replies = join_all(calls).await;
        for ((_, keys), reply) in remote.into_iter().zip(replies) {
            match reply {
                Ok(version) => versions.push((keys, version)),
                Err(error_reply) => return Ok(error_reply),
            }
        }
    }

    let tenant = connection.session.tenant();
    for (keys, version) in versions {
        for key in keys {
            let location = Location::of_slot(connection, key_slot(&key));
            connection.transaction.watched.entry(key).or_insert(Watch { tenant, location, version });
        }
    }
    Ok(Reply::ok())
}

/// What remains to be done for a request that has arrived while a transaction is open.
pub(crate) enum Enqueued {
    /// Nothing: its reply has been buffered.
    Replied,
    /// It is EXEC, for [`exec`].
    Exec(&'static CommandSpec),
    /// It is QUIT or RESET, which has discarded the transaction and has to be executed as usual.
    Outside,
}

/// Handles a request while a transaction is open, which usually means queueing it. It never flushes.
pub(crate) fn enqueue(connection: &mut Connection, args: &[&[u8]]) -> io::Result<Enqueued> {
    use CommandId::{Discard, Exec, Quit, Reset, Watch};
    let identity = connection.session.identity();
    match plan(connection.session.listener, identity.as_deref(), args) {
        Plan::Http => return Err(connection.abort_http()),
        Plan::Node(spec) if matches!(spec.id, Reset | Quit) => {
            discard(connection);
            return Ok(Enqueued::Outside);
        }
        // As in Redis, these two errors do not abort the transaction.
        Plan::Multi(spec) => {
            connection.buffer_rejection(Some(spec), Error::Message("MULTI calls can not be nested"))
        }
        Plan::Transaction(spec) if spec.id == Watch => {
            connection.buffer_rejection(Some(spec), Error::Message("WATCH inside MULTI is not allowed"))
        }
        Plan::Transaction(spec) if spec.id == Discard => {
            discard(connection);
            connection.session.clear_caching_override();
            insight::monitor(connection, spec, args);
            connection.buffer_result(spec, Ok(Reply::ok()));
        }
        Plan::Transaction(spec) if spec.id == Exec => return Ok(Enqueued::Exec(spec)),
        Plan::Rejected { spec, error } => abort(connection, spec, error),
        ref plan @ (Plan::Keys(spec, _)
        | Plan::Unbatched(spec, _)
        | Plan::Node(spec)
        | Plan::FanOut(spec)
        | Plan::AcrossSlots(spec)
        | Plan::Transaction(spec)) => {
            let checked = check_queueable(connection, plan, args).and_then(|keys| {
                // The proxy leaves commands on keys to be charged at EXEC, by the node that executes them.
                let is_charged = keys == Keys::None || connection.session.listener == ListenerKind::Cluster;
                let error = is_charged
                    .then(|| over_quota(spec, identity.as_deref(), connection.started_us))
                    .flatten();
                error.map_or(Ok(keys), Err)
            });
            match checked {
                Ok(keys) => push(connection, spec, args, keys),
                Err(error) => abort(connection, Some(spec), error),
            }
        }
    }
    Ok(Enqueued::Replied)
}

/// Checks that a command may be part of a transaction, and returns where its keys are.
fn check_queueable(connection: &Connection, plan: &Plan, args: &[&[u8]]) -> Result<Keys, Error> {
    match *plan {
        Plan::Node(spec) if spec.id == CommandId::ClientKill => {
            let ids = connection.transaction.commands().map(|command| command.spec.id).chain([spec.id]);
            replicaof::is_sentinel_transaction(ids).then_some(Keys::None).ok_or(Error::NotQueued)
        }
        _ if connection.transaction.is_from_redis_sentinel() => Err(Error::NotQueued),
        Plan::Transaction(spec) if spec.id == CommandId::Unwatch => Ok(Keys::None),
        Plan::Node(spec) if is_queueable_on_node(spec, args.len()) => Ok(Keys::None),
        Plan::Node(spec) if !spec.has_keys() && runs_in_partition(connection, spec) => Ok(Keys::None),
        Plan::Unbatched(_, None) => Ok(Keys::None),
        Plan::FanOut(_) => ensure_may_coordinate(connection).map(|()| Keys::Splittable),
        Plan::Node(spec)
            if KeyspaceCommand::is_on_all_keys(spec.id)
                && connection.session.listener == ListenerKind::Proxy
                && connection.session.may_cross_slots() =>
        {
            Ok(Keys::AcrossSlots)
        }
        Plan::AcrossSlots(_) => Ok(Keys::AcrossSlots),
        // Many slow commands in one operation would hold the partition for too long.
        Plan::Keys(spec, _) if Shard::takes_long(spec.id) => Err(Error::NotQueued),
        Plan::Keys(spec, slot) | Plan::Unbatched(spec, Some(slot)) => {
            let location = Location::of_slot(connection, slot);
            precheck(connection, location, spec, args).map_or(Ok(Keys::In(location)), Err)
        }
        _ => Err(Error::NotQueued),
    }
}

/// Returns the MOVED, OOM or BUSY error that a command would get if it were executed now. Redis reports these when the command
/// is queued.
fn precheck(
    connection: &Connection,
    location: Location,
    spec: &'static CommandSpec,
    args: &[&[u8]],
) -> Option<Error> {
    if let Some(redirect) = location.redirect(connection) {
        return (connection.session.listener == ListenerKind::Cluster).then_some(redirect);
    }
    let executor = &connection.server.context.engine.executor;
    let rejection = executor.precheck(
        connection.session.caller(),
        location.partition,
        spec,
        args,
        connection.started_us,
    )?;
    Some(location.error(connection, rejection))
}

/// Returns true if a node command may be queued. Commands that span partitions may not, nor may those that change how the
/// transaction's other replies are delivered.
fn is_queueable_on_node(spec: &CommandSpec, arg_count: usize) -> bool {
    use CommandId::*;
    !(matches!(spec.id, Auth | ClientCaching | ClientReply | ClientTracking | Hello | Wait)
        || spec.flags.contains(Flag::NoMulti)
        || spec.name.starts_with("partition")
        || KeyspaceCommand::is_on_all_keys(spec.id)
        || subscription(spec.id).is_some_and(|(_, subscribes)| subscribes || arg_count != 2))
}

/// Returns true if a queued command belongs to the atomic part of a transaction, which the engine executes on the partition.
fn runs_in_partition(connection: &Connection, spec: &CommandSpec) -> bool {
    let needs_all_keys = KeyspaceCommand::is_on_all_keys(spec.id) || spec.id == CommandId::Swapdb;
    spec.runs_script()
        || Shard::executes(spec.id)
        || spec.id == CommandId::Select
        || needs_all_keys && connection.session.colocated_partition().is_some()
}

/// Adds a command to the open transaction, and replies QUEUED.
fn push(connection: &mut Connection, spec: &'static CommandSpec, args: &[&[u8]], keys: Keys) {
    let queue = connection.transaction.queue.get_or_insert_default();
    queue.arg_count += args.len() + 1;
    queue.size_bytes += args.iter().map(|arg| arg.len() + ARG_OVERHEAD_BYTES).sum::<usize>();
    if queue.arg_count > QUEUED_ARGS || queue.size_bytes > MAX_BULK_BYTES {
        return abort(connection, Some(spec), Error::TooMuchQueued);
    }
    // An aborted transaction will never run, so its commands are not kept.
    if !queue.is_aborted {
        let args = args.iter().map(|arg| Bytes::copy_from_slice(arg)).collect();
        queue.commands.push(QueuedCommand { command: OwnedCommand { spec, args }, keys });
        connection.session.set_queued_count(Some(queue.commands.len()));
        connection.session.buffered.transaction.store(queue.size_bytes as u64, Relaxed);
    }
    connection.output.bytes.extend_from_slice(b"+QUEUED\r\n");
}

/// Rejects a command, and marks the transaction so that EXEC will fail. A rejected EXEC discards the transaction at once.
pub(crate) fn abort(connection: &mut Connection, spec: Option<&'static CommandSpec>, error: Error) {
    if spec.is_some_and(|spec| spec.id == CommandId::Exec) {
        discard(connection);
    }
    if let Some(queue) = &mut connection.transaction.queue {
        queue.is_aborted = true;
        queue.commands = Vec::new();
    }
    connection.buffer_rejection(spec, error);
}

/// `EXEC`: closes the open transaction and executes it.
pub(crate) async fn exec(connection: &mut Connection, spec: &'static CommandSpec) -> io::Result<()> {
    let is_from_sentinel = connection.transaction.is_from_redis_sentinel();
    let TransactionState { watched, queue, .. } = discard(connection);
    let Queue { commands, is_aborted, .. } = queue.unwrap_or_default();
    if is_aborted {
        let is_busy = connection.server.is_busy_for(&connection.session);
        let error = if is_busy { Error::Aborted(Error::Busy.to_string()) } else { Error::ExecAbort };
        return connection.reject(Some(spec), error).await;
    }

    // The user's permissions or tenant may have changed since the commands were queued and the keys were watched.
    let tenant = connection.session.tenant();
    let authorized = connection.session.identity().iter().try_for_each(|identity| {
        commands.iter().try_for_each(|queued| authorize(identity, queued.command.spec, &queued.command.args))
    });
    if let Err(error) = authorized {
        return connection.reject(Some(spec), Error::ExecDenied(error)).await;
    }
    if watched.values().any(|watch| watch.tenant != tenant) {
        return connection.complete(spec, Ok(Reply::NullArray)).await;
    }
    if is_from_sentinel {
        let commands: Vec<OwnedCommand> = commands.into_iter().map(|queued| queued.command).collect();
        let Connection { server, session, .. } = connection;
        let result = Box::pin(replicaof::run_sentinel_transaction(server, session, &commands)).await;
        return connection.complete(spec, result).await;
    }

    let mut locations = commands
        .iter()
        .filter_map(|queued| if let Keys::In(location) = queued.keys { Some(location) } else { None })
        .chain(watched.values().map(|watch| watch.location));
    let location = locations.next();
    let is_together = |other: Location| {
        location.is_none_or(|first| first.slot == other.slot)
            || connection.session.colocated_partition().is_some()
    };
    let has = |keys| commands.iter().any(|queued| queued.keys == keys);
    let spans_slots = !locations.all(is_together) || has(Keys::Splittable) || has(Keys::AcrossSlots);
    // A script may use keys that it has not declared.
    let has_script = commands.iter().any(|queued| queued.command.spec.runs_script());
    let is_interactive =
        has(Keys::AcrossSlots) || spans_slots && has_script && connection.session.may_cross_slots();
    if is_interactive && !connection.session.may_cross_slots() {
        return connection.reject(Some(spec), CrossSlot.into()).await;
    }
    if spans_slots && let Err(error) = ensure_may_coordinate(connection) {
        return connection.reject(Some(spec), error).await;
    }

    let mut unit = Unit::empty(location.unwrap_or_else(|| Location::for_keyless(connection)));
    // The decision is made once, because it may change at any time, and the transaction's messages must keep their order.
    let has_ordered_messages = commands.iter().any(|queued| {
        publishing_partition(&connection.server.context, &connection.session, queued.command.spec).is_some()
    });
    for QueuedCommand { command, keys } in commands {
        if command.spec.id == CommandId::ScriptLoad {
            // An EVALSHA in the atomic part may need the script. SCRIPT LOAD runs again later, and reports any error then.
            let _ = connection.server.load_script(tenant, &command.args[2]);
        }
        if keys == Keys::AcrossSlots
            || runs_in_partition(connection, command.spec)
            || has_ordered_messages && publishes(command.spec.id)
        {
            unit.commands.push(command);
        } else {
            unit.node_commands.push(execute::NodeCommand { position: unit.commands.len(), command });
        }
    }
    if !spans_slots || is_interactive {
        unit.watched = watched.into_iter().map(|(key, watch)| (key, watch.version)).collect();
        return if is_interactive {
            Box::pin(interactive::execute_unit(connection, spec, unit)).await
        } else {
            execute_unit(connection, spec, unit).await
        };
    }
    let parts = Parts::divide(&unit.commands, watched, |slot| Location::of_slot(connection, slot));
    let outcome = Box::pin(two_phase::run(connection, &unit.commands, &parts)).await;
    drop(parts);
    execute::complete_unit(connection, spec, unit, outcome).await
}
