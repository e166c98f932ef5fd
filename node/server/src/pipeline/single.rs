//! Requests that are executed one at a time instead of in a batch.
//!
//! These are all requests other than plain commands on keys, and every request of a restricted connection: one that is in
//! subscriber mode, has turned its replies off, may be subject to CLIENT PAUSE, or has [halted](super::ordered).

use super::{Pipeline, Requests, ordered};
use crate::{
    clients::pause,
    commands::{self, Request, pubsub::subscription, wait::Blocking},
    connection::Connection,
    error::Error,
    pipeline::{blocking, dispatch::Plan, routing::Location},
    proxy,
    standalone::redis_replicas,
    stats::insight::{self, Executed},
    transaction::{self, Unit},
};
use bytes::Bytes;
use predis_engine::OwnedCommand;
use predis_resp::{CommandId, Reply, lookup};
use predis_types::Slot;
use std::{io, sync::atomic::Ordering::Relaxed};

/// Whether a connection gets replies, as set by CLIENT REPLY.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum ReplyMode {
    On,
    Off,
    /// The next command gets no reply.
    Skip,
}

/// Returns true if each of the connection's requests needs its own checks, so that they cannot be batched.
pub(super) fn is_restricted(connection: &Connection) -> bool {
    connection.reply_mode != ReplyMode::On
        || connection.session.is_in_subscriber_mode()
        || connection.server.pauses.is_any()
        || ordered::is_halted(connection)
}

/// Executes the request at `index` for a restricted connection, and returns the index of the next request.
pub(super) async fn execute_restricted(
    connection: &mut Connection,
    requests: &Requests<'_>,
    index: usize,
) -> io::Result<usize> {
    let next = check_and_execute(connection, requests, index).await?;
    connection.session.is_paused.store(false, Relaxed);
    Ok(next)
}

async fn check_and_execute(
    connection: &mut Connection,
    requests: &Requests<'_>,
    index: usize,
) -> io::Result<usize> {
    use CommandId::{ClientReply, Ping, Quit, Reset};
    if ordered::is_halted(connection) {
        ordered::skip(connection).await?;
        return Ok(index + 1);
    }
    let spec = lookup(requests.get(index)).ok();
    let is_subscription = spec.is_some_and(|spec| subscription(spec.id).is_some());
    if let Some(spec) = spec {
        if connection.session.is_in_subscriber_mode()
            && !is_subscription
            && !matches!(spec.id, Ping | Quit | Reset)
        {
            connection.reject(Some(spec), Error::SubscriberMode(spec.name)).await?;
            return Ok(index + 1);
        }
        pause::wait_if_paused(connection, spec, requests, index).await?;
    }

    let mode = connection.reply_mode;
    if mode == ReplyMode::Skip {
        connection.reply_mode = ReplyMode::On;
    }
    // As in Redis, subscription confirmations are sent even while replies are off.
    let gets_reply = mode == ReplyMode::On
        || is_subscription
        || spec.is_some_and(|spec| matches!(spec.id, ClientReply | Reset));
    if gets_reply {
        return Pipeline::new(connection, requests, index..index + 1).run().await;
    }
    // Earlier replies are written first, so that the second flush discards only this command's reply.
    connection.flush().await?;
    let discarded_before = std::mem::replace(&mut connection.discards_replies, true);
    let next = Pipeline::new(connection, requests, index..index + 1).run().await?;
    blocking::execute_deferred(connection).await?;
    connection.flush().await?;
    connection.discards_replies = discarded_before;
    Ok(next)
}

/// Executes a request that is not part of a batch, according to its plan, and buffers its reply.
pub(crate) async fn execute_plan(
    connection: &mut Connection,
    plan: Plan,
    args: Vec<Bytes>,
) -> io::Result<()> {
    let keeps_caching_override = plan.keeps_caching_override();
    match plan {
        Plan::Node(spec) if is_wait(spec.id) => blocking::defer_wait(connection, OwnedCommand { spec, args }),
        Plan::Node(spec) => {
            execute_on_node(connection, &OwnedCommand { spec, args }, Blocking::Allowed).await?
        }
        Plan::Unbatched(spec, slot) => {
            execute_unbatched(connection, OwnedCommand { spec, args }, slot).await?
        }
        Plan::AcrossSlots(spec) => match spec.timeout_of(&args) {
            Ok(Some(timeout)) => blocking::defer(connection, OwnedCommand { spec, args }, None, timeout),
            _ => {
                Box::pin(transaction::interactive::execute_command(connection, OwnedCommand { spec, args }))
                    .await?
            }
        },
        Plan::Multi(_) | Plan::Keys(..) => unreachable!("the pipeline executes these itself"),
        Plan::Transaction(spec) => Box::pin(transaction::execute_control(connection, spec, args)).await?,
        Plan::FanOut(spec) => Box::pin(proxy::fan_out(connection, OwnedCommand { spec, args })).await?,
        Plan::Rejected { spec, error } => {
            if let Some(spec) = spec.filter(|spec| spec.check_arity(args.len()).is_ok()) {
                connection.route = connection.route_of(None, &[OwnedCommand { spec, args }]);
            }
            connection.reject(spec, error).await?;
            connection.route.clear();
        }
        Plan::Http => return Err(connection.abort_http()),
    }
    if !keeps_caching_override {
        connection.session.clear_caching_override();
    }
    Ok(())
}

fn is_wait(id: CommandId) -> bool {
    matches!(id, CommandId::Wait | CommandId::Waitaof)
}

