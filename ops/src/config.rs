//! The configuration file of `predis ops`: export destinations and remediation rules.
//!
//! The file need not hold credentials, only the paths of files that do. `docs/reference/ops-toml.md` describes every field.

use crate::incident::Rule;
use serde::{Deserialize, Deserializer, Serialize, de::Error};
use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
};

/// CloudWatch allows 30 dimensions for a metric, and the exporters add a few of their own.
const MAX_TAGS: usize = 25;

/// Names and values that are attached to exported items.
pub(crate) type Tags = BTreeMap<String, String>;

/// A parsed and validated `ops.toml`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Config {
    #[serde(default)]
    pub(crate) tags: Tags,
    #[serde(default, rename = "export")]
    pub(crate) destinations: Vec<Destination>,
    #[serde(default)]
    pub(crate) rule: Vec<Rule>,
    /// The CA certificates that the destinations' certificates are verified against. The default is the system's.
    #[serde(alias = "authorities_file")]
    pub(crate) ca_file: Option<PathBuf>,
}

/// A monitoring system that receives exported items.
#[derive(Deserialize)]
#[serde(tag = "to", rename_all = "lowercase")]
pub(crate) enum Destination {
    Otlp(OtlpConfig),
    Datadog(DatadogConfig),
    NewRelic(NewRelicConfig),
    CloudWatch(CloudWatchConfig),
    Webhook(WebhookConfig),
}

#[derive(Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct OtlpConfig {
    /// The collector's base URL, without `/v1/metrics`.
    pub(crate) url: String,
    /// Contains a bearer token.
    pub(crate) token_file: Option<PathBuf>,
    /// The user for Basic authorization.
    pub(crate) username: Option<String>,
    pub(crate) password_file: Option<PathBuf>,
    /// Further headers that are not secret.
    #[serde(default, deserialize_with = "header_table")]
    pub(crate) headers: BTreeMap<String, String>,
    /// Contains further headers, one `Name: value` on each line.
    pub(crate) headers_file: Option<PathBuf>,
}

