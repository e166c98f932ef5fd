//! Runs a node's *incarnations*, its numbered runs in the cluster, one after another until the node stops.
//!
//! An incarnation ends when the cluster has declared it dead. The node then keeps its replicas in memory, advances its boot
//! counter and rejoins as the next incarnation, which inherits them. Raft keeps running, and the sockets stay open.

mod announce;
mod bootstrap;
mod holders;
mod interim;

pub use announce::announcer;

use crate::config::NodeConfig;
use crate::identity::Identity;
use crate::io::Io;
use crate::planes::Planes;
use crate::standalone::follow_redis;
use bytes::Bytes;
use predis_access::{self as access, Access};
use predis_cluster::{
    NodeState, Running,
    agent::{self, Agents},
    links,
    supervisor::LeaseManager,
};
use predis_engine::Lease;
use predis_engine::steady::SteadyTime;
use predis_engine::{Engine, EngineConfig};
use predis_io::{Connector, SharedListener};
use predis_meta::{Action, Addresses, MetaCommand};
use predis_persistence::{
    append_log::LogService,
    saving::{self, Saves, rdb::RdbPath},
};
use predis_raft::{Generation, MetaRaft, ProposeError, Published};
use predis_server::cluster::{access_profiles::send_access_profiles, cluster_bus, topology};
use predis_server::loaded_users::{self, loaded_after_start};
use predis_server::{Channels, InheritedCounters, ListenerKind, NodeContext, Subscribers, Tracking};
use predis_status::Status;
use predis_types::{
    Incarnation, NodeId, Replica, Rng, SplitMix64, TenantId, lock,
    planted::{self, Bug},
};
use std::{collections::BTreeMap, sync::Arc, time::Duration};
use tokio::{sync::watch, task::JoinSet};

/// The error with which a node stops if other machines can reach it and the cluster does not require authentication.
const AUTH_REQUIRED: &str = "a port listens on a non-loopback address, but the cluster does not require \
                             authentication: create an admin and run `predis ctl config set require-auth yes`, listen \
                             on loopback, or pass --insecure if the network is trusted";

/// How long to wait for a change of leadership before a proposal is tried again.
const RETRY_DELAY: Duration = Duration::from_millis(100);

/// The state that lasts for the whole process, even when the node is declared dead and rejoins.
pub struct Lifecycle {
    /// The node's configuration.
    pub config: NodeConfig,
    /// The node's persistent identity.
    pub identity: Identity,
    /// The name under which the audit log records this process's `Boot` commands. No other process has the same one.
    pub announcer: String,
    /// The node's advertised addresses.
    pub addrs: Addresses,
    /// The labels that the node records in the cluster metadata, such as its rollout group.
    pub labels: predis_rollout::Labels,
    /// The Raft member that replicates the cluster metadata.
    pub meta: MetaRaft,
    /// Authentication and authorization of users.
    pub access: Arc<Access>,
    /// Grants leases while this node is the Raft leader.
    pub lease_manager: Arc<LeaseManager>,
    /// The clock by which keys expire.
    pub time: Arc<SteadyTime>,
    /// The network, clocks, disk and randomness.
    pub io: Io,
    /// Opens connections to servers outside the cluster.
    pub external_connector: Arc<dyn Connector>,
    /// The listener of the RESP port for Redis Cluster clients.
    pub resp: SharedListener,
    /// The listener of the RESP port for clients without cluster support, if there is one.
    pub proxy: Option<SharedListener>,
    /// The status that health checks and metrics read.
    pub status: Arc<Status>,
    /// Turns true when the node stops.
    pub stop: watch::Receiver<bool>,
    /// The runtimes of the control plane and the data plane.
    pub planes: Planes,
    /// The append-only log.
    pub(crate) log: Arc<LogService>,
    /// The scripts of SCRIPT LOAD, which are kept here while the node rejoins.
    pub loaded_scripts: BTreeMap<TenantId, Vec<Bytes>>,
    /// The server's statistics, which are kept here while the node rejoins, so that no counter falls.
    pub counters: InheritedCounters,
    /// The listeners of interim servers, which may still be finishing requests.
    pub(crate) interim_listeners: std::sync::Mutex<JoinSet<()>>,
}

/// The reason why a node ends instead of rejoining the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LifecycleEnd {
    /// The node was asked to stop.
    Stopped,
    /// The node is no longer a member.
    Left,
}

