//! The background tasks (*agents*) of a node, and the steps of a clean stop. If a task returns, the node's current incarnation
//! (run) ends, and the node rejoins or stops.
//!
//! ```text
//! follow       applies the cluster metadata; returns when that shows the incarnation as down or replaced
//! lease        renews the lease with the Raft leader; returns when it is denied permanently
//! switchover   transfers the primary roles that the leader asks for in its lease grants
//! expiry       removes expired keys, a bounded number at a time
//! indexing     keeps the search indexes up to date
//! budget       applies the node's memory limit whenever it changes
//! full_caches  records in the metadata which tenants have filled their memory and evict keys
//! busy         fails over partitions that a command occupies for too long
//! disk         reports a failing disk, so that partitions move away until it works again
//! learn        updates eviction policies, feeds shadow caches, and ends expired experiments
//! tiers        moves hot strings to the GPU, and cold ones to host memory
//! drain        before a stop, if there is time: moves the node's replicas to other nodes
//! retire       before a stop: switches primaries over, and commits that the incarnation is down
//! ```

mod budget;
mod busy;
mod disk;
mod drain;
mod expiry;
mod follow;
mod full_caches;
mod indexing;
mod learn;
mod lease;
mod models;
mod retire;
mod switchover;
mod tiers;

pub use budget::budget;
pub use busy::watch_busy;
pub use disk::{check_metadata_disk, disk_problem, watch_disk};
pub use drain::{drain, end_draining};
pub use expiry::expire;
pub use follow::{apply, follow, min_in_sync};
pub use full_caches::{track_full_caches, utilization};
pub use indexing::index;
pub use learn::{end_experiments, learn};
pub use lease::{LeaseAgent, WRONG_CLOCK, denial_name, hold_lease};
pub use models::{ModelCache, is_trusted};
pub use retire::{retire, wait_for_last_replicas_to_move};
pub use switchover::{propose_switchovers, run_switchovers};
pub use tiers::sweep;
