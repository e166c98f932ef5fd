//! One index on this node, and how it follows the feeds of its partitions.
//!
//! Locks are taken in the order: contents, partition, subscribers. The contents stay locked while documents are taken from a
//! feed and indexed. A reader that sees an empty feed therefore finds all of its documents in the index.

use crate::{
    memory::{Memory, is_over_budget},
    partitions::{LockScope, LockedPartition, Partition, PartitionGuard, Partitions},
    threads::block_in_place,
};
use bytes::Bytes;
use predis_policy::Pool;
use predis_search::{Document, Index, Schema, Source, Summary};
use predis_shard::{FeedPosition, Shard, StoredDocument, Subscription};
use predis_types::{PartitionId, TenantId, lock};
use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
};
use tokio::sync::RwLock;

/// Up to this many documents and bytes are indexed without handing the thread's other tasks to another thread.
const MAX_INLINE_DOCUMENTS: usize = 4;
const MAX_INLINE_BYTES: usize = 16 << 10;

/// While more keys than this wait to be indexed, all other work on the index is put off.
const LARGE_BACKLOG: u64 = 1_000;

/// How far an index has followed one partition.
#[derive(Clone)]
pub(crate) enum Progress {
    /// This node is not the partition's primary.
    NotPrimary,
    /// The partition is in the middle of an operation, whose writes must not be seen yet.
    Busy,
    /// The tenant has no keys there.
    Empty,
    /// The index has not begun to read the partition, which has this many keys.
    Unsubscribed(u64),
    Following(Arc<Subscription>, FeedPosition),
}

impl Progress {
    pub(crate) fn backlog(&self) -> u64 {
        match self {
            Progress::Unsubscribed(keys) => *keys,
            Progress::Following(_, position) => position.backlog,
            _ => 0,
        }
    }
}

struct Subscriber {
    subscription: Arc<Subscription>,
    /// The sizes of indexed documents that have yet to be charged. They wait here if the partition is busy.
    sizes: Vec<(Bytes, u64)>,
}

/// What one step takes from a partition.
struct Taken {
    /// Whether the partition's documents so far are void, because their feed has ended.
    is_reset: bool,
    documents: Vec<(Bytes, Option<StoredDocument>)>,
}

/// One index on this node.
pub struct LocalIndex {
    /// Its definition.
    pub schema: Arc<Schema>,
    tenant: TenantId,
    pub(crate) contents: RwLock<Index>,
    subscribers: Mutex<BTreeMap<PartitionId, Subscriber>>,
    recent_summary: Mutex<Summary>,
}

pub(crate) fn to_document(stored: &StoredDocument) -> Document<'_> {
    Document { fields: &stored.fields, expire_at_ms: stored.expire_at_ms, version: stored.version }
}

impl LocalIndex {
    pub(super) fn new(tenant: TenantId, schema: Schema) -> LocalIndex {
        let schema = Arc::new(schema);
        LocalIndex {
            contents: RwLock::new(Index::new(schema.clone())),
            schema,
            tenant,
            subscribers: Mutex::default(),
            recent_summary: Mutex::default(),
        }
    }

    /// Returns the state of the index as of its last step in the background.
    pub fn recent_summary(&self) -> Summary {
        lock(&self.recent_summary).clone()
    }

    /// Returns the subscription through which the contents have a partition's documents.
    pub(crate) fn subscription(&self, partition: PartitionId) -> Option<Arc<Subscription>> {
        Some(lock(&self.subscribers).get(&partition)?.subscription.clone())
    }

    /// Returns how far the index has followed the shard of a primary.
    pub(crate) fn progress_in(&self, shard: &Shard, pool: &Pool) -> Progress {
        if shard.is_empty(self.tenant) {
            return Progress::Empty;
        }
        let following = self.subscription(shard.partition()).and_then(|subscription| {
            let position = shard.feed_position(self.tenant, pool, &subscription)?;
            Some(Progress::Following(subscription, position))
        });
        following.unwrap_or(Progress::Unsubscribed(shard.len(self.tenant) as u64))
    }

    fn progress(&self, locked: &LockedPartition) -> Progress {
        let Some(replica) = locked.replica.as_ref().filter(|replica| replica.as_primary().is_some()) else {
            return Progress::NotPrimary;
        };
        replica.pools.get(self.tenant).map_or(Progress::Empty, |pool| self.progress_in(&replica.shard, pool))
    }

