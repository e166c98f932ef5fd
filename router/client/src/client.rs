//! The client that programs hold: connects, carries out commands, hands out answers.
//!
//! Knows nothing of how a call finds its way.

use crate::{
    all_keys::AllKeys,
    call::{Call, Place},
    command::Command,
    core::Core,
    credentials::Credentials,
    error::CallError,
    exclusive::ExclusiveConnection,
    follow::Follower,
    near::{self, Near},
    net::{Connector, Tcp},
    pieces,
    plan::{Plan, plan},
    redirect::{Told, told},
    settings::{Config, Settings},
    silence::SilenceLimit,
    streams::needs_pinning,
    tls::Tls,
    upstream::{Mode, Reach},
    view::View,
    wait,
};
use bytes::Bytes;
use futures_util::future::BoxFuture;
use predis_resp::{FOR_EVER, Reply};
use predis_types::{Database, NodeId, Rng, SplitMix64};
use std::{
    fmt,
    sync::{Arc, Mutex},
    time::Duration,
};
use tokio::{
    sync::{Notify, watch},
    task::JoinSet,
};

/// A client of one cluster. Clones share its connections; calls made at the same time share writes.
///
/// Every call has a deadline. Calls that are under way at the same time are carried out in no particular order; a call
/// made after another one on the same key was answered is carried out after it.
///
/// ```no_run
/// # async fn example() -> Result<(), predis_client::CallError> {
/// use predis_client::{Client, Config};
///
/// let client = Client::connect(Config::new(["127.0.0.1:7379"])).await?;
/// client.set("greeting", "hello").await?;
/// assert_eq!(client.get("greeting").await?.as_deref(), Some(&b"hello"[..]));
/// # Ok(()) }
/// ```
#[derive(Clone)]
pub struct Client {
    inner: Arc<Inner>,
    limit: Duration,
    /// Whether reads bypass replicas and the near cache.
    needs_primary: bool,
}

struct Inner {
    core: Arc<Core>,
    /// End with the last clone.
    _tasks: JoinSet<()>,
    views: watch::Receiver<Arc<View>>,
    /// The client that follows the topology for this one.
    _first: Option<Client>,
}

/// What a client can be put together from when somebody else knows the topology, opens the connections, or draws the
/// random numbers: a node's proxy, the simulator, a test.
pub struct Parts {
    /// The cluster, as its tenant sees it. The client follows it.
    pub view: watch::Receiver<Arc<View>>,
    /// Opens connections to RESP ports.
    pub connector: Arc<dyn Connector>,
    /// TLS, where nodes have it.
    pub tls: Option<Tls>,
    /// As whom calls are made.
    pub credentials: Credentials,
    /// How the client behaves.
    pub settings: Settings,
    /// Draws pauses; not for secrets.
    pub rng: Box<dyn Rng>,
}

/// What a client is made for.
enum Origin {
    Application,
    Proxy,
    /// For another database of an existing client.
    Selected(Client, Database),
}

impl Client {
    /// Connects to a cluster through any of its nodes, and follows its topology from then on.
    ///
    /// # Errors
    /// [`CallError::Auth`] when the cluster does not accept the client; [`CallError::Deadline`] when no node answers
    /// within the deadline of a call.
    pub async fn connect(config: Config) -> Result<Client, CallError> {
        Client::connect_with(config, Arc::new(Tcp), os_rng()).await
    }

    /// Like [`Client::connect`], for nodes that advertise addresses which this process cannot reach.
    ///
    /// # Errors
    /// As [`Client::connect`].
    pub async fn connect_mapped(config: Config, address_map: crate::AddressMap) -> Result<Client, CallError> {
        Client::connect_with(config, Arc::new(address_map), os_rng()).await
    }

