//! The registry of connected clients. It serves CLIENT LIST and CLIENT KILL and enforces the limit on connections.

use crate::session::{ListenerKind, Session};
use predis_types::lock;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard};

/// The sessions of all open connections, by client id.
#[derive(Default)]
pub(crate) struct Clients {
    open: Mutex<BTreeMap<u64, Arc<Session>>>,
    last_id: AtomicU64,
}

impl Clients {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<u64, Arc<Session>>> {
        lock(&self.open)
    }

    /// Creates and registers the session of a new connection. Returns `None` if `limit` connections are already open.
    pub(crate) fn register(
        self: &Arc<Self>,
        listener_kind: ListenerKind,
        addr: SocketAddr,
        local_addr: SocketAddr,
        now_us: u64,
        limit: usize,
    ) -> Option<Registration> {
        let mut open = self.lock();
        if open.len() >= limit {
            return None;
        }
        let id = self.last_id.fetch_add(1, Relaxed) + 1;
        let session = Arc::new(Session::new(id, listener_kind, addr, local_addr, now_us));
        open.insert(id, session.clone());
        Some(Registration { clients: self.clone(), session })
    }

    /// Returns the number of open connections.
    pub(crate) fn len(&self) -> usize {
        self.lock().len()
    }

    /// Returns the sessions of all open connections, oldest first.
    pub(crate) fn all(&self) -> Vec<Arc<Session>> {
        self.lock().values().cloned().collect()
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
        self.clients.lock().remove(&self.session.id);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_limit_counts_open_connections_and_ids_are_never_reused() {
        let clients = Arc::new(Clients::default());
        let addr: SocketAddr = ([127, 0, 0, 1], 1).into();
        let register = || clients.register(ListenerKind::Cluster, addr, addr, 0, 2);
        let first = register().unwrap();
        let second = register().unwrap();
        assert!(register().is_none());
        drop(first);
        let third = register().unwrap();
        let ids: Vec<u64> = clients.all().iter().map(|session| session.id).collect();
        assert_eq!(ids, [second.session.id, third.session.id]);
        assert_eq!(ids, [2, 3]);
    }
}
