//! Where a transaction is carried out: on this node's own partition, or by way of the proxy on another's.

use super::{Place, Whole};
use crate::commands::pubsub::subscription;
use crate::connection::Connection;
use crate::error::{Error, refusal};
use crate::round::elapsed_ns;
use bytes::Bytes;
use predis_engine::{
    OwnedCommand, Rejection, ReplyBuffer, Transaction, TransactionCommand, TransactionEvent, WatchVersion,
};
use predis_resp::{CommandId, CommandSpec, Reply, encode_array_len};
use predis_shard::Long;
use std::io;

/// The replies of a step and where each begins, or the one reply that is given in their place.
type Stepped = Result<(ReplyBuffer, Vec<usize>), Reply>;

impl Connection {
    /// Why commands on these keys are not to be sent here, if so.
    pub(crate) fn elsewhere(&self, place: Place) -> Option<Error> {
        let (context, me) = (&self.server.context, self.server.context.node());
        let topology = context.topology.load();
        match topology.owner(place.partition).and_then(|owner| owner.primary) {
            Some(primary) if primary == me => None,
            Some(primary) => Some(self.refused(Rejection::Moved(primary), place)),
            None => Some(self.refused(Rejection::ClusterDown, place)),
        }
    }

    /// Why a command is not kept for a transaction, if it would be refused now.
    pub(super) fn foreseen(&self, place: Place, spec: &'static CommandSpec, args: &[&[u8]]) -> Option<Error> {
        if let Some(error) = self.elsewhere(place) {
            return (self.session.listener == crate::ListenerKind::Cluster).then_some(error);
        }
        let refused = self.server.context.engine.executor.precheck(
            self.session.caller(),
            place.partition,
            spec,
            args,
        )?;
        Some(self.refused(refused, place))
    }

    pub(crate) fn refused(&self, refused: Rejection, place: Place) -> Error {
        refusal(refused, place.slot, place.partition, &self.server.context.topology.load())
    }

    /// Watches keys of a partition that this node serves.
    pub(super) async fn watch_here(&mut self, place: Place, keys: &[Bytes]) -> Result<WatchVersion, Error> {
        let keys: Vec<&[u8]> = keys.iter().map(|key| &key[..]).collect();
        let context = &self.server.context.engine.executor;
        let watched = context.watch(self.session.caller(), place.partition, &keys).await;
        watched.map_err(|refused| self.refused(refused, place))
    }

    /// Carries out a transaction for EXEC or PARTITION EXEC, or one command for itself, and adds the reply.
    pub(crate) async fn carry_out_whole(
        &mut self,
        spec: &'static CommandSpec,
        whole: Whole,
        since_us: &mut u64,
    ) -> io::Result<()> {
        let is_exec = matches!(spec.id, CommandId::Exec | CommandId::PartitionExec);
        let stepped = self.step(&whole, is_exec, *since_us).await;
        self.session.clear_caching_override();
        let ((mut replied, starts), is_here) = match stepped {
            Ok((Ok(replies), is_here)) => (replies, is_here),
            Ok((Err(reply), _)) => return self.finish(spec, Ok(reply), since_us).await,
            Err(error) => return self.refuse(Some(spec), error).await,
        };
        let (Whole { calls, others, .. }, nanos) = (whole, elapsed_ns(since_us, self.now_us()));
        let (count, exec) = (calls.len() + usize::from(is_exec), [Bytes::from_static(b"EXEC")]);
        self.measure(if is_here { count } else { 0 }, nanos / 1000, |at| {
            let called = calls
                .get(at)
                .zip(starts.get(at))
                .map(|(call, start)| (call.spec, &call.args[..], &replied.bytes[*start..]));
            is_here.then(|| called.unwrap_or((spec, &exec[..], &[][..])))
        });
        self.trace = None;
        if spec.id == CommandId::PartitionExec {
            self.show(spec, &exec);
        }
        if is_exec {
            self.count(spec.id, 1, nanos);
            encode_array_len(calls.len() + others.len(), &mut self.output);
        }
        let (mut others, mut long) = (others.into_iter().peekable(), replied.long.into_iter().peekable());
        for at in 0..=calls.len() {
            while let Some((_, call)) = others.next_if(|(before, _)| *before == at) {
                match subscription(call.spec.id) {
                    Some((source, _)) => {
                        let (protocol, output) = (self.session.protocol(), &mut self.output);
                        self.server.context.channels.unsubscribe(
                            &self.session,
                            source,
                            &call.args[1..],
                            |said| said.encode(protocol, output),
                        );
                    }
                    None => Box::pin(self.execute_here(&call, since_us)).await?,
                }
            }
            let (Some(OwnedCommand { spec: called, args }), Some(&start)) = (calls.get(at), starts.get(at))
            else {
                break;
            };
            // A connection that others share keeps its database.
            if (spec.id, called.id) == (CommandId::Exec, CommandId::Select)
                && let Ok(database) = self.server.context.engine.executor.database(&args[1])
            {
                self.session.select(database);
            }
            let bytes =
                replied.bytes.split_to(starts.get(at + 1).map_or(replied.bytes.len(), |end| end - start));
            let long = std::iter::from_fn(|| long.next_if(|long| long.at < start + bytes.len()))
                .map(|long| Long { at: long.at - start, ..long })
                .collect();
            self.count(called.id, 1, nanos / calls.len() as u64);
            self.add(called, ReplyBuffer { bytes, long }).await?;
        }
        self.session.note_commands(spec.id, count as u64);
        Ok(())
    }

