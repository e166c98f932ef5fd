//! A snapshot of this node's tenants, and the rule that divides the node's memory between them.

use super::{budget_split::BudgetSplit, models::Models};
use predis_model::comparison::Objective;
use predis_policy::{PolicyKind, Pool};
use predis_types::TenantId;
use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicU32, AtomicU64, Ordering::Relaxed},
    },
};

/// 100 %, in thousandths.
pub(super) const FULL_PERMILLE: u32 = 1_000;

/// The highest usage that is reported, in thousandths of a limit.
pub(super) const MAX_PERMILLE: u32 = 100_000;

/// The budget of a pool that has no limit.
pub(super) const UNLIMITED: u64 = u64::MAX;

/// The settings and pools of one tenant on this node.
#[derive(Clone)]
pub(super) struct Tenant {
    /// The configured eviction policy.
    pub(super) policy: PolicyKind,
    /// The fallback policy that currently replaces the `learned` policy, if any.
    pub(super) fallback: Option<PolicyKind>,
    /// The models that the `learned` policy uses.
    pub(super) models: Arc<Models>,
    /// What the `learned` policy optimizes.
    pub(super) objective: Objective,
    /// The pool for the tenant's keys in partitions of which this node is the primary.
    pub(super) primary_pool: Arc<Pool>,
    /// The pool for the tenant's keys in all other partitions. Only their primaries decide to evict those keys.
    pub(super) replica_pool: Arc<Pool>,
    /// Whether the tenant's replies wait until every write that they observed is committed.
    pub(super) quorum: bool,
    /// The most that the primaries may use, in thousandths of `total_bytes`. It is lowered while their replicas on other
    /// nodes are short of memory.
    pub(super) primary_cap: Arc<AtomicU32>,
    /// The highest usage of the primaries that has recently been sampled, in bytes. Each adjustment of the cap halves it.
    pub(super) primary_peak: Arc<AtomicU64>,
    /// The overdraft that was in use when partitions last changed roles. It counts as budget until a write causes an eviction,
    /// so that a failover or a drain evicts nothing.
    pub(super) kept_overdraft: Arc<AtomicU64>,
    /// The tenant's budget on this node, for primaries and replicas together.
    pub(super) total_bytes: u64,
    /// The primaries' fair share of `total_bytes`, in proportion to the number of partitions.
    pub(super) fair_bytes: u64,
    /// When a write last caused an eviction, in microseconds rounded up to the next second, or 0 if none has.
    pub(super) last_eviction_us: Arc<AtomicU64>,
    /// The configured budget, or `None` if the tenant shares the node's remaining memory.
    pub(super) memory_bytes: Option<u64>,
}

impl Tenant {
    /// Returns how the tenant's budget is currently used, or `None` if the budget is unlimited.
    pub(super) fn budget_split(&self) -> Option<BudgetSplit> {
        (self.total_bytes != UNLIMITED).then(|| BudgetSplit {
            total: self.total_bytes,
            fair: self.fair_bytes,
            primaries: self.primary_pool.used(),
            replicas: self.replica_pool.used(),
        })
    }

    /// Like [`Tenant::budget_split`], but the budget includes as much of the kept overdraft as is still in use.
    fn enforced_split(&self) -> Option<BudgetSplit> {
        let split = self.budget_split()?;
        let kept = self.kept_overdraft.load(Relaxed).min(split.overdraft_in_use());
        Some(BudgetSplit { total: split.total + kept, ..split })
    }

    /// Keeps the overdraft that is in use. Call it before partitions change roles.
    pub(super) fn keep_overdraft(&self) {
        let split = self.budget_split().filter(|_| self.policy != PolicyKind::Noeviction);
        self.kept_overdraft.store(split.map_or(0, BudgetSplit::overdraft_in_use), Relaxed);
    }

    /// Raises the primaries' limit and cap by the size of a replica that becomes a primary.
    pub(super) fn allow_promoted(&self, bytes: u64) {
        self.primary_pool.set_budget(self.primary_pool.budget().saturating_add(bytes));
        let cap = self.primary_cap.load(Relaxed) + self.permille_of_budget(bytes);
        self.primary_cap.store(cap.min(FULL_PERMILLE), Relaxed);
    }

    /// Samples the usage of the primaries, and returns their recent peak in bytes.
    pub(super) fn sample_primary_peak(&self) -> u64 {
        let used = self.primary_pool.used();
        self.primary_peak.fetch_max(used, Relaxed).max(used)
    }

