//! Saves a node's keys to disk: snapshots while it runs, and at shutdown the replicas that no other node may have.
//!
//! ```text
//!   stop:   serving ends -> replicas are written, together with the partitions that only the previous save has
//!   start:  the index marks the save as possibly stale -> replicas are loaded -> the Raft leader resumes partitions
//! ```
//! A saved partition stays on the disk until a newer save of it replaces it. `node/leader/src/vacancy.rs` decides which replica a
//! partition resumes from.

mod damage;
mod files;
mod flush;
mod load;
pub mod rdb;
mod report;
mod rules;
mod standalone;
mod status;
mod stop;
mod write;

pub(crate) use files::CRC;
pub use files::{INDEX, SET_ASIDE_PREFIX, has_replica_in_rdb, is_segment};
pub use flush::persist_flushes;
pub use load::begin_loading;
pub use report::report;
pub use rules::{ensure_allowed, period_s, saves_at_stop, update_write_gate};
pub use standalone::{Import, ShutdownMode, StandaloneSaving};
pub use status::{SnapshotStatus, SnapshotTimes, status};
pub use stop::{at_stop, prepare_stop};
pub use write::{SnapshotError, snapshot};

use crate::NodeStorage;
use files::Index;
use predis_engine::SavedReplica;
use predis_io::{Directory, Disk, Pending};
use predis_raft::MetadataDisk;
use predis_rdb::Dialect;
use predis_types::{
    Incarnation, PartitionId, lock,
    planted::{self, Bug},
};
use rdb::{Fingerprint, RdbPath};
use std::io;
use std::sync::{
    Arc, OnceLock,
    atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
};
use std::time::Duration;
use tokio::sync::{Mutex, Notify};

/// How long a restarted node keeps an unused replica in case the Raft leader assigns it again, in microseconds.
const REASSIGNMENT_GRACE_US: u64 = 5_000_000;

/// How often the background task frees unused replicas and checks whether a snapshot is due.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The state of the keys that are saved on disk. It lasts for the whole process, even if the node rejoins its cluster.
pub struct Saves {
    directory: Arc<dyn Directory>,
    /// The RDB file of a standalone node.
    rdb: Option<RdbPath>,
    /// The index of the save on disk. The lock is held while the save's files are read or written.
    files: Mutex<Index>,
    /// A copy of the index's list of replicas, for callers that cannot wait for the lock on `files`.
    on_disk: std::sync::Mutex<Vec<(PartitionId, SavedReplica)>>,
    /// The state of the save when the process started.
    start: StartupState,
    is_loading: AtomicBool,
    /// How many snapshots have been requested, and how many of those have succeeded or failed.
    snapshots_requested: AtomicU64,
    snapshots_finished: AtomicU64,
    /// The number of changes to keys when the last successful snapshot began.
    effects_at_last_save: AtomicU64,
    has_failed: AtomicBool,
    /// How many full syncs the node had received when the last successful snapshot began.
    full_syncs_at_last_save: AtomicU64,
    /// Whether the last snapshot had to leave a replica out.
    is_incomplete: AtomicBool,
    /// The disk's error, from when a snapshot fails until one succeeds.
    disk_error: std::sync::Mutex<Option<String>>,
    damage: std::sync::Mutex<Option<damage::Damage>>,
    /// Why the node must stop.
    fatal_error: OnceLock<String>,
    last_save_s: AtomicU64,
    times: std::sync::Mutex<SnapshotTimes>,
    is_snapshot_scheduled: AtomicBool,
    /// Wakes the task that loads and saves.
    wake: Notify,
}

/// The state of the save on disk when the process started.
#[derive(Default)]
struct StartupState {
    /// The node's incarnation (its restart counter) when the process started.
    incarnation: Incarnation,
    /// Whether the previous process stopped cleanly.
    has_stopped: bool,
    /// The replicas that the previous process saved in a clean stop. They have not been written to since.
    current: Vec<(PartitionId, SavedReplica)>,
    has_snapshots: bool,
}

impl Saves {
    /// Creates the state of an empty save. [`Saves::open`] reads what is in `directory`.
    pub fn new(directory: Arc<dyn Directory>, rdb: Option<RdbPath>, now_ms: u64) -> Saves {
        Saves {
            directory,
            rdb,
            files: Mutex::default(),
            on_disk: std::sync::Mutex::default(),
            start: StartupState::default(),
            is_loading: false.into(),
            snapshots_requested: 0.into(),
            snapshots_finished: 0.into(),
            effects_at_last_save: 0.into(),
            has_failed: false.into(),
            full_syncs_at_last_save: 0.into(),
            is_incomplete: false.into(),
            disk_error: std::sync::Mutex::default(),
            damage: std::sync::Mutex::default(),
            fatal_error: OnceLock::new(),
            last_save_s: (now_ms / 1000).into(),
            times: std::sync::Mutex::default(),
            is_snapshot_scheduled: false.into(),
            wake: Notify::new(),
        }
    }

