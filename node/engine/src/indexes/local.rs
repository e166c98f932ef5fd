//! One index on this node, and how it follows the feeds of its partitions.
//!
//! Locks are taken in the order: contents, partition, readers. The contents stay locked while documents are taken from a feed and
//! indexed. A search that sees an empty feed therefore finds all of its documents in the index.

use super::{Indexes, Unavailable};
use crate::{
    memory::is_over_budget,
    partitions::{KeptLock, Partition},
    threads::block_in_place,
};
use bytes::Bytes;
use predis_policy::Pool;
use predis_search::{Document, Index, Schema, Source, Summary};
use predis_shard::{FeedPosition, FeedTotals, Shard, StoredDocument, Subscription};
use predis_types::{PartitionId, TenantId, lock};
use std::{
    collections::BTreeMap,
    sync::{
        Arc, Mutex,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
};
use tokio::sync::{RwLock, RwLockReadGuard};

/// Up to this many documents and bytes are indexed without handing the thread's other tasks to another thread.
const MAX_INLINE_DOCUMENTS: usize = 4;
const MAX_INLINE_BYTES: usize = 16 << 10;

/// By how many eighths of its budget a tenant that cannot evict may exceed it before the build of an index waits.
#[derive(Clone, Copy, Debug)]
pub struct Overdraft {
    first_build: u64,
    /// After a start or a failover. It suffices for all documents that were accepted, but not for an index that has never fitted.
    rebuild: u64,
}

impl Overdraft {
    /// `is_new` says whether a client has just asked for the definition. A node of a sharded cluster needs more for a rebuild,
    /// because it may have taken over as many partitions as it had.
    pub fn new(is_new: bool, is_sharded: bool) -> Overdraft {
        let rebuild = if is_sharded { 8 } else { 4 };
        Overdraft { first_build: if is_new { 1 } else { rebuild }, rebuild }
    }
}

/// How far an index has followed one partition.
#[derive(Clone, Copy)]
pub(crate) enum Progress {
    Unavailable(Unavailable),
    /// The tenant has no keys there.
    Empty,
    /// The partition does not know the index yet, and has this many keys.
    Unknown(u64),
    Following {
        position: FeedPosition,
        /// Whether the contents have any documents of the position's epoch.
        has_documents: bool,
        /// Whether the keys that the scan has listed wait for free memory.
        lacks_memory: bool,
    },
}

impl Progress {
    /// Returns true if the build waits for free memory.
    pub(crate) fn is_paused(&self) -> bool {
        matches!(self, Progress::Following { lacks_memory: true, .. })
    }

    /// Returns about how many keys the index has yet to examine.
    pub(crate) fn backlog(&self) -> u64 {
        match self {
            Progress::Unknown(keys) => *keys,
            Progress::Following { position, .. } => position.queued + position.unread.max(position.stale),
            _ => 0,
        }
    }
}

/// A partition from which the contents have documents.
struct Reader {
    epoch: u64,
    /// The sizes of indexed documents that have yet to be charged. They wait here if the partition is busy.
    sizes: Vec<(Bytes, u64)>,
}

/// What stays when an index gains fields.
struct Shared {
    contents: RwLock<Index>,
    readers: Mutex<BTreeMap<PartitionId, Reader>>,
    recent_summary: Mutex<Summary>,
}

/// One definition of an index on this node.
pub struct LocalIndex {
    /// The parsed definition.
    pub schema: Arc<Schema>,
    pub(super) definition: Arc<[String]>,
    pub(super) tenant: TenantId,
    pub(crate) subscription: Arc<Subscription>,
    /// The number of fields that documents have without being read again.
    pub(crate) older_fields: usize,
    overdraft: Overdraft,
    /// The revision up to which the tenant's indexes have been complete at some time.
    settled_revision: Arc<AtomicU64>,
    totals: Arc<FeedTotals>,
    shared: Arc<Shared>,
}

/// What a new definition is created from.
pub(super) struct Origin<'a> {
    pub(super) tenant: TenantId,
    pub(super) totals: &'a Arc<FeedTotals>,
    pub(super) settled_revision: &'a Arc<AtomicU64>,
    pub(super) overdraft: Overdraft,
    /// The index that has had the name so far.
    pub(super) previous: Option<&'a LocalIndex>,
}

pub(crate) fn to_document(stored: &StoredDocument) -> Document<'_> {
    Document { fields: &stored.fields, expire_at_ms: stored.expire_at_ms, version: stored.version }
}

