//! Runs a script in an interactive transaction. The VM runs on this node, and each call is one round trip to its keys' node.

use super::{Interactive, deletes::Deletes};
use crate::{error::Error, scripts::ClientHost, transaction::locking::Failure};
use predis_engine::{CoordinatedScript, OwnedCommand, ScriptStep, TransactionHost};
use predis_resp::{CommandId, Reply};
use predis_types::planted::{self, Bug};

/// A script lets other tasks run after this many calls.
const CALLS_PER_YIELD: u32 = 64;

/// The COUNT of a script's SCAN that gives none. Each page is a round trip, so it is above the usual default.
const SCRIPT_SCAN_COUNT: &str = "100";

/// Returns the name under which a script is counted: its SHA1, or the name of a function.
pub(super) fn name(command: &OwnedCommand) -> String {
    let argument = &command.args[1];
    match command.spec.id {
        CommandId::Eval | CommandId::EvalRo => predis_script::sha1(argument),
        _ => String::from_utf8_lossy(argument).to_lowercase(),
    }
}

impl Interactive<'_> {
    /// Executes a command of the EVAL or FCALL family.
    pub(super) async fn run_script(
        &mut self,
        command: &OwnedCommand,
        host: &ClientHost<'_>,
    ) -> Result<Reply, Failure> {
        let program = match self.server().find_program(self.caller.tenant, command).await {
            Ok(program) => program,
            Err(line) => return Ok(Reply::error(line)),
        };
        self.lock_keys(std::slice::from_ref(command)).await?;
        let needs_memory = program.flags.is_some_and(|flags| flags.writes() && !flags.allows_oom());
        if needs_memory && !self.has_written() && self.is_memory_full() {
            return Ok(Error::OutOfMemory.into());
        }
        let context = &self.server().context;
        match context.engine.executor.start_coordinated_script(
            self.caller,
            command,
            program,
            context.random(),
        ) {
            Ok(script) => self.drive_script(script, host).await,
            Err(reply) => Ok(reply),
        }
    }

    /// Runs a script that has started to its end, and returns its reply.
    async fn drive_script(
        &mut self,
        mut script: CoordinatedScript,
        host: &ClientHost<'_>,
    ) -> Result<Reply, Failure> {
        let executor = &host.server.context.engine.executor;
        // A script's SELECT does not outlast it.
        let database = self.caller.database;
        self.has_run_script = true;
        self.first_write_needs_memory = script.first_write_needs_memory();
        let mut deletes = None;
        let result = self.serve(&mut script, &mut deletes, host).await;
        self.first_write_needs_memory = true;
        self.caller.database = database;
        match &result {
            Ok(reply) => script.finish(executor, reply, host),
            Err(_) => script.abort(executor),
        }
        if let (Ok(_), Some(deletes)) = (&result, &mut deletes) {
            self.send_deletes(deletes).await?;
        }
        result
    }

    async fn serve(
        &mut self,
        script: &mut CoordinatedScript,
        deletes: &mut Option<Deletes>,
        host: &ClientHost<'_>,
    ) -> Result<Reply, Failure> {
        let executor = &host.server.context.engine.executor;
        let mut calls_since_yield = 0;
        loop {
            let step = script.advance(executor, host, &mut self.outbox);
            self.caller.database = script.database();
            match step {
                ScriptStep::Done(reply) => return Ok(reply),
                ScriptStep::Call(mut command) => {
                    if command.spec.id == CommandId::Scan {
                        // The last COUNT is the one that applies.
                        command.args.splice(2..2, ["COUNT".into(), SCRIPT_SCAN_COUNT.into()]);
                    }
                    let reply = self.execute_call(deletes, &command).await?;
                    script.reply(executor, command.spec, reply, host);
                    if planted::active(Bug::ScriptReleasesLocks) {
                        self.coordinator.unlock().await;
                        self.locks = Default::default();
                    }
                }
                ScriptStep::NodeCall(command) => {
                    let spec = command.spec;
                    let reply = self.coordinator.while_renewing(host.execute_on_node(command)).await;
                    script.reply(executor, spec, reply, host);
                }
                ScriptStep::Paused => calls_since_yield = CALLS_PER_YIELD,
            }
            // Calls on this node never wait, so a loop of them would keep the thread.
            calls_since_yield += 1;
            if calls_since_yield > CALLS_PER_YIELD {
                calls_since_yield = 0;
                self.coordinator.confirm_old_locks().await?;
                tokio::task::yield_now().await;
            }
        }
    }
}
