//! Items of one kind as OTLP, Datadog, New Relic and a webhook take them.

use super::{Item, Tags, named};
use serde_json::{Value, json};

fn of_incident(cause: &str, subject: &str, state: &str, tags: &Tags) -> Tags {
    let own = [("cause", cause), ("subject", subject), ("state", state)]
        .into_iter()
        .filter(|(_, value)| !value.is_empty());
    tags.clone().into_iter().chain(own.map(|(name, value)| (name.to_owned(), value.to_owned()))).collect()
}

pub(super) fn otlp(items: &[Item], tags: &Tags) -> Value {
    let attributes = |tags: Tags| {
        Value::from_iter(
            tags.into_iter().map(|(key, value)| json!({"key": key, "value": {"stringValue": value}})),
        )
    };
    let nanos = |at: &f64| ((at * 1e9) as u64).to_string();
    let records = items.iter().map(|item| match item {
        Item::Point { at, series, value } => {
            let (name, tags) = named(series, &Tags::new());
            let point = json!({"timeUnixNano": nanos(at), "asDouble": value, "attributes": attributes(tags)});
            json!({"name": name, "gauge": {"dataPoints": [point]}})
        }
        Item::Event { at, cause, subject, state, words } => json!({
            "timeUnixNano": nanos(at), "severityNumber": if *state == "escalated" { 17 } else { 13 },
            "body": {"stringValue": words}, "attributes": attributes(of_incident(cause, subject, state, &Tags::new())),
        }),
        Item::Span(span) => json!({
            "traceId": span.trace_id, "spanId": span.span_id, "parentSpanId": span.parent_id, "name": span.name, "kind": 2,
            "startTimeUnixNano": format!("{}000", span.start_us), "status": {"code": 2 * u8::from(span.is_error)},
            "endTimeUnixNano": format!("{}000", span.start_us + span.took_us),
            "attributes": attributes([("predis.node".to_owned(), span.node_id.to_string())].into()),
        }),
    });
    let (kind, list) = match items.first() {
        Some(Item::Span(_)) => ("Spans", "spans"),
        Some(Item::Event { .. }) => ("Logs", "logRecords"),
        _ => ("Metrics", "metrics"),
    };
    let resource = json!({"attributes": attributes([("service.name".to_owned(), "predis".to_owned())].into_iter().chain(tags.clone()).collect())});
    json!({format!("resource{kind}"): [{"resource": resource, format!("scope{kind}"): [{list: Value::from_iter(records)}]}]})
}

fn with_colons(tags: &Tags) -> Vec<String> {
    tags.iter().map(|(name, value)| format!("{name}:{value}")).collect()
}

fn points(items: &[Item]) -> impl Iterator<Item = (u64, &str, f64)> {
    items.iter().filter_map(|item| {
        if let Item::Point { at, series, value } = item {
            Some((*at as u64, series.as_str(), *value))
        } else {
            None
        }
    })
}

pub(super) fn datadog(items: &[Item], tags: &Tags) -> Value {
    if let [Item::Event { at, cause, subject, state, words }] = items {
        let kind = match *state {
            "resolved" => "success",
            "escalated" => "error",
            _ => "warning",
        };
        let title = format!("Predis: {cause} {subject}");
        return json!({
            "title": title, "text": words, "date_happened": *at as u64, "alert_type": kind, "aggregation_key": title,
            "tags": with_colons(&of_incident(cause, subject, state, tags)),
        });
    }
    let series = points(items).map(|(at, series, value)| {
        let (name, tags) = named(series, tags);
        json!({"metric": name, "type": 3, "points": [{"timestamp": at, "value": value}], "tags": with_colons(&tags)})
    });
    json!({"series": Value::from_iter(series)})
}

pub(super) fn datadog_checks(items: &[Item], tags: &Tags) -> Value {
    let check = |(at, _, open): (u64, _, f64)| {
        json!({
            "check": "predis.health", "host_name": "predis", "status": 2 * u8::from(open > 0.0), "timestamp": at,
            "message": format!("{open} open incidents"), "tags": with_colons(tags),
        })
    };
    points(items).map(check).collect()
}

pub(super) fn newrelic(items: &[Item], tags: &Tags) -> Value {
    let records = Value::from_iter(items.iter().map(|item| match item {
        Item::Point { at, series, value } => {
            let (name, tags) = named(series, &Tags::new());
            json!({"name": name, "type": "gauge", "value": value, "timestamp": (at * 1e3) as u64, "attributes": tags})
        }
        Item::Event { at, cause, subject, state, words } => {
            let mut event = json!(of_incident(cause, subject, state, tags));
            (event["eventType"], event["timestamp"], event["message"]) = (json!("PredisIncident"), json!(*at as u64), json!(words));
            event
        }
        Item::Span(span) => json!({
            "trace.id": span.trace_id, "id": span.span_id, "timestamp": span.start_us / 1000,
            "attributes": {
                "name": span.name, "parent.id": span.parent_id, "duration.ms": span.took_us as f64 / 1e3,
                "service.name": "predis", "error": span.is_error, "predis.node": span.node_id,
            },
        }),
    }));
    match items.first() {
        Some(Item::Event { .. }) => records,
        Some(Item::Span(_)) => json!([{"common": {"attributes": tags}, "spans": records}]),
        _ => json!([{"common": {"attributes": tags}, "metrics": records}]),
    }
}

pub(super) fn webhook(items: &[Item], tags: &Tags) -> Value {
    let [Item::Event { at, cause, subject, state, words }] = items else { return Value::Null };
    let text = format!("Predis, {cause} {subject}: {words}");
    json!({"text": text, "at": at, "cause": cause, "subject": subject, "state": state, "tags": tags})
}
