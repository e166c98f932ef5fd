//! Configures the client of a bucket from the environment variables that the provider's own tools read.

mod azure;
mod google;
mod s3;
#[cfg(test)]
mod tests;

use crate::{
    bucket::Store,
    error::invalid,
    location::{BucketUrl, Provider},
};
use object_store::{BackoffConfig, RetryConfig};
use std::{
    collections::BTreeMap, error::Error, io, iter::successors, str::FromStr, sync::Arc, time::Duration,
};
use url::Url;

/// Environment variables. They are passed in, so that tests never see those of the process.
pub(crate) struct Environment(BTreeMap<String, String>);

impl Environment {
    pub(crate) fn of_process() -> Environment {
        Environment::new(
            std::env::vars_os()
                .filter_map(|(name, value)| name.into_string().ok().zip(value.into_string().ok())),
        )
    }

    /// An empty variable counts as unset. A Secret that was made from a file often ends with a newline.
    fn new(variables: impl Iterator<Item = (String, String)>) -> Environment {
        let trimmed = variables.map(|(name, value)| (name, value.trim().to_owned()));
        Environment(trimmed.filter(|(_, value)| !value.is_empty()).collect())
    }

    fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str)
    }

    fn is_true(&self, name: &str) -> bool {
        self.get(name).is_some_and(|value| value.eq_ignore_ascii_case("true"))
    }

    /// Returns the client's settings among the variables that begin with `prefix`.
    fn settings<K: FromStr>(&self, prefix: &str) -> io::Result<Vec<(K, &str)>> {
        let mut settings = Vec::new();
        for (name, value) in self.0.iter().filter(|(name, _)| name.starts_with(prefix)) {
            let Ok(key) = name.to_ascii_lowercase().parse() else { continue };
            // The client panics on text that a header cannot carry. Only a service account's key, which is JSON, has lines.
            if value.contains(char::is_control) && !value.starts_with('{') {
                return Err(invalid(format!("{name} contains a control character")));
            }
            settings.push((key, value.as_str()));
        }
        Ok(settings)
    }
}

pub(crate) fn connect(url: &BucketUrl, environment: &Environment) -> io::Result<Arc<dyn Store>> {
    // The client takes its ciphers from the process's default. This fails only if there is one already.
    let _ = predis_net::crypto_provider().install_default();
    Ok(match url.provider {
        Provider::S3 => Arc::new(s3::builder(url, environment)?.build().map_err(misconfigured)?),
        Provider::Google => Arc::new(google::builder(url, environment)?.build().map_err(misconfigured)?),
        Provider::Azure => Arc::new(azure::builder(url, environment)?.build().map_err(misconfigured)?),
    })
}

/// A request has 30 seconds, so a stalled one is repeated once, and an operation fails within about a minute.
fn retries() -> RetryConfig {
    RetryConfig {
        backoff: BackoffConfig {
            init_backoff: Duration::from_millis(250),
            max_backoff: Duration::from_secs(3),
            base: 3.0,
        },
        max_retries: 10,
        retry_timeout: Duration::from_secs(35),
    }
}

/// Checks the URL of an endpoint. Returns true if the operator has chosen one without TLS.
fn is_plain_http(what: &str, endpoint: &str) -> io::Result<bool> {
    let is_usable = |url: &Url| {
        matches!(url.scheme(), "http" | "https")
            && endpoint.contains("://")
            && endpoint.bytes().all(|byte| byte.is_ascii_graphic())
            && !endpoint.contains(['@', '?', '#'])
    };
    let url = Url::parse(endpoint).ok().filter(is_usable);
    let url =
        url.ok_or_else(|| invalid(format!("{what} must have the form https://HOST or http://HOST:PORT")))?;
    Ok(url.scheme() == "http")
}

fn misconfigured(error: object_store::Error) -> io::Error {
    let mut message = error.to_string();
    let root = successors(error.source(), |cause| (*cause).source()).last().map(ToString::to_string);
    if let Some(root) = root.filter(|root| !message.contains(root)) {
        message = format!("{message}: {root}");
    }
    // A JSON parser's message may quote the key that it was reading.
    let message = message.split("invalid type: string").next().unwrap_or_default();
    invalid(format!("the store's settings are invalid: {message}"))
}