    /// The same over connections that somebody else opens, with pauses that somebody else draws.
    ///
    /// # Errors
    /// As [`Client::connect`].
    pub async fn connect_with(
        mut config: Config,
        connector: Arc<dyn Connector>,
        mut rng: Box<dyn Rng>,
    ) -> Result<Client, CallError> {
        config.settings = config.settings.clamped();
        let outdated = Arc::new(Notify::new());
        let own = SplitMix64::new(rng.next_u64());
        let mut follower = Follower::new(&config, connector.clone(), own, outdated.clone());
        let (view, stream) = follower.first(config.settings.deadline).await?;
        let (sender, view) = watch::channel(view);
        let parts = Parts {
            view,
            connector,
            tls: config.tls,
            credentials: config.credentials,
            settings: config.settings,
            rng,
        };
        let mut tasks = JoinSet::new();
        tasks.spawn(follower.run(stream, sender));
        Ok(Client::assemble(parts, outdated, tasks, Origin::Application))
    }

    /// Puts a client together. To be called on a tokio runtime; opens nothing yet.
    pub fn with_parts(parts: Parts) -> Client {
        Client::assemble(parts, Arc::default(), JoinSet::new(), Origin::Application)
    }

    /// The same for a node's proxy endpoint, whose callers did not choose the deadline. A command that runs long, or waits
    /// behind one that does, moves to a connection of its own and has no deadline while its node is the primary.
    /// A blocking command has none while its node replies to pings.
    pub fn for_proxy(parts: Parts) -> Client {
        Client::assemble(parts, Arc::default(), JoinSet::new(), Origin::Proxy)
    }

    /// A client of a numbered database, with connections of its own. To be called on a tokio runtime.
    pub fn select(&self, database: Database) -> Client {
        let Core { reach, outdated, .. } = &*self.inner.core;
        let parts = Parts {
            view: self.inner.views.clone(),
            connector: reach.connector.clone(),
            tls: reach.tls.clone(),
            credentials: reach.credentials.clone(),
            settings: Settings { deadline: self.limit, ..reach.settings.clone() },
            rng: Box::new(SplitMix64::new(reach.with_rng(|rng| rng.next_u64()))),
        };
        let origin = Origin::Selected(self.clone(), database);
        let selected = Client::assemble(parts, outdated.clone(), JoinSet::new(), origin);
        Client { needs_primary: self.needs_primary, ..selected }
    }

    fn assemble(parts: Parts, outdated: Arc<Notify>, mut tasks: JoinSet<()>, origin: Origin) -> Client {
        let (is_proxy, database, first) = match origin {
            Origin::Application => (false, Database::FIRST, None),
            Origin::Proxy => (true, Database::FIRST, None),
            Origin::Selected(first, database) => (first.inner.core.reach.is_proxy, database, Some(first)),
        };
        let written = first.as_ref().map(|first| first.core().written.clone()).unwrap_or_default();
        let settings = parts.settings.clamped();
        let limit = settings.deadline;
        let near = settings.near.map(|settings| Arc::new(Near::new(settings)));
        let inherited = first.as_ref().map(|first| first.silence_limit().clone());
        let reach = Reach {
            silence_limit: inherited.unwrap_or_else(|| SilenceLimit::new(settings.silence_limit)),
            connector: parts.connector,
            tls: parts.tls,
            credentials: parts.credentials,
            settings,
            database,
            is_proxy,
            rng: Mutex::new(parts.rng),
            near,
            news: Notify::new(),
        };
        let view = parts.view.borrow().clone();
        let core = Arc::new(Core::new(reach, view, outdated, written));
        tasks.spawn(core.clone().follow(parts.view.clone()));
        let inner = Arc::new(Inner { core, _tasks: tasks, views: parts.view, _first: first });
        Client { inner, limit, needs_primary: false }
    }

    /// The same client with another deadline for each call.
    pub fn with_deadline(&self, limit: Duration) -> Client {
        Client { limit: limit.min(FOR_EVER), ..self.clone() }
    }

    /// Returns the same client with reads that bypass replicas and the near cache, so that they see every acknowledged write.
    pub fn on_primary(&self) -> Client {
        Client { needs_primary: true, ..self.clone() }
    }

    /// Returns how long this client, and those of its other databases, wait for a silent node.
    pub fn silence_limit(&self) -> &SilenceLimit {
        &self.inner.core.reach.silence_limit
    }

    /// The cluster as the client sees it now.
    pub fn view(&self) -> Arc<View> {
        self.inner.core.routing().view.clone()
    }

