//! Some steps of one client, carried out one after the other on the thread that asks for them.
//!
//! ```text
//! for each: lock its partition -> decide -> the step: replies are written where they go out from -> unlock
//! at the end: may they be given? -> under async while the lease holds, under quorum once what they saw is committed
//! ```
//! What is the same for all of them is looked up once: the time, the tenant's budget, the lease. The budget is looked up anew
//! when tenants were changed: what was changed before a partition was locked holds for it. An answer is looked at after it
//! was made, so one of a node that stood still in between is withheld. Knows no sockets and waits for nothing.

mod long_running;

pub(super) use long_running::Occupying;

use super::{
    barrier::{Observation, ReplyBarrier},
    keyspace::{KeyspaceCommand, KeyspaceReply},
    operation::{Operation, Output},
    request::{KeyCommand, Rejection, WatchVersion},
    serve::Executor,
};
use crate::{
    memory::{Memory, Table, is_over},
    partitions::{Caller, Checkout, LockedPartition, LongScript, Moment},
    replication::{ChangeOrigin, EffectBuffer},
};
use arc_swap::Guard;
use bytes::BytesMut;
use predis_replica::{Decision, Reading, decide};
use predis_resp::{CommandId, CommandSpec};
use predis_shard::Lines;
use predis_types::{Epoch, PartitionId};
use smallvec::SmallVec;
use std::sync::Arc;

/// Over how many fields of collections a turn goes before others have theirs.
const TURN_FIELDS: usize = 1 << 14;

/// So many commands are best prefetched together: what is fetched has come when they are carried out, and nothing of it is
/// pushed out of the nearest cache meanwhile.
pub const PREFETCH_GROUP: usize = 16;

/// Some steps of one client.
pub struct Batch<'s> {
    executor: &'s Executor,
    table: Guard<Arc<Table>>,
    /// That of the table, or an older one.
    version: u64,
    caller: Caller,
    quorum: bool,
    now: Moment,
    lease_valid: bool,
    effects: EffectBuffer,
    barrier: ReplyBarrier,
    /// The script in the middle of which its step has paused.
    pub(super) paused: Option<Arc<LongScript>>,
    /// The shard on which its long command runs.
    checkout: Option<Box<Checkout>>,
}

impl Executor {
    /// Begins with steps of a client, at this moment of the node's monotonic clock, in microseconds.
    pub fn batch(&self, caller: Caller, now_us: u64) -> Batch<'_> {
        let version = self.memory.tenants.version();
        let table = self.memory.tenants.load();
        let mut ledger = EffectBuffer::new(false, false);
        ledger.writer = caller.tracking_id;
        Batch {
            executor: self,
            version,
            quorum: table.is_quorum(caller.tenant),
            table,
            caller,
            paused: None,
            checkout: None,
            now: self.partitions.moment(now_us),
            lease_valid: self.partitions.lease.is_valid_at(now_us),
            effects: ledger,
            barrier: ReplyBarrier::default(),
        }
    }
}

