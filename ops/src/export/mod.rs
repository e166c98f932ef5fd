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

/// A header, what stands before the secret in it, and the secret's file.
type Key = (&'static str, &'static str, PathBuf);

/// What the JSON APIs of one far side have in common.
struct Vendor<'c> {
    config: &'c Config,
    key: Option<Key>,
    body: fn(&[Item], &Tags) -> serde_json::Value,
}

impl Vendor<'_> {
    fn lane(&self, name: &'static str, takes: (Takes, usize), url: String) -> Result<Arc<Lane>, String> {
        let (tags, key, body) = (self.config.tags.clone(), self.key.clone(), self.body);
        let endpoint =
            Endpoint::new(&url, self.config, key.is_some()).map_err(|rule| format!("{name}: {rule}"))?;
        let encode = move |items: &[Item]| {
            let mut headers = vec![("content-type", "application/json".to_owned())];
            if let Some((header, prefix, path)) = &key {
                headers.push((header, format!("{prefix}{}", secret(path)?)));
            }
            Ok(Post { headers, body: body(items, &tags).to_string() })
        };
        Lane::new(name, takes, endpoint, Box::new(encode))
    }
}

pub(crate) fn lanes(config: &Config) -> Result<Vec<Arc<Lane>>, String> {
    Ok(config.export.iter().map(|export| lanes_to(export, config)).collect::<Result<Vec<_>, _>>()?.concat())
}

fn lanes_to(export: &Export, config: &Config) -> Result<Vec<Arc<Lane>>, String> {
    use Takes::*;
    let at = |url: &Option<String>, own: &str, path: &str| {
        format!("{}{path}", url.as_deref().unwrap_or(own).trim_end_matches('/'))
    };
    Ok(match export {
        Export::Otlp { url, token_file } => {
            let key = token_file.clone().map(|path| ("authorization", "Bearer ", path));
            let to = Vendor { config, key, body: json::otlp };
            vec![
                to.lane("otlp metrics", (Points, 1000), at(&None, url, "/v1/metrics"))?,
                to.lane("otlp logs", (Events, 500), at(&None, url, "/v1/logs"))?,
                to.lane("otlp traces", (Spans, 1000), at(&None, url, "/v1/traces"))?,
            ]
        }
        Export::Datadog { key_file, url } => {
            let to = |body| Vendor { config, key: Some(("dd-api-key", "", key_file.clone())), body };
            let at = |path| at(url, "https://api.datadoghq.com", path);
            vec![
                to(json::datadog).lane("datadog metrics", (Points, 500), at("/api/v2/series"))?,
                to(json::datadog).lane("datadog events", (Events, 1), at("/api/v1/events"))?,
                to(json::datadog_checks).lane("datadog checks", (Health, 100), at("/api/v1/check_run"))?,
            ]
        }
        Export::Newrelic { key_file, account, url } => {
            let to = Vendor { config, key: Some(("api-key", "", key_file.clone())), body: json::newrelic };
            let is_eu = secret(key_file)?.starts_with("eu");
            let [site, other] =
                if is_eu { ["eu.newrelic.com", "eu01.nr-data.net"] } else { ["newrelic.com"; 2] };
            let at = |host, site, path: &str| at(url, &format!("https://{host}.{site}"), path);
            let events = at("insights-collector", other, &format!("/v1/accounts/{account}/events"));
            vec![
                to.lane("newrelic metrics", (Points, 1000), at("metric-api", site, "/metric/v1"))?,
                to.lane("newrelic events", (Events, 500), events)?,
                to.lane("newrelic traces", (Spans, 1000), at("trace-api", site, "/trace/v1"))?,
            ]
        }
        Export::Webhook { url_file } => {
            let to = Vendor { config, key: None, body: json::webhook };
            vec![to.lane("webhook", (Events, 1), secret(url_file)?)?]
        }
        Export::Cloudwatch { region, credentials_file, alarm_topic, url } => {
            let url = at(url, &format!("https://monitoring.{region}.amazonaws.com"), "/");
            let endpoint = Endpoint::new(&url, config, true).map_err(|rule| format!("cloudwatch: {rule}"))?;
            let account = cloudwatch::Account {
                region: region.clone(),
                credentials: credentials_file.clone(),
                host: endpoint.host(),
                tags: config.tags.clone(),
            };
            let (same, topic) = (account.clone(), alarm_topic.clone());
            let lane = |name, takes, encode| Lane::new(name, takes, endpoint.clone(), encode);
            vec![
                lane("cloudwatch metrics", (Points, 1000), Box::new(move |items| same.metrics(items)))?,
                lane("cloudwatch alarm", (Once, 1), Box::new(move |_| account.alarm(topic.as_deref())))?,
            ]
        }
    })
}
