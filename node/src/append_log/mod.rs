//! Runs a node's append-only log. The engine queues the records, and `predis_log` has the file format.
//!
//! | file | job |
//! |---|---|
//! | `load.rs` | loads the log that a process finds, and decides what to do about damage |
//! | `writer.rs` | writes the queued records, and watches the free space |
//! | `syncing.rs` | decides when to write and when to sync |
//! | `compaction.rs` | writes snapshots into the log, and deletes the segments that they replace |
//! | `acknowledge.rs` | delays a replica's acknowledgements until its disk has caught up |
//!
//! The log outlives incarnations, as retained replicas do. All of it runs on the data plane, so a slow disk costs no lease.

mod acknowledge;
mod compaction;
mod load;
mod syncing;
mod writer;

pub(crate) use acknowledge::receive_durably;

use crate::{agent, node::Status, saving, state::NodeState};
use predis_engine::{AppendLog, LogFault};
use predis_log::{Directory, LOCATION_FILE, Manifest, ReadError};
use predis_meta::PartitionState;
use predis_raft::Disk;
use predis_types::{Clock, lock};
use std::{
    io,
    sync::{Arc, OnceLock},
    time::Duration,
};
use tokio::{
    sync::{MappedMutexGuard, Mutex, MutexGuard, Notify},
    task::JoinSet,
};
use writer::Writer;

/// How often the settings are checked, and how soon a failed disk operation is retried.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// How soon a failed compaction or snapshot is retried.
const RETRY_DELAY: Duration = Duration::from_secs(10);

/// The append-only log of a process, from before its first incarnation exists.
pub(crate) struct LogService {
    directory: Arc<dyn Directory>,
    disk: Arc<dyn Disk>,
    status: Arc<Status>,
    shared: OnceLock<Arc<Shared>>,
    attached: Notify,
}

/// What the log's tasks share.
struct Shared {
    directory: Arc<dyn Directory>,
    disk: Arc<dyn Disk>,
    status: Arc<Status>,
    clock: Arc<dyn Clock>,
    log: Arc<AppendLog>,
    /// `None` while the node has no log, and after the log has been closed or has failed.
    writer: Mutex<Option<Writer>>,
}

impl LogService {
    pub(crate) fn new(directory: Arc<dyn Directory>, disk: Arc<dyn Disk>, status: Arc<Status>) -> LogService {
        LogService { directory, disk, status, shared: OnceLock::new(), attached: Notify::new() }
    }

    /// Returns true if there is a log to load.
    ///
    /// # Errors
    /// Fails if the directory cannot be read, or lacks a log that it should have.
    pub(crate) async fn exists(&self) -> Result<bool, String> {
        let location = self.disk.get_file(LOCATION_FILE).map_err(failure)?.unwrap_or_default();
        match Manifest::read(&*self.directory).await {
            Ok(Some(_)) | Err(ReadError::Damaged(_)) => Ok(true),
            Ok(None) if !location.is_empty() => Err(format!(
                "this node's append-only log is missing from {}. It was last written in {}: mount its disk, move \
                 its files, or correct --append-log-dir. To start without its keys, delete the file \
                 {LOCATION_FILE} in the data directory",
                self.directory.path_of(""),
                String::from_utf8_lossy(&location)
            )),
            Ok(None) => Ok(false),
            Err(error) => Err(failure(error)),
        }
    }

    /// Connects the log to the engine of the latest incarnation. Only the first call has an effect.
    pub(crate) fn attach(&self, serving: &NodeState) {
        self.shared.get_or_init(|| {
            Arc::new(Shared {
                directory: self.directory.clone(),
                disk: self.disk.clone(),
                status: self.status.clone(),
                clock: serving.clock.clone(),
                log: serving.engine.log.clone(),
                writer: Mutex::default(),
            })
        });
        self.attached.notify_one();
    }

    /// Runs the log whenever it is turned on. An error is the reason why the node must stop.
    pub(crate) async fn run(self: Arc<Self>) -> Result<(), String> {
        self.attached.notified().await;
        let shared = self.shared.get().expect("the log has been attached");
        loop {
            shared.log.signals.activated.notified().await;
            if shared.log.is_loading() {
                load::load(shared).await?;
            } else if !shared.create().await {
                shared.deactivate().await;
                continue;
            }
            let mut tasks = JoinSet::new();
            tasks.spawn(syncing::write_records(shared.clone()));
            tasks.spawn(syncing::sync_periodically(shared.clone()));
            tasks.spawn(compaction::run(shared.clone()));
            tokio::select! {
                biased;
                Some(ended) = tasks.join_next() => {
                    shared.writer.lock().await.take();
                    return Err(match ended {
                        Ok(Err(error)) => failure(error),
                        Err(error) => failure(error),
                    });
                }
                () = shared.wait_until_unneeded() => {}
            }
            // Taking the writer first lets the operation in progress finish.
            let Some(writer) = shared.writer.lock().await.take() else { return Ok(()) };
            tasks.shutdown().await;
            writer.delete(&shared.log).await.map_err(failure)?;
            tracing::info!("deleted the append-only log, because appendonly is no");
            shared.deactivate().await;
        }
    }

