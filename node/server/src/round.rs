//! One round: requests in program order. Those on keys are carried out one after the other, without waiting in between.
//!
//! ```text
//! GET a1  GET b | PING | SET b  GET b           two turns on keys; their replies are written where they go out from
//!
//! in a turn, 16 at a time:   plan each and fetch its bucket | find and fetch each record | carry each out
//! ```
//! A turn ends where something has to be waited for: a command of the node's own, a hand-over, a client that takes its
//! time. Only then is it asked whether the answers so far may be given. Time is read once a turn; its commands share it
//! evenly.

mod other;
mod requests;
mod said;

use crate::connection::Connection;
use crate::dispatch::{Plan, plan_on_keys};
use crate::error::{Error, refusal};
use crate::session::ListenerKind;
use bytes::Bytes;
use predis_access::Identity;
use predis_engine::{Batch, KeyCommand, PREFETCH_GROUP, Rejection, ReplyBarrier, ReplyBuffer, Suppressed};
use predis_resp::{CommandId, CommandSpec, Flag, Reply, lookup};
use predis_shard::{Long, Out, Shard};
use predis_types::{PartitionId, Slot};
pub(crate) use requests::Requests;
use said::Said;
use smallvec::SmallVec;
use std::{io, ops::Range};
use tokio::task::yield_now;

/// Something of each request: most often there is one, and then nothing is allocated.
type Few<T> = SmallVec<[T; 2]>;

/// A command on keys, ready to be carried out.
#[derive(Clone, Copy)]
struct Planned<'r> {
    args: &'r [&'r [u8]],
    spec: &'static CommandSpec,
    slot: Slot,
    partition: PartitionId,
    /// The hash of its first key.
    hash: u64,
}

/// Why a turn ended.
enum Stop {
    /// There are no more requests.
    End,
    /// There are very many bytes of replies or of what was written, or it took long.
    Full,
    /// The next request is one too many.
    OverQuota(&'static CommandSpec, Error),
    /// A hand-over holds the next request; at the proxy endpoint: it was refused for any reason.
    Held(PartitionId),
    /// The next request is not for a shard, or at the proxy endpoint not for one of this node.
    Other(Plan),
}

/// The plan, unless the tenant has used up its quota of commands.
pub(crate) fn admit(planned: Plan, identity: Option<&Identity>, now_us: u64) -> Plan {
    let (Plan::Keys(spec, _)
    | Plan::Alone(spec, _)
    | Plan::Node(spec)
    | Plan::Gathered(spec)
    | Plan::Transaction(spec)) = &planned
    else {
        return planned;
    };
    match over_quota(spec, identity, now_us) {
        Some(error) => Plan::Refused { spec: Some(spec), error },
        None => planned,
    }
}

/// One command more: why it is not carried out if the tenant has used up its quota. Who one is may always be said.
#[inline]
pub(crate) fn over_quota(
    spec: &'static CommandSpec,
    identity: Option<&Identity>,
    now_us: u64,
) -> Option<Error> {
    let over = identity?.gate.admit(now_us).err().filter(|_| !spec.flags.contains(Flag::NoAuth))?;
    Some(Error::OverQuota(over))
}

impl Connection {
    /// Executes some requests until the connection is closing or particular; which is next.
    pub(crate) async fn execute_round(
        &mut self,
        requests: &Requests<'_>,
        some: Range<usize>,
    ) -> io::Result<usize> {
        let mut since_us = self.came_us.take().unwrap_or_else(|| self.now_us());
        let (mut next, mut said) = (some.start, Few::with_capacity(some.len()));
        let (mut held, mut now_us) = (None, since_us);
        loop {
            while self.begun.is_open()
                && next < some.end
                && Box::pin(self.enqueue(requests.get(next), &mut since_us)).await?
            {
                next += 1;
            }
            let (stop, rests) = self.turn((requests, some.end), &mut next, &mut said, now_us);
            // A long command may be why this node lost its lease, so it is not sent to another.
            let may_resend = !rests.ran_long;
            let (withheld, until_us) = self.withheld(rests).await;
            let is_proxy = self.session.listener == ListenerKind::Proxy;
            if is_proxy
                && may_resend
                && withheld != Suppressed::Nothing
                && let Some(first) = said.first()
            {
                self.output.truncate(first.start);
                self.long.retain(|long| long.at < first.start);
                return Box::pin(self.ask_again(requests, next - said.len()..next)).await.map(|()| next);
            }
            self.settle((requests, next), &mut said, &withheld, (&mut since_us, until_us));
            match stop {
                Stop::End => return Ok(next),
                Stop::Full => {
                    self.relieve().await?;
                    yield_now().await;
                }
                Stop::OverQuota(spec, error) => {
                    self.session.clear_caching_override();
                    self.refuse(Some(spec), error).await?;
                    next += 1;
                }
                _ if is_proxy => return Box::pin(self.execute_through(requests, next..some.end)).await,
                Stop::Held(partition) => {
                    let (request, begun_us) = *held.get_or_insert((next, since_us));
                    let begun_us = if request == next { begun_us } else { since_us };
                    held = Some((next, begun_us));
                    if let Err(refused) =
                        self.server.context.engine.executor.wait_for_partition(partition, begun_us).await
                    {
                        let spec = lookup(requests.get(next)).ok();
                        self.session.clear_caching_override();
                        self.refuse(
                            spec,
                            if refused == Rejection::Busy { Error::Busy } else { Error::TryAgain },
                        )
                        .await?;
                        next += 1;
                    }
                }
                Stop::Other(planned) => {
                    let planned = admit(planned, self.session.identity().as_deref(), now_us);
                    Box::pin(self.execute_other(planned, requests.to_owned(next), &mut since_us)).await?;
                    next += 1;
                    if next == some.end || self.session.is_closing() || self.is_particular() {
                        return Ok(next);
                    }
                }
            }
            now_us = self.now_us();
        }
    }

