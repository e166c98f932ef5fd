//! Executes this node's part of a search.
//!
//! ```text
//! check that each partition is served -> index what was written before now -> query the index -> read the keys that it found
//! ```
//! No partition is locked during the query. A key that has changed by the time it is read is tested again, so the fields that a
//! client gets always satisfy its query.

use super::{Batch, Executor, Rejection, Suppressed, operation::Operation};
use crate::{
    indexes::{LocalIndex, Progress, Unavailable, to_document},
    partitions::{Caller, LockScope},
    threads::block_in_place,
};
use predis_resp::Reply;
use predis_search::{
    Aggregation, Budget, Document, Error, Hit, Index, Match, Results, Scope, Search, Statistics, Summary,
    Table,
};
use predis_shard::{DocumentRead, StoredDocument};
use predis_types::{
    PartitionId,
    planted::{self, Bug},
};
use std::{collections::BTreeMap, time::Duration};
use tokio::{runtime::Handle, sync::Semaphore};

/// A query that needs more work than this, which is about half a millisecond, gets a thread to itself.
const MAX_INLINE_WORK: u64 = 500_000;

/// The same for the fields of one document.
const MAX_INLINE_BYTES: usize = 64 << 10;

/// The maximum size of one node's results.
const MAX_RESULT_BYTES: usize = 256 << 20;

/// How often a query runs at most while documents that it finds have stopped matching. The last attempt omits those.
const MAX_ATTEMPTS: usize = 3;

/// The number of documents that are read before other tasks get their turn.
const READS_PER_YIELD: usize = 64;

/// An aggregation may take the node's memory limit divided by this number, but at least these bytes, and at most [`MAX_RESULT_BYTES`].
const AGGREGATION_MEMORY_DIVISOR: u64 = 16;
const MIN_AGGREGATION_BYTES: u64 = 16 << 20;

/// The number of documents that an aggregation reads at a time.
const AGGREGATED_PER_STEP: usize = 512;

/// After FT.ALTER, a search that names no new field waits for those fields only if at most this many keys remain to be read.
const MAX_AWAITED_STALE: u64 = 5_000;

const BUSY_POLL: Duration = Duration::from_millis(1);

/// The part of an index that this node is asked about.
#[derive(Clone, Copy)]
pub struct IndexRequest<'a> {
    /// The client.
    pub caller: Caller,
    /// The index.
    pub index: &'a LocalIndex,
    /// The partitions, in ascending order. This node must serve all of them.
    pub partitions: &'a [PartitionId],
    /// When to give up, in microseconds of the monotonic clock.
    pub deadline_us: u64,
}

/// Why a node has no results for a search.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SearchError {
    /// It does not serve one of the partitions.
    Rejected(Rejection),
    /// At the deadline, the index still had to examine about this many keys.
    Building(u64),
    /// The index does not fit into the tenant's budget.
    OutOfMemory,
    /// The query has failed.
    Query(Error),
}

impl From<Rejection> for SearchError {
    fn from(rejection: Rejection) -> SearchError {
        SearchError::Rejected(rejection)
    }
}

impl From<Error> for SearchError {
    fn from(error: Error) -> SearchError {
        SearchError::Query(error)
    }
}

/// The partitions from which an index has documents, each with the epoch of its feed.
type Feeds = BTreeMap<PartitionId, u64>;

impl Executor {
    /// Returns the state of an index, once it has all earlier writes or the deadline has come.
    ///
    /// # Errors
    /// This node does not serve one of the partitions.
    pub async fn summarize_index(&self, request: IndexRequest<'_>) -> Result<Summary, SearchError> {
        let (partitions, unfinished) = match self.catch_up(request, usize::MAX).await {
            Ok(feeds) => (feeds.into_keys().collect(), Vec::new()),
            Err(error @ SearchError::Rejected(_)) => return Err(error),
            Err(_) => (request.partitions.to_vec(), self.survey(request).await?),
        };
        let mut summary = request.index.contents().await.summary(&partitions);
        summary.backlog = unfinished.iter().map(Progress::backlog).sum();
        summary.paused_nodes = unfinished.iter().any(Progress::is_paused).into();
        Ok(summary)
    }

