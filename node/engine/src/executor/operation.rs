//! An operation: everything that one client does to a partition while it holds the lock. Replicas receive it as one atomic change.
//!
//! Besides the command itself, that includes database prefixes, client tracking, keyspace notifications and blocked clients.

use super::{Executor, Rejection, ReplyBuffer, request::borrowed};
use crate::{
    partitions::{Caller, LockLease, LockScope, LockTable, WaitQueue, Waiters},
    replication::EffectBuffer,
};
use bytes::Bytes;
use predis_resp::{CommandId, Flag, Group, Reply};
use predis_shard::{
    Context, Event, Kind, LONG_WORK, Request, Shard, destination, ensure_patterns_in_slot, events,
};
use predis_types::{Database, Epoch, PartitionId};
use std::{
    borrow::Cow,
    collections::BTreeSet,
    sync::{Arc, atomic::Ordering::Relaxed},
};

/// Exclusive access to a partition that this node serves, for the duration of one atomic change.
pub(super) struct Operation<'a> {
    pub(super) executor: &'a Executor,
    pub(super) partition: PartitionId,
    pub(super) epoch: Epoch,
    pub(super) shard: &'a mut Shard,
    pub(super) cx: Context<'a>,
    pub(super) effects: &'a mut EffectBuffer,
    pub(super) waiters: &'a mut Waiters,
    /// The locks that the waiters have to respect.
    pub(super) locks: &'a LockTable,
}

impl Executor {
    /// Calls `body` with the request rewritten for a database. Keys in databases other than 0 are stored with a prefix.
    pub(super) fn in_database<R>(
        &self,
        database: Database,
        request: &Request<'_>,
        body: impl FnOnce(&Request<'_>) -> R,
    ) -> R {
        if database == Database::FIRST {
            return body(request);
        }
        let keys: Vec<Cow<'_, [u8]>> = request.keys().map(|key| database.stored(key)).collect();
        let mut args = request.args.to_vec();
        request.command.keys_of(request.args).zip(&keys).for_each(|(at, key)| args[at] = key);
        body(&Request { args: &args, hash: self.partitions.hash_of(request.command, &args), ..*request })
    }
}

impl Operation<'_> {
    /// Returns true if a command is expected to visit [`LONG_WORK`] elements or more in a database.
    #[inline]
    pub(super) fn runs_long(&self, database: Database, request: &Request<'_>) -> bool {
        let is_plain = matches!(request.command.id, CommandId::Get | CommandId::Set);
        !is_plain && self.estimate(database, request) >= LONG_WORK
    }

    /// Returns about how many elements a command will visit in a database.
    pub(super) fn estimate(&self, database: Database, request: &Request<'_>) -> usize {
        self.executor.in_database(database, request, |request| {
            self.shard.estimate(self.cx.tenant, request, self.effects)
        })
    }

    /// Returns true if the tenant's memory budget allows the command. Reads are always allowed.
    #[inline]
    pub(super) fn admits(&mut self, request: &Request<'_>) -> bool {
        !request.command.flags.contains(Flag::Write) || self.shard.admits(&self.cx, request, self.effects)
    }

    /// Executes a command and appends its reply, unless the tenant's memory budget does not allow it.
    #[inline(always)]
    pub(super) fn admit_and_execute(
        &mut self,
        caller: &Caller,
        request: &Request<'_>,
        replies: &mut ReplyBuffer,
    ) -> Result<(), Rejection> {
        if !self.admits(request) {
            return Err(Rejection::OutOfMemory);
        }
        self.execute(caller, request, replies);
        Ok(())
    }

