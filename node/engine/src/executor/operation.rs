//! What is done while a partition is locked: commands in a caller's database, with what others have to hear of them.

use super::{device_reads::DeviceReads, serve::Executor};
use crate::{
    partitions::{Caller, Waiters},
    replication::EffectBuffer,
};
use bytes::{Bytes, BytesMut};
use predis_resp::{CommandId, Flag, Group, Reply};
use predis_shard::{Context, Event, Kind, Long, Out, Request, Shard, ensure_patterns_in_slot, events};
use predis_types::{Database, Epoch, PartitionId};
use std::{borrow::Cow, collections::BTreeSet, sync::atomic::Ordering::Relaxed};

/// Where replies go: their bytes, the long strings between those, and what [`NodeState::complete_device_reads`] is still to put in.
pub(super) type Output<'o> = (&'o mut BytesMut, &'o mut Vec<Long>, &'o mut DeviceReads);

/// A locked partition that this node serves. All that is done to it is one change.
pub(super) struct Operation<'a> {
    pub(super) executor: &'a Executor,
    pub(super) partition: PartitionId,
    pub(super) epoch: Epoch,
    pub(super) shard: &'a mut Shard,
    pub(super) cx: Context<'a>,
    pub(super) effects: &'a mut EffectBuffer,
    pub(super) waiters: &'a mut Waiters,
}

pub(super) fn borrowed(args: &[Bytes]) -> smallvec::SmallVec<[&[u8]; 8]> {
    args.iter().map(|arg| &arg[..]).collect()
}

impl Executor {
    /// Has something done with a request whose keys are as a database stores them.
    pub(super) fn in_database<R>(
        &self,
        database: Database,
        request: &Request<'_>,
        work: impl FnOnce(&Request<'_>) -> R,
    ) -> R {
        if database == Database::FIRST {
            return work(request);
        }
        let keys: Vec<Cow<'_, [u8]>> = request.keys().map(|key| database.stored(key)).collect();
        let mut args = request.args.to_vec();
        request.command.keys_of(request.args).zip(&keys).for_each(|(at, key)| args[at] = key);
        work(&Request { args: &args, hash: self.partitions.hash_of(request.command, &args), ..*request })
    }
}

impl Operation<'_> {
    /// Whether there is room for what a command adds.
    #[inline]
    pub(super) fn admits(&mut self, request: &Request<'_>) -> bool {
        !request.command.flags.contains(Flag::Write) || self.shard.admits(&self.cx, request, self.effects)
    }

    /// Carries out a command and writes its reply.
    #[inline(always)]
    pub(super) fn execute(
        &mut self,
        caller: &Caller,
        request: &Request<'_>,
        (bytes, long, gaps): Output<'_>,
    ) {
        let (start, protocol) = (bytes.len(), caller.protocol);
        let mut out = Out { protocol, bytes, long, gaps: &mut gaps.left };
        let is_plain = caller.database == Database::FIRST
            && caller.tracked_reader.is_none()
            && !caller.no_touch
            && self.effects.recorded.is_none()
            && !request.command.flags.contains(Flag::Movablekeys)
            && self.executor.metadata_version.load(Relaxed) >= Kind::LEVEL;
        if is_plain {
            self.shard.answer(&self.cx, request, self.effects, &mut out);
        } else if let Err(error) = self.checked(caller, request, |operation, request| {
            match caller
                .no_touch
                .then(|| operation.shard.look(&operation.cx, request, operation.effects))
                .flatten()
            {
                Some(reply) => out.say(&request.command.shape(request.args.len(), reply, protocol)),
                None => operation.shard.answer(&operation.cx, request, operation.effects, &mut out),
            }
        }) {
            error.encode(protocol, bytes);
        }
        if gaps.has_new()
            && let Some(device) = self.executor.partitions.device()
        {
            gaps.fetch(device, start, (bytes, long));
        }
    }

    /// Carries out a command; its reply, as RESP3 has it.
    pub(super) fn execute_to_value(&mut self, caller: &Caller, request: &Request<'_>) -> Reply {
        self.checked(caller, request, |operation, request| {
            operation.shard.reply(&operation.cx, request, operation.effects)
        })
        .unwrap_or_else(|error| error)
    }

