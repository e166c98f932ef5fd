//! The state and helpers that the smart client's tasks share.

use super::link::Link;
use crate::{
    address::{Names, grpc_address},
    oracle::{Observed, Oracle},
    workload::tenant::QUORUM,
};
use predis_client::{Client, Config, NearSettings, Secret};
use predis_types::{Rng, SplitMix64, lock};
use std::{
    sync::{Arc, Mutex},
    time::Duration,
};

/// What the tasks of the application share.
#[derive(Clone)]
pub(super) struct Application {
    pub(super) who: u64,
    pub(super) names: Names,
    pub(super) oracle: Arc<Mutex<Oracle>>,
}

impl Application {
    /// Connects through `link`, as soon as the cluster and its user exist.
    pub(super) async fn connect(
        &self,
        link: &Link,
        near: Option<NearSettings>,
        rng: &mut SplitMix64,
    ) -> Client {
        let seeds: Vec<String> = lock(&self.names).iter().map(|node| grpc_address(*node)).collect();
        let mut config = Config::new(seeds).token(QUORUM.user, Secret::new(QUORUM.token));
        config.settings.near = near;
        loop {
            let jitter = Box::new(SplitMix64::new(rng.next_u64()));
            if let Ok(client) = Client::connect_with(config.clone(), Arc::new(link.clone()), jitter).await {
                return client;
            }
            pause(rng, 50..100).await;
        }
    }

    pub(super) fn should_stop(&self) -> bool {
        lock(&self.oracle).should_stop()
    }

    pub(super) fn observe(&self, what: Observed) {
        lock(&self.oracle).observe(self.who, what);
    }
}

/// Sleeps for a random number of milliseconds.
pub(super) async fn pause(rng: &mut SplitMix64, ms: std::ops::Range<u64>) {
    tokio::time::sleep(Duration::from_millis(ms.start + rng.below(ms.end - ms.start))).await;
}
