//! A node's keys on its disk: the replicas that may be the last of their partitions when it stops, and snapshots.
//!
//! ```text
//!   stop:   replicas are retained -> written, together with the partitions that only the previous save has
//!   start:  the index notes that the node has run since -> replicas are loaded -> the supervisor resumes partitions
//! ```
//! A saved partition stays on the disk until a newer save of it replaces it. `node/leader/src/vacancy.rs` decides which replica a
//! partition resumes from.

mod damage;
mod files;
mod flush;
mod load;
mod report;
mod rules;
mod stop;
mod write;

pub use files::{INDEX, SET_ASIDE_PREFIX, is_segment};
pub use flush::persist_flushes;
pub use load::begin_loading;
pub use predis_server::snapshots::{ensure_allowed, period_s};
pub use report::report;
pub use rules::saves_at_stop;
pub use stop::{at_stop, prepare_stop};
pub use write::{SnapshotError, snapshot};

use crate::NodeStorage;
use files::Index;
use predis_engine::SavedReplica;
use predis_io::{Directory, Disk, Pending};
use predis_raft::MetadataDisk;
use predis_server::snapshots::{SnapshotStatus, Snapshots};
use predis_server::standalone::ShutdownMode;
use predis_types::{
    Incarnation, PartitionId, lock,
    planted::{self, Bug},
};
use std::io;
use std::sync::{
    Arc, OnceLock,
    atomic::{
        AtomicBool, AtomicU64,
        Ordering::{Acquire, Relaxed},
    },
};
use std::time::Duration;
use tokio::sync::{Mutex, Notify};

/// A retained replica is kept this long for the supervisor to assign it to its node again, in microseconds.
const REASSIGNED_US: u64 = 5_000_000;

/// How often retained replicas are pruned, and a periodic snapshot is considered.
const LOOK: Duration = Duration::from_secs(1);

/// The saved keys of one process, shared by its incarnations.
pub struct Saves {
    directory: Arc<dyn Directory>,
    /// What is on the disk. Held while files are read or written.
    files: Mutex<Index>,
    /// The index's list of replicas, for those who cannot wait for that lock.
    on_disk: std::sync::Mutex<Vec<(PartitionId, SavedReplica)>>,
    /// What the process found when it started.
    start: Start,
    is_loading: AtomicBool,
    /// How many snapshots were wanted, and how many of them are taken or have failed.
    asked: AtomicU64,
    answered: AtomicU64,
    /// How many effects there had been when the last good one began.
    effects: AtomicU64,
    has_failed: AtomicBool,
    /// How many full syncs the node had received when the last good snapshot began.
    full_syncs: AtomicU64,
    /// Whether the last snapshot had to leave a replica out.
    is_incomplete: AtomicBool,
    /// The disk's error, from when a snapshot fails until one succeeds.
    disk_error: std::sync::Mutex<Option<String>>,
    damage: std::sync::Mutex<Option<damage::Damage>>,
    /// Why the node must stop.
    fatal_error: OnceLock<String>,
    last_s: AtomicU64,
    is_wanted: AtomicBool,
    /// Wakes the task that loads and saves.
    wanted: Notify,
}

/// What a process found on its disk.
#[derive(Default)]
struct Start {
    /// Its first incarnation.
    incarnation: Incarnation,
    /// Whether the process before it stopped cleanly.
    has_stopped: bool,
    /// The replicas that this clean stop saved. Nothing was written to them since.
    current: Vec<(PartitionId, SavedReplica)>,
    has_snapshots: bool,
}

impl Saves {
    /// Nothing saved.
    pub fn new(directory: Arc<dyn Directory>, now_ms: u64) -> Saves {
        Saves {
            directory,
            files: Mutex::default(),
            on_disk: std::sync::Mutex::default(),
            start: Start::default(),
            is_loading: false.into(),
            asked: 0.into(),
            answered: 0.into(),
            effects: 0.into(),
            has_failed: false.into(),
            full_syncs: 0.into(),
            is_incomplete: false.into(),
            disk_error: std::sync::Mutex::default(),
            damage: std::sync::Mutex::default(),
            fatal_error: OnceLock::new(),
            last_s: (now_ms / 1000).into(),
            is_wanted: false.into(),
            wanted: Notify::new(),
        }
    }

