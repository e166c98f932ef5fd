//! One node's part of FT.SEARCH, FT.AGGREGATE or FT.INFO, and the command PARTITION SEARCH, which asks another node for it.

use super::open;
use crate::commands::Request;
use crate::error::Error;
use bytes::Bytes;
use predis_engine::{IndexRequest, LocalIndex, Rejection, SearchError};
use predis_resp::Reply;
use predis_search::{Aggregation, Results, Search, Statistics, Summary};
use predis_types::PartitionId;

/// The timeout of a search without TIMEOUT. It includes the wait for an index that is being built.
const DEFAULT_TIMEOUT_MS: u64 = 10_000;

/// How long FT.INFO waits for earlier writes to be indexed, before it reports them as a backlog.
const SUMMARY_TIMEOUT_MS: u64 = 250;

/// What a node is asked for.
#[derive(Clone, Copy)]
pub(super) enum Task<'a> {
    Summary,
    Statistics(&'a Search),
    /// There are no statistics if the node is the only one.
    Results(&'a Search, Option<&'a Statistics>),
    /// The same two for an aggregation.
    RowStatistics(&'a Aggregation),
    Rows(&'a Aggregation, Option<&'a Statistics>),
}

/// Returns when work that begins now has to end, given the value of TIMEOUT.
pub(super) fn deadline_us(request: &Request<'_>, timeout_ms: Option<u64>) -> u64 {
    match timeout_ms.unwrap_or(DEFAULT_TIMEOUT_MS) {
        0 => u64::MAX,
        timeout_ms => request.server.context.clock.mono_us().saturating_add(timeout_ms.saturating_mul(1000)),
    }
}

impl Task<'_> {
    /// Returns the command for another node. `args` are those of the client's command, from the index's name on.
    pub(super) fn command(
        self,
        index: &LocalIndex,
        partitions: &[PartitionId],
        args: &[Bytes],
    ) -> Vec<Bytes> {
        let (kind, statistics) = match self {
            Task::Summary => ("SUMMARY", None),
            Task::Statistics(_) => ("STATISTICS", None),
            Task::Results(_, statistics) => ("RESULTS", statistics),
            Task::RowStatistics(_) => ("ROWSTATISTICS", None),
            Task::Rows(_, statistics) => ("ROWS", statistics),
        };
        let head = [
            "PARTITION".into(),
            "SEARCH".into(),
            kind.into(),
            index.schema.digest.to_string().into(),
            partitions.iter().flat_map(|partition| partition.0.to_le_bytes()).collect(),
            statistics.map(Statistics::encode).unwrap_or_default(),
        ];
        [&head, args].concat()
    }

    /// Does the task on this node, and returns the encoded result.
    pub(super) async fn execute(
        self,
        request: &Request<'_>,
        index: &LocalIndex,
        partitions: &[PartitionId],
    ) -> Result<Reply, Error> {
        let part = |timeout_ms| {
            let deadline_us = deadline_us(request, timeout_ms);
            IndexRequest { caller: request.session.caller(), index, partitions, deadline_us }
        };
        let executor = &request.server.context.engine.executor;
        let result = match self {
            Task::Summary => {
                executor.summarize_index(part(Some(SUMMARY_TIMEOUT_MS))).await.map(Summary::encode)
            }
            Task::Statistics(search) | Task::RowStatistics(Aggregation { search, .. }) => {
                let statistics = executor.search_statistics(part(search.timeout_ms), search).await;
                statistics.map(|statistics| Reply::Bulk(statistics.encode()))
            }
            Task::Results(search, statistics) => {
                executor.search(part(search.timeout_ms), search, statistics).await.map(Results::encode)
            }
            Task::Rows(aggregation, statistics) => {
                executor.aggregate(part(aggregation.search.timeout_ms), aggregation, statistics).await
            }
        };
        result.map_err(to_error)
    }
}

fn to_error(error: SearchError) -> Error {
    match error {
        SearchError::Rejected(Rejection::Busy) => Error::Busy,
        SearchError::Rejected(Rejection::ClusterDown) => Error::ClusterDown,
        SearchError::Rejected(_) => Error::TryAgain,
        SearchError::Building(keys) => Error::Raw(format!(
            "ERR Timeout limit was reached while the index is being built: a node has about {keys} keys left"
        )),
        SearchError::OutOfMemory => Error::Raw(
            "OOM the index does not fit into the memory limit: raise that, delete keys, or drop the index"
                .to_owned(),
        ),
        SearchError::Query(error) => error.into(),
    }
}

/// `PARTITION SEARCH task digest partitions statistics index [query [option ...]]`
pub(super) async fn run(request: &Request<'_>) -> Result<Reply, Error> {
    let [_, _, kind, digest, partitions, statistics, name, args @ ..] = request.args else {
        return Err(Error::Syntax);
    };
    let partitions: Vec<PartitionId> =
        partitions.as_chunks().0.iter().map(|bytes| PartitionId(u16::from_le_bytes(*bytes))).collect();
    if !partitions.is_sorted_by(|left, right| left < right) {
        return Err(Error::Syntax);
    }
    let (_, index) = open(request, name)?;
    if *digest != index.schema.digest.to_string() {
        return Err(Error::TryAgain);
    }
    let statistics = Statistics::decode(statistics);
    let search = || Search::parse(&index.schema, args);
    let aggregation = || Aggregation::parse(&index.schema, args);
    let task = match &kind.to_ascii_uppercase()[..] {
        b"SUMMARY" => Task::Summary,
        b"STATISTICS" => Task::Statistics(&search()?),
        b"RESULTS" => Task::Results(&search()?, statistics.as_ref()),
        b"ROWSTATISTICS" => Task::RowStatistics(&aggregation()?),
        b"ROWS" => Task::Rows(&aggregation()?, statistics.as_ref()),
        _ => return Err(Error::Syntax),
    };
    task.execute(request, &index, &partitions).await
}
