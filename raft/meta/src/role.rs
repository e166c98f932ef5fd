//! Leases on singleton roles: jobs that only one process may run at a time, such as training eviction models.
//!
//! Expiry times come from the proposers' clocks, which may differ. Safety against a stale holder therefore depends on the
//! fencing token, not on time.

use predis_types::Replica;
use serde::{Deserialize, Serialize};

/// The lease on a job that only one node may run at a time.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RoleLease {
    /// The node that holds the lease, with its boot counter at the time of acquisition.
    pub holder: Replica,
    /// The fencing token, which increases with every new lease on any role. The holder must send it with every change.
    pub token: u64,
    /// The expiry time, in Unix milliseconds.
    pub until_ms: u64,
}
