//! Retained replicas on their way to a disk and from it, one page at a time. Does not know files.

use super::{
    retained::{Retained, Saved},
    update::Replicas,
};
use crate::{
    memory::Memory,
    partitions::{Following, LocalReplica, Stream},
};
use bytes::Bytes;
use predis_changes::{ChangeError, later, of_page, page, read};
use predis_replica::{Cursor, Follow, Freshness};
use predis_shard::{DeviceFailed, Unread};
use predis_types::{PartitionId, lock};

impl Replicas {
    /// Prepares a retained replica for [`Replicas::saved_page`], and describes what those pages will hold.
    pub fn begin_saving(&self, id: PartitionId) -> Option<Saved> {
        let mut all = lock(&self.retained);
        let Retained { mut saved, copy, is_loaded } = all.remove(&id)?;
        let copy = self.apply_unconfirmed(id, copy);
        saved.tenants = Some(copy.shard.tenants().filter(|tenant| !copy.shard.is_empty(*tenant)).collect());
        all.insert(id, Retained { saved: saved.clone(), copy, is_loaded });
        Some(saved)
    }

    /// A page of a retained replica, as a change whose times are the wall clock's, and where the next begins.
    pub fn saved_page(
        &self,
        id: PartitionId,
        from: Cursor,
        unread: &mut Vec<Unread>,
    ) -> Result<(Bytes, Option<Cursor>), DeviceFailed> {
        let all = lock(&self.retained);
        let Some(Retained { copy, .. }) = all.get(&id) else { return Ok((Bytes::new(), None)) };
        let (tenant, effects, next) = page(&copy.shard, from, unread, self.replication.config.page_bytes)?;
        Ok((later(of_page(tenant, 0, &effects), self.partitions.now().told.wall_ahead_ms), next))
    }

    /// Retains an empty replica that [`Replicas::load`] then fills. Does nothing if a replica that is as advanced is retained
    /// already, or if this incarnation has heard from a primary of the partition.
    pub fn begin_loading(&self, id: PartitionId, saved: &Saved) {
        let Some(partition) = self.partitions.get(id) else { return };
        let guarded = partition.lock();
        let mut all = lock(&self.retained);
        let is_new = |copy: &LocalReplica| copy.following().is_some_and(Following::is_pending);
        let is_replicated = guarded.owner.primary.is_some() && !guarded.replica.as_ref().is_none_or(is_new);
        if is_replicated || all.get(&id).is_some_and(|known| known.saved.rank() >= saved.rank()) {
            return;
        }
        let follow = Follow::restored(saved.last, saved.rank().1, self.replication.config);
        let following = Following::complete(follow, Freshness::committed_up_to(saved.committed), saved.lost);
        let copy = LocalReplica::new(self.partitions.empty_shard(id), Stream::Follow(following));
        if let Some(mut replaced) = all.insert(id, Retained { saved: saved.clone(), copy, is_loaded: false })
        {
            self.memory.retire(&mut replaced.copy);
        }
    }

    /// The partitions whose retained replica is being loaded, in order.
    pub fn loading(&self) -> Vec<PartitionId> {
        lock(&self.retained).iter().filter(|(_, retained)| !retained.is_loaded).map(|(id, _)| *id).collect()
    }

    /// Applies a saved change to a replica that is being loaded. Does nothing if there is none any more.
    pub fn load(&self, id: PartitionId, change: Bytes) -> Result<(), ChangeError> {
        let (mut all, now, table) = (lock(&self.retained), self.partitions.now(), self.memory.tenants.load());
        let Some(Retained { copy, is_loaded: false, .. }) = all.get_mut(&id) else { return Ok(()) };
        let change = later(change, -now.told.wall_ahead_ms);
        let change = read(&change, now.told.steady_ms)?;
        if let Some(pool) = Memory::pool_of(copy, &table, change.tenant) {
            let (shard, cx) = copy.on(change.tenant, pool, now, 0);
            change.effects.iter().for_each(|effect| shard.apply(&cx, effect, None));
        }
        Ok(())
    }

    /// Ends the loading of a replica, which is freed unless it `is_complete`.
    pub fn end_loading(&self, id: PartitionId, is_complete: bool) {
        let mut all = lock(&self.retained);
        let Some(retained) = all.get_mut(&id).filter(|retained| !retained.is_loaded) else { return };
        retained.is_loaded = true;
        if !is_complete && let Some(mut incomplete) = all.remove(&id) {
            self.memory.retire(&mut incomplete.copy);
        }
    }
}
