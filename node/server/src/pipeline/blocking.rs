//! Blocking commands, such as BLPOP and XREAD BLOCK, as the connection sees them. The engine does the waiting for data; this
//! module adds the timeout, CLIENT UNBLOCK, changed permissions, disconnects and forwarding at the proxy.
//!
//! A node may have many thousands of blocked clients, so each must be small. The pipeline only [defers](Deferred) such a
//! command, and it runs once the connection has let go of its requests and buffers. Futures are pinned where they are created,
//! because an `async fn` that takes one by value stores it twice.

mod pop_gate;

use crate::{
    Server,
    access::NoPermission,
    clients::session::{ListenerKind, Session},
    commands::wait::Blocking,
    connection::Connection,
    error::Error,
    pipeline::{
        routing::{Location, should_forward},
        single,
    },
    proxy,
    stats::insight::{self, Executed},
    transaction::interactive::{
        self,
        waiting::{self, BlockedClient},
    },
};
use bytes::Bytes;
use futures_util::FutureExt;
use predis_engine::{Caller, OwnedCommand, Rejection};
use predis_resp::{CommandSpec, LONG_BYTES, Reply};
use std::{
    io,
    ops::ControlFlow,
    pin::{Pin, pin},
    sync::{Arc, atomic::Ordering::AcqRel},
    time::Duration,
};
use tokio::time::Instant;

/// A command that may wait for long, and that the connection executes next, outside its pipeline.
pub(crate) enum Deferred {
    /// A command that waits for data.
    OnKeys(Blocked),
    /// WAIT or WAITAOF, which wait for replicas or for the disk.
    Wait(OwnedCommand),
    /// PARTITION AWAIT, which watches keys for a command that is blocked on another node.
    Await(OwnedCommand),
}

/// A command that waits for data in its keys.
pub(crate) struct Blocked {
    command: OwnedCommand,
    /// Where its keys are, or `None` if they are in several slots.
    location: Option<Location>,
    caller: Caller,
    deadline: Instant,
    /// Whether the client gets push messages while it waits. A tracked read does not, because an invalidation could overtake the
    /// reply that it invalidates.
    delivers_pushes: bool,
}

/// Defers a blocking command that waits for up to `timeout`. `location` is `None` if its keys are in several slots.
pub(crate) fn defer(
    connection: &mut Connection,
    command: OwnedCommand,
    location: Option<Location>,
    timeout: Duration,
) {
    let caller = connection.session.caller();
    let delivers_pushes = caller.tracked_reader.is_none() || command.spec.may_write();
    let deadline = Instant::now() + timeout;
    let blocked = Blocked { command: detach(command), location, caller, deadline, delivers_pushes };
    connection.deferred = Some(Box::new(Deferred::OnKeys(blocked)));
}

/// Defers a WAIT or a WAITAOF.
pub(crate) fn defer_wait(connection: &mut Connection, command: OwnedCommand) {
    connection.deferred = Some(Box::new(Deferred::Wait(detach(command))));
}

/// Defers a PARTITION AWAIT.
pub(crate) fn defer_await(connection: &mut Connection, command: OwnedCommand) {
    connection.deferred = Some(Box::new(Deferred::Await(detach(command))));
}

/// Copies the small arguments of a command. They may be slices of the input buffer, which they would keep allocated.
fn detach(mut command: OwnedCommand) -> OwnedCommand {
    for arg in command.args.iter_mut().filter(|arg| arg.len() < LONG_BYTES) {
        *arg = Bytes::copy_from_slice(arg);
    }
    command
}

/// Executes the connection's deferred command, if it has one, and buffers its reply.
pub(crate) async fn execute_deferred(connection: &mut Connection) -> io::Result<()> {
    let Some(mut deferred) = connection.deferred.take() else { return Ok(()) };
    match &mut *deferred {
        Deferred::OnKeys(blocked) => execute(connection, blocked).await,
        Deferred::Wait(command) => {
            Box::pin(single::execute_on_node(connection, command, Blocking::Allowed)).await
        }
        Deferred::Await(command) => Box::pin(waiting::execute_await(connection, command)).await,
    }
}

/// Returns true if a blocking command has to pass the [`pop_gate`].
pub(super) fn is_gated(connection: &Connection, spec: &CommandSpec) -> bool {
    spec.may_write()
        && connection.session.listener == ListenerKind::Proxy
        && !connection.server.context.is_standalone()
}

