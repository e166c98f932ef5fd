//! This node's share of a transaction across slots: it locks the slots of some parts, and later executes those parts.
//!
//! ```text
//! lock_parts     for each part, in ascending order of partition: lock its slots -> check watched keys and memory
//! commit_parts   for each part: execute it as one operation -> release its slots
//! ```
//! In between, the locks expire unless they are renewed, so a coordinator that goes silent blocks nobody for long.

use super::{
    Executor, Rejection, Transaction, TransactionReplies, barrier::SLOT_LOCK_POLL, transaction::Steps,
};
use crate::{
    partitions::{Caller, LockLease, Partitions, SlotScope},
    replication::Replication,
};
use futures_util::future::join_all;
use predis_replica::{Decision, decide};
use predis_types::{Epoch, PartitionId, TenantId};
use std::{pin::pin, sync::Arc, time::Duration};

/// The slot locks that one transaction holds on this node. Dropping it releases them.
pub struct TransactionLocks {
    lease: Arc<LockLease>,
    /// One entry for each part, in the order of the parts.
    parts: Vec<PartLocks>,
}

/// The locks of one part. Dropping it releases them.
pub(super) struct PartLocks {
    partitions: Arc<Partitions>,
    replication: Arc<Replication>,
    lease: Arc<LockLease>,
    partition: PartitionId,
    /// The epoch in which the slots were locked. The locks mean nothing in a later one.
    pub(super) epoch: Epoch,
}

impl Drop for PartLocks {
    fn drop(&mut self) {
        let Some(partition) = self.partitions.get(self.partition) else { return };
        let mut locked = partition.lock();
        locked.slot_locks.release(&self.lease);
        let in_switchover = locked.switchover.is_some();
        drop(locked);
        partition.released.notify_waiters();
        if in_switchover {
            self.replication.drained.notify_one();
        }
    }
}

impl Executor {
    /// Locks the slots of all parts, and checks their watched keys and the memory budget. Returns `None` if a watched key has
    /// changed. The locks last for `lifetime`, unless they are renewed.
    ///
    /// The parts must be in ascending order of partition, which prevents deadlocks.
    ///
    /// # Errors
    /// [`Rejection::TryAgain`] if a slot or a partition was not free within `max_wait`. Otherwise see [`Rejection`]. No lock
    /// is held after an error.
    pub async fn lock_parts(
        &self,
        caller: Caller,
        parts: &[Transaction<'_>],
        max_wait: Duration,
        lifetime: Duration,
    ) -> Result<Option<TransactionLocks>, Rejection> {
        let deadline_us = self.partitions.clock.mono_us() + max_wait.as_micros() as u64;
        let mut locks = TransactionLocks { lease: Arc::new(LockLease::pinned()), parts: Vec::new() };
        for part in parts {
            let scope = SlotScope::of_keys(part.keys());
            let epoch =
                self.lock_slots(caller.tenant, part.partition, &scope, &locks.lease, deadline_us).await?;
            let held = self.part_locks(part.partition, epoch, &locks.lease);
            let checked = self.execute_steps(caller, part, Steps::Check(held.epoch)).await;
            locks.parts.push(held);
            match checked {
                Ok(Some(_)) => {}
                Ok(None) => return Ok(None),
                Err(Rejection::Wait | Rejection::WouldBlock) => return Err(Rejection::TryAgain),
                // The check changes nothing, so a reply that was suppressed leaves no doubt.
                Err(rejection) if rejection.was_executed() => return Err(Rejection::ClusterDown),
                Err(rejection) => return Err(rejection),
            }
        }
        self.renew_locks(&locks, lifetime);
        Ok(Some(locks))
    }

    /// Makes locks last for `lifetime` from now. Returns false if they have expired and been broken.
    pub fn renew_locks(&self, locks: &TransactionLocks, lifetime: Duration) -> bool {
        locks.lease.renew_until(self.partitions.clock.mono_us() + lifetime.as_micros() as u64)
    }

    /// Executes the parts that were passed to [`Executor::lock_parts`], releases their locks, and returns each one's replies.
    ///
    /// # Errors
    /// [`Rejection::TryAgain`] if the locks have been broken; no part has run then. After any other rejection, some parts may
    /// have run.
    pub async fn commit_parts(
        &self,
        caller: Caller,
        parts: &[Transaction<'_>],
        locks: TransactionLocks,
    ) -> Result<Vec<TransactionReplies>, Rejection> {
        if !locks.lease.pin() {
            return Err(Rejection::TryAgain);
        }
        // The parts run concurrently, so one that waits for a long command does not keep the others' slots locked.
        let commits = parts.iter().zip(locks.parts).map(|(part, held)| async move {
            let replies = self.execute_steps(caller, part, Steps::Commit(held.epoch)).await;
            drop(held);
            replies.ok().flatten().ok_or(Rejection::Interrupted)
        });
        join_all(commits).await.into_iter().collect()
    }

    /// Returns the guard for the locks with this lease that have just been taken in a partition.
    pub(super) fn part_locks(
        &self,
        partition: PartitionId,
        epoch: Epoch,
        lease: &Arc<LockLease>,
    ) -> PartLocks {
        PartLocks {
            partitions: self.partitions.clone(),
            replication: self.replication.clone(),
            lease: lease.clone(),
            partition,
            epoch,
        }
    }

    /// Locks slots of one partition, waiting for them until `deadline_us`, and returns its epoch. The caller must have a
    /// [`PartLocks`] for them before it awaits anything else.
    pub(super) async fn lock_slots(
        &self,
        tenant: TenantId,
        id: PartitionId,
        scope: &SlotScope,
        lease: &Arc<LockLease>,
        deadline_us: u64,
    ) -> Result<Epoch, Rejection> {
        let partition = self.partitions.get(id).ok_or(Rejection::ClusterDown)?;
        loop {
            // Subscribe before checking the partition, so that a release in between is not missed.
            let mut released = pin!(partition.released.notified());
            released.as_mut().enable();
            let now_us = self.partitions.clock.mono_us();
            {
                let mut locked = partition.lock();
                let mut state = self.partitions.local_state(&locked);
                if locked.slot_locks.has_lease(lease) {
                    locked.admit_lock_owner(&mut state.hold);
                }
                match decide(&state, &locked.owner) {
                    Decision::Serve { epoch }
                        if !locked.slot_locks.blocks_owner(Some(lease), tenant, scope, now_us) =>
                    {
                        locked.slot_locks.insert(tenant, scope, lease);
                        return Ok(epoch);
                    }
                    Decision::Serve { .. } | Decision::Wait => {}
                    Decision::ClusterDown if self.partitions.expects_lease(&locked) => {}
                    decision => return Err(decision.into()),
                }
            }
            if now_us >= deadline_us {
                return Err(if self.is_busy(id) { Rejection::Busy } else { Rejection::TryAgain });
            }
            let _ = tokio::time::timeout(SLOT_LOCK_POLL, released).await;
        }
    }

    /// Waits until something that held the partition ends, or for a moment at most.
    pub(super) async fn wait_for_release(&self, id: PartitionId) {
        if let Some(partition) = self.partitions.get(id) {
            let _ = tokio::time::timeout(SLOT_LOCK_POLL, partition.released.notified()).await;
        }
    }
}
