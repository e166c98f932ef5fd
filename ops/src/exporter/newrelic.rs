//! New Relic: its Metric, Event and Trace APIs.

use super::{
    Registry,
    api::{Api, DEFAULT_MAX_AGE, Exporter, Header, join_url, to_json},
    credentials::read_secret,
    error::{ExportError, SetupError},
    item::{DataPoint, Event, Span},
};
use crate::{
    config::{EventKind, NewRelicConfig, NewRelicRegion, Tags},
    series::UnixSeconds,
};
use serde::Serialize;
use serde_json::{Map, Value};
use std::{path::PathBuf, time::Duration};

const MAX_SPAN_AGE: Duration = Duration::from_secs(20 * 60);

/// The base URLs of the three APIs in one region.
struct Region {
    metrics: &'static str,
    events: &'static str,
    traces: &'static str,
}

const US: Region = Region {
    metrics: "https://metric-api.newrelic.com",
    events: "https://insights-collector.newrelic.com",
    traces: "https://trace-api.newrelic.com",
};

const EU: Region = Region {
    metrics: "https://metric-api.eu.newrelic.com",
    events: "https://insights-collector.eu01.nr-data.net",
    traces: "https://trace-api.eu.newrelic.com",
};

const JP: Region = Region {
    metrics: "https://metric-api.jp.nr-data.net",
    events: "https://insights-collector.jp.nr-data.net",
    traces: "https://trace-api.jp.nr-data.net",
};

const FEDRAMP: Region = Region {
    metrics: "https://gov-metric-api.newrelic.com",
    events: "https://gov-insights-collector.newrelic.com",
    traces: "https://gov-trace-api.newrelic.com",
};

pub(super) fn register(config: &NewRelicConfig, registry: &mut Registry<'_>) -> Result<(), SetupError> {
    let account = Account::new(config, &registry.config.tags)
        .map_err(|cause| SetupError { name: "newrelic", cause })?;
    registry.add(Metrics(account.clone()))?;
    registry.add(Events(account.clone()))?;
    registry.add(Traces(account))
}

/// What the three APIs have in common.
#[derive(Clone)]
struct Account {
    id: u64,
    region: &'static Region,
    /// Replaces the region's base URLs.
    base_url: Option<String>,
    key_file: PathBuf,
    tags: Tags,
}

impl Account {
    fn new(config: &NewRelicConfig, tags: &Tags) -> Result<Account, ExportError> {
        let key = read_secret(&config.key_file)?;
        let region = match config.region {
            Some(NewRelicRegion::Us) => &US,
            Some(NewRelicRegion::Eu) => &EU,
            Some(NewRelicRegion::Jp) => &JP,
            Some(NewRelicRegion::Fedramp) => &FEDRAMP,
            // A license key begins with the name of its region, unless that is the US.
            None if key.starts_with("eu") => &EU,
            None if key.starts_with("jp") => &JP,
            None => &US,
        };
        Ok(Account {
            id: config.account,
            region,
            base_url: config.url.clone(),
            key_file: config.key_file.clone(),
            tags: tags.clone(),
        })
    }

    fn url(&self, regional_url: &str, path: &str) -> String {
        join_url(self.base_url.as_deref().unwrap_or(regional_url), path)
    }

    fn headers(&self) -> Result<Vec<Header>, ExportError> {
        Ok(vec![Header::json_content(), Header::new("api-key", read_secret(&self.key_file)?)])
    }
}

/// The attributes that apply to every metric or span of a request.
#[derive(Serialize)]
struct Common<'a> {
    attributes: &'a Tags,
}

struct Metrics(Account);

#[derive(Serialize)]
struct MetricBlock<'a> {
    common: Common<'a>,
    metrics: Vec<Gauge>,
}

#[derive(Serialize)]
struct Gauge {
    name: String,
    r#type: &'static str,
    value: f64,
    #[serde(rename = "timestamp")]
    timestamp_ms: u64,
    attributes: Tags,
}

impl Exporter for Metrics {
    type Record = DataPoint;

    fn api(&self) -> Api {
        let url = self.0.url(self.0.region.metrics, "/metric/v1");
        Api {
            name: "newrelic metrics",
            url,
            has_credentials: true,
            max_batch: 1000,
            max_age: DEFAULT_MAX_AGE,
        }
    }

