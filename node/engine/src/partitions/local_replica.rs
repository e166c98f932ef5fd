//! This node's replica of a partition: the shard with the data, the replication state of its role (primary or replica),
//! and the memory pools that account for its keys.
//!
//! This file only holds state. The replication protocol's decisions are made in `predis_replica`.

use super::{
    capture::ChangeCapture, freshness::FreshnessTracker, log_usage::LogUsage, queue::ReplicationQueue,
    throttle::WriteThrottle, timestamp::Timestamp,
};
use crate::append_log::LogStream;
use predis_changes::{Change, Changes, Pager, absolute};
use predis_policy::{PolicyClock, Pool};
use predis_replica::{Cursor, Freshness, PrimaryStream, ReplicaStream};
use predis_shard::{Context, Shard};
use predis_types::{PartitionId, Replica, Sequence, TenantId};
use smallvec::SmallVec;
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

/// The largest keyspace, in keys, that the first operation to access it migrates to a tenant's new pool. Larger keyspaces
/// are migrated in the background.
const MAX_INLINE_MIGRATION_KEYS: usize = 1_024;

/// The role of a local replica, with the replication state of that role.
#[expect(
    clippy::large_enum_variant,
    reason = "there is only one per partition, and every write reads the larger variant"
)]
pub(crate) enum ReplicaRole {
    /// This node is the partition's primary.
    Primary(PrimaryState),
    /// This node replicates the partition from its primary.
    Replica(ReplicaState),
}

/// Identifies one page of one full sync.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct PageId {
    /// The replica that receives the full sync.
    pub(crate) replica: Replica,
    /// The number of the full sync, among those that this primary has started in this epoch.
    pub(crate) sync: u64,
    /// The index of the page within the full sync.
    pub(crate) index: u64,
}

/// The replication state of a partition's primary.
pub(crate) struct PrimaryState {
    /// The sending side of the replication stream: the log, each replica's position, and the commit position.
    pub(crate) stream: PrimaryStream<Changes>,
    /// One queue per replica. The partition is marked in each queue when it has something to send.
    pub(crate) queues: Vec<Arc<ReplicationQueue>>,
    /// Collects the partition's changes for the backup and the snapshot that are reading it. This is empty most of the time.
    pub(crate) captures: Vec<ChangeCapture>,
    /// The size of the old values that wait to be written to an RDB file on this node's disk.
    pub(crate) snapshot_backlog_bytes: usize,
    /// Delays writers while one of those readers, or a replica, is far behind.
    pub(crate) throttle: WriteThrottle,
    /// The log's part of the node's totals.
    pub(crate) log_usage: LogUsage,
    /// A write goes through flow control if it leaves the log larger than this.
    pub(crate) flow_control_above_bytes: usize,
    /// When the in-sync set is next checked, in microseconds of the monotonic clock. `None` means that no check is
    /// scheduled; the next write, reply or metadata update schedules one if necessary.
    pub(crate) next_check_us: Option<u64>,
    /// The state in which a page of a full sync starts. It is kept for the pages in flight, which may be lost and read again,
    /// and for the page after them.
    pub(crate) pagers: BTreeMap<PageId, Pager>,
    /// Until when the backlog is kept for a replica that has dropped out, in microseconds of the monotonic clock.
    pub(crate) backlog_until_us: Option<u64>,
    /// The replicas whose last reply was that they do not have enough free memory for a full sync.
    pub(crate) out_of_memory: BTreeSet<Replica>,
    /// The last entry that each replica has reported as synced to its append-only log.
    pub(crate) replicas_synced: BTreeMap<Replica, Sequence>,
    /// Since when each replica has only replied that its disk is busy, in microseconds of the monotonic clock.
    pub(crate) disk_busy_since_us: BTreeMap<Replica, u64>,
    /// When each replica that is expected back left the in-sync set, in microseconds of the monotonic clock.
    pub(crate) left_behind_us: BTreeMap<Replica, u64>,
}

