//! [`Catalog`]: which keys the search indexes of one tenant cover.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};

use bytes::Bytes;
use predis_types::Database;

use crate::entry::Entry;
use crate::types::Kind;

/// The keys that an index covers. They are all in the first database.
#[derive(Debug)]
pub struct Subscription {
    /// A number from [`FeedTotals::next_number`] that names the index.
    pub id: u64,
    /// A later such number if the index has gained fields since, and otherwise `id`.
    pub revision: u64,
    /// Whether the keys are JSON documents, and not hashes.
    pub is_json: bool,
    /// A key must begin with one of these.
    pub prefixes: Vec<Bytes>,
    /// The fields that are indexed. A JSON document has one field, `$`.
    pub fields: Vec<Bytes>,
}

impl Subscription {
    pub(crate) fn covers_type(&self, entry: Entry<'_>) -> bool {
        match entry.form().kind() {
            Some(Kind::JSON) => self.is_json,
            Some(Kind::HASH | Kind::EXPIRING_HASH) => !self.is_json,
            _ => false,
        }
    }
}

/// What all feeds of one indexer share.
#[derive(Debug, Default)]
pub struct FeedTotals {
    /// The assumed size of the written documents that wait to be indexed.
    pub queued_bytes: AtomicU64,
    /// Whether the indexer is gone, so that feeds should end.
    pub is_closed: AtomicBool,
    numbers: AtomicU64,
}

impl FeedTotals {
    /// Returns a positive number that is greater than all earlier ones.
    pub fn next_number(&self) -> u64 {
        self.numbers.fetch_add(1, Relaxed) + 1
    }
}

/// The subscriptions of one tenant. Finding those of a key takes one lookup for each length that a prefix has.
#[derive(Debug)]
pub struct Catalog {
    by_prefix: BTreeMap<Bytes, Vec<Arc<Subscription>>>,
    prefix_lengths: Vec<usize>,
    pub(crate) ids: BTreeSet<u64>,
    /// The latest revision of any subscription.
    pub revision: u64,
    pub(crate) totals: Arc<FeedTotals>,
}

impl Catalog {
    /// Creates a catalog of subscriptions whose numbers are from `totals`.
    pub fn new<'a>(
        subscriptions: impl Iterator<Item = &'a Arc<Subscription>>,
        totals: Arc<FeedTotals>,
    ) -> Catalog {
        let mut catalog = Catalog {
            by_prefix: BTreeMap::new(),
            prefix_lengths: Vec::new(),
            ids: BTreeSet::new(),
            revision: 0,
            totals,
        };
        for subscription in subscriptions {
            catalog.ids.insert(subscription.id);
            catalog.revision = catalog.revision.max(subscription.revision);
            for prefix in &subscription.prefixes {
                catalog.by_prefix.entry(prefix.clone()).or_default().push(subscription.clone());
            }
        }
        catalog.prefix_lengths =
            BTreeSet::from_iter(catalog.by_prefix.keys().map(Bytes::len)).into_iter().collect();
        catalog
    }

    /// Iterates over the subscriptions whose prefixes cover a stored key, once for each such prefix.
    pub(crate) fn covering<'a>(&'a self, key: &'a [u8]) -> impl Iterator<Item = &'a Subscription> {
        let is_first = Database::split(key).0 == Database::FIRST;
        let prefixes = self.prefix_lengths.iter().map_while(move |len| key.get(..*len).filter(|_| is_first));
        prefixes.filter_map(|prefix| self.by_prefix.get(prefix)).flatten().map(|subscription| &**subscription)
    }
}
