//! What a node's shards may take, tenant by tenant, and what they take.
//!
//! Does not know who goes when there is no more room.

use super::{
    full::Full,
    moves::Moves,
    shadows::Watched,
    table::{Budget, Table},
    tenants::{Put, Tenants},
};
use crate::{
    partitions::{Checkout, LocalReplica, LockedPartition, Partitions, Pools, Stream},
    replication::Replication,
};
use predis_policy::{PolicyKind, Pool};
use predis_shard::{Counters, Discarded, Shard};
use predis_types::{Replica, TenantId, lock};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{
        Arc, Mutex,
        atomic::{
            AtomicBool,
            Ordering::{AcqRel, Release},
        },
    },
};

/// A step of the housekeeping ends with the partition in which it has put so many keys under a new pool: the thread has leases
/// to renew.
const MOVED_IN_A_STEP: usize = 16_384;

/// With less room than this no key fits.
const LEAST_ROOM_BYTES: u64 = 16;

/// What a node's shards may take, and what they take.
pub struct Memory {
    pub(super) partitions: Arc<Partitions>,
    pub(super) replication: Arc<Replication>,
    pub(crate) tenants: Arc<Tenants>,
    pub(super) moves: Mutex<Moves>,
    pub(super) full: Full,
    /// Whether the last [`Memory::trim`] left something beyond a budget.
    pub(super) beyond: AtomicBool,
    /// Whether there may be keyspaces on a pool that is not their tenant's any more.
    pub(super) behind: AtomicBool,
    /// The tenants whose keys stay though their time has come.
    pub(super) paused: Mutex<BTreeSet<TenantId>>,
    /// What others would have made of the traffic.
    pub(super) watched: Watched,
    /// Whether somebody else says when to learn.
    pub(super) driven: AtomicBool,
    /// What the shards counted that are gone.
    pub(super) retired: Mutex<BTreeMap<TenantId, Counters>>,
}

impl Memory {
    /// `memory_bytes` of `None`: no bound. It begins with the tenants of the `previous` incarnation, whose pools account for
    /// the retained replicas.
    pub(crate) fn new(
        partitions: Arc<Partitions>,
        replication: Arc<Replication>,
        memory_bytes: Option<u64>,
        previous: Option<&Memory>,
    ) -> Memory {
        let fresh = || Arc::new(Tenants::new(partitions.all().len(), memory_bytes));
        Memory {
            tenants: previous.map_or_else(fresh, |previous| previous.tenants.clone()),
            moves: Mutex::default(),
            partitions,
            replication,
            full: Full::default(),
            beyond: AtomicBool::new(false),
            behind: AtomicBool::new(false),
            paused: Mutex::default(),
            watched: Watched::default(),
            driven: AtomicBool::new(false),
            retired: Mutex::default(),
        }
    }

    /// Adds a tenant, or changes its policy, its budget, or whether its replies wait for a quorum; `memory_bytes` of
    /// `None` shares what the node has left. Others' parts of that become larger or smaller with it. Keys stay, but
    /// under a new policy, which the next [`Memory::expire`] puts them, their recency starts anew, and those beyond a smaller
    /// budget are evicted: some now, the rest with the next writes and [`Memory::expire`]. Costs nothing when nothing changes.
    pub fn configure_tenant(
        &self,
        tenant: TenantId,
        policy: PolicyKind,
        memory_bytes: Option<u64>,
        quorum: bool,
    ) {
        let changing = self.tenants.change();
        match self.tenants.put(tenant, policy, memory_bytes, quorum) {
            Put::Unchanged => return,
            Put::Budget => {}
            // That takes time for every key: what comes with the same state must not wait for it.
            Put::Pool => self.behind.store(true, Release),
        }
        drop(changing);
        self.trim();
    }

    /// Takes a tenant and its keys out of this node.
    pub fn remove_tenant(&self, tenant: TenantId) {
        let _changing = self.tenants.change();
        if !self.tenants.remove(tenant) {
            return;
        }
        for partition in self.partitions.all() {
            let mut guarded = partition.lock();
            let garbage = guarded
                .replica
                .as_mut()
                .and_then(|copy| self.retire_keyspace(&mut copy.shard, &mut copy.pools, tenant));
            drop(guarded);
            drop(garbage);
        }
        lock(&self.retired).remove(&tenant);
    }

    /// Changes what the shards may take together, in bytes; keys are evicted as by [`Memory::configure_tenant`].
    pub fn set_bytes(&self, memory_bytes: Option<u64>) {
        {
            let _changing = self.tenants.change();
            self.tenants.set_node_bytes(memory_bytes);
        }
        self.trim();
    }

    /// What the shards may take together, in bytes; `None`: no bound.
    pub fn bytes(&self) -> Option<u64> {
        self.tenants.load().node_bytes()
    }

    /// The tenants configured here, ascending.
    pub fn tenants(&self) -> Vec<TenantId> {
        self.tenants.load().ids().collect()
    }

    /// Whether no key of a tenant fits any more, and none may go.
    pub fn is_full(&self, tenant: TenantId) -> bool {
        self.tenants
            .load()
            .pool(tenant)
            .is_some_and(|pool| pool.over_with(LEAST_ROOM_BYTES) && !pool.has_victims())
    }

    /// A tenant's policy and budget; `None` when it is not configured here.
    pub fn budget(&self, tenant: TenantId) -> Option<Budget> {
        self.tenants.load().budget(tenant)
    }

