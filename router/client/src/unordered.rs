//! Sends commands that need no order among each other, with one timer for all and no future for each.
//!
//! ```text
//! queue each command on its primary's connection -> await the replies -> all are final: done
//!                                                                    '-> otherwise the rest continue as ordinary calls
//! ```

use crate::{
    call::{Call, FirstAttempt},
    client::Client,
    connection::Connection,
    error::CallError,
    plan::partition_place,
    relayed::Relayed,
    upstream::Upstream,
};
use futures_util::future::join_all;
use predis_resp::{CommandSpec, FOR_EVER, Reply, Travel};
use predis_types::PartitionId;
use smallvec::SmallVec;
use std::{sync::Arc, time::Duration};
use tokio::time::{Instant, timeout_at};

/// Replies are awaited in order for this long. After that, a slow node no longer delays the retries of other nodes' commands.
const IN_ORDER_WAIT: Duration = Duration::from_millis(250);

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

impl RoutedCommand<'_> {
    fn call(&self) -> Call<'_> {
        Call::new(self.spec, self.args)
    }

    fn uses_shared_connection(&self) -> bool {
        self.spec.travel() == Travel::Shared && !self.spec.runs_script() && self.call().is_quick()
    }
}

impl Client {
    /// Executes commands concurrently, and returns the result of each as [`Client::relay_in_order`] does. They may take effect in
    /// any order. For a client [of a proxy](Client::for_proxy), this costs much less than separate calls.
    pub async fn call_unordered(
        &self,
        commands: &[RoutedCommand<'_>],
        limit: Duration,
    ) -> Vec<Result<Relayed, CallError>> {
        let began = Instant::now();
        let mut attempts = self.send_at_once(commands, began);
        let mut results = Vec::with_capacity(commands.len());
        if attempts.iter().all(Option::is_some) {
            let receive = async {
                for attempt in attempts.iter_mut().flatten() {
                    let Some(reply) = attempt.successful_reply().await else { break };
                    self.core().budget.deposit();
                    results.push(Ok(reply));
                }
            };
            let _ = timeout_at(began + limit.min(IN_ORDER_WAIT), receive).await;
        }
        if results.len() < commands.len() {
            let mut calls = Vec::new();
            for (command, attempt) in commands.iter().zip(attempts).skip(results.len()) {
                calls.push(self.finish(command, attempt, limit.min(FOR_EVER)));
            }
            results.extend(join_all(calls).await.into_iter().map(|result| result.map(Relayed::Decoded)));
        }
        results
    }

    /// Queues each command that has an open connection with free capacity.
    fn send_at_once(&self, commands: &[RoutedCommand<'_>], now: Instant) -> Vec<Option<FirstAttempt>> {
        let reach = &self.core().reach;
        let routing = self.core().routing();
        let due = now + reach.silence_limit.get();
        let mut connections = SmallVec::<[(Arc<Upstream>, Arc<Connection>); 4]>::new();
        let send = |command: &RoutedCommand<'_>| {
            // An application's call also has to update its near cache and its records for WAIT.
            if !reach.is_proxy || reach.near.is_some() || !command.uses_shared_connection() {
                return None;
            }
            let upstream = routing.primary(command.partition)?;
            let connection = match connections.iter().find(|(known, _)| Arc::ptr_eq(known, &upstream)) {
                Some((_, connection)) => connection.clone(),
                None => {
                    let connection = upstream.healthy_connection()?;
                    connections.push((upstream.clone(), connection.clone()));
                    connection
                }
            };
            let reply = connection.try_send((command.args, &[]), due)?;
            Some(FirstAttempt::new(upstream, connection, reply, now))
        };
        commands.iter().map(send).collect()
    }

    async fn finish(
        &self,
        command: &RoutedCommand<'_>,
        attempt: Option<FirstAttempt>,
        limit: Duration,
    ) -> Result<Reply, CallError> {
        let Some(attempt) = attempt else { return self.execute_within(command.args, &[], limit).await };
        let place = partition_place(command.partition);
        self.core().continue_call(place, &command.call(), limit, Some(Box::new(attempt))).await
    }
}
