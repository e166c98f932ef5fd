//! Some steps of one client, carried out one after the other on the thread that asks for them.
//!
//! ```text
//! for each: lock its partition -> decide -> the step: replies are written where they go out from -> unlock
//! at the end: may they be given? -> under async while the lease holds, under quorum once what they saw is committed
//! ```
//! What is the same for all of them is looked up once: the time, the tenant's budget, the lease. The budget is looked up anew
//! when tenants were changed: what was changed before a partition was locked holds for it. An answer is looked at after it
//! was made, so one of a node that stood still in between is withheld. Knows no sockets and waits for nothing.

use super::{
    asked::{Asked, NO_ROOM, Refused, Transaction, Version},
    gaps::Gaps,
    rests::{Basis, Rests},
    serve::Serving,
    work::{Answer, Work},
};
use crate::shards::{
    memory::{Memory, Table, is_over},
    partitions::Moment,
    streams::{Ledger, Occasion},
};
use arc_swap::Guard;
use bytes::{Bytes, BytesMut};
use predis_replica::{Decision, Reading, decide};
use predis_resp::{CommandSpec, Flag, Protocol, Reply, encode_array_len};
use predis_shard::{Context, Kind, Lines, Long, Out, Shard};
use predis_types::{
    Epoch, PartitionId, TenantId,
    limits::MAX_BULK_BYTES,
    planted::{self, Bug},
};
use std::sync::{Arc, atomic::Ordering::Relaxed};

/// How much the replies of a transaction may come to before the next command is refused: all of them are made at once.
const REPLY_BYTES: usize = 256 << 20;

/// What a command gets in a transaction that has written or read as much as it may.
const TOO_MUCH: &str = "ERR a transaction may write at most 512 MiB, and read 256 MiB";

/// Over how many fields of collections a turn goes before others have theirs, and a transaction before its next command is refused.
const TURN_FIELDS: usize = 1 << 14;
const TRANSACTION_FIELDS: usize = 1 << 19;
const TOO_LONG: &str = "ERR a transaction may go over at most 524288 elements of collections";

/// How far beyond the budget, and a quarter of it, a transaction may get.
const OVERSHOOT_BYTES: u64 = 1 << 20;

/// Where replies go: their bytes, the long strings between those, and what [`Serving::fill`] is still to put in.
type Output<'o> = (&'o mut BytesMut, &'o mut Vec<Long>, &'o mut Gaps);

/// Some steps of one client.
pub struct Turn<'s> {
    serving: &'s Serving,
    table: Guard<Arc<Table>>,
    /// That of the table, or an older one.
    version: u64,
    tenant: TenantId,
    quorum: bool,
    protocol: Protocol,
    now: Moment,
    lease_valid: bool,
    ledger: Ledger,
    rests: Rests,
}

impl Serving {
    /// Begins with steps of a client of this tenant, at this moment of the node's monotonic clock, in microseconds.
    pub fn turn(&self, tenant: TenantId, protocol: Protocol, now_us: u64) -> Turn<'_> {
        let version = self.memory.tenants.version();
        let table = self.memory.tenants.load();
        Turn {
            serving: self,
            version,
            quorum: table.is_quorum(tenant),
            table,
            tenant,
            protocol,
            now: self.partitions.moment(now_us),
            lease_valid: self.partitions.lease.is_valid_at(now_us),
            ledger: Ledger::new(false, false),
            rests: Rests::default(),
        }
    }
}