impl LocalIndex {
    /// Creates an index. It keeps the contents of the previous one if it only adds fields to that. Returns `None` if this release
    /// cannot parse the definition.
    pub(super) fn new(definition: &Arc<[String]>, origin: Origin<'_>) -> Option<LocalIndex> {
        let schema = Arc::new(Schema::parse(definition).ok()?);
        let extended = origin.previous.filter(|previous| {
            let added = definition
                .strip_prefix(&previous.definition[..])
                .and_then(|added| Schema::count_fields(added).ok());
            added.is_some_and(|added| previous.schema.field_count() + added == schema.field_count())
        });
        let revision = origin.totals.next_number();
        let new_contents = || Shared {
            contents: RwLock::new(Index::new(schema.clone())),
            readers: Mutex::default(),
            recent_summary: Mutex::default(),
        };
        Some(LocalIndex {
            definition: definition.clone(),
            tenant: origin.tenant,
            subscription: Arc::new(Subscription {
                id: extended.map_or(revision, |previous| previous.subscription.id),
                revision,
                is_json: schema.source == Source::Json,
                prefixes: schema.prefixes.clone(),
                fields: schema.stored_fields(),
            }),
            older_fields: extended.map_or(schema.field_count(), |previous| {
                if previous.is_settled() { previous.schema.field_count() } else { previous.older_fields }
            }),
            overdraft: origin.overdraft,
            settled_revision: origin.settled_revision.clone(),
            totals: origin.totals.clone(),
            shared: extended.map_or_else(|| Arc::new(new_contents()), |previous| previous.shared.clone()),
            schema,
        })
    }

    /// Returns true if both are the same index, although one may have more fields. An index that was dropped and created again with
    /// other prefixes is another one.
    pub fn is_version_of(&self, other: &LocalIndex) -> bool {
        self.subscription.id == other.subscription.id
    }

    fn is_settled(&self) -> bool {
        self.subscription.revision <= self.settled_revision.load(Relaxed)
    }

    /// Returns the state of the index as of its last step in the background.
    pub fn recent_summary(&self) -> Summary {
        lock(&self.shared.recent_summary).clone()
    }

