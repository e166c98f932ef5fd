//! The search indexes of this node. Each covers the partitions whose primary this node is, and is stored outside their locks.
//!
//! A write only queues its key in the shard's feed. The index follows in the background, or when a search needs it to.

mod background;
mod local;

pub use local::{LocalIndex, Overdraft};
pub(crate) use local::{Progress, to_document};

use crate::{
    memory::Memory,
    partitions::{LockScope, Partition, Partitions},
    threads::free_in_background,
};
use local::Origin;
use predis_policy::Pool;
use predis_shard::{Catalog, FeedTotals, Shard};
use predis_types::{IndexDefinitions, PartitionId, TenantId, index_alias, lock};
use rpds::RedBlackTreeMapSync;
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{
        Arc, Mutex,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};
use tokio::sync::{Notify, watch};

/// A document's size in the index is known only once it is indexed, and may be many times the assumed one. So the documents that wait
/// may have this many bytes, or the free memory divided by this number, before their writers wait.
const MIN_QUEUED_BYTES: u64 = 128 << 10;
const FREE_MEMORY_DIVISOR: u64 = 32;

/// A writer waits in steps of this length, for as long as each brings progress, but at most this many times.
const WRITER_POLL: Duration = Duration::from_millis(2);
const MAX_WRITER_POLLS: usize = 100;

/// The polls without progress after which the indexer counts as blocked, for example by a long search.
const MAX_IDLE_POLLS: usize = 10;

/// Why a partition cannot be indexed now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Unavailable {
    /// This node is not its primary, or the index was dropped.
    NotPrimary,
    /// It is in the middle of an operation, whose writes must not be seen yet.
    Busy,
}

/// The indexes of one tenant, as of one version of the cluster metadata. Copies share their structure, so a change does not take
/// longer because there are many indexes.
#[derive(Clone)]
struct TenantIndexes {
    /// These include the aliases, and the definitions that this release cannot parse.
    definitions: Arc<IndexDefinitions>,
    catalog: Arc<Catalog>,
    by_name: RedBlackTreeMapSync<Arc<str>, Arc<LocalIndex>>,
    by_id: RedBlackTreeMapSync<u64, Arc<LocalIndex>>,
    /// See [`LocalIndex`]. All versions share this field and the next.
    settled_revision: Arc<AtomicU64>,
    /// The epoch of each partition's feeds at the last poll.
    epochs: Arc<Mutex<BTreeMap<PartitionId, u64>>>,
}

impl TenantIndexes {
    fn new(totals: &Arc<FeedTotals>) -> TenantIndexes {
        TenantIndexes {
            definitions: Arc::default(),
            catalog: Arc::new(Catalog::new(totals.clone())),
            by_name: RedBlackTreeMapSync::default(),
            by_id: RedBlackTreeMapSync::default(),
            settled_revision: Arc::default(),
            epochs: Arc::default(),
        }
    }

    fn is_empty(&self) -> bool {
        self.definitions.is_empty()
    }
}

/// All indexes of this node.
pub struct Indexes {
    partitions: Arc<Partitions>,
    memory: Arc<Memory>,
    /// The tenants that have indexes, or whose shards may still have the feeds of former ones.
    tenants: Mutex<BTreeMap<TenantId, Arc<TenantIndexes>>>,
    /// Serialises the calls of [`Indexes::configure`].
    configuring: Mutex<()>,
    has_tenants: watch::Sender<bool>,
    totals: Arc<FeedTotals>,
    /// The indexes that have changed since the background work last found them idle.
    changed: Mutex<BTreeMap<TenantId, BTreeSet<u64>>>,
    /// The number of documents that have been taken from feeds, and its value when the indexer was last found to be blocked.
    taken: AtomicU64,
    blocked_at: AtomicU64,
    waiting_writer: Notify,
}

