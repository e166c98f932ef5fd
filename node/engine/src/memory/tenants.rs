//! Which tenants there are on this node, each with its budget and policy: a pool over all partitions.
//!
//! Read without a lock; changed by one caller at a time. Does not know partitions or keys.

use super::{
    models::Models,
    share::Share,
    table::{Table, Tenant, WHOLE},
};
use arc_swap::{ArcSwap, Guard};
use predis_policy::{PolicyKind, Pool};
use predis_types::{TenantId, lock};
use std::sync::{
    Arc, Mutex, MutexGuard,
    atomic::{
        AtomicU64,
        Ordering::{Acquire, Release},
    },
};

/// What setting a tenant changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Put {
    Unchanged,
    /// Budgets, its own and perhaps those of others.
    Budget,
    /// It has a new pool, which every partition has to take up.
    Pool,
}

/// All tenants.
pub(crate) struct Tenants {
    partitions: usize,
    table: ArcSwap<Table>,
    /// How often the table was changed.
    version: AtomicU64,
    changing: Mutex<()>,
    /// Held while limits are computed, and while keys move between pools, when the pools' sums are not to be trusted.
    balancing: Mutex<()>,
}

impl Tenants {
    /// None yet.
    pub(crate) fn new(partitions: usize, node_bytes: Option<u64>) -> Tenants {
        let table = Table { node_bytes, ..Table::default() };
        Tenants {
            partitions,
            table: ArcSwap::from_pointee(table),
            version: AtomicU64::new(0),
            changing: Mutex::new(()),
            balancing: Mutex::new(()),
        }
    }

    /// As they are now.
    pub(crate) fn load(&self) -> Guard<Arc<Table>> {
        self.table.load()
    }

    /// Grows with every change: whoever read this before the table may keep that until it has grown.
    pub(crate) fn version(&self) -> u64 {
        self.version.load(Acquire)
    }

    /// Loads a table anew, with its version, if tenants were changed since that version.
    #[inline]
    pub(crate) fn refresh(&self, version: &mut u64, table: &mut Guard<Arc<Table>>) {
        let now = self.version();
        if *version != now {
            (*version, *table) = (now, self.load());
        }
    }

    fn store(&self, table: Table) {
        let _balancing = lock(&self.balancing);
        table.tenants.values().for_each(Tenant::rebalance);
        self.table.store(Arc::new(table));
        self.version.fetch_add(1, Release);
    }

    /// Sets the primaries' limits by what is in use now, unless another thread is about to.
    pub(super) fn rebalance(&self) {
        if let Ok(_balancing) = self.balancing.try_lock() {
            self.load().tenants.values().for_each(Tenant::rebalance);
        }
    }

    /// Runs `transfer`, which moves a partition's keys between pools. `promoted` are the bytes by tenant that primaries gain.
    /// Their limits rise first, so that a concurrent write does not evict for keys that were here all along.
    pub(super) fn transfer<T>(&self, promoted: &[(TenantId, u64)], transfer: impl FnOnce(&Table) -> T) -> T {
        let (_balancing, table) = (lock(&self.balancing), self.load());
        for (pool, bytes) in
            promoted.iter().filter_map(|(tenant, bytes)| Some((table.pool(*tenant)?, *bytes)))
        {
            pool.set_budget(pool.budget().saturating_add(bytes));
        }
        transfer(&table)
    }

    /// To be held by whoever changes them, until the change has reached the partitions.
    pub(crate) fn change(&self) -> MutexGuard<'_, ()> {
        lock(&self.changing)
    }

    /// Adds a tenant or changes it.
    pub(crate) fn put(&self, id: TenantId, kind: PolicyKind, memory_bytes: Option<u64>, quorum: bool) -> Put {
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
            total_bytes: 0,
            fair_bytes: 0,
            evicted_us: before.map(|tenant| tenant.evicted_us.clone()).unwrap_or_default(),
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

    /// Empty pools for a policy. They count the keys of the pools that they replace until those have moved over.
    fn pools(&self, kind: PolicyKind, before: Option<&Tenant>) -> (Arc<Pool>, Arc<Pool>) {
        let (primaries, replicas) = before
            .map(|tenant| (Arc::downgrade(&tenant.pool), Arc::downgrade(&tenant.replicas)))
            .unwrap_or_default();
        let limit = before.map_or(0, |tenant| tenant.pool.budget());
        let pool = Pool::new(kind, self.partitions, limit).replacing(primaries);
        let replicas = pool.for_copies().replacing(replicas);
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
    pub(crate) fn remove(&self, id: TenantId) -> bool {
        let mut table = Table::clone(&self.load());
        let was_there = table.tenants.remove(&id).is_some();
        table.share_out();
        self.store(table);
        was_there
    }

    /// Takes note of how many partitions this node is the primary of, of those that it has a copy of; whether that
    /// is new.
    pub(crate) fn set_copies(&self, led: u32, held: u32) -> bool {
        let mut table = Table::clone(&self.load());
        let changed = (table.led, table.held) != (led, held);
        if changed {
            (table.led, table.held) = (led, held);
            table.share_out();
            self.store(table);
        }
        changed
    }

    /// Changes the cap on each tenant's primaries. `next` gets the cap and what they use, and all three are in thousandths of
    /// the tenant's budget.
    pub(crate) fn set_rooms(&self, next: impl Fn(TenantId, u32, u32) -> u32) {
        let mut table = Table::clone(&self.load());
        let mut changed = false;
        for (id, tenant) in &mut table.tenants {
            let Some(Share { total, primaries, .. }) = tenant.share() else { continue };
            let used = (u128::from(primaries) * 1_000).div_ceil(u128::from(total.max(1))).min(WHOLE.into());
            let room = next(*id, tenant.room, used as u32);
            changed |= room != tenant.room;
            tenant.room = room;
        }
        if changed {
            self.store(table);
        }
    }

    /// Changes what the node's shards may take, and with it the tenants' budgets.
    pub(crate) fn set_node_bytes(&self, node_bytes: Option<u64>) {
        let mut table = Table::clone(&self.load());
        table.node_bytes = node_bytes;
        table.share_out();
        self.store(table);
    }
}

#[cfg(test)]
mod tests {
    use super::{super::table::UNBOUNDED, *};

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
        // Three of four partitions here are replicas, which count by their bytes.
        assert!(tenants.set_copies(1, 4) && !tenants.set_copies(1, 4));
        assert_eq!(budgets(&tenants), [800, 800, 400]);
        tenants.load().replicas(TenantId(1)).unwrap().hold(500);
        tenants.rebalance();
        assert_eq!(budgets(&tenants), [800, 300, 400]);
        tenants.set_copies(4, 4);
        tenants.set_node_bytes(None);
        assert_eq!(budgets(&tenants), [UNBOUNDED, UNBOUNDED, 400]);
    }
}
