//! Manages the memory of this node's shards: each tenant's budget and eviction policy, eviction, and active expiry.
//!
//! A tenant has two *pools* on each node. A pool accounts for memory across all partitions and holds the state of the
//! eviction policy. The primary pool covers the partitions of which this node is the primary, and the replica pool covers
//! the others. `predis_policy` chooses the keys to evict. This module does not interpret commands.
//!
//! | file | job |
//! |---|---|
//! | `mod.rs` | configures tenants, and moves a replica's keys into, between and out of pools |
//! | `tenants.rs`, `table.rs` | store the tenants, and divide the node's memory between them |
//! | `budget_split.rs` | divides one tenant's budget between its primaries and its replicas |
//! | `evict.rs`, `expire.rs` | evict keys, and remove expired keys in the background |
//! | `admission.rs` | delays full syncs that do not fit |
//! | `backpressure.rs` | caps primaries whose replicas on other nodes are short of memory |
//! | `models.rs`, `shadows.rs` | manage the models of the `learned` policy, and shadow caches |
//! | `tiers.rs`, `device_reads.rs` | move strings between device memory and host memory, and sample the device's reads |
//! | `stats.rs` | sums up statistics |

mod admission;
mod backpressure;
mod budget_split;
mod counters;
mod device_reads;
mod evict;
mod expire;
mod forwarded;
mod models;
mod profile_sync;
mod shadows;
mod stats;
mod table;
mod tenants;
mod tiers;

pub use admission::MoveEviction;
pub use expire::ExpiryOutcome;
pub use forwarded::ForwardedCommands;
pub use models::{ModelExperiment, Models, NamedModel};
pub use profile_sync::{ProfileBatch, ProfileSync};
pub use shadows::{ActiveModels, ShadowReport};
pub use table::Budget;
pub use tiers::Tiers;

pub(super) use device_reads::SAMPLED_KEYS;
pub(super) use evict::{PendingEviction, is_over_budget};
pub(super) use table::{PartitionCounts, TenantTable};

use crate::{
    partitions::{Checkout, LocalReplica, LockedPartition, Partitions, Pools, ReplicaRole},
    replication::Replication,
};
use admission::SyncAdmission;
use backpressure::UtilizationByTenant;
use counters::CounterTotals;
use device_reads::DeviceReads;
use predis_policy::{PolicyKind, Pool};
use predis_shard::{Discarded, Shard};
use predis_types::{Replica, TenantId, lock};
use shadows::TenantShadows;
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{
        Arc, Mutex,
        atomic::{
            AtomicBool, AtomicU64,
            Ordering::{AcqRel, Release},
        },
    },
};
use tenants::{TenantChange, TenantRegistry};

/// A background step starts no further partition once it has migrated this many keys to new pools, so that it does not keep
/// its thread from other tasks for long.
const MAX_MIGRATED_KEYS_PER_STEP: usize = 16_384;

/// No key fits into less free memory than this.
const MIN_KEY_BYTES: u64 = 16;

/// Tracks and enforces the memory budgets of this node's shards.
pub struct Memory {
    partitions: Arc<Partitions>,
    replication: Arc<Replication>,
    pub(crate) tenants: Arc<TenantRegistry>,
    admission: Mutex<SyncAdmission>,
    /// The latest report from each node that this node replicates to about how full its replica budgets are.
    utilization_reports: Mutex<BTreeMap<Replica, UtilizationByTenant>>,
    /// Whether a tenant may still exceed its budget, so that background eviction has to continue.
    needs_eviction: AtomicBool,
    /// Whether some keys may still be charged to a pool that their tenant has replaced.
    needs_migration: AtomicBool,
    /// The tenants whose expired keys are not removed in the background.
    expiry_paused: Mutex<BTreeSet<TenantId>>,
    /// The shadow caches, which estimate how other policies would perform on each tenant's traffic.
    shadows: Arc<Mutex<BTreeMap<TenantId, TenantShadows>>>,
    /// Whether [`Memory::learn`] is called by an external driver instead of the node's background task.
    is_learning_manual: AtomicBool,
    /// The resident memory beyond the keys, or 0 if it is unknown.
    overhead_bytes: AtomicU64,
    /// The reads that the device has served, and that the eviction policies have yet to see.
    pub(crate) device_reads: DeviceReads,
    /// The counts that have been collected from shards, in this incarnation and earlier ones.
    counters: Arc<Mutex<CounterTotals>>,
}

