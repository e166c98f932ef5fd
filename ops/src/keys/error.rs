//! Why a request for keys failed, and the HTTP status of each cause.

use axum::{
    http::StatusCode,
    response::{IntoResponse, Response},
};

/// Why a request for keys failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Error {
    /// A parameter of the request is invalid.
    #[error("{0}")]
    Invalid(String),
    /// A node does not accept the viewer's token.
    #[error("{0}")]
    Unauthenticated(String),
    /// The viewer's role does not allow a command.
    #[error("{0}")]
    Denied(String),
    /// The viewer has to enter a standalone server's password, or a token of another tenant.
    #[error("{0}")]
    SecretRequired(String),
    /// Nothing was sent, because the node cannot be reached.
    #[error("{0}")]
    Unreachable(String),
    /// Commands were sent, and may have been executed.
    #[error("{0}")]
    NoReply(String),
    /// A node replied with an error, or with something that does not fit the command.
    #[error("{0}")]
    Failed(String),
}

impl Error {
    /// Converts a node's error reply.
    pub(super) fn from_reply(line: &str) -> Error {
        match error_code(line) {
            "NOPERM" => Error::Denied(line.to_owned()),
            "NOAUTH" | "WRONGPASS" => Error::Unauthenticated(line.to_owned()),
            "WRONGTYPE" => Error::Failed("The key changed its type while it was read. Try again.".to_owned()),
            _ => Error::Failed(line.to_owned()),
        }
    }

    /// Returns true if the error is about the viewer, so that other nodes would fail in the same way.
    pub(super) fn is_about_credentials(&self) -> bool {
        matches!(self, Error::Unauthenticated(_) | Error::Denied(_) | Error::SecretRequired(_))
    }
}

/// Returns the first word of an error reply, such as `MOVED`.
pub(super) fn error_code(line: &str) -> &str {
    line.split(' ').next().unwrap_or_default()
}

impl From<tonic::Status> for Error {
    fn from(status: tonic::Status) -> Error {
        let message = status.message().to_owned();
        match status.code() {
            tonic::Code::Unauthenticated => Error::Unauthenticated(message),
            tonic::Code::PermissionDenied => Error::Denied(message),
            _ => Error::Unreachable(format!("The cluster cannot be reached: {message}")),
        }
    }
}

impl IntoResponse for Error {
    fn into_response(self) -> Response {
        let status = match self {
            Error::Invalid(_) => StatusCode::BAD_REQUEST,
            Error::Unauthenticated(_) => StatusCode::UNAUTHORIZED,
            Error::Denied(_) => StatusCode::FORBIDDEN,
            // 401 would end the viewer's login to the console.
            Error::SecretRequired(_) => StatusCode::PRECONDITION_REQUIRED,
            Error::Unreachable(_) | Error::NoReply(_) | Error::Failed(_) => StatusCode::SERVICE_UNAVAILABLE,
        };
        (status, self.to_string()).into_response()
    }
}
