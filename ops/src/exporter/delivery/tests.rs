//! Tests of delivery against a scripted API, in paused time.

use super::*;
use crate::{
    exporter::{api::Header, item::DataPoint},
    series::Metric,
    store::Store,
};
use std::ops::Range;
use tokio::time::Instant;

const NOW: UnixSeconds = 1_700_000_000.0;
const MAX_BATCH: usize = 10;

/// Encodes points as a JSON array of their values. Each value is followed by `padding_bytes` spaces.
struct Values {
    padding_bytes: usize,
}

impl Exporter for Values {
    type Record = DataPoint;

    fn api(&self) -> Api {
        let max_age = Duration::from_secs(600);
        Api { name: "test", url: String::new(), has_credentials: false, max_batch: MAX_BATCH, max_age }
    }

    fn encode(&self, batch: &[DataPoint]) -> String {
        let values: Vec<u32> = batch.iter().map(|point| point.value as u32).collect();
        format!("{values:?}{}", " ".repeat(self.padding_bytes * batch.len()))
    }

    fn headers(&self, _body: &str, _now: UnixSeconds) -> Result<Vec<Header>, ExportError> {
        Ok(vec![Header::new("api-key", "s3cret-key")])
    }

    fn rejected_records(&self, response_body: &str) -> usize {
        response_body.parse().unwrap_or(0)
    }
}

/// What the API does with a request.
#[derive(Clone, Copy)]
enum Reply {
    Status(u16),
    WithBody(u16, &'static str),
    RetryAfter(Duration),
    AcceptAfter(Duration),
    Disconnect,
}

const ACCEPT: Reply = Reply::Status(202);

#[derive(Default)]
struct Received {
    request_times: Vec<Instant>,
    accepted_batches: Vec<Vec<u32>>,
}

/// Decides the reply from the number of earlier requests and the values in this one.
type Script = Box<dyn Fn(usize, &[u32]) -> Reply + Send + Sync>;

struct ScriptedApi {
    script: Script,
    received: Arc<Mutex<Received>>,
}

impl Transport for ScriptedApi {
    fn post(&self, request: Request) -> BoxFuture<'_, Result<Response, ExportError>> {
        Box::pin(async move {
            assert!(request.body.len() <= MAX_BODY_BYTES);
            let values: Vec<u32> = serde_json::from_str(&request.body).unwrap();
            let earlier = lock(&self.received).request_times.len();
            lock(&self.received).request_times.push(Instant::now());
            let plain = |status| Response { status, retry_after: None, body: String::new() };
            let response = match (self.script)(earlier, &values) {
                Reply::Status(status) => plain(status),
                Reply::WithBody(status, body) => Response { body: body.to_owned(), ..plain(status) },
                Reply::RetryAfter(pause) => Response { retry_after: Some(pause), ..plain(429) },
                Reply::AcceptAfter(delay) => {
                    sleep(delay).await;
                    plain(202)
                }
                Reply::Disconnect => return Err(ExportError::Connection("connection reset".into())),
            };
            if response.status < 300 {
                lock(&self.received).accepted_batches.push(values);
            }
            Ok(response)
        })
    }
}

struct Rig {
    delivery: Arc<Delivery<DataPoint>>,
    received: Arc<Mutex<Received>>,
}

impl Rig {
    fn start(capacity: usize, exporter: Values, script: Script) -> Rig {
        let received = Arc::new(Mutex::new(Received::default()));
        let api = ScriptedApi { script, received: received.clone() };
        let queue = Store::in_memory().queue("test", capacity);
        let delivery = Arc::new(Delivery::new(Box::new(exporter), queue, Box::new(api), || NOW));
        tokio::spawn(delivery.clone().run());
        Rig { delivery, received }
    }

    fn new(capacity: usize, script: impl Fn(usize, &[u32]) -> Reply + Send + Sync + 'static) -> Rig {
        Rig::start(capacity, Values { padding_bytes: 0 }, Box::new(script))
    }

    /// Starts a rig whose API gives this reply to the first request, and accepts all later ones.
    fn with_first_reply(reply: Reply) -> Rig {
        Rig::new(100, move |earlier, _| if earlier == 0 { reply } else { ACCEPT })
    }

