//! TIME, ROLE, SAVE, BGSAVE, LASTSAVE, DEBUG SLEEP, LOLWUT, MODULE LIST, and what is refused.

use super::{Request, is, text};
use crate::cluster_bus::note;
use crate::snapshots;
use crate::{ListenerKind, bus_handler::sum, error::Error};
use predis_engine::time_reply;
use predis_proto::replica::Topic;
use predis_resp::{CommandId, Reply, parse_double};
use predis_script::REDIS_VERSION;
use std::time::Duration;

/// How often other nodes are asked whether they have saved.
const SAVING_LOOK: Duration = Duration::from_millis(50);

pub(super) async fn run(request: &Request<'_>) -> Result<Reply, Error> {
    let context = &request.server.context;
    match (request.spec.id, &request.args[1..]) {
        (CommandId::Time, _) => Ok(time_reply(context.clock.wall_us())),
        (CommandId::Role, _) => {
            Ok(Reply::Array(vec![Reply::text("master"), Reply::Integer(0), Reply::Array(Vec::new())]))
        }
        (CommandId::Lastsave, _) => Ok(Reply::Integer(request.server.snapshots.status().last_save_s as i64)),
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
    let (context, is_of_all) = (&request.server.context, request.session.listener == ListenerKind::Proxy);
    request.ensure_of_cluster()?;
    snapshots::ensure_allowed(&context.meta.published().state).map_err(|rule| request.failed(&rule))?;
    let ask_others = async |topic| {
        let answers = context.channels.relay.ask(&note(request.session.tenant(), topic, &[])).await;
        request
            .server
            .are_of_all_others(&answers)
            .then_some(answers)
            .ok_or_else(|| request.failed(&"another node does not answer, or is not upgraded"))
    };
    let others = if is_of_all { ask_others(Topic::Save).await } else { Ok(Vec::new()) };
    if request.spec.id == CommandId::Bgsave {
        request.server.snapshots.schedule();
        return others.map(|_| Reply::simple("Background saving started"));
    }
    request.server.snapshots.take().await.map_err(|error| request.failed(&error))?;
    let mut others = others?;
    while sum(&others, 0) > 0 {
        tokio::time::sleep(SAVING_LOOK).await;
        others = ask_others(Topic::Saving).await?;
    }
    if sum(&others, 1) == 0 { Ok(Reply::ok()) } else { Err(request.failed(&"at another node: see its log")) }
}