/// Reads a table of headers. The usual error would quote a value of the wrong type, which may be a secret.
fn header_table<'de, D: Deserializer<'de>>(deserializer: D) -> Result<BTreeMap<String, String>, D::Error> {
    BTreeMap::deserialize(deserializer).map_err(|_| {
        D::Error::custom("headers must be a table of strings, such as { X-Scope-OrgID = \"shop\" }")
    })
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct DatadogConfig {
    /// Contains an API key.
    pub(crate) key_file: PathBuf,
    /// Replaces the base URL of Datadog's US1 site.
    pub(crate) url: Option<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct NewRelicConfig {
    /// Contains a license key.
    pub(crate) key_file: PathBuf,
    /// The id of the account that receives events.
    pub(crate) account: u64,
    /// By default, the license key decides.
    pub(crate) region: Option<NewRelicRegion>,
    /// Replaces the base URLs of all three of New Relic's APIs.
    pub(crate) url: Option<String>,
}

/// A set of New Relic's endpoints.
#[derive(Clone, Copy, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum NewRelicRegion {
    Us,
    Eu,
    Jp,
    Fedramp,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct CloudWatchConfig {
    pub(crate) region: String,
    /// Where the credentials come from. By default, the other settings and the environment decide.
    pub(crate) credentials: Option<AwsSource>,
    /// Replaces the shared files in `~/.aws`.
    pub(crate) credentials_file: Option<PathBuf>,
    pub(crate) profile: Option<String>,
    /// Replaces the URL of the region's Security Token Service.
    pub(crate) sts_url: Option<String>,
    /// Replaces the URL of the instance metadata service.
    pub(crate) metadata_url: Option<String>,
    /// The ARN of the SNS topic that the alarm notifies.
    pub(crate) alarm_topic: Option<String>,
    /// Replaces the URL of the region's endpoint.
    pub(crate) url: Option<String>,
}

/// A source of AWS credentials.
#[derive(Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum AwsSource {
    Environment,
    Profile,
    WebIdentity,
    Container,
    InstanceRole,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct WebhookConfig {
    /// Contains the URL, which is a secret for most chat services.
    pub(crate) url_file: PathBuf,
    #[serde(default = "EventKind::all")]
    pub(crate) events: Vec<EventKind>,
}

/// What an exported event is about.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum EventKind {
    Incident,
    Learning,
}

impl EventKind {
    fn all() -> Vec<EventKind> {
        vec![EventKind::Incident, EventKind::Learning]
    }
}

impl Config {
    /// The configuration that applies without a file: nothing is exported, and every rule is a dry run.
    pub const DEFAULT: &str = include_str!("../ops.toml");

    /// Parses and validates the text of a configuration file.
    ///
    /// # Errors
    /// Returns a message for the user that names the invalid field or rule.
    pub fn parse(text: &str) -> Result<Config, String> {
        let config: Config = toml::from_str(text).map_err(|error| describe(&error, text))?;
        if config.tags.len() > MAX_TAGS {
            return Err(format!("at most {MAX_TAGS} tags are allowed, got {}", config.tags.len()));
        }
        for rule in &config.rule {
            rule.check()?;
        }
        Ok(config)
    }

    /// Iterates over the files that the configuration names.
    pub fn files(&self) -> impl Iterator<Item = &Path> {
        let of_destinations = self.destinations.iter().flat_map(|destination| match destination {
            Destination::Otlp(otlp) => {
                [&otlp.token_file, &otlp.password_file, &otlp.headers_file].into_iter().flatten().collect()
            }
            Destination::Datadog(DatadogConfig { key_file: file, .. })
            | Destination::NewRelic(NewRelicConfig { key_file: file, .. })
            | Destination::Webhook(WebhookConfig { url_file: file, .. }) => vec![file],
            Destination::CloudWatch(cloudwatch) => cloudwatch.credentials_file.iter().collect(),
        });
        of_destinations.chain(&self.ca_file).map(PathBuf::as_path)
    }
}

/// Returns a parser's message with the number of the line. The line itself is left out, because a URL in it may have a
/// password.
fn describe(error: &toml::de::Error, text: &str) -> String {
    let Some(span) = error.span() else { return error.message().to_owned() };
    let line = 1 + text.bytes().take(span.start).filter(|&byte| byte == b'\n').count();
    format!("TOML parse error at line {line}: {}", error.message())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn error_of(text: &str) -> String {
        Config::parse(text).err().expect("the configuration is invalid")
    }

    #[test]
    fn the_default_exports_nothing() {
        let config = Config::parse(Config::DEFAULT).unwrap();
        assert!(config.destinations.is_empty());
        assert!(!config.rule.is_empty());
    }

    #[test]
    fn every_example_in_the_reference_is_valid() {
        let page = include_str!("../../docs/reference/ops-toml.md");
        let blocks = page.split("```toml\n").skip(1);
        let examples: Vec<&str> = blocks.filter_map(|block| block.split("```").next()).collect();
        assert!(examples.len() > 5);
        for example in examples {
            assert_eq!(Config::parse(example).err(), None, "{example}");
        }
    }

    #[test]
    fn the_old_name_of_ca_file_is_accepted() {
        let config = Config::parse("authorities_file = 'ca.pem'").unwrap();
        assert_eq!(config.ca_file, Some(PathBuf::from("ca.pem")));
    }

    #[test]
    fn errors_name_their_cause() {
        for (text, cause) in [
            ("export = [{ to = 'statsd' }]", "unknown variant `statsd`"),
            ("export = [{ to = 'datadog' }]", "missing field `key_file`"),
            ("export = [{ to = 'webhook', url = 'https://example.com' }]", "unknown field `url`"),
            ("exports = []", "unknown field `exports`"),
            ("export = [{ to = 'otlp', url = 'https://ann:secret@host', tokn = 1 }]", "unknown field `tokn`"),
            ("export = [{ to = 'otlp', url = '', headers = 'key=secret' }]", "headers must be a table"),
            ("export = [{ to = 'cloudwatch', region = '', credentials = 'ec2' }]", "`instance-role`"),
        ] {
            let error = error_of(text);
            assert!(
                error.contains(cause) && error.contains("line 1") && !error.contains("secret"),
                "{error}"
            );
        }
        let tags: String = (0..=MAX_TAGS).map(|number| format!("tags.t{number} = 'x'\n")).collect();
        assert_eq!(error_of(&tags), "at most 25 tags are allowed, got 26");
    }
}
