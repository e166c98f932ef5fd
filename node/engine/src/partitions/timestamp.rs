//! One reading of the node's clocks, in the form that key expiry and eviction policies need.

use crate::steady::SteadyTimestamp;
use predis_policy::Pool;
use predis_shard::{Context, Source};
use predis_types::TenantId;

/// The time of an operation, on both the steady and the monotonic clock.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Timestamp {
    /// The steady time, by which keys expire, and its offset from the wall-clock time that clients see.
    pub(crate) steady: SteadyTimestamp,
    /// The monotonic time in microseconds.
    pub(crate) mono_us: u64,
}

impl Timestamp {
    /// Returns the context for a shard operation on a tenant's keys at this time.
    pub(crate) fn context(self, tenant: TenantId, rng: u64, pool: &Pool) -> Context<'_> {
        let SteadyTimestamp { steady_ms, wall_ahead_ms } = self.steady;
        Context {
            tenant,
            now_ms: steady_ms,
            wall_ahead_ms,
            tick: self.mono_us,
            rng,
            pool,
            source: Source::ANONYMOUS,
        }
    }
}
