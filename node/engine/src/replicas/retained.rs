//! Manages retained replicas: those that a previous incarnation left in memory, those that were loaded from disk, and those
//! that a full sync is replacing.
//!
//! ```text
//! incarnation ends --> retained <--> disk (persistence.rs)
//!                         |-- the partition resumes or restarts here --> becomes the primary
//!                         |-- a primary's first message ---------------> becomes a replica that catches up
//!                         '-- no longer needed ------------------------> freed
//! ```
//! Retained replicas are stored outside their partitions, so clients reach them only through `retained_reads.rs`.
//! They count against the memory budget.

use super::Replicas;
use crate::partitions::{Admission, LocalReplica, LockedPartition, PrimaryState, ReplicaRole, ReplicaState};
use predis_changes::Changes;
use predis_log::Continuity;
use predis_replica::{Freshness, Members, Ownership, Part, PrimaryStream};
use predis_shard::Discarded;
use predis_types::{
    Epoch, Incarnation, PartitionId, Sequence, TenantId, lock,
    planted::{self, Bug},
    probe::Event,
};
use serde::{Deserialize, Serialize};

/// The maximum length of [`SavedReplica::incarnations`].
const MAX_INCARNATIONS: usize = 16;

/// Describes a retained or saved replica. It corresponds to `SavedCopy` in `replica.proto`.
///
/// This type is stored on disk, so its field names must not change. Older releases wrote only the first five fields.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SavedReplica {
    /// The last epoch in which the replica was known to be valid.
    pub epoch: Epoch,
    /// The sequence number of the replica's last change.
    pub last: Sequence,
    /// How many times the partition had been lost and restarted. Each restart begins a new history.
    pub lost: u64,
    /// Whether the replica was a primary without any other replica that could have taken over.
    pub was_alone: bool,
    /// Whether the replica may lack later writes, because the node has run since saving it or because it was not in sync.
    #[serde(rename = "is_snapshot")]
    pub may_be_outdated: bool,
    /// The epoch of the replica's last change, or `None` for a snapshot or a replica that an older release saved.
    #[serde(default)]
    pub last_epoch: Option<Epoch>,
    /// The sequence number of the last change that is known to be committed.
    #[serde(default)]
    pub committed: Sequence,
    /// The incarnations that had exactly this replica when they ended.
    #[serde(default)]
    pub incarnations: Vec<Incarnation>,
    /// The tenants that have keys in the replica, or `None` if they are unknown.
    #[serde(default)]
    pub tenants: Option<Vec<TenantId>>,
    /// What the replica is known to have, if it was loaded from the append-only log.
    #[serde(skip)]
    pub log: Option<Continuity>,
    /// Whether this node is a last holder of the vacant partition.
    #[serde(skip)]
    pub is_last_holder: bool,
}

impl SavedReplica {
    /// Returns true if the replica was saved while its partition was being served, rather than after an incarnation had
    /// ended.
    pub fn is_snapshot(&self) -> bool {
        self.incarnations.is_empty()
    }

    /// Returns a key that sorts the replicas of one partition from the least to the most advanced.
    pub fn rank(&self) -> (u64, Epoch, Sequence) {
        (self.lost, self.epoch_of_last_change(), self.last)
    }

    /// Returns true if the replica was loaded from an append-only log that has not needed a repair.
    pub fn is_from_intact_log(&self) -> bool {
        self.log.is_some_and(|continuity| continuity <= Continuity::MayLackTail)
    }

    /// Returns true if this replica is at least as advanced as one that the same node has saved.
    pub fn supersedes(&self, saved: &SavedReplica) -> bool {
        // A snapshot is ranked by the epoch in which it was taken, which can be later than that of its last change.
        self.rank() >= saved.rank()
            || self.is_from_intact_log() && (self.lost, self.last) == (saved.lost, saved.last)
    }

    /// Returns `last_epoch`, or `epoch` if `last_epoch` was not recorded.
    pub(super) fn epoch_of_last_change(&self) -> Epoch {
        self.last_epoch.unwrap_or(self.epoch)
    }

    /// Returns true if a partition that has been lost `lost` times can continue this replica's log.
    fn can_continue_log(&self, lost: u64) -> bool {
        let is_prefix = self.log.map_or(!self.is_snapshot(), |continuity| continuity != Continuity::HasGaps);
        self.lost == lost && self.last_epoch.is_some() && is_prefix
    }

