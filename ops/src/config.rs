//! The file of `predis ops`: where things are sent, and the rules. Credentials lie in files of their own.

use crate::rules::Rule;
use serde::Deserialize;
use std::{collections::BTreeMap, path::PathBuf};

/// See `ops.toml`, which is used without one.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Config {
    #[serde(default)]
    pub(crate) tags: BTreeMap<String, String>,
    #[serde(default)]
    pub(crate) export: Vec<Export>,
    #[serde(default)]
    pub(crate) rule: Vec<Rule>,
    /// Whose certificates the far sides have; the system's without it.
    #[serde(alias = "authorities_file")]
    pub(crate) ca_file: Option<PathBuf>,
}

/// A far side. `url` stands in for a vendor's own.
#[derive(Clone, Deserialize)]
#[serde(tag = "to", rename_all = "lowercase", deny_unknown_fields)]
pub(crate) enum Export {
    Otlp { url: String, token_file: Option<PathBuf> },
    Datadog { key_file: PathBuf, url: Option<String> },
    Newrelic { key_file: PathBuf, account: u64, url: Option<String> },
    Cloudwatch { region: String, credentials_file: PathBuf, alarm_topic: Option<String>, url: Option<String> },
    Webhook { url_file: PathBuf },
}

impl Config {
    /// Nothing is sent, and every rule is a dry run.
    pub const DEFAULT: &str = include_str!("../ops.toml");

    /// Reads a file's text.
    ///
    /// # Errors
    /// What is wrong, and where.
    pub fn parse(text: &str) -> Result<Config, String> {
        let config: Config = toml::from_str(text).map_err(|error| error.to_string().trim_end().to_owned())?;
        if config.tags.len() > 25 {
            return Err(format!("at most 25 tags are allowed, got {}", config.tags.len()));
        }
        config.rule.iter().try_for_each(Rule::check).map(|()| config)
    }
}
