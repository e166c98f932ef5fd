//! The registry of connected clients. It serves CLIENT LIST and CLIENT KILL and enforces the limit on connections.

pub(crate) mod client_limits;
pub(crate) mod pause;
pub(crate) mod pushes;
pub(crate) mod session;
mod summary;

use crate::clients::session::{ListenerKind, Session};
use predis_access::ConnectionClass;
use predis_types::{TenantId, lock};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard};
use summary::{ClientSummary, Summaries};

/// With more connections than this, INFO shows the last sample of housekeeping instead of visiting them all.
const MAX_VISITED_CLIENTS: usize = 256;

/// The sessions of all open connections, by client id.
pub(crate) struct Clients {
    open: Mutex<BTreeMap<u64, Arc<Session>>>,
    /// How many of them are internal. It changes only under their lock.
    internal: AtomicU64,
    last_id: Arc<AtomicU64>,
    sample: Mutex<Option<Summaries>>,
}

impl Clients {
    /// Creates an empty registry that takes its client ids from the counter `last_id`.
    pub(crate) fn new(last_id: Arc<AtomicU64>) -> Clients {
        Clients { open: Mutex::default(), internal: AtomicU64::new(0), last_id, sample: Mutex::default() }
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<u64, Arc<Session>>> {
        lock(&self.open)
    }

    /// Registers the session that `new_session` creates for the next id. Returns `None` if its class has reached its limit.
    pub(crate) fn register(
        self: &Arc<Self>,
        class: ConnectionClass,
        max_clients: usize,
        new_session: impl FnOnce(u64) -> Session,
    ) -> Option<Registration> {
        let mut open = self.lock();
        let internal = self.internal.load(Relaxed);
        let count = if class.is_internal() { internal } else { open.len() as u64 - internal };
        if count >= class.limit(max_clients as u64) {
            return None;
        }
        self.internal.fetch_add(class.is_internal().into(), Relaxed);
        let id = self.last_id.fetch_add(1, Relaxed) + 1;
        let session = Arc::new(new_session(id));
        open.insert(id, session.clone());
        Some(Registration { clients: self.clone(), session })
    }

    /// Registers the session of a connection that an earlier server has admitted.
    pub(crate) fn adopt(self: &Arc<Self>, session: Arc<Session>) -> Registration {
        self.lock().insert(session.id, session.clone());
        Registration { clients: self.clone(), session }
    }

    /// Asks the connections of one kind of listener to stop. The lock keeps them from moving to the next server meanwhile.
    pub(crate) fn request_stop(&self, kind: ListenerKind) {
        self.lock()
            .values()
            .filter(|client| client.listener == kind)
            .for_each(|client| client.request_stop());
    }

    /// Returns the number of open connections.
    pub(crate) fn len(&self) -> usize {
        self.lock().len()
    }

    /// Returns the number of connections for INFO. If they are few enough to visit, it excludes those that have been killed and
    /// are about to close, so that the effect of CLIENT KILL shows at once.
    pub(crate) fn connected(&self) -> usize {
        let open = self.lock();
        if open.len() > MAX_VISITED_CLIENTS {
            return open.len();
        }
        open.values().filter(|session| !session.is_killed()).count()
    }

    /// Returns the session of the open connection with this id.
    pub(crate) fn get(&self, id: u64) -> Option<Arc<Session>> {
        self.lock().get(&id).cloned()
    }

    /// Returns the sessions of all open connections, oldest first.
    pub(crate) fn all(&self) -> Vec<Arc<Session>> {
        self.lock().values().cloned().collect()
    }

    /// Updates the sample for [`Clients::summary`] from the sessions of all open connections.
    pub(crate) fn take_sample(&self, sessions: &[Arc<Session>]) {
        let sample = (sessions.len() > MAX_VISITED_CLIENTS).then(|| Summaries::of(sessions.iter()));
        *lock(&self.sample) = sample;
    }

    /// Returns the summary of a tenant's connections, or of all.
    pub(crate) fn summary(&self, tenant: Option<TenantId>) -> ClientSummary {
        let sampled = lock(&self.sample).as_ref().map(|sample| sample.get(tenant));
        let sampled = sampled.filter(|_| self.len() > MAX_VISITED_CLIENTS);
        sampled.unwrap_or_else(|| Summaries::of(self.all().iter()).get(tenant))
    }
}

/// A connection's entry in the registry. Dropping it removes the entry.
pub(crate) struct Registration {
    clients: Arc<Clients>,
    /// The connection's session.
    pub(crate) session: Arc<Session>,
}

impl Drop for Registration {
    fn drop(&mut self) {
        let mut open = self.clients.lock();
        open.remove(&self.session.id);
        self.clients.internal.fetch_sub(self.session.class.is_internal().into(), Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::SocketAddr;

    #[test]
    fn the_limit_counts_open_connections_and_ids_are_never_reused() {
        let clients = Arc::new(Clients::new(Arc::default()));
        let addr: SocketAddr = ([127, 0, 0, 1], 1).into();
        let register = || {
            clients.register(ConnectionClass::Client, 2, |id| {
                Session::new(id, ListenerKind::Cluster, addr, addr, 0)
            })
        };
        let first = register().unwrap();
        let second = register().unwrap();
        assert!(register().is_none());
        drop(first);
        let third = register().unwrap();
        let ids: Vec<u64> = clients.all().iter().map(|session| session.id).collect();
        assert_eq!(ids, [second.session.id, third.session.id]);
        assert_eq!(ids, [2, 3]);
        second.session.kill();
        assert_eq!((clients.len(), clients.connected()), (2, 1));
    }

    #[test]
    fn a_summary_is_current_with_few_clients_and_sampled_with_many() {
        let clients = Arc::new(Clients::new(Arc::default()));
        let addr: SocketAddr = ([127, 0, 0, 1], 1).into();
        let new_session = |id| Session::new(id, ListenerKind::Cluster, addr, addr, 0);
        let register = |_| clients.register(ConnectionClass::Client, 1000, new_session).unwrap();
        let mut open: Vec<Registration> = (0..=MAX_VISITED_CLIENTS).map(register).collect();
        let _first = open[0].session.block();
        clients.take_sample(&clients.all());
        let _second = open[1].session.block();
        assert_eq!(clients.summary(None).blocked, 1);
        assert_eq!(clients.summary(Some(TenantId(0))).blocked, 0, "they are not authenticated");
        open.pop();
        assert_eq!(clients.summary(None).blocked, 2);
    }
}
