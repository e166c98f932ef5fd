//! What SAVE, BGSAVE, LASTSAVE and INFO need to know about snapshots. The node, which owns the disk, implements it.

use crate::standalone::ShutdownMode;
use predis_io::Pending;
use predis_meta::ClusterState;
use predis_settings::SAVE;
use std::io;

/// Takes snapshots of this node's keys.
pub trait Snapshots: Send + Sync + 'static {
    /// Takes a snapshot, and resolves when it is on disk.
    fn take(&self) -> Pending<'_, io::Result<()>>;

    /// Schedules a snapshot in the background.
    fn schedule(&self);

    /// Returns the current state of snapshots.
    fn status(&self) -> SnapshotStatus;

    /// Applies a change of `save` or `stop-writes-on-bgsave-error`.
    fn apply_settings(&self);

    /// Takes the snapshot without which a standalone node must not stop. After an error, the node keeps serving.
    fn prepare_stop(&self, mode: ShutdownMode) -> Pending<'_, io::Result<()>>;
}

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

/// Returns the period of automatic snapshots in seconds, if one is set.
pub fn period_s(state: &ClusterState) -> Option<u64> {
    SAVE.value(state).parse().ok()
}

/// Checks that the cluster allows snapshots.
///
/// # Errors
/// The reason, if it does not.
pub fn ensure_allowed(state: &ClusterState) -> Result<(), &'static str> {
    if SAVE.value(state) == "no" { Err("the cluster's setting save is no") } else { Ok(()) }
}
