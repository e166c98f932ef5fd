//! Sums up the statistics of this node's shards for INFO, metrics and tests.
//!
//! Partitions are read one after another, so a sum is not a snapshot of a single moment, and it omits any partition whose
//! lock cannot be taken in time. That only delays counters, which never fall. Reading statistics does not require a lease.

use super::Memory;
use crate::partitions::LocalReplica;
use predis_policy::{LfuSettings, OriginTime};
use predis_shard::{Counters, DatabaseStats, Stats};
use predis_types::{Database, PartitionId, TenantId, lock};

impl Memory {
    /// Returns the parameters of Redis's LFU policies on this node.
    pub fn lfu_settings(&self) -> &LfuSettings {
        &self.tenants.lfu_settings
    }

    /// Returns a tenant's statistics over all partitions of which this node is the primary. The counters cover everything that
    /// this node has done since its process started or since [`Memory::reset_counters`].
    pub fn stats(&self, tenant: TenantId) -> Stats {
        let stats = self.collect_stats(tenant);
        Stats { counters: lock(&self.counters).of(tenant).since_reset, ..stats }
    }

    /// Works like [`Memory::stats`], but the counters ignore [`Memory::reset_counters`], so they never fall.
    pub fn cumulative_stats(&self, tenant: TenantId) -> Stats {
        let stats = self.collect_stats(tenant);
        Stats { counters: lock(&self.counters).of(tenant).total, ..stats }
    }

    /// Returns how often the tenant's policy has reacted to a workload shift. The count starts again when the tenant's pool is
    /// replaced.
    pub fn policy_resets(&self, tenant: TenantId) -> u64 {
        self.tenants.load().pool(tenant).map_or(0, |pool| pool.shifts())
    }

    /// Returns the time that a tenant's misses on this node have cost, or `None` if the tenant does not exist.
    pub fn origin_time(&self, tenant: TenantId) -> Option<OriginTime> {
        self.tenants.load().pool(tenant).map(|pool| pool.meter().origin_time())
    }

    /// Collects a tenant's counts from all local replicas, and returns the other statistics of its primaries.
    fn collect_stats(&self, tenant: TenantId) -> Stats {
        let mut sum = Stats::default();
        let mut expiry_sum_ms = 0u128;
        for partition in self.partitions.all() {
            let Some(mut locked) = partition.lock_unless_busy() else { continue };
            if let Some(replica) = &mut locked.replica {
                lock(&self.counters).collect(&mut replica.shard, tenant);
            }
            if locked.primary().is_none() {
                continue;
            }
            let stats = locked.stats(tenant);
            sum.keys += stats.keys;
            sum.expiring += stats.expiring;
            sum.cost += stats.cost;
            // Each partition's mean expiry time is weighted by its number of expiring keys.
            expiry_sum_ms += u128::from(stats.mean_expire_at_ms.unwrap_or(0)) * u128::from(stats.expiring);
        }
        let mean = expiry_sum_ms.checked_div(u128::from(sum.expiring));
        sum.mean_expire_at_ms = mean.and_then(|mean| u64::try_from(mean).ok());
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

    /// Returns what this node has counted in each partition since its process started, summed over all tenants.
    pub fn counters(&self) -> Vec<(PartitionId, Counters)> {
        for mut locked in self.partitions.all().iter().filter_map(|partition| partition.lock_unless_busy()) {
            if let Some(replica) = &mut locked.replica {
                self.collect_counters(replica);
            }
        }
        lock(&self.counters).by_partition.iter().map(|(id, counters)| (*id, *counters)).collect()
    }

    /// Adds a replica's counts to the node's totals. Call it before the replica leaves its partition.
    pub(crate) fn collect_counters(&self, replica: &mut LocalReplica) {
        let mut totals = lock(&self.counters);
        for (tenant, _) in replica.pools.iter() {
            totals.collect(&mut replica.shard, tenant);
        }
    }

    /// Resets the counters that [`Memory::stats`] returns for a tenant, as CONFIG RESETSTAT requires.
    pub fn reset_counters(&self, tenant: TenantId) {
        for partition in self.partitions.all() {
            if let Some(replica) = &mut partition.lock().replica {
                lock(&self.counters).collect(&mut replica.shard, tenant);
            }
        }
        if let Some(counters) = lock(&self.counters).by_tenant.get_mut(&tenant) {
            counters.since_reset = Counters::default();
        }
        self.reset_shadow_counters(tenant);
    }
}
