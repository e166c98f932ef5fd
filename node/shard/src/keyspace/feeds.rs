//! Feeds tell search indexes which documents have changed.
//!
//! ```text
//!   a write ------> the key is queued ---------------.
//!   the scan -----> the key is unread, or stale -----+--> the indexer takes its fields --> it reports their size in the index
//! ```
//! An index has a feed only where it has documents, and one scan of the keys serves all indexes that are new or have gained fields.
//! So neither a write nor a restart costs more because there are many indexes.
//!
//! A feed charges a document's size in the index to the pool, and releases it together with the key. Eviction therefore sees at once
//! what it has freed, although the index follows later. The charge is no part of the keyspace's cost, because replicas have no index.

use std::collections::{BTreeMap, BTreeSet, btree_map::Entry};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use bytes::Bytes;
use predis_policy::Pool;
use predis_types::TenantId;

use super::Keyspace;
use crate::arena::Place;
use crate::data::Data;
use crate::hashing::{HashPosition, POSITION_BITS};
use crate::{Catalog, Context, FeedTotals, Shard, StoredDocument, Subscription};

/// The memory that a feed takes for a key.
const TRACKING_BYTES: u64 = 64;

/// A new document is assumed to take as much in the index as in the shard, up to this size.
const MAX_ASSUMED_BYTES: u64 = 8 << 10;

/// The limits of one step, which bound the time for which the partition is locked.
const SCANNED_PER_STEP: usize = 256;
const DOCUMENTS_PER_STEP: usize = 64;
const BYTES_PER_STEP: usize = 256 << 10;

/// Versions begin at the epoch shifted by this, so that those of different epochs never coincide.
const VERSION_BITS: u32 = 40;

/// How far an index is behind the keys of one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FeedPosition {
    /// It changes when all documents that were taken so far become void.
    pub epoch: u64,
    /// The version of the latest change.
    pub latest: u64,
    /// The indexer has taken all changes up to this version.
    pub taken: u64,
    /// The number of changed keys that it has yet to take.
    pub queued: u64,
    /// About how many older keys it has yet to examine for the first time. It is 0 exactly if none is left.
    pub unread: u64,
    /// The same for the keys that it has to read again, because the index has gained fields.
    pub stale: u64,
}

/// What the indexes of a tenant have to do in one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FeedsState {
    /// See [`FeedPosition::epoch`].
    pub epoch: u64,
    /// Whether the scan has keys left.
    pub is_scanning: bool,
    /// The indexes whose feeds have keys for them.
    pub pending: Vec<u64>,
}

#[derive(Default)]
struct Tracked {
    version: u64,
    /// The version under which the key is queued, if it is.
    queued_as: Option<u64>,
    charged_bytes: u64,
    /// Whether the indexer has ever taken the key.
    is_indexed: bool,
}

#[derive(Default)]
struct Feed {
    /// The documents, and the removed ones that are still queued, by the hash of their key.
    tracked: BTreeMap<u64, Tracked>,
    /// The keys with their assumed sizes, by the version of their first change since they were last taken.
    queue: BTreeMap<u64, (Bytes, u64)>,
    unread: Vec<Bytes>,
    stale: Vec<Bytes>,
    charged_bytes: u64,
}

impl Feed {
    fn has_keys(&self) -> bool {
        !(self.queue.is_empty() && self.unread.is_empty() && self.stale.is_empty())
    }

    /// Records a change. `cost` is that of the key if it is a document now.
    fn record(
        &mut self,
        totals: &FeedTotals,
        pool: &Pool,
        version: u64,
        hash: u64,
        key: &[u8],
        cost: Option<u64>,
    ) {
        let assumed_bytes = cost.map_or(0, |cost| TRACKING_BYTES + cost.min(MAX_ASSUMED_BYTES));
        let tracked = self.tracked.entry(hash).or_default();
        tracked.version = version;
        let queued_as = *tracked.queued_as.get_or_insert(version);
        self.queue.entry(queued_as).or_insert_with(|| {
            totals.queued_bytes.fetch_add(assumed_bytes, Relaxed);
            (Bytes::copy_from_slice(key), assumed_bytes)
        });
        let is_indexed = tracked.is_indexed;
        if cost.is_none() || tracked.charged_bytes == 0 {
            self.charge(pool, hash, assumed_bytes);
        }
        // Without this, keys that come and go faster than the indexer works would fill the queue.
        if cost.is_none() && !is_indexed {
            self.dequeue(totals, queued_as);
            self.tracked.remove(&hash);
        }
    }

    fn dequeue(&mut self, totals: &FeedTotals, version: u64) -> Option<Bytes> {
        let (key, assumed_bytes) = self.queue.remove(&version)?;
        totals.queued_bytes.fetch_sub(assumed_bytes, Relaxed);
        Some(key)
    }

