//! Feeds tell search indexes which documents have changed.
//!
//! ```text
//!   a write, or the initial scan --> the key is queued --> the indexer takes its fields --> it reports their size in the index
//! ```
//! A feed charges that size to the pool, and releases it together with the key. Eviction therefore sees at once what it has
//! freed, although the index follows later. The charge is no part of the keyspace's cost, because replicas have no index.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use bytes::Bytes;
use predis_policy::Pool;
use predis_types::TenantId;

use super::Keyspace;
use crate::arena::Place;
use crate::data::Data;
use crate::documents::{StoredDocument, Subscription};
use crate::hashing::{HashPosition, POSITION_BITS};
use crate::shard::Shard;

/// The memory that a feed takes for a key.
const TRACKING_BYTES: u64 = 64;

/// A new document is assumed to take as much in the index as in the shard, up to this size.
const MAX_ASSUMED_BYTES: u64 = 8 << 10;

/// The limits of one step, which bound the time for which the partition is locked.
const SCANNED_PER_STEP: usize = 256;
const DOCUMENTS_PER_STEP: usize = 64;
const BYTES_PER_STEP: usize = 256 << 10;

/// The initial scan waits while nothing can be evicted, and the budget is exceeded by itself divided by this number. The
/// allowance lets a full node build the indexes again that it had before a restart.
const OVERDRAFT_DIVISOR: u64 = 8;

/// How far an index is behind the keys of one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FeedPosition {
    /// The version of the latest change, or `None` until the initial scan is complete.
    pub latest: Option<u64>,
    /// The indexer has taken all changes up to this version.
    pub taken: u64,
    /// About how many keys it has yet to examine. It is 0 exactly if nothing is left.
    pub backlog: u64,
    /// Whether nothing is queued, and the initial scan waits for free memory.
    pub lacks_memory: bool,
}

struct Tracked {
    version: u64,
    /// The version under which the key is queued, if it is.
    queued_as: Option<u64>,
    charged_bytes: u64,
    /// Whether the indexer has ever taken the key.
    is_indexed: bool,
}

struct Feed {
    /// The feed ends when the indexer drops this.
    subscription: Weak<Subscription>,
    /// The documents, and the removed ones that are still queued, by the hash of their key.
    tracked: BTreeMap<u64, Tracked>,
    /// The keys by the version of their first change since they were last taken.
    queue: BTreeMap<u64, Bytes>,
    version: u64,
    /// Where the initial scan continues.
    scan: Option<HashPosition>,
    /// The version of the last key that the scan has queued.
    scanned_version: u64,
    charged_bytes: u64,
}

impl Feed {
    fn is_of(&self, subscription: &Arc<Subscription>) -> bool {
        self.subscription.as_ptr() == Arc::as_ptr(subscription)
    }

    fn taken(&self) -> u64 {
        self.queue.first_key_value().map_or(self.version, |(version, _)| version - 1)
    }

    /// Records a change. `cost` is that of the key if it is a document now.
    fn record(&mut self, pool: &Pool, hash: u64, key: &[u8], cost: Option<u64>) {
        if cost.is_none() && !self.tracked.contains_key(&hash) {
            return;
        }
        self.version += 1;
        let new = Tracked { version: 0, queued_as: None, charged_bytes: 0, is_indexed: false };
        let tracked = self.tracked.entry(hash).or_insert(new);
        tracked.version = self.version;
        let queued_as = *tracked.queued_as.get_or_insert(self.version);
        self.queue.entry(queued_as).or_insert_with(|| Bytes::copy_from_slice(key));
        let is_indexed = tracked.is_indexed;
        match cost {
            Some(_) if tracked.charged_bytes > 0 => {}
            Some(cost) => self.charge(pool, hash, TRACKING_BYTES + cost.min(MAX_ASSUMED_BYTES)),
            None => self.charge(pool, hash, 0),
        }
        // Without this, keys that come and go faster than the indexer works would fill the queue.
        if cost.is_none() && !is_indexed {
            self.queue.remove(&queued_as);
            self.tracked.remove(&hash);
        }
    }

