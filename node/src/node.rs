//! The handle of a running node, with which its owner observes and stops it.

use crate::agent;
use crate::append_log::LogService;
use crate::http::Pages;
use crate::life::LifecycleEnd;
use crate::metrics;
use crate::planes::ControlRuntime;
use crate::readiness;
use crate::state::NodeState;
use crate::supervisor::LeaseManager;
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

/// How long a stopping node waits for other nodes to take over its roles.
const RETIRE_TIMEOUT: Duration = Duration::from_secs(4);

/// How long a stopping node that may not save its keys waits for others to replicate the partitions that only it has.
const REPLICATE_TIMEOUT: Duration = Duration::from_secs(60);

/// How long a stopping node waits for its tasks.
const STOP_TIMEOUT: Duration = Duration::from_secs(5);

/// The incarnation that is serving requests.
pub struct Running {
    /// The state that request handlers and background tasks share.
    pub serving: Arc<NodeState>,
    /// The RESP server.
    pub server: Arc<Server>,
}

/// A node's status across incarnations, from which health checks and metrics are derived.
pub struct Status {
    node: NodeId,
    meta: MetaRaft,
    lease_manager: Arc<LeaseManager>,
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
    phase: Mutex<&'static str>,
    retiring: AtomicBool,
    startup: Mutex<readiness::Startup>,
    /// The wait of `/servingz`, which can end before that of `/readyz`.
    serving_startup: Mutex<readiness::Startup>,
}

