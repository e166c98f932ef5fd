//! Scripts in a batch. A script that has keys and is already cached is executed like any other command on keys. If it pauses,
//! it ends the batch, and is finished before the batch waits at its reply barrier.

use super::{BatchEnd, CommandOutcome, Pipeline, PlannedCommand};
use crate::{
    Server,
    connection::Connection,
    pipeline::{
        dispatch::{self, Plan},
        routing::Location,
    },
    scripts::{ClientHost, ScriptIdentity},
};
use predis_access::Identity;
use predis_engine::{Batch, KeyCommand, ReplyBarrier, SuspendedScript};
use predis_resp::CommandSpec;
use predis_shard::Request;
use std::sync::Arc;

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

impl Pipeline<'_> {
    /// Executes a command of the EVAL or FCALL family, and buffers its reply or its error. Returns `Err` if the batch has to end
    /// before the command has a reply.
    #[inline(never)]
    pub(super) fn execute_script(
        &mut self,
        batch: &mut Batch<'_>,
        command: &PlannedCommand<'_>,
        identity: Option<&Identity>,
        now_us: u64,
    ) -> Result<CommandOutcome, BatchEnd> {
        let &PlannedCommand { args, spec, slot, partition, hash } = command;
        let Connection { server, session, output, .. } = &mut *self.connection;
        // Monitors see a batch's commands at its end, which would be after the commands that the script has called.
        let program = identity
            .filter(|_| !server.insight.is_monitored())
            .and_then(|identity| server.cached_program(identity.tenant, spec, args))
            .ok_or_else(|| BatchEnd::Other(Plan::Unbatched(spec, Some(slot))))?;
        if let Some(error) = dispatch::over_quota(spec, identity, now_us) {
            return Err(BatchEnd::OverQuota(spec, command.partition, error));
        }

        let command = KeyCommand {
            partition,
            request: Request { command: spec, args, owned: self.requests.owned, hash },
            tracked_reader: session.tracked_reader(),
            may_use_replica: false,
        };
        let location = Location { slot, partition };
        let start = output.bytes.len();
        let host = ClientHost::new(server, session);
        match batch.execute_script(&command, program, &host, output) {
            Ok(script @ Some(_)) => Err(BatchEnd::Paused(Box::new(PausedScript {
                server: server.clone(),
                spec,
                location,
                identity: host.identity,
                script,
            }))),
            Err(rejection) if self.must_retry(rejection) => Ok(CommandOutcome::Deferred),
            result => Ok(self.complete_command(spec, location, start, result.map(drop))),
        }
    }

    /// Runs the script that has ended a batch to its end, as the last command of that batch.
    pub(super) async fn finish_script(&mut self, mut paused: Box<PausedScript>, barrier: &mut ReplyBarrier) {
        let Some(script) = paused.script.take() else { return };
        let Connection { server, session, output, .. } = &mut *self.connection;
        let start = output.bytes.len();
        let host = ClientHost { server, session, identity: std::mem::take(&mut paused.identity) };
        let result = server.context.engine.executor.finish_script(script, &host, barrier, output).await;
        self.complete_command(paused.spec, paused.location, start, result);
        self.next += 1;
    }
}
