//! Metadata writes and reads from inside each node, through the same calls that its own agents use.

use super::{models, restore, settings, tenant};
use crate::{
    layout::{CacheUse, Layout},
    oracle::{Observed, Oracle},
};
use predis_meta::{Action, Expect, MetaCommand};
use predis_raft::MetaRaft;
use predis_types::{Rng, SplitMix64, lock};
use std::{
    sync::{Arc, Mutex},
    time::Duration,
};

/// What the settings written here begin with.
const PREFIX: &str = "chaos-";

const SETTINGS: u64 = 3;
const TIMEOUT: Duration = Duration::from_secs(1);

/// Creates the layout's tenants and settings, and then writes and reads its own settings until the workloads stop.
pub async fn metadata(node: u64, meta: MetaRaft, layout: Layout, seed: u64, oracle: Arc<Mutex<Oracle>>) {
    if !layout.is_async_only {
        tenant::ensure(&meta, tenant::QUORUM, None, "lru").await;
    }
    if layout.cache_bytes.is_some() {
        let policy = match layout.cache_use {
            CacheUse::Jobs => "noeviction",
            _ if layout.has_models => "learned",
            _ => "lru",
        };
        tenant::ensure(&meta, tenant::CACHE, layout.cache_bytes, policy).await;
    }
    if layout.has_models {
        tokio::spawn(models::models(meta.clone(), !seed, oracle.clone()));
    }
    if layout.has_restore && node == 1 {
        tokio::spawn(restore::run(node, meta.clone(), oracle.clone()));
    }
    if layout.has_short_timeout {
        settings::ensure(&meta, &[("node-timeout", "1s")]).await;
    }
    settings::ensure(&meta, layout.settings).await;
    let mut rng = SplitMix64::new(seed);
    let mut count = 0;
    // A real cluster is not changed many times a second, and slow disks could not keep up with that.
    while !layout.is_only_stalled && !lock(&oracle).should_stop() {
        tokio::time::sleep(Duration::from_millis(20 + rng.below(120))).await;
        let started = lock(&oracle).now();
        if rng.below(2) == 0 {
            let key = format!("{PREFIX}{}", rng.below(SETTINGS));
            count += 1;
            let value = format!("{node}-{seed:x}-{count}");
            let (k, v) = (key.clone(), value.clone());
            lock(&oracle).observe(node, Observed::MetaTried { key: k, value: v });
            let action =
                Action::SetConfig { key: key.clone(), value: Some(value.clone()), expect: Expect::Any };
            let command = MetaCommand { at_ms: 1, actor: "chaos".to_owned(), action };
            if let Ok(agreed) = meta.propose(&command, TIMEOUT).await {
                let index = agreed.index;
                lock(&oracle).observe(node, Observed::MetaWritten { started, key, value, index });
            }
        } else if let Ok(read) = meta.read(TIMEOUT).await {
            let ours = read.state.config().iter().filter(|(key, _)| key.starts_with(PREFIX));
            let values = ours.map(|(key, value)| (key.clone(), value.clone())).collect();
            lock(&oracle).observe(node, Observed::MetaRead { started, index: read.index, values });
        }
    }
}
