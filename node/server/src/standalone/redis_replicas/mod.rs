//! Lets Redis servers, `redis-cli --rdb` and `predis ctl import` follow a standalone server with SYNC and PSYNC.
//!
//! ```text
//! the shard translates each change into commands -> feed.rs buffers them once for all replicas of the tenant
//! sync.rs sends a snapshot on each replica's connection, and then the commands after it
//! ```
//! Every sync is a full one. A replica that falls behind is disconnected, so writers never wait for it.

mod feed;
mod options;
mod sync;

pub(crate) use feed::{Feed, ReplicaSummary};
pub(crate) use options::ReplicaOptions;
pub(crate) use sync::serve;

use predis_types::{TenantId, lock};
use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, Weak, atomic::AtomicU64},
};
use tokio::sync::Semaphore;

/// The most connections that may follow this node or wait to do so.
const MAX_REPLICAS: usize = 16;

/// The most snapshots that are sent at a time. Each keeps old values in memory.
const MAX_SNAPSHOTS: usize = 2;

/// The Redis replicas of one incarnation of a node.
pub(crate) struct RedisReplicas {
    /// A feed lasts for as long as it has a replica.
    feeds: Mutex<BTreeMap<TenantId, Weak<Feed>>>,
    connections: Semaphore,
    snapshots: Semaphore,
    /// The number of syncs that have begun.
    pub(crate) full_syncs: AtomicU64,
}

impl Default for RedisReplicas {
    fn default() -> RedisReplicas {
        RedisReplicas {
            feeds: Mutex::default(),
            connections: Semaphore::new(MAX_REPLICAS),
            snapshots: Semaphore::new(MAX_SNAPSHOTS),
            full_syncs: AtomicU64::new(0),
        }
    }
}

impl RedisReplicas {
    /// Returns the tenant's feed, if it has a replica.
    pub(crate) fn feed(&self, tenant: TenantId) -> Option<Arc<Feed>> {
        lock(&self.feeds).get(&tenant)?.upgrade()
    }

    fn feed_or_insert(&self, tenant: TenantId, create: impl FnOnce() -> Feed) -> Arc<Feed> {
        let mut feeds = lock(&self.feeds);
        feeds.get(&tenant).and_then(Weak::upgrade).unwrap_or_else(|| {
            let feed = Arc::new(create());
            feeds.insert(tenant, Arc::downgrade(&feed));
            feed
        })
    }
}
