//! Closes the connections of standalone mode when the keyspace fails over.
//!
//! A failover may lose the last writes. A client of Redis sees that only after its connection was closed, and some rely on it:
//! they reload their scripts and recover their unacknowledged jobs when they reconnect. A switchover loses nothing, and closes
//! no connection.

use crate::clients::Clients;
use crate::clients::session::ListenerKind;
use predis_raft::Published;
use predis_router::colocated_partition;
use predis_settings::PROXY_DISCONNECT;
use predis_types::{Epoch, Replica, TenantId, lock};
use std::sync::{Arc, Mutex, OnceLock};

/// Watches the primary of the default tenant for one incarnation of a node.
#[derive(Default)]
pub struct Failovers {
    /// The clients to disconnect. It is set only in standalone mode.
    clients: OnceLock<Arc<Clients>>,
    /// The last primary that was observed. The lock is held while connections are closed.
    last: Mutex<Option<Primary>>,
}

#[derive(Clone, Copy)]
struct Primary {
    replica: Replica,
    epoch: Epoch,
}

impl Primary {
    /// Returns true if `next` took over by a failover. A switchover advances the epoch by one. A failover advances it twice,
    /// because the partition has no primary in between.
    fn has_failed_over_to(self, next: Primary) -> bool {
        next.replica != self.replica && next.epoch.0 > self.epoch.0 + 1
    }
}

impl Failovers {
    /// Makes failovers close the connections of these clients.
    pub(crate) fn disconnect(&self, clients: Arc<Clients>) {
        self.clients.get_or_init(|| clients);
    }

    /// Closes the default tenant's connections to the user's port if `published` shows a failover, unless `proxy-disconnect` is
    /// `no`. Call it before any command is routed by that metadata. Calls may repeat, and may come in any order.
    pub fn observe(&self, published: &Published) {
        let state = &published.state;
        let Some(cluster) = state.cluster() else { return };
        let tenant = TenantId::default();
        let Some(partition) = state.partition(colocated_partition(tenant, cluster.partitions)) else {
            return;
        };
        let Some(replica) = partition.primary else { return };
        let current = Primary { replica, epoch: partition.epoch };

        let mut last = lock(&self.last);
        if last.is_some_and(|last| last.epoch >= current.epoch) {
            return;
        }
        let has_failed_over = last.replace(current).is_some_and(|last| last.has_failed_over_to(current));
        let is_enabled =
            PROXY_DISCONNECT.stored(state).unwrap_or(PROXY_DISCONNECT.default_in_standalone()) == "yes";
        if let Some(clients) = self.clients.get().filter(|_| has_failed_over && is_enabled) {
            let mut clients = clients.all();
            clients.retain(|client| client.listener == ListenerKind::Proxy && client.tenant() == tenant);
            tracing::warn!(clients = clients.len(), "closing the connections of clients after a failover");
            clients.iter().for_each(|client| client.kill());
        }
    }
}