    /// Takes note of how many partitions this node is the primary of, of those that it has a copy of, and whom it tells of
    /// them: budgets are shared out between what it leads and what it keeps for others.
    pub(crate) fn settle(&self, (led, held): (u32, u32), told: &BTreeSet<Replica>) {
        self.full.keep(told);
        let changed = {
            let _changing = self.tenants.change();
            self.tenants.set_copies(led, held)
        };
        self.tenants.rebalance();
        if changed {
            self.trim();
        }
    }

    /// The pool that a tenant's keys belong to in a copy, by what that is used for; `None`: there is no such tenant.
    pub(crate) fn pool_of<'t>(
        copy: &LocalReplica,
        table: &'t Table,
        tenant: TenantId,
    ) -> Option<&'t Arc<Pool>> {
        match &copy.stream {
            Stream::Lead(_) => table.pool(tenant),
            Stream::Follow(_) => table.replicas(tenant),
        }
    }

    /// Puts what every tenant has in a copy under the pool that is for what the copy is now used for; how many keys moved.
    pub(crate) fn take_up_pools(&self, copy: &mut LocalReplica, rng: u64) -> usize {
        let now = self.partitions.now();
        let table = self.tenants.load();
        let is_replica_pool = |(tenant, pool): &(TenantId, &Arc<Pool>)| {
            table.replicas(*tenant).is_some_and(|own| Arc::ptr_eq(own, pool))
        };
        let promoted = copy.pools.iter().filter(|_| copy.leading().is_some()).filter(is_replica_pool);
        let promoted: Vec<_> = promoted.map(|(tenant, _)| (tenant, copy.shard.stats(tenant).cost)).collect();
        self.tenants.transfer(&promoted, |table| {
            let moved = copy.pools.tenants().into_iter().filter_map(|tenant| {
                Memory::pool_of(copy, table, tenant).map(|pool| copy.take_up(tenant, pool, now, rng))
            });
            moved.sum()
        })
    }

    /// Applies the changes of tenants that a copy has missed while it was outside its partition. Returns the keys of removed
    /// tenants, to be dropped after the partition is unlocked.
    pub(crate) fn reconcile(&self, copy: &mut LocalReplica, rng: u64) -> Vec<Discarded> {
        self.take_up_pools(copy, rng);
        self.retire_tenants(copy, |table, tenant| table.pool(tenant).is_none())
    }

    /// Puts a shard back after a long command. Returns false, and frees the shard, if the partition has moved on.
    pub(crate) fn check_in(&self, guarded: &mut LockedPartition, checkout: Box<Checkout>) -> bool {
        if let Err(mut orphan) = guarded.check_in(checkout) {
            for tenant in orphan.pools.tenants() {
                self.retire_keyspace(&mut orphan.shard, &mut orphan.pools, tenant);
            }
            return false;
        }
        let rng = guarded.random();
        guarded.replica.as_mut().map(|copy| self.reconcile(copy, rng)).is_some()
    }

    /// Offers a partition's keys for eviction again, if it was skipped and may be changed by now.
    pub(crate) fn republish(&self, guarded: &mut LockedPartition) {
        if !guarded.is_withdrawn || guarded.is_stopped() {
            return;
        }
        guarded.is_withdrawn = false;
        if let Some(LocalReplica { shard, pools, .. }) = guarded.own() {
            let now = self.partitions.now();
            pools.iter().for_each(|(tenant, pool)| shard.republish(&now.context(tenant, 0, pool)));
            self.beyond.store(true, Release);
        }
    }

    /// Puts some copies under the current pools, if one of them is new; whether there may be more.
    pub(super) fn catch_up(&self) -> bool {
        if !self.behind.swap(false, AcqRel) {
            return false;
        }
        let mut moved = 0;
        for partition in self.partitions.all() {
            if moved >= MOVED_IN_A_STEP {
                self.behind.store(true, Release);
                return true;
            }
            let Some(mut guarded) = partition.lock_unless_busy() else {
                self.behind.store(true, Release);
                continue;
            };
            let rng = guarded.random();
            if let Some(copy) = &mut guarded.replica {
                moved += self.take_up_pools(copy, rng);
            }
        }
        self.trim();
        false
    }

    /// Takes a shard's entries out of it and off the pools, and keeps what it counted.
    pub(crate) fn retire(&self, copy: &mut LocalReplica) -> Vec<Discarded> {
        self.retire_tenants(copy, |_, _| true)
    }

    /// The same for some tenants only.
    pub(crate) fn retire_tenants(
        &self,
        copy: &mut LocalReplica,
        goes: impl Fn(&Table, TenantId) -> bool,
    ) -> Vec<Discarded> {
        let table = self.tenants.load();
        let going = copy.pools.tenants().into_iter().filter(|tenant| goes(&table, *tenant));
        going.filter_map(|tenant| self.retire_keyspace(&mut copy.shard, &mut copy.pools, tenant)).collect()
    }

    /// Takes a tenant out of a shard.
    fn retire_keyspace(&self, shard: &mut Shard, pools: &mut Pools, tenant: TenantId) -> Option<Discarded> {
        let pool = pools.remove(tenant)?;
        let now = self.partitions.now();
        let cx = now.context(tenant, 0, &pool);
        let counters = shard.stats(tenant).counters;
        let mut retired = lock(&self.retired);
        *retired.entry(tenant).or_default() += counters;
        drop(retired);
        Some(shard.drop_tenant(&cx))
    }
}
