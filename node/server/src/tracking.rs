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

mod broadcast;

use crate::session::Session;
use arc_swap::ArcSwap;
use bytes::Bytes;
use predis_resp::{Protocol, Reply};
use predis_shard::{Effect, Effects};
use predis_types::{Database, PartitionCount, PartitionId, TenantId, lock};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard};

/// The most keys that are remembered by default, over all partitions, and the most bytes they may have; beyond it,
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
    /// How many readers they have together.
    items: usize,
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
    fn target(&self) -> Option<Arc<Session>> {
        self.target.as_ref()?.upgrade().filter(|target| {
            !target.is_closing() && target.identity().is_some() && target.tenant() == self.tenant
        })
    }

    /// Tells it that these stored keys have changed; `None`: whatever it keeps is old.
    fn tell(&self, id: u64, keys: Option<Vec<Bytes>>) {
        let named = |key: &Bytes| Reply::Bulk(key.slice_ref(Database::split(key).1));
        let keys = keys.map_or(Reply::Null, |keys| Reply::Array(keys.iter().map(named).collect()));
        let push = |words: &[&'static str], last: Reply| {
            Reply::Push(words.iter().copied().map(Reply::text).chain([last]).collect())
        };
        match self.target() {
            None if self.target.is_none() => self.session.push(id, &push(&["invalidate"], keys)),
            Some(target) if target.protocol() == Protocol::Resp3 => target.send(&push(&["invalidate"], keys)),
            Some(target) if target.is_in_subscriber_mode() => {
                target.send(&push(&["message", "__redis__:invalidate"], keys))
            }
            None => {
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
    most_keys: AtomicUsize,
    pub(crate) abroad: broadcast::Abroad,
}

/// How a client tracks.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Mode {
    /// It hears of all keys with one of these prefixes, whether it read them or not.
    pub(crate) broadcast: Option<Vec<Bytes>>,
    /// Only reads right behind CLIENT CACHING YES count.
    pub(crate) opt_in: bool,
    /// Reads right behind CLIENT CACHING NO do not count.
    pub(crate) opt_out: bool,
    /// It is not told of its own writes.
    pub(crate) no_loop: bool,
    /// The id of the connection that is told in its place.
    pub(crate) redirect: Option<u64>,
}

impl Tracking {
    /// Nobody tracks yet.
    pub fn new(partitions: PartitionCount) -> Arc<Tracking> {
        Arc::new(Tracking {
            partitions: partitions.iter().map(|_| Mutex::default()).collect(),
            count: AtomicUsize::new(0),
            clients: ArcSwap::default(),
            last_id: AtomicU64::new(0),
            changing: Mutex::default(),
            most_keys: MOST_KEYS.into(),
            abroad: Default::default(),
        })
    }

    /// Has a client track in this manner from now on.
    pub(crate) fn enter(&self, session: &Arc<Session>, mode: Mode, target: Option<Arc<Session>>) {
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
    pub(crate) fn leave(&self, session: &Session) {
        if let Some(id) = session.tracking_id() {
            session.end_tracking();
            self.change(|clients| clients.remove(&id));
        }
    }

    fn change(&self, edit: impl FnOnce(&mut BTreeMap<u64, Client>) -> Option<Client>) {
        let _changing = lock(&self.changing);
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
        Some(lock(readers))
    }

    /// Tells each client of the keys that concern it.
    pub(crate) fn tell(&self, told: BTreeMap<u64, Vec<Bytes>>) {
        let clients = self.clients.load();
        for (id, keys) in told {
            if let Some(client) = clients.get(&id) {
                client.tell(id, Some(keys));
            }
        }
    }

    /// How many keys are remembered at most; 0: as many as the bytes allow.
    pub(crate) fn most_keys(&self) -> usize {
        self.most_keys.load(Relaxed)
    }

    /// Changes that; the readers of keys that go are told.
    pub(crate) fn set_most_keys(&self, most: usize) {
        self.most_keys.store(most, Relaxed);
        self.partitions.iter().for_each(|readers| self.shrink(&mut lock(readers), None));
    }

    /// How many keys are remembered, how many readers of them, and how many prefixes.
    pub(crate) fn totals(&self) -> [usize; 3] {
        let clients = self.clients.load();
        let prefixes: BTreeSet<&Bytes> =
            clients.values().flat_map(|client| client.mode.broadcast.iter().flatten()).collect();
        let add = |[keys, items, prefixes]: [usize; 3], readers: MutexGuard<'_, Readers>| {
            [keys + readers.keys.len(), items + readers.items, prefixes]
        };
        self.partitions.iter().map(lock).fold([0, 0, prefixes.len()], add)
    }

    /// Whether the connection is gone that is told in place of this one.
    pub(crate) fn is_broken(&self, session: &Session) -> bool {
        let clients = self.clients.load();
        session
            .tracking_id()
            .and_then(|id| clients.get(&id))
            .is_some_and(|client| client.target.is_some() && client.target().is_none())
    }

    /// Notes a reader; where there is no more room, one of the tenant's keys goes, and those who read it are told.
    fn note(&self, readers: &mut Readers, tenant: TenantId, key: &[u8], id: u64) {
        let entry = (tenant, Bytes::copy_from_slice(key));
        match readers.keys.get_mut(&entry) {
            Some(known) if known.contains(&id) => {}
            Some(known) => {
                readers.items -= known.len();
                if known.len() >= CROWD && known.len().is_power_of_two() {
                    let clients = self.clients.load();
                    known.retain(|id| clients.contains_key(id));
                }
                known.push(id);
                readers.items += known.len();
            }
            None => {
                readers.keys.insert(entry, vec![id]);
                readers.bytes += key.len();
                readers.items += 1;
            }
        }
        self.shrink(readers, Some(tenant));
    }

    /// Forgets keys, of a tenant or of any, until a partition has no more than its share.
    fn shrink(&self, readers: &mut Readers, tenant: Option<TenantId>) {
        let share = |most: usize| if most == 0 { usize::MAX } else { (most / self.partitions.len()).max(1) };
        while readers.keys.len() > share(self.most_keys()) || readers.bytes > share(MOST_BYTES) {
            let own = readers
                .keys
                .range((tenant.unwrap_or_default(), Bytes::new())..)
                .next()
                .map(|(key, _)| key.clone());
            let Some(own) = own.filter(|(of, _)| tenant.is_none_or(|tenant| *of == tenant)) else { return };
            let told = readers.take(&own).into_iter().map(|id| (id, vec![own.1.clone()]));
            self.tell(told.collect());
        }
    }
}

impl Readers {
    /// Takes a key out; those who read it.
    fn take(&mut self, key: &(TenantId, Bytes)) -> Vec<u64> {
        let ids = self.keys.remove(key);
        if let Some(ids) = &ids {
            self.items -= ids.len();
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
        self.items -= own.values().map(Vec::len).sum::<usize>();
        own
    }
}

/// What shards say, under a partition's lock.
impl Tracking {
    pub(crate) fn changed(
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
        for key in effects.as_slice().iter().filter_map(Effect::key) {
            readers
                .take(&(tenant, key.clone()))
                .into_iter()
                .for_each(|id| told.entry(id).or_default().push(key.clone()));
        }
        let untold =
            writer.filter(|id| self.clients.load().get(id).is_some_and(|client| client.mode.no_loop));
        told.retain(|id, _| Some(*id) != untold);
        self.tell(told);
        self.broadcast(tenant, &broadcast::keys_of(effects), |id, _| Some(id) != untold);
    }

    pub(crate) fn flushed(&self, partition: PartitionId, tenant: TenantId) {
        let Some(mut readers) = self.readers(partition) else { return };
        let ids: BTreeSet<u64> = readers.take_all(tenant).into_values().flatten().collect();
        self.clients
            .load()
            .iter()
            .filter(|(id, _)| ids.contains(id))
            .for_each(|(id, client)| client.tell(*id, None));
    }

    pub(crate) fn read(&self, partition: PartitionId, tenant: TenantId, key: &[u8], client: u64) {
        if let Some(mut readers) = self.readers(partition) {
            self.note(&mut readers, tenant, key, client);
        }
    }

    pub(crate) fn gone(&self, partition: PartitionId) {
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
