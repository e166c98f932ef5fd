//! The receiving side of replication: applies the messages of primaries to this node's replicas, under each partition's
//! lock.
//!
//! `predis_replica` decides which changes to apply and when. The caller handles the transport.

use super::{Replicas, logging::BeforePart};
use crate::{
    memory::Memory,
    partitions::{Admission, Flush, LocalReplica, LockedPartition, ReplicaRole, ReplicaState, Timestamp},
    replication::{PartitionUpdate, ReplicaReply},
    steady::SteadyTimestamp,
};
use predis_changes::{ChangeError, Changes, StoredChange, restrict};
use predis_replica::{Cursor, EntryStore, Part, may_replicate};
use predis_shard::{Discarded, Effect, Value};
use predis_types::{
    Epoch, PartitionId, Replica, TenantId,
    planted::{self, Bug},
};
use std::sync::atomic::Ordering::Relaxed;

/// What a change has done to a replica.
#[derive(Default)]
pub(super) struct Applied {
    effects: u64,
    /// The tenant, if the change has removed all of its keys.
    flushed: Option<TenantId>,
    has_relative_effects: bool,
}

impl Replicas {
    /// Applies a replication message from the primary `from`, and returns one reply for each of its per-partition `updates`.
    /// A replica that cannot apply its update requests a full sync.
    ///
    /// `created_after_us` is a time on this node's clock, in microseconds, after which the message is known to have been
    /// created. It bounds how stale the replicas are.
    pub fn receive(
        &self,
        from: Replica,
        updates: impl IntoIterator<Item = PartitionUpdate>,
        created_after_us: Option<u64>,
    ) -> Vec<ReplicaReply> {
        let now = self.partitions.now();
        let replies = updates
            .into_iter()
            .map(|update| self.receive_update(from, update, created_after_us, now))
            .collect();
        // The replicas may have grown or shrunk, which changes how much memory is left for this node's primaries.
        self.memory.rebalance();
        replies
    }