    /// Records that `incarnation` has ended without using the replica.
    fn record_ended_incarnation(&mut self, incarnation: Incarnation) {
        if self.is_snapshot() || self.incarnations.contains(&incarnation) {
            return;
        }
        // The first incarnation is the most likely to be recorded as a last holder of the partition, followed by the latest
        // ones. A full list therefore drops its second entry.
        if self.incarnations.len() == MAX_INCARNATIONS {
            self.incarnations.remove(1);
        }
        self.incarnations.push(incarnation);
    }
}

/// A retained replica and its description.
pub(super) struct Retained {
    pub(super) saved: SavedReplica,
    /// The data. It is never in the primary role, so its memory is charged to the tenants' replica pools.
    pub(super) replica: LocalReplica,
    /// False while the replica is being read from disk.
    pub(super) is_loaded: bool,
}

impl Replicas {
    /// Describes a partition's current replica. Returns `None` if there is no replica, if it is incomplete, or if it is a
    /// new replica that has not received anything from a primary.
    fn describe(&self, locked: &LockedPartition) -> Option<SavedReplica> {
        let current = locked.replica_summary().filter(|current| current.is_complete)?;
        let common = SavedReplica { epoch: current.epoch, lost: current.lost, ..SavedReplica::default() };
        let mut saved = match &locked.replica.as_ref()?.role {
            ReplicaRole::Primary(PrimaryState { stream, .. }) => SavedReplica {
                last: stream.last(),
                last_epoch: Some(stream.last_epoch()),
                committed: stream.committed(),
                was_alone: !stream.has_replicas(),
                ..common
            },
            ReplicaRole::Replica(state) if state.is_blank() && state.admission != Admission::Done => {
                return None;
            }
            ReplicaRole::Replica(state) => SavedReplica {
                last: state.stream.last(),
                last_epoch: Some(state.stream.last_epoch()),
                committed: state.freshness.get().committed(),
                ..common
            },
        };
        saved.incarnations = vec![self.partitions.identity.incarnation];
        // Changes that are not applied yet may create keys for any tenant, so the shard's list of tenants may be incomplete.
        let may_have_unapplied = locked.primary().is_none() && saved.committed < saved.last;
        saved.tenants = (!may_have_unapplied)
            .then(|| locked.bytes_by_tenant().into_iter().map(|(tenant, _)| tenant).collect());
        Some(saved)
    }

    /// Retains every complete replica and frees the others. Call it once this incarnation has stopped serving. Returns false
    /// if a script or a long command still occupies a partition, in which case the caller must call it again.
    pub fn retain_all(&self) -> bool {
        let _update_guard = lock(&self.update_lock);
        let incarnation = self.partitions.identity.incarnation;
        for retained in lock(&self.retained).values_mut() {
            retained.saved.record_ended_incarnation(incarnation);
        }
        let mut is_done = true;
        for partition in self.partitions.all() {
            let mut locked = partition.lock();
            if locked.is_occupied() {
                is_done = false;
                continue;
            }
            let garbage = self.retain(partition.id, &mut locked);
            drop(locked);
            drop(garbage);
        }
        is_done
    }

    /// Removes the replica from a partition and retains it, unless it is incomplete or a more advanced one is already
    /// retained. Returns the keys of the replica that is not kept, which the caller drops after unlocking the partition.
    pub(super) fn retain(&self, id: PartitionId, locked: &mut LockedPartition) -> Vec<Discarded> {
        let saved = self.describe(locked).filter(|_| !planted::active(Bug::ReplicasDiscarded));
        locked.end_quiet_periods();
        let Some(mut replica) = locked.replica.take() else { return Vec::new() };
        self.memory.collect_counters(&mut replica);
        let mut retained = lock(&self.retained);
        let is_outranked = |saved: &SavedReplica| {
            retained
                .get(&id)
                .is_some_and(|existing| existing.is_loaded && existing.saved.rank() > saved.rank())
        };
        let Some(saved) = saved.filter(|saved| !is_outranked(saved)) else {
            return self.memory.clear_replica(&mut replica);
        };
        // A primary is demoted, so that its keys move to the replica pools.
        if let ReplicaRole::Primary(PrimaryState { stream, .. }) = replica.role {
            let freshness = Freshness::committed_up_to(saved.committed);
            replica.role = ReplicaRole::Replica(ReplicaState::complete(
                stream.demote(saved.epoch),
                freshness,
                saved.lost,
            ));
        }
        self.memory.migrate_pools(&mut replica, locked.random());
        let replaced = retained.insert(id, Retained { saved, replica, is_loaded: true });
        replaced.map_or_else(Vec::new, |mut replaced| self.memory.clear_replica(&mut replaced.replica))
    }

