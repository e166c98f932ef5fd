//! Counts the keys of each numbered database, and lists those of the small ones.
//!
//! All databases share one index. A database that has only a small part of the keys also keeps their hashes in order, so that
//! KEYS, SCAN and FLUSHDB take time in proportion to its own size.

use std::collections::BTreeSet;

use predis_policy::Pool;
use predis_types::{Database, TenantId};

use super::Keyspace;
use crate::Shard;
use crate::arena::Place;
use crate::hashing::HashPosition;
use crate::index::IndexPage;
use crate::stats::DatabaseStats;

/// A database is small while it has at most one in this many keys.
const SMALL_SHARE: usize = 16;

/// A database with at most this many keys is small whatever its share.
const SMALL_KEYS: usize = 1024;

/// The state of the databases. It is allocated when a database other than the first gets a key.
#[derive(Default)]
pub(super) struct Databases(Option<Box<Several>>);

/// The arrays are indexed by [physical](crate::database_map) number.
#[derive(Default)]
struct Several {
    /// The first database is not counted: it has whatever the others do not.
    stats: [DatabaseStats; Database::COUNT],
    /// The number of keys outside the first database.
    other_keys: usize,
    /// The hashes of the keys, for each database that is listed.
    hashes: [Option<BTreeSet<u64>>; Database::COUNT],
    /// Whether the name of a key has itself begun with a database's prefix. In the first database, it would name another key.
    has_ambiguous_name: bool,
}

fn number_of(key: &[u8]) -> usize {
    usize::from(Database::split(key).0.number())
}

fn is_small(len: usize, total: usize) -> bool {
    len <= SMALL_KEYS.max(total / SMALL_SHARE)
}

impl Several {
    fn len_of(&self, number: usize, total: usize) -> usize {
        if number == 0 { total - self.other_keys } else { self.stats[number].keys as usize }
    }

    #[inline(never)]
    fn add(&mut self, number: usize, hash: u64, key: &[u8], total: usize) {
        if number != 0 {
            self.has_ambiguous_name |= number_of(Database::split(key).1) != 0;
            self.stats[number].keys += 1;
            self.other_keys += 1;
        }
        let len = self.len_of(number, total);
        let hashes = &mut self.hashes[number];
        if len == 1 && total > 1 {
            hashes.get_or_insert_default();
        }
        // Two keys with the same hash end the list too, because it could not tell when both are gone.
        hashes.take_if(|hashes| !hashes.insert(hash) || !is_small(len, total));
    }

    #[inline(never)]
    fn remove(&mut self, number: usize, hash: u64) {
        if number != 0 {
            self.stats[number].keys -= 1;
            self.other_keys -= 1;
        }
        if let Some(hashes) = &mut self.hashes[number] {
            hashes.remove(&hash);
        }
    }
}

impl Databases {
    /// Records a new key, with which all databases together have `total` keys.
    #[inline]
    pub(super) fn add(&mut self, hash: u64, key: &[u8], total: usize) {
        let number = number_of(key);
        if number != 0 || self.0.is_some() {
            self.0.get_or_insert_default().add(number, hash, key, total);
        }
    }

    /// Records that a key has been removed.
    #[inline]
    pub(super) fn remove(&mut self, hash: u64, key: &[u8]) {
        if let Some(several) = &mut self.0 {
            several.remove(number_of(key), hash);
        }
    }

    /// Records that a key's expiry time has changed. `key` is only called if there are keys outside the first database.
    #[inline]
    pub(super) fn change_expiry<'k>(
        &mut self,
        key: impl FnOnce() -> &'k [u8],
        before_ms: Option<u64>,
        after_ms: Option<u64>,
    ) {
        let Some(several) = self.0.as_mut().filter(|_| before_ms != after_ms) else { return };
        let stats = match number_of(key()) {
            0 => return,
            number => &mut several.stats[number],
        };
        if let Some(at_ms) = before_ms {
            stats.expiring -= 1;
            stats.expire_at_sum_ms -= u128::from(at_ms);
        }
        if let Some(at_ms) = after_ms {
            stats.expiring += 1;
            stats.expire_at_sum_ms += u128::from(at_ms);
        }
    }

    fn hashes(&self, physical: Database) -> Option<&BTreeSet<u64>> {
        self.0.as_ref()?.hashes[usize::from(physical.number())].as_ref()
    }
}

impl Keyspace {
    /// Returns the number that the records of a database have.
    #[inline]
    pub(crate) fn physical(&self, database: Database) -> Database {
        self.data.database_map.physical(database)
    }

