//! What a node does on its own account, in the background of one life (one incarnation).
//!
//! ```text
//! follow     agreed state -> topology, shards, tenants      ends the life when the state says it is over
//! lease      renewals to the leader -> Lease                ends the life when it is refused for good
//! hand_over  moves that came with a lease -> stop, drain, commit, resume or redirect
//! expiry     expired keys, a bounded number at a time
//! budget     the shards' budget, whenever the node's tunables change
//! full_caches  records in the metadata which tenants are full caches
//! busy       partitions that a command occupies for too long fail over
//! disk       a node whose disk fails steps aside until it works again
//! learn      policies draw conclusions, shadows see the traffic; trials end in time
//! tiers      the warmest strings to the device, the coldest to the host
//! drain      before the node stops, if it has the time: its copies are made elsewhere
//! retire     before the node stops: what others have in sync is given away, the life is taken down
//! ```

mod budget;
mod busy;
mod disk;
mod drain;
mod expiry;
mod follow;
mod full_caches;
mod hand_over;
mod learn;
mod lease;
mod models;
mod retire;
mod tiers;

pub use budget::budget;
pub use busy::{BUSY_TIMEOUT, watch_busy};
pub use disk::{check_metadata_disk, disk_problem, watch_disk};
pub use drain::{drain, end_draining};
pub use expiry::expire;
pub use follow::{COPY_RATE, MAX_STALENESS, MIN_IN_SYNC, apply, follow, min_in_sync, retain_replicas};
pub use full_caches::{track_full_caches, utilization};
pub use hand_over::{carry_out, give_away};
pub use learn::{DRIFT_THRESHOLDS, end_trials, learn};
pub use lease::{LeaseAgent, WRONG_CLOCK, hold_lease, refusal_name};
pub use models::{ANYBODY, Library, MODEL_SIGNERS, is_trusted};
pub use retire::{hand_over_last_replicas, retire};
pub use tiers::sweep;