impl PrimaryState {
    /// Creates the state of a primary that is not attached to any replica's queue yet.
    pub(crate) fn new(stream: PrimaryStream<Changes>) -> PrimaryState {
        PrimaryState {
            stream,
            queues: Vec::new(),
            captures: Vec::new(),
            snapshot_backlog_bytes: 0,
            throttle: WriteThrottle::default(),
            log_usage: LogUsage::default(),
            flow_control_above_bytes: 0,
            next_check_us: None,
            pagers: BTreeMap::new(),
            backlog_until_us: None,
            out_of_memory: BTreeSet::new(),
            replicas_synced: BTreeMap::new(),
            disk_busy_since_us: BTreeMap::new(),
            left_behind_us: BTreeMap::new(),
        }
    }

    /// Returns true if a backup or a snapshot needs to know of each change.
    #[inline]
    pub(crate) fn has_readers(&self) -> bool {
        self.captures.len() | self.snapshot_backlog_bytes != 0
    }

    /// Has new changes and the commit position sent to all replicas without delay. This matters in a switchover: under
    /// quorum, the next primary can reply immediately only for changes that it knows to be committed.
    pub(crate) fn flush_queues(&self, id: PartitionId) {
        for queue in &self.queues {
            queue.mark(id);
            queue.request_flush();
        }
    }

    /// Returns the replicas that could take over the partition: those that are in sync and have not reported that they are
    /// shutting down.
    pub(crate) fn switchover_candidates(&self) -> impl Iterator<Item = Replica> + '_ {
        let in_sync = &self.stream.members().in_sync;
        let is_candidate =
            |queue: &&Arc<ReplicationQueue>| in_sync.contains(&queue.to) && !queue.is_stopping();
        self.queues.iter().filter(is_candidate).map(|queue| queue.to)
    }
}

/// The replication state of a replica that is not the primary.
pub(crate) struct ReplicaState {
    /// The receiving side of the replication stream.
    pub(crate) stream: ReplicaStream<Changes>,
    /// Tracks how stale the replica's data may be.
    pub(crate) freshness: FreshnessTracker,
    /// The position from which a full sync in progress has delivered no keys yet, or `None` if no full sync is in progress.
    pub(crate) cursor: Option<Cursor>,
    /// How many times the partition had lost its data and restarted when this replica was created.
    pub(crate) lost: u64,
    /// Whether the replica's data is known to fit into this node's memory.
    pub(crate) admission: Admission,
    /// Collects the applied changes for a snapshot that is reading the replica.
    pub(crate) captures: Vec<ChangeCapture>,
}

/// Whether a replica's data is known to fit into this node's memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Admission {
    /// The replica is empty, and has not accepted anything from a primary yet.
    Pending,
    /// Memory is reserved for the replica's first sync.
    Reserved,
    /// The replica has its data.
    Done,
}

impl ReplicaState {
    /// Creates the state of a replica that already has its data and is not in a full sync.
    pub(crate) fn complete(stream: ReplicaStream<Changes>, freshness: Freshness, lost: u64) -> ReplicaState {
        ReplicaState {
            stream,
            freshness: FreshnessTracker::new(freshness),
            cursor: None,
            lost,
            admission: Admission::Done,
            captures: Vec::new(),
        }
    }

    /// Returns true if the replica has not accepted a message from any primary yet.
    pub(crate) fn is_pending(&self) -> bool {
        self.admission == Admission::Pending
    }

    /// Returns true if the replica has received neither a change nor a page of a full sync.
    pub(crate) fn is_blank(&self) -> bool {
        self.cursor.is_none() && self.stream.last().0 == 0
    }
}

/// The memory pool that accounts for each tenant's keys in one shard, sorted by tenant.
///
/// After a tenant gets a new pool, its entry refers to the previous pool until the keys have been migrated. Most nodes have
/// a single tenant, so one entry is stored inline.
#[derive(Default)]
pub(crate) struct Pools(SmallVec<(TenantId, Arc<Pool>), 1>);

impl Pools {
    #[inline]
    pub(crate) fn get(&self, tenant: TenantId) -> Option<&Arc<Pool>> {
        self.0.iter().find(|(owner, _)| *owner == tenant).map(|(_, pool)| pool)
    }

