//! Runs a node's append-only log. The engine queues the records, and `predis_log` has the file format.
//!
//! | file | job |
//! |---|---|
//! | `settings.rs` | reads the log's settings, and reports its state as clients see it |
//! | `load.rs` | loads an existing log at startup, and decides what to do about damage |
//! | `writer.rs` | writes the queued records, and watches the free space |
//! | `syncing.rs` | decides when to write and when to sync |
//! | `compaction.rs` | writes snapshots into the log, and deletes the segments that they replace |
//! | `acknowledge.rs` | delays a replica's acknowledgements until its disk has caught up |
//! | `superseded.rs` | loads a replica's old keys if its full sync is never completed |
//! | `profiles.rs` | keeps the keys' access history over a clean restart |
//! | `closing.rs` | remembers a clean shutdown, in case the next run crashes before its partitions resume |
//! | `registration.rs` | recognizes a missing or an older log |
//! | `removal.rs` | deletes the log when it is turned off |
//!
//! The log stays open when the node rejoins its cluster. It runs on the data plane, so a slow disk cannot delay lease renewals.

mod acknowledge;
mod closing;
mod compaction;
mod group_commit;
mod load;
mod profiles;
mod registration;
mod removal;
mod settings;
mod superseded;
mod syncing;
mod writer;

pub use acknowledge::receive_durably;
pub use profiles::FILE as PROFILES_FILE;
pub use registration::location;
pub(crate) use settings::sync_all;
pub use settings::{ensure_supported, is_enabled, settings, start_compaction, status};
pub(crate) use superseded::to_restore;

use crate::{LatestIncarnation, NodeStorage, retain_replicas};
use predis_engine::{AppendLog, LogFault, cadence::Activity};
use predis_io::{Directory, Pending};
use predis_log::{LOCATION_FILE, Manifest, ReadError};
use predis_types::Clock;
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

/// The append-only log of a process. It is created before the engine, and connected to it by [`LogService::attach`].
pub struct LogService {
    directory: Arc<dyn Directory>,
    data_directory: Arc<dyn Directory>,
    latest: LatestIncarnation,
    shared: OnceLock<Arc<Shared>>,
    attached: Notify,
}

/// What the log's tasks share.
struct Shared {
    directory: Arc<dyn Directory>,
    data_directory: Arc<dyn Directory>,
    latest: LatestIncarnation,
    clock: Arc<dyn Clock>,
    log: Arc<AppendLog>,
    activity: Arc<Activity>,
    /// `None` while the node has no log, and after the log has been closed or has failed.
    writer: Mutex<Option<Writer>>,
    /// Held while sealed segments are read or deleted. It is taken before `writer`.
    old_segments: Mutex<()>,
}

impl LogService {
    /// Creates the service for a log in `directory`, whose location is recorded in `data_directory`.
    pub fn new(
        directory: Arc<dyn Directory>,
        data_directory: Arc<dyn Directory>,
        latest: LatestIncarnation,
    ) -> LogService {
        LogService { directory, data_directory, latest, shared: OnceLock::new(), attached: Notify::new() }
    }