impl Indexes {
    pub(crate) fn new(partitions: Arc<Partitions>, memory: Arc<Memory>) -> Indexes {
        Indexes {
            partitions,
            memory,
            tenants: Mutex::default(),
            configuring: Mutex::default(),
            has_tenants: watch::Sender::default(),
            totals: Arc::default(),
            changed: Mutex::default(),
            taken: AtomicU64::new(0),
            blocked_at: AtomicU64::new(u64::MAX),
            waiting_writer: Notify::new(),
        }
    }

    /// Makes these the only indexes. `overdraft` applies to the new ones. Returns the names of the new ones
    /// that this release cannot parse.
    pub fn configure(
        &self,
        wanted: &BTreeMap<TenantId, Arc<IndexDefinitions>>,
        overdraft: Overdraft,
    ) -> Vec<Arc<str>> {
        let _configuring = lock(&self.configuring);
        let mut invalid = Vec::new();
        let none = Arc::default();
        let ids: BTreeSet<TenantId> = lock(&self.tenants).keys().chain(wanted.keys()).copied().collect();
        for id in ids {
            let definitions = wanted.get(&id).unwrap_or(&none);
            let previous = lock(&self.tenants).get(&id).cloned();
            let previous = previous.unwrap_or_else(|| Arc::new(TenantIndexes::new(&self.totals)));
            if Arc::ptr_eq(&previous.definitions, definitions)
                || previous.is_empty() && definitions.is_empty()
            {
                continue;
            }
            let next = self.update(id, &previous, definitions, overdraft, &mut invalid);
            lock(&self.tenants).insert(id, Arc::new(next));
            self.has_tenants.send_replace(true);
            // Writes count against the budget with their size in the index only from here on.
            for partition in self.partitions.all() {
                let _ = self.with_primary(id, partition, |_, _, _| ());
            }
            free_in_background(Box::new(previous));
        }
        invalid
    }

    /// Returns the version of a tenant's indexes that has these definitions. Adds the new ones that cannot be parsed to `invalid`.
    fn update(
        &self,
        tenant: TenantId,
        previous: &TenantIndexes,
        definitions: &Arc<IndexDefinitions>,
        overdraft: Overdraft,
        invalid: &mut Vec<Arc<str>>,
    ) -> TenantIndexes {
        let mut next = TenantIndexes { definitions: definitions.clone(), ..previous.clone() };
        let mut removed = Vec::new();
        let mut added = Vec::new();
        for name in definitions.changed_since(&previous.definitions) {
            let known = previous.by_name.get(&name).map(Arc::as_ref);
            if let Some(known) = known {
                next.by_name.remove_mut(&name);
                next.by_id.remove_mut(&known.subscription.id);
                removed.push(known.subscription.clone());
            }
            let Some(definition) = definitions.get(&name).filter(|new| index_alias::target(new).is_none())
            else {
                continue;
            };
            let origin = Origin {
                tenant,
                totals: &self.totals,
                settled_revision: &previous.settled_revision,
                overdraft,
                previous: known,
            };
            let Some(index) = LocalIndex::new(definition, origin).map(Arc::new) else {
                invalid.push(name);
                continue;
            };
            added.push(index.subscription.clone());
            next.by_id.insert_mut(index.subscription.id, index.clone());
            next.by_name.insert_mut(name, index);
        }
        next.catalog = Arc::new(previous.catalog.with_changes(&removed, &added));
        next
    }

    /// Stops polling a tenant that has no indexes and no feeds, unless it has gained an index meanwhile.
    fn forget(&self, id: TenantId) {
        let mut tenants = lock(&self.tenants);
        tenants.retain(|other, tenant| *other != id || !tenant.is_empty());
        self.has_tenants.send_replace(!tenants.is_empty());
    }

    /// Returns one of a tenant's indexes and its name, given that name or an alias.
    pub fn get(&self, tenant: TenantId, name: &str) -> Option<(Arc<str>, Arc<LocalIndex>)> {
        let tenant = lock(&self.tenants).get(&tenant)?.clone();
        let name = tenant.definitions.resolve(name);
        tenant.by_name.get_key_value(name).map(|(name, index)| (name.clone(), index.clone()))
    }