    /// Locks the contents for a search. They have at least the fields of this definition.
    pub(crate) async fn contents(&self) -> RwLockReadGuard<'_, Index> {
        let contents = self.shared.contents.read().await;
        if contents.has_fields_of(&self.schema) {
            return contents;
        }
        drop(contents);
        let mut contents = self.shared.contents.write().await;
        contents.extend(&self.schema);
        contents.downgrade()
    }

    /// Returns the epoch of the documents that the contents have from a partition.
    pub(crate) fn epoch(&self, partition: PartitionId) -> Option<u64> {
        Some(lock(&self.shared.readers).get(&partition)?.epoch)
    }

    /// Returns true if older keys must not be read now.
    fn lacks_memory(&self, pool: &Pool) -> bool {
        let eighths = if self.is_settled() { self.overdraft.rebuild } else { self.overdraft.first_build };
        pool.used().saturating_sub(pool.budget()) > pool.budget() / 8 * eighths && !pool.has_victims()
    }

    /// Returns how far the index has followed the shard of a primary.
    pub(crate) fn progress_in(&self, shard: &Shard, pool: &Pool) -> Progress {
        match shard.feed_position(self.tenant, &self.totals, &self.subscription) {
            _ if shard.is_empty(self.tenant) => Progress::Empty,
            None => Progress::Unknown(shard.len(self.tenant) as u64),
            Some(position) => Progress::Following {
                position,
                has_documents: self.epoch(shard.partition()) == Some(position.epoch),
                lacks_memory: position.unread + position.stale > 0 && self.lacks_memory(pool),
            },
        }
    }

    /// Indexes some of the keys that have changed in a partition, and returns how far that has got.
    pub(crate) async fn step(&self, indexes: &Indexes, partition: &Partition) -> Progress {
        let mut contents = self.shared.contents.write().await;
        let mut is_reset = false;
        let taken = indexes.with_primary(self.tenant, partition, |shard, pool, tenant| {
            // The latest definition says which fields to take, because the scan may already list keys for it.
            let latest = tenant.by_id.get(&self.subscription.id)?;
            let epoch = shard.feed_position(self.tenant, &self.totals, &latest.subscription)?.epoch;
            let documents =
                shard.take_documents(self.tenant, pool, &latest.subscription, !latest.lacks_memory(pool));
            is_reset = self.leave(partition.id, Some(epoch));
            if !documents.is_empty() {
                lock(&self.shared.readers).entry(partition.id).or_insert(Reader { epoch, sizes: Vec::new() });
            }
            Some((documents, latest.schema.clone(), self.progress_in(shard, pool)))
        });
        let (documents, progress) = match taken {
            Err(Unavailable::Busy) => return Progress::Unavailable(Unavailable::Busy),
            Ok(Some((documents, schema, progress))) => {
                contents.extend(&schema);
                (documents, progress)
            }
            Ok(None) | Err(Unavailable::NotPrimary) => {
                is_reset = self.leave(partition.id, None);
                (Vec::new(), Progress::Unavailable(Unavailable::NotPrimary))
            }
        };
        let size_bytes: usize =
            documents.iter().flat_map(|(_, stored)| stored).map(StoredDocument::size_bytes).sum();
        let is_quick = !is_reset && documents.len() <= MAX_INLINE_DOCUMENTS && size_bytes <= MAX_INLINE_BYTES;
        let mut apply = || {
            if is_reset {
                contents.remove_partition(partition.id);
            }
            self.apply(&mut contents, partition.id, &documents);
            contents.hide_expired(indexes.partitions.now().steady.steady_ms);
        };
        if is_quick {
            apply()
        } else {
            block_in_place(apply)
        }
        drop(contents);
        indexes.note_step(self, documents.len());
        let begin_eviction = || {
            let now = indexes.partitions.now();
            indexes.memory.begin_eviction(&mut KeptLock::default(), self.tenant, size_bytes, now)
        };
        if let Some(pending) = self.charge(indexes, partition).then(begin_eviction).flatten() {
            indexes.memory.finish_eviction(pending).await;
        }
        progress
    }

    /// Stops reading a partition unless its documents are of the epoch `current`. Returns true if they have to be removed.
    fn leave(&self, partition: PartitionId, current: Option<u64>) -> bool {
        let mut readers = lock(&self.shared.readers);
        readers.get(&partition).is_some_and(|reader| Some(reader.epoch) != current)
            && readers.remove(&partition).is_some()
    }

    fn apply(
        &self,
        contents: &mut Index,
        partition: PartitionId,
        documents: &[(Bytes, Option<StoredDocument>)],
    ) {
        let mut sizes = Vec::new();
        for (key, stored) in documents {
            match stored {
                Some(stored) => sizes.push((key.clone(), contents.set(partition, key, to_document(stored)))),
                None => contents.remove(partition, key),
            }
        }
        if let Some(reader) = lock(&self.shared.readers).get_mut(&partition) {
            reader.sizes.extend(sizes);
        }
    }

    /// Charges the sizes that are known. Returns true if the tenant is over its budget then.
    fn charge(&self, indexes: &Indexes, partition: &Partition) -> bool {
        let charged = indexes.with_primary(self.tenant, partition, |shard, pool, _| {
            let sizes = lock(&self.shared.readers)
                .get_mut(&partition.id)
                .map(|reader| std::mem::take(&mut reader.sizes));
            shard.charge_documents(self.tenant, pool, self.subscription.id, &sizes.unwrap_or_default());
            is_over_budget(pool)
        });
        charged == Ok(true)
    }

    /// Charges what a busy partition has left, and updates the summary. Returns true if that has to be repeated later.
    pub(super) async fn tidy(&self, indexes: &Indexes, backlog: u64) -> bool {
        let uncharged: Vec<PartitionId> = lock(&self.shared.readers)
            .iter()
            .filter(|(_, reader)| !reader.sizes.is_empty())
            .map(|(id, _)| *id)
            .collect();
        for partition in uncharged.iter().filter_map(|id| indexes.partitions.get(*id)) {
            self.charge(indexes, partition);
        }
        let followed: Vec<PartitionId> = lock(&self.shared.readers).keys().copied().collect();
        let mut summary = self.shared.contents.read().await.summary(&followed);
        summary.backlog = backlog;
        *lock(&self.shared.recent_summary) = summary;
        !uncharged.is_empty() || backlog > 0
    }

    /// Does one step of the work on which no search depends. Returns false if there is none.
    pub(super) async fn maintain(&self) -> bool {
        if !self.shared.contents.read().await.needs_maintenance() {
            return false;
        }
        let mut contents = self.shared.contents.write().await;
        block_in_place(|| contents.maintain());
        true
    }
}
