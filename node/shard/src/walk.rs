//! What is asked of all keys of a database at once: SCAN, KEYS, RANDOMKEY, FLUSHDB, SWAPDB, and the keys of a slot.
//!
//! Composed by the node across partitions. Keys whose time has come are removed as they are met.

use bytes::Bytes;
use predis_types::{Database, Slot, TenantId, key_slot};

use crate::arena::Place;
use crate::commands::scan::{ScanOptions, key_matches};
use crate::hashing::HashPosition;
use crate::keyspace::Keyspace;
use crate::store::Store;
use crate::{Context, Discarded, Effect, Journal, Shard};

/// How many keys a walk over all of them takes at a time.
const STRIDE: usize = 1024;

/// How many keys a walk takes at a time if it needs only a few.
const MIN_STRIDE: usize = 16;

/// The most that a tenant's keys may take if SWAPDB has to rewrite them, which it does in one change.
const SWAPPED_BYTES: u64 = 16 << 20;

/// One step of a SCAN.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ScanPage {
    /// The keys that have passed the filters.
    pub keys: Vec<Bytes>,
    /// Where to go on; `None`: the partition is done.
    pub next: Option<HashPosition>,
}

/// The key at a place as its users name it, if it is of this database, is accepted, and lives.
fn key_at(
    store: &mut Store<'_>,
    database: Database,
    at: Place,
    accept: impl Fn(&[u8]) -> bool,
) -> Option<Bytes> {
    let (found, key) = Database::split(store.entry(at).key());
    let is_wanted = found == store.keyspace.physical(database) && accept(key);
    is_wanted.then(|| Bytes::copy_from_slice(key)).filter(|_| store.check_live(at))
}

/// Up to `limit` such keys from a position on.
fn collect(
    store: &mut Store<'_>,
    database: Database,
    from: HashPosition,
    limit: usize,
    accept: impl Fn(&[u8]) -> bool,
) -> Vec<Bytes> {
    let (mut keys, mut from) = (Vec::new(), Some(from));
    while let Some(position) = from.filter(|_| keys.len() < limit) {
        let page = store.keyspace.scan(database, position, limit.clamp(MIN_STRIDE, STRIDE));
        let found =
            page.handles.into_iter().filter_map(|at| key_at(store, database, Place::from_bits(at), &accept));
        keys.extend(found.take(limit - keys.len()));
        from = page.next;
    }
    keys
}

impl Shard {
    /// DBSIZE of one partition: expired keys that nobody has met yet are included.
    pub fn len_of(&self, tenant: TenantId, database: Database) -> usize {
        self.tenants.get(tenant).map_or(0, |keyspace| keyspace.len_of(database))
    }

    /// Returns how many keys KEYS and FLUSHDB visit.
    pub fn walk_len(&self, tenant: TenantId, database: Database) -> usize {
        self.tenants.get(tenant).map_or(0, |keyspace| keyspace.walk_len(database))
    }

    /// One step of SCAN: looks at about `options.count` keys from a position on.
    pub fn scan(
        &mut self,
        cx: &Context<'_>,
        database: Database,
        from: HashPosition,
        options: &ScanOptions,
        effects: &mut dyn Journal,
    ) -> ScanPage {
        self.with_store(cx, effects, |store| {
            let page = store.keyspace.scan(database, from, options.count);
            let keys = page.handles.into_iter().map(Place::from_bits).filter_map(|at| {
                // An expired key that does not match stays, because another client may have locked it.
                let is_wanted = options.matches_key(&store.entry(at))
                    && store.check_live(at)
                    && options.matches_type(&store.entry(at));
                is_wanted.then(|| key_at(store, database, at, |_| true))?
            });
            ScanPage { keys: keys.collect(), next: page.next }
        })
    }

    /// Executes KEYS for this partition.
    pub fn keys(
        &mut self,
        cx: &Context<'_>,
        database: Database,
        pattern: &[u8],
        effects: &mut dyn Journal,
    ) -> Vec<Bytes> {
        self.with_store(cx, effects, |store| {
            store.keyspace.list_if_small(database);
            collect(store, database, HashPosition::START, usize::MAX, |key| key_matches(pattern, key))
        })
    }

    /// FLUSHDB of one partition: as [`Shard::flush`] where no other database has keys, else key by key.
    pub fn flush_database(
        &mut self,
        cx: &Context<'_>,
        database: Database,
        effects: &mut dyn Journal,
    ) -> Option<Discarded> {
        if self.len_of(cx.tenant, database) == self.len(cx.tenant) {
            return Some(self.flush(cx, effects));
        }
        for key in self.keys(cx, database, b"*", effects) {
            self.with_store(cx, effects, |store| store.delete(store.key(&database.stored(&key))));
        }
        None
    }

