//! Datadog: metrics, events, and a service check that is critical while an incident is open.

use super::{
    Registry,
    api::{Api, DEFAULT_MAX_AGE, Exporter, Header, join_url, to_json},
    credentials::read_secret,
    error::{ExportError, SetupError},
    item::{DataPoint, Event},
};
use crate::{
    config::{DatadogConfig, Tags},
    incident::EventState,
    learning::LearningStep,
    series::{Metric, UnixSeconds},
};
use serde::Serialize;
use std::{path::PathBuf, time::Duration};

const DEFAULT_URL: &str = "https://api.datadoghq.com";

const MAX_METRIC_AGE: Duration = Duration::from_secs(3600);
const MAX_CHECK_AGE: Duration = Duration::from_secs(600);

const METRIC_TYPE_GAUGE: u8 = 3;
const CHECK_OK: u8 = 0;
const CHECK_CRITICAL: u8 = 2;

pub(super) fn register(config: &DatadogConfig, registry: &mut Registry<'_>) -> Result<(), SetupError> {
    let site = Site::new(config, &registry.config.tags);
    registry.add(Metrics(site.clone()))?;
    registry.add(Events(site.clone()))?;
    registry.add(Checks(site))
}

/// What the three APIs have in common.
#[derive(Clone)]
struct Site {
    base_url: String,
    key_file: PathBuf,
    tags: Tags,
}

impl Site {
    fn new(config: &DatadogConfig, tags: &Tags) -> Site {
        let base_url = config.url.as_deref().unwrap_or(DEFAULT_URL).to_owned();
        Site { base_url, key_file: config.key_file.clone(), tags: tags.clone() }
    }

    fn api(&self, name: &'static str, path: &str, max_batch: usize, max_age: Duration) -> Api {
        Api { name, url: join_url(&self.base_url, path), has_credentials: true, max_batch, max_age }
    }

    fn headers(&self) -> Result<Vec<Header>, ExportError> {
        Ok(vec![Header::json_content(), Header::new("dd-api-key", read_secret(&self.key_file)?)])
    }
}

/// Datadog's tags are strings of the form `name:value`.
fn tag_list(tags: &Tags) -> Vec<String> {
    tags.iter().map(|(name, value)| format!("{name}:{value}")).collect()
}

struct Metrics(Site);

#[derive(Serialize)]
struct SeriesPayload {
    series: Vec<Series>,
}

#[derive(Serialize)]
struct Series {
    metric: String,
    r#type: u8,
    points: [SeriesPoint; 1],
    tags: Vec<String>,
}

#[derive(Serialize)]
struct SeriesPoint {
    timestamp: u64,
    value: f64,
}

impl Exporter for Metrics {
    type Record = DataPoint;

    fn api(&self) -> Api {
        self.0.api("datadog metrics", "/api/v2/series", 500, MAX_METRIC_AGE)
    }

    fn encode(&self, batch: &[DataPoint]) -> String {
        let series = batch.iter().map(|point| Series {
            metric: point.metric_name(),
            r#type: METRIC_TYPE_GAUGE,
            points: [SeriesPoint { timestamp: point.at as u64, value: point.value }],
            tags: tag_list(&point.tags(&self.0.tags)),
        });
        to_json(&SeriesPayload { series: series.collect() })
    }

    fn headers(&self, _body: &str, _now: UnixSeconds) -> Result<Vec<Header>, ExportError> {
        self.0.headers()
    }
}

struct Events(Site);

#[derive(Serialize)]
struct EventPayload<'a> {
    title: &'a str,
    text: &'a str,
    date_happened: u64,
    alert_type: &'static str,
    /// Datadog groups the events that have the same key, which are those of one incident.
    aggregation_key: &'a str,
    tags: Vec<String>,
}

impl Exporter for Events {
    type Record = Event;

    fn api(&self) -> Api {
        self.0.api("datadog events", "/api/v1/events", 1, DEFAULT_MAX_AGE)
    }

    fn encode(&self, batch: &[Event]) -> String {
        let event = batch.first().expect("a batch is never empty");
        let title = format!("Predis: {} {}", event.cause, event.subject);
        to_json(&EventPayload {
            title: &title,
            text: &event.message,
            date_happened: event.at as u64,
            alert_type: alert_type(event),
            aggregation_key: &title,
            tags: tag_list(&event.tags(&self.0.tags)),
        })
    }

    fn headers(&self, _body: &str, _now: UnixSeconds) -> Result<Vec<Header>, ExportError> {
        self.0.headers()
    }
}

fn alert_type(event: &Event) -> &'static str {
    match (event.learning_step(), event.state) {
        (Some(step), _) if step.is_warning() => "warning",
        (Some(LearningStep::ModelPromoted), _) | (None, EventState::Resolved) => "success",
        (Some(_), _) => "info",
        (None, EventState::Open) => "warning",
        (None, EventState::Escalated) => "error",
    }
}

