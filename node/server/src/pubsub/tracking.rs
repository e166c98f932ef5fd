//! Client-side caching (CLIENT TRACKING): which clients cache which keys, and the invalidations that they are sent.
//!
//! ```text
//! a read by a tracking client --under the partition's lock--> tracking table: key -> clients
//! an effect on the key        --under the same lock---------> an invalidation for each client; the entry is removed
//! ```
//! Both happen under the lock of the key's partition, so no change can fall between a read and its table entry. A client
//! in BCAST mode has no entries: it is notified of every key that has one of its prefixes (see [`broadcast`]).
//!
//! Invalidations are queued on the client's session and written after the replies of the current pipeline, so an
//! invalidation never overtakes the reply that it makes stale. This module does no socket I/O.

mod broadcast;

use crate::clients::session::Session;
use broadcast::RemoteTracking;
use bytes::Bytes;
use predis_resp::{Protocol, Reply};
use predis_settings::TRACKED_KEYS;
use predis_shard::{Effect, Effects};
use predis_types::{Database, PartitionCount, PartitionId, TenantId, lock};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, RwLock, RwLockReadGuard, Weak};

/// The limit on the total length of tracked keys, over all partitions. Keys beyond it are evicted and invalidated.
const MAX_KEY_BYTES: usize = 64 * 1024 * 1024;

/// A key with at least this many readers is checked for readers that no longer track.
const PRUNE_THRESHOLD: usize = 16;

/// The options of CLIENT TRACKING ON.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct TrackingMode {
    /// BCAST: the client is notified of all keys with one of these prefixes, whether or not it has read them.
    pub(crate) broadcast: Option<Vec<Bytes>>,
    /// OPTIN: only a read that directly follows CLIENT CACHING YES is tracked.
    pub(crate) opt_in: bool,
    /// OPTOUT: a read that directly follows CLIENT CACHING NO is not tracked.
    pub(crate) opt_out: bool,
    /// NOLOOP: the client is not notified of its own writes.
    pub(crate) no_loop: bool,
    /// REDIRECT: the id of the client that receives the invalidations instead.
    pub(crate) redirect: Option<u64>,
}

/// The tracking tables and tracking clients of one incarnation of a node.
pub struct Tracking {
    /// One table for each partition.
    tables: Box<[Mutex<TrackingTable>]>,
    /// The number of `clients`. While it is 0, writes skip the tables.
    client_count: AtomicUsize,
    /// A thread must not lock it twice, not even for reading.
    clients: RwLock<TrackingClients>,
    last_id: AtomicU64,
    max_keys: AtomicUsize,
    /// The BCAST state that involves other nodes.
    pub(crate) remote: RemoteTracking,
}

/// The clients that have tracking on.
#[derive(Default)]
struct TrackingClients {
    /// A client has its tracking id from turning tracking on until turning it off. Ids are never reused, so table entries that
    /// are left over from an earlier id match no client.
    by_id: BTreeMap<u64, TrackingClient>,
    /// The ids of the clients in BCAST mode, which every write has to visit.
    broadcast_ids: BTreeSet<u64>,
}

impl TrackingClients {
    /// Returns the clients in BCAST mode, each with its id and its prefixes.
    fn broadcasting(&self) -> impl Iterator<Item = (u64, &TrackingClient, &[Bytes])> {
        self.broadcast_ids.iter().filter_map(|id| {
            let client = self.by_id.get(id)?;
            Some((*id, client, client.mode.broadcast.as_deref()?))
        })
    }
}

/// The size of the tracking state, as INFO reports it.
pub(crate) struct TrackingTotals {
    /// The number of tracked keys.
    pub(crate) keys: usize,
    /// The number of (key, reader) pairs.
    pub(crate) items: usize,
    /// The number of distinct BCAST prefixes.
    pub(crate) prefixes: usize,
}

impl Tracking {
    /// Creates empty tracking tables.
    pub fn new(partitions: PartitionCount) -> Arc<Tracking> {
        Arc::new(Tracking {
            tables: partitions.iter().map(|_| Mutex::default()).collect(),
            client_count: AtomicUsize::new(0),
            clients: RwLock::default(),
            last_id: AtomicU64::new(0),
            max_keys: AtomicUsize::new(TRACKED_KEYS.default_number().expect("the default is valid") as usize),
            remote: RemoteTracking::default(),
        })
    }

