//! The [`Exporter`] trait, which describes one API of a vendor and encodes requests for it.

use super::{error::ExportError, item::Record, transport::Response};
use crate::series::UnixSeconds;
use data_encoding::BASE64;
use futures_util::future::BoxFuture;
use reqwest::header::{HeaderMap, HeaderName, HeaderValue};
use serde::Serialize;
use std::time::Duration;

/// The age limit for APIs without a stricter one. Datadog accepts events for this long, and the others for longer.
pub(super) const DEFAULT_MAX_AGE: Duration = Duration::from_secs(18 * 3600);

/// The address and the limits of an API.
pub(super) struct Api {
    /// Identifies the API in logs, in the console and in the name of its stored queue, so it must not change.
    pub(super) name: &'static str,
    /// May contain a secret, so it is never logged.
    pub(super) url: String,
    /// True if the headers contain credentials, which must not leave the machine unencrypted.
    pub(super) has_credentials: bool,
    /// The largest number of records in one request.
    pub(super) max_batch: usize,
    /// Older records are dropped, because the vendor would acknowledge and then ignore them.
    pub(super) max_age: Duration,
}

/// An HTTP request header.
#[derive(Clone, PartialEq, Eq)]
#[cfg_attr(test, derive(Debug))]
pub(super) struct Header {
    /// In lower case.
    pub(super) name: String,
    pub(super) value: String,
    /// True if the value must be removed from a reply before that is logged.
    pub(super) is_secret: bool,
}

impl Header {
    /// Returns a header whose value may be a secret.
    pub(super) fn new(name: &str, value: impl Into<String>) -> Header {
        Header { name: name.to_ascii_lowercase(), value: value.into(), is_secret: true }
    }

    pub(super) fn public(name: &str, value: impl Into<String>) -> Header {
        Header { is_secret: false, ..Header::new(name, value) }
    }

    pub(super) fn json_content() -> Header {
        Header::public("content-type", "application/json")
    }

    pub(super) fn form_content() -> Header {
        Header::public("content-type", "application/x-www-form-urlencoded")
    }

    pub(super) fn basic_authorization(user: &[u8], password: &[u8]) -> Header {
        Header::new("authorization", format!("Basic {}", BASE64.encode(&[user, b":", password].concat())))
    }

    pub(super) fn is_authorization(&self) -> bool {
        self.name == "authorization"
    }

    /// Checks that HTTP allows the name and the value.
    pub(super) fn validate(&self) -> Result<(), ExportError> {
        self.append_to(&mut HeaderMap::new())
    }

    pub(super) fn append_to(&self, headers: &mut HeaderMap) -> Result<(), ExportError> {
        let name = HeaderName::try_from(&self.name).map_err(|_| ExportError::InvalidHeaderName)?;
        let mut value = HeaderValue::try_from(&self.value)
            .map_err(|_| ExportError::InvalidHeaderValue(self.name.clone()))?;
        value.set_sensitive(self.is_secret);
        headers.append(name, value);
        Ok(())
    }
}

/// Encodes requests for one API. An exporter neither queues nor sends anything.
pub(super) trait Exporter: Send + Sync + 'static {
    /// The kind of item that the API receives.
    type Record: Record;

    fn api(&self) -> Api;

    /// Returns true if the path and query of the URL are credentials.
    fn has_secret_path(&self) -> bool {
        false
    }

    /// Returns true if the API receives this record.
    fn accepts(&self, _record: &Self::Record) -> bool {
        true
    }

    /// Returns a record that is sent once whenever `ops` starts.
    fn startup_record(&self) -> Option<Self::Record> {
        None
    }

    /// Returns the body of a request. The batch has between one and `max_batch` records.
    fn encode(&self, batch: &[Self::Record]) -> String;

    /// Returns the headers of a request with this body. Credentials are read on every call, so they can be rotated.
    ///
    /// # Errors
    /// Fails if the credentials cannot be read.
    fn headers(&self, body: &str, now: UnixSeconds) -> Result<Vec<Header>, ExportError>;

    /// Returns the headers that are checked at startup, before [`Exporter::renew_credentials`] has run.
    ///
    /// # Errors
    /// Fails if the credentials cannot be read.
    fn sample_headers(&self) -> Result<Vec<Header>, ExportError> {
        self.headers("", crate::now())
    }

    /// Fetches credentials that another service issues, if that is due. It runs before every request.
    fn renew_credentials(&self, _now: UnixSeconds) -> BoxFuture<'_, Result<(), ExportError>> {
        Box::pin(async { Ok(()) })
    }

    /// Returns true if a request that got this error response is sent again. Otherwise its records are dropped.
    fn is_retryable(&self, response: &Response) -> bool {
        !blames_records(response)
    }

    /// Returns the number of records that a successful response reports as rejected.
    fn rejected_records(&self, _response_body: &str) -> usize {
        0
    }
}

/// Returns true if the status says that the request's body is invalid. Other errors include a wrong key or URL, which the
/// operator can correct.
pub(super) fn blames_records(response: &Response) -> bool {
    matches!(response.status, 400 | 422)
}

/// Appends a path to a configured base URL, which may end with a slash.
pub(super) fn join_url(base: &str, path: &str) -> String {
    format!("{}{path}", base.trim_end_matches('/'))
}

pub(super) fn to_json(payload: &impl Serialize) -> String {
    serde_json::to_string(payload).expect("payloads have only strings as keys")
}
