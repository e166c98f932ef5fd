//! OpenTelemetry: metrics, logs and traces in the JSON encoding of OTLP/HTTP.
//!
//! That encoding is protobuf's JSON mapping, so 64-bit integers are strings. Trace and span ids are hexadecimal.

use super::{
    Registry,
    api::{Api, DEFAULT_MAX_AGE, Exporter, Header, join_url, to_json},
    credentials::{read_headers, read_secret},
    error::{ExportError, SetupError},
    item::{DataPoint, Event, Span},
    transport::Response,
};
use crate::{
    config::{OtlpConfig, Tags},
    incident::EventState,
    series::UnixSeconds,
};
use serde::Serialize;
use serde_json::{Value, json};

/// The OTLP specification forbids retrying a request that failed with any other status.
const RETRYABLE_STATUSES: [u16; 4] = [429, 502, 503, 504];

/// These describe the request itself, so they cannot be configured.
const RESERVED_HEADERS: [&str; 4] =
    ["content-encoding", "content-length", "content-type", "transfer-encoding"];

const SEVERITY_INFO: u8 = 9;
const SEVERITY_WARN: u8 = 13;
const SEVERITY_ERROR: u8 = 17;
const SPAN_KIND_SERVER: u8 = 2;
const STATUS_UNSET: u8 = 0;
const STATUS_ERROR: u8 = 2;

pub(super) fn register(config: &OtlpConfig, registry: &mut Registry<'_>) -> Result<(), SetupError> {
    let collector = Collector { config: config.clone(), tags: registry.config.tags.clone() };
    registry.add(Metrics(collector.clone()))?;
    registry.add(Logs(collector.clone()))?;
    registry.add(Traces(collector))
}

/// What the three APIs have in common.
#[derive(Clone)]
struct Collector {
    config: OtlpConfig,
    tags: Tags,
}

impl Collector {
    fn api(&self, name: &'static str, path: &str, max_batch: usize) -> Api {
        let url = join_url(&self.config.url, path);
        Api { name, url, has_credentials: self.has_credentials(), max_batch, max_age: DEFAULT_MAX_AGE }
    }

    fn has_credentials(&self) -> bool {
        let OtlpConfig { token_file, password_file, headers_file, .. } = &self.config;
        token_file.is_some()
            || password_file.is_some()
            || headers_file.is_some()
            || self.inline_headers().any(|header| header.is_authorization())
    }

    fn inline_headers(&self) -> impl Iterator<Item = Header> {
        self.config.headers.iter().map(|(name, value)| Header::new(name, value))
    }

    fn headers(&self) -> Result<Vec<Header>, ExportError> {
        let mut headers: Vec<Header> = self.inline_headers().collect();
        if let Some(path) = &self.config.headers_file {
            headers.extend(read_headers(path)?);
        }
        if let Some(header) = headers.iter().find(|header| RESERVED_HEADERS.contains(&header.name.as_str())) {
            return Err(ExportError::Settings(format!("the header {} cannot be set", header.name)));
        }
        headers.insert(0, Header::json_content());
        if let Some(path) = &self.config.token_file {
            headers.push(Header::new("authorization", format!("Bearer {}", read_secret(path)?)));
        }
        headers.extend(self.basic_authorization()?);
        Ok(headers)
    }

    fn basic_authorization(&self) -> Result<Option<Header>, ExportError> {
        match (&self.config.username, &self.config.password_file) {
            (None, None) => Ok(None),
            (Some(user), Some(_)) if user.contains(':') => {
                Err(ExportError::Settings("username must not contain a colon".to_owned()))
            }
            (Some(user), Some(path)) => {
                Ok(Some(Header::basic_authorization(user.as_bytes(), read_secret(path)?.as_bytes())))
            }
            _ => Err(ExportError::Settings("username and password_file must be set together".to_owned())),
        }
    }

    /// The configured tags are attributes of the resource, and may override its service name.
    fn resource(&self) -> Resource {
        let mut tags = Tags::from([("service.name".to_owned(), "predis".to_owned())]);
        tags.extend(self.tags.clone());
        Resource { attributes: attributes(tags) }
    }
}

