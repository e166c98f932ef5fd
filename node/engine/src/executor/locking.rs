//! The locks that a transaction across slots holds on this node. `locked_calls.rs` executes commands under them.
//!
//! ```text
//! acquire -> call -> acquire further keys -> call -> ... -> undo, if the transaction has to give way -> release
//! ```
//! Between requests, the locks expire unless they are renewed, so a coordinator that goes silent blocks nobody for long. Blocked
//! clients are served only at the release, so they see no intermediate state. Of the transactions with an age that wait for a lock, the
//! oldest gets it.

use super::{Executor, Rejection, barrier::LOCK_POLL, operation::Operation};
use crate::{
    partitions::{Caller, LockLease, LockScope, LockSet, LockTarget, Locking, Partition, Partitions},
    replication::{Outbox, Replication, Tentative},
};
use predis_policy::Pool;
use predis_replica::{Decision, decide};
use predis_resp::Protocol;
use predis_types::{Epoch, PartitionId, TenantId, lock};
use std::{
    collections::BTreeMap,
    pin::pin,
    sync::{Arc, Mutex, atomic::Ordering::Relaxed},
    time::Duration,
};

/// An undo writes about this much in one operation.
pub(super) const UNDO_STEP_BYTES: usize = 1 << 20;

/// What to lock in each partition.
pub type LockRequest = BTreeMap<PartitionId, LockSet>;

/// Why a lock was not granted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LockError {
    /// An older transaction holds it, or is next in line for it. To wait for that one while holding other locks could deadlock.
    HeldByOlder,
    /// [`Rejection::TryAgain`] if it was not free in time for another reason, and [`Rejection::ClusterDown`] if earlier locks have
    /// been lost. Otherwise see [`Rejection`].
    Rejected(Rejection),
}

impl From<Rejection> for LockError {
    fn from(rejection: Rejection) -> LockError {
        LockError::Rejected(rejection)
    }
}

/// The locks that one transaction holds on this node. Dropping it keeps the writes and releases the locks, but only
/// [`Executor::release`] serves blocked clients in their order.
pub struct HeldLocks {
    table: Arc<Partitions>,
    replication: Arc<Replication>,
    lease: Arc<LockLease>,
    lifetime: Duration,
    partitions: Mutex<BTreeMap<PartitionId, HeldPartition>>,
    undoable: Mutex<BTreeMap<PartitionId, UndoableWrites>>,
    /// The keyspace notifications of those writes.
    outbox: Mutex<Outbox>,
}

#[derive(Clone, Copy)]
struct HeldPartition {
    /// The epoch in which the locks were taken. They mean nothing in a later one.
    epoch: Epoch,
    /// Whether a call may have written, without serving the clients that are blocked on its keys.
    owes_wakeups: bool,
}

/// The writes to one partition that can be undone. What they have overwritten counts against the tenant's budget.
struct UndoableWrites {
    state: Box<Tentative>,
    pool: Arc<Pool>,
    charged_bytes: u64,
}

impl Drop for UndoableWrites {
    fn drop(&mut self) {
        self.pool.release(self.charged_bytes);
    }
}

/// A transaction's place among those that wait for locks in a partition. It is given up when this is dropped.
struct QueuePlace<'a> {
    partition: &'a Partition,
    lease: &'a Arc<LockLease>,
}

impl<'a> QueuePlace<'a> {
    fn new(partition: &'a Partition, lease: &'a Arc<LockLease>, scope: &LockScope) -> QueuePlace<'a> {
        partition.lock().locks.enqueue(lease, scope);
        QueuePlace { partition, lease }
    }
}

impl Drop for QueuePlace<'_> {
    /// Younger waiters are not woken, because the lock is rarely free then, and they poll anyway.
    fn drop(&mut self) {
        self.partition.lock().locks.dequeue(self.lease);
    }
}

impl HeldLocks {
    /// Returns the tenant whose keys are locked.
    pub fn tenant(&self) -> TenantId {
        self.lease.tenant
    }

    /// Returns true if the transaction's writes can be undone.
    pub fn can_undo(&self) -> bool {
        self.lease.locking.can_undo()
    }

    /// Keeps the locks from expiring until they are renewed. Returns false if they have expired and been broken.
    pub fn pin(&self) -> bool {
        self.lease.pin()
    }