    fn charge(&mut self, pool: &Pool, hash: u64, bytes: u64) {
        let Some(tracked) = self.tracked.get_mut(&hash) else { return };
        let before = std::mem::replace(&mut tracked.charged_bytes, bytes);
        self.charged_bytes = self.charged_bytes - before + bytes;
        pool.release(before);
        pool.hold(bytes);
    }

    /// Copies a key's document. Returns `None` if it has none.
    fn read(
        &mut self,
        data: &Data,
        subscription: &Subscription,
        key: &[u8],
        is_dequeued: bool,
    ) -> Option<StoredDocument> {
        let hash = data.hash(key);
        let entry =
            data.seek(hash, key).map(|(_, entry)| entry).filter(|entry| subscription.covers_type(*entry));
        let Some((entry, tracked)) = entry.zip(self.tracked.get_mut(&hash)) else {
            if is_dequeued {
                self.tracked.remove(&hash);
            }
            return None;
        };
        tracked.queued_as.take_if(|_| is_dequeued);
        tracked.is_indexed = true;
        StoredDocument::of(entry, tracked.version, Some(&subscription.fields))
    }

    fn queued_bytes(&self) -> u64 {
        self.queue.values().map(|(_, assumed_bytes)| assumed_bytes).sum()
    }
}

/// The feeds of one keyspace.
pub(super) struct Feeds {
    catalog: Arc<Catalog>,
    epoch: u64,
    version: u64,
    by_id: BTreeMap<u64, Feed>,
    /// The feeds that may have keys for the indexer.
    pending: BTreeSet<u64>,
    /// All keys have been listed for the subscriptions up to this revision.
    scanned_revision: u64,
    /// Where the scan continues, and the revision up to which it lists keys.
    scan: Option<(HashPosition, u64)>,
    /// Whether a document was written since [`Shard::take_document_write`].
    has_document_write: bool,
}

impl Feeds {
    fn new(catalog: Arc<Catalog>) -> Feeds {
        let epoch = catalog.totals.next_number();
        Feeds {
            catalog,
            epoch,
            version: epoch << VERSION_BITS,
            by_id: BTreeMap::new(),
            pending: BTreeSet::new(),
            scanned_revision: 0,
            scan: None,
            has_document_write: false,
        }
    }

    fn ids(&self) -> Vec<u64> {
        self.by_id.keys().copied().collect()
    }

    /// Continues with a later version of the catalog, and removes the feeds of the indexes that it lacks.
    fn update_catalog(&mut self, data: &Data, pool: &Pool, catalog: &Arc<Catalog>) {
        let candidates = match catalog.removed_since(&self.catalog) {
            Some(removed) => removed.to_vec(),
            None => self.ids(),
        };
        self.catalog = catalog.clone();
        self.remove(data, pool, candidates.into_iter().filter(|id| !catalog.ids.contains(id)));
    }

    fn remove(&mut self, data: &Data, pool: &Pool, ids: impl IntoIterator<Item = u64>) {
        for id in ids {
            let Some(feed) = self.by_id.remove(&id) else { continue };
            self.pending.remove(&id);
            self.catalog.totals.queued_bytes.fetch_sub(feed.queued_bytes(), Relaxed);
            pool.release(feed.charged_bytes);
            if let Some(reclaim) = data.reclaimer.filter(|_| feed.tracked.len() >= crate::LONG_WORK) {
                reclaim(Box::new(feed));
            }
        }
    }

    fn is_scanning(&self) -> bool {
        self.scanned_revision < self.catalog.revision
    }

    /// Lists the next page of existing keys for the indexes that are new or have gained fields.
    fn continue_scan(&mut self, data: &Data, pool: &Pool) {
        if !self.is_scanning() {
            return;
        }
        let (from, revision) = self.scan.unwrap_or((HashPosition::START, self.catalog.revision));
        let is_due = |number: u64| self.scanned_revision < number && number <= revision;
        let page = data.page(from, SCANNED_PER_STEP);
        for at in page.handles.into_iter().map(Place::from_bits) {
            let entry = data.entry(at);
            let key = &*data.key(at);
            let covering = self.catalog.covering(key).filter(|subscription| subscription.covers_type(entry));
            for Subscription { id, revision, .. } in
                covering.filter(|one| is_due(one.id) || is_due(one.revision))
            {
                let hash = data.hash(key);
                let feed = self.by_id.entry(*id).or_default();
                if let Entry::Vacant(vacant) = feed.tracked.entry(hash) {
                    self.version += 1;
                    vacant.insert(Tracked { version: self.version, ..Tracked::default() });
                    feed.charge(pool, hash, TRACKING_BYTES);
                    feed.unread.push(Bytes::copy_from_slice(key));
                } else if revision != id && is_due(*revision) {
                    feed.stale.push(Bytes::copy_from_slice(key));
                }
                self.pending.insert(*id);
            }
        }
        self.scan = page.next.map(|next| (next, revision));
        if self.scan.is_none() {
            self.scanned_revision = revision;
        }
    }
}