    /// SWAPDB of one partition.
    ///
    /// # Errors
    /// The rule that forbids it.
    pub fn swap_databases(
        &mut self,
        cx: &Context<'_>,
        pair: [Database; 2],
        effects: &mut dyn Journal,
    ) -> Result<(), &'static str> {
        let now_ms = self.time.told(cx.now_ms);
        self.swap_databases_at(cx, now_ms, pair, effects)
    }

    /// Like [`Shard::swap_databases`], for the keys that have not expired at `now_ms`.
    pub(crate) fn swap_databases_at(
        &mut self,
        cx: &Context<'_>,
        now_ms: u64,
        pair: [Database; 2],
        effects: &mut dyn Journal,
    ) -> Result<(), &'static str> {
        if pair[0] == pair[1] || pair.iter().all(|database| self.len_of(cx.tenant, *database) == 0) {
            return Ok(());
        }
        let can_swap = self.tenants.get(cx.tenant).is_some_and(Keyspace::can_swap_databases);
        if can_swap && self.tuning.allows_relative_effects() {
            self.with_store_at(cx, now_ms, (effects, false), |store| {
                store.commit(0, Effect::Swap(pair), None)
            });
            return Ok(());
        }
        self.rewrite_databases(cx, now_ms, pair, effects)
    }

    /// Swaps two databases with absolute effects, by deleting their keys and setting them again.
    fn rewrite_databases(
        &mut self,
        cx: &Context<'_>,
        now_ms: u64,
        pair: [Database; 2],
        effects: &mut dyn Journal,
    ) -> Result<(), &'static str> {
        if self.stats(cx.tenant).cost > SWAPPED_BYTES {
            return Err("SWAPDB is limited to 16 MiB of keys until all nodes are upgraded");
        }
        let mut entries = self
            .iterate(cx.tenant, HashPosition::START, usize::MAX, u64::MAX)
            .map_err(|_| "the device has failed")?
            .entries;
        self.with_store_at(cx, now_ms, (effects, false), |store| {
            entries.retain(|entry| {
                pair.contains(&Database::split(&entry.key).0) && store.lookup(store.key(&entry.key)).is_some()
            });
            entries.iter().for_each(|entry| store.delete(store.key(&entry.key)));
            for entry in &entries {
                let key = &*Database::renumber(&entry.key, |database| database.swapped(pair));
                let value = entry.value.map(|bytes| &bytes[..]);
                store.commit(
                    store.key(key).hash,
                    Effect::Set { key, value, expire_at_ms: entry.expire_at_ms },
                    None,
                );
                store.effects.record_work(crate::collection::work(entry.value.size_bytes()));
            }
        });
        Ok(())
    }

    /// RANDOMKEY of one partition, chosen by `cx.rng`; `None` when no key lives.
    pub fn random_key(
        &mut self,
        cx: &Context<'_>,
        database: Database,
        effects: &mut dyn Journal,
    ) -> Option<Bytes> {
        self.with_store(cx, effects, |store| {
            let mut word = cx.rng;
            let is_listed = store.keyspace.walk_len(database) < store.keyspace.len();
            for _ in 0..if is_listed { 0 } else { STRIDE } {
                word = predis_types::mix64(word);
                if let Some(key) = key_at(store, database, store.keyspace.random(word)?, |_| true) {
                    return Some(key);
                }
            }
            // A draw from all keys rarely finds one of a small database.
            let starts = [HashPosition::of_hash(word), HashPosition::START];
            starts.into_iter().find_map(|from| collect(store, database, from, 1, |_| true).pop())
        })
    }

    /// CLUSTER COUNTKEYSINSLOT. Takes time in proportion to all the partition's keys.
    pub fn count_keys_in_slot(&self, tenant: TenantId, database: Database, slot: Slot) -> usize {
        let Some(keyspace) = self.tenants.get(tenant) else { return 0 };
        let keys = keyspace.places().map(|at| Database::split(keyspace.entry(at).key()));
        keys.filter(|(found, key)| *found == keyspace.physical(database) && key_slot(key) == slot).count()
    }

    /// CLUSTER GETKEYSINSLOT: up to `limit` keys. Takes time as [`Shard::count_keys_in_slot`].
    pub fn keys_in_slot(
        &mut self,
        cx: &Context<'_>,
        database: Database,
        slot: Slot,
        limit: usize,
        effects: &mut dyn Journal,
    ) -> Vec<Bytes> {
        self.with_store(cx, effects, |store| {
            collect(store, database, HashPosition::START, limit, |key| key_slot(key) == slot)
        })
    }
}