    fn offer_at(&self, at: UnixSeconds, values: Range<u32>) {
        for value in values {
            let point = DataPoint { at, series: Metric::Calls.id(), value: value.into() };
            self.delivery.offer(&Item::Point(point));
        }
    }

    fn offer(&self, values: Range<u32>) {
        self.offer_at(NOW, values);
    }

    fn accepted(&self) -> Vec<u32> {
        lock(&self.received).accepted_batches.concat()
    }

    /// Returns the numbers of sent, waiting and dropped records.
    fn counts(&self) -> [u64; 3] {
        let status = self.delivery.status();
        [status.sent, status.waiting, status.dropped]
    }

    fn error(&self) -> Option<String> {
        self.delivery.status().error
    }
}

async fn wait_s(seconds: f64) {
    sleep(Duration::from_secs_f64(seconds)).await;
}

#[tokio::test(start_paused = true)]
async fn records_are_sent_in_order_and_in_full_batches() {
    let rig = Rig::new(100, |_, _| ACCEPT);
    rig.offer(0..25);
    assert_eq!(rig.counts(), [0, 25, 0]);
    wait_s(2.0).await;
    let sizes: Vec<usize> = lock(&rig.received).accepted_batches.iter().map(Vec::len).collect();
    assert_eq!(sizes, [10, 10, 5]);
    assert_eq!(rig.accepted(), Vec::from_iter(0..25));
    assert_eq!(rig.counts(), [25, 0, 0]);
}

