//! Applies a new version of the cluster metadata to this node's replicas.
//!
//! For each partition, `predis_replica` decides whether the local replica is kept, created, promoted, demoted or dropped.

use super::Replicas;
use crate::{
    append_log::LogStream,
    memory::PartitionCounts,
    partitions::{
        Admission, LocalReplica, LockedPartition, Partition, Partitions, PrimaryState, ReplicaRole,
        ReplicaState,
    },
};
use predis_changes::Changes;
use predis_replica::{
    Freshness, Members, Ownership, PrimaryStream, ReplicaStream, ReplicaTransition, Role, replica_transition,
};
use predis_types::{
    Epoch, PartitionId, lock, mix64,
    planted::{self, Bug},
    probe::Event,
};
use std::{
    collections::BTreeSet,
    sync::atomic::Ordering::{AcqRel, Acquire, Relaxed},
};
use tokio::sync::watch;

/// The nodes to which the cluster metadata assigns one partition.
pub struct Assignment {
    /// The partition.
    pub partition: PartitionId,
    /// The partition's primary and epoch.
    pub owner: Ownership,
    /// The partition's assigned replicas and in-sync set.
    pub members: Members,
}

impl Replicas {
    /// Records that tenants and partitions may reflect the cluster metadata at `index` from now on. The recorded index never
    /// decreases.
    pub fn begin_update(&self, index: u64) {
        self.applying_index.fetch_max(index, AcqRel);
    }

    /// Returns the index of the newest cluster metadata that this node has started to apply.
    ///
    /// A node that receives replication messages from this one must have applied at least this index. According to older
    /// metadata, the receiver might not be an assigned replica, or might lack a tenant.
    pub fn applying_index(&self) -> u64 {
        self.applying_index.load(Acquire)
    }

    /// Applies the partition assignments of the cluster metadata at `index`: creates the replicas that are newly assigned to
    /// this node, keeps those that are still valid, and drops the others. Partitions that are not listed stay unchanged.
    pub fn update(&self, index: u64, assignments: impl Iterator<Item = Assignment>) {
        let _update_guard = lock(&self.update_lock);
        self.begin_update(index);
        for Assignment { partition: id, owner, members } in assignments {
            if let Some(partition) = self.partitions.get(id) {
                self.update_partition(partition, owner, members);
            }
        }
        self.finish_update();
        self.metadata_index.send_replace(index);
    }

    /// Subscribes to the index of the newest cluster metadata that has been applied completely.
    pub fn watch_metadata_index(&self) -> watch::Receiver<u64> {
        self.metadata_index.subscribe()
    }

    /// Passes the result of an update to replication and to the memory budgets: the nodes that this node replicates to, and
    /// the number of partitions that it stores.
    fn finish_update(&self) {
        let mut counts = PartitionCounts::default();
        let mut targets = BTreeSet::new();
        for partition in self.partitions.all() {
            let locked = partition.lock();
            counts.total += u32::from(locked.replica.is_some());
            if let Some(primary) = locked.primary() {
                counts.primaries += 1;
                targets.extend(primary.queues.iter().map(|queue| queue.to));
            }
        }
        self.replication.retain_queues(&targets);
        self.replication.log_left_behind();
        self.memory.update_placement(counts, &targets);
    }

