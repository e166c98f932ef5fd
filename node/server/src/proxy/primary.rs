//! Executes a command that the proxy has made up, such as a piece of an MGET, on the primary of its partition.

use super::UNEXPECTED_REPLY;
use crate::{Server, Session};
use bytes::{Bytes, BytesMut};
use predis_engine::{Caller, OwnedCommand, Rejection};
use predis_resp::{CommandSpec, Protocol, Reply};
use predis_types::PartitionId;

/// A command that this node's engine has executed.
pub(crate) struct LocalCall {
    pub(super) command: OwnedCommand,
    /// The reply, without its long strings.
    pub(super) encoded_reply: BytesMut,
    pub(super) took_us: u64,
}

/// Executes a command on this node's engine if that serves the partition, and otherwise through the cluster client, which
/// follows redirects and waits for a failover. Returns the reply in RESP3.
pub(crate) async fn call_primary(
    server: &Server,
    session: &Session,
    partition: PartitionId,
    command: OwnedCommand,
) -> (Reply, Option<LocalCall>) {
    let context = &server.context;
    let writes = command.spec.may_write();
    if context.topology.load().primary(partition) == Some(context.node()) {
        // The proxy does the tracking and the measuring of misses for all pieces alike, wherever they are executed.
        let caller =
            Caller { protocol: Protocol::Resp3, tracked_reader: None, client: None, ..session.caller() };
        let started_us = context.clock.mono_us();
        let result = context.engine.executor.execute(caller, partition, &command).await;
        if writes && result.as_ref().map_or_else(|rejection| rejection.was_executed(), |_| true) {
            session.record_writes([partition].into_iter());
        }
        match result {
            Ok(buffer) => {
                let took_us = context.clock.mono_us().saturating_sub(started_us);
                let call = LocalCall { command, encoded_reply: buffer.bytes.clone(), took_us };
                let reply = buffer.into_replies().and_then(|mut replies| replies.pop());
                return (reply.unwrap_or_else(|| UNEXPECTED_REPLY.into()), Some(call));
            }
            Err(rejection) if may_forward(server, session, command.spec, &command.args, rejection) => {}
            Err(rejection) => return (server.partition_error(rejection, partition).into(), None),
        }
    }
    if writes {
        server.record_forwarded_write(session, partition);
    }
    match server.proxy.upstream(session) {
        Ok(upstream) => (Box::pin(upstream.call(&command.args)).await, None),
        Err(error) => (error.into(), None),
    }
}

/// Returns true if a command that the engine has rejected may be sent to the partition's next primary, which hides a failover
/// from the client.
pub(crate) fn may_forward(
    server: &Server,
    session: &Session,
    spec: &CommandSpec,
    args: &[Bytes],
    rejection: Rejection,
) -> bool {
    let may_repeat = || server.proxy.upstream(session).is_ok_and(|upstream| upstream.may_repeat(spec, args));
    !rejection.is_final() && (!rejection.was_executed() || rejection == Rejection::Suppressed && may_repeat())
}