    fn charge(&mut self, pool: &Pool, hash: u64, bytes: u64) {
        let Some(tracked) = self.tracked.get_mut(&hash) else { return };
        let before = std::mem::replace(&mut tracked.charged_bytes, bytes);
        self.charged_bytes = self.charged_bytes - before + bytes;
        pool.release(before);
        pool.hold(bytes);
    }

    /// Queues the next page of existing keys, once the previous page has been taken.
    fn continue_scan(&mut self, data: &Data, pool: &Pool, subscription: &Subscription) {
        let Some(from) = self.scan.filter(|_| self.taken() >= self.scanned_version && !is_overdrawn(pool))
        else {
            return;
        };
        let page = data.page(from, SCANNED_PER_STEP);
        for at in page.handles.into_iter().map(Place::from_bits) {
            let entry = data.entry(at);
            if subscription.covers_key(entry.key())
                && subscription.covers_type(entry)
                && let hash = data.hasher.hash(entry.key())
                && !self.tracked.contains_key(&hash)
            {
                self.record(pool, hash, entry.key(), Some(0));
                self.scanned_version = self.version;
            }
        }
        self.scan = page.next;
    }

    fn take_next(
        &mut self,
        data: &Data,
        subscription: &Subscription,
    ) -> Option<(Bytes, Option<StoredDocument>)> {
        let (_, key) = self.queue.pop_first()?;
        let hash = data.hasher.hash(&key);
        let entry =
            data.seek(hash, &key).map(|(_, entry)| entry).filter(|entry| subscription.covers_type(*entry));
        let Some((entry, tracked)) = entry.zip(self.tracked.get_mut(&hash)) else {
            self.tracked.remove(&hash);
            return Some((key, None));
        };
        tracked.queued_as = None;
        tracked.is_indexed = true;
        Some((key, StoredDocument::of(entry, tracked.version, Some(&subscription.fields))))
    }
}

fn is_overdrawn(pool: &Pool) -> bool {
    pool.used().saturating_sub(pool.budget()) > pool.budget() / OVERDRAFT_DIVISOR && !pool.has_victims()
}

/// The feeds of one keyspace, one for each index.
#[derive(Default)]
pub(super) struct Feeds(Vec<Feed>);

impl Keyspace {
    fn feeds(&self) -> &[Feed] {
        self.feeds.as_ref().map_or(&[], |feeds| &feeds.0)
    }

    fn feed(&self, subscription: &Arc<Subscription>) -> Option<&Feed> {
        self.feeds().iter().find(|feed| feed.is_of(subscription))
    }

    /// Returns the memory that is charged to the pool for indexes.
    pub(super) fn indexed_bytes(&self) -> u64 {
        self.feeds().iter().map(|feed| feed.charged_bytes).sum()
    }

    /// Returns the present version of a document, if it is known.
    pub(crate) fn document_version(&self, subscription: &Arc<Subscription>, hash: u64) -> Option<u64> {
        Some(self.feed(subscription)?.tracked.get(&hash)?.version)
    }

    /// Tells the feeds that a key has changed.
    pub(super) fn update_feeds(&mut self, pool: &Pool, hash: u64, key: &[u8]) {
        let Some(feeds) = &mut self.feeds else { return };
        let mut has_ended_feed = false;
        for feed in &mut feeds.0 {
            match feed.subscription.upgrade() {
                Some(subscription) if subscription.covers_key(key) => {
                    let found =
                        self.data.seek(hash, key).filter(|(_, entry)| subscription.covers_type(*entry));
                    feed.record(pool, hash, key, found.map(|(at, _)| self.data.cost_of(at)));
                }
                Some(_) => {}
                None => has_ended_feed = true,
            }
        }
        if has_ended_feed {
            self.remove_feeds(pool, false);
        }
    }

    /// Removes the feeds that have ended, or all feeds.
    pub(super) fn remove_feeds(&mut self, pool: &Pool, removes_all: bool) {
        let Some(feeds) = &mut self.feeds else { return };
        for feed in feeds.0.extract_if(.., |feed| removes_all || feed.subscription.strong_count() == 0) {
            pool.release(feed.charged_bytes);
            if let Some(reclaim) = self.data.reclaimer.filter(|_| feed.tracked.len() >= crate::LONG_WORK) {
                reclaim(Box::new(feed));
            }
        }
        self.feeds.take_if(|feeds| feeds.0.is_empty());
    }
}

