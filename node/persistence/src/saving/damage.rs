//! Decides what happens when saved keys cannot be read.
//!
//! A cluster node sets the files aside and continues, because its other partitions must not suffer. A standalone node does that
//! only if the keys exist elsewhere, and otherwise refuses to run. No save replaces the files before they are set aside.

use super::{Saves, files, rdb::RdbPath};
use crate::{NodeStorage, ReplicaReports};
use predis_io::directory::if_found;
use predis_types::{
    PartitionId, lock,
    planted::{self, Bug},
};
use std::{io, time::Duration};
use tokio::time::{Instant, sleep};

/// How long a standalone node waits for nodes that may have its keys.
const REPLICA_TIMEOUT: Duration = Duration::from_secs(60);

/// How often other nodes are queried for their replicas, and how long a reply may take in addition to network round trips.
const QUERY_INTERVAL: Duration = Duration::from_millis(250);

/// A failure to read the save, whose files have not been preserved in a `damaged-*` folder yet.
#[derive(Clone)]
pub(super) struct Damage {
    /// The first error, which names its file.
    error: String,
    /// Whether the node may continue without the damaged keys.
    is_accepted: bool,
    /// Whether the damaged file is the RDB file.
    is_in_rdb: bool,
}

impl Saves {
    /// Records that a file cannot be read. Unless `is_accepted`, partitions without an in-sync replica wait for [`resolve`].
    pub(super) fn record_damage(&self, error: &io::Error, is_accepted: bool) {
        tracing::error!(%error, "saved keys cannot be read");
        if !planted::active(Bug::DamagedSaveIgnored) {
            lock(&self.damage).get_or_insert(Damage {
                error: error.to_string(),
                is_accepted,
                is_in_rdb: false,
            });
        }
    }

    /// Like [`Saves::record_damage`], for the RDB file.
    pub(super) fn record_rdb_damage(&self, error: &io::Error) {
        self.record_damage(error, self.rdb.is_none());
        lock(&self.damage).iter_mut().for_each(|damage| damage.is_in_rdb = true);
    }

    /// Returns true if files are known to be damaged, and have not been set aside.
    pub(super) fn has_damage(&self) -> bool {
        lock(&self.damage).is_some()
    }

    /// Returns true while it is undecided whether the node may continue without damaged keys.
    pub(super) fn has_unresolved_damage(&self) -> bool {
        lock(&self.damage).as_ref().is_some_and(|damage| !damage.is_accepted)
    }
}

/// Preserves damaged files in a separate folder, once it is clear that the node may continue without their keys.
///
/// # Errors
/// Returns the reason why the node must stop if no other replica has the keys.
pub(super) async fn resolve(serving: &NodeStorage) -> Result<(), String> {
    let saves = &serving.saves;
    let Some(Damage { error, is_accepted, is_in_rdb }) = lock(&saves.damage).clone() else { return Ok(()) };
    if !is_accepted {
        if !wait_for_other_replicas(serving).await {
            let segments = format!("the files {}", saves.directory.path_of("keys*"));
            let way_out = match &saves.rdb {
                Some(file) if is_in_rdb => format!("To start without the keys, move {file} away"),
                Some(file) => {
                    format!("To start with only the keys in {file}, if there is one, move {segments} away")
                }
                None => format!("To start without the keys, move {segments} away"),
            };
            return Err(format!(
                "saved keys cannot be loaded, and no replica has them: {error}. Restore the file or correct its \
                 permissions. {way_out}"
            ));
        }
        *lock(&saves.damage) = Some(Damage { error, is_accepted: true, is_in_rdb });
    }
    // Errors are ignored here: the next call tries again to set the files aside, and saves report the error.
    let index = saves.files.lock().await;
    if prepare_file_changes(serving).await.is_ok() {
        let _ = index.install(&*saves.directory).await;
    }
    Ok(())
}

/// Flushes pending metadata writes and sets damaged files aside. Call it with `Saves::files` locked, before changing any file.
pub(super) async fn prepare_file_changes(serving: &NodeStorage) -> io::Result<()> {
    let saves = &serving.saves;
    serving.meta.disk().flush().await?;
    let Some(Damage { error, is_accepted, is_in_rdb }) = lock(&saves.damage).clone() else { return Ok(()) };
    if !is_accepted {
        return Err(io::Error::other(error));
    }
    let now_s = serving.clock.wall_ms() / 1000;
    let folder = match saves.rdb.as_ref().filter(|_| is_in_rdb) {
        Some(RdbPath { directory, name }) => {
            let new_name = format!("{name}.{}{now_s}", files::SET_ASIDE_PREFIX);
            if_found(directory.rename(name, &new_name).await)?;
            directory.path_of(&new_name)
        }
        None => files::set_aside(&*saves.directory, now_s).await?,
    };
    tracing::warn!(
        folder,
        "set the damaged save aside: its partitions continue from other replicas if there are any"
    );
    *lock(&saves.damage) = None;
    Ok(())
}

/// Returns true once every partition is served or has a replica in some node's memory.
async fn wait_for_other_replicas(serving: &NodeStorage) -> bool {
    let mut deadline = Instant::now() + REPLICA_TIMEOUT;
    let mut loads = Vec::new();
    loop {
        let is_log_loading = serving.engine.log.is_loading();
        let published = serving.meta.published();
        let state = &published.state;
        let replies =
            ReplicaReports::query(&serving.meta, &published, &loads, QUERY_INTERVAL + 4 * serving.round_trip)
                .await;
        loads.clear();
        let mut is_covered = true;
        for (id, partition) in (0..).map(PartitionId).zip(state.partitions()) {
            if partition.in_sync.iter().any(|replica| replies.0.contains_key(&replica.node)) {
                continue;
            }
            // An out-of-date log of this node may be much older than the damaged save.
            let mut candidates = replies.candidates(id, partition).into_iter();
            let best = candidates.find(|candidate| {
                candidate.holder.node != serving.node()
                    || candidate.is_loaded && (candidate.is_complete || candidate.is_holders_log)
            });
            // Another node's files count only once they are loaded, because they may be damaged too.
            loads.extend(best.filter(|best| !best.is_loaded).map(|best| (best.holder.node, id)));
            is_covered &= best.is_some_and(|best| best.is_loaded);
        }
        let has_replied =
            |node| replies.0.get(node).is_some_and(|reply| !reply.is_loading || *node == serving.node());
        if is_covered {
            return true;
        } else if is_log_loading || !loads.is_empty() {
            deadline = Instant::now() + REPLICA_TIMEOUT;
        } else if state.nodes().keys().all(has_replied) || Instant::now() >= deadline {
            return false;
        }
        sleep(QUERY_INTERVAL).await;
    }
}
