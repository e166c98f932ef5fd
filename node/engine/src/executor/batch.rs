//! A batch: consecutive commands of one client, executed on the caller's thread without waiting for anything.
//!
//! ```text
//! for each command:  lock its partition -> check ownership -> execute -> queue its effects for replicas
//!                    -> unlock, unless the next command of its group is on the same partition
//! at the end:        return a ReplyBarrier, at which the caller waits before it sends the buffered replies
//! ```
//! The time and the lease are read once for the whole batch. That is safe because the barrier checks the lease again after the
//! replies have been made, so a node that was paused in between sends none of them.

mod long_running;
mod script;

pub(super) use long_running::SuspendGuard;
pub use script::SuspendedScript;

use super::{
    Executor,
    barrier::{Observation, ReplyBarrier},
    keyspace::{KeyspaceCommand, KeyspaceReply},
    operation::Operation,
    reply_buffer::ReplyBuffer,
    request::{KeyCommand, Rejection, WatchVersion},
};
use crate::{
    memory::{Memory, TenantTable, is_over_budget},
    partitions::{
        Caller, Checkout, KeptLock, LocalReplica, LockScope, LockedPartition, LongScript, Timestamp,
    },
    replication::{ChangeOrigin, EffectBuffer, EffectForms},
};
use arc_swap::Guard;
use bytes::BytesMut;
use predis_replica::{Decision, Hold, ReadDecision, Switchover, decide};
use predis_resp::{CommandId, CommandSpec, Reply};
use predis_shard::{Context, PendingRecord, Request};
use predis_types::{Epoch, PartitionId};
use smallvec::SmallVec;
use std::sync::Arc;

/// A batch ends after it has visited this many collection elements, so that other clients on the thread can run.
const MAX_BATCH_WORK: usize = 1 << 14;

/// The number of commands whose keys are prefetched together. It is large enough to hide the latency of memory, and small enough
/// for the prefetched lines to stay in the L1 cache until their commands run.
pub const PREFETCH_GROUP: usize = 16;

/// Executes consecutive commands of one client. Create it with [`Executor::batch`], and end it with [`Batch::finish`].
pub struct Batch<'e> {
    executor: &'e Executor,
    /// The tenants' budgets and policies.
    tenants: Guard<Arc<TenantTable>>,
    /// The version of `tenants`, or an older one.
    tenants_version: u64,
    pub(super) caller: Caller,
    is_quorum: bool,
    now: Timestamp,
    lease_valid: bool,
    /// The effects of the current operation. The buffer is reused from one operation to the next.
    pub(super) effects: EffectBuffer,
    barrier: ReplyBarrier,
    /// The script that has paused in the middle of the current operation.
    paused: Option<Arc<LongScript>>,
    /// The shard that the current operation has taken out of its partition, to run a long command without the lock.
    checkout: Option<Box<Checkout>>,
    /// Set if the batch executes part of a transaction across slots: the epoch in which its keys were locked.
    locked_in: Option<Epoch>,
}

/// How far an operation got.
pub(super) enum Outcome<R> {
    /// It has finished.
    Done(Result<R, Rejection>),
    /// It is running a script that has used up its time slice. The partition stays reserved until the operation is resumed.
    Paused(Arc<LongScript>),
}

impl Executor {
    /// Starts a batch for a client. `now_us` is the current time on the node's monotonic clock.
    #[inline]
    pub fn batch(&self, caller: Caller, now_us: u64) -> Batch<'_> {
        self.partitions.activity.record_at(now_us);
        // The version is read first, so that a concurrent change makes the table look stale and never current.
        let tenants_version = self.memory.tenants.version();
        let tenants = self.memory.tenants.load();
        let mut effects = EffectBuffer::new(EffectForms::default());
        effects.writer = caller.tracking_id;
        Batch {
            executor: self,
            tenants_version,
            is_quorum: tenants.is_quorum(caller.tenant),
            tenants,
            caller,
            paused: None,
            checkout: None,
            locked_in: None,
            now: self.partitions.timestamp_at(now_us),
            lease_valid: self.partitions.lease.is_valid_at(now_us),
            effects,
            barrier: ReplyBarrier::default(),
        }
    }

    /// Starts a batch for a transaction that has locked its keys in `epoch`. It serves no blocked clients.
    pub(super) fn batch_under_locks(&self, caller: Caller, epoch: Epoch) -> Batch<'_> {
        let mut batch = self.batch(caller, self.partitions.clock.mono_us());
        batch.locked_in = Some(epoch);
        batch.effects.defers_wakeups = true;
        batch
    }
}