    /// Applies the update for one partition and returns the reply to it.
    fn receive_update(
        &self,
        from: Replica,
        update: PartitionUpdate,
        created_after_us: Option<u64>,
        now: Timestamp,
    ) -> ReplicaReply {
        let PartitionUpdate {
            partition: id, part, page, primary_was_serving, bytes_by_tenant: sizes, ..
        } = update;
        let Some(partition) = self.partitions.get(id) else { return ReplicaReply::OtherEpoch(Epoch(0)) };
        let mut locked = partition.lock();
        let owner = locked.owner;
        let rng = locked.random();
        let is_from_current_primary = may_replicate(&owner, from, part.epoch);
        let mut garbage = Vec::new();
        if is_from_current_primary && part.page.is_some() {
            garbage = self.retain_before_full_sync(id, &mut locked, &part);
        }
        let Some(replica) = locked.replica.as_mut().filter(|_| is_from_current_primary) else {
            return ReplicaReply::OtherEpoch(owner.epoch);
        };
        if !self.admit(id, replica, &part, &sizes) {
            return ReplicaReply::OutOfMemory;
        }
        let Some(state) = replica.as_replica_mut() else { return ReplicaReply::OtherEpoch(owner.epoch) };
        let before = BeforePart { last: state.stream.last(), was_blank: state.is_blank() };
        let received = state.stream.receive(&part);
        if received.page || !received.apply.is_empty() {
            self.partitions.activity.record_at(now.mono_us);
        }
        if received.starts_full_sync {
            garbage.extend(self.begin_full_sync(replica));
        }

        // During a full sync, the changes apply only to the keys of earlier pages, so the cursor is read before it advances.
        let cursor = replica.as_replica_mut().and_then(|state| state.cursor);
        self.replication.counts.applied.fetch_add(received.apply.len() as u64, Relaxed);
        let mut last_error = None;
        let mut effects = 0;
        let mut has_relative_effects = false;
        for change in received.apply.iter() {
            match self.apply(replica, change, cursor, now, rng) {
                Ok(applied) => {
                    effects += applied.effects;
                    has_relative_effects |= applied.has_relative_effects;
                    if let Some(tenant) = applied.flushed {
                        self.partitions.flushes.report(Flush { tenant, partition: Some(id), reply: None });
                    }
                }
                Err(error) => last_error = Some(error),
            }
        }
        self.replication.counts.applied_effects.fetch_add(effects, Relaxed);
        replica.capture(&received.apply, has_relative_effects);
        if received.page
            && let Some(header) = part.page
            && let Some(page) = &page
        {
            if !page.change.is_empty() {
                // The page is stored in the message's buffer, so its values must be copied rather than shared.
                let change = StoredChange::Borrowed(&page.change);
                last_error = self.apply(replica, change, None, now, rng).err().or(last_error);
            }
            if let Some(state) = replica.as_replica_mut() {
                state.stream.page_loaded(header, page.next.is_none());
                state.cursor = page.next;
            }
            self.replication.counts.received_full_syncs.fetch_add(page.next.is_none().into(), Relaxed);
        }

        let Some(ReplicaState { stream: follow, freshness, .. }) = replica.as_replica_mut() else {
            return ReplicaReply::OtherEpoch(owner.epoch);
        };
        if let Some(error) = last_error {
            tracing::error!(partition = id.0, %error, "a replica cannot apply a change from its primary and needs a full sync");
            self.replication.counts.forced_resyncs.fetch_add(1, Relaxed);
            follow.request_resync();
        }
        // A primary that was not serving may already have been replaced, so its message proves nothing about staleness.
        freshness.record_part(&part, follow, created_after_us.filter(|_| primary_was_serving));
        let ack = follow.ack();
        if self.partitions.log.is_active() {
            self.log_received(id, replica, before, &part, &received);
            if let (Some(log), Some(header), Some(page)) =
                (&replica.log, part.page, page.filter(|_| received.page))
            {
                log.add_page(header.at, page.next, Changes::of_encoded(page.change));
            }
        }
        garbage.extend(self.track_sync(id, replica, &part));
        // Freeing the discarded keys can take a while, so it happens after the lock is released.
        drop(locked);
        drop(garbage);
        ReplicaReply::Ack(ack)
    }

    /// Decides how a new replica gets its data: it adopts a retained replica, or reserves memory for a full sync of `sizes`
    /// bytes per tenant. Returns false if the full sync does not fit. A replica that has already been admitted is left
    /// alone.
    fn admit(
        &self,
        id: PartitionId,
        replica: &mut LocalReplica,
        probe: &Part<Changes>,
        sizes: &[(TenantId, u64)],
    ) -> bool {
        let Some(state) = replica.as_replica_mut().filter(|state| state.is_pending()) else {
            return true;
        };
        if let Some(retained) = self.adopt_retained(id, state.lost, probe) {
            self.memory.clear_replica(&mut std::mem::replace(replica, retained));
        } else if self.memory.reserve_for_sync(id, sizes, |tenant| self.retained_bytes(id, tenant)) {
            state.admission = Admission::Reserved;
        } else {
            return false;
        }
        true
    }

    /// Retains a replica that `part` would erase, and puts an empty one in its place. If the primary fails during the full sync,
    /// the old data may be all that is left. Returns discarded keys, which the caller drops after unlocking the partition.
    fn retain_before_full_sync(
        &self,
        id: PartitionId,
        locked: &mut LockedPartition,
        part: &Part<Changes>,
    ) -> Vec<Discarded> {
        let Some(state) = locked.replica.as_mut().and_then(LocalReplica::as_replica_mut) else {
            return Vec::new();
        };
        let is_intact = state.stream.is_complete() && !state.is_blank() && !state.stream.needs_resync();
        // The append-only log keeps the old data on disk instead.
        if !is_intact || !state.stream.would_start_full_sync(part) || self.partitions.log.is_active() {
            return Vec::new();
        }
        // This ends a snapshot of the old keys.
        state.captures.clear();
        let empty = self.empty_replica(id, state.stream.epoch(), state.lost, Admission::Reserved);
        let garbage = self.retain_outdated(id, locked);
        locked.replica = Some(empty);
        garbage
    }

