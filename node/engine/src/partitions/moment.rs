//! A moment of a node's clocks, as keys and policies are told of it.

use crate::steady::Told;
use predis_policy::Pool;
use predis_shard::Context;
use predis_types::TenantId;

/// When something happens.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Moment {
    /// The time that keys expire by, and what clients are told of it.
    pub(crate) told: Told,
    /// Monotonic time in microseconds.
    pub(crate) mono_us: u64,
}

impl Moment {
    /// The circumstances of a call on a tenant's keys.
    pub(crate) fn context(self, tenant: TenantId, rng: u64, pool: &Pool) -> Context<'_> {
        let Told { steady_ms, wall_ahead_ms } = self.told;
        Context { tenant, now_ms: steady_ms, wall_ahead_ms, tick: self.mono_us, rng, pool }
    }
}
