//! What a node's shards may take, tenant by tenant, and what they take.
//!
//! Does not know who goes when there is no more room.

use super::{
    full::Full,
    shadows::Watched,
    tenants::{Budget, Put, Table, Tenants},
};
use crate::shards::{
    partitions::{Partitions, ShardCopy, Stream},
    streams::Streams,
};
use predis_policy::{PolicyKind, Pool};
use predis_shard::{Counters, Discarded};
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
    pub(super) streams: Arc<Streams>,
    pub(in crate::shards) tenants: Tenants,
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
    /// No tenant yet; `memory_bytes` of `None`: no bound.
    pub(in crate::shards) fn new(
        partitions: Arc<Partitions>,
        streams: Arc<Streams>,
        memory_bytes: Option<u64>,
    ) -> Memory {
        Memory {
            tenants: Tenants::new(partitions.all().len(), memory_bytes),
            partitions,
            streams,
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
            let garbage = guarded.copy.as_mut().and_then(|copy| self.retire_keyspace(copy, tenant));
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
    pub(in crate::shards) fn settle(&self, (led, held): (u32, u32), told: &BTreeSet<Replica>) {
        self.full.keep(told);
        let changed = {
            let _changing = self.tenants.change();
            self.tenants.set_copies(led, held)
        };
        if changed {
            self.trim();
        }
    }

    /// The pool that a tenant's keys belong to in a copy, by what that is used for; `None`: there is no such tenant.
    pub(in crate::shards) fn pool_of<'t>(
        copy: &ShardCopy,
        table: &'t Table,
        tenant: TenantId,
    ) -> Option<&'t Arc<Pool>> {
        match &copy.stream {
            Stream::Lead(_) => table.pool(tenant),
            Stream::Follow(_) => table.replicas(tenant),
        }
    }

    /// Puts what every tenant has in a copy under the pool that is for what the copy is now used for; how many keys moved.
    pub(in crate::shards) fn take_up_pools(&self, copy: &mut ShardCopy, rng: u64) -> usize {
        let (now, table) = (self.partitions.now(), self.tenants.load());
        let moved = copy.pools.tenants().into_iter().filter_map(|tenant| {
            Memory::pool_of(copy, &table, tenant).map(|pool| copy.take_up(tenant, pool, now, rng))
        });
        moved.sum()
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
            let mut guarded = partition.lock();
            let rng = guarded.random();
            if let Some(copy) = &mut guarded.copy {
                moved += self.take_up_pools(copy, rng);
            }
        }
        self.trim();
        false
    }

    /// Takes a shard's entries out of it and off the pools, and keeps what it counted.
    pub(in crate::shards) fn retire(&self, copy: &mut ShardCopy) -> Vec<Discarded> {
        copy.pools.tenants().into_iter().filter_map(|tenant| self.retire_keyspace(copy, tenant)).collect()
    }

    /// Takes a tenant out of a shard.
    fn retire_keyspace(&self, copy: &mut ShardCopy, tenant: TenantId) -> Option<Discarded> {
        let pool = copy.pools.remove(tenant)?;
        let now = self.partitions.now();
        let cx = now.context(tenant, 0, &pool);
        let counters = copy.shard.stats(tenant).counters;
        let mut retired = lock(&self.retired);
        *retired.entry(tenant).or_default() += counters;
        drop(retired);
        Some(copy.shard.drop_tenant(&cx))
    }
}