    fn encode(&self, batch: &[DataPoint]) -> String {
        let gauges = batch.iter().map(|point| Gauge {
            name: point.metric_name(),
            r#type: "gauge",
            value: point.value,
            timestamp_ms: (point.at * 1e3) as u64,
            attributes: point.tags(&Tags::new()),
        });
        to_json(&[MetricBlock { common: Common { attributes: &self.0.tags }, metrics: gauges.collect() }])
    }

    fn headers(&self, _body: &str, _now: UnixSeconds) -> Result<Vec<Header>, ExportError> {
        self.0.headers()
    }
}

struct Events(Account);

impl Events {
    /// An event is a flat object, in which New Relic's own fields override tags of the same name.
    fn attributes(&self, event: &Event) -> Map<String, Value> {
        let tags = event.attributes(&self.0.tags).into_iter();
        let mut attributes: Map<String, Value> = tags.map(|(name, value)| (name, value.into())).collect();
        let event_type = match event.kind() {
            EventKind::Incident => "PredisIncident",
            EventKind::Learning => "PredisLearning",
        };
        attributes.insert("eventType".to_owned(), event_type.into());
        attributes.insert("timestamp".to_owned(), (event.at as u64).into());
        attributes.insert("message".to_owned(), event.message.as_str().into());
        attributes
    }
}

impl Exporter for Events {
    type Record = Event;

    fn api(&self) -> Api {
        let url = self.0.url(self.0.region.events, &format!("/v1/accounts/{}/events", self.0.id));
        Api { name: "newrelic events", url, has_credentials: true, max_batch: 500, max_age: DEFAULT_MAX_AGE }
    }

    fn encode(&self, batch: &[Event]) -> String {
        to_json(&batch.iter().map(|event| self.attributes(event)).collect::<Vec<_>>())
    }

    fn headers(&self, _body: &str, _now: UnixSeconds) -> Result<Vec<Header>, ExportError> {
        self.0.headers()
    }
}

struct Traces(Account);

#[derive(Serialize)]
struct SpanBlock<'a> {
    common: Common<'a>,
    spans: Vec<TraceSpan<'a>>,
}

#[derive(Serialize)]
struct TraceSpan<'a> {
    #[serde(rename = "trace.id")]
    trace_id: &'a str,
    id: &'a str,
    #[serde(rename = "timestamp")]
    timestamp_ms: u64,
    attributes: SpanAttributes<'a>,
}

#[derive(Serialize)]
struct SpanAttributes<'a> {
    name: &'a str,
    #[serde(rename = "parent.id")]
    parent_id: &'a str,
    #[serde(rename = "duration.ms")]
    duration_ms: f64,
    #[serde(rename = "service.name")]
    service_name: &'static str,
    error: bool,
    #[serde(rename = "predis.node")]
    node_id: u64,
}

impl Exporter for Traces {
    type Record = Span;

    fn api(&self) -> Api {
        let url = self.0.url(self.0.region.traces, "/trace/v1");
        Api { name: "newrelic traces", url, has_credentials: true, max_batch: 1000, max_age: MAX_SPAN_AGE }
    }

    fn encode(&self, batch: &[Span]) -> String {
        let spans = batch.iter().map(|span| TraceSpan {
            trace_id: &span.trace_id,
            id: &span.span_id,
            timestamp_ms: span.start_us / 1000,
            attributes: SpanAttributes {
                name: &span.name,
                parent_id: &span.parent_id,
                duration_ms: span.duration_us as f64 / 1e3,
                service_name: "predis",
                error: span.is_error,
                node_id: span.node_id,
            },
        });
        to_json(&[SpanBlock { common: Common { attributes: &self.0.tags }, spans: spans.collect() }])
    }

    fn headers(&self, _body: &str, _now: UnixSeconds) -> Result<Vec<Header>, ExportError> {
        self.0.headers()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        exporter::fixtures::{ENV, event, file_with, header_lines, json_body, points, rollback, span, tags},
        incident::EventState,
    };
    use serde_json::json;
    use std::path::Path;

