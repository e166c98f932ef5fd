//! Reads from the replicas on this node, for clients that have sent READONLY.
//!
//! This module measures how stale a replica may be. `predis_replica` then decides whether the replica may serve a read,
//! given the cluster's limit on staleness. The decision does not depend on the command.

use super::{Executor, OwnedCommand};
use crate::partitions::{Caller, LockedPartition, ReplicaRole, ReplicaState};
use predis_replica::{Decision, ReadDecision, decide_read};
use predis_resp::Reply;
use predis_shard::Request;
use predis_types::PartitionId;
use std::sync::atomic::Ordering::Relaxed;

/// A summary of the replicas on this node. While the node has no lease, its primaries count as replicas too.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ReplicaReadiness {
    /// The number of replicas.
    pub total: usize,
    /// The number of readable replicas. Such a replica is complete, shows only committed changes, and has a known staleness.
    pub readable: usize,
    /// An upper bound on the staleness of the readable replicas, in microseconds, or `None` if no replica is readable.
    pub stale_us: Option<u64>,
}

impl Executor {
    /// Sets how stale a replica may be and still serve reads, in microseconds. `None` removes the limit.
    pub fn set_max_staleness_us(&self, bound_us: Option<u64>) {
        self.max_stale_us.store(bound_us.unwrap_or(u64::MAX), Relaxed);
    }

    /// Executes a read-only command on this node's replica of a partition. Returns `None` if no replica here may serve it, or if
    /// this node is serving as the primary.
    pub fn read_from_replica(
        &self,
        caller: Caller,
        partition: PartitionId,
        command: &OwnedCommand,
    ) -> Option<Reply> {
        let OwnedCommand { spec, args: owned } = command;
        let args = command.borrowed_args();
        // A replica shows only committed changes and needs no lease, so the reply does not wait at the barrier.
        let mut batch = self.batch(caller, self.partitions.clock.mono_us());
        let request = Request { command: spec, args: &args, owned, hash: batch.hash_of(spec, &args) };
        batch.replica_reply(partition, &request)?.ok()
    }

    /// Returns true if this node has a readable replica of a partition, even one that is not assigned to it.
    pub fn has_readable_replica(&self, id: PartitionId) -> bool {
        self.partitions.get(id).is_some_and(|partition| {
            let locked = partition.lock();
            self.retained_stale_us(id, &locked).or_else(|| self.stale_us(&locked)).is_some()
        })
    }

    /// Returns how many replicas this node has, how many of them are readable, and how stale those may be.
    pub fn replica_readiness(&self) -> ReplicaReadiness {
        let mut readiness = ReplicaReadiness::default();
        let has_lease = self.partitions.lease.is_valid();
        for partition in self.partitions.all() {
            let locked = partition.lock();
            let retained_us = self.retained_stale_us(partition.id, &locked);
            if locked.replica.is_none() && retained_us.is_none() || has_lease && locked.primary().is_some() {
                continue;
            }
            readiness.total += 1;
            if let Some(stale_us) = retained_us.or_else(|| self.stale_us(&locked)) {
                readiness.readable += 1;
                readiness.stale_us = readiness.stale_us.max(Some(stale_us));
            }
        }
        readiness
    }

    /// Decides how to handle a read that a replica may serve. `decision` is the decision for requests that need the primary.
    /// `retained_us` is the result of [`Executor::retained_stale_us`].
    pub(super) fn decide_replica_read(
        &self,
        locked: &LockedPartition,
        retained_us: Option<u64>,
        decision: Decision,
    ) -> ReadDecision {
        decide_read(decision, retained_us.or_else(|| self.stale_us(locked)), self.max_stale_us.load(Relaxed))
    }

    /// Returns the staleness bound of a partition's retained replica in microseconds, if reads go to that replica.
    pub(super) fn retained_stale_us(&self, id: PartitionId, locked: &LockedPartition) -> Option<u64> {
        self.retained_reads.stale_us(id, locked, self.partitions.clock.mono_us())
    }

    /// Returns an upper bound on the staleness of the local replica, in microseconds. Returns `None` if the replica must not
    /// serve reads, other than as a primary with a valid lease.
    fn stale_us(&self, locked: &LockedPartition) -> Option<u64> {
        let now_us = self.partitions.clock.mono_us();
        match &locked.replica.as_ref()?.role {
            ReplicaRole::Replica(ReplicaState { stream, freshness, .. }) => {
                freshness.get().stale_us(stream, now_us)
            }
            // No other node could be the primary while the lease was valid, so the data was current until the lease expired.
            // The data may be read only if every replica has it too.
            ReplicaRole::Primary(primary) => {
                let is_readable = locked.owner.primary == Some(self.partitions.identity)
                    && locked.owner.epoch == primary.stream.epoch()
                    && !locked.is_frozen()
                    && primary.stream.lag() == 0;
                if is_readable { self.partitions.lease.expired_for_us() } else { None }
            }
        }
    }
}