    /// Returns true if there is a log to load.
    ///
    /// # Errors
    /// Fails if the directory cannot be read, or lacks a log that it should have.
    pub fn exists(&self) -> Pending<'_, Result<bool, String>> {
        Box::pin(async move {
            let location =
                registration::location(&*self.data_directory).await.map_err(failure)?.unwrap_or_default();
            match Manifest::read(&*self.directory).await {
                Ok(Some(_)) | Err(ReadError::Damaged(_)) => Ok(true),
                Ok(None) if !location.is_empty() => Err(format!(
                    "this node's append-only log is missing from {}. It was last written in {}: mount its disk, move \
                     its files, or correct --append-log-dir. To start without its keys, delete the file \
                     {LOCATION_FILE} in the data directory",
                    self.directory.path_of(""),
                    location
                )),
                Ok(None) => Ok(false),
                Err(error) => Err(failure(error)),
            }
        })
    }

    /// Connects the log to the node's engine. Only the first call has an effect.
    pub fn attach(&self, serving: &NodeStorage) {
        self.shared.get_or_init(|| {
            Arc::new(Shared {
                directory: self.directory.clone(),
                data_directory: self.data_directory.clone(),
                latest: self.latest.clone(),
                clock: serving.clock.clone(),
                log: serving.engine.log.clone(),
                activity: serving.engine.activity.clone(),
                writer: Mutex::default(),
                old_segments: Mutex::default(),
            })
        });
        self.attached.notify_one();
    }

    /// Runs the log whenever it is turned on. An error is the reason why the node must stop.
    pub fn run(self: Arc<Self>) -> Pending<'static, Result<(), String>> {
        Box::pin(async move {
            self.attached.notified().await;
            let shared = self.shared.get().expect("the log has been attached");
            let mut kept_files = None;
            loop {
                shared.log.signals.activated.notified().await;
                if shared.log.is_loading() {
                    load::load(shared).await?;
                } else if let Some(manifest) = kept_files.take() {
                    let writer = Writer::new(shared, &*shared.serving().await, manifest);
                    *shared.writer.lock().await = Some(writer);
                } else if !shared.create().await {
                    shared.deactivate().await;
                    continue;
                }
                let mut tasks = JoinSet::new();
                tasks.spawn(syncing::write_records(shared.clone()));
                tasks.spawn(syncing::sync_periodically(shared.clone()));
                tasks.spawn(compaction::run(shared.clone()));
                tasks.spawn(superseded::run(shared.clone()));
                let saved = tokio::select! {
                    biased;
                    Some(ended) = tasks.join_next() => {
                        shared.writer.lock().await.take();
                        return Err(match ended {
                            Ok(Err(error)) => failure(error),
                            Err(error) => failure(error),
                        });
                    }
                    saved = removal::wait_until_off(shared) => saved,
                };
                // Taking the writer first lets the operation in progress finish.
                let Some(writer) = shared.writer.lock().await.take() else { return Ok(()) };
                tasks.shutdown().await;
                kept_files = removal::remove(shared, writer, saved).await.map_err(failure)?;
            }
        })
    }

    /// Writes and syncs the remaining records, and seals the log. Returns false if no log was open. The node must not accept
    /// commands any more.
    ///
    /// # Errors
    /// Fails if the disk does. The next start then recovers the log as after a crash.
    pub fn close(&self) -> Pending<'_, io::Result<bool>> {
        Box::pin(async move {
            let (Some(shared), Some(serving)) = (self.shared.get(), self.latest.load_full()) else {
                return Ok(false);
            };
            if !shared.log.is_active() {
                return Ok(false);
            }
            // The sealed log claims to have every committed change, so none may follow.
            serving.lease.release_permanently();
            retain_replicas(&serving).await;
            serving.engine.replicas.survey_log();
            let Some(writer) = shared.writer.lock().await.take() else { return Ok(false) };
            writer.close(&serving).await.map_err(|error| io::Error::other(failure(error)))?;
            tracing::info!("synced and closed the append-only log");
            profiles::save(&*shared.directory, serving.engine.replicas.export_retained_profiles()).await;
            Ok(true)
        })
    }
}

fn failure(error: impl std::fmt::Display) -> String {
    format!("append-only log: {error}")
}

/// Returns how a manifest names the node that writes it.
fn owner_name(serving: &NodeStorage) -> String {
    format!("node {} of cluster {}", serving.node(), serving.cluster)
}

impl Shared {
    /// Returns the storage of the node's latest incarnation (run). Never resolves once the node has left its cluster.
    async fn serving(&self) -> Arc<NodeStorage> {
        match self.latest.load_full() {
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
                    let manifest = Manifest::new(owner_name(&serving), serving.random() as u32);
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

    /// Detaches the replicas from a log that is not written any more.
    async fn deactivate(&self) {
        self.log.reset();
        let replicas = &self.serving().await.engine.replicas;
        replicas.stop_syncing_before_commit();
        replicas.survey_log();
    }
}
