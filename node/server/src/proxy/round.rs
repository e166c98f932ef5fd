//! A round at the proxy endpoint: requests in program order, those between two barriers at once.
//!
//! ```text
//! GET a  SET b  GET a | DBSIZE | GET c      a and b at once where they are in different partitions, then DBSIZE, ...
//! ```
//! Requests on one partition are carried out one after the other, so those on one key keep their order. Whatever is
//! not on the keys of one partition is a barrier. Requests on the node's own keys that lead a round take a plain turn instead.

use super::Upstream;
use crate::connection::Connection;
use crate::context::NodeContext;
use crate::dispatch::{Plan, plan};
use crate::error::Error;
use crate::round::{Requests, admit, elapsed_ns};
use futures_util::future::join_all;
use predis_access::Identity;
use predis_engine::{Caller, OwnedCommand, Rejection, ReplyBuffer};
use predis_resp::{CommandId, Flag, Reply};
use predis_types::PartitionId;
use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

/// Whether the proxy puts a command together that concerns several partitions: the multi-key commands that Redis
/// Cluster's clients split too, and those over all keys.
pub(crate) fn is_gathered(id: CommandId) -> bool {
    use CommandId::*;
    matches!(
        id,
        Mget | Mset
            | Del
            | Unlink
            | Exists
            | Touch
            | Dbsize
            | Flushall
            | Flushdb
            | Keys
            | Randomkey
            | Scan
            | PartitionFlush
            | PartitionFlushdb
            | PartitionKeys
            | PartitionLen
            | PartitionRandomkey
            | PartitionScan
    )
}

/// Requests between two barriers, by partition and with their places in the round.
#[derive(Default)]
struct Segment {
    calls: BTreeMap<PartitionId, (Vec<usize>, Vec<OwnedCommand>)>,
    count: usize,
}

/// What came of a request.
enum Came {
    /// This node's reply, as it goes out.
    Here(ReplyBuffer),
    /// Another's.
    There(Reply),
    /// None.
    Refused(Error),
}

impl Connection {
    /// Executes requests of a client that knows nothing of clusters, and adds their replies to the output.
    pub(crate) async fn execute_through(
        &mut self,
        requests: &Requests<'_>,
        some: std::ops::Range<usize>,
    ) -> io::Result<usize> {
        let partitions = self.server.context.engine.partitions.count();
        let mut since_us = self.now_us();
        let mut segment = Segment::default();
        for at in some.clone() {
            if self.begun.is_open() && Box::pin(self.enqueue(requests.get(at), &mut since_us)).await? {
                continue;
            }
            let args = requests.to_owned(at);
            let identity = self.session.identity().as_ref().cloned();
            let planned = plan(self.session.listener, identity.as_deref(), &args);
            if let Plan::Keys(spec, slot) = planned {
                let home = identity.as_ref().and_then(|identity| identity.gate.colocated);
                let partition = home.unwrap_or_else(|| partitions.partition_of(slot));
                let (places, calls) = segment.calls.entry(partition).or_default();
                places.push(segment.count);
                calls.push(OwnedCommand { spec, args });
                segment.count += 1;
                // It goes alone if a trace or CLIENT CACHING may be of it, and not of those behind it.
                if self.trace.is_some() || self.session.tracking_id().is_some() {
                    self.finish_segment(&mut segment, &mut since_us).await?;
                }
                continue;
            }
            self.finish_segment(&mut segment, &mut since_us).await?;
            // What goes alone is counted where it is carried out.
            let planned = if matches!(planned, Plan::Alone(..)) {
                planned
            } else {
                admit(planned, identity.as_deref(), since_us)
            };
            Box::pin(self.execute_other(planned, args, &mut since_us)).await?;
            if self.session.is_closing() || self.is_particular() {
                return Ok(at + 1);
            }
        }
        self.finish_segment(&mut segment, &mut since_us).await.map(|()| some.end)
    }

    /// Answers requests that were carried out here and whose answers were withheld: what may be repeated is sent elsewhere.
    pub(crate) async fn ask_again(
        &mut self,
        requests: &Requests<'_>,
        some: std::ops::Range<usize>,
    ) -> io::Result<()> {
        for args in some.map(|at| requests.to_owned(at)) {
            let spec = predis_resp::lookup(&args).ok();
            match (spec.map(|spec| OwnedCommand { spec, args }), self.server.proxy.upstream(&self.session)) {
                (Some(call), Ok(upstream)) if upstream.may_repeat(&call) => {
                    self.gather(call, &mut self.now_us()).await?
                }
                _ => self.refuse(spec, Error::Unacknowledged).await?,
            }
        }
        Ok(())
    }

    pub(crate) async fn gather(&mut self, call: OwnedCommand, since_us: &mut u64) -> io::Result<()> {
        let came = match self.server.proxy.upstream(&self.session) {
            Ok(upstream) => Came::There(within(self.trace, upstream.call(&call.args)).await),
            Err(error) => Came::Refused(error),
        };
        self.answer(vec![(call, came)], since_us).await
    }

