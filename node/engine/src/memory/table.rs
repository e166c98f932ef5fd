//! The tenants of this node at one moment, and how the node's memory is divided between them.

use super::{models::Models, share::Share};
use predis_policy::{PolicyKind, Pool};
use predis_types::TenantId;
use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
};

/// All of a part, in thousandths.
pub(super) const WHOLE: u32 = 1_000;

/// No budget, as a pool writes it.
pub(super) const UNBOUNDED: u64 = u64::MAX;

#[derive(Clone)]
pub(super) struct Tenant {
    /// The eviction policy, and the fallback policy that currently replaces it, if any.
    pub(super) policy: PolicyKind,
    pub(super) stand_in: Option<PolicyKind>,
    /// By which models, if that learns.
    pub(super) models: Arc<Models>,
    /// What it has where this node is the primary.
    pub(super) pool: Arc<Pool>,
    /// What it has in copies for other primaries: only those evict from them.
    pub(super) replicas: Arc<Pool>,
    /// Whether its replies wait until what they saw is committed.
    pub(super) quorum: bool,
    /// The most that its primaries may use, in thousandths of `total_bytes`, because their replicas elsewhere are full.
    pub(super) room: u32,
    /// Its budget on this node, for primaries and replicas together.
    pub(super) total_bytes: u64,
    /// The primaries' part of that by the number of partitions.
    pub(super) fair_bytes: u64,
    /// When a write last caused an eviction, in microseconds; 0: never.
    pub(super) evicted_us: Arc<AtomicU64>,
    /// What it was promised; `None`: it shares what the node has left.
    pub(super) memory_bytes: Option<u64>,
}

impl Tenant {
    /// `None` if it has no budget.
    pub(super) fn share(&self) -> Option<Share> {
        (self.total_bytes != UNBOUNDED).then(|| Share {
            total: self.total_bytes,
            fair: self.fair_bytes,
            primaries: self.pool.used(),
            replicas: self.replicas.used(),
        })
    }

    /// Sets the primaries' limit by what is in use now.
    pub(super) fn rebalance(&self) {
        let Some(share) = self.share() else { return self.pool.set_budget(UNBOUNDED) };
        let limit = share.primary_limit(self.pool.budget(), self.policy != PolicyKind::Noeviction);
        self.pool.set_budget(limit.min(part_of(share.total, self.room, WHOLE)));
    }
}

/// The tenants at one moment.
#[derive(Clone, Default)]
pub(crate) struct Table {
    pub(super) node_bytes: Option<u64>,
    /// How many partitions this node is the primary of, and how many it has a copy of.
    pub(super) led: u32,
    pub(super) held: u32,
    pub(super) tenants: BTreeMap<TenantId, Tenant>,
}

impl Table {
    /// The tenant's pool; `None`: there is no such tenant here.
    pub(crate) fn pool(&self, tenant: TenantId) -> Option<&Arc<Pool>> {
        self.tenants.get(&tenant).map(|tenant| &tenant.pool)
    }

    /// The models that decide for a tenant, if it learns.
    pub(super) fn models(&self, tenant: TenantId) -> Option<&Arc<Models>> {
        self.tenants.get(&tenant).map(|tenant| &tenant.models)
    }

    /// The policy that the tenant has, and who stands in for it.
    pub(super) fn terms(&self, tenant: TenantId) -> Option<(PolicyKind, Option<PolicyKind>)> {
        self.tenants.get(&tenant).map(|tenant| (tenant.policy, tenant.stand_in))
    }

    /// The tenant's pool for copies of what other nodes are the primaries of.
    pub(crate) fn replicas(&self, tenant: TenantId) -> Option<&Arc<Pool>> {
        self.tenants.get(&tenant).map(|tenant| &tenant.replicas)
    }

    /// Whether the tenant's replies wait until what they saw is committed.
    pub(crate) fn is_quorum(&self, tenant: TenantId) -> bool {
        self.tenants.get(&tenant).is_some_and(|tenant| tenant.quorum)
    }

    /// How full the tenant's part for copies is, in thousandths, a hundred times too full at most.
    pub(crate) fn copies_full(&self, tenant: TenantId) -> u32 {
        let Some(share) = self.share(tenant) else { return 0 };
        let full = u128::from(share.replicas) * 1_000 / u128::from(share.replica_limit().max(1));
        u32::try_from(full).unwrap_or(u32::MAX).min(100_000)
    }

