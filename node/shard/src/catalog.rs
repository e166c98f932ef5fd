//! [`Catalog`]: which keys the search indexes of one tenant cover.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};

use bytes::Bytes;
use predis_types::Database;
use rpds::{RedBlackTreeMapSync, RedBlackTreeSetSync};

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
///
/// Each change makes a new version, which shares most of its structure with the previous one.
#[derive(Clone, Debug)]
pub struct Catalog {
    /// The subscriptions of each prefix, in the order of their ids. Each write iterates over some, which in a tree would allocate.
    by_prefix: RedBlackTreeMapSync<Bytes, Vec<Arc<Subscription>>>,
    /// The number of prefixes of each length.
    prefix_lengths: BTreeMap<usize, usize>,
    pub(crate) ids: RedBlackTreeSetSync<u64>,
    /// The latest revision that any subscription has had.
    pub revision: u64,
    pub(crate) totals: Arc<FeedTotals>,
    /// A number from [`FeedTotals::next_number`] that names this version.
    version: u64,
    previous_version: Option<u64>,
    /// The subscriptions that were removed or replaced since the previous version.
    removed: Vec<u64>,
}

impl Catalog {
    /// Creates an empty catalog, for subscriptions whose numbers are from `totals`.
    pub fn new(totals: Arc<FeedTotals>) -> Catalog {
        Catalog {
            by_prefix: RedBlackTreeMapSync::default(),
            prefix_lengths: BTreeMap::new(),
            ids: RedBlackTreeSetSync::default(),
            revision: 0,
            version: totals.next_number(),
            previous_version: None,
            removed: Vec::new(),
            totals,
        }
    }

    /// Returns the next version. A subscription that gains fields is removed, and added again with the same id.
    pub fn with_changes(&self, removed: &[Arc<Subscription>], added: &[Arc<Subscription>]) -> Catalog {
        let mut next = Catalog {
            version: self.totals.next_number(),
            previous_version: Some(self.version),
            removed: removed.iter().map(|subscription| subscription.id).collect(),
            ..self.clone()
        };
        removed.iter().for_each(|subscription| next.remove(subscription));
        added.iter().for_each(|subscription| next.add(subscription));
        next
    }

    fn remove(&mut self, subscription: &Subscription) {
        self.ids.remove_mut(&subscription.id);
        for prefix in &subscription.prefixes {
            let Some(subscriptions) = self.by_prefix.get_mut(prefix) else { continue };
            subscriptions.retain(|other| other.id != subscription.id);
            if subscriptions.is_empty() {
                self.by_prefix.remove_mut(prefix);
                self.prefix_lengths.entry(prefix.len()).and_modify(|prefixes| *prefixes -= 1);
                self.prefix_lengths.retain(|_, prefixes| *prefixes > 0);
            }
        }
    }

    fn add(&mut self, subscription: &Arc<Subscription>) {
        self.ids.insert_mut(subscription.id);
        self.revision = self.revision.max(subscription.revision);
        for prefix in &subscription.prefixes {
            let Some(others) = self.by_prefix.get_mut(prefix) else {
                *self.prefix_lengths.entry(prefix.len()).or_default() += 1;
                self.by_prefix.insert_mut(prefix.clone(), vec![subscription.clone()]);
                continue;
            };
            // A subscription may name a prefix twice.
            if let Err(index) = others.binary_search_by_key(&subscription.id, |other| other.id) {
                others.insert(index, subscription.clone());
            }
        }
    }

    /// Returns the ids that this version may lack, if `earlier` is the previous one.
    pub(crate) fn removed_since(&self, earlier: &Catalog) -> Option<&[u64]> {
        (self.previous_version == Some(earlier.version)).then_some(&self.removed)
    }

    /// Iterates over the subscriptions whose prefixes cover a stored key, once for each such prefix.
    pub(crate) fn covering<'a>(&'a self, key: &'a [u8]) -> impl Iterator<Item = &'a Subscription> {
        let is_first = Database::split(key).0 == Database::FIRST;
        let prefixes = self.prefix_lengths.keys().map_while(move |len| key.get(..*len).filter(|_| is_first));
        prefixes.filter_map(|prefix| self.by_prefix.get(prefix)).flatten().map(Arc::as_ref)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn subscription(id: u64, revision: u64, prefixes: &[&'static str]) -> Arc<Subscription> {
        let prefixes = prefixes.iter().copied().map(Bytes::from).collect();
        Arc::new(Subscription { id, revision, is_json: false, prefixes, fields: Vec::new() })
    }

    fn revisions_covering(catalog: &Catalog, key: &str) -> Vec<u64> {
        catalog.covering(key.as_bytes()).map(|subscription| subscription.revision).collect()
    }

    #[test]
    fn a_change_leaves_earlier_versions_as_they_were() {
        let all = [
            subscription(1, 1, &["a:", "b:", "b:"]),
            subscription(2, 2, &["a:"]),
            subscription(3, 3, &["a:b:"]),
        ];
        let first = Catalog::new(Arc::default()).with_changes(&[], &all);
        let extended = [subscription(2, 4, &["a:"])];
        let second = first.with_changes(&all[..2], &extended);
        let third = second.with_changes(&extended, &[]);

        assert_eq!(revisions_covering(&first, "a:b:c"), [1, 2, 3]);
        assert_eq!(revisions_covering(&first, "b:c"), [1]);
        assert_eq!(revisions_covering(&second, "a:b:c"), [4, 3]);
        assert!(revisions_covering(&second, "b:c").is_empty());
        assert!(second.ids.iter().eq(&[2, 3]));
        assert_eq!(revisions_covering(&third, "a:b:c"), [3]);
        assert!(third.prefix_lengths.keys().eq(&[4]));

        assert_eq!(third.removed_since(&second), Some(&[2][..]));
        assert_eq!(third.removed_since(&first), None);
    }
}
