//! The commands about the node that scripts may call, such as INFO, PUBSUB and COMMAND.
//!
//! The calling script has paused, so no lock is held. Its partition stays reserved for it, so a command that waited for
//! that partition would wait for its own caller. Only commands that are known not to do so are allowed.

use crate::{
    Server,
    clients::session::Session,
    commands::{self, Request, info, pubsub, wait},
    error::Error,
};
use predis_engine::OwnedCommand;
use predis_resp::{CommandId, Reply};
use std::sync::Arc;

/// Executes a command that a script of `session` has called. The engine has checked its arity and the user's permissions.
pub(super) async fn execute(server: Arc<Server>, session: Arc<Session>, command: OwnedCommand) -> Reply {
    let request = Request { server: &server, session: &session, spec: command.spec, args: &command.args };
    let result = run(&request).await;
    result.inspect_err(|error| server.audit(&session, None, error)).unwrap_or_else(Reply::from)
}

async fn run(request: &Request<'_>) -> Result<Reply, Error> {
    use CommandId::*;
    let Request { server, session, spec, .. } = request;
    let is_about_cluster =
        spec.name.starts_with("cluster|") || matches!(spec.id, Readonly | Readwrite | Asking);
    match spec.id {
        _ if spec.short_name() == "help" => commands::run(request).await,
        // A script that a proxy has forwarded gets the same replies as one that runs on the proxy's own node.
        _ if is_about_cluster && session.serves_proxy_client() => Err(Error::ClusterDisabled),
        // As in Redis, these do not change the connection of the client that runs the script.
        Readonly | Readwrite | Asking => Ok(Reply::ok()),
        PubsubChannels | PubsubNumpat | PubsubNumsub | PubsubShardchannels | PubsubShardnumsub => {
            pubsub::inspect_without_waiting(server, session.tenant(), spec, request.args)
        }
        Waitaof => wait::run_in_script(request),
        Info => Ok(info::run_on_this_node(request)),
        Lastsave
        | Lolwut
        | MemoryStats
        | SlowlogGet
        | SlowlogLen
        | SlowlogReset
        | Command
        | CommandCount
        | CommandDocs
        | CommandGetkeys
        | CommandGetkeysandflags
        | CommandInfo
        | CommandList
        | ClusterInfo
        | ClusterKeyslot
        | ClusterMyid
        | ClusterNodes
        | ClusterShards
        | ClusterSlots => commands::run(request).await,
        _ => Err(Error::Message("This Redis command is not allowed from script")),
    }
}
