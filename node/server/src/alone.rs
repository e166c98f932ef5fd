//! Requests that take a turn of their own: blocking commands and scripts. At the proxy endpoint, what this node does not serve is
//! sent on.

use crate::connection::Connection;
use crate::error::Error;
use crate::round::over_quota;
use crate::session::ListenerKind;
use crate::transaction::{Place, Whole};
use predis_engine::{OwnedCommand, Rejection};
use predis_resp::Reply;
use predis_types::Slot;
use std::{io, time::Duration};

impl Connection {
    pub(crate) async fn execute_alone(
        &mut self,
        call: OwnedCommand,
        slot: Option<Slot>,
        since_us: &mut u64,
    ) -> io::Result<()> {
        let (spec, place) = (call.spec, slot.map_or_else(|| self.any_place(), |slot| self.place(slot)));
        if let Ok(Some(patience)) = spec.timeout_of(&call.args) {
            return Box::pin(self.block(call, place, patience, since_us)).await;
        }
        self.carry_out_whole(
            spec,
            Whole { place, watched: Vec::new(), calls: vec![call], others: Vec::new() },
            since_us,
        )
        .await
    }

    /// Whether what is asked of a place is tried here, and not sent on. Then the proxy endpoint counts so many commands.
    pub(crate) fn tries_here(
        &self,
        place: Place,
        calls: &[OwnedCommand],
        now_us: u64,
    ) -> Result<bool, Error> {
        if self.session.listener == ListenerKind::Cluster || self.elsewhere(place).is_some() {
            return Ok(self.session.listener == ListenerKind::Cluster);
        }
        calls
            .iter()
            .find_map(|call| over_quota(call.spec, self.session.identity().as_deref(), now_us))
            .map_or(Ok(true), Err)
    }

    /// Whether what was refused here is sent on.
    pub(crate) fn sends_on(&self, refused: Rejection) -> bool {
        self.session.listener == ListenerKind::Proxy && !refused.is_final() && !refused.was_executed()
    }

    async fn block(
        &mut self,
        mut call: OwnedCommand,
        place: Place,
        patience: Duration,
        since_us: &mut u64,
    ) -> io::Result<()> {
        let (server, session, spec) = (self.server.clone(), self.session.clone(), call.spec);
        let (caller, deadline) = (session.caller(), tokio::time::Instant::now() + patience);
        session.note_commands(spec.id, 0);
        session.clear_caching_override();
        self.show(spec, &call.args);
        // A notice must not overtake the reply that it makes stale.
        let is_told = caller.tracked_reader.is_none() || spec.may_write();
        let mut done = self
            .tries_here(place, std::slice::from_ref(&call), *since_us)
            .map(|is_here| is_here.then_some(Reply::NullArray));
        if let Ok(Some(unserved)) = &mut done {
            let over = async {
                tokio::select! {
                    biased;
                    Ok(reply) = session.block() => *unserved = reply,
                    () = tokio::time::sleep_until(deadline) => {}
                    () = session.stops() => {}
                }
            };
            let served = self
                .while_there(
                    is_told,
                    server.context.engine.executor.block(caller, place.partition, &mut call, over),
                )
                .await?;
            session.note_writes(spec.may_write().then_some(place.partition).into_iter());
            done = match served {
                Ok(None) if session.is_stopping() => return Err(io::ErrorKind::ConnectionAborted.into()),
                Ok(None) => done,
                Ok(reply) => Ok(reply),
                Err(refused) if self.sends_on(refused) => Ok(None),
                // A read can wait on at the next primary, from the ids that it was pinned to here.
                Err(Rejection::Suppressed)
                    if session.listener == ListenerKind::Proxy && !spec.may_write() =>
                {
                    Ok(None)
                }
                Err(refused) => Err(self.refused(refused, place)),
            };
        }
        let done = match done.transpose().ok_or_else(|| server.proxy.upstream(&session)) {
            Ok(done) => done,
            Err(Err(error)) => Err(error),
            Err(Ok(upstream)) => {
                self.forwarded(&call, caller.tracked_reader);
                let answered = async {
                    tokio::select! {
                        biased;
                        reply = upstream.block(&call, deadline) => Some(reply),
                        Ok(reply) = session.block() => Some(reply),
                        () = session.stops() => None,
                    }
                };
                Ok(self.while_there(is_told, answered).await?.ok_or(io::ErrorKind::ConnectionAborted)?)
            }
        };
        // Waiting is no work.
        *since_us = self.now_us();
        self.measure(1, 0, |_| Some((spec, &call.args[..], &[][..])));
        self.finish(spec, done.map(|reply| spec.shape(call.args.len(), reply, caller.protocol)), since_us)
            .await
    }
}
