//! The commands that the server executes itself, with one module for each family of commands.
//!
//! [`run`] dispatches a request to its module. Commands on individual keys are not here: the engine executes them on a
//! shard.

mod acl;
mod acl_file;
mod client;
mod client_kill;
mod cluster;
mod cluster_nodes;
mod command;
pub(super) mod config;
mod config_rewrite;
mod connection;
pub(super) mod consumer;
mod function;
pub(crate) mod glob;
pub(super) mod info;
pub(super) mod insight;
mod keyspace;
mod migrate;
mod modules;
pub(super) mod parameters;
mod partition;
mod propose;
pub(super) mod pubsub;
pub(super) mod replicaof;
pub(super) mod replication;
mod scan;
mod script;
pub(super) mod search;
mod sentinel;
mod server;
mod tracking;
mod users;
pub(super) mod wait;

use crate::{Server, clients::session::Session, error::Error};
use bytes::Bytes;
use futures_util::FutureExt;
use predis_engine::Rejection;
use predis_resp::{CommandId, CommandSpec, Reply, find, help_reply};
use predis_types::{PartitionId, Slot};
use std::sync::Arc;

/// A command that the server executes itself. Its arity has already been checked.
pub(super) struct Request<'a> {
    /// The server that received the command.
    pub(super) server: &'a Arc<Server>,
    /// The state of the client's connection.
    pub(super) session: &'a Arc<Session>,
    /// The command's entry in the command table.
    pub(super) spec: &'static CommandSpec,
    /// The arguments, starting with the command name.
    pub(super) args: &'a [Bytes],
}

impl Request<'_> {
    /// Rejects the command with `NOPERM` unless the user has cluster scope. Commands call this before they read or
    /// change anything that tenants share.
    fn require_cluster_scope(&self) -> Result<(), Error> {
        if self.has_cluster_scope() {
            return Ok(());
        }
        Err(Error::NeedsClusterScope { user: self.session.user(), command: self.spec.name })
    }

    /// Returns true if the user belongs to the default tenant, whose users administer the whole cluster.
    fn has_cluster_scope(&self) -> bool {
        self.session.identity().as_ref().is_some_and(|identity| identity.has_cluster_scope())
    }

    /// Returns true if the user may change users. Only such a user is shown passwords and their digests, because it could take
    /// over any account of its tenant anyway.
    fn is_admin(&self) -> bool {
        self.session.identity().as_ref().is_some_and(|identity| identity.permissions.is_admin())
    }
}

impl Server {
    /// Converts the rejection of a command on a partition into the client's error. A `MOVED` error names the partition's first
    /// slot.
    pub(crate) fn partition_error(&self, rejection: Rejection, partition: PartitionId) -> Error {
        let topology = self.context.topology.load();
        let slot = Slot::new(topology.partitions.slots_of(partition).start);
        slot.map_or(Error::NotServed, |slot| Error::from_rejection(rejection, slot, partition, &topology))
    }
}

