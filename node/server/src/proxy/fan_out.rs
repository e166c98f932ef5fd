//! Commands that the proxy splits across nodes, such as MGET.

use super::{
    MeasuredCommands,
    local_reads::{LocalReader, is_replica_read},
    record_forwarded,
    upstream::with_trace,
};
use crate::{connection::Connection, error::Error};
use predis_engine::OwnedCommand;
use predis_resp::Reply;
use std::{io, pin::pin, slice};

/// Executes one command through the cluster client, which splits it across nodes, and buffers the reply.
pub(crate) async fn fan_out(connection: &mut Connection, command: OwnedCommand) -> io::Result<()> {
    let result = execute(connection, &command).await;
    connection.route = connection.route_of(None, slice::from_ref(&command));
    if connection.counts_traffic() && result.is_ok() {
        let nanos = 1000 * connection.now_us().saturating_sub(connection.started_us);
        connection.count_call(&connection.route, nanos);
    }
    connection.complete(command.spec, result).await?;
    connection.route.clear();
    Ok(())
}

async fn execute(connection: &mut Connection, command: &OwnedCommand) -> Result<Reply, Error> {
    let OwnedCommand { spec, args } = command;
    connection.record_forwarded_writes(slice::from_ref(command));
    let is_local_read = connection.reads_from_replicas()
        && is_replica_read(spec)
        && spec.is_splittable(args)
        && connection.session.colocated_partition().is_none();
    let trace = connection.trace.take();
    let mut measured = MeasuredCommands::new(connection, slice::from_ref(command));
    let Connection { server, session, .. } = &*connection;
    let upstream = server.proxy.upstream(session)?;
    let reply = if is_local_read {
        let reader = LocalReader { context: &server.context, upstream: &upstream };
        with_trace(trace, Box::pin(reader.read_across_slots(session.caller(), command))).await
    } else {
        measured.send(pin!(with_trace(trace, upstream.call(args)))).await
    };
    record_forwarded(server, session.id, command, session.tracked_reader());
    measured.finish(slice::from_ref(&reply));
    Ok(spec.shape_for(args, reply, session.protocol()))
}
