//! A running node, as whoever booted it holds it.

use crate::agent;
use crate::append_log::LogService;
use crate::http::Pages;
use crate::life::End;
use crate::metrics;
use crate::planes::ControlRuntime;
use crate::readiness;
use crate::state::NodeState;
use crate::supervisor::Desk;
use crate::tls::{Tls, TlsError};
use arc_swap::ArcSwapOption;
use predis_meta::Addresses;
use predis_raft::MetaRaft;
use predis_rollout::GateLog;
use predis_server::Server;
use predis_server::snapshots::Snapshots;
use predis_server::standalone::{ShutdownMode, Standalone};
use predis_server::tunables::Tunables;
use predis_types::{NodeId, lock};
use std::{
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};
use tokio::{sync::watch, task::JoinSet};

/// How long others may take to go on with what a stopping node has.
const RETIRE_LIMIT: Duration = Duration::from_secs(4);

/// How long they may take to replicate the partitions that only a stopping node has, if it may not save them.
const REPLICATE_LIMIT: Duration = Duration::from_secs(60);

/// How long a stopping node waits for its tasks.
const STOP_LIMIT: Duration = Duration::from_secs(5);

/// What serves requests during one life.
pub struct Running {
    /// The state shared by fronts and agents.
    pub serving: Arc<NodeState>,
    /// The RESP server.
    pub server: Arc<Server>,
}

/// How far a node has come; feeds readiness and metrics.
pub struct Status {
    node: NodeId,
    meta: MetaRaft,
    desk: Arc<Desk>,
    tls: Option<Arc<Tls>>,
    tunables: Arc<Tunables>,
    standalone: Option<Arc<Standalone>>,
    running: ArcSwapOption<Running>,
    /// The latest incarnation, even if it has ended. It has the replicas that the next one inherits, or that a stop saves.
    pub(crate) latest: ArcSwapOption<NodeState>,
    /// What the health gate has measured in the last rollout that this node drove as the Raft leader.
    pub(crate) gate_log: Arc<Mutex<GateLog>>,
    /// The exported counters whose sources can restart.
    pub(crate) continued_counters: Mutex<metrics::ContinuedCounters>,
    doing: Mutex<&'static str>,
    retiring: AtomicBool,
    startup: Mutex<readiness::Startup>,
    /// The wait of `/servingz`, which can end before that of `/readyz`.
    serving_startup: Mutex<readiness::Startup>,
}

impl Status {
    pub(crate) fn new(meta: MetaRaft, desk: Arc<Desk>, tls: Option<Arc<Tls>>, tunables: Tunables) -> Status {
        Status {
            node: meta.node(),
            meta,
            desk,
            tls,
            tunables: Arc::new(tunables),
            standalone: None,
            running: ArcSwapOption::empty(),
            latest: ArcSwapOption::empty(),
            gate_log: Arc::default(),
            continued_counters: Mutex::default(),
            startup: Mutex::default(),
            serving_startup: Mutex::default(),
            doing: Mutex::new("starting"),
            retiring: AtomicBool::new(false),
        }
    }

    /// Sets the state of standalone mode.
    pub(crate) fn with_standalone(self, standalone: Option<Arc<Standalone>>) -> Status {
        Status { standalone, ..self }
    }

    /// Returns the state of standalone mode, if the node runs in it.
    pub fn standalone(&self) -> Option<&Arc<Standalone>> {
        self.standalone.as_ref()
    }

    /// Says what the node is waiting for.
    pub(crate) fn doing(&self, what: &'static str) {
        *lock(&self.doing) = what;
    }

    /// Begins or ends a life.
    pub(crate) fn set_running(&self, running: Option<Arc<Running>>) {
        self.running.store(running);
    }

    /// Whether the node is about to stop: it begins no other life.
    pub(crate) fn is_retiring(&self) -> bool {
        self.retiring.load(Ordering::Relaxed)
    }

    /// Who it is.
    pub fn node(&self) -> NodeId {
        self.node
    }

    /// What the keys of all tenants take, copies included.
    pub fn used_bytes(&self) -> u64 {
        let Some(running) = self.running() else { return 0 };
        let memory = &running.serving.engine.memory;
        memory
            .tenants()
            .into_iter()
            .filter_map(|tenant| memory.budget(tenant))
            .map(|budget| budget.used_bytes + budget.replica_bytes)
            .sum()
    }

    /// The agreed metadata.
    pub fn meta(&self) -> &MetaRaft {
        &self.meta
    }

