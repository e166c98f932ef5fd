//! The errors of the exporters. No message contains a credential or a URL, because a webhook's URL is a secret.

use std::{
    error::Error,
    io,
    path::{Path, PathBuf},
};

/// Begins the message of a failure to open a tunnel through a proxy. The error's type is private to the HTTP library.
const TUNNEL_ERROR_PREFIX: &str = "tunnel error: ";

/// Why a request could not be made, or did not succeed.
#[derive(Debug, thiserror::Error)]
pub(super) enum ExportError {
    #[error("{}: {error}", path.display())]
    UnreadableFile { path: PathBuf, error: io::Error },
    #[error("{} is empty", path.display())]
    EmptyFile { path: PathBuf },
    #[error("{}: {problem}", path.display())]
    InvalidFile { path: PathBuf, problem: String },
    /// Settings contradict each other, or one that is needed is missing.
    #[error("{0}")]
    Settings(String),
    #[error("invalid URL: {0}")]
    InvalidUrl(String),
    #[error("the URL must use https; http is allowed only for loopback addresses or without credentials")]
    InsecureUrl,
    #[error("a header's name is not valid in HTTP")]
    InvalidHeaderName,
    #[error("the value of the header {0} contains a line break or another control character")]
    InvalidHeaderValue(String),
    #[error(
        "more than one setting gives an Authorization header; a user and password in the URL count as one"
    )]
    SeveralAuthorizations,
    #[error("no system CA certificates were found: set ca_file")]
    NoCaCertificates,
    #[error(
        "{variable} must be a URL such as http://proxy.example.com:3128; percent-encode special characters in a user or password"
    )]
    InvalidProxy { variable: String },
    #[error("cannot connect through the proxy: {0}")]
    Proxy(String),
    #[error("{0}")]
    Connection(String),
    #[error("request timed out")]
    Timeout,
    #[error("status {status}{}", after_colon(reason))]
    Status { status: u16, reason: Option<String> },
    #[error("some items were rejected{}", after_colon(reason))]
    PartlyRejected { reason: Option<String> },
    #[error("the reply is not in the expected format")]
    UnexpectedReply,
    #[error("cannot get AWS credentials from {service}: {cause}")]
    AwsService { service: &'static str, cause: Box<ExportError> },
}

impl ExportError {
    pub(super) fn invalid_file(path: &Path, problem: impl Into<String>) -> ExportError {
        ExportError::InvalidFile { path: path.to_owned(), problem: problem.into() }
    }
}

impl From<reqwest::Error> for ExportError {
    fn from(error: reqwest::Error) -> ExportError {
        let error = error.without_url();
        let chain = std::iter::successors(Some(&error as &dyn Error), |&error| error.source());
        let messages: Vec<String> = chain.map(ToString::to_string).collect();
        if let Some(tunnel) = messages.iter().position(|message| message.starts_with(TUNNEL_ERROR_PREFIX)) {
            let causes = messages[tunnel..].join(": ");
            return ExportError::Proxy(causes[TUNNEL_ERROR_PREFIX.len()..].to_owned());
        }
        // The outer errors only say which layer failed, and the last two what happened.
        ExportError::Connection(messages[messages.len().saturating_sub(2)..].join(": "))
    }
}

fn after_colon(reason: &Option<String>) -> String {
    reason.as_ref().map(|reason| format!(": {reason}")).unwrap_or_default()
}

/// A destination that cannot be used as it is configured.
#[derive(Debug, thiserror::Error)]
#[error("{name}: {cause}")]
pub(crate) struct SetupError {
    /// The name of the vendor or of its API.
    pub(super) name: &'static str,
    pub(super) cause: ExportError,
}
