//! One incarnation after the other, until the node stops.
//!
//! An incarnation ends when the cluster has declared it dead. The node then retains its replicas, advances its boot counter
//! and announces the next incarnation, which inherits them. Raft and the sockets stay.

mod announce;
mod bootstrap;
mod holders;
mod meanwhile;

pub use announce::announcer;

use crate::agent::{self, LeaseAgent};
use crate::append_log::LogService;
use crate::config::NodeConfig;
use crate::identity::Identity;
use crate::io::{Io, SharedListener};
use crate::links;
use crate::node::{Running, Status};
use crate::planes::Planes;
use crate::replication;
use crate::saving::{self, Saves};
use crate::state::NodeState;
use crate::supervisor::Desk;
use bytes::Bytes;
use predis_access::{self as access, Access};
use predis_engine::Lease;
use predis_engine::steady::SteadyTime;
use predis_engine::{Engine, EngineConfig};
use predis_meta::{Action, Addresses, MetaCommand};
use predis_raft::{Generation, MetaRaft, ProposeError, Published};
use predis_server::standalone::Standalone;
use predis_server::topology;
use predis_server::{Channels, InheritedCounters, ListenerKind, NodeContext, Subscribers, Tracking};
use predis_types::{
    Incarnation, NodeId, Replica, Rng, SplitMix64, TenantId,
    planted::{self, Bug},
};
use std::{collections::BTreeMap, sync::Arc, time::Duration};
use tokio::{
    sync::{mpsc, watch},
    task::JoinSet,
};

/// Why a node that others can reach does not go on in a cluster that lets everybody in.
const OPEN: &str = "a port listens on a non-loopback address, but the cluster does not require \
                    authentication: create an admin and run `predis ctl config set require-auth yes`, listen \
                    on loopback, or pass --insecure if the network is trusted";

/// How long to wait for a change of leadership before a proposal is tried again.
const RETRY: Duration = Duration::from_millis(100);

/// What all lives of a node share.
pub struct Lives {
    /// What it was told.
    pub config: NodeConfig,
    /// Who it is.
    pub identity: Identity,
    /// In whose name this process, and no other, announces what it boots as.
    pub announcer: String,
    /// Where it is reached.
    pub addrs: Addresses,
    /// What else it says of itself.
    pub labels: predis_rollout::Labels,
    /// The agreed metadata.
    pub meta: MetaRaft,
    /// Who is who.
    pub access: Arc<Access>,
    /// Where leases are granted while it leads.
    pub desk: Arc<Desk>,
    /// The time that keys expire by.
    pub time: Arc<SteadyTime>,
    /// The world.
    pub io: Io,
    /// Where clients come in that know where keys live.
    pub resp: SharedListener,
    /// Where those come in that do not.
    pub proxy: Option<SharedListener>,
    /// How far it has come.
    pub status: Arc<Status>,
    /// Turns true when the node stops.
    pub stop: watch::Receiver<bool>,
    /// Where its tasks run.
    pub planes: Planes,
    /// The append-only log.
    pub(crate) log: Arc<LogService>,
    /// The scripts of SCRIPT LOAD that the last incarnation left for the next one.
    pub loaded_scripts: BTreeMap<TenantId, Vec<Bytes>>,
    /// The counters that the last incarnation left for the next one.
    pub counters: InheritedCounters,
}

/// How a node's lives ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum End {
    /// It was told to stop.
    Stopped,
    /// It is no member any more.
    Left,
}

impl Lives {
    /// Lives until the node stops or has left the cluster; an error is a reason not to go on.
    pub async fn run(mut self, mut incarnation: Incarnation) -> Result<End, String> {
        let first = incarnation;
        let mut stop = self.stop.clone();
        loop {
            let serving = tokio::select! {
                biased;
                _ = stop.wait_for(|stop| *stop) => return Ok(End::Stopped),
                // Whoever begins has nothing yet. One that has keys is for an operator to stop.
                generation = self.meta.given_up() => return Err(given_up(self.identity.node, generation)),
                begun = self.begin(incarnation) => begun?,
                never = self.answer_meanwhile(incarnation) => match never {},
            };
            let Some(serving) = serving else {
                self.leave().await?;
                if incarnation > first {
                    return Ok(End::Left);
                }
                let node = self.identity.node;
                return Err(format!(
                    "node {node} is no longer a member: it left the cluster or was forgotten"
                ));
            };
            if self.live(serving).await? {
                return Ok(End::Stopped);
            }
            if current(&self.meta.published(), self.identity.node).is_none() {
                self.leave().await?;
                return Ok(End::Left);
            }
            if self.status.is_retiring() {
                return Ok(End::Stopped);
            }
            let boot = self.identity.boot(self.meta.disk()).await;
            incarnation = boot.map_err(|error| format!("data directory: {error}"))?;
            tracing::warn!(
                %incarnation,
                "the cluster declared this node dead: rejoining with the replicas that it still has"
            );
        }
    }

    /// Notes that the node is a member no more: the next start says so, instead of knocking in vain.
    async fn leave(&mut self) -> Result<(), String> {
        self.status.doing("the node has left the cluster");
        self.status.latest.store(None);
        let left = self.identity.leave(self.meta.disk()).await;
        left.map_err(|error| format!("data directory: {error}"))
    }