    /// Like [`Replicas::retain`], for a replica that is known to lack writes.
    pub(super) fn retain_outdated(&self, id: PartitionId, locked: &mut LockedPartition) -> Vec<Discarded> {
        let garbage = self.retain(id, locked);
        if let Some(retained) = lock(&self.retained).get_mut(&id) {
            retained.saved.may_be_outdated = true;
        }
        garbage
    }

    /// Removes a partition's retained replica, if it has one. Returns the keys, which the caller drops after unlocking the
    /// partition.
    pub(super) fn discard_retained(&self, id: PartitionId) -> Vec<Discarded> {
        let retained = lock(&self.retained).remove(&id);
        retained.map_or_else(Vec::new, |mut retained| self.memory.clear_replica(&mut retained.replica))
    }

    /// Frees the retained replicas for which `is_needed` returns false, and applies tenant changes to the others.
    pub fn prune_retained(&self, is_needed: impl Fn(PartitionId, &SavedReplica) -> bool) {
        let mut garbage = Vec::new();
        lock(&self.retained).retain(|id, Retained { saved, replica, .. }| {
            let keep = is_needed(*id, saved);
            garbage.extend(if keep {
                self.memory.reconcile_tenants(replica, 0)
            } else {
                self.memory.clear_replica(replica)
            });
            keep
        });
        drop(garbage);
        self.memory.rebalance();
    }

    /// Returns true if this node is becoming a partition's primary with no other in-sync replica, and its retained replica
    /// is more advanced than its current one.
    pub(super) fn prefers_retained(
        &self,
        id: PartitionId,
        locked: &LockedPartition,
        owner: &Ownership,
        members: &Members,
    ) -> bool {
        if owner.primary != Some(self.partitions.identity)
            || members.in_sync.len() > 1
            || locked.primary().is_some()
        {
            return false;
        }
        let current_rank = self.describe(locked).map(|saved| saved.rank());
        lock(&self.retained)
            .get(&id)
            .is_some_and(|retained| retained.is_loaded && Some(retained.saved.rank()) > current_rank)
    }

    /// Makes a partition's retained replica its primary. Returns false if there is no retained replica, or if it is still
    /// being loaded, in which case it is freed.
    pub(super) fn start_from_retained(
        &self,
        id: PartitionId,
        locked: &mut LockedPartition,
        epoch: Epoch,
        members: &Members,
    ) -> bool {
        let Some(Retained { saved, mut replica, is_loaded }) = lock(&self.retained).remove(&id) else {
            return false;
        };
        if !is_loaded {
            self.memory.clear_replica(&mut replica);
            return false;
        }
        self.memory.reconcile_tenants(&mut replica, locked.random());
        if saved.can_continue_log(members.lost) {
            locked.replica = Some(replica);
            self.continue_as_primary(id, locked, epoch, members.clone());
            return true;
        }

        // The data is usable but the log is not, so a new log starts and every other replica needs a full sync.
        let mut replica = self.apply_uncommitted(id, replica);
        let mut cleared = Vec::new();
        if saved.lost != members.lost && !members.recovered {
            // The replica may lack acknowledged writes, and only an operator may accept that for a quorum tenant. By choosing
            // `appendfsync`, the operator has accepted what a last holder's log lacks.
            let is_accepted = saved.is_last_holder
                && saved.is_from_intact_log()
                && !planted::active(Bug::LogDropsQuorumKeys);
            let table = self.memory.tenants.load();
            cleared.extend(replica.shard.tenants().filter(|tenant| table.is_quorum(*tenant) && !is_accepted));
            self.memory.clear_tenants(&mut replica, |_, tenant| cleared.contains(&tenant));
            self.partitions.probe.event(Event::Restored { partition: id, epoch });
        }
        let mut primary = PrimaryState::new(PrimaryStream::resume(
            self.partitions.identity,
            epoch,
            saved.last,
            members.clone(),
            self.partitions.clock.mono_us(),
            self.replication.config,
        ));
        self.replication.attach_queues(id, &mut primary);
        replica.role = ReplicaRole::Primary(primary);
        let start = replica.snapshot_start();
        if let Some(log) = &mut replica.log {
            log.restart(start, cleared);
        }
        self.log_new_primary(&mut replica);
        self.memory.migrate_pools(&mut replica, locked.random());
        locked.replica = Some(replica);
        true
    }