    /// Returns a function that reads the clocks of a tenant's pool at `now_us`.
    pub(crate) fn clocks(&self, now_us: u64) -> impl Fn(TenantId) -> Option<PolicyClock> + Copy + '_ {
        move |tenant| self.get(tenant).map(|pool| pool.clock(now_us))
    }

    /// Sets a tenant's pool and returns the previous one.
    fn insert(&mut self, tenant: TenantId, pool: Arc<Pool>) -> Option<Arc<Pool>> {
        match self.0.binary_search_by_key(&tenant, |(owner, _)| *owner) {
            Ok(index) => Some(std::mem::replace(&mut self.0[index].1, pool)),
            Err(index) => {
                self.0.insert(index, (tenant, pool));
                None
            }
        }
    }

    pub(crate) fn remove(&mut self, tenant: TenantId) -> Option<Arc<Pool>> {
        let index = self.0.iter().position(|(owner, _)| *owner == tenant)?;
        Some(self.0.remove(index).1)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (TenantId, &Arc<Pool>)> {
        self.0.iter().map(|(tenant, pool)| (*tenant, pool))
    }

    /// Returns the tenants that have a pool, in ascending order.
    pub(crate) fn tenants(&self) -> Vec<TenantId> {
        self.0.iter().map(|(tenant, _)| *tenant).collect()
    }
}

/// This node's replica of a partition, which may be the primary.
pub(crate) struct LocalReplica {
    pub(crate) shard: Shard,
    pub(crate) pools: Pools,
    pub(crate) role: ReplicaRole,
    /// Its records in the append-only log, if it is in the log.
    pub(crate) log: Option<Box<LogStream>>,
    pub(crate) key_size: KeySize,
}

/// The last measurement of [`LocalReplica::recent_key_bytes`].
#[derive(Default)]
pub(crate) struct KeySize {
    bytes: u64,
    calls_since: usize,
}

impl LocalReplica {
    /// Creates a replica from an empty shard. No tenant has a pool in it yet.
    pub(crate) fn new(shard: Shard, role: ReplicaRole) -> LocalReplica {
        LocalReplica { shard, pools: Pools::default(), role, log: None, key_size: KeySize::default() }
    }

    /// Returns the size of all keys. Measuring visits every tenant, so the more there are, the more calls share one measurement.
    pub(crate) fn recent_key_bytes(&mut self) -> u64 {
        const TENANTS_PER_CALL: usize = 8;
        self.key_size.calls_since += 1;
        if self.key_size.calls_since * TENANTS_PER_CALL >= self.shard.tenants().count() {
            let bytes = self.shard.tenants().map(|tenant| self.shard.stats(tenant).cost).sum();
            self.key_size = KeySize { bytes, calls_since: 0 };
        }
        self.key_size.bytes
    }

    /// Returns the buffers of the readers of this replica.
    pub(crate) fn captures_mut(&mut self) -> &mut Vec<ChangeCapture> {
        match &mut self.role {
            ReplicaRole::Primary(primary) => &mut primary.captures,
            ReplicaRole::Replica(state) => &mut state.captures,
        }
    }

    /// Tells flow control how far the snapshots of the shard are behind.
    pub(crate) fn update_snapshot_backlog(&mut self) {
        if let ReplicaRole::Primary(primary) = &mut self.role {
            primary.snapshot_backlog_bytes = self.shard.snapshot_backlog_bytes();
        }
    }

    /// Returns the last entry that the append-only log has made durable, or `None` if the replica is not durable.
    pub(crate) fn synced(&self) -> Option<Sequence> {
        self.log.as_ref()?.synced()
    }

    /// Returns true if a full sync or the log's snapshot may be reading the shard.
    pub(crate) fn has_pagers(&self) -> bool {
        self.log.as_ref().is_some_and(|log| log.snapshot.is_some())
            || self.as_primary().is_some_and(|primary| !primary.pagers.is_empty())
    }

    /// Tells the full syncs and the log's snapshot of the relative effects in the change that the shard has applied last.
    #[cold]
    pub(crate) fn follow_relative_effects(&mut self, change: &Change<'_>) {
        if let Some(pager) = self.log.as_mut().and_then(|log| log.snapshot.as_mut()) {
            pager.follow(&self.shard, change);
        }
        if let ReplicaRole::Primary(PrimaryState { pagers, stream, .. }) = &mut self.role {
            pagers.retain(|id, _| stream.full_syncs().any(|(replica, _)| replica == id.replica));
            pagers.values_mut().for_each(|pager| pager.follow(&self.shard, change));
        }
    }

