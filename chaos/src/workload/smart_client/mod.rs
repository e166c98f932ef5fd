//! An application that uses `predis-client` under `quorum`: it reads streams, caches a counter, subscribes to a channel, and runs
//! transactions and pipelines.

mod link;
mod near_cache;
mod streams;
mod subscriber;
mod transactions;

pub(crate) use near_cache::TRUST;

use super::tenant::QUORUM;
use crate::{
    oracle::{Observed, Oracle},
    world::{GRPC_PORT, Names, host_name},
};
use link::Link;
use predis_client::{Client, Config, NearSettings, Secret};
use predis_types::{Rng, SplitMix64, lock, mix64};
use std::{
    sync::{Arc, Mutex},
    time::Duration,
};

/// What the tasks of the application share.
#[derive(Clone)]
struct Application {
    who: u64,
    names: Names,
    oracle: Arc<Mutex<Oracle>>,
}

/// Runs until told to be quiet, and until the subscriber has seen the cluster at rest.
pub(super) async fn run(who: u64, names: Names, seed: u64, oracle: Arc<Mutex<Oracle>>) {
    let application = Application { who, names, oracle };
    let rng = |task: u64| SplitMix64::new(mix64(seed ^ task));
    let writer = application.connect(&Link::default(), None, &mut rng(0)).await;
    let mut tasks = tokio::task::JoinSet::new();
    tasks.spawn_local(near_cache::run(application.clone(), writer.clone(), rng(1)));
    tasks.spawn_local(subscriber::run(application.clone(), writer.clone(), rng(2)));
    tasks.spawn_local(transactions::run(application.clone(), writer.clone(), rng(3)));
    for reader in 0..streams::READERS {
        tasks.spawn_local(streams::run(application.clone(), writer.clone(), reader, rng(4 + reader)));
    }
    tasks.join_all().await;
}

impl Application {
    /// Connects through `link`, as soon as the cluster and its user exist.
    async fn connect(&self, link: &Link, near: Option<NearSettings>, rng: &mut SplitMix64) -> Client {
        let seeds: Vec<String> =
            lock(&self.names).iter().map(|node| format!("{}:{GRPC_PORT}", host_name(*node))).collect();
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

    fn is_quiet(&self) -> bool {
        lock(&self.oracle).is_quiet()
    }

    fn observe(&self, what: Observed) {
        lock(&self.oracle).observe(self.who, what);
    }
}

fn now() -> Duration {
    turmoil::sim_elapsed().unwrap_or_default()
}

/// Sleeps for a random number of milliseconds.
async fn pause(rng: &mut SplitMix64, ms: std::ops::Range<u64>) {
    tokio::time::sleep(Duration::from_millis(ms.start + rng.below(ms.end - ms.start))).await;
}