    /// Comes to be a member in this incarnation, as the state applied here says; `None` when the node is none any more.
    async fn begin(&self, incarnation: Incarnation) -> Result<Option<Arc<NodeState>>, String> {
        if let Some(founded) = self.identity.founded.clone() {
            self.status.doing("bootstrapping the cluster");
            self.found(&founded, incarnation).await?;
        }
        self.status.doing("registering with the cluster");
        let Some(mut published) = self.announce(incarnation).await? else { return Ok(None) };
        let previous = self.status.latest.load_full();
        if let Some(standalone) = self.status.standalone().filter(|_| previous.is_none()) {
            self.status.doing("applying the configuration");
            published = self.apply_startup_settings(standalone).await?;
        }
        self.access.update(&published);
        if self.config.exposed && !access::requires_auth(&published.state) {
            return Err(OPEN.to_owned());
        }
        let identity = Replica { node: self.identity.node, incarnation };
        let saves = match &previous {
            Some(previous) => previous.saves.clone(),
            None => {
                let saves = Saves::new(self.io.disk.clone(), self.io.clock.wall_ms());
                let opened =
                    saves.open(self.meta.disk(), incarnation, self.config.standalone.is_some()).await;
                Arc::new(opened.map_err(|error| format!("data directory: {error}"))?)
            }
        };
        let serving =
            self.serving(identity, &published, saves, previous.as_ref().map(|previous| &*previous.engine))?;
        if previous.is_none() && self.log.exists().await? {
            // Saved keys are loaded afterwards, for the partitions that the log does not have.
            serving.engine.log.begin_loading(self.io.clock.wall_ms() / 1000);
        } else if previous.is_none() {
            saving::begin_loading(&serving);
        }
        self.status.latest.store(Some(serving.clone()));
        agent::check_metadata_disk(&serving);
        agent::apply(&serving, &published);
        self.log.attach(&serving);
        Ok(Some(serving))
    }

    /// Commits those settings of standalone mode that are part of the cluster metadata, and returns metadata that has them.
    async fn apply_startup_settings(&self, standalone: &Standalone) -> Result<Published, String> {
        standalone.check_log_settings(&self.meta.published().state)?;
        loop {
            let published = self.meta.published();
            let Some(action) = standalone.next_startup_action(&published.state) else { return Ok(published) };
            match self.propose(&self.announcer, action).await {
                Ok(()) => {}
                Err(ProposeError::Rejected(rejected)) if !rejected.may_retry() => {
                    return Err(format!("the cluster rejected this node's configuration: {rejected}"));
                }
                Err(_) => self.pause().await,
            }
        }
    }

    /// One life; returns when it is over, with whether the node stops.
    async fn live(&mut self, serving: Arc<NodeState>) -> Result<bool, String> {
        let incarnation = serving.identity.incarnation;
        let server = serving.new_server(std::mem::take(&mut self.counters));
        server.restore_loaded_scripts(std::mem::take(&mut self.loaded_scripts));
        let mut agents = self.agents(&serving);
        let (over, life) = watch::channel(false);
        let mut accepting = JoinSet::new();
        accepting.spawn(server.clone().serve(
            ListenerKind::Cluster,
            Box::new(self.resp.clone()),
            life.clone(),
        ));
        for proxy in self.proxy.iter().chain(&self.io.unixsocket) {
            accepting.spawn(server.clone().serve(ListenerKind::Proxy, Box::new(proxy.clone()), life.clone()));
        }
        self.status.set_running(Some(Arc::new(Running { serving: serving.clone(), server: server.clone() })));
        tracing::info!(%incarnation, "serving");

        let mut stop = self.stop.clone();
        let ended = loop {
            let agreed_ms = tokio::select! {
                biased;
                _ = stop.wait_for(|stop| *stop) => break None,
                reason = agents.join_next() => break Some(reason),
                agreed_ms = links::longer_than(&self.meta, self.identity.round_trip_ms) => agreed_ms,
            };
            let noted = self.identity.judge_by(agreed_ms, self.meta.disk()).await;
            noted.map_err(|error| format!("data directory: {error}"))?;
            tracing::info!(
                round_trip_ms = agreed_ms,
                "round-trip-ms was raised: the new value takes effect when this node restarts"
            );
        };
        if ended.is_some() {
            // Nothing may be acknowledged from here on, and nobody is left to renew the lease.
            agents.shutdown().await;
            serving.lease.set(0);
        }
        self.status.doing("stopping");
        self.status.set_running(None);
        // Clients get the replies that are under way, then they are disconnected.
        over.send_replace(true);
        while accepting.join_next().await.is_some() {}
        self.loaded_scripts = server.loaded_scripts();
        agents.shutdown().await;
        self.counters = server.counters_to_inherit();
        agent::retain_replicas(&serving).await;
        if let Some(reason) = serving.saves.fatal_error() {
            return Err(reason.clone());
        }
        match ended {
            None => Ok(true),
            Some(Some(Err(error))) => Err(format!("a task of the node failed: {error}")),
            Some(reason) => {
                let reason = reason.and_then(Result::ok).unwrap_or_default();
                if !self.status.is_retiring() {
                    tracing::warn!(%incarnation, reason, "this incarnation has ended");
                }
                Ok(false)
            }
        }
    }