/// Executes a blocking command, waits for it until its deadline, and buffers its reply.
async fn execute(connection: &mut Connection, blocked: &mut Blocked) -> io::Result<()> {
    let spec = blocked.command.spec;
    // CLIENT LIST and MONITOR show the command while it is blocked.
    connection.session.record_commands(spec.id, 0);
    insight::monitor(connection, spec, &blocked.command.args);

    let is_gated = is_gated(connection, spec);
    if is_gated
        && let Some(delay) = connection.server.begin_pop(&connection.session)
        && let Some(reply) = Box::pin(blocked.wait_at_gate(connection, delay)).await?
    {
        return Box::pin(connection.complete(spec, Ok(reply))).await;
    }

    let tries_locally = blocked
        .location
        .map(|location| (location, location.try_locally(connection, std::slice::from_ref(&blocked.command))));
    let local_result = match tries_locally {
        Some((location, Ok(true))) => Box::pin(blocked.wait_locally(connection, location)).await?,
        Some((_, Ok(false))) => None,
        Some((_, Err(error))) => Some(Err(error)),
        None => Some(Box::pin(blocked.wait_across_slots(connection)).await?),
    };
    let result = match local_result {
        Some(result) => result,
        None => Box::pin(blocked.wait_upstream(connection)).await?,
    };

    if is_gated && matches!(result, Ok(Reply::Array(_) | Reply::Bulk(_) | Reply::Map(_))) {
        connection.server.record_served_pop(&connection.session);
    }

    // Time spent blocked does not count as the command's latency.
    connection.restart_timer();
    let args = &blocked.command.args;
    insight::measure(connection, 1, 0, |_| Some(Executed { spec, args, reply: &[] }));
    let result = result.map(|reply| spec.shape_for(args, reply, blocked.caller.protocol));
    connection.route.extend(blocked.location.map(|location| location.partition));
    if result.is_ok() {
        connection.count_call(&connection.route, 0);
    }
    Box::pin(connection.complete(spec, result)).await?;
    connection.route.clear();
    Ok(())
}

impl Blocked {
    /// Checks the command against its user's permissions, if they have changed. That includes a forwarded command, so that the
    /// primary does not pop an element for it while its proxy is giving it up.
    fn authorize_again(&self, session: &Session) -> Result<(), Error> {
        let has_changed = session.has_new_permissions.swap(false, AcqRel);
        let identity = session.identity();
        identity.iter().filter(|_| has_changed).try_for_each(|identity| {
            let checked = identity.permissions.check(self.command.spec, &self.command.args);
            checked.map_err(|denied| Error::NoPermission(NoPermission::new(identity, denied)))
        })
    }

    /// Resolves when the user may no longer run the command.
    async fn wait_until_denied(&self, session: &Session) -> Error {
        loop {
            session.wait_for_new_permissions().await;
            if let Err(error) = self.authorize_again(session) {
                return error;
            }
        }
    }

    /// Awaits a future, unless CLIENT UNBLOCK, a stop or a disconnect comes first. Returns the reply if the command has ended.
    async fn wait_for(
        &self,
        connection: &mut Connection,
        future: Pin<&mut impl Future<Output = Option<Reply>>>,
    ) -> io::Result<Option<Reply>> {
        let session = connection.session.clone();
        let wait = pin!(async {
            tokio::select! {
                biased;
                Ok(reply) = session.block() => Ok(Some(reply)),
                () = session.wait_for_stop() => Err(io::ErrorKind::ConnectionAborted.into()),
                reply = future => Ok(reply),
            }
        });
        connection.wait_while_connected(self.delivers_pushes, wait).await?
    }

    /// Waits until pops are no longer held. The command does not time out meanwhile, because nil would mean that its keys are empty.
    async fn wait_at_gate(&self, connection: &mut Connection, delay: Duration) -> io::Result<Option<Reply>> {
        self.wait_for(connection, pin!(tokio::time::sleep(delay).map(|()| None))).await
    }

