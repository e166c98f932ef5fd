//! The background maintenance step. It removes expired keys that no client accesses, evicts after budgets have shrunk, and
//! migrates keys after policies have changed.
//!
//! A task of the node runs a *cycle* of such steps periodically, and decides how often. All work is bounded by counts and never
//! by elapsed time, so that the simulator stays deterministic.

use super::Memory;
use crate::{
    partitions::{LocalReplica, LockedPartition, Partition},
    replication::ChangeOrigin,
};
use predis_types::{TenantId, lock};

/// The number of keys that a step removes from each partition while many partitions have expired keys, or none is known to.
const MIN_KEYS_PER_PARTITION: usize = 20;

/// The most keys that a step removes from one partition, which bounds the time for which the partition is locked.
const MAX_KEYS_PER_PARTITION: usize = 256;

/// The number of keys that a step divides among the partitions that are behind.
const KEYS_PER_STEP: usize = 1_024;

/// A cycle starts no further step once it has removed this many keys, which leaves most of the thread's time to clients.
const KEYS_PER_CYCLE: usize = 2_048;

/// The most steps in one cycle. A step can be behind without removing keys: it may have removed hash fields, or found that
/// expiry times were extended.
const STEPS_PER_CYCLE: usize = 9;

/// The result of [`Memory::expire`] or [`Memory::run_expiry_cycle`].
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

/// The result of one step.
#[derive(Default)]
struct StepOutcome {
    expiry: ExpiryOutcome,
    /// The number of keyspaces that still have expired keys or fields, because the step reached its limit there.
    keyspaces_behind: usize,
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
        self.run_step(limit_per_shard).expiry
    }

    /// Runs steps like [`Memory::expire`] until no expired key is left or the cycle's limits are reached, and yields to other
    /// tasks in between. The fewer partitions are behind, the more keys a step removes from each, so keys expire about as
    /// fast in one partition as in many.
    pub async fn run_expiry_cycle(&self) -> ExpiryOutcome {
        let mut cycle = ExpiryOutcome::default();
        let mut limit_per_shard = MIN_KEYS_PER_PARTITION;
        for _ in 0..STEPS_PER_CYCLE {
            // Without a lease, another node may own the keys, and this node's time may differ from the cluster's.
            let step = self.run_step(if self.partitions.lease.is_valid() { limit_per_shard } else { 0 });
            cycle = ExpiryOutcome { removed: cycle.removed + step.expiry.removed, ..step.expiry };
            if step.keyspaces_behind == 0 || cycle.removed >= KEYS_PER_CYCLE {
                break;
            }
            limit_per_shard =
                (KEYS_PER_STEP / step.keyspaces_behind).clamp(MIN_KEYS_PER_PARTITION, MAX_KEYS_PER_PARTITION);
            tokio::task::yield_now().await;
        }
        cycle
    }

    fn run_step(&self, limit_per_shard: usize) -> StepOutcome {
        let mut outcome = StepOutcome::default();
        // A due time of 0 is in the past, which asks the caller to run the next step at once.
        if self.run_migration_step() {
            outcome.expiry.record_due(0);
        }
        if limit_per_shard > 0 {
            for partition in self.partitions.all() {
                self.expire_partition(partition, limit_per_shard, &mut outcome);
            }
        }
        if self.run_background_eviction() {
            outcome.expiry.record_due(0);
        }
        outcome
    }

    /// Removes up to `limit` expired keys per tenant from a partition, if this node is its primary and it is not paused.
    fn expire_partition(&self, partition: &Partition, limit: usize, step: &mut StepOutcome) {
        let outcome = &mut step.expiry;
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
        let LockedPartition { replica: Some(replica), locks, waiters, .. } = &mut *locked else { return };
        let table = self.tenants.load();
        for (tenant, due_ms) in next_expiry_by_tenant(replica) {
            let now = self.partitions.now();
            let is_paused =
                lock(&self.expiry_paused).contains(&tenant) || self.partitions.tuning.follows_redis(tenant);
            let Some(pool) = table.pool(tenant).filter(|_| !is_paused) else { continue };
            if due_ms >= now.steady.steady_ms {
                outcome.record_due(due_ms);
                continue;
            }
            let mut effects = self.replication.new_effect_buffer(replica);
            let (shard, cx) = replica.shard_and_context(tenant, pool, now, rng);
            let is_locked = |key: &[u8]| locks.protects(tenant, key, now.mono_us);
            let expired = shard.expire(&cx, limit, &is_locked, &mut effects);
            outcome.removed += expired.len();
            expired.iter().for_each(|key| waiters.clear_readers_of_removed(tenant, key));
            if let Some(next_ms) = shard.next_expiry_ms(tenant) {
                outcome.record_due(next_ms);
                step.keyspaces_behind += usize::from(next_ms < now.steady.steady_ms);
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
