//! This node's share of an interactive transaction: slot locks under which its coordinator executes one command after another.
//!
//! ```text
//! acquire -> call -> call -> acquire further slots -> call -> ... -> release
//! ```
//! Each call is an operation of its own. Blocked clients are served only at the release, so they see no intermediate state.

use super::{
    Executor, KeyspaceCommand, Rejection, Transaction, TransactionReplies, locking::PartLocks,
    operation::Operation, transaction::Steps,
};
use crate::partitions::{Caller, LockLease, LockedPartition, Partitions, SlotScope};
use bytes::Bytes;
use futures_util::future::join_all;
use predis_resp::CommandId;
use predis_types::{PartitionId, Slot, TenantId, key_slot};
use smallvec::SmallVec;
use std::{collections::BTreeMap, sync::Arc, time::Duration};

/// What to lock on one node.
#[derive(Clone, Debug)]
pub enum LockRequest {
    /// These slots.
    Slots(Vec<Slot>),
    /// All of the tenant's keys in these partitions.
    Partitions(Vec<PartitionId>),
}

/// What a call does with its commands.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CallMode {
    /// It only checks the watched keys and the memory budget.
    Check,
    /// It checks, and then executes the commands.
    Run,
    /// It executes them whatever the budget, because the transaction has written already and must not fail halfway.
    Force,
}

/// Why a call has no replies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CallError {
    /// A watched key has changed.
    WatchChanged,
    /// A command names a key that is not locked. No command was executed.
    NotLocked,
    /// No command was executed.
    Rejected(Rejection),
    /// Some commands may have been executed.
    Interrupted,
}

/// The slot locks that one interactive transaction holds on this node. Dropping it releases them, but only
/// [`Executor::release`] serves blocked clients in their order.
pub struct HeldSlots {
    table: Arc<Partitions>,
    tenant: TenantId,
    lease: Arc<LockLease>,
    lifetime: Duration,
    partitions: BTreeMap<PartitionId, PartLocks>,
}

impl HeldSlots {
    /// Returns the tenant whose keys are locked.
    pub fn tenant(&self) -> TenantId {
        self.tenant
    }

    /// Keeps the locks from expiring until they are renewed. Returns false if they have expired and been broken.
    pub fn pin(&self) -> bool {
        self.lease.pin()
    }

    /// Makes the locks last for their lifetime from now. Returns false if they have expired and been broken.
    pub fn renew(&self) -> bool {
        self.lease.renew_until(self.table.clock.mono_us() + self.lifetime.as_micros() as u64)
    }

    /// Returns the locked keys of a partition on which clients are blocked.
    fn awaited_keys(&self, locked: &LockedPartition) -> Vec<Bytes> {
        let mut keys = locked.waiters.keys(self.tenant);
        keys.dedup();
        keys.retain(|key| locked.slot_locks.covers(&self.lease, self.tenant, Some(key_slot(key))));
        keys
    }

    /// Returns true if everything that a part accesses is locked.
    fn covers(&self, part: &Transaction<'_>) -> bool {
        let Some(partition) = self.table.get(part.partition) else { return false };
        let locked = partition.lock();
        let is_on_all_keys =
            part.commands.iter().any(|command| KeyspaceCommand::is_on_all_keys(command.call.spec.id));
        let mut needed = part.keys().map(|key| Some(key_slot(key))).chain(is_on_all_keys.then_some(None));
        needed.all(|slot| locked.slot_locks.covers(&self.lease, self.tenant, slot))
    }
}

impl Drop for HeldSlots {
    /// Makes the clients whose wake-ups may have been deferred retry by themselves. Broken locks may have been replaced, so
    /// that is all of the tenant's clients in these partitions.
    fn drop(&mut self) {
        for partition in self.partitions.keys().filter_map(|id| self.table.get(*id)) {
            let mut locked = partition.lock();
            for key in locked.waiters.keys(self.tenant) {
                locked.waiters.clear_key(self.tenant, &key);
            }
        }
    }
}

impl Executor {
    /// Returns an empty set of locks. After each use, they last for `lifetime`.
    pub fn held_slots(&self, tenant: TenantId, lifetime: Duration) -> HeldSlots {
        HeldSlots {
            table: self.partitions.clone(),
            tenant,
            lease: Arc::new(LockLease::interactive(self.partitions.clock.mono_us())),
            lifetime,
            partitions: BTreeMap::new(),
        }
    }

    /// Adds locks in ascending order of partition, waiting for them for up to `max_wait`. Those that were taken stay held after
    /// an error.
    ///
    /// # Errors
    /// [`Rejection::TryAgain`] if a slot was not free in time, and [`Rejection::ClusterDown`] if earlier locks have been lost.
    /// Otherwise see [`Rejection`].
    pub async fn acquire(
        &self,
        held: &mut HeldSlots,
        request: &LockRequest,
        max_wait: Duration,
    ) -> Result<(), Rejection> {
        if !held.lease.pin() {
            return Err(Rejection::ClusterDown);
        }
        let deadline_us = self.partitions.clock.mono_us() + max_wait.as_micros() as u64;
        let mut result = Ok(());
        for (id, scope) in self.scopes_of(request) {
            let locked = self.lock_slots(held.tenant, id, &scope, &held.lease, deadline_us).await;
            result = locked.and_then(|epoch| {
                let locks =
                    held.partitions.entry(id).or_insert_with(|| self.part_locks(id, epoch, &held.lease));
                (locks.epoch == epoch).then_some(()).ok_or(Rejection::ClusterDown)
            });
            if result.is_err() {
                break;
            }
        }
        held.renew();
        result
    }