    /// Has a command carried out in its database, if it may be, and tells the sink what it read and did.
    #[inline(never)]
    fn checked<R>(
        &mut self,
        caller: &Caller,
        request: &Request<'_>,
        carry_out: impl FnOnce(&mut Self, &Request<'_>) -> R,
    ) -> Result<R, Reply> {
        let (executor, tenant, command) = (self.executor, caller.tenant, request.command);
        let is_confined = matches!(command.id, CommandId::Sort | CommandId::SortRo) && !caller.is_colocated;
        let allowed = if is_confined { ensure_patterns_in_slot(request) } else { Ok(()) };
        allowed
            .and(Kind::ensure_writable(request, executor.metadata_version.load(Relaxed)))
            .map_err(|rule| Reply::error(format!("ERR {rule}")))?;
        Ok(executor.in_database(caller.database, request, |request| {
            let Some(sink) = executor.replication.sink() else { return carry_out(self, request) };
            let reads = command.flags.contains(Flag::Readonly);
            if let Some(reader) = caller.tracked_reader.filter(|_| reads) {
                request.keys().for_each(|key| sink.read(self.partition, tenant, key, reader));
            }
            if self.effects.recorded.is_none() || !sink.is_notified(tenant) {
                return carry_out(self, request);
            }
            let mut absent: Vec<&[u8]> = request.keys().filter(|key| !self.shard.has(tenant, key)).collect();
            let lacked = self.shard.lacking_consumer(tenant, request);
            let done = carry_out(self, request);
            let lacking: BTreeSet<&[u8]> = self.shard.lacking_consumer(tenant, request).into_iter().collect();
            let joined = lacked.into_iter().filter(|key| !lacking.contains(key));
            absent.retain(|key| reads || self.shard.has(tenant, key));
            let (class, name) = if reads { (b'm', "keymiss") } else { (b'n', "new") };
            let effects = self.effects.recorded_from(self.effects.notified);
            let all: Vec<Event<'_>> = absent
                .into_iter()
                .map(|key| Event { class, name, key })
                .chain(joined.map(|key| Event { class: b't', name: "xgroup-createconsumer", key }))
                .chain(events(Some(request), effects))
                .collect();
            sink.events(tenant, &all);
            self.effects.notified += effects.len();
            done
        }))
    }

    /// Serves those who wait for keys that the step has changed, and those who wait for what that changes in turn.
    #[inline(never)]
    pub(super) fn wake(&mut self) {
        let (tenant, mut seen) = (self.cx.tenant, 0);
        while let changed @ [_, ..] = self.effects.recorded_from(seen) {
            seen += changed.len();
            let keys: Option<Vec<Bytes>> = changed.iter().map(|effect| effect.key().cloned()).collect();
            let mut keys = keys.unwrap_or_else(|| self.waiters.keys(tenant));
            keys.dedup();
            keys.iter().for_each(|key| self.wake_for(key));
        }
    }

    fn wake_for(&mut self, key: &Bytes) {
        let mut after = 0;
        while let Some((id, waiter)) = self.waiters.next(self.cx.tenant, key, after) {
            after = id;
            if waiter.answer.is_closed() || !self.shard.wakes(self.cx.tenant, key, waiter.spec) {
                continue;
            }
            let (caller, spec, args) =
                (Caller { database: Database::FIRST, ..waiter.caller }, waiter.spec, waiter.args.clone());
            let args = borrowed(&args);
            let request = self.shard.request(spec, &args);
            // A dropped waiter tries again by itself, without the lock. Pops are served here, because their order is a promise.
            if spec.group == Group::Stream && self.shard.runs_long(self.cx.tenant, &request) {
                self.waiters.remove(id);
                continue;
            }
            let reply = self.execute_to_value(&caller, &request);
            if reply != Reply::Null
                && let Some(waiter) = self.waiters.remove(id)
            {
                // A client that has left this very moment loses it, as one does that leaves a moment later.
                let _ = waiter.answer.send(reply);
            }
        }
    }
}