    // ---- Clients ----

    /// Turns tracking on for a client, or changes its options. `redirect_target` is the session that `mode.redirect` names.
    pub(crate) fn enable(
        &self,
        session: &Arc<Session>,
        mode: TrackingMode,
        redirect_target: Option<Arc<Session>>,
    ) {
        let id = session.tracking_id().unwrap_or_else(|| self.last_id.fetch_add(1, Relaxed) + 1);
        let client = TrackingClient {
            session: session.clone(),
            tenant: session.tenant(),
            mode: mode.clone(),
            redirect_target: redirect_target.as_ref().map(Arc::downgrade),
        };
        self.set_client(id, Some(client));
        session.set_tracking(mode, id);
    }

    /// Turns tracking off for a client, if it is on.
    pub(crate) fn disable(&self, session: &Session) {
        if let Some(id) = session.tracking_id() {
            session.end_tracking();
            self.set_client(id, None);
        }
    }

    /// Adds, replaces or removes the client with a tracking id.
    fn set_client(&self, id: u64, client: Option<TrackingClient>) {
        let mut clients = self.clients.write().unwrap_or_else(PoisonError::into_inner);
        if client.as_ref().is_some_and(|client| client.mode.broadcast.is_some()) {
            clients.broadcast_ids.insert(id);
        } else {
            clients.broadcast_ids.remove(&id);
        }
        match client {
            Some(client) => clients.by_id.insert(id, client),
            None => clients.by_id.remove(&id),
        };
        self.client_count.store(clients.by_id.len(), Relaxed);
    }

    fn clients(&self) -> RwLockReadGuard<'_, TrackingClients> {
        self.clients.read().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the number of clients that have tracking on.
    pub fn client_count(&self) -> usize {
        self.client_count.load(Relaxed)
    }

    /// Returns true if the client redirects its invalidations to a connection that can no longer receive them.
    pub(crate) fn has_broken_redirect(&self, session: &Session) -> bool {
        let clients = self.clients();
        session
            .tracking_id()
            .and_then(|id| clients.by_id.get(&id))
            .is_some_and(|client| client.redirect_target.is_some() && client.live_redirect_target().is_none())
    }

    /// Sends each client an invalidation of its keys. The map is keyed by tracking id.
    pub(crate) fn invalidate(&self, keys_by_client: BTreeMap<u64, Vec<Bytes>>) {
        let clients = self.clients();
        for (id, keys) in keys_by_client {
            if let Some(client) = clients.by_id.get(&id) {
                client.invalidate(id, Some(keys));
            }
        }
    }

    // ---- Events from the engine, each reported under the partition's lock ----

    /// Records that the client with `tracking_id` has read `key`. If the table is then too large, evicts keys of this tenant.
    pub(crate) fn on_read(&self, partition: PartitionId, tenant: TenantId, key: &[u8], tracking_id: u64) {
        let Some(mut guard) = self.lock_table(partition) else { return };
        let table = &mut *guard;
        let tenant_key = (tenant, Bytes::copy_from_slice(key));
        match table.readers.get_mut(&tenant_key) {
            Some(readers) if readers.contains(&tracking_id) => {}
            Some(readers) => {
                table.reader_count -= readers.len();
                // A key that never changes would collect the ids of departed clients without bound. Pruning only at
                // powers of two keeps that cheap for a key with many live readers.
                if readers.len() >= PRUNE_THRESHOLD && readers.len().is_power_of_two() {
                    let clients = self.clients();
                    readers.retain(|id| clients.by_id.contains_key(id));
                }
                readers.push(tracking_id);
                table.reader_count += readers.len();
            }
            None => {
                table.readers.insert(tenant_key, vec![tracking_id]);
                table.key_bytes += key.len();
                table.reader_count += 1;
            }
        }
        self.evict_over_limit(table, Some(tenant));
    }