impl Memory {
    /// Creates the memory manager with a limit of `memory_bytes`, where `None` means unlimited. If there is a `previous`
    /// incarnation, its tenants and limit are inherited instead, because their pools account for the retained replicas. So
    /// are its counters, and the shadow caches whose results are relative to them.
    pub(crate) fn new(
        partitions: Arc<Partitions>,
        replication: Arc<Replication>,
        memory_bytes: Option<u64>,
        previous: Option<&Memory>,
    ) -> Memory {
        let empty_registry = || Arc::new(TenantRegistry::new(partitions.all().len(), memory_bytes));
        Memory {
            tenants: previous.map_or_else(empty_registry, |previous| previous.tenants.clone()),
            admission: Mutex::default(),
            partitions,
            replication,
            utilization_reports: Mutex::default(),
            needs_eviction: AtomicBool::new(false),
            needs_migration: AtomicBool::new(false),
            expiry_paused: Mutex::default(),
            shadows: previous.map(|previous| previous.shadows.clone()).unwrap_or_default(),
            is_learning_manual: AtomicBool::new(false),
            overhead_bytes: AtomicU64::new(0),
            device_reads: DeviceReads::default(),
            counters: previous.map(|previous| previous.counters.clone()).unwrap_or_default(),
        }
    }

    /// Adds a tenant, or changes its eviction policy, its budget, or whether its replies wait for a quorum. The call is
    /// cheap if nothing changes.
    ///
    /// Tenants whose `memory_bytes` is `None` share the node's remaining memory, so the call can change other tenants'
    /// budgets. Keys that exceed a reduced budget are evicted: some now, and the rest by later writes and by
    /// [`Memory::expire`]. A change of policy keeps the keys but resets their access history when [`Memory::expire`]
    /// migrates them to the new pool.
    pub fn configure_tenant(
        &self,
        tenant: TenantId,
        policy: PolicyKind,
        memory_bytes: Option<u64>,
        quorum: bool,
    ) {
        let update_guard = self.tenants.lock_for_update();
        match self.tenants.upsert(tenant, policy, memory_bytes, quorum) {
            TenantChange::Unchanged => return,
            TenantChange::Settings => {}
            // Migration visits every key. It runs in the background so that the rest of the metadata update is not delayed.
            TenantChange::NewPools => self.needs_migration.store(true, Release),
        }
        drop(update_guard);
        self.enforce_budgets();
    }

    /// Removes a tenant and its keys from this node.
    pub fn remove_tenant(&self, tenant: TenantId) {
        let _update_guard = self.tenants.lock_for_update();
        if !self.tenants.remove(tenant) {
            return;
        }
        for partition in self.partitions.all() {
            let mut locked = partition.lock();
            let garbage = locked
                .replica
                .as_mut()
                .and_then(|replica| self.remove_keyspace(&mut replica.shard, &mut replica.pools, tenant));
            // Freeing the keys can take a while, so it happens after the lock is released.
            drop(locked);
            drop(garbage);
        }
        lock(&self.counters).by_tenant.remove(&tenant);
    }

    /// Sets the memory limit for all shards together, in bytes; `None` removes the limit. Excess keys are evicted as
    /// described for [`Memory::configure_tenant`].
    pub fn set_limit_bytes(&self, memory_bytes: Option<u64>) {
        {
            let _update_guard = self.tenants.lock_for_update();
            self.tenants.set_node_bytes(memory_bytes);
        }
        self.enforce_budgets();
    }

