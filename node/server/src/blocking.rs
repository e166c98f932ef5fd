//! Blocking commands, such as BLPOP and XREAD BLOCK, as the connection sees them. The engine does the waiting for data; this
//! module adds the timeout, CLIENT UNBLOCK, disconnects and forwarding at the proxy.

use crate::{
    connection::Connection,
    error::Error,
    insight::{self, Executed},
    proxy,
    routing::{Location, should_forward},
    session::ListenerKind,
};
use predis_engine::{Caller, OwnedCommand, Rejection};
use predis_resp::Reply;
use std::{io, time::Duration};
use tokio::time::Instant;

/// A blocking command that is being executed.
struct Blocked {
    command: OwnedCommand,
    caller: Caller,
    deadline: Instant,
    /// Whether the client gets push messages while it waits. A tracked read does not, because an invalidation could overtake the
    /// reply that it invalidates.
    delivers_pushes: bool,
}

/// Executes a blocking command, waits for it for up to `timeout`, and buffers its reply.
pub(crate) async fn execute(
    connection: &mut Connection,
    command: OwnedCommand,
    location: Location,
    timeout: Duration,
) -> io::Result<()> {
    let spec = command.spec;
    let caller = connection.session.caller();
    let delivers_pushes = caller.tracked_reader.is_none() || spec.may_write();
    let mut blocked = Blocked { command, caller, deadline: Instant::now() + timeout, delivers_pushes };
    // CLIENT LIST and MONITOR show the command while it is blocked.
    connection.session.record_commands(spec.id, 0);
    connection.session.clear_caching_override();
    insight::monitor(connection, spec, &blocked.command.args);

    let local_result = match location.try_locally(connection, std::slice::from_ref(&blocked.command)) {
        Ok(true) => blocked.wait_locally(connection, location).await?,
        Ok(false) => None,
        Err(error) => Some(Err(error)),
    };
    let result = match local_result {
        Some(result) => result,
        None => blocked.wait_upstream(connection).await?,
    };

    // Time spent blocked does not count as the command's latency.
    connection.restart_timer();
    let args = &blocked.command.args;
    insight::measure(connection, 1, 0, |_| Some(Executed { spec, args, reply: &[] }));
    connection.complete(spec, result.map(|reply| spec.shape(args.len(), reply, caller.protocol))).await
}

impl Blocked {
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
        let cancelled = async {
            tokio::select! {
                biased;
                Ok(reply) = session.block() => reply_if_cancelled = reply,
                () = tokio::time::sleep_until(self.deadline) => {}
                () = session.wait_for_stop() => {}
            }
        };
        let block = server.context.engine.executor.block(
            self.caller,
            location.partition,
            &mut self.command,
            cancelled,
        );
        let result = connection.wait_while_connected(self.delivers_pushes, block).await?;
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

    /// Forwards the command to the partition's primary, and waits for its reply.
    async fn wait_upstream(&self, connection: &mut Connection) -> io::Result<Result<Reply, Error>> {
        let session = connection.session.clone();
        let upstream = match connection.server.proxy.upstream(&session) {
            Ok(upstream) => upstream,
            Err(error) => return Ok(Err(error)),
        };
        connection.record_forwarded_writes(std::slice::from_ref(&self.command));
        proxy::record_forwarded(&connection.server, &self.command, self.caller.tracked_reader);
        let reply = async {
            tokio::select! {
                biased;
                reply = upstream.block(&self.command, self.deadline) => Some(reply),
                Ok(reply) = session.block() => Some(reply),
                () = session.wait_for_stop() => None,
            }
        };
        let reply = connection.wait_while_connected(self.delivers_pushes, reply).await?;
        Ok(Ok(reply.ok_or(io::ErrorKind::ConnectionAborted)?))
    }
}