    /// Executes a command and appends its reply, without checking the memory budget.
    #[inline(always)]
    pub(super) fn execute(&mut self, caller: &Caller, request: &Request<'_>, replies: &mut ReplyBuffer) {
        let start = replies.bytes.len();
        let protocol = caller.protocol;
        let mut out = replies.writer(protocol);
        // Most commands need none of the features in `with_hooks`, and go straight to the shard.
        let needs_no_hooks = caller.database == Database::FIRST
            && caller.tracked_reader.is_none()
            && !caller.no_touch
            && self.effects.recorded.is_none()
            && !request.command.flags.contains(Flag::Movablekeys)
            && Kind::is_always_writable(request.command, self.executor.metadata_version.load(Relaxed));
        if needs_no_hooks {
            self.shard.execute_into(&self.cx, request, self.effects, &mut out);
        } else if let Err(error) = self.with_hooks(caller, request, |operation, request| {
            let Operation { shard, cx, effects, .. } = operation;
            match caller.no_touch.then(|| shard.read_without_touching(cx, request, *effects)).flatten() {
                Some(reply) => out.write_reply(&request.command.shape_for(request.args, reply, protocol)),
                None => shard.execute_into(cx, request, *effects, &mut out),
            }
        }) {
            error.encode(protocol, &mut replies.bytes);
        }
        if replies.has_unqueued_reads()
            && let Some(device) = self.executor.partitions.device()
        {
            replies.queue_device_reads(device, start);
        }
    }