    /// Locks a partition, unless it is [`Progress::Busy`].
    fn lock<'p>(&self, partitions: &Partitions, partition: &'p Partition) -> Option<PartitionGuard<'p>> {
        partition.lock_unless_busy().filter(|locked| {
            let locks = &locked.locks;
            !locked.is_occupied()
                && (locks.is_empty()
                    || !locks.blocks(self.tenant, &LockScope::all(), partitions.clock.mono_us()))
        })
    }

    /// Does one step on each partition that needs it, and one on the graphs. Returns true if work is left.
    pub(super) async fn maintain(&self, partitions: &Partitions, memory: &Memory) -> bool {
        let mut has_more = false;
        let mut backlog = 0;
        for partition in partitions.all() {
            let progress =
                self.lock(partitions, partition).map_or(Progress::Busy, |locked| self.progress(&locked));
            let has_sizes =
                lock(&self.subscribers).get(&partition.id).map(|subscriber| !subscriber.sizes.is_empty());
            let needs_step = match &progress {
                Progress::Busy => false,
                Progress::NotPrimary | Progress::Empty => has_sizes.is_some(),
                Progress::Unsubscribed(_) => true,
                Progress::Following(_, position) => {
                    has_sizes == Some(true) || position.backlog > 0 && !position.lacks_memory
                }
            };
            backlog += progress.backlog();
            if needs_step {
                has_more |= self.step(partitions, memory, partition).await.backlog() > 0;
                tokio::task::yield_now().await;
            }
        }
        let followed: Vec<PartitionId> = lock(&self.subscribers).keys().copied().collect();
        let contents = self.contents.read().await;
        let mut summary = contents.summary(&followed);
        summary.backlog = backlog;
        *lock(&self.recent_summary) = summary;
        // Searches wait for a backlog, and not for the graphs.
        if !contents.needs_maintenance() || has_more && backlog > LARGE_BACKLOG {
            return has_more;
        }
        drop(contents);
        let mut contents = self.contents.write().await;
        block_in_place(|| contents.maintain());
        true
    }

    /// Indexes some of the keys that have changed in a partition, and returns how far that has got.
    pub(crate) async fn step(
        &self,
        partitions: &Partitions,
        memory: &Memory,
        partition: &Partition,
    ) -> Progress {
        let mut contents = self.contents.write().await;
        let (taken, progress) = {
            let Some(mut locked) = self.lock(partitions, partition) else { return Progress::Busy };
            (self.take(partition.id, &mut locked), self.progress(&locked))
        };
        let size_bytes: usize =
            taken.documents.iter().flat_map(|(_, stored)| stored).map(StoredDocument::size_bytes).sum();
        let is_quick = !taken.is_reset
            && taken.documents.len() <= MAX_INLINE_DOCUMENTS
            && size_bytes <= MAX_INLINE_BYTES;
        let mut apply = || self.apply(&mut contents, partition.id, &taken);
        if is_quick {
            apply()
        } else {
            block_in_place(apply)
        }
        drop(contents);
        if self.charge(partitions, partition) == Some(true)
            && let Some(pending) = memory.begin_eviction(self.tenant, size_bytes, partitions.clock.mono_us())
        {
            memory.finish_eviction(pending).await;
        }
        progress
    }

    fn take(&self, id: PartitionId, locked: &mut LockedPartition) -> Taken {
        let progress = self.progress(locked);
        let mut subscribers = lock(&self.subscribers);
        let is_reset = !matches!(progress, Progress::Following(..)) && subscribers.remove(&id).is_some();
        let mut taken = Taken { is_reset, documents: Vec::new() };
        if matches!(progress, Progress::Following(..) | Progress::Unsubscribed(_))
            && let Some(replica) = &mut locked.replica
            && let Some(pool) = replica.pools.get(self.tenant)
        {
            let subscriber = subscribers.entry(id).or_insert_with(|| self.subscribe(&mut replica.shard));
            let subscription = subscriber.subscription.clone();
            drop(subscribers);
            taken.documents = replica.shard.take_documents(self.tenant, pool, &subscription);
        }
        taken
    }

    /// Charges the sizes that are known. Returns whether the tenant is over its budget then.
    fn charge(&self, partitions: &Partitions, partition: &Partition) -> Option<bool> {
        let mut locked = self.lock(partitions, partition)?;
        let replica = locked.replica.as_mut()?;
        let pool = replica.pools.get(self.tenant)?;
        let mut subscribers = lock(&self.subscribers);
        let Subscriber { subscription, sizes } = subscribers.get_mut(&partition.id)?;
        replica.shard.charge_documents(self.tenant, pool, subscription, &std::mem::take(sizes));
        Some(is_over_budget(pool))
    }

    fn subscribe(&self, shard: &mut Shard) -> Subscriber {
        let subscription = Arc::new(Subscription {
            is_json: self.schema.source == Source::Json,
            prefixes: self.schema.prefixes.clone(),
            fields: self.schema.stored_fields(),
        });
        shard.subscribe(self.tenant, &subscription);
        Subscriber { subscription, sizes: Vec::new() }
    }

    fn apply(&self, contents: &mut Index, partition: PartitionId, taken: &Taken) {
        if taken.is_reset {
            contents.remove_partition(partition);
        }
        let mut sizes = Vec::new();
        for (key, stored) in &taken.documents {
            match stored {
                Some(stored) => sizes.push((key.clone(), contents.set(partition, key, to_document(stored)))),
                None => contents.remove(partition, key),
            }
        }
        if let Some(subscriber) = lock(&self.subscribers).get_mut(&partition) {
            subscriber.sizes.extend(sizes);
        }
    }
}
