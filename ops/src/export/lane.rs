//! A bounded queue before one API. Every item is sent, waits, or is counted as dropped.
//!
//! Failures in a row open the breaker: the pause doubles up to a minute, with jitter, and one request tries after each.

use super::{
    Item, Takes,
    http::{Answer, Endpoint, Post},
};
use predis_types::lock;
use serde::Serialize;
use std::{
    collections::VecDeque,
    sync::{Arc, Mutex},
    time::Duration,
};
use tokio::time::{sleep, timeout};

/// So many items wait, of 300 bytes at most but for events; then the oldest go.
const ITEMS: usize = 100_000;

/// No API's bound on a request is lower.
const BODY_BYTES: usize = 500_000;

const LIMIT: Duration = Duration::from_secs(10);
const LONGEST_PAUSE_S: u64 = 60;

/// What AWS says with status 400 that is no fault of the items.
const MENDABLE: [&str; 5] = ["Throttling", "Expired", "Signature", "AccessDenied", "NotAuthorized"];

type Encode = Box<dyn Fn(&[Item]) -> Result<Post, String> + Send + Sync>;

#[derive(Clone, Default, Serialize)]
pub(crate) struct Counts {
    name: &'static str,
    sent: u64,
    waiting: u64,
    pub(crate) dropped: u64,
    /// Of the last request.
    error: Option<String>,
}

pub(crate) struct Lane {
    takes: Takes,
    most: usize,
    endpoint: Endpoint,
    encode: Encode,
    queue: Mutex<(VecDeque<Item>, Counts)>,
}

/// How many items of a request that was taken OTLP says it has rejected.
fn rejected(body: &str) -> u64 {
    let answer: serde_json::Value = serde_json::from_str(body).unwrap_or_default();
    let fields = answer["partialSuccess"]
        .as_object()
        .into_iter()
        .flatten()
        .filter(|(name, _)| name.starts_with("rejected"));
    fields.filter_map(|(_, count)| count.as_u64().or_else(|| count.as_str()?.parse().ok())).max().unwrap_or(0)
}

impl Lane {
    pub(super) fn new(
        name: &'static str,
        (takes, most): (Takes, usize),
        endpoint: Endpoint,
        encode: Encode,
    ) -> Result<Arc<Lane>, String> {
        encode(&[]).map_err(|error| format!("{name}: {error}"))?;
        Ok(Arc::new(Lane {
            takes,
            most,
            endpoint,
            encode,
            queue: Mutex::new((VecDeque::new(), Counts { name, ..Counts::default() })),
        }))
    }

    pub(crate) fn takes_spans(&self) -> bool {
        self.takes == Takes::Spans
    }

    pub(crate) fn counts(&self) -> Counts {
        lock(&self.queue).1.clone()
    }

    pub(crate) fn offer(&self, item: &Item) {
        let (items, counts) = &mut *lock(&self.queue);
        match (self.takes, item) {
            (Takes::Points, Item::Point { .. })
            | (Takes::Events, Item::Event { .. })
            | (Takes::Spans, Item::Span(_)) => {}
            (Takes::Health, Item::Point { series, .. }) if series == "open_incidents" => {}
            (Takes::Once, _) if counts.sent + counts.waiting + counts.dropped == 0 => {}
            _ => return,
        }
        items.push_back(item.clone());
        if counts.waiting < ITEMS as u64 {
            counts.waiting += 1;
        } else {
            items.pop_front();
            counts.dropped += 1;
        }
    }

    /// Returns when all is sent, or cannot be.
    pub(crate) async fn flushed(&self) {
        while matches!(self.counts(), Counts { waiting: 1.., error: None, .. }) {
            sleep(Duration::from_millis(50)).await;
        }
    }

    /// Says what is lost as the process ends.
    pub(crate) fn give_up(&self) {
        let Counts { name, waiting, dropped, .. } = self.counts();
        if waiting + dropped > 0 {
            tracing::warn!(name, waiting, dropped, "shutting down with items that were not exported");
        }
    }

    pub(crate) async fn run(self: Arc<Self>) {
        self.run_by(|post| async { self.endpoint.post(post).await.map_err(|error| error.to_string()) }).await;
    }

