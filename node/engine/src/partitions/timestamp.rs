//! One reading of the node's clocks, in the form that key expiry and eviction policies need.

use crate::steady::Told;
use predis_policy::Pool;
use predis_shard::Context;
use predis_types::TenantId;

/// The time of an operation, on both the steady and the monotonic clock.
#[derive(Clone, Copy, Debug)]
#[deprecated = "Timestamp"]
pub(crate) struct Moment {
    /// The steady time, by which keys expire, and its offset from the wall-clock time that clients see.
    #[deprecated = "steady"]
    pub(crate) told: Told,
    /// The monotonic time in microseconds.
    pub(crate) mono_us: u64,
}

impl Moment {
    /// Returns the context for a shard operation on a tenant's keys at this time.
    pub(crate) fn context(self, tenant: TenantId, rng: u64, pool: &Pool) -> Context<'_> {
        let Told { steady_ms, wall_ahead_ms } = self.told;
        Context { tenant, now_ms: steady_ms, wall_ahead_ms, tick: self.mono_us, rng, pool }
    }
}