    /// Invalidates the keys that `effects` changed. `writer` is the tracking id of the client that caused them, if it has one.
    pub(crate) fn on_effects(
        &self,
        partition: PartitionId,
        tenant: TenantId,
        effects: &Effects,
        writer: Option<u64>,
    ) {
        if self.client_count() == 0 {
            return;
        }
        if effects.as_slice().iter().any(|effect| matches!(effect, Effect::Swap(_))) {
            self.on_flush(partition, tenant);
        }
        let Some(mut table) = self.lock_table(partition) else { return };
        let mut keys_by_client: BTreeMap<u64, Vec<Bytes>> = BTreeMap::new();
        for key in effects.as_slice().iter().flat_map(Effect::keys) {
            for id in table.remove(&(tenant, key.clone())) {
                keys_by_client.entry(id).or_default().push(key.clone());
            }
        }
        let no_loop_writer =
            writer.filter(|id| self.clients().by_id.get(id).is_some_and(|client| client.mode.no_loop));
        keys_by_client.retain(|id, _| Some(*id) != no_loop_writer);
        self.invalidate(keys_by_client);
        self.broadcast(tenant, &broadcast::changed_keys(effects), |id, _| Some(id) != no_loop_writer);
    }

    /// Invalidates the whole cache of every client that has read one of the tenant's keys in a flushed partition.
    pub(crate) fn on_flush(&self, partition: PartitionId, tenant: TenantId) {
        let Some(mut table) = self.lock_table(partition) else { return };
        let readers: BTreeSet<u64> = table.remove_tenant(tenant).into_values().flatten().collect();
        let clients = self.clients();
        for (id, client) in readers.iter().filter_map(|id| clients.by_id.get_key_value(id)) {
            client.invalidate(*id, None);
        }
    }

    /// Invalidates all tracked keys of a partition whose shard is gone, because this node will not see their changes.
    pub(crate) fn on_shard_dropped(&self, partition: PartitionId) {
        let Some(mut table) = self.lock_table(partition) else { return };
        let mut keys_by_client: BTreeMap<u64, Vec<Bytes>> = BTreeMap::new();
        for ((_, key), readers) in std::mem::take(&mut *table).readers {
            for id in readers {
                keys_by_client.entry(id).or_default().push(key.clone());
            }
        }
        self.invalidate(keys_by_client);
        // The keys that BCAST clients cache are unknown, so their whole caches are invalidated.
        self.clients().broadcasting().for_each(|(id, client, _)| client.invalidate(id, None));
    }

    // ---- Limits and statistics ----

    /// Returns the limit on the number of tracked keys. 0 means that only their total length is limited.
    pub(crate) fn max_keys(&self) -> usize {
        self.max_keys.load(Relaxed)
    }

    /// Sets the limit on the number of tracked keys, and evicts and invalidates the keys beyond it.
    pub(crate) fn set_max_keys(&self, max_keys: usize) {
        self.max_keys.store(max_keys, Relaxed);
        for table in &self.tables {
            self.evict_over_limit(&mut lock(table), None);
        }
    }

    /// Returns the numbers of tracked keys, of (key, reader) pairs and of distinct BCAST prefixes, for INFO.
    pub(crate) fn totals(&self) -> TrackingTotals {
        // The clients are locked after a table, never before.
        let prefixes: BTreeSet<Bytes> =
            self.clients().broadcasting().flat_map(|(_, _, prefixes)| prefixes).cloned().collect();
        let mut keys = 0;
        let mut readers = 0;
        for table in self.tables.iter().map(lock) {
            keys += table.readers.len();
            readers += table.reader_count;
        }
        TrackingTotals { keys, items: readers, prefixes: prefixes.len() }
    }

    /// Evicts and invalidates keys until `table` is within its equal share of the limits. If `tenant` is given, only that
    /// tenant's keys are evicted, so that one tenant's reads cannot invalidate the caches of another.
    fn evict_over_limit(&self, table: &mut TrackingTable, tenant: Option<TenantId>) {
        let share = |limit: usize| if limit == 0 { usize::MAX } else { (limit / self.tables.len()).max(1) };
        while table.readers.len() > share(self.max_keys()) || table.key_bytes > share(MAX_KEY_BYTES) {
            let start = (tenant.unwrap_or_default(), Bytes::new());
            let first = table.readers.range(start..).next().map(|(tenant_key, _)| tenant_key.clone());
            let Some(victim) = first.filter(|(owner, _)| tenant.is_none_or(|tenant| *owner == tenant)) else {
                return;
            };
            let (_, key) = &victim;
            self.invalidate(table.remove(&victim).into_iter().map(|id| (id, vec![key.clone()])).collect());
        }
    }

