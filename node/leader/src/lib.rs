//! The Raft leader's decisions: which nodes are dead, which replicas take over, and where partitions belong. Pure.
//!
//! ```text
//! lease renewals -> failure_detector (clocks, step_down) -> the nodes to declare dead
//! replica positions -> survey ---------------------------+
//! retained replicas -> vacancies (vacancy, retained) ----+-> placement -> changes to commit, and switchovers
//! cluster metadata -> damping, regions ------------------+
//! tests of links -> succession -> voters -> the Raft voters, and the next leader
//! ```
//! The supervisor in `node/cluster/src/supervisor` collects the inputs, executes the decisions and logs them.

pub mod clocks;
pub mod damping;
pub mod failure_detector;
pub mod members;
pub mod placement;
pub mod regions;
pub mod retained;
mod step_down;
pub mod succession;
pub mod survey;
pub mod switchover;
#[cfg(test)]
mod tests;
pub mod vacancies;
pub mod vacancy;
pub mod voters;

use predis_settings::LOST_AFTER;
use std::time::Duration;

/// The cluster settings that affect the leader's decisions. Parse them from the same `ClusterState` that the decision uses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Settings {
    /// Whether nodes may save their keys to disk.
    pub may_save: bool,
    /// Whether the append-only log is on.
    pub is_log_enabled: bool,
    /// Whether the append-only log is on with `appendfsync always`.
    pub syncs_before_commit: bool,
    /// The value of [`LOST_AFTER`]: how long a partition with no in-sync replica waits for nodes that may still have its data.
    pub lost_after: Duration,
}

impl Default for Settings {
    fn default() -> Self {
        Settings {
            may_save: true,
            is_log_enabled: false,
            syncs_before_commit: false,
            lost_after: LOST_AFTER.default_duration(),
        }
    }
}