    /// Makes the locks last for their lifetime from now. Returns false if they have expired and been broken.
    pub fn renew(&self) -> bool {
        self.lease.renew_until(self.table.clock.mono_us() + self.lifetime.as_micros() as u64)
    }

    /// Returns the epoch in which a scope was locked, or `None` if some of it is not locked.
    pub(super) fn epoch_of(&self, id: PartitionId, scope: &LockScope) -> Option<Epoch> {
        let epoch = lock(&self.partitions).get(&id)?.epoch;
        let locked = self.table.get(id)?.lock();
        let targets = locked.locks.targets(&self.lease)?;
        scope.0.iter().all(|target| targets.covers(target)).then_some(epoch)
    }

    /// Records that a call is about to write to a partition.
    pub(super) fn record_write(&self, id: PartitionId) {
        lock(&self.partitions).entry(id).and_modify(|held| held.owes_wakeups = true);
    }

    /// Lends a call the undo log of its partition, to be returned with [`HeldLocks::keep`].
    pub(super) fn lend(&self, partition: PartitionId) -> Box<Tentative> {
        lock(&self.undoable)
            .get_mut(&partition)
            .map(|writes| std::mem::take(&mut writes.state))
            .unwrap_or_default()
    }

    /// Keeps what is needed to undo the calls on a partition.
    pub(super) fn keep(&self, partition: PartitionId, mut state: Box<Tentative>, pool: Arc<Pool>) {
        lock(&self.outbox).append(&mut state.outbox);
        let mut undoable = lock(&self.undoable);
        // The old charge ends first, or a concurrent write could evict for both.
        undoable.remove(&partition);
        let charged_bytes = state.undo.size_bytes();
        pool.hold(charged_bytes);
        undoable.insert(partition, UndoableWrites { state, pool, charged_bytes });
    }

    /// Releases the locks of a scope, under which nothing was written.
    pub(super) fn unlock_scope(&self, id: PartitionId, scope: &LockScope) {
        let Some(partition) = self.table.get(id) else { return };
        scope.0.iter().for_each(|target| partition.lock().locks.targets_mut(&self.lease).remove(target));
        partition.released.notify_waiters();
    }

    /// Makes the writes final, and sends their keyspace notifications.
    fn commit(&self) {
        lock(&self.undoable).clear();
        if let Some(sink) = self.replication.sink() {
            std::mem::take(&mut *lock(&self.outbox)).send(sink, self.tenant());
        }
    }

    /// Releases the locks in a partition. Clients that are still owed a wake-up retry by themselves.
    fn unlock_partition(&self, id: PartitionId, owes_wakeups: bool) {
        let Some(partition) = self.table.get(id) else { return };
        let mut locked = partition.lock();
        if owes_wakeups {
            for key in locked.waiters.keys(self.tenant()) {
                locked.waiters.clear_key(self.tenant(), &key);
            }
        }
        locked.locks.release(&self.lease);
        let in_switchover = locked.switchover.is_some();
        drop(locked);
        partition.released.notify_waiters();
        if in_switchover {
            self.replication.drained.notify_one();
        }
    }
}

impl Drop for HeldLocks {
    fn drop(&mut self) {
        self.commit();
        for (id, held) in &*lock(&self.partitions) {
            self.unlock_partition(*id, held.owes_wakeups);
        }
    }
}

impl Executor {
    /// Returns an empty set of locks. After each use, they last for `lifetime`.
    pub fn new_locks(&self, tenant: TenantId, lifetime: Duration, locking: Locking) -> HeldLocks {
        HeldLocks {
            table: self.partitions.clone(),
            replication: self.replication.clone(),
            lease: Arc::new(LockLease::new(tenant, self.partitions.clock.mono_us(), locking)),
            lifetime,
            partitions: Mutex::default(),
            undoable: Mutex::default(),
            outbox: Mutex::default(),
        }
    }

    /// Adds locks in ascending order of partition, waiting for them for up to `max_wait`.
    ///
    /// # Errors
    /// See [`LockError`]. The locks that were taken stay held.
    pub async fn acquire(
        &self,
        held: &HeldLocks,
        request: &LockRequest,
        max_wait: Duration,
    ) -> Result<(), LockError> {
        if !held.pin() {
            return Err(Rejection::ClusterDown.into());
        }
        let deadline_us = self.deadline_us(max_wait);
        let mut result = Ok(());
        for (id, targets) in request {
            result = self
                .lock_scope(held, *id, &LockScope::of(targets.iter().cloned()), deadline_us)
                .await
                .map(drop);
            if result.is_err() {
                break;
            }
        }
        held.renew();
        result
    }