    /// Passes the changes that the shard has applied last to the backup and the snapshot that are reading it.
    pub(crate) fn capture(&mut self, changes: &Changes, has_relative_effects: bool) {
        if self.captures_mut().is_empty() {
            return;
        }
        let rewritten = has_relative_effects.then(|| absolute(changes, &self.shard));
        for capture in self.captures_mut() {
            match &rewritten {
                None => capture.extend(changes),
                Some(Some(rewritten)) => capture.extend(rewritten),
                Some(None) => capture.overflow(),
            }
        }
    }

    /// Returns whether the changes of a primary must be encoded: for the append-only log, a replica, the backlog or a backup.
    /// Flow control for a snapshot needs their size.
    #[inline]
    pub(crate) fn records_changes(&self) -> bool {
        self.as_primary().is_some_and(|primary| {
            self.log.is_some() || primary.has_readers() || primary.stream.records_changes()
        })
    }

    /// Returns the shard and the context for an operation on a tenant's keys.
    ///
    /// `pool` must be the tenant's current pool, read while the partition is locked, so that a partition never returns to an
    /// older pool. A small keyspace is migrated to `pool` immediately. A large one would take too long, so it stays in its
    /// previous pool until background maintenance migrates it.
    #[inline]
    pub(crate) fn shard_and_context<'a>(
        &'a mut self,
        tenant: TenantId,
        pool: &'a Arc<Pool>,
        now: Timestamp,
        rng: u64,
    ) -> (&'a mut Shard, Context<'a>) {
        if self.uses_pool(tenant, pool) {
            return (&mut self.shard, now.context(tenant, rng, pool));
        }
        if self.shard.len(tenant) <= MAX_INLINE_MIGRATION_KEYS {
            self.migrate_to_pool(tenant, pool, now, rng);
        }
        (&mut self.shard, now.context(tenant, rng, self.pools.get(tenant).unwrap_or(pool)))
    }

    #[inline]
    fn uses_pool(&self, tenant: TenantId, pool: &Arc<Pool>) -> bool {
        self.pools.get(tenant).is_some_and(|in_use| Arc::ptr_eq(in_use, pool))
    }

    /// Migrates a tenant's keys to `pool`, the tenant's current pool. Returns the number of keys that were in another pool.
    pub(crate) fn migrate_to_pool(
        &mut self,
        tenant: TenantId,
        pool: &Arc<Pool>,
        now: Timestamp,
        rng: u64,
    ) -> usize {
        if self.uses_pool(tenant, pool) {
            return 0;
        }
        let Some(previous) = self.pools.insert(tenant, pool.clone()) else { return 0 };
        self.shard.set_policy(&now.context(tenant, rng, pool), &previous);
        self.shard.len(tenant)
    }

    /// Returns the replication state if this node is the primary.
    pub(crate) fn as_primary(&self) -> Option<&PrimaryState> {
        match &self.role {
            ReplicaRole::Primary(primary) => Some(primary),
            ReplicaRole::Replica(_) => None,
        }
    }

    /// Returns the mutable replication state if this node is the primary.
    pub(crate) fn as_primary_mut(&mut self) -> Option<&mut PrimaryState> {
        match &mut self.role {
            ReplicaRole::Primary(primary) => Some(primary),
            ReplicaRole::Replica(_) => None,
        }
    }

    /// Returns the replication state if this node is not the primary.
    pub(crate) fn as_replica(&self) -> Option<&ReplicaState> {
        match &self.role {
            ReplicaRole::Replica(replica) => Some(replica),
            ReplicaRole::Primary(_) => None,
        }
    }

    /// Returns the mutable replication state if this node is not the primary.
    pub(crate) fn as_replica_mut(&mut self) -> Option<&mut ReplicaState> {
        match &mut self.role {
            ReplicaRole::Replica(replica) => Some(replica),
            ReplicaRole::Primary(_) => None,
        }
    }
}
