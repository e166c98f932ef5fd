//! Items and helpers that the exporters' tests share.

use super::{
    api::Exporter,
    item::{DataPoint, Event, Span},
};
use crate::{
    config::Tags,
    incident::EventState,
    series::{Metric, SeriesId, UnixSeconds},
};
use tempfile::{NamedTempFile, TempPath};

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
    Event { at: AT, cause: "node-down".to_owned(), subject: "node-3".to_owned(), state, message }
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