impl Turn<'_> {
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

    /// Prefetches that by which [`Turn::record`] finds the key with this hash.
    #[inline]
    pub fn fetch_index(&self, partition: PartitionId, hash: u64) {
        if let Some(signposts) = self.serving.partitions.signposts(partition) {
            signposts.fetch(hash);
        }
    }

    /// Where the record lies that a command on the key with this hash will read, to be fetched while others are carried out.
    /// The partition is locked for a moment.
    pub fn record(&self, partition: PartitionId, hash: u64) -> Option<Lines> {
        let guarded = self.serving.partitions.get(partition)?.lock();
        guarded.copy.as_ref()?.shard.record_lines(self.tenant, hash)
    }

    /// Carries out a command and adds its reply to `out`.
    ///
    /// # Errors
    /// See [`Refused`].
    pub fn command(&mut self, asked: &Asked<'_>, (bytes, long, gaps): Output<'_>) -> Result<(), Refused> {
        if asked.from_copy
            && let Some(read) = self.read_copy(asked, bytes)
        {
            return read;
        }
        let (serving, protocol, writes) = (self.serving, self.protocol, asked.writes());
        let step = |shard: &mut Shard, cx: &Context<'_>, _, ledger: &mut Ledger| {
            if writes && !shard.admits(cx, &asked.request, ledger) {
                return Err(Refused::NoRoom);
            }
            serving.carry_out(shard, cx, asked, ledger, protocol, (bytes, long, gaps));
            Ok(())
        };
        self.serve(asked.partition, writes, step, || asked.size_bytes())
    }

    /// Carries out commands as one: nobody sees some of them done and others not. Adds the array of their replies to `out`, or
    /// nil, and nothing is done, if a watched key has changed. Returns where each of the replies begins.
    ///
    /// # Errors
    /// See [`Refused`]: none of them was carried out.
    pub fn transaction(
        &mut self,
        transaction: &Transaction<'_>,
        (bytes, long, gaps): Output<'_>,
    ) -> Result<Vec<usize>, Refused> {
        let &Transaction { partition, watched, calls, said } = transaction;
        let (serving, protocol) = (self.serving, self.protocol);
        let step = |shard: &mut Shard, cx: &Context<'_>, epoch, ledger: &mut Ledger| {
            let mut is_unchanged = |(key, version): &(Bytes, Version)| {
                let is_unchanged =
                    version.epoch == epoch && shard.is_unchanged(cx, key, version.number, ledger);
                is_unchanged || planted::active(Bug::WatchIgnored)
            };
            if !watched.iter().all(&mut is_unchanged) {
                Reply::NullArray.encode(protocol, bytes);
                return Ok(Vec::new());
            }
            if !calls.iter().all(|asked| !asked.writes() || shard.admits(cx, &asked.request, ledger)) {
                return Err(Refused::NoRoom);
            }
            encode_array_len(calls.len() + said.len(), bytes);
            let (begun, budget) = (bytes.len(), cx.pool.budget());
            // Room is made for all of it afterwards.
            let most = budget.saturating_add(budget / 4 + OVERSHOOT_BYTES);
            let mut starts = Vec::with_capacity(calls.len());
            let mut said = said.iter().peekable();
            for (index, asked) in calls.iter().enumerate() {
                while let Some((_, reply)) = said.next_if(|(at, _)| *at == index) {
                    bytes.extend_from_slice(reply);
                }
                starts.push(bytes.len());
                // What it writes is one message to a replica.
                let is_much = asked.writes() && ledger.size_bytes() > MAX_BULK_BYTES;
                if is_much || bytes.len() - begun > REPLY_BYTES {
                    Reply::error(TOO_MUCH).encode(protocol, bytes);
                    continue;
                }
                if ledger.work > TRANSACTION_FIELDS {
                    Reply::error(TOO_LONG).encode(protocol, bytes);
                    continue;
                }
                if asked.writes() && cx.pool.used() > most {
                    Reply::error(NO_ROOM).encode(protocol, bytes);
                    continue;
                }
                let cx = Context { rng: cx.rng.wrapping_add(index as u64), ..*cx };
                serving.carry_out(shard, &cx, asked, ledger, protocol, (bytes, long, gaps));
            }
            said.for_each(|(_, reply)| bytes.extend_from_slice(reply));
            Ok(starts)
        };
        let writes = calls.iter().any(Asked::writes);
        self.serve(partition, writes, step, || calls.iter().map(Asked::size_bytes).sum())
    }

    /// Watches keys of a partition; what [`Transaction::watched`] takes.
    ///
    /// # Errors
    /// See [`Refused`].
    pub fn watch(&mut self, partition: PartitionId, keys: &[&[u8]]) -> Result<Version, Refused> {
        let step = |shard: &mut Shard, cx: &Context<'_>, epoch, ledger: &mut Ledger| {
            Ok(Version { epoch, number: shard.watch(cx, keys, ledger) })
        };
        self.serve(partition, false, step, || 0)
    }

    /// Does some work on all of the tenant's keys in a partition.
    ///
    /// # Errors
    /// See [`Refused`].
    pub fn work(&mut self, partition: PartitionId, work: &Work) -> Result<Answer, Refused> {
        let step = |shard: &mut Shard, cx: &Context<'_>, _, ledger: &mut Ledger| work.on(shard, cx, ledger);
        let (answer, discarded) = self.serve(partition, work.writes(), step, || work.size_bytes())?;
        drop(discarded);
        Ok(answer)
    }

    /// Carries out a step on a partition, if this node serves it. All that it does is one change. `size_bytes` says how much it
    /// brought.
    #[inline]
    fn serve<R>(
        &mut self,
        id: PartitionId,
        writes: bool,
        step: impl FnOnce(&mut Shard, &Context<'_>, Epoch, &mut Ledger) -> Result<R, Refused>,
        size_bytes: impl FnOnce() -> usize,
    ) -> Result<R, Refused> {
        let Serving { partitions, streams, memory, .. } = self.serving;
        let partition = partitions.get(id).ok_or(Refused::ClusterDown)?;
        let mut guarded = partition.lock();
        self.look_up_anew();
        let epoch = match decide(&partitions.look_with(&guarded, self.lease_valid), &guarded.owner) {
            Decision::Serve { epoch } => epoch,
            decision => return Err(decision.into()),
        };
        let rng = guarded.random();
        let (Some(copy), Some(pool)) = (&mut guarded.copy, self.table.pool(self.tenant)) else {
            return Err(Refused::TryAgain);
        };
        let Some(leading) = copy.leading() else { return Err(Refused::TryAgain) };
        if writes && self.quorum && !streams.has_enough(&leading.lead) {
            return Err(Refused::NoReplicas);
        }
        self.ledger.begin(leading.is_told(), streams.is_heard());
        let (shard, cx) = copy.on(self.tenant, pool, self.now, rng);
        let done = step(shard, &cx, epoch, &mut self.ledger);
        let occasion = Occasion { tenant: self.tenant, is_quorum: self.quorum, at_us: self.now.mono_us };
        streams.deliver(id, copy, occasion, &self.ledger);
        let is_over = !self.ledger.is_empty() && is_over(pool);
        if done.is_ok() {
            let observed = copy.leading().filter(|_| self.quorum).map(|leading| leading.lead.last());
            self.rests.add(observed.map(|observed| Basis { partition: id, epoch, observed, wrote: writes }));
        }
        drop(guarded);
        if is_over {
            self.rests.owed = memory.begin_room(self.tenant, size_bytes());
        }
        done
    }

    /// Takes up tenants as they are now, if they were changed.
    #[inline]
    fn look_up_anew(&mut self) {
        let tenants = &self.serving.memory.tenants;
        let version = tenants.version();
        if self.version != version {
            (self.version, self.table) = (version, tenants.load());
        }
    }

    /// Answers from a copy that is not served, which stays as it is; `None`: it is to be served as any other command.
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
        let reply = guarded.copy.as_mut().and_then(|copy| {
            let pool = Memory::pool_of(copy, &self.table, self.tenant)?;
            let (shard, cx) = copy.on(self.tenant, pool, self.now, rng);
            shard.read(&cx, asked.request.command, asked.request.args)
        });
        let reply = reply.map(|reply| asked.request.command.shape(reply, self.protocol));
        Some(reply.map(|reply| reply.encode(self.protocol, out)).ok_or(Refused::TryAgain))
    }

    /// Whether it is to be ended before the next step: what it wrote takes more than the tenant may have, or it took long.
    pub fn is_over(&self) -> bool {
        self.rests.owed.is_some() || self.took_long()
    }

    /// Whether others on this thread should come before its client goes on.
    pub(super) fn took_long(&self) -> bool {
        self.ledger.work > TURN_FIELDS
    }

    /// Ends it: what its answers rest on.
    pub fn end(self) -> Rests {
        self.rests
    }
}

impl Serving {
    /// Carries out a command on a shard, and has it noted who keeps copies of what it read.
    #[inline]
    fn carry_out(
        &self,
        shard: &mut Shard,
        cx: &Context<'_>,
        asked: &Asked<'_>,
        ledger: &mut Ledger,
        protocol: Protocol,
        (bytes, long, gaps): Output<'_>,
    ) {
        let request = &asked.request;
        if let Some(Err(rule)) =
            Kind::written_by(request.command).map(|kind| kind.ensure_known(self.level.load(Relaxed)))
        {
            return Reply::error(format!("ERR {rule}")).encode(protocol, bytes);
        }
        let start = bytes.len();
        shard.answer(cx, request, ledger, Out { protocol, bytes, long, gaps: &mut gaps.left });
        if !gaps.is_empty()
            && let Some(device) = self.partitions.device()
        {
            gaps.fetch(device, start, (bytes, long));
        }
        if let (Some(client), Some(sink), true) =
            (asked.reader, self.streams.sink(), request.command.flags.contains(Flag::Readonly))
        {
            let keys = request.command.keys_of(request.args).filter_map(|index| request.args.get(index));
            keys.for_each(|key| sink.read(asked.partition, cx.tenant, key, client));
        }
    }
}