    /// Returns true if every key would keep a name of its own after [`Keyspace::swap_databases`].
    pub(crate) fn can_swap_databases(&self) -> bool {
        self.databases.0.as_ref().is_none_or(|several| !several.has_ambiguous_name)
    }

    /// Exchanges the keys of two databases, without visiting them.
    #[cold]
    pub(super) fn swap_databases(&mut self, pool: &Pool, pair: [Database; 2]) {
        self.data.database_map.swap(pair);
        self.watched.iter_mut().for_each(|watched| watched.swapped(pair));
        if pair.contains(&Database::FIRST) {
            self.restart_feeds(pool);
        }
    }

    /// Returns the number of keys in a database, including expired keys that have not been removed yet.
    pub(crate) fn len_of(&self, database: Database) -> usize {
        let physical = self.physical(database);
        match &self.databases.0 {
            Some(several) => several.len_of(usize::from(physical.number()), self.len()),
            None if physical == Database::FIRST => self.len(),
            None => 0,
        }
    }

    /// Returns how many keys a walk over a database visits.
    pub(crate) fn walk_len(&self, database: Database) -> usize {
        let len = self.len_of(database);
        if len == 0 || self.databases.hashes(self.physical(database)).is_some() { len } else { self.len() }
    }

    /// Lists the keys of a database that has become small since it had its first key. That visits the keys of all databases.
    pub(crate) fn list_if_small(&mut self, database: Database) {
        let len = self.len_of(database);
        if self.walk_len(database) == len || len > self.len() / SMALL_SHARE {
            return;
        }
        let physical = self.physical(database);
        let keys =
            self.places().map(|at| self.entry(at).key()).filter(|key| Database::split(key).0 == physical);
        let hashes: BTreeSet<u64> = keys.map(|key| self.data.hasher.hash(key)).collect();
        if let Some(several) = self.databases.0.as_mut().filter(|_| hashes.len() == len) {
            several.hashes[usize::from(physical.number())] = Some(hashes);
        }
    }

    /// Returns about `limit` places from a position on, in no particular order. They include all keys of `database` up to the
    /// next position, and may include keys of other databases.
    pub(crate) fn scan(&self, database: Database, from: HashPosition, limit: usize) -> IndexPage {
        let Some(hashes) = self.databases.hashes(self.physical(database)) else {
            let is_empty = self.len_of(database) == 0;
            return if is_empty { IndexPage::default() } else { self.data.scan(from, limit) };
        };
        let mut page = IndexPage::default();
        let mut last = None;
        for &hash in hashes.range(from.first_hash()..) {
            let position = HashPosition::of_hash(hash).floor();
            // Keys that share a position cannot be separated by a cursor.
            if last.replace(position).is_some_and(|last| last != position) && page.handles.len() >= limit {
                page.next = Some(position);
                break;
            }
            page.handles.extend(self.data.index.find(hash, |place| {
                let key = self.entry(Place::from_bits(place)).key();
                Database::split(key).0 == self.physical(database) && self.data.hasher.hash(key) == hash
            }));
        }
        page
    }

    fn database_stats(&self) -> [DatabaseStats; Database::COUNT] {
        let mut all = self.databases.0.as_ref().map(|several| several.stats).unwrap_or_default();
        let mut others = DatabaseStats::default();
        all.iter().for_each(|stats| others += *stats);
        all[0] = DatabaseStats {
            keys: self.len() as u64 - others.keys,
            expiring: self.expiring.keys() - others.expiring,
            expire_at_sum_ms: self.expiring.sum_ms() - others.expire_at_sum_ms,
        };
        let mut logical = all;
        for (stats, database) in logical.iter_mut().zip(Database::all()) {
            *stats = all[usize::from(self.physical(database).number())];
        }
        logical
    }
}

impl Shard {
    /// Returns the swaps after which an empty shard stores a tenant's databases as this one does. Only then do the two agree on
    /// the [position](Shard::position) of each key.
    pub fn database_swaps(&self, tenant: TenantId) -> Vec<[Database; 2]> {
        self.tenants.get(tenant).map(|keyspace| keyspace.data.database_map.swaps()).unwrap_or_default()
    }

    /// Returns the statistics of each of a tenant's databases, indexed by database number.
    pub fn database_stats(&self, tenant: TenantId) -> [DatabaseStats; Database::COUNT] {
        self.tenants.get(tenant).map(|keyspace| keyspace.database_stats()).unwrap_or_default()
    }
}
