//! The registry of this node's tenants, each with its budget, eviction policy and pools.
//!
//! Readers load an immutable table without locking. Writers take turns, and publish a modified copy of the table. The
//! registry never touches partitions or keys.

use super::{
    models::Models,
    table::{FULL_PERMILLE, PartitionCounts, Tenant, TenantTable, UNLIMITED},
};
use arc_swap::{ArcSwap, Guard};
use predis_model::comparison::Objective;
use predis_policy::{LfuSettings, PolicyKind, Pool};
use predis_types::{TenantId, lock};
use std::sync::{
    Arc, Mutex, MutexGuard,
    atomic::{
        AtomicU64,
        Ordering::{Acquire, Relaxed, Release},
    },
};

/// The result of [`TenantRegistry::upsert`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum TenantChange {
    /// The tenant already had these settings.
    Unchanged,
    /// The tenant's budget or quorum setting changed. Other tenants' budgets may have changed as a result.
    Settings,
    /// The tenant is new or has a new policy, so it has new pools to which every partition must migrate its keys.
    NewPools,
}

/// The input from which the next cap on a tenant's primaries is computed. Both values are thousandths of the tenant's
/// budget.
#[derive(Clone, Copy)]
pub(super) struct PrimaryUsage {
    /// The current cap.
    pub(super) cap: u32,
    /// The most memory that the primaries have recently used, which can exceed the budget.
    pub(super) peak: u32,
}

/// The tenants of this node.
pub(crate) struct TenantRegistry {
    partition_count: usize,
    /// The settings that all pools of the node share.
    pub(super) lfu_settings: Arc<LfuSettings>,
    table: ArcSwap<TenantTable>,
    /// The number of times that the table has been replaced.
    version: AtomicU64,
    /// Serializes writers; see [`TenantRegistry::lock_for_update`].
    update_lock: Mutex<()>,
    /// Held while limits are computed and while keys move between pools, because the pools' totals are unreliable during a
    /// move.
    rebalance_lock: Mutex<()>,
}

impl TenantRegistry {
    /// Creates a registry without tenants. `node_bytes` is the node's memory limit, where `None` means unlimited.
    pub(super) fn new(partition_count: usize, node_bytes: Option<u64>) -> TenantRegistry {
        let table = TenantTable { node_bytes, ..TenantTable::default() };
        TenantRegistry {
            partition_count,
            lfu_settings: Arc::default(),
            table: ArcSwap::from_pointee(table),
            version: AtomicU64::new(0),
            update_lock: Mutex::new(()),
            rebalance_lock: Mutex::new(()),
        }
    }

    /// Returns the current table.
    pub(crate) fn load(&self) -> Guard<Arc<TenantTable>> {
        self.table.load()
    }

    /// Returns a counter that increases with every change. A caller that reads the version before loading the table may keep
    /// using that table until the version changes.
    pub(crate) fn version(&self) -> u64 {
        self.version.load(Acquire)
    }

    /// Reloads `table` and updates `version` if the tenants have changed since `version` was read.
    #[inline]
    pub(crate) fn refresh(&self, version: &mut u64, table: &mut Guard<Arc<TenantTable>>) {
        let current = self.version();
        if *version != current {
            *version = current;
            *table = self.load();
        }
    }

    /// Recomputes the limits of the primary pools, and makes `table` the current table.
    fn publish(&self, table: TenantTable) {
        let _rebalance_guard = lock(&self.rebalance_lock);
        table.tenants.values().for_each(Tenant::rebalance);
        self.table.store(Arc::new(table));
        self.version.fetch_add(1, Release);
    }

    /// Recomputes the limits of the primary pools from the current usage. Does nothing if another thread is already doing so
    /// or is moving keys between pools.
    pub(super) fn rebalance(&self) {
        if let Ok(_rebalance_guard) = self.rebalance_lock.try_lock() {
            self.load().tenants.values().for_each(Tenant::rebalance);
        }
    }

    /// Runs `move_keys`, which moves a partition's keys between pools, while no limits are being computed.
    ///
    /// `promoted_bytes` is the memory that each tenant's primary pool gains. The pools' limits are raised by that much
    /// first, so that a concurrent write does not evict because of keys that were on this node all along.
    pub(super) fn transfer<T>(
        &self,
        promoted_bytes: &[(TenantId, u64)],
        move_keys: impl FnOnce(&TenantTable) -> T,
    ) -> T {
        let _rebalance_guard = lock(&self.rebalance_lock);
        let table = self.load();
        for (id, bytes) in promoted_bytes {
            if let Some(tenant) = table.tenants.get(id) {
                tenant.keep_overdraft();
                tenant.allow_promoted(*bytes);
            }
        }
        move_keys(&table)
    }