    /// Waits on this node's partition. Returns `None` if the command should be forwarded to another node instead.
    async fn wait_locally(
        &mut self,
        connection: &mut Connection,
        location: Location,
    ) -> io::Result<Option<Result<Reply, Error>>> {
        let server = connection.server.clone();
        let session = connection.session.clone();
        let writes = self.command.spec.may_write();
        let mut reply_if_cancelled = Reply::NullArray;
        let result = loop {
            if let Err(error) = self.authorize_again(&session) {
                return Ok(Some(Err(error)));
            }
            let mut has_new_permissions = false;
            let result = {
                let cancelled = pin!(async {
                    tokio::select! {
                        biased;
                        Ok(reply) = session.block() => reply_if_cancelled = reply,
                        () = tokio::time::sleep_until(self.deadline) => {}
                        () = session.wait_for_stop() => {}
                        () = session.wait_for_new_permissions() => has_new_permissions = true,
                    }
                });
                let executor = &server.context.engine.executor;
                let block =
                    pin!(executor.block(self.caller, location.partition, &mut self.command, cancelled));
                connection.wait_while_connected(self.delivers_pushes, block).await?
            };
            if !(has_new_permissions && matches!(result, Ok(None))) {
                break result;
            }
        };
        session.record_writes(writes.then_some(location.partition).into_iter());
        Ok(match result {
            Ok(Some(reply)) => Some(Ok(reply)),
            // A nil reply would look like a timeout, so a node that is stopping closes the connection instead.
            Ok(None) if session.is_stopping() => return Err(io::ErrorKind::ConnectionAborted.into()),
            Ok(None) => Some(Ok(reply_if_cancelled)),
            Err(rejection) if should_forward(connection, rejection) => None,
            // A read can continue at the next primary, from the stream ids that were resolved here.
            Err(Rejection::Suppressed) if session.listener == ListenerKind::Proxy && !writes => None,
            Err(rejection) => Some(Err(location.error(connection, rejection))),
        })
    }

    /// Tries a command whose keys are in several slots whenever one of them may have data. A try is never dropped, so that no
    /// move stops halfway. It ends by itself if its client has stopped waiting.
    async fn wait_across_slots(&mut self, connection: &mut Connection) -> io::Result<Result<Reply, Error>> {
        let server = connection.server.clone();
        let session = connection.session.clone();
        let mut client = BlockedClient::new(self.deadline);
        // Nothing is written during a try, because a client that reads slowly would prolong its locks.
        Box::pin(connection.flush()).await?;
        loop {
            let attempt = self.try_across_slots(&server, &session, &client);
            let result = connection.wait_to_end(pin!(attempt), || client.record_disconnect()).await;
            let (upstream, probes) = match result {
                Ok(ControlFlow::Continue(_)) if client.has_left() => {
                    return Err(io::ErrorKind::ConnectionAborted.into());
                }
                Ok(ControlFlow::Continue(watch)) => watch,
                Ok(ControlFlow::Break(reply)) => return Ok(Ok(reply)),
                Err(error) => return Ok(Err(error)),
            };
            let wait = pin!(async {
                tokio::select! {
                    biased;
                    () = tokio::time::sleep_until(self.deadline) => Some(Reply::NullArray),
                    () = session.wait_for_new_permissions() => None,
                    () = waiting::wait(&server, &upstream, self.caller, &probes) => None,
                }
            });
            if let Some(reply) = self.wait_for(connection, wait).await? {
                return Ok(Ok(reply));
            }
            client.record_wait();
        }
    }

    /// Tries a command across slots once. Breaks with its reply, or continues with what has to be watched.
    async fn try_across_slots(
        &mut self,
        server: &Arc<Server>,
        session: &Arc<Session>,
        client: &BlockedClient,
    ) -> Result<ControlFlow<Reply, (Arc<proxy::Upstream>, Vec<OwnedCommand>)>, Error> {
        self.authorize_again(session)?;
        let upstream = server.proxy.upstream(session)?;
        let probes = waiting::probes_of(server, &upstream, self.caller, &mut self.command).await?;
        Ok(match interactive::try_blocking(server, session, &self.command, client).await? {
            Reply::Null => ControlFlow::Continue((upstream, probes)),
            reply => ControlFlow::Break(reply),
        })
    }

    /// Forwards the command to the partition's primary, and waits for its reply.
    async fn wait_upstream(&self, connection: &mut Connection) -> io::Result<Result<Reply, Error>> {
        let session = connection.session.clone();
        let upstream = match connection.server.proxy.upstream(&session) {
            Ok(upstream) => upstream,
            Err(error) => return Ok(Err(error)),
        };
        connection.record_forwarded_writes(std::slice::from_ref(&self.command));
        proxy::record_forwarded(
            &connection.server,
            connection.session.id,
            &self.command,
            self.caller.tracked_reader,
        );
        let reply = pin!(async {
            tokio::select! {
                biased;
                reply = upstream.block(&self.command, self.deadline) => Some(Ok(reply)),
                Ok(reply) = session.block() => Some(Ok(reply)),
                error = self.wait_until_denied(&session) => Some(Err(error)),
                () = session.wait_for_stop() => None,
            }
        });
        let reply = connection.wait_while_connected(self.delivers_pushes, reply).await?;
        Ok(reply.ok_or(io::ErrorKind::ConnectionAborted)?)
    }
}
