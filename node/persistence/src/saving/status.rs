//! What SAVE, BGSAVE, LASTSAVE and INFO need to know about snapshots.

use crate::NodeStorage;
use predis_types::lock;
use std::sync::atomic::Ordering::{Acquire, Relaxed};

/// The state of a node's snapshots.
#[derive(Clone, Copy, Debug)]
pub struct SnapshotStatus {
    /// Whether saved keys or the append-only log are still being loaded.
    pub is_loading: bool,
    /// Whether a snapshot is scheduled or running.
    pub is_in_progress: bool,
    /// Whether the last snapshot failed.
    pub has_failed: bool,
    /// When the last snapshot finished, or else when the process started, in seconds since the Unix epoch.
    pub last_save_s: u64,
    /// The node's count of effects when the last successful snapshot began.
    pub effects_at_last_save: u64,
    /// How many snapshots there were, and how long they took.
    pub times: SnapshotTimes,
}

/// The number and durations of the snapshots since the process started.
#[derive(Clone, Copy, Debug, Default)]
pub struct SnapshotTimes {
    /// The number of snapshots that have succeeded.
    pub succeeded: u64,
    /// When the running snapshot began, in microseconds of the monotonic clock.
    pub started_us: Option<u64>,
    /// How long the last snapshot took.
    pub last_duration_us: Option<u64>,
}

/// Returns the current state of snapshots.
pub fn status(serving: &NodeStorage) -> SnapshotStatus {
    let saves = &serving.saves;
    SnapshotStatus {
        is_loading: serving.engine.log.is_loading()
            || saves.is_loading.load(Relaxed)
            || saves.has_unresolved_damage(),
        is_in_progress: saves.snapshots_finished.load(Acquire) < saves.snapshots_requested.load(Relaxed),
        has_failed: saves.has_failed.load(Relaxed),
        last_save_s: saves.last_save_s.load(Relaxed),
        effects_at_last_save: saves.effects_at_last_save.load(Relaxed),
        times: *lock(&saves.times),
    }
}
