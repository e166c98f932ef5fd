//! Executes a pipeline at the proxy endpoint, sending each command to the node that serves its keys.
//!
//! ```text
//! GET a  SET b  GET a | DBSIZE | GET c      a and b run concurrently if they are in different partitions; then DBSIZE; then c
//! ```
//! Consecutive commands on keys form a segment. Within a segment, the commands of one partition run in order, and different
//! partitions run concurrently. The whole segment takes one round trip to the other nodes. Any other request ends the segment.
//! Replies always come in the order of the requests. [Local reads](super::local_reads) run before the segment's other commands.

use super::{
    local_reads::{LocalReader, is_replica_read},
    replies::{Finished, Outcome, reply_all, suppressed_error},
    router::with_trace,
    segment::{self, Entry},
};
use crate::{
    commands::{Request, search::drop_indexes_after_flush},
    connection::Connection,
    pipeline::{
        Requests,
        dispatch::{Plan, apply_quota, plan_on_keys},
        routing::Location,
        single,
    },
    transaction,
};
use predis_client::{Relayed, RoutedCommand};
use predis_engine::{OwnedCommand, ReplyBuffer};
use predis_resp::lookup;
use predis_types::{PartitionId, key_slot};
use std::{collections::BTreeMap, io, ops::Range};

/// Executes a range of requests and buffers their replies. Returns the index of the first request that was not executed, which
/// is before the end if the connection is closing, has deferred a request or has become restricted.
pub(crate) async fn execute_pipeline(
    connection: &mut Connection,
    requests: &Requests<'_>,
    range: Range<usize>,
) -> io::Result<usize> {
    connection.started_us = connection.now_us();
    let mut segment = Vec::with_capacity(range.len());
    for index in range.clone() {
        if connection.transaction.is_open()
            && Box::pin(transaction::enqueue(connection, requests.get(index))).await?
        {
            continue;
        }
        let args = requests.get(index);
        let plan = plan_on_keys(connection.session.listener, connection.session.identity().as_deref(), args)
            .map_or_else(|other| *other, |(spec, slot)| Plan::on_keys(spec, slot));
        if let Plan::Keys(spec, _) | Plan::Unbatched(spec, _) = plan
            && let Some(partition) = connection.segment_partition(&plan)
        {
            segment.push(Entry::new(index, RoutedCommand { spec, args, partition }));
            // PREDIS.TRACE and CLIENT CACHING apply to the next command only, so that command gets a segment of its own.
            if connection.trace.is_some() || connection.session.tracking_id().is_some() {
                segment::execute(connection, requests, std::mem::take(&mut segment)).await?;
            }
            continue;
        }
        segment::execute(connection, requests, std::mem::take(&mut segment)).await?;
        let plan = apply_quota(plan, &connection.session, connection.started_us);
        Box::pin(single::execute_plan(connection, plan, requests.to_owned(index))).await?;
        if connection.session.is_closing()
            || connection.deferred.is_some()
            || single::is_restricted(connection)
        {
            return Ok(index + 1);
        }
    }
    segment::execute(connection, requests, segment).await?;
    Ok(range.end)
}

impl Connection {
    /// Returns the partition of a request that can be part of a segment, and `None` for a request that ends one.
    pub(crate) fn segment_partition(&self, plan: &Plan) -> Option<PartitionId> {
        match *plan {
            Plan::Keys(_, slot) => Some(Location::of_slot(self, slot).partition),
            // Queue libraries send pipelines of scripts. A local script gains nothing from a segment.
            Plan::Unbatched(spec, _) if spec.runs_script() => {
                let context = &self.server.context;
                let partition = self.session.colocated_partition()?;
                (context.topology.load().primary(partition) != Some(context.node())).then_some(partition)
            }
            _ => None,
        }
    }
}

/// Replies to requests that this node executed but may no longer acknowledge. Those that are safe to repeat are forwarded to the
/// new primary, and the others get an error that says that their outcome is unknown.
pub(crate) async fn retry_elsewhere(
    connection: &mut Connection,
    requests: &Requests<'_>,
    range: Range<usize>,
) -> io::Result<()> {
    // The requests were planned for a batch, so each is a known command with keys.
    let mut commands = Vec::with_capacity(range.len());
    let mut last_writes = BTreeMap::new();
    for args in range.map(|index| requests.to_owned(index)) {
        let spec = lookup(&args).expect("the request was executed");
        let slot = spec.keys_of(&args).next().map(|index| key_slot(&args[index]));
        let partition = slot.map(|slot| Location::of_slot(connection, slot).partition);
        if spec.may_write() {
            last_writes.insert(partition, commands.len());
        }
        commands.push((partition, OwnedCommand { spec, args }));
    }
    for (position, (partition, command)) in commands.into_iter().enumerate() {
        // A later write may survive, and then a repeated command would run after it.
        let is_overtaken = last_writes.get(&partition).is_some_and(|last| *last > position);
        let upstream = connection.server.proxy.upstream(&connection.session);
        if !is_overtaken && upstream.is_ok_and(|upstream| upstream.may_repeat(command.spec, &command.args)) {
            connection.started_us = connection.now_us();
            forward(connection, command).await?;
        } else {
            connection.reject(Some(command.spec), suppressed_error(command.spec)).await?;
        }
    }
    Ok(())
}

/// Executes one command through the cluster client, which splits it across nodes if it has to, and buffers the reply.
pub(crate) async fn forward(connection: &mut Connection, command: OwnedCommand) -> io::Result<()> {
    connection.record_forwarded_writes(std::slice::from_ref(&command));
    let is_local_read = connection.reads_from_replicas()
        && is_replica_read(command.spec)
        && command.spec.is_splittable(&command.args)
        && connection.session.colocated_partition().is_none();
    let mut outcome = match connection.server.proxy.upstream(&connection.session) {
        Ok(upstream) if is_local_read => {
            let caller = connection.session.caller();
            let reader = LocalReader { context: &connection.server.context, upstream: &upstream, caller };
            Outcome::forwarded(
                with_trace(connection.trace, Box::pin(reader.read_across_slots(&command))).await,
            )
        }
        Ok(upstream) => Outcome::forwarded(with_trace(connection.trace, upstream.call(&command.args)).await),
        Err(error) => Outcome::Rejected(error),
    };
    if let Outcome::Forwarded(Relayed::Decoded(reply)) = &mut outcome {
        let Connection { server, session, .. } = &*connection;
        server.report_shared_misses(session.tenant(), &command, reply);
        let request = Request { server, session, spec: command.spec, args: &command.args };
        if !reply.is_error()
            && let Err(error) = drop_indexes_after_flush(&request).await
        {
            *reply = error.into();
        }
    }
    connection.route = connection.route_of(None, std::slice::from_ref(&command));
    let args: Vec<&[u8]> = command.args.iter().map(AsRef::as_ref).collect();
    let finished = Finished { spec: command.spec, args: &args, outcome, partition: None, nanos: None };
    reply_all(connection, vec![finished], &ReplyBuffer::default()).await
}
