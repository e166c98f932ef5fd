//! What clients hear between two lives, and before the first: who they are, and where keys live, but no keys.

use super::Lives;
use crate::agent;
use crate::io::SharedListener;
use crate::standalone::delay_then_reject;
use predis_access as access;
use predis_server::ListenerKind;
use predis_types::{Incarnation, Replica};
use std::{convert::Infallible, future::pending, sync::Arc};
use tokio::{sync::watch, task::JoinSet};

impl Lives {
    /// Answers clients until it is dropped, which ends their connections. Without a lease the node answers for no key; a client
    /// that asks where they are finds the others.
    pub(super) async fn answer_meanwhile(&self, incarnation: Incarnation) -> Infallible {
        let proxies: Vec<SharedListener> = self.proxy.iter().chain(&self.io.unixsocket).cloned().collect();
        if self.config.standalone.is_none() {
            return self.serve_without_keys(incarnation, &proxies).await;
        }
        tokio::join!(self.serve_without_keys(incarnation, &[]), delay_then_reject(proxies)).0
    }

    /// Serves the cluster port and `proxies` as a node that is the primary of no partition.
    async fn serve_without_keys(&self, incarnation: Incarnation, proxies: &[SharedListener]) -> Infallible {
        let listeners = || [std::slice::from_ref(&self.resp), proxies].concat();
        let refusing = predis_server::reject_all_commands(listeners());
        let mut published = self.meta.watch();
        let known = published.wait_for(|now| {
            let is_open = self.config.exposed && !access::requires_auth(&now.state);
            now.state.cluster().is_some() && !is_open
        });
        let known = tokio::select! {
            never = refusing => match never {},
            known = known => known.map(|now| now.clone()),
        };
        let identity = Replica { node: self.identity.node, incarnation };
        let serving = known.map_err(|_| "Raft stopped".to_owned()).and_then(|now| {
            self.access.update(&now);
            self.serving(identity, &now, Arc::new(crate::saving::Saves::new(self.io.disk.clone(), 0)), None)
        });
        let Ok(serving) = serving else {
            return predis_server::reject_all_commands(listeners()).await;
        };
        let server = serving.new_server(predis_server::InheritedCounters::default());
        // Nobody tells it to stop: it is dropped.
        let (_stop, stopped) = watch::channel(false);
        let mut doors = JoinSet::new();
        doors.spawn(server.clone().serve(
            ListenerKind::Cluster,
            Box::new(self.resp.clone()),
            stopped.clone(),
        ));
        for proxy in proxies {
            doors.spawn(server.clone().serve(ListenerKind::Proxy, Box::new(proxy.clone()), stopped.clone()));
        }
        loop {
            let now = Arc::new(published.borrow_and_update().clone());
            agent::apply(&serving, &now);
            if published.changed().await.is_err() {
                return pending().await;
            }
        }
    }
}
