//! TIME, ROLE, SAVE, BGSAVE, LASTSAVE, DEBUG SLEEP, and what is refused in Redis's words.

use super::{Request, is};
use crate::{front::error::Error, saving, shards::time_reply};
use predis_resp::{CommandId, Reply, parse_double};
use std::time::Duration;

pub(super) async fn run(request: &Request<'_>) -> Result<Reply, Error> {
    let serving = &request.front.serving;
    match (request.spec.id, &request.args[1..]) {
        (CommandId::Time, _) => Ok(time_reply(serving.clock.wall_us())),
        (CommandId::Role, _) => {
            Ok(Reply::Array(vec![Reply::text("master"), Reply::Integer(0), Reply::Array(Vec::new())]))
        }
        (CommandId::Lastsave, _) => Ok(Reply::Integer(serving.saves.last_s() as i64)),
        (CommandId::Save | CommandId::Bgsave, options)
            if options.iter().all(|option| is(option, "SCHEDULE")) =>
        {
            request.ensure_of_cluster()?;
            saving::ensure_allowed(&serving.meta.published().state).map_err(|rule| request.failed(&rule))?;
            if request.spec.id == CommandId::Save {
                return saving::snapshot(serving)
                    .await
                    .map(|()| Reply::ok())
                    .map_err(|error| request.failed(&error));
            }
            serving.saves.want();
            Ok(Reply::simple("Background saving started"))
        }
        (CommandId::Debug, [what, seconds]) if is(what, "SLEEP") => {
            let time = parse_double(seconds).and_then(|seconds| Duration::try_from_secs_f64(seconds).ok());
            tokio::time::sleep(time.ok_or(Error::Plain("value is not a valid float"))?).await;
            Ok(Reply::ok())
        }
        (CommandId::Debug, _) => Err(Error::Plain(
            "DEBUG command not allowed. Only DEBUG SLEEP is, which holds up no other connection.",
        )),
        (CommandId::Swapdb, _) => Err(Error::Plain("SWAPDB is not allowed in cluster mode")),
        (CommandId::Waitaof, _) => {
            Err(Error::Plain("WAITAOF cannot be used when numlocal is set but appendonly is disabled."))
        }
        _ => Err(Error::Syntax),
    }
}
