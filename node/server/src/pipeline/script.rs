//! Scripts in a batch. A script that has keys and is already cached is executed like any other command on keys. If it pauses,
//! it ends the batch, and is finished before the batch waits at its reply barrier.

use super::{BatchEnd, BufferedReply, Pipeline, PlannedCommand, ReplySource};
use crate::{
    Server,
    clients::session::ListenerKind,
    connection::Connection,
    pipeline::{dispatch::Plan, routing::Location},
    scripts::{ClientHost, ScriptIdentity},
};
use predis_access::Identity;
use predis_engine::{Batch, KeyCommand, Rejection, ReplyBarrier, SuspendedScript};
use predis_resp::CommandSpec;
use predis_shard::Request;
use std::{
    ops::ControlFlow::{self, Break, Continue},
    sync::Arc,
};

/// A script that has paused in a batch. Dropping it releases its partition.
pub(super) struct PausedScript {
    server: Arc<Server>,
    spec: &'static CommandSpec,
    location: Location,
    identity: ScriptIdentity,
    /// `None` once the engine has taken the script back.
    script: Option<SuspendedScript>,
}

impl Drop for PausedScript {
    fn drop(&mut self) {
        if let Some(script) = self.script.take() {
            self.server.context.engine.executor.abandon_script(script);
        }
    }
}

impl<'p> Pipeline<'p> {
    /// Executes a command of the EVAL or FCALL family, and buffers its reply or its error.
    #[inline(never)]
    pub(super) fn execute_script(
        &mut self,
        batch: &mut Batch<'_>,
        command: &PlannedCommand<'p>,
        identity: Option<&Identity>,
        now_us: u64,
    ) -> ControlFlow<BatchEnd> {
        let &PlannedCommand { args, spec, slot, partition, hash, .. } = command;
        // The script may use the keys of the commands that have been set aside.
        if !self.forwarded.is_empty() {
            return Break(BatchEnd::Full);
        }
        let unbatched = || Break(BatchEnd::Other(Plan::Unbatched(spec, Some(slot))));
        let server = &self.connection.server;
        // Monitors see a batch's commands at its end, which would be after the commands that the script has called.
        let program = identity
            .filter(|_| !server.insight.is_monitored())
            .and_then(|identity| server.cached_program(identity.tenant, spec, args));
        let Some(program) = program else { return unbatched() };
        if let Some(error) = self.over_quota(spec, identity, now_us) {
            return Break(BatchEnd::OverQuota(spec, partition, error));
        }

        let Connection { server, session, output, .. } = &mut *self.connection;
        let call = KeyCommand {
            partition,
            request: Request { command: spec, args, owned: self.requests.owned, hash },
            tracked_reader: session.tracked_reader(),
            may_use_replica: false,
        };
        let location = Location { slot, partition };
        let start = output.bytes.len();
        let host = ClientHost::new(server, session);
        match batch.execute_script(&call, program, &host, output) {
            Ok(script @ Some(_)) => Break(BatchEnd::Paused(Box::new(PausedScript {
                server: server.clone(),
                spec,
                location,
                identity: host.identity,
                script,
            }))),
            Ok(None) => {
                self.complete_command(BufferedReply {
                    spec,
                    partition,
                    start,
                    source: ReplySource::Executed,
                });
                Continue(())
            }
            // Only outside a batch can it join the queue of the transactions that wait for locks.
            Err(Rejection::Wait) if batch.script_may_leave_slot(&host) => unbatched(),
            Err(rejection) if session.listener == ListenerKind::Proxy && !rejection.was_executed() => {
                unbatched()
            }
            Err(rejection) => self.handle_rejection(command, rejection, None),
        }
    }

    /// Runs the script that has ended a batch to its end, as the last command of that batch.
    pub(super) async fn finish_script(&mut self, mut paused: Box<PausedScript>, barrier: &mut ReplyBarrier) {
        let Some(script) = paused.script.take() else { return };
        let Connection { server, session, output, .. } = &mut *self.connection;
        let start = output.bytes.len();
        let host = ClientHost { server, session, identity: std::mem::take(&mut paused.identity) };
        let PausedScript { spec, location, .. } = *paused;
        let partition = location.partition;
        match server.context.engine.executor.finish_script(script, &host, barrier, output).await {
            Ok(()) => {
                self.complete_command(BufferedReply { spec, partition, start, source: ReplySource::Executed })
            }
            Err(rejection) => self.complete_rejected(spec, location, rejection),
        }
    }
}
