//! Serves clients while the node starts or rejoins. They can authenticate and read the topology, but cannot access keys here.

use super::Lifecycle;
use crate::standalone::delay_then_reject;
use predis_access as access;
use predis_cluster::agent;
use predis_io::SharedListener;
use predis_server::ListenerKind;
use predis_types::{Incarnation, Replica};
use std::{convert::Infallible, future::pending, sync::Arc};
use tokio::{sync::watch, task::JoinSet};

impl Lifecycle {
    /// Serves clients until the future is dropped, which closes their connections. The node has no lease and so serves no keys,
    /// but its topology leads clients to the other nodes.
    pub(super) async fn serve_interim(&self, incarnation: Incarnation) -> Infallible {
        let proxies: Vec<SharedListener> = self.proxy.iter().chain(&self.io.unixsocket).cloned().collect();
        if self.config.standalone.is_none() {
            return self.serve_without_keys(incarnation, &proxies).await;
        }
        tokio::join!(self.serve_without_keys(incarnation, &[]), delay_then_reject(proxies)).0
    }

    /// Serves the cluster port and `proxies` as a node that is the primary of no partition.
    async fn serve_without_keys(&self, incarnation: Incarnation, proxies: &[SharedListener]) -> Infallible {
        let listeners = || [std::slice::from_ref(&self.resp), proxies].concat();
        let rejecting = predis_server::reject_all_commands(listeners());
        let mut published = self.meta.watch();
        let usable = published.wait_for(|metadata| {
            let is_unprotected = self.config.exposed && !access::requires_auth(&metadata.state);
            metadata.state.cluster().is_some() && !is_unprotected
        });
        let usable = tokio::select! {
            never = rejecting => match never {},
            usable = usable => usable.map(|metadata| metadata.clone()),
        };
        let identity = Replica { node: self.identity.node, incarnation };
        let node = usable.map_err(|_| "Raft stopped".to_owned()).and_then(|metadata| {
            self.access.update(&metadata);
            let saves = Arc::new(predis_persistence::saving::Saves::new(self.io.data_directory.clone(), 0));
            self.new_state(identity, &metadata, saves, None)
        });
        let Ok(node) = node else {
            return predis_server::reject_all_commands(listeners()).await;
        };
        let server = node.new_server(predis_server::InheritedCounters::default());
        // The stop signal is never sent. The listeners stop when this future is dropped.
        let (_stop, stopped) = watch::channel(false);
        let mut tasks = JoinSet::new();
        tasks.spawn(server.clone().serve(
            ListenerKind::Cluster,
            Box::new(self.resp.clone()),
            stopped.clone(),
        ));
        for proxy in proxies {
            tasks.spawn(server.clone().serve(ListenerKind::Proxy, Box::new(proxy.clone()), stopped.clone()));
        }
        loop {
            let metadata = Arc::new(published.borrow_and_update().clone());
            agent::apply(&node, &metadata);
            if published.changed().await.is_err() {
                return pending().await;
            }
        }
    }
}