    /// Brings the local replica of one partition in line with the partition's new owner and members.
    fn update_partition(&self, partition: &Partition, owner: Ownership, members: Members) {
        let mut locked = partition.lock();
        locked.end_quiet_periods();
        // If a retained replica is better than the current one, decide as if there were no current one. The partition then
        // starts from the retained replica.
        let current = locked
            .replica_summary()
            .filter(|_| !self.prefers_retained(partition.id, &locked, &owner, &members));
        let transition = replica_transition(self.partitions.identity, current.as_ref(), &owner, &members);
        let switchover_tasks = locked
            .switchover
            .as_mut()
            .map_or_else(Vec::new, |switchover| switchover.observe_epoch(owner.epoch));
        if std::mem::replace(&mut locked.owner, owner) != owner {
            locked.waiters.clear();
        }
        locked.lost = Some(members.lost);
        partition.refresh_switchover(&mut locked);

        let drops_data = matches!(
            transition,
            ReplicaTransition::Discard
                | ReplicaTransition::Primary { empty: true }
                | ReplicaTransition::Replica { empty: true }
        );
        // A primary ends when it is dropped, demoted, or restarted without its data.
        let ends_primary = drops_data || matches!(transition, ReplicaTransition::Replica { .. });
        if ends_primary
            && locked.primary().is_some()
            && let Some(sink) = self.replication.sink()
        {
            sink.shard_dropped(partition.id);
        }
        if ends_primary && current.is_some_and(|current| current.role == Role::Primary { drained: false }) {
            self.partitions.deposed_at_us.store(self.partitions.clock.mono_us(), Relaxed);
        }
        if ends_primary && locked.is_occupied() {
            // The running script or long command loses the partition, so the requests behind it need not wait any longer.
            locked.script = None;
            locked.checkout = None;
            partition.released.notify_waiters();
        }

        let mut garbage = Vec::new();
        if transition == (ReplicaTransition::Primary { empty: true }) && locked.primary().is_none() {
            // Restarting from an out-of-date replica is better than restarting empty.
            garbage = self.retain(partition.id, &mut locked);
        } else if drops_data && let Some(mut replica) = locked.replica.take() {
            // Clearing a replica can take a while, so it happens without the lock.
            drop(locked);
            garbage = self.memory.clear_replica(&mut replica);
            locked = partition.lock();
        }
        if transition != ReplicaTransition::Keep {
            self.memory.release_reservation(partition.id);
        }

        match transition {
            ReplicaTransition::None | ReplicaTransition::Discard => {}
            ReplicaTransition::Keep => self.update_members(partition.id, &mut locked, members),
            ReplicaTransition::Primary { empty: true } => {
                self.start_primary(partition.id, &mut locked, owner.epoch, members)
            }
            ReplicaTransition::Replica { empty: true } => {
                locked.replica =
                    Some(self.empty_replica(partition.id, owner.epoch, members.lost, Admission::Pending));
            }
            ReplicaTransition::Primary { empty: false } => {
                self.continue_as_primary(partition.id, &mut locked, owner.epoch, members)
            }
            ReplicaTransition::Replica { empty: false } => {
                self.continue_as_replica(&mut locked, owner.epoch, &members)
            }
        }
        drop(locked);
        // Replies that wait for a commit must find out if their epoch has ended.
        partition.committed.notify_waiters();
        // A switchover never proposes anything in response to new metadata, so there are no actions to pass on.
        partition.run_switchover_tasks(switchover_tasks);
        drop(garbage);
    }

    /// Returns a replica that has received nothing yet.
    pub(super) fn empty_replica(
        &self,
        id: PartitionId,
        epoch: Epoch,
        lost: u64,
        admission: Admission,
    ) -> LocalReplica {
        let stream = ReplicaStream::new(epoch, self.replication.config);
        let state = ReplicaState { admission, ..ReplicaState::complete(stream, Freshness::default(), lost) };
        LocalReplica::new(self.partitions.empty_shard(id), ReplicaRole::Replica(state))
    }

    /// Gives a primary its new members within the current epoch. Does nothing if this node is not the primary.
    fn update_members(&self, id: PartitionId, locked: &mut LockedPartition, members: Members) {
        if let Some(primary) = locked.replica.as_mut().and_then(LocalReplica::as_primary_mut)
            && *primary.stream.members() != members
        {
            let has_lost_replica = !primary.stream.members().in_sync.is_subset(&members.in_sync);
            if !primary.stream.members().asynchronous.is_subset(&members.assigned) {
                self.replication.start_remote_backlog(primary);
            }
            self.replication.record_left_behind(primary, &members);
            primary.stream.update_members(members, self.partitions.clock.mono_us());
            if has_lost_replica {
                // A backlog lets the replica that left the in-sync set return without a full sync.
                self.replication.start_backlog(primary);
            }
            self.replication.attach_queues(id, primary);
        }
    }