struct Metrics(Collector);

impl Exporter for Metrics {
    type Record = DataPoint;

    fn api(&self) -> Api {
        self.0.api("otlp metrics", "/v1/metrics", 1000)
    }

    fn encode(&self, batch: &[DataPoint]) -> String {
        let metrics: Vec<Metric> = batch.iter().map(Metric::from).collect();
        let resource = self.0.resource();
        to_json(&json!({"resourceMetrics": [{"resource": resource, "scopeMetrics": [{"metrics": metrics}]}]}))
    }

    fn headers(&self, _body: &str, _now: UnixSeconds) -> Result<Vec<Header>, ExportError> {
        self.0.headers()
    }

    fn is_retryable(&self, response: &Response) -> bool {
        RETRYABLE_STATUSES.contains(&response.status)
    }

    fn rejected_records(&self, response_body: &str) -> usize {
        partial_success(response_body, "rejectedDataPoints")
    }
}

struct Logs(Collector);

impl Exporter for Logs {
    type Record = Event;

    fn api(&self) -> Api {
        self.0.api("otlp logs", "/v1/logs", 500)
    }

    fn encode(&self, batch: &[Event]) -> String {
        let records: Vec<LogRecord> = batch.iter().map(LogRecord::from).collect();
        let resource = self.0.resource();
        to_json(&json!({"resourceLogs": [{"resource": resource, "scopeLogs": [{"logRecords": records}]}]}))
    }

    fn headers(&self, _body: &str, _now: UnixSeconds) -> Result<Vec<Header>, ExportError> {
        self.0.headers()
    }

    fn is_retryable(&self, response: &Response) -> bool {
        RETRYABLE_STATUSES.contains(&response.status)
    }

    fn rejected_records(&self, response_body: &str) -> usize {
        partial_success(response_body, "rejectedLogRecords")
    }
}

struct Traces(Collector);

impl Exporter for Traces {
    type Record = Span;

    fn api(&self) -> Api {
        self.0.api("otlp traces", "/v1/traces", 1000)
    }

    fn encode(&self, batch: &[Span]) -> String {
        let spans: Vec<ServerSpan<'_>> = batch.iter().map(ServerSpan::from).collect();
        let resource = self.0.resource();
        to_json(&json!({"resourceSpans": [{"resource": resource, "scopeSpans": [{"spans": spans}]}]}))
    }

    fn headers(&self, _body: &str, _now: UnixSeconds) -> Result<Vec<Header>, ExportError> {
        self.0.headers()
    }

    fn is_retryable(&self, response: &Response) -> bool {
        RETRYABLE_STATUSES.contains(&response.status)
    }

    fn rejected_records(&self, response_body: &str) -> usize {
        partial_success(response_body, "rejectedSpans")
    }
}

/// Reads a count from the `partialSuccess` of a response. Collectors write it as a string or as a number.
fn partial_success(response_body: &str, field: &str) -> usize {
    let response: Value = serde_json::from_str(response_body).unwrap_or_default();
    let count = &response["partialSuccess"][field];
    count.as_u64().or_else(|| count.as_str()?.parse().ok()).unwrap_or(0) as usize
}

#[derive(Serialize)]
struct Resource {
    attributes: Vec<KeyValue>,
}

