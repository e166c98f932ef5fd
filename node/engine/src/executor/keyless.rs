//! Commands without keys that a script or a transaction may call.

use super::{keyspace::KeyspaceCommand, operation::Operation, request::OUT_OF_MEMORY, script::NOT_ALLOWED};
use crate::partitions::Caller;
use bytes::Bytes;
use predis_resp::{CommandId, Reply, parse_integer};
use predis_types::ScanCursor;

impl Operation<'_> {
    /// Carries out a command without keys for a script or a transaction.
    pub(super) fn keyless(
        &mut self,
        caller: &mut Caller,
        id: CommandId,
        args: &[Bytes],
    ) -> Result<Reply, Reply> {
        if let Some(work) = KeyspaceCommand::of(id, args) {
            if !caller.is_colocated {
                return Err(Reply::error(format!(
                    "ERR '{}' is allowed from a script only where the tenant is colocated",
                    id.name()
                )));
            }
            let (answer, _) = work?.on(self, caller.database).map_err(|_| Reply::error(OUT_OF_MEMORY))?;
            return Ok(
                answer.into_reply(|position| ScanCursor { partition: self.partition, position }.number())
            );
        }
        let broken = |rule| Reply::error(format!("ERR {rule}"));
        Ok(match (id, &args[1..]) {
            (CommandId::Swapdb, [one, other]) if caller.is_colocated => {
                let [one, other] = [(one, "invalid first DB index"), (other, "invalid second DB index")].map(
                    |(number, rule)| {
                        parse_integer(number).ok_or(rule).and(self.executor.database(number)).map_err(broken)
                    },
                );
                self.excess().map_or(Ok(()), Err)?;
                self.shard.swap_databases(&self.cx, [one?, other?], self.effects).map_err(broken)?;
                Reply::ok()
            }
            (CommandId::Select, [number]) => {
                caller.database = self.executor.database(number).map_err(broken)?;
                Reply::ok()
            }
            (CommandId::Publish | CommandId::Spublish, [channel, message]) => {
                let sink = self.executor.replication.sink();
                Reply::Integer(sink.map_or(0, |sink| {
                    sink.publish(caller.tenant, id == CommandId::Spublish, channel, message)
                }) as i64)
            }
            (CommandId::Time, _) => time_reply(self.executor.partitions.clock.wall_us()),
            (CommandId::Ping, []) => Reply::simple("PONG"),
            (CommandId::Ping | CommandId::Echo, [message]) => Reply::Bulk(message.clone()),
            (CommandId::Wait, _) => Reply::Integer(0),
            _ => Reply::error(NOT_ALLOWED),
        })
    }
}

/// What TIME answers: seconds and microseconds since the Unix epoch.
pub fn time_reply(now_us: u64) -> Reply {
    Reply::Array([now_us / 1_000_000, now_us % 1_000_000].map(|part| Reply::bulk(part.to_string())).into())
}