    /// What runs in the background of a life; each ends with why the life is over.
    fn agents(&self, serving: &Arc<NodeState>) -> JoinSet<String> {
        let (moves, wanted) = mpsc::unbounded_channel();
        let mut agents = JoinSet::new();
        let lease = LeaseAgent {
            serving: serving.clone(),
            desk: self.desk.clone(),
            config: self.config.profile.lease,
            moves,
            probe: self.io.probe.clone(),
        };
        let data_plane = self.planes.data.as_ref().filter(|_| planted::active(Bug::LeaseWaitsForData));
        let plane = data_plane.unwrap_or(&self.planes.control);
        agents.spawn_on(async move { agent::hold_lease(lease).await.to_string() }, plane);
        agents.spawn(agent::follow(serving.clone()));
        agents.spawn(agent::give_away(serving.clone(), wanted));
        agents.spawn(replication::send(serving.clone()));
        agents.spawn(replication::keep_in_sync(serving.clone(), self.desk.clone()));
        agents.spawn(predis_server::cluster_bus::run(serving.context.clone()));
        agents.spawn(saving::keep(serving.clone()));
        agents.spawn(saving::persist_flushes(serving.clone()));
        agents.spawn(agent::watch_disk(serving.clone()));
        agents.spawn(agent::expire(serving.clone()));
        agents.spawn(agent::budget(serving.clone()));
        agents.spawn(agent::track_full_caches(serving.clone()));
        agents.spawn(agent::watch_busy(serving.clone()));
        agents.spawn(agent::learn(serving.clone()));
        agents.spawn(agent::end_trials(serving.clone()));
        if self.io.device.is_some() {
            agents.spawn(agent::sweep(serving.clone()));
        }
        agents
    }

    fn serving(
        &self,
        identity: Replica,
        published: &Published,
        saves: Arc<Saves>,
        previous: Option<&Engine>,
    ) -> Result<Arc<NodeState>, String> {
        let cluster = published.state.cluster().ok_or("the cluster metadata is not available")?;
        let clock = self.io.clock.clone();
        let lease = Arc::new(Lease::new(clock.clone()));
        let (tracking, channels) = (Tracking::new(cluster.partitions), Arc::<Channels>::default());
        let config = EngineConfig {
            identity,
            partitions: cluster.partitions,
            hash_key: cluster.hash_key,
            memory_bytes: self.status.tunables().memory_bytes(),
            time: self.time.clone(),
            probe: self.io.probe.clone(),
            switchover: self.config.profile.hand_over,
            stream: self.config.profile.stream,
            device: self.io.device.clone(),
            sink: Some(Box::new(Subscribers::new(tracking.clone(), channels.clone()))),
        };
        let shards = Arc::new(Engine::after(previous, config, clock.clone(), lease.clone(), self.rng()));
        let topology = topology::from_metadata(published).ok_or("the cluster metadata is not available")?;
        Ok(Arc::new(NodeState::new(
            NodeContext {
                identity,
                name: self.config.name.clone(),
                booted_us: clock.mono_us(),
                clock,
                time: self.time.clone(),
                lease,
                config_epoch: topology.epochs().into(),
                topology: Arc::new(topology).into(),
                engine: shards,
                rings: self.io.rings.clone(),
                tracking,
                channels,
                connector: self.io.connector.clone(),
                meta: self.meta.clone(),
                access: self.access.clone(),
                tunables: self.status.tunables().clone(),
                standalone: self.status.standalone().cloned(),
                failovers: Arc::default(),
                propose_limit: self.config.profile.propose,
                round_trip: self.config.profile.round_trip,
                resp_addr: self.addrs.resp.clone(),
                rng: self.rng().into(),
            },
            saves,
            self.config.profile.damping,
        )))
    }

    fn rng(&self) -> Box<dyn Rng> {
        Box::new(SplitMix64::new(self.io.random()))
    }

    async fn propose(&self, actor: &str, action: Action) -> Result<(), ProposeError> {
        let at_ms = self.io.clock.wall_ms();
        let command = MetaCommand { at_ms, actor: actor.to_owned(), action };
        self.meta.propose(&command, self.config.profile.propose).await.map(|_| ())
    }

    /// Until leadership changes, or a moment at most.
    async fn pause(&self) {
        let changed = self.meta.leadership_changed(self.meta.leadership());
        let _ = tokio::time::timeout(RETRY, changed).await;
    }
}

/// What is said of a node whose cluster went on without it.
fn given_up(node: NodeId, generation: Generation) -> String {
    format!(
        "a majority recovery excluded node {node} from the cluster (generation {generation}): to rejoin as \
         a new node, use --join with an empty directory"
    )
}

/// The incarnation of a node in a state, unless the node is unknown there.
fn current(published: &Published, node: NodeId) -> Option<Incarnation> {
    published.state.node(node).map(|member| member.incarnation)
}