/// Defers a blocking command, or else runs a script or a similar command as a transaction of one.
async fn execute_unbatched(
    connection: &mut Connection,
    command: OwnedCommand,
    slot: Option<Slot>,
) -> io::Result<()> {
    let spec = command.spec;
    let location =
        slot.map_or_else(|| Location::for_keyless(connection), |slot| Location::of_slot(connection, slot));
    if let Ok(Some(timeout)) = spec.timeout_of(&command.args) {
        blocking::defer(connection, command, Some(location), timeout);
        return Ok(());
    }
    let unit = Unit { location, watched: Vec::new(), commands: vec![command], node_commands: Vec::new() };
    // Unboxed, this future would be allocated and copied for every PING, PUBLISH or BLPOP too.
    Box::pin(transaction::execute_unit(connection, spec, unit)).await
}

/// Executes a command that needs no partition, such as PING, INFO or CLIENT LIST, and buffers its reply.
pub(crate) async fn execute_on_node(
    connection: &mut Connection,
    command: &OwnedCommand,
    blocking: Blocking,
) -> io::Result<()> {
    let OwnedCommand { spec, args } = command;
    connection.session.record_command(spec.id);
    if spec.id == CommandId::Reset {
        transaction::discard(connection);
        connection.reply_mode = ReplyMode::On;
        connection.session.is_monitor.store(false, Relaxed);
    }

    let server = connection.server.clone();
    let session = connection.session.clone();
    let request = Request { server: &server, session: &session, spec, args };
    // `None` means that the command has no reply of its own.
    let result = match spec.id {
        CommandId::ClientReply => set_reply_mode(connection, &args[2]),
        CommandId::Replconf if commands::replication::asks_for_admin_address(args) => {
            commands::replication::admin_address(&request).map(Some)
        }
        CommandId::Replconf => connection.replica_options.get_or_insert_default().set(&args[1..]),
        // Redis's FAILOVER picks any replica, whatever its priority. After this error, Redis stays the primary.
        CommandId::Psync if args.get(3).is_some_and(|option| option.eq_ignore_ascii_case(b"FAILOVER")) => {
            Err(Error::Message(
                "Predis cannot be the target of FAILOVER. To cut over, send REPLICAOF NO ONE to it",
            ))
        }
        id @ (CommandId::Sync | CommandId::Psync) => {
            Err(Box::pin(redis_replicas::serve(connection, id)).await?)
        }
        id if subscription(id).is_some() => {
            let result = change_subscriptions(connection, command);
            connection.buffer_pushes().await?;
            result.map(|()| None)
        }
        // These can take arbitrarily long, so they end when the client disconnects.
        id if is_wait(id) => connection
            .wait_while_connected(false, Box::pin(commands::wait::run(&request, blocking)))
            .await?
            .map(Some),
        id if id == CommandId::Debug || commands::consumer::waits_for_consumer(id) => {
            connection.wait_while_connected(false, Box::pin(commands::run(&request))).await?.map(Some)
        }
        _ => Box::pin(commands::run(&request)).await.map(Some),
    };
    let reply = result
        .inspect_err(|error| server.audit(&session, Some(spec.id), error))
        .unwrap_or_else(|error| Some(Reply::from(error)));

    // As for blocking commands, the time that WAIT or WAITAOF waits is not latency.
    if is_wait(spec.id) {
        connection.restart_timer();
    }
    let nanos = connection.lap_ns(connection.now_us());
    connection.record_calls(spec.id, 1, nanos);
    // These two only label the commands that follow.
    let is_trace = spec.id == CommandId::PredisTrace;
    let is_label = is_trace || spec.id == CommandId::PartitionRebuilds;
    insight::observe(connection, usize::from(!is_label), nanos / 1000, |_| {
        (!is_label).then_some(Executed { spec, args, reply: &[] })
    });
    connection.trace = is_trace
        .then(|| commands::insight::trace_parent(args).ok())
        .flatten()
        .filter(|parent| parent.is_sampled);

    match reply {
        Some(reply) => connection.reply(spec, &reply).await,
        None => connection.flush_if_full().await,
    }
}

/// `CLIENT REPLY ON|OFF|SKIP`. Only `ON` gets a reply.
fn set_reply_mode(connection: &mut Connection, mode: &[u8]) -> Result<Option<Reply>, Error> {
    connection.reply_mode = match &mode.to_ascii_uppercase()[..] {
        b"ON" => ReplyMode::On,
        b"SKIP" if connection.reply_mode != ReplyMode::Off => ReplyMode::Skip,
        b"OFF" | b"SKIP" => ReplyMode::Off,
        _ => return Err(Error::Syntax),
    };
    Ok((connection.reply_mode == ReplyMode::On).then(Reply::ok))
}

/// Executes SUBSCRIBE, UNSUBSCRIBE or one of their variants. The confirmations go through the push queue, which keeps them in
/// order with the messages of their channels.
fn change_subscriptions(connection: &mut Connection, command: &OwnedCommand) -> Result<(), Error> {
    let Connection { server, session, has_subscribed, .. } = connection;
    let channels = &server.context.channels;
    let names = &command.args[1..];
    match subscription(command.spec.id) {
        Some((source, true)) => {
            channels.subscribe(session, source, names)?;
            *has_subscribed = true;
            // The user may have lost a channel since the command was checked, unnoticed because it was not subscribed yet.
            let identity = session.identity();
            if identity
                .as_ref()
                .is_some_and(|identity| !identity.permissions.allows(command.spec, &command.args))
            {
                session.kill();
            }
        }
        Some((source, false)) => {
            channels.unsubscribe(session, source, names, |confirmation| session.push_message(&confirmation))
        }
        None => {}
    }
    Ok(())
}