    /// Halves the recent peak, so that it follows a usage that has fallen.
    pub(super) fn decay_primary_peak(&self) {
        self.primary_peak.update(Relaxed, Relaxed, |peak| peak / 2);
    }

    /// Returns `bytes` in thousandths of the tenant's budget, rounded up.
    pub(super) fn permille_of_budget(&self, bytes: u64) -> u32 {
        (u128::from(bytes) * 1_000).div_ceil(u128::from(self.total_bytes.max(1))).min(MAX_PERMILLE.into())
            as u32
    }

    /// Recomputes the limit of the primary pool from the current usage and the cap.
    pub(super) fn rebalance(&self) {
        let Some(split) = self.enforced_split() else { return self.primary_pool.set_budget(UNLIMITED) };
        let limit = split.primary_limit(self.primary_pool.budget(), self.policy != PolicyKind::Noeviction);
        let cap_bytes = fraction_of(split.total, self.primary_cap.load(Relaxed), FULL_PERMILLE);
        self.primary_pool.set_budget(limit.min(cap_bytes));
    }
}

/// The number of partitions that this node stores.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct PartitionCounts {
    /// The partitions of which this node is the primary.
    pub(crate) primaries: u32,
    /// All partitions that this node stores, as the primary or as a replica.
    pub(crate) total: u32,
}

/// A snapshot of this node's tenants. Successive snapshots share the pools, so memory usage is always current.
#[derive(Clone, Default)]
pub(crate) struct TenantTable {
    /// The memory limit for all shards together, in bytes, or `None` if there is no limit.
    pub(super) node_bytes: Option<u64>,
    pub(super) partition_counts: PartitionCounts,
    pub(super) tenants: BTreeMap<TenantId, Tenant>,
}

impl TenantTable {
    /// Returns the tenant's primary pool, or `None` if the tenant does not exist.
    #[inline]
    pub(crate) fn pool(&self, tenant: TenantId) -> Option<&Arc<Pool>> {
        self.tenants.get(&tenant).map(|tenant| &tenant.primary_pool)
    }

    /// Returns the tenant's replica pool, or `None` if the tenant does not exist.
    pub(super) fn replica_pool(&self, tenant: TenantId) -> Option<&Arc<Pool>> {
        self.tenants.get(&tenant).map(|tenant| &tenant.replica_pool)
    }

    /// Returns the models that the tenant uses if its policy is `learned`, or `None` if the tenant does not exist.
    pub(super) fn models(&self, tenant: TenantId) -> Option<&Arc<Models>> {
        self.tenants.get(&tenant).map(|tenant| &tenant.models)
    }

    /// Returns true if the tenant's replies wait until every write that they observed is committed.
    pub(crate) fn is_quorum(&self, tenant: TenantId) -> bool {
        self.tenants.get(&tenant).is_some_and(|tenant| tenant.quorum)
    }

    /// Returns true if the tenant exists and its policy allows eviction.
    pub(super) fn can_evict(&self, tenant: TenantId) -> bool {
        self.tenants.get(&tenant).is_some_and(|tenant| tenant.policy != PolicyKind::Noeviction)
    }

    /// Returns the memory that the tenant's replicas use, in thousandths of their limit and capped at 100 times the limit.
    /// Returns 0 if the budget is unlimited.
    pub(super) fn replica_utilization(&self, tenant: TenantId) -> u32 {
        let Some(split) = self.tenants.get(&tenant).and_then(Tenant::enforced_split) else { return 0 };
        let utilization = u128::from(split.replicas) * 1_000 / u128::from(split.replica_limit().max(1));
        u32::try_from(utilization).unwrap_or(u32::MAX).min(MAX_PERMILLE)
    }

    /// Returns how the tenant's budget is currently used, or `None` if the budget is unlimited or the tenant does not exist.
    pub(super) fn budget_split(&self, tenant: TenantId) -> Option<BudgetSplit> {
        self.tenants.get(&tenant)?.budget_split()
    }

    /// Returns the memory that the keys of all tenants use.
    pub(super) fn used_bytes(&self) -> u64 {
        self.tenants.values().map(|tenant| tenant.primary_pool.used() + tenant.replica_pool.used()).sum()
    }

    /// Returns when one of the tenant's writes last caused an eviction, in microseconds, or 0 if none has.
    pub(super) fn last_eviction_us(&self, tenant: TenantId) -> u64 {
        self.tenants.get(&tenant).map_or(0, |tenant| tenant.last_eviction_us.load(Relaxed))
    }