impl<'e> Batch<'e> {
    /// Returns the hash of a key, as the shards' indexes use it.
    #[inline]
    pub fn hash(&self, key: &[u8]) -> u64 {
        self.executor.partitions.hash(key)
    }

    /// Returns the hash of a command's first key.
    #[inline]
    pub fn hash_of(&self, spec: &CommandSpec, args: &[&[u8]]) -> u64 {
        self.executor.partitions.hash_of(spec, args)
    }

    /// Prefetches the index buckets and then the records of up to [`PREFETCH_GROUP`] keys, each given by its partition and hash.
    /// No partition is locked, and `keys` must not lock one either.
    #[inline]
    pub fn prefetch(&self, keys: impl Iterator<Item = (PartitionId, u64)>) {
        let Some(directory) = self.executor.partitions.prefetch_directory.try_read() else { return };
        let mut records = SmallVec::<PendingRecord<'_>, PREFETCH_GROUP>::new();
        for (partition, hash) in keys {
            if let Some(partition) = self.executor.partitions.get(partition) {
                partition.prefetch_lock();
            }
            if let Some(record) = directory.prefetch_bucket(partition, self.caller.tenant, hash) {
                records.push(record);
            }
        }
        records.iter().for_each(PendingRecord::prefetch);
    }

    /// Executes a command and appends its reply to `replies`.
    ///
    /// # Errors
    /// See [`Rejection`]. Nothing is appended then.
    pub fn execute(&mut self, command: &KeyCommand<'_>, replies: &mut ReplyBuffer) -> Result<(), Rejection> {
        self.execute_keeping(&mut KeptLock::default(), command, replies)
    }

