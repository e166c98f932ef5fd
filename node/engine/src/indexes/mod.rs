//! The search indexes of this node. Each covers the partitions whose primary this node is, and is stored outside their locks.
//!
//! A write only queues its key in the shard's feed. The index follows in the background, or when a search needs it to.

mod local;

pub use local::LocalIndex;
pub(crate) use local::{Progress, to_document};

use crate::{memory::Memory, partitions::Partitions, threads::free_in_background};
use predis_search::Schema;
use predis_types::{TenantId, lock};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex},
};
use tokio::sync::watch;

/// All indexes of this node.
pub struct Indexes {
    partitions: Arc<Partitions>,
    memory: Arc<Memory>,
    all: Mutex<BTreeMap<(TenantId, String), Arc<LocalIndex>>>,
    /// The tenants that have indexes, or whose shards may still have the feeds of former ones.
    tenants: watch::Sender<BTreeSet<TenantId>>,
}

impl Indexes {
    pub(crate) fn new(partitions: Arc<Partitions>, memory: Arc<Memory>) -> Indexes {
        Indexes { partitions, memory, all: Mutex::default(), tenants: watch::Sender::default() }
    }

    /// Makes these the only indexes, each given by its tenant, its name and its definition. One whose definition has changed is
    /// built again. Returns the names of those that this release cannot parse.
    pub fn configure<'a>(
        &self,
        wanted: impl Iterator<Item = (TenantId, &'a str, &'a [String])>,
    ) -> Vec<&'a str> {
        let mut all = lock(&self.all);
        let mut previous = std::mem::take(&mut *all);
        let mut invalid = Vec::new();
        for (tenant, name, definition) in wanted {
            let key = (tenant, name.to_owned());
            if previous.get(&key).is_some_and(|index| index.schema.digest == Schema::digest_of(definition)) {
                all.extend(previous.remove_entry(&key));
            } else if let Ok(schema) = Schema::parse(definition) {
                all.insert(key, Arc::new(LocalIndex::new(tenant, schema)));
                self.tenants.send_if_modified(|tenants| tenants.insert(tenant));
            } else {
                invalid.push(name);
            }
        }
        if !previous.is_empty() {
            free_in_background(Box::new(previous));
        }
        invalid
    }

    /// Returns one of a tenant's indexes.
    pub fn get(&self, tenant: TenantId, name: &str) -> Option<Arc<LocalIndex>> {
        lock(&self.all).get(&(tenant, name.to_owned())).cloned()
    }

    /// Returns all indexes, by tenant and name.
    pub fn all(&self) -> BTreeMap<(TenantId, String), Arc<LocalIndex>> {
        lock(&self.all).clone()
    }

    /// Waits until [`Indexes::maintain`] may have anything to do.
    pub async fn wait_for_any(&self) {
        let _ = self.tenants.subscribe().wait_for(|tenants| !tenants.is_empty()).await;
    }

    /// Does one step of the work of each index on each partition. Returns true if another call should follow at once.
    pub async fn maintain(&self) -> bool {
        let mut has_more = false;
        for index in self.all().into_values() {
            has_more |= index.maintain(&self.partitions, &self.memory).await;
        }
        let tenants = self.tenants.borrow().clone();
        for tenant in tenants.into_iter().filter(|tenant| !self.remove_ended_feeds(*tenant)) {
            // The lock keeps `configure` from adding an index between the check and the removal.
            let all = lock(&self.all);
            if all.keys().all(|(owner, _)| *owner != tenant) {
                self.tenants.send_if_modified(|tenants| tenants.remove(&tenant));
            }
        }
        has_more
    }

    /// Frees the feeds that no index reads any more. Returns true if the tenant may have any other feed.
    fn remove_ended_feeds(&self, tenant: TenantId) -> bool {
        let mut may_have_feeds = false;
        for partition in self.partitions.all() {
            let Some(mut locked) = partition.lock_unless_busy().filter(|locked| !locked.is_occupied()) else {
                may_have_feeds = true;
                continue;
            };
            if let Some(replica) = &mut locked.replica
                && let Some(pool) = replica.pools.get(tenant)
            {
                may_have_feeds |= replica.shard.remove_ended_feeds(tenant, pool);
            }
        }
        may_have_feeds
    }
}
