//! A long command takes the shard out of its partition, and runs without the lock.
//!
//! ```text
//! lock -> check out (an empty shard stays behind) -> unlock -> run -> lock -> check in -> replicate
//! ```
//! Replication, metadata updates and statistics go on meanwhile. Other commands wait, and keep no thread while they do.

use super::{copy::Pools, partition::LockedPartition};
use predis_shard::{Shard, Stats};
use predis_types::{Database, TenantId};
use std::sync::Arc;

/// What a partition knows of its shard while that is checked out.
pub(crate) struct Busy {
    /// In microseconds of the node's monotonic clock.
    pub(crate) since_us: u64,
    /// As of that moment.
    tenants: Vec<(TenantId, Stats, [usize; Database::COUNT])>,
}

/// A shard that is checked out.
pub(crate) struct Checkout {
    pub(crate) shard: Shard,
    pub(crate) pools: Pools,
    busy: Arc<Busy>,
}

fn database_sizes(shard: &Shard, tenant: TenantId) -> [usize; Database::COUNT] {
    std::array::from_fn(|number| {
        Database::new(number as i64).map_or(0, |database| shard.len_of(tenant, database))
    })
}

impl LockedPartition {
    /// Takes the shard out and leaves `empty` in its place. Returns `None` if the partition has no shard.
    pub(crate) fn check_out(&mut self, empty: Shard, since_us: u64) -> Option<Box<Checkout>> {
        let copy = self.replica.as_mut()?;
        let shard = std::mem::replace(&mut copy.shard, empty);
        let tenants =
            shard.tenants().map(|tenant| (tenant, shard.stats(tenant), database_sizes(&shard, tenant)));
        let busy = Arc::new(Busy { since_us, tenants: tenants.collect() });
        self.busy = Some(busy.clone());
        Some(Box::new(Checkout { shard, pools: std::mem::take(&mut copy.pools), busy }))
    }

    /// Puts a shard back.
    ///
    /// # Errors
    /// Returns the shard if the partition has moved to another primary meanwhile.
    pub(crate) fn check_in(&mut self, checkout: Box<Checkout>) -> Result<(), Box<Checkout>> {
        let is_expected = self.busy.take_if(|busy| Arc::ptr_eq(busy, &checkout.busy)).is_some();
        let Some(copy) = self.replica.as_mut().filter(|_| is_expected) else { return Err(checkout) };
        (copy.shard, copy.pools) = (checkout.shard, checkout.pools);
        Ok(())
    }

    /// The tenants that have used the shard, wherever it is.
    pub(crate) fn tenants(&self) -> Vec<TenantId> {
        match &self.busy {
            Some(busy) => busy.tenants.iter().map(|(tenant, ..)| *tenant).collect(),
            None => self.replica.iter().flat_map(|copy| copy.shard.tenants()).collect(),
        }
    }

    /// A tenant's statistics. Those of a shard that is checked out are from before the command.
    pub(crate) fn stats(&self, tenant: TenantId) -> Stats {
        let stats = match &self.busy {
            Some(busy) => busy.tenants.iter().find(|(of, ..)| *of == tenant).map(|(_, stats, _)| *stats),
            None => self.replica.as_ref().map(|copy| copy.shard.stats(tenant)),
        };
        stats.unwrap_or_default()
    }

    /// How many keys each of a tenant's databases has, as [`LockedPartition::stats`] counts.
    pub(crate) fn database_sizes(&self, tenant: TenantId) -> [usize; Database::COUNT] {
        let sizes = match &self.busy {
            Some(busy) => busy.tenants.iter().find(|(of, ..)| *of == tenant).map(|(.., sizes)| *sizes),
            None => self.replica.as_ref().map(|copy| database_sizes(&copy.shard, tenant)),
        };
        sizes.unwrap_or_default()
    }

    /// The memory that each tenant's keys take, in bytes, as [`LockedPartition::stats`] counts.
    pub(crate) fn sizes(&self) -> Vec<(TenantId, u64)> {
        let sizes = self.tenants().into_iter().map(|tenant| (tenant, self.stats(tenant)));
        sizes.filter(|(_, stats)| stats.keys > 0).map(|(tenant, stats)| (tenant, stats.cost)).collect()
    }
}