    /// How the tenant's budget is used; `None` if it has none.
    pub(super) fn share(&self, tenant: TenantId) -> Option<Share> {
        self.tenants.get(&tenant)?.share()
    }

    /// When a write of the tenant last caused an eviction, in microseconds; 0: never.
    pub(super) fn evicted_us(&self, tenant: TenantId) -> u64 {
        self.tenants.get(&tenant).map_or(0, |tenant| tenant.evicted_us.load(Relaxed))
    }

    /// Notes that a write of the tenant causes an eviction now.
    pub(super) fn note_eviction(&self, tenant: TenantId, now_us: u64) {
        // Most writes to a full cache come here, so the word is written only once a second.
        if let Some(Tenant { evicted_us, .. }) = self.tenants.get(&tenant)
            && evicted_us.load(Relaxed) / 1_000_000 <= now_us / 1_000_000
        {
            evicted_us.store((now_us / 1_000_000 + 1) * 1_000_000, Relaxed);
        }
    }

    /// The tenant's budget and what it uses of it; `None`: there is no such tenant here.
    pub(crate) fn budget(&self, tenant: TenantId) -> Option<Budget> {
        let tenant @ Tenant { policy, pool, replicas, .. } = self.tenants.get(&tenant)?;
        let bound = |bytes: u64| Some(bytes).filter(|bytes| *bytes != UNBOUNDED);
        Some(Budget {
            policy: *policy,
            limit_bytes: bound(pool.budget()),
            used_bytes: pool.used(),
            replica_bytes: replicas.used(),
            replica_limit_bytes: tenant.share().map(Share::replica_limit),
        })
    }

    /// All tenants, ascending.
    pub(crate) fn ids(&self) -> impl Iterator<Item = TenantId> + '_ {
        self.tenants.keys().copied()
    }

    /// What the node's shards may take.
    pub(crate) fn node_bytes(&self) -> Option<u64> {
        self.node_bytes
    }

    /// Gives every tenant its budget. The node's bound holds whatever tenants were promised: promises that exceed it
    /// together are cut in proportion, and tenants without one of their own have equal parts of what is left.
    pub(super) fn share_out(&mut self) {
        let promised: u128 = self.tenants.values().filter_map(|t| t.memory_bytes).map(u128::from).sum();
        let sharing = self.tenants.values().filter(|tenant| tenant.memory_bytes.is_none()).count() as u64;
        let (led, held) = (self.led, self.held);
        for tenant in self.tenants.values_mut() {
            let budget = match (self.node_bytes, tenant.memory_bytes) {
                (None, own) => own.unwrap_or(UNBOUNDED),
                (Some(node_bytes), None) => {
                    let left = u128::from(node_bytes).saturating_sub(promised);
                    u64::try_from(left).unwrap_or(node_bytes).checked_div(sharing).unwrap_or(0)
                }
                (Some(node_bytes), Some(bytes)) if promised <= u128::from(node_bytes) => bytes,
                (Some(node_bytes), Some(bytes)) => {
                    let cut = u128::from(bytes) * u128::from(node_bytes) / promised;
                    u64::try_from(cut).unwrap_or(bytes)
                }
            };
            tenant.total_bytes = budget;
            tenant.fair_bytes = if led == held { budget } else { part_of(budget, led, held) };
        }
    }
}

/// So much of a budget as `some` are of `all`.
fn part_of(budget: u64, some: u32, all: u32) -> u64 {
    let part = u128::from(budget) * u128::from(some) / u128::from(all.max(1));
    u64::try_from(part).unwrap_or(budget).min(budget)
}

/// A tenant's budget and what it uses of it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Budget {
    /// The policy that it has, whoever stands in for that.
    pub policy: PolicyKind,
    /// The most its keys may take on this node, in bytes; `None`: no bound.
    pub limit_bytes: Option<u64>,
    /// What they take now, in bytes.
    pub used_bytes: u64,
    /// What copies for other primaries take, in bytes; not within the limit, which is smaller for it.
    pub replica_bytes: u64,
    /// What they should take at most; `None`: no bound.
    pub replica_limit_bytes: Option<u64>,
}