    fn account_with(key_file: &Path) -> Account {
        Account::new(
            &NewRelicConfig { key_file: key_file.to_owned(), account: 7, region: None, url: None },
            &tags(),
        )
        .unwrap()
    }

    fn account() -> Account {
        account_with(&file_with("key"))
    }

    #[test]
    fn points_are_gauges_with_milliseconds() {
        let expected = json!([{"common": {"attributes": {"env": ENV}}, "metrics": [
            {
                "name": "predis.hit_ratio", "type": "gauge", "value": 0.75,
                "timestamp": 1_700_000_000_500u64, "attributes": {},
            },
            {
                "name": "predis.answer_ms", "type": "gauge", "value": 2.0,
                "timestamp": 1_700_000_000_500u64, "attributes": {"node": "node-1"},
            },
        ]}]);
        assert_eq!(json_body(&Metrics(account()), &points()), expected);
    }

    #[test]
    fn events_are_flat_and_no_tag_overrides_their_type() {
        let mut account = account();
        account.tags.insert("eventType".to_owned(), "Other".to_owned());
        let expected = json!([{
            "eventType": "PredisIncident", "timestamp": 1_700_000_000, "message": "node-3 is down",
            "cause": "node-down", "subject": "node-3", "state": "escalated", "env": ENV,
        }]);
        assert_eq!(json_body(&Events(account), &[event(EventState::Escalated)]), expected);
    }

    #[test]
    fn learning_events_have_their_own_type() {
        let expected = json!([{
            "eventType": "PredisLearning", "timestamp": 1_700_000_000, "message": rollback().message,
            "cause": "model-rolled-back", "subject": "shop", "state": "resolved", "env": ENV,
            "tenant": "shop", "model": "abc123", "reason": "fewer hits",
        }]);
        assert_eq!(json_body(&Events(account()), &[rollback()]), expected);
    }

    #[test]
    fn spans_keep_their_ids_and_times() {
        let expected = json!([{"common": {"attributes": {"env": ENV}}, "spans": [{
            "trace.id": "4bf92f3577b34da6a3ce929d0e0e4736",
            "id": "00000000000000aa",
            "timestamp": 1_700_000_000_500u64,
            "attributes": {
                "name": "SET", "parent.id": "00f067aa0ba902b7", "duration.ms": 0.25,
                "service.name": "predis", "error": true, "predis.node": 3,
            },
        }]}]);
        assert_eq!(json_body(&Traces(account()), &[span()]), expected);
    }

    #[test]
    fn the_key_selects_the_region() {
        let urls = |account: Account| {
            [Metrics(account.clone()).api().url, Events(account.clone()).api().url, Traces(account).api().url]
        };
        let us = [
            "https://metric-api.newrelic.com/metric/v1",
            "https://insights-collector.newrelic.com/v1/accounts/7/events",
            "https://trace-api.newrelic.com/trace/v1",
        ];
        assert_eq!(urls(account()), us);
        let eu = [
            "https://metric-api.eu.newrelic.com/metric/v1",
            "https://insights-collector.eu01.nr-data.net/v1/accounts/7/events",
            "https://trace-api.eu.newrelic.com/trace/v1",
        ];
        let file = file_with("eu01xxkey");
        assert_eq!(urls(account_with(&file)), eu);
        let headers = header_lines(&Metrics(account_with(&file)));
        assert_eq!(headers, ["content-type: application/json", "api-key: eu01xxkey"]);
        assert_eq!(
            urls(account_with(&file_with("jpxxkey")))[0],
            "https://metric-api.jp.nr-data.net/metric/v1"
        );
    }

    #[test]
    fn a_configured_region_overrides_the_key() {
        let key_file = file_with("eu01xxkey");
        for (region, host) in [
            ("us", "metric-api.newrelic.com"),
            ("jp", "metric-api.jp.nr-data.net"),
            ("fedramp", "gov-metric-api.newrelic.com"),
        ] {
            let config =
                serde_json::from_value(json!({"key_file": *key_file, "account": 7, "region": region}))
                    .unwrap();
            assert_eq!(
                Metrics(Account::new(&config, &tags()).unwrap()).api().url,
                format!("https://{host}/metric/v1")
            );
        }
    }
}
