//! Which tenants there are on this node, each with its budget and policy: a pool over all partitions.
//!
//! Read without a lock; changed by one caller at a time. Does not know partitions or keys.

use super::models::Models;
use arc_swap::{ArcSwap, Guard};
use predis_policy::{PolicyKind, Pool};
use predis_types::{TenantId, lock};
use std::{
    collections::BTreeMap,
    sync::{
        Arc, Mutex, MutexGuard,
        atomic::{
            AtomicU64,
            Ordering::{Acquire, Release},
        },
    },
};

/// All of a part, in thousandths.
pub(super) const WHOLE: u32 = 1_000;

/// No budget, as a pool writes it.
const UNBOUNDED: u64 = u64::MAX;

#[derive(Clone)]
struct Tenant {
    /// How victims are to be chosen, and who does it in place of that, if somebody does.
    policy: PolicyKind,
    stand_in: Option<PolicyKind>,
    /// By which models, if that learns.
    models: Arc<Models>,
    /// What it has where this node is the primary.
    pool: Arc<Pool>,
    /// What it has in copies for other primaries: only those evict from them.
    replicas: Arc<Pool>,
    /// Whether its replies wait until what they saw is committed.
    quorum: bool,
    /// How much of the part for primaries it may use, in thousandths: as much as there is room for copies elsewhere.
    room: u32,
    /// What copies for other primaries may take here.
    copies_bytes: u64,
    /// What it was promised; `None`: it shares what the node has left.
    memory_bytes: Option<u64>,
}

/// The tenants at one moment.
#[derive(Clone, Default)]
pub(in crate::shards) struct Table {
    node_bytes: Option<u64>,
    /// How many partitions this node is the primary of, and how many it has a copy of.
    led: u32,
    held: u32,
    tenants: BTreeMap<TenantId, Tenant>,
}

impl Table {
    /// The tenant's pool; `None`: there is no such tenant here.
    pub(in crate::shards) fn pool(&self, tenant: TenantId) -> Option<&Arc<Pool>> {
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
    pub(in crate::shards) fn replicas(&self, tenant: TenantId) -> Option<&Arc<Pool>> {
        self.tenants.get(&tenant).map(|tenant| &tenant.replicas)
    }

    /// Whether the tenant's replies wait until what they saw is committed.
    pub(in crate::shards) fn is_quorum(&self, tenant: TenantId) -> bool {
        self.tenants.get(&tenant).is_some_and(|tenant| tenant.quorum)
    }

    /// How full the tenant's part for copies is, in thousandths, a hundred times too full at most.
    pub(in crate::shards) fn copies_full(&self, tenant: TenantId) -> u32 {
        let Some(tenant) = self.tenants.get(&tenant).filter(|tenant| tenant.copies_bytes != UNBOUNDED) else {
            return 0;
        };
        let full = u128::from(tenant.replicas.used()) * 1_000 / u128::from(tenant.copies_bytes.max(1));
        u32::try_from(full).unwrap_or(u32::MAX).min(100_000)
    }

    /// The tenant's budget and what it uses of it; `None`: there is no such tenant here.
    pub(in crate::shards) fn budget(&self, tenant: TenantId) -> Option<Budget> {
        let Tenant { policy, pool, replicas, copies_bytes, .. } = self.tenants.get(&tenant)?;
        let bound = |bytes: u64| Some(bytes).filter(|bytes| *bytes != UNBOUNDED);
        Some(Budget {
            policy: *policy,
            limit_bytes: bound(pool.budget()),
            used_bytes: pool.used(),
            replica_bytes: replicas.used(),
            replica_limit_bytes: bound(*copies_bytes),
        })
    }

    /// All tenants, ascending.
    pub(in crate::shards) fn ids(&self) -> impl Iterator<Item = TenantId> + '_ {
        self.tenants.keys().copied()
    }

    /// What the node's shards may take.
    pub(in crate::shards) fn node_bytes(&self) -> Option<u64> {
        self.node_bytes
    }

