//! Series, incidents and spans on their way to others: one lane for each API, so that none waits for another.

mod cloudwatch;
mod http;
mod json;
mod lane;

pub(crate) use lane::Lane;

use crate::config::{Config, Export};
use http::{Endpoint, Post};
use predis_proto::admin::Span;
use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    sync::Arc,
};

type Tags = BTreeMap<String, String>;

#[derive(Clone)]
pub(crate) enum Item {
    Point { at: f64, series: String, value: f64 },
    Event { at: f64, cause: String, subject: String, state: &'static str, words: String },
    Span(Span),
}

/// Which items a lane takes.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Takes {
    Points,
    Health,
    Once,
    Events,
    Spans,
}

/// A series as vendors name it, with its tags.
fn named(series: &str, tags: &Tags) -> (String, Tags) {
    let ((kind, subject), mut tags) = (crate::signals::parts(series), tags.clone());
    let label = match kind {
        "answer_ms" => "node",
        "shadow_hit_ratio" => "policy",
        _ => "tenant",
    };
    tags.extend((!subject.is_empty()).then(|| (label.to_owned(), subject.to_owned())));
    (format!("predis.{kind}"), tags)
}

/// Read for each request, so that it can be rotated.
fn secret(path: &Path) -> Result<String, String> {
    let text = std::fs::read_to_string(path).map_err(|error| format!("{}: {error}", path.display()))?;
    Some(text.trim_start_matches('\u{feff}').trim().to_owned())
        .filter(|text| !text.is_empty())
        .ok_or(format!("{} is empty", path.display()))
}

pub(crate) fn lanes(config: &Config) -> Result<Vec<Arc<Lane>>, String> {
    let mut lanes = Vec::new();
    for export in &config.export {
        let mut add = |name,
                       takes,
                       most,
                       url: String,
                       key: Option<(&'static str, &'static str, &PathBuf)>,
                       body: fn(&[Item], &Tags) -> serde_json::Value| {
            let (tags, key) =
                (config.tags.clone(), key.map(|(header, prefix, path)| (header, prefix, path.clone())));
            let endpoint =
                Endpoint::new(&url, config, key.is_some()).map_err(|rule| format!("{name}: {rule}"))?;
            let encode = move |items: &[Item]| {
                let key = key
                    .as_ref()
                    .map(|(header, prefix, path)| secret(path).map(|key| (*header, format!("{prefix}{key}"))))
                    .transpose()?;
                Ok(Post {
                    headers: key
                        .into_iter()
                        .chain([("content-type", "application/json".to_owned())])
                        .collect(),
                    body: body(items, &tags).to_string(),
                })
            };
            Lane::new(name, (takes, most), endpoint, Box::new(encode)).map(|lane| lanes.push(lane))
        };
        let at = |url: &Option<String>, own: &str, path: &str| {
            format!("{}{path}", url.as_deref().unwrap_or(own).trim_end_matches('/'))
        };
        match export {
            Export::Otlp { url, token_file } => {
                let key = token_file.as_ref().map(|path| ("authorization", "Bearer ", path));
                add("otlp metrics", Takes::Points, 1000, at(&None, url, "/v1/metrics"), key, json::otlp)?;
                add("otlp logs", Takes::Events, 500, at(&None, url, "/v1/logs"), key, json::otlp)?;
                add("otlp traces", Takes::Spans, 1000, at(&None, url, "/v1/traces"), key, json::otlp)?;
            }
            Export::Datadog { key_file, url } => {
                let (key, at) =
                    (Some(("dd-api-key", "", key_file)), |path| at(url, "https://api.datadoghq.com", path));
                add("datadog metrics", Takes::Points, 500, at("/api/v2/series"), key, json::datadog)?;
                add("datadog events", Takes::Events, 1, at("/api/v1/events"), key, json::datadog)?;
                add(
                    "datadog checks",
                    Takes::Health,
                    100,
                    at("/api/v1/check_run"),
                    key,
                    json::datadog_checks,
                )?;
            }
            Export::Newrelic { key_file, account, url } => {
                let (key, is_eu) = (Some(("api-key", "", key_file)), secret(key_file)?.starts_with("eu"));
                let (site, events) = if is_eu {
                    ("eu.newrelic.com", "eu01.nr-data.net")
                } else {
                    ("newrelic.com", "newrelic.com")
                };
                add(
                    "newrelic metrics",
                    Takes::Points,
                    1000,
                    at(url, &format!("https://metric-api.{site}"), "/metric/v1"),
                    key,
                    json::newrelic,
                )?;
                add(
                    "newrelic events",
                    Takes::Events,
                    500,
                    at(
                        url,
                        &format!("https://insights-collector.{events}"),
                        &format!("/v1/accounts/{account}/events"),
                    ),
                    key,
                    json::newrelic,
                )?;
                add(
                    "newrelic traces",
                    Takes::Spans,
                    1000,
                    at(url, &format!("https://trace-api.{site}"), "/trace/v1"),
                    key,
                    json::newrelic,
                )?;
            }
            Export::Webhook { url_file } => {
                add("webhook", Takes::Events, 1, secret(url_file)?, None, json::webhook)?
            }
            Export::Cloudwatch { region, credentials_file, alarm_topic, url } => {
                let endpoint = Endpoint::new(
                    &at(url, &format!("https://monitoring.{region}.amazonaws.com"), "/"),
                    config,
                    true,
                )
                .map_err(|rule| format!("cloudwatch: {rule}"))?;
                let account = cloudwatch::Account {
                    region: region.clone(),
                    credentials: credentials_file.clone(),
                    host: endpoint.host(),
                    tags: config.tags.clone(),
                };
                let (same, topic) = (account.clone(), alarm_topic.clone());
                lanes.push(Lane::new(
                    "cloudwatch metrics",
                    (Takes::Points, 1000),
                    endpoint.clone(),
                    Box::new(move |items| same.metrics(items)),
                )?);
                lanes.push(Lane::new(
                    "cloudwatch alarm",
                    (Takes::Once, 1),
                    endpoint,
                    Box::new(move |_| account.alarm(topic.as_deref())),
                )?);
            }
        }
    }
    Ok(lanes)
}