    /// Returns this node's part of the statistics by which a search scores documents.
    ///
    /// # Errors
    /// See [`SearchError`].
    pub async fn search_statistics(
        &self,
        request: IndexRequest<'_>,
        search: &Search,
    ) -> Result<Statistics, SearchError> {
        let feeds = self.catch_up(request, search.named_fields()).await?;
        self.query(request, &feeds, |index, scope, budget| index.statistics(search, scope, budget)).await
    }

    /// Returns this node's results. If it is given no `statistics`, it is the search's only node: the results are then exactly
    /// the client's page, and count as accesses.
    ///
    /// # Errors
    /// See [`SearchError`].
    pub async fn search(
        &self,
        request: IndexRequest<'_>,
        search: &Search,
        statistics: Option<&Statistics>,
    ) -> Result<Results, SearchError> {
        let is_only_node = statistics.is_none();
        let find = |index: &Index, scope: Scope<'_>, budget: &mut Budget<'_>| {
            let statistics = match statistics {
                None if search.needs_statistics() => index.statistics(search, scope, budget)?,
                given => given.cloned().unwrap_or_default(),
            };
            Ok((index.search(search, scope, &statistics, is_only_node, budget)?, statistics))
        };
        let mut results = Results::default();
        for _ in 0..MAX_ATTEMPTS {
            let feeds = self.catch_up(request, search.named_fields()).await?;
            let ((total, matches), statistics) = self.query(request, &feeds, find).await?;
            let mut loader = Loader::new(self, request, search, &statistics, MAX_RESULT_BYTES);
            let found = matches.len();
            let hits = loader.load(matches, is_only_node && !request.caller.no_touch).await?;
            results = Results { total: total - (found - hits.len()) as u64, hits };
            if results.total == total {
                break;
            }
        }
        self.wait_for_commit(request).await?;
        Ok(results)
    }

    /// Runs the first stage of an aggregation on this node's documents, and returns the encoded result. The documents do not count as
    /// accesses. Without `statistics`, this is the only node.
    ///
    /// # Errors
    /// See [`SearchError`].
    pub async fn aggregate(
        &self,
        request: IndexRequest<'_>,
        aggregation: &Aggregation,
        statistics: Option<&Statistics>,
    ) -> Result<Reply, SearchError> {
        let search = &aggregation.search;
        let statistics = match statistics {
            None if search.needs_statistics() => self.search_statistics(request, search).await?,
            given => given.cloned().unwrap_or_default(),
        };
        let feeds = self.catch_up(request, search.named_fields()).await?;
        let mut selection =
            self.query(request, &feeds, |index, scope, budget| index.select(search, scope, budget)).await?;
        let max_bytes = self.aggregation_limit_bytes();
        let mut partial = aggregation.begin(max_bytes);
        aggregation.skip(&mut partial, selection.skipped);
        let is_late = || self.partitions.clock.mono_us() >= request.deadline_us;
        while !selection.is_empty() {
            let next = |index: &Index, _: Scope<'_>, budget: &mut Budget<'_>| {
                index.next_matches(search, &statistics, &selection, AGGREGATED_PER_STEP, budget)
            };
            let (matches, rest) = self.query(request, &feeds, next).await?;
            selection = rest;
            let loaded = Loader::new(self, request, search, &statistics, max_bytes).load_rows(matches).await;
            let hits = loaded.map_err(|error| match error {
                SearchError::Query(Error::TooLarge) => Error::AggregationTooLarge(max_bytes).into(),
                other => other,
            })?;
            block_in_place(|| aggregation.add(&mut partial, hits, &mut Budget::until(&is_late)))?;
            if is_late() {
                return Err(Error::Timeout.into());
            }
            tokio::task::yield_now().await;
        }
        self.wait_for_commit(request).await?;
        Ok(block_in_place(|| aggregation.encode(partial)))
    }

    /// Merges the results of [`Executor::aggregate`] on all nodes, and runs the further stages.
    ///
    /// # Errors
    /// A step fails, or the time or the memory is used up.
    pub fn finish_aggregation(
        &self,
        aggregation: &Aggregation,
        parts: Vec<Reply>,
        deadline_us: u64,
    ) -> Result<Table, Error> {
        let is_late = || self.partitions.clock.mono_us() >= deadline_us;
        block_in_place(|| {
            aggregation.finish(parts, self.aggregation_limit_bytes(), &mut Budget::until(&is_late))
        })
    }