    /// Gives every tenant its budget. The node's bound holds whatever tenants were promised: promises that exceed it
    /// together are cut in proportion, and tenants without one of their own have equal parts of what is left. Of a
    /// budget a primary uses what its partitions are of all copies here: the rest is for the others, whose own
    /// primaries keep to the same rule, and use less where a node has less for them.
    fn share_out(&mut self) {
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
            if budget == UNBOUNDED {
                tenant.copies_bytes = UNBOUNDED;
                tenant.pool.set_budget(UNBOUNDED);
                continue;
            }
            let part = if led == held { budget } else { part_of(budget, led, held) };
            tenant.copies_bytes = budget - part;
            tenant.pool.set_budget(part_of(part, tenant.room, WHOLE));
        }
    }
}

/// So much of a budget as `some` are of `all`.
fn part_of(budget: u64, some: u32, all: u32) -> u64 {
    let part = u128::from(budget) * u128::from(some) / u128::from(all.max(1));
    u64::try_from(part).unwrap_or(budget).min(budget)
}

/// What setting a tenant changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::shards) enum Put {
    Unchanged,
    /// Budgets, its own and perhaps those of others.
    Budget,
    /// It has a new pool, which every partition has to take up.
    Pool,
}

/// All tenants.
pub(in crate::shards) struct Tenants {
    partitions: usize,
    table: ArcSwap<Table>,
    /// How often the table was changed.
    version: AtomicU64,
    changing: Mutex<()>,
}

impl Tenants {
    /// None yet.
    pub(in crate::shards) fn new(partitions: usize, node_bytes: Option<u64>) -> Tenants {
        let table = Table { node_bytes, ..Table::default() };
        Tenants {
            partitions,
            table: ArcSwap::from_pointee(table),
            version: AtomicU64::new(0),
            changing: Mutex::new(()),
        }
    }

    /// As they are now.
    pub(in crate::shards) fn load(&self) -> Guard<Arc<Table>> {
        self.table.load()
    }

    /// Grows with every change: whoever read this before the table may keep that until it has grown.
    pub(in crate::shards) fn version(&self) -> u64 {
        self.version.load(Acquire)
    }

    /// Loads a table anew, with its version, if tenants were changed since that version.
    #[inline]
    pub(in crate::shards) fn refresh(&self, version: &mut u64, table: &mut Guard<Arc<Table>>) {
        let now = self.version();
        if *version != now {
            (*version, *table) = (now, self.load());
        }
    }

    fn store(&self, table: Table) {
        self.table.store(Arc::new(table));
        self.version.fetch_add(1, Release);
    }