impl Drop for Feeds {
    fn drop(&mut self) {
        self.catalog
            .totals
            .queued_bytes
            .fetch_sub(self.by_id.values().map(Feed::queued_bytes).sum(), Relaxed);
    }
}

impl Keyspace {
    /// Returns the memory that is charged to the pool for indexes.
    pub(super) fn indexed_bytes(&self) -> u64 {
        self.feeds.iter().flat_map(|feeds| feeds.by_id.values()).map(|feed| feed.charged_bytes).sum()
    }

    /// Returns the present version of a document in an index, if it is known.
    pub(crate) fn document_version(&self, id: u64, hash: u64) -> Option<u64> {
        Some(self.feeds.as_ref()?.by_id.get(&id)?.tracked.get(&hash)?.version)
    }

    /// Tells the feeds that a key has changed.
    pub(super) fn update_feeds(&mut self, pool: &Pool, hash: u64, key: &[u8]) {
        let Some(feeds) = self.feeds.as_deref_mut() else { return };
        if feeds.catalog.totals.is_closed.load(Relaxed) {
            return drop(self.remove_feeds(pool));
        }
        let Feeds { catalog, version, by_id, pending, has_document_write, .. } = feeds;
        for subscription in catalog.covering(key) {
            let found = self.data.seek(hash, key).filter(|(_, entry)| subscription.covers_type(*entry));
            let feed = match found {
                Some(_) => Some(by_id.entry(subscription.id).or_default()),
                None => by_id.get_mut(&subscription.id).filter(|feed| feed.tracked.contains_key(&hash)),
            };
            let Some(feed) = feed else { continue };
            *version += 1;
            feed.record(
                &catalog.totals,
                pool,
                *version,
                hash,
                key,
                found.map(|(at, _)| self.data.cost_of(at)),
            );
            pending.insert(subscription.id);
            *has_document_write |= found.is_some();
        }
    }

    /// Ends all feeds, and returns their catalog.
    fn remove_feeds(&mut self, pool: &Pool) -> Option<Arc<Catalog>> {
        let mut feeds = self.feeds.take()?;
        feeds.remove(&self.data, pool, feeds.ids());
        Some(feeds.catalog.clone())
    }

    /// Begins a new epoch, in which all keys are scanned again.
    pub(super) fn restart_feeds(&mut self, pool: &Pool) {
        self.feeds = self.remove_feeds(pool).map(|catalog| Box::new(Feeds::new(catalog)));
    }

    /// Begins a new epoch without a scan, because all keys are being removed.
    pub(super) fn reset_feeds(&mut self, pool: &Pool) {
        self.restart_feeds(pool);
        self.feeds.iter_mut().for_each(|feeds| feeds.scanned_revision = feeds.catalog.revision);
    }
}

impl Shard {
    /// Makes the tenant's feeds those of `catalog`, which must not be older than the previous one.
    pub fn attach_catalog(&mut self, cx: &Context<'_>, catalog: &Arc<Catalog>) {
        if self.tenants.get(cx.tenant).is_none() {
            let new = self.new_keyspace(cx);
            self.tenants.insert(cx.tenant, new);
        }
        let Some(keyspace) = self.tenants.get_mut(cx.tenant) else { return };
        let is_empty = keyspace.len() == 0;
        match &mut keyspace.feeds {
            Some(feeds) if Arc::ptr_eq(&feeds.catalog, catalog) => return,
            Some(feeds) if Arc::ptr_eq(&feeds.catalog.totals, &catalog.totals) => {
                feeds.update_catalog(&keyspace.data, cx.pool, catalog);
            }
            _ => {
                keyspace.remove_feeds(cx.pool);
                keyspace.feeds = Some(Box::new(Feeds::new(catalog.clone())));
            }
        }
        if let Some(feeds) = keyspace.feeds.as_mut().filter(|_| is_empty) {
            feeds.scanned_revision = catalog.revision;
            feeds.scan = None;
        }
    }

    /// Ends the tenant's feeds.
    pub fn detach_catalog(&mut self, tenant: TenantId, pool: &Pool) {
        if let Some(keyspace) = self.tenants.get_mut(tenant) {
            keyspace.remove_feeds(pool);
        }
    }

    fn feeds_mut(&mut self, tenant: TenantId) -> Option<(&mut Feeds, &Data)> {
        let Keyspace { feeds, data, .. } = self.tenants.get_mut(tenant)?;
        Some((feeds.as_deref_mut()?, data))
    }

