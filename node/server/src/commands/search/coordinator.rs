//! Asks the primaries of all partitions for their parts of FT.SEARCH, FT.AGGREGATE or FT.INFO, and combines them.
//!
//! Each request lists its partitions, and fails unless the node serves all of them, so a migrating partition is never missed
//! or counted twice. It also fails unless both nodes have the same definition of the index. So [`retry`] must enclose the lookup of
//! the index too, and each attempt uses the latest placement and definition.

use super::participant::{Task, deadline_us};
use super::wait_for_definitions;
use crate::commands::Request;
use crate::context::retry_timeout;
use crate::{error::Error, proxy};
use bytes::Bytes;
use futures_util::{FutureExt, TryFutureExt, future::join_all};
use predis_engine::{LocalIndex, OwnedCommand};
use predis_resp::Reply;
use predis_search::{Aggregation, Hit, Results, Search, Statistics, Summary, Table};
use predis_types::{NodeId, PartitionId};
use std::{collections::BTreeMap, sync::Arc, time::Duration};
use tokio::time::Instant;

/// The pause between two attempts doubles from the first of these to the second.
const MIN_BACKOFF: Duration = Duration::from_millis(2);
const MAX_BACKOFF: Duration = Duration::from_millis(100);

/// At most this many results of a search on several nodes count as accesses.
const MAX_TOUCHED: usize = 1024;

pub(super) const INVALID_RESULTS: Error = Error::Message("a node sent invalid results");

/// Returns the client's page of results. `args` begin with the index's name, and `search` was parsed from the others.
pub(super) async fn search(
    request: &Request<'_>,
    index: &LocalIndex,
    search: &Search,
    args: &[Bytes],
) -> Result<Results, Error> {
    Attempt::new(request, index, args)?.search(search).await
}

/// Returns the rows of the aggregation that was parsed from the request.
pub(super) async fn aggregate(
    request: &Request<'_>,
    index: &LocalIndex,
    aggregation: &Aggregation,
) -> Result<Table, Error> {
    let attempt = Attempt::new(request, index, &request.args[1..])?;
    let statistics = attempt.statistics(&aggregation.search, Task::RowStatistics(aggregation)).await?;
    let parts = attempt.ask_all(Task::Rows(aggregation, statistics.as_ref()), Some).await?;
    let deadline_us = deadline_us(request, aggregation.search.timeout_ms);
    Ok(request.server.context.engine.executor.finish_aggregation(aggregation, parts, deadline_us)?)
}

/// Returns the state of the index that the request names.
pub(super) async fn summarize(request: &Request<'_>, index: &LocalIndex) -> Result<Summary, Error> {
    let parts =
        Attempt::new(request, index, &request.args[1..])?.ask_all(Task::Summary, Summary::decode).await?;
    let mut total = Summary::default();
    parts.into_iter().for_each(|part| total.add(part));
    Ok(total)
}

/// Returns a command whose arguments are the keys of some results.
pub(super) fn command_on(name: &'static str, hits: &[Hit]) -> OwnedCommand {
    OwnedCommand::new(name, hits.iter().map(|hit| hit.key.clone()))
}

/// Repeats an attempt while it fails with a transient error, until the retry timeout.
pub(super) async fn retry<T, F: Future<Output = Result<T, Error>>>(
    request: &Request<'_>,
    attempt: impl Fn() -> F,
) -> Result<T, Error> {
    let is_transient = |error: &Error| {
        matches!(error.to_string().split(' ').next(), Some("TRYAGAIN" | "CLUSTERDOWN" | "LOADING"))
    };
    let deadline = Instant::now() + retry_timeout(request.server.context.stall_timeout());
    let mut pause = MIN_BACKOFF;
    loop {
        match wait_for_definitions(request).and_then(|()| attempt()).await {
            Err(error)
                if is_transient(&error) && Instant::now() < deadline && !request.session.is_closing() => {}
            result => return result,
        }
        tokio::time::sleep(pause).await;
        pause = MAX_BACKOFF.min(2 * pause);
    }
}