    /// Locks out other writers. Hold the guard while changing the registry, and until the change has reached the partitions.
    pub(super) fn lock_for_update(&self) -> MutexGuard<'_, ()> {
        lock(&self.update_lock)
    }

    /// Adds a tenant or updates its settings, and recomputes all budgets.
    pub(super) fn upsert(
        &self,
        id: TenantId,
        policy: PolicyKind,
        memory_bytes: Option<u64>,
        quorum: bool,
    ) -> TenantChange {
        let is_unchanged = |tenant: &Tenant| {
            tenant.policy == policy && tenant.memory_bytes == memory_bytes && tenant.quorum == quorum
        };
        if self.load().tenants.get(&id).is_some_and(is_unchanged) {
            return TenantChange::Unchanged;
        }
        let mut table = TenantTable::clone(&self.load());
        let previous = table.tenants.get(&id);
        // The pools and the fallback policy carry over only if the policy stays the same.
        let same_policy = previous.filter(|tenant| tenant.policy == policy);
        let change = if same_policy.is_some() { TenantChange::Settings } else { TenantChange::NewPools };
        let TenantPools { primary, replica } = same_policy.map_or_else(
            || self.new_pools(policy, previous),
            |tenant| TenantPools {
                primary: tenant.primary_pool.clone(),
                replica: tenant.replica_pool.clone(),
            },
        );
        let tenant = Tenant {
            policy,
            fallback: same_policy.and_then(|tenant| tenant.fallback),
            models: previous.map(|tenant| tenant.models.clone()).unwrap_or_default(),
            objective: previous.map_or(Objective::OriginTime, |tenant| tenant.objective),
            primary_pool: primary,
            replica_pool: replica,
            quorum,
            primary_cap: previous
                .map_or_else(|| Arc::new(FULL_PERMILLE.into()), |tenant| tenant.primary_cap.clone()),
            primary_peak: previous.map(|tenant| tenant.primary_peak.clone()).unwrap_or_default(),
            kept_overdraft: Arc::default(),
            // `assign_budgets` computes these two below.
            total_bytes: 0,
            fair_bytes: 0,
            last_eviction_us: previous.map(|tenant| tenant.last_eviction_us.clone()).unwrap_or_default(),
            memory_bytes,
        };
        if change == TenantChange::NewPools {
            Models::default().transition_to(&tenant.models, &tenant.primary_pool);
        }
        table.tenants.insert(id, tenant);
        table.assign_budgets();
        self.publish(table);
        change
    }

    /// Creates empty pools for a policy. Their usage includes the keys in the `previous` pools until those keys have
    /// migrated.
    fn new_pools(&self, policy: PolicyKind, previous: Option<&Tenant>) -> TenantPools {
        let old_primary = previous.map(|tenant| Arc::downgrade(&tenant.primary_pool)).unwrap_or_default();
        let old_replica = previous.map(|tenant| Arc::downgrade(&tenant.replica_pool)).unwrap_or_default();
        let limit = previous.map_or(0, |tenant| tenant.primary_pool.budget());
        let primary = Pool::new(policy, self.partition_count, limit)
            .with_lfu_settings(self.lfu_settings.clone())
            .replacing(old_primary);
        let replica = primary.for_replicas().replacing(old_replica);
        TenantPools { primary: Arc::new(primary), replica: Arc::new(replica) }
    }

    /// Sets the fallback policy of a tenant whose policy is `learned`; `None` clears it. Returns true if it changed, in
    /// which case the tenant has new pools.
    pub(super) fn set_fallback(&self, id: TenantId, fallback: Option<PolicyKind>) -> bool {
        let mut table = TenantTable::clone(&self.load());
        let Some(tenant) = table
            .tenants
            .get_mut(&id)
            .filter(|tenant| tenant.policy == PolicyKind::Learned && tenant.fallback != fallback)
        else {
            return false;
        };
        tenant.fallback = fallback;
        let pools = self.new_pools(fallback.unwrap_or(tenant.policy), Some(tenant));
        tenant.primary_pool = pools.primary;
        tenant.replica_pool = pools.replica;
        Models::default().transition_to(&tenant.models, &tenant.primary_pool);
        table.assign_budgets();
        self.publish(table);
        true
    }

    /// Sets a tenant's models. The call is cheap if they are unchanged.
    pub(super) fn set_models(&self, id: TenantId, models: Models) {
        if self.load().models(id).is_none_or(|current| **current == models) {
            return;
        }
        let mut table = TenantTable::clone(&self.load());
        let Some(tenant) = table.tenants.get_mut(&id) else { return };
        tenant.models.transition_to(&models, &tenant.primary_pool);
        tenant.models = Arc::new(models);
        self.publish(table);
    }

    /// Sets a tenant's objective. The call is cheap if it is unchanged.
    pub(super) fn set_objective(&self, id: TenantId, objective: Objective) {
        if self.load().tenants.get(&id).is_some_and(|tenant| tenant.objective != objective) {
            let mut table = TenantTable::clone(&self.load());
            table.tenants.entry(id).and_modify(|tenant| tenant.objective = objective);
            self.publish(table);
        }
    }

    /// Removes a tenant and recomputes the budgets of the others. Returns true if the tenant existed.
    pub(super) fn remove(&self, id: TenantId) -> bool {
        let mut table = TenantTable::clone(&self.load());
        let existed = table.tenants.remove(&id).is_some();
        table.assign_budgets();
        self.publish(table);
        existed
    }

    /// Records how many partitions this node stores, and recomputes the budgets. Returns true if the counts changed.
    pub(super) fn set_partition_counts(&self, counts: PartitionCounts) -> bool {
        let mut table = TenantTable::clone(&self.load());
        let changed = table.partition_counts != counts;
        if changed {
            table.tenants.values().for_each(Tenant::keep_overdraft);
            table.partition_counts = counts;
            table.assign_budgets();
            self.publish(table);
        }
        changed
    }

    /// Sets the cap on each tenant's primaries to the result of `next_cap`, in thousandths of the tenant's budget. Tenants
    /// with an unlimited budget are skipped.
    pub(super) fn update_primary_caps(&self, next_cap: impl Fn(TenantId, PrimaryUsage) -> u32) {
        let _rebalance_guard = lock(&self.rebalance_lock);
        for (id, tenant) in self.load().tenants.iter().filter(|(_, tenant)| tenant.total_bytes != UNLIMITED) {
            let cap = tenant.primary_cap.load(Relaxed);
            let peak = tenant.permille_of_budget(tenant.sample_primary_peak());
            let next = next_cap(*id, PrimaryUsage { cap, peak });
            if next != cap {
                tenant.primary_cap.store(next, Relaxed);
                tenant.rebalance();
            }
        }
    }

    /// Sets the node's memory limit, where `None` means unlimited, and recomputes all budgets.
    pub(super) fn set_node_bytes(&self, node_bytes: Option<u64>) {
        let mut table = TenantTable::clone(&self.load());
        table.node_bytes = node_bytes;
        table.assign_budgets();
        self.publish(table);
    }
}