    /// Returns the most memory that the rows or groups of one aggregation may take on this node.
    pub fn aggregation_limit_bytes(&self) -> usize {
        let share = self.memory.limit_bytes().map_or(u64::MAX, |bytes| bytes / AGGREGATION_MEMORY_DIVISOR);
        share.clamp(MIN_AGGREGATION_BYTES, MAX_RESULT_BYTES as u64) as usize
    }

    /// The index may have seen writes that are not committed yet, and a survey waits for them.
    async fn wait_for_commit(&self, request: IndexRequest<'_>) -> Result<(), Rejection> {
        if self.memory.tenants.load().is_quorum(request.caller.tenant) {
            self.survey(request).await?;
        }
        Ok(())
    }

    /// Returns how far the index has followed each partition. It counts as a read of all of them, with one reply barrier.
    async fn survey(&self, request: IndexRequest<'_>) -> Result<Vec<Progress>, Rejection> {
        let check = |batch: &mut Batch<'_>, partition| {
            let progress = |operation: &mut Operation<'_>| {
                Ok(request.index.progress_in(operation.shard, operation.cx.pool))
            };
            batch.run(partition, false, LockScope::all, progress, || 0)
        };
        let (results, barrier) = {
            let mut batch = self.batch(request.caller, self.partitions.clock.mono_us());
            let results: Vec<_> =
                request.partitions.iter().map(|partition| check(&mut batch, *partition)).collect();
            (results, batch.finish())
        };
        if self.wait_for(barrier).await.suppressed != Suppressed::Nothing {
            return Err(Rejection::TryAgain);
        }
        let mut all = Vec::with_capacity(results.len());
        for (&partition, result) in request.partitions.iter().zip(results) {
            all.push(match result {
                Err(Rejection::Wait) => {
                    self.run_one(request.caller, partition, |batch| check(batch, partition)).await?
                }
                result => result?,
            });
        }
        Ok(all)
    }

    /// Indexes everything that was written before this call, at least in the schema's first `named_fields` fields.
    async fn catch_up(&self, request: IndexRequest<'_>, named_fields: usize) -> Result<Feeds, SearchError> {
        let survey = self.survey(request).await?;
        let mut later_backlog: u64 = survey.iter().map(Progress::backlog).sum();
        let needs_new_fields = named_fields > request.index.older_fields;
        let awaits_new_fields = needs_new_fields || later_backlog <= MAX_AWAITED_STALE;
        let mut feeds = Feeds::new();
        for (&id, mut progress) in request.partitions.iter().zip(survey) {
            let partition = self.partitions.get(id).ok_or(Rejection::ClusterDown)?;
            later_backlog -= progress.backlog();
            // The epoch and the version to reach. Later writes are not waited for, or a search could wait for ever.
            let mut target: Option<(u64, u64)> = None;
            let mut has_stepped = false;
            loop {
                match progress {
                    Progress::Unavailable(Unavailable::NotPrimary) => return Err(Rejection::TryAgain.into()),
                    Progress::Unavailable(Unavailable::Busy) => tokio::time::sleep(BUSY_POLL).await,
                    Progress::Empty => break,
                    Progress::Unknown(_) => {}
                    Progress::Following { position, has_documents, lacks_memory } => {
                        if lacks_memory && (position.unread > 0 || needs_new_fields) {
                            return Err(SearchError::OutOfMemory);
                        }
                        target.take_if(|(epoch, _)| *epoch != position.epoch);
                        let (_, version) = *target.get_or_insert((position.epoch, position.latest));
                        let has_fields = position.stale == 0 || !awaits_new_fields || lacks_memory;
                        if position.taken >= version && position.unread == 0 && has_fields
                            || planted::active(Bug::SearchIgnoresBacklog)
                        {
                            feeds.extend(has_documents.then_some((id, position.epoch)));
                            break;
                        }
                    }
                }
                if self.partitions.clock.mono_us() >= request.deadline_us {
                    return Err(SearchError::Building(later_backlog + progress.backlog()));
                }
                if std::mem::replace(&mut has_stepped, true) {
                    tokio::task::yield_now().await;
                }
                progress = request.index.step(&self.indexes, partition).await;
            }
        }
        Ok(feeds)
    }

    /// Runs `work` on the index. If that takes long, it runs again on a thread of its own.
    async fn query<R>(
        &self,
        request: IndexRequest<'_>,
        feeds: &Feeds,
        work: impl Fn(&Index, Scope<'_>, &mut Budget<'_>) -> Result<R, Error>,
    ) -> Result<R, SearchError> {
        let partitions: Vec<PartitionId> = feeds.keys().copied().collect();
        let run = |index: &Index, budget: &mut Budget<'_>| {
            if feeds.iter().any(|(id, epoch)| request.index.epoch(*id) != Some(*epoch)) {
                return Err(Rejection::TryAgain.into());
            }
            Ok(work(
                index,
                Scope { partitions: &partitions, now_ms: self.partitions.now().steady.steady_ms },
                budget,
            )?)
        };
        let inline = run(&*request.index.contents().await, &mut Budget::of(MAX_INLINE_WORK));
        if !matches!(inline, Err(SearchError::Query(Error::Timeout))) {
            return inline;
        }
        // More such threads than workers would take the processors away from other commands.
        let threads =
            self.search_threads.get_or_init(|| Semaphore::new(Handle::current().metrics().num_workers()));
        let _permit = threads.acquire().await;
        let index = request.index.contents().await;
        block_in_place(|| {
            run(&index, &mut Budget::until(&|| self.partitions.clock.mono_us() >= request.deadline_us))
        })
    }
}