    pub(super) fn deadline_us(&self, wait: Duration) -> u64 {
        self.partitions.clock.mono_us() + wait.as_micros() as u64
    }

    /// Locks a scope in one partition, waiting for it until `deadline_us`, and returns the partition's epoch.
    pub(super) async fn lock_scope(
        &self,
        held: &HeldLocks,
        id: PartitionId,
        scope: &LockScope,
        deadline_us: u64,
    ) -> Result<Epoch, LockError> {
        let partition = self.partitions.get(id).ok_or(Rejection::ClusterDown)?;
        let mut place = None;
        loop {
            // Subscribe before checking the partition, so that a release in between is not missed.
            let mut released = pin!(partition.released.notified());
            released.as_mut().enable();
            let now_us = self.partitions.clock.mono_us();
            match self.try_lock_scope(held, id, scope, now_us) {
                Err(LockError::HeldByOlder | LockError::Rejected(Rejection::Wait))
                    if now_us < deadline_us => {}
                Err(LockError::Rejected(Rejection::Wait)) => {
                    return Err(if self.is_busy(id) { Rejection::Busy } else { Rejection::TryAgain }.into());
                }
                result => return result,
            }
            if held.lease.locking.age().is_some() {
                place.get_or_insert_with(|| QueuePlace::new(partition, &held.lease, scope));
            }
            let _ =
                tokio::time::timeout(LOCK_POLL.min(Duration::from_micros(deadline_us - now_us)), released)
                    .await;
            // The same release has woken the commands that take no locks. They go first, or a key that passes from one transaction
            // to the next would never be free for them.
            tokio::task::yield_now().await;
        }
    }

    fn try_lock_scope(
        &self,
        held: &HeldLocks,
        id: PartitionId,
        scope: &LockScope,
        now_us: u64,
    ) -> Result<Epoch, LockError> {
        let lease = &held.lease;
        let mut entered = lock(&held.partitions);
        let mut locked = self.partitions.get(id).ok_or(Rejection::ClusterDown)?.lock();
        let mut state = self.partitions.local_state(&locked);
        if entered.contains_key(&id) {
            locked.admit_lock_owner(&mut state.hold);
        }
        let epoch = match decide(&state, &locked.owner) {
            Decision::Serve { .. } if entered.is_empty() && self.is_closed_to_locks.load(Relaxed) => {
                Err(Rejection::Wait)
            }
            Decision::Serve { epoch } => Ok(epoch),
            Decision::ClusterDown if self.partitions.expects_lease(&locked) => Err(Rejection::Wait),
            decision => Err(decision.into()),
        }?;
        debug_assert!(
            locked.switchover.is_none() || entered.contains_key(&id),
            "a switchover must admit no further transaction"
        );
        let holders = locked.locks.blockers(Some(lease), lease.tenant, scope, now_us);
        match holders.map(|holder| holder.locking.age_as_holder()).min() {
            Some(oldest) if held.can_undo() && oldest <= lease.locking.age() => {
                return Err(LockError::HeldByOlder);
            }
            // This keeps the pauses of a transaction that is in line short, so that it does not miss its turn.
            Some(_) if !held.can_undo() && locked.locks.has_older_waiter(lease, scope) => {
                return Err(LockError::HeldByOlder);
            }
            Some(_) => return Err(Rejection::Wait.into()),
            // A transaction that has entered the partition may hold what the older one waits for.
            None if !entered.contains_key(&id) && locked.locks.has_older_waiter(lease, scope) => {
                return Err(LockError::HeldByOlder);
            }
            None => {}
        }
        if entered.entry(id).or_insert(HeldPartition { epoch, owes_wakeups: false }).epoch != epoch {
            return Err(Rejection::ClusterDown.into());
        }
        let targets = locked.locks.targets_mut(lease);
        scope.0.iter().for_each(|target| targets.insert(target.clone()));
        Ok(epoch)
    }

    /// Waits until something that held the partition ends, or for a moment at most.
    pub(super) async fn wait_for_release(&self, id: PartitionId) {
        if let Some(partition) = self.partitions.get(id) {
            let _ = tokio::time::timeout(LOCK_POLL, partition.released.notified()).await;
        }
    }