    /// Returns the memory limit for all shards together, in bytes, or `None` if there is no limit.
    pub fn limit_bytes(&self) -> Option<u64> {
        self.tenants.load().node_bytes
    }

    /// Returns the tenants that are configured on this node, in ascending order.
    pub fn tenants(&self) -> Vec<TenantId> {
        self.tenants.load().ids().collect()
    }

    /// Returns true if the tenant has no memory for another key and has no key that may be evicted.
    pub fn is_full(&self, tenant: TenantId) -> bool {
        self.tenants
            .load()
            .pool(tenant)
            .is_some_and(|pool| pool.over_with(MIN_KEY_BYTES) && !pool.has_victims())
    }

    /// Returns a tenant's policy, limits and memory usage, or `None` if the tenant is not configured on this node.
    pub fn budget(&self, tenant: TenantId) -> Option<Budget> {
        self.tenants.load().budget(tenant)
    }

    /// Defragments every replica on this node. Each allocation whose address satisfies `should_move` is copied into memory
    /// that the calling thread allocates. A partition is locked for one step at a time. The caller decides when this is
    /// worthwhile.
    pub fn defragment(&self, should_move: &dyn Fn(usize) -> bool) {
        for partition in self.partitions.all() {
            let tenants = partition.lock().replica.as_ref().map(|replica| replica.pools.tenants());
            for tenant in tenants.unwrap_or_default() {
                for step in 0.. {
                    let mut locked = partition.lock();
                    let has_more = locked
                        .replica
                        .as_mut()
                        .is_some_and(|replica| replica.shard.defragment(tenant, step, should_move));
                    if !has_more {
                        break;
                    }
                    drop(locked);
                    // The lock is not fair. Without a yield, this thread would take it again before any waiter could.
                    std::thread::yield_now();
                }
            }
        }
    }

    /// Records a new placement of partitions. `counts` determines how budgets are divided between primaries and replicas.
    /// `targets` are the nodes that this node replicates to; utilization reports from any other node are forgotten.
    pub(crate) fn update_placement(&self, counts: PartitionCounts, targets: &BTreeSet<Replica>) {
        self.retain_reports(targets);
        let changed = {
            let _update_guard = self.tenants.lock_for_update();
            self.tenants.set_partition_counts(counts)
        };
        self.tenants.rebalance();
        if changed {
            self.enforce_budgets();
        }
    }