    /// Writes and syncs the remaining records, and seals the log. Returns false if no log was open. The node must not accept
    /// commands any more.
    ///
    /// # Errors
    /// Fails if the disk does. The next start then recovers the log as after a crash.
    pub(crate) async fn close(&self) -> io::Result<bool> {
        let (Some(shared), Some(serving)) = (self.shared.get(), self.status.latest.load_full()) else {
            return Ok(false);
        };
        if !shared.log.is_active() {
            return Ok(false);
        }
        // The sealed log claims to have every committed change, so none may follow.
        serving.lease.release_permanently();
        agent::retain_replicas(&serving).await;
        serving.engine.replicas.survey_log();
        let Some(writer) = shared.writer.lock().await.take() else { return Ok(false) };
        writer.close(&serving).await.map_err(|error| io::Error::other(failure(error)))?;
        tracing::info!("synced and closed the append-only log");
        Ok(true)
    }
}

fn failure(error: impl std::fmt::Display) -> String {
    format!("append-only log: {error}")
}

/// Returns how a manifest names the node that writes it.
fn owner_name(serving: &NodeState) -> String {
    format!("node {} of cluster {}", serving.node(), serving.topology.load().cluster)
}

impl Shared {
    /// Returns the latest incarnation. Never resolves once the node has left its cluster.
    async fn serving(&self) -> Arc<NodeState> {
        match self.status.latest.load_full() {
            Some(serving) => serving,
            None => std::future::pending().await,
        }
    }

    /// Locks the writer. Never resolves if there is none, because the calling task is then about to be aborted.
    async fn writer(&self) -> MappedMutexGuard<'_, Writer> {
        let writer = MutexGuard::try_map(self.writer.lock().await, Option::as_mut).ok();
        match writer {
            Some(writer) => writer,
            None => std::future::pending().await,
        }
    }

    /// Starts a new log. Writes are rejected while that fails. Returns false if the setting is turned off first.
    async fn create(&self) -> bool {
        while self.log.settings().is_enabled {
            match self.claim_directory().await {
                Ok(()) => {
                    let serving = self.serving().await;
                    let manifest = Manifest::new(owner_name(&serving), lock(&serving.rng).next_u64() as u32);
                    *self.writer.lock().await = Some(Writer::new(self, &serving, manifest));
                    tracing::info!(directory = self.directory.path_of(""), "starting the append-only log");
                    return true;
                }
                Err(error) => writer::set_fault(&self.log, Some(LogFault::Unwritable(error.to_string()))),
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        false
    }

    async fn claim_directory(&self) -> Result<(), ReadError> {
        self.directory.lock().await?;
        match Manifest::read(&*self.directory).await? {
            None => Ok(()),
            Some(_) => {
                Err(io::Error::other(format!("{} has the log of another node", self.directory.path_of("")))
                    .into())
            }
        }
    }

    /// Waits until the setting is off, and the keys that only the log had are served and, if possible, saved.
    async fn wait_until_unneeded(&self) {
        loop {
            tokio::time::sleep(POLL_INTERVAL).await;
            let serving = self.serving().await;
            if self.log.settings().is_enabled || !serving.lease.is_valid() {
                continue;
            }
            let state = serving.meta.published().state;
            let is_vacant = |id| state.partition(id).is_some_and(PartitionState::is_vacant);
            if serving.engine.replicas.retained().iter().any(|(id, _)| is_vacant(*id)) {
                continue;
            }
            // Turning the log off is the way out of a full disk, so it does not depend on a snapshot then.
            if saving::may_save_at_stop(&serving)
                && !self.log.is_failing()
                && let Err(error) = saving::snapshot(&serving).await
            {
                tracing::warn!(%error, "keeping the append-only log until a snapshot succeeds, or saving is turned off");
                tokio::time::sleep(RETRY_DELAY).await;
            } else if !self.log.settings().is_enabled {
                return;
            }
        }
    }

    /// Detaches the replicas from a log that has no files.
    async fn deactivate(&self) {
        self.log.reset();
        let replicas = &self.serving().await.engine.replicas;
        replicas.stop_syncing_before_commit();
        replicas.survey_log();
    }
}
