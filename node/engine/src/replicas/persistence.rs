//! Encodes retained replicas for saving and rebuilds them when loading, one page at a time. The caller handles the files.

use super::{
    Replicas,
    retained::{Retained, SavedReplica},
};
use crate::{
    memory::Memory,
    partitions::{LocalReplica, ReplicaRole, ReplicaState},
    replication::{EffectBuffer, EffectForms},
};
use bytes::Bytes;
use predis_changes::{ChangeError, Pager, encode_page, read, with_shifted_expiry};
use predis_replica::{Freshness, ReplicaStream};
use predis_shard::{DeviceFailed, Loaded};
use predis_types::{PartitionId, TenantId, lock};

impl Replicas {
    /// Prepares a partition's retained replica for [`Replicas::saved_page`] and returns the description of the data that the
    /// pages will contain. Returns `None` if the partition has no retained replica.
    pub fn begin_saving(&self, id: PartitionId) -> Option<SavedReplica> {
        let mut retained = lock(&self.retained);
        let Retained { mut saved, replica, is_loaded } = retained.remove(&id)?;
        // Only the shard is saved, so it has to include every change up to `saved.last`.
        let replica = self.apply_uncommitted(id, replica);
        saved.tenants =
            Some(replica.shard.tenants().filter(|tenant| !replica.shard.is_empty(*tenant)).collect());
        retained.insert(id, Retained { saved: saved.clone(), replica, is_loaded });
        Some(saved)
    }

    /// Returns the next page of a retained replica, as an encoded change with wall-clock expiry times, or `None` after the last.
    ///
    /// # Errors
    /// Fails if a value cannot be read from the device.
    pub fn saved_page(&self, id: PartitionId, pager: &mut Pager) -> Result<Option<Bytes>, DeviceFailed> {
        let retained = lock(&self.retained);
        let found = retained.get(&id).filter(|_| pager.cursor().is_some());
        let Some(Retained { replica, .. }) = found else { return Ok(None) };
        let now = self.partitions.now();
        let clocks = replica.pools.clocks(now.mono_us);
        let (tenant, effects) = pager.read(&replica.shard, self.replication.config.page_bytes, clocks)?;
        Ok(Some(with_shifted_expiry(encode_page(tenant, 0, &effects), now.steady.wall_ahead_ms)))
    }

    /// Retains an empty replica for [`Replicas::load`] to fill. Does nothing if a replica that is at least as advanced is
    /// already retained, or if the partition has a primary and this incarnation is that primary or has heard from a primary.
    pub fn begin_loading(&self, id: PartitionId, saved: &SavedReplica) {
        let Some(partition) = self.partitions.get(id) else { return };
        let locked = partition.lock();
        let mut retained = lock(&self.retained);
        let is_pending = |replica: &LocalReplica| replica.as_replica().is_some_and(ReplicaState::is_pending);
        let is_replicated = locked.owner.primary.is_some() && !locked.replica.as_ref().is_none_or(is_pending);
        if is_replicated || retained.get(&id).is_some_and(|existing| existing.saved.supersedes(saved)) {
            return;
        }
        let follow =
            ReplicaStream::restored(saved.last, saved.epoch_of_last_change(), self.replication.config);
        let state = ReplicaState::complete(follow, Freshness::committed_up_to(saved.committed), saved.lost);
        let replica = LocalReplica::new(self.partitions.empty_shard(id), ReplicaRole::Replica(state));
        let loading = Retained { saved: saved.clone(), replica, is_loaded: false };
        if let Some(mut replaced) = retained.insert(id, loading) {
            self.memory.clear_replica(&mut replaced.replica);
        }
    }

    /// Returns the partitions whose retained replicas are being loaded, in ascending order.
    pub fn loading(&self) -> Vec<PartitionId> {
        lock(&self.retained).iter().filter(|(_, retained)| !retained.is_loaded).map(|(id, _)| *id).collect()
    }

    /// Applies a saved change to a replica that is being loaded. Does nothing if the replica has been discarded meanwhile,
    /// or if the change belongs to a tenant that no longer exists.
    ///
    /// # Errors
    /// Fails if the change cannot be decoded.
    pub fn load(&self, id: PartitionId, change: Bytes) -> Result<(), ChangeError> {
        let mut retained = lock(&self.retained);
        let now = self.partitions.now();
        let table = self.memory.tenants.load();
        let Some(Retained { replica, is_loaded: false, .. }) = retained.get_mut(&id) else { return Ok(()) };
        // Saved expiry times are wall-clock times, but shards use the steady time.
        let change = with_shifted_expiry(change, -now.steady.wall_ahead_ms);
        let change = read(&change, now.steady.steady_ms)?;
        if let Some(pool) = Memory::pool_of(replica, &table, change.tenant) {
            let (shard, cx) = replica.shard_and_context(change.tenant, pool, now, 0);
            change.effects.iter().for_each(|effect| shard.apply(&cx, effect, None));
            change.apply_profiles(shard, &cx);
        }
        Ok(())
    }

    /// Like [`Replicas::load`], for keys from an RDB file.
    pub fn load_keys(&self, id: PartitionId, tenant: TenantId, keys: &[Loaded]) {
        let mut retained = lock(&self.retained);
        let table = self.memory.tenants.load();
        if let Some(Retained { replica, is_loaded: false, .. }) = retained.get_mut(&id)
            && let Some(pool) = Memory::pool_of(replica, &table, tenant)
        {
            let (shard, cx) = replica.shard_and_context(tenant, pool, self.partitions.now(), 0);
            shard.load(&cx, keys, &mut EffectBuffer::new(EffectForms::default()));
        }
    }

    /// Finishes loading a replica. The replica becomes usable if `is_complete` is true, and is freed otherwise.
    pub fn end_loading(&self, id: PartitionId, is_complete: bool) {
        let mut retained = lock(&self.retained);
        let Some(loading) = retained.get_mut(&id).filter(|entry| !entry.is_loaded) else { return };
        loading.is_loaded = true;
        if !is_complete && let Some(mut incomplete) = retained.remove(&id) {
            self.memory.clear_replica(&mut incomplete.replica);
        }
    }
}
