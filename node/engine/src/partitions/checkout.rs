//! Lets a long-running command take the shard out of its partition and run without the partition's lock.
//!
//! ```text
//! lock -> check out (an empty shard stays behind) -> unlock -> run -> lock -> check in -> replicate
//! ```
//! Replication, metadata updates and statistics continue in the meantime. Other commands on the partition wait without
//! blocking a thread.

use super::{local_replica::Pools, partition::LockedPartition};
use predis_shard::{DatabaseStats, Shard, Stats};
use predis_types::{Database, TenantId};
use std::sync::Arc;

/// The record that a partition keeps of its shard while the shard is checked out.
pub(crate) struct CheckoutRecord {
    /// When the shard was checked out, in microseconds of the node's monotonic clock.
    pub(crate) since_us: u64,
    /// The statistics of each tenant at the time of the checkout.
    tenants: Vec<TenantSnapshot>,
}

/// A tenant's statistics in one shard.
struct TenantSnapshot {
    tenant: TenantId,
    stats: Stats,
    databases: [DatabaseStats; Database::COUNT],
}

impl CheckoutRecord {
    fn snapshot(&self, tenant: TenantId) -> Option<&TenantSnapshot> {
        self.tenants.iter().find(|snapshot| snapshot.tenant == tenant)
    }
}

/// A checked-out shard, with the memory pools that account for its keys.
pub(crate) struct Checkout {
    pub(crate) shard: Shard,
    pub(crate) pools: Pools,
    /// Identifies this checkout: the partition takes the shard back only if it still holds the same record.
    record: Arc<CheckoutRecord>,
}

impl LockedPartition {
    /// Takes the shard out and leaves `empty` in its place. Returns `None` if the partition has no shard.
    pub(crate) fn check_out(&mut self, empty: Shard, since_us: u64) -> Option<Box<Checkout>> {
        let replica = self.replica.as_mut()?;
        let shard = std::mem::replace(&mut replica.shard, empty);
        let tenants = shard.tenants().map(|tenant| TenantSnapshot {
            tenant,
            stats: shard.stats(tenant),
            databases: shard.database_stats(tenant),
        });
        let record = Arc::new(CheckoutRecord { since_us, tenants: tenants.collect() });
        self.checkout = Some(record.clone());
        Some(Box::new(Checkout { shard, pools: std::mem::take(&mut replica.pools), record }))
    }

    /// Puts a checked-out shard back into the partition.
    ///
    /// # Errors
    /// Returns the checkout if the partition has moved to another primary in the meantime.
    pub(crate) fn check_in(&mut self, checkout: Box<Checkout>) -> Result<(), Box<Checkout>> {
        let is_expected = self.checkout.take_if(|record| Arc::ptr_eq(record, &checkout.record)).is_some();
        let Some(replica) = self.replica.as_mut().filter(|_| is_expected) else { return Err(checkout) };
        let Checkout { shard, pools, .. } = *checkout;
        replica.shard = shard;
        replica.pools = pools;
        Ok(())
    }

    /// Returns the tenants that have used the shard, whether or not the shard is checked out.
    pub(crate) fn tenants(&self) -> Vec<TenantId> {
        match &self.checkout {
            Some(record) => record.tenants.iter().map(|snapshot| snapshot.tenant).collect(),
            None => self.replica.iter().flat_map(|replica| replica.shard.tenants()).collect(),
        }
    }

    /// Returns a tenant's statistics. While the shard is checked out, they are those from the time of the checkout.
    pub(crate) fn stats(&self, tenant: TenantId) -> Stats {
        let stats = match &self.checkout {
            Some(record) => record.snapshot(tenant).map(|snapshot| snapshot.stats),
            None => self.replica.as_ref().map(|replica| replica.shard.stats(tenant)),
        };
        stats.unwrap_or_default()
    }

    /// Returns the statistics of each of a tenant's databases. While the shard is checked out, they are those from the time
    /// of the checkout.
    pub(crate) fn database_stats(&self, tenant: TenantId) -> [DatabaseStats; Database::COUNT] {
        let databases = match &self.checkout {
            Some(record) => record.snapshot(tenant).map(|snapshot| snapshot.databases),
            None => self.replica.as_ref().map(|replica| replica.shard.database_stats(tenant)),
        };
        databases.unwrap_or_default()
    }

    /// Returns the memory usage in bytes of each tenant that has keys, according to [`LockedPartition::stats`].
    pub(crate) fn bytes_by_tenant(&self) -> Vec<(TenantId, u64)> {
        let stats = self.tenants().into_iter().map(|tenant| (tenant, self.stats(tenant)));
        stats.filter(|(_, stats)| stats.keys > 0).map(|(tenant, stats)| (tenant, stats.cost)).collect()
    }
}
