//! The handle of a running node, with which its owner observes and stops it.

use crate::{lifecycle::LifecycleEnd, planes::ControlRuntime};
use predis_cluster::{NodeState, agent};
use predis_io::Pending;
use predis_meta::{Addresses, KEY_LOCKS_VERSION};
use predis_persistence::{append_log::LogService, retain_replicas, saving};
use predis_raft::MetaRaft;
use predis_server::{standalone::Standalone, tunables::Tunables};
use predis_status::{Status, http::Pages};
use predis_tls::{Tls, TlsError};
use predis_types::planted::{self, Bug};
use std::{sync::Arc, time::Duration};
use tokio::{sync::watch, task::JoinSet};

/// How long a stopping node waits for other nodes to take over its roles.
const RETIRE_TIMEOUT: Duration = Duration::from_secs(5);

/// How long a stopping node that may not save its keys waits for others to replicate the partitions that only it has.
const REPLICATE_TIMEOUT: Duration = Duration::from_secs(60);

/// How long a stopping node waits for its tasks.
const STOP_TIMEOUT: Duration = Duration::from_secs(5);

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
        Node { addrs, meta: status.meta().clone(), status, log, stop, lifecycle, tasks, _control: control }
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

    /// Lets clients access keys, if the node was started in standalone mode and told to reply LOADING until this call.
    pub fn finish_loading(&self) {
        if let Some(standalone) = self.standalone() {
            standalone.saving.set_importing(saving::Import::AtStart, false);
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
    pub fn ended(&mut self) -> Pending<'_, ExitReason> {
        Box::pin(async move {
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
        })
    }

    /// Moves the node's replicas to other nodes, so that stopping it leaves no partition under-replicated. Waits at most
    /// `limit`, after the scripts that are running have finished.
    pub fn drain(&self, limit: Duration) -> Pending<'_, ()> {
        Box::pin(async move {
            let Some(running) = self.status.running().filter(|_| !limit.is_zero()) else { return };
            running.serving.engine.executor.wait_for_running_scripts().await;
            if tokio::time::timeout(limit, agent::drain(&running.serving)).await.is_err() {
                tracing::warn!(?limit, "the drain timed out: stopping the node anyway");
            }
        })
    }

    /// Prepares a clean stop: switches primaries over to in-sync replicas, transfers the Raft leadership, and commits that the
    /// node is down. Afterwards, the node can only be [shut down](Node::shutdown).
    ///
    /// Once the running scripts have finished, this takes a few seconds at most (a minute under `save no`), and almost no time if
    /// the node is alone or all others are stopping too.
    ///
    /// Dropping the future cancels it, and the remaining partitions then fail over.
    pub fn retire(&self) -> Pending<'static, ()> {
        let status = self.status.clone();
        Box::pin(async move {
            status.set_retiring();
            let Some(running) = status.running() else { return };
            let moved = agent::wait_for_last_replicas_to_move(&running.serving);
            let _ = tokio::time::timeout(REPLICATE_TIMEOUT, moved).await;
            running.server.stop_serving_pops().await;
            finish_scripts(&running.serving).await;
            if tokio::time::timeout(
                RETIRE_TIMEOUT + 24 * running.serving.round_trip,
                agent::retire(&running.serving, running.server.wait_for_quiet_proxies()),
            )
            .await
            .is_err()
            {
                tracing::warn!(
                    "the switchover to other nodes timed out: the remaining partitions will fail over"
                );
            }
        })
    }

    fn has_unfinished_writes(&self) -> bool {
        self.status
            .handover
            .has_unfinished_writes(self.status.latest.load().as_ref().map(|node| &*node.engine))
    }

    /// Stops serving, closes the append-only log, stops Raft, and saves the keys that no other node has. Clients receive the
    /// replies that are in flight, and are then disconnected.
    ///
    /// # Errors
    /// When the keys cannot be saved. The error names the file and the cause, and the previous save is still there.
    pub fn shutdown(self) -> Pending<'static, std::io::Result<()>> {
        Box::pin(async move {
            // The block would otherwise capture only the fields that it uses, and the control plane would stop at once.
            let mut this = self;
            this.stop.send_replace(true);
            // Tasks that exceed the timeout are cancelled, but a script that has already written is allowed to finish.
            while tokio::time::timeout(STOP_TIMEOUT, async {
                while this.lifecycle.join_next().await.is_some() {}
            })
            .await
            .is_err()
                && this.has_unfinished_writes()
            {}
            this.lifecycle.shutdown().await;
            let closed = this.log.close().await;
            this.meta.shutdown().await;
            this.tasks.shutdown().await;
            this.status.set_running(None);
            let Some(node) = this.status.latest.swap(None) else { return Ok(()) };
            node.lease.release_permanently();
            retain_replicas(&node).await;
            // Without a `save` rule, a standalone node leaves its last snapshot as it is, as Redis does. So does one that
            // has only a part of an import.
            if node
                .standalone
                .as_ref()
                .is_some_and(|standalone| !standalone.saves_at_stop() || standalone.is_importing())
            {
                return closed.map(drop);
            }
            let saved = saving::at_stop(&node, matches!(closed, Ok(true))).await;
            closed.and(saved)
        })
    }
}

/// Lets the scripts that use this node finish, so that the time limits of a stop cannot cut them short.
async fn finish_scripts(node: &NodeState) {
    if planted::active(Bug::StopCutsScripts) {
        return;
    }
    let executor = &node.engine.executor;
    // An older member cannot undo a script that has written elsewhere, so that must still get its locks here.
    if node.meta.published().state.metadata_version() >= KEY_LOCKS_VERSION {
        executor.close_to_new_locks();
    }
    executor.wait_for_running_scripts().await;
}
