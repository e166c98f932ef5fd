//! TIME, SAVE, BGSAVE, LASTSAVE, BGREWRITEAOF, DEBUG SLEEP, LOLWUT, MODULE LIST and SHUTDOWN, and the errors
//! for server commands that Predis does not support.

use super::{Request, is_keyword, verbatim};
use crate::cluster::cluster_bus::{Scope, bus_message};
use crate::standalone::Standalone;
use crate::{ListenerKind, cluster::bus_handler::sum_counts, error::Error};
use predis_engine::time_reply;
use predis_persistence::append_log;
use predis_persistence::saving::{self, ShutdownMode};
use predis_proto::replica::{NoteAnswer, Topic};
use predis_resp::{CommandId, Reply, parse_double};
use predis_script::REDIS_VERSION;
use std::time::Duration;

/// How often a cluster-wide SAVE polls the other nodes until they have finished.
const SAVE_POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The index of the count that is 1 in a node's reply while the node is saving.
const SAVE_IN_PROGRESS: usize = 0;

/// The index of the count that is 1 in a node's reply if the node's last save failed.
const SAVE_FAILED: usize = 1;

/// Executes one of the server commands of this module.
pub(super) async fn run(request: &Request<'_>) -> Result<Reply, Error> {
    let context = &request.server.context;
    match (request.spec.id, &request.args[1..]) {
        (CommandId::Time, _) => Ok(time_reply(context.clock.wall_us())),
        (CommandId::Lastsave, _) => {
            Ok(Reply::Integer(saving::status(&request.server.storage).last_save_s as i64))
        }
        (CommandId::Save | CommandId::Bgsave, options)
            if options.iter().all(|option| is_keyword(option, "SCHEDULE")) =>
        {
            save(request).await
        }
        (CommandId::Lolwut, _) => {
            Ok(verbatim(format!("Predis {}, Redis ver. {REDIS_VERSION}\n", env!("CARGO_PKG_VERSION"))))
        }
        (CommandId::ModuleList, _) => Ok(super::modules::list()),
        (CommandId::Shutdown, _) => match &context.standalone {
            Some(standalone) => shut_down(request, standalone).await,
            None => {
                Err(Error::Message("SHUTDOWN is not allowed: send SIGTERM to the process to stop a node"))
            }
        },
        (CommandId::Debug, [subcommand, seconds]) if is_keyword(subcommand, "SLEEP") => {
            let duration =
                parse_double(seconds).and_then(|seconds| Duration::try_from_secs_f64(seconds).ok());
            tokio::time::sleep(duration.ok_or(Error::Message("value is not a valid float"))?).await;
            Ok(Reply::ok())
        }
        (CommandId::Debug, _) => Err(Error::Message(
            "DEBUG command not allowed. Only DEBUG SLEEP is supported, and it blocks only the calling connection.",
        )),
        // SWAPDB of a colocated tenant is executed by its partition and does not get here.
        (CommandId::Swapdb, _) => Err(Error::Message("SWAPDB is not allowed in cluster mode")),
        (CommandId::Bgrewriteaof, _) => compact_log(request).await,
        _ => Err(Error::Syntax),
    }
}

/// Executes `SHUTDOWN [NOSAVE | SAVE] [NOW] [FORCE] [ABORT]` in standalone mode. It stops this node only. As in Redis, the client
/// gets no reply, and sees its connection close, unless the keys cannot be saved.
async fn shut_down(request: &Request<'_>, standalone: &Standalone) -> Result<Reply, Error> {
    request.require_cluster_scope()?;
    let options = &request.args[1..];
    let mut mode = ShutdownMode::Default;
    let mut is_forced = false;
    for option in options {
        match &option.to_ascii_uppercase()[..] {
            b"SAVE" if mode != ShutdownMode::NoSave => mode = ShutdownMode::Save,
            b"NOSAVE" if mode != ShutdownMode::Save => mode = ShutdownMode::NoSave,
            // A node never waits long for its replicas.
            b"NOW" => {}
            b"FORCE" => is_forced = true,
            b"ABORT" if options.len() == 1 => return Err(Error::Message("No shutdown in progress.")),
            _ => return Err(Error::Syntax),
        }
    }
    tracing::info!(client = %request.session.addr, "a client has requested a shutdown");
    if saving::prepare_stop(&request.server.storage, mode).await.is_err() {
        if !is_forced {
            return Err(Error::Message("Errors trying to SHUTDOWN. Check logs."));
        }
        mode = ShutdownMode::NoSave;
    }
    standalone.saving.request_shutdown(mode);
    request.session.wait_for_stop().await;
    request.session.kill();
    Ok(Reply::ok())
}

/// Executes SAVE or BGSAVE. On the cluster listener only this node saves; on the proxy listener every node does.
async fn save(request: &Request<'_>) -> Result<Reply, Error> {
    let context = &request.server.context;
    let is_cluster_wide = request.session.listener == ListenerKind::Proxy;
    request.require_cluster_scope()?;
    saving::ensure_allowed(&context.meta.published().state).map_err(|reason| request.failure(&reason))?;
    // Start the other nodes first, so that all nodes save in parallel. If that fails, this node still saves, and the
    // error is reported afterwards.
    let others = if is_cluster_wide { ask_others(request, Topic::Save).await } else { Ok(Vec::new()) };
    if request.spec.id == CommandId::Bgsave {
        saving::schedule(&request.server.storage);
        return others.map(|_| Reply::simple("Background saving started"));
    }
    saving::snapshot(&request.server.storage).await.map_err(|error| request.failure(&error))?;
    let mut others = others?;
    while sum_counts(&others, SAVE_IN_PROGRESS) > 0 {
        tokio::time::sleep(SAVE_POLL_INTERVAL).await;
        others = ask_others(request, Topic::Saving).await?;
    }
    if sum_counts(&others, SAVE_FAILED) == 0 {
        Ok(Reply::ok())
    } else {
        Err(request.failure(&"another node could not save its keys: see that node's log"))
    }
}

/// Executes BGREWRITEAOF. On the cluster listener only this node compacts its log. On the proxy listener every node does, unless
/// it is already compacting.
async fn compact_log(request: &Request<'_>) -> Result<Reply, Error> {
    let context = &request.server.context;
    request.require_cluster_scope()?;
    if !append_log::is_enabled(&context.meta.published().state) {
        return Err(request.failure(&"appendonly is disabled: turn it on, or take a snapshot with BGSAVE"));
    }
    if !append_log::start_compaction(&request.server.storage) {
        return Err(Error::Message("Background append only file rewriting already in progress"));
    }
    if request.session.listener == ListenerKind::Proxy {
        ask_others(request, Topic::Compact).await?;
    }
    Ok(Reply::simple("Background append only file rewriting started"))
}

/// Sends a message without arguments to all other nodes that are up. Fails unless those in [`Scope::Serving`], which have
/// every key between them, all reply.
async fn ask_others(request: &Request<'_>, topic: Topic) -> Result<Vec<NoteAnswer>, Error> {
    let message = bus_message(request.session.tenant(), topic, &[]);
    let replies = request.server.context.channels.bus.broadcast_and_wait(&message, Scope::Serving).await;
    if !request.server.all_peers_replied(&replies, Scope::Serving) {
        return Err(request.failure(&"another node did not reply, or runs an older version"));
    }
    Ok(replies)
}