struct Checks(Site);

#[derive(Serialize)]
struct ServiceCheck {
    check: &'static str,
    host_name: &'static str,
    status: u8,
    timestamp: u64,
    message: String,
    tags: Vec<String>,
}

impl Exporter for Checks {
    type Record = DataPoint;

    fn api(&self) -> Api {
        self.0.api("datadog checks", "/api/v1/check_run", 100, MAX_CHECK_AGE)
    }

    fn accepts(&self, point: &DataPoint) -> bool {
        point.series.metric == Metric::OpenIncidents
    }

    fn encode(&self, batch: &[DataPoint]) -> String {
        let checks = batch.iter().map(|open_incidents| ServiceCheck {
            check: "predis.health",
            host_name: "predis",
            status: if open_incidents.value > 0.0 { CHECK_CRITICAL } else { CHECK_OK },
            timestamp: open_incidents.at as u64,
            message: format!("{} open incidents", open_incidents.value),
            tags: tag_list(&self.0.tags),
        });
        to_json(&checks.collect::<Vec<_>>())
    }

    fn headers(&self, _body: &str, _now: UnixSeconds) -> Result<Vec<Header>, ExportError> {
        self.0.headers()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::exporter::fixtures::{
        ENV, event, event_with_id, file_with, header_lines, json_body, point, points, rollback, tags,
    };
    use serde_json::json;

    fn site() -> Site {
        Site::new(&DatadogConfig { key_file: PathBuf::new(), url: None }, &tags())
    }

    fn env_tag() -> String {
        format!("env:{ENV}")
    }

    #[test]
    fn points_are_gauges_with_whole_seconds() {
        let expected = json!({"series": [
            {
                "metric": "predis.hit_ratio", "type": 3,
                "points": [{"timestamp": 1_700_000_000, "value": 0.75}], "tags": [env_tag()],
            },
            {
                "metric": "predis.answer_ms", "type": 3,
                "points": [{"timestamp": 1_700_000_000, "value": 2.0}], "tags": [env_tag(), "node:node-1"],
            },
        ]});
        assert_eq!(json_body(&Metrics(site()), &points()), expected);
    }

    #[test]
    fn the_state_of_an_incident_is_the_alert_type() {
        for (state, state_tag, alert_type) in [
            (EventState::Open, "state:open", "warning"),
            (EventState::Escalated, "state:escalated", "error"),
            (EventState::Resolved, "state:resolved", "success"),
        ] {
            let expected = json!({
                "title": "Predis: node-down node-3",
                "text": "node-3 is down",
                "date_happened": 1_700_000_000,
                "alert_type": alert_type,
                "aggregation_key": "Predis: node-down node-3",
                "tags": ["cause:node-down", env_tag(), state_tag, "subject:node-3"],
            });
            assert_eq!(json_body(&Events(site()), &[event(state)]), expected);
        }
    }

    #[test]
    fn tags_name_the_incident_or_the_model() {
        assert_eq!(json_body(&Events(site()), &[event_with_id()])["tags"][2], "incident_id:7");
        let body = json_body(&Events(site()), &[rollback()]);
        let tags = [
            "cause:model-rolled-back",
            &env_tag(),
            "model:abc123",
            "state:resolved",
            "subject:shop",
            "tenant:shop",
        ];
        assert_eq!(body["tags"], json!(tags));
        assert_eq!(body["alert_type"], "warning");
    }

    #[test]
    fn an_incident_without_a_subject_has_no_subject_tag() {
        let event = Event { subject: String::new(), ..event(EventState::Open) };
        let body = json_body(&Events(site()), &[event]);
        assert_eq!(body["tags"], json!(["cause:node-down", env_tag(), "state:open"]));
    }

    #[test]
    fn the_check_is_critical_while_an_incident_is_open() {
        let check = |status: u8, message: &str| {
            json!({
                "check": "predis.health", "host_name": "predis", "status": status,
                "timestamp": 1_700_000_000, "message": message, "tags": [env_tag()],
            })
        };
        let batch = [0.0, 2.0].map(|count| point(Metric::OpenIncidents.id(), count));
        let expected = json!([check(0, "0 open incidents"), check(2, "2 open incidents")]);
        assert_eq!(json_body(&Checks(site()), &batch), expected);
    }

    #[test]
    fn requests_go_to_the_us_site_with_the_key() {
        assert_eq!(Metrics(site()).api().url, "https://api.datadoghq.com/api/v2/series");
        let file = file_with("key");
        let metrics = Metrics(Site { key_file: file.to_path_buf(), ..site() });
        assert_eq!(header_lines(&metrics), ["content-type: application/json", "dd-api-key: key"]);
    }
}