    /// Undoes all calls of a transaction, and discards their keyspace notifications. Release the locks next.
    ///
    /// # Errors
    /// Fails if the locks or a partition have been lost. Some of the writes stay then.
    pub async fn undo(&self, held: &HeldLocks) -> Result<(), Rejection> {
        if !held.can_undo() || !held.pin() {
            return Err(Rejection::ClusterDown);
        }
        let caller = Caller::new(held.tenant(), Protocol::Resp3);
        *lock(&held.outbox) = Outbox::default();
        let undoable = std::mem::take(&mut *lock(&held.undoable));
        for (id, mut writes) in undoable {
            let epoch = held.epoch_of(id, &LockScope::nothing()).ok_or(Rejection::ClusterDown)?;
            // The restored values would otherwise count twice, and evict other keys.
            writes.pool.release(std::mem::take(&mut writes.charged_bytes));
            while !writes.state.undo.is_empty() {
                let step = |operation: &mut Operation<'_>| {
                    operation.shard.undo(
                        &operation.cx,
                        &mut writes.state.undo,
                        UNDO_STEP_BYTES,
                        operation.effects,
                    );
                    operation.effects.notified = operation.effects.recorded_from(0).len();
                    Ok(())
                };
                let mut batch = self.batch_under_locks(caller, epoch);
                // It does not count as a write, because nothing that rejects writes may stop it.
                match batch.run(id, false, LockScope::nothing, step, || 0) {
                    Err(Rejection::Wait) => self.wait_for_release(id).await,
                    result => result?,
                }
                self.wait_for(batch.finish()).await;
                tokio::task::consume_budget().await;
            }
        }
        Ok(())
    }

    /// Makes a transaction's writes final, serves the clients that are blocked on its keys, and releases its locks.
    pub async fn release(&self, held: HeldLocks) {
        held.commit();
        let partitions: Vec<PartitionId> = lock(&held.partitions).keys().copied().collect();
        for id in partitions {
            self.release_partition(&held, id).await;
        }
    }

    /// Serves the clients that are blocked on the locked keys of one partition, and releases those keys.
    pub(super) async fn release_partition(&self, held: &HeldLocks, id: PartitionId) {
        let Some(HeldPartition { epoch, owes_wakeups }) = lock(&held.partitions).remove(&id) else { return };
        // A client that only watches needs its notification even if nothing was written.
        if self.partitions.get(id).is_none_or(|partition| partition.lock().waiters.is_empty()) {
            return held.unlock_partition(id, false);
        }
        let wake = |operation: &mut Operation<'_>| {
            let targets = operation.locks.targets(&held.lease);
            let mut keys = operation.waiters.keys(held.tenant());
            keys.dedup();
            keys.retain(|key| targets.is_some_and(|targets| targets.covers(&LockTarget::key(key))));
            keys.iter().for_each(|key| operation.wake_clients_of(key, Some(&held.lease)));
            operation.wake_blocked_clients(Some(&held.lease));
            Ok(())
        };
        let mut batch = self.batch_under_locks(Caller::new(held.tenant(), Protocol::Resp3), epoch);
        let is_served = held.pin() && batch.run(id, true, LockScope::nothing, wake, || 0).is_ok();
        held.unlock_partition(id, owes_wakeups && !is_served);
        // Each woken client waits for its own reply, but a BLMOVE may have made eviction necessary.
        if let Some(eviction) = batch.finish().eviction {
            self.memory.finish_eviction(eviction).await;
        }
    }

    /// Makes transactions that hold no locks here wait until their partitions have moved. Call it when the node begins to stop.
    pub fn close_to_new_locks(&self) {
        self.is_closed_to_locks.store(true, Relaxed);
    }

    /// Waits for the scripts and transactions that run on this node, or hold locks on it, now. Their time limits bound the wait.
    pub async fn wait_for_running_scripts(&self) {
        let began_us = self.partitions.clock.mono_us();
        let is_any_running = || {
            let now_us = self.partitions.clock.mono_us();
            let locks = self
                .partitions
                .all()
                .iter()
                .filter_map(|partition| partition.lock().locks.held_since_us(now_us));
            let scripts =
                self.all_long_scripts().into_iter().filter(|script| script.has_written.load(Relaxed));
            locks.chain(scripts.map(|script| script.since_us)).any(|since_us| since_us <= began_us)
        };
        if is_any_running() {
            tracing::info!("waiting for the running scripts to finish");
        }
        while is_any_running() {
            tokio::time::sleep(LOCK_POLL).await;
        }
    }
}
