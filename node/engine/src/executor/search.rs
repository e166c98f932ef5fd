//! Executes this node's part of a search.
//!
//! ```text
//! check that each partition is served -> index what was written before now -> query the index -> read the keys that it found
//! ```
//! No partition is locked during the query. A key that has changed by the time it is read is tested again, so the fields that a
//! client gets always satisfy its query.

use super::{Batch, Executor, Rejection, Suppressed, operation::Operation};
use crate::{
    indexes::{LocalIndex, Progress, to_document},
    partitions::{Caller, LockScope},
    threads::block_in_place,
};
use predis_search::{Budget, Error, Index, Match, Results, Scope, Search, Statistics, Summary};
use predis_shard::{DocumentRead, StoredDocument, Subscription};
use predis_types::{
    PartitionId,
    planted::{self, Bug},
};
use std::{collections::BTreeMap, sync::Arc, time::Duration};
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

/// The feeds of the partitions that have keys.
type Feeds = BTreeMap<PartitionId, Arc<Subscription>>;

impl Executor {
    /// Returns the state of an index, once it has all earlier writes or the deadline has come.
    ///
    /// # Errors
    /// This node does not serve one of the partitions.
    pub async fn summarize_index(&self, request: IndexRequest<'_>) -> Result<Summary, SearchError> {
        let (partitions, backlog) = match self.catch_up(request).await {
            Ok(feeds) => (feeds.into_keys().collect(), 0),
            Err(error @ SearchError::Rejected(_)) => return Err(error),
            Err(_) => {
                (request.partitions.to_vec(), self.survey(request).await?.iter().map(Progress::backlog).sum())
            }
        };
        let mut summary = request.index.contents.read().await.summary(&partitions);
        summary.backlog = backlog;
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
        let feeds = self.catch_up(request).await?;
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
            let feeds = self.catch_up(request).await?;
            let ((total, matches), statistics) = self.query(request, &feeds, find).await?;
            let mut loader = Loader {
                executor: self,
                request,
                search,
                statistics: &statistics,
                free_bytes: MAX_RESULT_BYTES,
                results: Results { total, hits: Vec::new() },
            };
            loader.load(&feeds, matches, is_only_node && !request.caller.no_touch).await?;
            results = loader.results;
            if results.total == total {
                break;
            }
        }
        // The index may have seen writes that are not committed yet, and the survey waits for them.
        if self.memory.tenants.load().is_quorum(request.caller.tenant) {
            self.survey(request).await?;
        }
        Ok(results)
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

    /// Indexes everything that was written before this call.
    async fn catch_up(&self, request: IndexRequest<'_>) -> Result<Feeds, SearchError> {
        let survey = self.survey(request).await?;
        let mut later_backlog: u64 = survey.iter().map(Progress::backlog).sum();
        let mut feeds = Feeds::new();
        for (&id, mut progress) in request.partitions.iter().zip(survey) {
            let partition = self.partitions.get(id).ok_or(Rejection::ClusterDown)?;
            later_backlog -= progress.backlog();
            // Later writes are not waited for, or a search could wait for ever.
            let mut target = None;
            let mut has_stepped = false;
            loop {
                match &progress {
                    Progress::NotPrimary => return Err(Rejection::TryAgain.into()),
                    Progress::Empty => {
                        feeds.remove(&id);
                        break;
                    }
                    Progress::Busy => tokio::time::sleep(BUSY_POLL).await,
                    Progress::Unsubscribed(_) => {}
                    Progress::Following(_, position) if position.lacks_memory => {
                        return Err(SearchError::OutOfMemory);
                    }
                    Progress::Following(subscription, position) => {
                        let previous = feeds.insert(id, subscription.clone());
                        let is_same_feed =
                            previous.is_some_and(|previous| Arc::ptr_eq(&previous, subscription));
                        target = target.filter(|_| is_same_feed).or(position.latest);
                        if target.is_some_and(|target| position.taken >= target)
                            || planted::active(Bug::SearchIgnoresBacklog)
                        {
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
                progress = request.index.step(&self.partitions, &self.memory, partition).await;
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
            let is_current = |(id, feed): (&PartitionId, &Arc<Subscription>)| {
                request.index.subscription(*id).is_some_and(|current| Arc::ptr_eq(&current, feed))
            };
            if !feeds.iter().all(is_current) {
                return Err(Rejection::TryAgain.into());
            }
            Ok(work(
                index,
                Scope { partitions: &partitions, now_ms: self.partitions.now().steady.steady_ms },
                budget,
            )?)
        };
        let contents = &request.index.contents;
        let inline = run(&*contents.read().await, &mut Budget::of(MAX_INLINE_WORK));
        if !matches!(inline, Err(SearchError::Query(Error::Timeout))) {
            return inline;
        }
        // More such threads than workers would take the processors away from other commands.
        let threads =
            self.search_threads.get_or_init(|| Semaphore::new(Handle::current().metrics().num_workers()));
        let _permit = threads.acquire().await;
        let index = contents.read().await;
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
    results: Results,
}

impl Loader<'_> {
    async fn load(&mut self, feeds: &Feeds, matches: Vec<Match>, touches: bool) -> Result<(), SearchError> {
        let fields = self.search.returned_fields();
        for (number, found) in (1..).zip(matches) {
            let key = &found.hit.key[..];
            let subscription = feeds.get(&found.partition).ok_or(Rejection::TryAgain)?;
            let read = DocumentRead {
                subscription,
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
            match stored.map_err(|_| Error::TooLarge)? {
                Some(stored) if stored.size_bytes() <= MAX_INLINE_BYTES => self.add(found, &stored)?,
                Some(stored) => block_in_place(|| self.add(found, &stored))?,
                None => self.results.total -= 1,
            }
            if number % READS_PER_YIELD == 0 {
                tokio::task::yield_now().await;
            }
        }
        Ok(())
    }

    fn add(&mut self, found: Match, stored: &StoredDocument) -> Result<(), Error> {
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
        match hit {
            Some(mut hit) => {
                hit.fill(self.search, document, &mut self.free_bytes)?;
                self.results.hits.push(hit);
            }
            None => self.results.total -= 1,
        }
        Ok(())
    }
}
