//! Moves the records of one queue to one API: batching, retries and counts.
//!
//! Every record is sent, waiting or counted as dropped. A record leaves the queue only after the API has replied, so
//! delivery is at least once: after a timeout or a crash, a batch may arrive twice.

use super::{
    api::{Api, Exporter},
    breaker::CircuitBreaker,
    error::ExportError,
    item::{Item, Record},
    reason::Secrets,
    transport::{Request, Response, Transport},
};
use crate::{series::UnixSeconds, store::Queue};
use futures_util::future::BoxFuture;
use predis_types::lock;
use serde::Serialize;
use std::{
    sync::{Arc, Mutex},
    time::Duration,
};
use tokio::time::{sleep, timeout};

/// No API has a lower limit for the size of a request.
const MAX_BODY_BYTES: usize = 500_000;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// How long an idle delivery sleeps. It is not woken by new records, so that those of one poll share a request.
const IDLE_INTERVAL: Duration = Duration::from_secs(1);

const PAYLOAD_TOO_LARGE: u16 = 413;

/// The state of the export to one API. `sent` and `dropped` count from the start of the process.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(crate) struct ExportStatus {
    pub(crate) name: &'static str,
    pub(crate) sent: u64,
    pub(crate) waiting: u64,
    pub(crate) dropped: u64,
    /// Why the last request failed, if it did.
    pub(crate) error: Option<String>,
}

/// A [`Delivery`] of any kind of record.
pub(super) trait Pipeline: Send + Sync {
    /// Queues the item if the API accepts it.
    fn offer(&self, item: &Item);

    fn status(&self) -> ExportStatus;

    /// Sends queued records until the future is dropped.
    fn run(self: Arc<Self>) -> BoxFuture<'static, ()>;
}

pub(super) struct Delivery<R> {
    api: Api,
    exporter: Box<dyn Exporter<Record = R>>,
    queue: Queue<R>,
    transport: Box<dyn Transport>,
    clock: fn() -> UnixSeconds,
    progress: Mutex<Progress>,
}

#[derive(Default)]
struct Progress {
    sent: u64,
    /// Records that were too old, or that the API rejected.
    discarded: u64,
    /// Records that overflowed the queue while they were in a request. The queue counts them as dropped, although
    /// they are also in `sent` or `discarded`.
    counted_twice: u64,
    error: Option<String>,
}

/// The oldest records of the queue. They stay queued until the batch is settled.
struct Batch<R> {
    records: Vec<R>,
    last_position: u64,
    /// True if all the records are too old to send. Otherwise none is.
    is_expired: bool,
}

/// What became of one request.
enum Outcome {
    Accepted,
    /// The API has the batch, except for a number of records that it rejected.
    PartlyAccepted {
        rejected: usize,
        error: ExportError,
    },
    /// The request exceeds a size limit.
    TooLarge(ExportError),
    /// The records must not be sent again.
    Rejected(ExportError),
    /// The request is retried after a pause.
    Failed {
        error: ExportError,
        retry_after: Option<Duration>,
    },
}

impl<R: Record> Delivery<R> {
    pub(super) fn new(
        exporter: Box<dyn Exporter<Record = R>>,
        queue: Queue<R>,
        transport: Box<dyn Transport>,
        clock: fn() -> UnixSeconds,
    ) -> Delivery<R> {
        // A queue that is not empty still holds the startup record of an earlier process.
        if let Some(record) = exporter.startup_record()
            && queue.is_empty()
        {
            queue.push(&record);
        }
        Delivery { api: exporter.api(), exporter, queue, transport, clock, progress: Mutex::default() }
    }

    async fn deliver(&self) {
        let mut breaker = CircuitBreaker::new((self.clock)().to_bits());
        let mut batch_limit = self.api.max_batch;
        loop {
            let Some(batch) = self.next_batch(batch_limit) else {
                batch_limit = self.api.max_batch;
                sleep(IDLE_INTERVAL).await;
                continue;
            };
            let count = batch.records.len();
            if batch.is_expired {
                self.settle(&batch, count);
                // A long backlog may expire at once, and must not starve other tasks.
                tokio::task::yield_now().await;
                continue;
            }
            match self.send(&batch.records).await {
                Outcome::Accepted => {
                    breaker.record_success();
                    self.settle(&batch, 0);
                    self.report(None);
                }
                Outcome::PartlyAccepted { rejected, error } => {
                    breaker.record_success();
                    self.settle(&batch, rejected.min(count));
                    self.report(Some(error));
                }
                Outcome::TooLarge(_) if count > 1 => batch_limit = count / 2,
                Outcome::TooLarge(error) | Outcome::Rejected(error) => {
                    self.settle(&batch, count);
                    self.report(Some(error));
                }
                Outcome::Failed { error, retry_after } => {
                    self.report(Some(error));
                    sleep(breaker.record_failure(retry_after)).await;
                }
            }
        }
    }