    fn scopes_of(&self, request: &LockRequest) -> BTreeMap<PartitionId, SlotScope> {
        match request {
            LockRequest::Partitions(partitions) => {
                partitions.iter().map(|id| (*id, SlotScope::All)).collect()
            }
            LockRequest::Slots(slots) => {
                let mut groups: BTreeMap<PartitionId, SmallVec<[Slot; 4]>> = BTreeMap::new();
                for slot in slots {
                    groups.entry(self.partitions.count().partition_of(*slot)).or_default().push(*slot);
                }
                groups.into_iter().map(|(id, slots)| (id, SlotScope::Slots(slots))).collect()
            }
        }
    }

    /// Locks the slots of a script that has paused. Its partition is reserved for it, so nobody else has them.
    pub(super) fn acquire_reserved(&self, held: &mut HeldSlots, id: PartitionId, scope: &SlotScope) {
        let Some(partition) = self.partitions.get(id) else { return };
        let mut locked = partition.lock();
        locked.slot_locks.insert(held.tenant, scope, &held.lease);
        let epoch = locked.owner.epoch;
        drop(locked);
        held.partitions.insert(id, self.part_locks(id, epoch, &held.lease));
        held.renew();
    }

    /// Executes parts, which have no scripts, on locked slots, and returns each one's replies. Their keyspace notifications are
    /// named after `on_behalf_of`, if it is given.
    ///
    /// # Errors
    /// See [`CallError`].
    pub async fn call(
        &self,
        caller: Caller,
        held: &HeldSlots,
        parts: &[Transaction<'_>],
        mode: CallMode,
        on_behalf_of: Option<CommandId>,
    ) -> Result<Vec<TransactionReplies>, CallError> {
        if !held.lease.pin() {
            return Err(CallError::Rejected(Rejection::ClusterDown));
        }
        let result = self.call_pinned(caller, held, parts, mode, on_behalf_of).await;
        held.renew();
        result
    }

    async fn call_pinned(
        &self,
        caller: Caller,
        held: &HeldSlots,
        parts: &[Transaction<'_>],
        mode: CallMode,
        on_behalf_of: Option<CommandId>,
    ) -> Result<Vec<TransactionReplies>, CallError> {
        let mut epochs = Vec::with_capacity(parts.len());
        for part in parts {
            let locks = held.partitions.get(&part.partition).filter(|_| held.covers(part));
            epochs.push(locks.ok_or(CallError::NotLocked)?.epoch);
        }
        for (part, epoch) in parts.iter().zip(&epochs).filter(|_| mode != CallMode::Force) {
            loop {
                match self.execute_steps(caller, part, Steps::Check(*epoch)).await {
                    Ok(Some(_)) => break,
                    Ok(None) => return Err(CallError::WatchChanged),
                    Err(Rejection::Wait) => self.wait_for_release(part.partition).await,
                    // The check changes nothing, so a reply that was suppressed leaves no doubt.
                    Err(rejection) if rejection.was_executed() => {
                        return Err(CallError::Rejected(Rejection::ClusterDown));
                    }
                    Err(rejection) => return Err(CallError::Rejected(rejection)),
                }
            }
        }
        if mode == CallMode::Check {
            return Ok(Vec::new());
        }
        let calls = parts.iter().zip(epochs).map(|(part, epoch)| async move {
            // A command on all keys sees the partition as a colocated tenant's does.
            let is_colocated = part.keys().next().is_none();
            let steps = Steps::Call { epoch, on_behalf_of };
            match self.execute_steps(Caller { is_colocated, ..caller }, part, steps).await {
                Ok(Some(replies)) => Ok(replies),
                Err(rejection) if parts.len() == 1 && !rejection.was_executed() => {
                    Err(CallError::Rejected(rejection))
                }
                _ => Err(CallError::Interrupted),
            }
        });
        join_all(calls).await.into_iter().collect()
    }

    /// Serves the clients that are blocked on the locked keys, and releases the locks.
    pub async fn release(&self, caller: Caller, mut held: HeldSlots) {
        let mut batch = self.batch(caller, self.partitions.clock.mono_us());
        let mut served = Vec::new();
        let is_held = held.lease.pin();
        for (id, locks) in held.partitions.iter().filter(|_| is_held) {
            let Some(partition) = self.partitions.get(*id) else { continue };
            let keys = held.awaited_keys(&partition.lock());
            let wake = |operation: &mut Operation<'_>| {
                keys.iter().for_each(|key| operation.wake_clients_of(key));
                Ok(())
            };
            batch.locked_in = Some(locks.epoch);
            if keys.is_empty() || batch.run(*id, true, || SlotScope::Nothing, wake, || 0).is_ok() {
                served.push(*id);
            }
        }
        for id in served {
            held.partitions.remove(&id);
        }
        drop(held);
        // Each woken client waits for its own reply, but a BLMOVE may have made eviction necessary.
        if let Some(eviction) = batch.finish().eviction {
            self.memory.finish_eviction(eviction).await;
        }
    }
}