/// The two pools of a tenant.
struct TenantPools {
    primary: Arc<Pool>,
    replica: Arc<Pool>,
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the limits of the primary pools, ordered by tenant.
    fn budgets(registry: &TenantRegistry) -> Vec<u64> {
        registry.load().tenants.values().map(|tenant| tenant.primary_pool.budget()).collect()
    }

    #[test]
    fn a_promotion_keeps_the_overdraft_and_raises_the_cap() {
        let id = TenantId(0);
        let registry = TenantRegistry::new(4, Some(1_000));
        registry.upsert(id, PolicyKind::Lru, None, false);
        registry.set_partition_counts(PartitionCounts { primaries: 2, total: 4 });
        registry.update_primary_caps(|_, _| 500);
        registry.transfer(&[(id, 300)], |table| {
            table.pool(id).unwrap().hold(790);
            table.replica_pool(id).unwrap().hold(220);
        });
        registry.set_partition_counts(PartitionCounts { primaries: 3, total: 4 });
        assert_eq!(budgets(&registry), [790]);
        registry.set_node_bytes(Some(999));
        assert_eq!(budgets(&registry), [779], "a new budget ends the overdraft");
    }

    #[test]
    fn budgets_never_exceed_the_node_limit() {
        let registry = TenantRegistry::new(4, Some(1_000));
        let add = |id: u32, bytes| registry.upsert(TenantId(id), PolicyKind::Lru, bytes, false);
        add(0, None);
        assert_eq!(budgets(&registry), [1_000]);
        add(1, None);
        add(2, Some(400));
        assert_eq!(budgets(&registry), [300, 300, 400]);
        // The configured budgets exceed the limit, so they are scaled down and nothing is left for the other tenants.
        add(3, Some(1_600));
        assert_eq!(budgets(&registry), [0, 0, 200, 800]);
        registry.remove(TenantId(3));
        registry.set_node_bytes(Some(2_000));
        assert_eq!(budgets(&registry), [800, 800, 400]);
        // Three of the four partitions are replicas. They reduce the primaries' limit only by the bytes that they use.
        let one_primary = PartitionCounts { primaries: 1, total: 4 };
        assert!(registry.set_partition_counts(one_primary));
        assert!(!registry.set_partition_counts(one_primary));
        assert_eq!(budgets(&registry), [800, 800, 400]);
        registry.load().replica_pool(TenantId(1)).unwrap().hold(500);
        registry.rebalance();
        assert_eq!(budgets(&registry), [800, 300, 400]);
        registry.set_partition_counts(PartitionCounts { primaries: 4, total: 4 });
        registry.set_node_bytes(None);
        assert_eq!(budgets(&registry), [UNLIMITED, UNLIMITED, 400]);
    }
}