    async fn run_by<F: Future<Output = Result<Answer, String>>>(&self, post: impl Fn(Post) -> F) {
        let (mut most, mut failures) = (self.most, 0);
        loop {
            let batch = self.take(most);
            if batch.is_empty() {
                most = self.most;
                sleep(Duration::from_secs(1)).await;
                continue;
            }
            let answer = match (self.encode)(&batch) {
                Ok(request) if request.body.len() > BODY_BYTES => {
                    Ok(Answer { status: 413, ..Answer::default() })
                }
                Ok(request) => timeout(LIMIT, post(request))
                    .await
                    .unwrap_or_else(|_| Err("request timed out".to_owned())),
                Err(error) => Err(error),
            };
            let error =
                answer.as_ref().map_or_else(Clone::clone, |answer| format!("status {}", answer.status));
            let (Answer { status, retry_after_s, body }, count) =
                (answer.unwrap_or_default(), batch.len() as u64);
            match status {
                200..300 => {
                    failures = 0;
                    self.settle(count, rejected(&body).min(count), None);
                }
                413 if count > 1 => {
                    most = batch.len() / 2;
                    self.put_back(batch, error);
                }
                // These items will never be taken. A wrong key or address can be mended, so those wait.
                400 | 413 | 422 if !MENDABLE.iter().any(|word| body.contains(word)) => {
                    self.settle(count, count, Some(error))
                }
                _ => {
                    self.put_back(batch, error);
                    failures += 1;
                    let jitter = (predis_types::mix64(crate::now().to_bits()) % 500) as f64 / 1000.0;
                    let pause =
                        Duration::from_secs(LONGEST_PAUSE_S.min(1 << failures.min(6))).mul_f64(0.5 + jitter);
                    sleep(
                        pause.max(Duration::from_secs(retry_after_s.unwrap_or(0).min(10 * LONGEST_PAUSE_S))),
                    )
                    .await;
                }
            }
        }
    }

    /// The oldest items. Those that their vendor would take and ignore for their age are dropped.
    fn take(&self, most: usize) -> Vec<Item> {
        let (items, counts) = &mut *lock(&self.queue);
        let oldest = crate::now()
            - match counts.name {
                "datadog metrics" => 3600.0,
                "datadog checks" => 600.0,
                "newrelic traces" => 1200.0,
                "cloudwatch alarm" => f64::INFINITY,
                _ => 18.0 * 3600.0,
            };
        let stale = items
            .iter()
            .take_while(|item| match item {
                Item::Point { at, .. } | Item::Event { at, .. } => *at < oldest,
                Item::Span(span) => (span.start_us as f64) < 1e6 * oldest,
            })
            .count();
        (counts.waiting, counts.dropped) = (counts.waiting - stale as u64, counts.dropped + stale as u64);
        items.drain(..items.len().min(stale + most)).skip(stale).collect()
    }

    fn put_back(&self, batch: Vec<Item>, error: String) {
        batch.into_iter().rev().for_each(|item| lock(&self.queue).0.push_front(item));
        self.settle(0, 0, Some(error));
    }

    fn settle(&self, count: u64, dropped: u64, error: Option<String>) {
        let counts = &mut lock(&self.queue).1;
        let is_news = counts.error != error;
        *counts = Counts {
            name: counts.name,
            sent: counts.sent + count - dropped,
            waiting: counts.waiting - count,
            dropped: counts.dropped + dropped,
            error,
        };
        if is_news {
            tracing::warn!(
                name = counts.name,
                counts.waiting,
                counts.dropped,
                "export: {}",
                counts.error.as_deref().unwrap_or("recovered")
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::cell::Cell;

    #[tokio::test(start_paused = true)]
    async fn an_hour_of_outage_loses_nothing_within_the_bound_and_counts_what_is_beyond() {
        for each in [100, 1_000] {
            let endpoint =
                Endpoint::new("http://127.0.0.1:1", &crate::Config::parse("").unwrap(), false).unwrap();
            let lane = Lane::new(
                "test",
                (Takes::Points, 1000),
                endpoint,
                Box::new(|items| Ok(Post { headers: Vec::new(), body: "x".repeat(items.len()) })),
            )
            .unwrap();
            let (tries, taken, is_out) = (&Cell::new(0), &Cell::new(0), &Cell::new(true));
            let far_side = |post: Post| async move {
                let status = if is_out.get() {
                    [503, 429, 0][tries.replace(tries.get() + 1) % 3]
                } else if post.body.len() > 300 {
                    413
                } else {
                    202
                };
                sleep(if status == 0 { 10 * LIMIT } else { Duration::ZERO }).await;
                taken.set(taken.get() + if status == 202 { post.body.len() as u64 } else { 0 });
                Ok(Answer { status, ..Answer::default() })
            };
            let hour = async {
                for _ in 0..720 {
                    (0..each).for_each(|_| {
                        lane.offer(&Item::Point { at: crate::now(), series: String::new(), value: 0.0 })
                    });
                    assert!(lock(&lane.queue).0.len() <= ITEMS);
                    sleep(Duration::from_secs(5)).await;
                }
                is_out.set(false);
                sleep(Duration::from_secs(90)).await;
            };
            tokio::select! { () = lane.run_by(far_side) => {} () = hour => {} }
            let (Counts { sent, waiting, dropped, .. }, kept) =
                (lane.counts(), (720 * each).min(ITEMS as u64));
            assert_eq!((taken.get(), sent, waiting, dropped), (kept, kept, 0, 720 * each - kept));
            assert!(tries.get() < 130);
        }
    }
}