impl Lifecycle {
    /// Runs incarnations until the node stops or has left the cluster. Any error is fatal to the node.
    pub(crate) async fn run(mut self, incarnation: Incarnation) -> Result<LifecycleEnd, String> {
        let end = self.run_incarnations(incarnation).await?;
        let mut listeners = std::mem::take(&mut *lock(&self.interim_listeners));
        while listeners.join_next().await.is_some() {}
        Ok(end)
    }

    async fn run_incarnations(&mut self, mut incarnation: Incarnation) -> Result<LifecycleEnd, String> {
        let first = incarnation;
        let mut stop = self.stop.clone();
        loop {
            let node = tokio::select! {
                biased;
                _ = stop.wait_for(|stop| *stop) => return Ok(LifecycleEnd::Stopped),
                // A node that `recover-majority` has excluded stops by itself only here, before it serves keys. Once it serves
                // them, it may have their only copy, so stopping it is the operator's decision.
                generation = self.meta.wait_until_excluded() => return Err(exclusion_error(self.identity.node, generation)),
                started = self.start_incarnation(incarnation) => started?,
                never = self.serve_interim(incarnation) => never,
            };
            let Some(node) = node else {
                self.leave().await?;
                if incarnation > first {
                    return Ok(LifecycleEnd::Left);
                }
                let node = self.identity.node;
                return Err(format!(
                    "node {node} is no longer a member: it left the cluster or was forgotten"
                ));
            };
            if self.run_incarnation(node).await? {
                return Ok(LifecycleEnd::Stopped);
            }
            if incarnation_of(&self.meta.published(), self.identity.node).is_none() {
                self.leave().await?;
                return Ok(LifecycleEnd::Left);
            }
            if self.status.is_retiring() {
                return Ok(LifecycleEnd::Stopped);
            }
            let boot = self.identity.boot(self.meta.disk()).await;
            let next = boot.map_err(|error| format!("data directory: {error}"))?;
            assert!(
                next > incarnation || planted::active(Bug::IncarnationReused),
                "an incarnation that has ended must never be reused"
            );
            incarnation = next;
            tracing::warn!(
                %incarnation,
                "the cluster declared this node dead: rejoining with the replicas that it still has"
            );
        }
    }

    /// Records on disk that the node has left the cluster, so that the next start fails at once instead of trying to rejoin.
    async fn leave(&mut self) -> Result<(), String> {
        self.status.set_phase("the node has left the cluster");
        self.status.latest.store(None);
        let left = self.identity.leave(self.meta.disk()).await;
        left.map_err(|error| format!("data directory: {error}"))
    }

    /// Registers this run of the node through Raft, and builds its state from metadata that includes it. Returns `None` if the
    /// node is no longer a member.
    async fn start_incarnation(&self, incarnation: Incarnation) -> Result<Option<Arc<NodeState>>, String> {
        if let Some(record) = self.identity.founded.clone() {
            self.status.set_phase("bootstrapping the cluster");
            self.bootstrap(&record, incarnation).await?;
        }
        self.status.set_phase("registering with the cluster");
        let Some(mut published) = self.announce(incarnation).await? else { return Ok(None) };
        debug_assert_eq!(
            incarnation_of(&published, self.identity.node),
            Some(incarnation),
            "an incarnation must be applied locally before it requests a lease"
        );
        let previous = self.status.latest.load_full();
        if previous.is_none() {
            self.status.set_phase("applying the configuration");
            published = self.apply_startup_settings(incarnation).await?;
        }
        self.access.update(&published);
        if self.config.exposed && !access::requires_auth(&published.state) {
            return Err(AUTH_REQUIRED.to_owned());
        }
        let identity = Replica { node: self.identity.node, incarnation };
        let saves = match &previous {
            Some(previous) => previous.saves.clone(),
            None => {
                let rdb = self.config.standalone.as_ref().map(|standalone| RdbPath {
                    directory: self.io.rdb_directory.clone(),
                    name: standalone.dbfilename.clone(),
                });
                let saves = Saves::new(self.io.data_directory.clone(), rdb, self.io.clock.wall_ms());
                let standalone = self.status.standalone().map(|standalone| &*standalone.saving);
                let opened = saves.open(self.meta.disk(), incarnation, standalone).await;
                Arc::new(opened.map_err(|error| format!("data directory: {error}"))?)
            }
        };
        let node =
            self.new_state(identity, &published, saves, previous.as_ref().map(|previous| &*previous.engine))?;
        // The clients of a region that rejoins may have no other replica nearby.
        if previous.is_some() && published.state.spans_regions() {
            node.engine.replicas.serve_retained(&node.engine.replicas);
        }
        if previous.is_none() && self.log.exists().await? {
            // The append-only log is loaded first. Saved keys are loaded afterwards, for the partitions that it does not have.
            node.engine.log.begin_loading(self.io.clock.wall_ms() / 1000);
        } else if previous.is_none() {
            saving::begin_loading(&node.storage);
        }
        self.status.latest.store(Some(node.storage.clone()));
        agent::check_metadata_disk(&node);
        agent::apply(&node, &published);
        self.log.attach(&node.storage);
        Ok(Some(node))
    }

