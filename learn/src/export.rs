//! Collects the sampled commands of all nodes, and writes them to access logs.
//!
//! ```text
//!   Models.Collect, each second --> batch: CSV, gzip --each minute--> AES-256-GCM --> spool: retries, retention --> folder
//! ```
//! No node waits for this process. Every event that does not reach a file is counted.

mod batch;
mod folder;
mod spool;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use predis_proto::admin::{CollectReply, CollectRequest};
use predis_types::Clock;

use crate::error::{LearnError, Warnings};
use crate::members::Members;
use crate::time::Time;
pub use folder::{ExportError, Folder};
pub use spool::{Counts, Limits, Spool};

/// The interval at which nodes are polled, unless they have a backlog.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The export of one cluster.
pub struct Export {
    members: Members,
    one_in: u32,
    spool: Spool,
    time: Time,
    /// Each node's incarnation, and the number of events that it has delivered or dropped in it.
    totals: BTreeMap<u64, (u64, u64)>,
}

impl Export {
    /// Makes the nodes that reply record the commands on one key in `one_in`.
    ///
    /// # Errors
    /// Returns an error if no node replies.
    pub fn begin(
        members: Members,
        one_in: u32,
        spool: Spool,
        clock: Arc<dyn Clock>,
    ) -> BoxFuture<'static, Result<Export, LearnError>> {
        Box::pin(async move {
            let mut export =
                Export { members, one_in, spool, time: Time::new(clock), totals: BTreeMap::new() };
            match export.take().await {
                Err(error) if export.totals.is_empty() => Err(error),
                _ => Ok(export),
            }
        })
    }

    /// Writes a file every `interval_ms` until `stop` completes, and a last one then. Errors are logged and retried.
    pub fn run(mut self, interval_ms: u64, mut stop: BoxFuture<'_, ()>) -> BoxFuture<'_, Counts> {
        Box::pin(async move {
            let (mut of_nodes, mut of_disk) = (Warnings::default(), Warnings::default());
            let mut closed_ms = self.time.steady_ms();
            let mut pause = POLL_INTERVAL;
            loop {
                let is_last = tokio::time::timeout(pause, &mut stop).await.is_ok();
                Warnings::default().note(self.time.check());
                let taken = self.take().await;
                pause = if matches!(taken, Ok(true)) { Duration::ZERO } else { POLL_INTERVAL };
                of_nodes.note(taken);
                let now_ms = self.time.steady_ms();
                if is_last || now_ms - closed_ms >= interval_ms || self.spool.is_batch_full() {
                    of_disk.note(self.spool.close_batch(&self.time));
                    closed_ms = now_ms;
                }
                if is_last {
                    return self.spool.finish();
                }
            }
        })
    }

    /// Polls every node once. Returns true if one of them has more events.
    async fn take(&mut self) -> Result<bool, LearnError> {
        let (nodes, request) = (self.members.find().await?, CollectRequest { one_in: self.one_in });
        let (mut has_more, mut failed) = (false, None);
        for (node, reply) in nodes.call_all(|mut node| async move { node.collect(request).await }).await {
            match reply {
                Ok(CollectReply { events, more, total, incarnation }) => {
                    let before = self.totals.insert(node, (incarnation, total));
                    let before =
                        before.map_or(total, |(then, total)| if then == incarnation { total } else { 0 });
                    self.spool.add(
                        node,
                        self.one_in,
                        &events,
                        total.saturating_sub(before + events.len() as u64),
                    );
                    has_more |= more;
                }
                Err(error) => failed = Some(error),
            }
        }
        failed.filter(|_| !has_more).map_or(Ok(has_more), Err)
    }
}