    /// Starts a partition with this node as its primary, from a retained replica if there is one and empty otherwise.
    fn start_primary(&self, id: PartitionId, locked: &mut LockedPartition, epoch: Epoch, members: Members) {
        let Partitions { identity, clock, probe, .. } = &*self.partitions;
        let ignores_retained = members.recovered && planted::active(Bug::RecoveryForgotten);
        if !ignores_retained && self.start_from_retained(id, locked, epoch, &members) {
            return;
        }
        let stream = PrimaryStream::new(*identity, epoch, members, clock.mono_us(), self.replication.config);
        let mut primary = PrimaryState::new(stream);
        self.replication.attach_queues(id, &mut primary);
        let mut replica = LocalReplica::new(self.partitions.empty_shard(id), ReplicaRole::Primary(primary));
        replica.log = LogStream::begin_empty(&self.partitions.log, id, replica.snapshot_start());
        self.log_new_primary(&mut replica);
        locked.replica = Some(replica);
        probe.event(Event::Started { partition: id, epoch });
    }

    /// Makes the local replica the primary in `epoch`, keeping its data. The replica may already be the primary.
    pub(super) fn continue_as_primary(
        &self,
        id: PartitionId,
        locked: &mut LockedPartition,
        epoch: Epoch,
        members: Members,
    ) {
        let Some(LocalReplica { shard, pools, role: stream, log, key_size }) = locked.replica.take() else {
            return;
        };
        let identity = self.partitions.identity;
        let now_us = self.partitions.clock.mono_us();
        let (stream, unapplied) = match stream {
            ReplicaRole::Primary(primary) => {
                (primary.stream.into_epoch(epoch, members, now_us), Changes::default())
            }
            ReplicaRole::Replica(state) => {
                let (stream, unapplied, lost) = state.stream.promote(identity, epoch, members, now_us);
                if lost > 0 {
                    tracing::warn!(
                        partition = id.0,
                        lost,
                        "changes were lost with the previous primary; the count is a lower bound"
                    );
                    self.replication.counts.lost.fetch_add(lost, Relaxed);
                }
                self.replication.counts.promotions.fetch_add(1, Relaxed);
                (stream, unapplied)
            }
        };
        let mut primary = PrimaryState::new(stream);
        self.replication.start_backlog(&mut primary);
        self.replication.attach_queues(id, &mut primary);
        let mut replica = LocalReplica { shard, pools, role: ReplicaRole::Primary(primary), log, key_size };
        self.log_new_primary(&mut replica);
        self.memory.migrate_pools(&mut replica, locked.random());
        // The changes that the replica received but held back are part of its log, so the shard must show them from now on.
        self.apply_all(id, &mut replica, &unapplied, locked.random());
        locked.replica = Some(replica);
    }

    /// Applies received changes to a complete replica. A change that cannot be decoded is logged and skipped.
    pub(super) fn apply_all(
        &self,
        id: PartitionId,
        replica: &mut LocalReplica,
        changes: &Changes,
        mut rng: u64,
    ) {
        for change in changes.iter() {
            rng = mix64(rng);
            if let Err(error) = self.apply(replica, change, None, self.partitions.now(), rng) {
                tracing::error!(partition = id.0, %error, "cannot apply a replicated change");
            }
        }
    }

    /// Makes the local replica follow the primary of `epoch`, keeping its data. A primary is demoted.
    fn continue_as_replica(&self, locked: &mut LockedPartition, epoch: Epoch, members: &Members) {
        let Some(LocalReplica { shard, pools, role: stream, log, key_size }) = locked.replica.take() else {
            return;
        };
        let (follow, freshness, admission) = match stream {
            ReplicaRole::Primary(primary) => {
                (primary.stream.demote(epoch), Freshness::default(), Admission::Done)
            }
            // A replica that has received nothing has to pass admission control again with the new primary.
            ReplicaRole::Replica(state) if state.is_blank() => {
                (state.stream.into_epoch(epoch), state.freshness.get(), Admission::Pending)
            }
            ReplicaRole::Replica(state) => {
                (state.stream.into_epoch(epoch), state.freshness.get(), Admission::Done)
            }
        };
        let freshness = freshness.into_next_epoch(follow.applied());
        let state = ReplicaState { admission, ..ReplicaState::complete(follow, freshness, members.lost) };
        let mut replica = LocalReplica { shard, pools, role: ReplicaRole::Replica(state), log, key_size };
        self.memory.migrate_pools(&mut replica, locked.random());
        locked.replica = Some(replica);
    }
}