#[derive(Serialize)]
struct KeyValue {
    key: String,
    value: AnyValue,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct AnyValue {
    string_value: String,
}

fn attributes(tags: Tags) -> Vec<KeyValue> {
    tags.into_iter().map(|(key, string_value)| KeyValue { key, value: AnyValue { string_value } }).collect()
}

fn unix_nanos(at: UnixSeconds) -> String {
    ((at * 1e9) as u64).to_string()
}

#[derive(Serialize)]
struct Metric {
    name: String,
    gauge: Gauge,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Gauge {
    data_points: [NumberDataPoint; 1],
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct NumberDataPoint {
    time_unix_nano: String,
    as_double: f64,
    attributes: Vec<KeyValue>,
}

impl From<&DataPoint> for Metric {
    fn from(point: &DataPoint) -> Metric {
        let data_point = NumberDataPoint {
            time_unix_nano: unix_nanos(point.at),
            as_double: point.value,
            attributes: attributes(point.tags(&Tags::new())),
        };
        Metric { name: point.metric_name(), gauge: Gauge { data_points: [data_point] } }
    }
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct LogRecord {
    time_unix_nano: String,
    severity_number: u8,
    body: AnyValue,
    attributes: Vec<KeyValue>,
}

impl From<&Event> for LogRecord {
    fn from(event: &Event) -> LogRecord {
        LogRecord {
            time_unix_nano: unix_nanos(event.at),
            severity_number: match (event.learning_step(), event.state) {
                (Some(step), _) if !step.is_warning() => SEVERITY_INFO,
                (None, EventState::Escalated) => SEVERITY_ERROR,
                _ => SEVERITY_WARN,
            },
            body: AnyValue { string_value: event.message.clone() },
            attributes: attributes(event.attributes(&Tags::new())),
        }
    }
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct ServerSpan<'a> {
    trace_id: &'a str,
    span_id: &'a str,
    parent_span_id: &'a str,
    name: &'a str,
    kind: u8,
    start_time_unix_nano: String,
    end_time_unix_nano: String,
    status: SpanStatus,
    attributes: Vec<KeyValue>,
}

#[derive(Serialize)]
struct SpanStatus {
    code: u8,
}

impl<'a> From<&'a Span> for ServerSpan<'a> {
    fn from(span: &'a Span) -> ServerSpan<'a> {
        let start_ns = u128::from(span.start_us) * 1000;
        let end_ns = start_ns + u128::from(span.duration_us) * 1000;
        ServerSpan {
            trace_id: &span.trace_id,
            span_id: &span.span_id,
            parent_span_id: &span.parent_id,
            name: &span.name,
            kind: SPAN_KIND_SERVER,
            start_time_unix_nano: start_ns.to_string(),
            end_time_unix_nano: end_ns.to_string(),
            status: SpanStatus { code: if span.is_error { STATUS_ERROR } else { STATUS_UNSET } },
            attributes: attributes(Tags::from([("predis.node".to_owned(), span.node_id.to_string())])),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::exporter::fixtures::{
        ENV, event, file_with, header_lines, json_body, points, response, rollback, span, tags,
    };

    fn collector() -> Collector {
        collector_with("")
    }

    fn collector_with(settings: &str) -> Collector {
        let config = toml::from_str(&format!("url = 'http://localhost:4318/'\n{settings}")).unwrap();
        Collector { config, tags: tags() }
    }

    fn attribute(key: &str, value: &str) -> Value {
        json!({"key": key, "value": {"stringValue": value}})
    }

    fn resource() -> Value {
        json!({"attributes": [attribute("env", ENV), attribute("service.name", "predis")]})
    }

    #[test]
    fn points_are_gauges() {
        let gauge = |value: f64, attributes: &[Value]| {
            let nanos = "1700000000500000000";
            json!({"dataPoints": [{"timeUnixNano": nanos, "asDouble": value, "attributes": attributes}]})
        };
        let metrics = json!([
            {"name": "predis.hit_ratio", "gauge": gauge(0.75, &[])},
            {"name": "predis.answer_ms", "gauge": gauge(2.0, &[attribute("node", "node-1")])},
        ]);
        assert_eq!(
            json_body(&Metrics(collector()), &points()),
            json!({"resourceMetrics": [{"resource": resource(), "scopeMetrics": [{"metrics": metrics}]}]})
        );
    }

    #[test]
    fn events_are_log_records_and_an_escalation_is_an_error() {
        let record = |severity: u8, state: &str| {
            json!({
                "timeUnixNano": "1700000000500000000",
                "severityNumber": severity,
                "body": {"stringValue": "node-3 is down"},
                "attributes": [
                    attribute("cause", "node-down"), attribute("state", state), attribute("subject", "node-3"),
                ],
            })
        };
        let records = [record(13, "open"), record(17, "escalated"), record(13, "resolved")];
        let events = [EventState::Open, EventState::Escalated, EventState::Resolved].map(event);
        assert_eq!(
            json_body(&Logs(collector()), &events),
            json!({"resourceLogs": [{"resource": resource(), "scopeLogs": [{"logRecords": records}]}]})
        );
    }

    #[test]
    fn spans_keep_their_ids_and_times() {
        let spans = json!([{
            "traceId": "4bf92f3577b34da6a3ce929d0e0e4736",
            "spanId": "00000000000000aa",
            "parentSpanId": "00f067aa0ba902b7",
            "name": "SET",
            "kind": 2,
            "startTimeUnixNano": "1700000000500000000",
            "endTimeUnixNano": "1700000000500250000",
            "status": {"code": 2},
            "attributes": [attribute("predis.node", "3")],
        }]);
        assert_eq!(
            json_body(&Traces(collector()), &[span()]),
            json!({"resourceSpans": [{"resource": resource(), "scopeSpans": [{"spans": spans}]}]})
        );
        assert_eq!(ServerSpan::from(&Span { is_error: false, ..span() }).status.code, 0);
    }

    #[test]
    fn the_token_is_optional_and_can_be_rotated() {
        assert_eq!(header_lines(&Metrics(collector())), ["content-type: application/json"]);
        let file = file_with("first\n");
        let metrics = Metrics(collector_with(&format!("token_file = {file:?}")));
        assert_eq!(metrics.api().url, "http://localhost:4318/v1/metrics");
        assert_eq!(header_lines(&metrics)[1], "authorization: Bearer first");
        std::fs::write(&file, "second").unwrap();
        assert_eq!(header_lines(&metrics)[1], "authorization: Bearer second");
    }

    #[test]
    fn headers_and_basic_authorization_are_added() {
        let password = file_with("open sesame\n");
        let headers = file_with("X-Api-Key: secret");
        let settings = format!(
            "username = 'Aladdin'\npassword_file = {password:?}\nheaders_file = {headers:?}\nheaders.X-Scope-OrgID = 'shop'"
        );
        let expected = [
            "content-type: application/json",
            "x-scope-orgid: shop",
            "x-api-key: secret",
            "authorization: Basic QWxhZGRpbjpvcGVuIHNlc2FtZQ==",
        ];
        assert_eq!(header_lines(&Logs(collector_with(&settings))), expected);
    }

    #[test]
    fn only_the_statuses_that_the_specification_lists_are_retried() {
        fn retried(exporter: impl Exporter) -> Vec<u16> {
            (300..600).filter(|&status| exporter.is_retryable(&response(status, ""))).collect()
        }
        for statuses in
            [retried(Metrics(collector())), retried(Logs(collector())), retried(Traces(collector()))]
        {
            assert_eq!(statuses, [429, 502, 503, 504]);
        }
    }

    #[test]
    fn a_rollback_is_a_warning_with_its_tenant_model_and_reason() {
        let record = json!(LogRecord::from(&rollback()));
        assert_eq!(record["severityNumber"], 13);
        for expected in
            [attribute("tenant", "shop"), attribute("model", "abc123"), attribute("reason", "fewer hits")]
        {
            assert!(record["attributes"].as_array().unwrap().contains(&expected), "{record}");
        }
    }

    #[test]
    fn a_partial_success_reports_rejected_records() {
        let metrics = Metrics(collector());
        assert_eq!(metrics.rejected_records(r#"{"partialSuccess":{"rejectedDataPoints":"2"}}"#), 2);
        assert_eq!(Logs(collector()).rejected_records(r#"{"partialSuccess":{"rejectedLogRecords":3}}"#), 3);
        assert_eq!(Traces(collector()).rejected_records(r#"{"partialSuccess":{"rejectedSpans":"4"}}"#), 4);
        for body in ["", "{}", "[1]", "OK", r#"{"partialSuccess":{"errorMessage":"deprecated"}}"#] {
            assert_eq!(metrics.rejected_records(body), 0, "{body}");
        }
    }
}
