//! Commands without keys that a script or a transaction may call.

use super::{asked::NO_ROOM, script::NOT_ALLOWED, step::Step, work::Work};
use crate::shards::partitions::Caller;
use bytes::Bytes;
use predis_resp::{CommandId, Reply, parse_integer};
use predis_types::ScanCursor;

impl Step<'_> {
    /// Carries out a command without keys for a script or a transaction.
    pub(super) fn keyless(
        &mut self,
        caller: &mut Caller,
        id: CommandId,
        args: &[Bytes],
    ) -> Result<Reply, Reply> {
        if let Some(work) = Work::of(id, args) {
            if !caller.is_colocated {
                return Err(Reply::error(format!(
                    "ERR '{}' is allowed from a script only where the tenant is colocated",
                    id.name()
                )));
            }
            let (answer, _) = work?.on(self, caller.database).map_err(|_| Reply::error(NO_ROOM))?;
            return Ok(
                answer.into_reply(|position| ScanCursor { partition: self.partition, position }.number())
            );
        }
        let broken = |rule| Reply::error(format!("ERR {rule}"));
        Ok(match (id, &args[1..]) {
            (CommandId::Swapdb, [one, other]) if caller.is_colocated => {
                let [one, other] = [(one, "invalid first DB index"), (other, "invalid second DB index")].map(
                    |(number, rule)| {
                        parse_integer(number).ok_or(rule).and(self.serving.database(number)).map_err(broken)
                    },
                );
                self.excess().map_or(Ok(()), Err)?;
                self.shard.swap_databases(&self.cx, [one?, other?], self.ledger).map_err(broken)?;
                Reply::ok()
            }
            (CommandId::Select, [number]) => {
                caller.database = self.serving.database(number).map_err(broken)?;
                Reply::ok()
            }
            (CommandId::Publish | CommandId::Spublish, [channel, message]) => {
                let sink = self.serving.streams.sink();
                Reply::Integer(sink.map_or(0, |sink| {
                    sink.publish(caller.tenant, id == CommandId::Spublish, channel, message)
                }) as i64)
            }
            (CommandId::Time, _) => time_reply(self.serving.partitions.clock.wall_us()),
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
