//! What a tenant's keys on this node amount to: for INFO, the metrics, and those who check from the outside.
//!
//! Partitions are asked one after another, so the sums are of no single moment. Needs no lease.

use super::tenancy::Memory;
use predis_shard::{Counters, Stats};
use predis_types::{Database, PartitionId, TenantId, lock};

impl Memory {
    /// A tenant's counts and sums over all partitions that this node is the primary of; events since it booted or since
    /// [`Memory::reset_counters`], those in shards that are gone included.
    pub fn stats(&self, tenant: TenantId) -> Stats {
        let mut sum = Stats::default();
        let mut expire_at_ms = 0u128;
        for partition in self.partitions.all() {
            let guarded = partition.lock_unless_busy().filter(|guarded| guarded.primary().is_some());
            let Some(stats) = guarded.map(|guarded| guarded.stats(tenant)) else { continue };
            sum.keys += stats.keys;
            sum.expiring += stats.expiring;
            sum.cost += stats.cost;
            expire_at_ms += u128::from(stats.mean_expire_at_ms.unwrap_or(0)) * u128::from(stats.expiring);
            sum.counters += stats.counters;
        }
        let mean = expire_at_ms.checked_div(u128::from(sum.expiring));
        sum.mean_expire_at_ms = mean.and_then(|mean| u64::try_from(mean).ok());
        let retired = lock(&self.retired);
        sum.counters += retired.get(&tenant).copied().unwrap_or_default();
        sum
    }

    /// How many keys each of a tenant's databases has in these partitions, by number.
    pub fn database_sizes(&self, tenant: TenantId) -> [usize; Database::COUNT] {
        let mut sizes = [0; Database::COUNT];
        for partition in self.partitions.all() {
            if let Some(guarded) = partition.lock_unless_busy().filter(|guarded| guarded.primary().is_some())
            {
                sizes.iter_mut().zip(guarded.database_sizes(tenant)).for_each(|(sum, size)| *sum += size);
            }
        }
        sizes
    }

    /// The events of all tenants in each partition of which there is a copy here.
    pub fn counters(&self) -> impl Iterator<Item = (PartitionId, Counters)> + '_ {
        self.partitions.all().iter().filter_map(|partition| {
            let guarded = partition.lock_unless_busy().filter(|guarded| guarded.replica.is_some())?;
            let mut sum = Counters::default();
            guarded.tenants().into_iter().for_each(|tenant| sum += guarded.stats(tenant).counters);
            Some((partition.id, sum))
        })
    }

    /// Sets a tenant's counters to zero on this node (CONFIG RESETSTAT).
    pub fn reset_counters(&self, tenant: TenantId) {
        for partition in self.partitions.all() {
            if let Some(copy) = &mut partition.lock().replica {
                copy.shard.reset_counters(tenant);
            }
        }
        let mut retired = lock(&self.retired);
        retired.insert(tenant, Counters::default());
        drop(retired);
        self.watched.reset_counters(tenant);
    }
}
