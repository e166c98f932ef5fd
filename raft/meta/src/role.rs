//! Leases on singleton roles, such as the trainer, which only one process may perform at a time.
//!
//! Expiry times come from the proposers' clocks, which may differ. Safety against a stale holder therefore depends on the
//! fencing token, not on time.

use predis_types::Replica;
use serde::{Deserialize, Serialize};

/// The lease on one singleton role.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RoleLease {
    /// The node incarnation that holds the lease.
    pub holder: Replica,
    /// The fencing token, which increases with every new lease on any role. The holder must send it with every change.
    pub token: u64,
    /// The expiry time, in Unix milliseconds.
    pub until_ms: u64,
}