    /// Where it grants leases while it leads.
    pub(crate) fn desk(&self) -> &Desk {
        &self.desk
    }

    /// Its TLS, if it speaks that.
    pub(crate) fn tls(&self) -> Option<&Tls> {
        self.tls.as_deref()
    }

    /// What may change while it runs; every life keeps it.
    pub fn tunables(&self) -> &Arc<Tunables> {
        &self.tunables
    }

    /// The life that serves now.
    pub fn running(&self) -> Option<Arc<Running>> {
        self.running.load_full()
    }

    /// Like [`Node::ready`], but a node that only serves reads because of its disk has started too.
    ///
    /// # Errors
    /// What the node waits for.
    pub fn started(&self) -> Result<(), String> {
        let running = self.available()?;
        let state = self.meta.published().state;
        readiness::missing(&state).map_or(Ok(()), Err)?;
        let now_us = running.serving.clock.mono_us();
        lock(&self.startup).waits_for(&readiness::unreplicated(&state), now_us).map_or(Ok(()), Err)
    }

    /// Takes the snapshot without which a standalone node must not stop.
    ///
    /// # Errors
    /// Fails if the keys cannot be saved. The node then keeps serving.
    pub async fn prepare_stop(&self) -> std::io::Result<()> {
        let Some(running) = self.running() else { return Ok(()) };
        running.serving.prepare_stop(ShutdownMode::Default).await
    }

    /// Returns the current incarnation if it can execute commands, or else the reason why it cannot.
    fn available(&self) -> Result<Arc<Running>, String> {
        let Some(running) = self.running() else {
            return Err((*lock(&self.doing)).to_owned());
        };
        if self.is_retiring() {
            return Err("the node is about to stop".to_owned());
        }
        let lease = &running.serving.lease;
        if !lease.is_valid() {
            return Err(lease.not_ready_reason());
        }
        if running.serving.engine.log.is_loading() {
            return Err("loading the append-only log".to_owned());
        }
        Ok(running)
    }
}

impl Pages for Status {
    fn metrics(&self) -> String {
        metrics::render(self)
    }

    fn serving(&self) -> Result<(), String> {
        let node = &self.available()?.serving;
        let mut startup = lock(&self.serving_startup);
        // Later loads are for single partitions, and the node keeps serving the others.
        if startup.is_over() {
            return Ok(());
        }
        if Snapshots::status(&**node).is_loading
            || self.standalone().is_some_and(|standalone| standalone.is_importing())
        {
            return Err("loading saved keys".to_owned());
        }
        let recovering = readiness::recovering(&self.meta.published().state, self.node);
        startup.waits_for(&recovering, node.clock.mono_us()).map_or(Ok(()), Err)
    }

    fn ready(&self) -> Result<(), String> {
        if let Some(problem) = self.running().and_then(|running| agent::disk_problem(&running.serving)) {
            return Err(problem);
        }
        self.started()
    }
}

/// Why a node does not go on by itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Ending {
    /// It has left the cluster, as it was asked to.
    Left,
    /// It cannot go on, for this reason.
    Failed(String),
}

/// A running node.
pub struct Node {
    addrs: Addresses,
    meta: MetaRaft,
    status: Arc<Status>,
    log: Arc<LogService>,
    stop: watch::Sender<bool>,
    lives: JoinSet<Result<End, String>>,
    tasks: JoinSet<Result<(), String>>,
    /// Dropped last, with whatever still runs on it.
    _control: Option<ControlRuntime>,
}

impl Node {
    pub(crate) fn new(
        addrs: Addresses,
        status: Arc<Status>,
        log: Arc<LogService>,
        stop: watch::Sender<bool>,
        lives: JoinSet<Result<End, String>>,
        tasks: JoinSet<Result<(), String>>,
        control: Option<ControlRuntime>,
    ) -> Node {
        Node { addrs, meta: status.meta.clone(), status, log, stop, lives, tasks, _control: control }
    }

    /// Where it is reached.
    pub fn addresses(&self) -> &Addresses {
        &self.addrs
    }

    /// The agreed metadata.
    pub fn meta(&self) -> &MetaRaft {
        &self.meta
    }

    /// What it is doing; outlives the node.
    pub fn status(&self) -> &Arc<Status> {
        &self.status
    }

    /// What may change while it runs, for this node alone.
    pub fn tunables(&self) -> &Arc<Tunables> {
        self.status.tunables()
    }