impl Shard {
    /// Starts a feed of all documents that `subscription` covers. It ends when the last reference to `subscription` is dropped, or
    /// with a flush. Does nothing if the tenant has never had keys here.
    pub fn subscribe(&mut self, tenant: TenantId, subscription: &Arc<Subscription>) {
        let Some(keyspace) = self.tenants.get_mut(tenant) else { return };
        keyspace.feeds.get_or_insert_default().0.push(Feed {
            subscription: Arc::downgrade(subscription),
            tracked: BTreeMap::new(),
            queue: BTreeMap::new(),
            version: 0,
            scan: Some(HashPosition::START),
            scanned_version: 0,
            charged_bytes: 0,
        });
    }

    /// Returns the position of a feed, or `None` if the shard has no such feed.
    pub fn feed_position(
        &self,
        tenant: TenantId,
        pool: &Pool,
        subscription: &Arc<Subscription>,
    ) -> Option<FeedPosition> {
        let keyspace = self.tenants.get(tenant)?;
        let feed = keyspace.feed(subscription)?;
        let unscanned = feed.scan.map_or(0, |position| {
            let scanned = (u128::from(position.bits()) * keyspace.len() as u128) >> POSITION_BITS;
            (keyspace.len() - scanned as usize).max(1)
        });
        Some(FeedPosition {
            latest: feed.scan.is_none().then_some(feed.version),
            taken: feed.taken(),
            backlog: (feed.queue.len() + unscanned) as u64,
            lacks_memory: feed.scan.is_some() && feed.queue.is_empty() && is_overdrawn(pool),
        })
    }

    fn feed_mut(&mut self, tenant: TenantId, subscription: &Arc<Subscription>) -> Option<(&mut Feed, &Data)> {
        let Keyspace { feeds, data, .. } = self.tenants.get_mut(tenant)?;
        Some((feeds.as_mut()?.0.iter_mut().find(|feed| feed.is_of(subscription))?, data))
    }

    /// Charges the sizes that documents take in the index, unless they have been removed since they were taken.
    pub fn charge_documents(
        &mut self,
        tenant: TenantId,
        pool: &Pool,
        subscription: &Arc<Subscription>,
        sizes: &[(Bytes, u64)],
    ) {
        let Some((feed, data)) = self.feed_mut(tenant, subscription) else { return };
        for (key, size_bytes) in sizes {
            let hash = data.hasher.hash(key);
            if feed.tracked.get(&hash).is_some_and(|tracked| tracked.charged_bytes > 0) {
                feed.charge(pool, hash, TRACKING_BYTES + size_bytes);
            }
        }
    }

    /// Returns some of the keys that have changed, oldest first. A key without a document has to be removed from the index.
    pub fn take_documents(
        &mut self,
        tenant: TenantId,
        pool: &Pool,
        subscription: &Arc<Subscription>,
    ) -> Vec<(Bytes, Option<StoredDocument>)> {
        let mut taken = Vec::new();
        let Some((feed, data)) = self.feed_mut(tenant, subscription) else { return taken };
        feed.continue_scan(data, pool, subscription);
        let mut taken_bytes = 0;
        while taken.len() < DOCUMENTS_PER_STEP
            && taken_bytes < BYTES_PER_STEP
            && let Some((key, document)) = feed.take_next(data, subscription)
        {
            taken_bytes += document.as_ref().map_or(0, StoredDocument::size_bytes);
            taken.push((key, document));
        }
        taken
    }

    /// Frees the tenant's feeds that have ended. Returns true if any other remains.
    pub fn remove_ended_feeds(&mut self, tenant: TenantId, pool: &Pool) -> bool {
        self.tenants.get_mut(tenant).is_some_and(|keyspace| {
            keyspace.remove_feeds(pool, false);
            keyspace.feeds.is_some()
        })
    }
}
