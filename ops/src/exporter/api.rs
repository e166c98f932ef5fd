//! The [`Exporter`] trait, which describes one API of a vendor and encodes requests for it.

use super::{error::ExportError, item::Record};
use crate::series::UnixSeconds;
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
    pub(super) name: &'static str,
    pub(super) value: String,
}

impl Header {
    pub(super) fn new(name: &'static str, value: impl Into<String>) -> Header {
        Header { name, value: value.into() }
    }

    pub(super) fn json_content() -> Header {
        Header::new("content-type", "application/json")
    }
}

/// Encodes requests for one API. An exporter neither queues nor sends anything.
pub(super) trait Exporter: Send + Sync + 'static {
    /// The kind of item that the API receives.
    type Record: Record;

    fn api(&self) -> Api;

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

    /// Returns the number of records that a successful response reports as rejected.
    fn rejected_records(&self, _response_body: &str) -> usize {
        0
    }
}

/// Appends a path to a configured base URL, which may end with a slash.
pub(super) fn join_url(base: &str, path: &str) -> String {
    format!("{}{path}", base.trim_end_matches('/'))
}

pub(super) fn to_json(payload: &impl Serialize) -> String {
    serde_json::to_string(payload).expect("payloads have only strings as keys")
}