    /// Records that one of the tenant's writes is causing an eviction, unless the policy has no key to evict.
    pub(super) fn record_eviction(&self, tenant: TenantId, now_us: u64) {
        // Most writes to a full cache reach this point. Rounding the time up to the next second means that the shared atomic
        // is written only once a second.
        if let Some(Tenant { last_eviction_us, primary_pool, kept_overdraft, .. }) = self.tenants.get(&tenant)
            && last_eviction_us.load(Relaxed) / 1_000_000 <= now_us / 1_000_000
            && primary_pool.has_victims()
        {
            last_eviction_us.store((now_us / 1_000_000 + 1) * 1_000_000, Relaxed);
            kept_overdraft.store(0, Relaxed);
        }
    }

    /// Returns the tenant's policy, limits and memory usage, or `None` if the tenant does not exist.
    pub(super) fn budget(&self, tenant: TenantId) -> Option<Budget> {
        let tenant = self.tenants.get(&tenant)?;
        Some(Budget {
            policy: tenant.policy,
            total_bytes: Some(tenant.total_bytes).filter(|bytes| *bytes != UNLIMITED),
            limit_bytes: Some(tenant.primary_pool.budget()).filter(|bytes| *bytes != UNLIMITED),
            used_bytes: tenant.primary_pool.used(),
            replica_bytes: tenant.replica_pool.used(),
            replica_limit_bytes: tenant.budget_split().map(BudgetSplit::replica_limit),
        })
    }

    /// Returns the IDs of all tenants, in ascending order.
    pub(super) fn ids(&self) -> impl Iterator<Item = TenantId> + '_ {
        self.tenants.keys().copied()
    }

    /// Computes every tenant's budget. The node's limit always holds: if the configured budgets exceed it in total, they are
    /// scaled down proportionally. Tenants without a configured budget get equal shares of the remainder.
    pub(super) fn assign_budgets(&mut self) {
        let configured_total: u128 =
            self.tenants.values().filter_map(|tenant| tenant.memory_bytes).map(u128::from).sum();
        let sharing_tenants =
            self.tenants.values().filter(|tenant| tenant.memory_bytes.is_none()).count() as u64;
        let PartitionCounts { primaries, total } = self.partition_counts;
        for tenant in self.tenants.values_mut() {
            let budget = match (self.node_bytes, tenant.memory_bytes) {
                (None, configured) => configured.unwrap_or(UNLIMITED),
                (Some(node_bytes), None) => {
                    let remainder = u128::from(node_bytes).saturating_sub(configured_total);
                    u64::try_from(remainder).unwrap_or(node_bytes).checked_div(sharing_tenants).unwrap_or(0)
                }
                (Some(node_bytes), Some(bytes)) if configured_total <= u128::from(node_bytes) => bytes,
                (Some(node_bytes), Some(bytes)) => {
                    let scaled = u128::from(bytes) * u128::from(node_bytes) / configured_total;
                    u64::try_from(scaled).unwrap_or(bytes)
                }
            };
            if budget != tenant.total_bytes {
                tenant.kept_overdraft.store(0, Relaxed);
            }
            tenant.total_bytes = budget;
            tenant.fair_bytes =
                if primaries == total { budget } else { fraction_of(budget, primaries, total) };
        }
    }
}

/// Returns `budget * numerator / denominator`, but no more than `budget`.
fn fraction_of(budget: u64, numerator: u32, denominator: u32) -> u64 {
    let fraction = u128::from(budget) * u128::from(numerator) / u128::from(denominator.max(1));
    u64::try_from(fraction).unwrap_or(budget).min(budget)
}

/// A tenant's eviction policy, memory limits and memory usage on this node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Budget {
    /// The configured eviction policy, even while a fallback policy replaces it.
    pub policy: PolicyKind,
    /// The tenant's share of the node's memory, for primaries and replicas together, in bytes, or `None` if there is no limit.
    pub total_bytes: Option<u64>,
    /// The most memory that the tenant's keys in this node's primaries may use, in bytes, or `None` if there is no limit.
    pub limit_bytes: Option<u64>,
    /// The memory that the tenant's keys in this node's primaries use, in bytes.
    pub used_bytes: u64,
    /// The memory that the tenant's keys in this node's replicas use, in bytes. It is not part of `used_bytes`, but it
    /// reduces `limit_bytes`.
    pub replica_bytes: u64,
    /// The target maximum for `replica_bytes`, or `None` if there is no limit.
    pub replica_limit_bytes: Option<u64>,
}