impl Status {
    pub(crate) fn new(
        meta: MetaRaft,
        lease_manager: Arc<LeaseManager>,
        tls: Option<Arc<Tls>>,
        tunables: Tunables,
    ) -> Status {
        Status {
            node: meta.node(),
            meta,
            lease_manager,
            tls,
            tunables: Arc::new(tunables),
            standalone: None,
            running: ArcSwapOption::empty(),
            latest: ArcSwapOption::empty(),
            gate_log: Arc::default(),
            continued_counters: Mutex::default(),
            startup: Mutex::default(),
            serving_startup: Mutex::default(),
            phase: Mutex::new("starting"),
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

    /// Sets the phase that health checks report while no incarnation is running.
    pub(crate) fn set_phase(&self, phase: &'static str) {
        *lock(&self.phase) = phase;
    }

    /// Sets the running incarnation, or clears it with `None`.
    pub(crate) fn set_running(&self, running: Option<Arc<Running>>) {
        self.running.store(running);
    }

    /// Returns true if the node is about to stop, and so starts no further incarnation.
    pub(crate) fn is_retiring(&self) -> bool {
        self.retiring.load(Ordering::Relaxed)
    }

    /// Returns the node's id.
    pub fn node(&self) -> NodeId {
        self.node
    }

    /// Returns the memory that the keys of all tenants use on this node, including replicas.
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

    /// Returns the Raft member that replicates the cluster metadata.
    pub fn meta(&self) -> &MetaRaft {
        &self.meta
    }

    /// Returns the lease manager, which grants leases while this node is the Raft leader.
    pub(crate) fn lease_manager(&self) -> &LeaseManager {
        &self.lease_manager
    }

    /// Returns the node's TLS state, if TLS is enabled.
    pub(crate) fn tls(&self) -> Option<&Tls> {
        self.tls.as_deref()
    }

    /// Returns the settings that can change at run time. They persist across incarnations.
    pub fn tunables(&self) -> &Arc<Tunables> {
        &self.tunables
    }

    /// Returns the incarnation that is serving, if there is one.
    pub fn running(&self) -> Option<Arc<Running>> {
        self.running.load_full()
    }

    /// Like [`Node::ready`], but also succeeds if a failing disk has made the node read-only.
    ///
    /// # Errors
    /// Describes what the node is waiting for.
    pub fn started(&self) -> Result<(), String> {
        let running = self.available()?;
        let state = self.meta.published().state;
        readiness::unwritable_reason(&state).map_or(Ok(()), Err)?;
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
            return Err((*lock(&self.phase)).to_owned());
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

/// The reason why a node stopped by itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ExitReason {
    /// The node has left the cluster, as requested.
    Left,
    /// The node had a fatal error.
    Failed(String),
}

/// A running node.
pub struct Node {
    addrs: Addresses,
    meta: MetaRaft,
    status: Arc<Status>,
    log: Arc<LogService>,
    stop: watch::Sender<bool>,
    lifecycle: JoinSet<Result<LifecycleEnd, String>>,
    tasks: JoinSet<Result<(), String>>,
    /// The control plane's runtime. It is dropped last, which cancels its remaining tasks.
    _control: Option<ControlRuntime>,
}

impl Node {
    pub(crate) fn new(
        addrs: Addresses,
        status: Arc<Status>,
        log: Arc<LogService>,
        stop: watch::Sender<bool>,
        lifecycle: JoinSet<Result<LifecycleEnd, String>>,
        tasks: JoinSet<Result<(), String>>,
        control: Option<ControlRuntime>,
    ) -> Node {
        Node { addrs, meta: status.meta.clone(), status, log, stop, lifecycle, tasks, _control: control }
    }

    /// Returns the node's advertised addresses.
    pub fn addresses(&self) -> &Addresses {
        &self.addrs
    }

    /// Returns the Raft member that replicates the cluster metadata.
    pub fn meta(&self) -> &MetaRaft {
        &self.meta
    }

    /// Returns the node's status, which may outlive this handle.
    pub fn status(&self) -> &Arc<Status> {
        &self.status
    }

    /// Returns this node's settings that can change at run time.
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

    /// Returns `Ok` if a write to any key would be accepted.
    ///
    /// # Errors
    /// Describes what the node is waiting for.
    pub fn ready(&self) -> Result<(), String> {
        self.status.ready()
    }

    /// Reloads the certificates and the key. New connections use them, and open connections are unaffected. Does nothing
    /// without TLS.
    ///
    /// # Errors
    /// Fails if any file cannot be used. The node then keeps all of its previous certificates.
    pub fn reload_certificates(&self) -> Result<(), TlsError> {
        self.status.tls().map_or(Ok(()), Tls::reload)
    }

    /// Waits until the node stops by itself, and returns the reason. The caller must still call [`Node::shutdown`].
    pub async fn ended(&mut self) -> ExitReason {
        loop {
            let ended = tokio::select! {
                Some(ended) = self.tasks.join_next() => ended.map(|ended| ended.map(|()| LifecycleEnd::Stopped)),
                Some(ended) = self.lifecycle.join_next() => ended,
                else => return ExitReason::Failed("all tasks of the node ended".to_owned()),
            };
            match ended {
                Ok(Ok(LifecycleEnd::Stopped)) => {}
                Ok(Ok(LifecycleEnd::Left)) => return ExitReason::Left,
                Ok(Err(reason)) => return ExitReason::Failed(reason),
                Err(error) => return ExitReason::Failed(format!("a task of the node failed: {error}")),
            }
        }
    }

    /// Moves the node's replicas to other nodes, so that stopping it leaves no partition under-replicated. Waits at most
    /// `limit`.
    pub async fn drain(&self, limit: Duration) {
        let Some(running) = self.status.running().filter(|_| !limit.is_zero()) else { return };
        if tokio::time::timeout(limit, agent::drain(&running.serving)).await.is_err() {
            tracing::warn!(?limit, "the drain timed out: stopping the node anyway");
        }
    }

    /// Prepares a clean stop: switches primaries over to in-sync replicas, transfers the Raft leadership, and commits that the
    /// node is down. Afterwards, the node can only be [shut down](Node::shutdown).
    ///
    /// This takes a few seconds at most (a minute under `save no`), and almost no time if the node is alone or all others are
    /// stopping too. Dropping the future cancels it, and the remaining partitions then fail over.
    pub fn retire(&self) -> impl Future<Output = ()> + Send + use<> {
        let status = self.status.clone();
        async move {
            status.retiring.store(true, Ordering::Relaxed);
            let Some(running) = status.running() else { return };
            let moved = agent::wait_for_last_replicas_to_move(&running.serving);
            let _ = tokio::time::timeout(REPLICATE_TIMEOUT, moved).await;
            if tokio::time::timeout(RETIRE_TIMEOUT, agent::retire(&running.serving)).await.is_err() {
                tracing::warn!(
                    "the switchover to other nodes timed out: the remaining partitions will fail over"
                );
            }
        }
    }

    /// Stops serving, closes the append-only log, stops Raft, and saves the keys that no other node has. Clients receive the
    /// replies that are in flight, and are then disconnected.
    ///
    /// # Errors
    /// When the keys cannot be saved. The error names the file and the cause, and the previous save is still there.
    pub async fn shutdown(mut self) -> std::io::Result<()> {
        self.stop.send_replace(true);
        // Tasks that exceed the timeout are cancelled, but a script that has already written is allowed to finish.
        while tokio::time::timeout(STOP_TIMEOUT, async {
            while self.lifecycle.join_next().await.is_some() {}
        })
        .await
        .is_err()
            && self
                .status
                .latest
                .load()
                .as_ref()
                .is_some_and(|node| node.engine.executor.has_unfinished_writes())
        {}
        self.lifecycle.shutdown().await;
        let closed = self.log.close().await;
        self.meta.shutdown().await;
        self.tasks.shutdown().await;
        self.status.set_running(None);
        let Some(node) = self.status.latest.swap(None) else { return Ok(()) };
        node.lease.release_permanently();
        agent::retain_replicas(&node).await;
        // Without a `save` rule, a standalone node leaves its last snapshot as it is, as Redis does.
        if node.standalone.as_ref().is_some_and(|standalone| !standalone.saves_at_stop()) {
            return closed.map(drop);
        }
        let saved = crate::saving::at_stop(&node, matches!(closed, Ok(true))).await;
        closed.and(saved)
    }
}
