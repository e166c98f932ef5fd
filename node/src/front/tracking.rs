//! Who keeps copies of which keys, and what has to be told when one changes (CLIENT TRACKING).
//!
//! ```text
//! a read by a tracking client --under the partition's lock--> table: key -> clients
//! an effect on the key        --under the same lock---------> a push to each of them, and the entry goes
//! ```
//! Both happen under the lock of the key's partition, so no change falls between a read and its entry. A client that
//! broadcasts has no entries: it hears of every key with one of its prefixes. What a client is told is queued on its
//! session and written behind the replies of the round under way, so an invalidation never overtakes the reply that
//! it makes stale. Knows nothing of sockets.

use super::session::Session;
use arc_swap::ArcSwap;
use bytes::Bytes;
use predis_resp::{Protocol, Reply};
use predis_shard::{Effect, Effects};
use predis_types::{Database, PartitionCount, PartitionId, TenantId};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// The most keys that are remembered, over all partitions, as in Redis, and the most bytes they may have; beyond it,
/// clients are told that one changed.
const MOST_KEYS: usize = 1_000_000;
const MOST_BYTES: usize = 64 * 1024 * 1024;

/// Beyond how many readers of a key it is looked which of them are still there.
const CROWD: usize = 16;

/// Of each key of each tenant, the clients that read it.
#[derive(Default)]
struct Readers {
    keys: BTreeMap<(TenantId, Bytes), Vec<u64>>,
    /// How long the keys are together.
    bytes: usize,
}

/// A client that tracks.
#[derive(Clone)]
struct Client {
    session: Arc<Session>,
    /// Whose keys it reads; it tracks no more once it is of another tenant.
    tenant: TenantId,
    mode: Mode,
    /// The connection that is told in its place.
    target: Option<std::sync::Weak<Session>>,
}

impl Client {
    /// Tells it that these stored keys have changed; `None`: whatever it keeps is old.
    fn tell(&self, id: u64, keys: Option<Vec<Bytes>>) {
        let named = |key: &Bytes| Reply::Bulk(key.slice_ref(Database::split(key).1));
        let keys = keys.map_or(Reply::Null, |keys| Reply::Array(keys.iter().map(named).collect()));
        let push = |words: &[&'static str], last: Reply| {
            Reply::Push(words.iter().copied().map(Reply::text).chain([last]).collect())
        };
        let Some(target) = &self.target else { return self.session.push(id, &push(&["invalidate"], keys)) };
        match target.upgrade().filter(|target| target.identity().is_some() && target.tenant() == self.tenant)
        {
            Some(target) if target.protocol() == Protocol::Resp3 => target.send(&push(&["invalidate"], keys)),
            Some(target) if target.only_listens() => {
                target.send(&push(&["message", "__redis__:invalidate"], keys))
            }
            None if self.session.protocol() == Protocol::Resp3 => {
                self.session.push(
                    id,
                    &push(&["tracking-redir-broken"], Reply::Integer(self.mode.redirect.unwrap_or(0) as i64)),
                );
            }
            _ => {}
        }
    }
}

/// What every tracking client of one life of a node is told.
pub struct Tracking {
    partitions: Box<[Mutex<Readers>]>,
    /// How many clients track; while there are none, nothing costs anything.
    count: AtomicUsize,
    /// By the id that a client has from when it begins to track until it ends that. Ids never return, so the entries
    /// of whoever had one before are nobody's.
    clients: ArcSwap<BTreeMap<u64, Client>>,
    last_id: AtomicU64,
    changing: Mutex<()>,
    most_keys: usize,
    most_bytes: usize,
}

/// How a client tracks.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Mode {
    /// It hears of all keys with one of these prefixes, whether it read them or not.
    pub(super) broadcast: Option<Vec<Bytes>>,
    /// Only reads right behind CLIENT CACHING YES count.
    pub(super) opt_in: bool,
    /// Reads right behind CLIENT CACHING NO do not count.
    pub(super) opt_out: bool,
    /// It is not told of its own writes.
    pub(super) no_loop: bool,
    /// The id of the connection that is told in its place.
    pub(super) redirect: Option<u64>,
}

impl Tracking {
    /// Nobody tracks yet.
    pub fn new(partitions: PartitionCount) -> Arc<Tracking> {
        let share = |most: usize| (most / usize::from(partitions.get())).max(1);
        Arc::new(Tracking {
            partitions: partitions.iter().map(|_| Mutex::default()).collect(),
            count: AtomicUsize::new(0),
            clients: ArcSwap::default(),
            last_id: AtomicU64::new(0),
            changing: Mutex::default(),
            most_keys: share(MOST_KEYS),
            most_bytes: share(MOST_BYTES),
        })
    }

    /// Has a client track in this manner from now on.
    pub(super) fn enter(&self, session: &Arc<Session>, mode: Mode, target: Option<Arc<Session>>) {
        let id = session.tracking_id().unwrap_or_else(|| self.last_id.fetch_add(1, Relaxed) + 1);
        let client = Client {
            session: session.clone(),
            tenant: session.tenant(),
            mode: mode.clone(),
            target: target.as_ref().map(Arc::downgrade),
        };
        self.change(|clients| clients.insert(id, client));
        session.set_tracking(mode, id);
    }

    /// Has a client track no more.
    pub(super) fn leave(&self, session: &Session) {
        if let Some(id) = session.tracking_id() {
            session.end_tracking();
            self.change(|clients| clients.remove(&id));
        }
    }