    /// Returns a tenant's indexes by name.
    pub fn of(&self, tenant: TenantId) -> BTreeMap<Arc<str>, Arc<LocalIndex>> {
        let tenant = lock(&self.tenants).get(&tenant).cloned();
        let indexes = tenant.iter().flat_map(|tenant| &tenant.by_name);
        indexes.map(|(name, index)| (name.clone(), index.clone())).collect()
    }

    /// Waits until [`Indexes::maintain`] may have anything to do.
    pub async fn wait_for_any(&self) {
        let _ = self.has_tenants.subscribe().wait_for(|has_tenants| *has_tenants).await;
    }

    /// Waits until a writer waits for [`Indexes::maintain`].
    pub async fn wait_for_writer(&self) {
        self.waiting_writer.notified().await;
    }

    /// Locks a partition, and runs `work` once its feeds are those of the tenant's latest indexes. A partition that is not to be indexed
    /// loses its feeds instead.
    fn with_primary<R>(
        &self,
        id: TenantId,
        partition: &Partition,
        work: impl FnOnce(&mut Shard, &Pool, &TenantIndexes) -> R,
    ) -> Result<R, Unavailable> {
        let mut locked = partition.lock_unless_busy().ok_or(Unavailable::Busy)?;
        let now = self.partitions.now();
        if locked.is_occupied()
            || !locked.locks.is_empty() && locked.locks.blocks(id, &LockScope::all(), now.mono_us)
        {
            return Err(Unavailable::Busy);
        }
        let replica = locked.replica.as_mut().ok_or(Unavailable::NotPrimary)?;
        // They are read under the partition's lock, so no shard ever goes back to an older catalog.
        let tenant = lock(&self.tenants).get(&id).filter(|tenant| !tenant.by_id.is_empty()).cloned();
        let pools = self.memory.tenants.load();
        let Some((tenant, pool)) = tenant.zip(pools.pool(id)).filter(|_| replica.as_primary().is_some())
        else {
            if let Some(pool) = replica.pools.get(id) {
                replica.shard.detach_catalog(id, pool);
            }
            return Err(Unavailable::NotPrimary);
        };
        let (shard, cx) = replica.shard_and_context(id, pool, now, 0);
        shard.attach_catalog(&cx, &tenant.catalog);
        Ok(work(shard, cx.pool, &tenant))
    }

    /// Records that an index has taken some documents, or has other work left.
    fn note_step(&self, index: &LocalIndex, documents: usize) {
        self.taken.fetch_add(documents as u64, Relaxed);
        lock(&self.changed).entry(index.tenant).or_default().insert(index.subscription.id);
    }

    /// Returns true if so many written documents wait to be indexed that they could take a tenant with this pool over its budget.
    #[inline]
    pub(crate) fn is_behind(&self, pool: &Pool) -> bool {
        let queued_bytes = self.totals.queued_bytes.load(Relaxed);
        queued_bytes > MIN_QUEUED_BYTES
            && queued_bytes > pool.budget().saturating_sub(pool.used()) / FREE_MEMORY_DIVISOR
    }

    /// Delays a writer of documents until the indexer has caught up, unless that is blocked.
    pub(crate) async fn wait_until_caught_up(&self, tenant: TenantId) {
        let mut idle_polls = 0;
        for _ in 0..MAX_WRITER_POLLS {
            let taken = self.taken.load(Relaxed);
            let is_behind = self.memory.tenants.load().pool(tenant).is_some_and(|pool| self.is_behind(pool));
            if !is_behind || taken == self.blocked_at.load(Relaxed) {
                return;
            }
            self.waiting_writer.notify_one();
            tokio::time::sleep(WRITER_POLL).await;
            idle_polls = if self.taken.load(Relaxed) == taken { idle_polls + 1 } else { 0 };
            if idle_polls == MAX_IDLE_POLLS {
                self.blocked_at.store(taken, Relaxed);
            }
        }
    }
}

impl Drop for Indexes {
    /// The shards may outlive this incarnation of the node.
    fn drop(&mut self) {
        self.totals.is_closed.store(true, Relaxed);
    }
}