    /// Executes a command and returns its reply as a value, in its RESP3 shape.
    pub(super) fn execute_to_value(&mut self, caller: &Caller, request: &Request<'_>) -> Reply {
        let execute = |operation: &mut Self, request: &Request<'_>| {
            operation.shard.execute_request(&operation.cx, request, operation.effects)
        };
        self.with_hooks(caller, request, execute).unwrap_or_else(|error| error)
    }

    /// Calls `execute` with the request rewritten for the caller's database, registers the keys for client tracking, and emits
    /// keyspace notifications. Returns an error reply, without calling `execute`, if the cluster cannot allow the command.
    #[inline(never)]
    pub(super) fn with_hooks<R>(
        &mut self,
        caller: &Caller,
        request: &Request<'_>,
        execute: impl FnOnce(&mut Self, &Request<'_>) -> R,
    ) -> Result<R, Reply> {
        let executor = self.executor;
        let tenant = caller.tenant;
        let command = request.command;

        // The BY and GET patterns of SORT could name keys in other partitions.
        let has_patterns = matches!(command.id, CommandId::Sort | CommandId::SortRo) && !caller.is_colocated;
        let patterns = if has_patterns { ensure_patterns_in_slot(command.id, request.args) } else { Ok(()) };
        patterns
            .and(Kind::ensure_writable(request, executor.metadata_version.load(Relaxed)))
            .map_err(|reason| Reply::error(format!("ERR {reason}")))?;

        Ok(executor.in_database(caller.database, request, |request| {
            let Some(sink) = executor.replication.sink() else { return execute(self, request) };
            let is_read = command.flags.contains(Flag::Readonly);
            if let Some(reader) = caller.tracked_reader.filter(|_| is_read) {
                request.keys().for_each(|key| sink.key_read(self.partition, tenant, key, reader));
            }
            if self.effects.recorded.is_none() || !sink.wants_notifications(tenant) {
                return execute(self, request);
            }

            // Expired hash fields are removed before the command, so that their removal is not reported as its work.
            self.shard.expire_fields_for(&self.cx, request, self.effects);
            if !self.effects.recorded_from(self.effects.notified).is_empty() {
                self.effects.notify(sink, tenant, |expired| events(None, expired));
            }

            // The events `keymiss`, `new` and `xgroup-createconsumer` do not follow from the effects. They are found by
            // comparing the keys before and after the command.
            let mut absent: Vec<&[u8]> =
                request.keys().filter(|key| !self.shard.contains_key(tenant, key)).collect();
            let without_consumer_before = self.shard.lacking_consumer(tenant, request);
            let result = execute(self, request);
            let without_consumer: BTreeSet<&[u8]> =
                self.shard.lacking_consumer(tenant, request).into_iter().collect();
            let with_new_consumer =
                without_consumer_before.into_iter().filter(|key| !without_consumer.contains(key));
            let mut created = BTreeSet::new();
            absent.retain(|key| is_read || self.shard.contains_key(tenant, key) && created.insert(*key));
            let (class, name) = if is_read { (b'm', "keymiss") } else { (b'n', "new") };

            let on_behalf_of = self.effects.on_behalf_of;
            self.effects.notify(sink, tenant, |effects| {
                // A destination is new even if it replaces a key, and one in another database is not among the arguments.
                let replaced = destination(request, effects).filter(|key| !absent.contains(key));
                let mut notifications: Vec<Event<'_>> = absent
                    .into_iter()
                    .chain(replaced)
                    .map(|key| Event { class, name, key })
                    .chain(with_new_consumer.map(|key| Event {
                        class: b't',
                        name: "xgroup-createconsumer",
                        key,
                    }))
                    .chain(events(Some(request), effects))
                    .collect();
                if let Some(command) = on_behalf_of {
                    notifications.iter_mut().for_each(|event| event.attribute_to(command));
                }
                notifications
            });
            result
        }))
    }

    /// Makes a tentative operation final, and sends the messages that it has held back.
    #[inline]
    pub(super) fn commit(&mut self) {
        if let Some(tentative) = self.effects.tentative.take() {
            self.executor.send_outbox(self.cx.tenant, &tentative.outbox);
        }
    }

    /// Serves the clients that are blocked on keys which this operation has changed. Serving one can change further keys, as
    /// BLMOVE does, so this repeats until there are no new effects. `own` identifies the locks that are being released.
    #[inline(never)]
    pub(super) fn wake_blocked_clients(&mut self, own: Option<&Arc<LockLease>>) {
        let mut seen = 0;
        while let changed @ [_, ..] = self.effects.recorded_from(seen) {
            seen += changed.len();
            // A flush or a swap concerns every key that a client is blocked on.
            let mut keys =
                predis_shard::changed_keys(changed).unwrap_or_else(|| self.waiters.keys(self.cx.tenant));
            keys.dedup();
            keys.iter().for_each(|key| self.wake_clients_of(key, own));
        }
    }

    /// Executes the commands that are blocked on a key again, oldest first. Those that still find nothing stay blocked.
    pub(super) fn wake_clients_of(&mut self, key: &Bytes, own: Option<&Arc<LockLease>>) {
        WaitQueue::ALL.into_iter().for_each(|queue| self.wake_queue(queue, key, own));
    }

    /// Implements [`Operation::wake_clients_of`] for one queue.
    fn wake_queue(&mut self, queue: WaitQueue, key: &Bytes, own: Option<&Arc<LockLease>>) {
        let mut after = 0;
        let mut has_notified_watcher = false;
        while let Some((id, waiter)) = self.waiters.next(self.cx.tenant, queue, key, after) {
            after = id;
            // Once the last element is taken, the other waiters need not be visited.
            if queue == WaitQueue::Data && !self.shard.contains_key(self.cx.tenant, key) {
                return;
            }
            if waiter.reply_sender.is_closed() || !self.shard.wakes(self.cx.tenant, key, waiter.spec) {
                continue;
            }
            if waiter.is_watcher {
                // The first watcher will lock the key, and releasing that lock notifies the next one if an element is left.
                if !std::mem::replace(&mut has_notified_watcher, true) {
                    self.waiters.remove(id);
                }
                continue;
            }
            // The waiter's keys already carry their database's prefix.
            let caller = Caller { database: Database::FIRST, ..waiter.caller };
            let spec = waiter.spec;
            let args = waiter.args.clone();
            let args = borrowed(&args);
            let request = self.shard.request(spec, &args);
            // A removed waiter retries by itself, and can then run without the lock. Pops are always served here, because
            // Redis promises to serve them in the order in which they blocked.
            if spec.group == Group::Stream && self.runs_long(caller.database, &request) {
                self.waiters.remove(id);
                continue;
            }
            // Another of its keys may be locked, such as the destination of BLMOVE. Its retry then waits for that lock.
            if !self.locks.is_empty() {
                let now_us = self.executor.partitions.clock.mono_us();
                if self
                    .locks
                    .blockers(own, self.cx.tenant, &LockScope::of_keys(request.keys()), now_us)
                    .next()
                    .is_some()
                {
                    self.waiters.remove(id);
                    continue;
                }
            }
            let reply = self.execute_to_value(&caller, &request);
            if reply != Reply::Null
                && let Some(waiter) = self.waiters.remove(id)
            {
                // If the client has just disconnected, the element is lost, as it would be if it had disconnected a moment later.
                let _ = waiter.reply_sender.send(reply);
            }
        }
    }
}