    fn lock_table(&self, partition: PartitionId) -> Option<MutexGuard<'_, TrackingTable>> {
        self.tables.get(usize::from(partition.0)).map(lock)
    }
}

/// The tracked keys of one partition.
#[derive(Default)]
struct TrackingTable {
    /// For each tenant and key, the tracking ids of the clients that have read the key.
    readers: BTreeMap<(TenantId, Bytes), Vec<u64>>,
    /// The total length of the keys.
    key_bytes: usize,
    /// The total length of the lists of readers.
    reader_count: usize,
}

impl TrackingTable {
    /// Removes a key and returns its readers.
    fn remove(&mut self, tenant_key: &(TenantId, Bytes)) -> Vec<u64> {
        let Some(readers) = self.readers.remove(tenant_key) else { return Vec::new() };
        let (_, key) = tenant_key;
        self.reader_count -= readers.len();
        self.key_bytes -= key.len();
        readers
    }

    /// Removes and returns all entries of a tenant.
    fn remove_tenant(&mut self, tenant: TenantId) -> BTreeMap<(TenantId, Bytes), Vec<u64>> {
        // A tenant's entries are contiguous: split off everything from its first entry, then put back the later tenants.
        let mut removed = self.readers.split_off(&(tenant, Bytes::new()));
        let next_tenant = TenantId(tenant.0.saturating_add(1));
        self.readers.append(&mut removed.split_off(&(next_tenant, Bytes::new())));
        self.key_bytes -= removed.keys().map(|(_, key)| key.len()).sum::<usize>();
        self.reader_count -= removed.values().map(Vec::len).sum::<usize>();
        removed
    }
}

/// A client that has tracking on.
struct TrackingClient {
    session: Arc<Session>,
    /// The tenant whose keys the client reads. Tracking ends when the client authenticates as another tenant.
    tenant: TenantId,
    mode: TrackingMode,
    /// The connection that receives the invalidations instead (REDIRECT).
    redirect_target: Option<Weak<Session>>,
}

impl TrackingClient {
    /// Returns the redirect target if it is still open and authenticated as this client's tenant.
    fn live_redirect_target(&self) -> Option<Arc<Session>> {
        self.redirect_target.as_ref()?.upgrade().filter(|target| {
            !target.is_closing() && target.identity().is_some() && target.tenant() == self.tenant
        })
    }

    /// Sends an invalidation of `keys`, which are in their stored form. `None` invalidates the client's whole cache.
    fn invalidate(&self, tracking_id: u64, keys: Option<Vec<Bytes>>) {
        // A stored key encodes its database, which the client must not see.
        let client_key = |key: &Bytes| Reply::Bulk(key.slice_ref(Database::split(key).1));
        let keys = keys.map_or(Reply::Null, |keys| Reply::Array(keys.iter().map(client_key).collect()));
        let push = |words: &[&'static str], last: Reply| {
            Reply::Push(words.iter().copied().map(Reply::text).chain([last]).collect())
        };
        match self.live_redirect_target() {
            None if self.redirect_target.is_none() => {
                self.session.push_tracking_message(tracking_id, &push(&["invalidate"], keys));
            }
            None => {
                let target_id = Reply::Integer(self.mode.redirect.unwrap_or(0) as i64);
                self.session.push_tracking_message(tracking_id, &push(&["tracking-redir-broken"], target_id));
            }
            Some(target) if target.protocol() == Protocol::Resp3 => {
                target.push_message(&push(&["invalidate"], keys))
            }
            Some(target) if target.is_in_subscriber_mode() => {
                target.push_message(&push(&["message", "__redis__:invalidate"], keys));
            }
            // A RESP2 target that is not subscribed would mistake the message for a reply.
            Some(_) => {}
        }
    }
}