    /// Executes any command, wherever its keys are.
    ///
    /// - MGET, MSET, DEL, UNLINK, EXISTS and TOUCH may have keys in several slots, and are then not atomic.
    /// - DBSIZE, FLUSHALL, FLUSHDB, KEYS, RANDOMKEY and SCAN cover the whole cluster.
    /// - WAIT and WAITAOF cover the acknowledged writes of this client and its clones.
    /// - A command that changes a node's state, such as CONFIG SET, goes to every node. One that reads it, such as INFO, goes to
    ///   one node; use [`Client::call_on`] to choose which.
    /// - A blocking command gets a dedicated connection, and its timeout is added to the deadline.
    /// - A command that depends on its connection, such as SELECT, fails with [`CallError::Stateful`].
    ///
    /// # Errors
    /// See [`CallError`]; an error reply is [`CallError::Server`].
    pub async fn call(&self, command: &Command) -> Result<Reply, CallError> {
        self.run(&command.args()).await
    }

    /// The same with an error reply as what it is, a reply, unless the client knew what to do about it, and with a
    /// time limit of its own.
    ///
    /// # Errors
    /// See [`CallError`], of which [`CallError::Server`] does not occur.
    pub async fn call_raw(&self, args: &[Bytes], limit: Duration) -> Result<Reply, CallError> {
        let borrowed: Vec<&[u8]> = args.iter().map(AsRef::as_ref).collect();
        self.execute_within(&borrowed, args, limit.min(FOR_EVER)).await
    }

    /// Sends a command to one node, once. [`Client::view`] lists the nodes.
    ///
    /// ```no_run
    /// # async fn example(client: predis_client::Client) -> Result<(), predis_client::CallError> {
    /// for node in client.view().topology.nodes.keys() {
    ///     println!("{node}: {:?}", client.call_on(*node, &predis_client::Command::new("DBSIZE")).await?);
    /// }
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// See [`CallError`]; a redirect is [`CallError::Server`].
    pub async fn call_on(&self, node: NodeId, command: &Command) -> Result<Reply, CallError> {
        let args: Vec<Bytes> = command.args().into_iter().map(Bytes::copy_from_slice).collect();
        CallError::check(self.core().call_on(node, Mode::Exclusive, &args, self.limit).await?)
    }

    /// Sends commands to one node, next to each other on one connection, whoever their keys belong to, and repeats
    /// nothing. The replies are what the node says, redirections included. If a command could disturb other calls, all are sent on
    /// a dedicated connection.
    ///
    /// # Errors
    /// When nothing was sent. Of what was sent, each command has an outcome of its own.
    pub async fn call_many_on(
        &self,
        node: NodeId,
        commands: &[Vec<Bytes>],
        limit: Duration,
    ) -> Result<Vec<Result<Reply, CallError>>, CallError> {
        let core = self.core();
        // On an application's shared connection, the node would reject a long command instead of executing it.
        let mode = if core.reach.is_proxy { Mode::Primary } else { Mode::Exclusive };
        core.call_many_on(node, mode, commands, limit.min(FOR_EVER)).await
    }

    /// Sends read-only commands to one node on a READONLY connection, without retrying. Returns each command's reply, or `None`
    /// if it has to be sent elsewhere because the node cannot serve it or does not reply within `limit`.
    pub async fn read_from_replica(
        &self,
        node: NodeId,
        commands: &[Vec<Bytes>],
        limit: Duration,
    ) -> Vec<Option<Reply>> {
        let served = |result: Result<Reply, CallError>| match told(result.ok()?) {
            Told::Reply(reply) => Some(reply),
            _ => None,
        };
        match self.inner.core.call_many_on(node, Mode::Replica, commands, limit.min(FOR_EVER)).await {
            Ok(results) => results.into_iter().map(served).collect(),
            Err(_) => vec![None; commands.len()],
        }
    }

    /// Returns a connection to one node that no other call shares, for commands that keep state on their connection.
    ///
    /// # Errors
    /// The node cannot be reached.
    pub async fn exclusive(&self, node: NodeId) -> Result<ExclusiveConnection, CallError> {
        ExclusiveConnection::open(self.inner.core.clone(), node).await
    }