    /// Commits the configured users, and those settings of standalone mode that are part of the cluster metadata. Returns
    /// metadata that has them.
    async fn apply_startup_settings(&self, incarnation: Incarnation) -> Result<Published, String> {
        let standalone = self.status.standalone();
        standalone
            .map_or(Ok(()), |standalone| standalone.check_startup_settings(&self.meta.published().state))?;
        let requirepass =
            standalone.and_then(|standalone| Some(standalone.settings().password.as_ref()?.digest()));
        let is_bootstrapping = self.identity.founded.is_some() && incarnation == Incarnation(1);
        let access = &self.config.access;
        let last_loaded = loaded_users::read(self.meta.disk());
        loop {
            let published = self.meta.published();
            let state = &published.state;
            let action = match standalone
                .and_then(|standalone| standalone.next_startup_action(state, is_bootstrapping))
            {
                None => access.next_startup_action(
                    state,
                    self.identity.node,
                    last_loaded.as_ref(),
                    requirepass,
                    self.io.clock.wall_ms(),
                )?,
                action => action,
            };
            let Some(action) = action else {
                standalone.inspect(|standalone| standalone.warn_if_replicaof_is_ignored(state));
                if let Some(loaded) = loaded_after_start(state, access.users.as_ref(), last_loaded.as_ref()) {
                    loaded_users::write(self.meta.disk(), &loaded).await;
                }
                return Ok(published);
            };
            match self.propose(&self.announcer, action).await {
                Ok(()) => {}
                Err(ProposeError::Rejected(rejected)) if !rejected.may_retry() => {
                    return Err(format!("the cluster rejected this node's configuration: {rejected}"));
                }
                Err(_) => self.wait_before_retry().await,
            }
        }
    }