    /// To be held by whoever changes them, until the change has reached the partitions.
    pub(in crate::shards) fn change(&self) -> MutexGuard<'_, ()> {
        lock(&self.changing)
    }

    /// Adds a tenant or changes it.
    pub(in crate::shards) fn put(
        &self,
        id: TenantId,
        kind: PolicyKind,
        memory_bytes: Option<u64>,
        quorum: bool,
    ) -> Put {
        let is_same = |tenant: &Tenant| {
            (tenant.policy, tenant.memory_bytes, tenant.quorum) == (kind, memory_bytes, quorum)
        };
        if self.load().tenants.get(&id).is_some_and(is_same) {
            return Put::Unchanged;
        }
        let mut table = Table::clone(&self.load());
        let before = table.tenants.get(&id);
        let kept = before.filter(|tenant| tenant.policy == kind);
        let put = if kept.is_some() { Put::Budget } else { Put::Pool };
        let room = before.map_or(WHOLE, |tenant| tenant.room);
        let (pool, replicas) = kept.map_or_else(
            || self.pools(kind, before),
            |tenant| (tenant.pool.clone(), tenant.replicas.clone()),
        );
        let tenant = Tenant {
            policy: kind,
            stand_in: kept.and_then(|tenant| tenant.stand_in),
            models: before.map(|tenant| tenant.models.clone()).unwrap_or_default(),
            pool,
            replicas,
            quorum,
            room,
            copies_bytes: 0,
            memory_bytes,
        };
        if put == Put::Pool {
            Models::default().become_in(&tenant.models, &tenant.pool);
        }
        table.tenants.insert(id, tenant);
        table.share_out();
        self.store(table);
        put
    }

    /// Empty pools for a policy. Nothing fits before the budgets are shared out, which is to follow at once.
    fn pools(&self, kind: PolicyKind, before: Option<&Tenant>) -> (Arc<Pool>, Arc<Pool>) {
        let before = before.map(|tenant| Arc::downgrade(&tenant.pool)).unwrap_or_default();
        let pool = Pool::new(kind, self.partitions, 0).replacing(before);
        let replicas = pool.for_copies();
        (Arc::new(pool), Arc::new(replicas))
    }

    /// Has another policy stand in for the one that a tenant has, or nobody any more; whether that is new.
    pub(super) fn set_stand_in(&self, id: TenantId, stand_in: Option<PolicyKind>) -> bool {
        let mut table = Table::clone(&self.load());
        let Some(tenant) = table
            .tenants
            .get_mut(&id)
            .filter(|tenant| tenant.policy == PolicyKind::Learned && tenant.stand_in != stand_in)
        else {
            return false;
        };
        tenant.stand_in = stand_in;
        (tenant.pool, tenant.replicas) = self.pools(stand_in.unwrap_or(tenant.policy), Some(tenant));
        Models::default().become_in(&tenant.models, &tenant.pool);
        table.share_out();
        self.store(table);
        true
    }

    /// Has other models decide for a tenant. Costs nothing when they are the same.
    pub(super) fn set_models(&self, id: TenantId, models: Models) {
        if self.load().models(id).is_none_or(|now| **now == models) {
            return;
        }
        let mut table = Table::clone(&self.load());
        let Some(tenant) = table.tenants.get_mut(&id) else { return };
        tenant.models.become_in(&models, &tenant.pool);
        tenant.models = Arc::new(models);
        self.store(table);
    }

    /// Takes a tenant out; whether it was there.
    pub(in crate::shards) fn remove(&self, id: TenantId) -> bool {
        let mut table = Table::clone(&self.load());
        let was_there = table.tenants.remove(&id).is_some();
        table.share_out();
        self.store(table);
        was_there
    }

    /// Takes note of how many partitions this node is the primary of, of those that it has a copy of; whether that
    /// is new.
    pub(in crate::shards) fn set_copies(&self, led: u32, held: u32) -> bool {
        let mut table = Table::clone(&self.load());
        let changed = (table.led, table.held) != (led, held);
        if changed {
            (table.led, table.held) = (led, held);
            table.share_out();
            self.store(table);
        }
        changed
    }

    /// Changes how much of its part each tenant may use, in thousandths; whether one may use less than before.
    pub(in crate::shards) fn set_rooms(&self, next: impl Fn(TenantId, u32) -> u32) -> bool {
        let mut table = Table::clone(&self.load());
        let (mut changed, mut shrunk) = (false, false);
        for (id, tenant) in &mut table.tenants {
            let room = next(*id, tenant.room);
            changed |= room != tenant.room;
            shrunk |= room < tenant.room;
            tenant.room = room;
        }
        if changed {
            table.share_out();
            self.store(table);
        }
        shrunk
    }

    /// Changes what the node's shards may take, and with it the tenants' budgets.
    pub(in crate::shards) fn set_node_bytes(&self, node_bytes: Option<u64>) {
        let mut table = Table::clone(&self.load());
        table.node_bytes = node_bytes;
        table.share_out();
        self.store(table);
    }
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

#[cfg(test)]
mod tests {
    use super::*;

    fn budgets(tenants: &Tenants) -> Vec<u64> {
        tenants.load().tenants.values().map(|tenant| tenant.pool.budget()).collect()
    }

    #[test]
    fn a_node_shares_out_what_it_has_and_no_more() {
        let tenants = Tenants::new(4, Some(1_000));
        let put = |id: u32, bytes| tenants.put(TenantId(id), PolicyKind::Lru, bytes, false);
        put(0, None);
        assert_eq!(budgets(&tenants), [1_000]);
        put(1, None);
        put(2, Some(400));
        assert_eq!(budgets(&tenants), [300, 300, 400]);
        // More is promised than there is: the promises are cut, and nothing is left to share.
        put(3, Some(1_600));
        assert_eq!(budgets(&tenants), [0, 0, 200, 800]);
        tenants.remove(TenantId(3));
        tenants.set_node_bytes(Some(2_000));
        assert_eq!(budgets(&tenants), [800, 800, 400]);
        // Of four copies here three are for other primaries.
        assert!(tenants.set_copies(1, 4) && !tenants.set_copies(1, 4));
        assert_eq!(budgets(&tenants), [200, 200, 100]);
        tenants.set_copies(4, 4);
        tenants.set_node_bytes(None);
        assert_eq!(budgets(&tenants), [UNBOUNDED, UNBOUNDED, 400]);
    }
}
