//! Executes the commands without keys that a script or a transaction may call, such as SELECT, PUBLISH and DBSIZE.

use super::{
    Batch, Executor, Rejection,
    keyspace::KeyspaceCommand,
    operation::Operation,
    request::OUT_OF_MEMORY,
    script::{NOT_ALLOWED, SIZE_LIMIT_EXCEEDED},
};
use crate::{
    partitions::{Caller, LockScope},
    replication::Outbox,
};
use bytes::Bytes;
use predis_resp::{CommandId, Reply, parse_integer};
use predis_types::{PartitionId, ScanCursor, TenantId, limits::MAX_BULK_BYTES};

/// Returns true if the engine executes this command without keys itself, under the partition's lock.
pub(super) fn executes(id: CommandId) -> bool {
    use CommandId::{Echo, Ping, Publish, Select, Spublish, Swapdb, Time, Wait};
    KeyspaceCommand::is_on_all_keys(id)
        || matches!(id, Swapdb | Select | Publish | Spublish | Time | Ping | Echo | Wait)
}

/// Returns true for PUBLISH and SPUBLISH.
pub fn publishes(id: CommandId) -> bool {
    matches!(id, CommandId::Publish | CommandId::Spublish)
}

impl Batch<'_> {
    /// Executes PUBLISH or SPUBLISH as an operation on a partition, provided that this node serves it.
    ///
    /// # Errors
    /// See [`Rejection`]. Nothing is published then.
    pub fn publish(
        &mut self,
        partition: PartitionId,
        id: CommandId,
        args: &[Bytes],
    ) -> Result<Reply, Rejection> {
        let mut caller = self.caller;
        let publish = |operation: &mut Operation<'_>| {
            Ok(operation.execute_keyless(&mut caller, id, args).unwrap_or_else(|error| error))
        };
        self.run(partition, false, LockScope::nothing, publish, || 0)
    }
}

impl Operation<'_> {
    /// Executes a command without keys as part of this operation. SELECT changes the database in `caller`. An error
    /// reply may be returned as either `Ok` or `Err`.
    pub(super) fn execute_keyless(
        &mut self,
        caller: &mut Caller,
        id: CommandId,
        args: &[Bytes],
    ) -> Result<Reply, Reply> {
        if let Some(command) = KeyspaceCommand::parse(id, args) {
            // Only one partition is locked, so it must hold all of the tenant's keys.
            if !caller.is_colocated {
                return Err(Reply::error(format!(
                    "ERR '{}' is allowed from a script only where the tenant is colocated",
                    id.name()
                )));
            }
            self.effects.has_flushed_all |= id == CommandId::Flushall;
            let (reply, _) =
                command?.execute(self, caller.database).map_err(|_| Reply::error(OUT_OF_MEMORY))?;
            return Ok(
                reply.into_reply(|position| ScanCursor { partition: self.partition, position }.number())
            );
        }
        let to_error = |message| Reply::error(format!("ERR {message}"));
        match (id, &args[1..]) {
            (CommandId::Swapdb, [first, second]) if caller.is_colocated => {
                let [first, second] =
                    [(first, "invalid first DB index"), (second, "invalid second DB index")].map(
                        |(number, message)| {
                            parse_integer(number)
                                .filter(|number| i32::try_from(*number).is_ok())
                                .ok_or(message)
                                .and(self.executor.database(number))
                                .map_err(to_error)
                        },
                    );
                self.write_limit_error().map_or(Ok(()), Err)?;
                self.shard.swap_databases(&self.cx, [first?, second?], self.effects).map_err(to_error)?;
                Ok(Reply::ok())
            }
            _ => {
                let outbox = self.effects.tentative.as_mut().map(|tentative| &mut tentative.outbox);
                self.executor.execute_without_partition(caller, id, args, outbox)
            }
        }
    }
}

impl Executor {
    /// Sends the messages of a script that can no longer be undone.
    #[inline]
    pub fn send_outbox(&self, tenant: TenantId, outbox: &Outbox) {
        if let Some(sink) = self.replication.sink() {
            outbox.send(sink, tenant);
        }
    }

    /// Like [`Operation::execute_keyless`], for the commands that access no keys at all. A published message is held back in
    /// `outbox`, if there is one.
    pub(super) fn execute_without_partition(
        &self,
        caller: &mut Caller,
        id: CommandId,
        args: &[Bytes],
        outbox: Option<&mut Outbox>,
    ) -> Result<Reply, Reply> {
        let to_error = |message| Reply::error(format!("ERR {message}"));
        Ok(match (id, &args[1..]) {
            (CommandId::Select, [number]) => {
                caller.database = self.database(number).map_err(to_error)?;
                Reply::ok()
            }
            (CommandId::Publish | CommandId::Spublish, [channel, message]) => {
                let Some(sink) = self.replication.sink() else { return Ok(Reply::Integer(0)) };
                let is_sharded = id == CommandId::Spublish;
                let receivers = match outbox {
                    Some(outbox) if outbox.size_bytes > MAX_BULK_BYTES => {
                        return Err(Reply::error(SIZE_LIMIT_EXCEEDED));
                    }
                    Some(outbox) => {
                        outbox.add_published(is_sharded, channel.clone(), message.clone());
                        sink.subscriber_count(caller.tenant, is_sharded, channel)
                    }
                    None => sink.publish(caller.tenant, is_sharded, channel, message),
                };
                Reply::Integer(receivers as i64)
            }
            (CommandId::Time, _) => time_reply(self.partitions.clock.wall_us()),
            (CommandId::Ping, []) => Reply::simple("PONG"),
            (CommandId::Ping | CommandId::Echo, [message]) => Reply::Bulk(message.clone()),
            (CommandId::Ping, _) => to_error("wrong number of arguments for 'ping' command"),
            // A script or transaction cannot block, so WAIT replies at once.
            (CommandId::Wait, _) => Reply::Integer(0),
            _ => Reply::error(NOT_ALLOWED),
        })
    }
}

/// Returns the reply to TIME: the seconds and microseconds since the Unix epoch.
pub fn time_reply(now_us: u64) -> Reply {
    Reply::Array([now_us / 1_000_000, now_us % 1_000_000].map(|part| Reply::bulk(part.to_string())).into())
}
