//! A request that is no step of a turn: the node's own, one of a transaction, or one that goes alone.

use super::elapsed_ns;
use crate::commands::{self, Request};
use crate::{connection::Connection, dispatch::Plan};
use bytes::Bytes;
use predis_engine::OwnedCommand;
use predis_resp::{CommandId, Reply};
use std::io;

impl Connection {
    pub(crate) async fn execute_other(
        &mut self,
        planned: Plan,
        args: Vec<Bytes>,
        since_us: &mut u64,
    ) -> io::Result<()> {
        let keeps_exception = planned.keeps_exception();
        match planned {
            Plan::Node(spec) => self.execute_here(&OwnedCommand { spec, args }, since_us).await?,
            Plan::Alone(spec, slot) => {
                self.execute_alone(OwnedCommand { spec, args }, slot, since_us).await?
            }
            Plan::Transaction(spec) => Box::pin(self.transact(spec, args, since_us)).await?,
            Plan::Gathered(spec) | Plan::Keys(spec, _) => {
                Box::pin(self.gather(OwnedCommand { spec, args }, since_us)).await?
            }
            Plan::Refused { spec, error } => self.refuse(spec, error).await?,
            Plan::Http => return Err(self.end_http()),
        }
        if !keeps_exception {
            self.session.clear_caching_override();
        }
        Ok(())
    }

    pub(crate) async fn execute_here(&mut self, call: &OwnedCommand, since_us: &mut u64) -> io::Result<()> {
        self.session.note_command(call.spec.id);
        if call.spec.id == CommandId::Reset {
            self.end_transaction();
            self.replies = Default::default();
            self.session.is_monitor.store(false, std::sync::atomic::Ordering::Relaxed);
        }
        let (server, session) = (self.server.clone(), self.session.clone());
        let request = Request { server: &server, session: &session, spec: call.spec, args: &call.args };
        let answer = match self.execute_unanswered(call) {
            Some(done) => done,
            None if matches!(call.spec.id, CommandId::Wait | CommandId::Debug) => {
                self.while_there(false, Box::pin(commands::run(&request))).await?.map(Some)
            }
            None => Box::pin(commands::run(&request)).await.map(Some),
        };
        let reply = answer
            .inspect_err(|error| self.server.audit(&self.session, error))
            .unwrap_or_else(|error| Some(Reply::from(error)));
        let nanos = elapsed_ns(since_us, self.now_us());
        self.count(call.spec.id, 1, nanos);
        let (is_trace, took_us) = (
            call.spec.id == CommandId::PredisTrace,
            if call.spec.id == CommandId::Wait { 0 } else { nanos / 1000 },
        );
        self.observe(usize::from(!is_trace), took_us, |_| {
            Some((call.spec, &call.args[..], &[][..])).filter(|_| !is_trace)
        });
        self.trace = is_trace
            .then(|| commands::insight::trace_parent(&call.args).ok())
            .flatten()
            .filter(|parent| parent.is_sampled);
        if let Some(reply) = reply { self.say(call.spec, &reply).await } else { self.relieve().await }
    }
}