    /// Keeps the memory reservation of a sync up to date, and discards the partition's retained replica once the sync is complete
    /// or needs its memory. Returns the discarded keys, which the caller drops after unlocking the partition.
    fn track_sync(
        &self,
        id: PartitionId,
        replica: &mut LocalReplica,
        part: &Part<Changes>,
    ) -> Vec<Discarded> {
        let ReplicaRole::Replica(state) = &mut replica.role else { return Vec::new() };
        if state.admission != Admission::Reserved {
            return Vec::new();
        }
        let is_done = state.stream.is_complete() && state.stream.last() >= part.last;
        if is_done {
            state.admission = Admission::Done;
            self.memory.release_reservation(id);
        } else {
            self.memory.record_sync_progress(id, &replica.shard);
        }
        let may_keep_both = || {
            !state.stream.is_complete()
                && !self.partitions.log.is_active()
                && self.memory.has_spare_memory(&replica.shard)
        };
        if is_done || !state.is_blank() && !may_keep_both() { self.discard_retained(id) } else { Vec::new() }
    }

    /// Clears a replica at the start of a full sync. Returns its keys, which the caller drops after unlocking the partition.
    fn begin_full_sync(&self, replica: &mut LocalReplica) -> Vec<Discarded> {
        if let Some(state) = replica.as_replica_mut() {
            state.cursor = Some(Cursor::default());
            // This ends a snapshot of the old keys.
            state.captures.clear();
        }
        self.memory.clear_replica(replica)
    }

    /// Applies one encoded change to a replica. During a full sync, effects on keys at or after `sync_cursor` are skipped,
    /// because a later page will bring those keys.
    pub(super) fn apply(
        &self,
        replica: &mut LocalReplica,
        encoded: StoredChange<'_>,
        sync_cursor: Option<Cursor>,
        now: Timestamp,
        rng: u64,
    ) -> Result<Applied, ChangeError> {
        let change = encoded.read(now.steady.steady_ms)?;
        let mut share = encoded.shared_strings();
        let table = self.memory.tenants.load();
        // This node's metadata is at least as new as the primary's, so an unknown tenant must have been removed.
        let Some(pool) = Memory::pool_of(replica, &table, change.tenant) else {
            return Ok(Applied::default());
        };
        // The change is applied as of its own timestamp, so that keys count as expired exactly as they did on the primary.
        let now = Timestamp { steady: SteadyTimestamp { steady_ms: change.at_ms, ..now.steady }, ..now };
        let (shard, cx) = replica.shard_and_context(change.tenant, pool, now, rng);
        let max_effects = if planted::active(Bug::ChangeTorn) { 1 } else { usize::MAX };
        for effect in change.effects.iter().take(max_effects) {
            let effect =
                sync_cursor.map_or(Some(*effect), |cursor| restrict(*effect, cursor, shard, change.tenant));
            let Some(effect) = effect else { continue };
            // A long string shares its buffer with the change where possible, instead of being copied.
            let shared_value = match effect {
                Effect::Set { value: Value::String(value), .. } => share(value),
                _ => None,
            };
            shard.apply(&cx, &effect, shared_value);
        }
        change.apply_profiles(shard, &cx);
        if shard.has_exports() {
            shard.end_change(change.tenant);
        }
        let has_relative_effects = change.has_relative_effects();
        if has_relative_effects {
            replica.follow_relative_effects(&change);
        }
        let has_flushed = change.effects.iter().any(|effect| matches!(effect, Effect::Flush));
        Ok(Applied {
            effects: change.effects.len() as u64,
            flushed: has_flushed.then_some(change.tenant),
            has_relative_effects,
        })
    }
}