    /// Has its step carried out; also whether that was here.
    async fn step(&mut self, whole: &Whole, is_exec: bool, now_us: u64) -> Result<(Stepped, bool), Error> {
        let &Whole { place, ref watched, ref calls, .. } = whole;
        if calls.is_empty() && watched.is_empty() {
            return Ok((Ok(Default::default()), true));
        }
        if self.tries_here(place, calls, now_us)? {
            let (server, caller, mut tasks) =
                (&self.server, self.session.caller(), Vec::with_capacity(calls.len()));
            for call in calls {
                let program = if call.spec.runs_script() {
                    Some(server.program(caller.tenant, call).await.map_err(Reply::error))
                } else {
                    None
                };
                tasks.push(TransactionCommand { call, program });
            }
            let session = &self.session;
            let witness = &|deed: TransactionEvent<'_>| server.witness(session, deed);
            let done = server
                .context
                .engine
                .executor
                .execute_transaction(
                    caller,
                    &Transaction { partition: place.partition, watched, commands: &tasks, observer: witness },
                )
                .await;
            let writes = calls.iter().any(|call| call.spec.may_write());
            if writes && matches!(done, Ok(_) | Err(Rejection::Suppressed | Rejection::Interrupted)) {
                self.session.note_writes(std::iter::once(place.partition));
            }
            // What only reads may be sent again, and clients do so by themselves.
            match done.map_err(|refused| {
                if refused == Rejection::Suppressed && !writes { Rejection::ClusterDown } else { refused }
            }) {
                Ok(replies) => return Ok((replies.ok_or(Reply::NullArray), true)),
                Err(refused) if self.sends_on(refused) => {}
                Err(refused) if is_exec && refused.is_final() => {
                    return Err(Error::Aborted(self.refused(refused, place).to_string()));
                }
                Err(refused) => return Err(self.refused(refused, place)),
            }
        }
        Box::pin(self.step_there(whole, is_exec)).await.map(|stepped| (stepped, false))
    }

    /// Watches keys wherever they are served; an error reply of whoever serves them is passed on.
    pub(super) async fn watch_there(
        &mut self,
        place: Place,
        keys: &[Bytes],
    ) -> Result<Result<WatchVersion, Reply>, Error> {
        let mut args = vec!["PARTITION".into(), "WATCH".into(), number(place.partition.0.into())];
        args.extend_from_slice(keys);
        let reply = self.server.proxy.upstream(&self.session)?.call(&args).await;
        let version = match &reply {
            Reply::Bulk(text) => std::str::from_utf8(text).ok().and_then(|text| text.parse().ok()),
            _ => None,
        };
        Ok(version.ok_or(reply))
    }

    /// Has a step carried out wherever its keys are served.
    async fn step_there(&mut self, whole: &Whole, is_exec: bool) -> Result<Stepped, Error> {
        let calls = &whole.calls;
        let (upstream, caller) = (self.server.proxy.upstream(&self.session)?, self.session.caller());
        // The client takes its script to be known for as long as this connection lasts, whichever node dies.
        for call in calls.iter().filter(|call| matches!(call.spec.id, CommandId::Eval | CommandId::EvalRo)) {
            // Whoever runs it says what is wrong with it.
            let _ = self.server.load_script(caller.tenant, &call.args[1]);
        }
        let args = if is_exec { &as_request(whole) } else { &calls[0].args };
        let reply = if calls.iter().any(|call| call.spec.runs_script()) {
            upstream.run(args).await
        } else {
            upstream.call(args).await
        };
        let replies = match reply {
            reply if !is_exec => vec![reply],
            Reply::Array(replies) if replies.len() == calls.len() => replies,
            // The way there has one kind of nothing only.
            Reply::Null => return Ok(Err(Reply::NullArray)),
            reply => return Ok(Err(reply)),
        };
        let (mut replied, mut starts) = (ReplyBuffer::default(), Vec::with_capacity(calls.len()));
        for (call, reply) in calls.iter().zip(replies) {
            self.forwarded(call, caller.tracked_reader);
            starts.push(replied.bytes.len());
            call.spec
                .shape(call.args.len(), reply, caller.protocol)
                .encode(caller.protocol, &mut replied.bytes);
        }
        Ok(Ok((replied, starts)))
    }
}

/// A step as PARTITION EXEC.
fn as_request(Whole { place, watched, calls, .. }: &Whole) -> Vec<Bytes> {
    let mut args = vec!["PARTITION".into(), "EXEC".into(), number(place.partition.0.into())];
    args.push(number(watched.len()));
    for (key, version) in watched {
        args.extend([key.clone(), version.to_string().into()]);
    }
    for call in calls {
        args.push(number(call.args.len()));
        args.extend_from_slice(&call.args);
    }
    args
}

fn number(number: usize) -> Bytes {
    number.to_string().into()
}