    /// Returns the state of standalone mode, if the node runs in it.
    pub fn standalone(&self) -> Option<&Arc<Standalone>> {
        self.status.standalone()
    }

    /// Lets the user's port serve keys, if the node was started in standalone mode as loading.
    pub fn finish_loading(&self) {
        if let Some(standalone) = self.standalone() {
            standalone.finish_loading();
        }
    }

    /// `Ok` when a write to any key would be accepted here, else what is missing.
    ///
    /// # Errors
    /// A few words on what the node waits for.
    pub fn ready(&self) -> Result<(), String> {
        self.status.ready()
    }

    /// Reads the files with certificates and key anew; connections from now on use what they hold, those that are
    /// open go on. Without TLS there is nothing to do.
    ///
    /// # Errors
    /// When a file cannot be used; then none is, and everything stays as it was.
    pub fn reload_certificates(&self) -> Result<(), TlsError> {
        self.status.tls().map_or(Ok(()), Tls::reload)
    }

    /// Resolves when the node does not go on by itself, with the reason; it is still to be shut down.
    pub async fn ended(&mut self) -> Ending {
        loop {
            let ended = tokio::select! {
                Some(ended) = self.tasks.join_next() => ended.map(|ended| ended.map(|()| End::Stopped)),
                Some(ended) = self.lives.join_next() => ended,
                else => return Ending::Failed("all tasks of the node ended".to_owned()),
            };
            match ended {
                Ok(Ok(End::Stopped)) => {}
                Ok(Ok(End::Left)) => return Ending::Left,
                Ok(Err(reason)) => return Ending::Failed(reason),
                Err(error) => return Ending::Failed(format!("a task of the node failed: {error}")),
            }
        }
    }

    /// Has its copies made elsewhere, for this long at most, so that stopping it leaves no partition with fewer.
    pub async fn drain(&self, limit: Duration) {
        let Some(running) = self.status.running().filter(|_| !limit.is_zero()) else { return };
        if tokio::time::timeout(limit, agent::drain(&running.serving)).await.is_err() {
            tracing::warn!(?limit, "the drain timed out: stopping the node anyway");
        }
    }

    /// Lets others go on with what this node does before it is shut down: its partitions go to those that have them in
    /// sync, it is agreed on that it is gone, and if it leads, another member is elected. Takes a few seconds at most
    /// (a minute under `save no`),
    /// and next to nothing where the node is alone or all others stop as well. Dropping the future ends that at once;
    /// what is left then fails over. Afterwards the node is only good for [`Node::shutdown`].
    pub fn retire(&self) -> impl Future<Output = ()> + Send + use<> {
        let status = self.status.clone();
        async move {
            status.retiring.store(true, Ordering::Relaxed);
            let Some(running) = status.running() else { return };
            let _ =
                tokio::time::timeout(REPLICATE_LIMIT, agent::hand_over_last_replicas(&running.serving)).await;
            if tokio::time::timeout(RETIRE_LIMIT, agent::retire(&running.serving)).await.is_err() {
                tracing::warn!(
                    "the switchover to other nodes timed out: the remaining partitions will fail over"
                );
            }
        }
    }

    /// Stops serving, closes the append-only log, stops Raft, and saves the keys that are nowhere else.
    /// Clients get the replies under way and are disconnected.
    ///
    /// # Errors
    /// When the keys cannot be saved. The error names the file and the cause, and the previous save is still there.
    pub async fn shutdown(mut self) -> std::io::Result<()> {
        self.stop.send_replace(true);
        // What does not end in time is cut off, except for a script that has written.
        while tokio::time::timeout(STOP_LIMIT, async { while self.lives.join_next().await.is_some() {} })
            .await
            .is_err()
            && self
                .status
                .latest
                .load()
                .as_ref()
                .is_some_and(|serving| serving.engine.executor.has_unfinished_writes())
        {}
        self.lives.shutdown().await;
        let closed = self.log.close().await;
        self.meta.shutdown().await;
        self.tasks.shutdown().await;
        self.status.set_running(None);
        let Some(serving) = self.status.latest.swap(None) else { return Ok(()) };
        serving.lease.release_permanently();
        agent::retain_replicas(&serving).await;
        // Without a `save` rule, a standalone node leaves its last snapshot as it is, as Redis does.
        if serving.standalone.as_ref().is_some_and(|standalone| !standalone.saves_at_stop()) {
            return closed.map(drop);
        }
        let saved = crate::saving::at_stop(&serving, matches!(closed, Ok(true))).await;
        closed.and(saved)
    }
}
