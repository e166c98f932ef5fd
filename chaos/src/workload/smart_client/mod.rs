//! An application that uses `predis-client` under `quorum`: it reads streams, caches a counter, subscribes to a channel, and runs
//! transactions and pipelines.

mod application;
mod link;
mod near_cache;
mod streams;
mod subscriber;
mod transactions;

pub(crate) use near_cache::TRUST;

use crate::{address::Names, oracle::Oracle};
use application::Application;
use link::Link;
use predis_types::{SplitMix64, mix64};
use std::sync::{Arc, Mutex};

/// Runs until the workloads stop, and until the subscriber has seen the cluster at rest.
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