    async fn finish_segment(&mut self, segment: &mut Segment, since_us: &mut u64) -> io::Result<()> {
        let Segment { calls, count } = std::mem::take(segment);
        if count == 0 {
            return Ok(());
        }
        let identity = self.session.identity().as_ref().cloned();
        let (Some(identity), Ok(upstream)) = (identity, self.server.proxy.upstream(&self.session)) else {
            // Whoever had a user when these were read has none any more.
            for _ in 0..count {
                self.refuse(None, Error::NotAuthenticated).await?;
            }
            return Ok(());
        };
        let (context, trace) = (&self.server.context, self.trace);
        let (caller, now_us) = (self.session.caller(), *since_us);
        let (upstream, identity) = (&*upstream, &*identity);
        let runs = calls.into_iter().map(|(partition, (places, calls))| async move {
            let own =
                context.topology.load().owner(partition).is_some_and(|o| o.primary == Some(context.node()));
            let came = if own {
                here(context, upstream, (identity, caller), partition, &calls, now_us).await
            } else {
                within(trace, there(upstream, &calls)).await
            };
            places.into_iter().zip(calls.into_iter().zip(came))
        });
        let mut came: Vec<Option<(OwnedCommand, Came)>> = (0..count).map(|_| None).collect();
        for (place, one) in join_all(runs).await.into_iter().flatten() {
            came[place] = Some(one);
        }
        self.answer(came.into_iter().flatten().collect(), since_us).await
    }

    /// Notes that another node carries out a call. This one will not hear when the keys change, so whoever would keep copies of
    /// them is told right behind the reply that they are old.
    pub(crate) fn forwarded(&self, OwnedCommand { spec, args }: &OwnedCommand, reader: Option<u64>) {
        self.server.stats.count_forwarded(1);
        if let Some(reader) =
            reader.filter(|_| spec.has_keys() && (spec.flags.contains(Flag::Readonly) || spec.runs_script()))
        {
            self.server
                .context
                .tracking
                .tell([(reader, spec.keys_of(args).map(|at| args[at].clone()).collect())].into());
        }
    }

    /// Counts and says what came at the same time.
    async fn answer(&mut self, came: Vec<(OwnedCommand, Came)>, since_us: &mut u64) -> io::Result<()> {
        let nanos = elapsed_ns(since_us, self.now_us()) / came.len().max(1) as u64;
        self.observe(came.len(), nanos * came.len() as u64 / 1000, |at| match came.get(at)? {
            (call, Came::Here(replied)) => Some((call.spec, &call.args[..], &replied.bytes[..])),
            _ => None,
        });
        self.trace = None;
        self.countdown.pass(came.len(), &self.server.collector, |at| {
            // What another node has carried out is sampled there.
            if let (call, Came::Here(replied)) = &came[at] {
                self.server.collect(self.session.tenant(), (call.spec, &call.args), &replied.bytes, nanos);
            }
        });
        came.iter()
            .filter(|(_, came)| matches!(came, Came::There(_)))
            .for_each(|(call, _)| self.forwarded(call, self.session.tracked()));
        self.session.clear_caching_override();
        for (OwnedCommand { spec, args }, came) in came {
            if !matches!(came, Came::Refused(_)) {
                self.session.note_command(spec.id);
                self.count(spec.id, 1, nanos);
            }
            match came {
                Came::Here(replied) => self.add(spec, replied).await?,
                Came::There(reply) => {
                    self.say(spec, &spec.shape(args.len(), reply, self.session.protocol())).await?
                }
                Came::Refused(error) => self.refuse(Some(spec), error).await?,
            }
        }
        Ok(())
    }
}

/// Carries out calls on one partition, in their order, elsewhere.
async fn there(upstream: &Upstream, calls: &[OwnedCommand]) -> Vec<Came> {
    let mut came = Vec::with_capacity(calls.len());
    for call in calls {
        came.push(Came::There(upstream.call(&call.args).await));
    }
    came
}

/// The same, here as far as this node serves the partition.
async fn here(
    context: &Arc<NodeContext>,
    upstream: &Upstream,
    (identity, caller): (&Identity, Caller),
    partition: PartitionId,
    calls: &[OwnedCommand],
    now_us: u64,
) -> Vec<Came> {
    // What another node executes is counted there.
    let admitted = calls.iter().take_while(|_| identity.gate.admit(now_us).is_ok()).count();
    let (calls, over) = calls.split_at(admitted);
    let replied = context.engine.executor.execute_all(caller, partition, calls).await;
    let mut came = Vec::with_capacity(calls.len() + over.len());
    for (call, replied) in calls.iter().zip(replied) {
        came.push(match replied {
            Ok(replied) => Came::Here(replied),
            Err(Rejection::NoReplicas) => Came::Refused(Error::NoReplicas),
            Err(Rejection::Busy) => Came::Refused(Error::Busy),
            Err(Rejection::OutOfMemory) => Came::Refused(Error::OutOfMemory),
            // It was carried out, and may last: only what may be repeated is sent elsewhere.
            Err(Rejection::Suppressed) if !upstream.may_repeat(call) => Came::Refused(Error::Unacknowledged),
            Err(Rejection::Interrupted) => Came::Refused(Error::Unacknowledged),
            Err(_) => Came::There(upstream.call(&call.args).await),
        });
    }
    came.extend(over.iter().map(|_| Came::Refused(Error::OverQuota(identity.gate.over()))));
    came
}

/// Passes the caller's trace on to other nodes.
async fn within<F: Future>(trace: Option<predis_types::TraceParent>, calls: F) -> F::Output {
    match trace {
        Some(parent) => predis_client::traced(parent, calls).await,
        None => calls.await,
    }
}