    /// Serves until the node is asked to stop (returns true), or a background task ends this incarnation (returns false).
    async fn run_incarnation(&mut self, node: Arc<NodeState>) -> Result<bool, String> {
        let incarnation = node.identity.incarnation;
        let server = node.new_server(std::mem::take(&mut self.counters), self.status.handover.clone());
        server.restore_loaded_scripts(std::mem::take(&mut self.loaded_scripts));
        let mut agents = self.spawn_agents(&node);
        // The bus outlasts the agents, because clients can publish until they are disconnected.
        let mut bus = JoinSet::from_iter([
            cluster_bus::run(node.context.clone()),
            send_access_profiles(node.context.clone()),
        ]);
        if let Some(standalone) = node.standalone.clone() {
            agents.spawn(follow_redis(node.clone(), server.clone(), standalone));
        }
        let (stop_listeners, stopped) = watch::channel(false);
        let mut accepting = JoinSet::new();
        accepting.spawn(server.clone().serve(
            ListenerKind::Cluster,
            Box::new(self.resp.clone()),
            stopped.clone(),
        ));
        for proxy in self.proxy.iter().chain(&self.io.unixsocket) {
            accepting.spawn(server.clone().serve(
                ListenerKind::Proxy,
                Box::new(proxy.clone()),
                stopped.clone(),
            ));
        }
        self.status.set_running(Some(Arc::new(Running { serving: node.clone(), server: server.clone() })));
        tracing::info!(%incarnation, "serving");

        let mut stop = self.stop.clone();
        let ended = loop {
            let round_trip_ms = tokio::select! {
                biased;
                _ = stop.wait_for(|stop| *stop) => break None,
                reason = agents.join_next() => break Some(reason),
                round_trip_ms = links::wait_for_increase(&self.meta, self.identity.round_trip_ms) => round_trip_ms,
            };
            let saved = self.identity.raise_round_trip(round_trip_ms, self.meta.disk()).await;
            saved.map_err(|error| format!("data directory: {error}"))?;
            tracing::info!(
                round_trip_ms,
                "round-trip-ms was raised: the new value takes effect when this node restarts"
            );
        };
        if ended.is_some() {
            // No write may be acknowledged from now on. The background tasks stop first, so that no renewal restores the lease.
            agents.shutdown().await;
            assert!(agents.is_empty(), "no agent may renew the lease of an incarnation that has ended");
            node.lease.set(0);
            if self.meta.published().state.spans_regions() && !self.status.is_retiring() {
                server.hand_over_readers_at_stop();
            }
        }
        self.status.set_phase("stopping");
        self.status.set_running(None);
        // Clients receive the replies that are in flight, and are then disconnected or handed over.
        stop_listeners.send_replace(true);
        while accepting.join_next().await.is_some() {}
        if ended.is_none() || self.status.is_retiring() {
            node.channels.bus.flush_before_stop().await;
        }
        bus.shutdown().await;
        self.loaded_scripts = server.loaded_scripts();
        agents.shutdown().await;
        self.counters = server.counters_to_inherit();
        predis_persistence::retain_replicas(&node.storage).await;
        if let Some(reason) = node.storage.saves.fatal_error() {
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

    fn spawn_agents(&self, node: &Arc<NodeState>) -> JoinSet<String> {
        let data_plane = self.planes.data.as_ref().filter(|_| planted::active(Bug::LeaseWaitsForData));
        let agents = Agents {
            node: node.clone(),
            lease_manager: self.lease_manager.clone(),
            lease_config: self.config.profile.lease,
            lease_runtime: data_plane.unwrap_or(&self.planes.control).clone(),
            probe: self.io.probe.clone(),
            has_device: self.io.device.is_some(),
        };
        agents.spawn()
    }

    fn new_state(
        &self,
        identity: Replica,
        published: &Published,
        saves: Arc<Saves>,
        previous: Option<&Engine>,
    ) -> Result<Arc<NodeState>, String> {
        let cluster = published.state.cluster().ok_or("the cluster metadata is not available")?;
        let clock = self.io.clock.clone();
        let lease = Arc::new(Lease::new(clock.clone()));
        let tracking = Tracking::new(cluster.partitions);
        let channels = Arc::<Channels>::default();
        let config = EngineConfig {
            identity,
            partitions: cluster.partitions,
            hash_key: cluster.hash_key,
            memory_bytes: self.status.tunables().memory_bytes(),
            time: self.time.clone(),
            probe: self.io.probe.clone(),
            switchover: self.config.profile.switchover,
            stream: self.config.profile.stream,
            device: self.io.device.clone(),
            sink: Some(Box::new(Subscribers::new(tracking.clone(), channels.clone()))),
        };
        let engine = Arc::new(Engine::after(previous, config, clock.clone(), lease.clone(), self.rng()));
        engine.memory.set_machine_bytes(self.io.machine_memory_bytes);
        let topology = topology::from_metadata(published).ok_or("the cluster metadata is not available")?;
        Ok(Arc::new(NodeState::new(
            NodeContext {
                identity,
                name: self.config.name.clone(),
                commit: self.config.commit,
                booted_us: clock.mono_us(),
                clock,
                time: self.time.clone(),
                lease,
                config_epoch: topology.epochs().into(),
                topology: Arc::new(topology).into(),
                engine,
                rings: self.io.rings.clone(),
                tracking,
                channels,
                connector: self.meta.channels().connector(),
                external_connector: self.external_connector.clone(),
                meta: self.meta.clone(),
                access: self.access.clone(),
                access_config: Arc::new(self.config.access.clone()),
                tunables: self.status.tunables().clone(),
                standalone: self.status.standalone().cloned(),
                failovers: Arc::default(),
                propose_limit: self.config.profile.propose,
                round_trip: self.config.profile.round_trip,
                resp_addr: self.addrs.resp.clone(),
                rng: Arc::new(self.rng().into()),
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

    /// Waits until the Raft leadership changes, or for [`RETRY_DELAY`].
    async fn wait_before_retry(&self) {
        let changed = self.meta.leadership_changed(self.meta.leadership());
        let _ = tokio::time::timeout(RETRY_DELAY, changed).await;
    }
}

/// Returns the error for a node that a majority recovery has excluded.
fn exclusion_error(node: NodeId, generation: Generation) -> String {
    format!(
        "a majority recovery excluded node {node} from the cluster (generation {generation}): to rejoin as \
         a new node, use --join with an empty directory"
    )
}

/// Returns a node's incarnation according to the metadata, or `None` if it is not a member.
fn incarnation_of(published: &Published, node: NodeId) -> Option<Incarnation> {
    published.state.node(node).map(|member| member.incarnation)
}
