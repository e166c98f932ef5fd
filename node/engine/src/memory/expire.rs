//! The background maintenance step. It removes expired keys that no client accesses, evicts after budgets have shrunk, and
//! migrates keys after policies have changed.
//!
//! A task of the node calls the step periodically and decides how often.

use super::Memory;
use crate::{
    partitions::{LocalReplica, Partition},
    replication::ChangeOrigin,
};
use predis_types::{TenantId, lock};

/// The result of one call of [`Memory::expire`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ExpiryOutcome {
    /// The number of expired keys that were removed.
    pub removed: usize,
    /// When the next key expires, in milliseconds of steady time, or `None` if no key will. The time is in the past if work
    /// remains.
    pub next_due_ms: Option<u64>,
}

impl ExpiryOutcome {
    /// Lowers `next_due_ms` to `due_ms`, unless it is already earlier.
    fn record_due(&mut self, due_ms: u64) {
        self.next_due_ms = Some(self.next_due_ms.map_or(due_ms, |earliest| earliest.min(due_ms)));
    }
}

impl Memory {
    /// Sets the tenants whose expired keys [`Memory::expire`] does not remove, replacing the previous set.
    pub fn pause_expiry(&self, tenants: impl Iterator<Item = TenantId>) {
        *lock(&self.expiry_paused) = tenants.collect();
    }

    /// Runs one maintenance step, locking one partition at a time:
    ///
    /// 1. Migrates keys to the new pools of tenants whose policy has changed.
    /// 2. Removes up to `limit_per_shard` expired keys per tenant and shard, earliest first. A limit of 0 skips this part.
    /// 3. Continues evicting from tenants whose budget has shrunk.
    pub fn expire(&self, limit_per_shard: usize) -> ExpiryOutcome {
        let mut outcome = ExpiryOutcome::default();
        // A due time of 0 is in the past, which asks the caller to run the next step at once.
        if self.run_migration_step() {
            outcome.record_due(0);
        }
        if limit_per_shard > 0 {
            for partition in self.partitions.all() {
                self.expire_partition(partition, limit_per_shard, &mut outcome);
            }
        }
        if self.run_background_eviction() {
            outcome.record_due(0);
        }
        outcome
    }

    /// Removes up to `limit` expired keys per tenant from a partition, if this node is its primary and it is not paused.
    fn expire_partition(&self, partition: &Partition, limit: usize, outcome: &mut ExpiryOutcome) {
        let Some(mut locked) = partition.lock_unless_busy() else { return };
        self.republish(&mut locked);
        // The shard caches a lower bound for its next expiry, so a partition with nothing due is skipped cheaply.
        let Some(first_ms) = locked.writable_primary().and_then(|replica| replica.shard.first_expiry_ms())
        else {
            return;
        };
        if first_ms >= self.partitions.now().steady.steady_ms {
            outcome.record_due(first_ms);
            return;
        }
        let rng = locked.random();
        let Some(replica) = locked.writable_primary() else { return };
        let table = self.tenants.load();
        for (tenant, due_ms) in next_expiry_by_tenant(replica) {
            let now = self.partitions.now();
            let Some(pool) = table.pool(tenant).filter(|_| !lock(&self.expiry_paused).contains(&tenant))
            else {
                continue;
            };
            if due_ms >= now.steady.steady_ms {
                outcome.record_due(due_ms);
                continue;
            }
            let mut effects = self.replication.new_effect_buffer(replica);
            let (shard, cx) = replica.shard_and_context(tenant, pool, now, rng);
            outcome.removed += shard.expire(&cx, limit, &mut effects);
            if let Some(next_ms) = shard.next_expiry_ms(tenant) {
                outcome.record_due(next_ms);
            }
            let origin = ChangeOrigin { tenant, is_quorum: table.is_quorum(tenant), at_us: now.mono_us };
            self.replication.deliver(partition.id, replica, origin, &effects);
        }
        // Recompute the cached lower bound, now that the earliest keys are gone.
        replica.shard.refresh_first_expiry();
    }
}

/// Returns the time at which each tenant's next key in `replica` expires, in milliseconds of steady time.
fn next_expiry_by_tenant(replica: &LocalReplica) -> Vec<(TenantId, u64)> {
    let shard = &replica.shard;
    shard.tenants().filter_map(|tenant| Some((tenant, shard.next_expiry_ms(tenant)?))).collect()
}
