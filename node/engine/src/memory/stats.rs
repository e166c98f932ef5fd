//! Sums up the statistics of this node's shards for INFO, metrics and tests.
//!
//! Partitions are read one after another, so a sum is not a snapshot of a single moment, and it omits any partition whose
//! lock cannot be taken in time. Reading statistics does not require a lease.

use super::Memory;
use predis_shard::{Counters, DatabaseStats, Stats};
use predis_types::{Database, PartitionId, TenantId, lock};

impl Memory {
    /// Returns a tenant's statistics over all partitions of which this node is the primary. The counters cover the time
    /// since boot or since [`Memory::reset_counters`], and include shards that have been cleared.
    pub fn stats(&self, tenant: TenantId) -> Stats {
        let mut sum = Stats::default();
        let mut expiry_sum_ms = 0u128;
        for partition in self.partitions.all() {
            let locked = partition.lock_unless_busy().filter(|locked| locked.primary().is_some());
            let Some(stats) = locked.map(|locked| locked.stats(tenant)) else { continue };
            sum.keys += stats.keys;
            sum.expiring += stats.expiring;
            sum.cost += stats.cost;
            // Each partition's mean expiry time is weighted by its number of expiring keys.
            expiry_sum_ms += u128::from(stats.mean_expire_at_ms.unwrap_or(0)) * u128::from(stats.expiring);
            sum.counters += stats.counters;
        }
        let mean = expiry_sum_ms.checked_div(u128::from(sum.expiring));
        sum.mean_expire_at_ms = mean.and_then(|mean| u64::try_from(mean).ok());
        sum.counters += lock(&self.cleared_counters).get(&tenant).copied().unwrap_or_default();
        sum
    }

    /// Returns the statistics of each of a tenant's databases, indexed by database number, over all partitions of which this
    /// node is the primary.
    pub fn database_stats(&self, tenant: TenantId) -> [DatabaseStats; Database::COUNT] {
        let mut sums = [DatabaseStats::default(); Database::COUNT];
        for partition in self.partitions.all() {
            if let Some(locked) = partition.lock_unless_busy().filter(|locked| locked.primary().is_some()) {
                sums.iter_mut().zip(locked.database_stats(tenant)).for_each(|(sum, stats)| *sum += stats);
            }
        }
        sums
    }

    /// Returns the counters of each partition that this node stores, summed over all tenants.
    pub fn counters(&self) -> impl Iterator<Item = (PartitionId, Counters)> + '_ {
        self.partitions.all().iter().filter_map(|partition| {
            let locked = partition.lock_unless_busy().filter(|locked| locked.replica.is_some())?;
            let mut sum = Counters::default();
            locked.tenants().into_iter().for_each(|tenant| sum += locked.stats(tenant).counters);
            Some((partition.id, sum))
        })
    }

    /// Resets a tenant's counters on this node to zero, as CONFIG RESETSTAT requires.
    pub fn reset_counters(&self, tenant: TenantId) {
        for partition in self.partitions.all() {
            if let Some(replica) = &mut partition.lock().replica {
                replica.shard.reset_counters(tenant);
            }
        }
        lock(&self.cleared_counters).insert(tenant, Counters::default());
        self.reset_shadow_counters(tenant);
    }
}