    fn change(&self, edit: impl FnOnce(&mut BTreeMap<u64, Client>) -> Option<Client>) {
        let _changing = self.changing.lock().unwrap_or_else(PoisonError::into_inner);
        let mut clients = BTreeMap::clone(&self.clients.load());
        edit(&mut clients);
        self.count.store(clients.len(), Relaxed);
        self.clients.store(Arc::new(clients));
    }

    /// How many clients track.
    pub fn client_count(&self) -> usize {
        self.count.load(Relaxed)
    }

    fn readers(&self, partition: PartitionId) -> Option<MutexGuard<'_, Readers>> {
        let readers = self.partitions.get(usize::from(partition.0))?;
        Some(readers.lock().unwrap_or_else(PoisonError::into_inner))
    }

    /// Tells each client of the keys that concern it.
    pub(super) fn tell(&self, told: BTreeMap<u64, Vec<Bytes>>) {
        let clients = self.clients.load();
        for (id, keys) in told {
            if let Some(client) = clients.get(&id) {
                client.tell(id, Some(keys));
            }
        }
    }

    /// Tells those who hear of everything that begins as they said.
    fn broadcast(&self, tenant: TenantId, effects: &Effects, untold: Option<u64>) {
        for (id, client) in
            self.clients.load().iter().filter(|(id, client)| client.tenant == tenant && Some(**id) != untold)
        {
            let Some(prefixes) = &client.mode.broadcast else { continue };
            if effects.as_slice().contains(&Effect::Flush) {
                client.tell(*id, None);
                continue;
            }
            let begins =
                |key: &&Bytes| prefixes.iter().any(|prefix| Database::split(key).1.starts_with(prefix));
            let keys: Vec<Bytes> =
                effects.as_slice().iter().filter_map(Effect::key).filter(begins).cloned().collect();
            if !keys.is_empty() {
                client.tell(*id, Some(keys));
            }
        }
    }

    /// Notes a reader; where there is no more room, one of the tenant's keys goes, and those who read it are told.
    fn note(&self, readers: &mut Readers, tenant: TenantId, key: &[u8], id: u64) {
        let entry = (tenant, Bytes::copy_from_slice(key));
        match readers.keys.get_mut(&entry) {
            Some(known) if known.contains(&id) => {}
            Some(known) => {
                if known.len() >= CROWD && known.len().is_power_of_two() {
                    let clients = self.clients.load();
                    known.retain(|id| clients.contains_key(id));
                }
                known.push(id);
            }
            None => {
                readers.keys.insert(entry, vec![id]);
                readers.bytes += key.len();
            }
        }
        while readers.keys.len() > self.most_keys || readers.bytes > self.most_bytes {
            let own = readers.keys.range((tenant, Bytes::new())..).next().map(|(key, _)| key.clone());
            let Some(own) = own.filter(|(of, _)| *of == tenant) else { return };
            let told = readers.take(&own).into_iter().map(|id| (id, vec![own.1.clone()]));
            self.tell(told.collect());
        }
    }
}

impl Readers {
    /// Takes a key out; those who read it.
    fn take(&mut self, key: &(TenantId, Bytes)) -> Vec<u64> {
        let ids = self.keys.remove(key);
        if ids.is_some() {
            self.bytes -= key.1.len();
        }
        ids.unwrap_or_default()
    }

    /// Takes all keys of a tenant out.
    fn take_all(&mut self, tenant: TenantId) -> BTreeMap<(TenantId, Bytes), Vec<u64>> {
        // A tenant's entries are next to each other.
        let mut own = self.keys.split_off(&(tenant, Bytes::new()));
        self.keys.append(&mut own.split_off(&(TenantId(tenant.0.saturating_add(1)), Bytes::new())));
        self.bytes -= own.keys().map(|(_, key)| key.len()).sum::<usize>();
        own
    }
}

/// What shards say, under a partition's lock.
impl Tracking {
    pub(super) fn changed(
        &self,
        partition: PartitionId,
        tenant: TenantId,
        effects: &Effects,
        writer: Option<u64>,
    ) {
        if self.client_count() == 0 {
            return;
        }
        let Some(mut readers) = self.readers(partition) else { return };
        let mut told: BTreeMap<u64, Vec<Bytes>> = BTreeMap::new();
        let mut note = |key: &Bytes, ids: Vec<u64>| {
            ids.into_iter().for_each(|id| told.entry(id).or_default().push(key.clone()));
        };
        for effect in effects.as_slice() {
            match effect.key() {
                Some(key) => note(key, readers.take(&(tenant, key.clone()))),
                None => readers.take_all(tenant).into_iter().for_each(|((_, key), ids)| note(&key, ids)),
            }
        }
        let untold =
            writer.filter(|id| self.clients.load().get(id).is_some_and(|client| client.mode.no_loop));
        told.retain(|id, _| Some(*id) != untold);
        self.tell(told);
        self.broadcast(tenant, effects, untold);
    }

    pub(super) fn read(&self, partition: PartitionId, tenant: TenantId, key: &[u8], client: u64) {
        if let Some(mut readers) = self.readers(partition) {
            self.note(&mut readers, tenant, key, client);
        }
    }

    pub(super) fn gone(&self, partition: PartitionId) {
        let Some(mut readers) = self.readers(partition) else { return };
        let mut told: BTreeMap<u64, Vec<Bytes>> = BTreeMap::new();
        for ((_, key), ids) in std::mem::take(&mut *readers).keys {
            ids.into_iter().for_each(|id| told.entry(id).or_default().push(key.clone()));
        }
        self.tell(told);
        for (id, client) in self.clients.load().iter().filter(|(_, client)| client.mode.broadcast.is_some()) {
            client.tell(*id, None);
        }
    }
}