    /// Applies the changes that a replica has received but held back because they are not known to be committed.
    pub(super) fn apply_uncommitted(&self, id: PartitionId, mut replica: LocalReplica) -> LocalReplica {
        let ReplicaRole::Replica(ReplicaState { stream: follow, freshness, lost, .. }) = replica.role else {
            return replica;
        };
        // Promoting the stream releases the changes that it held back. It is demoted again right away.
        let epoch = follow.epoch();
        let (promoted, uncommitted, _) =
            follow.promote(self.partitions.identity, epoch, Members::default(), 0);
        replica.role =
            ReplicaRole::Replica(ReplicaState::complete(promoted.demote(epoch), freshness.get(), lost));
        self.apply_all(id, &mut replica, &uncommitted, 0);
        replica
    }

    /// Removes and returns a partition's retained replica if it can catch up from the primary whose first message is
    /// `probe`. `lost` is the number of times that the partition has been lost.
    pub(super) fn adopt_retained(
        &self,
        id: PartitionId,
        lost: u64,
        probe: &Part<Changes>,
    ) -> Option<LocalReplica> {
        let mut retained = lock(&self.retained);
        let Retained { saved, replica, is_loaded } = retained.get(&id)?;
        let state = replica.as_replica()?;
        if !(*is_loaded
            && saved.can_continue_log(lost)
            && state.freshness.get().may_follow(&state.stream, probe))
        {
            return None;
        }
        let mut replica = retained.remove(&id)?.replica;
        if let ReplicaRole::Replica(ReplicaState { stream: follow, freshness, .. }) = replica.role {
            let freshness = freshness.get();
            let committed = freshness.committed().min(follow.applied());
            // A replica that served reads while it was retained must not stop until it has caught up.
            let freshness = if self.retained_reads.is_enabled() {
                freshness.into_next_epoch(committed)
            } else {
                Freshness::committed_up_to(committed)
            };
            replica.role =
                ReplicaRole::Replica(ReplicaState::complete(follow.into_epoch(probe.epoch), freshness, lost));
        }
        if let Some(log) = &mut replica.log {
            log.resume(lost);
        }
        self.memory.reconcile_tenants(&mut replica, 0);
        Some(replica)
    }

    /// Records whether this node is a last holder of a vacant partition. The metadata forgets that when the partition restarts,
    /// which is when its retained replica needs to know it.
    pub fn set_last_holder(&self, id: PartitionId, is_last_holder: bool) {
        if let Some(retained) = lock(&self.retained).get_mut(&id) {
            retained.saved.is_last_holder = is_last_holder;
        }
    }

    /// Records that `incarnations` ended with a replica of the given rank, if the append-only log has yielded that one intact.
    pub fn set_log_incarnations(
        &self,
        id: PartitionId,
        rank: (u64, Epoch, Sequence),
        incarnations: Vec<Incarnation>,
    ) {
        if let Some(Retained { saved, .. }) = lock(&self.retained).get_mut(&id)
            && saved.is_from_intact_log()
            && saved.rank() == rank
        {
            saved.incarnations = incarnations;
        }
    }

    /// Returns the memory that a tenant's keys use in a partition's retained replica, in bytes.
    pub(super) fn retained_bytes(&self, id: PartitionId, tenant: TenantId) -> u64 {
        lock(&self.retained).get(&id).map_or(0, |retained| retained.replica.shard.stats(tenant).cost)
    }

    /// Describes the retained replicas that are fully loaded, ordered by partition.
    pub fn retained(&self) -> Vec<(PartitionId, SavedReplica)> {
        lock(&self.retained)
            .iter()
            .filter(|(_, retained)| retained.is_loaded)
            .map(|(id, retained)| (*id, retained.saved.clone()))
            .collect()
    }

    /// Describes this incarnation's replica of a partition as possibly outdated. Use it for a replica that is not in the
    /// in-sync set. Returns `None` if there is no complete replica.
    pub fn describe_lagging(&self, id: PartitionId) -> Option<SavedReplica> {
        let saved = self.describe(&self.partitions.get(id)?.lock())?;
        Some(SavedReplica { may_be_outdated: true, was_alone: false, ..saved })
    }

    /// Returns true if this node is the primary of a non-empty partition that no other node could take over, because there
    /// is no other in-sync replica or all of them are shutting down.
    pub fn has_last_replicas(&self) -> bool {
        self.partitions.all().iter().any(|partition| {
            let locked = partition.lock();
            locked.primary().is_some_and(|primary| primary.switchover_candidates().next().is_none())
                && !locked.bytes_by_tenant().is_empty()
        })
    }
}
