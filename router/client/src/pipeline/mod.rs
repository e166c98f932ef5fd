//! Pipelines: several commands in one round trip, in their order.
//!
//! ```text
//! SET a   SET b   GET a   |   MGET a b   |   INCR b   GET a
//! '--- a run: one pipeline for each ---'        '--- the next run
//!      partition, all at once       '--- a barrier: alone, after everything before it
//! ```

mod relay;
mod run;

pub use relay::RoutedCommand;

use crate::{
    call::{Call, Place},
    client::Client,
    command::Command,
    error::CallError,
    near::Forgets,
    plan::{Plan, plan},
    relayed::Relayed,
};
use predis_resp::Reply;
use run::{Pending, Run};
use std::time::Duration;

impl Client {
    /// Sends commands without waiting for each other's replies, and returns their results in order.
    ///
    /// Commands on the same key are executed in order, also across redirects and failovers. Commands on different partitions are
    /// executed concurrently. Any other command, such as WAIT, a blocking command or an MGET across slots, waits for all commands
    /// before it. Reads go to the primary, so they see the pipeline's writes. The deadline applies to each command.
    ///
    /// A command that the node rejects does not stop the pipeline. After one that cannot be delivered, the commands that would
    /// have to follow it are not sent, and fail with `TRYAGAIN`.
    ///
    /// ```no_run
    /// # async fn example(client: predis_client::Client) -> Result<(), predis_client::CallError> {
    /// use predis_client::Command;
    ///
    /// let commands = [Command::new("INCR").arg("visits"), Command::new("EXPIRE").arg("visits").number(60)];
    /// for result in client.pipeline(&commands).await {
    ///     println!("{:?}", result?);
    /// }
    /// # Ok(()) }
    /// ```
    pub async fn pipeline(&self, commands: &[Command]) -> Vec<Result<Reply, CallError>> {
        let commands: Vec<Vec<&[u8]>> = commands.iter().map(Command::args).collect();
        let results = self.execute_pipeline(&commands).await;
        results.into_iter().map(|result| result.and_then(CallError::check)).collect()
    }

    /// Like [`Client::pipeline`], but an error reply is a reply.
    pub(crate) async fn execute_pipeline(&self, commands: &[Vec<&[u8]>]) -> Vec<Result<Reply, CallError>> {
        let client = self.on_primary();
        let mut results: Vec<Result<Reply, CallError>> = Vec::with_capacity(commands.len());
        while let Some(next) = commands.get(results.len()) {
            let start = results.len();
            let run = self.plan_run(&commands[start..]);
            if run.is_empty() {
                results.push(client.execute(next).await);
            } else {
                let relayed = self.execute_run(run, self.limit()).await;
                results.extend(relayed.into_iter().map(|result| result.map(Relayed::into_reply)));
            }
            let mut errors = results[start..].iter().filter_map(|result| result.as_ref().err());
            if let Some(skipped) =
                errors.find(|error| error.is_delivery_failure()).map(CallError::skipped_after)
            {
                results.resize(commands.len(), Err(skipped));
            }
        }
        results
    }

    /// Returns the longest run at the start of `commands`.
    fn plan_run<'a>(&self, commands: &'a [Vec<&'a [u8]>]) -> Vec<Pending<'a>> {
        let view = self.view();
        let mut run = Vec::new();
        for (position, args) in commands.iter().enumerate() {
            let Ok(Plan::Whole(spec, Place::Partition { partition, lane })) = plan(args, &view) else {
                break;
            };
            let call = Call { needs_primary: true, ..Call::new(spec, args) };
            if call.timeout().is_some() || call.is_bulky() {
                break;
            }
            run.push(Pending { position, partition, lane, call });
        }
        run
    }

    async fn execute_run(&self, run: Vec<Pending<'_>>, limit: Duration) -> Vec<Result<Relayed, CallError>> {
        let _forgets = self.forget_after(&run);
        Run::new(self.core(), run, limit).execute_by_partition(None).await
    }

    /// Returns guards that remove what a run writes from the near cache when they are dropped.
    fn forget_after<'a>(&'a self, run: &[Pending<'a>]) -> Option<Vec<Forgets<'a>>> {
        let near = self.core().reach.near.as_ref()?;
        Some(run.iter().map(|Pending { call, .. }| near.forget_after(call.spec, call.args)).collect())
    }
}
