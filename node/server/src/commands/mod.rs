//! The commands that this node carries out itself, one file a family, and how a request finds its own.
//!
//! Commands on keys are not here: shards carry them out.

mod acl;
mod client;
mod client_kill;
mod cluster;
mod cluster_nodes;
mod command;
mod config;
mod connection;
mod consumer;
mod function;
mod info;
pub(super) mod insight;
mod keyspace;
mod parameters;
mod partition;
mod propose;
pub(super) mod pubsub;
mod scan;
mod script;
mod server;
mod tracking;
mod users;
mod wait;

use super::{
    Server,
    error::{Error, refusal},
    session::Session,
};
use bytes::Bytes;
use predis_engine::{KeyspaceCommand, KeyspaceReply, Rejection};
use predis_resp::{CommandId, CommandSpec, Reply, find, help_reply};
use predis_types::{PartitionId, Slot};
use std::sync::Arc;

/// A request that this node carries out, its arity checked.
pub(super) struct Request<'a> {
    pub(super) server: &'a Arc<Server>,
    pub(super) session: &'a Arc<Session>,
    pub(super) spec: &'static CommandSpec,
    /// The name first.
    pub(super) args: &'a [Bytes],
}

impl Request<'_> {
    /// The partitions that may have keys of the tenant and whose primary this node is, ascending, by the state as last
    /// applied here.
    fn own_partitions(&self) -> Vec<PartitionId> {
        let (me, topology) = (Some(self.server.context.node()), self.server.context.topology.load());
        let home = self.session.home();
        let owned = |id: &PartitionId| topology.owner(*id).is_some_and(|owner| owner.primary == me);
        let has_keys = |id: &PartitionId| home.is_none_or(|home| home == *id);
        topology.partitions.iter().filter(|id| has_keys(id) && owned(id)).collect()
    }

    /// Refuses what concerns more than the user's own tenant, unless that is the default one, whose users look after
    /// the cluster.
    fn ensure_of_cluster(&self) -> Result<(), Error> {
        if self.is_of_cluster() {
            return Ok(());
        }
        Err(Error::OtherTenants { user: self.session.user(), command: self.spec.name })
    }

    fn is_of_cluster(&self) -> bool {
        self.session.identity().as_ref().is_some_and(|identity| identity.is_of_cluster())
    }

    /// What a refusal of work on all of a partition means.
    fn refused(&self, refused: Rejection, partition: PartitionId) -> Error {
        let topology = self.server.context.topology.load();
        let slot = Slot::new(topology.partitions.slots_of(partition).start);
        slot.map_or(Error::NotServed, |slot| refusal(refused, slot, partition, &topology))
    }

    /// Asks the shard of a partition; `None` when the partition is another node's by now.
    async fn ask(
        &self,
        partition: PartitionId,
        work: KeyspaceCommand,
    ) -> Result<Option<KeyspaceReply>, Error> {
        match self
            .server
            .context
            .engine
            .executor
            .execute_on_keyspace(self.session.caller(), partition, work)
            .await
        {
            Ok(answer) => Ok(Some(answer)),
            Err(Rejection::Moved(_)) => Ok(None),
            Err(refused) => Err(self.refused(refused, partition)),
        }
    }
}

/// Carries out a request.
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
        ClientTracking | ClientCaching | ClientTrackinginfo | ClientGetredir => tracking::run(request).await,
        // Within a transaction, whose end has forgotten the watched keys.
        Unwatch => Ok(Reply::ok()),
        ClientKill => client_kill::run(request),
        Command
        | CommandCount
        | CommandInfo
        | CommandDocs
        | CommandGetkeys
        | CommandGetkeysandflags
        | CommandList => command::run(request),
        Info => info::run(request),
        ConfigGet | ConfigSet | ConfigResetstat => config::run(request).await,
        Dbsize | Flushall | Flushdb | Keys | Randomkey => keyspace::run(request).await,
        Scan => scan::run(request).await,
        ClusterInfo | ClusterMyid | ClusterSlots | ClusterShards | ClusterNodes | ClusterKeyslot
        | Readonly | Readwrite | Asking => cluster::run(request),
        ClusterCountkeysinslot | ClusterGetkeysinslot => cluster::run_in_slot(request).await,
        PredisRing => consumer::ring(request).await,
        PredisLookup => consumer::look_up(request).await,
        SlowlogGet | SlowlogLen | SlowlogReset => insight::slowlog(request),
        LatencyDoctor | LatencyHistogram | LatencyHistory | LatencyLatest | LatencyReset => {
            insight::latency(request)
        }
        Monitor => Ok(insight::monitor(request)),
        MemoryStats => Ok(insight::memory_stats(request)),
        PredisTrace => insight::trace_parent(request.args).map(|_| Reply::ok()),
        Time | Role | Save | Bgsave | Lastsave | Debug | Swapdb | Waitaof | Lolwut | ModuleList
        | Shutdown | ConfigRewrite => server::run(request).await,
        AclSetuser => users::set(request).await,
        AclDeluser => users::delete(request).await,
        ScriptLoad | ScriptExists | ScriptFlush | ScriptKill | FunctionKill => script::run(request).await,
        FunctionLoad | FunctionDelete | FunctionFlush | FunctionRestore | FunctionDump | FunctionList
        | FunctionStats => function::run(request).await,
        Publish | Spublish | PubsubChannels | PubsubNumpat | PubsubNumsub | PubsubShardchannels
        | PubsubShardnumsub => pubsub::run(request).await,
        Wait => wait::run(request).await,
        _ if request.spec.short_name() == "help" => help(request.spec),
        _ => Err(Error::NotHere(request.spec.name)),
    }
}

fn help(spec: &CommandSpec) -> Result<Reply, Error> {
    let container = spec.name.split('|').next().and_then(|name| find(name.as_bytes()));
    container.map(help_reply).ok_or(Error::NotHere(spec.name))
}

/// Text for humans: verbatim in RESP3.
fn text(text: impl Into<Bytes>) -> Reply {
    Reply::Verbatim { format: *b"txt", text: text.into() }
}

/// Whether an argument is this word, in whatever case.
fn is(arg: &Bytes, word: &str) -> bool {
    arg.eq_ignore_ascii_case(word.as_bytes())
}