    /// Reads the index, before `incarnation` serves anything. From then on a crash may leave these replicas out of date, so the
    /// index is rewritten to say that. The write goes to `metadata_disk`, because a full disk must not fail it.
    pub async fn open(
        self,
        metadata_disk: &MetadataDisk,
        incarnation: Incarnation,
        is_standalone: bool,
    ) -> io::Result<Saves> {
        let mut index = Index::read(&*self.directory)
            .await
            .inspect_err(|error| self.record_damage(error, !is_standalone))
            .unwrap_or_default();
        let has_stopped = std::mem::take(&mut index.has_stopped);
        let (mut current, mut is_changed) = (Vec::new(), has_stopped);
        for (id, saved) in index.copies.iter_mut().filter(|(_, saved)| !saved.may_be_outdated) {
            // Older releases did not record the incarnation.
            if saved.incarnations.is_empty() {
                saved.incarnations.push(Incarnation(if has_stopped {
                    incarnation.0.saturating_sub(1)
                } else {
                    0
                }));
            }
            current.extend(has_stopped.then(|| (*id, saved.clone())));
            (saved.may_be_outdated, is_changed) = (true, true);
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
            start: Start { incarnation, has_stopped, current, has_snapshots },
            ..self
        })
    }

    /// Returns the reason why the node must stop, if saved keys have given it one.
    pub fn fatal_error(&self) -> Option<&String> {
        self.fatal_error.get()
    }

    /// Returns the disk's error while snapshots fail.
    pub fn disk_error(&self) -> Option<String> {
        lock(&self.disk_error).clone()
    }

    fn note_index(&self, index: &Index) {
        lock(&self.on_disk).clone_from(&index.copies);
    }
}

impl Snapshots for NodeStorage {
    fn take(&self) -> Pending<'_, io::Result<()>> {
        Box::pin(async { snapshot(self).await.map_err(io::Error::other) })
    }

    fn apply_settings(&self) {
        rules::update_write_gate(self);
    }

    fn prepare_stop(&self, mode: ShutdownMode) -> Pending<'_, io::Result<()>> {
        Box::pin(prepare_stop(self, mode))
    }

    fn schedule(&self) {
        self.saves.asked.fetch_add(1, Relaxed);
        self.saves.is_wanted.store(true, Relaxed);
        self.saves.wanted.notify_one();
    }

    fn status(&self) -> SnapshotStatus {
        let saves = &self.saves;
        SnapshotStatus {
            is_loading: self.engine.log.is_loading()
                || saves.is_loading.load(Relaxed)
                || saves.has_unresolved_damage(),
            is_in_progress: saves.answered.load(Acquire) < saves.asked.load(Relaxed),
            has_failed: saves.has_failed.load(Relaxed),
            last_save_s: saves.last_s.load(Relaxed),
            effects_at_last_save: saves.effects.load(Relaxed),
        }
    }
}

/// Loads saved replicas, frees retained ones that are no longer needed, and takes snapshots. Ends only with a
/// [fatal error](Saves::fatal_error).
pub async fn keep(serving: Arc<NodeStorage>) -> String {
    let mut tried_us = serving.clock.mono_us();
    loop {
        load::load(&serving).await;
        if let Err(reason) = damage::resolve(&serving).await {
            return serving.saves.fatal_error.get_or_init(|| reason).clone();
        }
        prune(&serving);
        rules::update_write_gate(&serving);
        let period_s = period_s(&serving.meta.published().state);
        let since_attempt_s = (serving.clock.mono_us() - tried_us) / 1_000_000;
        let is_due = period_s.is_some_and(|period_s| since_attempt_s >= period_s)
            || rules::is_due(&serving, since_attempt_s);
        // A snapshot must not use up the space that the append-only log leaves to Raft or needs for its compaction.
        let has_space = !serving.engine.log.is_failing() && !serving.engine.log.status().is_compacting;
        if serving.saves.is_wanted.swap(false, Relaxed) || is_due && has_space {
            snapshot(&serving).await.unwrap_or_else(|error| tracing::error!(%error, "keys cannot be saved"));
            tried_us = serving.clock.mono_us();
        }
        let _ = tokio::time::timeout(LOOK, serving.saves.wanted.notified()).await;
    }
}

/// Frees the retained replicas of partitions that other nodes serve and replicate without this one.
fn prune(serving: &NodeStorage) {
    let state = serving.meta.published().state;
    let may_be_reassigned = serving.clock.mono_us() < serving.booted_us + REASSIGNED_US;
    let enough = state.cluster().map_or(1, |cluster| usize::from(cluster.copies.min(2)));
    serving.engine.replicas.prune_retained(|id, saved| {
        state.partition(id).is_some_and(|partition| {
            let is_served_elsewhere = partition.primary.is_some_and(|primary| primary != serving.identity);
            let may_be_needed =
                saved.lost == partition.lost && (may_be_reassigned || partition.in_sync.len() < enough);
            !is_served_elsewhere || partition.replicas.contains(&serving.node()) || may_be_needed
        })
    });
}