    /// As if a node had known better than the view.
    #[cfg(test)]
    pub(crate) fn say_outdated(&self) {
        self.inner.core.outdated.notify_one();
    }

    pub(crate) fn core(&self) -> &Core {
        &self.inner.core
    }

    /// Returns the deadline of each call.
    pub(crate) fn limit(&self) -> Duration {
        self.limit
    }

    /// Executes a command within the client's deadline. An error reply is an error.
    pub(crate) async fn run(&self, args: &[&[u8]]) -> Result<Reply, CallError> {
        CallError::check(self.execute_within(args, &[], self.limit).await?)
    }

    /// Executes a command within the client's deadline. An error reply is a reply.
    pub(crate) fn execute<'a>(
        &'a self,
        args: &'a [&'a [u8]],
    ) -> impl Future<Output = Result<Reply, CallError>> + 'a {
        self.execute_within(args, &[], self.limit)
    }

    pub(crate) async fn execute_within(
        &self,
        args: &[&[u8]],
        owned: &[Bytes],
        limit: Duration,
    ) -> Result<Reply, CallError> {
        let core = self.core();
        let routing = core.routing();
        let planned = plan(args, &routing.view)?;
        let _forgets = core.reach.near.as_ref().and_then(|near| match &planned {
            Plan::Whole(spec, _) | Plan::Pieces(spec) | Plan::AllKeys(spec) => {
                Some(near.forget_after(spec, args))
            }
            Plan::EveryNode(_) | Plan::Wait(_) | Plan::Refused(_) => None,
        });
        let needs_primary = self.needs_primary;
        // The rare cases are boxed, so that the future of a plain call does not have their size.
        match planned {
            Plan::Whole(spec, place) if needs_pinning(spec, args) => {
                self.read_streams(place, args, limit).await
            }
            Plan::Whole(spec, place) => {
                let call = Call { owned, needs_primary, ..Call::new(spec, args) };
                match (core.near_for(spec, &routing.view), place) {
                    (Some(near), Place::Partition { partition, .. }) if !needs_primary => {
                        near::read(core, near, partition, place, &call, limit).await
                    }
                    _ => core.call(place, &call, limit).await,
                }
            }
            Plan::Pieces(spec) => {
                Box::pin(pieces::call(core, spec, args, &routing.view, limit, needs_primary)).await
            }
            Plan::AllKeys(spec) => {
                Box::pin(AllKeys::new(core, &routing.view, limit).call(spec.id, args)).await
            }
            Plan::EveryNode(spec) => Box::pin(core.call_on_every_node(spec, args, limit)).await,
            Plan::Wait(spec) => Box::pin(wait::call(core, spec, args, limit)).await,
            Plan::Refused(reply) => Ok(reply),
        }
    }

    /// Executes a blocking XREAD whose ids have to be pinned first.
    fn read_streams<'a>(
        &'a self,
        place: Place,
        args: &'a [&'a [u8]],
        limit: Duration,
    ) -> BoxFuture<'a, Result<Reply, CallError>> {
        Box::pin(async move {
            let mut pinned: Vec<Bytes> = args.iter().map(|arg| Bytes::copy_from_slice(arg)).collect();
            match self.with_deadline(limit).pin_stream_ids(&mut pinned).await {
                Err(CallError::Server(line)) => return Ok(Reply::error(line)),
                result => result?,
            }
            let args: Vec<&[u8]> = pinned.iter().map(AsRef::as_ref).collect();
            self.core().call(place, &Call::of(predis_resp::CommandId::Xread, &args)?, limit).await
        })
    }
}

impl fmt::Debug for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Client").field("cluster", &self.view().topology.cluster).finish_non_exhaustive()
    }
}

/// A generator seeded by the operating system: clients that start together must not pause alike.
fn os_rng() -> Box<dyn Rng> {
    let mut seed = [0; 8];
    let drawn = predis_net::fill_random(&mut seed);
    if drawn.is_err() {
        tracing::warn!("cannot get random bytes from the operating system: retry jitter uses a fixed seed");
    }
    Box::new(SplitMix64::new(u64::from_le_bytes(seed)))
}
