//! The errors of the exporters. No message contains a credential or a URL, because a webhook's URL is a secret.

use std::{io, path::PathBuf};

/// Why a request could not be made, or did not succeed.
#[derive(Debug, thiserror::Error)]
pub(super) enum ExportError {
    #[error("{}: {error}", path.display())]
    UnreadableFile { path: PathBuf, error: io::Error },
    #[error("{} is empty", path.display())]
    EmptyFile { path: PathBuf },
    #[error("{} must contain exactly one {field}", path.display())]
    AwsField { path: PathBuf, field: &'static str },
    #[error("invalid URL: {0}")]
    InvalidUrl(#[from] hyper::http::uri::InvalidUri),
    #[error("the URL must use https; http is allowed only for loopback addresses or without credentials")]
    InsecureUrl,
    #[error("no system CA certificates were found: set ca_file")]
    NoCaCertificates,
    #[error("{0}")]
    Tls(#[from] predis_client::TlsError),
    #[error("{0}")]
    Connection(Box<dyn std::error::Error + Send + Sync>),
    #[error("request timed out")]
    Timeout,
    #[error("status {0}")]
    Status(u16),
}

/// A destination that cannot be used as it is configured.
#[derive(Debug, thiserror::Error)]
#[error("{name}: {cause}")]
pub(crate) struct SetupError {
    /// The name of the vendor or of its API.
    pub(super) name: &'static str,
    pub(super) cause: ExportError,
}
