//! Where a transaction is carried out: on this node's own partition, or by way of the proxy on another's.

use super::{Place, Whole};
use crate::front::connection::Connection;
use crate::front::error::{Error, refusal};
use crate::front::round::elapsed_ns;
use crate::shards::{Asked, Refused, Transaction, Version};
use bytes::{Bytes, BytesMut};
use predis_resp::{CommandSpec, Flag, Reply};
use predis_shard::Request;
use std::io;

impl Connection {
    /// Why commands on these keys are not to be sent here, if so.
    pub(super) fn elsewhere(&self, place: Place) -> Option<Error> {
        let (serving, me) = (&self.front.serving, self.front.serving.node());
        let topology = serving.topology.load();
        match topology.owner(place.partition).and_then(|owner| owner.primary) {
            Some(primary) if primary == me => None,
            Some(primary) => Some(self.refused(Refused::Moved(primary), place)),
            None => Some(self.refused(Refused::ClusterDown, place)),
        }
    }

    fn refused(&self, refused: Refused, place: Place) -> Error {
        refusal(refused, place.slot, place.partition, &self.front.serving.topology.load())
    }

    /// Watches keys of a partition that this node serves.
    pub(super) async fn watch_here(&mut self, place: Place, keys: &[Bytes]) -> Result<Version, Error> {
        let keys: Vec<&[u8]> = keys.iter().map(|key| &key[..]).collect();
        let serving = &self.front.serving.shards.serving;
        let watched = serving.watch(self.session.tenant(), place.partition, &keys).await;
        watched.map_err(|refused| self.refused(refused, place))
    }

    /// Carries out a transaction on a partition that this node serves.
    pub(super) async fn exec_here(
        &mut self,
        spec: &'static CommandSpec,
        Whole { place, watched, calls, said }: Whole,
        since_us: &mut u64,
    ) -> io::Result<()> {
        let (front, session) = (self.front.clone(), self.session.clone());
        let (serving, protocol) = (&front.serving.shards.serving, session.protocol());
        let encoded = |(at, reply): (usize, Reply)| {
            let mut bytes = BytesMut::new();
            reply.encode(protocol, &mut bytes);
            (at, bytes.freeze())
        };
        let said: Vec<(usize, Bytes)> = said.into_iter().map(encoded).collect();
        let args: Vec<Vec<&[u8]>> =
            calls.iter().map(|call| call.args.iter().map(|arg| &arg[..]).collect()).collect();
        let reader = session.tracked();
        let asked: Vec<Asked<'_>> = calls
            .iter()
            .zip(&args)
            .map(|(call, args)| {
                let hash = front.serving.shards.partitions.hash_of(call.spec, args);
                let request = Request { command: call.spec, args, owned: &call.args, hash };
                Asked { partition: place.partition, request, reader, from_copy: false }
            })
            .collect();
        let transaction =
            Transaction { partition: place.partition, watched: &watched, calls: &asked, said: &said };
        let (begun, longs) = (self.output.len(), self.long.len());
        let client = (session.tenant(), protocol);
        let done = serving.transact(client, &transaction, (&mut self.output, &mut self.long)).await;
        session.end_exception();
        let wrote = calls.iter().any(|call| call.spec.flags.contains(Flag::Write));
        if wrote && matches!(done, Ok(_) | Err(Refused::Withheld)) {
            session.note_writes(std::iter::once(place.partition));
        }
        let starts = match done {
            Ok(starts) => starts,
            Err(refused) => {
                self.output.truncate(begun);
                self.long.truncate(longs);
                let error = match refused {
                    Refused::NoReplicas | Refused::NoRoom => {
                        Error::Aborted(self.refused(refused, place).to_string())
                    }
                    // What only reads may be sent again, and clients do so by themselves.
                    Refused::Withheld if !wrote => Error::ClusterDown,
                    _ => self.refused(refused, place),
                };
                return self.refuse(Some(spec), error).await;
            }
        };
        let nanos = elapsed_ns(since_us, self.now_us());
        self.session.note_commands(spec.id, starts.len() as u64 + 1);
        self.count(spec.id, 1, nanos);
        let exec = [bytes::Bytes::from_static(b"EXEC")];
        self.observe(starts.len() + 1, nanos / 1000, |at| {
            Some(match calls.get(at).zip(starts.get(at)) {
                Some((call, start)) => (call.spec, &call.args[..], &self.output[*start..]),
                None => (spec, &exec[..], &[][..]),
            })
        });
        self.trace = None;
        for (call, start) in calls.iter().zip(&starts) {
            self.count(call.spec.id, 1, nanos / starts.len() as u64);
            self.note_error(call.spec, *start);
        }
        self.relieve().await
    }

    /// Watches keys wherever they are served; an error reply of whoever serves them is passed on.
    pub(super) async fn watch_there(
        &mut self,
        place: Place,
        keys: &[Bytes],
    ) -> Result<Result<Version, Reply>, Error> {
        let mut args = vec!["PARTITION".into(), "WATCH".into(), number(place.partition.0.into())];
        args.extend_from_slice(keys);
        let reply = self.front.proxy.upstream(&self.session)?.call(&args).await;
        let version = match &reply {
            Reply::Bulk(text) => std::str::from_utf8(text).ok().and_then(|text| text.parse().ok()),
            _ => None,
        };
        Ok(version.ok_or(reply))
    }

    /// Has a transaction's commands on keys carried out as one, wherever the keys are served.
    pub(super) async fn exec_there(
        &mut self,
        Whole { place, watched, calls, .. }: &Whole,
    ) -> Result<Reply, Error> {
        let mut args = vec!["PARTITION".into(), "EXEC".into(), number(place.partition.0.into())];
        args.push(number(watched.len()));
        for (key, version) in watched {
            args.extend([key.clone(), version.to_string().into()]);
        }
        for call in calls {
            args.push(number(call.args.len()));
            args.extend_from_slice(&call.args);
        }
        Ok(match self.front.proxy.upstream(&self.session)?.call(&args).await {
            // The way there has one kind of nothing only.
            Reply::Null => Reply::NullArray,
            Reply::Array(replies) => {
                let shaped = calls
                    .iter()
                    .zip(replies)
                    .map(|(call, reply)| call.spec.shape(reply, self.session.protocol()));
                Reply::Array(shaped.collect())
            }
            reply => reply,
        })
    }
}

fn number(number: usize) -> Bytes {
    number.to_string().into()
}