    /// Like [`Batch::execute`], but reuses the lock in `kept`, and may leave the partition's lock there for the next command.
    ///
    /// # Errors
    /// See [`Rejection`]. Nothing is appended and no lock is kept then.
    #[inline]
    pub fn execute_keeping(
        &mut self,
        kept: &mut KeptLock<'e>,
        command: &KeyCommand<'_>,
        replies: &mut ReplyBuffer,
    ) -> Result<(), Rejection> {
        if command.may_use_replica {
            kept.release();
            if let Some(result) = self.read_from_replica(command, &mut replies.bytes) {
                return result;
            }
        }
        let caller = Caller { tracked_reader: command.tracked_reader, ..self.caller };
        let mut runs_long = false;
        let execute = |operation: &mut Operation<'_>| {
            // The estimate depends on the size of the keys, so it can only be made under the lock.
            runs_long = operation.runs_long(caller.database, &command.request);
            if runs_long {
                return Outcome::Done(Err(Rejection::WouldBlock));
            }
            Outcome::Done(operation.admit_and_execute(&caller, &command.request, replies))
        };
        let result = self.run_keeping(
            kept,
            command.partition,
            command.writes(),
            || command.scope(),
            execute,
            || command.size_bytes(),
        );
        if result.is_err() {
            kept.release();
        }
        if runs_long && caller.may_block { self.execute_unlocked(command, replies) } else { result }
    }

    /// Watches keys of one partition, and returns the version to pass in [`super::Transaction::watched`]. The keys must already
    /// carry their database's prefix.
    ///
    /// # Errors
    /// See [`Rejection`].
    pub fn watch(&mut self, partition: PartitionId, keys: &[&[u8]]) -> Result<WatchVersion, Rejection> {
        let watch = |operation: &mut Operation<'_>| {
            let number = operation.shard.watch(&operation.cx, keys, operation.effects);
            Ok(WatchVersion { epoch: operation.epoch, number })
        };
        self.run(partition, false, || LockScope::of_keys(keys.iter().copied()), watch, || 0)
    }

    /// Executes a command on all of the client's keys in one partition.
    ///
    /// # Errors
    /// See [`Rejection`].
    pub fn execute_on_keyspace(
        &mut self,
        partition: PartitionId,
        command: &KeyspaceCommand,
    ) -> Result<KeyspaceReply, Rejection> {
        let database = self.caller.database;
        let scope = || LockScope::of([command.lock_target()]);
        let mut runs_long = false;
        let execute = |operation: &mut Operation<'_>| {
            runs_long = command.runs_long(operation, database);
            if runs_long { Err(Rejection::WouldBlock) } else { command.execute(operation, database) }
        };
        let mut result = self.run(partition, command.writes(), scope, execute, || command.size_bytes());
        if runs_long && self.caller.may_block {
            let execute = |operation: &mut Operation<'_>| Outcome::Done(command.execute(operation, database));
            result = self.run_unlocked(partition, command.writes(), scope, execute, || command.size_bytes());
        }
        let (reply, flushed) = result?;
        // Freeing flushed keys takes long, so it happens here, after the lock has been released.
        drop(flushed);
        Ok(reply)
    }

    /// Returns true if the batch must be finished before the next command: either keys have to be evicted for what it wrote, or
    /// it has kept its thread for long enough.
    #[inline]
    pub fn must_end(&self) -> bool {
        self.barrier.eviction.is_some() || self.should_yield()
    }

    /// Returns true if the batch has done so much work that other tasks on this thread should run next.
    #[inline]
    pub(super) fn should_yield(&self) -> bool {
        self.effects.elements_visited > MAX_BATCH_WORK || self.barrier.ran_long
    }

    /// Checks the lease now for the replies so far, instead of at the barrier.
    pub(super) fn confirm_lease(&mut self) {
        self.barrier.needs_lease &= !self.executor.partitions.lease.is_valid();
    }

    /// Finishes the batch. Its replies may be sent only after [`Executor::wait_for`] has passed the returned barrier.
    #[inline]
    pub fn finish(&mut self) -> ReplyBarrier {
        if self.effects.has_flushed_all {
            self.barrier.flushed = Some(self.caller.tenant);
        }
        self.barrier.awaits_bus = self.effects.has_met_congestion;
        std::mem::take(&mut self.barrier)
    }

    /// Runs one operation on a partition under its lock, provided that this node serves the partition. `scope` returns the
    /// keys that the operation accesses, and is only called if any are locked. `size_bytes` returns how much data the operation
    /// brought, and is only called if keys have to be evicted for it.
    #[inline]
    pub(super) fn run<R>(
        &mut self,
        id: PartitionId,
        writes: bool,
        scope: impl FnOnce() -> LockScope,
        body: impl FnOnce(&mut Operation<'_>) -> Result<R, Rejection>,
        size_bytes: impl FnOnce() -> usize,
    ) -> Result<R, Rejection> {
        self.run_resumable(id, writes, scope, |operation| Outcome::Done(body(operation)), size_bytes)
    }

    /// Like [`Batch::run`], for an operation that may pause in a script. If it pauses, this returns [`Rejection::Wait`] and
    /// [`Batch::is_paused`] becomes true; the next call then resumes the same operation.
    #[inline]
    pub(super) fn run_resumable<R>(
        &mut self,
        id: PartitionId,
        writes: bool,
        scope: impl FnOnce() -> LockScope,
        body: impl FnOnce(&mut Operation<'_>) -> Outcome<R>,
        size_bytes: impl FnOnce() -> usize,
    ) -> Result<R, Rejection> {
        self.run_keeping(&mut KeptLock::default(), id, writes, scope, body, size_bytes)
    }

    /// Like [`Batch::run_resumable`], but takes the partition's lock through `kept`, and may leave it there.
    #[inline(always)]
    fn run_keeping<R>(
        &mut self,
        kept: &mut KeptLock<'e>,
        id: PartitionId,
        writes: bool,
        scope: impl FnOnce() -> LockScope,
        body: impl FnOnce(&mut Operation<'_>) -> Outcome<R>,
        size_bytes: impl FnOnce() -> usize,
    ) -> Result<R, Rejection> {
        let executor = self.executor;
        let tenant = self.caller.tenant;
        let is_resumed = self.is_suspended();

        let partition = executor.partitions.get(id).ok_or(Rejection::ClusterDown)?;
        let locked = kept.lock(partition);
        self.refresh_tenants();
        let epoch = if is_resumed { self.resume(locked)? } else { self.begin(locked, writes, scope)? };

        let rng = locked.random();
        let LockedPartition { replica: Some(replica), waiters, locks, .. } = &mut *locked else {
            return Err(Rejection::TryAgain);
        };
        let Some(pool) = self.tenants.pool(tenant) else { return Err(Rejection::TryAgain) };
        let (shard, cx) = replica.shard_and_context(tenant, pool, self.now, rng);
        let mut operation = Operation {
            executor,
            partition: id,
            epoch,
            shard,
            cx: Context { source: self.caller.source(), ..cx },
            effects: &mut self.effects,
            waiters,
            locks,
        };
        let result = match body(&mut operation) {
            Outcome::Done(result) => result,
            Outcome::Paused(script) => {
                locked.script = Some(script.clone());
                self.paused = Some(script);
                return Err(Rejection::Wait);
            }
        };

        // Blocked clients are served within the same operation, so no other command can take their elements first.
        if !operation.waiters.is_empty() && !operation.effects.defers_wakeups {
            operation.wake_blocked_clients(None);
        }

        // Effects are queued for replicas under the lock, which keeps them in the order in which they happened.
        let has_changed = !self.effects.is_empty();
        if has_changed {
            let at_us = if is_resumed { executor.partitions.clock.mono_us() } else { self.now.mono_us };
            let origin = ChangeOrigin { tenant, is_quorum: self.is_quorum, at_us };
            if let Some(delay) = executor.replication.deliver(id, replica, origin, &self.effects) {
                self.barrier.write_delay = Some(delay);
            }
            if executor.indexes.is_behind(pool) && replica.shard.take_document_write(tenant) {
                self.barrier.awaits_index = Some(tenant);
            }
        }
        let is_over_budget = has_changed && is_over_budget(pool);

        // Under quorum even a read has to wait, because it may have seen a write that is not committed yet. Otherwise only
        // writes wait, and only if a commit includes the sync of the append-only log.
        if result.is_ok() {
            let stream = replica.as_primary().map(|primary| &primary.stream);
            let awaited = stream.filter(|stream| self.is_quorum || writes && stream.waits_for_disk());
            self.barrier.add(awaited.map(|stream| Observation {
                partition: id,
                epoch,
                observed: stream.last(),
                wrote: writes && self.is_quorum && self.caller.needs_min_in_sync,
            }));
        }

        // If `busy-timeout` began a failover while the operation was suspended, what it wrote will be discarded.
        let is_abandoned = is_resumed && locked.switchover.as_ref().is_some_and(Switchover::is_stepping_down);
        if is_resumed {
            executor.memory.republish(locked);
            kept.release();
            partition.released.notify_waiters();
        }

        if is_over_budget {
            let now = if is_resumed { executor.partitions.now() } else { self.now };
            self.barrier.eviction = executor.memory.begin_eviction(kept, tenant, size_bytes(), now);
        }
        if is_abandoned { Err(Rejection::Interrupted) } else { result }
    }

    /// Checks that this node may execute an operation on the partition now, and returns the partition's epoch.
    #[inline(always)]
    fn begin(
        &mut self,
        locked: &LockedPartition,
        writes: bool,
        scope: impl FnOnce() -> LockScope,
    ) -> Result<Epoch, Rejection> {
        let Executor { partitions, replication, .. } = self.executor;
        let decision = if locked.locks.is_empty() {
            decide(&partitions.local_state_with_lease(locked, self.lease_valid), &locked.owner)
        } else {
            self.decide_with_locks(locked, &scope())?
        };
        let (Decision::Serve { epoch }, Some(primary)) = (decision, locked.primary()) else {
            if decision == Decision::ClusterDown && !self.lease_valid && partitions.expects_lease(locked) {
                return Err(Rejection::Wait);
            }
            let would_block = decision == Decision::Wait
                && !self.caller.may_block
                && locked.is_occupied_for_long(partitions.clock.mono_us());
            return Err(if would_block { Rejection::WouldBlock } else { decision.into() });
        };
        debug_assert!(self.lease_valid, "an operation must not begin without a lease");
        debug_assert!(!locked.is_occupied(), "an operation must not begin in the middle of another");
        if writes
            && self.is_quorum
            && self.caller.needs_min_in_sync
            && !replication.has_min_in_sync(&primary.stream)
        {
            return Err(if replication.expects_min_in_sync(locked) {
                Rejection::Wait
            } else {
                Rejection::NoReplicas
            });
        }
        if writes && !partitions.write_gate().is_open() {
            // A pause ends with a reason to reject writes, so it has to be read first.
            let is_paused = partitions.write_gate().is_paused();
            match partitions.read_only_reason(&self.caller) {
                Some(reason) => return Err(Rejection::ReadOnly(reason)),
                None if is_paused => return Err(Rejection::Wait),
                None => {}
            }
        }
        // Effects are only recorded in the forms that are needed: encoded for replicas, or as values for subscribers and
        // blocked clients.
        self.effects.begin(EffectForms {
            encoded: locked.replica.as_ref().is_some_and(|replica| replica.records_changes()),
            recorded: replication.is_sink_listening() || !locked.waiters.is_empty(),
        });
        Ok(epoch)
    }

    /// Decides whether an operation may begin on a partition in which keys are locked.
    #[cold]
    fn decide_with_locks(
        &mut self,
        locked: &LockedPartition,
        scope: &LockScope,
    ) -> Result<Decision, Rejection> {
        let partitions = &self.executor.partitions;
        let mut state = partitions.local_state_with_lease(locked, self.lease_valid);
        if let Some(epoch) = self.locked_in {
            if epoch != locked.owner.epoch {
                return Ok(Decision::ClusterDown);
            }
            locked.admit_lock_owner(&mut state.hold);
        } else if state.hold == Hold::Open {
            let now_us = partitions.clock.mono_us();
            let must_wait =
                self.effects.tentative.as_ref().is_none_or(|tentative| !tentative.starts_despite_locks);
            for blocker in locked.locks.blockers(None, self.caller.tenant, scope, now_us) {
                if !self.caller.may_block && blocker.is_long(now_us) {
                    return Err(Rejection::WouldBlock);
                }
                if must_wait {
                    state.hold = Hold::Wait;
                }
            }
            if let Some(tentative) = &mut self.effects.tentative {
                tentative.foreign_locks = locked.locks.in_slots_of(self.caller.tenant, scope);
            }
        }
        Ok(decide(&state, &locked.owner))
    }

    /// Resumes the suspended operation, and returns the partition's epoch. Fails if the replica was dropped meanwhile.
    #[cold]
    fn resume(&mut self, locked: &mut LockedPartition) -> Result<Epoch, Rejection> {
        let is_own =
            |own: Arc<LongScript>| locked.script.take_if(|script| Arc::ptr_eq(script, &own)).is_some();
        let has_script = self.paused.take().is_none_or(is_own);
        let has_shard =
            self.checkout.take().is_none_or(|checkout| self.executor.memory.check_in(locked, checkout));
        let primary = locked.primary().filter(|_| has_script && has_shard);
        primary.map(|primary| primary.stream.epoch()).ok_or(Rejection::Interrupted)
    }

    /// Returns true if a script has paused in the middle of the current operation.
    pub(super) fn is_paused(&self) -> bool {
        self.paused.is_some()
    }

    /// Returns true if the batch is in the middle of an operation, and occupies a partition without holding its lock.
    #[inline]
    fn is_suspended(&self) -> bool {
        self.paused.is_some() || self.checkout.is_some()
    }

    /// Reloads the tenant table if it has changed. Call it after locking a partition, so that a budget or policy that was
    /// changed before then applies to the operation.
    #[inline]
    fn refresh_tenants(&mut self) {
        self.executor.memory.tenants.refresh(&mut self.tenants_version, &mut self.tenants);
    }

    /// Serves a READONLY read from the local replica, without modifying the replica. Returns `None` if the command has to take
    /// the usual path instead, for example because this node is the primary.
    #[inline(never)]
    fn read_from_replica(
        &mut self,
        command: &KeyCommand<'_>,
        out: &mut BytesMut,
    ) -> Option<Result<(), Rejection>> {
        let protocol = self.caller.protocol;
        let request = &command.request;
        let result = self.replica_reply(command.partition, request)?;
        Some(
            result
                .map(|reply| request.command.shape_for(request.args, reply, protocol).encode(protocol, out)),
        )
    }

    /// Like [`Batch::read_from_replica`], but returns the reply instead of encoding it.
    pub(super) fn replica_reply(
        &mut self,
        id: PartitionId,
        request: &Request<'_>,
    ) -> Option<Result<Reply, Rejection>> {
        if request.command.id == CommandId::SortRo {
            return None;
        }
        let executor = self.executor;
        let partitions = &executor.partitions;
        let mut locked = partitions.get(id)?.lock();
        self.refresh_tenants();
        let decision = decide(&partitions.local_state_with_lease(&locked, self.lease_valid), &locked.owner);
        let retained_us = executor.retained_stale_us(id, &locked);
        match executor.decide_replica_read(&locked, retained_us, decision) {
            ReadDecision::FromReplica => {}
            ReadDecision::TooStale => return Some(Err(Rejection::Stale)),
            ReadDecision::Regular(_) => return None,
        }
        let rng = locked.random();
        let Caller { tenant, database, .. } = self.caller;
        let read = |replica: &mut LocalReplica, tenants: &TenantTable| {
            let Some(pool) = Memory::pool_of(replica, tenants, tenant) else {
                return Some(Err(Rejection::TryAgain));
            };
            let (shard, cx) = replica.shard_and_context(tenant, pool, self.now, rng);
            executor
                .in_database(database, request, |request| shard.read(&cx, request.command, request.args))
                .map(Ok)
        };
        if retained_us.is_some() {
            return executor.retained_reads.read(id, &locked, self.now.mono_us, read);
        }
        read(locked.replica.as_mut()?, &self.tenants)
    }
}
