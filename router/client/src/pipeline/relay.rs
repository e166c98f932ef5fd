//! The pipelines of a proxy, which passes error replies on instead of interpreting them.

use super::run::{Pending, Run};
use crate::{call::Call, client::Client, error::CallError, relayed::Relayed};
use bytes::Bytes;
use futures_util::future::join_all;
use predis_resp::{CommandSpec, FOR_EVER, Reply};
use predis_types::PartitionId;
use std::time::Duration;

/// A command that a proxy has checked, and whose keys are all in one partition.
#[derive(Clone, Copy, Debug)]
pub struct RoutedCommand<'a> {
    /// The command's row in the command table.
    pub spec: &'static CommandSpec,
    /// The arguments, beginning with the command's name.
    pub args: &'a [&'a [u8]],
    /// The partition of its keys.
    pub partition: PartitionId,
}

impl Client {
    /// Executes non-blocking commands on keys, in order within each partition, and returns the result of each as
    /// [`Client::relay_in_order`] does. It takes one round trip if the partitions have the same primary.
    ///
    /// `owned` is empty, or has the arguments of the only command. Long ones are then sent without a copy.
    pub async fn relay(
        &self,
        commands: &[RoutedCommand<'_>],
        owned: &[Bytes],
        limit: Duration,
    ) -> Vec<Result<Relayed, CallError>> {
        let owned = if commands.len() == 1 { owned } else { &[] };
        let mut run = Vec::with_capacity(commands.len());
        for (position, &RoutedCommand { spec, args, partition }) in commands.iter().enumerate() {
            let call = Call { owned, needs_primary: true, ..Call::new(spec, args) };
            run.push(Pending { position, partition, lane: usize::from(partition.0), call });
        }
        let _forgets = self.forget_after(&run);
        Run::new(self.core(), run, limit.min(FOR_EVER)).execute_on_node().await
    }

    /// Executes commands concurrently, and returns the result of each as [`Client::relay_in_order`] does. They may take effect in
    /// any order. [`Client::relay`] costs less for the commands of one node.
    pub async fn call_unordered(
        &self,
        commands: &[RoutedCommand<'_>],
        limit: Duration,
    ) -> Vec<Result<Relayed, CallError>> {
        let calls: Vec<_> = commands
            .iter()
            .map(|command| self.execute_within(command.args, &[], limit.min(FOR_EVER)))
            .collect();
        join_all(calls).await.into_iter().map(|result| result.map(Relayed::Decoded)).collect()
    }

    /// Executes commands in order, and returns the result of each as [`Client::call_raw`] does. `limit` applies to each
    /// command.
    ///
    /// A client [for a proxy](Client::for_proxy) sends them in one round trip if they are all for one partition and none is a
    /// blocking or very large command. That requires nodes that know [`crate::ORDERED_CONNECTION`]. Otherwise they are sent
    /// one at a time. An application should use [`Client::pipeline`].
    pub async fn call_in_order(
        &self,
        commands: &[&[Bytes]],
        limit: Duration,
    ) -> Vec<Result<Reply, CallError>> {
        let borrowed: Vec<Vec<&[u8]>> =
            commands.iter().map(|args| args.iter().map(AsRef::as_ref).collect()).collect();
        let results = self.relay_in_order(&borrowed, limit).await;
        results.into_iter().map(|result| result.map(Relayed::into_reply)).collect()
    }

    /// Like [`Client::call_in_order`], but borrows the arguments, and leaves a proxy's plain replies encoded.
    pub async fn relay_in_order(
        &self,
        commands: &[Vec<&[u8]>],
        limit: Duration,
    ) -> Vec<Result<Relayed, CallError>> {
        let limit = limit.min(FOR_EVER);
        let run = self.plan_run(commands);
        if self.core().reach.is_proxy
            && run.len() == commands.len()
            && run.iter().all(|pending| pending.partition == run[0].partition)
        {
            return self.execute_run(run, limit).await;
        }
        let mut results = Vec::with_capacity(commands.len());
        for args in commands {
            results.push(Box::pin(self.execute_within(args, &[], limit)).await.map(Relayed::Decoded));
        }
        results
    }
}
