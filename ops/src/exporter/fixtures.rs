//! Items and helpers that the exporters' tests share.

use super::{
    api::Exporter,
    item::{DataPoint, Event, Span},
    transport::Response,
};
use crate::{
    config::Tags,
    incident::EventState,
    learning::{LearningEvent, LearningStep},
    series::{Metric, SeriesId, UnixSeconds},
};
use axum::{
    Router,
    http::{HeaderMap, Method, StatusCode, Uri},
};
use predis_types::lock;
use std::{
    sync::{Arc, Mutex},
    time::Duration,
};
use tempfile::{NamedTempFile, TempPath};
use tokio::net::TcpListener;

/// 2023-11-14 22:13:20.5 UTC.
pub(super) const AT: UnixSeconds = 1_700_000_000.5;

/// Contains the characters that JSON and forms must escape.
pub(super) const ENV: &str = "a\"b&c=d";

pub(super) fn tags() -> Tags {
    Tags::from([("env".to_owned(), ENV.to_owned())])
}

pub(super) fn point(series: SeriesId, value: f64) -> DataPoint {
    DataPoint { at: AT, series, value }
}

/// Returns a cluster-wide point and one of a node.
pub(super) fn points() -> [DataPoint; 2] {
    [point(Metric::HitRatio.id(), 0.75), point(Metric::AnswerMs.of("node-1"), 2.0)]
}

pub(super) fn event(state: EventState) -> Event {
    let message = "node-3 is down".to_owned();
    Event {
        at: AT,
        cause: "node-down".to_owned(),
        subject: "node-3".to_owned(),
        state,
        message,
        incident_id: None,
        learning: None,
    }
}

/// Returns the event that opens incident 7.
pub(super) fn event_with_id() -> Event {
    Event { incident_id: serde_json::from_str("7").unwrap(), ..event(EventState::Open) }
}

pub(super) fn rollback() -> Event {
    Event::from(LearningEvent {
        at: AT,
        step: LearningStep::ModelRolledBack,
        tenant: "shop".to_owned(),
        model: Some("abc123".to_owned()),
        reason: "fewer hits".to_owned(),
        text: "Model abc123 was rolled back: fewer hits".to_owned(),
    })
}

pub(super) fn response(status: u16, body: &str) -> Response {
    Response { status, retry_after: None, body: body.to_owned() }
}

pub(super) fn span() -> Span {
    Span {
        trace_id: "4bf92f3577b34da6a3ce929d0e0e4736".to_owned(),
        span_id: "00000000000000aa".to_owned(),
        parent_id: "00f067aa0ba902b7".to_owned(),
        name: "SET".to_owned(),
        node_id: 3,
        start_us: 1_700_000_000_500_000,
        duration_us: 250,
        is_error: true,
    }
}

/// Returns the path of a file with this text. The file is deleted when the path is dropped.
pub(super) fn file_with(text: &str) -> TempPath {
    let path = NamedTempFile::new().unwrap().into_temp_path();
    std::fs::write(&path, text).unwrap();
    path
}

pub(super) fn json_body<E: Exporter>(exporter: &E, batch: &[E::Record]) -> serde_json::Value {
    serde_json::from_str(&exporter.encode(batch)).unwrap()
}

/// Returns the headers of a request with an empty body, each as `name: value`.
pub(super) fn header_lines(exporter: &impl Exporter) -> Vec<String> {
    let headers = exporter.headers("", AT).unwrap();
    headers.iter().map(|header| format!("{}: {}", header.name, header.value)).collect()
}

/// An HTTP server on loopback that records its requests. It ends with the test's runtime.
pub(super) struct MockServer {
    pub(super) url: String,
    requests: Arc<Mutex<Vec<MockRequest>>>,
}

#[derive(Clone)]
pub(super) struct MockRequest {
    /// The method and the path, such as `GET /`.
    pub(super) line: String,
    pub(super) body: String,
    headers: HeaderMap,
}

impl MockRequest {
    pub(super) fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name).map(|value| value.to_str().unwrap())
    }
}

impl MockServer {
    /// Every response asks for this pause, and has a `Location` on the same server.
    pub(super) const RETRY_AFTER: Duration = Duration::from_secs(7);

    /// Starts a server that replies with the status and the body that `reply` returns.
    pub(super) async fn start(
        reply: impl Fn(&MockRequest) -> (u16, String) + Clone + Send + Sync + 'static,
    ) -> MockServer {
        let requests = Arc::new(Mutex::new(Vec::new()));
        let recorded = requests.clone();
        let handler = move |method: Method, uri: Uri, headers: HeaderMap, body: String| {
            let request = MockRequest { line: format!("{method} {uri}"), body, headers };
            let (status, body) = reply(&request);
            lock(&recorded).push(request);
            let retry_after = MockServer::RETRY_AFTER.as_secs().to_string();
            let headers = [("retry-after", retry_after), ("location", "/elsewhere".to_owned())];
            std::future::ready((StatusCode::from_u16(status).unwrap(), headers, body))
        };
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        tokio::spawn(axum::serve(listener, Router::new().fallback(handler)).into_future());
        MockServer { url, requests }
    }

    pub(super) fn requests(&self) -> Vec<MockRequest> {
        lock(&self.requests).clone()
    }
}
