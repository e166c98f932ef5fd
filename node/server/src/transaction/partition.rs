//! PARTITION WATCH and PARTITION EXEC: a transaction in a single request, which needs no state on the connection. The proxy and
//! the smart client use them on connections that many callers share.
//!
//! ```text
//! PARTITION WATCH partition key [key ...]                                               replies with a version
//! PARTITION EXEC partition numwatches {key version} {numargs command [argument ...]}    replies as EXEC does
//! ```

use super::{
    Unit,
    execute::{encode_unit, watch_locally},
    execute_unit,
    locking::number_arg,
    runs_in_partition,
};
use crate::{
    clients::session::ListenerKind,
    connection::Connection,
    error::Error,
    pipeline::{
        dispatch::{Plan, over_quota, plan},
        routing::{Location, parse_partition_id},
    },
};
use bytes::Bytes;
use predis_engine::{KeyspaceCommand, OwnedCommand, publishes};
use predis_resp::{CommandSpec, Reply, parse_integer};
use predis_types::{PartitionId, key_slot, limits::MAX_ARGS};
use std::io;

/// Executes PARTITION WATCH.
pub(super) async fn watch(connection: &mut Connection, args: &[Bytes]) -> Result<Reply, Error> {
    let location = parse_partition(connection, &args[2])?;
    ensure_in_partition(connection, location.partition, &args[3..])?;
    let result = watch_locally(connection, location, &args[3..]).await;
    let version = result.map_err(|rejection| location.error(connection, rejection))?;
    Ok(Reply::bulk(version.to_string()))
}

/// Executes PARTITION EXEC, and buffers its reply.
pub(super) async fn exec(
    connection: &mut Connection,
    spec: &'static CommandSpec,
    args: &[Bytes],
) -> io::Result<()> {
    // PARTITION EXEC itself was charged to the rate limit, and that pays for the first command.
    let charge = |unit: Unit| {
        let identity = connection.session.identity();
        let mut uncharged = unit.commands.iter().skip(1);
        let error = uncharged
            .find_map(|command| over_quota(command.spec, identity.as_deref(), connection.started_us));
        error.map_or(Ok(unit), Err)
    };
    match parse_unit(connection, &args[2..]).and_then(charge) {
        Ok(unit) => execute_unit(connection, spec, unit).await,
        Err(error) => connection.reject(Some(spec), error).await,
    }
}

/// Parses a partition number. The location's slot is the partition's first, which a MOVED reply will name.
pub(super) fn parse_partition(connection: &Connection, arg: &[u8]) -> Result<Location, Error> {
    let partitions = connection.server.context.engine.partitions.count();
    Ok(Location::of_partition(partitions, parse_partition_id(partitions, arg)?))
}

/// Checks that all keys belong to the partition.
fn ensure_in_partition(connection: &Connection, partition: PartitionId, keys: &[Bytes]) -> Result<(), Error> {
    let belongs = |key: &Bytes| Location::of_slot(connection, key_slot(key)).partition == partition;
    if keys.iter().all(belongs) { Ok(()) } else { Err(Error::OtherPartition(partition.0)) }
}

/// Parses a number that is not negative.
pub(super) fn parse_count(arg: &[u8]) -> Result<usize, Error> {
    parse_integer(arg).and_then(|number| usize::try_from(number).ok()).ok_or(Error::NotAnInteger)
}

/// Parses `{numargs part}`, where a part has the arguments of PARTITION EXEC.
pub(super) fn parse_parts(connection: &Connection, mut args: &[Bytes]) -> Result<Vec<Unit>, Error> {
    let mut units: Vec<Unit> = Vec::new();
    while let Some(count) = args.split_off_first() {
        let part = args.split_off(..parse_count(count)?).ok_or(Error::Syntax)?;
        units.push(parse_unit(connection, part)?);
    }
    if !units.is_sorted_by(|first, second| first.location.partition < second.location.partition) {
        return Err(Error::Message("the parts must be in ascending order of partition"));
    }
    Ok(units)
}

/// Appends `{numargs part}` to the arguments of a request.
pub(super) fn encode_parts<'u>(
    args: &mut Vec<Bytes>,
    units: impl Iterator<Item = &'u Unit>,
) -> Result<(), Error> {
    for part in units.map(encode_unit) {
        args.push(number_arg(part.len()));
        args.extend(part);
    }
    // Splitting commands adds arguments, so this limit can be exceeded although that of the queue was not.
    if args.len() > MAX_ARGS { Err(Error::TooMuchQueued) } else { Ok(()) }
}

/// Parses the arguments of PARTITION EXEC, from the partition on, and checks each command as if it had been sent alone.
fn parse_unit(connection: &Connection, args: &[Bytes]) -> Result<Unit, Error> {
    let identity = connection.session.identity();
    let identity = identity.as_deref();
    let mut rest = args;
    let mut take = |count: usize| rest.split_off(..count).ok_or(Error::Syntax);
    let location = parse_partition(connection, &take(1)?[0])?;
    let partition = location.partition;

    let mut watched = Vec::new();
    for _ in 0..parse_count(&take(1)?[0])? {
        let [key, version] = take(2)? else { return Err(Error::Syntax) };
        let version = std::str::from_utf8(version).ok().and_then(|text| text.parse().ok());
        watched.push((key.clone(), version.ok_or(Error::Syntax)?));
        ensure_in_partition(connection, partition, std::slice::from_ref(key))?;
    }

    let mut commands = Vec::new();
    while let Ok([count]) = take(1) {
        let args = take(parse_count(count)?.max(1))?;
        let spec = match plan(ListenerKind::Cluster, identity, args) {
            Plan::Keys(spec, slot) | Plan::Unbatched(spec, Some(slot))
                if Location::of_slot(connection, slot).partition == partition =>
            {
                spec
            }
            Plan::Node(spec) | Plan::Unbatched(spec, None)
                if runs_in_partition(connection, spec)
                    && connection.session.colocated_partition().is_none_or(|home| home == partition) =>
            {
                spec
            }
            Plan::Node(spec)
                if publishes(spec.id) && connection.session.colocated_partition() == Some(partition) =>
            {
                spec
            }
            // The engine checks that its keys are locked.
            Plan::Node(spec)
                if KeyspaceCommand::is_on_all_keys(spec.id)
                    && connection.transaction.participant.is_some() =>
            {
                spec
            }
            Plan::Keys(..) | Plan::Unbatched(..) => return Err(Error::OtherPartition(partition.0)),
            Plan::Rejected { error, .. } => return Err(error),
            _ => return Err(Error::NotQueued),
        };
        commands.push(OwnedCommand { spec, args: args.to_vec() });
    }
    Ok(Unit { location, watched, commands, node_commands: Vec::new() })
}