    /// Carries out requests on keys until something else comes; what their replies rest on.
    fn turn(
        &mut self,
        (requests, end): (&Requests<'_>, usize),
        next: &mut usize,
        said: &mut Few<Said>,
        now_us: u64,
    ) -> (Stop, ReplyBarrier) {
        let server = self.server.clone();
        let engine = &server.context.engine;
        let partitions = engine.partitions.count();
        let identity = self.session.identity();
        let home = identity.as_ref().and_then(|identity| identity.gate.colocated);
        let is_readonly = self.session.is_readonly();
        let mut turn = engine.executor.batch(self.session.caller_as(identity.as_deref()), now_us);
        // Under quorum the proxy waits for all nodes at once, its own among them.
        let proxied = (self.session.listener == ListenerKind::Proxy).then(|| server.context.topology.load());
        let own_partition = |turn: &Batch<'_>, slot| {
            let partition = home.unwrap_or_else(|| partitions.partition_of(slot));
            let Some(topology) = &proxied else { return Some(partition) };
            let primary = topology.owner(partition)?.primary;
            (!turn.is_quorum() && primary == Some(server.context.node())).then_some(partition)
        };
        let (identity, mut planned) = (identity.as_deref(), SmallVec::<[Planned<'_>; PREFETCH_GROUP]>::new());
        while *next < end {
            // One alone has nothing to do while memory is fetched.
            let is_alone = end - *next == 1;
            planned.clear();
            let batch = requests.some(*next..end.min(*next + PREFETCH_GROUP)).try_for_each(|args| {
                let (spec, slot) = plan_on_keys(identity, args)?;
                let partition = own_partition(&turn, slot).ok_or_else(|| Box::new(Plan::Keys(spec, slot)))?;
                let hash = turn.hash_of(spec, args);
                if !is_alone {
                    turn.prefetch_index(partition, hash);
                }
                planned.push(Planned { args, spec, slot, partition, hash });
                Ok::<(), Box<Plan>>(())
            });
            if !is_alone {
                turn.prefetch_records(planned.iter().map(|one| (one.partition, one.hash)));
            }
            for one in &planned[..] {
                if let Some(error) = over_quota(one.spec, identity, now_us) {
                    return (Stop::OverQuota(one.spec, error), turn.finish());
                }
                let start = self.output.len();
                let Some(executed) = self.carry_out(&mut turn, one, requests.owned, is_readonly) else {
                    return (Stop::Held(one.partition), turn.finish());
                };
                said.push(Said { spec: one.spec, partition: one.partition, start, executed });
                *next += 1;
                if turn.must_end()
                    || Shard::takes_long(one.spec.id)
                    || self.is_much() && *next < requests.len()
                {
                    return (Stop::Full, turn.finish());
                }
            }
            if let Err(other) = batch {
                return (Stop::Other(*other), turn.finish());
            }
        }
        (Stop::End, turn.finish())
    }

    /// Carries out a command on keys and adds its reply to the output; whether it was carried out and not refused, `None`
    /// for [`Stop::Held`].
    #[inline(always)]
    fn carry_out(
        &mut self,
        turn: &mut Batch<'_>,
        planned: &Planned<'_>,
        owned: &[Bytes],
        is_readonly: bool,
    ) -> Option<bool> {
        let &Planned { args, spec, slot, partition, hash } = planned;
        let reader = self.session.tracked();
        // Whoever keeps copies is told of changes by primaries alone.
        let from_copy =
            is_readonly && spec.flags.contains(Flag::Readonly) && self.session.tracking_id().is_none();
        let request = predis_shard::Request { command: spec, args, owned, hash };
        let asked = KeyCommand { partition, request, tracked_reader: reader, may_use_replica: from_copy };
        let done = turn.execute(&asked, (&mut self.output, &mut self.long, &mut self.gaps));
        if done.is_err_and(|refused| {
            refused == Rejection::Wait
                || self.session.listener == ListenerKind::Proxy && !refused.was_executed()
        }) {
            return None;
        }
        self.session.clear_caching_override();
        if let Err(refused) = done {
            let error = refusal(refused, slot, partition, &self.server.context.topology.load());
            self.say_refusal(Some(spec), error);
        }
        Some(done.is_ok())
    }

    /// Adds the reply of a command that was executed.
    pub(crate) async fn say(&mut self, spec: &CommandSpec, reply: &Reply) -> io::Result<()> {
        if let Reply::Error(message) = reply {
            self.note_failure(spec, message);
        }
        let protocol = self.session.protocol();
        Out { protocol, bytes: &mut self.output, long: &mut self.long, gaps: &mut Vec::new() }.say(reply);
        self.relieve().await
    }

    /// Adds a reply as it was made for this connection.
    pub(crate) async fn add(&mut self, spec: &CommandSpec, replied: ReplyBuffer) -> io::Result<()> {
        let start = self.output.len();
        self.long.extend(replied.long.into_iter().map(|long| Long { at: start + long.at, ..long }));
        self.output.extend_from_slice(&replied.bytes);
        self.note_error(spec, start);
        self.relieve().await
    }

    /// Counts the error that the output has from there on, if it is one.
    #[inline]
    pub(crate) fn note_error(&self, spec: &CommandSpec, start: usize) {
        if let Some((b'-', rest)) = self.output[start..].split_first() {
            let line = rest.split(|byte| *byte == b'\r').next().unwrap_or_default();
            self.note_failure(spec, &String::from_utf8_lossy(line));
        }
    }

    #[cold]
    fn note_failure(&self, spec: &CommandSpec, line: &str) {
        self.server.stats.stripe(self.session.id).failed(spec.id, Some(line));
        self.disconnect_for(line);
    }

    /// Adds the error of a command that was not executed.
    pub(crate) async fn refuse(&mut self, spec: Option<&CommandSpec>, error: Error) -> io::Result<()> {
        self.say_refusal(spec, error);
        self.relieve().await
    }

    fn say_refusal(&mut self, spec: Option<&CommandSpec>, error: Error) {
        self.trace = None;
        self.server.audit(&self.session, &error);
        let reply = Reply::from(error);
        if let Reply::Error(message) = &reply {
            self.disconnect_for(message);
            let stripe = self.server.stats.stripe(self.session.id);
            match spec {
                Some(spec) => stripe.rejected(spec.id, Some(message)),
                None => stripe.error(message),
            }
        }
        reply.encode(self.session.protocol(), &mut self.output);
    }

    /// Ends the connection of a web page; nothing is said to it.
    pub(crate) fn end_http(&self) -> io::Error {
        self.server.warn_of_http(&self.session);
        io::ErrorKind::ConnectionAborted.into()
    }

    /// The node's monotonic clock, in microseconds.
    pub(crate) fn now_us(&self) -> u64 {
        self.server.context.clock.mono_us()
    }

    /// Counts some executions of a command that took so long each.
    pub(crate) fn count(&self, id: CommandId, calls: u64, nanos: u64) {
        self.server.stats.stripe(self.session.id).executed(id, calls, nanos);
    }
}

/// Nanoseconds since then; the next are counted from now on.
pub(crate) fn elapsed_ns(since_us: &mut u64, now_us: u64) -> u64 {
    now_us.saturating_sub(std::mem::replace(since_us, now_us)).saturating_mul(1000)
}