    /// Reads the index. Call it before the node serves. From then on a crash may leave the saved replicas out of date, so the
    /// index is rewritten to mark them. The write goes to `metadata_disk`, because a full disk must not fail it.
    pub fn open<'a>(
        self,
        metadata_disk: &'a MetadataDisk,
        incarnation: Incarnation,
        standalone: Option<&'a StandaloneSaving>,
    ) -> Pending<'a, io::Result<Saves>> {
        Box::pin(async move {
            let mut index = Index::read(&*self.directory)
                .await
                .inspect_err(|error| self.record_damage(error, standalone.is_none()))
                .unwrap_or_default();
            let has_stopped = std::mem::take(&mut index.has_stopped);
            let mut current = Vec::new();
            let mut is_changed = has_stopped;
            if let Some(standalone) = standalone {
                is_changed |= self.check_rdb(&mut index, standalone).await;
            }
            for (id, saved) in index.copies.iter_mut().filter(|(_, saved)| !saved.may_be_outdated) {
                // Older releases did not record which incarnation (run) of the node saved the replica.
                if saved.incarnations.is_empty() {
                    saved.incarnations.push(Incarnation(if has_stopped {
                        incarnation.0.saturating_sub(1)
                    } else {
                        0
                    }));
                }
                current.extend(has_stopped.then(|| (*id, saved.clone())));
                saved.may_be_outdated = true;
                is_changed = true;
            }
            if planted::active(Bug::SaveErasedAtStart) {
                let mut erased = index.clone();
                erased.copies.clear();
                metadata_disk.put_file(INDEX, erased.encode()?).await?;
            } else if is_changed {
                metadata_disk.put_file(INDEX, index.encode()?).await?;
            }
            let has_snapshots = index.copies.iter().any(|(_, saved)| saved.is_snapshot());
            Ok(Saves {
                on_disk: index.copies.clone().into(),
                files: Mutex::new(index),
                start: StartupState { incarnation, has_stopped, current, has_snapshots },
                ..self
            })
        })
    }

    /// Removes from the index what it says of an RDB file that is gone or about to be imported. Returns true if it changes.
    async fn check_rdb(&self, index: &mut Index, standalone: &StandaloneSaving) -> bool {
        let Some((file, record)) = self.rdb.as_ref().zip(index.rdb.as_ref()) else { return false };
        standalone.set_origin_dialect(if record.is_from_valkey { Dialect::Valkey } else { Dialect::Redis });
        let is_gone = matches!(Fingerprint::of(file).await, Ok(None));
        if is_gone || standalone.is_importing() {
            index.forget_replica_in_rdb();
        }
        if is_gone {
            tracing::warn!(%file, "the RDB file has been removed");
            index.rdb = None;
        }
        is_gone || standalone.is_importing()
    }

    /// Returns the reason why the node must stop, if its saved keys are unreadable and no other replica has them.
    pub fn fatal_error(&self) -> Option<&String> {
        self.fatal_error.get()
    }

    /// Returns the disk's error while snapshots fail.
    pub fn disk_error(&self) -> Option<String> {
        lock(&self.disk_error).clone()
    }

    fn publish_index(&self, index: &Index) {
        lock(&self.on_disk).clone_from(&index.copies);
    }
}

/// Schedules a snapshot in the background.
pub fn schedule(serving: &NodeStorage) {
    serving.saves.snapshots_requested.fetch_add(1, Relaxed);
    serving.saves.is_snapshot_scheduled.store(true, Relaxed);
    serving.saves.wake.notify_one();
}

/// Loads saved replicas, frees those that are no longer needed, and takes snapshots. Ends only with a
/// [fatal error](Saves::fatal_error).
pub fn keep(serving: Arc<NodeStorage>) -> Pending<'static, String> {
    Box::pin(async move {
        let mut last_attempt_us = serving.clock.mono_us();
        loop {
            load::load(&serving).await;
            if let Err(reason) = damage::resolve(&serving).await {
                return serving.saves.fatal_error.get_or_init(|| reason).clone();
            }
            prune(&serving);
            update_write_gate(&serving);
            let period_s = period_s(&serving.meta.published().state);
            let since_attempt_s = (serving.clock.mono_us() - last_attempt_us) / 1_000_000;
            let is_due = period_s.is_some_and(|period_s| since_attempt_s >= period_s)
                || rules::is_due(&serving, since_attempt_s);
            // A snapshot must not use up the space that the append-only log leaves to Raft or needs for its compaction.
            let has_space = !serving.engine.log.is_failing() && !serving.engine.log.status().is_compacting;
            if serving.saves.is_snapshot_scheduled.swap(false, Relaxed) || is_due && has_space {
                snapshot(&serving)
                    .await
                    .unwrap_or_else(|error| tracing::error!(%error, "keys cannot be saved"));
                last_attempt_us = serving.clock.mono_us();
            }
            let _ = tokio::time::timeout(POLL_INTERVAL, serving.saves.wake.notified()).await;
        }
    })
}

/// Frees the replicas kept from before a restart, if other nodes serve and replicate their partitions without this node.
fn prune(serving: &NodeStorage) {
    let state = serving.meta.published().state;
    let may_be_reassigned = serving.clock.mono_us() < serving.booted_us + REASSIGNMENT_GRACE_US;
    let needed_in_sync = state.cluster().map_or(1, |cluster| usize::from(cluster.copies.min(2)));
    serving.engine.replicas.prune_retained(|id, saved| {
        state.partition(id).is_some_and(|partition| {
            let is_served_elsewhere = partition.primary.is_some_and(|primary| primary != serving.identity);
            let may_be_needed = saved.lost == partition.lost
                && (may_be_reassigned || partition.in_sync.len() < needed_in_sync);
            !is_served_elsewhere || partition.replicas.contains(&serving.node()) || may_be_needed
        })
    });
}