    /// Returns up to `limit` of the oldest records, or `None` if the queue is empty.
    fn next_batch(&self, limit: usize) -> Option<Batch<R>> {
        let entries = self.queue.peek(limit);
        let oldest_allowed = (self.clock)() - self.api.max_age.as_secs_f64();
        let has_expired = |record: &R| record.timestamp().is_some_and(|at| at < oldest_allowed);
        let is_expired = has_expired(&entries.first()?.item);
        let count = entries.iter().take_while(|entry| has_expired(&entry.item) == is_expired).count();
        let last_position = entries[count - 1].position;
        let records = entries.into_iter().take(count).map(|entry| entry.item).collect();
        Some(Batch { records, last_position, is_expired })
    }

    async fn send(&self, records: &[R]) -> Outcome {
        let body = self.exporter.encode(records);
        if body.len() > MAX_BODY_BYTES {
            return Outcome::TooLarge(ExportError::Status { status: PAYLOAD_TOO_LARGE, reason: None });
        }
        self.post(body).await.unwrap_or_else(|error| Outcome::Failed { error, retry_after: None })
    }

    async fn post(&self, body: String) -> Result<Outcome, ExportError> {
        self.exporter.renew_credentials((self.clock)()).await?;
        let headers = self.exporter.headers(&body, (self.clock)())?;
        let mut secrets = Secrets::of_url(&self.api.url, self.exporter.has_secret_path());
        secrets.add_headers(&headers);
        let response = self.transport.post(Request { headers, body });
        let response = timeout(REQUEST_TIMEOUT, response).await.map_err(|_| ExportError::Timeout)??;
        Ok(self.classify(&response, &secrets))
    }

    fn classify(&self, response: &Response, secrets: &Secrets) -> Outcome {
        let reason = || secrets.reason_in(&response.body);
        if response.is_success() {
            return match self.exporter.rejected_records(&response.body) {
                0 => Outcome::Accepted,
                rejected => Outcome::PartlyAccepted {
                    rejected,
                    error: ExportError::PartlyRejected { reason: reason() },
                },
            };
        }
        let error = ExportError::Status { status: response.status, reason: reason() };
        if response.status == PAYLOAD_TOO_LARGE {
            Outcome::TooLarge(error)
        } else if self.exporter.is_retryable(response) {
            Outcome::Failed { error, retry_after: response.retry_after }
        } else {
            Outcome::Rejected(error)
        }
    }

    /// Removes a batch from the queue. Of its records, `discarded` count as dropped and the others as sent.
    fn settle(&self, batch: &Batch<R>, discarded: usize) {
        let mut progress = lock(&self.progress);
        let removed = self.queue.remove_through(batch.last_position);
        progress.sent += (batch.records.len() - discarded) as u64;
        progress.discarded += discarded as u64;
        progress.counted_twice += batch.records.len().saturating_sub(removed) as u64;
    }

    /// Records the result of a request, and logs it if it differs from the previous one.
    fn report(&self, error: Option<ExportError>) {
        let error = error.map(|error| error.to_string());
        let previous = std::mem::replace(&mut lock(&self.progress).error, error.clone());
        if previous != error {
            let ExportStatus { name, waiting, dropped, .. } = self.status();
            tracing::warn!(name, waiting, dropped, "export: {}", error.as_deref().unwrap_or("recovered"));
        }
    }
}

impl<R: Record> Pipeline for Delivery<R> {
    fn offer(&self, item: &Item) {
        if let Some(record) = R::from_item(item)
            && self.exporter.accepts(record)
        {
            self.queue.push(record);
        }
    }

    fn status(&self) -> ExportStatus {
        let progress = lock(&self.progress);
        ExportStatus {
            name: self.api.name,
            sent: progress.sent,
            waiting: self.queue.len() as u64,
            dropped: progress.discarded + self.queue.dropped().saturating_sub(progress.counted_twice),
            error: progress.error.clone(),
        }
    }

    fn run(self: Arc<Self>) -> BoxFuture<'static, ()> {
        Box::pin(async move { self.deliver().await })
    }
}

#[cfg(test)]
mod tests;