/// Executes a request and returns its reply.
pub(super) async fn run(request: &Request<'_>) -> Result<Reply, Error> {
    use CommandId::*;
    match request.spec.id {
        Ping | Echo | Hello | Auth | Select | Quit | Reset => connection::run(request),
        ClientId | ClientInfo | ClientList | ClientSetname | ClientGetname | ClientSetinfo
        | ClientNoEvict | ClientNoTouch | ClientPause | ClientUnpause | ClientUnblock => client::run(request),
        AclCat | AclDryrun | AclGenpass | AclGetuser | AclList | AclLog | AclUsers | AclWhoami => {
            acl::run(request)
        }
        PartitionFlush | PartitionFlushdb | PartitionKeys | PartitionLen | PartitionRandomkey
        | PartitionScan => partition::run(request).await,
        PartitionAcks => wait::report_acks(request),
        PartitionRebuilds => crate::proxy::receive_rebuilds(request),
        PartitionResubscribe => pubsub::resubscribe(request),
        ClientTracking | ClientCaching | ClientTrackinginfo | ClientGetredir => tracking::run(request).await,
        // UNWATCH only gets here inside a transaction, and EXEC has already cleared the watched keys.
        Unwatch => Ok(Reply::ok()),
        ClientKill => client_kill::run(request),
        Command
        | CommandCount
        | CommandInfo
        | CommandDocs
        | CommandGetkeys
        | CommandGetkeysandflags
        | CommandList => command::run(request),
        Info => Ok(info::run(request).await),
        ConfigGet | ConfigSet | ConfigResetstat => config::run(request).await,
        Dbsize | Flushall | Flushdb | Keys | Randomkey => keyspace::run(request).await,
        Scan => scan::run(request).await,
        ClusterInfo | ClusterMyid | ClusterSlots | ClusterShards | ClusterNodes | ClusterKeyslot
        | Readonly | Readwrite | Asking => cluster::run(request),
        ClusterCountkeysinslot | ClusterGetkeysinslot => cluster::run_in_slot(request).await,
        PredisRing | PredisEvent | PredisLookup | PredisLookupids | PredisContainsids | PredisPut
        | PredisPutids => Box::pin(consumer::run(request)).await,
        SlowlogGet | SlowlogLen | SlowlogReset => insight::slowlog(request),
        LatencyDoctor | LatencyHistogram | LatencyHistory | LatencyLatest | LatencyReset => {
            insight::latency(request)
        }
        Monitor => Ok(insight::monitor(request)),
        MemoryStats => Ok(insight::memory_stats(request)),
        PredisTrace => insight::trace_parent(request.args).map(|_| Reply::ok()),
        Time | Save | Bgsave | Lastsave | Debug | Swapdb | Bgrewriteaof | Lolwut | ModuleList | Shutdown => {
            server::run(request).await
        }
        ConfigRewrite => config_rewrite::run(request).await,
        SentinelCkquorum
        | SentinelFailover
        | SentinelGetMasterAddrByName
        | SentinelGetPrimaryAddrByName
        | SentinelMaster
        | SentinelMasters
        | SentinelMyid
        | SentinelPrimaries
        | SentinelPrimary
        | SentinelReplicas
        | SentinelSentinels
        | SentinelSlaves => sentinel::run(request).await,
        Role => Ok(replication::role(request).await),
        Replicaof | Slaveof => replicaof::run(request).await,
        FtCreate | FtAlter | FtDropindex | FtInfo | FtList | FtAggregate | FtAliasadd | FtAliasdel
        | FtAliasupdate | FtCursorDel | FtCursorRead | FtSearch | PartitionSearch => {
            search::run(request).boxed().await
        }
        Migrate => migrate::run(request).await,
        AclSetuser => users::set(request).await,
        AclDeluser => users::delete(request).await,
        AclLoad => acl_file::load(request).await,
        AclSave => acl_file::save(request).await,
        ScriptLoad | ScriptExists | ScriptFlush | ScriptKill | FunctionKill => script::run(request).await,
        FunctionLoad | FunctionDelete | FunctionFlush | FunctionRestore | FunctionDump | FunctionList
        | FunctionStats => function::run(request).await,
        Publish | Spublish | PubsubChannels | PubsubNumpat | PubsubNumsub | PubsubShardchannels
        | PubsubShardnumsub => pubsub::run(request).await,
        _ if request.spec.short_name() == "help" => help(request.spec),
        _ => Err(Error::Unsupported(request.spec.name)),
    }
}

/// Executes the HELP subcommand `spec` by listing the subcommands of its container command.
fn help(spec: &CommandSpec) -> Result<Reply, Error> {
    let container = spec.name.split('|').next().and_then(|name| find(name.as_bytes()));
    container.map(help_reply).ok_or(Error::Unsupported(spec.name))
}

/// Builds a reply of human-readable text: a verbatim string in RESP3, a bulk string in RESP2.
fn verbatim(text: impl Into<Bytes>) -> Reply {
    Reply::Verbatim { format: *b"txt", text: text.into() }
}

/// Returns true if the options of a flush are valid: none, SYNC or ASYNC.
pub(crate) fn are_flush_options(options: &[Bytes]) -> bool {
    options.len() <= 1 && options.iter().all(|mode| is_keyword(mode, "SYNC") || is_keyword(mode, "ASYNC"))
}

/// Returns true if `arg` equals `word`, ignoring ASCII case.
pub(crate) fn is_keyword(arg: &Bytes, word: &str) -> bool {
    arg.eq_ignore_ascii_case(word.as_bytes())
}
