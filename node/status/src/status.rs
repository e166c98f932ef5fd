//! A node's status and health checks. The status outlives incarnations: the runs of a node between one (re)join and the next.

use crate::{http::Pages, metrics, readiness};
use arc_swap::ArcSwapOption;
use predis_cluster::{Running, agent, supervisor::LeaseManager};
use predis_io::Pending;
use predis_persistence::LatestIncarnation;
use predis_persistence::saving::{self, ShutdownMode};
use predis_raft::MetaRaft;
use predis_rollout::GateLog;
use predis_server::standalone::Standalone;
use predis_server::tunables::Tunables;
use predis_tls::Tls;
use predis_types::{NodeId, lock};
use std::sync::{
    Arc, Mutex, OnceLock,
    atomic::{AtomicBool, AtomicU64, Ordering},
};

/// A node's status for the lifetime of its process, from which health checks and metrics are derived.
pub struct Status {
    node: NodeId,
    meta: MetaRaft,
    lease_manager: Arc<LeaseManager>,
    tls: Option<Arc<Tls>>,
    tunables: Arc<Tunables>,
    standalone: Option<Arc<Standalone>>,
    running: ArcSwapOption<Running>,
    /// The storage of the node's latest incarnation (run), even if that has ended.
    pub latest: LatestIncarnation,
    /// What the servers of this process share, such as the connections that stay open while the node rejoins.
    pub handover: Arc<predis_server::Handover>,
    /// The health measurements of the last rollout that this node drove as the Raft leader.
    pub gate_log: Arc<Mutex<GateLog>>,
    /// Keeps exported counters from falling when their sources are reset.
    pub(crate) continued_counters: Mutex<metrics::ContinuedCounters>,
    /// The ids of the node's directories, which the program sets after the boot.
    pub directories: OnceLock<Vec<String>>,
    /// The number of leaves that this node has refused, because the keys would not have fitted on the other nodes.
    pub refused_leaves: AtomicU64,
    phase: Mutex<&'static str>,
    retiring: AtomicBool,
    startup: Mutex<readiness::Startup>,
    /// Tracks how long `/servingz` waits for replicas after a start. It can finish before `startup`, which is for `/readyz`.
    serving_startup: Mutex<readiness::Startup>,
}

impl Status {
    /// Creates the status of a node that is starting.
    pub fn new(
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
            latest: Arc::default(),
            handover: Arc::default(),
            gate_log: Arc::default(),
            refused_leaves: AtomicU64::new(0),
            continued_counters: Mutex::default(),
            startup: Mutex::default(),
            serving_startup: Mutex::default(),
            directories: OnceLock::new(),
            phase: Mutex::new("starting"),
            retiring: AtomicBool::new(false),
        }
    }

    /// Sets the state of standalone mode.
    pub fn with_standalone(self, standalone: Option<Arc<Standalone>>) -> Status {
        Status { standalone, ..self }
    }

    /// Returns the state of standalone mode, if the node runs in it.
    pub fn standalone(&self) -> Option<&Arc<Standalone>> {
        self.standalone.as_ref()
    }

    /// Sets the phase, such as "starting", that health checks report while the node is not serving.
    pub fn set_phase(&self, phase: &'static str) {
        *lock(&self.phase) = phase;
    }

    /// Sets the components of the node when it starts to serve. `None` clears them.
    pub fn set_running(&self, running: Option<Arc<Running>>) {
        self.running.store(running);
    }

    /// Records that the node is about to stop.
    pub fn set_retiring(&self) {
        self.retiring.store(true, Ordering::Relaxed);
        if let Some(running) = self.running() {
            running.serving.engine.activity.record();
        }
    }

    /// Returns true if the node is about to stop, and so will not rejoin the cluster.
    pub fn is_retiring(&self) -> bool {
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
    pub fn tls(&self) -> Option<&Tls> {
        self.tls.as_deref()
    }

    /// Returns the settings that can change at run time. They keep their values when the node rejoins the cluster.
    pub fn tunables(&self) -> &Arc<Tunables> {
        &self.tunables
    }

    /// Returns the node's running components, or `None` while it is not serving.
    pub fn running(&self) -> Option<Arc<Running>> {
        self.running.load_full()
    }

    /// Like [`Pages::ready`], but also succeeds during an import, and if a failing disk has made the node read-only.
    ///
    /// # Errors
    /// Describes what the node is waiting for.
    pub fn started(&self) -> Result<(), String> {
        let running = self.available()?;
        let state = self.meta.published().state;
        readiness::unwritable_reason(&state).map_or(Ok(()), Err)?;
        let now_us = running.serving.clock.mono_us();
        let mut startup = lock(&self.startup);
        if startup.is_over() {
            return Ok(());
        }
        startup.waits_for(&readiness::unreplicated(&state), now_us).map_or(Ok(()), Err)
    }

    /// Takes the snapshot that must succeed before a standalone node may stop.
    ///
    /// # Errors
    /// Fails if the keys cannot be saved. The node then keeps serving.
    pub fn prepare_stop(&self) -> Pending<'_, std::io::Result<()>> {
        Box::pin(async move {
            let Some(running) = self.running() else { return Ok(()) };
            saving::prepare_stop(&running.serving.storage, ShutdownMode::Default).await
        })
    }

    /// Returns the node's running components if it can execute commands, or else the reason why it cannot.
    fn available(&self) -> Result<Arc<Running>, String> {
        let Some(running) = self.running() else {
            return Err((*lock(&self.phase)).to_owned());
        };
        if self.is_retiring() {
            return Err("the node is about to stop".to_owned());
        }
        let lease = &running.serving.lease;
        // Requests wait for a lease that has only lapsed, so a stall must not take the node out of a load balancer.
        if lease.is_lost() {
            return Err(lease.not_ready_reason());
        }
        if running.serving.engine.log.is_loading() {
            return Err("loading the append-only log".to_owned());
        }
        Ok(running)
    }
}

impl Pages for Status {
    fn has_directory(&self, id: &str) -> bool {
        self.directories.get().is_some_and(|ids| ids.iter().any(|own| own == id))
    }

    fn metrics(&self) -> String {
        metrics::render(self)
    }

    fn serving(&self) -> Result<(), String> {
        let node = &self.available()?.serving;
        let mut startup = lock(&self.serving_startup);
        // After startup, only single partitions are loaded from disk, and the node keeps serving the others.
        if startup.is_over() {
            return Ok(());
        }
        if saving::status(&node.storage).is_loading
            || self.standalone().is_some_and(|standalone| standalone.saving.is_importing())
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
        if self.standalone().is_some_and(|standalone| standalone.saving.is_importing()) {
            return Err("loading an RDB file".to_owned());
        }
        self.started()
    }
}