/// One attempt, with the placement as it was when that began.
struct Attempt<'a> {
    request: &'a Request<'a>,
    index: &'a LocalIndex,
    args: &'a [Bytes],
    partitions_by_node: BTreeMap<NodeId, Vec<PartitionId>>,
}

impl<'a> Attempt<'a> {
    fn new(request: &'a Request<'a>, index: &'a LocalIndex, args: &'a [Bytes]) -> Result<Attempt<'a>, Error> {
        let topology = request.server.context.topology.load();
        let colocated = request.session.colocated_partition();
        let mut partitions_by_node = BTreeMap::<NodeId, Vec<PartitionId>>::new();
        for partition in
            topology.partitions.iter().filter(|id| colocated.is_none_or(|colocated| colocated == *id))
        {
            let primary = topology.primary(partition).ok_or(Error::ClusterDown)?;
            partitions_by_node.entry(primary).or_default().push(partition);
        }
        Ok(Attempt { request, index, args, partitions_by_node })
    }

    /// Returns the statistics of all nodes, for which `task` asks, or `None` if there is only one node.
    async fn statistics(&self, search: &Search, task: Task<'_>) -> Result<Option<Statistics>, Error> {
        let mut statistics = (self.partitions_by_node.len() > 1).then(Statistics::default);
        if let Some(total) = statistics.as_mut().filter(|_| search.needs_statistics()) {
            let decode =
                |reply| if let Reply::Bulk(bytes) = reply { Statistics::decode(&bytes) } else { None };
            self.ask_all(task, decode).await?.iter().for_each(|part| total.add(part));
        }
        Ok(statistics)
    }

    async fn search(&self, search: &Search) -> Result<Results, Error> {
        let statistics = self.statistics(search, Task::Statistics(search)).await?;
        let parts = self.ask_all(Task::Results(search, statistics.as_ref()), Results::decode).await?;
        let results = Results::merge(search, parts);
        if statistics.is_some() {
            self.touch(&results.hits);
        }
        Ok(results)
    }

    /// Counts the results as accesses. Their nodes could not, because most of their candidates do not reach the client.
    fn touch(&self, hits: &[Hit]) {
        let Request { server, session, .. } = self.request;
        if !hits.is_empty() && !session.caller().no_touch {
            let command = command_on("TOUCH", &hits[..hits.len().min(MAX_TOUCHED)]);
            let server = Arc::clone(server);
            let session = Arc::clone(session);
            tokio::spawn(async move { proxy::call_split(&server, &session, &command).await });
        }
    }

    async fn ask_all<T>(&self, task: Task<'_>, decode: fn(Reply) -> Option<T>) -> Result<Vec<T>, Error> {
        let mut calls = Vec::new();
        for (node, partitions) in &self.partitions_by_node {
            calls.push(self.ask(*node, partitions, task).boxed());
        }
        let replies = join_all(calls).await;
        replies.into_iter().map(|reply| decode(reply?).ok_or(INVALID_RESULTS)).collect()
    }

    async fn ask(&self, node: NodeId, partitions: &[PartitionId], task: Task<'_>) -> Result<Reply, Error> {
        if node == self.request.server.context.node() {
            // The other nodes get their requests first, so that all work at the same time.
            if self.partitions_by_node.len() > 1 {
                tokio::task::yield_now().await;
            }
            return task.execute(self.request, self.index, partitions).await;
        }
        call(self.request, node, &task.command(self.index, partitions, self.args)).await
    }
}

/// Executes a command on another node, as the client's user.
pub(super) async fn call(request: &Request<'_>, node: NodeId, command: &[Bytes]) -> Result<Reply, Error> {
    let unreachable = |error| Error::Raw(format!("CLUSTERDOWN the search cannot reach node {node}: {error}"));
    // A long search must not hold up the commands of other clients on a shared connection.
    let connection =
        request.server.proxy.upstream(request.session)?.exclusive(node).await.map_err(unreachable)?;
    let reply = connection.call(command).await.map_err(unreachable)?;
    connection.recycle();
    match reply {
        Reply::Error(line) => Err(Error::Raw(line.into_owned())),
        reply => Ok(reply),
    }
}
