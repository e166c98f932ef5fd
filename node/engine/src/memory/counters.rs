//! Accumulates the hits, misses, expiries and evictions of this node for as long as its process runs.
//!
//! Commands count in their shard, under the partition's lock. Those counts are moved here whenever statistics are read and before
//! a shard leaves its partition, so the totals never fall, whatever becomes of the shard.

use predis_shard::{Counters, Shard};
use predis_types::{PartitionId, TenantId};
use std::collections::BTreeMap;

/// The counters of one tenant.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct TenantCounters {
    /// The counts since the process started.
    pub(super) total: Counters,
    /// The counts since the last CONFIG RESETSTAT.
    pub(super) since_reset: Counters,
    /// The full syncs that were admitted although they did not fit.
    pub(super) evicting_syncs: u64,
}

/// The counts that have been collected from shards.
#[derive(Debug, Default)]
pub(super) struct CounterTotals {
    pub(super) by_tenant: BTreeMap<TenantId, TenantCounters>,
    /// The sums over all tenants, including those that have been removed.
    pub(super) by_partition: BTreeMap<PartitionId, Counters>,
}

impl CounterTotals {
    /// Moves a tenant's counts out of a shard.
    pub(super) fn collect(&mut self, shard: &mut Shard, tenant: TenantId) {
        let counters = shard.take_counters(tenant);
        if counters != Counters::default() {
            let of_tenant = self.by_tenant.entry(tenant).or_default();
            of_tenant.total += counters;
            of_tenant.since_reset += counters;
            *self.by_partition.entry(shard.partition()).or_default() += counters;
        }
    }

    /// Returns what has been collected for a tenant.
    pub(super) fn of(&self, tenant: TenantId) -> TenantCounters {
        self.by_tenant.get(&tenant).copied().unwrap_or_default()
    }
}
