//! TIME, ROLE, SAVE, BGSAVE, LASTSAVE, DEBUG SLEEP, LOLWUT, MODULE LIST, and what is refused.

use super::{Request, is, text};
use crate::{
    front::{Door, error::Error, notes::sum},
    relay::note,
    saving,
    shards::time_reply,
};
use predis_proto::replica::Topic;
use predis_resp::{CommandId, Reply, parse_double};
use predis_script::REDIS_VERSION;
use std::time::Duration;

/// How often other nodes are asked whether they have saved.
const SAVING_LOOK: Duration = Duration::from_millis(50);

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
            save(request).await
        }
        (CommandId::Lolwut, _) => {
            Ok(text(format!("Predis {}, Redis ver. {REDIS_VERSION}\n", env!("CARGO_PKG_VERSION"))))
        }
        (CommandId::ModuleList, _) => Ok(Reply::Array(Vec::new())),
        (CommandId::Shutdown, _) => Err(Error::Plain("SHUTDOWN is not allowed: SIGTERM stops a node")),
        (CommandId::ConfigRewrite, _) => {
            Err(Error::Plain("CONFIG REWRITE is not allowed: a node does not write its settings file"))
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

/// SAVE and BGSAVE: of this node, and at the proxy endpoint of all.
async fn save(request: &Request<'_>) -> Result<Reply, Error> {
    let (serving, is_of_all) = (&request.front.serving, request.session.door == Door::Proxy);
    request.ensure_of_cluster()?;
    saving::ensure_allowed(&serving.meta.published().state).map_err(|rule| request.failed(&rule))?;
    let ask_others = async |topic| {
        let answers = serving.channels.relay.ask(&note(request.session.tenant(), topic, &[])).await;
        request
            .front
            .are_of_all_others(&answers)
            .then_some(answers)
            .ok_or_else(|| request.failed(&"another node does not answer, or is not upgraded"))
    };
    let others = if is_of_all { ask_others(Topic::Save).await } else { Ok(Vec::new()) };
    if request.spec.id == CommandId::Bgsave {
        serving.saves.want();
        return others.map(|_| Reply::simple("Background saving started"));
    }
    saving::snapshot(serving).await.map_err(|error| request.failed(&error))?;
    let mut others = others?;
    while sum(&others, 0) > 0 {
        tokio::time::sleep(SAVING_LOOK).await;
        others = ask_others(Topic::Saving).await?;
    }
    if sum(&others, 1) == 0 { Ok(Reply::ok()) } else { Err(request.failed(&"at another node: see its log")) }
}