    /// Returns the tenant's primary pool or replica pool, according to the role of `replica`. Returns `None` if the tenant
    /// does not exist.
    pub(crate) fn pool_of<'t>(
        replica: &LocalReplica,
        table: &'t TenantTable,
        tenant: TenantId,
    ) -> Option<&'t Arc<Pool>> {
        match &replica.role {
            ReplicaRole::Primary(_) => table.pool(tenant),
            ReplicaRole::Replica(_) => table.replica_pool(tenant),
        }
    }

    /// Moves each tenant's keys in `replica` to the tenant's current pool for the replica's role. Returns the number of keys
    /// that moved.
    pub(crate) fn migrate_pools(&self, replica: &mut LocalReplica, rng: u64) -> usize {
        let now = self.partitions.now();
        let table = self.tenants.load();
        // A primary whose keys are still in a replica pool has just been promoted.
        let is_replica_pool = |(tenant, pool): &(TenantId, &Arc<Pool>)| {
            table.replica_pool(*tenant).is_some_and(|replica_pool| Arc::ptr_eq(replica_pool, pool))
        };
        let promoted_bytes: Vec<_> = replica
            .pools
            .iter()
            .filter(|_| replica.as_primary().is_some())
            .filter(is_replica_pool)
            .map(|(tenant, _)| (tenant, replica.shard.stats(tenant).cost))
            .collect();
        self.tenants.transfer(&promoted_bytes, |table| {
            let moved = replica.pools.tenants().into_iter().filter_map(|tenant| {
                Memory::pool_of(replica, table, tenant)
                    .map(|pool| replica.migrate_to_pool(tenant, pool, now, rng))
            });
            moved.sum()
        })
    }

    /// Applies the tenant changes that a replica missed while it was outside its partition. Returns the keys of removed
    /// tenants, which the caller should drop after unlocking the partition.
    pub(crate) fn reconcile_tenants(&self, replica: &mut LocalReplica, rng: u64) -> Vec<Discarded> {
        self.migrate_pools(replica, rng);
        self.clear_tenants(replica, |table, tenant| table.pool(tenant).is_none())
    }

    /// Returns a shard to its partition after a long command. If the partition has lost its primary role or its data
    /// meanwhile, frees the shard and returns false.
    pub(crate) fn check_in(&self, locked: &mut LockedPartition, checkout: Box<Checkout>) -> bool {
        if let Err(mut orphan) = locked.check_in(checkout) {
            for tenant in orphan.pools.tenants() {
                self.remove_keyspace(&mut orphan.shard, &mut orphan.pools, tenant);
            }
            return false;
        }
        let rng = locked.random();
        locked.replica.as_mut().map(|replica| self.reconcile_tenants(replica, rng)).is_some()
    }

    /// Publishes a partition's eviction candidates again, if eviction withdrew them while the partition was paused and the
    /// partition has resumed since.
    pub(crate) fn republish(&self, locked: &mut LockedPartition) {
        if !locked.skipped_by_eviction || locked.is_frozen() {
            return;
        }
        locked.skipped_by_eviction = false;
        if let Some(LocalReplica { shard, pools, .. }) = locked.writable_primary() {
            let now = self.partitions.now();
            pools.iter().for_each(|(tenant, pool)| shard.republish(&now.context(tenant, 0, pool)));
            self.needs_eviction.store(true, Release);
        }
    }

    /// Migrates some replicas to their tenants' current pools, if a pool has been replaced. Returns true if the step reached
    /// its limit, so that the next one should follow at once.
    fn run_migration_step(&self) -> bool {
        if !self.needs_migration.swap(false, AcqRel) {
            return false;
        }
        let mut moved = 0;
        for partition in self.partitions.all() {
            if moved >= MAX_MIGRATED_KEYS_PER_STEP {
                self.needs_migration.store(true, Release);
                return true;
            }
            let Some(mut locked) = partition.lock_unless_busy() else {
                // A later step retries this partition.
                self.needs_migration.store(true, Release);
                continue;
            };
            let rng = locked.random();
            if let Some(replica) = &mut locked.replica {
                moved += self.migrate_pools(replica, rng);
            }
        }
        self.enforce_budgets();
        false
    }

    /// Removes all keys from a replica and from the pools, and preserves the replica's counters for the statistics. The
    /// keys' memory is freed when the result is dropped.
    pub(crate) fn clear_replica(&self, replica: &mut LocalReplica) -> Vec<Discarded> {
        self.clear_tenants(replica, |_, _| true)
    }

    /// Works like [`Memory::clear_replica`], but only for the tenants for which `should_clear` returns true.
    pub(crate) fn clear_tenants(
        &self,
        replica: &mut LocalReplica,
        should_clear: impl Fn(&TenantTable, TenantId) -> bool,
    ) -> Vec<Discarded> {
        let table = self.tenants.load();
        let tenants = replica.pools.tenants().into_iter().filter(|tenant| should_clear(&table, *tenant));
        tenants
            .filter_map(|tenant| self.remove_keyspace(&mut replica.shard, &mut replica.pools, tenant))
            .collect()
    }

    /// Removes a tenant's keys from a shard and from their pool, and preserves the tenant's counters. Returns `None` if the
    /// tenant has not used the shard.
    fn remove_keyspace(&self, shard: &mut Shard, pools: &mut Pools, tenant: TenantId) -> Option<Discarded> {
        let pool = pools.remove(tenant)?;
        let now = self.partitions.now();
        let cx = now.context(tenant, 0, &pool);
        lock(&self.counters).collect(shard, tenant);
        Some(shard.drop_tenant(&cx))
    }
}
