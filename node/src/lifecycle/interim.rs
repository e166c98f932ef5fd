//! Serves clients while the node starts or rejoins. They can authenticate and read the topology, but cannot access keys here,
//! except for READONLY reads of the retained replicas in a cluster that spans regions.

use super::Lifecycle;
use crate::standalone::delay_then_reject;
use predis_access as access;
use predis_cluster::agent;
use predis_engine::Engine;
use predis_io::SharedListener;
use predis_server::ListenerKind;
use predis_types::{Incarnation, Replica, lock};
use std::{future::pending, sync::Arc, time::Duration};
use tokio::sync::watch;

/// An interim server ends within this time, unless the cluster is unavailable.
const USUAL_LIFETIME: Duration = Duration::from_secs(5);

impl Lifecycle {
    /// Serves clients until the future is dropped. The node has no lease and so is no primary, but its topology leads clients
    /// to the other nodes.
    pub(super) async fn serve_interim(&self, incarnation: Incarnation) -> ! {
        let proxies: Vec<SharedListener> = self.proxy.iter().chain(&self.io.unixsocket).cloned().collect();
        let previous = self.status.latest.load_full().filter(|_| self.meta.published().state.spans_regions());
        let readable = previous.as_ref().map(|previous| &*previous.engine);
        if self.config.standalone.is_none() || readable.is_some() {
            self.serve_without_lease(incarnation, &proxies, readable).await;
        }
        tokio::join!(self.serve_without_lease(incarnation, &[], None), delay_then_reject(proxies)).0
    }

    /// Serves the cluster port and `proxies` as a node that is the primary of no partition. READONLY clients can read the
    /// replicas that `readable` has retained.
    async fn serve_without_lease(
        &self,
        incarnation: Incarnation,
        proxies: &[SharedListener],
        readable: Option<&Engine>,
    ) -> ! {
        let listeners = || [std::slice::from_ref(&self.resp), proxies].concat();
        let rejecting = predis_server::reject_all_commands(listeners());
        let mut published = self.meta.watch();
        let usable = published.wait_for(|metadata| {
            let is_unprotected = self.config.exposed && !access::requires_auth(&metadata.state);
            // The configured users may restrict clients, and are not applied until the first incarnation starts.
            let lacks_users = self.config.access.users.is_some() && self.status.latest.load().is_none();
            metadata.state.cluster().is_some() && !is_unprotected && !lacks_users
        });
        let usable = tokio::select! {
            never = rejecting => never,
            usable = usable => usable.map(|metadata| metadata.clone()),
        };
        let identity = Replica { node: self.identity.node, incarnation };
        let node = usable.map_err(|_| "Raft stopped".to_owned()).and_then(|metadata| {
            self.access.update(&metadata);
            let saves =
                Arc::new(predis_persistence::saving::Saves::new(self.io.data_directory.clone(), None, 0));
            self.new_state(identity, &metadata, saves, None)
        });
        let Ok(node) = node else {
            predis_server::reject_all_commands(listeners()).await;
        };
        if let Some(previous) = readable {
            node.engine.replicas.serve_retained(&previous.replicas);
            // Clients are already waiting to be accepted, and no replica is readable until metadata has been applied.
            agent::apply(&node, &self.meta.published());
        }
        let server =
            node.new_server(predis_server::InheritedCounters::default(), self.status.handover.clone());
        server.hold_pops_for(USUAL_LIFETIME);
        // The stop signal is never sent. Dropping this future ends the server gracefully, so the scripts that it has accepted
        // finish, without delaying the new incarnation's first lease.
        let (_stop, stopped) = watch::channel(false);
        let endpoints = proxies.iter().map(|proxy| (ListenerKind::Proxy, proxy));
        for (kind, listener) in [(ListenerKind::Cluster, &self.resp)].into_iter().chain(endpoints) {
            let mut tasks = lock(&self.interim_listeners);
            while tasks.try_join_next().is_some() {}
            tasks.spawn(server.clone().serve(kind, Box::new(listener.clone()), stopped.clone()));
        }
        if readable.is_some() {
            server.hand_over_readers_at_stop();
        }
        loop {
            let metadata = Arc::new(published.borrow_and_update().clone());
            agent::apply(&node, &metadata);
            if published.changed().await.is_err() {
                pending::<!>().await;
            }
        }
    }
}