    /// Continues the scan, and returns what the indexes have to do. Returns `None` if no catalog is attached.
    pub fn poll_feeds(&mut self, tenant: TenantId, pool: &Pool) -> Option<FeedsState> {
        let (feeds, data) = self.feeds_mut(tenant)?;
        feeds.continue_scan(data, pool);
        feeds.pending.retain(|id| feeds.by_id.get(id).is_some_and(Feed::has_keys));
        Some(FeedsState {
            epoch: feeds.epoch,
            is_scanning: feeds.is_scanning(),
            pending: feeds.pending.iter().copied().collect(),
        })
    }

    /// Returns the position of an index of the indexer with these `totals`, or `None` if the attached catalog lacks it.
    pub fn feed_position(
        &self,
        tenant: TenantId,
        totals: &Arc<FeedTotals>,
        subscription: &Subscription,
    ) -> Option<FeedPosition> {
        let keyspace = self.tenants.get(tenant)?;
        let feeds = keyspace.feeds.as_ref().filter(|feeds| {
            let Catalog { totals: own, revision, ids, .. } = &*feeds.catalog;
            Arc::ptr_eq(own, totals) && *revision >= subscription.revision && ids.contains(&subscription.id)
        })?;
        let unscanned = |number: u64| match feeds.scan {
            _ if number <= feeds.scanned_revision => 0,
            Some((position, revision)) if number <= revision => {
                let scanned = (u128::from(position.bits()) * keyspace.len() as u128) >> POSITION_BITS;
                (keyspace.len() - scanned as usize).max(1)
            }
            _ => keyspace.len().max(1),
        };
        let none = Feed::default();
        let feed = feeds.by_id.get(&subscription.id).unwrap_or(&none);
        let rescanned =
            if subscription.revision == subscription.id { 0 } else { unscanned(subscription.revision) };
        Some(FeedPosition {
            epoch: feeds.epoch,
            latest: feeds.version,
            taken: feed.queue.first_key_value().map_or(feeds.version, |(version, _)| version - 1),
            queued: feed.queue.len() as u64,
            unread: (feed.unread.len() + unscanned(subscription.id)) as u64,
            stale: (feed.stale.len() + rescanned) as u64,
        })
    }

    /// Returns some of the keys that have changed, oldest first, and with `reads_older` some that the scan has listed. A key without a
    /// document has to be removed from the index.
    pub fn take_documents(
        &mut self,
        tenant: TenantId,
        pool: &Pool,
        subscription: &Subscription,
        reads_older: bool,
    ) -> Vec<(Bytes, Option<StoredDocument>)> {
        let mut taken = Vec::new();
        let Some((feeds, data)) = self.feeds_mut(tenant) else { return taken };
        if subscription.revision > feeds.scanned_revision {
            feeds.continue_scan(data, pool);
        }
        let Some(feed) = feeds.by_id.get_mut(&subscription.id) else { return taken };
        let mut taken_bytes = 0;
        while taken.len() < DOCUMENTS_PER_STEP && taken_bytes < BYTES_PER_STEP {
            // The two kinds take turns, so that constant writes do not keep an index from being completed.
            let oldest = feed.queue.first_key_value().map(|(version, _)| *version);
            let changed = oldest.and_then(|version| feed.dequeue(&feeds.catalog.totals, version));
            let older = reads_older.then(|| feed.unread.pop().or_else(|| feed.stale.pop())).flatten();
            if changed.is_none() && older.is_none() {
                break;
            }
            for (key, is_dequeued) in
                changed.map(|key| (key, true)).into_iter().chain(older.map(|key| (key, false)))
            {
                let document = feed.read(data, subscription, &key, is_dequeued);
                taken_bytes += document.as_ref().map_or(0, StoredDocument::size_bytes);
                taken.push((key, document));
            }
        }
        for list in [&mut feed.unread, &mut feed.stale].into_iter().filter(|list| list.is_empty()) {
            list.shrink_to_fit();
        }
        taken
    }

    /// Charges the sizes that documents take in an index, unless they have been removed since they were taken.
    pub fn charge_documents(&mut self, tenant: TenantId, pool: &Pool, id: u64, sizes: &[(Bytes, u64)]) {
        let Some((feeds, data)) = self.feeds_mut(tenant) else { return };
        let Some(feed) = feeds.by_id.get_mut(&id) else { return };
        for (key, size_bytes) in sizes {
            let hash = data.hash(key);
            if feed.tracked.get(&hash).is_some_and(|tracked| tracked.charged_bytes > 0) {
                feed.charge(pool, hash, TRACKING_BYTES + size_bytes);
            }
        }
    }

    /// Returns true if one of the tenant's documents was written since the last call.
    pub fn take_document_write(&mut self, tenant: TenantId) -> bool {
        self.feeds_mut(tenant).is_some_and(|(feeds, _)| std::mem::take(&mut feeds.has_document_write))
    }
}