/// Reads the documents that a query has found.
struct Loader<'a> {
    executor: &'a Executor,
    request: IndexRequest<'a>,
    search: &'a Search,
    statistics: &'a Statistics,
    free_bytes: usize,
}

impl<'a> Loader<'a> {
    fn new(
        executor: &'a Executor,
        request: IndexRequest<'a>,
        search: &'a Search,
        statistics: &'a Statistics,
        free_bytes: usize,
    ) -> Loader<'a> {
        Loader { executor, request, search, statistics, free_bytes }
    }

    /// Returns the results of those documents that still match.
    async fn load(&mut self, matches: Vec<Match>, touches: bool) -> Result<Vec<Hit>, SearchError> {
        let mut hits = Vec::with_capacity(matches.len());
        let fields = self.search.returned_fields();
        for (number, found) in (1..).zip(matches) {
            let key = &found.hit.key[..];
            let read = DocumentRead {
                subscription: &self.request.index.subscription,
                key,
                version: found.version,
                fields: fields.as_deref(),
                touches,
            };
            let copy = |operation: &mut Operation<'_>| {
                Ok(operation.shard.read_document(&operation.cx, read, operation.effects))
            };
            let run = |batch: &mut Batch<'_>| {
                batch.run(found.partition, false, || LockScope::of_keys([key].into_iter()), copy, || 0)
            };
            let stored = self.executor.run_one(self.request.caller, found.partition, run).await?;
            hits.extend(match stored.map_err(|_| Error::TooLarge)? {
                Some(stored) if stored.size_bytes() <= MAX_INLINE_BYTES => self.complete(found, &stored)?,
                Some(stored) => block_in_place(|| self.complete(found, &stored))?,
                None => None,
            });
            if number % READS_PER_YIELD == 0 {
                tokio::task::yield_now().await;
            }
        }
        Ok(hits)
    }

    /// The same for an aggregation, which reads no key if it needs only what the index has.
    async fn load_rows(&mut self, matches: Vec<Match>) -> Result<Vec<Hit>, SearchError> {
        if self.search.returned_fields().is_none_or(|fields| !fields.is_empty()) {
            return self.load(matches, false).await;
        }
        let mut hits: Vec<Hit> = matches.into_iter().map(|found| found.hit).collect();
        let nothing = Document { fields: &[], expire_at_ms: None, version: 0 };
        hits.iter_mut().try_for_each(|hit| hit.fill(self.search, nothing, &mut self.free_bytes))?;
        Ok(hits)
    }

    fn complete(&mut self, found: Match, stored: &StoredDocument) -> Result<Option<Hit>, Error> {
        let document = to_document(stored);
        let hit = if stored.version == found.version {
            Some(found.hit)
        } else {
            let is_late = || self.executor.partitions.clock.mono_us() >= self.request.deadline_us;
            let schema = &self.request.index.schema;
            Index::recheck(
                schema,
                self.search,
                self.statistics,
                &found.hit.key,
                document,
                &mut Budget::until(&is_late),
            )?
        };
        hit.map(|mut hit| hit.fill(self.search, document, &mut self.free_bytes).map(|()| hit)).transpose()
    }
}