impl Batch<'_> {
    /// Whether its answers wait for replicas.
    pub fn is_quorum(&self) -> bool {
        self.quorum
    }

    /// The hash of a key.
    #[inline]
    pub fn hash(&self, key: &[u8]) -> u64 {
        self.executor.partitions.hash(key)
    }

    /// The hash of a command's first key.
    #[inline]
    pub fn hash_of(&self, spec: &CommandSpec, args: &[&[u8]]) -> u64 {
        self.executor.partitions.hash_of(spec, args)
    }

    /// Prefetches that by which [`Batch::prefetch_records`] finds the key with this hash.
    #[inline]
    pub fn prefetch_index(&self, partition: PartitionId, hash: u64) {
        if let Some(signposts) = self.executor.partitions.signposts(partition) {
            signposts.fetch(hash);
        }
    }

    /// Prefetches the records that commands on the keys with these hashes will read, a [`BATCH`] at most. Each partition is
    /// locked for a moment.
    #[inline]
    pub fn prefetch_records(&self, keys: impl Iterator<Item = (PartitionId, u64)>) {
        let record = |(partition, hash)| {
            let guarded = self.executor.partitions.get(partition)?.lock();
            guarded.replica.as_ref()?.shard.record_lines(self.caller.tenant, hash)
        };
        let records: SmallVec<[Lines; PREFETCH_GROUP]> = keys.filter_map(record).collect();
        records.iter().for_each(|lines| lines.fetch());
    }

    /// Carries out a command and adds its reply to `out`.
    ///
    /// # Errors
    /// See [`Rejection`].
    #[inline]
    pub fn execute(
        &mut self,
        asked: &KeyCommand<'_>,
        (bytes, long, gaps): Output<'_>,
    ) -> Result<(), Rejection> {
        if asked.may_use_replica
            && asked.request.command.id != CommandId::SortRo
            && let Some(read) = self.read_copy(asked, bytes)
        {
            return read;
        }
        let caller = Caller { tracked_reader: asked.tracked_reader, ..self.caller };
        let mut runs_long = false;
        let operation = |operation: &mut Operation<'_>| {
            runs_long = operation.shard.runs_long(caller.tenant, &asked.request);
            if runs_long {
                return Err(Rejection::WouldBlock);
            }
            operation
                .admits(&asked.request)
                .then(|| operation.execute(&caller, &asked.request, (bytes, long, gaps)))
                .ok_or(Rejection::OutOfMemory)
        };
        let done = self.run(asked.partition, asked.writes(), operation, || asked.size_bytes());
        if runs_long && caller.may_block { self.long_command(asked, (bytes, long, gaps)) } else { done }
    }

    /// Watches keys of a partition, as they are stored; what [`super::Transaction::watched`] takes.
    ///
    /// # Errors
    /// See [`Rejection`].
    pub fn watch(&mut self, partition: PartitionId, keys: &[&[u8]]) -> Result<WatchVersion, Rejection> {
        let operation = |operation: &mut Operation<'_>| {
            Ok(WatchVersion {
                epoch: operation.epoch,
                number: operation.shard.watch(&operation.cx, keys, operation.effects),
            })
        };
        self.run(partition, false, operation, || 0)
    }

    /// Does some work on all of the caller's keys in a partition.
    ///
    /// # Errors
    /// See [`Rejection`].
    pub fn execute_on_keyspace(
        &mut self,
        partition: PartitionId,
        work: &KeyspaceCommand,
    ) -> Result<KeyspaceReply, Rejection> {
        let (Caller { database, may_block, .. }, mut runs_long) = (self.caller, false);
        let operation = |operation: &mut Operation<'_>| {
            runs_long = work.runs_long(operation);
            if runs_long { Err(Rejection::WouldBlock) } else { work.on(operation, database) }
        };
        let mut done = self.run(partition, work.writes(), operation, || work.size_bytes());
        if runs_long && may_block {
            done = self.run_unlocked(
                partition,
                work.writes(),
                |operation| (work.on(operation, database), None),
                || work.size_bytes(),
            );
        }
        let (answer, discarded) = done?;
        drop(discarded);
        Ok(answer)
    }

    /// Carries out a step on a partition, if this node serves it. `size_bytes` says how much it brought.
    #[inline]
    pub(super) fn run<R>(
        &mut self,
        id: PartitionId,
        writes: bool,
        work: impl FnOnce(&mut Operation<'_>) -> Result<R, Rejection>,
        size_bytes: impl FnOnce() -> usize,
    ) -> Result<R, Rejection> {
        self.run_resumable(id, writes, |operation| (work(operation), None), size_bytes)
    }

    /// The same for a step that may pause in a script: then the partition is kept for the next call, which goes on with it.
    #[inline]
    pub(super) fn run_resumable<R>(
        &mut self,
        id: PartitionId,
        writes: bool,
        work: impl FnOnce(&mut Operation<'_>) -> (Result<R, Rejection>, Option<Arc<LongScript>>),
        size_bytes: impl FnOnce() -> usize,
    ) -> Result<R, Rejection> {
        let (executor, tenant, goes_on) = (self.executor, self.caller.tenant, self.is_suspended());
        let partition = executor.partitions.get(id).ok_or(Rejection::ClusterDown)?;
        let mut guarded = partition.lock();
        self.look_up_anew();
        let epoch = if goes_on { self.go_on(&mut guarded)? } else { self.begin(&guarded, writes)? };
        let rng = guarded.random();
        let (LockedPartition { replica: Some(copy), waiters, .. }, Some(pool)) =
            (&mut *guarded, self.table.pool(tenant))
        else {
            return Err(Rejection::TryAgain);
        };
        let (shard, cx) = copy.on(tenant, pool, self.now, rng);
        let mut operation =
            Operation { executor, partition: id, epoch, shard, cx, effects: &mut self.effects, waiters };
        let (done, paused) = work(&mut operation);
        if paused.is_some() {
            (guarded.script, self.paused) = (paused.clone(), paused);
            return done;
        }
        if !operation.waiters.is_empty() {
            operation.wake();
        }
        let has_changed = !self.effects.is_empty();
        if has_changed {
            let at_us = if goes_on { executor.partitions.clock.mono_us() } else { self.now.mono_us };
            executor.replication.deliver(
                id,
                copy,
                ChangeOrigin { tenant, is_quorum: self.quorum, at_us },
                &self.effects,
            );
        }
        let is_over = has_changed && is_over(pool);
        if done.is_ok() {
            let observed = copy.leading().filter(|_| self.quorum).map(|leading| leading.lead.last());
            self.barrier.add(observed.map(|observed| Observation {
                partition: id,
                epoch,
                observed,
                wrote: writes,
            }));
        }
        // A partition that is failing over discards what this operation wrote.
        let is_abandoned = goes_on && guarded.switchover.is_some();
        if goes_on {
            executor.memory.republish(&mut guarded);
        }
        drop(guarded);
        if goes_on {
            partition.released.notify_waiters();
        }
        if is_over {
            self.barrier.owed = executor.memory.begin_room(tenant, size_bytes(), self.now.mono_us);
        }
        if is_abandoned { Err(Rejection::Interrupted) } else { done }
    }

    /// Begins a step, if it may be carried out; in which epoch.
    #[inline(always)]
    fn begin(&mut self, guarded: &LockedPartition, writes: bool) -> Result<Epoch, Rejection> {
        let Executor { partitions, replication, .. } = self.executor;
        let decision = decide(&partitions.look_with(guarded, self.lease_valid), &guarded.owner);
        let (Decision::Serve { epoch }, Some(leading)) = (decision, guarded.primary()) else {
            let would_block = decision == Decision::Wait && guarded.busy.is_some() && !self.caller.may_block;
            return Err(if would_block { Rejection::WouldBlock } else { decision.into() });
        };
        if writes && self.quorum && !replication.has_enough(&leading.lead) {
            return Err(Rejection::NoReplicas);
        }
        self.effects.begin(leading.is_told(), replication.is_heard() || !guarded.waiters.is_empty());
        Ok(epoch)
    }

    /// Goes on with the step that paused, unless its copy was dropped meanwhile.
    #[cold]
    fn go_on(&mut self, guarded: &mut LockedPartition) -> Result<Epoch, Rejection> {
        let is_own =
            |own: Arc<LongScript>| guarded.script.take_if(|script| Arc::ptr_eq(script, &own)).is_some();
        let has_script = self.paused.take().is_none_or(is_own);
        let has_shard =
            self.checkout.take().is_none_or(|checkout| self.executor.memory.check_in(guarded, checkout));
        let leading = guarded.primary().filter(|_| has_script && has_shard);
        leading.map(|leading| leading.lead.epoch()).ok_or(Rejection::Interrupted)
    }

    /// Whether it is in the middle of an operation, and occupies a partition without holding its lock.
    #[inline]
    pub(super) fn is_suspended(&self) -> bool {
        self.paused.is_some() || self.checkout.is_some()
    }

    /// Takes up tenants as they are now, if they were changed.
    #[inline]
    fn look_up_anew(&mut self) {
        self.executor.memory.tenants.refresh(&mut self.version, &mut self.table);
    }

    /// Answers from a copy that is not served, which stays as it is; `None`: it is to be served as any other command.
    #[inline(never)]
    fn read_copy(&mut self, asked: &KeyCommand<'_>, out: &mut BytesMut) -> Option<Result<(), Rejection>> {
        let partitions = &self.executor.partitions;
        let mut guarded = partitions.get(asked.partition)?.lock();
        self.look_up_anew();
        let decision = decide(&partitions.look_with(&guarded, self.lease_valid), &guarded.owner);
        match self.executor.reading(&guarded, decision) {
            Reading::Copy => {}
            Reading::TooOld => return Some(Err(Rejection::Stale)),
            Reading::As(_) => return None,
        }
        let rng = guarded.random();
        let copy = guarded.replica.as_mut()?;
        let Some(pool) = Memory::pool_of(copy, &self.table, self.caller.tenant) else {
            return Some(Err(Rejection::TryAgain));
        };
        let (shard, cx) = copy.on(self.caller.tenant, pool, self.now, rng);
        let (Caller { database, protocol, .. }, request) = (self.caller, &asked.request);
        let reply = self
            .executor
            .in_database(database, request, |request| shard.read(&cx, request.command, request.args))?;
        request.command.shape(request.args.len(), reply, protocol).encode(protocol, out);
        Some(Ok(()))
    }

    /// Whether it is to be ended before the next step: what it wrote takes more than the tenant may have, or it took long.
    pub fn must_end(&self) -> bool {
        self.barrier.owed.is_some() || self.took_long()
    }

    /// Whether others on this thread should come before its client goes on.
    pub(super) fn took_long(&self) -> bool {
        self.effects.work > TURN_FIELDS || self.barrier.ran_long
    }

    /// Ends it: what its answers rest on.
    pub fn finish(&mut self) -> ReplyBarrier {
        std::mem::take(&mut self.barrier)
    }
}
