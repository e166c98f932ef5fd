//! Some steps of one client, carried out one after the other on the thread that asks for them.
//!
//! ```text
//! for each: lock its partition -> decide -> the step: replies are written where they go out from -> unlock
//! at the end: may they be given? -> under async while the lease holds, under quorum once what they saw is committed
//! ```
//! What is the same for all of them is looked up once: the time, the tenant's budget, the lease. The budget is looked up anew
//! when tenants were changed: what was changed before a partition was locked holds for it. An answer is looked at after it
//! was made, so one of a node that stood still in between is withheld. Knows no sockets and waits for nothing.

mod unlocked;

pub(super) use unlocked::Occupying;

use super::{
    asked::{Asked, Refused, Version},
    rests::{Basis, Rests},
    serve::Serving,
    step::{Output, Step},
    work::{Answer, Work},
};
use crate::shards::{
    memory::{Memory, Table, is_over},
    partitions::{Caller, Checkout, Guarded, LongScript, Moment},
    streams::{Ledger, Occasion},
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
pub const BATCH: usize = 16;

/// Some steps of one client.
pub struct Turn<'s> {
    serving: &'s Serving,
    table: Guard<Arc<Table>>,
    /// That of the table, or an older one.
    version: u64,
    caller: Caller,
    quorum: bool,
    now: Moment,
    lease_valid: bool,
    ledger: Ledger,
    rests: Rests,
    /// The script in the middle of which its step has paused.
    pub(super) paused: Option<Arc<LongScript>>,
    /// The shard on which its long command runs.
    checkout: Option<Box<Checkout>>,
}

impl Serving {
    /// Begins with steps of a client, at this moment of the node's monotonic clock, in microseconds.
    pub fn turn(&self, caller: Caller, now_us: u64) -> Turn<'_> {
        let version = self.memory.tenants.version();
        let table = self.memory.tenants.load();
        let mut ledger = Ledger::new(false, false);
        ledger.writer = caller.tracker;
        Turn {
            serving: self,
            version,
            quorum: table.is_quorum(caller.tenant),
            table,
            caller,
            paused: None,
            checkout: None,
            now: self.partitions.moment(now_us),
            lease_valid: self.partitions.lease.is_valid_at(now_us),
            ledger,
            rests: Rests::default(),
        }
    }
}