#[tokio::test(start_paused = true)]
async fn a_failure_that_is_not_the_fault_of_the_records_is_reported_and_retried() {
    for (reply, error) in [
        (Reply::Status(503), "status 503"),
        (Reply::Status(403), "status 403"),
        (Reply::Status(404), "status 404"),
        (Reply::Status(302), "status 302"),
        (Reply::WithBody(500, "disk full"), "status 500: disk full"),
        (Reply::WithBody(401, "unknown key s3cret-key"), "status 401: unknown key [redacted]"),
        (Reply::Disconnect, "connection reset"),
    ] {
        let rig = Rig::with_first_reply(reply);
        rig.offer(0..3);
        wait_s(0.5).await;
        assert_eq!(rig.error().as_deref(), Some(error));
        assert_eq!(rig.counts(), [0, 3, 0], "{error}");
        wait_s(2.0).await;
        assert_eq!(rig.error(), None);
        assert_eq!(rig.accepted(), [0, 1, 2], "{error}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_request_that_hangs_times_out() {
    let rig = Rig::with_first_reply(Reply::AcceptAfter(Duration::from_secs(3600)));
    rig.offer(0..3);
    wait_s(10.5).await;
    assert_eq!(rig.error().as_deref(), Some("request timed out"));
    wait_s(2.0).await;
    assert_eq!(rig.counts(), [3, 0, 0]);
}

#[tokio::test(start_paused = true)]
async fn retry_after_delays_the_next_request() {
    let rig = Rig::with_first_reply(Reply::RetryAfter(Duration::from_secs(30)));
    rig.offer(0..3);
    wait_s(40.0).await;
    let times = lock(&rig.received).request_times.clone();
    assert_eq!((times[1] - times[0]).as_secs(), 30);
}

#[tokio::test(start_paused = true)]
async fn a_rejected_batch_is_dropped_and_does_not_block_the_next() {
    for status in [400, 422] {
        let rig = Rig::with_first_reply(Reply::Status(status));
        rig.offer(0..12);
        wait_s(0.5).await;
        assert_eq!(rig.accepted(), [10, 11]);
        assert_eq!(rig.counts(), [2, 0, 10]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_rejection_is_reported_with_the_servers_reason() {
    for (reply, error) in [
        (Reply::WithBody(400, r#"{"message": "label too long"}"#), "status 400: label too long"),
        (Reply::WithBody(413, "at most 1 kB"), "status 413: at most 1 kB"),
        (Reply::WithBody(200, "1"), "some items were rejected: 1"),
    ] {
        let rig = Rig::with_first_reply(reply);
        rig.offer(0..1);
        wait_s(0.5).await;
        assert_eq!((rig.error().as_deref(), rig.counts()), (Some(error), [0, 0, 1]));
    }
}

#[tokio::test(start_paused = true)]
async fn a_partial_success_counts_the_rejected_records() {
    for (rejected, counts) in [("2", [3, 0, 2]), ("99", [0, 0, 5])] {
        let rig = Rig::with_first_reply(Reply::WithBody(200, rejected));
        rig.offer(0..5);
        wait_s(0.5).await;
        assert_eq!(rig.counts(), counts);
    }
}

#[tokio::test(start_paused = true)]
async fn a_batch_is_halved_until_only_the_oversized_record_is_dropped() {
    let rig = Rig::new(100, |_, values| if values.contains(&6) { Reply::Status(413) } else { ACCEPT });
    rig.offer(0..10);
    wait_s(0.5).await;
    assert_eq!(rig.accepted(), [0, 1, 2, 3, 4, 5, 7, 8, 9]);
    assert_eq!(rig.counts(), [9, 0, 1]);

    // Batches return to their full size once the queue has drained.
    rig.offer(10..20);
    wait_s(2.0).await;
    assert_eq!(lock(&rig.received).accepted_batches.last(), Some(&Vec::from_iter(10..20)));
}

#[tokio::test(start_paused = true)]
async fn a_body_beyond_the_size_limit_is_split_before_it_is_sent() {
    let rig = Rig::start(100, Values { padding_bytes: MAX_BODY_BYTES / 3 }, Box::new(|_, _| ACCEPT));
    rig.offer(0..4);
    wait_s(0.5).await;
    assert_eq!(lock(&rig.received).accepted_batches, [[0, 1], [2, 3]]);
}

#[tokio::test(start_paused = true)]
async fn records_that_are_too_old_are_dropped_wherever_they_are_queued() {
    let rig = Rig::new(100, |_, _| ACCEPT);
    rig.offer_at(NOW - 601.0, 0..15);
    rig.offer_at(NOW - 599.0, 15..17);
    rig.offer_at(NOW - 601.0, 17..18);
    rig.offer(18..19);
    wait_s(0.5).await;
    assert_eq!(rig.accepted(), [15, 16, 18]);
    assert_eq!(rig.counts(), [3, 0, 16]);
}

#[tokio::test(start_paused = true)]
async fn a_record_that_overflows_while_it_is_in_a_request_counts_as_sent() {
    let rig = Rig::new(10, |_, _| Reply::AcceptAfter(Duration::from_secs(5)));
    rig.offer(0..10);
    wait_s(1.0).await;
    rig.offer(10..23);
    wait_s(20.0).await;
    assert_eq!(rig.accepted(), Vec::from_iter((0..10).chain(13..23)));
    assert_eq!(rig.counts(), [20, 0, 3]);
}

#[tokio::test(start_paused = true)]
async fn an_hour_of_outage_loses_nothing_within_the_bound_and_counts_what_is_beyond() {
    const POLLS: u32 = 720;
    const CAPACITY: u32 = 1000;
    let failures = [Reply::Status(503), Reply::Status(429), Reply::AcceptAfter(10 * REQUEST_TIMEOUT)];
    for per_poll in [1, 10] {
        let outage_ends = Instant::now() + Duration::from_secs(3600);
        let rig = Rig::new(CAPACITY as usize, move |earlier, _| {
            if Instant::now() < outage_ends { failures[earlier % failures.len()] } else { ACCEPT }
        });
        for poll in 0..POLLS {
            rig.offer(poll * per_poll..(poll + 1) * per_poll);
            assert!(rig.delivery.status().waiting <= CAPACITY.into());
            wait_s(5.0).await;
        }
        assert!(lock(&rig.received).request_times.len() < 130);
        wait_s(90.0).await;

        let offered = POLLS * per_poll;
        let dropped = offered.saturating_sub(CAPACITY);
        assert_eq!(rig.accepted(), Vec::from_iter(dropped..offered));
        assert_eq!(rig.counts(), [offered - dropped, 0, dropped].map(u64::from));
    }
}