impl Turn<'_> {
    /// Whether its answers wait for replicas.
    pub fn is_quorum(&self) -> bool {
        self.quorum
    }

    /// The hash of a key.
    #[inline]
    pub fn hash(&self, key: &[u8]) -> u64 {
        self.serving.partitions.hash(key)
    }

    /// The hash of a command's first key.
    #[inline]
    pub fn hash_of(&self, spec: &CommandSpec, args: &[&[u8]]) -> u64 {
        self.serving.partitions.hash_of(spec, args)
    }

    /// Prefetches that by which [`Turn::fetch_records`] finds the key with this hash.
    #[inline]
    pub fn fetch_index(&self, partition: PartitionId, hash: u64) {
        if let Some(signposts) = self.serving.partitions.signposts(partition) {
            signposts.fetch(hash);
        }
    }

    /// Prefetches the records that commands on the keys with these hashes will read, a [`BATCH`] at most. Each partition is
    /// locked for a moment.
    #[inline]
    pub fn fetch_records(&self, keys: impl Iterator<Item = (PartitionId, u64)>) {
        let record = |(partition, hash)| {
            let guarded = self.serving.partitions.get(partition)?.lock();
            guarded.copy.as_ref()?.shard.record_lines(self.caller.tenant, hash)
        };
        let records: SmallVec<[Lines; BATCH]> = keys.filter_map(record).collect();
        records.iter().for_each(|lines| lines.fetch());
    }

    /// Carries out a command and adds its reply to `out`.
    ///
    /// # Errors
    /// See [`Refused`].
    #[inline]
    pub fn command(&mut self, asked: &Asked<'_>, (bytes, long, gaps): Output<'_>) -> Result<(), Refused> {
        if asked.from_copy
            && asked.request.command.id != CommandId::SortRo
            && let Some(read) = self.read_copy(asked, bytes)
        {
            return read;
        }
        let caller = Caller { reader: asked.reader, ..self.caller };
        let mut runs_long = false;
        let step = |step: &mut Step<'_>| {
            runs_long = step.shard.runs_long(caller.tenant, &asked.request);
            if runs_long {
                return Err(Refused::WouldBlock);
            }
            step.admits(&asked.request)
                .then(|| step.answer(&caller, &asked.request, (bytes, long, gaps)))
                .ok_or(Refused::NoRoom)
        };
        let done = self.serve(asked.partition, asked.writes(), step, || asked.size_bytes());
        if runs_long && caller.may_block { self.long_command(asked, (bytes, long, gaps)) } else { done }
    }

    /// Watches keys of a partition, as they are stored; what [`super::Transaction::watched`] takes.
    ///
    /// # Errors
    /// See [`Refused`].
    pub fn watch(&mut self, partition: PartitionId, keys: &[&[u8]]) -> Result<Version, Refused> {
        let step = |step: &mut Step<'_>| {
            Ok(Version { epoch: step.epoch, number: step.shard.watch(&step.cx, keys, step.ledger) })
        };
        self.serve(partition, false, step, || 0)
    }

    /// Does some work on all of the caller's keys in a partition.
    ///
    /// # Errors
    /// See [`Refused`].
    pub fn work(&mut self, partition: PartitionId, work: &Work) -> Result<Answer, Refused> {
        let (Caller { database, may_block, .. }, mut runs_long) = (self.caller, false);
        let step = |step: &mut Step<'_>| {
            runs_long = work.runs_long(step);
            if runs_long { Err(Refused::WouldBlock) } else { work.on(step, database) }
        };
        let mut done = self.serve(partition, work.writes(), step, || work.size_bytes());
        if runs_long && may_block {
            done = self.serve_unlocked(
                partition,
                work.writes(),
                |step| (work.on(step, database), None),
                || work.size_bytes(),
            );
        }
        let (answer, discarded) = done?;
        drop(discarded);
        Ok(answer)
    }

    /// Carries out a step on a partition, if this node serves it. `size_bytes` says how much it brought.
    #[inline]
    pub(super) fn serve<R>(
        &mut self,
        id: PartitionId,
        writes: bool,
        work: impl FnOnce(&mut Step<'_>) -> Result<R, Refused>,
        size_bytes: impl FnOnce() -> usize,
    ) -> Result<R, Refused> {
        self.serve_on(id, writes, |step| (work(step), None), size_bytes)
    }

    /// The same for a step that may pause in a script: then the partition is kept for the next call, which goes on with it.
    #[inline]
    pub(super) fn serve_on<R>(
        &mut self,
        id: PartitionId,
        writes: bool,
        work: impl FnOnce(&mut Step<'_>) -> (Result<R, Refused>, Option<Arc<LongScript>>),
        size_bytes: impl FnOnce() -> usize,
    ) -> Result<R, Refused> {
        let (serving, tenant, goes_on) = (self.serving, self.caller.tenant, self.is_suspended());
        let partition = serving.partitions.get(id).ok_or(Refused::ClusterDown)?;
        let mut guarded = partition.lock();
        self.look_up_anew();
        let epoch = if goes_on { self.go_on(&mut guarded)? } else { self.begin(&guarded, writes)? };
        let rng = guarded.random();
        let (Guarded { copy: Some(copy), waiters, .. }, Some(pool)) =
            (&mut *guarded, self.table.pool(tenant))
        else {
            return Err(Refused::TryAgain);
        };
        let (shard, cx) = copy.on(tenant, pool, self.now, rng);
        let mut step = Step { serving, partition: id, epoch, shard, cx, ledger: &mut self.ledger, waiters };
        let (done, paused) = work(&mut step);
        if paused.is_some() {
            (guarded.script, self.paused) = (paused.clone(), paused);
            return done;
        }
        if !step.waiters.is_empty() {
            step.wake();
        }
        let has_changed = !self.ledger.is_empty();
        if has_changed {
            let at_us = if goes_on { serving.partitions.clock.mono_us() } else { self.now.mono_us };
            serving.streams.deliver(
                id,
                copy,
                Occasion { tenant, is_quorum: self.quorum, at_us },
                &self.ledger,
            );
        }
        let is_over = has_changed && is_over(pool);
        if done.is_ok() {
            let observed = copy.leading().filter(|_| self.quorum).map(|leading| leading.lead.last());
            self.rests.add(observed.map(|observed| Basis { partition: id, epoch, observed, wrote: writes }));
        }
        // A partition that is failing over discards what this operation wrote.
        let is_abandoned = goes_on && guarded.hand_over.is_some();
        if goes_on {
            serving.memory.republish(&mut guarded);
        }
        drop(guarded);
        if goes_on {
            partition.released.notify_waiters();
        }
        if is_over {
            self.rests.owed = serving.memory.begin_room(tenant, size_bytes(), self.now.mono_us);
        }
        if is_abandoned { Err(Refused::Interrupted) } else { done }
    }

    /// Begins a step, if it may be carried out; in which epoch.
    #[inline(always)]
    fn begin(&mut self, guarded: &Guarded, writes: bool) -> Result<Epoch, Refused> {
        let Serving { partitions, streams, .. } = self.serving;
        let decision = decide(&partitions.look_with(guarded, self.lease_valid), &guarded.owner);
        let (Decision::Serve { epoch }, Some(leading)) = (decision, guarded.leading()) else {
            let would_block = decision == Decision::Wait && guarded.busy.is_some() && !self.caller.may_block;
            return Err(if would_block { Refused::WouldBlock } else { decision.into() });
        };
        if writes && self.quorum && !streams.has_enough(&leading.lead) {
            return Err(Refused::NoReplicas);
        }
        self.ledger.begin(leading.is_told(), streams.is_heard() || !guarded.waiters.is_empty());
        Ok(epoch)
    }

    /// Goes on with the step that paused, unless its copy was dropped meanwhile.
    #[cold]
    fn go_on(&mut self, guarded: &mut Guarded) -> Result<Epoch, Refused> {
        let is_own =
            |own: Arc<LongScript>| guarded.script.take_if(|script| Arc::ptr_eq(script, &own)).is_some();
        let has_script = self.paused.take().is_none_or(is_own);
        let has_shard =
            self.checkout.take().is_none_or(|checkout| self.serving.memory.check_in(guarded, checkout));
        let leading = guarded.leading().filter(|_| has_script && has_shard);
        leading.map(|leading| leading.lead.epoch()).ok_or(Refused::Interrupted)
    }

    /// Whether it is in the middle of an operation, and occupies a partition without holding its lock.
    #[inline]
    pub(super) fn is_suspended(&self) -> bool {
        self.paused.is_some() || self.checkout.is_some()
    }

    /// Takes up tenants as they are now, if they were changed.
    #[inline]
    fn look_up_anew(&mut self) {
        self.serving.memory.tenants.refresh(&mut self.version, &mut self.table);
    }

    /// Answers from a copy that is not served, which stays as it is; `None`: it is to be served as any other command.
    #[inline(never)]
    fn read_copy(&mut self, asked: &Asked<'_>, out: &mut BytesMut) -> Option<Result<(), Refused>> {
        let partitions = &self.serving.partitions;
        let mut guarded = partitions.get(asked.partition)?.lock();
        self.look_up_anew();
        let decision = decide(&partitions.look_with(&guarded, self.lease_valid), &guarded.owner);
        match self.serving.reading(&guarded, decision) {
            Reading::Copy => {}
            Reading::TooOld => return Some(Err(Refused::TooOld)),
            Reading::As(_) => return None,
        }
        let rng = guarded.random();
        let copy = guarded.copy.as_mut()?;
        let Some(pool) = Memory::pool_of(copy, &self.table, self.caller.tenant) else {
            return Some(Err(Refused::TryAgain));
        };
        let (shard, cx) = copy.on(self.caller.tenant, pool, self.now, rng);
        let (Caller { database, protocol, .. }, request) = (self.caller, &asked.request);
        let reply = self
            .serving
            .in_database(database, request, |request| shard.read(&cx, request.command, request.args))?;
        request.command.shape(request.args.len(), reply, protocol).encode(protocol, out);
        Some(Ok(()))
    }

    /// Whether it is to be ended before the next step: what it wrote takes more than the tenant may have, or it took long.
    pub fn is_over(&self) -> bool {
        self.rests.owed.is_some() || self.took_long()
    }

    /// Whether others on this thread should come before its client goes on.
    pub(super) fn took_long(&self) -> bool {
        self.ledger.work > TURN_FIELDS || self.rests.ran_long
    }

    /// Ends it: what its answers rest on.
    pub fn end(&mut self) -> Rests {
        std::mem::take(&mut self.rests)
    }
}
